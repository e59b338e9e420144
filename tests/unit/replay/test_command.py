"""`sequencer replay` in this process: its exit code, the service that it finds, and the tests that it writes.

Input: in-memory logs, written to disk like a node's log.
"""

import json
import runpy
from pathlib import Path
from uuid import UUID

import msgspec
import pytest
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.errors import SequencerError
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead
from sequencer.state_machine import Context, StateMachine, handles
from sequencer.testing import Incident, MemoryLog
from support.expected import expect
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


def problem_in(capsys: pytest.CaptureFixture[str]) -> dict:
    """Return the problem of a command that has failed with `-o json`, and has no result."""
    (line,) = (one for one in capsys.readouterr().err.splitlines() if one.startswith("{"))
    return json.loads(line)["problem"]


def test_the_command_says_whether_it_differs_by_its_exit_code(
    recorded: LogWriter, capsys: pytest.CaptureFixture[str]
) -> None:
    def command(machine: str, *options: str) -> int:
        arguments = [f"{Shop.__module__}:{machine}", "--log", str(recorded.directory.parent)]
        return run(["replay", *arguments, "--service", str(SERVICE), *options])

    def facts(machine: str, *options: str) -> dict:
        command(machine, *options, "-o", "json")
        return json.loads(capsys.readouterr().out)

    assert command("Shop") == ExitCode.OK
    expect(capsys.readouterr().out)
    assert command("Wrong") == ExitCode.DIFFERENT
    expect(out := capsys.readouterr().out)
    assert "Order(item='item 0', count=77)" in out
    assert any(line.split()[:2] == ["*", "count"] for line in out.splitlines())
    assert command("Wrong", "-o", "json") == ExitCode.DIFFERENT
    assert json.loads(capsys.readouterr().out)["difference"]["computed"]["name"] == "Total"
    assert command("Shop", "--version", "2", "-o", "json") == ExitCode.FAILED
    assert json.loads(capsys.readouterr().out)["problem"]["code"] == "not_compared"
    assert command("Wrong", "--version", "2", "--shadow") == ExitCode.OK
    expect(capsys.readouterr().out)
    assert facts("Wrong", "--version", "2", "--shadow")["shadow"]["differing"] == 1
    assert command("Shop", "--from", "8") == ExitCode.OK
    expect(capsys.readouterr().out)
    assert facts("Shop", "--from", "8")["compared_from"] == 8
    assert run(["replay", "x:Y", "--log", "/nowhere", "--service", "1"]) == ExitCode.FAILED
    expect(capsys.readouterr().err)


def test_outputs_of_another_service_count_as_messages(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    log = MemoryLog()
    log.start(Shop)
    log.start(Auditor)
    fill(log, count=5)
    record(log.frames, tmp_path)
    run(["replay", f"{Shop.__module__}:Auditor", "--log", str(tmp_path), "-ojson"])
    facts = json.loads(capsys.readouterr().out)
    assert (facts["name"], facts["messages"]) == ("auditor", 5)


def test_the_command_finds_the_service_by_itself(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    log = MemoryLog()
    log.start(Other)
    fill(log)
    record(log.frames, tmp_path / "one")
    log.start(Shop)
    fill(log)
    record(log.frames, tmp_path / "several")

    def command(machine: str, directory: str) -> int:
        return run(["replay", f"{Shop.__module__}:{machine}", "--log", str(tmp_path / directory), "-ojson"])

    # The name of a state machine seeds its random numbers.
    assert command("Shop", "one") == ExitCode.DIFFERENT
    facts = json.loads(capsys.readouterr().out)
    assert (facts["name"], facts["messages"]) == ("other", COUNT)
    assert command("Shop", "several") == ExitCode.OK
    assert json.loads(capsys.readouterr().out)["name"] == "shop"
    assert command("Third", "several") == ExitCode.CONFIGURATION
    expect(problem_in(capsys)["text"])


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
    assert run([*words, "-ojson"]) == ExitCode.FAILED
    problem = problem_in(capsys)
    assert (problem["code"], problem["facts"]["path"]) == ("already_exists", str(own))
    assert {one: one.read_text() for one in Path().glob("test_*")} == {own: "mine"}
    own.unlink()
    assert run(words) == ExitCode.OK


@pytest.mark.parametrize("is_last", [False, True])
@pytest.mark.parametrize(
    ("machine", "what"),
    [("Shop", None), ("Wrong", "output"), ("Silent", "output"), ("Chatty", "output"), ("Touchy", "stop")],
)
def test_the_outputs_behind_the_end_are_compared_for_the_inputs_before_it(
    tmp_path, capsys, machine, what, is_last
):
    log = MemoryLog()
    log.start(Shop)
    fill(log, count=3)
    at = log.publish(Order("tea", 77))
    fill(log, count=0 if is_last else 3)
    record(log.frames, tmp_path)
    answer_at = next(one.position for one in log.frames if one.position > at)
    words = ["replay", f"{Shop.__module__}:{machine}", f"--log={tmp_path}", "-ojson"]
    assert run([*words, f"--to={at}"]) == ExitCode.OK
    assert json.loads(capsys.readouterr().out)["outputs"] == 3
    code, facts = run([*words, f"--to={answer_at}"]), json.loads(capsys.readouterr().out)
    if what is None or (machine == "Chatty" and is_last):
        # At the end of the log, a further output may still come.
        assert (code, facts["outputs"], facts["waiting"]) == (ExitCode.OK, 4, int(what is not None))
    else:
        assert (code, facts["difference"]["what"], facts["difference"]["cause"]) == (
            ExitCode.DIFFERENT,
            what,
            at,
        )


def test_a_search_for_the_last_outputs_that_gives_up_proves_nothing(tmp_path, capsys, monkeypatch):
    log = MemoryLog()
    log.start(Shop)
    fill(log, count=3)
    at = log.publish(Order("tea", 77))
    record(log.frames, tmp_path)
    monkeypatch.setattr("sequencer.replay._later_log._SEARCH_BYTES", 0)
    words = ["replay", f"{Shop.__module__}:Wrong", f"--log={tmp_path}", "-ojson"]
    assert (
        run([*words, f"--to={next(one.position for one in log.frames if one.position > at)}"])
        == ExitCode.FAILED
    )
    assert json.loads(capsys.readouterr().out)["problem"]["code"] == "not_compared"
    assert run(words) == ExitCode.DIFFERENT


class Counter(StateMachine, on_error="halt"):
    """Emits nothing. A test changes its rule."""

    total: int = 0

    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        self.total += 100 // (order.count - OFFSET)


class AtomicCounter(StateMachine, atomic=True, on_error="refuse"):
    total: int = 0

    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        self.total += 100 // (order.count - OFFSET)


OFFSET = 0


@pytest.mark.parametrize("wrong", [5, 3], ids=["raises", "books another amount"])
@pytest.mark.parametrize("machine", [Counter, AtomicCounter])
def test_a_written_test_fails_until_a_handler_without_outputs_is_right(tmp_path, monkeypatch, machine, wrong):
    log = MemoryLog()
    log.start(machine)
    at = log.publish(Order("tea", 5))
    record(log.frames, tmp_path)
    monkeypatch.chdir(tmp_path)
    with monkeypatch.context() as fault:
        fault.setitem(globals(), "OFFSET", wrong)
        assert run(["replay", f"{__name__}:{machine.__name__}", "--log=.", f"--test-at={at}"]) == ExitCode.OK
        written = runpy.run_path(f"test_input_{at}.py")[f"test_the_input_at_{at}"]
        with pytest.raises(SequencerError if wrong == 5 else AssertionError):
            written()
    written()
