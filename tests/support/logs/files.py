"""Writes a node's data directory from docs/reference/storage.md, so that tests can damage its files."""

import struct
from dataclasses import dataclass, field
from pathlib import Path

from sequencer._native import encode_frame, encode_new_term
from sequencer.testing._frames import LoggedFrame
from sequencer.types import FrameKind, NodeId, Position, Term
from support.reference.checksum import crc32c

SECTOR_BYTES = 512
FRAMES_AT = 4096
SEGMENT_BYTES = 16 * 1024
CLUSTER = bytes(range(16))


def record(magic: bytes, fields: bytes) -> bytes:
    """Encode a record of one sector."""
    head, rest = magic, struct.pack("<I", 1) + fields.ljust(SECTOR_BYTES - 16, b"\0")
    return head + struct.pack("<I", crc32c(head + rest)) + rest


@dataclass
class LogWriter:
    """A log that grows by one frame at a time.

    Attributes:
        directory: The directory `log` of a node.
        segments: Frames of each segment, by its start position.
    """

    directory: Path
    start: int = 0
    start_term: int = 0
    segments: dict[int, bytearray] = field(default_factory=dict)
    term_before: dict[int, int] = field(default_factory=dict)
    end: int = 0
    term: int = 0

    def __post_init__(self) -> None:
        self.end, self.term = self.start, self.start_term

    def new_term(self, term: int, timestamp_ns: int = 1_700_000_000_123_456_789) -> None:
        """Append the frame that starts a term."""
        self._append(
            encode_new_term(
                at=Position(self.end),
                term=Term(term),
                previous_term=Term(self.term),
                leader=NodeId(1),
                timestamp_ns=timestamp_ns,
            )
        )
        self.term = term

    def message(self, sequence: int, payload: bytes) -> int:
        """Append a message and return its position. A new segment starts when the current one is full."""
        return self.add(FrameKind.MESSAGE, payload, sequence=sequence, epoch=1)

    def add(self, kind: FrameKind, payload: bytes, *, sequence: int = 0, epoch: int = 0) -> int:
        """Append a frame of any kind and return its position."""
        frame = encode_frame(
            kind,
            payload,
            at=Position(self.end),
            term=Term(self.term),
            source_id=7,
            source_sequence=sequence,
            timestamp_ns=1_700_000_000_123_456_789,
            epoch=epoch,
        )
        at = self.end
        self._append(frame)
        return at

    def frame(self, frame: LoggedFrame) -> None:
        """Append a frame of an in-memory log."""
        assert frame.position == self.end
        if frame.kind is FrameKind.NEW_TERM:
            self.new_term(self.term + 1, frame.time_ns)
            return
        self._append(
            encode_frame(
                frame.kind,
                frame.payload,
                at=Position(self.end),
                term=Term(self.term),
                source_id=frame.source,
                source_sequence=frame.sequence,
                timestamp_ns=frame.time_ns,
                epoch=frame.epoch,
                cause=frame.cause,
                schema_id=frame.schema_id,
                schema_version=frame.schema_version,
            )
        )

    def write(self, *, synced: int | None = None, intent: int | None = None) -> None:
        """Write the files. The watermark covers the log up to `synced`, by default the whole log."""
        self.directory.mkdir(parents=True, exist_ok=True)
        start = record(b"sqlstart", struct.pack("<QQQI", 1, self.start, self.start_term, 0))
        (self.directory / "logstart").write_bytes(bytes(2 * SECTOR_BYTES) + start * 2)
        synced = self.end if synced is None else synced
        intent = self.end if intent is None else intent
        slot = record(b"sqwaterm", struct.pack("<QQQQQQ", 9, synced, intent, self.term, synced, 0))
        # An older watermark record, which must be ignored.
        old = record(b"sqwaterm", struct.pack("<QQQQQQ", 8, 0, 0, 0, 0, 0))
        for base, frames in self.segments.items():
            header = record(b"sqsegmnt", struct.pack("<16sQQ", CLUSTER, base, self.term_before[base]))
            is_last = base == max(self.segments)
            slots = slot * 2 + old * 2 if is_last else bytes(4 * SECTOR_BYTES)
            content = (header + slots).ljust(FRAMES_AT, b"\0") + bytes(frames)
            self.path(base).write_bytes(content.ljust(SEGMENT_BYTES, b"\0"))

    def path(self, base: int) -> Path:
        """Return the path of a segment file."""
        return self.directory / f"{base:020}.segment"

    def flip(self, position: int) -> None:
        """Flip one bit of the byte at a position."""
        base = max(base for base in self.segments if base <= position)
        data = bytearray(self.path(base).read_bytes())
        data[FRAMES_AT + position - base] ^= 1
        self.path(base).write_bytes(data)

    def _append(self, frame: bytes) -> None:
        last = max(self.segments, default=None)
        if last is None or FRAMES_AT + len(self.segments[last]) + len(frame) > SEGMENT_BYTES:
            last = self.end
            self.segments[last] = bytearray()
            self.term_before[last] = self.term
        self.segments[last] += frame
        self.end += len(frame)
