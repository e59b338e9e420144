"""Exported states in a backup: their names in a store, and which of them a restore or an audit needs.

```text
clusters/CLUSTER/services/ID/exports/REQUEST-HASH.data       for a switch or a base; never deleted
```
The *base* of a service is its newest converted transfer, or its newest `base` export. Replicas without state start
there, and need no older code. A small export is part of the log. `sequencer.hosting` writes the others.
"""

import hashlib
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from sequencer._switch_records import (
    Base,
    Converted,
    Exported,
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
from sequencer.types import Position


def hash_of(parts: Iterable[bytes]) -> int:
    """Return the hash of an export, as the records contain it."""
    digest = hashlib.sha256()
    for part in parts:
        digest.update(part)
    return int.from_bytes(digest.digest()[:8], "little")


def export_name(cluster: str, service: int, exported: Exported, folder: str = "exports") -> str:
    """Return the name of an export in a store."""
    return f"clusters/{cluster}/services/{service}/{folder}/{exported.request:020d}-{exported.hash:016x}.data"


class BaseExport(NamedTuple):
    """Export that was, or still is, the base of a service."""

    service: int
    position: Position
    """Position of that base."""
    epoch: int
    since: Position
    """Position of the record that has made it the base."""
    record: Exported


class BaseFinder:
    """Finds the exports that move the base of one service. It must get the log in order."""

    def __init__(self, service: int) -> None:
        self._service = service
        self._requests: set[int] = set()
        self._transfer: int | None = None
        self._exported: Exported | None = None

    def read(self, frames: bytes, at: Position) -> list[BaseExport]:
        """Take verified frames, and return the bases that they complete."""
        found = []
        for position, _, record in read_records(frames, at, service=self._service):
            match record:
                case ExportWanted(purpose=ExportPurpose.BASE):
                    self._requests.add(position)
                case SwitchRecord(method=SwitchMethod.TRANSFER):
                    self._transfer = position
                case Exported(problem="") if record.request in self._requests:
                    base = Position(min(record.position, record.request))
                    found.append(BaseExport(self._service, base, record.epoch, position, record))
                case Exported() if record.request == self._transfer:
                    self._exported = record
                case Converted() if self._exported is not None and self._exported.request == record.request:
                    start = Position(record.start)
                    found.append(BaseExport(self._service, start, record.epoch, position, self._exported))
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
    """Return why no store has an export, in the folder of a cluster or of an ancestor; empty if one has it.

    Args:
        reads: Also compare its hash. Otherwise it is enough that a store lists it.

    Raises:
        ConfigError: Its key is missing.
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    record, problem = export.record, "is missing in"
    if record.place is not ExportPlace.STORE:
        return ""
    for store in stores:
        for owner, end in line_of(store, cluster):
            name = export_name(owner, export.service, record)
            if end is not None and end <= record.request:
                break
            for listed in (one for one in store.list(name.rpartition("/")[0]) if one.name == name):
                if _is_intact(store, name, record) if reads else not store.lacks_key(listed):
                    return ""
                problem = "is damaged in" if reads else "needs a missing key in"
    places = ", ".join(str(store.location) for store in stores)
    file = export_name("CLUSTER", export.service, record)
    return (
        f"The state with which epoch {export.epoch} goes on at {record.position} {problem} {places} ({file})."
    )


def _is_intact(store: ObjectStore, name: str, record: Exported) -> bool:
    try:
        return hash_of(store.download(name, record.size)) == record.hash
    except (CorruptionError, StorageError):
        return False
