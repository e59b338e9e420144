"""Schedules a replica's snapshots, and selects the one from which it starts.

Snapshots are taken between two parts of the log. A copy of the process encodes and writes a large state, so the replica
continues meanwhile; see `_process_copies`. A small state is encoded here, and a separate thread writes it, because the
disk may be slow.
"""

import logging
import time
from collections.abc import Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from types import MappingProxyType
from typing import NamedTuple, TypedDict

import msgspec

from sequencer._bodies import OwnerKind, SchemaOwner
from sequencer.backup import SnapshotStore
from sequencer.errors import (
    CorruptionError,
    RejectedError,
    StorageError,
    UnavailableError,
    UnsupportedError,
)
from sequencer.hosting.code_check import CodeCheck, code_identity
from sequencer.hosting.downloads import Downloads
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead, check_belongs
from sequencer.service._divergence import first_doubt
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._process_copies import CopyOutcome, ProcessCopies
from sequencer.service._settings import ServiceSettings
from sequencer.service.machine_loader import Machines, Previous, native_of, python_machines
from sequencer.state_machine import BadInputPolicy, Kernel, MisuseError, Progress
from sequencer.types import Position

_LOG = logging.getLogger(__name__)


class _Common(TypedDict):
    """Settings that kernels of both languages have in common."""

    service: int
    version: int
    replica: int
    progress_bytes: int
    bad_input: BadInputPolicy
    skips: frozenset[int]


class _Task(NamedTuple):
    """Work of a copy of the process, besides digests of regular progress."""

    is_marker: bool
    has_snapshot: bool
    before: Position
    """Position of the snapshot before this one."""


