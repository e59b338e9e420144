"""Rules of risk: refused commands, held amounts, and their release.

Input: commands of clients; risk and matching run as two services on an in-memory log, or risk alone if matching must
reply later. Every test ends with a replay.
"""

import pytest
from exchange.matching import Matching
from exchange.messages import (
    CASH,
    AccountStatus,
    CancelOrder,
    Command,
    Deposit,
    Kind,
    NewOrder,
    OpenInstrument,
    Reason,
    Rejected,
    ReplaceOrder,
    Side,
    Statement,
)
from exchange.risk import Risk
from sequencer.testing import MemoryLog, TestedService

BUY, SELL = Side.BUY, Side.SELL


def limit(account: int, number: int, side: Side, quantity: int, price: int) -> NewOrder:
    return NewOrder(account, number, 1, side, Kind.LIMIT, quantity, price)


def start(log: MemoryLog) -> TestedService:
    """Start risk; account 1 has cash, and account 2 has lots."""
    risk = log.start(Risk, service=5)
    for command in (OpenInstrument(1, "ABC", 100), Deposit(1, CASH, 1_000), Deposit(2, 1, 10)):
        log.publish(command)
    risk.take()
    return risk


REFUSALS: dict[str, tuple[Command, Reason]] = {
    "account 0": (Deposit(0, CASH, 1), Reason.BAD_ACCOUNT),
    "a deposit of nothing": (Deposit(1, CASH, 0), Reason.BAD_QUANTITY),
    "a deposit of what is not traded": (Deposit(1, 9, 1), Reason.BAD_INSTRUMENT),
    "a second opening": (OpenInstrument(1, "ABC", 100), Reason.BAD_INSTRUMENT),
    "a reference of 0": (OpenInstrument(2, "ABD", 0), Reason.BAD_PRICE),
    "an unknown account": (limit(3, 1, BUY, 1, 1), Reason.BAD_ACCOUNT),
    "an unknown instrument": (NewOrder(1, 1, 9, BUY, Kind.LIMIT, 1, 1), Reason.BAD_INSTRUMENT),
    "no quantity": (limit(1, 1, BUY, 0, 1), Reason.BAD_QUANTITY),
    "a negative price": (limit(1, 1, BUY, 1, -1), Reason.BAD_PRICE),
    "a market order with a price": (NewOrder(1, 1, 1, BUY, Kind.MARKET, 1, 5), Reason.BAD_PRICE),
    "number 0": (limit(1, 0, BUY, 1, 1), Reason.NUMBER_NOT_HIGHER),
    "too much money": (limit(1, 1, BUY, 11, 91), Reason.TOO_LITTLE_MONEY),
    "too much for a market order": (
        NewOrder(1, 1, 1, BUY, Kind.MARKET, 10, 0),
        Reason.TOO_LITTLE_MONEY,
    ),
    "too many lots": (limit(2, 1, SELL, 11, 1), Reason.TOO_SMALL_POSITION),
    "lots that are not there": (limit(1, 1, SELL, 1, 1), Reason.TOO_SMALL_POSITION),
    "a cancel of nothing": (CancelOrder(1, 1), Reason.UNKNOWN_ORDER),
    "a replace of nothing": (ReplaceOrder(1, 1, 1, 1), Reason.UNKNOWN_ORDER),
}


@pytest.mark.parametrize("name", REFUSALS)
def test_what_is_refused(name: str) -> None:
    command, reason = REFUSALS[name]
    log = MemoryLog()
    risk = start(log)
    log.publish(command)
    (event,) = risk.take()
    assert isinstance(event, Rejected) and event.reason is reason
    log.check()


