"""The example exchange with random orders: money and lots are conserved, and orders trade in the correct sequence.

Input: random valid and invalid commands of a few accounts at a few prices, so that most orders trade. Risk, matching
and market data run as two services on an in-memory log, and are restarted from snapshots in between. Checked: money and
lots, the order books, the state of each order, every report against a reference implementation, and that a replay gives
the same result.
"""

from collections import Counter
from collections.abc import Sequence

import msgspec
from exchange.market_data import MarketData
from exchange.matching import Matching
from exchange.messages import (
    CASH,
    CancelAccepted,
    CancelOrder,
    Command,
    Deposit,
    ExecutionReport,
    Kind,
    NewOrder,
    OpenInstrument,
    OrderAccepted,
    Rejected,
    ReplaceAccepted,
    ReplaceOrder,
    Request,
    Side,
    State,
    TooLate,
    order_id,
)
from exchange.risk import Risk
from hypothesis import given, settings
from hypothesis import strategies as st
from sequencer.testing import MemoryLog, TestedService
from sequencer.types import FrameKind
from support.reference.exchange import ListBook, balances_of

ACCOUNTS, INSTRUMENTS = (1, 2, 3), (1, 2)
RISK, MATCHING = 5, 6

prices = st.integers(95, 105)
quantities = st.integers(1, 12)
accounts = st.sampled_from(ACCOUNTS)
numbers = st.integers(1, 25)
orders = st.builds(
    NewOrder,
    accounts,
    st.just(0),
    st.sampled_from(INSTRUMENTS),
    st.sampled_from(Side),
    st.sampled_from((Kind.LIMIT, Kind.LIMIT, Kind.IMMEDIATE)),
    quantities,
    prices,
)
markets = st.builds(
    NewOrder,
    accounts,
    st.just(0),
    st.sampled_from(INSTRUMENTS),
    st.sampled_from(Side),
    st.just(Kind.MARKET),
    quantities,
    st.just(0),
)
wrong = st.builds(
    NewOrder,
    st.integers(0, 4),
    st.integers(-1, 5),
    st.integers(0, 3),
    st.sampled_from(Side),
    st.sampled_from(Kind),
    st.integers(-1, 50),
    st.integers(-1, 300),
)
changes = st.one_of(
    st.builds(CancelOrder, accounts, numbers),
    st.builds(ReplaceOrder, accounts, numbers, quantities, prices),
)
fewer = settings(max_examples=settings().max_examples // 4)
"""An example is a whole day of trading."""

steps = st.lists(st.one_of(orders, orders, orders, markets, changes, changes, wrong), max_size=60)


class Exchange:
    """Both services on an in-memory log."""

    def __init__(self, cash: int = 6_000, lots: int = 60) -> None:
        self.log = MemoryLog()
        self.risk = self.log.start(Risk, service=RISK)
        self.matching = self.log.start(Matching, MarketData, service=MATCHING)
        for instrument in INSTRUMENTS:
            self.log.publish(OpenInstrument(instrument, "X", 100))
        for account in ACCOUNTS:
            self.log.publish(Deposit(account, CASH, cash))
            for instrument in INSTRUMENTS:
                self.log.publish(Deposit(account, instrument, lots))
        self._next = dict.fromkeys(ACCOUNTS, 1)

    def publish(self, command: Command) -> None:
        """Append a command to the log; order number 0 is replaced by the account's next number."""
        if isinstance(command, NewOrder) and command.number == 0 and command.account in self._next:
            command = msgspec.structs.replace(command, number=self._next[command.account])
            self._next[command.account] += 1
        self.log.publish(command)

    def services(self) -> tuple[TestedService, TestedService]:
        """Return risk and matching."""
        return self.risk, self.matching


def run(commands: Sequence[Command]) -> Exchange:
    exchange = Exchange()
    for command in commands:
        exchange.publish(command)
    return exchange


@fewer
@given(steps)
def test_no_money_and_no_lots_are_made_or_lost(commands: Sequence[Command]) -> None:
    exchange = run(commands)
    risk = exchange.risk.machine(Risk)
    assert sum(it.cash for it in risk.accounts.values()) == 6_000 * len(ACCOUNTS)
    for instrument in INSTRUMENTS:
        lots = [it.positions[instrument].quantity for it in risk.accounts.values()]
        assert sum(lots) == 60 * len(ACCOUNTS)
    for account in risk.accounts.values():
        assert 0 <= account.held <= account.cash
        assert all(0 <= it.held <= it.quantity for it in account.positions.values())
    found = {
        (number, key): amount
        for number, account in risk.accounts.items()
        for key, amount in ((CASH, account.cash), *((k, p.quantity) for k, p in account.positions.items()))
        if amount
    }
    assert found == balances_of(frame.message for frame in exchange.log.frames)


@fewer
@given(steps)
def test_what_is_held_is_what_open_orders_need(commands: Sequence[Command]) -> None:
    exchange = run(commands)
    risk, matching = exchange.risk.machine(Risk), exchange.matching.machine(Matching)
    assert risk.holds.keys() == matching.orders.keys()
    held: Counter[tuple[int, int]] = Counter()
    for order, hold in risk.holds.items():
        rests = matching.orders[order]
        assert (hold.account, hold.side, hold.price, hold.quantity, hold.leaves) == (
            *(rests.account, rests.side, rests.price),
            *(rests.quantity, rests.leaves),
        )
        held[hold.account, hold.instrument if hold.side else CASH] += (
            hold.leaves if hold.side else hold.price * hold.leaves
        )
    for number, account in risk.accounts.items():
        assert account.held == held[number, CASH]
        for key, position in account.positions.items():
            assert position.held == held[number, key]


@fewer
@given(steps)
def test_books_are_never_crossed_and_hold_what_their_orders_have_left(commands: Sequence[Command]) -> None:
    exchange = Exchange()
    matching = exchange.matching.machine(Matching)
    for command in commands:
        exchange.publish(command)
        for instrument, book in matching.books.items():
            assert not book.is_crossed()
            for side, half in ((Side.BUY, book.bids), (Side.SELL, book.asks)):
                assert half.ranks == sorted(half.levels)
                for rank, level in half.levels.items():
                    mine = [matching.orders[it] for it in level.queue]
                    assert mine and level.quantity == sum(it.leaves for it in mine)
                    assert all(
                        (it.instrument, it.side, it.price) == (instrument, side, abs(rank)) for it in mine
                    )
    resting = sum(
        len(level.queue)
        for book in matching.books.values()
        for half in (book.bids, book.asks)
        for level in half.levels.values()
    )
    assert resting == len(matching.orders)


@fewer
@given(steps)
def test_matching_says_what_a_slow_twin_says(commands: Sequence[Command]) -> None:
    exchange, twin = run(commands), ListBook()
    expected: list[msgspec.Struct] = []
    for event in exchange.risk.outputs:
        if isinstance(event, OrderAccepted | CancelAccepted | ReplaceAccepted):
            expected.extend(twin.apply(event))
    found = [it for it in exchange.matching.outputs if isinstance(it, ExecutionReport | TooLate)]
    assert found == expected
    resting = {it.order: (it.price, it.leaves) for it in twin.resting}
    orders = exchange.matching.machine(Matching).orders
    assert {key: (it.price, it.leaves) for key, it in orders.items()} == resting


@fewer
@given(steps)
def test_every_command_is_answered_and_every_order_ends_in_a_known_state(commands: Sequence[Command]) -> None:
    exchange = run(commands)
    answered = Counter(frame.cause for frame in exchange.log.frames if frame.source == RISK)
    asked = [frame.position for frame in exchange.log.frames if frame.kind is FrameKind.MESSAGE]
    assert [answered[at] for at in asked] == [1] * len(asked)
    state: dict[int, State] = {}
    for report in exchange.matching.outputs:
        if isinstance(report, ExecutionReport):
            assert state.get(report.order, State.OPEN) is State.OPEN, "no report follows the last one"
            assert (report.leaves > 0) == (report.state is State.OPEN)
            state[report.order] = report.state
    accepted = {it.order for it in exchange.risk.outputs if isinstance(it, OrderAccepted)}
    refused = [it for it in exchange.risk.outputs if isinstance(it, Rejected)]
    new = [it for it in refused if it.request is Request.NEW_ORDER]
    assert state.keys() == accepted
    assert len(accepted) + len(new) == sum(isinstance(it, NewOrder) for it in commands)
    still_open = {order for order, it in state.items() if it is State.OPEN}
    assert still_open == exchange.matching.machine(Matching).orders.keys()


@fewer
@given(steps, changes)
def test_cancel_and_replace_change_no_order_but_their_own(
    commands: Sequence[Command], change: CancelOrder | ReplaceOrder
) -> None:
    exchange = run(commands)
    matching = exchange.matching.machine(Matching)
    before = {key: msgspec.structs.astuple(it) for key, it in matching.orders.items()}
    exchange.matching.take()
    exchange.publish(change)
    own = order_id(change.account, change.number)
    traded = {it.order for it in exchange.matching.take() if isinstance(it, ExecutionReport)}
    after = {key: msgspec.structs.astuple(it) for key, it in matching.orders.items()}
    if isinstance(change, CancelOrder):
        assert traded <= {own}
    for key, order in before.items():
        if key not in traded:
            assert after[key] == order


@fewer
@given(steps, st.lists(st.tuples(st.integers(0, 60), st.booleans()), max_size=4))
def test_restarts_from_snapshots_change_nothing(
    commands: Sequence[Command], restarts: Sequence[tuple[int, bool]]
) -> None:
    exchange = Exchange()
    planned = dict(restarts)
    for number, command in enumerate(commands):
        if number in planned:
            for service in exchange.services():
                if planned[number]:
                    service.snapshot()
                service.restart()
        exchange.publish(command)
    undisturbed = run(commands)
    for mine, other in zip(exchange.services(), undisturbed.services(), strict=True):
        assert mine.outputs == other.outputs
    exchange.log.check()
