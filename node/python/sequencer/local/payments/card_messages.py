"""The messages of card payments. `id` is the business key of a request, and the provider's idempotency key.

Checkout -> checkout -> Charge -> cards -> Result -> checkout -> Charged -> accounts
Refund -> checkout -> Withhold -> accounts -> Withheld -> checkout -> PayBack -> cards -> Result -> checkout -> Refunded
Unknown -> checkout, after a timer -> LookUp -> cards -> Result
"""

from datetime import datetime
from typing import Annotated

from messages import Account, Cents
from msgspec import Meta, Struct
from sequencer import Request, message

CardToken = Annotated[str, Meta(pattern=r"^tok_[a-z0-9]{1,32}$")]
"""The provider's name for a card, whose number must never enter the log."""


@message(schema=401)
class Checkout(Struct, frozen=True):
    """Charges a card, and credits the caller's account."""

    request: Request
    account: Account
    card: CardToken
    cents: Cents


@message(schema=402)
class Refund(Struct, frozen=True):
    """Takes a charge from the caller's account, and pays it back to the card."""

    request: Request
    account: Account
    charge: str


@message(schema=403)
class Charged(Struct, frozen=True):
    """The card has paid."""

    id: str
    account: str
    cents: int


@message(schema=404)
class Refunded(Struct, frozen=True):
    """The card has its money back."""

    charge: str
    account: str
    cents: int


@message(schema=405)
class NotDone(Struct, frozen=True):
    """No money has moved."""

    reason: str


@message(schema=406)
class Withhold(Struct, frozen=True):
    """Asks `accounts` to take the money of a refund from a balance."""

    id: str
    account: str
    cents: int


@message(schema=407)
class Withheld(Struct, frozen=True):
    """Its answer."""

    id: str
    has_funds: bool


@message(schema=408)
class Released(Struct, frozen=True):
    """The provider has refused a refund, so the account gets the money back."""

    account: str
    cents: int


@message(schema=409)
class Charge(Struct, frozen=True):
    """Call of the provider."""

    id: str
    card: str
    cents: int


@message(schema=410)
class PayBack(Struct, frozen=True):
    """Call of the provider."""

    id: str
    charge: str


@message(schema=411)
class LookUp(Struct, frozen=True):
    """Call of the provider, which names the result of another call, or else promises never to run it."""

    id: str


@message(schema=412)
class Result(Struct, frozen=True):
    """What the provider has done. Without an objection, the money has moved. It may come twice, or late."""

    id: str
    objection: str = ""


@message(schema=413)
class Unknown(Struct, frozen=True):
    """A call has had no result in time. The money may have moved."""

    id: str


@message(schema=414)
class GetOpenCalls(Struct, frozen=True):
    """Lists the charges and refunds that wait for a result."""


@message(schema=415)
class OpenCalls(Struct, frozen=True):
    """The time at which each has begun, by its id; at most a hundred."""

    since: dict[str, datetime]
