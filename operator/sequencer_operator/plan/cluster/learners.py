"""Keeps a permanent learner on each Kubernetes node that `spec.learners` selects, and that has no member.

Invariants:
1. A learner never votes. It counts for no majority, budget or comparison, and not for `Ready`: the record and the facts
   keep learners apart from the members, so the plans for members do not see them.
2. No change of the members waits for a learner that is down. Learners leave room in the log's list of members, and give
   up their Kubernetes node to a member. Only a finalization waits for them, because the leader demands it.
3. A learner gets an image or a setting only after all members have it.
4. Learners and members take their ids from one sequence, and each creates its data once.
5. Programs get the address of a learner only after it has caught up.

A learner is recorded, added to the log, and then started. It leaves in the opposite order, and never returns. A new
learner costs only a copy of the log, so a long absence is reason enough to give one up.
"""

from dataclasses import replace
from datetime import timedelta

from sequencer_operator.api.cluster import LEARNERS_MAX
from sequencer_operator.plan.actions import (
    Action,
    ApplyObject,
    CreateObject,
    DeleteObject,
    MemberChange,
    Reason,
)
from sequencer_operator.plan.cluster.causes import Ailment, Cause
from sequencer_operator.plan.cluster.health import judge_health, proved_leader, why_unhealthy
from sequencer_operator.plan.cluster.loss import kube_node_of, why_lost
from sequencer_operator.plan.cluster.member_set import member_set, template_hash
from sequencer_operator.plan.cluster.membership import change_member, is_changing, new_member, without_members
from sequencer_operator.plan.cluster.objects import config_manifest
from sequencer_operator.plan.cluster.placement import why_unfit
from sequencer_operator.plan.cluster.rollout import is_outdated, lacks_identity, replace_pod
from sequencer_operator.plan.cluster.volumes import reserved_size
from sequencer_operator.plan.conditions import Claim
from sequencer_operator.plan.facts import ClusterFacts, Identity, KubeNode, Member
from sequencer_operator.plan.names import config_name

ABSENCE_MAX = timedelta(minutes=10)
"""Time for which a learner waits for a Kubernetes node that is down or drained. A reboot takes less."""
LAG_BYTES_MAX = 64 << 20
"""Distance from the leader up to which a learner has caught up. The two do not answer at the same moment."""
_CONDITION = "LearnersReady"


def reshape_learners(facts: ClusterFacts, identity: Identity) -> Identity:
    """Return the identity with the learners that have started or must leave, and with at most one new learner."""
    if facts.spec.paused or facts.owner.deleted_at is not None:
        return identity
    identity = replace(identity, learners=tuple(_updated(facts, identity, one) for one in identity.learners))
    if (leader := proved_leader(facts)) is None:
        return identity
    unlisted = [one for one in identity.learners if one.id not in leader.members]
    if gone := {one.id for one in unlisted if one.is_leaving} - facts.learners.sets.keys():
        return without_members(identity, gone)
    free = [one for one in _unserved(facts, identity) if not _why_unfit(facts, one)]
    # The log takes ids only in rising order, so the next learner waits until it lists the last one.
    if not free or unlisted or len(identity.learners) >= LEARNERS_MAX or not _is_steady(facts, identity):
        return identity
    learner = replace(new_member(facts, identity, free[0]), is_learner=True)
    return replace(identity, learners=(*identity.learners, learner))


def plan_learner_stops(facts: ClusterFacts, identity: Identity) -> list[Action]:
    """Stop the learners that leave. This needs no leader, and frees their ports for a member."""
    staying = {one.id for one in _staying(identity)}
    return [
        DeleteObject(kind="StatefulSet", name=held.name, uid=held.uid, reason=Reason.UNUSED)
        for learner, held in sorted(facts.learners.sets.items())
        if learner not in staying
    ]


