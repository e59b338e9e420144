"""Judges the version in the resource while another one answers, and explains its state in the condition `Canary`.

1. A change of `spec.version` starts replicas of that version. They compare themselves with the log, and rehearse the
   switch.
2. The leader gives its verdict on their reports. Replicas with the code of previous versions are asked directly,
   because they may be of an earlier release.
3. If all conditions are met, and `approvals` allows it, the phase is `Promoting`, and `switches` writes the switch.
"""

import json
import math
from itertools import zip_longest
from typing import Final, Literal

from sequencer_operator.api.service import ActiveVersion, CanaryStatus
from sequencer_operator.plan.conditions import MESSAGE_MAX, Claim
from sequencer_operator.plan.log_facts import VERSION_WITH_TRANSFERS, CanaryFacts
from sequencer_operator.plan.service.approvals import (
    canary_id,
    image_of,
    is_approved,
    is_withdrawn,
    why_approval,
)
from sequencer_operator.plan.service.halts import service_step
from sequencer_operator.plan.service.images import LoggedImage, read_image
from sequencer_operator.plan.service.inputs import inputs_of
from sequencer_operator.plan.service.rollback import returning
from sequencer_operator.plan.service.verdicts import (
    answering_image,
    unmet_by_pods,
    unmet_by_verdict,
    verdict_on,
)
from sequencer_operator.plan.service.versions import is_released, requested, serving
from sequencer_operator.plan.service_facts import ServiceFacts

_UNMET_SHOWN: Final = 8
_LOST_SHOWN: Final = 64

Phase = Literal["Starting", "Comparing", "AwaitingApproval", "Promoting", "Failed", "Withdrawn"]


def judge_canary(facts: ServiceFacts) -> CanaryStatus | None:
    """Return the status of the version in the resource; None if it is active, or cannot follow the active one."""
    trial, log = requested(facts), facts.log
    if trial is None or log is None:
        return None
    known = CanaryStatus(
        id=canary_id(trial),
        version=trial.spec.version,
        phase="Withdrawn",
        is_rollback=trial.spec.version < log.version,
        needs_approval=why_approval(trial)[:1000],
    )
    if is_withdrawn(trial):
        return known
    verdict = None if trial.lane.previous else verdict_on(trial)
    reports = [one for one in (trial.reports if verdict is None else verdict.reports) if one is not None]
    unmet = _unmet(facts, trial, reports)
    is_crashing = any(pod.trouble.startswith("CrashLoop") and not pod.rejects_standby for pod in trial.pods)
    if trial.lane.previous:
        has_failed = log.halt is not None or any(report.state == "failed" for report in reports)
    else:
        has_failed = is_released(trial) or (verdict is not None and verdict.is_blocked)
    phase: Phase = "Comparing"
    if has_failed or is_crashing:
        phase = "Failed"
    elif not unmet and len(trial.pods) >= 1:
        phase = "Promoting" if is_approved(trial) else "AwaitingApproval"
    elif len(reports) < max(facts.spec.replicas, 1):
        phase = "Starting"
    pause_s = None if verdict is None else verdict.pause_s
    active = serving(facts)
    before = answering_image(active) if active is not None and not known.is_rollback else None
    found = {
        "warning": _same_image(image_of(trial), before, log.version) or None,
        "phase": phase,
        "image_digest": image_of(trial).digest,
        "pause_ms": None if pause_s is None else -_rounded(-math.ceil(pause_s * 1000)),
        "lost": [] if verdict is None else list(verdict.lost[:_LOST_SHOWN]),
        "compared": _rounded(min((report.compared for report in reports), default=0)),
        "different": max((report.different for report in reports), default=0),
        "expected": _rounded(min((report.expected for report in reports), default=0)),
        "unmet": [reason[:MESSAGE_MAX] for reason in unmet[:_UNMET_SHOWN]],
        "difference": next((report.difference[:1000] for report in reports if report.difference), ""),
    }
    return known.model_copy(update=found)


