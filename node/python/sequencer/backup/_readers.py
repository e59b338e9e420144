"""Decides from where each service and gateway group of a stored cluster would compute its state.

Invariant: a service with a base starts from a snapshot behind that base, or from its export. An older snapshot, and its
registration, would need code that the service no longer has.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property
from typing import NamedTuple

from sequencer._native import CoreState, decode_version
from sequencer._switch_records import Base
from sequencer.backup._exports import BaseExport, export_problem, find_base_export
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._origin import line_of
from sequencer.backup._snapshots import SnapshotStore, StoredSnapshot, snapshot_stores
from sequencer.errors import ConfigError, CorruptionError, StorageError
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_LOG = logging.getLogger(__name__)


class Reader(NamedTuple):
    """Service or gateway group, which computes its state from the log."""

    name: str
    is_gateway: bool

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
    """

    def __init__(
        self, stores: Sequence[ObjectStore], cluster: str, is_ignored: Callable[[str], bool]
    ) -> None:
        self._stores = stores
        self._cluster = cluster
        self._is_ignored = is_ignored
        self._exports: dict[tuple[int, Base], BaseExport] = {}
        self.lost: dict[tuple[int, Base], LostBase] = {}

    @cached_property
    def snapshots(self) -> list[tuple[StoredSnapshot, SnapshotStore]]:
        """Snapshots of the cluster and its ancestors whose manifests can be read, newest first."""
        found: list[tuple[StoredSnapshot, SnapshotStore]] = []
        for store in self._stores:
            for cluster, end in line_of(store, self._cluster):
                for place in snapshot_stores(store, cluster=cluster):
                    # Replicas, too, look no further than the first manifest whose key is missing.
                    with suppress(ConfigError):
                        for one in place.newest(at_most=end):
                            found += [(one, place)] if isinstance(one, StoredSnapshot) else []
        return sorted(found, key=lambda one: one[0].position, reverse=True)

    def check_keys(self, state: CoreState) -> None:
        """Refuse if the key of a service's newest snapshot is missing: its replicas then use no older one."""
        for service, name, _ in state.services():
            for store in () if self._is_ignored(name) else self._stores:
                found = SnapshotStore(store, cluster=self._cluster, service=service).usable(
                    at_most=state.position
                )
                try:
                    next((one for one in found if isinstance(one, StoredSnapshot)), None)
                except ConfigError as error:
                    raise ConfigError(
                        f"Replicas of service {name} would not start. {error}", path=error.path
                    ) from error

    def starts(
        self, state: CoreState, begin: Position, position: Position, *, reads_all: bool = False
    ) -> dict[Reader, Position | None]:
        """Return where each one would begin to read, to get to a position; None if it cannot.

        Args:
            begin: Position from which one store has the log up to there.
            reads_all: Also read the snapshots and exports. Otherwise one that can start at 0 may be left out.
        """
        bases = bases_of(state)
        starts: dict[Reader, Position | None] = {}
        if begin == 0 and not reads_all and not bases:
            return starts
        for service, name, registered_at in state.services():
            reader, base = Reader(name, is_gateway=False), bases.get(service)
            if self._is_ignored(name):
                continue
            start = next(self.usable(reader, base, begin, position, reads_all=reads_all), None)
            if start is None and base is None:
                start = registered_at if registered_at >= begin else None
            elif start is None and base is not None and base.position >= begin:
                has_export = self._has_export(service, name, base, state.position, reads=reads_all)
                start = base.position if has_export else None
            starts[reader] = start
        for name in {one.name for one, _ in self.snapshots if one.is_gateway and one.position <= position}:
            if not self._is_ignored(name):
                reader = Reader(name, is_gateway=True)
                usable = self.usable(reader, None, begin, position, reads_all=reads_all)
                starts[reader] = next(usable, Position(0) if begin == 0 else None)
        return starts

    def usable(
        self, reader: Reader, base: Base | None, begin: Position, end: Position, *, reads_all: bool = False
    ) -> Iterator[Position]:
        """Yield the positions of the snapshots from which one can start, from `end` down to `begin`."""
        for one, place in self.snapshots:
            if (one.name, one.is_gateway) != reader or not begin <= one.position <= end:
                continue
            # At the position of a transfer, both versions may have a snapshot.
            is_current = (
                base is None
                or one.position > base.position
                or (one.position, one.version) == (base.position, decode_version(base.version)[1])
            )
            if is_current and (not reads_all or _is_intact(one, place)):
                yield Position(one.position)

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
        except (CorruptionError, StorageError) as error:
            problem = str(error)
        if problem:
            self.lost[key] = LostBase(name, base, since, problem)
        return not problem


def _is_intact(snapshot: StoredSnapshot, place: SnapshotStore) -> bool:
    try:
        place.verify(snapshot)
    except (CorruptionError, StorageError) as error:
        _LOG.error("a stored snapshot is skipped", extra={"facts": {"why": str(error)}})
        return False
    return True
