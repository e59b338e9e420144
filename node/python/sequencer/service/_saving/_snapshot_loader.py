"""Chooses the snapshot from which a replica starts, and creates its kernel.

1. Normally this is the newest usable snapshot in the directory. If there is none, it is the newest one in a store.
   Without either, the kernel starts at the beginning of the log.
2. Changed code starts from an older snapshot, so that it has outputs and digests to compare with the log.
3. A takeover limits the position, because state that another version has computed may be wrong behind it.
4. Snapshots from before the base, or of an earlier epoch, are ignored: their state has not led to the present one.
5. A snapshot that the code does not reproduce ends the replica. It takes no older one instead, and not the log: from
   there, changed code would compute another state, and report the correct replicas as divergent.
"""

import logging
from typing import NamedTuple, TypedDict

from sequencer._records._anchors import Anchor
from sequencer._records._bodies import OwnerKind, SchemaOwner
from sequencer._records._rules import Rules
from sequencer._records._starts import ServiceStart
from sequencer._records._switch_records import Base
from sequencer.errors import CorruptionError, RejectedError, UnavailableError, UnsupportedError
from sequencer.hosting.saved_state import SavedState
from sequencer.hosting.snapshots import Snapshot, is_marked
from sequencer.service._divergence import first_doubt
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._settings import ServiceSettings
from sequencer.service.machine_loader import Machines, Previous, native_of, python_machines
from sequencer.state_machine import BadInputPolicy, Kernel, MisuseError
from sequencer.state_machine.exports import Continued, Export
from sequencer.types import Position

_LOG = logging.getLogger(__name__)


class _KernelOptions(TypedDict):
    """Settings that kernels of both languages have in common."""

    service: int
    version: int
    replica: int
    progress_bytes: int
    bad_input: BadInputPolicy
    skips: frozenset[int]


class Loaded(NamedTuple):
    """A kernel that has just started, and what its snapshot says besides the state."""

    kernel: Kernel | NativeKernel
    schemas: dict[int, SchemaOwner]
    """Owners of the schemas that the log had registered by then."""
    inherited: Position = Position(0)
    """Position up to which another version has computed the state; 0 if there is none."""
    size: int = 0
    """Size of the snapshot; 0 without one."""
    newest: Position = Position(0)
    """Position of the newest valid snapshot, which may lie ahead of the kernel."""
    is_fetched: bool = False
    """Whether the snapshot has just come from a store."""
    anchor: Anchor | None = None
    """Last frame that the snapshot includes, if it names that frame."""
    build: int = 0
    """Build that has taken the snapshot, if it names one."""
    migrations: int = 0
    """See `SnapshotHead.migrations`."""


