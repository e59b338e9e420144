"""Saves the exported state of a service in the log or in object stores, and loads it from there.

An export of up to 1 MiB crosses in the log, as `export_part` records. A larger one goes to the object stores if there
are any, and otherwise into the log, up to 64 MiB. In both cases, an `exported` record follows with its size and hash.

```text
clusters/CLUSTER/services/ID/exports/REQUEST-HASH.data       for a switch or a base; stays unless the switch is void
clusters/CLUSTER/services/ID/rehearsals/REQUEST-HASH.data    for a rehearsal; the newest few stay
clusters/CLUSTER/services/ID/links/EPOCH/REQUEST-HASH.data   for a rehearsal with tables; see `_export_chain`
```
REQUEST is the position of the record that asked for the export, with 20 digits. HASH has 16 hexadecimal digits.

Invariants:
1. The log names an export in a store only after at least one store has returned it intact.
2. A reader gets the bytes only if their size and hash are those in the `exported` record.
3. The first intact copy counts, when saving and when loading. No store waits for another one.
"""

import contextlib
import logging
import mmap
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Executor, Future
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Final, NamedTuple

from sequencer._problems import Problem, Step
from sequencer._records._switch_records import (
    LOG_EXPORT_BYTES_MAX,
    Exported,
    ExportPart,
    ExportPlace,
    ExportWanted,
    Record,
    SwitchRecord,
)
from sequencer._system._background import in_background, in_slices, is_in_background
from sequencer.backup import export_name, hash_of, line_of
from sequencer.backup._exports import links_of, parent_record
from sequencer.backup._store_race import first_answer, wait_for_any
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import ConfigError, CorruptionError, SequencerError, StorageError
from sequencer.object_store import ObjectStore
from sequencer.state_machine._links import LoadedExport, is_with_tables, load_export
from sequencer.state_machine._table_types import Tables
from sequencer.state_machine.exports import parent_of, read_export
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
SMALL_BYTES_MAX: Final = 1 << 20
"""Largest export that crosses in the log although there is a store."""
_WHOLE_BYTES_MAX: Final = 4 << 20
"""Largest export that is read with one request. A download asks for the size first, and starts threads."""
_HEAD_START_S: Final = 0.5
"""Time that a store gets to return an export before the next one is asked as well."""
_LASTING: Final = "exports"
_REHEARSALS: Final = "rehearsals"
_REHEARSALS_KEPT: Final = 3
"""Exports of rehearsals that a store keeps. A standby may still fetch one while newer ones are uploaded."""
_OPEN_MAX: Final = 8
"""Most unanswered requests that an `ExportReader` remembers. No replica answers older ones any more."""


def place_for(size: int, *, has_stores: bool) -> ExportPlace:
    """Return the place for an export of this size.

    Raises:
        ConfigError: It is too large for the log, and there is no store.
    """
    if size > SMALL_BYTES_MAX and has_stores:
        return ExportPlace.STORE
    if size > LOG_EXPORT_BYTES_MAX:
        text = (
            f"the state has {size >> 20} MiB, but at most {LOG_EXPORT_BYTES_MAX >> 20} MiB can cross in the log: give "
            "the replicas of both versions an object store (--store)"
        )
        raise Problem("store_needed", text).error(ConfigError, path="stores")
    return ExportPlace.LOG


class _Copy(NamedTuple):
    """Upload to one store. Its executor has one thread, so a later deletion waits for the upload."""

    store: ObjectStore
    executor: Executor
    future: Future[None]


