"""Determines the operation in progress, and what has become of the last ones.

It changes the set of members (see `membership`), or restarts them all: for an upgrade to another image, for the return
from it, or for another change of the resource.

1. An upgrade is prepared before any member stops; see `preparation`.
2. Then `rollout` restarts one member after another. The status names the member, and the step that it is in.
3. If a member fails with the new image, the image is *rejected*: all members return to the previous image, the failed
   one first. A change of `spec.image` or `spec.restart` ends the rejection. With `onFailure: Pause`, nothing returns.

The status contains all that the next operator needs to continue. Without it, the record shows who tries a new image.
"""

from dataclasses import replace
from datetime import timedelta
from typing import Literal

from sequencer_operator.api.cluster_status import OperationStatus, PastOperation, RejectedImage
from sequencer_operator.plan.cluster.causes import Cause
from sequencer_operator.plan.cluster.health import Health, committed
from sequencer_operator.plan.cluster.loss import why_lost
from sequencer_operator.plan.cluster.member_set import template_hash
from sequencer_operator.plan.cluster.membership import is_changing, joining_members
from sequencer_operator.plan.cluster.preparation import PREPARING, why_unprepared
from sequencer_operator.plan.cluster.rollout import is_outdated, lacks_identity, next_to_restart
from sequencer_operator.plan.cluster.trial import judge_divergence
from sequencer_operator.plan.conditions import write_time
from sequencer_operator.plan.facts import ClusterFacts, Identity, PodFacts
from sequencer_operator.plan.names import config_name, members_name
from sequencer_operator.plan.times import created_at, parse_time

STUCK_S = 30.0
"""Time after which an image is rejected if its container cannot run, in s."""
HISTORY_MAX = 10
_OF_MEMBERSHIP = frozenset({"Replace", "Scale"})
_NOT_OF_THE_IMAGE = (
    Cause.DATA_LOST,
    Cause.ADDRESS_CHANGED,
    Cause.UNCOMPARED,
    Cause.UNDECIDED,
    Cause.OBJECT_MISSING,
)
"""Causes for which no image is to blame: a lost disk or address, a pending comparison, a missing Secret."""

State = Literal[
    "Checking", "Backup", "Pulling", "Restarting", "CatchingUp", "Comparing", "Transferring", "Waiting"
]


def as_it_runs(facts: ClusterFacts) -> ClusterFacts:
    """Return the facts with the image that the members shall have: the previous one if the new one is rejected."""
    rejected = recorded_rejection(facts)
    if rejected is None:
        return facts
    return replace(facts, spec=facts.spec.model_copy(update={"image": rejected.running}))


def judge_operation(facts: ClusterFacts, identity: Identity, health: Health) -> OperationStatus | None:
    """Return the operation in progress, until all members are up to date and healthy.

    Args:
        facts: Result of `as_it_runs`.
    """
    if facts.owner.deleted_at is not None or facts.spec.paused:
        return None
    before = _with_gap(facts)
    if is_changing(facts, identity):
        return _membership(facts, identity, health, before)
    outdated = [member.id for member in identity.members if is_outdated(facts, identity, member)]
    updated = len(health.healthy - set(outdated))
    trying = _trying(facts, identity, health) - set(outdated)
    if before is not None and before.type in _OF_MEMBERSHIP:
        before = None
    if before is not None and before.image not in ("", facts.spec.image):
        before = None
    # Invariant: the operation names the member that `rollout` restarts, because only that one is compared afterwards.
    if (next_one := next_to_restart(facts, identity, health)) is not None:
        member = next_one
    elif (
        before is not None
        and before.member in health.healthy
        and judge_divergence(facts, identity, health) is not None
    ):
        paused = "The upgrade has paused: see condition UpgradeBlocked."
        return before.model_copy(update={"state": "Waiting", "message": paused, "updated": updated})
    elif before is not None and (before.member in outdated or before.member in health.reasons):
        member = before.member
    elif trying and (identity.trial_image == facts.spec.image if before is None else not outdated):
        # A repair has given it the image before its turn, or a pause or a new resource has dropped the operation.
        member = min(trying)
    elif not outdated:
        return None
    else:
        waiting = (
            "The change waits: see condition ReferencesFound."
            if lacks_identity(facts)
            else f"Waiting until all members are healthy: {_list(health)}."
        )
        return before and before.model_copy(
            update={"state": "Waiting", "message": waiting, "updated": updated}
        )
    now = write_time(facts.now)
    if before is None:
        images = {facts.sets[one].image for one in outdated} - {"", facts.spec.image}
        rejected = facts.status.rejected
        is_return = rejected is not None and rejected.running == facts.spec.image
        kind: Literal["Return", "Upgrade", "Restart"] = (
            "Restart" if not images and member not in trying else "Return" if is_return else "Upgrade"
        )
        # A return must lead to the recorded image, which all members have had, even if none has it any more. So an
        # upgrade that goes back to that image has no other one to return to.
        is_from_recorded = kind == "Upgrade" and bool(identity.image)
        before = OperationStatus(
            type=kind,
            member=member,
            started_at=now,
            began_at=now,
            term=max((node.term for node in facts.nodes.values()), default=0),
            state="Checking" if kind == "Upgrade" and member not in trying else "Restarting",
            image=facts.spec.image,
            previous_image=identity.image if is_from_recorded else min(images, default=facts.spec.image),
        )
    if before.log_position is None and before.state in PREPARING and facts.spec.backup is not None:
        before = before.model_copy(update={"log_position": committed(facts)})
    if (
        before.state in PREPARING
        and (unprepared := why_unprepared(facts, identity, health, before)) is not None
    ):
        changes = {"member": member, "state": unprepared.state, "message": unprepared.message}
        return before.model_copy(update={**changes, "updated": updated})
    state, message = _step(facts, health, member, is_current=member not in outdated)
    is_next = member != before.member or before.state in PREPARING
    return before.model_copy(
        update={
            "member": member,
            "started_at": now if is_next else before.started_at,
            "state": state,
            "message": message,
            "updated": updated,
        }
    )


