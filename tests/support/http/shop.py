"""A small application behind an HTTP gateway. Tests copy it into a project, as `shop.py`."""

from datetime import timedelta
from decimal import Decimal
from typing import Annotated

from msgspec import Meta, Struct
from sequencer import (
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

OPENING = 1_000_000


class Line(Struct, frozen=True):
    """Part of a transfer's reason."""

    price: Decimal
    count: int = 1


@message(schema=101)
class Transfer(Struct, frozen=True):
    """Moves money. The memo `later` delays the answer, `never` leaves it open, `slow` computes, and `bug` fails."""

    request: Request
    source: str
    target: str
    cents: Annotated[int, Meta(gt=0)]
    memo: str = ""
    lines: tuple[Line, ...] = ()


@message(schema=102)
class Booked(Struct, frozen=True):
    """The money has moved."""

    key: str
    account: str
    balance: int


@message(schema=103)
class Refused(Struct, frozen=True, array_like=True):
    """It has not."""

    reason: str


@message(schema=104)
class GetBalance(Struct, frozen=True):
    """Asks for a balance."""

    account: str
    in_euros: bool = False


@message(schema=105)
class Balance(Struct, frozen=True):
    """The answer."""

    cents: int


@message(schema=106)
class Touch(Struct, frozen=True):
    """Changes nothing."""


@message(schema=107)
class Hold(Struct, frozen=True):
    """Notes an amount under a name of the caller's choice. No money moves."""

    request: Request
    account: str
    name: str
    cents: int
    rate: Decimal = Decimal(1)


@message(schema=108)
class Held(Struct, frozen=True):
    """A hold. Its id is as large as after many restores."""

    id: int
    account: str
    name: str
    cents: int
    rate: Decimal


@message(schema=109)
class GetHold(Struct, frozen=True):
    """Asks for a hold."""

    account: str
    name: str


@message(schema=110)
class Release(Struct, frozen=True):
    """Ends the hold with an id."""

    request: Request
    account: str
    id: int


class Shop(StateMachine, name="shop", atomic=True, on_error="refuse"):
    """Each account begins with `OPENING` cents."""

    requests: Requests[Booked | Refused | Held]
    holds: Table[tuple[str, str], Held]
    changes: Table[str, int]

    @handles(Transfer, once=timedelta(hours=1))
    def transfer(self, transfer: Transfer, ctx):
        """Book it now, or soon."""
        if transfer.memo == "bug":
            raise KeyError(transfer.memo)
        if transfer.memo == "slow":
            sum(range(4_000_000))
        if transfer.cents > 1000:
            raise Reject(Refused("too much"))
        if transfer.memo == "later":
            ctx.schedule("book", at=ctx.time + timedelta(milliseconds=50), payload=transfer)
        elif transfer.memo != "never":
            self.book(transfer, ctx)

    @on_timer("book")
    def book(self, transfer: Transfer, ctx):
        """Move the money."""
        for account, cents in ((transfer.source, -transfer.cents), (transfer.target, transfer.cents)):
            self.changes[account] = self.changes.get(account, 0) + cents
        booked = Booked(transfer.request.key, transfer.source, OPENING + self.changes[transfer.source])
        self.requests.answer(transfer.request, booked, ctx)

    @handles(Hold, once=timedelta(hours=1))
    def hold(self, hold: Hold, ctx):
        """Note it."""
        held = Held(2**62 + 2 * ctx.new_id() + 1, hold.account, hold.name, hold.cents, hold.rate)
        self.holds[hold.account, hold.name] = held
        self.requests.answer(hold.request, held, ctx)

    @handles(Release, once=timedelta(hours=1))
    def release(self, release: Release, ctx):
        """Answer with the hold that has ended."""
        for held in list(self.holds.values()):
            if (held.account, held.id) == (release.account, release.id):
                del self.holds[held.account, held.name]
                return self.requests.answer(release.request, held, ctx)
        raise Reject(Refused("no such hold"))

    @answers(GetHold)
    def held(self, query: GetHold, moment) -> Held | Refused:
        """Find it."""
        return self.holds.get((query.account, query.name)) or Refused("no such hold")

    @handles(Touch)
    def touch(self, touch: Touch, ctx):
        """Do nothing."""

    @answers(GetBalance)
    def balance(self, query: GetBalance, moment) -> Balance:
        """Read it."""
        return Balance((OPENING + self.changes.get(query.account, 0)) // (100 if query.in_euros else 1))

    @invariant
    def adds_up(self) -> bool:
        """Money only moves."""
        return sum(self.changes.values()) == 0