def _same_image(new: LoggedImage | None, old: LoggedImage | None, version: int) -> str:
    """Return sentences if a raised version has the code of the one before; otherwise an empty string.

    That prevents no switch: a new version may only change arguments, or make a service strict.
    """
    if (
        new is None
        or old is None
        or not new.digest
        or (new.digest, new.entrypoints) != (old.digest, old.entrypoints)
    ):
        return ""
    return (
        f"It runs the same image as version {version} ({new.digest}). If you have pushed new code as {new.image}, the "
        "Kubernetes nodes still use their old copy: give each build its own tag."
    )


def _unmet(facts: ServiceFacts, trial: ServiceFacts, reports: list[CanaryFacts]) -> list[str]:
    """Return all that prevents the switch, the most important first."""
    log = facts.log
    assert log is not None  # noqa: S101  # it names the active version
    unmet = []
    if log.halt is not None and trial.lane.previous:
        unmet.append(
            f"version {log.version} has stopped at position {log.halt.position}: see condition Ready"
        )
    if log.is_switching:
        return [*unmet, f"the switch from version {log.version} has not ended yet"]
    if returning(facts) is not None:
        return ["a rollback is requested"]
    unmet += unmet_by_pods(trial)
    if trial.lane.previous:
        for pod, report in zip_longest(trial.pods, trial.reports[: len(trial.pods)]):
            silent = () if pod.trouble else ("it does not answer yet",)
            unmet += [f"{pod.name}: {reason}" for reason in (silent if report is None else report.unmet)]
    else:
        unmet += unmet_by_verdict(trial)
    unmet += _blinded(facts, reports)
    if facts.is_cluster_restarting and trial.spec.version > log.version:
        unmet.append(f"the members of {facts.spec.cluster_ref} are being restarted")
    return unmet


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
    log = facts.log
    found = ActiveVersion(version=log.version, run_by=log.run_by, epoch=log.epoch, strict=log.is_strict)
    active = serving(facts)
    if active is None or active.spec.version == facts.spec.version:
        return found
    schemas = None if active.is_fixed else active.spec.client_schemas
    code = {"image": active.spec.image, "entrypoints": active.spec.entrypoints, "client_schemas": schemas}
    wanted = inputs_of(facts.spec)
    inputs = {name: one for name, one in inputs_of(active.spec).items() if one != wanted[name]}
    return found.model_copy(update=code | {"inputs": json.dumps(inputs) if inputs else None})


def canary_claims(facts: ServiceFacts) -> list[Claim]:
    """Return the condition `Canary`; none if the resource has never had another version."""
    if (problem := _problem(facts)) is not None:
        return [Claim("Canary", False, *problem)]
    active, log = judge_active(facts), facts.log
    if log is not None and log.is_switching:
        step = "exported its state, and the new replicas have converted it" if log.is_transferring else ""
        text = (
            f"The log has a switch to another version, which answers once version {log.version} has "
            f"{step or 'sent its last output'}. If this lasts, replicas do not run: see condition Ready."
        )
        return [Claim("Canary", True, "Switching", text)]
    if (canary := judge_canary(facts)) is not None:
        is_fine = canary.phase in {"AwaitingApproval", "Promoting"}
        text = f"{_describe(facts, canary)} {canary.warning or ''}".rstrip()
        return [Claim("Canary", is_fine, canary.phase, text)]
    # The trial of an image has no `status.canary`, and never makes the condition true. So it leaves none behind.
    had_others = facts.status.canary is not None or any(
        one.type == "Canary" and one.status == "True" for one in facts.status.conditions
    )
    if active is None or not (had_others or facts.others or active.epoch > 1):
        return []
    last = None if log is None else log.last_switch
    runner = "" if active.run_by is None else f", run by the replicas of version {active.run_by}"
    reason = "Returned" if runner or (last is not None and last.is_rollback) else "Promoted"
    same = ""
    if log is not None and last is not None and reason == "Promoted":
        same = _same_image(read_image(log.image), read_image(last.previous_image), last.continues)
    return [Claim("Canary", True, reason, f"Version {active.version} answers{runner}. {same}".rstrip())]


