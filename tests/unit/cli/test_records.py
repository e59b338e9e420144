"""`sequencer log dump` and `trace` print each record by its name; `subscribe` prints frames as `log dump` does.

Input: a data directory with the test vector of each record. Command lines, files and the native reader are real.
"""

import json
from pathlib import Path

import pytest
from sequencer._native import encode_record, encode_version
from sequencer._records._switch_records import ActiveImage, Withdrawal, encode
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.types import FrameKind
from support.logs.files import LogWriter

RECORDS = json.loads((Path(__file__).parents[2] / "data/wire/records.json").read_bytes())["records"]


@pytest.fixture
def places(tmp_path: Path) -> dict[str, int]:
    """Write a log with one ordinary message and all records; return the position of each record."""
    log = LogWriter(tmp_path / "log")
    log.new_term(1)
    log.message(1, b"ordinary")
    found = {
        case["name"]: log.add(FrameKind(case["kind"]), bytes.fromhex(case["hex"]), sequence=case["sequence"])
        for case in RECORDS
    }
    log.write()
    return found


def printed(capsys, *arguments) -> str:
    assert run(list(map(str, arguments))) == ExitCode.OK
    return capsys.readouterr().out


def test_the_text_of_a_dump_names_each_record(tmp_path, places, capsys) -> None:
    lines = printed(capsys, "log", "dump", "--log", tmp_path).splitlines()
    contents = {int(words[0]): " ".join(words[6:]) for words in map(str.split, lines)}
    assert {name: contents[at].split()[0] for name, at in places.items()} == {name: name for name in places}
    assert contents[places["take_over"]] == "take_over"
    assert contents[places["return"]] == "return version=1 runner=2 at=0 state=continued"
    assert contents[places["service_deleted"]].endswith("tick_ns=60000000000 agree=1 name=bank")


def test_a_service_that_is_deleted_after_a_rollback_shows_both_versions(tmp_path, capsys) -> None:
    settings = {"hold_bytes_max": 0, "tick_ns": 0, "agree": 1, "name": "bank"}
    kind, _, body = encode_record("service_deleted", version=encode_version(1, 2), **settings)
    log = LogWriter(tmp_path / "log")
    log.new_term(1)
    log.add(FrameKind(kind), body)
    log.write()
    assert "service_deleted version=1 runner=2 hold_bytes_max=0" in printed(
        capsys, "log", "dump", "--log", tmp_path
    )


def test_json_keeps_the_kind_and_gains_the_record(tmp_path, places, capsys) -> None:
    _, message, *frames = map(
        json.loads, printed(capsys, "log", "dump", "--log", tmp_path, "-o", "json").splitlines()
    )
    assert "record" not in message
    assert [(frame["kind"], frame["record"]) for frame in frames] == [
        (case["kind_name"], case["name"]) for case in RECORDS
    ]
    assert all(message.keys() - {"text"} <= frame.keys() for frame in frames)
    (continuation,) = (frame for frame in frames if frame["record"] == "continuation")
    assert continuation["record_fields"] == {"version": 2, "at": 0}


def test_a_filter_selects_typed_records_by_their_name_and_their_service(tmp_path, capsys) -> None:
    log = LogWriter(tmp_path / "log")
    log.new_term(1)
    log.add(FrameKind.CLUSTER_VERSION, encode(Withdrawal(version=3, image="a b")))
    log.add(FrameKind.CLUSTER_VERSION, encode(ActiveImage(epoch=1, image="c")))
    log.write()
    (line,) = printed(
        capsys, "log", "dump", "--log", tmp_path, "--kind", "withdrawal", "--service", 7
    ).splitlines()
    assert line.endswith("withdrawal version=3 is_withdrawn=1 image='a b'")


def test_a_trace_names_a_take_over(tmp_path, places, capsys) -> None:
    command = ("trace", places["take_over"], "--log", tmp_path)
    assert f"{places['take_over']}  take_over  " in printed(capsys, *command)
    root = json.loads(printed(capsys, *command, "-o", "json"))["root"]
    assert (root["kind"], root["record"]) == ("divergence_report", "take_over")
