"""Encodes the state of a replica and writes it to disk, while the replica continues.

A copy of the process encodes and writes a large state; see `hosting.process_copies`. A small state is encoded here, and
the executor writes it, because the disk may be slow. It also encodes the rows of tables, from their clones.
In an environment without forks, every state counts as small.

No failure leaves this module as an error: see `hosting.failed_saves`.
"""

import logging
from collections import deque
from collections.abc import Iterable
from concurrent.futures import Future
from typing import Final, NamedTuple

import msgspec

from sequencer._system._background import in_background
from sequencer.environment import Environment
from sequencer.errors import StorageError
from sequencer.hosting.failed_saves import SNAPSHOT, FailedSaves, reason_of
from sequencer.hosting.process_copies import CopyOutcome, ProcessCopies
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._process_figures import thread_cpu_s
from sequencer.service._saving._work_budget import WorkBudget
from sequencer.state_machine import Kernel, Progress
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
MARKING_MAX: Final = 3
"""Copies that work for markers at the same time. Each may need about as much memory as the state."""


class _CopyTask(NamedTuple):
    """Work of a copy of the process, besides digests of regular progress."""

    is_marker: bool
    has_snapshot: bool


def _pieces_of(kernel: Kernel | NativeKernel) -> Iterable[bytes | memoryview]:
    return kernel._snapshot_pieces() if isinstance(kernel, Kernel) else [kernel.snapshot()]


