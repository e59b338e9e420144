"""Initialises a founder of a new cluster with the state of a stored cluster."""

import logging
import math
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import Final

from sequencer._problems import Problem
from sequencer.backup import BackupStores, LogPoint, describe_losses, restore_cluster, without_skipped
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import ConfigError
from sequencer.node.config import NodeConfig
from sequencer.node.known_members import require_new_member
from sequencer.node.native import init_restored_node

_LOG = logging.getLogger(__name__)
_CHECKPOINT: Final = "restoring.state"
_LOG_EVERY_S: Final = 5.0


def restore_founder(
    config: NodeConfig,
    stores: Sequence[str],
    *,
    point: str,
    cluster: str | None,
    replace: bool,
    ignored: Collection[str] = (),
    is_drill: bool = False,
    skipped: Collection[str] = (),
    assume_dead: bool = False,
    wait_s: float | None = None,
    describe: Callable[[Problem], None] = lambda _doing: None,
    environment: Environment = SYSTEM,
) -> None:
    """Create the log of a node that has none. After an interruption, another call continues the work.

    All founders must pass the same arguments. `sequencer.backup.restore_cluster` explains the others, and the errors.

    Args:
        stores: URLs of the object stores.
        point: End of the restored log: `latest`, a position or a time.
        cluster: UUID of the cluster to restore; may be None if the stores contain only one.
        replace: Close that cluster. Otherwise the new one is a copy.
        describe: Called with the current step, for probes.
    """
    if not (stores := without_skipped(stores, skipped)):
        raise ConfigError("--restore needs an object store that is not skipped: use --store.", path="store")
    logged_s = -math.inf

    def step(text: str, *, is_waiting: bool = False) -> None:
        nonlocal logged_s
        # A released operator recognizes a restore by these first words.
        doing = f"the node is restoring a backup: {text}"
        describe(Problem("restoring", doing, {"step": text, "is_waiting": is_waiting}))
        if is_waiting or environment.clock.monotonic() - logged_s >= _LOG_EVERY_S:
            logged_s = environment.clock.monotonic()
            _LOG.info("restoring a backup", extra={"facts": {"step": text}})

    step("it lists the stores")
    origin, snapshot = restore_cluster(
        BackupStores(stores, environment).stores,
        cluster=str(config.cluster),
        source=cluster,
        point=LogPoint.parse(point),
        is_replacement=replace,
        is_drill=is_drill,
        ignored=ignored,
        skipped=skipped,
        assume_dead=assume_dead,
        wait_s=wait_s,
        checkpoint=Path(config.directory, _CHECKPOINT),
        on_progress=lambda done, whole: step(f"it has read {100 * done // max(1, whole)} % of the log"),
        # A mistyped directory must show before the old cluster is closed.
        on_checked=lambda: Path(config.directory).mkdir(parents=True, exist_ok=True),
        on_waiting=lambda old: step(f"it waits for cluster {old} to close", is_waiting=True),
    )
    for loss in describe_losses(origin):
        _LOG.warning("the restore leaves something out", extra={"facts": {"what": loss}})
    require_new_member(config, describe, stores, environment)
    init_restored_node(config, snapshot)
