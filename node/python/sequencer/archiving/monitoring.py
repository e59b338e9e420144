"""Status of a running copy: how far the stores are behind the log, and how old the stored snapshots are.

| path | answers 200 |
| --- | --- |
| `/healthz` | while the process runs |
| `/readyz` | while all stores take the log |
| `/v1/backup` | always, with `BackupStatus` as JSON |
| any other | always, with the metrics |
"""

import logging
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from typing import Final
from wsgiref.simple_server import WSGIServer

import msgspec
from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from sequencer._probes import ProbeAnswer, serve_probes
from sequencer.archiving._archiver import Archiver
from sequencer.backup import StoredSnapshot, replacement_of, snapshot_stores
from sequencer.errors import SequencerError
from sequencer.object_store import ObjectStore

_LOG = logging.getLogger(__name__)
LATE_S: Final = 60.0
"""A store that has taken nothing for this long, although there is log to store, counts as failed."""
_LIST_EVERY_S: Final = 20.0
_LOOK_EVERY_S: Final = 2.0
"""Time between two looks for a cluster that replaces this one."""


class StoreStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Copy of the log in one store."""

    store: str
    position: int
    """The store has the log up to here."""
    waiting_s: float
    """Time for which the oldest missing log has been waiting."""
    is_restorable: bool
    """Whether a cluster can be restored from the end of the copy."""
    trouble: str
    """Why the store takes nothing; otherwise empty."""


class ServiceBackup(msgspec.Struct, frozen=True, kw_only=True):
    """Newest stored snapshot of one service."""

    name: str
    position: int
    stored_at: datetime


class BackupStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Status of a running copy."""

    commit: int
    """Newest known commit position of the log."""
    stores: tuple[StoreStatus, ...]
    services: tuple[ServiceBackup, ...]


class BackupMonitor(Collector):
    """Status of the archivers of one cluster, and of the snapshots in their stores.

    Args:
        cluster: UUID of the cluster.
        stores: Stores whose snapshots are listed regularly, in a separate thread.
        keep: Number of snapshots to keep of each version of a service; 0 keeps all.

    Attributes:
        replaced_by: UUID of the cluster that replaces this one; None without one.
    """

    def __init__(
        self, archivers: Sequence[Archiver], stores: Sequence[ObjectStore], *, cluster: str, keep: int = 0
    ) -> None:
        self._archivers = archivers
        self._keep = keep
        self._stores = stores
        self._cluster = cluster
        self._services: dict[str, ServiceBackup] = {}
        self.replaced_by: str | None = None

    def status(self) -> BackupStatus:
        """Return the current status."""
        return BackupStatus(
            commit=max(archiver.commit for archiver in self._archivers),
            stores=tuple(
                StoreStatus(
                    store=archiver.store,
                    position=archiver.position,
                    waiting_s=round(archiver.waiting_s, 1),
                    is_restorable=archiver.is_restorable,
                    trouble=archiver.trouble,
                )
                for archiver in self._archivers
            ),
            services=tuple(one for _, one in sorted(self._services.items())),
        )

    def list_snapshots(self) -> None:
        """Find the newest snapshot of each service, and delete those that are no longer needed.

        A snapshot counts once all stores contain it.
        """
        found: list[dict[str, ServiceBackup]] = []
        for store in self._stores:
            newest: dict[str, ServiceBackup] = {}
            for snapshots in snapshot_stores(store, cluster=self._cluster):
                if self._keep > 0 and (deleted := snapshots.thin(self._keep)):
                    facts = {"store": str(store.location), "positions": deleted}
                    _LOG.info("old snapshots deleted", extra={"facts": facts})
                first = next((one for one in snapshots.newest() if isinstance(one, StoredSnapshot)), None)
                if first is not None:
                    newest[first.name] = ServiceBackup(
                        name=first.name, position=first.position, stored_at=first.stored_at
                    )
            found.append(newest)
        names = set[str]().union(*found)
        self._services = {
            name: min((one[name] for one in found), key=lambda one: one.position)
            for name in names
            if all(name in one for one in found)
        }

    def start(self) -> None:
        """List the snapshots regularly in separate threads, and look for a replacement, until the process ends."""
        for name, work, every_s in (
            ("snapshots", self.list_snapshots, _LIST_EVERY_S),
            ("replacement", self.look_for_replacement, _LOOK_EVERY_S),
        ):
            threading.Thread(target=_repeat, args=(work, every_s), name=name, daemon=True).start()

    def look_for_replacement(self) -> None:
        """Set `replaced_by`. One store is enough: a restore may have reached only this one."""
        found = (replacement_of(store, self._cluster) for store in self._stores)
        self.replaced_by = next((by for by in found if by is not None), None)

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
            ("waiting_seconds", "Time for which the oldest missing log has been waiting."),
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


def _repeat(work: Callable[[], None], every_s: float) -> None:
    """Repeat a request to the stores for ever; an outage is logged once."""
    is_failing = False
    while True:
        try:
            work()
            is_failing = False
        except SequencerError as error:
            if not is_failing:
                facts = {"why": str(error)}
                _LOG.warning("a store cannot be read; trying again", extra={"facts": facts})
            is_failing = True
        time.sleep(every_s)


def serve_backup(monitor: BackupMonitor, address: str) -> WSGIServer:
    """Serve status, probes and metrics at host:port, in separate threads, until the process ends.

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
        registry, probes, address, {"/v1/backup": lambda _: msgspec.json.encode(monitor.status())}
    )
