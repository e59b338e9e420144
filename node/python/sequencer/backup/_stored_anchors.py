"""Looks for the last frame of a snapshot in a stored log. A cluster that has lost log leaves snapshots without it."""

from typing import Final
from weakref import WeakKeyDictionary

from sequencer._records._anchors import Anchor, anchor_at
from sequencer.backup._log_archive import LogArchive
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
    except (ColdObjectError, ConfigError, CorruptionError, StorageError):
        return False
    if len(known) >= _KNOWN_MAX:
        known.clear()
    known[part.name, anchor] = differs
    return differs
