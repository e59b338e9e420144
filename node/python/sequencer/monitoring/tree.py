"""Finds the effects of a frame in one forward pass, because every effect follows its cause in the log.

1. The frame is the root of a tree. The tracer reads the following frames in the order of the log.
2. A frame whose cause is in the tree is added below that cause. So the same pass also finds the effects of effects.
3. The pass ends at the end of the log, at `within_ns` of log time after the root, or when the tree has `effects_max`
   effects. The result contains the reason, because only the first one means that there are no more effects.
"""

from enum import StrEnum
from typing import Any

import msgspec

from sequencer._native import Frame
from sequencer._records._bodies import read_record
from sequencer.monitoring.frames import (
    heartbeat_text,
    is_from_service,
    kind_name,
    message_of,
    notice_of,
    origin_text,
    reply_of,
)
from sequencer.state_machine.json_values import json_fields
from sequencer.state_machine.message_types import MessageTypes
from sequencer.types import FrameKind, Position

EFFECT_KINDS = frozenset(
    {
        FrameKind.MESSAGE,
        FrameKind.OUTPUT,
        FrameKind.SEQUENCED_QUERY,
        FrameKind.SKIP,
        FrameKind.DIVERGENCE_REPORT,
    }
)
"""Frame kinds whose `cause` field is the position of the frame that they answer.

In other kinds it has another meaning.
"""


class Ended(StrEnum):
    """Reason for the end of a trace."""

    END_OF_LOG = "end_of_log"
    """The trace has reached the end of the log. More effects may follow later."""
    WITHIN = "within"
    """The log continues after the requested time."""
    EFFECTS = "effects"
    """There are more effects than requested."""


class Hop(msgspec.Struct, kw_only=True):
    """One frame of a trace.

    Attributes:
        source: Id of the session or service that sent the frame; see `is_from_service`. Only services have a name.
        sequence: Sequence number of the source; for an output, its output sequence.
        size: Size of the payload in bytes.
        after_cause_ns: Time since the cause, by the log's timestamps; None if the trace does not contain the cause.
        after_root_ns: Time since the requested frame; negative for earlier frames.
        message: Decoded payload; None if its class is unknown.
        message_type: Name of the message class.
        is_heartbeat: Whether the frame is a heartbeat of a gateway.
        record: Name of the record in the frame, such as `take_over`; None for an ordinary frame.
        notice: Fields of a notice, with `reason` and a sentence in `text`; None for any other frame.
        reply: Caller, key, state and `text` of a reply; None for any other frame.
        origin: Description of the origin in front of a request's outputs; None for any other frame.
        effects: Direct effects of the frame, in the order of the log.
    """

    position: int
    kind: str
    source: int
    source_name: str | None
    is_from_service: bool
    epoch: int
    sequence: int
    schema_id: int
    schema_version: int
    size: int
    timestamp_ns: int
    cause: int
    after_cause_ns: int | None = None
    after_root_ns: int = 0
    message: object = None
    message_type: str | None = None
    is_heartbeat: bool = False
    record: str | None = None
    effects: list[Hop] = []
    notice: dict[str, Any] | None = None
    reply: dict[str, Any] | None = None
    origin: str | None = None


class Trace(msgspec.Struct, frozen=True, kw_only=True):
    """Complete trace, as `-o json` prints it.

    Attributes:
        causes: Chain of causes of the requested frame, the earliest one first, without their other effects.
        causes_note: Reason why the chain does not reach the first cause; None if it does.
        root: The requested frame with its effects.
        effects: Total number of effects.
        effects_read_to: Position up to which the log was searched.
    """

    position: int
    causes: list[Hop]
    causes_note: str | None
    root: Hop
    effects: int
    ended: Ended
    effects_read_to: int


def cause_of(frame: Frame) -> Position | None:
    """Return the position of a frame's cause; None without one."""
    return frame.cause if frame.kind in EFFECT_KINDS and frame.cause else None


def to_hop(frame: Frame, types: MessageTypes, root_ns: int, cause_ns: int | None) -> Hop:
    """Convert a frame to a hop. Names of services are added at the end."""
    message = message_of(frame, types)
    return Hop(
        position=frame.at,
        kind=kind_name(frame.kind),
        source=frame.source_id,
        source_name=None,
        is_from_service=is_from_service(frame),
        epoch=frame.epoch,
        sequence=frame.source_sequence,
        schema_id=frame.schema_id,
        schema_version=frame.schema_version,
        size=len(frame.payload),
        timestamp_ns=frame.timestamp_ns,
        cause=frame.cause,
        after_cause_ns=None if cause_ns is None else frame.timestamp_ns - cause_ns,
        after_root_ns=frame.timestamp_ns - root_ns,
        message=None if message is None else json_fields(message),
        message_type=None if message is None else type(message).__qualname__,
        is_heartbeat=heartbeat_text(frame) is not None,
        record=record.name if (record := read_record(frame)) else None,
        notice=notice_of(frame),
        reply=reply_of(frame),
        origin=origin_text(frame),
        effects=[],
    )


class Tracer:
    """Builds the tree of effects from frames, the root first; see the module's description.

    Args:
        root: The requested frame.
        types: Message classes for decoding.
        within_ns: Log time after the root that is searched.
        effects_max: Limit for the number of effects.

    Attributes:
        root: Root of the current tree.
        effects: Number of effects in the tree.
        ended: Reason for the end; None while the trace continues.
        read_to: End position of the last examined frame.
    """

    def __init__(self, root: Frame, types: MessageTypes, *, within_ns: int, effects_max: int) -> None:
        self._types = types
        self._until_ns = root.timestamp_ns + within_ns
        self._effects_max = effects_max
        self.root = to_hop(root, types, root.timestamp_ns, None)
        self._hops = {root.at: self.root}
        self.effects = 0
        self.ended: Ended | None = None
        self.read_to = root.end

    def take(self, frames: list[Frame]) -> bool:
        """Process the next frames. Return false when no more are needed."""
        for frame in frames:
            if self.ended is not None:
                return False
            if frame.timestamp_ns > self._until_ns:
                self.ended = Ended.WITHIN
                return False
            # A cause of 0 means that there is none, so the first frame of the log has no effects.
            cause = self._hops.get(frame.cause) if cause_of(frame) else None
            if cause is not None and frame.at > frame.cause:
                if self.effects >= self._effects_max:
                    self.ended = Ended.EFFECTS
                    return False
                hop = to_hop(frame, self._types, self.root.timestamp_ns, cause.timestamp_ns)
                cause.effects.append(hop)
                self._hops[frame.at] = hop
                self.effects += 1
            self.read_to = frame.end
        return self.ended is None
