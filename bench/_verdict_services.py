"""Services for measuring the verdicts: one with a handler of adjustable cost, a cheap one, and an idle one."""

import os

import msgspec
from sequencer.state_machine import Context, StateMachine, handles, message

NUMBER = int(os.environ.get("AUCTIONS_NUMBER", "0"))
"""Distinguishes several services with the class `Auctions`."""


@message(schema=401)
class Bid(msgspec.Struct, frozen=True):
    """Costs as many steps as its service is tuned to."""


@message(schema=402)
class Tune(msgspec.Struct, frozen=True):
    """Sets the steps of a bid in one service, and the bytes that each bid adds to the state."""

    number: int
    steps: int
    kept_bytes: int = 0


@message(schema=403)
class Entry(msgspec.Struct, frozen=True):
    """A cheap message."""

    cents: int


@message(schema=404)
class Booked(msgspec.Struct, frozen=True):
    """The answer to an entry."""

    total: int


@message(schema=405)
class Inspect(msgspec.Struct, frozen=True):
    """A message that nobody sends."""


class Auctions(StateMachine):
    """Computes for each bid, and answers nothing."""

    bids: list[bytes]

    def __init__(self) -> None:
        self.steps = self.kept_bytes = self.price = 0
        self.bids = []

    @handles(Tune)
    def tune(self, tune: Tune, _: Context) -> None:
        """Change the cost of a bid."""
        if tune.number == NUMBER:
            self.steps, self.kept_bytes = tune.steps, tune.kept_bytes

    @handles(Bid)
    def bid(self, _bid: Bid, _: Context) -> None:
        """Do the work."""
        price = self.price
        for step in range(self.steps):
            price = (price * 31 + step) % 1_000_003
        self.price = price
        if self.kept_bytes:
            self.bids.append(b"x" * self.kept_bytes)


class Ledger(StateMachine):
    """Answers each entry."""

    def __init__(self) -> None:
        self.total = 0

    @handles(Entry)
    def book(self, entry: Entry, ctx: Context) -> None:
        """Add it up."""
        self.total += entry.cents
        ctx.emit(Booked(self.total))


class Audit(StateMachine):
    """Waits."""

    def __init__(self) -> None:
        self.inspections = 0

    @handles(Inspect)
    def inspect(self, _inspect: Inspect, _: Context) -> None:
        """Count it."""
        self.inspections += 1
