"""Chooses which versions of a service run, when the log switches between them, and when the others are deleted.

Each round reads the active version, the history and the withdrawn versions from the log. So the operator may be
restarted at any moment, and the resource may be deleted: no switch is repeated, because each one names the newest epoch
that was observed.
"""

from dataclasses import replace
from datetime import timedelta
from typing import Final

from sequencer_operator.api.service import ServiceKind
from sequencer_operator.plan.actions import (
    Action,
    DeleteObject,
    PatchObject,
    Reason,
    ServiceOrder,
)
from sequencer_operator.plan.conditions import write_time
from sequencer_operator.plan.facts import SetFacts
from sequencer_operator.plan.log_facts import VERSION_WITH_TRANSFERS, LoggedService
from sequencer_operator.plan.names import REHEARSED_ANNOTATION
from sequencer_operator.plan.service.approvals import (
    find_abort,
    image_of,
    is_logged_as_withdrawn,
    is_withdrawn,
)
from sequencer_operator.plan.service.canary import judge_canary
from sequencer_operator.plan.service.failed_image import with_accepted_image
from sequencer_operator.plan.service.images import read_image, running_image
from sequencer_operator.plan.service.rollback import accepted_losses, plan_rollback, returning
from sequencer_operator.plan.service.stateful_set import service_template_hash
from sequencer_operator.plan.service.verdicts import (
    as_query,
    canary_gates,
    switch_order,
    switch_terms,
    verdict_on,
)
from sequencer_operator.plan.service.versions import requested, serving, version_facts
from sequencer_operator.plan.service_facts import ServiceFacts

_REHEARSE_AFTER_MIN: Final = timedelta(seconds=5)
_REHEARSE_AFTER_MAX: Final = timedelta(minutes=2)
"""The leader accepts a rehearsal for this long."""
_DEPENDS_ON_STATE: Final = frozenset({"conversion_failed", "would_lose"})
"""Refusals that a later rehearsal may lift, as when a pending timer has run."""


def wanted_versions(facts: ServiceFacts) -> list[ServiceFacts]:
    """Return the facts of the versions whose StatefulSets are created or updated. The others stay as they are."""
    if facts.spec.kind is not ServiceKind.MACHINE:
        return [facts]
    if facts.leader is None:
        # The resource may name a version that must not answer, so nothing new starts.
        return [] if facts.set is None else [with_accepted_image(facts)]
    if facts.log is None:
        # A standby would wait for a state that does not exist.
        first = replace(facts, lane=replace(facts.lane, start=""))
        return [first] if facts.set is not None or not facts.others else []
    active = serving(facts)
    if active is None:
        # These replicas can still repair the state.
        is_wanted = (facts.set is not None or not facts.others) and not is_withdrawn(facts)
        return [version_facts(facts, facts.spec.version, None) or facts] if is_wanted else []
    if active.set is None:
        # The next version gets its numbers in the next round.
        return [active]
    if facts.log.is_transferring:
        return []
    active, upcoming = with_accepted_image(active), next_version(facts)
    return [active] if upcoming is None else [active, upcoming]


def next_version(facts: ServiceFacts) -> ServiceFacts | None:
    """Return the facts of the version that may answer next: that of a requested rollback, else that of the resource."""
    trial = returning(facts)
    if trial is None and (trial := requested(facts)) is not None and is_withdrawn(trial):
        return None
    return trial


def verdict_path(facts: ServiceFacts) -> str | None:
    """Return path and query of the request for the leader's verdict; None if this round needs none."""
    trial = next_version(facts)
    if trial is None or trial.set is None or facts.log is None or facts.log.is_switching:
        return None
    may_lose = tuple(facts.spec.canary.may_lose) if returning(facts) is None else accepted_losses(facts)
    query = as_query(switch_terms(trial, may_lose) | canary_gates(trial))
    return f"/v1/services/{facts.log.id}/verdict?{query}"


def plan_switches(facts: ServiceFacts) -> list[Action]:
    """Choose the next requests to the leader, and the versions to delete."""
    log, leader = facts.log, facts.leader
    if facts.spec.kind is not ServiceKind.MACHINE or leader is None:
        return []
    if log is None:
        return _never_registered(facts)
    active = serving(facts)
    if log.is_switching or active is None or active.set is None:
        return []
    if switch := plan_rollback(facts) or _promotion(facts, active):
        return switch
    return [
        *_withdrawal(facts, log, leader),
        *_unused_versions(facts, active, log),
        *_rehearsal(facts, log, leader),
        *_recorded_image(active, log, leader),
    ]


def _promotion(facts: ServiceFacts, active: ServiceFacts) -> list[Action]:
    canary, trial = judge_canary(facts), requested(facts)
    if canary is None or trial is None or canary.phase != "Promoting":
        return []
    return [switch_order(trial, active, may_lose=tuple(facts.spec.canary.may_lose))]