class SnapshotLoader:
    """Source of the kernels of one replica.

    Args:
        previous: State machines of previous versions, by version, whose state this one continues.

    Attributes:
        start: Start of the service, once it is known to lie before the registration.
        rules: Known rules, by epoch.
    """

    def __init__(
        self, settings: ServiceSettings, machines: Machines, previous: Previous, saved: SavedState
    ) -> None:
        self._settings = settings
        self._machines = machines
        self._previous = previous
        self._saved = saved
        self.start: ServiceStart | None = None
        self.rules: dict[int, Rules] = {}
        self._checked_to: Position | None = None
        """Position of the newest snapshot, if the first start used an older one to check the code."""

    def check_again(self) -> None:
        """Let the next `load` begin the check of changed code, as the first one does."""
        self._checked_to = None

    def load(
        self,
        skips: frozenset[int],
        *,
        upto: Position | None,
        is_doubtful: bool,
        base: Base | None,
        is_agreed: bool,
    ) -> Loaded:
        """Create a kernel; `ReplicaSnapshots.begin` describes the arguments."""
        if self._saved.code.is_new and upto is None and self._checked_to is None:
            earlier = self._load_for_check(skips, base)
            if earlier is not None:
                return earlier
        return self._load_newest(
            skips, upto, base, is_doubtful=is_doubtful, uses_stores=True, is_agreed=is_agreed
        )

    def load_saved(self, skips: frozenset[int]) -> Loaded | None:
        """Create a kernel from the newest usable snapshot in the directory; None without one."""
        return self._saved.restore_local(lambda snapshot: self._load_one(snapshot, skips))

    def recover(self, at_least: Position, *, may_omit: bool = False) -> bool:
        """Fetch a snapshot of this position or a later one for the next `load`; return whether there is one.

        Args:
            may_omit: Whether to leave out stores that do not answer soon.

        Raises:
            UnavailableError: There is none in the stores that can be read, but others cannot be read.
            StorageError: The directory cannot be written.
        """
        if self._checked_to is not None and self._checked_to >= at_least:
            # The next start uses the newest snapshot. It may be unusable, so this is tried once.
            self._checked_to = Position(0)
            return True
        downloads = self._saved.downloads
        if next(downloads.fetch(at_least=at_least, may_omit=may_omit), None) is not None:
            return True
        if (trouble := downloads.trouble) is not None:
            raise UnavailableError(
                f"The log begins at {at_least}, so this replica needs a snapshot from an object store: {trouble}",
                retry_after_s=5.0,
            ) from trouble
        return False

    def _load_for_check(self, skips: frozenset[int], base: Base | None) -> Loaded | None:
        """Create a kernel that computes a part of the log again, because the code has changed."""
        directory = self._saved.directory
        positions = directory.positions()
        self._checked_to = next(iter(positions), Position(0))
        if not positions:
            return None
        if base is not None:
            is_near = self._checked_to - base.position <= self._settings.snapshot_bytes
            oldest = min((one for one in positions if one >= base.position), default=Position(0))
            upto = Position(0) if is_near else max(oldest, directory.distant() or oldest)
            loaded = self._load_newest(skips, upto, base, is_doubtful=False, uses_stores=False)
        elif self._settings.version == 1 and self._checked_to <= self._settings.snapshot_bytes:
            # A later version may lack the code of one before it, and then needs the state in its snapshots.
            loaded = Loaded(self.kernel(None, skips), {}, newest=self._checked_to)
        else:
            upto = directory.distant() or positions[-1]
            loaded = self._load_newest(skips, upto, None, is_doubtful=False, uses_stores=False)
            if loaded.size == 0:
                return None
        facts = {"begin": loaded.kernel.position, "end": self._checked_to}
        _LOG.info("the code has changed, so a part of the log is computed again", extra={"facts": facts})
        return loaded

    def _load_newest(
        self,
        skips: frozenset[int],
        upto: Position | None,
        base: Base | None,
        *,
        is_doubtful: bool,
        uses_stores: bool,
        is_agreed: bool = False,
    ) -> Loaded:
        """Create a kernel from the newest usable snapshot up to a position, or without a snapshot."""
        newest = Position(0)
        oldest, epoch = (None, 0) if base is None else (base.position, base.epoch)

        def load(snapshot: Snapshot) -> Loaded | None:
            nonlocal newest
            if snapshot.head.position < (oldest or 0):
                return None
            if (upto is None or snapshot.head.position <= upto) and (
                is_marked(snapshot.path) or not is_agreed
            ):
                loaded = self._load_one(snapshot, skips)
                return loaded if loaded is not None and loaded.kernel.epoch >= epoch else None
            if is_doubtful and upto is not None and self._inherited(snapshot) > upto:
                self._saved.directory.set_aside(snapshot.path)
            else:
                newest = max(newest, Position(snapshot.head.position))
            return None

        saved, local = self._saved, self._saved.directory.positions()
        loaded = (
            saved.restore(load, at_least=oldest, at_most=upto) if uses_stores else saved.restore_local(load)
        )
        loaded = loaded or Loaded(self.kernel(None, skips), {})
        return loaded._replace(
            newest=max(newest, loaded.kernel.position),
            is_fetched=loaded.size > 0 and loaded.kernel.position not in local,
        )

    def _load_one(self, snapshot: Snapshot, skips: frozenset[int]) -> Loaded | None:
        """Create a kernel from a snapshot; log the reason and return None if it cannot be used."""
        settings, head = self._settings, snapshot.head
        try:
            kernel = self.kernel(snapshot.kernel, skips)
        except (CorruptionError, UnsupportedError, RejectedError) as error:
            _LOG.error("a snapshot is skipped", extra={"facts": {"path": snapshot.path, "why": str(error)}})
            return None
        except MisuseError:
            _LOG.error("a snapshot is refused", extra={"facts": {"path": snapshot.path}})
            raise
        if head.version != settings.version and (
            first_doubt(kernel.reported, replicas=settings.replicas) < head.position
        ):
            _LOG.warning(
                "a snapshot is skipped: replicas of the version that wrote it diverged",
                extra={"facts": {"path": snapshot.path, "version": head.version}},
            )
            self._saved.directory.set_aside(snapshot.path)
            return None
        schemas = {
            number: SchemaOwner(version, OwnerKind(kind), owner)
            for number, (version, kind, owner) in head.schemas.items()
            if number >= 0
        }
        _LOG.info("snapshot loaded", extra={"facts": {"position": kernel.position}})
        inherited, size = self._inherited(snapshot), len(snapshot.kernel)
        return Loaded(
            kernel, schemas, inherited, size, anchor=head.anchor, build=head.build, migrations=head.migrations
        )

    def _inherited(self, snapshot: Snapshot) -> Position:
        head = snapshot.head
        return Position(head.inherited if head.version == self._settings.version else head.position)

    def _options(self, skips: frozenset[int]) -> _KernelOptions:
        settings = self._settings
        return _KernelOptions(
            service=settings.service,
            version=settings.version,
            replica=settings.replica,
            progress_bytes=settings.progress_bytes,
            bad_input=settings.bad_input,
            skips=skips,
        )

    def continue_from(
        self,
        export: bytes | Export,
        *,
        epoch: int | None = None,
        number: int | None = None,
        skips: frozenset[int] = frozenset(),
    ) -> Continued[Kernel] | Continued[NativeKernel]:
        """Convert an export; see `Kernel.continue_from`. It uses no file and no thread."""
        options = self._options(skips)
        if (native := native_of(self._machines)) is not None:
            return NativeKernel.continue_from(export, [native], epoch=epoch, number=number, **options)
        machines = python_machines(self._machines)
        continued = Kernel.continue_from(
            export, machines, epoch=epoch, number=number, previous=self._previous, **options
        )
        continued.kernel.name = self._settings.name
        return continued

    def kernel(
        self, snapshot: bytes | memoryview | None, skips: frozenset[int] = frozenset()
    ) -> Kernel | NativeKernel:
        """Create a kernel from the bytes of a snapshot, or a blank one.

        Raises:
            RejectedError: The snapshot lacks the inputs that the service has had before its registration, or a
                release has written it that lacks the rules of its epoch.
        """
        kernel = self._create(snapshot, skips)
        if not all(kernel.expect_rules(*one) for one in self.rules.items()):
            text = "An earlier release has computed its state without the rules of its epoch."
            raise RejectedError(text, kind="strict_unsupported")
        if self.start is not None and not kernel.begin_at(self.start):
            text = f"Its state lacks the log from {self.start.first} on, where the service starts."
            raise RejectedError(text, kind="starts_earlier")
        return kernel

    def _create(self, snapshot: bytes | memoryview | None, skips: frozenset[int]) -> Kernel | NativeKernel:
        options = self._options(skips)
        if (native := native_of(self._machines)) is not None:
            return NativeKernel([native], snapshot=None if snapshot is None else bytes(snapshot), **options)
        machines = python_machines(self._machines)
        kernel = (
            Kernel(machines, previous=self._previous, **options)
            if snapshot is None
            else Kernel.restore(snapshot, machines, previous=self._previous, **options)
        )
        kernel.name = self._settings.name
        return kernel
