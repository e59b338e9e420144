"""Sources of messages, and command lines that `sequencer bench --sweep` refuses before it starts a cluster.

Input: files, a recorded log and generator functions in a project.
"""

import sys
import tempfile
from pathlib import Path

import msgspec
import pytest
from sequencer.capacity import Recording
from sequencer.capacity._messages import Messages
from sequencer.cli.app import run
from sequencer.replay import RecordedLog
from sequencer.state_machine import Context, StateMachine, handles, message
from sequencer.testing import MemoryLog
from support.logs.files import LogWriter
from support.machines.swept import Done, Job, Note, Worker

WORKER = "support.machines.swept:Worker"
JOBS = "--generate support.machines.swept:jobs"
TYPE = "--type support.machines.swept:Job"


@message(schema=710)
class Order(msgspec.Struct, frozen=True):
    pass


class Dispatcher(StateMachine):
    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        ctx.emit(Note())


@pytest.fixture
def positions(tmp_path, monkeypatch):
    """Write a project and a log into the current directory, and return the positions of the log's jobs."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "no cluster can start here"))
    monkeypatch.setenv("COLUMNS", "300")
    log, writer = MemoryLog(), LogWriter(tmp_path / "node" / "log")
    log.start(Worker)
    log.start(Dispatcher)
    found = [log.publish(Job(1)), log.publish(Order()), log.publish(Job(2))][::2]
    for frame in log.frames:
        writer.frame(frame)
    writer.write()
    Path("few").write_text('{"key": 1}\n{\n "key": 2\n}\n')
    Path("wrong").write_text('{"key": 1}\n{"kye": 2}\n')
    Path("wide").write_text('{"key": 1}\n', encoding="utf-16")
    Path("empty").touch()
    Path("sweep_loads.py").write_text(
        "from support.machines.swept import *\n"
        "def texts(): yield Job(1); yield 'job'\n"
        "def answers(): yield Done()\n"
        "def one(): return Job(1)\n"
        "def needs(count): ...\n"
    )
    table = f'entrypoints = ["{WORKER}"]\n'
    Path("pyproject.toml").write_text(
        f"[tool.sequencer.services.a]\n{table}[tool.sequencer.services.b]\n{table}"
    )
    return found


def test_a_recording_has_the_inputs_of_the_service_and_nothing_else(positions):
    def read(**bounds):
        messages = Messages(Recording(RecordedLog("node"), **bounds), [Worker], "worker")
        messages.read(100)
        return messages.encoded

    first, second = ((701, 1, msgspec.msgpack.encode(Job(key))) for key in (1, 2))
    note = (702, 1, msgspec.msgpack.encode(Note()))
    assert read() == [first, note, second]
    assert read(until=positions[1]) == [first, note]
    assert read(begin=positions[1]) == [second]


def test_an_endless_source_is_read_only_as_far_as_needed_and_within_a_limit(monkeypatch):
    monkeypatch.setattr("sequencer.capacity._messages._BYTES_MAX", 10)
    messages = Messages(iter(Note, Done), [Worker], "worker")
    assert [messages.read(count) for count in (3, 2, 50, 50)] == [3, 2, 10, 10]


@pytest.mark.parametrize(
    ("words", "text"),
    [
        (f"{WORKER} {JOBS}", "need --sweep"),
        (f"--sweep {WORKER}", "needs one source of messages"),
        (f"--sweep {WORKER} {JOBS} --stored", "needs one source of messages"),
        (f"--sweep {JOBS}", "Name a service of pyproject.toml (a, b)"),
        (f"--sweep c {JOBS}", "Name a service of pyproject.toml (a, b)"),
        (f"--sweep a {JOBS} --rate 5", "--rate cannot be used with --sweep"),
        (f"--sweep a {JOBS} --existing", "loads no running cluster"),
        (f"--sweep a {JOBS} --dir elsewhere", "only select a recording"),
        (f"--sweep a {JOBS} --profile production", "only select a recording"),
        (f"--sweep a {JOBS} --from 8", "only select a recording"),
        (f"--sweep a {JOBS} --window 8", "`window` from 16"),
        (f"--sweep a {JOBS} --rounds 0", "`rounds` from 1"),
        (f"--sweep a {JOBS} --plot curve.png", "ends in .svg"),
        (f"--sweep a {JOBS} --plot missing/curve.svg", "directory that exists"),
        ("--sweep a --messages few", "--messages and --type"),
        (f"--sweep a --messages few {TYPE}", "there are only 2. Supply more"),
        (f"--sweep a --messages empty {TYPE} --repeat", "no message to send"),
        (f"--sweep a --messages missing {TYPE}", "missing cannot be used"),
        (f"--sweep a --messages wrong {TYPE}", "in line 2 of wrong, the fields do not match Job"),
        (f"--sweep a --messages wide {TYPE}", "The file wide is UTF-16"),
        ("--sweep a --log node", "there are only 3"),
        ("--sweep sequencer.service.native:Echo --log node", "no message for this service"),
        ("--sweep a --generate sweep_loads", "names no function"),
        ("--sweep a --generate sweep_loads:needs", "names no function without arguments"),
        ("--sweep a --generate sweep_loads:one", "returns a Job"),
        ("--sweep a --generate sweep_loads:texts", "Message 2 is a str"),
        (
            "--sweep a --generate sweep_loads:answers",
            "Message 1 has the type Done, but the service handles only Job, Note",
        ),
    ],
)
def test_a_mistake_is_named(positions, capsys, words, text):
    assert run(["bench", *words.split()]) != 0
    assert text in " ".join(capsys.readouterr().err.replace("│", "").split())


def test_a_missing_scipy_and_a_tunnel_are_named(positions, capsys, monkeypatch):
    monkeypatch.setenv("SEQUENCER_TUNNEL", "tunnel.socket")
    assert run(["bench", "--sweep", "a", *JOBS.split()]) != 0
    assert "inside `kubectl sequencer`" in capsys.readouterr().err
    monkeypatch.setitem(sys.modules, "scipy", None)
    assert run(["bench", "--sweep", "a", *JOBS.split()]) != 0
    assert "pip install scipy" in capsys.readouterr().err
