"""Three services for tests of verdicts. The cost of `Auctions.bid` is set by a message."""

import msgspec
from sequencer.state_machine import Context, StateMachine, handles, message

BID, SET_COST, PAY, AUDIT, DONE, PAID, AUDITED = range(181, 188)
FIRST_COST = 50_000
"""Turns of a loop, which take about a millisecond."""


@message(schema=BID)
class Bid(msgspec.Struct, frozen=True):
    """Input of the handler that slows down."""


@message(schema=SET_COST)
class SetCost(msgspec.Struct, frozen=True):
    """Sets the number of turns for each further bid."""

    turns: int


@message(schema=PAY)
class Pay(msgspec.Struct, frozen=True):
    """Input of a handler whose cost stays the same."""


@message(schema=AUDIT)
class Audit(msgspec.Struct, frozen=True):
    """Input that is sent only once."""


@message(schema=DONE)
class Done(msgspec.Struct, frozen=True):
    """Answer of `Auctions`."""


@message(schema=PAID)
class Paid(msgspec.Struct, frozen=True):
    """Answer of `Payments`."""


@message(schema=AUDITED)
class Audited(msgspec.Struct, frozen=True):
    """Answer of `Auditor`."""


class Auctions(StateMachine):
    """Has one handler that slows down, and one that does not."""

    turns: int = FIRST_COST

    @handles(Bid)
    def bid(self, _: Bid, ctx: Context) -> None:
        """Answer after the present number of turns."""
        sum(range(self.turns))
        ctx.emit(Done())

    @handles(SetCost)
    def set_cost(self, cost: SetCost, ctx: Context) -> None:
        """Change the cost of bids."""
        self.turns = cost.turns
        ctx.emit(Done())


class Payments(StateMachine):
    """Is as slow as `Auctions` at its start, and stays so."""

    @handles(Pay)
    def pay(self, _: Pay, ctx: Context) -> None:
        """Answer after a constant number of turns."""
        sum(range(FIRST_COST))
        ctx.emit(Paid())


class Auditor(StateMachine):
    """Is quiet while the log grows."""

    @handles(Audit)
    def audit(self, _: Audit, ctx: Context) -> None:
        """Answer at once."""
        ctx.emit(Audited())
