"""Runs the parts of the archiver together: one copy for each store, their status, and the reports to the cluster."""

from base64 import b64decode
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from sequencer.admin import Admin, Connection
from sequencer.archiving._archiver import DELAY_S, Archiver
from sequencer.archiving._commit_watch import CommitWatch
from sequencer.archiving._mender import Mender
from sequencer.archiving._missed_move import MissedMove
from sequencer.archiving._node_log import NodeLog
from sequencer.archiving._reports import REPORT_BYTES, ArchiveReports
from sequencer.archiving._returning_store import ReturningStore
from sequencer.archiving._store_mark import StoreMark
from sequencer.archiving._upkeep import Upkeep
from sequencer.archiving._verifier import Verifier
from sequencer.archiving.monitoring import BackupMonitor, serve_backup
from sequencer.backup import LogArchive, store_name
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import ConfigError, SequencerError
from sequencer.hosting.fence import FenceWatch
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_TURN_S: Final = 0.1
_FENCE_EVERY_S: Final = 1.0


@dataclass(frozen=True, kw_only=True)
class ArchiverSettings:
    """Settings of `run_archiver`.

    Attributes:
        delay_s: Longest time until new log is stored.
        report_bytes: Amount of log after which the nodes are told that they may trim what is stored.
        keep_snapshots: Stored snapshots to keep of each version of a service; 0 keeps all. By default, all of the
            last week stay, and one of each earlier day.
        recovery_window_s: Delete what no restore to this last period needs; at least an hour. None deletes no log.
        takes_over: These stores replace those of the hold that names no store. A cluster has such a hold below cluster
            version 4, and after the finalization or a restore until its archiver has run.
        metrics: host:port for metrics, probes and the status as JSON; None for none.
    """

    delay_s: float = DELAY_S
    report_bytes: int = REPORT_BYTES
    keep_snapshots: int | None = None
    recovery_window_s: float | None = None
    takes_over: bool = False
    metrics: str | None = None


