"""Frame bodies that a service host writes, compared with the test vectors shared by Rust and Python."""

from pathlib import Path

import msgspec
from sequencer import FrameKind, Position, Term
from sequencer._native import Frame, decode_frames, encode_frame, encode_record, encode_version
from sequencer._records._bodies import (
    OwnerKind,
    continues_state,
    divergence_body,
    is_take_over,
    is_wanted,
    progress_body,
    promote_body,
    read_digest,
    read_divergence,
    read_epoch_start,
    read_record,
    read_schema,
    rollback_body,
    schema_body,
    service_body,
    wanted_body,
)
from sequencer.errors import FailedError
from sequencer.state_machine import Diverged
from support.expected import expect_error

VECTORS = Path(__file__).parents[2] / "data" / "wire" / "bodies.json"


def good(kind: str) -> list[tuple[dict[str, object], bytes]]:
    """Return the decoded fields and the bytes of all vectors of a kind."""
    cases = msgspec.json.decode(VECTORS.read_bytes())["good"]
    found = [(case["decoded"], bytes.fromhex(case["hex"])) for case in cases if case["kind_name"] == kind]
    assert found, kind
    return found


def test_registrations_progress_and_reports_are_written_as_the_vectors_say() -> None:
    for decoded, body in good("service_registration"):
        assert body == service_body(
            name=str(decoded["name"]),
            version=int(str(decoded["version"])),
            hold_bytes=int(str(decoded["hold_bytes_max"])),
            tick_ns=int(str(decoded["tick_ns"])),
            agree=int(str(decoded["agree"])),
        )
    for decoded, body in good("progress"):
        assert body == progress_body(int(str(decoded["digest"])))
    for decoded, body in good("divergence_report"):
        assert body == divergence_body(
            replica=int(str(decoded["replica"])),
            what=["output", "digest"].index(str(decoded["what"])),
            expected=int(str(decoded["expected"])),
            actual=int(str(decoded["actual"])),
        )


def test_switches_are_written_as_the_vectors_say() -> None:
    for decoded, body in good("promote"):
        assert body == promote_body(version=int(str(decoded["version"])), at=int(str(decoded["at"])))
    for decoded, body in good("rollback"):
        assert body == rollback_body(at=int(str(decoded["at"])))


def test_markers_are_written_and_read_as_the_vectors_say() -> None:
    for decoded, body in good("snapshot_marker"):
        assert is_wanted(body) == (decoded["what"] == "wanted")
        assert is_wanted(body) == (body == wanted_body())


def test_schemas_are_written_and_read_as_the_vectors_say() -> None:
    for _, body in good("schema_registration"):
        found = read_schema(body)
        assert found is not None
        schema_id, owner = found
        written = schema_body(
            schema_id=schema_id, version=owner.version, owner_kind=owner.kind, owner=owner.owner
        )
        assert written == body
    body = schema_body(schema_id=17, version=2, owner_kind=OwnerKind.CLASS, owner=3)
    assert read_schema(body[:4] + b"\x09" + body[5:]) is None
    assert read_schema(body[:-1]) is None


def frame_of(kind: int, body: bytes, **header: int) -> Frame:
    at, term = Position(800), Term(1)
    return decode_frames(encode_frame(kind, body, at=at, term=term, **header), at=at, previous_term=term)[0]


def test_an_epoch_begins_at_its_frame_or_later() -> None:
    for at, start in ((0, 800), (4096, 4096)):
        assert read_epoch_start(frame_of(FrameKind.PROMOTE, promote_body(version=2, at=at))) == start
        assert read_epoch_start(frame_of(FrameKind.ROLLBACK, rollback_body(at=at))) == start


def test_only_the_sequence_says_whether_a_promotion_or_a_return_continues_the_state() -> None:
    for version in (2, encode_version(1, 2)):
        body = promote_body(version=version, at=0)
        assert [continues_state(body, sequence=sequence) for sequence in (0, 1, 2)] == [False, True, False]


def test_a_take_over_is_no_divergence_of_a_replica() -> None:
    assert is_take_over(encode_record("take_over")[2])
    for what in Diverged:
        body = divergence_body(replica=3, what=what, expected=1, actual=2)
        assert not is_take_over(body)
        assert read_divergence(body) == (3, what, 1, 2)


def test_only_a_cluster_version_frame_of_version_0_holds_a_typed_record() -> None:
    kind, _, body = encode_record("unknown_record", record_type=7, needs=9, body=b"\x01\xff")
    assert str(read_record(frame_of(kind, body))) == "unknown_record record_type=7 needs=9 body=0x01ff"
    assert read_record(frame_of(kind, body, epoch=2)) is None
    assert read_record(frame_of(kind, b"short")) is None


def test_a_body_that_cannot_be_read_gives_no_made_up_value() -> None:
    with expect_error(FailedError, numbers=True):
        read_digest(b"\x01\x02")