class ExportUpload:
    """The concurrent uploads of one export to several stores."""

    def __init__(self, name: str, copies: Sequence[_Copy]) -> None:
        self._name = name
        self._copies = copies

    @property
    def is_stored(self) -> bool:
        """Whether a store has returned the export intact."""
        return any(one.future.done() and one.future.exception() is None for one in self._copies)

    @property
    def is_over(self) -> bool:
        """Whether all stores have finished."""
        return not self._running

    @property
    def error(self) -> BaseException | None:
        """Error of the last store, once all have failed."""
        return None if self._running or self.is_stored else self._copies[-1].future.exception()

    @property
    def _running(self) -> list[Future[None]]:
        return [one.future for one in self._copies if not one.future.done()]

    def wait(self, timeout_s: float) -> None:
        """Block until one more upload has finished, or for about `timeout_s`."""
        wait_for_any(self._running, timeout_s)

    def when_over(self, call: Callable[[], object]) -> None:
        """Run `call` after all uploads have finished. It may run more than once, and in any thread."""
        for one in self._copies:
            one.future.add_done_callback(lambda _: call() if self.is_over else None)

    def discard(self) -> None:
        """Delete the export from each store after its upload. A store that forbids deletion, or is down, keeps it."""
        for one in self._copies:
            one.executor.submit(_delete, one.store, self._name)


class ExportStores:
    """Exports of one service in object stores.

    Args:
        cluster: UUID of the cluster. A restored cluster also finds the exports of its ancestors.
    """

    def __init__(
        self, stores: Sequence[ObjectStore], *, cluster: str, service: int, environment: Environment = SYSTEM
    ) -> None:
        self._stores = stores
        self._cluster = cluster
        self._service = service
        self._environment = environment
        self._uploads: dict[ObjectStore, Future[None]] = {}
        self._unfinished: list[_Copy] = []
        self._fastest: ObjectStore | None = None

    def __len__(self) -> int:
        return len(self._stores)

    def save(
        self,
        path: Path | Iterable[bytes | memoryview],
        exported: Exported,
        *,
        is_lasting: bool,
        is_chained: bool = False,
    ) -> ExportUpload:
        """Start to upload the file of an export to the stores. Each upload reads its copy back to verify it.

        Args:
            path: The file, or pieces that each upload iterates over, perhaps several times.
            is_lasting: Whether a switch or the base needs the export. If not, it replaces those of older rehearsals,
                and busy stores get no copy unless all are busy, so that uploads do not pile up at a store that hangs.
            is_chained: Whether it is a lasting export of a rehearsal, which a link may continue.
        """
        folder = links_of(exported.epoch) if is_chained else _LASTING if is_lasting else _REHEARSALS
        name = export_name(self._cluster, self._service, exported, folder)
        idle = [one for one in self._stores if one not in self._uploads or self._uploads[one].done()]
        upload, copies = in_background(_upload, is_chained or not is_lasting), []
        for store in self._stores if is_lasting or not idle else idle:
            executor = self._environment.executor("exports", 1)
            self._uploads[store] = executor.submit(upload, store, name, path, exported)
            copies.append(_Copy(store, executor, self._uploads[store]))
            if not is_lasting:
                executor.submit(_thin, store, name.rpartition("/")[0])
        self._unfinished = [one for one in (*self._unfinished, *copies) if not one.future.done()]
        return ExportUpload(name, copies)

    def end_chains(self, first: Exported) -> None:
        """In the background, delete the chains of an epoch in front of an export that begins a new one."""
        folder = export_name(self._cluster, self._service, first, links_of(first.epoch)).rpartition("/")[0]
        for store in self._stores:
            self._environment.executor("exports", 1).submit(_thin, store, folder, first.request)
            # A link of an ended chain may still be on its way.
            for copy in self._unfinished:
                if copy.store is store and not copy.future.done():
                    copy.executor.submit(_thin, store, folder, first.request)

    def load(self, exported: Exported, *, is_chained: bool = False) -> bytes | memoryview:
        """Fetch one export from the first store that returns it intact. This blocks; any thread may call it.

        Args:
            is_chained: Whether it is probably a part of a chain.

        Returns:
            Its bytes. The tables in a large one can be loaded only once.

        Raises:
            SequencerError: No store returns it. If one of them could not be read, this is its error.
        """

        def fetch(store: ObjectStore) -> tuple[ObjectStore, bytes | memoryview] | None:
            links = links_of(exported.epoch)
            folders = (links, _LASTING, _REHEARSALS) if is_chained else (_LASTING, _REHEARSALS, links)
            data = self._load_from(store, exported, folders)
            return None if data is None else (store, data)

        stores = sorted(self._stores, key=lambda one: one is not self._fastest)
        ask = in_background(fetch, is_in_background())
        if (found := first_answer(stores, ask, self._environment, head_start_s=_HEAD_START_S)) is None:
            named = ", ".join(str(store.location) for store in self._stores)
            text = (
                f"The state that was exported at {exported.position} is in an object store, but "
                f"{f'not in {named}' if named else 'none is named'}. Name the store of the replicas that have "
                f"exported it (--store). If it is named, {exported.request:020d}-{exported.hash:016x}.data is lost."
            )
            raise Problem("store_needed", text).error(StorageError)
        self._fastest, data = found
        return data

    def _load_from(
        self, store: ObjectStore, exported: Exported, folders: Sequence[str]
    ) -> bytes | memoryview | None:
        for cluster, _ in line_of(store, self._cluster):
            for folder in folders:
                name = export_name(cluster, self._service, exported, folder)
                with contextlib.suppress(StorageError):
                    return _gather(_download(store, name, exported.size), exported, str(store.location))
        return None