def plan_learners(facts: ClusterFacts, identity: Identity) -> list[Action]:
    """Remove, add, start or restart learners."""
    if not identity.learners or (leader := proved_leader(facts)) is None:
        return []
    for one in identity.learners:
        if one.is_leaving and one.id in leader.members:
            return [change_member(MemberChange.REMOVE, leader.id, one)]
    if not _is_steady(facts, identity):
        return []
    actions: list[Action] = []
    for one in _staying(identity):
        if one.id not in leader.members:
            return [change_member(MemberChange.ADD, leader.id, one)]
        template = template_hash(facts.spec, identity, one)
        if ("ConfigMap", config_name(facts.owner.name, template)) not in facts.objects:
            actions.append(
                CreateObject(manifest=config_manifest(facts, identity, template), reason=Reason.MISSING)
            )
        if one.id not in facts.learners.sets:
            manifest = member_set(facts.owner, facts.spec, identity, one, reserved_size(facts, identity, one))
            actions.append(ApplyObject(manifest=manifest, reason=Reason.MISSING))
    return actions + _restarts(facts, identity)


def learner_templates(facts: ClusterFacts, identity: Identity) -> set[str]:
    """Return the templates whose configurations the learners have, or will get."""
    return {
        *(template_hash(facts.spec, identity, one) for one in identity.learners),
        *(one.template for one in facts.learners.sets.values()),
        *(one.template for one in facts.learners.pods.values()),
    }


def are_learners_current(facts: ClusterFacts, identity: Identity) -> bool:
    """Return whether all learners follow the leader with the template of the resource."""
    return all(
        not one.is_leaving
        and one.id in facts.learners.nodes
        and facts.learners.nodes[one.id].leader is not None
        and not is_outdated(facts.with_learners(), identity, one)
        for one in identity.learners
    )


def why_not_serving(facts: ClusterFacts, identity: Identity, learner: Member) -> Ailment | None:
    """Return why a learner is unhealthy; None if it is healthy."""
    why = why_unhealthy(facts.with_learners(), identity, learner)
    # No commit waits for a learner, so under load it is often a moment behind. Its readiness probe tolerates that.
    if why and not (
        why.cause in (Cause.CATCHING_UP, Cause.UNCOMPARED) and facts.learners.pods[learner.id].is_ready
    ):
        return why
    # A node reports only the commits that it has received, so it does not know its own lag.
    commit = max((one.commit for one in facts.nodes.values()), default=None)
    if commit is None:
        return Ailment(Cause.NO_LEADER, "no member answers")
    is_behind = commit - facts.learners.nodes[learner.id].commit > LAG_BYTES_MAX
    return Ailment(Cause.CATCHING_UP, "it is far behind the leader") if is_behind else None


def learner_claims(facts: ClusterFacts, identity: Identity) -> list[Claim]:
    """Judge whether each selected Kubernetes node has a member or a working learner."""
    if facts.spec.learners is None and not identity.learners:
        return []
    troubles = [
        f"Learner {one.id} on {one.kube_node}: {why}."
        for one in identity.learners
        if (why := _trouble(facts, identity, one))
    ]
    if troubles:
        advice = "To give a learner up, remove the label from its Kubernetes node."
        return [Claim(_CONDITION, False, "LearnersUnwell", " ".join([*troubles, advice]))]
    if unserved := _unserved(facts, identity):
        if len(identity.learners) >= LEARNERS_MAX:
            why = f"a cluster has at most {LEARNERS_MAX}. Select fewer nodes"
        elif unfit := _why_unfit(facts, unserved[0]):
            why = f"it is among the nodes that {unfit}"
        else:
            why = "learners join while no member is changing. See condition Ready"
        return [
            Claim(
                _CONDITION, False, "NotPlaced", f"Kubernetes node {unserved[0].name} has no learner: {why}."
            )
        ]
    if not any(_is_selected(facts, one) for one in facts.kube_nodes):
        text = (
            "No Kubernetes node has the labels of spec.learners.nodeSelector. Label one, or remove the field."
        )
        return [Claim(_CONDITION, False, "NoneSelected", text)]
    return [
        Claim(
            _CONDITION,
            True,
            "LearnersWell",
            "Each selected Kubernetes node has a healthy learner, or a member.",
        )
    ]


def _trouble(facts: ClusterFacts, identity: Identity, learner: Member) -> str:
    if learner.is_leaving:
        return "it is leaving"
    if why := why_not_serving(facts, identity, learner):
        return why.text
    if facts.learners.nodes[learner.id].is_disk_low:
        return "its disk is almost full"
    return "it restarts after the members" if is_outdated(facts.with_learners(), identity, learner) else ""


