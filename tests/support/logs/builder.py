"""Builds a range of a log frame by frame, as a subscription would deliver it."""

import struct

from sequencer import _native
from sequencer.types import FrameKind, NodeId, Position, Term

START_NS = 1_750_000_000_000_000_000


class LogBuilder:
    """Appends frames, encoded as a leader would, from the start of a log.

    Attributes:
        data: The frames so far.
        time_ns: Timestamp of the newest frame.
    """

    def __init__(self) -> None:
        self.time_ns = START_NS
        self.data = _native.encode_new_term(
            at=Position(0),
            term=Term(1),
            previous_term=Term(0),
            leader=NodeId(1),
            timestamp_ns=self.time_ns,
        )
        self._taken = 0

    @property
    def end(self) -> Position:
        """Return the position of the next frame."""
        return Position(len(self.data))

    def add(
        self,
        kind: FrameKind,
        payload: bytes = b"",
        *,
        source: int = 0,
        epoch: int = 0,
        sequence: int = 0,
        cause: int = 0,
        schema: tuple[int, int] = (0, 0),
        after_us: int = 0,
    ) -> Position:
        """Append a frame `after_us` microseconds after the previous one, and return its position."""
        at = self.end
        self.time_ns += after_us * 1000
        self.data += _native.encode_frame(
            kind,
            payload,
            at=at,
            term=Term(1),
            source_id=source,
            source_sequence=sequence,
            timestamp_ns=self.time_ns,
            cause=Position(cause) if cause else None,
            schema_id=schema[0],
            schema_version=schema[1],
            epoch=epoch,
        )
        return at

    def message(self, payload: bytes = b"m", *, cause: int = 0, after_us: int = 0) -> Position:
        """Append a message of a session."""
        return self.add(
            FrameKind.MESSAGE, payload, source=5, epoch=1, schema=(170, 1), cause=cause, after_us=after_us
        )

    def output(
        self, service: int, k: int, cause: int, payload: bytes = b"o", *, epoch: int = 1, after_us: int = 0
    ) -> Position:
        """Append an output of a service."""
        return self.add(
            FrameKind.OUTPUT,
            payload,
            source=service,
            epoch=epoch,
            sequence=k,
            cause=cause,
            schema=(171, 1),
            after_us=after_us,
        )

    def progress(self, service: int, applied: int) -> Position:
        """Append a progress report of a service."""
        return self.add(FrameKind.PROGRESS, struct.pack("<Q", 7), source=service, epoch=1, cause=applied)

    def registration(self, service: int, name: str, version: int = 1) -> Position:
        """Append the registration of a service."""
        body = struct.pack("<QQQHHI", version, 0, 0, 1, len(name), 0) + name.encode()
        return self.add(FrameKind.SERVICE_REGISTRATION, body, source=service, epoch=1)

    def frames(self, start: int = 0) -> list[_native.Frame]:
        """Return all frames from a position on."""
        return _native.decode_frames(
            self.data[start:], at=Position(start), previous_term=Term(1 if start else 0)
        )

    def take(self) -> tuple[int, bytes]:
        """Return the frames appended since the last call, with their start position."""
        at = self._taken
        self._taken = self.end
        return at, self.data[at:]
