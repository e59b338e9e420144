"""Formats frames as one line each, for people or for programs."""

import sys
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import msgspec

from sequencer._native import Frame
from sequencer.cli.output import Output
from sequencer.types import FrameKind

if TYPE_CHECKING:
    from sequencer.state_machine.message_types import MessageTypes

PAYLOAD_BYTES_SHOWN = 24
"""Number of bytes that text output shows of a binary payload. JSON output contains all bytes."""

HEADLINE = "    position  time (UTC)                   kind            source  sequence    size  payload"

_NAMES = {kind.value: kind.name.lower() for kind in FrameKind}
_OF_SESSIONS = (FrameKind.MESSAGE, FrameKind.SEQUENCED_QUERY, FrameKind.SESSION_OPEN, FrameKind.SESSION_CLOSE)
KINDS = {name: FrameKind(number) for number, name in _NAMES.items()}
"""Frame kinds by their names on the command line."""


def print_frames(frames: Iterable[Frame], output: Output, types: "MessageTypes | None" = None) -> None:
    """Print a line for each frame, and flush the output."""
    if output is Output.JSON:
        # JSON is always UTF-8, regardless of the terminal's encoding.
        sys.stdout.flush()
        sys.stdout.buffer.write("".join(to_json(frame, types) for frame in frames).encode())
    else:
        sys.stdout.write("".join(to_text(frame, types) for frame in frames))
    sys.stdout.flush()


def to_text(frame: Frame, types: "MessageTypes | None" = None) -> str:
    """Format a frame as a line of text."""
    content = (
        payload_text(frame.payload) if types is None or not frame.schema_id else types.show(*_content(frame))
    )
    source = _service_name(frame, types) or frame.source_id
    return (
        f"{frame.at:>12}  {time_text(frame.timestamp_ns)}  {kind_name(frame.kind):<14}  {source:>6}  "
        f"{frame.source_sequence:>8}  {len(frame.payload):>6}  {content}".rstrip()
        + "\n"
    )


def to_json(frame: Frame, types: "MessageTypes | None" = None) -> str:
    """Format a frame as JSON. The payload is in base64, and also in plain text if it is UTF-8."""
    fields: dict[str, Any] = {
        "position": frame.at,
        "end": frame.end,
        "term": frame.term,
        "kind": kind_name(frame.kind),
        "source_id": frame.source_id,
        "sequence": frame.source_sequence,
        "epoch": frame.epoch,
        "timestamp_ns": frame.timestamp_ns,
        "cause": frame.cause,
        "schema_id": frame.schema_id,
        "schema_version": frame.schema_version,
        "payload": frame.payload,
    }
    text = decoded(frame.payload)
    if text is not None:
        fields["text"] = text
    if types is not None and (message := types.decode(*_content(frame))) is not None:
        fields |= {"type": type(message).__qualname__, "message": msgspec.structs.asdict(message)}
    if name := _service_name(frame, types):
        fields["service"] = name
    return msgspec.json.encode(fields).decode() + "\n"


def learn_names(frames: Iterable[Frame], types: "MessageTypes | None") -> None:
    """Record the names of the services that these frames register."""
    if types is not None:
        registrations = (frame for frame in frames if frame.kind == FrameKind.SERVICE_REGISTRATION)
        types.services |= {frame.source_id: frame.payload[32:].decode() for frame in registrations}


def _content(frame: Frame) -> tuple[int, int, bytes]:
    # A sequenced query begins with the id of its service.
    return (
        frame.schema_id,
        frame.schema_version,
        frame.payload[8 * (frame.kind == FrameKind.SEQUENCED_QUERY) :],
    )


def _service_name(frame: Frame, types: "MessageTypes | None") -> str | None:
    return None if types is None or frame.kind in _OF_SESSIONS else types.services.get(frame.source_id)


def kind_name(kind: int) -> str:
    """Return the name of a kind, or its number if a newer release has defined it."""
    return _NAMES.get(kind, str(kind))


def time_text(timestamp_ns: int) -> str:
    """Format a time with microseconds and a fixed width."""
    seconds, rest_ns = divmod(timestamp_ns, 1_000_000_000)
    try:
        moment = datetime.fromtimestamp(seconds, UTC)
    except (ValueError, OverflowError, OSError):
        # The clock was wrong by centuries.
        return f"{timestamp_ns:>26}ns"[-27:]
    return f"{moment:%Y-%m-%dT%H:%M:%S}.{rest_ns // 1000:06}Z"


def payload_text(payload: bytes) -> str:
    """Return a printable payload as text, or the first bytes of another one in hexadecimal."""
    text = decoded(payload)
    if text is not None and text.isprintable():
        return text
    shown = payload[:PAYLOAD_BYTES_SHOWN].hex()
    return f"0x{shown}..." if len(payload) > PAYLOAD_BYTES_SHOWN else f"0x{shown}"


def decoded(payload: bytes) -> str | None:
    """Decode a payload as UTF-8. Return None if it is not UTF-8."""
    try:
        return payload.decode()
    except UnicodeDecodeError:
        return None
