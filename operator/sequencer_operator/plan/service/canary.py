"""Judges a new version that runs beside the active one, promotes it, and removes the old one.

1. A change of `spec.version` starts replicas of the new version. They compare themselves with the log, and report the
   conditions of `spec.canary` that they do not meet.
2. If all replicas meet all conditions, and the canary is approved, the log switches to the new version.
3. When the old version has sent its last output, its replicas are deleted. The new ones can run its code for a return;
   see `rollback`.

Each round reads the active version from the log. So the operator may be restarted at any moment: it repeats no switch,
because each one names the newest epoch that was observed.
"""

from typing import Final, Literal

from sequencer_operator.api.service import ActiveVersion, Approval, CanaryStatus, ServiceKind
from sequencer_operator.plan.actions import Action, DeleteObject, PatchObject, Reason, SwitchVersion
from sequencer_operator.plan.conditions import Claim
from sequencer_operator.plan.facts import CanaryFacts, ServiceFacts
from sequencer_operator.plan.names import APPROVE_ANNOTATION
from sequencer_operator.plan.service.halts import service_command
from sequencer_operator.plan.service.rollback import plan_rollback
from sequencer_operator.plan.service.stateful_set import service_template_hash
from sequencer_operator.plan.service.versions import active_version, lacks_replicas, serving

_UNMET_SHOWN: Final = 8

Phase = Literal["Starting", "Comparing", "AwaitingApproval", "Promoting", "Failed"]


def canary_gates(facts: ServiceFacts) -> dict[str, str]:
    """Return the conditions for the replicas of a new version, as they expect them in a query."""
    canary = facts.spec.canary
    return {
        "min_messages": str(canary.min_messages),
        "min_per_type": str(canary.min_messages_per_type),
        "min_seconds": str(canary.min_seconds),
        "max_differences": str(canary.max_differences),
        "max_p99_ratio": f"{canary.max_latency_percent / 100:g}",
        "max_starts": str(canary.max_starts),
        "needs_way_back": str(canary.require_way_back).lower(),
        # The operator asks the readers itself.
        "readers_know": "true",
    }


def judge_canary(facts: ServiceFacts) -> CanaryStatus | None:
    """Return the status of the new version; None if the version in the resource is active."""
    if active_version(facts) is None or _is_too_low(facts):
        return None
    identity = f"{facts.spec.version}-{service_template_hash(facts)}"
    unmet = [
        f"{pod.name}: {reason}"
        for pod, report in zip(facts.pods, facts.reports, strict=False)
        for reason in ((pod.trouble or "it does not answer yet",) if report is None else report.unmet)
    ]
    if (missing := facts.spec.replicas - len(facts.pods)) > 0:
        unmet.insert(0, f"{missing} replicas have no pod yet")
    reports = [report for report in facts.reports if report is not None]
    unmet += _blinded(facts, reports)
    if facts.is_cluster_restarting:
        unmet.append(f"the members of {facts.spec.cluster_ref} are being restarted")
    log = facts.log
    assert log is not None  # noqa: S101  # it names the active version
    if log.is_switching:
        unmet.insert(0, f"version {log.version} has not sent its last output before a switch yet")
    if log.halt is not None:
        unmet.insert(
            0, f"version {log.version} has stopped at position {log.halt.position}: see condition Ready"
        )
    phase: Phase = "Comparing"
    if log.halt is not None or any(report.state == "failed" for report in reports):
        phase = "Failed"
    elif len(reports) < max(facts.spec.replicas, 1):
        phase = "Starting"
    elif not unmet:
        is_approved = facts.owner.annotations.get(APPROVE_ANNOTATION) == identity
        is_promoted = facts.spec.canary.approval is Approval.AUTOMATIC or is_approved
        phase = "Promoting" if is_promoted else "AwaitingApproval"
    return CanaryStatus(
        id=identity,
        version=facts.spec.version,
        phase=phase,
        compared=_rounded(min((report.compared for report in reports), default=0)),
        different=max((report.different for report in reports), default=0),
        expected=_rounded(min((report.expected for report in reports), default=0)),
        unmet=[reason[:500] for reason in unmet[:_UNMET_SHOWN]],
        difference=next((report.difference[:1000] for report in reports if report.difference), ""),
    )


def _blinded(facts: ServiceFacts, reports: list[CanaryFacts]) -> list[str]:
    """Return which services would skip outputs of the new version, because they do not know their schema version."""
    newer = {one.id: one for report in reports for one in report.newer}
    return [
        f"{service} reads {newer[schema].name} only up to schema version {version}, and would skip version "
        f"{newer[schema].version}: update {service} first"
        for service, reads in sorted(facts.readers.items())
        for schema, version in sorted(reads.items())
        if schema in newer and version < newer[schema].version
    ]


def judge_active(facts: ServiceFacts) -> ActiveVersion | None:
    """Return the version that answers; the last known one while no leader answers."""
    if facts.log is None:
        return facts.status.active if facts.leader is None else None
    other = active_version(facts)
    return ActiveVersion(
        version=facts.log.version,
        run_by=facts.log.run_by,
        epoch=facts.log.epoch,
        image=None if other is None else other.image,
        entrypoints=None if other is None else list(other.entrypoints),
    )


def plan_versions(facts: ServiceFacts) -> list[Action]:
    """Choose the next steps of a promotion or a return."""
    log, leader = facts.log, facts.leader
    if facts.spec.kind is not ServiceKind.MACHINE or log is None or leader is None or log.newest_epoch == 0:
        return []
    canary = judge_canary(facts)
    if canary is None or canary.phase != "Promoting":
        return plan_rollback(facts) or _unused_versions(facts)
    return [
        SwitchVersion(
            leader=leader,
            service=log.id,
            version=facts.spec.version,
            run_by=None,
            epoch=log.newest_epoch,
            reason=Reason.PROMOTED,
        )
    ]


