"""The snapshots of a replica: when it takes one, and which ones it stores.

A replica takes a snapshot after a certain amount of log if `_work_budget` allows it, at each marker in the log, and
before it ends. It does so between two parts of the log, and repeats a failed one after a pause. `_snapshot_loader`
chooses the snapshot from which it starts, `_snapshot_writer` encodes and writes them, and `_replica_markers` requests
markers, and passes the snapshots there on to the stores.
"""

import contextlib
import logging
from collections import deque
from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

import msgspec

from sequencer._records._anchors import Anchor, anchor_before
from sequencer._records._bodies import SchemaOwner
from sequencer._records._rules import Rules
from sequencer._records._starts import ServiceStart
from sequencer._records._switch_records import Base
from sequencer.environment import SYSTEM, Environment
from sequencer.hosting.failed_saves import SNAPSHOT
from sequencer.hosting.saved_state import SavedState, StateOwner
from sequencer.hosting.snapshots import (
    SnapshotDirectory,
    SnapshotHead,
    position_of,
    read_head,
)
from sequencer.hosting.uploads import Uploads
from sequencer.service._file_chores import FileChores
from sequencer.service._identity import Build
from sequencer.service._mode import mode_of
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._saving._replica_markers import ReplicaMarkers
from sequencer.service._saving._snapshot_loader import SnapshotLoader
from sequencer.service._saving._snapshot_writer import MARKING_MAX, SnapshotWriter
from sequencer.service._saving._work_budget import WorkBudget
from sequencer.service._settings import ServiceSettings
from sequencer.service._switching._held_tables import FREE_AFTER_S
from sequencer.service.machine_loader import Machines, Previous
from sequencer.state_machine import Kernel, Progress
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_UNREPORTED_MAX: Final = 8