def _rehearsal(facts: ServiceFacts, log: LoggedService, leader: int) -> list[Action]:
    """Request a rehearsal for a version that is older or has answered before; new versions request their own.

    A request cancels one whose export is still being loaded. So the pause between two grows with the age of the pods.
    """
    trial = next_version(facts)
    verdict = None if trial is None else verdict_on(trial)
    if trial is None or trial.set is None or verdict is None or not verdict.may_rehearse:
        return []
    if verdict.is_rehearsed and _DEPENDS_ON_STATE.isdisjoint(verdict.codes):
        return []
    version, last = trial.spec.version, trial.set.rehearsed_at
    if version > log.version and not any(
        one.continues == version and one.outcome == "converted" for one in log.history
    ):
        return []
    if last is not None:
        began = max((pod.ready_at or last for pod in trial.pods), default=last)
        if facts.now - last < min(max(last - began, _REHEARSE_AFTER_MIN), _REHEARSE_AFTER_MAX):
            return []
    body = {"metadata": {"annotations": {REHEARSED_ANNOTATION: write_time(facts.now)}}}
    return [
        ServiceOrder(
            leader=leader, service=log.id, route="rehearse", body={"version": version}, reason=Reason.MISSING
        ),
        PatchObject(kind="StatefulSet", name=trial.set.name, body=body, reason=Reason.RECORDED),
    ]


def _withdrawal(facts: ServiceFacts, log: LoggedService, leader: int) -> list[Action]:
    """Record an abort in the log, where it outlives the resource."""
    abort = find_abort(facts)
    if abort is None or facts.cluster_version < VERSION_WITH_TRANSFERS:
        return []
    named = facts.spec.model_copy(update={"version": abort.version, **abort.fields()})
    if is_logged_as_withdrawn(log, named):
        return []
    aborted = version_facts(facts, abort.version, None)
    image = running_image(named, aborted.pods if aborted is not None and abort.is_of(aborted.spec) else ())
    body = {"version": abort.version, "image": image.write()}
    return [ServiceOrder(leader=leader, service=log.id, route="withdraw", body=body, reason=Reason.WITHDRAWN)]


def _recorded_image(active: ServiceFacts, log: LoggedService, leader: int) -> list[Action]:
    """Record the image of the active version if no switch has named it: that of a first version, or a correction."""
    template = service_template_hash(active)
    has_settled = bool(active.pods) and all(pod.is_ready and pod.template == template for pod in active.pods)
    if active.cluster_version < VERSION_WITH_TRANSFERS or not has_settled:
        return []
    running, logged = image_of(active), read_image(log.image)
    if logged is not None:
        logged = logged.model_copy(update={"request": ""})
    if not running.digest or not running.write() or (logged and logged.write() == running.write()):
        return []
    body = {"epoch": log.epoch, "image": running.write()}
    return [ServiceOrder(leader=leader, service=log.id, route="image", body=body, reason=Reason.RECORDED)]


def _unused_versions(facts: ServiceFacts, active: ServiceFacts, log: LoggedService) -> list[Action]:
    """Delete versions that neither answer nor may answer next, with their volumes.

    Invariant: no version is deleted that may be the only one with the state. So nothing is deleted while a switch is
    pending, or while the active version has no replicas. Its predecessors stay until it does not need them any more,
    whatever version the resource names: a migration may fail.
    """
    # fault: operator-deletes-the-active-version
    needed = {one.spec.version for one in (active, next_version(facts)) if one is not None}
    if not is_withdrawn(facts):
        needed.add(facts.spec.version)
    if not _has_continued(active, log):
        needed |= {one.continues for one in log.history if one.outcome == "converted"}
    held = {one.version: one.set for one in facts.others}
    if facts.set is not None:
        held[facts.spec.version] = facts.set
    return [set_deletion(facts, found) for version, found in held.items() if version not in needed]


def _has_continued(active: ServiceFacts, log: LoggedService) -> bool:
    """Return whether all replicas of the active version answer, and new ones could do so without its predecessors."""
    wanted = max(active.spec.replicas, 1)
    are_ready = sum(pod.is_ready for pod in active.pods) >= wanted and log.active_replicas >= wanted
    return are_ready and log.base_epoch >= log.epoch


def _never_registered(facts: ServiceFacts) -> list[Action]:
    """Delete the other versions of a service that the log does not know: they have no state, and would get none.

    A replica may still register while it stops, and only its StatefulSet names its image. So that stays until the pods
    are gone; each round reads them before the log.
    """
    # A replica is ready only after it has read its registration, so this leader's log is not the newest then.
    if any(pod.is_ready for one in facts.others for pod in one.pods):
        return []
    actions: list[Action] = []
    for one in facts.others:
        # Without the record of its code, the operator could not scale the StatefulSet up again.
        if one.code is None or not (one.set.replicas or one.pods):
            actions.append(set_deletion(facts, one.set))
        elif one.set.replicas:
            body = {"spec": {"replicas": 0}}
            actions.append(
                PatchObject(kind="StatefulSet", name=one.set.name, body=body, reason=Reason.UNUSED)
            )
    return actions


def set_deletion(facts: ServiceFacts, held: SetFacts) -> Action:
    """Return the next step that deletes a StatefulSet with its volumes."""
    found = facts.objects.get(("StatefulSet", held.name), {}).get("spec", {})
    retention = found.get("persistentVolumeClaimRetentionPolicy") or {}
    if found.get("volumeClaimTemplates") and retention.get("whenDeleted") != "Delete":
        body = {"spec": {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}}
        return PatchObject(kind="StatefulSet", name=held.name, body=body, reason=Reason.UNUSED)
    return DeleteObject(kind="StatefulSet", name=held.name, uid=held.uid, reason=Reason.UNUSED)