class SnapshotWriter:
    """Writer of the snapshots of one replica. Its caller decides when one is taken.

    Attributes:
        position: Position of the newest snapshot, also while it is being written; 0 for none.
        saved: Position of the newest snapshot that is complete on the disk; 0 for none.
        bytes: Size of the newest snapshot that was written or loaded.
        taken: Number of snapshots written so far.
        failed_at: Position of the last snapshot that could not be taken; 0 once a later one is saved.
    """

    def __init__(
        self,
        directory: SnapshotDirectory,
        failures: FailedSaves,
        budget: WorkBudget,
        environment: Environment,
    ) -> None:
        self._budget = budget
        self._failures = failures
        self._directory = directory
        self._forks = environment.forks
        self._executor = environment.executor("snapshots", 1)
        self._writing: deque[tuple[Position, Future[tuple[int, float]]]] = deque()
        self._copies = ProcessCopies(budget.wants_digest)
        self._tasks: dict[int, _CopyTask] = {}
        """Tasks of the running copies, by position."""
        self._can_copy = False
        self._shares = {False: 0.0}
        """`CopyOutcome.memory_share` of the last copies with and without a snapshot."""
        self.position = self.saved = Position(0)
        self.bytes = 0
        self.taken = 0
        self.failed_at = Position(0)

    def follow(self, kernel: Kernel | NativeKernel, *, newest: Position, size: int) -> None:
        """Continue with a kernel that has just started, given the position and size of the newest snapshot."""
        self._can_copy = self._forks and kernel.copy_with(self._copies)
        if isinstance(kernel, Kernel):
            self._copies.is_quick = lambda: kernel._machines.is_mostly_tables()
        self.position, self.bytes = newest, size
        self.saved = min(self.saved, newest) if self.is_busy else newest
        self.failed_at = min(self.failed_at, kernel.position)

    @property
    def is_busy(self) -> bool:
        """Whether a snapshot is being encoded or written."""
        return bool(self._writing) or any(task.has_snapshot for task in self._tasks.values())

    @property
    def is_copying(self) -> bool:
        """Whether a copy of the process is running, whose cost is not known yet."""
        return self._copies.is_running

    @property
    def marking(self) -> int:
        """Number of copies of the process that work for markers."""
        return sum(task.is_marker for task in self._tasks.values())

    @property
    def copy_share(self) -> float:
        """Memory that a copy needs in addition, as a share of that of the process; 0 if it is unknown. Thread-safe."""
        return max(self._shares.values())

    def computes_digest(self, upto: Position) -> bool:
        """Return whether a copy still computes a digest of this position or an earlier one."""
        return self._copies.works_up_to(upto)

    def turn(self, kernel: Kernel | NativeKernel) -> list[Progress]:
        """Process what the executor and copies of the process have finished.

        Returns:
            Progress at markers whose digest was computed in a copy.
        """
        marks = [
            found for outcome in self._copies.turn() if (found := self._take(outcome, kernel)) is not None
        ]
        while self._writing and self._writing[0][1].done():
            self._finish_writing()
        return marks

    def save(self, kernel: Kernel | NativeKernel, head: SnapshotHead, *, may_copy: bool = True) -> None:
        """Take a snapshot."""
        if len(self._writing) >= MARKING_MAX:
            self._finish_writing()
        if may_copy and self._is_worth_a_copy and self._copy(kernel, head, is_marker=False):
            return
        try:
            with self._copies.measuring():
                pieces = _pieces_of(kernel)
        except Exception as error:  # noqa: BLE001  # the application's own `snapshot` may raise anything
            self._note_failed(kernel.position, reason_of(error))
            return
        self._writing.append(
            (kernel.position, self._executor.submit(in_background(self._write), head, pieces))
        )
        self.position = kernel.position

    def mark_in_copy(self, kernel: Kernel | NativeKernel, head: SnapshotHead | None) -> bool:
        """Have a copy compute the digest at a marker, and write a snapshot if there is a head.

        Returns:
            False if no copy does it; the caller then uses `mark_here`.
        """
        if not self._is_worth_a_copy or kernel.expect_mark() is None:
            return False
        if self._copy(kernel, head, is_marker=True):
            return True
        kernel.arrived(kernel.position, None)
        return False

    def mark_here(self, kernel: Kernel | NativeKernel) -> Progress:
        """Compute the digest at a marker in this process, as `Kernel.mark` does."""
        with self._copies.measuring():
            return kernel.mark()

    def finish(self) -> None:
        """Wait until all current snapshots are written, or have failed."""
        while self._writing:
            self._finish_writing()
        for outcome in self._copies.wait():
            self._take(outcome, None)

    def close(self) -> None:
        """Finish, and shut the executor down."""
        try:
            self.finish()
        finally:
            self._executor.shutdown()

    @property
    def _is_worth_a_copy(self) -> bool:
        return self._can_copy and self._copies.is_worth_it

    def _copy(self, kernel: Kernel | NativeKernel, head: SnapshotHead | None, *, is_marker: bool) -> bool:
        """Encode and write the state in a copy of the process; return False if none can be made."""

        def work(outcome: CopyOutcome) -> None:
            if is_marker:
                measured = kernel.measure()
                outcome.digest = None if measured is None else measured.digest
                self._copies.tell(msgspec.structs.replace(outcome, is_final=False))
            if head is not None:
                marked = msgspec.structs.replace(head, digest=outcome.digest)
                outcome.bytes = self._directory.save(marked, _pieces_of(kernel))

        if not self._copies.run(kernel.position, work):
            return False
        self._tasks[kernel.position] = _CopyTask(is_marker, head is not None)
        if head is not None:
            self.position = kernel.position
        return True

    def _take(self, outcome: CopyOutcome, kernel: Kernel | NativeKernel | None) -> Progress | None:
        """Process what a copy has finished; return progress at a marker."""
        task = self._tasks.get(outcome.position)
        found = None if kernel is None else kernel.arrived(outcome.position, outcome.digest)
        if not outcome.is_final:
            return found
        self._tasks.pop(outcome.position, None)
        has_snapshot = task is not None and task.has_snapshot
        self._budget.note(outcome.cpu_s, has_snapshot=has_snapshot)
        self._shares = self._shares | {has_snapshot: outcome.memory_share}
        if outcome.error:
            facts = {"position": outcome.position, "why": outcome.error}
            _LOG.error("a copy of the process has failed", extra={"facts": facts})
        if task is None:
            return None
        if outcome.bytes > 0:
            self._note_saved(Position(outcome.position), outcome.bytes)
        elif task.has_snapshot:
            self._note_failed(Position(outcome.position), outcome.failure)
        return found if task.is_marker else None

    def _write(self, head: SnapshotHead, pieces: Iterable[bytes | memoryview]) -> tuple[int, float]:
        """On the executor, write a snapshot; return its size and the CPU time."""
        began_s = thread_cpu_s()
        return self._directory.save(head, pieces), thread_cpu_s() - began_s

    def _finish_writing(self) -> None:
        position, written = self._writing.popleft()
        try:
            size, cpu_s = written.result()
        # fault: full-disk-ends-the-replica
        except (StorageError, MemoryError) as error:
            self._note_failed(position, reason_of(error))
            return
        self._note_saved(position, size)
        # Only a real host has a CPU time that belongs to its clock.
        if self._forks:
            self._budget.note(cpu_s, has_snapshot=True)

    def _note_failed(self, position: Position, why: str) -> None:
        if self.position == position:
            self.position = self.saved
        # Copies may end in any order, and a later snapshot makes up for this one.
        if position > self.saved:
            self.failed_at = max(self.failed_at, position)
            self._failures.note(SNAPSHOT, why)

    def _note_saved(self, position: Position, size: int) -> None:
        self.bytes, self.saved = size, max(self.saved, position)
        self.taken += 1
        if position >= self.failed_at:
            self.failed_at = Position(0)
            self._failures.clear(SNAPSHOT)
        _LOG.info("snapshot saved", extra={"facts": {"position": position, "bytes": size}})