def _describe(facts: ServiceFacts, canary: CanaryStatus) -> str:
    assert facts.log is not None  # noqa: S101  # it names the active version
    version, active = canary.version, facts.log.version
    approve = service_step(facts, "with {command}.", "approve")
    what = f"Version {version} runs beside the active version"
    match canary.phase:
        case "Withdrawn":
            return (
                f"Version {active} answers. Version {version} of this resource was aborted or rolled back, so it is "
                f"not started. Deploy corrected code, set the resource back to version {active}, or try version "
                f"{version} again {approve}"
            )
        case "Promoting" if canary.is_rollback:
            return f"The service is rolled back to version {version}."
        case "Promoting":
            return f"Version {version} is being promoted."
        case "AwaitingApproval":
            why = f" It needs an approval, because {canary.needs_approval}." if canary.needs_approval else ""
            verb = "Roll back to" if canary.is_rollback else "Promote"
            pause = "" if canary.pause_ms is None else " `status.canary.pauseMs` has the pause of the switch."
            return f"{what}, and meets all conditions.{why}{pause} {verb} it {approve}"
        case _:
            why = canary.unmet[0].rstrip(".") if canary.unmet else "its replicas start"
            text = f"{what}, and is not ready: {why}."
            if not set(canary.lost) <= set(facts.spec.canary.may_lose):
                text += " To accept a loss, list it in spec.canary.mayLose."
            text = f"{text} {canary.difference}".rstrip()
            if canary.phase == "Failed" and canary.difference:
                text += service_step(facts, " {command} shows the values.", "service canary diff")
                text += (
                    " Correct the code, declare an intended difference in spec.canary.expected, or revert."
                )
            return text


def _problem(facts: ServiceFacts) -> tuple[str, str] | None:
    """Return reason and message if the version in the resource can neither answer nor be tried."""
    log, version = facts.log, facts.spec.version
    if facts.others and log is None and facts.leader is not None:
        return "NotRegistered", (
            f"No replica has registered the service in the log, so version {version} has no version to continue. It "
            f"replaces version {facts.others[0].version} as soon as no replica of that version is ready."
        )
    if facts.others and (log is None or log.newest_epoch == 0):
        text = "The active version is unknown, because no node answers that supports several versions."
        return "NoLeader" if log is None else "NodesTooOld", text
    if log is None or log.is_switching:
        return None
    active = serving(facts)
    if active is None:
        return "NoReplicas", (
            f"The log names version {log.runner} as the active one, but not its image, so nothing answers. Apply the "
            f"manifest of version {log.runner}. If its replicas then lack the code of an earlier version, see `Bring a "
            "service back` in docs/guides/kubernetes-services.md."
        )
    failed = next((one for one in active.reports if one is not None and one.state == "failed"), None)
    running = {one.version for one in facts.others} | ({version} if facts.set is not None else set())
    rewind = service_step(facts, "{command}, ", "service rewind", ("--wait", "0"))
    rewind += service_step(facts, "and then {command}", "service take-over")
    if log.lacks_source and active.pods and all(pod.fails for pod in active.pods):
        return "PromotionFailed", (
            f"Version {log.runner} has computed its own state from log that is trimmed now, and its pods do not "
            f"start. If they say that they lack that log, return to the previous version and its state with {rewind}."
        )
    if failed is not None and any(one.version in running for one in active.lane.previous):
        return "PromotionFailed", (
            f"Version {log.runner} was promoted, but has stopped: {'; '.join(failed.unmet)[:800]}. The previous "
            "version still has the state from before the promotion. If the new one has answered nothing, return with "
            f"{rewind}."
        )
    if version in {log.version, log.runner} or requested(facts) is not None:
        return None
    if version > log.runner:
        return "NodesTooOld", (
            f"spec.canary.recompute needs cluster version {VERSION_WITH_TRANSFERS}. Upgrade SequencerCluster "
            f"{facts.spec.cluster_ref} to the current release, and let the operator finalize the upgrade."
        )
    back = service_step(facts, "Return to the version before it with {command}, or give", "rollback")
    return "VersionTooLow", (
        f"Version {log.version} answers, and version {version} of this resource is not started, because it is below "
        f"version {log.runner}. {back if log.run_by is None else 'Give'} its code a version above {log.runner}."
    )


def _rounded(count: int) -> int:
    """Round down to two digits, so that the status is not written for each message."""
    unit: int = 10 ** max(len(str(abs(count))) - 2, 0)
    return count // unit * unit