class ReplicaSnapshots:
    """Manager of a replica's snapshots.

    Args:
        snapshots: Directory of the replica, already entered.
        stores: Object stores with snapshots of the service.
        previous: State machines of previous versions, by version, whose state this one continues.

    Attributes:
        position: Position of the newest snapshot, also while it is being written; 0 for none.
        bytes: Size of the newest snapshot that was written or loaded.
        taken: Number of snapshots written so far.
        inherited: Position up to which another version has computed the state; 0 if there is none.
        is_paused: Whether no snapshot is taken now.
        is_recounting: Whether no snapshot is taken, because a restart must compare the whole log again.
        marked: Progress of this replica at the last marker; None if it has passed none since the kernel's start.
        code: Record of the code that has computed the state.
    """

    def __init__(
        self,
        settings: ServiceSettings,
        machines: Machines,
        snapshots: SnapshotDirectory,
        stores: Sequence[SnapshotStore] = (),
        previous: Previous = MappingProxyType({}),
    ) -> None:
        self._settings = settings
        self._machines = machines
        self._previous = previous
        self._snapshots = snapshots
        self._downloads = Downloads(
            snapshots, stores, cluster=settings.cluster, versions={settings.version, *previous}
        )
        self._writer = ThreadPoolExecutor(1, thread_name_prefix="snapshots")
        self._writing: Future[int] | None = None
        self._copies = ProcessCopies()
        self._tasks: dict[int, _Task] = {}
        """Tasks of the running copies, by position."""
        self._makes_copies = False
        self.position = Position(0)
        self.bytes = 0
        self.taken = 0
        self.inherited = Position(0)
        self._tried = Position(0)
        """Position at which the last snapshot was refused."""
        self._refused = ""
        self.is_paused = False
        self.is_recounting = False
        self.marked: Progress | None = None
        self.code = CodeCheck(settings.state, code_identity(machines) if settings.check_code else "")
        if self.code.is_checked:
            snapshots.distance = settings.snapshot_bytes
        self._passed_over: Position | None = None
        """Position of the newest snapshot, if the first start used an older one to check the code."""

    def begin(
        self,
        schemas: dict[int, SchemaOwner],
        skips: frozenset[int],
        *,
        upto: Position | None = None,
        is_doubtful: bool = False,
    ) -> Kernel | NativeKernel:
        """Create a kernel from the newest usable snapshot, or a new one.

        Object stores are used only if the directory has no usable snapshot.

        Args:
            schemas: Receives the schema owners that the log had registered by then.
            skips: Known positions of inputs that the log skips.
            upto: Newest allowed position of a snapshot.
            is_doubtful: Whether later snapshots with state of another version must never be used again.

        Raises:
            ConfigError: The snapshot belongs to another service or another cluster.
            StorageError: A snapshot that was still being written has failed.
        """
        self.finish()
        self.marked = None
        if self.code.is_new and upto is None and self._passed_over is None:
            kernel = self._begin_earlier(schemas, skips)
            if kernel is not None:
                return kernel
        kernel = self._from_directory(schemas, skips, upto=upto, is_doubtful=is_doubtful)
        if kernel is None:
            for _ in self._downloads.fetch(at_most=upto):
                kernel = self._from_directory(schemas, skips, upto=upto, is_doubtful=is_doubtful)
                if kernel is not None:
                    break
        return self._kernel(None, skips) if kernel is None else kernel

    def _begin_earlier(
        self, schemas: dict[int, SchemaOwner], skips: frozenset[int]
    ) -> Kernel | NativeKernel | None:
        """Create a kernel that computes a part of the log again, because the code has changed."""
        positions = self._snapshots.positions()
        self._passed_over = next(iter(positions), Position(0))
        if not positions:
            return None
        # A replica that lacks the code of previous versions may need the state in its snapshots.
        can_compute = self._settings.version == 1 or bool(self._previous)
        if can_compute and self._passed_over <= self._settings.snapshot_bytes:
            kernel = self._kernel(None, skips)
            self.position = self._passed_over
        else:
            upto = self._snapshots.distant() or positions[-1]
            found = self._from_directory(schemas, skips, upto=upto, is_doubtful=False)
            if found is None:
                return None
            kernel = found
        facts = {"begin": kernel.position, "end": self._passed_over}
        _LOG.info("the code has changed, so a part of the log is computed again", extra={"facts": facts})
        return kernel

    def recover(self, at_least: Position) -> bool:
        """Fetch a snapshot of this position or a later one, which the next `begin` uses.

        Returns:
            Whether there is one.

        Raises:
            UnavailableError: There is none in the stores that can be read, but others cannot be read.
            StorageError: The directory cannot be written.
        """
        if self._passed_over is not None and self._passed_over >= at_least:
            # The next start uses the newest snapshot.
            return True
        if next(self._downloads.fetch(at_least=at_least), None) is not None:
            return True
        if (trouble := self._downloads.trouble) is not None:
            raise UnavailableError(
                f"The log begins at {at_least}, so this replica needs a snapshot from an object store: {trouble}",
                retry_after_s=5.0,
            ) from trouble
        return False

    def _from_directory(
        self,
        schemas: dict[int, SchemaOwner],
        skips: frozenset[int],
        *,
        upto: Position | None,
        is_doubtful: bool,
    ) -> Kernel | NativeKernel | None:
        """Create a kernel from the newest usable snapshot in the directory; return None if there is none."""
        settings = self._settings
        newest = Position(0)
        for snapshot in self._snapshots.whole():
            check_belongs(snapshot, cluster=settings.cluster, service=settings.service)
            head = snapshot.head
            inherited = Position(head.inherited if head.version == settings.version else head.position)
            if upto is not None and head.position > upto:
                if is_doubtful and inherited > upto:
                    self._snapshots.set_aside(snapshot.path)
                else:
                    newest = max(newest, Position(head.position))
                continue
            try:
                kernel = self._kernel(snapshot.kernel, skips)
            except (CorruptionError, UnsupportedError, RejectedError) as error:
                facts = {"path": snapshot.path, "why": str(error)}
                _LOG.error("a snapshot is skipped", extra={"facts": facts})
                continue
            if head.version != settings.version and (
                first_doubt(kernel.reported, replicas=settings.replicas) < head.position
            ):
                facts = {"path": snapshot.path, "version": head.version}
                _LOG.warning(
                    "a snapshot is skipped: replicas of the version that wrote it diverged",
                    extra={"facts": facts},
                )
                self._snapshots.set_aside(snapshot.path)
                continue
            for number, (version, kind, owner) in snapshot.head.schemas.items():
                schemas[number] = SchemaOwner(version, OwnerKind(kind), owner)
            self.position, self.bytes = max(newest, kernel.position), len(snapshot.kernel)
            self.inherited = inherited
            _LOG.info("snapshot loaded", extra={"facts": {"position": kernel.position}})
            return kernel
        self.position, self.bytes, self.inherited = newest, 0, Position(0)
        return None

    def _kernel(self, snapshot: bytes | None, skips: frozenset[int]) -> Kernel | NativeKernel:
        settings = self._settings
        common = _Common(
            service=settings.service,
            version=settings.version,
            replica=settings.replica,
            progress_bytes=settings.progress_bytes,
            bad_input=settings.bad_input,
            skips=skips,
        )
        kernel: Kernel | NativeKernel
        if (native := native_of(self._machines)) is not None:
            kernel = NativeKernel([native], snapshot=snapshot, **common)
        else:
            machines = python_machines(self._machines)
            kernel = (
                Kernel(machines, previous=self._previous, **common)
                if snapshot is None
                else Kernel.restore(snapshot, machines, previous=self._previous, **common)
            )
            kernel.name = settings.name
        self._makes_copies = kernel.copy_with(self._copies)
        return kernel

    def turn(self, kernel: Kernel | NativeKernel, schemas: Mapping[int, SchemaOwner]) -> list[Progress]:
        """Take a snapshot if one is due, and process what copies of the process have finished.

        Returns:
            Progress at markers whose digest was computed in a copy; to be reported.

        Raises:
            StorageError: A snapshot could not be written.
        """
        marks = [
            found for outcome in self._copies.turn() if (found := self._take(outcome, kernel)) is not None
        ]
        if marks:
            self.marked = marks[-1]
        if self._writing is not None:
            if self._writing.done():
                self._finish_writing()
        elif (
            not any(task.has_snapshot for task in self._tasks.values())
            and kernel.position - max(self.position, self._tried) >= self._settings.snapshot_bytes
        ):
            self.save(kernel, schemas)
        return marks

    def awaits_digest(self, upto: Position) -> bool:
        """Return whether changed code may still turn out to differ from the log, by a digest up to this position."""
        return self.code.is_new and self._copies.works_up_to(upto)

    def mark(self, kernel: Kernel | NativeKernel, schemas: Mapping[int, SchemaOwner]) -> Progress | None:
        """Take a snapshot at a marker, with a digest that is to be reported; return None if `turn` returns it later.

        Raises:
            As for `save` and `Kernel.mark`.
        """
        if self._makes_copies and self._copies.is_worth_it and kernel.expect_mark() is not None:
            if self._copy(kernel, self._head(kernel, schemas), is_marker=True):
                return None
            kernel.arrived(kernel.position, None)
        began_s = time.thread_time()
        found = self.marked = kernel.mark()
        self._copies.note(time.thread_time() - began_s)
        if (head := self._head(kernel, schemas)) is not None:
            self._finish_writing()
            self._save_here(kernel, msgspec.structs.replace(head, digest=found.digest))
        return found

    def save(
        self, kernel: Kernel | NativeKernel, schemas: Mapping[int, SchemaOwner], *, is_last: bool = False
    ) -> None:
        """Take a snapshot, unless there is nothing new, or the kernel has stopped or diverged.

        No snapshot is taken either while this version waits for the end of another version's epoch. The replica may
        have to end that epoch itself, and finds the frames that say so after its snapshot.

        If the state cannot be saved, an error is logged and the replica continues. Its next start then reads the log
        from the previous snapshot.

        Args:
            is_last: Whether the replica stops now, so that it need not continue meanwhile.

        Raises:
            StorageError: The previous snapshot could not be written.
        """
        if is_last:
            self.finish()
        self._finish_writing()
        head = self._head(kernel, schemas)
        if head is None:
            return
        is_copied = not is_last and self._makes_copies and self._copies.is_worth_it
        if not is_copied or not self._copy(kernel, head, is_marker=False):
            self._save_here(kernel, head)

    def _head(self, kernel: Kernel | NativeKernel, schemas: Mapping[int, SchemaOwner]) -> SnapshotHead | None:
        """Return the metadata of a snapshot at the current position; None if none is to be taken."""
        if kernel.stopped is not None or kernel.divergence is not None or kernel.position <= self.position:
            return None
        # Invariant: state that is known to differ from the log is never saved, because a restart would trust it.
        if kernel.observed_difference is not None:
            return None
        if kernel.awaited is not None or self.is_paused or self.is_recounting:
            return None
        settings = self._settings
        return SnapshotHead(
            cluster=settings.cluster,
            service=settings.service,
            name=settings.name,
            version=settings.version,
            position=kernel.position,
            inherited=self.inherited,
            schemas={
                number: (known.version, int(known.kind), known.owner) for number, known in schemas.items()
            },
        )

    def _save_here(self, kernel: Kernel | NativeKernel, head: SnapshotHead) -> None:
        """Encode the state now, and write it in the background."""
        began_s = time.thread_time()
        try:
            data = kernel.snapshot()
        except MisuseError as error:
            self._refuse(str(error), kernel.position)
            return
        self._copies.note(time.thread_time() - began_s)
        self._writing = self._writer.submit(self._snapshots.save, head, data)
        self.position = kernel.position

    def _copy(self, kernel: Kernel | NativeKernel, head: SnapshotHead | None, *, is_marker: bool) -> bool:
        """Encode and write the state in a copy of the process; return False if none can be made."""

        def work(outcome: CopyOutcome) -> None:
            if is_marker:
                measured = kernel.measure()
                outcome.digest = None if measured is None else measured.digest
                self._copies.tell(msgspec.structs.replace(outcome, is_final=False))
            if head is not None:
                marked = msgspec.structs.replace(head, digest=outcome.digest)
                outcome.bytes = self._snapshots.save(marked, kernel.snapshot())

        if not self._copies.run(kernel.position, work):
            return False
        self._tasks[kernel.position] = _Task(is_marker, head is not None, self.position)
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
        if outcome.error:
            facts = {"position": outcome.position, "why": outcome.error}
            _LOG.error("a copy of the process has failed", extra={"facts": facts})
        if task is None:
            return None
        if outcome.bytes > 0:
            self._note_saved(Position(outcome.position), outcome.bytes)
        elif task.has_snapshot:
            if self.position == outcome.position:
                self.position = task.before
            self._tried = Position(outcome.position)
            if outcome.refused:
                self._refuse(outcome.refused, self._tried)
            if outcome.unwritable:
                raise StorageError(outcome.unwritable)
        return found if task.is_marker else None

    def _refuse(self, why: str, position: Position) -> None:
        if why != self._refused:
            self._refused = why
            _LOG.error("no snapshot can be taken", extra={"facts": {"why": why}})
        self._tried = position

    @property
    def last_marker(self) -> Position:
        """Position of the newest snapshot that was taken at a marker; 0 for none."""
        return self._snapshots.last_marker()

    def marked_path(self, position: Position) -> Path:
        """Return the path of a snapshot that is taken at a marker."""
        return self._snapshots.marked_path(position)

    def need(self, position: Position | None) -> None:
        """Retain the newest snapshot up to a position; None releases it."""
        self._snapshots.needed = position

    def finish(self) -> None:
        """Wait until all current snapshots are written.

        Raises:
            StorageError: One of them could not be written.
        """
        self._finish_writing()
        for outcome in self._copies.wait():
            self._take(outcome, None)

    def _finish_writing(self) -> None:
        writing, self._writing = self._writing, None
        if writing is not None:
            self._note_saved(self.position, writing.result())

    def _note_saved(self, position: Position, size: int) -> None:
        self.bytes = size
        self.taken += 1
        _LOG.info("snapshot saved", extra={"facts": {"position": position, "bytes": size}})

    def close(self) -> None:
        """Finish the current snapshot, and stop the writer.

        Raises:
            StorageError: The last snapshot could not be written.
        """
        try:
            self.finish()
        finally:
            self._writer.shutdown()
