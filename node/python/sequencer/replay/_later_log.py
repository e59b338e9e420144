"""What the log behind the end of a replay says about the inputs before it: their skips, and their outputs.

Both follow their input, by as much as the service has lagged. So the search goes on until a frame proves that the
service has got further.

Invariant: a search that gives up proves nothing.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from sequencer._records._bodies import is_take_over
from sequencer.errors import SequencerError
from sequencer.hosting.service_frames import frames_of_service
from sequencer.replay._log_history import LogHistory
from sequencer.replay._pending_outputs import PendingOutputs
from sequencer.state_machine import Input, Kernel
from sequencer.state_machine.inputs import AT, CAUSE, EPOCH, KIND, PAYLOAD, SEQUENCE
from sequencer.state_machine.skips import find_skip_keys
from sequencer.types import FrameKind, Position

_BATCH_BYTES: Final = 1 << 20
_SEARCH_BYTES: Final = 256 << 20
_PASSING: Final = (FrameKind.PROGRESS, FrameKind.OUTPUT_END)


class LaterOutputs(NamedTuple):
    """Result of a comparison.

    Attributes:
        differs_at: Position of the first frame that contradicts the code; None if none does.
        is_complete: Whether the log has each computed output, and no further one for these inputs.
    """

    compared: int
    differs_at: int | None
    is_complete: bool


class _Search:
    """The frames of a service from a position on. `is_at_end` says whether they have reached the end of the log."""

    def __init__(self, log: LogHistory, position: Position, service: int) -> None:
        self._log, self._position, self._service, self.is_at_end = log, position, service, False

    def __iter__(self) -> Iterator[Input]:
        read = 0
        # A replay may end on purpose in front of log that cannot be read.
        with suppress(SequencerError):
            for part in self._log.stream(self._position):
                if read >= _SEARCH_BYTES:
                    return
                yield from frames_of_service(part.frames, part.at, service=self._service)
                read += len(part.frames)
            self.is_at_end = True


def find_later_skips(log: LogHistory, end: Position, service: int) -> dict[int, Position]:
    """Return the skips behind a position that may concern the inputs up to the one there; see `find_skips`."""
    found, failed = dict[int, Position](), set[int]()
    for frame in _Search(log, end, service):
        if frame[KIND] in (FrameKind.OUTPUT, FrameKind.PROGRESS, FrameKind.OUTPUT_END) and frame[CAUSE] > end:
            break
        for key in find_skip_keys([frame], service, failed):
            found.setdefault(key, Position(frame[AT]))
    return found


def find_later_continuation(
    log: LogHistory, end: Position, service: int, *, epoch: int, stop: Position
) -> Position | None:
    """Return the position of a frame behind `end` which proves that an epoch has got past the input at `stop`."""
    for frame in _Search(log, end, service):
        kind = frame[KIND]
        if _is_take_over(frame) or (kind == FrameKind.OUTPUT and frame[EPOCH] > epoch):
            break
        is_past = (
            frame[CAUSE] >= stop if kind == FrameKind.OUTPUT else kind in _PASSING and frame[CAUSE] > stop
        )
        if is_past and frame[EPOCH] == epoch:
            return Position(frame[AT])
    return None


def read_later(
    pending: PendingOutputs, log: LogHistory, service: int, *, end: Position, applied: Position
) -> bool:
    """Compare the outputs behind `end` whose inputs lie before `applied`. Return False if the search gives up.

    Outputs stay in `pending` if the log ends without them, or if another version answers in their place.
    """
    search, newest = _Search(log, end, service), max(pending.epochs)
    for frame in search:
        kind, epoch, is_behind = frame[KIND], frame[EPOCH], frame[CAUSE] >= applied
        if _is_take_over(frame) and epoch in pending.epochs:
            return True
        if kind in (FrameKind.OUTPUT, FrameKind.OUTPUT_END) and epoch in pending.epochs and not is_behind:
            pending.read([frame])
            continue
        is_over = kind in (FrameKind.OUTPUT, FrameKind.OUTPUT_END) and (
            epoch > newest or epoch in pending.epochs
        )
        # Progress may be ahead of the outputs that it counts.
        is_passed = kind == FrameKind.PROGRESS and epoch in pending.epochs and is_behind
        if is_over or (is_passed and frame[SEQUENCE] <= pending.last_k.get(epoch, 0)):
            pending.end(frame[AT], min(epoch, newest), frame[SEQUENCE], min(applied, frame[CAUSE]))
            return True
    return search.is_at_end


def compare_later(kernel: Kernel, log: LogHistory, service: int) -> LaterOutputs | None:
    """Compare the outputs for the inputs that a kernel has applied; None if it does not hold its last ones."""
    if kernel.is_observer or not kernel.is_in_charge or kernel.divergence is not None:
        return None
    epoch, position, waiting = kernel.epoch, Position(kernel.position), kernel.outbox_len
    pending = PendingOutputs([epoch])
    kernel.rewind()
    while (batch := kernel.outputs(_BATCH_BYTES)) is not None:
        pending.expect(one for one in batch.records if batch.epoch == epoch)
    if len(pending) != waiting:
        # A switch of versions has taken them.
        return None
    pending.last_k[epoch] = kernel.admitted[1] if kernel.admitted[0] == epoch else 0
    is_read = read_later(pending, log, service, end=position, applied=position)
    differs_at = None if pending.first is None else pending.first.position
    return LaterOutputs(waiting - len(pending), differs_at, is_read and not pending)


def _is_take_over(frame: Input) -> bool:
    return frame[KIND] == FrameKind.DIVERGENCE_REPORT and is_take_over(frame[PAYLOAD])
