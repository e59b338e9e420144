"""Common parts of `publish` and `subscribe`: lines of input and output, and the options that select a cluster.

Input: pipes, frames and command lines; nothing connects to a cluster.
"""

import json
import os
from pathlib import Path

import pytest
from sequencer._native import Frame, decode_frames, encode_frame, encode_record
from sequencer._problems import problem_of
from sequencer.admin._connection import read_secret
from sequencer.admin._selection import split_addresses
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.cli.frames import PAYLOAD_BYTES_SHOWN, time_text, to_json, to_text
from sequencer.cli.input_lines import READ_BYTES, read_lines
from sequencer.cli.output import Output
from sequencer.cli.publish import PublishReport
from sequencer.errors import FailedError
from sequencer.monitoring.frame_filter import FrameFilter, Kind
from sequencer.types import FrameKind, Position, Term
from support.expected import expect, expect_error

CLUSTER = "5f0c2a4e-6f0e-4c58-8d5e-3f1f2f9f1a01"


def frame(payload: bytes) -> Frame:
    """Return a message with this payload."""
    data = encode_frame(
        FrameKind.MESSAGE,
        payload,
        at=Position(800),
        term=Term(3),
        source_id=7,
        source_sequence=9,
        timestamp_ns=1_700_000_000_123_456_789,
        cause=Position(72),
        schema_id=5,
        schema_version=2,
        epoch=4,
    )
    return decode_frames(data, at=Position(800), previous_term=Term(3))[0]


def test_a_record_of_a_reader_is_shown_and_selected_by_its_name() -> None:
    body = encode_record("reader_order", name="report", kind="retry", position=0)[2]
    data = encode_frame(FrameKind.CLUSTER_VERSION, body, term=Term(3), at=Position(800))
    (record,) = decode_frames(data, previous_term=Term(3), at=Position(800))
    assert to_text(record).split()[2::4][:2] == ["record", "reader_order"]
    assert json.loads(to_json(record))["kind"] == "cluster_version"
    assert FrameFilter([Kind("reader_order")], [], [], None).select([record]) == [record]


def test_a_frame_as_a_line_for_people() -> None:
    line = to_text(frame("grüße, welt".encode()))
    assert line.split() == ["800", "2023-11-14T22:13:20.123456Z", "message", "7", "9", "13", "grüße,", "welt"]
    assert line.endswith("\n")
    assert to_text(frame(b"")).split()[-1] == "0"


@pytest.mark.parametrize("payload", [b"\xff\xfe", b"two\nlines", bytes(PAYLOAD_BYTES_SHOWN)])
def test_what_cannot_be_printed_is_shown_in_hexadecimal(payload: bytes) -> None:
    assert to_text(frame(payload)).split()[-1] == "0x" + payload.hex()


def test_a_long_payload_is_cut_for_people() -> None:
    shown = to_text(frame(bytes(1000))).split()[-1]
    assert shown == "0x" + "00" * PAYLOAD_BYTES_SHOWN + "..."


def test_a_frame_as_json_has_everything() -> None:
    found = json.loads(to_json(frame(b"hi\n")))
    assert found == {
        "position": 800,
        "end": 856,
        "term": 3,
        "kind": "message",
        "source_id": 7,
        "sequence": 9,
        "epoch": 4,
        "timestamp_ns": 1_700_000_000_123_456_789,
        "cause": 72,
        "schema_id": 5,
        "schema_version": 2,
        "payload": "aGkK",
        "text": "hi\n",
    }
    assert "text" not in json.loads(to_json(frame(b"\xff")))


def test_a_time_that_no_calendar_has_is_shown_as_it_is() -> None:
    assert time_text(2**64 - 1).strip()
    assert len(time_text(2**64 - 1)) == len(time_text(0))


def test_lines_come_as_they_are_written() -> None:
    reader, writer = os.pipe()
    try:
        batches = read_lines(reader)
        os.write(writer, b"one\ntwo\nthr")
        assert next(batches) == [b"one", b"two"]
        os.write(writer, b"ee\r")
        os.write(writer, b"\n\n")
        assert next(batches) == [b"three", b""]
        os.write(writer, b"end")
        os.close(writer)
        assert list(batches) == [[b"end"]]
    finally:
        os.close(reader)


