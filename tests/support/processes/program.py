"""One `sequencer` command as a real process, with its output in a file."""

import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Self

from support.processes.dev_cluster import WAIT_S, wait_for


class Program:
    """Starts a command. It exits when the test process ends for any reason, because that closes its standard input.

    Args:
        words: Arguments of `sequencer`.
        log: File to which each run appends its output.
        python: Interpreter of the environment in which the package is installed.
        wrap: Command prefix of the process.
        environment: Variables in addition to those of the test process.

    Attributes:
        process: The process of the latest start.
    """

    def __init__(
        self,
        words: Sequence[str],
        log: Path,
        *,
        python: str | Path = sys.executable,
        wrap: Sequence[str] = (),
        cwd: Path | None = None,
        environment: Mapping[str, str] | None = None,
    ) -> None:
        self._command = [*wrap, str(python), "-m", "sequencer.cli", *words, "--stop-with-stdin"]
        self._log, self._cwd, self._environment = log, cwd, environment or {}
        self.process = self._start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def again(self) -> None:
        """Restart the command after its process has exited."""
        assert self.process.poll() is not None
        self.wait()
        self.process = self._start()

    def kill(self) -> None:
        """Kill the process."""
        self.process.kill()
        self.wait()

    def pause(self) -> None:
        """Stop the process with SIGSTOP, until `resume`."""
        self.process.send_signal(signal.SIGSTOP)
        if self.process.returncode is None:
            # On a busy host, its other threads run on until the main thread has taken the signal.
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def resume(self) -> None:
        """Continue the process."""
        self.process.send_signal(signal.SIGCONT)

    def stop(self) -> int:
        """Ask the process to stop, and return its exit code."""
        self.process.terminate()
        return self.wait()

    def wait(self) -> int:
        """Wait until the process exits, and return its exit code."""
        code = self.process.wait(WAIT_S)
        if self.process.stdin is not None:
            self.process.stdin.close()
        return code

    def wait_until_started(self) -> None:
        """Wait until the process has imported its code and handles SIGTERM, or has exited."""
        wait_for(
            lambda: self.process.poll() is not None or self._handles(signal.SIGTERM),
            f"a start in {self._log}",
        )

    def _handles(self, number: signal.Signals) -> bool:
        status = Path(f"/proc/{self.process.pid}/status").read_text(encoding="utf-8")
        return bool(int(status.partition("SigCgt:")[2].split()[0], 16) >> (number - 1) & 1)

    def text(self) -> str:
        """Return the output of all runs."""
        return self._log.read_text(encoding="utf-8", errors="replace")

    def _text_of_run(self) -> str:
        """Return the output since the last start."""
        return self._log.read_bytes()[self._run_offset :].decode(errors="replace")

    def _start(self) -> subprocess.Popen[bytes]:
        environment = {**os.environ, **self._environment}
        with self._log.open("ab") as log:
            self._run_offset = log.tell()
            return subprocess.Popen(
                self._command, stdin=subprocess.PIPE, stdout=log, stderr=log, cwd=self._cwd, env=environment
            )
