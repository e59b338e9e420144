"""Status of a running copy: how far the stores are behind the log, and how old the stored snapshots are.

| path | answers 200 |
| --- | --- |
| `/healthz` | while the process runs |
| `/readyz` | while a leader answers, and all stores take the log |
| `/v1/backup` | always, with `BackupStatus` as JSON |
| any other | always, with the metrics |
"""

import logging
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import Final
from wsgiref.simple_server import WSGIServer

import msgspec
from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from sequencer.archiving._archiver import Archiver
from sequencer.archiving._commit_watch import SILENT_S, Commit, CommitWatch
from sequencer.archiving._replacement_watch import ReplacementWatch
from sequencer.archiving._upkeep import Task
from sequencer.backup import RestorableRange, ServiceWindow, StoredSnapshot, snapshot_stores
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import SequencerError
from sequencer.hosting._probes import ProbeAnswer, serve_probes
from sequencer.hosting.recurring import RecurringTask
from sequencer.object_store import ObjectStore
from sequencer.object_store._bucket_errors import ColdObjectError

_LOG = logging.getLogger(__name__)
LATE_S: Final = 60.0
"""A store that has taken nothing for this long, although there is log to store, counts as failed."""
_LIST_EVERY_S: Final = 20.0
_ASK_EVERY_S: Final = 1.0
_LOOK_EVERY_S: Final = 2.0
"""Time between two looks for a cluster that replaces this one."""


class StoreStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Copy of the log in one store."""

    store: str
    position: int
    """The store has the log up to here."""
    waiting_s: float
    """Time for which the oldest missing log has been waiting, or no leader has answered. Idle log does not count."""
    is_restorable: bool
    """Whether the last check found that the core, the services and the gateways can be restored to `position`.

    The log that was stored since has been read back. A known `window` ends at the checked position if this is true.
    """
    obstacle: str
    """Why they cannot; otherwise empty."""
    checked_at: datetime | None
    """Time of that check; None before the first one."""
    trouble: str
    """Why the store takes nothing, or gets nothing; otherwise empty."""
    upkeep_trouble: dict[str, str] = {}
    """Why a job such as merging or retention has failed the last time, by the name of that job."""
    damaged: tuple[str, ...] = ()
    """Objects that the archiver or `verify` has found damaged, and that are neither repaired nor accepted."""

    window: tuple[RestorableRange, ...] | None = None
    """Points that can be restored, oldest first, with gaps between the ranges; None while they are unknown."""
    surveyed_at: datetime | None = None
    """Time at which the points before the last check were checked."""
    services: tuple[ServiceWindow, ...] = ()
    """Each service and gateway group, also those without a snapshot. Their windows are empty while `window` is None."""


class ServiceBackup(msgspec.Struct, frozen=True, kw_only=True):
    """Newest stored snapshot of one service."""

    name: str
    position: int
    stored_at: datetime
    version: int | None = None
    """Version of its state, as the log encodes it; None in the status of releases before 0.3.0."""


class BackupStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Status of a running copy."""

    commit: int
    """Newest known commit position of the log."""
    commit_age_s: float | None
    """Everything that was acknowledged longer ago than this lies before `commit`; None until a leader has answered."""
    stores: tuple[StoreStatus, ...]
    services: tuple[ServiceBackup, ...]


