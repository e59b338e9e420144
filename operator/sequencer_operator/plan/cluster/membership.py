"""Changes the set of members: replaces a lost member, and follows `spec.replicas`.

**Invariant: the log decides who votes, and an id or a data UUID is never used twice.** The record of the members says
what shall be; each step compares it with the membership that the leader reports, and each step may be repeated.

1. `reshape` decides on one change at a time, and the record keeps it: a new member with the next id on a Kubernetes
   node of its own, or a member that leaves, or both for a replacement.
2. The leader adds the new member as a learner. Only then does its StatefulSet exist, and it copies the log.
3. Once it has caught up, the leader makes it a voter.
4. Only then does the leader remove the member that leaves, after it has handed over a leadership. Its StatefulSet is
   deleted afterwards, and its record keeps the id.

If no Kubernetes node is free, a member that does not run leaves first, and the new one then takes its node: both need
the same ports. The healthy members stay the same meanwhile, and a majority of the voters.

A removal waits while it would leave no majority of live voters. The cluster itself refuses such a change, too.
"""

import uuid
from dataclasses import replace
from datetime import datetime, timedelta

from sequencer_operator.plan.actions import (
    Action,
    ChangeMember,
    DeleteObject,
    MemberChange,
    Reason,
    TransferLeadership,
)
from sequencer_operator.plan.cluster.health import Health, judge_health, roster
from sequencer_operator.plan.cluster.identity import host_of
from sequencer_operator.plan.cluster.objects import quorum
from sequencer_operator.plan.cluster.placement import choose_another, is_pinned, why_unfit
from sequencer_operator.plan.conditions import PLACED
from sequencer_operator.plan.facts import ClusterFacts, Identity, KubeNode, Member
from sequencer_operator.plan.names import REPLACE_ANNOTATION, member_name
from sequencer_operator.plan.times import parse_time


def reshape(facts: ClusterFacts, identity: Identity) -> Identity:
    """Return the identity with the next change of its members, if one is due and no other is in progress."""
    present = roster(facts)
    if not present or facts.spec.paused or facts.owner.deleted_at is not None:
        return identity
    gone = {
        one.id for one in identity.members if one.is_leaving and one.id not in present | facts.sets.keys()
    }
    if gone:
        identity = replace(
            identity,
            members=tuple(one for one in identity.members if one.id not in gone),
            former=identity.former + tuple(one for one in identity.members if one.id in gone),
        )
    health = judge_health(facts, identity)
    if is_changing(facts, identity) or not health.is_formed or not health.has_quorum:
        return identity
    lost = _to_replace(facts, identity, health)
    if lost is not None or len(identity.members) < facts.spec.replicas:
        joining = _another(facts, identity)
        members = tuple(replace(one, is_leaving=one.id == lost) for one in identity.members)
        if not isinstance(joining, str):
            return replace(identity, members=(*members, joining))
        if lost is not None and not _why_not_in_place(facts, identity, health, lost):
            return replace(identity, members=members)
    if len(identity.members) > facts.spec.replicas:
        # A healthy member stays if another one can leave. The leader would have to hand over first.
        order = sorted(
            identity.members, key=lambda one: (one.id in health.healthy, one.id == health.leader, -one.id)
        )
        return replace(
            identity,
            members=tuple(replace(one, is_leaving=one.id == order[0].id) for one in identity.members),
        )
    return identity


def is_changing(facts: ClusterFacts, identity: Identity) -> bool:
    """Return whether a member is joining or leaving."""
    return any(one.is_leaving for one in identity.members) or bool(joining_members(facts, identity))


def joining_members(facts: ClusterFacts, identity: Identity) -> list[Member]:
    """Return the new members that do not vote yet.

    A member with which the cluster began never joins: if the leader does not list it, somebody has removed it, and the
    log refuses its id.
    """
    present, operation = roster(facts), facts.status.operation
    if not present:
        # Between two leaders, only the status knows who is joining.
        joining = operation.member if operation is not None and operation.state == "Joining" else None
        return [one for one in identity.members if one.id == joining]
    return [
        one
        for one in identity.members
        if not one.is_leaving and not one.is_founder and not present.get(one.id)
    ]


def may_run(facts: ClusterFacts, member: Member) -> bool:
    """Return whether a member may have a pod: the log knows it, or the cluster begins with it."""
    present = roster(facts)
    if member.is_leaving:
        return not present or member.id in present
    return member.is_founder or member.id in present or member.is_initialised


def why_no_machine(facts: ClusterFacts, identity: Identity) -> str:
    """Explain why a new member cannot be placed; empty if it can."""
    found = _another(facts, identity)
    return found if isinstance(found, str) else ""


