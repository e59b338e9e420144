"""Versions of risk with typical faults, to try canaries with: `entrypoints: ["exchange.trial:Faulty"]`."""

import ctypes
from typing import ClassVar, Final

import msgspec
from sequencer.state_machine import Context, handles, migrates

from exchange.accounts import Account
from exchange.messages import NewOrder
from exchange.risk import Risk

_KEPT: Final[list[bytes]] = []


class Faulty(Risk, name="Risk"):
    """Accepts one of 50 orders at a price that is one cent too high."""

    one_in: ClassVar = 50

    @handles(NewOrder)
    def new_order(self, new: NewOrder, ctx: Context) -> None:
        """Decide a new order."""
        if new.price and new.number % self.one_in == 0:
            new = msgspec.structs.replace(new, price=new.price + 1)
        super().new_order(new, ctx)


class RarelyFaulty(Faulty, name="Risk"):
    """Does so for one of 10,000 orders."""

    one_in: ClassVar = 10_000


class Corrected(Faulty, name="Risk"):
    """Is without that fault, so it passes as a canary."""

    @handles(NewOrder)
    def new_order(self, new: NewOrder, ctx: Context) -> None:
        """Decide a new order."""
        Risk.new_order(self, new, ctx)


class Crashing(Risk, name="Risk"):
    """Reads through a null pointer at one of 50 orders, like a faulty native library."""

    @handles(NewOrder)
    def new_order(self, new: NewOrder, ctx: Context) -> None:
        """Decide a new order."""
        if new.number % 50 == 0:
            ctypes.string_at(0)
        super().new_order(new, ctx)


class Slow(Risk, name="Risk"):
    """Needs several times as long for an order."""

    @handles(NewOrder)
    def new_order(self, new: NewOrder, ctx: Context) -> None:
        """Decide a new order."""
        sum(range(30_000))
        super().new_order(new, ctx)


class Leaking(Risk, name="Risk"):
    """Never frees 1 MiB for each order."""

    @handles(NewOrder)
    def new_order(self, new: NewOrder, ctx: Context) -> None:
        """Decide a new order."""
        _KEPT.append(b"x" * (1 << 20))
        super().new_order(new, ctx)


class Forgetful(Risk, name="Risk"):
    """Forgets in its migration which keys were used, so it would execute repeated commands twice."""

    @migrates(from_version=1)
    def from_first(self, before: Risk) -> None:
        """Convert the state of version 1."""
        self.keys = {}


class Unreadable(Risk, name="Risk"):
    """Keeps the accounts in another form, but cannot convert those of version 1."""

    accounts: list[Account]  # type: ignore[assignment]  # this is the fault
