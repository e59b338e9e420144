"""Programs that put the values of their messages into exceptions and outputs."""
# ruff: noqa: D101, D102

import msgspec
from sequencer.reader import Delivery, Reader, StopReading
from sequencer.state_machine import Context, StateMachine, handles, invariant, message, migrates


@message(schema=841)
class Pay(msgspec.Struct, frozen=True):
    payee: str
    fails: bool = False


@message(schema=842)
class Paid(msgspec.Struct, frozen=True):
    payee: str


class Payer(StateMachine, name="Payer"):
    payee: str = ""

    @handles(Pay)
    def pay(self, pay: Pay, ctx: Context) -> None:
        if pay.fails:
            raise LookupError(f"no «account» of\n{pay.payee}")
        self.payee = pay.payee
        ctx.emit(Paid(pay.payee))


class Differing(Payer, name="Payer"):
    @handles(Pay)
    def pay(self, pay: Pay, ctx: Context) -> None:
        self.payee = pay.payee
        ctx.emit(Paid(f"{pay.payee}!"))


class Violating(Payer, name="Payer"):
    @invariant
    def has_no_payee(self) -> None:
        assert not self.payee, self.payee


class Unconvertible(Payer, name="Payer"):
    @migrates(from_version=1)
    def convert(self, before: Payer) -> None:
        raise ValueError(before.payee)


class Stopping(Reader):
    @handles(Paid)
    def send(self, paid: Paid, delivery: Delivery) -> None:
        raise StopReading(f"no address of {paid.payee}")
