"""Sources of messages, and command lines that `sequencer bench --sweep` refuses before it starts a cluster.

Input: files, a recorded log and generator functions in a project.
"""

import json
import sys
import tempfile
from pathlib import Path

import msgspec
import pytest
from sequencer._problems import Problem
from sequencer.capacity import Recording
from sequencer.capacity._messages import Messages
from sequencer.cli.app import run
from sequencer.replay import RecordedLog
from sequencer.state_machine import Context, StateMachine, handles, message
from sequencer.testing import MemoryLog
from support.expected import expect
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


def refusal(capsys, *words):
    """Run `sequencer bench`, which must fail, and return its problem."""
    assert run(["bench", *words, "-o", "json"]) != 0
    (line,) = (one for one in capsys.readouterr().err.splitlines() if one.startswith("{"))
    return msgspec.convert(json.loads(line)["problem"], Problem)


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
    "words",
    [
        pytest.param(f"{WORKER} {JOBS}", id="no sweep"),
        pytest.param(f"--sweep {WORKER}", id="no source"),
        pytest.param(f"--sweep {WORKER} {JOBS} --stored", id="two sources"),
        pytest.param(f"--sweep {JOBS}", id="no service"),
        pytest.param(f"--sweep c {JOBS}", id="unknown service"),
        pytest.param(f"--sweep a {JOBS} --rate 5", id="rate"),
        pytest.param(f"--sweep a {JOBS} --existing", id="existing"),
        pytest.param(f"--sweep a {JOBS} --dir elsewhere", id="directory"),
        pytest.param(f"--sweep a {JOBS} --profile production", id="profile"),
        pytest.param(f"--sweep a {JOBS} --from 8", id="from"),
        pytest.param(f"--sweep a {JOBS} --window 8", id="window"),
        pytest.param(f"--sweep a {JOBS} --rounds 0", id="rounds"),
        pytest.param(f"--sweep a {JOBS} --plot curve.png", id="png"),
        pytest.param(f"--sweep a {JOBS} --plot missing/curve.svg", id="no directory for the plot"),
        pytest.param("--sweep a --messages few", id="no type"),
        pytest.param(f"--sweep a --messages few {TYPE}", id="few messages"),
        pytest.param(f"--sweep a --messages empty {TYPE} --repeat", id="empty file"),
        pytest.param(f"--sweep a --messages missing {TYPE}", id="missing file"),
        pytest.param(f"--sweep a --messages wrong {TYPE}", id="wrong field"),
        pytest.param(f"--sweep a --messages wide {TYPE}", id="utf-16"),
        pytest.param("--sweep a --log node", id="short log"),
        pytest.param("--sweep sequencer.service.native:Echo --log node", id="log of another service"),
        pytest.param("--sweep a --generate sweep_loads", id="no function"),
        pytest.param("--sweep a --generate sweep_loads:needs", id="function with arguments"),
        pytest.param("--sweep a --generate sweep_loads:one", id="no generator"),
        pytest.param("--sweep a --generate sweep_loads:texts", id="no message"),
        pytest.param("--sweep a --generate sweep_loads:answers", id="unhandled message"),
    ],
)
def test_a_mistake_is_named(positions, capsys, words):
    expect(refusal(capsys, *words.split()).render(), numbers=True)


def test_a_missing_scipy_and_a_tunnel_are_named(positions, capsys, monkeypatch):
    monkeypatch.setenv("SEQUENCER_TUNNEL", "tunnel.socket")
    assert refusal(capsys, "--sweep", "a", *JOBS.split()).code == "sweep_in_tunnel"
    monkeypatch.setitem(sys.modules, "scipy", None)
    assert "pip install scipy" in refusal(capsys, "--sweep", "a", *JOBS.split()).render()
