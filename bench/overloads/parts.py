"""Two services whose work each message states, and a reader that calls a slow provider."""

import asyncio
from datetime import timedelta
from typing import Final, Literal

from msgspec import Struct
from sequencer import Context, Moment, Request, Requests, StateMachine, Table, answers, handles, message
from sequencer import reader as reading

CALLS_AT_ONCE: Final = 10
CALL_S: Final = 0.5
DEADLINE: Final = timedelta(seconds=5)


@message(schema=1)
class Pay(Struct, frozen=True):
    """A request. `way` says who does its work before the desk answers."""

    request: Request
    rounds: int = 0
    way: Literal["desk", "risk", "provider"] = "desk"


@message(schema=2)
class Paid(Struct, frozen=True):
    """Its answer."""

    is_in_time: bool = True


@message(schema=3)
class Order(Struct, frozen=True):
    """A command without a key, which the second service answers."""

    rounds: int


@message(schema=4)
class Check(Struct, frozen=True):
    """Work for the second service."""

    id: str
    rounds: int


@message(schema=5)
class Checked(Struct, frozen=True):
    """That work is done."""

    id: str


@message(schema=6)
class Look(Struct, frozen=True):
    """A query."""

    rounds: int = 0


@message(schema=7)
class Seen(Struct, frozen=True):
    """Its answer."""


@message(schema=8)
class Charge(Struct, frozen=True):
    """A call of the provider."""

    id: str


@message(schema=9)
class Result(Struct, frozen=True):
    """Its result."""

    id: str


@message(schema=10)
class Unknown(Struct, frozen=True):
    """It has had none in time."""

    id: str


class Desk(StateMachine, name="desk", atomic=True):
    """Takes all requests."""

    requests: Requests[Paid]
    open: Table[str, Request]

    @handles(Pay, once=timedelta(days=1))
    def pay(self, pay: Pay, ctx: Context) -> None:
        """Do the work, or pass it on."""
        if pay.way == "desk":
            sum(range(pay.rounds))
            self.requests.answer(pay.request, Paid(), ctx)
        else:
            self.open[key := pay.request.key] = pay.request
            ctx.emit(Check(key, pay.rounds) if pay.way == "risk" else Charge(key))

    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        """Pass it on."""
        ctx.emit(Check("", order.rounds))

    @handles(Checked)
    def checked(self, checked: Checked, ctx: Context) -> None:
        """Answer."""
        self._close(checked.id, Paid(), ctx)

    @handles(Result)
    def result(self, result: Result, ctx: Context) -> None:
        """Answer."""
        self._close(result.id, Paid(), ctx)

    @handles(Unknown)
    def unknown(self, unknown: Unknown, ctx: Context) -> None:
        """Answer."""
        self._close(unknown.id, Paid(is_in_time=False), ctx)

    def _close(self, key: str, paid: Paid, ctx: Context) -> None:
        if (request := self.open.pop(key, None)) is not None:
            self.requests.answer(request, paid, ctx)

    @answers(Look)
    def look(self, look: Look, moment: Moment) -> Seen:
        """Do the work."""
        sum(range(look.rounds))
        return Seen()


class Risk(StateMachine, name="risk"):
    """The later service of a chain."""

    @handles(Check)
    def check(self, check: Check, ctx: Context) -> None:
        """Do the work."""
        sum(range(check.rounds))
        ctx.emit(Checked(check.id))


class Cards(reading.Reader):
    """Stands for the client of a slow provider."""

    concurrency = CALLS_AT_ONCE

    @reading.handles(Charge, deadline=DEADLINE, unknown=Unknown)
    async def charge(self, charge: Charge, delivery: reading.Delivery) -> Result:
        """Wait."""
        await asyncio.sleep(CALL_S)
        return Result(charge.id)
