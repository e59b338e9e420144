"""The record with which the log of a restored cluster begins."""

from typing import NamedTuple

from sequencer._native import Frame, decode_record
from sequencer.types import FrameKind, Position


class Restore(NamedTuple):
    """A restore of the cluster from a backup. The log records restores from cluster version 4 on."""

    position: Position
    """Position of the record in the new log."""
    ancestor: str
    """UUID of the cluster that was restored."""
    ancestor_end: Position
    """End of the log that was restored. Whatever the ancestor had behind it is lost."""
    mode: str
    """`copy`, `replacement` or `drill`."""
    timestamp_ns: int = 0
    """Time of the record, in nanoseconds since the Unix epoch."""

    @staticmethod
    def from_frame(frame: Frame) -> Restore | None:
        """Return the restore that a frame records; None for any other frame."""
        is_record = frame.kind == FrameKind.CLUSTER_VERSION
        return restore_in(frame.at, frame.payload, frame.timestamp_ns) if is_record else None


def restore_in(at: int, payload: bytes, timestamp_ns: int = 0) -> Restore | None:
    """Decode the body of a frame of the kind `cluster_version`; return None unless it records a restore."""
    match decode_record(FrameKind.CLUSTER_VERSION, payload, epoch=0, sequence=0):
        case ("restored", fields):
            return Restore(Position(at), fields["ancestor"], fields["position"], fields["mode"], timestamp_ns)
    return None
