"""A second service, which may begin late: it gives each deposit of the bank a number and an id."""

import msgspec
from life.releases import DEPOSIT
from sequencer.state_machine import Context, StateMachine, handles, message

NAME = "stamps"


@message(schema=DEPOSIT)
class Deposit(msgspec.Struct, frozen=True):
    """The input of the bank."""

    name: str
    cents: int


@message(schema=506)
class Stamp(msgspec.Struct, frozen=True):
    """The answer to a deposit."""

    number: int
    id: int


class Stamps(StateMachine):
    """Counts the deposits since its registration."""

    count: int

    def __init__(self) -> None:
        self.count = 0

    @handles(Deposit)
    def deposit(self, _deposit: Deposit, ctx: Context) -> None:
        """Stamp a deposit."""
        self.count += 1
        ctx.emit(Stamp(self.count, ctx.new_id()))