def _trying(facts: ClusterFacts, identity: Identity, health: Health) -> set[int]:
    """Return the members that still have to prove the new image."""
    if identity.image in ("", facts.spec.image):
        return set()
    have = {one for one, held in facts.sets.items() if held.image == facts.spec.image}
    return {one.id for one in identity.members if not one.proved_image} & (have - health.healthy)


def judge_failure(
    facts: ClusterFacts, identity: Identity, health: Health, operation: OperationStatus | None
) -> RejectedImage | None:
    """Return the rejected image, or else that of the current upgrade if a member has failed with it.

    Args:
        facts: Facts with the image of the resource.
    """
    if (known := recorded_rejection(facts)) is not None:
        return known
    diverged = judge_divergence(facts, identity, health)
    if operation is None or operation.type != "Upgrade" or operation.state in PREPARING:
        return diverged
    if diverged is not None:
        return diverged.model_copy(update={"running": operation.previous_image or diverged.running})
    why, pod = health.reasons.get(operation.member), facts.pods.get(operation.member)
    member = next(one for one in identity.members if one.id == operation.member)
    if why is None or pod is None or pod.template != template_hash(facts.spec, identity, member):
        return None
    cause = health.causes[member.id]
    machine = next((one for one in facts.kube_nodes if one.name == pod.kube_node), None)
    # A pod without a working Kubernetes node, as during a drain, has not tried the image.
    # fault: drain-rejects-a-good-image/1
    if machine is None or not machine.is_ready or pod.is_deleting or cause in _NOT_OF_THE_IMAGE:
        return None
    mounted = [facts.objects.get(("ConfigMap", name), {}) for name in _mounted(facts, pod)]
    if why_lost(facts, member) or not all(mounted):
        return None
    if len(health.reasons) > 1 and not health.has_quorum and not pod.trouble:
        # Without a quorum, no image could catch up.
        return None
    # An image may cause one eviction after another, so a pod that has ended gets no time of its own.
    own = None if pod.is_finished else pod.unready_at
    others = (one.ready_at for key, one in facts.pods.items() if key != member.id)
    created = map(created_at, mounted)
    # fault: drain-rejects-a-good-image/2
    since = max(filter(None, (parse_time(operation.started_at), machine.changed_at, own, *others, *created)))
    limit_s = STUCK_S if pod.trouble else float(facts.spec.upgrade.member_timeout_seconds)
    if operation.previous_image in ("", facts.spec.image) or (
        facts.now - since < timedelta(seconds=limit_s) and cause is not Cause.STATE_DIFFERS
    ):
        return None
    return RejectedImage(
        image=facts.spec.image,
        restart=facts.spec.restart,
        running=operation.previous_image,
        reason=f"Member {operation.member} failed with it: {why}.",
    )


def _mounted(facts: ClusterFacts, pod: PodFacts) -> tuple[str, str]:
    """Return the ConfigMaps without which the pod of a member cannot start."""
    return members_name(facts.owner.name), config_name(facts.owner.name, pod.template)


