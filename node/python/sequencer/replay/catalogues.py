"""Reads the catalogue without a leader: from the disk of a node, or from object stores.

Both begin at the newest snapshot of the core, and follow the log behind it. So the cost does not grow with age.
"""

import contextlib
from collections.abc import Container, Sequence
from pathlib import Path
from typing import Any

import msgspec

from sequencer._native import CoreState, decode_inputs, read_log
from sequencer._problems import Problem, Step
from sequencer._records._bodies import NO_SERVICE
from sequencer.catalogue.values import Catalogue, read_pages
from sequencer.errors import CorruptionError, RejectedError, SequencerError
from sequencer.replay._log_history import LogHistory
from sequencer.replay.log_directory import READ_BYTES, LogDirectory
from sequencer.state_machine.inputs import AT, KIND, SCHEMA_ID
from sequencer.types import FrameKind, Position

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


def require_known(log: LogHistory, schemas: Container[int], begin: Position, until: Position | None) -> None:
    """Raise a `RejectedError` if a range of the log has a message or an output of another schema. Notices have none."""
    for at, term, frames in log.stream(begin, until):
        inputs, _ = decode_inputs(
            frames, at=at, previous_term=term, kinds=1 << FrameKind.MESSAGE, schemas=None, service=NO_SERVICE
        )
        for one in inputs:
            schema = one[SCHEMA_ID]
            if one[KIND] in (FrameKind.MESSAGE, FrameKind.OUTPUT) and schema and schema not in schemas:
                text = f"Nothing is exported: the catalogue has no class for schema {schema}, which is at {one[AT]}."
                step = Step("Name the classes to export: with --types, or with --class.")
                facts = {"position": one[AT], "schema": schema}
                raise Problem("export_incomplete", text, facts, (step,)).error(RejectedError)


def _catalogue_of(state: CoreState) -> Catalogue:
    pages: list[dict[str, Any]] = []
    while not pages or pages[-1]["next"] is not None:
        pages.append(msgspec.json.decode(state.catalogue(pages[-1]["next"] if pages else 0)))
    return read_pages(pages)
