"""Rules of the example's matching, one per table row: resting orders, the incoming order, and the reports.

Input: commands of clients; risk and matching run as two services on an in-memory log. Every test ends with a replay.
"""

from collections.abc import Iterable, Sequence

import pytest
from exchange.market_data import MarketData
from exchange.matching import Matching
from exchange.messages import (
    CASH,
    BookDepth,
    CancelOrder,
    Command,
    Deposit,
    Depth,
    ExecutionReport,
    Kind,
    NewOrder,
    OpenInstrument,
    ReplaceOrder,
    Side,
    TopOfBook,
    order_id,
)
from exchange.risk import Risk
from sequencer.testing import MemoryLog, TestedService

ANN, BOB, CEL = 1, 2, 3
BUY, SELL = Side.BUY, Side.SELL


def limit(account: int, number: int, side: Side, quantity: int, price: int) -> NewOrder:
    return NewOrder(account, number, 1, side, Kind.LIMIT, quantity, price)


def market(account: int, number: int, side: Side, quantity: int) -> NewOrder:
    return NewOrder(account, number, 1, side, Kind.MARKET, quantity, 0)


def immediate(account: int, number: int, side: Side, quantity: int, price: int) -> NewOrder:
    return NewOrder(account, number, 1, side, Kind.IMMEDIATE, quantity, price)


def start(log: MemoryLog) -> tuple[TestedService, TestedService]:
    """Start the exchange with three well-funded accounts."""
    risk = log.start(Risk, service=5)
    matching = log.start(Matching, MarketData, service=6)
    log.publish(OpenInstrument(1, "ABC", 100))
    for account in (ANN, BOB, CEL):
        log.publish(Deposit(account, CASH, 1_000_000))
        log.publish(Deposit(account, 1, 10_000))
    risk.take()
    matching.take()
    return risk, matching


def told(outputs: Iterable[object]) -> list[str]:
    """Describe reports in short: account.number, state, reason, remaining quantity, and the trade."""
    lines = []
    for it in outputs:
        if isinstance(it, ExecutionReport):
            order = f"{it.account}.{it.order & 0xFFFFFFFF}"
            trade = f" {it.last_quantity}@{it.last_price}" if it.trade else ""
            lines.append(f"{order} {it.state.name} {it.why.name} {it.leaves}{trade}")
        elif not isinstance(it, TopOfBook):
            lines.append(type(it).__name__)
    return lines


ASKS = (limit(BOB, 1, SELL, 10, 101), limit(CEL, 1, SELL, 10, 101), limit(BOB, 2, SELL, 10, 100))

RULES: dict[str, tuple[Sequence[Command], Command, list[str]]] = {
    "an order that meets nothing rests": ((), limit(ANN, 1, BUY, 5, 99), ["1.1 OPEN ENTERED 5"]),
    "an order below the best price rests": (ASKS, limit(ANN, 1, BUY, 5, 99), ["1.1 OPEN ENTERED 5"]),
    "the best price trades first, at the price of what rested": (
        ASKS,
        limit(ANN, 1, BUY, 4, 105),
        ["1.1 FILLED TRADED 0 4@100", "2.2 OPEN TRADED 6 4@100"],
    ),
    "within a price the oldest trades first": (
        ASKS,
        limit(ANN, 1, BUY, 25, 101),
        [
            "1.1 OPEN TRADED 15 10@100",
            "2.2 FILLED TRADED 0 10@100",
            "1.1 OPEN TRADED 5 10@101",
            "2.1 FILLED TRADED 0 10@101",
            "1.1 FILLED TRADED 0 5@101",
            "3.1 OPEN TRADED 5 5@101",
        ],
    ),
    "what is left of a limit order rests, without another report": (
        (limit(BOB, 1, SELL, 3, 100),),
        limit(ANN, 1, BUY, 5, 100),
        ["1.1 OPEN TRADED 2 3@100", "2.1 FILLED TRADED 0 3@100"],
    ),
    "what is left of an immediate order is cancelled": (
        (limit(BOB, 1, SELL, 3, 100),),
        immediate(ANN, 1, BUY, 5, 100),
        ["1.1 OPEN TRADED 2 3@100", "2.1 FILLED TRADED 0 3@100", "1.1 CANCELLED REMAINDER 0"],
    ),
    "an immediate order that meets nothing is cancelled": (
        ASKS,
        immediate(ANN, 1, BUY, 5, 99),
        ["1.1 CANCELLED REMAINDER 0"],
    ),
    "a market order trades as far as its bound": (
        (limit(BOB, 1, SELL, 3, 111), limit(BOB, 2, SELL, 3, 112)),
        market(ANN, 1, BUY, 5),
        ["1.1 OPEN TRADED 2 3@111", "2.1 FILLED TRADED 0 3@111", "1.1 CANCELLED REMAINDER 0"],
    ),
    "a market order to sell as well": (
        (limit(BOB, 1, BUY, 3, 89), limit(BOB, 2, BUY, 3, 88)),
        market(ANN, 1, SELL, 5),
        ["1.1 OPEN TRADED 2 3@89", "2.1 FILLED TRADED 0 3@89", "1.1 CANCELLED REMAINDER 0"],
    ),
    "an order of the same account that rests is cancelled": (
        (limit(ANN, 1, SELL, 3, 100), limit(BOB, 1, SELL, 3, 100)),
        limit(ANN, 2, BUY, 3, 100),
        ["1.1 CANCELLED SELF_MATCH 0", "1.2 FILLED TRADED 0 3@100", "2.1 FILLED TRADED 0 3@100"],
    ),
    "after that the new order rests if nothing else is there": (
        (limit(ANN, 1, SELL, 3, 100),),
        limit(ANN, 2, BUY, 3, 100),
        ["1.1 CANCELLED SELF_MATCH 0", "1.2 OPEN ENTERED 3"],
    ),
    "a cancel takes out what is left": (ASKS, CancelOrder(CEL, 1), ["3.1 CANCELLED REQUESTED 0"]),
    "a cancel of another account's number finds nothing": (ASKS, CancelOrder(ANN, 1), []),
    "a replace to a smaller quantity stays": (ASKS, ReplaceOrder(BOB, 1, 4, 101), ["2.1 OPEN REPLACED 4"]),
    "a replace that crosses trades at once": (
        (limit(BOB, 1, SELL, 3, 100), limit(ANN, 1, BUY, 5, 90)),
        ReplaceOrder(ANN, 1, 5, 100),
        ["1.1 OPEN REPLACED 5", "1.1 OPEN TRADED 2 3@100", "2.1 FILLED TRADED 0 3@100"],
    ),
    "a replace to what has traded ends the order": (
        (limit(BOB, 1, SELL, 3, 100), limit(ANN, 1, BUY, 5, 100)),
        ReplaceOrder(ANN, 1, 3, 100),
        ["1.1 CANCELLED REDUCED 0"],
    ),
}


