"""`sequencer replay` in this process: its exit code, the service that it finds, and the tests that it writes.

Input: in-memory logs, written to disk like a node's log.
"""

import json
from pathlib import Path
from uuid import UUID

import msgspec
import pytest
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead
from sequencer.testing import Incident, MemoryLog
from support.logs.files import CLUSTER, LogWriter
from support.logs.recorded_shop import (
    COUNT,
    SERVICE,
    Auditor,
    Order,
    Other,
    Shop,
    fill,
    record,
)


@pytest.fixture
def recorded(tmp_path: Path) -> LogWriter:
    """Write a log with requests to a shop and its replies, over several segments and with some timers."""
    log = MemoryLog()
    log.start(Shop)
    fill(log)
    writer = record(log.frames, tmp_path)
    assert len(writer.segments) > 2
    return writer


def test_the_command_says_whether_it_differs_by_its_exit_code(
    recorded: LogWriter, capsys: pytest.CaptureFixture[str]
) -> None:
    def command(machine: str, *options: str) -> int:
        arguments = [f"{Shop.__module__}:{machine}", "--log", str(recorded.directory.parent)]
        return run(["replay", *arguments, "--service", str(SERVICE), *options])

    assert command("Shop") == ExitCode.OK
    assert "All equal." in capsys.readouterr().out
    assert command("Wrong") == ExitCode.DIFFERENT
    out = capsys.readouterr().out
    assert "first difference: output at position" in out
    assert "input: Order(item='item 0', count=77)" in out
    assert any(line.split()[:2] == ["*", "count"] for line in out.splitlines())
    assert command("Wrong", "-o", "json") == ExitCode.DIFFERENT
    facts = json.loads(capsys.readouterr().out)
    assert facts["difference"]["computed"]["name"] == "Total"
    assert command("Shop", "--version", "2") == ExitCode.FAILED
    assert "Nothing was compared" in capsys.readouterr().err
    assert command("Wrong", "--version", "2", "--shadow") == ExitCode.OK
    assert "1 of" in capsys.readouterr().out
    assert command("Shop", "--from", "8") == ExitCode.OK
    assert "digests of the state, from 8 on." in capsys.readouterr().out
    assert run(["replay", "x:Y", "--log", "/nowhere", "--service", "1"]) == ExitCode.FAILED
    assert "/nowhere contains no log" in capsys.readouterr().err


def test_outputs_of_another_service_count_as_messages(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    log = MemoryLog()
    log.start(Shop)
    log.start(Auditor)
    fill(log, count=5)
    record(log.frames, tmp_path)
    run(["replay", f"{Shop.__module__}:Auditor", "--log", str(tmp_path)])
    assert "Replayed 5 messages of service auditor," in capsys.readouterr().out


def test_the_command_finds_the_service_by_itself(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    log = MemoryLog()
    log.start(Other)
    fill(log)
    record(log.frames, tmp_path / "one")
    log.start(Shop)
    fill(log)
    record(log.frames, tmp_path / "several")

    def command(machine: str, directory: str) -> int:
        return run(["replay", f"{Shop.__module__}:{machine}", "--log", str(tmp_path / directory)])

    # The name of a state machine seeds its random numbers.
    assert command("Shop", "one") == ExitCode.DIFFERENT
    assert f"Replayed {COUNT} messages of service other," in capsys.readouterr().out
    assert command("Shop", "several") == ExitCode.OK
    assert "messages of service shop," in capsys.readouterr().out
    assert command("Third", "several") == ExitCode.CONFIGURATION
    assert "several services" in capsys.readouterr().err


@pytest.mark.parametrize("has_from", [False, True])
def test_a_test_is_written_from_the_snapshot_before_its_input(tmp_path, monkeypatch, has_from):
    log = MemoryLog()
    service = log.start(Shop)
    log.publish(Order("would stop the new code", 77))
    head = SnapshotHead(
        cluster=str(UUID(bytes=CLUSTER)), service=service.id, name="shop", version=1, position=log.end
    )
    with SnapshotDirectory(tmp_path / "state") as snapshots:
        snapshots.save(head, service.snapshot())
        at = log.publish(Order("the incident", 77))
        snapshots.save(msgspec.structs.replace(head, position=log.end), service.snapshot())
    record(log.frames, tmp_path)
    monkeypatch.chdir(tmp_path)
    words = ["replay", f"{Shop.__module__}:Touchy", "--log=.", "--state=state", f"--test-at={at}"]
    assert run(words + [f"--from={at}"] * has_from) == ExitCode.OK
    assert Incident.load(f"test_input_{at}.incident").run(Shop) == service.outputs[-1:]


@pytest.mark.parametrize("suffix", ["py", "incident"])
def test_a_written_test_replaces_no_file(tmp_path, monkeypatch, capsys, suffix):
    log = MemoryLog()
    log.start(Shop)
    at = log.publish(Order("tea", 1))
    record(log.frames, tmp_path)
    monkeypatch.chdir(tmp_path)
    (own := Path(f"test_input_{at}.{suffix}")).write_text("mine")
    words = ["replay", f"{Shop.__module__}:Shop", "--log=.", f"--test-at={at}"]
    assert run(words) == ExitCode.FAILED
    assert f"{own} exists" in capsys.readouterr().err
    assert {one: one.read_text() for one in Path().glob("test_*")} == {own: "mine"}
    own.unlink()
    assert run(words) == ExitCode.OK
