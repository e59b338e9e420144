"""Switches to a canary or back with a `promote` frame, and reports success only when the replicas have done it."""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from sequencer._problems import Problem, Step
from sequencer._records._bodies import UNANSWERED, continue_body, promote_body
from sequencer.admin._log import Appended
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._switch import Switch, advice_for_previous_replicas, wait_for_change
from sequencer.admin._waiting import wait_for
from sequencer.canary import CanaryReport, CanaryState
from sequencer.errors import FailedError, UnavailableError
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind

_ANSWERING: Final = frozenset({CanaryState.ACTIVE, CanaryState.RETURNED})
_HINTS: Final = {
    "malformed": "The leader's release cannot promote a version with the state of the previous one. Upgrade the nodes."
}
_UNCHECKED_HINTS: Final = {
    "unchecked_switch": "Nothing is promoted: the replicas of that version may be standbys, which would discard the "
    "present state, and this command has no report of them. Start them, name an admin endpoint with --node, and repeat "
    "the command. With --discard-state, they compute a state of their own from the log."
}


def send_frame(
    log: ServiceLog, to: LogVersion, *, at: int, seen: int | None, mark: int = UNANSWERED
) -> Appended:
    """Append a `promote` frame.

    Args:
        seen: Newest epoch that the caller has seen, if the version continues the state; None if it has its own, or if
            that is unknown.
        mark: What the caller has checked, if `seen` is None; 0 if the replicas may be standbys.
    """
    if seen is None:
        body = promote_body(version=to.number, at=at)
        return log.send(FrameKind.PROMOTE, body, epoch=mark, hints=_UNCHECKED_HINTS)
    return log.send(FrameKind.PROMOTE, continue_body(version=to.number, at=at, seen=seen), hints=_HINTS)


def follow_frame(
    log: ServiceLog,
    switch: Switch,
    to: LogVersion,
    refresh: Callable[[], list[CanaryReport]],
    wait_s: float,
    on_progress: Callable[[Switch], None],
) -> Switch:
    """Wait until a switch whose frame is in the log has happened; see `Canary.promote`.

    Args:
        refresh: Returns the newest reports of the replicas that have allowed the switch.
    """
    on_progress(switch := replace(switch, run_by=None if to.runner == to.version else to.runner))
    if not wait_s:
        return switch
    _wait_for_replicas(log, refresh, to, switch.epoch, wait_s)
    advice = advice_for_previous_replicas(log.name)
    if to.version != to.runner:
        advice = Step(
            f"The switch is in the log, but the replicas of version {to.runner} have not sent its last output. Check "
            "that enough of them run."
        )
    return wait_for_change(log, switch, wait_s=wait_s, advice=advice, on_progress=on_progress)


def _wait_for_replicas(
    log: ServiceLog, refresh: Callable[[], list[CanaryReport]], to: LogVersion, epoch: int, wait_s: float
) -> None:
    """Wait until all replicas report that they answer in an epoch."""
    found: list[CanaryReport] = []
    waiting: list[CanaryReport] = []

    def is_decided() -> bool:
        nonlocal found, waiting
        found = refresh()
        waiting = [one for one in found if one.epoch < epoch or one.state not in _ANSWERING]
        return all(one.state is CanaryState.FAILED for one in waiting)

    if not wait_for(is_decided, clock=log.admin.environment.clock, timeout_s=wait_s):
        text = (
            f"The switch is in the log, but these replicas of version {to.runner} have not reached it yet: "
            f"{', '.join(str(one.replica) for one in waiting)}."
        )
        step = Step(
            "Start them if they do not run, and watch {command}.", "service canary status", (log.name,)
        )
        raise Problem("change_unconfirmed", text, {"service": log.name}, (step,)).error(
            UnavailableError, retry_after_s=1.0
        )
    if not waiting:
        return
    if len(waiting) < len(found):
        steps = [Step("The other replicas have switched.")]
    elif to.version != to.runner:
        steps = [
            Step(
                f"Nothing answers. Correct the code as this says, in version {to.runner} or in its copy of version "
                f"{to.version}, and restart the replicas of version {to.runner}."
            )
        ]
    else:
        steps = [
            Step(
                "Return to the previous version's replicas: run {command},",
                "service rewind",
                (log.name, "--wait", "0"),
            ),
            Step("and then {command}.", "service take-over", (log.name,)),
        ]
    text = f"The switch is in the log, but replica {waiting[0].replica} has stopped: {waiting[0].problem}."
    facts = {"service": log.name, "replica": waiting[0].replica}
    raise Problem("stopped_at_switch", text, facts, tuple(steps)).error(FailedError)
