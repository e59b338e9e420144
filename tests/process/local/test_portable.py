"""A first project with `SEQUENCER_PORTABLE=1`, which selects on Linux the code that other systems run.

Input: the template of `sequencer new`. All processes are real, and `strace` records their system calls. The run with
Linux's shortcuts shows that the trace would reveal each of them. The poll is still epoll here, and not kqueue.
"""

import json
import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from ledger import Balance, GetBalance
from sequencer.client.blocking import Client
from sequencer.errors import SequencerError
from support.processes.dev_cluster import WAIT_S, sequencer_here, wait_for
from support.processes.needs import need

SHORTCUTS = {
    "reserved space": r"fallocate\(",
    "shared log": r"memfd_create\(",
    "abstract socket": r'sun_path=@"sequencer/',
    "timer slack": "PR_SET_TIMERSLACK",
    "timeout of TCP": "TCP_USER_TIMEOUT",
    "scheduler of a node": "/proc/thread-self/schedstat",
    "scheduler of a replica": r"/proc/self/task/\d+/schedstat",
}
CALLS = "fallocate,memfd_create,bind,connect,prctl,setsockopt,openat"


def portable(*arguments):
    # The variable is only for children: the native module of this process would remember it for all later tests.
    command = ["env", "SEQUENCER_PORTABLE=1", sys.executable, *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=2 * WAIT_S, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def balance():
    with suppress(SequencerError), Client.from_environment() as client:
        return client.query("ledger", GetBalance("bob"), Balance).value
    return None


@contextmanager
def traced_dev(variable, *options):
    # With -D the command stays the child of this process.
    strace = [need("strace", package="strace"), "-Df", "--seccomp-bpf", f"--trace={CALLS}", "-o", "../trace"]
    with Path("dev.log").open("wb") as log:
        command = ["env", variable, *strace, sys.executable, "-m", "sequencer.cli", "dev", *options]
        process = subprocess.Popen(command, stdout=log, stderr=log)
    try:
        wait_for(lambda: Path(".sequencer/ledger-1.log").exists() or None, "the start of a replica")
        wait_for(balance, "an answer of the ledger")
        yield
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait(WAIT_S)


def shortcuts_taken():
    trace = Path("../trace").read_text()
    return {name for name, pattern in SHORTCUTS.items() if re.search(pattern, trace)}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert sequencer_here("new", "ledger").returncode == 0
    monkeypatch.chdir("ledger")


def test_linux_takes_its_shortcuts(monkeypatch):
    # A single node has no other TCP connection than that of this process.
    monkeypatch.setenv("SEQUENCER_TCP_ONLY", "1")
    with traced_dev("--unset=SEQUENCER_TCP_ONLY", "--nodes", "1"):
        wait_for(lambda: shortcuts_taken() == SHORTCUTS.keys() or None, "all shortcuts")


def test_a_project_is_tested_and_run_and_outlives_a_crash_without_shortcuts():
    portable("-m", "pytest", "-q")
    with traced_dev("SEQUENCER_PORTABLE=1"):
        assert "Booked(" in portable("pay.py", "250")
        nodes = json.loads(portable("-m", "sequencer.cli", "stat", "-ojson"))
        assert [node["is_running"] for node in nodes] == [True] * 3
        for node in nodes:
            os.kill(node["pid"], signal.SIGKILL)
        wait_for(balance, "an answer after the restart")
        assert "cents=257" in portable("pay.py", "7")
    assert not shortcuts_taken()
