"""SIGHUP in the two kinds of long-running commands: with an event loop, and without.

Processes and terminals are real.
"""

import os
import pty
import subprocess
import sys

import pytest
from support.processes.dev_cluster import WAIT_S

BEGIN = """
import asyncio, signal, sys
from sequencer._system._stop_requests import Stopping, stop_requests
signal.signal(signal.SIGHUP, getattr(signal, sys.argv[1]))
"""
PLAIN = """
with Stopping((signal.SIGTERM,), with_stdin=False) as stopping:
    signal.raise_signal(signal.SIGHUP)
    signal.raise_signal(signal.SIGHUP)
    print(int(stopping.is_set()))
"""
WITH_LOOP = """
async def main():
    requests = asyncio.Queue()
    with stop_requests(requests.put_nowait, stdin=None):
        for number in (signal.SIGHUP, signal.SIGHUP, signal.SIGTERM):
            signal.raise_signal(number)
        hangups = 0
        while await requests.get() != "SIGTERM":
            hangups += 1
        print(hangups)
asyncio.run(main())
"""


@pytest.mark.parametrize("program", [PLAIN, WITH_LOOP], ids=["plain", "loop"])
@pytest.mark.parametrize(
    ("has_terminal", "inherited", "stops"),
    [(False, "SIG_DFL", 0), (True, "SIG_DFL", 1), (True, "SIG_IGN", 0)],
)
def test_a_hangup_is_a_request_to_stop_only_on_a_terminal(program, has_terminal, inherited, stops):
    ends = pty.openpty()
    try:
        stdin = ends[1] if has_terminal else subprocess.DEVNULL
        command = [sys.executable, "-c", BEGIN + program, inherited]
        done = subprocess.run(
            command, stdin=stdin, capture_output=True, text=True, timeout=WAIT_S, check=False
        )
    finally:
        for end in ends:
            os.close(end)
    assert (done.returncode, done.stdout) == (0, f"{stops}\n"), done.stderr


def test_a_signal_sets_the_event_while_the_main_thread_holds_its_lock():
    program = (
        "import signal; from sequencer._system._stop_requests import stop_event\n"
        "with stop_event() as event:\n"
        "    with event._cond: signal.raise_signal(signal.SIGTERM)\n"
        "    event.wait()"
    )
    subprocess.run([sys.executable, "-c", program], check=True, timeout=60)
