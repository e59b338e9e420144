"""A service with tables, keys of requests and timers, as users of release 0.4.0 wrote it.

Processes of that release and of later builds run this file unchanged. The recorded data depends on it, so only add to
it. Keys and some timers last a century, so that they are still there whenever a test runs.
"""

from datetime import datetime, timedelta
from decimal import Decimal

from msgspec import Struct
from sequencer.state_machine import (
    Context,
    ExpiringTable,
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
    on_timer,
)

DEPOSIT, DEPOSITED, DECLINED, HOLD, RELEASE, ASK_BOOKS, BOOKS = range(3401, 3408)
CENTURY = timedelta(days=36_500)
FEE = Decimal("0.01")


@message(schema=DEPOSIT)
class Deposit(Struct, frozen=True):
    """Adds an amount to an account."""

    request: Request
    account: str
    amount: Decimal


@message(schema=DEPOSITED)
class Deposited(Struct, frozen=True):
    """The answer to a deposit."""

    balance: Decimal
    id: int


@message(schema=DECLINED)
class Declined(Struct, frozen=True):
    """The answer to a deposit of nothing."""

    reason: str


@message(schema=HOLD)
class Hold(Struct, frozen=True):
    """A deposit that waits for `Release`, or for a timer. Its key has no answer until then."""

    request: Request
    account: str
    amount: Decimal
    seconds: int


@message(schema=RELEASE)
class Release(Struct, frozen=True):
    """Books a held deposit before its timer does."""

    key: str


@message(schema=ASK_BOOKS)
class AskBooks(Struct, frozen=True):
    """Query for the state."""


@message(schema=BOOKS)
class Books(Struct, frozen=True):
    """The balances, the number of bookings, and the keys of the held deposits."""

    balances: dict[str, Decimal]
    bookings: int
    held: list[str]
    recent: list[str]


class Booking(Struct, frozen=True):
    """A row of the history."""

    amount: Decimal
    at: datetime


class Wallets(StateMachine, atomic=True):
    """Version 1."""

    balances: Table[str, Decimal]
    bookings: Table[tuple[str, int], Booking]
    held: Table[str, Hold]
    recent: ExpiringTable[str, int]
    requests: Requests[Deposited | Declined]

    @handles(Deposit, once=CENTURY)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book a deposit."""
        if deposit.amount <= 0:
            raise Reject(Declined("nothing"))
        self.book(deposit, ctx)

    @handles(Hold, once=CENTURY)
    def hold(self, hold: Hold, ctx: Context) -> None:
        """Keep a deposit for later."""
        self.held[hold.request.key] = hold
        ctx.schedule(
            "expire", at=ctx.time + timedelta(seconds=hold.seconds), payload=Release(hold.request.key)
        )

    @handles(Release)
    def release(self, release: Release, ctx: Context) -> None:
        """Book a held deposit."""
        if release.key in self.held:
            self.book(self.held.pop(release.key), ctx)

    @on_timer("expire")
    def expire(self, release: Release, ctx: Context) -> None:
        """Book a deposit that nobody has released."""
        self.release(release, ctx)

    def book(self, deposit: Deposit | Hold, ctx: Context) -> None:
        """Change the tables, and answer the request."""
        account, amount, number = deposit.account, self.credit(deposit.amount), ctx.new_id()
        self.balances[account] = self.balances.get(account, Decimal(0)) + amount
        self.bookings[account, number] = Booking(amount, ctx.time)
        self.recent.put(account, number, ctx, keep=CENTURY)
        self.requests.answer(deposit.request, Deposited(self.balances[account], number), ctx)

    def credit(self, amount: Decimal) -> Decimal:
        """Return what the account gets."""
        return amount

    @answers(AskBooks)
    def books(self, query: AskBooks, moment: Moment) -> Books:
        """Return the state."""
        recent = [account for account, _ in self.recent.items(moment)]
        return Books(dict(self.balances.items()), len(self.bookings), list(self.held), recent)

    @invariant
    def adds_up(self) -> bool:
        """The balances are the sums of the bookings."""
        return sum(self.balances.values()) == sum(one.amount for one in self.bookings.values())


class FeeWallets(Wallets, name="Wallets", atomic=True):
    """Version 2, which charges a fee."""

    def credit(self, amount: Decimal) -> Decimal:
        """Return the amount without the fee."""
        return amount - FEE
