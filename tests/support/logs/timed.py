"""Writes the log of a node with frames at chosen times, for analyses."""

from itertools import count
from pathlib import Path

from sequencer._native import LogWriter, encode_body, encode_frame, encode_new_term, encode_record
from sequencer._records._bodies import service_body
from sequencer.types import FrameKind, service_id

CLUSTER = "5b69402d-9d4e-44c9-ab83-0aa5b559c043"
START_NS = 1_767_225_600 * 10**9
"""2026-01-01 00:00:00 UTC."""
SESSION = 5


def ns(seconds):
    """Return the timestamp at some seconds after the start."""
    return START_NS + round(seconds * 1e9)


class Planned:
    """A frame that gets its position when the log is written."""

    def __init__(self, kind, payload, cause, header):
        self.kind, self.payload, self.cause, self.header = kind, payload, cause, header
        self.at = None


class TimedLog:
    """Frames are planned in any order, and written in that of their times. The first is an election at 0."""

    def __init__(self, *services: str) -> None:
        self._planned, self._numbers = [], count()
        self.election(0)
        for name in services:
            body = service_body(name=name, version=1, hold_bytes=0, tick_ns=0, agree=1)
            self.add(0, FrameKind.SERVICE_REGISTRATION, body, source_id=service_id(name))

    def add(self, time_s, kind, payload=b"", *, cause=None, **header):
        """Plan a frame. Its cause is a planned frame, or a position."""
        frame = Planned(kind, payload, cause, header)
        self._planned.append((ns(time_s), next(self._numbers), frame))
        return frame

    def election(self, time_s):
        """Plan the first frame of the next term."""
        return self.add(time_s, FrameKind.NEW_TERM)

    def session(self, time_s, name):
        """Plan the opening of the session that sends all messages."""
        body = encode_body(FrameKind.SESSION_OPEN, name=name, timeout_ns=1, group=0, **{"class": 0})
        return self.add(time_s, FrameKind.SESSION_OPEN, body, source_id=SESSION)

    def ticks(self, from_s, until_s):
        """Plan a tick each second, and return them."""
        return [self.add(time_s, FrameKind.TICK) for time_s in range(from_s, until_s + 1)]

    def message(self, time_s, payload=b"m", *, cause=None, schema=1):
        """Plan a message."""
        header = {"source_id": SESSION, "schema_id": schema, "schema_version": 1}
        return self.add(time_s, FrameKind.MESSAGE, payload, cause=cause, **header)

    def output(self, time_s, service, cause, payload=b"o", *, schema=2):
        """Plan an output."""
        header = {"source_id": service_id(service), "schema_id": schema, "schema_version": 1}
        return self.add(time_s, FrameKind.OUTPUT, payload, cause=cause, **header)

    def call(self, time_s, service, after_s=0.001):
        """Plan a message and its answer, and return the message."""
        message = self.message(time_s)
        self.output(time_s + after_s, service, message)
        return message

    def record(self, time_s, service, name, **fields):
        """Plan a record of a service; of the cluster if `service` is None."""
        kind, sequence, body = encode_record(name, **fields)
        return self.add(
            time_s, kind, body, source_id=service_id(service) if service else 0, source_sequence=sequence
        )

    def encode(self) -> bytes:
        """Return all frames."""
        data, term = bytearray(), 0
        for time_ns, _, frame in sorted(self._planned):
            frame.at = at = len(data)
            if frame.kind == FrameKind.NEW_TERM:
                term += 1
                data += encode_new_term(
                    at=at, term=term, previous_term=term - 1, leader=1, timestamp_ns=time_ns
                )
            else:
                cause = frame.cause.at if isinstance(frame.cause, Planned) else frame.cause
                data += encode_frame(
                    frame.kind,
                    frame.payload,
                    at=at,
                    term=term,
                    timestamp_ns=time_ns,
                    cause=cause,
                    **frame.header,
                )
        return bytes(data)

    def write(self, directory: Path) -> Path:
        """Write the data directory of a node, and return it."""
        writer = LogWriter(directory / "log", CLUSTER, 0, 0)
        writer.append(self.encode())
        writer.finish()
        return directory
