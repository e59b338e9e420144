"""Downloads parts of a stored log, and verifies their size and hash.

The hash costs more CPU time than the download. So a sequence of parts is hashed in groups of four, in SIMD lanes.

Invariant: no frames are returned before the hash of their whole part has matched its name.
"""

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final

from sequencer._native import short_hashes
from sequencer._system._store_provider import READS_AT_ONCE
from sequencer.backup._log_parts import PART_BYTES_MAX, LogPart
from sequencer.errors import CorruptionError, SequencerError, StorageError
from sequencer.object_store import ObjectStore

type Unusable = CorruptionError | StorageError
type _Download = tuple[LogPart, bytes | memoryview | Unusable]
_LANES: Final = 4
_AHEAD_BYTES: Final = (READS_AT_ONCE + _LANES) * PART_BYTES_MAX
"""All requests stay busy while one group is hashed. With that group, a reader holds 16 full parts at most."""


def fetch_part(store: ObjectStore, part: LogPart) -> bytes:
    """Return the frames of one part; see `LogArchive.fetch`."""
    ((_, frames),) = _verified(store, [_download(store, part)])
    if not isinstance(frames, bytes):
        raise frames
    return frames


def fetch_parts(store: ObjectStore, parts: Iterable[LogPart]) -> Iterator[tuple[LogPart, bytes | Unusable]]:
    """Yield each part with its frames, or with the reason why they cannot be used, and read ahead.

    Any other error is raised in its turn, because the caller may not need that part.
    """
    group: list[_Download] = []
    try:
        for download in store.read_ahead(
            parts, partial(_download, store), LogPart.size, ahead_bytes=_AHEAD_BYTES
        ):
            group.append(download)
            if len(group) == _LANES or sum(part.size() for part, _ in group) >= _LANES * PART_BYTES_MAX:
                yield from _verified(store, group)
    except SequencerError:
        yield from _verified(store, group)
        raise
    yield from _verified(store, group)


def _download(store: ObjectStore, part: LogPart) -> _Download:
    if not part.hash:
        return part, b""
    name = f"clusters/{part.cluster}/log/{part.name}"
    try:
        data = store.read_view(name)
    except (CorruptionError, StorageError) as error:
        return part, error
    if data is None:
        return part, StorageError(f"{store.location} has no object {name}.")
    if len(data) != part.size():
        return part, StorageError(
            f"{name} in {store.location} has {len(data)} bytes instead of {part.size()}."
        )
    return part, data


def _verified(store: ObjectStore, group: list[_Download]) -> Iterator[tuple[LogPart, bytes | Unusable]]:
    """Take all parts out of a group, and yield them as `fetch_parts` does."""
    for found in short_hashes([b"" if isinstance(data, Exception) else data for _, data in group]):
        part, data = group.pop(0)
        if isinstance(data, Exception):
            yield part, data
        elif part.hash and found != part.hash:
            why = f"The log from {part.first} to {part.end} in {store.location} is damaged: its hash does not match."
            yield part, CorruptionError(why, position=part.first)
        else:
            # Copied here, one at a time, the parts reuse the same memory. Copies in the reading threads cause page
            # faults that cost nearly as much as the hash.
            yield part, bytes(data[: part.end - part.first])
