"""`decode_inputs`: the selected frames of a part of the log, and their format."""

import struct

import pytest
from sequencer import _native
from sequencer.errors import CorruptionError
from sequencer.types import FrameKind, NodeId, Position, Term

OWN, OTHER = 9, 8
MESSAGES = 1 << FrameKind.MESSAGE


def make_log(*frames: tuple[FrameKind, int, int, bytes]) -> bytes:
    """Encode a log: a new term, then frames with the given kind, source, schema and payload."""
    log = _native.encode_new_term(
        at=Position(0),
        term=Term(1),
        previous_term=Term(0),
        leader=NodeId(1),
        timestamp_ns=5,
    )
    for number, (kind, source, schema, payload) in enumerate(frames, 1):
        log += _native.encode_frame(
            kind,
            payload,
            at=Position(len(log)),
            term=Term(1),
            source_id=source,
            source_sequence=number,
            timestamp_ns=100 + number,
            cause=Position(72),
            schema_id=schema,
            schema_version=2,
            epoch=4,
        )
    return log


LOG = make_log(
    (FrameKind.MESSAGE, 1, 17, b"wanted"),
    (FrameKind.MESSAGE, 1, 18, b"of another schema"),
    (FrameKind.OUTPUT, OWN, 50, b"own"),
    (FrameKind.OUTPUT, OTHER, 17, b"of another service, wanted"),
    (FrameKind.OUTPUT, OTHER, 50, b"of another service"),
    (FrameKind.TICK, 0, 0, b""),
    (FrameKind.SKIP, OWN, 0, b""),
    (FrameKind.SESSION_OPEN, 3, 0, b"who"),
)


def decode(
    kinds: int = MESSAGES, schemas: frozenset[int] | None = frozenset({17}), service: int = 0
) -> list[bytes]:
    inputs, _ = _native.decode_inputs(
        LOG, at=0, previous_term=0, kinds=kinds, schemas=schemas, service=service
    )
    return [one[10] or FrameKind(one[3]).name.encode() for one in inputs]


def test_messages_are_kept_by_schema_and_frames_about_services_in_any_case() -> None:
    about = [b"own", b"of another service, wanted", b"of another service", b"SKIP"]
    assert decode() == [b"wanted", *about]
    assert decode(schemas=None) == [b"wanted", b"of another schema", *about]
    assert decode(kinds=0) == about
    assert decode(kinds=MESSAGES | 1 << FrameKind.TICK | 1 << FrameKind.SESSION_OPEN) == [
        b"wanted",
        *about[:3],
        b"TICK",
        b"SKIP",
        b"who",
    ]


def test_what_other_services_say_is_kept_by_schema_when_one_is_named() -> None:
    assert decode(service=OWN) == [b"wanted", b"own", b"of another service, wanted", b"SKIP"]
    assert decode(schemas=frozenset(), service=OWN) == [b"own", b"SKIP"]


def test_an_input_holds_the_fields_of_its_frame() -> None:
    frames = _native.decode_frames(LOG, at=Position(0), previous_term=Term(0))
    inputs, times = _native.decode_inputs(LOG, at=0, previous_term=0, kinds=2**23 - 1, schemas=None)
    assert inputs == [
        (
            frame.at,
            frame.end,
            frame.timestamp_ns,
            frame.kind,
            frame.source_id,
            frame.epoch,
            frame.source_sequence,
            frame.schema_id,
            frame.schema_version,
            frame.cause,
            frame.payload,
        )
        for frame in frames
    ]
    assert list(struct.iter_unpack("<QQ", times)) == [(frame.at, frame.timestamp_ns) for frame in frames]
    nothing, times = _native.decode_inputs(LOG, at=0, previous_term=0, kinds=0, schemas=frozenset())
    assert (len(nothing), len(times)) == (4, 16 * len(frames))
    shifted, _ = _native.decode_inputs(LOG[72:], at=72, previous_term=1, kinds=MESSAGES, schemas=None)
    assert shifted == [one for one in inputs if one[3] in {2, 3, 7}]
    assert _native.decode_inputs(b"", at=8, previous_term=1, kinds=0, schemas=None) == ([], b"")


def test_bytes_that_end_within_a_frame_are_refused() -> None:
    for bytes_left in (2, 60, len(LOG) - 8):
        with pytest.raises(CorruptionError):
            _native.decode_inputs(LOG[:bytes_left], at=0, previous_term=0, kinds=0, schemas=None)
    with pytest.raises(OverflowError):
        _native.decode_inputs(LOG, at=0, previous_term=0, kinds=0, schemas=frozenset({1 << 16}))
