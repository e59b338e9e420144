"""Sweeps on real clusters of one node. Checked: counts, errors, and that nothing remains; no rate.

tests/process/docs/test_capacity_guide.py runs the command with a service in Python.
"""

import signal
import subprocess
import sys
from pathlib import Path

import pytest
from sequencer.capacity import Sweep, sweep_service
from sequencer.capacity._messages import Messages
from sequencer.capacity._plan import Stretch
from sequencer.capacity._scratch import run_scratch_service
from sequencer.errors import FailedError
from sequencer.service.echo import EchoMessage
from support.machines.swept import Job, Note, Worker
from support.processes.dev_cluster import WAIT_S, wait_for

WORKER = "support.machines.swept:Worker"


@pytest.fixture(autouse=True)
def importable(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))


def test_each_message_counts_once_whatever_its_outputs_and_a_halt_names_it(tmp_path):
    # No output, several, a rejection, and none again at the end, where no later output can prove anything.
    kinds = [
        one
        for key in range(0, 30, 3)
        for one in (Job(key, outputs=0), Job(key + 1, outputs=3), Job(0), Note())
    ]
    messages = Messages([*kinds, Job(99), Job(100, outputs=-1)], [Worker], "worker")
    messages.read(100)
    sweep = Sweep(nodes=1, parent=tmp_path)
    with run_scratch_service([WORKER], "worker", messages, sweep, probes_always=False) as service:
        for in_flight, count in ((1, 8), (7, 32)):
            measured = service.measure(Stretch(in_flight, 0, count, 1000))
            assert measured.messages == sum(weight for _, weight in measured.round_trips) == count
            assert max(weight for _, weight in measured.round_trips) <= in_flight
        assert service.count_unanswered() == 20
        assert service.generator.outputs == {703: 30, 704: 10}
        with pytest.raises(FailedError, match=r"\b42\b.*no such number of outputs"):
            service.measure(Stretch(1, 0, 2, 2))
    assert not list(tmp_path.iterdir())


def test_a_service_in_rust_is_swept_without_the_variables_of_the_caller(tmp_path, monkeypatch):
    for name in ("TLS_DIR", "NODE_TLS_DIR", "DIR", "PROFILE", "SECRET_FILE"):
        monkeypatch.setenv(f"SEQUENCER_{name}", str(tmp_path / "missing"))
    monkeypatch.setenv("SEQUENCER_STORE", (tmp_path / "store").as_uri())
    sweep = Sweep(nodes=1, rounds=1, seconds=0.02, window=16, repeat=True, parent=tmp_path)
    result = sweep_service(["sequencer.service.native:Echo"], [EchoMessage(b"a"), EchoMessage(b"b")], sweep)
    assert [one.in_flight for one in result.points] == [1, 2, 4, 8, 16]
    assert result.outputs == {"schema 4095": result.inputs["schema 4094"]}
    assert result.unanswered == 0 and "repeated" in {one.kind for one in result.findings}
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=lambda one: one.name)
def test_a_signal_leaves_no_process_and_no_file(tmp_path, number):
    words = f"bench --sweep {WORKER} --generate support.machines.swept:jobs --nodes 1 --parent {tmp_path}"
    with subprocess.Popen(
        [sys.executable, "-m", "sequencer.cli", *words.split()],
        stderr=subprocess.PIPE,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
    ) as process:
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
        wait_for(
            lambda: any(one.stat().st_size for one in tmp_path.glob("*/worker-0.log")) or None, "a replica"
        )
        pids = children.read_text().split()
        process.send_signal(number)
        _, error = process.communicate(timeout=WAIT_S)
    assert process.returncode > 0 and b"Traceback" not in error
    assert len(pids) == 2 and not any(Path("/proc", pid).exists() for pid in pids)
    assert not list(tmp_path.iterdir())
