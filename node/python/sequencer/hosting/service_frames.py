"""Finds the frames of one service in a part of the log."""

import struct
from typing import Final

from sequencer import _native
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import KIND, SOURCE_ID
from sequencer.types import FrameKind, Position

_HEAD: Final = struct.Struct("<BBHI")
"""Part of a frame's header: version, kind, flags and source."""


def frames_of_service(
    frames: bytes, at: Position, *, service: int, kind: FrameKind | None = None
) -> list[Input]:
    """Return the frames of a service, in order.

    Args:
        frames: Whole frames that begin at a position.
        kind: Kind of the frames; None for all kinds.
    """
    # Decode the frames only if these bytes occur among them, whatever their meaning there.
    if kind is not None and _HEAD.pack(1, kind, 0, service) not in frames:
        return []
    inputs, _ = _native.decode_inputs(
        frames, at=at, previous_term=0, kinds=0, schemas=frozenset(), service=service
    )
    return [one for one in inputs if one[SOURCE_ID] == service and kind in {None, one[KIND]}]
