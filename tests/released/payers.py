"""Starts payers as processes of any build, and reads their records."""

import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any, Self

import msgspec
from released.bank import PAID, REFUSED, REMIND_EVERY, REMINDER
from released.build import Build
from released.mixed_cluster import JsonLines
from sequencer import _native
from sequencer.errors import CorruptionError
from sequencer.types import Position, Term
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.services import TESTS


class PayerRecord:
    """The record that a payer has written; the process may have ended.

    Args:
        directory: Directory of its files.
        name: Name of its session and its account.
    """

    def __init__(self, directory: Path, name: str) -> None:
        self.name = name
        self._directory = directory
        self._told = JsonLines(directory / f"{name}.told")

    def events(self, what: str) -> list[dict[str, Any]]:
        """Return the recorded events of one kind."""
        return self._told.of(what)

    def log(self) -> bytes:
        """Return the log as far as the payer has read it; empty if the file was not kept."""
        path = self._directory / f"{self.name}.log"
        return path.read_bytes() if path.exists() else b""


class PayerProcess(PayerRecord):
    """Runs `payer.py` as a process of one build; it sleeps for `pause_s` between bursts of payments."""

    def __init__(self, cluster: Cluster, name: str, build: Build, pause_s: float = 0.02) -> None:
        super().__init__(cluster.directory, name)
        self._errors = cluster.directory / f"{self.name}.errors"
        addresses = ",".join(cluster.addresses.values())
        arguments = [self.name, cluster.name, addresses, str(cluster.directory), str(pause_s)]
        with self._errors.open("wb") as errors:
            self._process = subprocess.Popen(
                [str(build.python), "-m", "released.payer", *arguments],
                stdin=subprocess.PIPE,
                stdout=errors,
                stderr=errors,
                cwd=TESTS,
            )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._wait()

    def wait_for_more(self, payments: int = 80, *, check: Callable[[], None] = lambda: None) -> None:
        """Wait until `payments` more payments are acknowledged and a query is answered.

        Args:
            check: Called while waiting; raises an error when waiting has become pointless.
        """
        before, answers = len(self.events("paid")), len(self.events("balance"))

        def look() -> bool | None:
            self.check()
            check()
            is_paid = len(self.events("paid")) >= before + payments
            return True if is_paid and len(self.events("balance")) > answers else None

        wait_for(look, f"{payments} more acknowledgements for {self.name}")

    def check(self) -> None:
        """Check that the process runs, and that no payment has failed permanently."""
        errors = self._errors.read_text(encoding="utf-8", errors="replace")
        assert self._process.poll() is None, f"{self.name} has ended:\n{errors}"
        assert not (failed := self.events("failed")), failed[:3]

    def stop_paying(self) -> None:
        """Stop publishing, and wait until every payment is acknowledged, answered and, if due, reminded of."""
        assert self._process.stdin is not None
        self._process.stdin.write(b"stop\n")
        self._process.stdin.flush()

        def look() -> bool | None:
            self.check()
            finished = self.events("finished")
            return True if finished and self._has_outputs_for(finished[0]["published"]) else None

        wait_for(look, f"an answer for each payment of {self.name}")

    def _has_outputs_for(self, payments: int) -> bool:
        """Return whether the payer has read the last reminder, and the reply to its last payment."""
        try:
            frames = _native.decode_frames(self.log(), at=Position(0), previous_term=Term(0))
        except CorruptionError:
            return False  # The last frame in the file is incomplete.
        newest = dict.fromkeys((PAID, REFUSED, REMINDER), 0)
        due = 0
        for frame in frames:
            if (
                frame.schema_id in newest
                and (told := msgspec.msgpack.decode(frame.payload))["account"] == self.name
            ):
                newest[frame.schema_id] = told["number"]
                if frame.schema_id == PAID and told["number"] % REMIND_EVERY == 0:
                    due = told["number"]
        return max(newest.values()) == payments and newest[REMINDER] == due

    def wait_until_read(self, end: int) -> None:
        """Wait until the payer has read the log up to a position."""

        def look() -> bool | None:
            self.check()
            return True if len(self.log()) >= end else None

        wait_for(look, f"the log up to {end} at {self.name}")

    def end(self) -> None:
        """Stop the process after it has read everything; it must exit without an error."""
        assert self._process.stdin is not None
        self._process.stdin.close()
        assert self._wait() == 0, self._errors.read_text(encoding="utf-8", errors="replace")

    def _wait(self) -> int:
        code = self._process.wait(WAIT_S)
        if self._process.stdin is not None:
            self._process.stdin.close()
        return code
