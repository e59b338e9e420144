"""Reads the catalogue without a leader: from the disk of a node, or from object stores.

Both begin at the newest snapshot of the core, and follow the log behind it. So the cost does not grow with age.
"""

import contextlib
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import msgspec

from sequencer._native import CoreState, read_log
from sequencer.catalogue.values import Catalogue, read_pages
from sequencer.errors import CorruptionError, SequencerError
from sequencer.replay.log_directory import READ_BYTES, LogDirectory

_SNAPSHOT_HEADER_BYTES = 512


def catalogue_on_disk(directory: Path) -> Catalogue:
    """Return the catalogue at the end of the valid frames in a node's data directory.

    Raises:
        FailedError: The directory contains no log.
        CorruptionError: The log was trimmed, and no snapshot is valid.
    """
    log = LogDirectory(directory)
    for file in sorted(log.path.glob("snapshot-[0-9]*"), reverse=True):
        # A running node may remove a snapshot at any time.
        with contextlib.suppress(OSError, SequencerError):
            state = CoreState(file.read_bytes()[_SNAPSHOT_HEADER_BYTES:])
            break
    else:
        state = CoreState()
    if state.position < log.start:
        raise CorruptionError(f"{log.path} has no valid snapshot of the core.", position=log.start)
    with contextlib.suppress(CorruptionError):
        while frames := read_log(log.path, state.position, state.term, READ_BYTES):
            state.follow(frames)
    return _catalogue_of(state)


def catalogue_in_stores(stores: Sequence[str], cluster: str | None = None) -> Catalogue:
    """Return the catalogue at the end of the stored log. Raises the errors of the stores."""
    # The libraries of the stores load slowly.
    from sequencer.backup import BackupStores, LogPoint, core_state_at, only_cluster

    opened = BackupStores(stores).stores
    return _catalogue_of(core_state_at(opened, cluster or only_cluster(opened), LogPoint()))


def _catalogue_of(state: CoreState) -> Catalogue:
    pages: list[dict[str, Any]] = []
    while not pages or pages[-1]["next"] is not None:
        pages.append(msgspec.json.decode(state.catalogue(pages[-1]["next"] if pages else 0)))
    return read_pages(pages)
