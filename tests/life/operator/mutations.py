"""Faults that the operator once had, planted again in the way of `life.mutations`. The histories must find each one."""

from functools import partial

from life import mutations
from life.mutations import SEEDS
from life.operator.search import play
from life.operator.steps import plan

__all__ = ["MUTATIONS", "SEEDS", "hunt", "planted"]

_PLAN = "sequencer_operator.plan"


def _mutation(hint, needs, *edits, of="cluster"):
    return mutations.Mutation(
        hint, needs, tuple(mutations.Edit(f"{_PLAN}.{of}.{one}", *more) for one, *more in edits)
    )


MUTATIONS = {
    # A request never ends.
    "lost-member-needs-a-free-node": _mutation(
        88,
        "lose disk",
        ("membership:_why_not_in_place", "", "return 'it has a member'"),
        ("membership:why_not_replaced", "", "return ''"),
    ),
    "two-clusters-get-the-same-ports": _mutation(
        1, "^second", ("ports:takes_ports", "", "return False"), ("ports:why_no_ports", "", "return ''")
    ),
    # The status is false.
    "only-founders-count-without-a-leader": _mutation(
        19,
        "scale.*lose disk most",
        (
            "health:judge_health",
            "roster(facts) or _roster_without_leader(facts, identity)",
            "roster(facts) or {one.id: True for one in identity.founders}",
        ),
    ),
    "lost-data-is-said-to-be-there": _mutation(
        5,
        "lose disk most",
        ("restore:quorum_advice", "if len(health.voters) - len(lost) < health.quorum", "if False"),
    ),
    "drain-rejects-a-good-image": _mutation(
        63,
        "upgrade.*drain",
        ("operation:judge_failure", "machine is None", "machine is not None and False"),
        ("operation:judge_failure", "not machine.is_ready", "not getattr(machine, 'is_ready', True)"),
        ("operation:judge_failure", "machine.changed_at", "getattr(machine, 'changed_at', None)"),
    ),
    # A faulty image reaches a majority.
    "crash-loop-spreads-an-image": _mutation(
        150, "upgrade diverging.*crash again", ("trial:may_try", "", "return True")
    ),
    # Acknowledged messages vanish, or have no effect.
    "empty-cluster-beside-its-backup": _mutation(
        4, "lose namespace", ("search:_would_begin_empty", "", "return False")
    ),
    "retained-reader-loses-its-cursor": _mutation(
        34, "retire", ("readers:plan_release", "if is_retained else", "if False else"), of="service"
    ),
    # Faults that it never had show that the properties of safety can break.
    "restart-ignores-other-members": _mutation(
        3, "upgrade|restart", ("health:Health.is_safe_without", "", "return bool(self.successors(member))")
    ),
    "silent-store-counts-as-empty": _mutation(
        140, "store down.*lose namespace", ("search:_unknown", "", "return None")
    ),
    "budget-allows-two-drains": _mutation(1, "renew|drain", ("budget:_pods_to_keep", "", "return 1")),
    "learner-keeps-its-node-from-a-member": _mutation(
        98, "learners more", ("learners:_is_displaced", "", "return False")
    ),
    "learner-gets-an-image-on-trial": _mutation(
        8, "learners more.*upgrade", ("learners:_is_steady", "", "return True")
    ),
    "budget-counts-learners": _mutation(
        17,
        "learners more.*(renew|drain)",
        ("objects:member_selector", "", "return {CLUSTER_LABEL: facts.owner.name}"),
    ),
    "pods-start-before-the-announcement": _mutation(
        2, "deploy", ("announcement:awaits_announcement", "", "return False"), of="service"
    ),
    "reader-is-deleted-while-a-pod-runs": _mutation(
        6, "retire", ("readers:plan_release", "facts.pods or facts.canary_pods", "False"), of="service"
    ),
    "successor-goes-to-any-zone": _mutation(
        896,
        "^settle.*replace.*lose node",
        ("placement:choose_another", "if is_zone_redundant(spec)", "if False"),
    ),
    "scaling-ignores-zones": _mutation(
        38, "scale 5, settle, replace, settle, scale 4", ("membership:_in_crowded_zones", "", "return []")
    ),
    "joining-member-has-no-zone": _mutation(
        168,
        "replace",
        ("zones:_judge", "if its == zone", "if its == zone and member in voters"),
        ("zones:_judge", "staying - inside", "voters - inside"),
    ),
    "unknown-zone-counts-as-another": _mutation(
        623, "relabel", ("zones:_judge", "if not zone]", "if False]")
    ),
    "leader-moves-without-a-pause": _mutation(
        207, "elect.*elect", ("leader_zone:leader_moved_at", "", "return None")
    ),
    "leader-moves-to-a-cordoned-node": _mutation(
        581, "cordon zone", ("placement:preferred_leaders", "not why_unfit(facts.spec, machine)", "True")
    ),
    "switchover-asks-nobody": _mutation(
        252, "store down, take over, settle", ("secondary:must_wait", "", "return restore.prepare_only")
    ),
    "secondary-keeps-its-old-pods": _mutation(
        60, "secondary", ("planner:_has_only_waited", "", "return False")
    ),
    "secondary-stays-on-a-deleted-node": _mutation(
        284, "renew node", ("identity:_is_misplaced", "", "return False")
    ),
    "secondary-has-a-budget": _mutation(
        60, "secondary", ("budget:plan_budget", " or identity.is_waiting", "")
    ),
}

planted = partial(mutations.planted, mutations=MUTATIONS)
hunt = partial(mutations.hunt, mutations=MUTATIONS, plan=plan, play=play)
