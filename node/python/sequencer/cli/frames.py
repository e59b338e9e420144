"""Formats frames as one line each, for people or for programs."""

import sys
from collections.abc import Iterable
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

import msgspec

from sequencer._native import Frame
from sequencer._problems import Step
from sequencer._records._bodies import read_record
from sequencer._text._printable import printable
from sequencer.cli.output import Output, as_advice, print_note
from sequencer.monitoring.frame_filter import FrameFilter
from sequencer.monitoring.frames import (
    content_of,
    heartbeat_text,
    kind_name,
    learn_types,
    message_of,
    notice_of,
    origin_text,
    reply_of,
    service_name,
)
from sequencer.types import FrameKind

if TYPE_CHECKING:
    from sequencer.state_machine.message_types import MessageTypes

PAYLOAD_BYTES_SHOWN = 24
"""Number of bytes that text output shows of a binary payload. JSON output contains all bytes."""

HEADLINE = "    position  time (UTC)                   kind            source  sequence    size  payload"


def print_headline(output: Output) -> None:
    """Print the names of the columns, if a person reads them."""
    if output is Output.TEXT and sys.stdout.isatty():
        sys.stdout.write(f"{HEADLINE}\n")


def print_selected(
    batches: Iterable[list[Frame]],
    wanted: FrameFilter,
    count: int | None,
    output: Output,
    types: MessageTypes | None,
) -> None:
    """Print the frames that pass a filter, and stop after `count` of them."""
    for field in wanted.unknown_fields():
        step = Step("{command} prints the fields of a message.", "schema show", ("MESSAGE",))
        print_note(f"No known message has the field `{field}`. {as_advice(step)}")
    for text in wanted.blind_spots():
        print_note(text)
    print_headline(output)
    left, has_printed = count, False
    for frames in batches:
        types = wanted.types = learn_types(frames, types)
        shown = wanted.select(frames)[:left]
        print_frames(shown, output, types)
        has_printed = has_printed or bool(shown)
        if left is not None and not (left := left - len(shown)):
            return
    for service in wanted.unseen_services():
        print_note(f"This part of the log has no frame of service {service}. Check its name.")
    if wanted.conditions and not has_printed:
        print_note(
            "No message matches. Write fields and values as `-o json` prints them, without quotes: vip=true."
        )
    elif wanted.since_ns and not has_printed:
        print_note(f"No such frame is from {time_text(wanted.since_ns)} or later.")
    if wanted.undecodable:
        print_note(
            f"{wanted.undecodable} messages were not searched: no known class reads them. Name it with --types."
        )


def print_frames(frames: Iterable[Frame], output: Output, types: MessageTypes | None = None) -> None:
    """Print a line for each frame, and flush the output."""
    if output is Output.JSON:
        # JSON is always UTF-8, regardless of the terminal's encoding.
        sys.stdout.flush()
        sys.stdout.buffer.write("".join(to_json(frame, types) for frame in frames).encode())
    else:
        sys.stdout.write("".join(to_text(frame, types) for frame in frames))
    sys.stdout.flush()


def to_text(frame: Frame, types: MessageTypes | None = None) -> str:
    """Format a frame as a line of text."""
    content = content_text(frame, types)
    source = service_name(frame, types) or frame.source_id
    # Typed records only borrow this kind. The content begins with their name.
    kind = (
        "record" if frame.kind == FrameKind.CLUSTER_VERSION and read_record(frame) else kind_name(frame.kind)
    )
    return (
        printable(
            f"{frame.at:>12}  {time_text(frame.timestamp_ns)}  {kind:<14}  {source:>6}  "
            f"{frame.source_sequence:>8}  {len(frame.payload):>6}  {content}".rstrip()
        )
        + "\n"
    )


def content_text(frame: Frame, types: MessageTypes | None) -> str:
    """Describe the payload of a frame."""
    if (record := read_record(frame)) is not None:
        return str(record)
    if heartbeat := heartbeat_text(frame):
        return heartbeat
    if notice := notice_of(frame):
        return f"notice: {notice['text']}"
    if reply := reply_of(frame):
        return str(reply["text"])
    if origin := origin_text(frame):
        return origin
    if types is None or not frame.schema_id:
        return payload_text(frame.payload)
    return types.show(*content_of(frame))


def to_json(frame: Frame, types: MessageTypes | None = None) -> str:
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
    if (record := read_record(frame)) is not None:
        fields |= {"record": record.name, "record_fields": record.fields}
    if heartbeat_text(frame):
        fields["heartbeat"] = True
    if notice := notice_of(frame):
        fields["notice"] = notice
    if reply := reply_of(frame):
        fields["reply"] = reply
    if (message := message_of(frame, types)) is not None:
        from sequencer.state_machine.json_values import json_fields

        fields |= {"type": type(message).__qualname__, "message": json_fields(message)}
    if name := service_name(frame, types):
        fields["service"] = name
    return printable(msgspec.json.encode(fields).decode()) + "\n"


def time_text(timestamp_ns: int) -> str:
    """Format a time with microseconds and a fixed width."""
    seconds, rest_ns = divmod(timestamp_ns, 1_000_000_000)
    try:
        moment = datetime.fromtimestamp(seconds, UTC)
    except ValueError, OverflowError, OSError:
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
