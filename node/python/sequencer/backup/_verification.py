"""Reads everything that a store has, and reports what is damaged or cannot be restored.

The archiver may merge and delete meanwhile. So an object that cannot be read counts only if it is still listed.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import takewhile
from typing import Final

import msgspec

from sequencer.backup._core_log import OnProgress
from sequencer.backup._core_states import CoreStates, StoredState
from sequencer.backup._exports import BaseFinder, export_problem
from sequencer.backup._fix_messages import verify_fix_messages
from sequencer.backup._keys import KeyUse, needed_start
from sequencer.backup._log_archive import LogArchive, log_archives
from sequencer.backup._log_parts import LogPart
from sequencer.backup._notes import read_cut
from sequencer.backup._origin import line_of
from sequencer.backup._points import LogPoint
from sequencer.backup._replacement import replacement_of
from sequencer.backup._restorable import StoredCluster
from sequencer.backup._snapshots import SnapshotStore, StoredSnapshot, snapshot_stores
from sequencer.errors import ConfigError, CorruptionError, SequencerError, StorageError, UnsupportedError
from sequencer.object_store import ObjectStore
from sequencer.object_store._sealing import MissingKeyError
from sequencer.types import Position

_SHOWN_MAX: Final = 10
"""Errors that are reported for one log. A missing key makes every part fail."""
_FIX_GAP_ADVICE: Final = (
    " If a gateway still has that day, delete the files `stored-*` in its folder of the day, and restart it. Or "
    "copy the day from another store. If the messages are lost for good, pass --accept {}."
)


class SnapshotCopy(msgspec.Struct, frozen=True, kw_only=True):
    """One snapshot of a service or gateway group in one store.

    Attributes:
        store: URL of the store.
        snapshot: What its manifest says; None if the manifest cannot be read.
        error: Why it cannot be used; None if no fault was found.
    """

    store: str
    snapshot: StoredSnapshot | None
    error: str | None = None


class LogCheck(msgspec.Struct, frozen=True, kw_only=True):
    """Result of reading the log of one cluster in one store.

    Attributes:
        error: Why it is damaged, or cannot be restored to its end; None if it can.
        warning: Evidence that the cluster had more log or FIX messages than the store has.
        gaps: Start and end of the log that the store lacks, although retention has not deleted it.
    """

    cluster: str
    store: str
    error: str | None
    warning: str | None
    gaps: tuple[tuple[int, int], ...] = ()


class Verification(msgspec.Struct, frozen=True, kw_only=True):
    """Result of `BackupStores.verify`.

    Attributes:
        empty_stores: URLs of the stores in which there was nothing to check.
        keys: The keys that the recovery window of each encrypted store needs.
    """

    snapshots: tuple[SnapshotCopy, ...]
    logs: tuple[LogCheck, ...]
    empty_stores: tuple[str, ...]
    keys: tuple[KeyUse, ...] = ()

    @property
    def is_intact(self) -> bool:
        """Whether each store has a backup, and all checks have passed."""
        errors = [one.error for one in self.snapshots] + [one.error for one in self.logs]
        return not self.empty_stores and not any(errors) and all(one.is_present for one in self.keys)


def snapshot_copy(folder: SnapshotStore, found: StoredSnapshot | SequencerError) -> SnapshotCopy:
    """Describe an entry of a folder's listing."""
    store = str(folder.store.location)
    if isinstance(found, SequencerError):
        return SnapshotCopy(store=store, snapshot=None, error=str(found))
    return SnapshotCopy(store=store, snapshot=found)


def verify_snapshots(folders: Sequence[SnapshotStore], on_progress: OnProgress) -> list[SnapshotCopy]:
    """Read all snapshots in these folders, and compare them with their hashes."""
    listed = [(folder, at, found) for folder in folders for at, found in manifests_in(folder)]
    whole = sum(found.bytes for _, _, found in listed if isinstance(found, StoredSnapshot))
    copies, done = [], 0
    for folder, (position, _), found in listed:
        copy = snapshot_copy(folder, found)
        if isinstance(found, StoredSnapshot):
            errors = _Errors()
            with errors.noting():
                folder.verify(found)
            copy = msgspec.structs.replace(copy, error=errors.joined())
            on_progress(done := done + found.bytes, whole)
        if copy.error is None or folder.is_stored_at(position):
            copies.append(copy)
    return copies


def manifests_in(
    folder: SnapshotStore,
) -> Iterator[tuple[tuple[Position, int], StoredSnapshot | SequencerError]]:
    """Yield position and version of each snapshot in the window, newest first, with its manifest or its fault."""

    def read(
        place: tuple[Position, int],
    ) -> tuple[tuple[Position, int], StoredSnapshot | SequencerError | None]:
        try:
            return place, folder.find(*place)
        except (ConfigError, CorruptionError, UnsupportedError) as error:
            return place, error

    places = sorted(folder.places(needed_start(folder.store, folder.cluster)), reverse=True)
    return ((place, found) for place, found in folder.store.read_ahead(places, read) if found is not None)


