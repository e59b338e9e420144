"""Encodes commands and decodes frames of the log, for clients of the exchange."""

from collections.abc import Callable
from typing import Final

import msgspec
from sequencer.client import Session
from sequencer.errors import RejectedError, RetryableError
from sequencer.state_machine import schema_of
from sequencer.types import FrameKind, Position

from exchange.fix.messages import FIX_COMMANDS, FIX_EVENTS
from exchange.messages import (
    COMMANDS,
    QUERIES,
    CancelAccepted,
    Deposited,
    Depth,
    ExecutionReport,
    InstrumentOpened,
    OrderAccepted,
    Rejected,
    Repeated,
    ReplaceAccepted,
    Statement,
    TooLate,
    TopOfBook,
)

RISK: Final = "risk"
MATCHING: Final = "matching"
"""Names of the services."""

EVENTS: Final[tuple[type[msgspec.Struct], ...]] = (
    *(
        Deposited,
        InstrumentOpened,
        OrderAccepted,
        Rejected,
        CancelAccepted,
        ReplaceAccepted,
        Repeated,
        Statement,
    ),
    *(ExecutionReport, TooLate, TopOfBook, Depth),
)

encode: Final = msgspec.msgpack.Encoder().encode


def schema_id_of(cls: type[msgspec.Struct]) -> int:
    """Return the schema id of a message type."""
    return schema_of(cls, cls.__name__).schema_id


SCHEMAS: Final[dict[type[msgspec.Struct], int]] = {
    cls: schema_id_of(cls) for cls in (*COMMANDS, *QUERIES, *FIX_COMMANDS)
}
"""Schema ids of the messages that clients send."""
DECODERS: Final[dict[int, Callable[[bytes], msgspec.Struct]]] = {
    schema_id_of(cls): msgspec.msgpack.Decoder(cls).decode
    for cls in (*COMMANDS, *EVENTS, *FIX_COMMANDS, *FIX_EVENTS)
}
"""Decoders for the payloads of messages and outputs, by schema id."""


def decode(kind: int, schema_id: int, payload: bytes) -> msgspec.Struct | None:
    """Decode a frame; None if it does not belong to the exchange or cannot be decoded."""
    if kind not in (FrameKind.MESSAGE, FrameKind.OUTPUT):
        return None
    decoder = DECODERS.get(schema_id)
    try:
        return None if decoder is None else decoder(payload)
    except msgspec.MsgspecError:
        return None


async def publish(session: Session, command: msgspec.Struct) -> Position:
    """Publish one command, and wait until it is in the log."""
    return await session.publish(encode(command), schema_id=SCHEMAS[type(command)], schema_version=1)


def is_too_early(error: Exception) -> bool:
    """Return whether the exchange is still starting, so that a retry may succeed."""
    return isinstance(error, RetryableError) or (
        isinstance(error, RejectedError) and error.kind in ("unknown_schema", "unknown_service")
    )
