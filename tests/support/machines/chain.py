"""Two services for calls that follow a chain: accounts, auctions, and accounts again."""

import msgspec
from sequencer.state_machine import Context, StateMachine, handles, message

IGNORED, LOW = 13, 1
"""Amounts that the auctions do not answer, and that they refuse."""


@message(schema=811)
class Bid(msgspec.Struct, frozen=True):
    """Request of a client."""

    key: int
    cents: int


@message(schema=812)
class Reserved(msgspec.Struct, frozen=True):
    """From accounts to auctions."""

    key: int
    cents: int


@message(schema=813)
class Placed(msgspec.Struct, frozen=True):
    """From auctions to accounts."""

    key: int
    cents: int


@message(schema=814)
class Accepted(msgspec.Struct, frozen=True):
    """End of the chain."""

    key: int


@message(schema=815)
class TooLow(msgspec.Struct, frozen=True):
    """End of the chain in its middle."""

    key: int


class Accounts(StateMachine):
    """First and last service of the chain."""

    @handles(Bid)
    def reserve(self, bid: Bid, ctx: Context) -> None:
        """Pass the bid on."""
        ctx.emit(Reserved(bid.key, bid.cents))

    @handles(Placed)
    def accept(self, placed: Placed, ctx: Context) -> None:
        """Answer the client."""
        ctx.emit(Accepted(placed.key))


class Auctions(StateMachine):
    """Middle of the chain."""

    @handles(Reserved)
    def place(self, reserved: Reserved, ctx: Context) -> None:
        """Answer by the amount."""
        if reserved.cents != IGNORED:
            ctx.emit(TooLow(reserved.key) if reserved.cents == LOW else Placed(reserved.key, reserved.cents))
