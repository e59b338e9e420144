"""Finds out how a replica continues after its kernel has stopped at an input.

The replica reads ahead until one of two frames decides, and then restarts the kernel from a snapshot:

- A skip of the input: the code that failed continues behind it.
- The frame that abandons the epoch, if the replica runs that epoch's code as an observer: the next version continues
  the state in front of the input. This is an *early change*; each epoch has at most one.

If the log contains neither, the replica reports the stop, with the step that helps. A switch ends a stop as well: see
`_switches`.

Invariant: the earlier of the two frames wins, however the log is divided into parts. Otherwise replicas would compute
different states. So the kernel never learns of a skip before all earlier frames that abandon an epoch are processed.
"""

import logging

from sequencer import _native
from sequencer._problems import Step, problem_of
from sequencer._records._bodies import is_take_over, read_promotion
from sequencer._records._rules import Rules
from sequencer._wordings import NO_SKIP, STILL_RUN
from sequencer.hosting.service_frames import frames_of_service
from sequencer.node.service_status import HaltCode
from sequencer.service._halt_report import HaltReport
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._settings import ServiceSettings
from sequencer.service._violations import ViolationError
from sequencer.state_machine import HandoverError, Kernel, StoppedError
from sequencer.state_machine._errors import is_timeout
from sequencer.state_machine.inputs import AT, CAUSE, EPOCH, KIND, PAYLOAD
from sequencer.types import FrameKind, Position, with_service_name

_LOG = logging.getLogger(__name__)


