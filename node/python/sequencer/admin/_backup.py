"""The operations on backups that need the running cluster."""

from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

import msgspec

from sequencer.admin._log import Appended
from sequencer.errors import ConfigError, FailedError, RejectedError, UnavailableError
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from sequencer.admin._admin import Admin
    from sequencer.backup import BackupStores
    from sequencer.backup._fence import FenceFacts

_LATE_CLOSING_S = 2.0
"""Time in which an archiver that has read the record of a replacement just before its deletion closes the cluster."""


@dataclass(frozen=True, kw_only=True)
class Activation:
    """Result of `BackupAdmin.activate`.

    Attributes:
        frame: The frame that lets the gateways become active.
    """

    frame: Appended


class BackupAdmin:
    """The backup of one cluster: `Admin.backup`. Its stores are those of the connection."""

    def __init__(self, admin: Admin) -> None:
        self._admin = admin

    def stores(self) -> BackupStores:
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
        from sequencer._records._bodies import archived_body, store_body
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

    def activate(self, *, skipped: Collection[str] = (), instead_of: str | None = None) -> Activation:
        """Let a cluster act: a restored copy, a fenced one, or one whose replacement has not finished. Idempotent.

        The connection must name all stores of the cluster. For a copy, they must show no other cluster with its
        positions. An unfinished replacement is withdrawn there, and can never begin. If the cluster is fenced, the log
        records which stores were skipped.

        Args:
            skipped: URLs of the stores that a person has given up. One that names a finished replacement still counts.
            instead_of: UUID of the cluster whose place a copy takes: its original, or the successor of that. The caller
                confirms that this cluster is down. The copy replaces it for good, which takes 10 s.

        Raises:
            ConfigError: A store is missing, or does not know the cluster; or the cluster is a drill, or shares its
                positions with another one, or its replacement has finished; or it is a copy, and `instead_of` does not
                name the cluster that may act; or it is closed or a copy, and each store is skipped or was emptied.
                Nothing was changed.
        """
        from sequencer._records._bodies import activating_bodies
        from sequencer.backup import StoredActivation, without_skipped
        from sequencer.backup._activation import require_none_in_skipped
        from sequencer.backup._fence import fence_report
        from sequencer.object_store import ObjectStore

        connection, log = self._admin.resolved(), self._admin.log
        if not connection.stores and not skipped:
            raise ConfigError(
                "An activation checks the stores of the cluster for other restores. Name each one with --store, or "
                "with --skip-store if it is lost.",
                path="store",
            )
        urls = without_skipped(connection.stores, skipped)
        stores = [ObjectStore(url, environment=self._admin.environment) for url in urls]
        for url in dict.fromkeys([*(one for one in connection.stores if one not in urls), *skipped]):
            require_none_in_skipped(url, connection.cluster, self._admin.environment)
        facts = self._facts()
        stored = StoredActivation(
            stores, connection.cluster, log.end(), skipped, instead_of=instead_of, facts=facts
        )
        if not stored.is_replaced and facts is not None and facts.fence is not None:
            fence_report(facts, stores, connection.cluster, skipped)
        stored.prepare()
        opening, gateways_on = activating_bodies()
        if stored.is_replaced:
            # An archiver also closes a cluster that is closed already, and that must not follow the opening.
            self._admin.environment.clock.sleep(_LATE_CLOSING_S)
        end = self._end_if_closed()
        if end is not None and stores:
            stored.prepare_opening(end)
            if (opened_at := log.send(FrameKind.RETENTION, opening).position) is not None:
                # Without the leader's status, or beside a second activation, the closing frame may be a later one.
                stored.note_reopening(opened_at)
        if (facts := self._facts()) is not None and facts.fence is not None:
            log.send(FrameKind.CLUSTER_VERSION, fence_report(facts, stores, connection.cluster, skipped))
        return Activation(frame=log.send(FrameKind.RETENTION, gateways_on))

    def _facts(self) -> FenceFacts | None:
        """Return what the leader says about the fence; None for a leader of release 0.4.0."""
        from sequencer.backup._fence import FenceFacts

        found = self._admin.log.lookup("fence", "")
        return None if found is None else msgspec.convert(found, FenceFacts)

    def _end_if_closed(self) -> Position | None:
        """Return a position behind the closing frame; None if the leader says that the cluster is open."""
        closed_at = 0
        # An activation needs only the log, so it must also work without an admin endpoint or its token.
        if self._admin.connection.admin_endpoints:
            with suppress(FailedError, RejectedError, UnavailableError):
                if not (retention := self._admin.leader().retention).is_replaced:
                    return None
                closed_at = retention.closed_at or 0
        # The closing frame may not be committed yet.
        return Position(max(self._admin.log.end(), closed_at + 1))
