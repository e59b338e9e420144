"""Computes the status of a cluster from the same facts as the plan."""

from collections.abc import Iterable, Iterator
from typing import Literal

from sequencer_operator.api.cluster import ClusterDeletionPolicy, StorageType, UpgradeFailure
from sequencer_operator.api.cluster_status import (
    FormerMember,
    MemberStatus,
    OperationStatus,
    RejectedImage,
    SequencerClusterStatus,
)
from sequencer_operator.api.common import Condition, ConditionFacts
from sequencer_operator.plan.advice import DATA_LOST, Advice, advise_all, find_advice
from sequencer_operator.plan.cluster.backup import backup_claims, backup_state
from sequencer_operator.plan.cluster.causes import Ailment, Cause
from sequencer_operator.plan.cluster.deletion import awaits_backup, deletes_data, is_overdue
from sequencer_operator.plan.cluster.external import external_claims
from sequencer_operator.plan.cluster.finalization import judge_versions
from sequencer_operator.plan.cluster.gaps import cluster_gaps
from sequencer_operator.plan.cluster.health import Health, is_failing, judge_health
from sequencer_operator.plan.cluster.identity import addresses, found_identity, learnt, with_ports
from sequencer_operator.plan.cluster.leader_zone import leader_claims, leader_moved_at
from sequencer_operator.plan.cluster.learners import learner_claims, reshape_learners, why_not_serving
from sequencer_operator.plan.cluster.left_data import (
    DELETING,
    WIPED,
    left_claim,
    left_data,
    unwiped_members,
)
from sequencer_operator.plan.cluster.loss import is_node_deleted, replaces_lost
from sequencer_operator.plan.cluster.membership import (
    reshape,
    why_no_machine,
    why_not_joining,
    why_not_replaced,
)
from sequencer_operator.plan.cluster.node_image import why_no_image, with_image, with_proved_image
from sequencer_operator.plan.cluster.operation import (
    as_it_runs,
    judge_failure,
    judge_history,
    judge_operation,
    recorded_rejection,
)
from sequencer_operator.plan.cluster.orphans import judge_orphans
from sequencer_operator.plan.cluster.ports import why_no_ports
from sequencer_operator.plan.cluster.preparation import PREPARING, why_unprepared
from sequencer_operator.plan.cluster.restore import quorum_advice, restore_claims
from sequencer_operator.plan.cluster.rollout import lacks_identity
from sequencer_operator.plan.cluster.salvage import salvage_claims
from sequencer_operator.plan.cluster.search import why_not_founded
from sequencer_operator.plan.cluster.secondary import secondary_claims, secondary_state
from sequencer_operator.plan.cluster.storage import with_storage
from sequencer_operator.plan.cluster.tls_status import tls_claims, tls_status
from sequencer_operator.plan.cluster.trial import divergence_to_record
from sequencer_operator.plan.cluster.volumes import move_claim
from sequencer_operator.plan.cluster.zones import zone_claims
from sequencer_operator.plan.conditions import PLACED, REFERENCES_FOUND, Claim, merge_conditions, write_time
from sequencer_operator.plan.facts import ClusterFacts, Identity, Member
from sequencer_operator.plan.names import CLUSTER_LABEL, PART_LABEL
from sequencer_operator.plan.node_config import link_address
from sequencer_operator.plan.performance import judge_disks_and_clock
from sequencer_operator.plan.progress import Gap, with_progress
from sequencer_operator.plan.references import find_missing, judge_references, reference_claims
from sequencer_operator.plan.refusal import applied_claim
from sequencer_operator.plan.steps import Step

Phase = Literal[
    "Pending", "Forming", "Ready", "Degraded", "Restarting", "QuorumLost", "Paused", "Deleting", "Secondary"
]
_ROLES: dict[str, Literal["Leader", "Follower", "Candidate", "Learner"]] = {
    "leader": "Leader",
    "follower": "Follower",
    "candidate": "Candidate",
    "pre_candidate": "Candidate",
}


_OF_MEMBERSHIP = {"Joining", "Leaving"}
_REPLACE = {
    Cause.DATA_LOST: DATA_LOST,
    Cause.STATE_DIFFERS: Advice(
        "StateDiffers",
        Step("Keep a copy of this member's data for analysis, and use {command}.", "replace").render(),
    ),
    Cause.ADDRESS_CHANGED: Advice(
        "AddressChanged",
        Step(
            "The others learn the new address only by restarts, which wait for this member. Use "
            "{command}; with spec.placement.replaceLost, the operator does that when an address changes.",
            "replace",
        ).render(),
    ),
}
"""Causes that only a replacement of the member removes, with their advice."""