class ReplicaSnapshots:
    """Saves and loads the snapshots of one replica, on disk and in object stores. `begin` returns the kernel to save.

    Args:
        directory: Directory of the replica, already entered.
        previous: State machines of previous versions, by version, whose state this one continues.

    Attributes:
        directory: As above.
        previous: As above.
        loader: Creates other kernels, and fetches snapshots for the next `begin`.
        chores: Changes files in the directory, so that the replica need not wait for the disk.
        markers: When it requests a marker, and which snapshots there are safe.
        stores: Object stores that the settings name.
        code: Record of the code that has computed the state.
        build: Build of this replica, which its snapshots name once the code is checked.
        is_of_own_build: Whether this build has computed the replica's first state before, or has reproduced the log
            from there on. The log in front of that state then needs no check.
        unchecked: Positions of the snapshots that this process has taken before its code was checked.
        failures: Files of the directory that could not be saved.
        schemas: Owners of schemas, according to the log read so far; each snapshot contains them.
        inherited: Position up to which another version has computed the state; 0 if there is none.
        copied_at: Position up to which the state may come from a store, also through a restart; 0 for none. A snapshot
            that contains divergence reports does not count: it was stored after a majority had outvoted them.
        is_refused: Whether the service may not begin with this code, whose snapshot would only hinder the next one.
        unseen: Anchors of the snapshots ahead of the kernel's start, until the log has shown these frames.
        applying: The last frames that the kernel was given, and their position.
        marked: Progress of this replica at the last marker; None if it has passed none since the kernel's start.
        unreported: Progress that this replica has yet to report, oldest first; the host takes it.
        is_paused: Whether no snapshot is taken, because the code changes within the current epoch.
        is_recounting: Whether no snapshot is taken, because a restart must compare the whole log again.

    Raises:
        ConfigError: A URL names no store.
    """

    _kernel: Kernel | NativeKernel

    def __init__(
        self,
        settings: ServiceSettings,
        machines: Machines,
        directory: SnapshotDirectory,
        *,
        previous: Previous = MappingProxyType({}),
        environment: Environment = SYSTEM,
    ) -> None:
        self._settings = settings
        owner = StateOwner(settings.service, settings.name, settings.version, settings.replica)
        self.build, self.is_of_own_build = Build.of(machines, previous), False
        self._saved = SavedState(
            settings,
            owner,
            directory,
            build=self.build.own,
            earlier_versions=previous.keys(),
            environment=environment,
        )
        directory.is_unchecked = self._saved.code.is_new
        self.loader = SnapshotLoader(settings, machines, previous, self._saved)
        self._budget = WorkBudget(environment.clock, replica=settings.replica, replicas=settings.replicas)
        self._writer = SnapshotWriter(directory, self._saved.failures, self._budget, environment)
        self.chores = FileChores(environment)
        self.markers = ReplicaMarkers(settings, directory, self.chores)
        self._has_begun = False
        self._clock = environment.clock.monotonic
        self._released: deque[tuple[float, Kernel]] = deque()
        """Kernels that `release` has replaced, each with the time at which its state is freed."""
        self._began_at = Position(0)
        self._has_failed = self._is_put_off = False
        self._is_confirming = False
        """Whether a snapshot was being written when the code passed, so that it may have an unchecked name."""
        self.directory = directory
        self.previous = previous
        self.unreported: deque[Progress] = deque(maxlen=_UNREPORTED_MAX)
        self.stores = self._saved.stores
        self.code = self._saved.code
        self.unchecked: set[Position] = set()
        self.failures = self._saved.failures
        self.schemas: dict[int, SchemaOwner] = {}
        self.inherited = self.copied_at = Position(0)
        self.applying = b"", Position(0)
        self._loaded: Anchor | None = None
        self.unseen: list[Anchor] = []
        self.is_refused = False
        self._migrations: dict[int, int] = {}
        """`SnapshotHead.migrations` of the loaded snapshots, by epoch."""
        self.marked: Progress | None = None
        self.is_paused = False
        self.is_recounting = False
        if self._saved.uploads is not None:
            self.store_with(self._saved.uploads)

    @property
    def position(self) -> Position:
        """Position of the newest snapshot, also while it is being written; 0 for none."""
        return self._writer.position

    @property
    def saved(self) -> Position:
        """Position of the newest snapshot that is complete on the disk; 0 for none."""
        return self._writer.saved

    @property
    def failed_at(self) -> Position:
        """Position of a later snapshot that has failed; 0 for none."""
        return self._writer.failed_at

    @property
    def anchor(self) -> Anchor | None:
        """Last frame that the kernel has applied, or that its snapshot names."""
        position, loaded = self._kernel.position, self._loaded
        return (
            loaded
            if loaded is not None and loaded.end == position
            else anchor_before(*self.applying, position)
        )

    @property
    def running_build(self) -> int:
        """Number of the build, with the code that computes the state now."""
        kernel = self._kernel
        return self.build.running(kernel.acting.version) if isinstance(kernel, Kernel) else self.build.own

    @property
    def size_bytes(self) -> int:
        """Size of the newest snapshot that was written or loaded."""
        return self._writer.bytes

    @property
    def taken(self) -> int:
        """Number of snapshots written so far."""
        return self._writer.taken

    @property
    def is_marking(self) -> bool:
        """Whether a copy of the process still computes the digest at a marker, or writes that snapshot."""
        return self._writer.marking > 0

    @property
    def may_digest(self) -> bool:
        """Whether the budget allows a digest after a silence. A snapshot that waits for it goes first."""
        return self._budget.is_rested and not self._is_put_off and not self._writer.is_copying

    @property
    def is_copying(self) -> bool:
        """Whether a copy of the process encodes the state."""
        return self._writer.is_copying

    @property
    def copy_share(self) -> float:
        """See `SnapshotWriter.copy_share`."""
        return self._writer.copy_share

    @property
    def stored(self) -> Mapping[str, Position]:
        """Position of the newest snapshot that this replica has found or written in each store, by URL."""
        return {} if (uploads := self.uploads) is None else uploads.positions

    @property
    def uploads(self) -> Uploads | None:
        """Snapshots on their way to the stores; None without stores."""
        return self.markers.uploads

    def store_with(self, uploads: Uploads) -> None:
        """Pass the snapshots at markers to these uploads."""
        self.markers.store_with(uploads)

    # Starting.

    def begin(
        self,
        skips: frozenset[int] = frozenset(),
        *,
        upto: Position | None = None,
        is_doubtful: bool = False,
        is_agreed: bool = False,
        base: Base | None = None,
    ) -> Kernel | NativeKernel:
        """Create a kernel from the newest usable snapshot, or a new one.

        Args:
            skips: Known positions of inputs that the log skips.
            upto: Newest allowed position of a snapshot.
            is_doubtful: Whether later snapshots with state of another version must never be used again.
            is_agreed: Whether only snapshots at markers count, whose digests all replicas have compared.
            base: Export from which the state must descend. Without such a snapshot, the kernel is blank.

        Raises:
            ConfigError: The snapshot belongs to another service or another cluster.
            MisuseError: The code does not reproduce the state in the snapshot.
        """
        self.finish()
        if upto is None and self.code.is_new and self._has_begun and self._kernel.stopped is not None:
            # Changed code must not start from a snapshot behind its stop, or the log before that stays unchecked.
            upto = self._kernel.stopped.position
        if self._has_begun and isinstance(self._kernel, Kernel):
            # Otherwise the replica needs the memory of two states. If the load fails, nothing is left to save.
            self.is_paused = True
            self._kernel._drop_state()
        while self._released:
            self._released.popleft()[1]._drop_state()
        loaded = self.loader.load(skips, upto=upto, is_doubtful=is_doubtful, base=base, is_agreed=is_agreed)
        # The leader, or the log before a restart, may have named the schemas of a later position.
        self.schemas.update(loaded.schemas | self.schemas)
        self._use(loaded.kernel, loaded.inherited, newest=loaded.newest, size=loaded.size)
        self._loaded, self.unseen = loaded.anchor, self.directory.anchors_behind(loaded.kernel.position)
        self._migrations[loaded.kernel.epoch] = max(loaded.migrations, self._count_migrations())
        self.is_of_own_build |= self.build.has(loaded.build) and not self.code.names_other_code
        if loaded.kernel.reported and loaded.kernel.position == self.directory.copied_at():
            self.directory.forget_copies(before=loaded.kernel.position + 1)
        self.copied_at = min(self.directory.copied_at(), loaded.kernel.position)
        if loaded.is_fetched:
            self.markers.secure(loaded.kernel.epoch)
        return loaded.kernel

    def meet_build(self, build: int, checked_from: int, origin: Position) -> None:
        """Decide whether the code needs a check, given the build that the log names, and the position of the base.

        Invariant: only that build omits the check, and only if it starts from checked code's state, behind which it has
        reproduced the log before. So no older log runs under it, except to be compared.
        """
        newest = next(iter(self.directory.paths()), None)
        head = None if newest is None or position_of(newest) < origin else read_head(newest)
        is_checked = (
            origin >= checked_from if head is None else head.build != 0 and head.position >= checked_from
        )
        if (is_named := self.build.has(build)) and is_checked:
            self.is_of_own_build |= not self.code.names_other_code
        elif self._settings.check_code is not False:
            self.code.doubt(is_named=is_named, is_shared=head is not None and not self.build.has(head.build))
            self.directory.is_unchecked, self._is_confirming = True, False

    def accept_code(self) -> None:
        """Trust the code and its snapshots, because it has passed the check."""
        self._confirm()
        self.directory.is_unchecked = False
        self.code.accept()

    def _confirm(self) -> None:
        self.failures.write("new name of a checked snapshot", self.directory.confirm)
        self._is_confirming = self._writer.is_busy

    @property
    def lacks_migrations(self) -> bool:
        """Whether the code has fewer methods with `@migrates` for its epoch than code whose snapshot it has loaded."""
        kernel = self._kernel
        return isinstance(kernel, Kernel) and kernel._count_migrations() < self._count_migrations()

    def _count_migrations(self) -> int:
        kernel = self._kernel
        own = kernel._count_migrations() if isinstance(kernel, Kernel) else 0
        return max(own, self._migrations.get(kernel.epoch, 0))

    def saved_progress(self, skips: frozenset[int]) -> Progress | None:
        """Return the digest of the newest snapshot in the directory; None without one."""
        loaded = self.loader.load_saved(skips)
        return loaded.kernel.measure() if loaded is not None and loaded.kernel.is_registered else None

    def begin_at(self, start: ServiceStart) -> bool:
        """Let all kernels begin before the registration; return False if the present one is useless for that."""
        self.loader.start = start
        return self._kernel.begin_at(start)

    def expect_rules(self, rules: Mapping[int, Rules]) -> bool:
        """Let all kernels know the rules of epochs; return False if the present one has applied one by earlier ones."""
        self.loader.rules.update(rules)
        return all(self._kernel.expect_rules(*one) for one in rules.items())

    def follow(self, kernel: Kernel | NativeKernel) -> None:
        """Continue with a kernel from an export or a conversion. Snapshots that are being written are not awaited."""
        self._use(kernel, Position(0), newest=min(self.position, kernel.position), size=self.size_bytes)

    def release(self) -> Kernel | NativeKernel:
        """Continue without a state, and return a blank kernel."""
        self.failures.clear(SNAPSHOT)
        if self._has_begun and isinstance(self._kernel, Kernel):
            # The collector may never look at a kernel that was there at the start.
            self._released.append((self._clock() + FREE_AFTER_S, self._kernel))
        self._use(self.loader.kernel(None), Position(0), newest=self.position, size=self.size_bytes)
        return self._kernel

    def _use(
        self, kernel: Kernel | NativeKernel, inherited: Position, *, newest: Position, size: int
    ) -> None:
        self._kernel, self.inherited, self._has_begun = kernel, inherited, True
        self.marked, self.is_paused, self._began_at = None, False, kernel.position
        self._loaded, self.applying = None, (b"", Position(0))
        self.markers.on_kernel()
        self.unreported.clear()
        self._writer.follow(kernel, newest=newest, size=size)

    def discard(self, anchor: Anchor) -> None:
        """Forget the snapshot with an anchor that the log lacks, and what it has said about that log.

        Raises:
            StorageError: The snapshot cannot be renamed.
        """
        self.finish()
        self._saved.discard(anchor)
        self.schemas.clear()
        self.markers.forget_log()

    def drop_unchecked(self) -> None:
        """Take no more snapshots, and delete those of the check, because the code has failed it.

        Invariant: the correct code never starts from a state that refused code has computed.
        """
        self.is_paused = True
        self.finish()
        self.directory.delete_unchecked()

    def need(self, position: Position | None) -> None:
        """Retain the newest snapshot up to a position; None releases it."""
        self._saved.directory.needed = position

    # Following the log.

    def read(self, frames: bytes, at: Position) -> None:
        """Process a part of the log that the kernel has applied."""
        self.markers.read(self._kernel, frames, at)

    def mark(self) -> None:
        """Compute a digest and take a snapshot, because the kernel stands at a marker. Every replica does so.

        Invariant: markers never pile up copies of the process. One that finds too many is omitted, and a replica that
        needs a marker requests another one.

        Raises:
            As for `Kernel.mark`.
        """
        kernel = self._kernel
        facts = {"position": kernel.position}
        if self._writer.marking >= MARKING_MAX:
            text = "a snapshot is omitted, because earlier ones are still being taken: request it again later"
            _LOG.warning(text, extra={"facts": facts})
            return
        _LOG.info("the log requests a snapshot", extra={"facts": facts})
        self.markers.passed(kernel, is_saved=self._head() is not None)
        if self._writer.mark_in_copy(kernel, self._head()):
            return
        found = self._writer.mark_here(kernel)
        # The digest may have shown a divergence, so `_head` decides again.
        if (head := self._head()) is not None:
            self._writer.save(kernel, msgspec.structs.replace(head, digest=found.digest), may_copy=False)
        self._on_marked(found)

    def turn(self, *, reported_at: Position, is_ready: bool) -> None:
        """Process finished work, take a snapshot if one is due, and let the uploads work.

        Args:
            reported_at: Newest position whose digest entered the log by a report of this replica.
            is_ready: Whether the replica has caught up once. From then on, its work has a budget.
        """
        self._budget.is_routine = is_ready and not self.code.is_new
        while self._released and self._clock() >= self._released[0][0]:
            self._released.popleft()[1]._drop_state()
        kernel, writer = self._kernel, self._writer
        for found in writer.turn(kernel):
            self._on_marked(found)
        if self._is_confirming and not writer.is_busy:
            self._confirm()
        self.failures.turn()
        had_failed, self._has_failed = self._has_failed, SNAPSHOT in self.failures
        if self._has_failed:
            is_due = self.failures.is_due(SNAPSHOT)
        else:
            is_due = kernel.position - max(writer.position, self._began_at) >= self._settings.snapshot_bytes
            if had_failed and self.uploads is not None:
                # Only snapshots at markers reach the stores, and the failed ones may have been such.
                self.markers.demand()
        head = self._head() if is_due and not writer.is_busy else None
        self._is_put_off = head is not None and not self._budget.allows_snapshot
        if head is not None and not self._is_put_off:
            writer.save(kernel, head)
        is_writing = writer.is_busy or self.directory.is_unchecked
        self.markers.turn(reported_at=reported_at, is_writing=is_writing, has_failed=self._has_failed)

    def awaits_digest(self, upto: Position) -> bool:
        """Return whether changed code may still turn out to differ from the log, by a digest up to this position."""
        return self.code.is_new and self.computes_digest(upto)

    def computes_digest(self, upto: Position) -> bool:
        """Return whether a digest of this position or an earlier one has yet to be compared with the log."""
        return self._writer.computes_digest(upto)

    def _on_marked(self, found: Progress) -> None:
        facts = {"position": found.applied, "epoch": found.epoch, "digest": f"{found.digest:#018x}"}
        _LOG.info("the state at the marker has this digest", extra={"facts": facts})
        self.marked = found
        if self._kernel.is_in_charge and self._kernel.divergence is None:
            self.unreported.append(found)
            self.markers.on_digest(found)

    def _head(self) -> SnapshotHead | None:
        """Return the metadata of a snapshot at the current position; None if none is to be taken."""
        kernel = self._kernel
        mode = mode_of(kernel, is_code_new=self.code.is_new)
        # A replica that halts may also have stopped, with a state that is half changed.
        if not mode.takes_snapshots or kernel.stopped is not None or kernel.position <= self.position:
            return None
        if self.is_refused and not kernel.is_registered:
            return None
        # Invariant: state that may differ from the log is never saved where a restart would trust it.
        if kernel.observed_difference is not None or not self.code.may_save:
            return None
        # A replica that waits for the end of another version's epoch may have to end that epoch itself. It must then
        # find the frames that say so behind its snapshot.
        if kernel.awaited is not None or self.is_paused or self.is_recounting:
            return None
        # A kernel from an export, or behind the gap of a restore, gets its anchor with the next frame.
        if (anchor := self.anchor) is None:
            return None
        schemas = {number: (one.version, int(one.kind), one.owner) for number, one in self.schemas.items()}
        head = (
            msgspec.structs.replace(
                self._saved.head(kernel.position), inherited=self.inherited, schemas=schemas
            )
            .anchored(anchor)
            .migrated_by(self._count_migrations())
        )
        if self.code.is_new:
            self.unchecked.add(kernel.position)
        is_known = kernel.is_in_charge and (self.is_of_own_build or not self.code.is_new)
        return head.built_by(self.running_build) if is_known else head

    # Ending.

    def save(self) -> None:
        """Take a last snapshot in this process, if there is something new that may be saved.

        If that fails, an error is logged, and the next start uses the previous snapshot.
        """
        self.finish()
        if not self.code.is_new and (head := self._head()) is not None:
            self._writer.save(self._kernel, head, may_copy=False)

    def finish(self) -> None:
        """Wait until all current snapshots are on disk, or have failed."""
        self._writer.finish()
        if self._is_confirming:
            self._confirm()

    def close(self) -> None:
        """Finish, and stop the writer and the chores. Uploads are not awaited: they continue after the next start."""
        with contextlib.closing(self.chores):
            self._writer.close()
