"""Reads everything that a store has, and reports what is damaged or cannot be restored.

The archiver may merge and delete meanwhile. So an object that cannot be read counts only if it is still listed.

Invariant: damage that a verification finds is noted in the store, where `doctor` and the archiver see it. A
verification ends or accepts such a note only if the cluster has passed all its other checks in that store. Only
a cluster whose successor can be restored there need not be restorable to its end: it can take no further snapshot.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import takewhile
from typing import Final

import msgspec

from sequencer.backup._core_log import OnProgress
from sequencer.backup._core_states import CoreStates
from sequencer.backup._exports import BaseFinder, export_problem
from sequencer.backup._fix_messages import verify_fix_messages
from sequencer.backup._keys import KeyUse, needed_start
from sequencer.backup._log_archive import LogArchive, log_archives
from sequencer.backup._log_parts import LogPart
from sequencer.backup._manifests import short_hash
from sequencer.backup._notes import Damage, DamageNotes, damage_name, known_damage, read_cut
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
_UNUSABLE: Final = (ConfigError, CorruptionError, StorageError, UnsupportedError)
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
        end: Position at which a restore of `latest` would end; 0 if there is none.
    """

    cluster: str
    store: str
    error: str | None
    warning: str | None
    gaps: tuple[tuple[int, int], ...] = ()
    end: int = 0


class Verification(msgspec.Struct, frozen=True, kw_only=True):
    """Result of `BackupStores.verify`.

    Attributes:
        empty_stores: URLs of the stores in which there was nothing to check.
        keys: The keys that the recovery window of each encrypted store needs.
        unnoted: Why a store has not taken the notes about its damage, which `doctor` reads.
    """

    snapshots: tuple[SnapshotCopy, ...]
    logs: tuple[LogCheck, ...]
    empty_stores: tuple[str, ...]
    keys: tuple[KeyUse, ...] = ()
    unnoted: tuple[str, ...] = ()

    @property
    def is_intact(self) -> bool:
        """Whether each store has a backup, and all checks have passed."""
        errors = [one.error for one in self.snapshots] + [one.error for one in self.logs]
        return (
            not self.empty_stores
            and not any([*errors, *self.unnoted])
            and all(one.is_present for one in self.keys)
        )


class Findings:
    """The damage that one verification finds in one cluster of one store.

    Args:
        accepted: Names of the objects that a person gives up.
    """

    def __init__(self, store: ObjectStore, cluster: str, accepted: Collection[str]) -> None:
        self._notes = DamageNotes(store, cluster)
        self._accepted = {*accepted, *self._notes.names(Damage.ACCEPTED)}
        self._seen: list[str] = []
        self.has_failed = False

    @property
    def has_accepted(self) -> bool:
        """Whether a person has given up one of the damaged objects."""
        return not self._accepted.isdisjoint(self._seen)

    def is_accepted(self, name: str) -> bool:
        """Count an object as damaged, and return whether a person has given it up."""
        self._seen.append(name)
        return name in self._accepted

    def write(self, *, is_whole: bool) -> None:
        """Note the result in the store; `is_whole` says whether all objects of the cluster were read."""
        notes = self._notes
        if self.has_failed or not is_whole:
            notes.write(Damage.FOUND, self._seen)
        else:
            notes.write(Damage.ACCEPTED, self._seen)
            notes.write(Damage.OVER, sorted(set(notes.names(*Damage)).difference(self._seen)))


type FindingsOf = Callable[[ObjectStore, str], Findings]


def snapshot_copy(folder: SnapshotStore, found: StoredSnapshot | SequencerError) -> SnapshotCopy:
    """Describe an entry of a folder's listing."""
    store = str(folder.store.location)
    if isinstance(found, SequencerError):
        return SnapshotCopy(store=store, snapshot=None, error=str(found))
    return SnapshotCopy(store=store, snapshot=found)