def _updated(facts: ClusterFacts, identity: Identity, learner: Member) -> Member:
    node = facts.learners.nodes.get(learner.id)
    if node is not None and node.data == learner.data:
        learner = replace(learner, is_initialised=True)
    if learner.listed_at is None and why_not_serving(facts, identity, learner) is None:
        learner = replace(learner, listed_at=facts.read_at or facts.now)
    must_leave = (
        facts.spec.learners is None
        or _is_displaced(identity, learner)
        or _is_retired(facts, identity, learner)
        or _has_lost_its_place(facts, learner)
    )
    return replace(learner, is_leaving=True) if must_leave else learner


# fault: learner-keeps-its-node-from-a-member
def _is_displaced(identity: Identity, learner: Member) -> bool:
    return any(one.kube_node == learner.kube_node for one in identity.members)


def _is_retired(facts: ClusterFacts, identity: Identity, learner: Member) -> bool:
    """Return whether the log would refuse the id: somebody has removed the learner, or a member has overtaken it."""
    leader = proved_leader(facts)
    if leader is None or learner.id in leader.members:
        return False
    has_joined = learner.is_initialised or learner.id in facts.learners.sets
    return has_joined or learner.id < max(identity.highest_id, *leader.members)


def _has_lost_its_place(facts: ClusterFacts, learner: Member) -> bool:
    if why_lost(facts.with_learners(), learner):
        return True
    if (machine := kube_node_of(facts, learner)) is None:
        return False
    if not _is_selected(facts, machine) or facts.spec.network.ports.link in machine.taken_ports:
        return True
    pod = facts.learners.pods.get(learner.id)
    since = None if machine.is_ready else machine.changed_at
    if pod is not None and not pod.kube_node and _why_unfit(facts, machine):
        since = since or pod.created_at
    return since is not None and facts.now - since >= ABSENCE_MAX


# fault: learner-gets-an-image-on-trial
def _is_steady(facts: ClusterFacts, identity: Identity) -> bool:
    """Return whether the members have formed a cluster, and match the resource."""
    return (
        facts.status.phase in ("Ready", "Degraded")
        and facts.spec.image == identity.image
        and judge_health(facts, identity).has_quorum
        and not is_changing(facts, identity)
        and not any(is_outdated(facts, identity, one) for one in identity.members)
        and not lacks_identity(facts)
    )


def _restarts(facts: ClusterFacts, identity: Identity) -> list[Action]:
    """Restart unhealthy learners at once, and the others one at a time, so that few readers move to the members."""
    both, staying = facts.with_learners(), _staying(identity)
    outdated = [one for one in staying if is_outdated(both, identity, one)]
    unwell = [one for one in staying if why_not_serving(facts, identity, one)]
    due = [one for one in outdated if one in unwell]
    usable = {one.name for one in facts.kube_nodes if not _why_unfit(facts, one)}
    if not any(one.kube_node in usable for one in unwell):
        due += [one for one in outdated if one not in unwell][:1]
    return [action for one in due for action in replace_pod(both, identity, one, Reason.OUTDATED)]


def _staying(identity: Identity) -> list[Member]:
    return [one for one in identity.learners if not one.is_leaving]


def _unserved(facts: ClusterFacts, identity: Identity) -> list[KubeNode]:
    """Return the selected Kubernetes nodes with neither a member nor a learner, sorted by name."""
    used = {one.kube_node for one in identity.everyone}
    found = (one for one in facts.kube_nodes if _is_selected(facts, one) and one.name not in used)
    return sorted(found, key=lambda one: one.name)


def _is_selected(facts: ClusterFacts, machine: KubeNode) -> bool:
    wanted = facts.spec.learners
    return wanted is not None and wanted.node_selector.items() <= machine.labels.items()


def _why_unfit(facts: ClusterFacts, machine: KubeNode) -> str:
    """As `why_unfit`, but a learner does not need the labels of `spec.placement`."""
    return why_unfit(facts.spec, replace(machine, labels=facts.spec.placement.node_selector))