@pytest.mark.parametrize("key", [0, 1])
@pytest.mark.parametrize(("account", "number"), [(2, (1 << 32) + 7), (0, (3 << 32) + 7), (2**62, 7), (2, -1)])
def test_a_number_out_of_range_reaches_no_order_of_another_account(
    account: int, number: int, key: int
) -> None:
    log = MemoryLog()
    risk = start(log)
    log.publish(Deposit(3, CASH, 1_000))
    log.publish(limit(3, 7, BUY, 1, 100))
    risk.take()
    log.publish(CancelOrder(account, number, key))
    log.publish(ReplaceOrder(account, number, 2, 100, 2 * key))
    log.publish(NewOrder(account, number, 1, BUY, Kind.LIMIT, 1, 1, 3 * key))
    assert [(type(it), it.order) for it in risk.take()] == [(Rejected, 0)] * 3


def test_a_number_is_taken_once() -> None:
    log = MemoryLog()
    risk = start(log)
    log.publish(limit(1, 5, BUY, 1, 1))
    risk.take()
    for number in (5, 4):
        log.publish(limit(1, number, BUY, 1, 1))
    assert [it.reason for it in risk.take() if isinstance(it, Rejected)] == [Reason.NUMBER_NOT_HIGHER] * 2


def test_open_orders_hold_what_they_may_cost() -> None:
    log = MemoryLog()
    risk = start(log)
    log.publish(limit(1, 1, BUY, 6, 100))
    log.publish(limit(1, 2, BUY, 5, 90))
    assert isinstance(risk.outputs[-1], Rejected)
    assert log.ask(risk, AccountStatus(1), Statement) == Statement(1, 1_000, 600, 1, 1, [])
    log.publish(limit(2, 1, SELL, 10, 200))
    log.publish(limit(2, 2, SELL, 1, 200))
    assert log.ask(risk, AccountStatus(2), Statement) == Statement(2, 0, 0, 1, 1, [(1, 10, 10)])
    assert log.ask(risk, AccountStatus(7), Statement) == Statement(7, 0, 0, 0, 0, [])
    log.check()


def test_a_replace_holds_what_either_version_may_cost() -> None:
    log = MemoryLog()
    risk = start(log)
    log.publish(limit(1, 1, BUY, 5, 100))
    log.publish(ReplaceOrder(1, 1, 8, 90))
    # Matching has not replied yet. The order may still trade 5 lots at 100 and 3 more at 90; the 800 held cover that.
    assert log.ask(risk, AccountStatus(1), Statement).held == 800
    log.publish(ReplaceOrder(1, 1, 8, 90))
    refused = risk.outputs[-1]
    assert isinstance(refused, Rejected) and refused.reason is Reason.REPLACE_UNDER_WAY
    log.check()


def test_a_replace_holds_what_it_costs_once_it_is_done() -> None:
    log = MemoryLog()
    matching = log.start(Matching, service=6)
    risk = start(log)
    log.publish(limit(1, 1, BUY, 5, 100))
    log.publish(limit(2, 1, SELL, 2, 90))
    assert log.ask(risk, AccountStatus(1), Statement) == Statement(1, 800, 300, 1, 1, [(1, 2, 0)])
    assert log.ask(risk, AccountStatus(2), Statement) == Statement(2, 200, 0, 0, 1, [(1, 8, 0)])
    log.publish(ReplaceOrder(1, 1, 8, 90))
    assert log.ask(risk, AccountStatus(1), Statement) == Statement(1, 800, 540, 1, 1, [(1, 2, 0)])
    log.publish(CancelOrder(1, 1))
    assert log.ask(risk, AccountStatus(1), Statement) == Statement(1, 800, 0, 0, 1, [(1, 2, 0)])
    assert matching.machine(Matching).trades == 1
    log.check()


def test_money_that_a_better_price_left_over_is_free_again() -> None:
    log = MemoryLog()
    log.start(Matching, service=6)
    risk = start(log)
    log.publish(limit(2, 1, SELL, 3, 80))
    log.publish(NewOrder(1, 1, 1, BUY, Kind.MARKET, 9, 0))
    assert log.ask(risk, AccountStatus(1), Statement) == Statement(1, 760, 0, 0, 1, [(1, 3, 0)])
    log.check()