def read_file(path: Path, data: bytes) -> list[bytes]:
    """Write a file with this content, and return its lines."""
    path.write_bytes(data)
    with path.open("rb") as source:
        return [line for batch in read_lines(source.fileno()) for line in batch]


def test_lines_are_read_as_editors_save_them(tmp_path: Path) -> None:
    path = tmp_path / "lines"
    assert read_file(path, "buy 3 €\r\nsell 2\r\n".encode("utf-8-sig")) == ["buy 3 €".encode(), b"sell 2"]
    assert read_file(path, "one".encode("utf-8-sig")) == [b"one"]
    # A byte order mark counts only at the start of the file.
    assert read_file(path, b"a\n\xef\xbb\xbfb\rc\n") == [b"a", b"\xef\xbb\xbfb\rc"]
    for text in ("one\ntwo\n", "one"):
        with pytest.raises(FailedError) as raised:
            read_file(path, text.encode("utf-16"))
        assert (problem_of(raised.value).code, problem_of(raised.value).facts) == (
            "invalid_input",
            {"encoding": "UTF-16"},
        )


def test_lines_that_are_not_utf_8_are_published_and_counted(capsys: pytest.CaptureFixture[str]) -> None:
    report = PublishReport(Output.TEXT)
    batches = [["één".encode(), b"two"], [b"Z\xfcrich", b"four", b"\xff"]]
    assert list(report.watch_encoding(batches)) == batches
    report.finished()
    expect(capsys.readouterr().err, numbers=True)


def test_a_file_is_read_by_large_pieces(tmp_path: Path) -> None:
    lines = [b"%d" % number for number in range(300_000)]
    path = tmp_path / "lines"
    path.write_bytes(b"\n".join(lines) + b"\n")
    assert path.stat().st_size > READ_BYTES
    with path.open("rb") as source:
        batches = list(read_lines(source.fileno()))
    assert [line for batch in batches for line in batch] == lines
    assert len(batches) == 1 + path.stat().st_size // READ_BYTES


def test_addresses_may_be_repeated_or_listed() -> None:
    assert split_addresses(["a:1, b:2", "c:3", ""]) == ["a:1", "b:2", "c:3"]


def test_a_secret_is_read_as_nodes_read_it(tmp_path: Path) -> None:
    path = tmp_path / "secret"
    path.write_bytes(b"  0123456789abcdef \n")
    assert read_secret(path) == b"0123456789abcdef"
    path.write_bytes(b" \n")
    with expect_error(FailedError):
        read_secret(path)
    with expect_error(FailedError):
        read_secret(tmp_path / "none")


@pytest.mark.parametrize(
    "options",
    [
        pytest.param(["--connect", "127.0.0.1:1"], id="no cluster"),
        pytest.param(["--connect", "127.0.0.1:1", "--cluster", CLUSTER, "--identity", "app"], id="no secret"),
    ],
)
def test_options_that_need_each_other(options: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    for command in (["publish", "x"], ["subscribe"]):
        assert run([*command, *options, "-o", "json"]) == ExitCode.USAGE
        (line,) = (one for one in capsys.readouterr().err.splitlines() if one.startswith("{"))
        expect(json.loads(line)["problem"]["text"])


def test_other_wrong_options(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["subscribe", "--from", "0", "--from-end"]) == ExitCode.USAGE
    assert run(["subscribe", "--kind", "nothing"]) == ExitCode.USAGE
    assert "session_open" in capsys.readouterr().err
    wrong = ["--connect", "127.0.0.1:1", "--cluster", "no-uuid"]
    assert run(["publish", "x", *wrong]) == ExitCode.CONFIGURATION
    capsys.readouterr()
    assert run(["publish", "x", "--dir", str(tmp_path)]) == ExitCode.FAILED
    assert "--node" in capsys.readouterr().err