def judge_history(
    facts: ClusterFacts, identity: Identity, operation: OperationStatus | None, rejected: RejectedImage | None
) -> list[PastOperation]:
    """Return the past operations, the newest first, with the one that has just ended."""
    before, history = _with_gap(facts), facts.status.history
    if before is None or before.began_at is None or facts.spec.paused or facts.owner.deleted_at is not None:
        return history
    if operation is not None and operation.began_at == before.began_at and operation.image == before.image:
        return history
    result: Literal["Succeeded", "Returned", "Stopped"] = "Succeeded"
    message = f"All members run {before.image}."
    if before.type in _OF_MEMBERSHIP:
        message = f"The cluster has {len(identity.members)} members."
    elif rejected is not None and rejected.image == before.image:
        result, message = "Returned", rejected.reason
    elif operation is not None and operation.type in _OF_MEMBERSHIP:
        result, message = "Stopped", "A member joins or leaves first. The restarts then continue."
    elif (
        operation is not None
        or before.state in PREPARING
        or before.image not in ("", as_it_runs(facts).spec.image)
    ):
        result, message = "Stopped", "The resource has changed again."
    ended = PastOperation(
        type=before.type,
        image=before.image,
        previous_image=before.previous_image,
        result=result,
        message=message,
        began_at=before.began_at,
        ended_at=write_time(facts.now),
        longest_gap_ms=before.longest_gap_ms,
    )
    return [ended, *history][:HISTORY_MAX]


def _membership(
    facts: ClusterFacts, identity: Identity, health: Health, before: OperationStatus | None
) -> OperationStatus:
    """Describe the member that is joining or leaving."""
    joining = [one.id for one in joining_members(facts, identity)]
    leaving = [one.id for one in identity.members if one.is_leaving]
    member = (joining or leaving)[0]
    if joining:
        why = health.reasons.get(member, "it becomes a voter")
        state, message = "Joining", f"Member {member} is joining and copies the log: {why}."
    else:
        state, message = "Leaving", f"Member {member} is leaving the cluster."
    now = write_time(facts.now)
    if before is None or before.type not in _OF_MEMBERSHIP:
        before = OperationStatus(
            type="Replace"
            if leaving and (joining or len(identity.members) <= facts.spec.replicas)
            else "Scale",
            member=member,
            started_at=now,
            began_at=now,
            term=max((node.term for node in facts.nodes.values()), default=0),
            image=facts.spec.image,
            previous_image=facts.spec.image,
        )
    return before.model_copy(
        update={
            "member": member,
            "started_at": before.started_at if member == before.member else now,
            "state": state,
            "message": message,
            "updated": len(health.healthy - {*joining, *leaving}),
        }
    )


def _with_gap(facts: ClusterFacts) -> OperationStatus | None:
    """Return the recorded operation, with the takeover of a leader that was elected since it began."""
    operation = facts.status.operation
    if operation is None:
        return None
    gaps = [
        operation.longest_gap_ms,
        *(node.takeover_ms for node in facts.nodes.values() if node.term > operation.term),
    ]
    longest_ms = max((gap for gap in gaps if gap is not None), default=None)
    return operation.model_copy(update={"longest_gap_ms": longest_ms})


def recorded_rejection(facts: ClusterFacts) -> RejectedImage | None:
    """Return the rejection in the status, unless the resource has ended it."""
    rejected = facts.status.rejected
    if rejected is None or (rejected.image, rejected.restart) != (facts.spec.image, facts.spec.restart):
        return None
    return rejected


def _step(facts: ClusterFacts, health: Health, member: int, *, is_current: bool) -> tuple[State, str]:
    why = health.reasons.get(member)
    if is_current and health.causes.get(member) in (Cause.UNCOMPARED, Cause.UNDECIDED, Cause.STATE_DIFFERS):
        return "Comparing", f"Member {member} has restarted, and {why}."
    if is_current and why is not None and member in facts.nodes:
        return "CatchingUp", f"Member {member} has restarted and catches up with the log."
    if is_current and why is not None:
        return "Restarting", f"Member {member} is restarting: {why}."
    if facts.writes.is_refused:
        return "Restarting", f"Member {member} is next, but a write is refused: see condition ChangesApplied."
    if member == health.leader and facts.spec.replicas > 1:
        return "Transferring", f"Member {member} hands over the leadership before it restarts."
    return (
        "Restarting",
        f"Member {member} is restarting with the new template. The others follow one after another.",
    )


def _list(health: Health) -> str:
    return "; ".join(f"member {member}: {why}" for member, why in sorted(health.reasons.items()))
