"""What a host keeps of its state: snapshots in its directory, their stored copies, and the record of its code."""

import logging
from collections.abc import Callable, Collection, Iterator
from typing import NamedTuple, Protocol

from sequencer._records._anchors import Anchor
from sequencer.backup import SnapshotStore, StoredSnapshot
from sequencer.environment import SYSTEM, Environment
from sequencer.hosting.code_check import CodeCheck
from sequencer.hosting.downloads import Downloads
from sequencer.hosting.failed_saves import FailedSaves
from sequencer.hosting.snapshots import Snapshot, SnapshotDirectory, SnapshotHead, check_belongs, position_of
from sequencer.hosting.uploads import Uploads
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_LOG = logging.getLogger(__name__)


class StateSettings(Protocol):
    """Settings that replicas and gateways have in common; `ServiceSettings` describes them."""

    @property
    def cluster(self) -> str: ...  # noqa: D102
    @property
    def stores(self) -> tuple[str, ...]: ...  # noqa: D102
    @property
    def snapshot_bytes(self) -> int: ...  # noqa: D102
    @property
    def store_bytes(self) -> int: ...  # noqa: D102
    @property
    def check_code(self) -> bool | None: ...  # noqa: D102


class StateOwner(NamedTuple):
    """Service or gateway group to which a state belongs."""

    id: int
    name: str
    version: int
    replica: int | None = None
    """Number of the replica; None for a gateway."""


class SavedState:
    """State directory and object stores of one host. The host decides what a snapshot contains, and when it is taken.

    Args:
        directory: Directory of the host, already entered.
        build: Build of a replica; 0 for a gateway.
        earlier_versions: Other versions whose stored snapshots the host can continue.

    Attributes:
        stores: Object stores that the settings name.
        code: Record of the code that has computed the snapshots in the directory.
        failures: Files of the directory that could not be saved.
        downloads: Source of stored snapshots.
        uploads: Snapshots on their way to the stores; None without stores.

    Raises:
        ConfigError: A URL names no store.
    """

    def __init__(
        self,
        settings: StateSettings,
        owner: StateOwner,
        directory: SnapshotDirectory,
        *,
        build: int = 0,
        earlier_versions: Collection[int] = (),
        environment: Environment = SYSTEM,
    ) -> None:
        self._cluster = settings.cluster
        self._owner = owner
        self.directory = directory
        self.stores = [ObjectStore(url, environment=environment) for url in settings.stores]
        is_gateway = owner.replica is None
        stores = [
            SnapshotStore(store, cluster=settings.cluster, service=owner.id, is_gateway=is_gateway)
            for store in self.stores
        ]
        self._folders = stores
        self.failures = FailedSaves(environment.clock)
        identity = f"{build:016x}" if settings.check_code and build else ""
        self.code = CodeCheck(directory.path, identity, self.failures)
        if settings.check_code or (settings.check_code is None and not is_gateway):
            # Changed code needs an older snapshot, from which it computes a part of the log again.
            directory.distance = settings.snapshot_bytes
        self.downloads = Downloads(
            directory, stores, cluster=settings.cluster, version=owner.version, previous=earlier_versions
        )
        self.uploads: Uploads | None = None
        if stores:
            self.uploads = Uploads(
                directory.path,
                stores,
                name=owner.name,
                replica=owner.replica or 0,
                # Replicas agree on the positions of stored snapshots by markers in the log. Gateways ask the store.
                spacing_bytes=settings.store_bytes if is_gateway else None,
                environment=environment,
            )

    def head(self, position: Position) -> SnapshotHead:
        """Return the metadata that every snapshot of this host has."""
        owner = self._owner
        return SnapshotHead(
            cluster=self._cluster, service=owner.id, name=owner.name, version=owner.version, position=position
        )

    def is_missing_in_a_store(self) -> bool:
        """Return whether a store has no snapshot from which another host could start. This blocks.

        Raises:
            SequencerError: A store cannot be read.
        """

        def has_one(folder: SnapshotStore) -> bool:
            found = (one for one in folder.usable() if isinstance(one, StoredSnapshot))
            return any(one.version == self._owner.version and folder.has_data(one) for one in found)

        return not all(map(has_one, self._folders))

    def snapshots(self) -> Iterator[Snapshot]:
        """Read the intact snapshots in the directory, newest first.

        Raises:
            ConfigError: One belongs to another service, group or cluster.
        """
        for snapshot in self.directory.whole():
            check_belongs(snapshot, cluster=self._cluster, service=self._owner.id)
            if snapshot.head.anchor in self.downloads.lost:
                self.directory.set_aside(snapshot.path)
            elif not self.downloads.is_left_over(snapshot.head.version):
                yield snapshot

    def discard(self, anchor: Anchor) -> None:
        """Never use the snapshots with an anchor again, because the log does not have that frame.

        Raises:
            StorageError: A snapshot cannot be renamed.
        """
        text = "a snapshot is skipped: the cluster has lost the log from which it was computed"
        _LOG.error(text, extra={"facts": {"position": anchor.end}})
        self.downloads.lost.add(anchor)
        for path in self.directory.paths():
            if position_of(path) == anchor.end:
                self.directory.set_aside(path)

    def restore[T](
        self,
        load: Callable[[Snapshot], T | None],
        *,
        at_least: Position | None = None,
        at_most: Position | None = None,
    ) -> T | None:
        """Offer snapshots to `load`, newest first, and return its first result that is not None.

        Object stores are used only if `load` takes no snapshot of the directory.

        Args:
            at_least: Oldest position of a snapshot that is worth a download.
            at_most: Newest such position.

        Raises:
            ConfigError: As for `snapshots`.
            StorageError: The directory cannot be written.
        """
        # A replica with a base, or one that goes back for a switch, can do without a stored snapshot.
        may_omit = self._owner.replica is not None and (at_least, at_most) != (None, None)
        downloads = self.downloads.fetch(at_least=at_least, at_most=at_most, may_omit=may_omit)
        while (found := self.restore_local(load)) is None:
            if next(downloads, None) is None:
                break
        return found

    def restore_local[T](self, load: Callable[[Snapshot], T | None]) -> T | None:
        """As `restore`, without the object stores."""
        return next((found for found in map(load, self.snapshots()) if found is not None), None)
