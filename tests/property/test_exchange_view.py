"""The WebSocket gateway's view of a log has the same books as matching, and numbers without a gap.

Input: random valid and invalid commands, with and without keys. Risk, matching and market data run on an in-memory log,
and the gateway's view reads their outputs. Checked: the view's books and a client's book against those of matching, the
numbers, the decisions per key against the replies of risk, and that a snapshot changes nothing.
"""

from collections import Counter
from collections.abc import Sequence

import msgspec
from exchange.market_data import MarketData
from exchange.matching import Matching
from exchange.messages import (
    CASH,
    CancelOrder,
    Command,
    Deposit,
    Kind,
    NewOrder,
    OpenInstrument,
    ReplaceOrder,
    Side,
    order_id,
)
from exchange.risk import Risk
from exchange.ws.client import Market
from exchange.ws.protocol import Balance, Execution, Level, Snapshot, Trade
from exchange.ws.view import INCREMENTS_MAX, View, new_view
from hypothesis import given, settings
from hypothesis import strategies as st
from sequencer.gateway import LogMessage
from sequencer.testing import MemoryLog
from sequencer.testing._frames import LoggedFrame
from sequencer.types import Position

ACCOUNTS, INSTRUMENTS = (1, 2, 3), (1, 2)

prices, quantities = st.integers(95, 105), st.integers(1, 12)
accounts, numbers = st.sampled_from(ACCOUNTS), st.integers(1, 30)
keys = st.integers(1, 40)
limits = st.builds(
    lambda account, key, instrument, side, kind, quantity, price: NewOrder(
        account, key, instrument, side, kind, quantity, price, key
    ),
    accounts,
    keys,
    st.sampled_from(INSTRUMENTS),
    st.sampled_from(Side),
    st.sampled_from((Kind.LIMIT, Kind.LIMIT, Kind.IMMEDIATE)),
    quantities,
    prices,
)
markets = st.builds(
    lambda account, key, instrument, side, kind, quantity: NewOrder(
        account, key, instrument, side, kind, quantity, 0, key
    ),
    accounts,
    keys,
    st.sampled_from(INSTRUMENTS),
    st.sampled_from(Side),
    st.just(Kind.MARKET),
    quantities,
)
changes = st.one_of(
    st.builds(CancelOrder, accounts, numbers, st.one_of(st.just(0), keys)),
    st.builds(ReplaceOrder, accounts, numbers, quantities, prices, st.one_of(st.just(0), keys)),
)
steps = st.lists(st.one_of(limits, limits, limits, markets, changes), max_size=60)
fewer = settings(max_examples=settings().max_examples // 4)
"""An example is a whole day of trading."""


def run(commands: Sequence[Command]) -> tuple[MemoryLog, Matching]:
    log = MemoryLog()
    log.start(Risk, service=5)
    matching = log.start(Matching, MarketData, service=6)
    for instrument in INSTRUMENTS:
        log.publish(OpenInstrument(instrument, "X", 100))
    for account in ACCOUNTS:
        log.publish(Deposit(account, CASH, 6_000))
        for instrument in INSTRUMENTS:
            log.publish(Deposit(account, instrument, 60))
    # Keys mostly increase: each key is raised by its index, but repeats and gaps remain.
    for index, command in enumerate(commands):
        key = getattr(command, "key", 0)
        if key and index % 3:
            raised = {"key": key + index}
            if isinstance(command, NewOrder):
                raised["number"] = key + index
            log.publish(msgspec.structs.replace(command, **raised))
        else:
            log.publish(command)
    return log, matching.machine(Matching)


def read(frame: LoggedFrame) -> LogMessage:
    return LogMessage(
        Position(frame.position), 0, frame.kind, frame.source, 1, 1, Position(frame.cause), 0, frame.message
    )


class Listener:
    """Records the messages of a view."""

    def __init__(self) -> None:
        self.executions: dict[int, list[Execution]] = {}
        self.increments: dict[int, list[Level | Trade]] = {}

    def account(self, account: int, execution: Execution) -> None:
        self.executions.setdefault(account, []).append(execution)

    def market(self, instrument: int, increment: Level | Trade) -> None:
        self.increments.setdefault(instrument, []).append(increment)


def fold(view: View, frames: Sequence[LoggedFrame], listener: Listener) -> View:
    for frame in frames:
        view.apply(read(frame), listener.account, listener.market)
    return view


@fewer
@given(steps)
def test_the_books_are_those_of_matching_and_a_client_who_follows_has_them_too(
    commands: Sequence[Command],
) -> None:
    log, matching = run(commands)
    listener = Listener()
    view = fold(new_view(10_000), log.frames, listener)
    assert view.books.mismatches == 0
    assert {key: it.leaves for key, it in matching.orders.items()} == {
        key: it.leaves for key, it in view.books.orders.items()
    }
    for instrument, book in matching.books.items():
        (snapshot,) = view.market(instrument, None)
        assert isinstance(snapshot, Snapshot)
        assert (snapshot.bids, snapshot.asks) == (book.bids.depth(1_000), book.asks.depth(1_000))
        market = Market()
        market.take(Snapshot(instrument=instrument, seq=0, bids=[], asks=[]))
        for increment in listener.increments.get(instrument, []):
            market.take(increment)
        assert (market.seq, market.bids, market.asks) == (
            snapshot.seq,
            dict(snapshot.bids),
            dict(snapshot.asks),
        )
    assert sum(isinstance(it, Trade) for one in listener.increments.values() for it in one) == matching.trades


@fewer
@given(steps)
def test_executions_are_numbered_and_each_key_is_decided_once(commands: Sequence[Command]) -> None:
    log, _ = run(commands)
    listener = Listener()
    view = fold(new_view(10_000), log.frames, listener)
    for account, executions in listener.executions.items():
        assert [it.seq for it in executions] == list(range(1, len(executions) + 1))
        decided = [it.cl_ord_id for it in executions if it.event in ("accepted", "rejected") and it.cl_ord_id]
        assert decided == sorted(set(decided))
        assert view.accounts.accounts[account].decided.keys() == set(decided)
    assert not view.accounts.commands
    for number, known in log._services[0].kernels[0].machine(Risk).accounts.items():
        lots = sorted((instrument, it.quantity) for instrument, it in known.positions.items())
        assert view.accounts.find(number).balance() == Balance(cash=known.cash, positions=lots)
    assert not any(account.undecided for account in view.accounts.accounts.values())
    for number in view.accounts.accounts:
        found = [order for order, it in view.books.orders.items() if it.account == number]
        assert [order_id(number, it.order) for it in view.open_orders(number)] == sorted(found)
    sent = Counter(
        (it.message.account, it.message.key)
        for it in log.frames
        if isinstance(it.message, NewOrder | CancelOrder | ReplaceOrder) and it.message.key
    )
    told = sum(len(it.decided) for it in view.accounts.accounts.values())
    assert told + view.accounts.repeated == sent.total()


@fewer
@given(steps, st.data())
def test_a_snapshot_changes_nothing(commands: Sequence[Command], data: st.DataObject) -> None:
    log, _ = run(commands)
    whole, halves = Listener(), Listener()
    cut = data.draw(st.integers(0, len(log.frames)))
    expected = fold(new_view(50), log.frames, whole)
    first = fold(new_view(50), log.frames[:cut], halves)
    again = msgspec.msgpack.decode(msgspec.msgpack.encode(first), type=View)
    assert fold(again, log.frames[cut:], halves) == expected
    assert (halves.executions, halves.increments) == (whole.executions, whole.increments)


@fewer
@given(steps, st.integers(1, 5), st.integers(0, 40))
def test_whoever_comes_back_is_sent_what_follows_or_a_snapshot(
    commands: Sequence[Command], kept: int, after: int
) -> None:
    log, _ = run(commands)
    listener = Listener()
    view = fold(new_view(kept), log.frames, listener)
    for instrument in INSTRUMENTS:
        everything = listener.increments.get(instrument, [])
        found = view.market(instrument, after)
        if found and isinstance(found[0], Snapshot):
            assert found[0].seq == len(everything)
            assert after > len(everything) or after < len(everything) - min(kept, INCREMENTS_MAX)
        else:
            assert found == everything[after:]
    for number, account in view.accounts.accounts.items():
        missed = account.after(after, len(log.frames))
        assert account.after(after, 2) == missed[:2]
        expected = listener.executions.get(number, [])[after:]
        assert missed == expected[len(expected) - len(missed) :]
        assert len(missed) >= min(kept, len(expected))


def test_numbers_of_orders_are_those_that_their_accounts_gave_them() -> None:
    log, _ = run([NewOrder(1, 7, 1, Side.BUY, Kind.LIMIT, 1, 99, 7)])
    listener = Listener()
    view = fold(new_view(10), log.frames, listener)
    assert [it.order for it in listener.executions[1]] == [7, 7]
    assert [it.order for it in view.open_orders(1)] == [7]
    assert order_id(1, 7) in view.books.orders