class BackupMonitor(Collector):
    """Status of the archivers of one cluster, and of the snapshots in their stores.

    Args:
        cluster: UUID of the cluster.
        stores: Stores whose snapshots are listed regularly, on the executor.
        watch: Source of the commit position.
    """

    def __init__(
        self,
        archivers: Sequence[Archiver],
        stores: Sequence[ObjectStore],
        *,
        cluster: str,
        watch: CommitWatch,
        environment: Environment = SYSTEM,
    ) -> None:
        self._archivers = archivers
        self._stores = stores
        self._cluster = cluster
        self._watch = watch
        self._services: dict[str, ServiceBackup] = {}
        self._awaited: dict[Archiver, Commit] = {}
        """For each archiver, the commit position that it has to reach next."""
        self.replacements = ReplacementWatch(archivers, stores, cluster, watch)
        self._requests = [
            _recurring("commit", self.ask_leader, _ASK_EVERY_S, environment),
            _recurring("snapshots", self.list_snapshots, _LIST_EVERY_S, environment),
            *(
                _recurring("replacement", partial(self.replacements.look, one), _LOOK_EVERY_S, environment)
                for one in stores
            ),
        ]

    @property
    def replaced_by(self) -> str | None:
        """UUID of the cluster that replaces this one."""
        return None if (newest := self.replacements.newest) is None else newest.by

    def status(self) -> BackupStatus:
        """Return the current status."""
        newest = self._watch.newest
        # fault: commit-stands-still-in-an-outage
        return BackupStatus(
            commit=max(
                0 if newest is None else newest.position,
                *(max(archiver.commit, archiver.position) for archiver in self._archivers),
            ),
            commit_age_s=None if newest is None else self._watch.clock() - newest.asked_s,
            stores=tuple(map(self._store_status, self._archivers)),
            services=tuple(one for _, one in sorted(self._services.items())),
        )

    def _store_status(self, archiver: Archiver) -> StoreStatus:
        position, waiting_s, trouble = archiver.position, archiver.waiting_s, archiver.trouble
        if (awaited := self._awaited.get(archiver)) is not None and archiver.settled < awaited.position:
            waiting_s = max(waiting_s, self._watch.clock() - awaited.asked_s)
        if (silent_s := self._watch.silent_s) > SILENT_S:
            waiting_s = max(waiting_s, silent_s)
            trouble = (
                trouble or f"no leader answers, so the end of the log is unknown ({self._watch.why_silent})"
            )
        verdict = archiver.check.verdict
        obstacle, survey = verdict.obstacle, verdict.survey
        if (own := archiver.obstacle) and own != obstacle:
            obstacle, survey = own, None
        return StoreStatus(
            store=archiver.store,
            position=position,
            waiting_s=round(waiting_s, 1),
            is_restorable=not obstacle,
            obstacle=obstacle,
            checked_at=verdict.checked_at,
            window=None if survey is None else survey.window.ranges,
            surveyed_at=None if survey is None else survey.began_at,
            services=verdict.services,
            trouble=trouble,
            upkeep_trouble={} if archiver.upkeep is None else archiver.upkeep.trouble,
            damaged=archiver.check.damaged,
        )

    def ask_leader(self) -> None:
        """Find out how far the stores are behind the log."""
        self._watch.ask()
        if (newest := self._watch.newest) is not None:
            for archiver in self._archivers:
                if archiver.settled >= self._awaited.setdefault(archiver, newest).position:
                    self._awaited[archiver] = newest

    def list_snapshots(self) -> None:
        """Find the newest snapshot of each service.

        A snapshot counts once all stores contain it. Of a service and a gateway group of one name, the service counts.
        """
        found: list[dict[str, ServiceBackup]] = []
        for store in self._stores:
            newest: dict[str, ServiceBackup] = {}
            for snapshots in snapshot_stores(store, cluster=self._cluster):
                first = None
                with suppress(ColdObjectError):
                    for one in snapshots.newest():
                        if isinstance(one, StoredSnapshot) and (first is None or not one.is_gateway):
                            first = one
                            if not one.is_gateway:
                                break
                if first is not None:
                    newest[first.name] = ServiceBackup(
                        name=first.name,
                        position=first.position,
                        stored_at=first.stored_at,
                        version=first.version,
                    )
            found.append(newest)
        names = set[str]().union(*found)
        self._services = {
            name: min((one[name] for one in found), key=lambda one: one.position)
            for name in names
            if all(name in one for one in found)
        }

    def turn(self) -> None:
        """Start the requests to the leader and the stores that are due. A store that is down delays no other."""
        for request in self._requests:
            request.turn()
        self.replacements.turn()

    def is_ready(self) -> ProbeAnswer:
        """Return whether all stores take the log."""
        late = [one for one in self.status().stores if one.waiting_s > LATE_S]
        return ProbeAnswer(
            not late, "; ".join(one.trouble or f"{one.store} is slow" for one in late) or "ready"
        )

    def collect(self) -> Iterable[Metric]:
        """Return the current values of all metrics."""
        status = self.status()
        for name, text in (
            ("position_bytes", "Position up to which the store has the log."),
            ("lag_bytes", "Committed log that the store does not have yet."),
            (
                "waiting_seconds",
                "Time for which the oldest missing log has been waiting, or no leader has answered.",
            ),
        ):
            family = GaugeMetricFamily(f"sequencer_backup_{name}", text, labels=["store"])
            for one in status.stores:
                values = {
                    "position_bytes": one.position,
                    "lag_bytes": max(0, status.commit - one.position),
                    "waiting_seconds": one.waiting_s,
                }
                family.add_metric([one.store], values[name])
            yield family
        position = GaugeMetricFamily(
            "sequencer_backup_snapshot_position_bytes",
            "Position of the newest snapshot of a service that all stores have.",
            labels=["service"],
        )
        age = GaugeMetricFamily(
            "sequencer_backup_snapshot_time_seconds",
            "Time at which that snapshot was stored, in seconds since the Unix epoch.",
            labels=["service"],
        )
        for service in status.services:
            position.add_metric([service.name], service.position)
            age.add_metric([service.name], service.stored_at.timestamp())
        yield from (position, age)
        yield from _store_metrics(status.stores)


