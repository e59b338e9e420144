"""Initialises a founder of a new cluster with the state of a stored cluster."""

from collections.abc import Collection, Sequence
from pathlib import Path

from sequencer.backup import BackupStores, LogPoint, restore_cluster
from sequencer.errors import ConfigError
from sequencer.node.config import NodeConfig
from sequencer.node.native import init_restored_node


def restore_founder(
    config: NodeConfig,
    stores: Sequence[str],
    *,
    point: str,
    cluster: str | None,
    replace: bool,
    ignored: Collection[str],
) -> None:
    """Create the log of a node that has none. All founders must pass the same arguments.

    Args:
        stores: URLs of the object stores.
        point: End of the restored log: `latest`, a position or a time.
        cluster: UUID of the cluster to restore; may be None if the stores contain only one.
        replace: Close that cluster. Otherwise the new one is a copy.
        ignored: Services and gateway groups that need not be restorable.

    Raises:
        SequencerError: See `sequencer.backup.restore_cluster`.
    """
    if not stores:
        raise ConfigError("--restore needs an object store: use --store.", path="store")
    restored = restore_cluster(
        BackupStores(stores).stores,
        cluster=str(config.cluster),
        source=cluster,
        point=LogPoint.parse(point),
        is_replacement=replace,
        ignored=ignored,
        # A founder does not listen yet, and its supervisor does not wait for the hours that this may take.
        reads_all=False,
        # A mistyped directory must show before the old cluster is closed.
        on_checked=lambda: Path(config.directory).mkdir(parents=True, exist_ok=True),
    )
    init_restored_node(config, restored.snapshot)
