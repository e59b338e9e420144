"""Judges a new version that runs beside the active one, promotes it, and removes the old one.

1. A change of `spec.version` starts replicas of the new version. They compare themselves with the log, and report the
   conditions of `spec.canary` that they do not meet.
2. If all replicas meet all conditions, and the canary is approved, the log switches to the new version.
3. When the old version has sent its last output, its replicas are deleted. The new ones can run its code for a return.

Each round reads the active version from the log. So the operator may be restarted at any moment: it repeats no switch,
because each one names the newest epoch that was observed.
"""

from typing import Final, Literal

from sequencer_operator.api.service import ActiveVersion, Approval, CanaryStatus, ServiceKind
from sequencer_operator.plan.actions import Action, DeleteObject, PatchObject, Reason, SwitchVersion
from sequencer_operator.plan.conditions import Claim
from sequencer_operator.plan.facts import CanaryFacts, ServiceFacts
from sequencer_operator.plan.names import APPROVE_ANNOTATION, RETURN_ANNOTATION
from sequencer_operator.plan.service_set import service_template_hash
from sequencer_operator.plan.versions import active_version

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
    phase: Phase = "Comparing"
    if any(report.state == "failed" for report in reports):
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
    """Return the version that answers; the last known one while the log is not read."""
    if facts.log is None:
        return facts.status.active
    return ActiveVersion(version=facts.log.version, run_by=facts.log.run_by, epoch=facts.log.epoch)


def plan_versions(facts: ServiceFacts) -> list[Action]:
    """Choose the next steps of a promotion or a return."""
    log, leader = facts.log, facts.leader
    if facts.spec.kind is not ServiceKind.MACHINE or log is None or leader is None or log.newest_epoch == 0:
        return []
    canary = judge_canary(facts)
    if canary is not None:
        if canary.phase != "Promoting":
            return _unused_versions(facts)
        switch = SwitchVersion(
            leader=leader,
            service=log.id,
            version=facts.spec.version,
            run_by=None,
            epoch=log.newest_epoch,
            reason=Reason.PROMOTED,
        )
        return [switch, *_unused_versions(facts)]
    is_returning = facts.owner.annotations.get(RETURN_ANNOTATION) == str(log.version)
    if is_returning and log.version == facts.spec.version and facts.lane.previous:
        return [
            SwitchVersion(
                leader=leader,
                service=log.id,
                version=facts.lane.previous[-1].version,
                run_by=facts.spec.version,
                epoch=log.newest_epoch,
                reason=Reason.RETURNED,
            )
        ]
    return _unused_versions(facts)


def _unused_versions(facts: ServiceFacts) -> list[Action]:
    """Delete versions that are neither active nor in the resource, with their volumes.

    The current epoch of the log is open, so the version before it has sent its last output. But it stays until all new
    replicas have continued its state: if their migration fails, only the old replicas have that state.
    """
    assert facts.log is not None  # noqa: S101  # the caller has looked
    if facts.log.runner == facts.spec.version and facts.lane.previous and not _has_continued(facts):
        return []
    actions: list[Action] = []
    for one in facts.others:
        if one.version == facts.log.runner:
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
    active, version = judge_active(facts), facts.spec.version
    if _is_too_low(facts):
        text = (
            f"Version {version} is below the active version. Return to a previous version with `kubectl sequencer "
            f"rollback {facts.owner.name}`, or give the new code a higher version."
        )
        return [Claim("Canary", False, "VersionTooLow", text)]
    if facts.others and (facts.log is None or facts.log.newest_epoch == 0):
        text = "The active version is unknown, because no node answers that supports several versions."
        return [Claim("Canary", False, "NoLeader" if facts.log is None else "NodesTooOld", text)]
    canary = judge_canary(facts)
    failed = next((one for one in facts.reports if one is not None and one.state == "failed"), None)
    if canary is None and failed is not None:
        text = (
            f"Version {version} was promoted, but cannot continue the state: {'; '.join(failed.unmet)}. The previous "
            f"version still has it. Return with `sequencer service rollback {facts.owner.name} --wait 0`, and then "
            f"`sequencer service take-over {facts.owner.name}`."
        )
        return [Claim("Canary", False, "PromotionFailed", text[:2000])]
    if canary is None:
        if active is None:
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


def _has_continued(facts: ServiceFacts) -> bool:
    """Return whether all replicas of the new version answer with the state of the previous one."""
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
