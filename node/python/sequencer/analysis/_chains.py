"""Reads the frames of the slowest chains again, so that the scan keeps no payloads and all times are exact."""

from itertools import pairwise
from typing import Final

from sequencer._native import Frame
from sequencer._text._units import size_text
from sequencer.analysis._events import Events
from sequencer.analysis._measured import ChainEnds
from sequencer.analysis._values import Chain, ChainHop
from sequencer.errors import ConfigError
from sequencer.monitoring.frames import WITH_MESSAGES, is_from_service, kind_name, message_of
from sequencer.monitoring.tree import cause_of
from sequencer.replay import LogHistory
from sequencer.state_machine.json_values import json_fields
from sequencer.state_machine.message_types import MessageTypes
from sequencer.types import FrameKind

_CONTENT_CHARACTERS_MAX: Final = 300
_OF_SESSIONS: Final = (
    FrameKind.MESSAGE,
    FrameKind.SEQUENCED_QUERY,
    FrameKind.SESSION_OPEN,
    FrameKind.SESSION_CLOSE,
    FrameKind.ROLE_GRANTED,
)


def read_chain(
    log: LogHistory, ends: ChainEnds, events: Events, types: MessageTypes, *, with_payloads: bool
) -> Chain | None:
    """Return a chain; None if the cause of its last frame is no frame."""
    if len(frames := _read_frames(log, ends)) < 2:
        return None
    hops = [
        ChainHop(
            position=frame.at,
            time_ns=frame.timestamp_ns,
            kind=kind_name(frame.kind),
            source=_source(frame, events),
            after_cause_ns=frame.timestamp_ns - cause.timestamp_ns,
            content=_content(frame, types, with_payloads=with_payloads),
        )
        for cause, frame in pairwise([frames[0], *frames])
    ]
    total_ns = hops[-1].time_ns - hops[0].time_ns
    return Chain(total_ns=total_ns, hops=hops, has_earlier_causes=cause_of(frames[0]) is not None)


def is_same_wait(one: Chain, other: Chain) -> bool:
    """Return whether two chains lost most of their time at the same source, at the same time.

    The scan merges only chains that end at the same source. But the timers of any service can follow a late output.
    """
    first, second = sorted((one.slowest, other.slowest), key=lambda hop: hop.time_ns)
    return first.source == second.source and second.time_ns - second.after_cause_ns <= first.time_ns


def schema_name(schema: int, types: MessageTypes) -> str:
    """Return the name of a schema's class, or else words with its id."""
    if schema in types.classes:
        return types.classes[schema].__qualname__
    return f"schema {schema}" if schema else "no schema"


def _read_frames(log: LogHistory, ends: ChainEnds) -> list[Frame]:
    frames = [log.part_at(ends.last).decode()[0]]
    while (cause := cause_of(frames[0])) is not None and ends.root <= cause < frames[0].at:
        try:
            frames.insert(0, log.part_at(cause).decode()[0])
        except ConfigError:
            # A client can name any position as a cause, and the scan cannot check an old one.
            break
    return frames


def _source(frame: Frame, events: Events) -> str:
    if is_from_service(frame):
        return events.service_name(frame.source_id)
    return events.session_name(frame.source_id) if frame.kind in _OF_SESSIONS else "the leader"


def _content(frame: Frame, types: MessageTypes, *, with_payloads: bool) -> str:
    if frame.kind not in WITH_MESSAGES:
        return ""
    if not with_payloads or (message := message_of(frame, types)) is None:
        return f"{schema_name(frame.schema_id, types)}, {size_text(len(frame.payload))}"
    fields = ", ".join(f"{name}={value!r}" for name, value in json_fields(message).items())
    text = f"{type(message).__qualname__}({fields})"
    return text if len(text) <= _CONTENT_CHARACTERS_MAX else f"{text[: _CONTENT_CHARACTERS_MAX - 1]}…"