def verify_snapshots(
    folders: Sequence[SnapshotStore], on_progress: OnProgress, findings_of: FindingsOf
) -> list[SnapshotCopy]:
    """Read all snapshots in these folders, and compare them with their hashes. Accepted ones are left out."""
    listed = [(folder, at, found) for folder in folders for at, found in manifests_in(folder)]
    whole = sum(found.bytes for _, _, found in listed if isinstance(found, StoredSnapshot))
    copies, done = [], 0
    for folder, (position, _), found in listed:
        copy, findings = snapshot_copy(folder, found), findings_of(folder.store, folder.cluster)
        failure = found if isinstance(found, SequencerError) else _failure(partial(folder.verify, found))
        if isinstance(found, StoredSnapshot):
            on_progress(done := done + found.bytes, whole)
        if failure is None:
            copies.append(copy)
        elif folder.is_stored_at(position):
            errors = _Errors(findings=findings)
            errors.note(failure, f"snapshot-{folder.service}-{position}")
            if errors.texts:
                findings.has_failed = True
                copies.append(msgspec.structs.replace(copy, error=errors.joined()))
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
    store: ObjectStore,
    cluster: str | None,
    ignored: Collection[str],
    on_progress: OnProgress,
    findings_of: FindingsOf,
) -> list[LogCheck]:
    """Check the log of one cluster or of all, also of those that have nothing but snapshots in the store."""
    clusters = {one.cluster for one in log_archives(store)}
    clusters |= {one.cluster for one in snapshot_stores(store) if any(one.places())}
    return [
        verify_log(LogArchive(store, cluster=one), ignored, on_progress, findings=findings_of(store, one))
        for one in sorted(clusters)
        if cluster in {None, one}
    ]


def verify_log(
    archive: LogArchive,
    ignored: Collection[str],
    on_progress: OnProgress,
    *,
    reads_fix: bool = True,
    findings: Findings | None = None,
) -> LogCheck:
    """Make the checks of a restore of `latest`, and read all other parts, core states, exports and FIX messages."""
    findings = findings or Findings(archive.store, archive.cluster, ignored)
    errors = _Errors(findings=findings)
    warning, end = None, 0
    services: dict[int, str] = {}
    gaps: tuple[tuple[int, int], ...] = ()
    start = needed_start(archive.store, archive.cluster)
    with errors.noting():
        stored = StoredCluster([archive.store], archive.cluster, is_ignored=ignored.__contains__)
        gaps = tuple(_gaps(stored.runs(), kept_from(archive)))
        latest = stored.state_at(LogPoint(), on_progress)
        services = {service: name for service, name, _ in latest.services() if name not in ignored}
        warning, end = stored.missing_end() or None, latest.position
    of_latest = [*errors.texts]
    # A damaged record keeps no copy from being restored.
    warnings = _Errors(*filter(None, [warning]))
    with warnings.noting():
        replacement_of(archive.store, archive.cluster)
    with errors.noting():
        for fault in verify_fix_messages(archive.store, archive.cluster) if reads_fix else ():
            if fault.gap and fault.gap in ignored:
                warnings.texts.append(fault.text)
            elif fault.gap:
                errors.texts.append(fault.text + _FIX_GAP_ADVICE.format(fault.gap))
            else:
                errors.note(StorageError(fault.text), f"fix-{short_hash(fault.text.encode())[:12]}")
    states = CoreStates(archive.store, cluster=archive.cluster)
    for state, failure in archive.store.read_ahead(
        states.oldest(start), lambda one: (one, _failure(partial(states.load, one)))
    ):
        if failure is not None and state in takewhile(state.__ge__, states.oldest(state.position)):
            errors.note(failure, f"state-{state.position}")
    finders = [BaseFinder(service) for service in services]
    first, last = next(archive.parts_from(start), None), archive.last_part()
    for part, frames in archive.store.read_ahead(
        archive.parts_from(start), partial(_read, archive), LogPart.size
    ):
        if not isinstance(frames, bytes):
            if archive.lists(part):
                errors.note(frames, damage_name(part.first, part.end))
            continue
        with errors.noting():
            for export in (one for finder in finders for one in finder.read(frames, part.first)):
                if problem := export_problem([archive.store], archive.cluster, export, reads=True):
                    errors.note(
                        StorageError(
                            f"{problem} Service {services[export.service]} needs it for a restore to an earlier "
                            "point, and for a replay of that epoch. Copy it from another store if one has it."
                        ),
                        f"export-{export.service}-{export.position}",
                    )
        if first is not None and last is not None:
            on_progress(min(part.end, last.end) - first.first, last.end - first.first)
    store = str(archive.store.location)
    if of_latest and errors.texts == of_latest and findings.has_accepted and _is_succeeded(archive, ignored):
        errors.texts.clear()
    warning = " ".join([*warnings.texts, *(() if errors.texts else errors.accepted)][:_SHOWN_MAX]) or None
    if errors.texts:
        findings.has_failed = True
        errors.texts[0] = f"The log of {archive.cluster} in {store}: {errors.texts[0]}"
    # fault: verify-reads-only-snapshots/2
    return LogCheck(
        cluster=archive.cluster, store=store, error=errors.joined(), warning=warning, gaps=gaps, end=end
    )


