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
        mode: `copy`, `replacement` or `drill`.
        is_ancestor_closed: Whether a replacement has seen the ancestor close.
        losses: A sentence for each part of the ancestor's log that the new cluster lacks, or may lack.
    """

    cluster: str
    ancestor: str = msgspec.field(name="from")
    position: int
    time_ns: int
    start: int
    mode: str
    is_ancestor_closed: bool
    losses: tuple[str, ...]


def restore_local_cluster(
    stores: BackupStores,
    into: Path,
    settings: ClusterSettings | None = None,
    *,
    cluster: str | None = None,
    point: LogPoint | None = None,
    replace: bool = False,
    is_drill: bool = False,
    ignored: Collection[str] = (),
    skipped: Collection[str] = (),
    assume_dead: bool = False,
    wait_s: float | None = None,
    on_progress: Callable[[int, int], None] = lambda _done, _whole: None,
    on_waiting: Callable[[str], None] = lambda _for: None,
) -> RestoredCluster:
    """Create the files of a new cluster with the state of a stored one. An interrupted call can be repeated.

    `sequencer.backup.restore_cluster` explains the other arguments.

    Args:
        into: Directory for the new cluster.
        cluster: UUID of the cluster to restore; may be None if the stores contain only one.
        point: End of the restored log; None for the end of the stored log.
        replace: Close the old cluster, and let gateways of the new one become active. Otherwise the new one is a copy.

    Raises:
        SequencerError: The directory is in use, or see `sequencer.backup.restore_cluster`. A refusal changes nothing.
    """
    # The libraries of the stores load slowly.
    from sequencer.backup import (
        LogPoint,
        describe_losses,
        read_origin,
        replacement_of,
        restore_cluster,
    )

    point = point or LogPoint()
    new = NewCluster(into, settings or ClusterSettings(), option="--into")
    identity, request = uuid4(), f"{cluster} {point}" if replace else ""
    if replace and new.unfinished is not None and new.unfinished.request == request:
        # Only this UUID can replace the old cluster once it has an origin, unless the old one was opened again.
        for store in stores.stores:
            with suppress(ConfigError):
                begun = read_origin(store, str(new.unfinished.cluster))
                if begun is not None and replacement_of(store, begun.cluster) is not None:
                    identity = new.unfinished.cluster
    origin, snapshot = restore_cluster(
        stores.stores,
        cluster=str(identity),
        source=cluster,
        point=point,
        is_replacement=replace,
        on_progress=on_progress,
        is_drill=is_drill,
        ignored=ignored,
        skipped=skipped,
        assume_dead=assume_dead,
        wait_s=wait_s,
        on_waiting=on_waiting,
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
        mode=origin.mode or ("replacement" if replace else "copy"),
        is_ancestor_closed=origin.is_ancestor_closed,
        losses=tuple(describe_losses(origin)),
    )
