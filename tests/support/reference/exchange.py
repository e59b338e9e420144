"""Reference implementations of the example exchange, simple and slow, for comparison in tests.

`ListBook` matches orders in one plain list; `balances_of` computes the balances of accounts from the events of a log.
They share only the message types with the exchange.
"""

from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field

import msgspec
from exchange.messages import (
    CASH,
    CancelAccepted,
    Deposited,
    ExecutionReport,
    Kind,
    OrderAccepted,
    ReplaceAccepted,
    Request,
    Side,
    State,
    TooLate,
    Why,
)

MatchingInput = OrderAccepted | CancelAccepted | ReplaceAccepted


@dataclass
class Resting:
    """An order in the book. Older orders come first in the list."""

    order: int
    account: int
    instrument: int
    side: Side
    price: int
    quantity: int
    leaves: int


@dataclass
class ListBook:
    """All open orders in one list, oldest first; each step scans the whole list."""

    resting: list[Resting] = field(default_factory=list)
    trades: int = 0

    def apply(self, message: MatchingInput) -> list[ExecutionReport | TooLate]:
        """Return the events that matching must emit for this message."""
        match message:
            case OrderAccepted(order, account, instrument, side, kind, quantity, price):
                new = Resting(order, account, instrument, side, price, quantity, quantity)
                return self._enter(new, rests=kind is Kind.LIMIT, is_new=True)
            case CancelAccepted(order, account):
                found = self._find(order)
                if found is None:
                    return [TooLate(order, account, Request.CANCEL)]
                self.resting.remove(found)
                return [gone(found, Why.REQUESTED)]
            case ReplaceAccepted(order, account, _, quantity, price):
                found = self._find(order)
                if found is None:
                    return [TooLate(order, account, Request.REPLACE)]
                return self._replace(found, quantity, price)

    def _replace(self, found: Resting, quantity: int, price: int) -> list[ExecutionReport | TooLate]:
        leaves = quantity - (found.quantity - found.leaves)
        if leaves <= 0:
            self.resting.remove(found)
            return [gone(found, Why.REDUCED)]
        report = ExecutionReport(found.order, found.account, State.OPEN, Why.REPLACED, leaves, 0, 0, 0)
        stays = price == found.price and leaves <= found.leaves
        found.price, found.quantity, found.leaves = price, quantity, leaves
        if stays:
            return [report]
        self.resting.remove(found)
        return [report, *self._enter(found, rests=True, is_new=False)]

    def _enter(self, new: Resting, *, rests: bool, is_new: bool) -> list[ExecutionReport | TooLate]:
        said: list[ExecutionReport | TooLate] = []
        while new.leaves and (best := self._best_for(new)) is not None:
            if best.account == new.account:
                self.resting.remove(best)
                said.append(gone(best, Why.SELF_MATCH))
                continue
            is_new = False
            traded = min(new.leaves, best.leaves)
            self.trades += 1
            for one in (new, best):
                one.leaves -= traded
                state = State.OPEN if one.leaves else State.FILLED
                said.append(
                    ExecutionReport(
                        one.order, one.account, state, Why.TRADED, one.leaves, traded, best.price, self.trades
                    )
                )
            if not best.leaves:
                self.resting.remove(best)
        if new.leaves and not rests:
            said.append(gone(new, Why.REMAINDER))
        elif new.leaves:
            self.resting.append(new)
            if is_new:
                said.append(
                    ExecutionReport(new.order, new.account, State.OPEN, Why.ENTERED, new.leaves, 0, 0, 0)
                )
        return said

    def _best_for(self, new: Resting) -> Resting | None:
        """Return the order that `new` trades with next: the best price first, then the oldest order."""
        others = [it for it in self.resting if it.instrument == new.instrument and it.side is not new.side]
        if new.side is Side.BUY:
            fitting = [it for it in others if it.price <= new.price]
            return min(fitting, key=lambda it: it.price, default=None)
        fitting = [it for it in others if it.price >= new.price]
        return max(fitting, key=lambda it: it.price, default=None)

    def _find(self, order: int) -> Resting | None:
        return next((it for it in self.resting if it.order == order), None)


def gone(order: Resting, why: Why) -> ExecutionReport:
    """Return the report for a cancelled order."""
    return ExecutionReport(order.order, order.account, State.CANCELLED, why, 0, 0, 0, 0)


def balances_of(events: Iterable[msgspec.Struct | None]) -> dict[tuple[int, int], int]:
    """Return each account's balance per instrument, cash included: its deposits, and both sides of each trade."""
    found: dict[tuple[int, int], int] = defaultdict(int)
    orders: dict[int, OrderAccepted] = {}
    for event in events:
        match event:
            case Deposited(account, instrument, amount):
                found[account, instrument] += amount
            case OrderAccepted(order):
                orders[order] = event
            case ExecutionReport(order, account, _, _, _, quantity, price) if quantity:
                sign = 1 if orders[order].side is Side.BUY else -1
                found[account, orders[order].instrument] += sign * quantity
                found[account, CASH] -= sign * quantity * price
    return {key: amount for key, amount in found.items() if amount}
