"""Compares a stored log with a snapshot or another store. A cluster that has lost log leaves two histories behind."""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from itertools import islice
from shlex import quote
from typing import Final
from weakref import WeakKeyDictionary

from sequencer._problems import Problem, Step
from sequencer._records._anchors import Anchor, anchor_at
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._store_names import store_name
from sequencer.errors import ConfigError, CorruptionError, StorageError
from sequencer.object_store import ObjectStore
from sequencer.object_store._bucket_errors import ColdObjectError
from sequencer.types import Position

_KNOWN_MAX: Final = 1024
_KNOWN: Final = WeakKeyDictionary[ObjectStore, dict[tuple[str, Anchor], bool]]()
"""Results by the name of the part, which has its hash. The archiver asks every few seconds."""


def contradicts(archive: LogArchive, anchor: Anchor | None) -> bool:
    """Return whether a stored log has another frame in the place of an anchor; False if that place cannot be read.

    Raises:
        UnavailableError, NotAuthorizedError: The store does not answer.
    """
    if anchor is None:
        return False
    known = _KNOWN.setdefault(archive.store, {})
    try:
        if (part := next(archive.chain(anchor.at, Position(anchor.at + 1)), None)) is None:
            return False
        if (differs := known.get((part.name, anchor))) is None:
            differs = anchor_at(archive.fetch(part), part.first, anchor.at) != anchor
    except ColdObjectError, ConfigError, CorruptionError, StorageError:
        return False
    if len(known) >= _KNOWN_MAX:
        known.clear()
    known[part.name, anchor] = differs
    return differs


def frame_before(archive: LogArchive, end: Position) -> Anchor | None:
    """Return the last frame that begins before a position; None if that place cannot be read.

    In another history, no frame may end there.

    Raises:
        UnavailableError, NotAuthorizedError: The store does not answer.
    """
    found = None
    with suppress(ConfigError, CorruptionError, StorageError):
        for part in islice(archive.chain(Position(max(0, end - 1)), end), 1):
            frames, position = archive.fetch(part), part.first
            while position < end and (anchor := anchor_at(frames, part.first, position)) is not None:
                found, position = anchor, anchor.end
    return found


def require_one_history(archives: Sequence[LogArchive], positions: Iterable[Position]) -> None:
    """Refuse stores that have different frames in front of a position: one of them has kept lost log.

    Raises:
        ConfigError: They have.
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    for position in sorted(set(positions)):
        frames: dict[LogArchive, Anchor] = {}
        for archive in archives:
            with suppress(ColdObjectError):
                if (found := frame_before(archive, position)) is not None:
                    frames[archive] = found
        newest = max(frames.values(), key=lambda frame: frame.time_ns, default=None)
        if lost := [store_name(one.store) for one, frame in frames.items() if frame != newest]:
            text = (
                f"The stores have different histories of cluster {archives[0].cluster} before position {position}. The "
                f"cluster has lost the log that {' and '.join(lost)} has there, and has written other messages."
            )
            flags = " ".join(f"--skip-store {quote(name)}" for name in lost)
            steps = (
                Step(
                    "If the cluster still runs, start its archiver with all stores, which moves that log away."
                ),
                Step(
                    f"Otherwise repeat the restore with {flags}, and keep that store to reconcile the books."
                ),
            )
            raise Problem("stores_disagree", text, {"store": lost[0]}, steps).error(ConfigError, path="store")
