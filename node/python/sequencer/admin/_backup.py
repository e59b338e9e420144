"""The operations on backups that need the running cluster."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from sequencer.admin._log import Appended
from sequencer.errors import ConfigError
from sequencer.types import FrameKind

if TYPE_CHECKING:
    from sequencer.admin._admin import Admin
    from sequencer.backup import BackupStores

_TO_OPEN = "To open a replaced cluster, name the stores of its `sequencer backup archiver` with --store."


@dataclass(frozen=True, kw_only=True)
class Activation:
    """Result of `BackupAdmin.activate`.

    Attributes:
        is_opened: Whether the stores have the cluster's log, so that it was also opened if it had been replaced.
        frame: The frame that lets the gateways become active.
    """

    is_opened: bool
    frame: Appended


class BackupAdmin:
    """The backup of one cluster: `Admin.backup`. Its stores are those of the connection."""

    def __init__(self, admin: "Admin") -> None:
        self._admin = admin

    def stores(self) -> "BackupStores":
        """Return the stores, for their status and to list, verify, fetch or delete what they have.

        Raises:
            ConfigError: The connection names no store, or a directory that does not exist.
        """
        # The libraries of the stores load slowly.
        from sequencer.backup import BackupStores

        return BackupStores(self._admin.connection.stores, self._admin.environment)

    def release_hold(self, store: str | None = None) -> Appended:
        """Let the nodes trim log that a store lacks. An archiver that can write to the store sets its hold again.

        Once no store holds the log, each service holds it from its base or its registration on.

        Args:
            store: URL of the store; None for all stores.

        Raises:
            ConfigError: That store has no hold of its own. Nothing was changed.
        """
        from sequencer._bodies import archived_body, store_body
        from sequencer.backup import store_name

        if store is None:
            return self._admin.log.send(FrameKind.RETENTION, archived_body(None))
        name, retention = store_name(store), self._admin.leader().retention
        if name not in (held := [one.store for one in retention.stores]):
            if held:
                others = f"These stores hold it: {', '.join(held)}."
            elif retention.archived is None:
                others = "No store does."
            else:
                others = "The stores share one hold: release it without a URL."
            raise ConfigError(f"{name} has no hold of its own on the log. {others}", path="store")
        return self._admin.log.send(FrameKind.CLUSTER_VERSION, store_body("store_released", name))

    def activate(self) -> Activation:
        """Let the gateways of a restored copy become active, or open a replaced cluster again.

        To open a replaced cluster, the connection must name all stores of its archiver. The record of the replacement
        is deleted there.

        Raises:
            ConfigError: Only some of the stores have the cluster's log; or none has, and the cluster is no copy with
                inactive gateways. Nothing was changed.
        """
        from sequencer._bodies import activating_bodies
        from sequencer.backup import LogArchive, forget_replacement, replacement_of
        from sequencer.object_store import ObjectStore

        connection, log = self._admin.resolved(), self._admin.log
        cluster, (opening, gateways_on) = connection.cluster, activating_bodies()
        stores = [ObjectStore(url, environment=self._admin.environment) for url in connection.stores]
        lacking = [
            str(store.location)
            for store in stores
            if replacement_of(store, cluster) is None and not LogArchive(store, cluster=cluster).own_parts()
        ]
        is_known, unknown = len(lacking) < len(stores), ", ".join(lacking)
        if is_known:
            if lacking:
                raise ConfigError(
                    f"There is no log of cluster {cluster} in {unknown}. {_TO_OPEN}", path="store"
                )
            # Invariant: a cluster is opened only after the record is gone, or its archiver would close it again.
            for store in stores:
                forget_replacement(store, cluster)
            log.send(FrameKind.RETENTION, opening)
        frame = log.send(FrameKind.RETENTION, gateways_on)
        if not is_known and frame.outcome != "admitted":
            where = f"no log of it is in {unknown}" if stores else "no store is given"
            raise ConfigError(
                f"Nothing was changed: this cluster is no copy with inactive gateways, and {where}. {_TO_OPEN}",
                path="store",
            )
        return Activation(is_opened=is_known, frame=frame)