def judge_cluster(facts: ClusterFacts) -> SequencerClusterStatus:
    """Compute the status of a cluster. Equal facts give an equal status, which need not be written again."""
    facts = with_storage(facts)
    found = found_identity(facts)
    if isinstance(found, str):
        return _without_place(facts, found)
    facts = with_ports(with_image(facts, found), found)
    if not facts.spec.image:
        why = why_no_image(facts, found)
        return _pending(facts, [Claim(one, False, "NoImage", why) for one in ("Ready", "Available")])
    identity = reshape(facts, with_proved_image(as_it_runs(facts), learnt(facts, found)))
    if (wait := why_not_founded(facts, identity)) is not None:
        is_early = wait.reason == "SearchingBackup" or find_missing(facts.references, facts.references)
        claims = [Claim(one, False, *wait) for one in ("Ready", "Available")]
        return _pending(facts, claims, needs_person=not is_early)
    health = judge_health(facts, identity)
    asked, facts = facts, as_it_runs(facts)
    identity = reshape_learners(facts, identity)
    operation = judge_operation(facts, identity, health)
    failed = judge_failure(asked, identity, health, operation)
    returns = facts.spec.upgrade.on_failure is UpgradeFailure.RETURN or recorded_rejection(asked) is not None
    rejected = failed if returns else None
    hosts = judge_disks_and_clock(facts, identity, health.leader)
    failure = None if failed is None else _rejection(facts, health, failed) if returns else _pause(failed)
    claims = [*_claims(facts, identity, health, operation, failure), hosts.claim]
    gaps: Iterable[Gap] = cluster_gaps(facts, identity, health, {one.type: one for one in claims})
    if is_waiting := identity.is_waiting and facts.owner.deleted_at is None:
        claims, gaps = _as_secondary(facts, identity, claims)
        operation = None
    return SequencerClusterStatus(
        observed_generation=facts.owner.generation,
        cluster_id=identity.cluster,
        image=identity.image,
        storage="Host" if facts.spec.storage.type is StorageType.HOST else "Claim",
        phase="Secondary" if is_waiting else _phase(facts, identity, health, operation),
        ready=f"{len(facts.secondaries if is_waiting else health.healthy)}/{facts.spec.replicas}",
        replicas=len(identity.members),
        selector=f"{CLUSTER_LABEL}={facts.owner.name},{PART_LABEL}=member",
        leader=health.leader,
        leader_moved_at=leader_moved_at(facts, identity, health),
        term=health.term,
        addresses=addresses(facts.spec, identity),
        members=[_member(facts, one, health.ailment(one.id)) for one in identity.members],
        learners=[_member(facts, one, why_not_serving(facts, identity, one)) for one in identity.learners]
        or None,
        former_members=[
            FormerMember(id=one.id, data=one.data, host=one.host, initial=one.is_founder)
            for one in identity.former
        ],
        replace_lost_by_default=identity.replaces_lost,
        operation=operation,
        history=judge_history(asked, identity, operation, rejected),
        rejected=rejected,
        diverged=divergence_to_record(asked, identity, health),
        versions=judge_versions(facts, identity, health),
        backup=backup_state(facts),
        restore=identity.restore,
        secondary=secondary_state(facts) if is_waiting else None,
        references=judge_references(facts.status.references, facts.references, facts.read_at or facts.now),
        orphaned_services=judge_orphans(facts),
        tls=tls_status(facts, identity),
        performance=None if is_waiting else hosts.status,
        conditions=_merge(facts, claims, gaps),
    )


def _as_secondary(
    facts: ClusterFacts, identity: Identity, claims: list[Claim]
) -> tuple[list[Claim], list[Gap]]:
    """Replace the conditions about members that serve, and about their backup."""
    kept = [one for one in claims if one.type in {PLACED, "Paused", REFERENCES_FOUND, "CertificatesValid"}]
    own, gaps = secondary_claims(facts, identity)
    return [*own, *kept], gaps


def _without_place(facts: ClusterFacts, why: str) -> SequencerClusterStatus:
    claims = [
        Claim("Ready", False, "NotPlaced", "No member is running: see condition PlacementSatisfied."),
        Claim("Available", False, "NotPlaced", "No member is running: see condition PlacementSatisfied."),
        Claim("PlacementSatisfied", False, "TooFewNodes", why),
    ]
    return _pending(facts, claims)