class StopResolver:
    """Stops of one replica, and the early changes that have ended them."""

    def __init__(self, native: _native.Client, settings: ServiceSettings) -> None:
        self.halts = HaltReport(native)
        self._settings = settings
        self._early: dict[int, tuple[Position, int]] = {}
        """Position and next version of each early change, by abandoned epoch."""
        self._planned: dict[int, int | None] = {}
        """Versions of the epochs after the stop, by epoch; None for a rollback."""
        self.passed_to: Position | None = None
        """Newest input that other replicas of the epoch have handled, if the log shows that they got past the stop."""
        self._is_abandoned = False
        """Whether the next version has taken over the epoch of this replica, so that no skip concerns it any more."""
        self._is_reported = False
        self._obeyed: frozenset[int] = frozenset()
        """Skips that the kernel knew when it stopped."""

    def begin(self, kernel: Kernel | NativeKernel) -> None:
        """Begin to read ahead for a kernel that has just stopped."""
        self._planned = dict(kernel.planned) if isinstance(kernel, Kernel) else {}
        self.passed_to, self._is_abandoned, self._is_reported = None, False, False
        self._obeyed = kernel.skips
        facts = {"position": kernel.position}
        _LOG.info("reading ahead for a frame that resolves a stop", extra={"facts": facts})

    def read_ahead(self, kernel: Kernel | NativeKernel, frames: bytes, at: Position) -> bool:
        """Process a part of the log while the kernel has stopped; return whether it must restart."""
        if kernel.stopped is None or isinstance(kernel.stopped, HandoverError) or self._is_abandoned:
            return False
        position, begin = kernel.stopped.position, 0
        for item in frames_of_service(frames, at, service=self._settings.service):
            kind, epoch = item[KIND], item[EPOCH]
            if kind == FrameKind.PROMOTE:
                self._planned[epoch] = read_promotion(item[PAYLOAD])
            elif kind == FrameKind.ROLLBACK:
                self._planned[epoch] = None
            elif kind == FrameKind.CANCEL:
                self._planned.pop(epoch, None)
            elif kind in (FrameKind.OUTPUT, FrameKind.PROGRESS):
                # The cause of progress is the end of the applied log.
                last = item[CAUSE] - (kind == FrameKind.PROGRESS)
                if epoch == kernel.epoch and last >= position:
                    self.passed_to = Position(last)
            elif kind == FrameKind.DIVERGENCE_REPORT and is_take_over(item[PAYLOAD]):
                end = item[AT] - at
                # fault: later-skip-beats-a-take-over
                if self._is_skipped(kernel, frames[begin:end], at + begin):
                    return True
                if epoch == kernel.epoch and self._changes_early(kernel, position):
                    return True
                if epoch == kernel.epoch and kernel.is_in_charge:
                    self._is_abandoned = True
                    return False
                begin = end
        return self._is_skipped(kernel, frames[begin:], at + begin)

    def _is_skipped(self, kernel: Kernel | NativeKernel, frames: bytes, at: int) -> bool:
        is_skipped = kernel.look_ahead_frames(frames, at)
        # An epoch that is not strict runs the handler of a skipped input, so the next kernel would hang there again.
        is_skipped &= not (is_timeout(kernel.stopped) and kernel.skips == self._obeyed)
        if is_skipped:
            _LOG.info("the input is skipped", extra={"facts": {"position": kernel.position}})
        return is_skipped

    def _changes_early(self, kernel: Kernel | NativeKernel, position: Position) -> bool:
        if not _is_observer(kernel) or kernel.epoch in self._early:
            return False
        # Epochs that were cancelled leave gaps in the numbers.
        # fault: no-take-over-behind-a-cancel
        following = min((epoch for epoch in self._planned if epoch > kernel.epoch), default=0)
        if (number := self._planned.get(following)) is None:
            return False
        self._early[kernel.epoch] = position, number
        _LOG.warning(
            "the previous version has failed at an input, and its epoch is abandoned: the next version continues its "
            "state there",
            extra={"facts": {"position": position, "epoch": kernel.epoch}},
        )
        return True

    def restarted(self, kernel: Kernel | NativeKernel, *, is_resolved: bool) -> None:
        """Pass the early changes to a new kernel, and withdraw the report of the stop if it is resolved."""
        if isinstance(kernel, Kernel):
            for position, number in self._early.values():
                kernel.continue_early(position, number)
        if is_resolved:
            self.halts.withdraw()

    def planned(self, kernel: Kernel) -> list[int]:
        """Return the versions that frames have announced behind the kernel's epoch, also behind a stop."""
        planned = kernel.planned if kernel.stopped is None else self._planned
        return [version for version in planned.values() if version is not None]

    def has_early_change(self, kernel: Kernel | NativeKernel) -> bool:
        """Return whether the code changes within the kernel's epoch; a snapshot would not say where."""
        return kernel.epoch in self._early

    def report(self, kernel: Kernel | NativeKernel, error: StoppedError) -> None:
        """Tell the operator and the leader of a stop, once; call it when the whole log has been read."""
        if self._is_reported:
            return
        self._is_reported = True
        name = self._settings.name
        why = with_service_name(str(error), self._settings.service, name)
        cause = with_service_name(error._failure, self._settings.service, name)
        if isinstance(error, HandoverError):
            text = "stopped at a switch of versions"
            why = f"{NO_SKIP}: {cause}"
            lacks_code = problem_of(error).code == HaltCode.CODE_MISSING
            code = HaltCode.CODE_MISSING if lacks_code else HaltCode.HANDOVER_FAILED
        elif isinstance(error, ViolationError):
            status = Step("{command} has the steps", "service status", (name,))
            text = f"stopped at a violated invariant: {status.render()}"
            why, code = f"{NO_SKIP}: {cause}", HaltCode.INVARIANT_VIOLATED
        elif self.passed_to is not None and (kernel.is_in_charge or _is_observer(kernel)):
            text = "stopped at an input that other replicas have handled: run the same code as they did"
            why = f"{NO_SKIP}, because other replicas have handled the input: {cause}"
            code = HaltCode.HANDLED_ELSEWHERE
        elif is_timeout(error) and kernel.rules is Rules.LENIENT:
            text = "stopped at a handler that does not return: roll back, or promote corrected code"
            why = f"{STILL_RUN}: {cause}"
            code = HaltCode.HANDLER_HANGS
        else:
            timer = ("--timer", str(kernel.skipping.timer)) if kernel.skipping.timer else ()
            skip = Step("skip the input with {command}", "service skip", (name, str(error.position), *timer))
            text = f"stopped at an input: fix the code, or {skip.render()}"
            code = HaltCode.INPUT_FAILED
        self.halts.tell(error.position, code, cause=cause, reason=why)
        facts = {"position": error.position, "why": why}
        _LOG.error("%s", text, extra={"facts": facts}, exc_info=error.__cause__)


def _is_observer(kernel: Kernel | NativeKernel) -> bool:
    return isinstance(kernel, Kernel) and kernel.is_observer
