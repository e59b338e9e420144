"""State machines for test_typed_messages.py."""

import os

import msgspec
from sequencer.state_machine import Context, StateMachine, handles, message

PROCESS = os.getpid()


@message(schema=801)
class Divide(msgspec.Struct, frozen=True):
    """Request with two answers."""

    whole: int
    by: int


@message(schema=802)
class Quotient(msgspec.Struct, frozen=True):
    """First answer."""

    value: int


@message(schema=803)
class Rest(msgspec.Struct, frozen=True):
    """Second answer."""

    value: int


@message(schema=804)
class Drift(msgspec.Struct, frozen=True):
    """Makes the state depend on the process."""


class Divider(StateMachine):
    """Halts at a division by zero."""

    count: int = 0

    @handles(Divide)
    def divide(self, divide: Divide, ctx: Context) -> None:
        """Answer twice."""
        self.count += 1
        ctx.emit(Quotient(divide.whole // divide.by))
        ctx.emit(Rest(divide.whole % divide.by))


class Picky(StateMachine):
    """Sends nothing for a division by zero."""

    @handles(Divide)
    def divide(self, divide: Divide, ctx: Context) -> None:
        """Answer if there is a result."""
        if divide.by:
            ctx.emit(Quotient(divide.whole // divide.by))


class Drifter(StateMachine):
    """Diverges without an output."""

    host: int = 0

    @handles(Drift)
    def drift(self, drift: Drift, ctx: Context) -> None:
        """Use a value from outside."""
        self.host = PROCESS


@message(schema=805)
class Pay(msgspec.Struct, frozen=True):
    """Has a text that the client chooses."""

    account: str


class Strict(StateMachine):
    """Halts with the client's text in its exception."""

    @handles(Pay)
    def pay(self, pay: Pay, ctx: Context) -> None:
        """Fail."""
        raise ValueError(f"no account {pay.account}")


class Deaf(StateMachine):
    """Takes divisions, and answers none."""

    @handles(Divide)
    def divide(self, divide: Divide, ctx: Context) -> None:
        """Do nothing."""


@message(schema=806)
class Doubled(msgspec.Struct, frozen=True):
    """End of a chain."""

    value: int


class Doubler(StateMachine):
    """Follows `Divider` in a chain."""

    @handles(Quotient)
    def double(self, quotient: Quotient, ctx: Context) -> None:
        """Answer an output of another service."""
        ctx.emit(Doubled(2 * quotient.value))
