"""Follows a switch by a frame through the log, and counts it as done only when the service answers again.

1. The frame of the switch is in the log. It names the new epoch, and the position at which that begins.
2. The previous version sends its remaining outputs, and then the frame that ends its epoch.
3. A replica of the next version applies the whole log, and replies to a query.

A take-over has only the last two steps: the next version ends the epoch in place of the previous one.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace

from sequencer._problems import Problem, Step
from sequencer.admin._log import Appended
from sequencer.admin._service_log import ServiceLog
from sequencer.errors import UnavailableError
from sequencer.types import FrameKind, Position, with_service_name


@dataclass(frozen=True, kw_only=True)
class EpochEnd:
    """The end of an epoch: the version that answered in it sends no more outputs.

    Attributes:
        position: Position of the frame that ends the epoch.
        epoch: Number of the epoch.
        outputs: Number of outputs in the epoch.
    """

    position: Position
    epoch: int
    outputs: int


@dataclass(frozen=True, kw_only=True)
class TakeOver:
    """A take-over, as far as the caller has waited for it.

    Attributes:
        request: The leader's reply. A repeated take-over appends no frame.
        end: End of the previous epoch; None until it is in the log, and for a repeated take-over.
        is_answering: Whether a replica of the next version has replied to a query since.
    """

    request: Appended
    end: EpochEnd | None = None
    is_answering: bool = False


@dataclass(frozen=True, kw_only=True)
class Switch:
    """A switch of versions that is in the log, as far as the caller has waited for it.

    Attributes:
        request: The leader's reply.
        version: Version whose code answers from `start` on; None after a rewind without the leader's history.
        run_by: Version whose replicas run that code after a rollback inside their process; otherwise None.
        epoch: Epoch that the switch begins. `Service.cancel` takes this number.
        start: First position that the next version answers. After a halt, it moves back to the halting message once
            the state is converted.
        end: Frame that ends the previous epoch; None until it is in the log. A switch that converts the state has none.
        is_converted: Whether the log has confirmed that the next version has converted the state.
        is_answering: Whether a replica of the next version has replied to a query since.
        lost: What the switch drops with the caller's consent, according to its rehearsal.
        differing: Messages that the next version has answered differently while it was compared.
    """

    request: Appended
    version: int | None
    run_by: int | None = None
    epoch: int
    start: Position
    end: EpochEnd | None = None
    is_converted: bool = False
    is_answering: bool = False
    lost: tuple[str, ...] = ()
    differing: int = 0


def ignore(_: object) -> None:
    """Take a report of progress, for callers that want none."""


def read_switch(log: ServiceLog, request: Appended, *, version: int | None, at: int) -> Switch:
    """Return the switch that the leader has just appended; `at` is the position that was requested."""
    frame = log.read_back(request, "The frame of the switch")
    return Switch(request=request, version=version, epoch=frame.epoch, start=Position(max(frame.at, at)))


def wait_for_change[Change: Switch | TakeOver](
    log: ServiceLog, change: Change, *, wait_s: float, advice: Step, on_progress: Callable[[Change], None]
) -> Change:
    """Wait for the end of the previous epoch, and then for the next version; each at most `wait_s` seconds.

    Args:
        advice: Next step if the epoch does not end.

    Raises:
        UnavailableError: One of them has not happened in time.
    """
    if (position := change.request.position) is not None:
        start = change.start if isinstance(change, Switch) else None
        steps: tuple[Step, ...] = (advice,)
        if start is not None and start > position:
            steps = Step(f"The switch takes effect once the log reaches position {start}."), advice
        frame = log.find(
            position,
            lambda frame: frame.kind == FrameKind.OUTPUT_END and start in (None, frame.cause),
            "The end of the previous epoch",
            wait_s=wait_s,
            advice=steps,
        )
        end = EpochEnd(position=frame.at, epoch=frame.epoch, outputs=frame.source_sequence - 1)
        on_progress(change := replace(change, end=end))
    if (why := log.admin.log.probe(log.id, timeout_s=wait_s)) is not None:
        text = (
            f"The switch is in the log, but {log.name} does not answer after {wait_s:g} s: "
            f"{with_service_name(why, log.id, log.name)}."
        )
        step = Step("{command} names the next step.", "service status")
        raise Problem("silent_after_switch", text, {"service": log.name}, (step,)).error(
            UnavailableError, retry_after_s=1.0
        )
    on_progress(change := replace(change, is_answering=True))
    return change


def advice_for_previous_replicas(name: str) -> Step:
    """Return the next step if the replicas of the previous version do not end their epoch."""
    return Step(
        "The switch is in the log, but the previous version has not sent its last output yet. Check that its replicas "
        "are running. If they are gone or have halted, and other replicas follow them",
        "service take-over",
        (name,),
    )
