"""What a frame is, for programs that show or select frames: its kind, its source and its message."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

import msgspec

from sequencer._native import SERVICE_KINDS, Frame
from sequencer._records._bodies import read_query, read_record, registered_names
from sequencer.types import FrameKind

if TYPE_CHECKING:
    from sequencer.state_machine.message_types import MessageTypes

_NAMES = {kind.value: kind.name.lower() for kind in FrameKind}
_OF_GATEWAYS = b"seqgw"
WITH_MESSAGES = frozenset({FrameKind.MESSAGE, FrameKind.OUTPUT, FrameKind.SEQUENCED_QUERY})
KINDS = {name: FrameKind(number) for number, name in _NAMES.items()}
"""Frame kinds by their names on the command line."""


def message_of(frame: Frame, types: MessageTypes | None) -> msgspec.Struct | None:
    """Return the message in a frame; None if it has none, or no known class can read it."""
    return None if types is None or frame.kind not in WITH_MESSAGES else types.decode(*content_of(frame))


def heartbeat_text(frame: Frame) -> str | None:
    """Describe a heartbeat of a gateway, or the announcement that accompanies some; None for any other frame."""
    if frame.schema_id or frame.kind != FrameKind.MESSAGE or not frame.payload.startswith(_OF_GATEWAYS):
        return None
    # Import the SDK only here, because it loads slowly.
    from sequencer.gateway._evidence import read_check
    from sequencer.gateway._role import read_announcement, read_sign

    if (sign := read_sign(frame.payload)) is not None:
        return f"heartbeat {sign.number} of a gateway"
    if (announcement := read_announcement(frame.payload)) is not None:
        return f"heartbeat of gateway {announcement.name!r}, which relays at {announcement.relay!r}"
    if (check := read_check(frame.payload)) is not None:
        return f"{type(check).__name__.lower()} in the check of a gateway's canary"
    return None


def notice_of(frame: Frame) -> dict[str, Any] | None:
    """Return the fields of a notice, with a sentence in `text`; None for any other frame."""
    if frame.schema_id or frame.kind != FrameKind.OUTPUT:
        return None
    # Import the SDK only here, because it loads slowly.
    from sequencer.state_machine.notices import Notice, TimerNotice, read_notice

    if not isinstance(notice := read_notice(*content_of(frame)), Notice | TimerNotice):
        return None
    if isinstance(notice, Notice):
        schema = f"schema {notice.schema_id} v{notice.schema_version}"
        text = f"the input at {frame.cause} ({schema}) was not handled, because {notice.explanation}"
    else:
        text = f"an administrator has skipped timer {notice.timer}, which was due at {frame.cause}"
    return {"reason": "timer_skipped", **msgspec.structs.asdict(notice), "text": text}


def reply_of(frame: Frame) -> dict[str, Any] | None:
    """Return caller, key and state of the reply to a request, with a clause in `text`; None for any other frame."""
    if frame.schema_id or frame.kind != FrameKind.OUTPUT:
        return None
    from sequencer.state_machine.notices import Reply, read_notice

    if not isinstance(reply := read_notice(*content_of(frame)), Reply):
        return None
    caller, state = f" of {reply.caller!r}" * bool(reply.caller), reply.state.replace("_", " ")
    text = f"reply to the key {reply.key!r}{caller}: {state}"
    return {"caller": reply.caller, "key": reply.key, "state": reply.state, "text": text}


def origin_text(frame: Frame) -> str | None:
    """Describe the origin in front of the outputs of a request; return None for any other frame."""
    if frame.schema_id or frame.kind != FrameKind.OUTPUT:
        return None
    from sequencer.state_machine.notices import Origin, read_notice

    origin = read_notice(*content_of(frame))
    return f"origin {origin.id.hex()}, for the keys of effects" if isinstance(origin, Origin) else None


def is_from_service(frame: Frame) -> bool:
    """Return whether the source of a frame is a service."""
    if frame.kind == FrameKind.CLUSTER_VERSION:
        # Only the typed records of a service have a source.
        return frame.source_id != 0
    # A sequenced query concerns a service, but comes from a session.
    return frame.kind != FrameKind.SEQUENCED_QUERY and bool(SERVICE_KINDS & 1 << frame.kind)


def learn_types(frames: Sequence[Frame], types: MessageTypes | None) -> MessageTypes | None:
    """Return the types with the messages that these frames declare, and the services that they register."""
    for frame in frames:
        if (
            frame.kind == FrameKind.CLUSTER_VERSION
            and (record := read_record(frame))
            and record.name == "declared"
        ):
            # Import the SDK only here, because it loads slowly.
            from sequencer.catalogue.decoding import CatalogueTypes
            from sequencer.catalogue.values import Catalogue, read_declaration

            types = types if isinstance(types, CatalogueTypes) else CatalogueTypes(Catalogue(), types)
            types.learn(read_declaration(record.fields))
    if types is not None:
        types.services |= registered_names(frames)
    return types


def content_of(frame: Frame) -> tuple[int, int, bytes]:
    """Return schema id, schema version and payload of the message in a frame."""
    is_query = frame.kind == FrameKind.SEQUENCED_QUERY
    return frame.schema_id, frame.schema_version, read_query(frame.payload) if is_query else frame.payload


def service_name(frame: Frame, types: MessageTypes | None) -> str | None:
    """Return the name of the service that has sent a frame; None if it is unknown, or no service."""
    return types.services.get(frame.source_id) if types is not None and is_from_service(frame) else None


def kind_name(kind: int) -> str:
    """Return the name of a kind, or its number if a newer release has defined it."""
    return _NAMES.get(kind, str(kind))