def _pending(
    facts: ClusterFacts, claims: list[Claim], *, needs_person: bool = True
) -> SequencerClusterStatus:
    """Return the status of a cluster that cannot begin. The last claim has the cause."""
    return SequencerClusterStatus(
        observed_generation=facts.owner.generation,
        phase="Deleting" if facts.owner.deleted_at else "Paused" if facts.spec.paused else "Pending",
        ready=f"0/{facts.spec.replicas}",
        conditions=_merge(facts, claims, [Gap(claims[-1].reason, claims[-1].message, needs_person)]),
    )


def _member(facts: ClusterFacts, member: Member, why: Ailment | None) -> MemberStatus:
    node = facts.nodes.get(member.id)
    role = "Unknown" if node is None else _ROLES.get(node.role, "Unknown")
    if member.is_learner or (node is not None and not node.is_voter):
        role = "Learner"
    return MemberStatus.model_validate(
        {
            "id": member.id,
            "data": member.data,
            "kubeNode": member.kube_node,
            "zoneLabel": member.zone_label or None,
            "address": link_address(facts.spec, member),
            "role": role,
            "initialised": member.is_initialised,
            "initial": member.is_founder,
            "leaving": member.is_leaving,
            "healthy": why is None,
            "reason": "" if why is None else why.text,
            "cause": "" if why is None else str(why.cause),
        }
    )


def _phase(
    facts: ClusterFacts, identity: Identity, health: Health, operation: OperationStatus | None
) -> Phase:
    if facts.owner.deleted_at is not None:
        return "Deleting"
    if health.quorum_is_lost and facts.spec.replicas > 1:
        return "QuorumLost"
    if facts.spec.paused:
        return "Paused"
    if operation is not None:
        return "Restarting"
    if not health.is_formed or (health.quorum_is_lost and facts.spec.replicas == 1):
        return "Forming" if not health.is_formed else "Degraded"
    return "Degraded" if health.reasons or len(identity.members) != facts.spec.replicas else "Ready"


def _claims(
    facts: ClusterFacts,
    identity: Identity,
    health: Health,
    operation: OperationStatus | None,
    failure: Claim | None,
) -> list[Claim]:
    sick = "; ".join(f"member {member}: {why}" for member, why in sorted(health.reasons.items()))
    count = f"{len(health.healthy)} of {max(facts.spec.replicas, len(identity.members))} members are healthy"
    ready = _ready(facts, health, operation, count, sick, failure)
    available = _available(facts, health, count, sick)
    claims = [
        available._replace(type="Ready") if ready.holds and available.reason == "Fenced" else ready,
        available,
        _quorum(facts, identity, health, count, sick),
        Claim(
            "Progressing",
            operation is not None,
            "Idle"
            if operation is None
            else operation.type
            if operation.state in _OF_MEMBERSHIP
            else "Restarting",
            operation.message if operation is not None else "No change is in progress.",
        ),
        failure or _blocked(facts, identity, health, operation),
        _placement(facts, identity, health),
        Claim(
            "Paused",
            facts.spec.paused,
            "Asked" if facts.spec.paused else "NotAsked",
            "The operator makes no changes while spec.paused is true."
            if facts.spec.paused
            else "The operator manages the cluster.",
        ),
    ]
    if facts.owner.deleted_at is not None:
        claims += _deletion(facts)
    else:
        claims += [
            *restore_claims(facts, identity, health),
            *backup_claims(facts),
            *reference_claims(facts.references),
            *_backup_missing(facts),
            *tls_claims(facts, identity),
            *external_claims(facts, identity),
            *learner_claims(facts, identity),
            *zone_claims(facts, identity, health),
            *leader_claims(facts, identity, health),
            *salvage_claims(facts, identity, health),
        ]
    return claims


def _quorum(facts: ClusterFacts, identity: Identity, health: Health, count: str, sick: str) -> Claim:
    if not health.quorum_is_lost:
        return Claim("QuorumLost", False, "MajorityWell" if health.is_formed else "NotFormed", f"{count}.")
    reason, advice = quorum_advice(facts, identity, health)
    return Claim("QuorumLost", True, reason, f"{count}, and a quorum needs {health.quorum}; {sick}. {advice}")


def _rejection(facts: ClusterFacts, health: Health, failed: RejectedImage) -> Claim:
    state = f"The members have {failed.running} instead of {failed.image}."
    if left := [str(member) for member, held in sorted(facts.sets.items()) if held.image == failed.image]:
        who = f"member {left[0]} still has" if len(left) == 1 else f"members {', '.join(left)} still have"
        state = f"{failed.image} is rejected, but {who} it."
    again = ", or change spec.restart to try again" if health.has_quorum else ", and see condition QuorumLost"
    why = f"{state} {failed.reason} Set spec.image to another image{again}."
    return Claim("UpgradeBlocked", True, "Rejected", why)


