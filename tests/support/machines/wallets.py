"""A service whose messages, state and errors contain the text and the numbers of its clients."""

from datetime import timedelta
from enum import IntEnum

from msgspec import Struct
from sequencer import Context, StateMachine, Table, handles, message
from sequencer.state_machine import ExpiringTable, Moment, answers


class Way(IntEnum):
    """How the money comes."""

    CASH = 1
    CARD = 2


@message(schema=901)
class Pay(Struct, frozen=True):
    """Adds cents to a wallet. The handler fails at a negative amount."""

    id: int
    wallet: str
    cents: int
    way: Way = Way.CASH


@message(schema=902)
class Paid(Struct, frozen=True):
    """The new balance."""

    id: int
    wallet: str
    balance: int


@message(schema=903)
class GetBalance(Struct, frozen=True):
    """Asks for one balance."""

    wallet: str


@message(schema=904)
class Balance(Struct, frozen=True):
    """The answer."""

    wallet: str
    cents: int


class Wallets(StateMachine, name="wallets"):
    """Keeps the balances in a table."""

    balances: Table[str, int]
    payments: Table[tuple[str, int], int]
    recent: ExpiringTable[int, str]
    last_ids: list[int]
    fee = 0
    least_cents = 0

    def __init__(self) -> None:
        self.last_ids = []

    @handles(Pay)
    def pay(self, pay: Pay, ctx: Context) -> None:
        """Book it."""
        if pay.cents < self.least_cents:
            raise ValueError(f"{pay.wallet} has a negative amount")
        self.balances[pay.wallet] = self.balances.get(pay.wallet, 0) + pay.cents - self.fee
        self.payments[pay.wallet, pay.id] = pay.cents
        self.recent.put(pay.id, pay.wallet, ctx, keep=timedelta(hours=1))
        self.last_ids = [pay.id, *self.last_ids[:4]]
        ctx.emit(Paid(pay.id, pay.wallet, self.balances[pay.wallet]))

    @answers(GetBalance)
    def balance(self, query: GetBalance, moment: Moment) -> Balance:
        """Look it up."""
        return Balance(query.wallet, self.balances[query.wallet])


class Dearer(Wallets, name="wallets"):
    """Takes a cent of each payment."""

    fee = 1


class Lenient(Wallets, name="wallets"):
    """Also books small negative amounts."""

    least_cents = -100