def _unused_versions(facts: ServiceFacts) -> list[Action]:
    """Delete versions that are neither active nor in the resource, with their volumes.

    Invariant: no version is deleted that may answer next, or that may be the only one with the state. So nothing is
    deleted while a switch is pending, or while the active version has no replicas. Its predecessors stay until all its
    replicas have continued the state, whatever version the resource names: a migration may fail.
    """
    active = serving(facts)
    if facts.log is None or facts.log.is_switching or active is None:
        return []
    needed = {active.spec.version}
    if not _has_continued(active):
        needed |= {one.version for one in active.lane.previous}
    actions: list[Action] = []
    for one in facts.others:
        if one.version in needed:
            continue
        found = facts.objects.get(("StatefulSet", one.set.name), {}).get("spec", {})
        retention = found.get("persistentVolumeClaimRetentionPolicy") or {}
        if found.get("volumeClaimTemplates") and retention.get("whenDeleted") != "Delete":
            body = {"spec": {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Delete"}}}
            actions.append(
                PatchObject(kind="StatefulSet", name=one.set.name, body=body, reason=Reason.UNUSED)
            )
        else:
            actions.append(
                DeleteObject(kind="StatefulSet", name=one.set.name, uid=one.set.uid, reason=Reason.UNUSED)
            )
    return actions


def canary_claims(facts: ServiceFacts) -> list[Claim]:
    """Return the condition `Canary`; none if the resource has never had another version."""
    if (problem := _problem(facts)) is not None:
        return [Claim("Canary", False, *problem)]
    active, version = judge_active(facts), facts.spec.version
    if facts.log is not None and facts.log.is_switching:
        text = (
            f"The log has a switch to another version, which answers once version {facts.log.version} has sent its "
            "last output. If this lasts, its replicas do not run: see condition Ready."
        )
        return [Claim("Canary", True, "Switching", text)]
    canary = judge_canary(facts)
    if canary is None:
        had_others = any(one.type == "Canary" for one in facts.status.conditions)
        if active is None or not (had_others or facts.others or active.epoch > 1):
            return []
        runner = "" if active.run_by is None else f", run by the replicas of version {active.run_by}"
        reason = "Promoted" if active.run_by is None else "Returned"
        return [Claim("Canary", True, reason, f"Version {active.version} answers{runner}.")]
    what = f"Version {version} runs beside the active version"
    if canary.phase == "AwaitingApproval":
        text = f"{what}, and meets all conditions. Promote it with `kubectl sequencer approve {facts.owner.name}`."
    elif canary.phase == "Promoting":
        text = f"Version {version} is being promoted."
    else:
        text = f"{what}. {canary.unmet[0] if canary.unmet else 'Its replicas start'}."
        text = f"{text} {canary.difference}".rstrip()
    return [Claim("Canary", canary.phase in {"AwaitingApproval", "Promoting"}, canary.phase, text[:2000])]


def _problem(facts: ServiceFacts) -> tuple[str, str] | None:
    """Return reason and message if the version in the resource can neither answer nor be tried."""
    log, version = facts.log, facts.spec.version
    if facts.others and log is None and facts.leader is not None:
        return "NotRegistered", (
            f"No replica has registered the service in the log, so version {version} has no version to continue. Set "
            f"spec.version back to {facts.others[0].version}, with an image that starts."
        )
    if facts.others and (log is None or log.newest_epoch == 0):
        text = "The active version is unknown, because no node answers that supports several versions."
        return "NoLeader" if log is None else "NodesTooOld", text
    if log is None or log.is_switching:
        return None
    active = serving(facts)
    if active is None:
        text = (
            f"The log names version {log.runner} as the active one, and it has no replicas, so nothing answers. Delete "
            f"this resource, and apply it with the image and the spec.version of version {log.runner}. If that version "
            "has continued another one, it needs a stored snapshot: see Known risks in docs/guides/kubernetes.md first."
        )
        return ("NoReplicas", text) if lacks_replicas(facts) else None
    failed = next((one for one in active.reports if one is not None and one.state == "failed"), None)
    running = {one.version for one in facts.others} | ({version} if facts.set is not None else set())
    if failed is not None and any(one.version in running for one in active.lane.previous):
        return "PromotionFailed", (
            f"Version {log.runner} was promoted, but has stopped: {'; '.join(failed.unmet)[:800]}. The previous "
            "version still has the state from before the promotion. If the new one has answered nothing, return with "
            f"`{service_command(facts, 'rollback', '--wait', '0')}`, and then `{service_command(facts, 'take-over')}`."
        )
    if not _is_too_low(facts) or log.version == version:
        return None
    back = f"Return to the version before it with `kubectl sequencer rollback {facts.owner.name}`, or give"
    return "VersionTooLow", (
        f"Version {log.version} answers, and version {version} of this resource is not started, because it is below "
        f"version {log.runner}. {back if log.run_by is None else 'Give'} its code a version above {log.runner}."
    )


def _has_continued(facts: ServiceFacts) -> bool:
    """Return whether all replicas of a version answer with the state of the previous one."""
    states = [None if report is None else report.state for report in facts.reports]
    return len(states) >= max(facts.spec.replicas, 1) and all(
        state in {"active", "returned"} for state in states
    )


def _is_too_low(facts: ServiceFacts) -> bool:
    active = active_version(facts)
    return active is not None and active.version > facts.spec.version


def _rounded(count: int) -> int:
    """Round to two digits, so that the status is not written for each message."""
    unit: int = 10 ** max(len(str(count)) - 2, 0)
    return count // unit * unit
