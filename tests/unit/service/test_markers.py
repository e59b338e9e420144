"""The log is split after each marker that requests a snapshot of this service, without losing a frame."""

import struct

from sequencer._native import encode_frame
from sequencer._records._bodies import wanted_body
from sequencer.service._saving._markers import cut_frames
from sequencer.types import FrameKind, Position, Term

SERVICE = 9
WANTED, VERIFIED = wanted_body(), b"\x01" + bytes(7) + struct.pack("<Q", 64)


def test_the_log_is_cut_behind_each_marker_that_wants_a_snapshot() -> None:
    kinds = {2: WANTED, 3: VERIFIED, 5: WANTED}
    log = b""
    ends = []
    for number in range(8):
        is_marker = number in kinds
        # A message whose payload looks like a marker's header is not a marker.
        payload = kinds.get(number, struct.pack("<BBHI", 1, FrameKind.SNAPSHOT_MARKER, 0, SERVICE))
        log += encode_frame(
            FrameKind.SNAPSHOT_MARKER if is_marker else FrameKind.MESSAGE,
            payload,
            at=Position(1024 + len(log)),
            term=Term(1),
            source_id=SERVICE if is_marker else 1,
        )
        if payload == WANTED:
            ends.append(1024 + len(log))
    for service, cuts in ((SERVICE, ends), (SERVICE + 1, [])):
        pieces = list(cut_frames(log, Position(1024), service=service))
        assert b"".join(piece.frames for piece in pieces) == log
        assert [piece.at for piece in pieces] == [1024, *cuts]
        assert [piece.is_wanted for piece in pieces] == [True] * len(cuts) + [False]
    assert list(cut_frames(log[: ends[-1] - 1024], Position(1024), service=SERVICE))[-1].is_wanted
