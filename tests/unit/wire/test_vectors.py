"""The native module reads the test vectors in `tests/data/wire` as they describe, and raises the matching exceptions.

The tests of `sequencer-wire` also compare these files, and random input, with an independent reference decoder.
"""

import json
from pathlib import Path

import pytest
from sequencer import CorruptionError, FrameKind, Position, RejectedError, Term, UnsupportedError, _native
from support.expected import expect_error
from support.reference.checksum import crc32c

DATA = Path(__file__).parents[2] / "data" / "wire"
FRAMES, BODIES, RECORDS = (
    json.loads((DATA / f"{name}.json").read_bytes()) for name in ("frames", "bodies", "records")
)


def each(cases):
    return pytest.mark.parametrize("case", cases, ids=lambda case: case["name"])


def decode_frames(case, data):
    return _native.decode_frames(
        data, at=Position(case["position"]), previous_term=Term(case["previous_term"])
    )


def fields_of(case):
    """Return the fields of a case; JSON has opaque bytes as hexadecimal digits."""
    opaque = {"bytes", "request", "body", "schemas", "data", "entries", "ids"}
    return {
        name: bytes.fromhex(value) if name in opaque and isinstance(value, str) else value
        for name, value in case["decoded"].items()
    }


def test_the_checksum_of_the_test_support_is_that_of_the_format() -> None:
    for case in FRAMES["crc32c"]:
        assert crc32c(bytes.fromhex(case["hex"])) == case["crc32c"]


@each(FRAMES["good"])
def test_good_frames(case) -> None:
    wanted = case["decoded"]
    (frame,) = decode_frames(case, bytes.fromhex(case["hex"])[: wanted["end"] - case["position"]])
    assert frame.payload.hex() == wanted["payload"]
    for field in wanted.keys() - {"payload", "kind_name", "new_term"}:
        assert getattr(frame, field) == wanted[field], field


def test_kinds_have_the_names_of_the_format() -> None:
    names = {case["decoded"]["kind"]: case["decoded"]["kind_name"] for case in FRAMES["good"]}
    assert names == {kind.value: kind.name.lower() for kind in FrameKind}


# Without any bytes, the decoder of logs returns no frames, but the decoder of single frames reports a truncated one.
@each([case for case in FRAMES["bad"] if case["hex"]])
def test_bad_frames(case) -> None:
    wanted = CorruptionError if case["is_damage"] else UnsupportedError
    is_misplaced = case["error"] == "PositionOutOfRange"
    with pytest.raises(RejectedError if is_misplaced else wanted, match=rf"\b{case['position']}\b") as caught:
        decode_frames(case, bytes.fromhex(case["hex"]))
    assert isinstance(caught.value, CorruptionError) == case["is_damage"]
    assert is_misplaced or caught.value.position == case["position"]


@each([case for case in BODIES["good"] if case["kind"] != FrameKind.MEMBERSHIP])
def test_bodies(case) -> None:
    body = bytes.fromhex(case["hex"])
    assert _native.decode_body(case["kind"], body) == fields_of(case)
    assert _native.encode_body(case["kind"], **fields_of(case)) == body


@each(RECORDS["records"])
def test_records(case) -> None:
    kind, sequence, body = case["kind"], case["sequence"], bytes.fromhex(case["hex"])
    assert _native.decode_record(kind, body, epoch=0, sequence=sequence) == (case["name"], fields_of(case))
    assert _native.encode_record(case["name"], **fields_of(case)) == (kind, sequence, body)


@each(RECORDS["requests"])
def test_named_requests(case) -> None:
    expected = case["kind"], case["sequence"], bytes.fromhex(case["hex"])
    assert _native.encode_request(case["name"], **fields_of(case)) == expected


@pytest.mark.parametrize(
    ("name", "fields"),
    [
        pytest.param("take_over_now", {}, id="unknown name"),
        pytest.param("continuation", {"version": 2}, id="missing field"),
        pytest.param("unknown_record", {"record_type": 0, "needs": 3, "body": b""}, id="type 0"),
        pytest.param(
            "return", {"version": 2, "runner": 2, "at": 0, "state": "continued"}, id="return to itself"
        ),
    ],
)
def test_an_invalid_record_is_not_encoded(name, fields) -> None:
    with expect_error(ValueError):
        _native.encode_record(name, **fields)


def test_a_return_between_versions_that_do_not_fit_is_not_encoded() -> None:
    assert _native.decode_version(_native.encode_version(2**32 - 1, 2**31 - 1)) == (2**32 - 1, 2**31 - 1)
    for code, runner in ((2**32, 2), (1, 2**31), (1, 0)):
        with expect_error(ValueError):
            _native.encode_version(code, runner)
