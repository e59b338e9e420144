"""Decides from where each service and gateway group of a stored cluster would compute its state.

Invariant: a service with a base starts from a snapshot behind that base, or from its export. An older snapshot, and its
registration, would need code that the service no longer has. No snapshot counts whose last frame the stored log
contradicts: replicas and gateways would skip it.
"""

import copy
import heapq
import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import islice, takewhile
from typing import NamedTuple

from sequencer._native import CoreState, decode_version
from sequencer._records._switch_records import Base
from sequencer.backup._exports import BaseExport, export_problem, find_base_export
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._origin import line_of
from sequencer.backup._snapshots import NEWEST_KEPT, SnapshotStore, StoredSnapshot, snapshot_stores
from sequencer.backup._stored_anchors import contradicts
from sequencer.errors import ConfigError, CorruptionError, StorageError, UnsupportedError
from sequencer.object_store import ObjectStore
from sequencer.object_store._bucket_errors import ColdObjectError
from sequencer.types import Position, service_id

_LOG = logging.getLogger(__name__)
type HasLog = Callable[[Position], bool]
"""Returns whether one store has the log from a position up to the point in question."""


class Reader(NamedTuple):
    """Service or gateway group, which computes its state from the log."""

    name: str
    is_gateway: bool
    id: int

    def __str__(self) -> str:
        return f"{'gateway group' if self.is_gateway else 'service'} {self.name}"


class LostBase(NamedTuple):
    """Base of a service whose export no store has."""

    name: str
    base: Base
    since: Position
    """Position of the record that has made it the base."""
    problem: str


def bases_of(state: CoreState) -> dict[int, Base]:
    """Return the bases in a state of the core, by the id of their service."""
    return {service: Base(*base) for service, base in state.bases().items()}


