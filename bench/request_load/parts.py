"""A ledger with `once` and one with a table of its own, and a service that calls out through a reader."""

import asyncio
from datetime import timedelta
from typing import Final

from msgspec import Struct
from sequencer import (
    Context,
    Reject,
    Request,
    Requests,
    StateMachine,
    Table,
    handles,
    message,
)
from sequencer import reader as reading
from sequencer.state_machine import ExpiringTable

KEEP: Final = timedelta(days=1)
_KEYS_MAX: Final = 10**9
IN_FLIGHT: Final = 100
CALL_S: Final = 0.05


@message(schema=1)
class Transfer(Struct, frozen=True):
    """Moves money."""

    request: Request
    source: str
    target: str
    cents: int


@message(schema=2)
class Booked(Struct, frozen=True):
    """It has moved."""

    key: str
    account: str
    balance: int


@message(schema=3)
class AlreadyBooked(Struct, frozen=True):
    """The answer to a repeat, without `once`."""

    transfer: Transfer
    balance: int


class _Ledger(StateMachine):
    balances: Table[str, int]
    count: int = 0

    def _book(self, transfer: Transfer, ctx: Context) -> Booked:
        self.count += 1
        self.balances[transfer.target] = self.balances.get(transfer.target, 0) + transfer.cents
        self.balances[transfer.source] = left = self.balances.get(transfer.source, 0) - transfer.cents
        return Booked(transfer.request.key, transfer.source, left)


class Once(_Ledger, name="ledger", atomic=True):
    """Leaves repeats to the engine."""

    requests: Requests[Booked]

    @handles(Transfer, once=KEEP, keys_max=_KEYS_MAX)
    def transfer(self, transfer: Transfer, ctx: Context) -> None:
        """Book it."""
        self.requests.answer(transfer.request, self._book(transfer, ctx), ctx)


class ByHand(_Ledger, name="ledger", atomic=True):
    """Remembers each transfer with its result."""

    booked: ExpiringTable[tuple[str, str], AlreadyBooked]

    @handles(Transfer, once=False)
    def transfer(self, transfer: Transfer, ctx: Context) -> None:
        """Book it, unless its key is known."""
        key = transfer.request.caller, transfer.request.key
        if (first := self.booked.get(key, ctx)) is not None:
            raise Reject(first)
        booked = self._book(transfer, ctx)
        self.booked.put(key, AlreadyBooked(transfer, booked.balance), ctx, keep=KEEP)
        ctx.emit(booked)


class ByHandWithLimit(ByHand, name="ledger", atomic=True):
    """Also counts the keys of each caller, as `once` does."""

    used: ExpiringTable[str, int]

    def _book(self, transfer: Transfer, ctx: Context) -> Booked:
        if (count := self.used.get(transfer.request.caller, ctx) or 0) >= _KEYS_MAX:
            raise Reject(AlreadyBooked(transfer, 0))
        self.used.put(transfer.request.caller, count + 1, ctx, keep=KEEP)
        return _Ledger._book(self, transfer, ctx)


@message(schema=4)
class Begin(Struct, frozen=True):
    """Starts this many calls."""

    request: Request
    count: int


@message(schema=5)
class Charge(Struct, frozen=True):
    """One call."""

    id: int


@message(schema=6)
class Result(Struct, frozen=True):
    """Its result."""

    id: int


@message(schema=7)
class Unknown(Struct, frozen=True):
    """It has had none."""

    id: int


@message(schema=8)
class Done(Struct, frozen=True):
    """All calls have their results."""


class Checkouts(StateMachine, name="checkouts"):
    """Keeps `IN_FLIGHT` calls waiting for a free place, beside those under way."""

    requests: Requests[Done]
    request: Request = Request("")
    unsent: int = 0
    open: set[int]

    def __init__(self) -> None:
        self.open = set()

    @handles(Begin, once=KEEP)
    def begin(self, begin: Begin, ctx: Context) -> None:
        """Make the first calls."""
        self.request, self.unsent = begin.request, begin.count
        for _ in range(2 * IN_FLIGHT):
            self._call(ctx)

    def _call(self, ctx: Context) -> None:
        if self.unsent:
            self.unsent -= 1
            self.open.add(self.unsent)
            ctx.emit(Charge(self.unsent))

    @handles(Result)
    def result(self, result: Result, ctx: Context) -> None:
        """Close a call, and make the next one."""
        self.open.remove(result.id)
        self._call(ctx)
        if not self.open:
            self.requests.answer(self.request, Done(), ctx)

    @handles(Unknown)
    def unknown(self, unknown: Unknown, ctx: Context) -> None:
        """End the measurement."""
        raise AssertionError(unknown)


class Cards(reading.Reader):
    """Stands for the client of a slow provider."""

    concurrency = IN_FLIGHT

    @reading.handles(Charge, deadline=timedelta(minutes=1), unknown=Unknown)
    async def charge(self, charge: Charge, delivery: reading.Delivery) -> Result:
        """Wait."""
        await asyncio.sleep(CALL_S)
        return Result(charge.id)