def _store_metrics(stores: Iterable[StoreStatus]) -> Iterable[Metric]:
    restorable = GaugeMetricFamily(
        "sequencer_backup_is_restorable",
        "Whether the newest point in the store can be restored.",
        labels=["store"],
    )
    damaged = GaugeMetricFamily(
        "sequencer_backup_damaged_objects",
        "Objects in the store that were found damaged, and are neither repaired nor accepted.",
        labels=["store"],
    )
    failing = GaugeMetricFamily(
        "sequencer_backup_upkeep_is_failing",
        f"Whether the last run of a task in the upkeep of a store has failed: {', '.join(Task)}.",
        labels=["store", "task"],
    )
    first, last, gaps, replay = (
        GaugeMetricFamily(f"sequencer_backup_{name}", text, labels=["store", "service"])
        for name, text in (
            (
                "window_start_time_seconds",
                "Oldest time to which a service can be restored, or the cluster if `service` is empty; in seconds "
                "since the Unix epoch.",
            ),
            ("window_end_time_seconds", "Newest such time."),
            ("window_gaps", "Gaps between these two times."),
            (
                "replay_bytes",
                "Log that a service replays after a restore, from its snapshot, base or registration.",
            ),
        )
    )
    for store in stores:
        restorable.add_metric([store.store], store.is_restorable)
        damaged.add_metric([store.store], len(store.damaged))
        for task in map(str, Task):
            failing.add_metric([store.store, task], task in store.upkeep_trouble)
        # Of a service and a gateway group of one name, the service counts.
        named = {one.name: one for one in reversed(store.services)}
        for name, window in {"": store.window, **{name: one.window for name, one in named.items()}}.items():
            if window:
                first.add_metric([store.store, name], window[0].first.timestamp())
                last.add_metric([store.store, name], window[-1].last.timestamp())
                gaps.add_metric([store.store, name], len(window) - 1)
        for name, one in named.items():
            if one.replay_from is not None:
                replay.add_metric([store.store, name], max(0, store.position - one.replay_from))
    return restorable, damaged, failing, first, last, gaps, replay


def _recurring(
    name: str, work: Callable[[], None], every_s: float, environment: Environment
) -> RecurringTask[[]]:
    """Return a task that repeats a request for ever; an outage is logged once."""
    is_failing = False

    def attempt() -> float:
        nonlocal is_failing
        try:
            work()
            is_failing = False
        except Exception as error:  # noqa: BLE001  # the log must be copied, whatever happens to its status
            if not is_failing:
                facts = {"why": str(error)}
                unexpected = None if isinstance(error, SequencerError) else error
                _LOG.warning(
                    "a store cannot be read; trying again", extra={"facts": facts}, exc_info=unexpected
                )
            is_failing = True
        return every_s

    return RecurringTask(name, attempt, environment)


def serve_backup(monitor: BackupMonitor, address: str, *, tls: str | None = None) -> WSGIServer:
    """Serve status, probes and metrics at host:port, in separate threads, until the process ends.

    Args:
        tls: Directory with the certificates; empty for no TLS. None takes it from SEQUENCER_TLS_DIR.

    Raises:
        StartError: The port is in use, or the address is invalid.
    """
    registry = CollectorRegistry(auto_describe=False)
    registry.register(monitor)
    ProcessCollector(registry=registry)
    probes = {
        "/healthz": lambda: ProbeAnswer(is_good=True, text="running"),
        "/readyz": monitor.is_ready,
    }
    return serve_probes(
        registry, probes, address, {"/v1/backup": lambda _: msgspec.json.encode(monitor.status())}, tls=tls
    )
