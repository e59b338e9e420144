"""Changes the set of members: replaces a lost member, and follows `spec.replicas`.

Invariants:
- The log decides who votes, and an id or a data UUID is never used twice. So replaced data never votes again.
- One change at a time, and only while a majority of the voters is healthy.
- A healthy member leaves only for a lower `spec.replicas`, or after its successor votes. So a replacement never lowers
  the number of working copies of the log, even if its evidence (see `loss`) was wrong.
- No data is deleted: directory and claim of a former member stay.

The record of the members says what shall be; each step compares it with the membership that the leader reports, and
each step may be repeated.

1. `reshape` decides on one change at a time, and the record keeps it: a new member with the next id on a Kubernetes
   node of its own, or a member that leaves, or both for a replacement.
2. The leader adds the new member as a learner. Only then does its StatefulSet exist, and it copies the log.
3. Once it has caught up, the leader makes it a voter.
4. Only then does the leader remove the member that leaves, after it has handed over a leadership. Its StatefulSet is
   deleted afterwards, and its record keeps the id.

If no Kubernetes node is free, a member that does not run leaves first, and the new one then takes its node: both need
the same ports. The healthy members stay the same meanwhile, and a majority of the voters. A new member that is lost
before it votes leaves again, and the change begins anew. So does one whose Kubernetes node cannot run it, as soon as
another node is free: it has no vote, so giving it up costs nothing.

A removal waits while it would leave no majority of voters that have caught up; the cluster itself only requires that
they are alive. If the missing voter is lost, that wait would never end, so the change is decided again.
"""

import uuid
from collections import Counter
from collections.abc import Set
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
from sequencer_operator.plan.cluster.health import Health, joining_by_status, judge_health, roster
from sequencer_operator.plan.cluster.identity import host_of
from sequencer_operator.plan.cluster.loss import is_node_deleted, kube_node_of, replaces_lost, why_lost
from sequencer_operator.plan.cluster.objects import quorum
from sequencer_operator.plan.cluster.placement import (
    choose_another,
    is_pinned,
    is_zone_redundant,
    machine_of,
    placed,
    preferred_leaders,
    where_to_add,
    why_unfit,
    zone_limit,
    zone_of,
)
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
        identity = without_members(identity, gone)
    health = judge_health(facts, identity)
    if not health.has_quorum:
        return identity
    if failed := [
        one.id
        for one in joining_members(facts, identity)
        if why_lost(facts, one) or (_why_stuck(facts, one) and not why_no_machine(facts, identity))
    ]:
        # The member that it was to replace stays until another successor votes.
        removed = {one.id for one in identity.members if one.is_leaving} - present.keys()
        return _with_leaving(identity, {*failed, *removed})
    if _waits_for_lost(facts, identity, health):
        identity = _with_leaving(identity, set())
    if is_changing(facts, identity):
        return identity
    due = _to_replace(facts, identity, health)
    if health.is_formed and len(identity.members) > facts.spec.replicas:
        # A healthy member stays if another one can leave. The leader would have to hand over first.
        leaving = min(
            _in_crowded_zones(facts, identity, health) or identity.members,
            key=lambda one: (one.id in health.healthy, one not in due, one.id == health.leader, -one.id),
        )
        return _with_leaving(identity, {leaving.id})
    for member in due:
        if not isinstance(replaced := _replacement(facts, identity, health, member), str):
            return replaced
    if health.is_formed and len(identity.members) < facts.spec.replicas:
        joining = _another(facts, identity)
        if not isinstance(joining, str):
            return replace(identity, members=(*identity.members, joining))
    return identity


# fault: scaling-ignores-zones
def _in_crowded_zones(facts: ClusterFacts, identity: Identity, health: Health) -> list[Member]:
    """Return the members of the fullest zones, if those have too many, and a healthy majority can do without them."""
    zones = _zones(facts, identity)
    most = max(zones.values(), default=0)
    if not is_zone_redundant(facts.spec) or most <= zone_limit(facts.spec):
        return []
    needed = quorum(len(health.voters) - 1)
    return [
        one
        for one in identity.members
        if zones[zone_of(facts, one)] == most and len(health.successors(one.id)) >= needed
    ]


def _zones(facts: ClusterFacts, identity: Identity, replaced: Member | None = None) -> Counter[str]:
    """Count the members by zone, except those whose place a new member would take."""
    left_out = [replaced, *joining_members(facts, identity)]
    staying = (one for one in identity.members if one not in left_out and not one.is_leaving)
    return Counter(zone_of(facts, one) for one in staying if not is_node_deleted(facts, one))


def _waits_for_lost(facts: ClusterFacts, identity: Identity, health: Health) -> bool:
    """Return whether the removal of a healthy voter lacks a majority because another voter is lost."""
    leaving = {one.id for one in identity.members if one.is_leaving}
    if not leaving or not leaving <= health.healthy & health.voters or joining_members(facts, identity):
        return False
    rest = health.voters - leaving
    is_lost = any(one.id in rest and why_lost(facts, one) for one in identity.members)
    return is_lost and not _has_working_majority(facts, rest)


