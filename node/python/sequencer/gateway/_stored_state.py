"""Snapshots in object stores, for gateways without a usable snapshot of their own."""

import logging
from collections.abc import Iterator
from pathlib import Path

from sequencer.backup import SnapshotFacts, SnapshotStore, StoredSnapshot
from sequencer.errors import SequencerError
from sequencer.gateway._settings import GatewaySettings, group_id
from sequencer.hosting.downloads import Downloads
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_LOG = logging.getLogger(__name__)


class StoredState:
    """Object stores of one gateway. All methods block.

    Args:
        settings: Settings with the stores; there may be none.
    """

    def __init__(self, settings: GatewaySettings) -> None:
        self._settings = settings
        self._stores = [
            SnapshotStore(
                ObjectStore(url), cluster=settings.cluster, service=group_id(settings.group), is_gateway=True
            )
            for url in settings.stores
        ]

    def fetch(self, into: SnapshotDirectory, version: int) -> Iterator[Position]:
        """Download snapshots of the group into a directory, newest first. Yield the position of each.

        Raises:
            StorageError: The directory cannot be written.
        """
        return Downloads(into, self._stores, cluster=self._settings.cluster, versions={version}).fetch()

    def save(self, path: Path, position: Position, version: int) -> None:
        """Store a snapshot in each store whose newest one is old enough. Failures are logged.

        All gateways of a group have the same state, so one snapshot is sufficient for all of them.
        """
        settings = self._settings
        facts = SnapshotFacts(settings.group, version, position, digest=0, replica=0)
        for store in self._stores:
            try:
                newest = next((one for one in store.newest() if isinstance(one, StoredSnapshot)), None)
                if newest is None or position - newest.position >= settings.store_bytes:
                    store.save(path, facts)
                    told = {"store": str(store.store.location), "position": position}
                    _LOG.info("snapshot stored", extra={"facts": told})
            except SequencerError as error:
                _LOG.warning("a snapshot could not be stored", extra={"facts": {"why": str(error)}})