def why_not_replaced(facts: ClusterFacts, identity: Identity, health: Health) -> str:
    """Explain why a replacement that is due cannot begin for lack of a Kubernetes node; empty if there is none."""
    lost = _to_replace(facts, identity, health)
    if lost is None or is_changing(facts, identity) or not why_no_machine(facts, identity):
        return ""
    why = _why_not_in_place(facts, identity, health, lost)
    return (
        why
        and f"Member {lost} cannot be replaced: no other suitable Kubernetes node is free, and {why}. Add a node."
    )


def _why_not_in_place(facts: ClusterFacts, identity: Identity, health: Health, lost: int) -> str:
    """Explain why a member cannot leave first to free its Kubernetes node, as a clause; empty if it can."""
    name = next(one.kube_node for one in identity.members if one.id == lost)
    machine = next((one for one in facts.kube_nodes if one.name == name), None)
    if machine is None:
        return f"its own node {name} is gone"
    if why := why_unfit(facts.spec, machine):
        return f"its own node {name} is among those that {why}"
    if lost in health.healthy:
        return "it is healthy, so its removal would leave fewer copies of the log"
    if not health.is_safe_without(lost):
        return "it can free its own node only while all other members are healthy and form a majority"
    return ""


def plan_membership(facts: ClusterFacts, identity: Identity, health: Health) -> list[Action]:
    """Choose the next step of the change in progress; empty if there is none, or while it waits."""
    present = roster(facts)
    if not present or health.leader is None:
        return []
    for member in joining_members(facts, identity):
        if member.id not in present:
            return [_change(MemberChange.ADD, health.leader, member)]
        return [_change(MemberChange.PROMOTE, health.leader, member)] if member.id in health.healthy else []
    for member in identity.members:
        if not member.is_leaving:
            continue
        if member.id not in present:
            name = member_name(facts.owner.name, member.id)
            held = facts.sets.get(member.id)
            return (
                []
                if held is None
                else [DeleteObject(kind="StatefulSet", name=name, uid=held.uid, reason=Reason.UNUSED)]
            )
        if member.id != health.leader:
            # Another member may have failed since this one was chosen.
            rest = health.voters - {member.id}
            has_majority = len(rest & facts.nodes.keys()) >= quorum(len(rest))
            return [_change(MemberChange.REMOVE, health.leader, member)] if has_majority else []
        others = health.successors(member.id)
        return [TransferLeadership(leader=member.id, to=min(others), reason=Reason.CHANGED)] if others else []
    return []


def _change(change: MemberChange, leader: int, member: Member) -> ChangeMember:
    return ChangeMember(
        change=change, leader=leader, member=member.id, data=member.data, reason=Reason.CHANGED
    )


def _to_replace(facts: ClusterFacts, identity: Identity, health: Health) -> int | None:
    """Return the member that a user wants to replace, or whose Kubernetes node has been away for too long."""
    asked = facts.owner.annotations.get(REPLACE_ANNOTATION, "")
    limit_s = facts.spec.placement.replace_after_seconds
    for member in identity.members:
        if asked == str(member.id):
            return member.id
        since = _away_since(facts, member)
        is_late = since is not None and facts.now - since >= timedelta(seconds=limit_s)
        if limit_s and member.id in health.reasons and is_late:
            return member.id
    return None


def _away_since(facts: ClusterFacts, member: Member) -> datetime | None:
    """Return the time since when the Kubernetes node of a member is away; None if it is there."""
    if not member.kube_node:
        return None
    machine = next((one for one in facts.kube_nodes if one.name == member.kube_node), None)
    if machine is not None:
        return None if machine.is_ready else machine.changed_at
    # Kubernetes keeps no trace of a deleted node, but this condition has its time.
    placed = next((one for one in facts.status.conditions if one.type == PLACED), None)
    return None if placed is None or placed.status == "True" else parse_time(placed.last_transition_time)


def _another(facts: ClusterFacts, identity: Identity) -> Member | str:
    """Return a new member, or a sentence that explains why no Kubernetes node can run it."""
    number = max(one.id for one in identity.members + identity.former) + 1
    machine: KubeNode | None = None
    if is_pinned(facts.spec):
        found = choose_another(facts.spec, facts.kube_nodes, {one.kube_node for one in identity.members})
        if isinstance(found, str):
            return found
        machine = found
    return Member(
        id=number,
        # Derived from the cluster, so that an interrupted round chooses the same one again.
        data=str(uuid.uuid5(uuid.UUID(identity.cluster), f"member {number}")),
        kube_node=machine.name if machine else "",
        host=host_of(facts, number, machine),
        is_founder=False,
    )
