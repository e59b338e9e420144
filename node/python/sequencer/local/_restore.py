"""Restores a stored cluster into a directory, from which `run_cluster` and `sequencer dev` run it."""

from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING
from uuid import uuid4

import msgspec

from sequencer.errors import ConfigError
from sequencer.local.setup import ClusterSettings, NewCluster, RestoredState

if TYPE_CHECKING:
    from sequencer.backup import BackupStores, LogPoint


class RestoredCluster(msgspec.Struct, frozen=True, kw_only=True):
    """Result of `restore_local_cluster`.

    Attributes:
        cluster: UUID of the new cluster.
        ancestor: UUID of the cluster that was restored.
        position: End of the ancestor's log that the new cluster contains.
        time_ns: Time of the last frame before that position, since 1970.
        start: Position at which the new cluster continues.
    """

    cluster: str
    ancestor: str = msgspec.field(name="from")
    position: int
    time_ns: int
    start: int


def restore_local_cluster(
    stores: "BackupStores",
    into: Path,
    settings: ClusterSettings | None = None,
    *,
    cluster: str | None = None,
    point: "LogPoint | None" = None,
    replace: bool = False,
    ignored: Collection[str] = (),
    on_progress: Callable[[int, int], None] = lambda _done, _whole: None,
) -> RestoredCluster:
    """Create the files of a new cluster with the state of a stored one. An interrupted call can be repeated.

    Args:
        into: Directory for the new cluster.
        cluster: UUID of the cluster to restore; may be None if the stores contain only one.
        point: End of the restored log; None for the end of the stored log.
        replace: Close the old cluster, and let gateways of the new one become active. Otherwise the new one is a copy.
        ignored: Services and gateway groups that need not be restorable.
        on_progress: Called with the bytes of log that were read, and with all bytes.

    Raises:
        SequencerError: The directory is in use, or see `sequencer.backup.restore_cluster`. A refusal changes nothing.
    """
    # The libraries of the stores load slowly.
    from sequencer.backup import LogPoint, read_origin, replacement_of, restore_cluster

    point, first = point or LogPoint(), stores.stores[0]
    new = NewCluster(into, settings or ClusterSettings(), option="--into")
    identity, request = uuid4(), f"{cluster} {point}" if replace else ""
    if replace and new.unfinished is not None and new.unfinished.request == request:
        # Only this UUID can replace the old cluster once it has an origin, unless the old one was opened again.
        with suppress(ConfigError):
            begun = read_origin(first, str(new.unfinished.cluster))
            if begun is not None and replacement_of(first, begun.cluster) is not None:
                identity = new.unfinished.cluster
    origin, snapshot = restore_cluster(
        stores.stores,
        cluster=str(identity),
        source=cluster,
        point=point,
        is_replacement=replace,
        on_progress=on_progress,
        ignored=ignored,
        on_checked=lambda: new.begin(identity, request),
    )
    # Later commands may run in another directory.
    lasting = (
        url if "://" in url else Path(store.location.folder).as_uri()
        for url, store in zip(stores.urls, stores.stores, strict=True)
    )
    made = new.finish(RestoredState(snapshot, tuple(lasting)))
    return RestoredCluster(
        cluster=made.cluster,
        ancestor=origin.cluster,
        position=origin.position,
        time_ns=origin.time_ns,
        start=origin.start,
    )
