"""Reads the log of a cluster from object stores alone, without a node or a copy on this host."""

from collections.abc import Iterator, Sequence

from sequencer._problems import Problem, Step
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import ConfigError
from sequencer.replay._earlier_log import EarlierLog, EarlierPart
from sequencer.replay._log_history import LogHistory, Scanned, Survey
from sequencer.types import Position, Term


class StoredLog(LogHistory):
    """The log in the stores of a backup, up to their end at the time when this object is created.

    It includes the log of the clusters from which this one was restored.
    No node serves a frame, so `start` is the end of the stored log.

    Args:
        stores: URLs of the stores.
        cluster: UUID of the cluster; may be None if the stores contain only one.

    Raises:
        ConfigError: The stores have no log of this cluster, or several clusters and none is selected.
        UnavailableError, NotAuthorizedError: A store does not answer. It may have the newest log.
    """

    def __init__(
        self, stores: Sequence[str], *, cluster: str | None = None, environment: Environment = SYSTEM
    ) -> None:
        # The libraries of the stores load slowly, and other replays do not need them.
        from sequencer.backup import BackupStores, LogArchive, only_cluster

        opened = BackupStores([stores] if isinstance(stores, str) else stores, environment)
        self.cluster = cluster or only_cluster(opened.stores)
        self.place = f"in {opened}"
        end = max(LogArchive(store, cluster=self.cluster).end() for store in opened.stores)
        if end == 0:
            text = f"There is no log of cluster {self.cluster} {self.place}."
            step = Step("{command} lists the stored clusters.", "backup status")
            raise Problem("log_not_stored", text, {"cluster": self.cluster}, (step,)).error(
                ConfigError, path="cluster"
            )
        self.start = self.synced = self.committed = end
        self.earlier = EarlierLog(
            self.place,
            cluster=self.cluster,
            end=end,
            stores=lambda: opened.urls,
            has_node=False,
            environment=environment,
        )

    def _scan_recent(self, begin: Position, until: Position | None) -> Iterator[Scanned]:
        for option, position in (("from", begin), ("to", until or 0)):
            if position > self.start:
                raise ConfigError(
                    f"The log {self.place} ends at {self.start}, before {position}.", path=option
                )
        # No frame follows, so the term does not matter.
        yield Scanned(Term(0), [], 0, [], begin)

    def _recent_parts(self, survey: Survey) -> Iterator[EarlierPart]:
        return iter(())

    def _recent_part(self, position: Position) -> EarlierPart | None:
        return None
