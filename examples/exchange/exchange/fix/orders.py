"""State of a FIX order, and the ClOrdIDs that a counterparty has used."""

from typing import Final

import msgspec

from exchange.fix.messages import Status, Terms

IDS_KEPT: Final = 10_000
"""Risk remembers at least this number of the newest ClOrdIDs of each counterparty, and at most twice as many.

The ClOrdID of an old order counts as new again when the order ends.
"""


class Order(msgspec.Struct, array_like=True, gc=False):
    """An order as its counterparty knows it from the reports."""

    id: int
    """OrderID. Risk and matching know the order by the negative of it."""
    account: int
    counterparty: str
    instrument: int
    client_id: str
    """ClOrdID of the order, or of its last executed replace or cancel."""
    terms: Terms
    status: Status = Status.NEW
    filled: int = 0
    value: int = 0
    replace: tuple[str, Terms] | None = None
    """ClOrdID and terms of the replace that matching has not answered yet."""
    cancel: str | None = None
    """ClOrdID of the cancel that matching has not answered yet; empty for a cancel on disconnect."""

    @property
    def is_open(self) -> bool:
        """Whether the order may still trade."""
        return self.status <= Status.PARTLY_FILLED


class Generation(msgspec.Struct):
    """Up to `IDS_KEPT` consecutive ClOrdIDs of a counterparty, which are forgotten together."""

    ids: dict[str, int] = {}
    """OrderID by ClOrdID; 0 for a request that belongs to no open order."""
    ended: dict[int, Order] = {}
    """Orders that have ended meanwhile, by OrderID. They answer duplicates and late cancels."""


class ClientIds(msgspec.Struct):
    """ClOrdIDs of one counterparty: the newest ones, and those of open orders regardless of their age."""

    open: dict[str, int] = {}
    """OrderID by the current ClOrdID of each open order, and by those of its pending requests."""
    newer: Generation = msgspec.field(default_factory=Generation)
    older: Generation = msgspec.field(default_factory=Generation)
    has_forgotten: bool = False

    def find(self, client_id: str) -> int | None:
        """Return the OrderID for a ClOrdID; 0 if it has no order, and None if it is unknown."""
        for ids in (self.open, self.newer.ids, self.older.ids):
            if client_id in ids:
                return ids[client_id]
        return None

    def ended(self, order: int) -> Order | None:
        """Return an order that has ended, unless it is forgotten."""
        return self.newer.ended.get(order) or self.older.ended.get(order)

    def use(self, client_id: str, order: int) -> None:
        """Record a new ClOrdID, and forget the older generation if the newer one is full."""
        if len(self.newer.ids) >= IDS_KEPT:
            self.has_forgotten |= bool(self.older.ids)
            self.older, self.newer = self.newer, Generation()
        self.newer.ids[client_id] = order
