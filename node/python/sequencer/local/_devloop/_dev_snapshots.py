"""Deletes the stored snapshots of code that `sequencer dev` has replaced.

Only the store in the cluster's directory is touched. An archiver may use even that one as a backup.
Invariant: a snapshot is deleted only while the log can replace it, both for the nodes and for a restore.
"""

import shutil
from collections.abc import Collection
from pathlib import Path

from sequencer._system import _paths
from sequencer.node.status import NodeStatus


def delete_stored_snapshots(
    directory: Path, leader: NodeStatus, owner: int, *, versions: Collection[int] | None = None
) -> None:
    """Delete snapshots from `store` in the directory, unless the nodes or that store have given up a part of the log.

    Args:
        owner: Id of the service or gateway group.
        versions: Versions of a service; None for all snapshots of a gateway group.
    """
    if not has_whole_log(leader) or not _paths.is_dir(directory / "store"):
        return
    # These modules load slowly, and the first version of a project does not need them.
    from sequencer.backup import LogArchive, SnapshotStore, StoredSnapshot, read_cut
    from sequencer.object_store import ObjectStore

    store, cluster = ObjectStore((directory / "store").absolute().as_uri()), str(leader.cluster)
    if read_cut(store, cluster) or any(first for first, _ in LogArchive(store, cluster=cluster).runs()):
        return
    stored = SnapshotStore(store, cluster=cluster, service=owner, is_gateway=versions is None)
    for one in list(stored.newest()):
        if isinstance(one, StoredSnapshot) and (
            one.is_gateway if versions is None else not one.is_gateway and one.version in versions
        ):
            stored.delete(one)
            # A store deletes objects, not their folders.
            for empty in directory.glob(f"store/*/{cluster}/*/{owner}/*/{one.position:020d}-v{one.version}"):
                shutil.rmtree(empty, ignore_errors=True)


def has_whole_log(leader: NodeStatus) -> bool:
    """Return whether the nodes have the log from its beginning, and no trim is about to delete that."""
    return leader.positions.start == leader.retention.floor == 0
