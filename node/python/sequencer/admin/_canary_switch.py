"""Switches a service to a canary or back, and reports success only when the replicas have done it."""

from collections.abc import Callable
from typing import Final

from sequencer._bodies import continue_body, promote_body
from sequencer.admin._canary_reports import Found, ReportReader
from sequencer.admin._log import Appended
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._switch import Switch, advice_for_previous_replicas, read_switch, wait_for_change
from sequencer.admin._waiting import wait_for
from sequencer.canary import CanaryReport, CanaryState
from sequencer.errors import FailedError, RefusedError, UnavailableError
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind

_REPORT_S_MAX: Final = 10.0
"""Longest wait for reports of the current end of the log."""
_ANSWERING: Final = frozenset({CanaryState.ACTIVE, CanaryState.RETURNED})
_HINTS: Final = {
    "malformed": "The leader's release cannot promote a version with the state of the previous one. Upgrade the nodes."
}


def switch_canary(
    log: ServiceLog,
    reader: ReportReader,
    found: list[Found],
    to: LogVersion,
    at: int,
    wait_s: float,
    on_progress: Callable[[Switch], None],
) -> Switch:
    """Append the switch to the log, and wait until it has happened; see `Canary.promote`.

    Args:
        found: The reports that allow the switch.
    """
    on_progress(switch := read_switch(log, _send(log, reader, found, to, at), version=to.version, at=at))
    if not wait_s:
        return switch
    _wait_for_replicas(log, reader, found, to, switch.epoch, wait_s)
    advice = advice_for_previous_replicas(log.name)
    if to.version != to.runner:
        advice = (
            f"The switch is in the log, but the replicas of version {to.runner} have not sent its last output. Check "
            "that enough of them run."
        )
    return wait_for_change(log, switch, wait_s=wait_s, advice=advice, on_progress=on_progress)


def _send(log: ServiceLog, reader: ReportReader, found: list[Found], to: LogVersion, at: int) -> Appended:
    if to.version == to.runner and not found[0].report.continues:
        return log.send(FrameKind.PROMOTE, promote_body(version=to.number, at=at))

    def send(newest: int) -> Appended:
        return log.send(FrameKind.PROMOTE, continue_body(version=to.number, at=at, seen=newest), hints=_HINTS)

    seen = min(one.report.epoch for one in found)
    try:
        return send(seen)
    except RefusedError as error:
        newest = error.facts.get("newest")
        if error.kind == "epoch_changed" and isinstance(newest, int) and _stay_in(seen, log, reader, found):
            # A cancelled switch has used this number. If it is still pending, the leader refuses again.
            return send(newest)
        raise


def _stay_in(epoch: int, log: ServiceLog, reader: ReportReader, found: list[Found]) -> bool:
    """Return whether all replicas report this epoch at the current end of the log."""
    end = max(one.report.position for one in found)
    for at, frames in log.admin.log.read_to_end(end):
        end = at + len(frames)

    def read_at_end() -> list[CanaryReport] | None:
        reports = [one.report for one in reader.refresh(found)]
        return reports if all(one.position >= end for one in reports) else None

    reports = wait_for(read_at_end, clock=log.admin.environment.clock, timeout_s=_REPORT_S_MAX)
    return reports is not None and all(one.epoch == epoch for one in reports)


def _wait_for_replicas(
    log: ServiceLog, reader: ReportReader, found: list[Found], to: LogVersion, epoch: int, wait_s: float
) -> None:
    """Wait until all replicas report that they answer in an epoch."""
    waiting: list[CanaryReport] = []

    def is_decided() -> bool:
        nonlocal found, waiting
        found = reader.refresh(found)
        reports = (one.report for one in found)
        waiting = [one for one in reports if one.epoch < epoch or one.state not in _ANSWERING]
        return all(one.state is CanaryState.FAILED for one in waiting)

    if not wait_for(is_decided, clock=log.admin.environment.clock, timeout_s=wait_s):
        raise UnavailableError(
            f"The switch is in the log, but these replicas of version {to.runner} have not reached it yet: "
            f"{', '.join(str(one.replica) for one in waiting)}. Start them if they do not run, and watch "
            f"`sequencer service canary status {log.name}`.",
            retry_after_s=1.0,
        )
    if not waiting:
        return
    if len(waiting) < len(found):
        advice = "The other replicas have switched."
    elif to.version != to.runner:
        advice = (
            f"Nothing answers. Correct the code as this says, in version {to.runner} or in its copy of version "
            f"{to.version}, and restart the replicas of version {to.runner}."
        )
    else:
        advice = (
            f"Return to the previous version's replicas: run `sequencer service rewind {log.name} --wait 0`, and "
            f"then `sequencer service take-over {log.name}`."
        )
    raise FailedError(
        f"The switch is in the log, but replica {waiting[0].replica} has stopped: {waiting[0].problem}. {advice}"
    )