class Readers:
    """The services and gateway groups of one stored cluster. All methods block, and raise as `StoredCluster`.

    Attributes:
        lost: Bases whose export was needed so far, and not found.
        cold: For each id, why its newest snapshot in a cold storage class was skipped, as replicas would skip it.
    """

    def __init__(
        self, stores: Sequence[ObjectStore], cluster: str, is_ignored: Callable[[str], bool]
    ) -> None:
        self._stores = stores
        self._cluster = cluster
        self._is_ignored = is_ignored
        self._exports: dict[tuple[int, Base], BaseExport] = {}
        self._is_whole: dict[tuple[ObjectStore, StoredSnapshot], bool] = {}
        self.lost: dict[tuple[int, Base], LostBase] = {}
        self.cold: dict[int, ColdObjectError] = {}

    def only(self, reader: Reader) -> Readers:
        """Return the service and the gateway group with the name of a reader, with what is known about them so far."""
        other = copy.copy(self)
        other._is_ignored = reader.name.__ne__
        other._folders = [(place, end) for place, end in self._folders if place.service == reader.id]
        other.lost = {key: one for key, one in self.lost.items() if one.name == reader.name}
        return other

    @cached_property
    def _folders(self) -> list[tuple[SnapshotStore, Position | None]]:
        """Folders with snapshots of the cluster and its ancestors, each with the position up to which they count."""
        return [
            (place, end)
            for store in self._stores
            for cluster, end in line_of(store, self._cluster)
            for place in snapshot_stores(store, cluster=cluster)
        ]

    def _snapshots(
        self, service: int, at_most: Position | None
    ) -> Iterator[tuple[StoredSnapshot, SnapshotStore]]:
        """Yield the snapshots in the folders of one name whose manifests can be read, newest first."""
        each = [
            self._readable(place, min((one for one in (at_most, end) if one is not None), default=None))
            for place, end in self._folders
            if place.service == service
        ]
        return heapq.merge(*each, key=lambda one: one[0].position, reverse=True)

    def _readable(
        self, place: SnapshotStore, at_most: Position | None
    ) -> Iterator[tuple[StoredSnapshot, SnapshotStore]]:
        # Replicas, too, look no further than the first manifest that is cold, or whose key is missing.
        try:
            with suppress(ConfigError):
                yield from (
                    (one, place) for one in place.newest(at_most=at_most) if isinstance(one, StoredSnapshot)
                )
        except ColdObjectError as error:
            self.cold.setdefault(place.service, error)

    def snapshot_at(self, reader: Reader, position: Position) -> StoredSnapshot | None:
        """Return the snapshot of a reader at a position; None if it has none there."""
        found = (one for one, _ in self._snapshots(reader.id, position))
        same = takewhile(lambda one: one.position == position, found)
        return next((one for one in same if one.is_gateway == reader.is_gateway), None)

    def newest_behind(self, position: Position) -> StoredSnapshot | None:
        """Return the newest snapshot of all, if it lies behind a position."""
        services = {
            place.service for place, end in self._folders if end is None and any(place.places(position + 1))
        }
        newest = (next(self._snapshots(service, None), None) for service in services)
        found = (one for one, _ in filter(None, newest) if one.position > position)
        return max(found, key=lambda one: one.position, default=None)

    def next_snapshot(self, reader: Reader, position: Position) -> Position | None:
        """Return the first position behind one at which the folder of a reader has a snapshot."""
        found = (
            at
            for place, end in self._folders
            if place.service == reader.id
            for at, _ in islice(place.places(position + 1), 1)
            if end is None or at <= end
        )
        return min(found, default=None)

    def _gateways(self, state: CoreState, position: Position) -> Iterator[Reader]:
        """Yield the gateway groups that run in a state, or have stored a snapshot up to a position."""
        # Named readers have role groups too, but no state to compute.
        named = state.cursors()
        groups = {group: sessions for group, sessions in state.groups().items() if group not in named}
        # The session of a gateway is named GROUP/NAME, and the id of its group derives from GROUP.
        running = {
            group: session[:at]
            for group, sessions in groups.items()
            for session in sessions
            for at, character in enumerate(session)
            if character == "/" and service_id(session[:at]) == group
        }
        for service in sorted({place.service for place, _ in self._folders} | running.keys()):
            # A service of the same name may have stored any number of snapshots since.
            newest = islice(self._snapshots(service, position), None if service in groups else NEWEST_KEPT)
            found = (one.name for one, _ in newest if one.is_gateway)
            if (name := running.get(service) or next(found, None)) is not None:
                yield Reader(name, is_gateway=True, id=service)
            elif self._is_hidden(service, state, position):
                yield Reader(str(service), is_gateway=True, id=service)

    def _is_hidden(self, service: int, state: CoreState, position: Position) -> bool:
        """Return whether only cold manifests could tell if a folder is that of a gateway group."""
        if service not in self.cold or any(service == one for one, _, _ in state.services()):
            return False
        oldest = self.next_snapshot(Reader("", is_gateway=True, id=service), Position(0))
        return oldest is not None and oldest <= position and not any(self._snapshots(service, position))

    def check_keys(self, state: CoreState, *, of_all: bool = False) -> None:
        """Refuse if the key of a service's newest snapshot is missing: its replicas then use no older one.

        Args:
            of_all: Also refuse if a folder's newest manifest cannot be read, which may hide a gateway group.
        """
        for place, end in self._folders if of_all else ():
            at_most = state.position if end is None else min(state.position, end)
            if isinstance(newest := next(place.newest(at_most=at_most), None), UnsupportedError):
                raise newest
        for service, name, _ in state.services():
            if not self._is_ignored(name) and (error := self._missing_key(service, state.position)):
                raise ConfigError(
                    f"Replicas of service {name} would not start. {error}", path=error.path
                ) from error

    def _missing_key(self, service: int, position: Position) -> ConfigError | None:
        """Return the error if the key of a service's newest snapshot up to a position is missing."""
        try:
            for store in self._stores:
                found = SnapshotStore(store, cluster=self._cluster, service=service).usable(at_most=position)
                with suppress(ColdObjectError):
                    next((one for one in found if isinstance(one, StoredSnapshot)), None)
        except ConfigError as error:
            return error
        return None

    def starts(
        self, state: CoreState, has_log: HasLog, position: Position, *, reads_all: bool = False
    ) -> dict[Reader, Position | None]:
        """Return where each one would begin to read, to get to a position; None if it cannot.

        Args:
            reads_all: Also read the snapshots and exports.
        """
        bases = bases_of(state)
        starts: dict[Reader, Position | None] = {}
        for service, name, registered_at in state.services():
            reader, base = Reader(name, is_gateway=False, id=service), bases.get(service)
            if self._is_ignored(name):
                continue
            start = next(self.usable(reader, base, has_log, position, reads_all=reads_all), None)
            replays = start is None and not self._missing_key(service, position)
            if replays and base is None:
                start = registered_at if has_log(registered_at) else None
            elif replays and base is not None and has_log(base.position):
                has_export = self._has_export(service, name, base, state.position, reads=reads_all)
                start = base.position if has_export else None
            starts[reader] = start
        for reader in self._gateways(state, position):
            if not self._is_ignored(reader.name):
                start = next(self.usable(reader, None, has_log, position, reads_all=reads_all), None)
                starts[reader] = Position(0) if start is None and has_log(Position(0)) else start
        return starts

    def usable(
        self, reader: Reader, base: Base | None, has_log: HasLog, end: Position, *, reads_all: bool = False
    ) -> Iterator[Position]:
        """Yield the positions of the snapshots from which one can start, from `end` backwards."""
        for one, place in self._snapshots(reader.id, end):
            if (base is not None and one.position < base.position) or not has_log(Position(one.position)):
                return
            if (one.name, one.is_gateway) != (reader.name, reader.is_gateway):
                continue
            # At the position of a transfer, both versions may have a snapshot.
            is_current = (
                base is None
                or one.position > base.position
                or (one.position, one.version) == (base.position, decode_version(base.version)[1])
            )
            if is_current and not self._is_lost(one) and self._is_intact(one, place, reads=reads_all):
                yield Position(one.position)

    def _is_intact(self, snapshot: StoredSnapshot, place: SnapshotStore, *, reads: bool) -> bool:
        """A snapshot that has failed once counts no more, so a refusal names no point that needs it."""
        key = place.store, snapshot
        try:
            if key not in self._is_whole:
                self._is_whole[key] = reads or place.has_data(snapshot)
                if not reads and self._is_whole[key]:
                    place.store._sample(place._name_of(snapshot))
            if reads and self._is_whole[key]:
                place.verify(snapshot)
        except ColdObjectError as error:
            self.cold.setdefault(snapshot.service, error)
            self._is_whole[key] = False
        except (CorruptionError, StorageError) as error:
            _LOG.error("a stored snapshot is skipped", extra={"facts": {"why": str(error)}})
            self._is_whole[key] = False
        return self._is_whole[key]

    def _is_lost(self, snapshot: StoredSnapshot) -> bool:
        archives = (LogArchive(store, cluster=self._cluster) for store in self._stores)
        return any(contradicts(archive, snapshot.anchor) for archive in archives)

    def find_lost(self, state: CoreState, begin: Position) -> None:
        """Add to `lost` the bases of a state whose export no store lists, whether a snapshot replaces them or not."""
        bases = bases_of(state)
        for service, name, _ in state.services():
            if service in bases and bases[service].position >= begin and not self._is_ignored(name):
                self._has_export(service, name, bases[service], state.position, reads=False)

    def _has_export(self, service: int, name: str, base: Base, end: Position, *, reads: bool) -> bool:
        key, since = (service, base), base.position
        if key in self.lost:
            return False
        try:
            if key not in self._exports:
                archives = [LogArchive(store, cluster=self._cluster) for store in self._stores]
                self._exports[key] = find_base_export(archives, service, base, end)
            since = self._exports[key].since
            problem = export_problem(self._stores, self._cluster, self._exports[key], reads=reads)
        except (ColdObjectError, CorruptionError, StorageError) as error:
            problem = str(error)
        if problem:
            self.lost[key] = LostBase(name, base, since, problem)
        return not problem
