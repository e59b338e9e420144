"""A ledger whose transfers have a key, and pay a fee into one account."""

from datetime import timedelta
from typing import Final

from msgspec import Struct
from sequencer import (
    Context,
    Moment,
    Reject,
    Request,
    Requests,
    StateMachine,
    Table,
    answers,
    handles,
    message,
)

ACCOUNTS: Final = 100_000
FEES: Final = "fees"


@message(schema=101)
class Transfer(Struct, frozen=True):
    """Moves money."""

    request: Request
    source: str
    target: str
    cents: int


@message(schema=102)
class Booked(Struct, frozen=True):
    """It has moved."""

    key: str
    account: str
    balance: int


@message(schema=103)
class Refused(Struct, frozen=True):
    """It has not."""

    key: str


@message(schema=104)
class GetBalance(Struct, frozen=True):
    """Asks for a balance."""

    account: str


@message(schema=105)
class Balance(Struct, frozen=True):
    """The answer."""

    cents: int


class Ledger(StateMachine, name="ledger", atomic=True):
    """Does what `transfer` of schema.sql does."""

    balances: Table[str, int]
    requests: Requests[Booked | Refused]

    def __init__(self) -> None:
        self.balances = Table({**{f"acct-{number:06}": 10**9 for number in range(ACCOUNTS)}, FEES: 0})

    @handles(Transfer, once=timedelta(days=7))
    def transfer(self, transfer: Transfer, ctx: Context) -> None:
        """Book it, with a fee of one cent."""
        balances, key, source, cents = self.balances, transfer.request.key, transfer.source, transfer.cents
        if cents <= 0 or (left := balances.get(source, 0) - cents - 1) < 0:
            raise Reject(Refused(key))
        balances[source] = left
        balances[transfer.target] = balances.get(transfer.target, 0) + cents
        balances[FEES] += 1
        self.requests.answer(transfer.request, Booked(key, source, left), ctx)

    @answers(GetBalance)
    def balance(self, query: GetBalance, moment: Moment) -> Balance:
        """Read it."""
        return Balance(self.balances.get(query.account, 0))
