"""Processes that run on this host and never outlive their parent: nodes, replicas, and programs of the user."""

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import IO, Final

from sequencer._system import _paths
from sequencer._system._platform import anonymous_bytes, process_cpu_s
from sequencer.errors import FailedError

STOP_WAIT_S: Final = 30.0


class Process:
    """A Python program that runs from its creation on, and logs to a file.

    It has its own process group, so Ctrl-C reaches only the parent, which can stop its processes in order. Its standard
    input ends with the parent, so a program that stops then (`--stop-with-stdin`) never remains.

    Args:
        name: What messages call the process, such as `node 1`.
        arguments: A module and its arguments, as after `python -m`.
        log: File for its standard error, and for its standard output unless `on_line` is given.
        variables: Environment variables besides those of this process.
        isolated: Whether the SEQUENCER_ variables of this process are left out.
        on_line: Called in a thread with each line of its standard output.
    """

    def __init__(
        self,
        name: str,
        arguments: Sequence[str],
        log: Path,
        *,
        variables: Mapping[str, str] | None = None,
        isolated: bool = False,
        on_line: Callable[[bytes], None] | None = None,
    ) -> None:
        self.name = name
        self.log = log
        self._command = [sys.executable, "-m", *arguments]
        self._variables = dict(variables or {})
        self._is_isolated = isolated
        self._on_line = on_line
        self._reader: threading.Thread | None = None
        self._log_start = log.stat().st_size if _paths.exists(log) else 0
        """The log may contain an earlier run."""
        self._popen = self._start()

    @property
    def pid(self) -> int:
        """Process id; a restart changes it."""
        return self._popen.pid

    def poll(self) -> int | None:
        """Return the exit code, which is negative after a signal; None while the process runs."""
        return self._popen.poll()

    def check(self, *, may_end: bool = False) -> None:
        """Check that the process is running.

        Raises:
            FailedError: It has ended; with `may_end`, exit code 0 is accepted. The message shows the end of its log.
        """
        code = self.poll()
        if code is not None and not (may_end and code == 0):
            name = self.name[:1].upper() + self.name[1:]
            raise FailedError(f"{name} has ended ({describe_end(code)}):\n{self.log_tail()}")

    def send_signal(self, number: signal.Signals) -> None:
        """Send a signal, unless the process has ended."""
        self._popen.send_signal(number)

    def stop(self) -> int:
        """Stop the process with SIGTERM, kill it if that takes 30 s, and return its exit code."""
        self.send_signal(signal.SIGTERM)
        return self.wait()

    def kill(self) -> None:
        """Kill the process, like a crash."""
        self.send_signal(signal.SIGKILL)
        self.wait()

    def wait(self, timeout_s: float = STOP_WAIT_S) -> int:
        """Wait for the end of the process, kill it after the timeout, and return its exit code."""
        try:
            code = self._popen.wait(timeout_s)
        except subprocess.TimeoutExpired:
            self._popen.kill()
            code = self._popen.wait()
        if self._popen.stdin is not None:
            self._popen.stdin.close()
        if self._reader is not None:
            self._reader.join()
        return code

    def restart(self) -> None:
        """Start the program again. If it is still running, stop it first."""
        self.stop()
        self._popen = self._start()

    def log_tail(self, lines: int = 5) -> str:
        """Return the last lines of its log."""
        try:
            text = self.log.read_text(encoding="utf-8", errors="replace")
        except OSError:
            return ""
        return "\n".join(text.splitlines()[-lines:])

    def _start(self) -> subprocess.Popen[bytes]:
        inherited = {
            name: value
            for name, value in os.environ.items()
            if not (self._is_isolated and name.startswith("SEQUENCER_"))
        }
        with self.log.open("ab") as log:
            popen = subprocess.Popen(  # noqa: S603  # this interpreter, with a module that the caller names
                self._command,
                stdin=subprocess.PIPE,
                stdout=log if self._on_line is None else subprocess.PIPE,
                stderr=log,
                env=inherited | self._variables,
                # A separate process group, but not a separate session: Linux shares the CPU evenly among sessions, so
                # a node that yields would not give time to the others.
                process_group=0,
            )
        if self._on_line is not None:
            self._reader = threading.Thread(target=_read_lines, args=(popen.stdout, self._on_line))
            self._reader.start()
        return popen


def _read_lines(stream: IO[bytes], on_line: Callable[[bytes], None]) -> None:
    with stream:
        for line in stream:
            on_line(line)


def describe_end(code: int) -> str:
    """Return a description of an exit code: a signal or a status."""
    if code >= 0:
        return f"status {code}"
    try:
        return signal.Signals(-code).name
    except ValueError:
        return f"signal {-code}"


def stop_all(processes: Iterable[Process], *, wait_s: float = 15.0) -> list[Process]:
    """Stop processes at the same time, and return those that did not stop within `wait_s` and were killed."""
    processes = list(processes)
    running = [one for one in processes if one.poll() is None]
    for one in running:
        one.send_signal(signal.SIGTERM)
    deadline_s = time.monotonic() + wait_s
    for one in processes:
        one.wait(max(0.0, deadline_s - time.monotonic()))
    return [one for one in running if one.poll() == -signal.SIGKILL]


def cpu_s(pid: int) -> float:
    """Return the CPU time of a process so far, in seconds."""
    return process_cpu_s(pid)


def rss_kib(pid: int) -> int:
    """Return the anonymous memory of a process, in KiB; 0 after it has ended."""
    return anonymous_bytes(pid) >> 10