def _pause(failed: RejectedImage) -> Claim:
    why = (
        f"The upgrade to {failed.image} has paused. {failed.reason} To try again, change spec.restart while a majority "
        f"is healthy. To return, set spec.image to {failed.running}."
    )
    return Claim("UpgradeBlocked", True, "ImageFailed", why)


def _blocked(
    facts: ClusterFacts, identity: Identity, health: Health, operation: OperationStatus | None
) -> Claim:
    if operation is not None and operation.state in PREPARING:
        found = why_unprepared(facts, identity, health, operation)
        if found is not None and found.blocked:
            return Claim("UpgradeBlocked", True, found.blocked, found.message)
    is_due = any(held.image not in ("", facts.spec.image) for held in facts.sets.values())
    if is_due and operation is None and not facts.spec.paused and facts.owner.deleted_at is None:
        if lacks_identity(facts):
            return Claim(
                "UpgradeBlocked",
                True,
                "ReferencesMissing",
                "No member restarts: see condition ReferencesFound.",
            )
        why = (
            f"No member gets {facts.spec.image} until all others are healthy, and form a majority without it: see "
            "condition Ready."
        )
        if any(is_failing(facts, one) for one in health.voters):
            why += (
                " Only a member whose pod fails gets it sooner: one at once, and if no majority can run without it, "
                "the next one after spec.upgrade.memberTimeoutSeconds."
            )
        return Claim("UpgradeBlocked", True, "MembersUnwell", why)
    return Claim("UpgradeBlocked", False, "NotBlocked", "Nothing prevents an upgrade.")


def _available(facts: ClusterFacts, health: Health, count: str, sick: str) -> Claim:
    if any(node.is_replaced for node in facts.nodes.values()):
        why = (
            "The cluster refuses all messages: a restored one replaces it, or it was closed for its deletion."
        )
        step = Step("Unless a replacement has finished, {command} opens it again.", "backup activate")
        return Claim("Available", False, "Replaced", f"{why} {step.render(facts.place)}")
    if any(node.is_fenced for node in facts.nodes.values() if node.id == health.leader):
        why = (
            "The cluster has stood still, and refuses all messages until its stores confirm that no other site has "
            "taken over: see condition Archiving."
        )
        step = Step(
            "If a store is lost, and no other site has taken over, run {command}.",
            "backup activate",
            ("--skip-store", "URL"),
        )
        return Claim("Available", False, "Fenced", f"{why} {step.render(facts.place)}")
    if health.has_quorum and health.leader is not None:
        step = Step(
            "It is a restored copy, so its gateways stay inactive until {command}.", "backup activate"
        )
        gateways = (
            f" {step.render(facts.place)}"
            if any(node.are_gateways_off for node in facts.nodes.values())
            else ""
        )
        return Claim(
            "Available", True, "Serving", f"Member {health.leader} is the leader, and {count}.{gateways}"
        )
    needs = f"the cluster needs {health.quorum} and a leader; {sick or 'no leader is elected yet'}"
    return Claim("Available", False, "NotServing", f"{count}, and {needs}.")


def _deletion(facts: ClusterFacts) -> list[Claim]:
    if awaits_backup(facts):
        why = "The data is deleted once the object stores have the whole log. After 10 minutes without that, it stays."
        return [Claim(DELETING, False, "WaitingForBackup", why)]
    if facts.spec.deletion_policy is ClusterDeletionPolicy.SNAPSHOT_THEN_DELETE and not deletes_data(facts):
        why = "The data is retained, because the object stores did not get the whole log in time."
        return [Claim(DELETING, False, "Retained", why)]
    if not deletes_data(facts):
        why = "The data is retained: policy Delete also requires the annotation sequencer.dev/confirm-delete."
        return [Claim(DELETING, False, "Retained", why)]
    if facts.spec.storage.type is StorageType.HOST and not unwiped_members(facts):
        return [
            Claim(DELETING, True, WIPED, "The data of all members is deleted from their Kubernetes nodes.")
        ]
    deleting = Claim(DELETING, True, "Confirmed", "The data of all members is being deleted.")
    left = left_data(facts) if is_overdue(facts) else None
    return [deleting] if left is None else [deleting, left_claim(facts, left)]