def _has_working_majority(facts: ClusterFacts, voters: Set[int]) -> bool:
    return sum(node.is_caught_up for one, node in facts.nodes.items() if one in voters) >= quorum(len(voters))


def without_members(identity: Identity, gone: set[int]) -> Identity:
    """Move members that have left to `former`.

    To stay small, it keeps only the founders, which hashes need, and the highest id, from which new ids count.
    """
    former = identity.former + tuple(one for one in identity.everyone if one.id in gone)
    highest = max(one.id for one in former)
    return replace(
        identity,
        members=tuple(one for one in identity.members if one.id not in gone),
        learners=tuple(one for one in identity.learners if one.id not in gone),
        former=tuple(one for one in former if one.is_founder or one.id == highest),
    )


def _with_leaving(identity: Identity, leaving: set[int]) -> Identity:
    return replace(
        identity, members=tuple(replace(one, is_leaving=one.id in leaving) for one in identity.members)
    )


def _replacement(facts: ClusterFacts, identity: Identity, health: Health, member: Member) -> Identity | str:
    """Return the identity with which the replacement of a member begins, or the obstacle as the end of a sentence."""
    leaving = _with_leaving(identity, {member.id})
    if not member.kube_node and member.id not in health.healthy and why_lost(facts, member):
        # Kubernetes chooses the node of the successor, and the failing pod may occupy the only one.
        why = _why_not_first(facts, identity, health, member)
        return f"{why}." if why else leaving
    joining = _another(facts, identity, member)
    if not isinstance(joining, str):
        return replace(leaving, members=(*leaving.members, joining))
    why = _why_not_in_place(facts, member) or _why_not_first(facts, identity, health, member)
    where = where_to_add(facts.spec, _zones(facts, identity, member))
    return f"no other suitable Kubernetes node is free, and {why}. Add a node{where}." if why else leaving


def is_changing(facts: ClusterFacts, identity: Identity) -> bool:
    """Return whether a member is joining or leaving."""
    return any(one.is_leaving for one in identity.members) or bool(joining_members(facts, identity))


def joining_members(facts: ClusterFacts, identity: Identity) -> list[Member]:
    """Return the new members that do not vote yet.

    A member with which the cluster began never joins: if the leader does not list it, somebody has removed it, and the
    log refuses its id.
    """
    if not (present := roster(facts)):
        return [one for one in identity.members if one.id == joining_by_status(facts)]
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


def why_not_joining(facts: ClusterFacts, identity: Identity) -> str:
    """Explain why a new member can run neither on its Kubernetes node nor on another; empty if it can."""
    for member in joining_members(facts, identity):
        if (why := _why_stuck(facts, member)) and why_no_machine(facts, identity):
            return (
                f"Member {member.id} cannot join: {why}, and no other suitable Kubernetes node is free. Add a node, "
                "or repair that one."
            )
    return ""


def _why_stuck(facts: ClusterFacts, member: Member) -> str:
    """Explain why the Kubernetes node of a silent member cannot run it, as a clause; empty if it can."""
    machine, pod = kube_node_of(facts, member), facts.pods.get(member.id)
    if machine is None or member.id in facts.nodes:
        return ""
    if machine.is_ready and pod is not None and pod.kube_node:
        return ""
    why = why_unfit(facts.spec, machine)
    return why and f"its node {machine.name} is among those that {why}"


# fault: lost-member-needs-a-free-node/2
def why_not_replaced(facts: ClusterFacts, identity: Identity, health: Health) -> tuple[int, str] | None:
    """Return the member whose replacement cannot begin, and why; None if none is due, or another change runs."""
    due = _to_replace(facts, identity, health)
    if not due or is_changing(facts, identity):
        return None
    member, evidence = due[0], why_lost(facts, due[0])
    if health.has_quorum:
        why = _replacement(facts, identity, health, member)
    elif len(identity.members) == 1:
        why = "it has the only copy of the log. Bring its data back, or restore a backup."
    else:
        why = "a new member needs a healthy majority to copy the log from. See condition QuorumLost."
    if not isinstance(why, str):
        return None
    text = f"Member {member.id} cannot be replaced: {why}" + (evidence and f" It is lost: {evidence}.")
    return member.id, text


# fault: lost-member-needs-a-free-node/1
def _why_not_in_place(facts: ClusterFacts, member: Member) -> str:
    """Explain why the Kubernetes node of a member cannot run its successor, as a clause; empty if it can."""
    if not member.kube_node:
        return "it is not lost"
    machine = kube_node_of(facts, member)
    if machine is None:
        return f"its own node {member.kube_node} is gone"
    if why := why_unfit(facts.spec, machine):
        return f"its own node {member.kube_node} is among those that {why}"
    pod = facts.pods.get(member.id)
    if pod is not None and pod.is_ready and member.id not in facts.nodes and not why_lost(facts, member):
        # A kubelet that runs reports a silent member within seconds. Kubernetes notices a dead node only later.
        return (
            f"its own node {member.kube_node} may have failed within the last minute: the member is silent, and the "
            "node has not reported that"
        )
    return ""


