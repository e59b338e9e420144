"""Switches a service to a canary or back, and reports success only when the replicas have done it."""

import time
from typing import TYPE_CHECKING, Any

from sequencer.admin._canary_reports import LOOK_EVERY_S, Found, Replicas
from sequencer.cli.output import Output, print_json, print_text
from sequencer.cli.service.target import ServiceTarget
from sequencer.errors import FailedError, RefusedError, UnavailableError
from sequencer.types import FrameKind

if TYPE_CHECKING:
    from sequencer.state_machine.versions import LogVersion

_REPORT_S_MAX = 10.0
"""Longest wait for reports of the current end of the log."""
_STEP_S_MIN = 2.0
"""Time for a step of the wait that needs only an answer of the cluster."""
_HINTS = {
    "malformed": "The leader's release cannot promote a version with the state of the previous one. Upgrade the nodes."
}


def switch(
    replicas: Replicas, found: list[Found], to: "LogVersion", *, at: int, wait_s: float, output: Output
) -> None:
    """Append the switch to the log, and wait until it has happened.

    Args:
        found: Reports that allow the switch.
        wait_s: 0 returns once the switch is in the log.

    Raises:
        RefusedError: The cluster refuses it.
        FailedError: It is in the log, but a replica cannot continue the state.
        UnavailableError: It is in the log, but has not happened in time.
    """
    target = replicas.access.target(replicas.name)
    done = _send(target, replicas, found, to, at, output)
    position = int(done["position"])
    frame = target.find(position, lambda frame: frame.at == position, "The frame of the switch")
    start = max(frame.at, at)
    told: dict[str, Any] = {**done, "epoch": frame.epoch, "start": start, "end": None}
    where = f"from position {start} on, in epoch {frame.epoch}"
    lines = [
        f"{target.name}: the log switches to version {to.version} {where}. The command has not waited for it."
    ]
    try:
        if wait_s:
            deadline_s = time.monotonic() + wait_s
            _await_replicas(replicas, to, frame.epoch, deadline_s)
            try:
                end = target.find(
                    position,
                    lambda frame: frame.kind == FrameKind.OUTPUT_END and frame.cause == start,
                    "The end of the previous epoch",
                    _left_s(deadline_s),
                )
            except UnavailableError as error:
                raise _unended(error, target.name, to) from error
            told["end"] = end.at
            target.wait_until_answering(_left_s(deadline_s))
            lines = [
                f"{target.name}: version {to.version} answers all messages {where}.",
                f"The previous epoch has ended: {end.source_sequence - 1} outputs in epoch {end.epoch}.",
            ]
    finally:
        if output is Output.JSON:
            print_json(told)
    if output is Output.TEXT:
        print_text(*lines)


def _left_s(deadline_s: float) -> float:
    return max(round(deadline_s - time.monotonic()), _STEP_S_MIN)


def _send(
    target: ServiceTarget, replicas: Replicas, found: list[Found], to: "LogVersion", at: int, output: Output
) -> dict[str, Any]:
    from sequencer._bodies import continue_body, promote_body

    if to.version == to.runner and not found[0].report.continues:
        return target.send(FrameKind.PROMOTE, promote_body(version=to.number, at=at), output)
    seen = min(one.report.epoch for one in found)

    def send(newest: int, told_as: Output) -> dict[str, Any]:
        body = continue_body(version=to.number, at=at, seen=newest)
        return target.send(FrameKind.PROMOTE, body, told_as, hints=_HINTS)

    try:
        return send(seen, Output.TEXT)
    except RefusedError as error:
        newest = error.facts.get("newest")
        if error.kind == "epoch_changed" and isinstance(newest, int) and _stay_in(seen, target, replicas):
            # A cancelled switch has used this number. If it is still pending, the leader refuses again.
            return send(newest, output)
        if output is Output.JSON:
            print_json(error.body)
        raise


def _stay_in(epoch: int, target: ServiceTarget, replicas: Replicas) -> bool:
    """Return whether all replicas report this epoch at the current end of the log."""
    found = replicas.find()
    end = max(one.report.position for one in found)
    for at, frames in target.read_to_end(end):
        end = at + len(frames)
    deadline_s = time.monotonic() + _REPORT_S_MAX
    while any(one.report.position < end for one in found):
        if time.monotonic() >= deadline_s:
            return False
        time.sleep(LOOK_EVERY_S)
        found = replicas.find()
    return all(one.report.epoch == epoch for one in found)


def _await_replicas(replicas: Replicas, to: "LogVersion", epoch: int, deadline_s: float) -> None:
    """Wait until all replicas report that they answer in an epoch."""
    from sequencer.canary import CanaryState

    name, is_return = replicas.name, to.version != to.runner
    while True:
        reports = [one.report for one in replicas.find()]
        failed = [one for one in reports if one.state is CanaryState.FAILED]
        answering = {CanaryState.ACTIVE, CanaryState.RETURNED}
        waiting = [one for one in reports if one.epoch < epoch or one.state not in answering]
        if not waiting:
            return
        if failed and len(failed) == len(waiting):
            if len(failed) < len(reports):
                advice = "The other replicas have switched."
            elif is_return:
                advice = (
                    f"Nothing answers. Correct the code as this says, in version {to.runner} or in its copy of version "
                    f"{to.version}, and restart the replicas of version {to.runner}."
                )
            else:
                advice = (
                    f"Return to the previous version's replicas: run `sequencer service rollback {name} --wait 0`, "
                    f"and then `sequencer service take-over {name}`."
                )
            raise FailedError(
                f"The switch is in the log, but replica {failed[0].replica} has stopped: {failed[0].problem}. {advice}"
            )
        if time.monotonic() >= deadline_s:
            raise UnavailableError(
                f"The switch is in the log, but these replicas of version {to.runner} have not reached it yet: "
                f"{', '.join(str(one.replica) for one in waiting)}. Start them if they do not run, and watch "
                f"`sequencer service canary status {name}`.",
                retry_after_s=1.0,
            )
        time.sleep(LOOK_EVERY_S)


def _unended(error: UnavailableError, name: str, to: "LogVersion") -> UnavailableError:
    if to.version == to.runner:
        advice = (
            "the previous version has not sent its last output. Check that its replicas run. If they are gone, run "
            f"`sequencer service take-over {name}`"
        )
    else:
        advice = f"the replicas of version {to.runner} have not sent its last output. Check that enough of them run"
    return UnavailableError(
        f"{error} The switch is in the log, but {advice}.", retry_after_s=error.retry_after_s
    )
