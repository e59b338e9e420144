"""Accounts with transfers and a daily limit."""

from datetime import datetime, time, timedelta
from zoneinfo import ZoneInfo

from msgspec import Struct
from sequencer.state_machine import (
    Context,
    Moment,
    Reject,
    Request,
    Requests,
    StateMachine,
    Table,
    answers,
    handles,
    invariant,
    message,
    on_start,
    on_timer,
)

CAPITAL = 10_000
DAILY_LIMIT = 1_000
NEW_YORK = ZoneInfo("America/New_York")


@message(schema=101)
class Transfer(Struct, frozen=True):
    """Moves money to another account."""

    request: Request
    source: str
    target: str
    cents: int


@message(schema=102)
class Booked(Struct, frozen=True):
    """The money has moved. It comes once for each transfer, so other services and readers can act on it."""

    key: str
    account: str
    balance: int


@message(schema=103)
class Refused(Struct, frozen=True):
    """Answer to a transfer that has changed nothing."""

    key: str
    reason: str


@message(schema=104)
class GetBalance(Struct, frozen=True):
    """Query for a balance."""

    account: str


@message(schema=105)
class Balance(Struct, frozen=True):
    """Answer to `GetBalance`."""

    cents: int


class Ledger(StateMachine, name="ledger", atomic=True):
    """The attributes are the state. Every replica computes the same one from the log."""

    balances: Table[str, int]
    spent_today: Table[str, int]
    requests: Requests[Booked | Refused]

    def __init__(self) -> None:
        self.balances = Table({"ann": CAPITAL, "bob": 0})

    @handles(Transfer, once=timedelta(days=7))
    def transfer(self, transfer: Transfer, ctx: Context) -> None:
        """Move the money. `Reject` or any other exception undoes all changes. A repeat only gets the first answer."""
        key, source, target, cents = transfer.request.key, transfer.source, transfer.target, transfer.cents
        if not target.strip():
            raise Reject(Refused(key, "no target account"))
        if not 0 < cents <= self.balances.get(source, 0):
            raise Reject(Refused(key, "invalid amount"))
        self.spent_today[source] = self.spent_today.get(source, 0) + cents
        if self.spent_today[source] > DAILY_LIMIT:
            raise Reject(Refused(key, "daily limit"))
        self.balances[source] -= cents
        self.balances[target] = self.balances.get(target, 0) + cents
        self.requests.answer(transfer.request, Booked(key, source, self.balances[source]), ctx)

    @on_start
    @on_timer("midnight")
    def begin_day(self, ctx: Context) -> None:
        """Reset the limits every day at midnight in New York."""
        self.spent_today.clear()
        tomorrow = ctx.time.astimezone(NEW_YORK).date() + timedelta(days=1)
        ctx.schedule("midnight", at=datetime.combine(tomorrow, time(0), NEW_YORK))

    @answers(GetBalance)
    def balance(self, query: GetBalance, moment: Moment) -> Balance:
        """Read the state."""
        return Balance(self.balances.get(query.account, 0))

    @invariant
    def adds_up(self) -> bool:
        """No transfer creates or destroys money. Tests check this, and a running service halts if it fails."""
        return sum(self.balances.values()) == CAPITAL