def _is_succeeded(archive: LogArchive, ignored: Collection[str]) -> bool:
    """Return whether a cluster that has replaced this one, or its replacement, can be restored from the same store."""
    store, cluster = archive.store, archive.cluster
    with suppress(*_UNUSABLE):
        while (successor := replacement_of(store, cluster)) is not None:
            if _can_be_restored(LogArchive(store, cluster=successor), ignored):
                return True
            cluster = successor
    return False


def _can_be_restored(archive: LogArchive, ignored: Collection[str]) -> bool:
    try:
        if not archive.has_log():
            return False
        StoredCluster([archive.store], archive.cluster, is_ignored=ignored.__contains__).state_at(LogPoint())
    except _UNUSABLE:
        return False
    return True


def with_known_gaps(check: LogCheck, store: ObjectStore) -> LogCheck:
    """Count the parts as gaps whose damage is noted: accepted ones, and those of the cluster's ancestors."""
    if check.error is not None or not (damaged := known_damage(store, check.cluster).parts):
        return check
    archive = LogArchive(store, cluster=check.cluster, damaged=damaged)
    return msgspec.structs.replace(check, gaps=tuple(_gaps(list(archive.runs()), kept_from(archive))))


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


def _failure(read: Callable[[], object]) -> SequencerError | None:
    try:
        read()
    except _UNUSABLE as error:
        return error
    return None


def _read(archive: LogArchive, part: LogPart) -> tuple[LogPart, bytes | SequencerError]:
    try:
        return archive.try_fetch(part)
    except ConfigError as error:
        return part, error


class _Errors:
    """Reasons why something that is stored cannot be used."""

    def __init__(self, *texts: str, findings: Findings | None = None) -> None:
        self.texts = list(texts)
        self.accepted: list[str] = []
        self._findings = findings
        self._missing_keys: set[str] = set()

    @contextmanager
    def noting(self) -> Iterator[None]:
        """Note the error of a block. A store that does not answer ends the verification."""
        try:
            yield
        except _UNUSABLE as error:
            self.note(error)

    def note(self, error: SequencerError, name: str = "") -> None:
        """Note an error. If it shows damage, `name` is that of its object in `DamageNotes`."""
        text = str(error)
        # The keys are listed apart, so one object of each missing key is enough.
        keys = {one.key_id for one in (error, error.__cause__) if isinstance(one, MissingKeyError)}
        if name and self._findings and not keys and isinstance(error, (CorruptionError, StorageError)):
            if self._findings.is_accepted(name):
                self.accepted.append(f"The loss of {name} is accepted.")
                return
            text += f" [{name}]"
        if not keys & self._missing_keys and text not in self.texts[:_SHOWN_MAX]:
            self.texts.append(text)
        self._missing_keys |= keys

    def joined(self) -> str | None:
        texts = self.texts
        more = [f"{len(texts) - _SHOWN_MAX} more errors follow."] if len(texts) > _SHOWN_MAX else []
        return "\n".join([*texts[:_SHOWN_MAX], *more]) or None
