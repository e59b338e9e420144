"""Requests with a key, and the answers that a state machine keeps for them."""

from datetime import UTC, datetime, timedelta
from decimal import Decimal

import msgspec
from sequencer.state_machine import (
    message,
)

MINUTE = timedelta(minutes=1)
SOMEDAY = datetime(2030, 1, 1, tzinfo=UTC)


@message(schema=901)
class Done(msgspec.Struct, frozen=True):
    key: str


@message(schema=902)
class Refused(msgspec.Struct, frozen=True):
    """Has the same encoding as `Done`."""

    key: str


@message(schema=903)
class Priced(msgspec.Struct, frozen=True, array_like=True):
    price: Decimal
    legs: tuple[int, ...] = ()


@message(schema=904)
class Request(msgspec.Struct, frozen=True):
    key: str


@message(schema=905)
class Look(msgspec.Struct, frozen=True):
    key: str
