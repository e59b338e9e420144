"""Formats frames as one line each, for people or for programs."""

import sys
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import msgspec

from sequencer._native import Frame
from sequencer._printable import printable
from sequencer.cli.output import Output
from sequencer.types import FrameKind

if TYPE_CHECKING:
    from sequencer.state_machine.message_types import MessageTypes

PAYLOAD_BYTES_SHOWN = 24
"""Number of bytes that text output shows of a binary payload. JSON output contains all bytes."""

HEADLINE = "    position  time (UTC)                   kind            source  sequence    size  payload"

_NAMES = {kind.value: kind.name.lower() for kind in FrameKind}
_OF_GATEWAYS = b"seqgw"
_OF_SERVICES = frozenset(
    {
        FrameKind.OUTPUT,
        FrameKind.OUTPUT_END,
        FrameKind.PROGRESS,
        FrameKind.SKIP,
        FrameKind.DIVERGENCE_REPORT,
        FrameKind.SNAPSHOT_MARKER,
        FrameKind.SERVICE_REGISTRATION,
        FrameKind.PROMOTE,
        FrameKind.CANCEL,
        FrameKind.ROLLBACK,
    }
)
WITH_MESSAGES = frozenset({FrameKind.MESSAGE, FrameKind.OUTPUT, FrameKind.SEQUENCED_QUERY})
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
    content = heartbeat_text(frame) or (
        payload_text(frame.payload) if types is None or not frame.schema_id else types.show(*_content(frame))
    )
    source = _service_name(frame, types) or frame.source_id
    return (
        printable(
            f"{frame.at:>12}  {time_text(frame.timestamp_ns)}  {kind_name(frame.kind):<14}  {source:>6}  "
            f"{frame.source_sequence:>8}  {len(frame.payload):>6}  {content}".rstrip()
        )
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
    if heartbeat_text(frame):
        fields["heartbeat"] = True
    if (message := message_of(frame, types)) is not None:
        from sequencer.state_machine.json_values import json_fields

        fields |= {"type": type(message).__qualname__, "message": json_fields(message)}
    if name := _service_name(frame, types):
        fields["service"] = name
    return printable(msgspec.json.encode(fields).decode()) + "\n"


def message_of(frame: Frame, types: "MessageTypes | None") -> msgspec.Struct | None:
    """Return the message in a frame; None if it has none, or no known class can read it."""
    return None if types is None or frame.kind not in WITH_MESSAGES else types.decode(*_content(frame))


def heartbeat_text(frame: Frame) -> str | None:
    """Describe a heartbeat of a gateway, or the announcement that accompanies some; None for any other frame."""
    if frame.schema_id or frame.kind != FrameKind.MESSAGE or not frame.payload.startswith(_OF_GATEWAYS):
        return None
    # Import the SDK only here, because it loads slowly.
    from sequencer.gateway._role import read_announcement, read_sign

    if (sign := read_sign(frame.payload)) is not None:
        return f"heartbeat {sign.number} of a gateway"
    if (announcement := read_announcement(frame.payload)) is not None:
        return f"heartbeat of gateway {announcement.name!r}, which relays at {announcement.relay!r}"
    return None


def is_from_service(frame: Frame) -> bool:
    """Return whether the source of a frame is a service."""
    return frame.kind in _OF_SERVICES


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
    return types.services.get(frame.source_id) if types is not None and is_from_service(frame) else None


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
