"""Keeps the leader in `spec.placement.leaderZone`.

Each transfer pauses the cluster for a moment, and a failed one for an election timeout. Invariants:
- The operator starts at most one in `PAUSE`. The status has the time of the attempt before the leader gets the order.
- None starts during an operation or an eviction, or to a member that has just started or whose node is being drained.
"""

from collections.abc import Iterator
from datetime import timedelta

from sequencer_operator.plan.actions import Action, Reason, TransferLeadership
from sequencer_operator.plan.cluster.health import Health, proved_leader
from sequencer_operator.plan.cluster.membership import is_changing
from sequencer_operator.plan.cluster.placement import preferred_leaders, zone_of
from sequencer_operator.plan.cluster.rollout import is_outdated
from sequencer_operator.plan.conditions import Claim, write_time
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.times import parse_time

PAUSE = timedelta(minutes=5)
READY_FOR = timedelta(minutes=1)
_CONDITION = "LeaderInZone"


def plan_leader(facts: ClusterFacts, identity: Identity, health: Health) -> list[Action]:
    """Move the leadership into its zone, if that is due. `facts` is the result of `as_it_runs`."""
    zone, leader = facts.spec.placement.leader_zone, proved_leader(facts)
    if zone is None or leader is None or _zone_of_leader(facts, identity, leader.id) in ("", zone):
        return []
    last = facts.status.leader_moved_at
    if _is_busy(facts, identity) or (last is not None and facts.now - parse_time(last) < PAUSE):
        return []
    for member in sorted(preferred_leaders(facts, identity) & health.successors(leader.id)):
        if facts.now - (facts.pods[member].ready_at or facts.now) >= READY_FOR:
            return [TransferLeadership(leader=leader.id, to=member, reason=Reason.CHANGED)]
    return []


# fault: leader-moves-without-a-pause
def leader_moved_at(facts: ClusterFacts, identity: Identity, health: Health) -> str | None:
    """Return the time of the last attempt, which may be that of this round."""
    return write_time(facts.now) if plan_leader(facts, identity, health) else facts.status.leader_moved_at


def leader_claims(facts: ClusterFacts, identity: Identity, health: Health) -> Iterator[Claim]:
    """Say whether the leader is in its zone, if the resource names one."""
    if (zone := facts.spec.placement.leader_zone) is None:
        return
    found = _zone_of_leader(facts, identity, health.leader)
    where = f"Member {health.leader} leads in zone {found}."
    if health.leader is None:
        yield Claim(_CONDITION, None, "NoLeader", "No member leads: see condition Available.")
    elif not found:
        text = (
            f"Give the Kubernetes node of member {health.leader} the label {facts.spec.placement.zone_key}."
        )
        yield Claim(_CONDITION, None, "ZonesUnknown", f"The zone of the leader is unknown. {text}")
    elif found == zone:
        yield Claim(_CONDITION, True, "InZone", where)
    elif preferred_leaders(facts, identity) & health.successors(health.leader):
        text = f"The operator moves the leadership to {zone} once the members are steady, at most every five minutes."
        yield Claim(_CONDITION, False, "Waiting", f"{where} {text}")
    else:
        text = (
            f"Zone {zone} has no healthy voter on a suitable Kubernetes node. Check spec.placement.leaderZone, "
            "cordoned nodes, and condition Ready."
        )
        yield Claim(_CONDITION, False, "NoCandidate", f"{where} {text}")


def _zone_of_leader(facts: ClusterFacts, identity: Identity, leader: int | None) -> str:
    return next((zone_of(facts, one) for one in identity.members if one.id == leader), "")


def _is_busy(facts: ClusterFacts, identity: Identity) -> bool:
    return (
        facts.spec.paused
        or facts.owner.deleted_at is not None
        or facts.status.operation is not None
        or is_changing(facts, identity)
        or any(is_outdated(facts, identity, one) for one in identity.members)
        or any(pod.is_deleting and member in facts.nodes for member, pod in facts.pods.items())
    )