def verify_logs(
    store: ObjectStore, cluster: str | None, ignored: Collection[str], on_progress: OnProgress
) -> list[LogCheck]:
    """Check the log of one cluster or of all, also of those that have nothing but snapshots in the store."""
    clusters = {one.cluster for one in log_archives(store)}
    clusters |= {one.cluster for one in snapshot_stores(store) if any(one.places())}
    return [
        verify_log(LogArchive(store, cluster=one), ignored, on_progress)
        for one in sorted(clusters)
        if cluster in {None, one}
    ]


def verify_log(
    archive: LogArchive, ignored: Collection[str], on_progress: OnProgress, *, reads_fix: bool = True
) -> LogCheck:
    """Make the checks of a restore of `latest`, and read all other parts, core states, exports and FIX messages."""
    errors = _Errors()
    warning = None
    services: dict[int, str] = {}
    gaps: tuple[tuple[int, int], ...] = ()
    start = needed_start(archive.store, archive.cluster)
    with errors.noting():
        stored = StoredCluster([archive.store], archive.cluster, is_ignored=ignored.__contains__)
        gaps = tuple(_gaps(stored.runs(), kept_from(archive)))
        found = stored.state_at(LogPoint(), on_progress).services()
        services = {service: name for service, name, _ in found if name not in ignored}
        warning = stored.missing_end() or None
    # A damaged record keeps no copy from being restored.
    warnings = _Errors(*filter(None, [warning]))
    with warnings.noting():
        replacement_of(archive.store, archive.cluster)
    with errors.noting():
        for fault in verify_fix_messages(archive.store, archive.cluster) if reads_fix else ():
            if fault.gap and fault.gap in ignored:
                warnings.texts.append(fault.text)
            else:
                errors.texts.append(fault.text + (_FIX_GAP_ADVICE.format(fault.gap) if fault.gap else ""))
    warning = " ".join(warnings.texts[:_SHOWN_MAX]) or None
    states = CoreStates(archive.store, cluster=archive.cluster)
    for state, failed in archive.store.read_ahead(states.oldest(start), partial(_load, states)):
        if failed.texts and state in takewhile(state.__ge__, states.oldest(state.position)):
            errors.extend(failed)
    finders = [BaseFinder(service) for service in services]
    first, last = next(archive.parts_from(start), None), archive.last_part()
    for part, frames in archive.store.read_ahead(
        archive.parts_from(start), partial(_read, archive), LogPart.size
    ):
        with errors.noting():
            if not isinstance(frames, bytes):
                # A part that is no longer listed was merged meanwhile.
                if part == next((one for one, _ in archive.dated_parts(part.first) if one >= part), None):
                    raise frames
                continue
            for export in (one for finder in finders for one in finder.read(frames, part.first)):
                if problem := export_problem([archive.store], archive.cluster, export, reads=True):
                    errors.texts.append(
                        f"{problem} Service {services[export.service]} needs it for a restore to an earlier point, "
                        "and for a replay of that epoch. Copy it from another store if one has it."
                    )
        if first is not None and last is not None:
            on_progress(min(part.end, last.end) - first.first, last.end - first.first)
    store = str(archive.store.location)
    if errors.texts:
        errors.texts[0] = f"The log of {archive.cluster} in {store}: {errors.texts[0]}"
    # fault: verify-reads-only-snapshots/2
    return LogCheck(cluster=archive.cluster, store=store, error=errors.joined(), warning=warning, gaps=gaps)


def kept_from(archive: LogArchive) -> Position:
    """Return the position before which retention may have deleted the log of a cluster or of its ancestors."""
    cuts = (
        (read_cut(archive.store, cluster), end) for cluster, end in line_of(archive.store, archive.cluster)
    )
    return max(
        (min(cut.start, end or cut.start) for cut, end in cuts if cut is not None), default=Position(0)
    )


def _gaps(runs: Sequence[tuple[Position, Position]], position: Position) -> Iterator[tuple[int, int]]:
    for first, end in runs:
        if position < first:
            yield position, first
        position = max(position, end)


def _load(states: CoreStates, state: StoredState) -> tuple[StoredState, _Errors]:
    errors = _Errors()
    with errors.noting():
        states.load(state)
    return state, errors


def _read(archive: LogArchive, part: LogPart) -> tuple[LogPart, bytes | SequencerError]:
    try:
        return archive.try_fetch(part)
    except ConfigError as error:
        return part, error


class _Errors:
    """Reasons why something that is stored cannot be used."""

    def __init__(self, *texts: str) -> None:
        self.texts = list(texts)
        self._missing_keys: set[str] = set()

    @contextmanager
    def noting(self) -> Iterator[None]:
        """Note the error of a block. A store that does not answer ends the verification."""
        try:
            yield
        except (ConfigError, CorruptionError, StorageError, UnsupportedError) as error:
            # The keys are listed apart, so one object of each missing key is enough.
            keys = {one.key_id for one in (error, error.__cause__) if isinstance(one, MissingKeyError)}
            if not keys & self._missing_keys and str(error) not in self.texts[:_SHOWN_MAX]:
                self.texts.append(str(error))
            self._missing_keys |= keys

    def extend(self, other: _Errors) -> None:
        self.texts += other.texts
        self._missing_keys |= other._missing_keys

    def joined(self) -> str | None:
        texts = self.texts
        more = [f"{len(texts) - _SHOWN_MAX} more errors follow."] if len(texts) > _SHOWN_MAX else []
        return "\n".join([*texts[:_SHOWN_MAX], *more]) or None