class ArchiverProcess:
    """The parts of one archiver. `run_archiver` runs them in threads; a test calls `turn` instead.

    Arguments and errors are those of `run_archiver`.

    Attributes:
        archivers: Copy of the log in each store.
        monitor: Their status.
    """

    def __init__(
        self,
        connection: Connection,
        settings: ArchiverSettings | None = None,
        *,
        environment: Environment = SYSTEM,
    ) -> None:
        if not connection.stores:
            raise ConfigError("No object store is given: use --store.", path="store")
        settings, admin = settings or ArchiverSettings(), Admin(connection, environment)
        cluster, addresses = admin.resolved().cluster, list(admin.resolved().addresses)
        urls = {store_name(url): url for url in connection.stores}
        stores = [ObjectStore(url, environment=environment) for url in urls.values()]
        self._reports = ArchiveReports(
            admin.log_client(role="operator"),
            report_bytes=settings.report_bytes,
            takes_over=settings.takes_over,
        )
        self._fence = FenceWatch(self._reports.send, stores, cluster, environment, every_s=_FENCE_EVERY_S)
        self._fence.wake()
        self._marks = [StoreMark(store, cluster, environment) for store in stores]
        self.archivers = [
            Archiver(
                admin.log_client(),
                addresses,
                archive,
                delay_s=settings.delay_s,
                saved_state=partial(_saved_state, admin),
                may_read=partial(self._reports.has_asked, store_name(archive.store)),
                upkeep=Upkeep(
                    archive,
                    keep_snapshots=settings.keep_snapshots,
                    recovery_window_s=settings.recovery_window_s,
                ),
                environment=environment,
            )
            for archive in (LogArchive(store, cluster=cluster) for store in stores)
        ]
        self._menders = [
            Mender(
                archiver,
                NodeLog(admin.log_client(), addresses, environment=environment),
                [other.archive for other in self.archivers if other is not archiver],
                environment,
            )
            for archiver in self.archivers
        ]
        self._verifier = Verifier(
            self._menders,
            NodeLog(admin.log_client(), addresses, environment=environment),
            self._reports.trim,
            environment,
        )
        self._returning = [
            ReturningStore(one, [other for other in stores if other is not one.archive.store], environment)
            for one in self.archivers
        ]
        self._missed = [
            MissedMove(one, [other for other in self.archivers if other is not one], environment)
            for one in self.archivers
        ]
        self.monitor = BackupMonitor(
            self.archivers,
            stores,
            cluster=cluster,
            watch=CommitWatch(admin.log_client(), addresses, environment=environment),
            environment=environment,
        )

    def turn(self) -> None:
        """Run one turn of every part, in the calling thread. Each waits for at most a tenth of a second."""
        for archiver in self.archivers:
            archiver.turn()
        self.report()

    def report(self) -> None:
        """Keep the status current, start repairs and trims, lift a fence, and report how much log each store has.

        Raises:
            NotAuthorizedError, ConfigError: Every store refuses the access.
        """
        refusals = [one for archiver in self.archivers if (one := archiver.refusal) is not None]
        if len(refusals) == len(self.archivers):
            raise refusals[0]
        known = self.monitor.replacements.newest
        self.monitor.turn()
        if (replacement := self.monitor.replacements.newest) not in (None, known):
            # A restore waits for this log, so a gap must not wait for the next regular check.
            for archiver in self.archivers:
                archiver.check.wake()
        for mender in self._menders:
            mender.turn()
        for returning in self._returning:
            returning.turn()
        for missed in self._missed:
            missed.turn()
        self._fence.turn()
        self._verifier.turn(self._fence.answer)
        for mark in self._marks:
            mark.turn(self._fence.answer)
        copies = (archiver.copied for archiver in self.archivers)
        position = min(Position(0) if copied is None else copied.end for copied in copies)
        self._reports.turn(
            position,
            _TURN_S,
            # The stored history replaces one that has begun on new disks.
            replaced_by=replacement
            or next((one.store for one in self.archivers if one.is_founded_again), None),
            stores=self._menders,
            is_unfenced=self._fence.is_unfenced,
        )


def run_archiver(
    connection: Connection,
    settings: ArchiverSettings | None = None,
    *,
    is_stopping: Callable[[], bool],
    environment: Environment = SYSTEM,
) -> None:
    """Copy the committed log to the stores of the connection until asked to stop, and then store what was read.

    Args:
        connection: Its credentials need the role `operator`. Its admin endpoints are only needed if the nodes have
            trimmed log that a store lacks.
        is_stopping: Called about ten times per second, in the calling thread.

    Raises:
        ConfigError: The connection names no store.
        SequencerError: The nodes refuse the access, or all stores do.
    """
    process = ArchiverProcess(connection, settings, environment=environment)
    archivers, server = process.archivers, None
    if settings is not None and settings.metrics is not None:
        server = serve_backup(process.monitor, settings.metrics, tls=connection.tls)
    has_ended = False

    def copy(archiver: Archiver) -> None:
        while not has_ended:
            archiver.turn()
        archiver.finish()

    # One thread copies to each store, so a slow store does not delay the others.
    with environment.executor("archiver", len(archivers)) as workers:
        running = [workers.submit(copy, archiver) for archiver in archivers]
        try:
            while not is_stopping() and not any(one.done() for one in running):
                process.report()
        finally:
            has_ended = True
            if server is not None:
                server.shutdown()
                server.server_close()
    for one in running:
        one.result()


def _saved_state(admin: Admin) -> bytes | None:
    """Return the newest snapshot of the core that a node has saved; None if no node returns one."""
    found: list[dict[str, Any]] = []
    for url in admin.connection.admin_endpoints:
        with suppress(SequencerError):
            found.append(admin.endpoint(url).send("GET", "/v1/saved-state", None))
    newest = max(found, key=lambda one: int(one["position"]), default=None)
    return None if newest is None else b64decode(newest["snapshot"])
