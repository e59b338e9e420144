"""The messages of the application. The log keeps them for ever, so they contain references and no personal data.

Pay -> accounts -> Reserved -> risk -> Assessed -> accounts -> Authorized or Declined
Authorized -> settlement, after a timer -> Cleared -> accounts -> Settled
"""

from datetime import datetime, timedelta
from typing import Annotated, Final

from msgspec import Meta, Struct
from sequencer import Request, message

ACCOUNT_PATTERN: Final = r"^acct-[0-9]{1,12}$"
CENTS_MAX: Final = 10**12
KEEP_KEYS: Final = timedelta(days=1)

Account = Annotated[str, Meta(pattern=ACCOUNT_PATTERN)]
Cents = Annotated[int, Meta(gt=0, le=CENTS_MAX)]


class Payment(Struct, frozen=True):
    """A payment, as all its events describe it."""

    id: str
    payer: str
    payee: str
    cents: int
    time: datetime
    """When the money has left the payer. Each service and the report take the payment's day from this."""
    business_key: str
    """Names the request. `id` does not: a request that a restore has lost gets another one when it comes again."""


@message(schema=101)
class Pay(Struct, frozen=True):
    """Pays from the caller's account to another one."""

    request: Request
    payer: Account
    payee: Account
    cents: Cents


@message(schema=103)
class Reserved(Struct, frozen=True):
    """The money has left the payer's balance, and waits for the risk check."""

    payment: Payment


@message(schema=104)
class Authorized(Struct, frozen=True):
    """The payment will be settled."""

    payment: Payment


@message(schema=105)
class Declined(Struct, frozen=True):
    """The payer keeps the money."""

    payment: Payment
    reason: str


@message(schema=106)
class Settled(Struct, frozen=True):
    """The payee has the money, less the fee."""

    payment: Payment
    fee_cents: int


@message(schema=107)
class GetBalance(Struct, frozen=True):
    """Query for `Balance`."""

    account: Account


@message(schema=108)
class Balance(Struct, frozen=True):
    """The money that an account can spend; None if the account does not exist."""

    cents: int | None


@message(schema=201)
class Assessed(Struct, frozen=True):
    """Result of the risk check. Without an objection, the payment may go on."""

    id: str
    objection: str = ""


@message(schema=301)
class Cleared(Struct, frozen=True):
    """The payment is due."""

    id: str
    fee_cents: int