@pytest.mark.parametrize("name", RULES)
def test_rule(name: str) -> None:
    before, command, expected = RULES[name]
    log = MemoryLog()
    _, matching = start(log)
    for one in before:
        log.publish(one)
    matching.take()
    log.publish(command)
    assert told(matching.take()) == expected
    log.check()


@pytest.mark.parametrize(
    ("replace", "first"),
    [
        (ReplaceOrder(BOB, 1, 4, 101), BOB),
        (ReplaceOrder(BOB, 1, 11, 101), CEL),
        (ReplaceOrder(BOB, 1, 10, 102), CEL),
    ],
)
def test_who_asks_for_more_goes_to_the_back(replace: ReplaceOrder, first: int) -> None:
    log = MemoryLog()
    _, matching = start(log)
    for one in (ASKS[0], ASKS[1], replace):
        log.publish(one)
    matching.take()
    log.publish(limit(ANN, 1, BUY, 1, 105))
    reports = [it for it in matching.take() if isinstance(it, ExecutionReport)]
    assert [it.account for it in reports] == [ANN, first]


def test_market_data_reads_the_book_as_matching_has_left_it() -> None:
    log = MemoryLog()
    _, matching = start(log)
    for one in ASKS:
        log.publish(one)
    log.publish(limit(ANN, 1, BUY, 7, 99))
    log.publish(limit(ANN, 2, BUY, 4, 100))
    tops = [it for it in matching.take() if isinstance(it, TopOfBook)]
    assert tops == [
        TopOfBook(1, 0, 0, 101, 10),
        TopOfBook(1, 0, 0, 101, 20),
        TopOfBook(1, 0, 0, 100, 10),
        TopOfBook(1, 99, 7, 100, 10),
        TopOfBook(1, 99, 7, 100, 6),
    ]
    assert log.ask(matching, BookDepth(1, 5), Depth) == Depth(1, [(99, 7)], [(100, 6), (101, 20)])
    assert log.ask(matching, BookDepth(1, 1), Depth) == Depth(1, [(99, 7)], [(100, 6)])
    assert log.ask(matching, BookDepth(2, 5), Depth) == Depth(2, [], [])
    log.check()


def test_a_long_queue_is_worked_off_in_order() -> None:
    log = MemoryLog()
    _, matching = start(log)
    for number in range(1, 301):
        log.publish(limit(BOB, number, SELL, 1, 100))
    for number in range(1, 301, 3):
        log.publish(CancelOrder(BOB, number))
    matching.take()
    for number in range(1, 201):
        log.publish(limit(ANN, number, BUY, 1, 100))
    reports = [it for it in matching.take() if isinstance(it, ExecutionReport) and it.account == BOB]
    assert [it.order for it in reports] == [order_id(BOB, it) for it in range(1, 301) if it % 3 != 1]
    assert not matching.machine(Matching).orders
    log.check()