def _upload(
    store: ObjectStore, name: str, content: Path | Iterable[bytes | memoryview], exported: Exported
) -> None:
    try:
        if isinstance(content, Path):
            store.upload(name, content)
        else:
            store._write_pieces(name, content)
        if hash_of(in_slices(_download(store, name, exported.size))) != exported.hash:
            raise StorageError(f"{store.location} returned other data for {name} than it had received.")
    except SequencerError as error:
        facts = {"store": str(store.location), "why": str(error)}
        _LOG.warning("an export could not be stored", extra={"facts": facts})
        raise


def _delete(store: ObjectStore, name: str) -> None:
    try:
        store.delete([name])
    except SequencerError as error:
        _LOG.info("the export of a void switch stays in a store", extra={"facts": {"why": str(error)}})


def _download(store: ObjectStore, name: str, size: int) -> Iterable[bytes]:
    """Return the parts of an export; the errors are those of `ObjectStore.download`."""
    if size > _WHOLE_BYTES_MAX:
        return store.download(name, size)
    data = store.read(name)
    if data is None or len(data) != size:
        raise StorageError(f"{store.location} has no object {name} of {size} bytes.")
    return [data]


def _thin(store: ObjectStore, folder: str, first: int | None = None) -> None:
    """Delete the exports in front of a request; by default all but the newest few. A store may forbid that."""
    try:
        requests = {one.name: one.name.rpartition("/")[2].partition("-")[0] for one in store.list(folder)}
        newest = sorted(set(requests.values()))[-_REHEARSALS_KEPT:]
        oldest = min(newest, default="") if first is None else f"{first:020d}"
        store.delete([name for name, request in requests.items() if request < oldest])
    except SequencerError as error:
        _LOG.info("old exports stay in a store", extra={"facts": {"why": str(error)}})


def _gather(parts: Iterable[bytes], exported: Exported, where: str) -> bytes | memoryview:
    """Return a verified export. A large one with tables lies in a map, which shrinks while they are loaded."""
    parts, is_mapped = iter(parts), False
    first = next(parts, b"")
    with contextlib.suppress(CorruptionError):
        is_mapped = exported.size > _WHOLE_BYTES_MAX and is_with_tables(first)
    if not is_mapped:
        data = b"".join(chain([first], parts))
        _verify(len(data), hash_of(in_slices([data])), exported, where)
        return data
    mapped = mmap.mmap(-1, exported.size, flags=mmap.MAP_PRIVATE)
    found = hash_of(
        part
        for part in in_slices(chain([first], parts))
        if mapped.write(part[: exported.size - mapped.tell()])
    )
    _verify(mapped.tell(), found, exported, where)
    return memoryview(mapped)


def _verify(size: int, found: int, exported: Exported, where: str) -> None:
    if (size, found) != (exported.size, exported.hash):
        text = (
            f"The state that was exported at {exported.position} is incomplete or damaged in {where} "
            f"({exported.request:020d}-{exported.hash:016x}.data)."
        )
        steps = (
            Step("If a replica still has the state, run {command};", "service snapshot"),
            Step("otherwise try {command}.", "backup verify", ("--repair",)),
        )
        raise Problem("backup_damaged", text, {"position": exported.position}, steps).error(
            CorruptionError, position=Position(exported.position)
        )


