"""Chooses the start of a replay: a snapshot of a replica or in a store, or empty state at the start of the log."""

import logging
import tempfile
from contextlib import suppress
from pathlib import Path

from sequencer._records._anchors import anchor_at
from sequencer.errors import ConfigError, CorruptionError
from sequencer.hosting.snapshots import (
    Snapshot,
    check_belongs,
    list_snapshots,
    read_snapshot,
)
from sequencer.replay._log_history import LogHistory
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
SNAPSHOT_ADVICE = (
    "pass the state directory of a replica with --state, which needs a snapshot at {first} or later"
)


def choose_snapshot(
    state: Path, log: LogHistory, *, service: int, at_most: Position | None = None
) -> Snapshot | None:
    """Choose the snapshot of a replica from which a replay of a log begins.

    Args:
        state: State directory of the replica. It is only read, and the replica may be running.
        at_most: Latest position of the snapshot; the newest suitable one is chosen. With None, the oldest one that the
            disk reaches back to is chosen, so that the replay covers as much as possible. An untrimmed log then needs
            no snapshot. If the disk reaches back to none, the same holds for the log in the stores.

    Returns:
        The snapshot; None if the replay can begin with empty state at the start of the log.

    Raises:
        ConfigError: The snapshots belong to another service or cluster; or the start of the log is missing, and no
            snapshot is suitable.
    """
    snapshots = read_snapshots(state)
    if log.cluster is not None:
        for snapshot in snapshots:
            check_belongs(snapshot, cluster=log.cluster, service=service)
    early = [
        one for one in snapshots if (at_most is None or one.head.position <= at_most) and _is_of(log, one)
    ]
    first = log.start if any(one.head.position >= log.start for one in early) else log.earlier.first()
    fitting = [one for one in early if one.head.position >= first]
    if first == 0 and (at_most is None or not fitting):
        return None
    if fitting:
        return fitting[0] if at_most is not None else fitting[-1]
    found = ", ".join(str(one.head.position) for one in snapshots) or "none"
    bound = "" if at_most is None else f" and at or before {at_most}"
    raise ConfigError(
        f"The log {log.place} and its stores begins at {first}, so the replay needs a snapshot at or after that "
        f"position{bound}, or a store with the earlier log (--store). Snapshots in {state}: {found}.",
        path="state",
    )


def _is_of(log: LogHistory, snapshot: Snapshot) -> bool:
    """Return whether a log has the last frame of a snapshot, or begins behind it."""
    anchor = snapshot.head.anchor
    if anchor is None or (anchor.at < log.start and anchor.at < log.earlier.first()):
        return True
    with suppress(ConfigError):
        if anchor_at(log.frame_at(anchor.at), anchor.at, anchor.at) == anchor:
            return True
    _LOG.warning(
        "a snapshot is skipped: the log lacks its last frame", extra={"facts": {"path": snapshot.path}}
    )
    return False


def stored_snapshot(
    log: LogHistory, *, service: int, version: int | None, at_most: Position, is_oldest: bool
) -> Snapshot | None:
    """Return the newest or the oldest stored snapshot that the log reaches back to; None if there is none.

    Raises:
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    if not (archives := log.earlier.all_archives()):
        return None
    # The libraries of the stores load slowly.
    from sequencer.backup import Span, fetch_snapshot_within

    with tempfile.TemporaryDirectory(prefix="sequencer-replay-") as folder:
        path, span = Path(folder, "snapshot"), Span(log.earlier.first(), at_most)
        if fetch_snapshot_within(
            archives, path, service=service, version=version, span=span, is_oldest=is_oldest
        ):
            return read_snapshot(path)
    return None


def read_snapshots(state: Path) -> list[Snapshot]:
    """Return the intact snapshots in a state directory, newest first."""
    found = []
    for path in list_snapshots(state):
        # The replica would skip a damaged snapshot too, or has just replaced it.
        with suppress(CorruptionError, OSError):
            found.append(read_snapshot(path))
    return found
