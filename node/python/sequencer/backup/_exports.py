"""Exported states in a backup: their names in a store, and which of them a restore or an audit needs.

```text
clusters/CLUSTER/services/ID/exports/REQUEST-HASH.data       for a switch, a base or a repair; never deleted
clusters/CLUSTER/services/ID/links/EPOCH/REQUEST-HASH.data   exports with tables, which that of a switch may continue
```
The *base* of a service is its newest converted transfer, or its newest `base` export. Replicas without state start
there, and need no older code. A small export is part of the log. `sequencer.hosting` writes the others.
"""

import hashlib
from collections.abc import Iterable, Sequence
from functools import cache
from itertools import chain
from typing import NamedTuple

from msgspec.structs import replace

from sequencer._problems import problem_of
from sequencer._records._switch_records import (
    Base,
    Converted,
    Exported,
    ExportPart,
    ExportPlace,
    ExportPurpose,
    ExportWanted,
    SwitchMethod,
    SwitchRecord,
    read_records,
)
from sequencer.backup._archived_log import ArchivedLog
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._origin import line_of
from sequencer.errors import CorruptionError, StorageError
from sequencer.object_store import ObjectStore
from sequencer.object_store._bucket_errors import ColdObjectError
from sequencer.state_machine.exports import Parent, parent_of
from sequencer.types import Position


def hash_of(parts: Iterable[bytes | memoryview]) -> int:
    """Return the hash of an export, as the records contain it."""
    digest = hashlib.sha256()
    for part in parts:
        digest.update(part)
    return int.from_bytes(digest.digest()[:8], "little")


def export_name(cluster: str, service: int, exported: Exported, folder: str = "exports") -> str:
    """Return the name of an export in a store."""
    return f"clusters/{cluster}/services/{service}/{folder}/{exported.request:020d}-{exported.hash:016x}.data"


def links_of(epoch: int) -> str:
    """Return the folder of the exports that others of an epoch may continue."""
    return f"links/{epoch}"


def parent_record(child: Exported, parent: Parent) -> Exported:
    """Return the record of the export that a link continues, as far as a store needs it."""
    return replace(child, request=parent.request, hash=parent.hash, size=parent.size, place=ExportPlace.STORE)


class BaseExport(NamedTuple):
    """Export that was, or still is, the base of a service."""

    service: int
    position: Position
    """Position of that base."""
    epoch: int
    since: Position
    """Position of the record that has made it the base."""
    record: Exported
    parent: Parent | None = None
    """Export that this one continues, if this one is a link in the log."""

    @property
    def needs_store(self) -> bool:
        """Whether a part of it is not in the log."""
        return self.record.place is ExportPlace.STORE or self.parent is not None


class BaseFinder:
    """Finds the exports that move the base of one service. It must get the log in order."""

    def __init__(self, service: int) -> None:
        self._service = service
        self._requests: set[int] = set()
        self._transfer: int | None = None
        self._exported: Exported | None = None
        self._parent: Parent | None = None

    def read(self, frames: bytes, at: Position) -> list[BaseExport]:
        """Take verified frames, and return the bases that they complete."""
        found = []
        for position, _, record in read_records(frames, at, service=self._service):
            match record:
                case ExportWanted(purpose=ExportPurpose.BASE):
                    self._requests.add(position)
                case SwitchRecord(method=SwitchMethod.TRANSFER):
                    self._transfer = position
                case ExportPart(offset=0) if record.request == self._transfer:
                    self._parent = parent_of(record.data)
                case Exported(problem="") if record.request in self._requests:
                    base = Position(min(record.position, record.request))
                    found.append(BaseExport(self._service, base, record.epoch, position, record))
                case Exported() if record.request == self._transfer:
                    self._exported = record
                case Converted() if self._exported is not None and self._exported.request == record.request:
                    start = Position(record.start)
                    parent = self._parent if self._exported.place is ExportPlace.LOG else None
                    found.append(
                        BaseExport(self._service, start, record.epoch, position, self._exported, parent)
                    )
                case _:
                    pass
        return found


def find_base_export(archives: Sequence[LogArchive], service: int, base: Base, end: Position) -> BaseExport:
    """Read the stored log from a base on, up to the record that names its export, which lies before `end`.

    Raises:
        CorruptionError, StorageError: No store has that log intact.
    """
    log, finder = ArchivedLog(archives), BaseFinder(service)
    log.open(base.position, end)
    while (piece := log.read()) is not None:
        for found in finder.read(piece.frames, piece.at):
            if (found.position, found.epoch) == (base.position, base.epoch):
                return found
    raise StorageError(
        f"The stored log from {base.position} to {end} lacks the export of epoch {base.epoch}."
    )


def export_problem(stores: Sequence[ObjectStore], cluster: str, export: BaseExport, *, reads: bool) -> str:
    """Return why no store has an export, or one that it continues; empty if each of them is in some store.

    Args:
        cluster: The folders of its ancestors count as well.
        reads: Also compare the hashes. Otherwise only the first part of each object is read.

    Raises:
        ConfigError: A key is missing.
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    record, folder = export.record, "exports"
    if export.parent is not None:
        record, folder = parent_record(record, export.parent), links_of(record.epoch)
    search = _Search(stores, cluster, export.service, reads=reads)
    while record.place is ExportPlace.STORE:
        problem, parent = search.find(record, folder)
        if problem and folder != "exports" and not (of_repair := search.find(record, "exports"))[0]:
            problem, parent = of_repair
        if problem:
            places = ", ".join(str(store.location) for store in stores)
            file = export_name(cluster, export.service, record, folder)
            state = f"The state with which epoch {export.epoch} goes on at {record.position}"
            return f"{state} {problem} {places} ({file})."
        # fault: lost-link-is-not-missed
        if parent is None:
            break
        record, folder = parent_record(record, parent), links_of(record.epoch)
    return ""


class _Search:
    """Looks for exports in stores, and lists each folder once."""

    def __init__(self, stores: Sequence[ObjectStore], cluster: str, service: int, *, reads: bool) -> None:
        self._stores, self._service, self._reads = stores, service, reads
        self._line = cache(lambda store: list(line_of(store, cluster)))
        self._listing = cache(lambda store, folder: {one.name: one for one in store.list(folder)})

    def find(self, record: Exported, folder: str) -> tuple[str, Parent | None]:
        """Return what is wrong with an export, as a verb; or else the export that it continues."""
        problem = "is missing in"
        for store in self._stores:
            for owner, end in self._line(store):
                name = export_name(owner, self._service, record, folder)
                if end is not None and end <= record.request:
                    break
                if (listed := self._listing(store, name.rpartition("/")[0]).get(name)) is None:
                    continue
                try:
                    if self._reads or not store.lacks_key(listed):
                        return "", self._read_parent(store, name, record)
                    problem = "needs a missing key in"
                except ColdObjectError as error:
                    problem = (
                        f"must be retrieved from storage class {problem_of(error).facts['storage_class']} in"
                    )
                except CorruptionError, StorageError:
                    problem = "is damaged in"
        return problem, None

    def _read_parent(self, store: ObjectStore, name: str, record: Exported) -> Parent | None:
        parts = store.download(name, record.size)
        first = next(parts, b"")
        if (self._reads or len(first) == record.size) and hash_of(chain([first], parts)) != record.hash:
            raise StorageError(f"{name} has another hash")
        return parent_of(first)