@dataclass(frozen=True)
class LoggedExport:
    """An export whose `exported` record has been read. It may have failed: see `record.problem`.

    Attributes:
        at: Position of the `exported` record.
        request: Record that asked for the export; None if the reader began behind it.
        parts: Data of the parts in the log.
    """

    record: Exported
    at: Position
    request: SwitchRecord | ExportWanted | None
    parts: Sequence[bytes]
    stores: ExportStores | None

    @property
    def needs_store(self) -> bool:
        """Whether loading it may have to wait for a store."""
        return self.record.place is ExportPlace.STORE or any(map(parent_of, self.parts[:1]))

    def load(self) -> bytes:
        """Return the verified bytes, with all rows of its tables. This blocks for stores; any thread may call it.

        Raises:
            CorruptionError: They are damaged, or the reader has missed parts.
            SequencerError: The export has no bytes, or no store returns them.
        """
        data = self.fetch()
        return bytes(data) if parent_of(data) is None else self.unpack(data).complete()

    def fetch(self, *, is_chained: bool = False) -> bytes | memoryview:
        """Return the bytes of this export alone; see `load` and `ExportStores.load`."""
        record = self.record
        if record.place is ExportPlace.LOG:
            return _gather(self.parts, record, "the log")
        if record.place is ExportPlace.STORE:
            return self._stores.load(record, is_chained=is_chained)
        raise StorageError(record.problem or f"The state at {record.position} has not left its process.")

    def unpack(
        self,
        data: bytes | memoryview,
        known: tuple[Exported, Tables] | None = None,
    ) -> LoadedExport:
        """Unpack the result of `fetch`. For a link, fetch the exports before it; the errors are those of `load`.

        Args:
            known: Another export, and its running tables. If it is in the chain, these are changed in place.
        """
        links = [data]
        tables: Tables = {}
        while (parent := parent_of(links[-1])) is not None:
            if known is not None and (known[0].request, known[0].hash) == parent[:2]:
                # fault: link-is-applied-to-the-wrong-tables/1
                tables = known[1]
                break
            links.append(self._stores.load(parent_record(self.record, parent), is_chained=True))
        while True:
            loaded = load_export(read_export(links.pop()), tables)
            if not links:
                return loaded
            tables = loaded.running

    @property
    def _stores(self) -> ExportStores:
        return self.stores or ExportStores((), cluster="", service=0)


class ExportReader:
    """Assembles the exports of one service from its records, which it must get in the order of the log.

    Args:
        stores: Source of the exports that are not in the log; None for none.
    """

    def __init__(self, stores: ExportStores | None = None) -> None:
        self._stores = stores
        self._requests: dict[int, SwitchRecord | ExportWanted] = {}
        self._parts: dict[int, list[bytes]] = {}

    def read(self, records: Iterable[tuple[Position, Position, Record]]) -> list[LoggedExport]:
        """Take the result of `read_records`, and return the exports that it completes."""
        found = (self.take(at, record) for at, _, record in records)
        return [one for one in found if one is not None]

    def take(self, at: Position, record: Record) -> LoggedExport | None:
        """Take the record at a position, and return the export that it completes, if any."""
        match record:
            case SwitchRecord() | ExportWanted():
                _remember(self._requests, at, record)
            case ExportPart(offset=0):
                _remember(self._parts, record.request, [record.data])
            case ExportPart() if record.request in self._parts:
                self._parts[record.request].append(record.data)
            case Exported():
                request, parts = self._requests.pop(record.request, None), self._parts.pop(record.request, [])
                return LoggedExport(record, at, request, parts, self._stores)
            case _:
                pass
        return None


def _remember[T](known: dict[int, T], request: int, value: T) -> None:
    known[request] = value
    if len(known) > _OPEN_MAX:
        del known[min(known)]