def _why_not_first(facts: ClusterFacts, identity: Identity, health: Health, member: Member) -> str:
    """Explain why a member cannot leave before its successor joins, as a clause; empty if it can."""
    if member.id in health.healthy:
        return "it is healthy, so its removal would leave fewer copies of the log"
    # Other lost members never recover, so waiting for them would not end.
    lost = {member.id, *(one.id for one in identity.members if why_lost(facts, one))}
    # Nor does one that fails with an image on trial, since its restart waits for this member.
    on_trial = {
        one for one, held in facts.sets.items() if one in facts.nodes and held.image != identity.image
    }
    if health.reasons.keys() - lost - on_trial or len(health.successors(member.id)) < health.quorum:
        return "it can free its own node only while all other members are healthy and form a majority"
    return ""


def proven_image(facts: ClusterFacts, identity: Identity, health: Health) -> str:
    """Return the image for a new member: one that healthy voters run, and the recorded one while any of them does."""
    images = {facts.sets[one].image for one in health.healthy & health.voters if one in facts.sets} - {""}
    if images and health.has_quorum:
        return next((one for one in (identity.image, facts.spec.image) if one in images), min(images))
    # A minority proves no image. One on trial must not reach a majority, which would outvote the right digest.
    operation = facts.status.operation
    is_on_trial = operation is not None and (operation.type, operation.image) == ("Upgrade", facts.spec.image)
    is_on_trial |= identity.trial_image == facts.spec.image
    return (identity.image if facts.sets or is_on_trial else "") or facts.spec.image


def plan_membership(facts: ClusterFacts, identity: Identity, health: Health) -> list[Action]:
    """Choose the next step of the change in progress; empty if there is none, or while it waits."""
    present = roster(facts)
    if not present or health.leader is None:
        return []
    for member in joining_members(facts, identity):
        if member.id not in present:
            return [change_member(MemberChange.ADD, health.leader, member)]
        return (
            [change_member(MemberChange.PROMOTE, health.leader, member)]
            if member.id in health.healthy
            else []
        )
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
            has_majority = _has_working_majority(facts, health.voters - {member.id})
            return [change_member(MemberChange.REMOVE, health.leader, member)] if has_majority else []
        others = health.successors(member.id)
        others = others & preferred_leaders(facts, identity) or others
        return [TransferLeadership(leader=member.id, to=min(others), reason=Reason.CHANGED)] if others else []
    return []


def change_member(change: MemberChange, leader: int, member: Member) -> ChangeMember:
    """Return the command that adds, promotes or removes a member."""
    return ChangeMember(
        change=change, leader=leader, member=member.id, data=member.data, reason=Reason.CHANGED
    )


def _to_replace(facts: ClusterFacts, identity: Identity, health: Health) -> list[Member]:
    """Return the members that a user wants to replace, that are lost, or whose Kubernetes node is away for too long."""
    asked = facts.owner.annotations.get(REPLACE_ANNOTATION, "")
    limit_s = facts.spec.placement.replace_after_seconds

    def is_due(member: Member) -> bool:
        if replaces_lost(facts.spec, identity) and why_lost(facts, member):
            return True
        since = _away_since(facts, member)
        is_late = since is not None and facts.now - since >= timedelta(seconds=limit_s)
        return asked == str(member.id) or (
            health.is_formed and limit_s > 0 and member.id in health.reasons and is_late
        )

    return sorted(filter(is_due, identity.members), key=lambda one: one.id in health.healthy)


def _away_since(facts: ClusterFacts, member: Member) -> datetime | None:
    """Return the time since when the Kubernetes node of a member is away; None if it is there."""
    if not is_node_deleted(facts, member):
        machine = kube_node_of(facts, member)
        return None if machine is None or machine.is_ready else machine.changed_at
    # Kubernetes keeps no trace of a deleted node, but this condition has its time.
    found = next((one for one in facts.status.conditions if one.type == PLACED), None)
    return None if found is None or found.status == "True" else parse_time(found.last_transition_time)


def _another(facts: ClusterFacts, identity: Identity, replaced: Member | None = None) -> Member | str:
    """Return a new member, or a sentence that explains why no Kubernetes node can run it."""
    if not is_pinned(facts.spec) and not is_zone_redundant(facts.spec):
        return new_member(facts, identity, None)
    used = {machine.name for one in identity.members if (machine := machine_of(facts, one))}
    of_learners = {one.kube_node for one in identity.learners}
    found = choose_another(facts.spec, facts.kube_nodes, used, _zones(facts, identity, replaced), of_learners)
    return found if isinstance(found, str) else new_member(facts, identity, found)


def new_member(facts: ClusterFacts, identity: Identity, machine: KubeNode | None) -> Member:
    """Return a member with the next id."""
    number = identity.highest_id + 1
    member = Member(
        id=number,
        # Derived from the cluster, so that an interrupted round chooses the same one again.
        data=str(uuid.uuid5(uuid.UUID(identity.cluster), f"member {number}")),
        host=host_of(facts, number, machine),
        is_founder=False,
    )
    return placed(facts.spec, member, machine)
