"""Compares the last outputs of a replay that ends within the log. The log has them only behind that end."""

from typing import Final, NamedTuple

from sequencer.hosting.service_frames import frames_of_service
from sequencer.replay._log_history import LogHistory
from sequencer.replay._pending_outputs import PendingOutputs
from sequencer.state_machine import Kernel
from sequencer.state_machine.inputs import AT, CAUSE, EPOCH, KIND, SEQUENCE
from sequencer.types import FrameKind, Position

_BATCH_BYTES: Final = 1 << 20
_SEARCH_BYTES: Final = 256 << 20
"""Amount of log in which a computed output is searched."""
_SURPLUS_BYTES: Final = 4 << 20
"""The same for an output that the code has not computed."""


class LaterOutputs(NamedTuple):
    """Result of the comparison.

    Attributes:
        differs_at: Position of the first frame that contradicts the code; None if none does.
        is_complete: Whether each computed output was compared.
    """

    compared: int = 0
    differs_at: int | None = None
    is_complete: bool = False


def compare_later(kernel: Kernel, log: LogHistory, service: int) -> LaterOutputs:
    """Compare the outputs for the inputs that a kernel has applied with the log behind its position."""
    if kernel.is_observer or not kernel.is_in_charge or kernel.divergence is not None:
        return LaterOutputs()
    epoch, position, waiting = kernel.epoch, Position(kernel.position), kernel.outbox_len
    pending, read = PendingOutputs([epoch]), 0
    while (batch := kernel.outputs(_BATCH_BYTES)) is not None:
        pending.expect(one for one in batch.records if batch.epoch == epoch)
    if len(pending) != waiting:
        # A switch of versions has taken them.
        return LaterOutputs()
    for part in log.stream(position):
        for frame in frames_of_service(part.frames, part.at, service=service):
            if frame[KIND] not in (FrameKind.OUTPUT, FrameKind.OUTPUT_END) or frame[EPOCH] != epoch:
                continue
            if frame[KIND] == FrameKind.OUTPUT and frame[CAUSE] < position:
                pending.read([frame])
            else:
                pending.end(frame[AT], epoch, frame[SEQUENCE], position)
                read = _SEARCH_BYTES
                break
        read += len(part.frames)
        if pending.first is not None or read >= (_SEARCH_BYTES if pending else _SURPLUS_BYTES):
            break
    return LaterOutputs(waiting - len(pending), pending.first and pending.first.position, not pending)
