"""Reads the control records in a node's data directory; docs/reference/storage.md describes their layout.

The native reader reads the frames. This module finds their start position and the acknowledged position.
"""

import struct
from dataclasses import dataclass
from pathlib import Path
from uuid import UUID

from sequencer.types import Position, Term

FRAMES_AT = 4096
"""Offset of the first frame in a segment file."""

_SECTOR_BYTES = 512
_VERSION = 1
_SLOTS_AT = (512, 1536)
_SUFFIX = ".segment"
_DIGITS = 20
_POLYNOMIAL = 0x82F63B78


@dataclass(frozen=True, slots=True)
class Segment:
    """One segment file.

    Attributes:
        base: Position of the first frame.
        room_end: Position at the end of the file's space for frames.
        term_before: Term of the frame before the first one; None if the header is invalid.
        cluster: UUID of the cluster, 16 bytes; None if the header is invalid.
    """

    base: Position
    room_end: Position
    term_before: Term | None
    cluster: bytes | None = None


@dataclass(frozen=True, slots=True)
class Watermark:
    """State of the log, as the node last recorded it.

    Attributes:
        synced: Durable position: the log before it was on disk.
        intent: The node had acknowledged nothing from this position on.
        committed: The log was committed at least up to this position.
    """

    synced: Position
    intent: Position
    committed: Position


def read_segments(directory: Path) -> list[Segment]:
    """List the segments in the order of their positions.

    Raises:
        OSError: The directory or a file cannot be read.
    """
    return [read_segment(directory, base) for base in segment_bases(directory)]


def segment_bases(directory: Path) -> list[Position]:
    """Return the positions at which the segments begin, in order. Raises as `read_segments`."""
    return sorted(
        base for base in map(_base, (path.name for path in directory.iterdir())) if base is not None
    )


def read_segment(directory: Path, base: Position) -> Segment:
    """Read the header of one segment. Raises as `read_segments`."""
    path = segment_path(directory, base)
    with path.open("rb") as file:
        fields = _fields(file.read(_SECTOR_BYTES), b"sqsegmnt")
    room_end = Position(base + max(0, path.stat().st_size - FRAMES_AT))
    if fields is not None:
        cluster, said_base, term_before = struct.unpack_from("<16sQQ", fields)
        if said_base == base:
            return Segment(base, room_end, Term(term_before), cluster)
    return Segment(base, room_end, None)


def cluster_of(segments: list[Segment]) -> str | None:
    """Return the UUID of the cluster; None if no valid header contains it, or the headers disagree."""
    clusters = {segment.cluster for segment in segments if segment.cluster is not None}
    return str(UUID(bytes=clusters.pop())) if len(clusters) == 1 else None


def read_start(directory: Path) -> tuple[Position, Term] | None:
    """Read the first position of the log and the term before it. Return None if the record is invalid.

    Raises:
        OSError: The file cannot be read.
    """
    data = (directory / "logstart").read_bytes()
    newest = _newest([data[at : at + 2 * _SECTOR_BYTES] for at in (0, 2 * _SECTOR_BYTES)], b"sqlstart")
    if newest is None:
        return None
    start, term = struct.unpack_from("<QQ", newest, 8)
    return Position(start), Term(term)


def read_watermark(directory: Path) -> Watermark | None:
    """Read the newest watermark. Return None if there is no valid one.

    Raises:
        OSError: A segment cannot be read.
    """
    pairs = []
    for path in directory.iterdir():
        if _base(path.name) is not None:
            with path.open("rb") as file:
                head = file.read(FRAMES_AT)
            pairs += [head[at : at + 2 * _SECTOR_BYTES] for at in _SLOTS_AT]
    newest = _newest(pairs, b"sqwaterm")
    if newest is None:
        return None
    synced, intent, _, committed = struct.unpack_from("<QQQQ", newest, 8)
    return Watermark(Position(synced), Position(intent), Position(committed))


def segment_path(directory: Path, base: Position) -> Path:
    """Return the path of the segment file that begins at this position."""
    return directory / f"{base:0{_DIGITS}}{_SUFFIX}"


def _base(name: str) -> Position | None:
    digits = name.removesuffix(_SUFFIX)
    is_segment = name.endswith(_SUFFIX) and len(digits) == _DIGITS and digits.isascii() and digits.isdigit()
    return Position(int(digits)) if is_segment else None


def _newest(pairs: list[bytes], magic: bytes) -> bytes | None:
    """Return the fields of the record with the highest sequence, which is the first field."""
    copies = [pair[at : at + _SECTOR_BYTES] for pair in pairs for at in (0, _SECTOR_BYTES)]
    # A long log has hundreds of copies, and only the first valid one needs its checksum.
    copies.sort(key=lambda copy: int.from_bytes(copy[16:24], "little"), reverse=True)
    return next((fields for copy in copies if (fields := _fields(copy, magic)) is not None), None)


def _fields(sector: bytes, magic: bytes) -> bytes | None:
    """Return the fields of a record of one sector; None if it is damaged or of another kind or version."""
    if len(sector) != _SECTOR_BYTES or not sector.startswith(magic):
        return None
    checksum, version = struct.unpack_from("<II", sector, 8)
    if version != _VERSION or checksum != crc32c(sector[:8] + sector[12:]):
        return None
    return sector[16:]


def crc32c(data: bytes) -> int:
    """Return the checksum of a record. Records have some hundred bytes, so plain Python is fast enough."""
    register = 0xFFFFFFFF
    for byte in data:
        register = _TABLE[(register ^ byte) & 0xFF] ^ (register >> 8)
    return register ^ 0xFFFFFFFF


def _entry(index: int) -> int:
    for _ in range(8):
        index = (index >> 1) ^ (_POLYNOMIAL if index & 1 else 0)
    return index


_TABLE = tuple(_entry(index) for index in range(256))