def _ready(
    facts: ClusterFacts,
    health: Health,
    operation: OperationStatus | None,
    count: str,
    sick: str,
    failure: Claim | None,
) -> Claim:
    if health.reasons:
        # Only the reason `Restarting` tells the plugin that nobody needs to act.
        is_expected = operation is not None and all(
            member == operation.member and not is_failing(facts, member) for member in health.reasons
        )
        otherwise = Advice(
            "Restarting" if is_expected else "MembersUnwell",
            "Inspect these pods with `kubectl describe pod`.",
        )
        codes = {member: pod.trouble_code for member, pod in facts.pods.items()}
        advice = (
            _REPLACE.get(health.causes[member])
            or find_advice(why, facts.owner.namespace, codes.get(member, ""))
            for member, why in health.reasons.items()
        )
        reason, next_steps = advise_all(advice, otherwise)
        if health.quorum_is_lost and _REPLACE.keys() & health.causes.values():
            next_steps = "No member can be replaced without a quorum: see condition QuorumLost."
        if failure is not None and failure.reason == "ImageFailed":
            next_steps = "The new image is the likely cause: see condition UpgradeBlocked."
        return Claim("Ready", False, reason, f"{count}; {sick}. {next_steps}")
    if operation is not None:
        # Between two steps, all members are healthy for a moment.
        doing = (
            "a member joins or leaves"
            if operation.state in _OF_MEMBERSHIP
            else "an upgrade is being prepared: see condition Progressing"
            if operation.state in PREPARING
            else "the members restart one after another"
        )
        return Claim("Ready", False, "Restarting", f"{count}; {doing}.")
    if len(health.healthy) != facts.spec.replicas:
        why = f"{count}, and spec.replicas is {facts.spec.replicas}: see condition PlacementSatisfied."
        return Claim("Ready", False, "NotScaled", why)
    return Claim("Ready", True, "MembersWell", f"{count}.")


def _placement(facts: ClusterFacts, identity: Identity, health: Health) -> Claim:
    if why := why_no_ports(facts, identity):
        return Claim(PLACED, False, "PortsTaken", why)
    are_replaced = health.has_quorum and replaces_lost(facts.spec, identity)
    if (moving := move_claim(facts, identity, are_replaced=are_replaced)) is not None:
        return moving
    if blocked := why_not_replaced(facts, identity, health):
        member, why = blocked
        return Claim(PLACED, False, "ReplacementBlocked", why, ConditionFacts(member=member))
    if why := why_not_joining(facts, identity):
        return Claim(PLACED, False, "TooFewNodes", why)
    if len(identity.members) < facts.spec.replicas and (why := why_no_machine(facts, identity)):
        return Claim(PLACED, False, "TooFewNodes", why)
    lost = [one for one in identity.members if is_node_deleted(facts, one)]
    if not lost:
        return Claim(PLACED, True, "Placed", "Every member has its Kubernetes node.")
    names = ", ".join(f"{member.kube_node} (member {member.id})" for member in lost)
    missing = f"Kubernetes nodes with data of members are missing: {names}."
    if all(one.is_leaving for one in lost) or (replaces_lost(facts.spec, identity) and not facts.spec.paused):
        return Claim(
            PLACED, False, "Replacing", f"{missing} The operator replaces these members, one at a time."
        )
    step = Step(
        "Add them again with the same names, or replace the members, for example with {command}. With "
        "spec.placement.replaceLost, the operator does that unless it is paused.",
        "replace",
        (str(lost[0].id),),
    )
    return Claim(
        PLACED, False, "NodeGone", f"{missing} {step.render(facts.place)}", ConditionFacts(member=lost[0].id)
    )


def _backup_missing(facts: ClusterFacts) -> Iterator[Claim]:
    if facts.spec.backup is not None:
        return
    if facts.spec.storage.type is StorageType.CLAIM:
        why = "The log exists only on the volumes of the members, and fills them. Set spec.backup."
        yield Claim("BackupMissing", True, "VolumesOnly", why)
    else:
        yield Claim(
            "BackupMissing",
            True,
            "HostDisksOnly",
            "The log exists only on the disks of the Kubernetes nodes. It is lost if a majority of them goes before "
            "new members have copied it, as can happen in an automatic node upgrade. Set spec.backup.",
        )


def _merge(facts: ClusterFacts, claims: list[Claim], gaps: Iterable[Gap]) -> list[Condition]:
    claims = [*claims, applied_claim(facts.writes, facts.status.conditions, facts.owner.namespace)]
    claims = with_progress(facts, claims, gaps)
    return merge_conditions(facts.status.conditions, claims, facts.owner.generation, write_time(facts.now))
