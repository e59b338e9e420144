"""Judges the version in the resource while another one answers, and explains its state in the condition `Canary`.

1. A change of `spec.version` starts replicas of that version. They compare themselves with the log, and rehearse the
   switch.
2. The leader gives its verdict on their reports.
3. If all conditions are met, and `approvals` allows it, the phase is `Promoting`, and `switches` writes the switch.
"""

import json
import math
from collections.abc import Sequence
from typing import Final, Literal

from sequencer_operator.api.service import ActiveVersion, CanaryStatus
from sequencer_operator.plan.conditions import MESSAGE_MAX, Claim
from sequencer_operator.plan.log_facts import CanaryFacts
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
from sequencer_operator.plan.service.versions import requested, serving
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
    verdict = verdict_on(trial)
    reports = () if verdict is None else verdict.reports
    unmet = _unmet(facts, trial, reports)
    is_crashing = any(pod.trouble.startswith("CrashLoop") for pod in trial.pods)
    phase: Phase = "Comparing"
    if is_crashing or (verdict is not None and verdict.is_blocked):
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


def _unmet(facts: ServiceFacts, trial: ServiceFacts, reports: Sequence[CanaryFacts]) -> list[str]:
    """Return all that prevents the switch, the most important first."""
    log = facts.log
    assert log is not None  # noqa: S101  # it names the active version
    if log.is_switching:
        return [f"the switch from version {log.version} has not ended yet"]
    if returning(facts) is not None:
        return ["a rollback is requested"]
    unmet = unmet_by_pods(trial) + unmet_by_verdict(trial) + _blinded(facts, reports)
    if facts.is_cluster_restarting and trial.spec.version > log.version:
        unmet.append(f"the members of {facts.spec.cluster_ref} are being restarted")
    return unmet


def _blinded(facts: ServiceFacts, reports: Sequence[CanaryFacts]) -> list[str]:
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
    found = ActiveVersion(version=log.version, epoch=log.epoch, strict=log.is_strict)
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
    reason = "Returned" if last is not None and last.is_rollback else "Promoted"
    same = ""
    if log is not None and last is not None and reason == "Promoted":
        same = _same_image(read_image(log.image), read_image(last.previous_image), last.continues)
    return [Claim("Canary", True, reason, f"Version {active.version} answers. {same}".rstrip())]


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
    if facts.others and log is None:
        return "NoLeader", "The active version is unknown, because no leader answers."
    if log is None or log.is_switching:
        return None
    active = serving(facts)
    if active is None:
        return "NoReplicas", (
            f"The log names version {log.version} as the active one, but not its image, so nothing answers. Apply the "
            f"manifest of version {log.version}."
        )
    if log.lacks_source and active.pods and all(pod.fails for pod in active.pods):
        rewind = service_step(facts, "{command}, ", "service rewind", ("--wait", "0"))
        rewind += service_step(facts, "and then {command}", "service take-over")
        return "PromotionFailed", (
            f"Version {log.version} has computed its own state from log that is trimmed now, and its pods do not "
            f"start. If they say that they lack that log, return to the previous version and its state with {rewind}."
        )
    return None


def _rounded(count: int) -> int:
    """Round down to two digits, so that the status is not written for each message."""
    unit: int = 10 ** max(len(str(abs(count))) - 2, 0)
    return count // unit * unit
