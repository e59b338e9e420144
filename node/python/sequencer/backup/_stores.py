"""What an administrator does with the stores of a backup. None of it needs a running cluster."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import islice, permutations
from pathlib import Path

import msgspec

from sequencer._problems import Problem, Step, problem_of
from sequencer._system import _paths
from sequencer.backup._core_log import OnProgress, no_progress
from sequencer.backup._encryption import Encrypted, encrypt_store
from sequencer.backup._fetching import fetch_log, fetch_snapshots
from sequencer.backup._keys import needed_keys
from sequencer.backup._log_archive import LogArchive, log_archives
from sequencer.backup._origin import Origin, line_of, read_origin, readable_origins
from sequencer.backup._repair import ReadLog
from sequencer.backup._restoring import only_cluster
from sequencer.backup._returning import catch_up
from sequencer.backup._snapshots import SnapshotStore, snapshot_stores
from sequencer.backup._store_repair import repair_cluster
from sequencer.backup._summary import Summary, summarize
from sequencer.backup._verification import (
    Findings,
    LogCheck,
    SnapshotCopy,
    Verification,
    snapshot_copy,
    verify_log,
    verify_logs,
    verify_snapshots,
    with_known_gaps,
)
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import (
    ConfigError,
    CorruptionError,
    FailedError,
    NotAuthorizedError,
    SequencerError,
    StorageError,
    UnsupportedError,
)
from sequencer.object_store import ObjectStore
from sequencer.types import Position, service_id


class StoredRange(msgspec.Struct, frozen=True, kw_only=True):
    """Log without a gap that one store has of one cluster, from `start` up to `end`."""

    cluster: str
    start: int = msgspec.field(name="from")
    end: int = msgspec.field(name="to")
    store: str


class DeletedSnapshot(msgspec.Struct, frozen=True, kw_only=True):
    """Result of `BackupStores.delete_snapshot`.

    Attributes:
        stores: URLs of the stores from which it was deleted.
        kept: URLs of the stores whose copy is intact, and stays.
    """

    name: str
    position: int
    stores: tuple[str, ...]
    kept: tuple[str, ...]


class Repaired(msgspec.Struct, frozen=True, kw_only=True):
    """Something that `BackupStores.repair` has stored again."""

    cluster: str
    store: str
    repaired: str


class FetchedBackup(msgspec.Struct, frozen=True, kw_only=True):
    """Result of `BackupStores.fetch`.

    Attributes:
        start: First position in the directory.
        end: End of the log in the directory.
        snapshots: Position of the fetched snapshot, by the name of its service.
        oldest: First position in the stores. If it is below `start`, a gap lies between them.
    """

    cluster: str
    start: int
    end: int
    snapshots: dict[str, Position]
    oldest: int


def _raise(error: Exception) -> None:
    raise error


class BackupStores:
    """The object stores of a backup.

    A `cluster` argument is a UUID, and a `service` is the name or id of a service or gateway group. All methods raise
    `UnavailableError` or `NotAuthorizedError` if a store does not answer.

    Args:
        urls: URLs of the stores.

    Attributes:
        urls: The URLs, as they were given.
        stores: The opened stores, in the order of `urls`.

    Raises:
        ConfigError: There is no URL, or one is invalid, or names a directory that does not exist.
    """

    def __init__(self, urls: Sequence[str], environment: Environment = SYSTEM) -> None:
        if not urls:
            raise ConfigError("No object store is given: use --store.", path="store")
        self.urls = tuple(urls)
        self.stores = [ObjectStore(url, must_exist=True, environment=environment) for url in urls]

    def __str__(self) -> str:
        return ", ".join(str(store.location) for store in self.stores)

    def status(self, cluster: str | None = None) -> list[Summary]:
        """Return the points that can be restored, for each store and cluster, as far as the listings show it."""
        return [summarize(archive) for archive in self._archives(cluster)]

    def unarchived(self) -> dict[str, Origin]:
        """Return the origins of the restored clusters, except drills, that have no log of their own in any store."""
        found, archived = {}, {one.cluster for one in self._archives(None)}
        for store in self.stores:
            for cluster in sorted(set(store.folders("clusters")) - archived):
                with suppress(ConfigError, CorruptionError, UnsupportedError):
                    if (origin := read_origin(store, cluster)) is not None and origin.mode != "drill":
                        found[cluster] = origin
        return found

    def ranges(self, cluster: str | None = None) -> list[StoredRange]:
        """Return the stored ranges of the log, whether they can be restored or not."""
        return [
            StoredRange(cluster=one.cluster, start=start, end=end, store=str(one.store.location))
            for one in self._archives(cluster)
            for start, end in one.runs()
        ]

    def snapshots(self, service: str | None = None, *, cluster: str | None = None) -> list[SnapshotCopy]:
        """Return the stored snapshots, newest first for each service. Only their manifests are read."""
        return [
            snapshot_copy(one, found) for one in self._folders(service, cluster) for found in one.newest()
        ]

    def verify(
        self,
        service: str | None = None,
        *,
        cluster: str | None = None,
        ignored: Collection[str] = (),
        on_snapshots: OnProgress = no_progress,
        on_log: OnProgress = no_progress,
        on_keys: OnProgress = no_progress,
    ) -> Verification:
        """Read all snapshots and the whole log, and check that each cluster can be restored from each store.

        Damage is noted in its store, until a later verification passes.

        Args:
            service: Read only the snapshots of this service, and neither log nor keys.
            ignored: Services and gateway groups that need not be restorable, and accepted damage or gaps
                in FIX messages, as an error has named them.
            on_snapshots: Called with the bytes of snapshots that were read, and with all their bytes.
            on_log: The same for each log.
            on_keys: The same for the search for the keys of each store.
        """
        findings: dict[tuple[ObjectStore, str], Findings] = {}

        def findings_of(store: ObjectStore, owner: str) -> Findings:
            if (store, owner) not in findings:
                findings[store, owner] = Findings(store, owner, ignored)
            return findings[store, owner]

        snapshots = verify_snapshots(self._folders(service, cluster), on_snapshots, findings_of)
        checks = [
            (check, store)
            for store in (self.stores if service is None else ())
            for check in verify_logs(store, cluster, ignored, on_log, findings_of)
        ]
        unnoted = []
        for found in findings.values():
            try:
                found.write(is_whole=service is None)
            except SequencerError as error:
                unnoted.append(str(error))
        logs = [with_known_gaps(check, store) for check, store in checks]
        used = {one.store for one in snapshots} | {one.store for one in logs}
        empty = [url for store in self.stores if (url := str(store.location)) not in used]
        keys = [
            key
            for store in (self.stores if service is None else ())
            for key in needed_keys(store, cluster, on_keys)
        ]
        return Verification(
            snapshots=tuple(snapshots),
            logs=tuple(logs),
            empty_stores=tuple(empty),
            keys=tuple(keys),
            unnoted=tuple(unnoted),
        )

    def repair(
        self,
        cluster: str | None = None,
        *,
        nodes: Mapping[str, ReadLog] | None = None,
        on_progress: OnProgress = no_progress,
        on_refused: Callable[[NotAuthorizedError], None] = _raise,
        on_conflict: Callable[[SequencerError], None] = lambda _error: None,
    ) -> list[Repaired]:
        """Store again what is damaged or missing in one store, as far as another store or the nodes have it.

        `verify` afterwards tells what is left.

        Args:
            cluster: Repair only this cluster and its ancestors.
            nodes: Functions that read the log of running clusters, by their UUIDs.
            on_progress: Called with the checked bytes of one cluster in one store, and with all its bytes.
            on_refused: Called if a store refuses an object; the repair then goes on. By default, the error is raised.
            on_conflict: Called if a store cannot catch up with a restore, because it has another history. The repair
                goes on.
        """
        found = list(self._catch_up(cluster, on_refused, on_conflict))
        for store in self.stores:
            others = [one for one in self.stores if one is not store]
            wanted = [one for one in _with_objects(store) if cluster in {None, one}]
            # The list grows by each ancestor, whose name may be known only after the repair of an origin.
            for one in wanted:
                repaired = repair_cluster(
                    store, one, others, (nodes or {}).get(one), on_progress=on_progress, on_refused=on_refused
                )
                found += [
                    Repaired(cluster=one, store=str(store.location), repaired=what) for what in repaired
                ]
                if (origin := read_origin(store, one)) is not None and origin.cluster not in wanted:
                    wanted.append(origin.cluster)
        return found

    def _catch_up(
        self,
        cluster: str | None,
        on_refused: Callable[[NotAuthorizedError], None],
        on_conflict: Callable[[SequencerError], None],
    ) -> Iterator[Repaired]:
        for store, source in permutations(self.stores, 2):
            for one, origin in readable_origins(source):
                if cluster not in {None, one} or origin.mode == "drill" or origin.is_branch:
                    continue
                try:
                    for what in catch_up(store, one, source):
                        yield Repaired(cluster=one, store=str(store.location), repaired=what)
                except NotAuthorizedError as error:
                    on_refused(error)
                except (ConfigError, CorruptionError, StorageError) as error:
                    # Damage is what the rest of the repair is for.
                    if problem_of(error).code == "stores_disagree":
                        on_conflict(error)

    def encrypt(self, *, is_off: bool = False, on_progress: OnProgress = no_progress) -> list[Encrypted]:
        """Store all objects again under the first key of SEQUENCER_STORE_KEY, and refuse writers with other keys.

        This takes 20 s at least for each store. It may be interrupted and repeated.

        Args:
            is_off: Store them as plain text instead.
            on_progress: Called with the bytes of a store that are done, and with all its bytes.

        Raises:
            ConfigError: There is no key, or a store has no backup. Nothing was changed.
            StorageError: A store returns other data than it has received.
        """
        for store in self.stores:
            if not store.sealing.is_on:
                text = "SEQUENCER_STORE_KEY has no key."
                steps = (
                    Step("Set it to the new key, followed by all keys that the store has used."),
                    Step("{command} creates a key.", "backup new-key"),
                )
                raise Problem("wrong_store_key", text, {}, steps).error(
                    ConfigError, path="SEQUENCER_STORE_KEY"
                )
            if not store.folders("clusters"):
                raise ConfigError(f"There is no backup in {store.location}. Check the URL.", path="store")
        return [encrypt_store(one.only_decrypting() if is_off else one, on_progress) for one in self.stores]

    def verify_logs(self, cluster: str | None = None) -> list[LogCheck]:
        """Check each stored log like `verify`, but read only those snapshots that a restore needs."""
        return [verify_log(archive, (), no_progress, reads_fix=False) for archive in self._archives(cluster)]

    def delete_snapshot(
        self, service: str, position: int, *, cluster: str | None = None, descendant: str | None = None
    ) -> DeletedSnapshot:
        """Delete one snapshot from all stores. If some of its copies are damaged, delete only those.

        Args:
            cluster: The cluster that has stored the snapshot. May be None if only one has such a snapshot.
            descendant: If given, the snapshot must belong to this cluster, or to one that it was restored from.

        Raises:
            FailedError: No store has this snapshot, or it may be that of another cluster.
        """
        at = Position(position)
        copies = [one for one in self._folders(service, cluster) if one.is_stored_at(at)]
        owners = sorted({one.cluster for one in copies})
        if descendant is not None:
            line = {one.cluster for store in self.stores for one in line_of(store, descendant)}
            copies = [one for one in copies if one.cluster in line]
        if owners and len({one.cluster for one in copies}) != 1:
            text = (
                f"Nothing was deleted: a snapshot of {service} at {position} belongs to cluster "
                f"{' and to cluster '.join(owners)}."
            )
            step = Step("Name the one that you mean with --cluster.")
            raise Problem("ambiguous_name", text, steps=(step,)).error(FailedError)
        # The intact copy may be the only state of the service behind a gap in the log.
        doomed = [one for one in copies if len(copies) > 1 and one.is_damaged_at(at)] or copies
        deleted = tuple(str(one.store.location) for one in doomed if one.delete_at(at))
        if not deleted:
            where = "" if cluster is None else f" in cluster {cluster}; --cluster selects another stored one"
            text = f"No store has a snapshot of {service} at {position}{where}."
            step = Step("See {command}.", "backup list", (service,))
            facts = {"service": service, "position": position}
            raise Problem("no_snapshot", text, facts, (step,)).error(FailedError)
        kept = tuple(str(one.store.location) for one in copies if one not in doomed)
        return DeletedSnapshot(name=service, position=position, stores=deleted, kept=kept)

    def fetch(
        self,
        into: Path,
        *,
        cluster: str | None = None,
        with_snapshots: bool = False,
        on_progress: OnProgress = no_progress,
    ) -> FetchedBackup:
        """Write the newest log without a gap to a directory, in the format of a node's data.

        Args:
            cluster: May be None if the stores contain only one.
            with_snapshots: Also write the newest snapshot of each service, to `services/NAME` in the directory.
            on_progress: Called with the bytes of log that were written, and with all bytes.

        Raises:
            ConfigError: The stores have no log of this cluster, or the directory contains snapshots already.
            StorageError: The directory contains a log already, or cannot be written.
            CorruptionError: No store has an intact copy of a part.
        """
        if with_snapshots and _paths.exists(into / "services"):
            raise ConfigError(f"{into / 'services'} exists already. Choose another directory.", path="--into")
        cluster = cluster or only_cluster(self.stores)
        start, end = fetch_log(self.stores, cluster, into, on_progress)
        snapshots = fetch_snapshots(self.stores, cluster, into / "services") if with_snapshots else {}
        archives = (LogArchive(store, cluster=cluster) for store in self.stores)
        oldest = min(part.first for archive in archives for part in islice(archive.parts_from(), 1))
        return FetchedBackup(cluster=cluster, start=start, end=end, snapshots=snapshots, oldest=oldest)

    def _archives(self, cluster: str | None) -> list[LogArchive]:
        return [one for store in self.stores for one in log_archives(store) if cluster in {None, one.cluster}]

    def _folders(self, service: str | None, cluster: str | None) -> list[SnapshotStore]:
        """Select by id, because a damaged manifest has no name."""
        return [
            one
            for store in self.stores
            for one in snapshot_stores(store, cluster=cluster)
            if service is None or one.service == service_id(service) or str(one.service) == service
        ]


def _with_objects(store: ObjectStore) -> list[str]:
    """Return the clusters that have stored log or snapshots. The folder of an unfinished restore has neither."""
    return sorted(
        {one.cluster for one in log_archives(store)} | {one.cluster for one in snapshot_stores(store)}
    )
