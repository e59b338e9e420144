"""The FIX desk of risk: ClOrdIDs, states of orders, and the other clients of an account.

Input: tables of requests, and seeded random ones with a matching that lags. Risk and matching are real, on in-memory
logs. Checked: the answers, the independent ledgers of the audit, the WebSocket gateway's view, and snapshots.
"""

import random

import msgspec
import pytest
from exchange.fix import orders
from exchange.fix.messages import (
    UNFIT,
    Event,
    FixCancel,
    FixCancelAll,
    FixOrder,
    FixReplace,
    FixReport,
    ListSymbol,
    Refusal,
    Status,
    Terms,
)
from exchange.matching import Matching
from exchange.messages import (
    CASH,
    CancelAccepted,
    CancelOrder,
    Deposit,
    Kind,
    NewOrder,
    OpenInstrument,
    Reason,
    Rejected,
    ReplaceOrder,
    Side,
)
from exchange.risk import Risk
from exchange.ws.view import new_view
from sequencer.errors import RejectedError
from sequencer.gateway import LogMessage
from sequencer.testing import MemoryLog
from support.exchange.fix_venue import Venue
from support.expected import expect

ACCOUNT_OF = {"acme": 1, "acme-2": 1, "bolt": 2}


def terms(quantity=10, price=100, *, side="1", symbol="ABC", order_type="2", time_in_force="0"):
    return Terms(symbol, side, order_type, time_in_force, quantity, price)


def new(client_id, *numbers, by="acme", is_resent=False, **fields):
    return FixOrder(ACCOUNT_OF.get(by, 9), by, client_id, terms(*numbers, **fields), is_resent)


def sell(client_id, quantity, price=100):
    return new(client_id, quantity, price, side="2", by="bolt")


def cancel(client_id, original_id, *, by="acme", side="1", is_resent=False):
    return FixCancel(ACCOUNT_OF[by], by, client_id, original_id, "ABC", side, is_resent)


def replace(client_id, original_id, *numbers, by="acme", is_resent=False, **fields):
    return FixReplace(ACCOUNT_OF[by], by, client_id, original_id, terms(*numbers, **fields), is_resent)


def said(answers, to="acme"):
    """Return the answers for a counterparty as lines: event or refusal, ClOrdID<OrigClOrdID, status, filled+leaves."""
    return [
        f"{(it.event if it.refusal is None else it.refusal).name} {it.client_id}"
        + (f"<{it.original_id}" if it.original_id else "")
        + f" {it.status.name}"
        + (f" {it.filled}+{it.leaves}" if isinstance(it, FixReport) else "")
        for it in answers
        if it.counterparty == to
    ]


# Each story begins with the resting order A: buy 10 at 100. Matching answers after each inner list.
STORIES = {
    "fills": (
        [[sell("S", 4), sell("T", 9)]],
        ["TRADED A PARTLY_FILLED 4+6", "TRADED A FILLED 10+0"],
    ),
    "a chain of replaces, and a cancel": (
        [[replace("B", "A", 12)], [sell("S", 4)], [replace("C", "B", 6, 99)], [cancel("D", "C")]],
        [
            "REPLACED B<A NEW 0+12",
            "TRADED B PARTLY_FILLED 4+8",
            "REPLACED C<B PARTLY_FILLED 4+2",
            "CANCELLED D<C CANCELLED 4+0",
        ],
    ),
    "a fill before the replace keeps the old ClOrdID": (
        [[sell("S", 4), replace("B", "A", 12)]],
        ["TRADED A PARTLY_FILLED 4+6", "REPLACED B<A PARTLY_FILLED 4+8"],
    ),
    "a replace below the traded quantity": (
        [[sell("S", 4), replace("B", "A", 3), cancel("C", "B")]],
        ["TRADED A PARTLY_FILLED 4+6", "REPLACED B<A FILLED 4+0", "TOO_LATE C<B FILLED"],
    ),
    "a cancel behind a pending replace": (
        [[replace("B", "A", 12), cancel("C", "B")]],
        ["REPLACED B<A NEW 0+12", "CANCELLED C<B CANCELLED 0+0"],
    ),
    "a cancel with an earlier ClOrdID": (
        [[replace("B", "A", 12)], [replace("C", "A", 11), cancel("D", "A")]],
        ["REPLACED B<A NEW 0+12", "OUTDATED C<B NEW", "CANCELLED D<B CANCELLED 0+0"],
    ),
    "requests behind pending ones": (
        [[replace("B", "A", 12), replace("C", "B", 9), cancel("D", "A"), cancel("E", "A")]],
        ["PENDING C<A NEW", "PENDING E<A NEW", "REPLACED B<A NEW 0+12", "CANCELLED D<B CANCELLED 0+0"],
    ),
    "a fill overtakes both requests": (
        [[sell("S", 10), replace("B", "A", 12), cancel("C", "B")], [cancel("D", "A")]],
        ["TRADED A FILLED 10+0", "TOO_LATE B<A FILLED", "TOO_LATE C<A FILLED", "TOO_LATE D<A FILLED"],
    ),
    "refused changes": (
        [
            [
                cancel("B", "X"),
                cancel("C", "A", side="2"),
                replace("D", "A", side="2"),
                replace("E", "A", 5_000),
            ]
        ],
        ["UNKNOWN_ORDER B<X REJECTED", "MISMATCH C<A NEW", "MISMATCH D<A NEW", "TOO_LITTLE_MONEY E<A NEW"],
    ),
    "a duplicate shows the first order": (
        [[sell("S", 4)], [new("A", 7), new("A", is_resent=True), sell("T", 6)], [new("A")]],
        [
            "TRADED A PARTLY_FILLED 4+6",
            *2 * ["DUPLICATE A PARTLY_FILLED 4+6"],
            "TRADED A FILLED 10+0",
            "DUPLICATE A FILLED 10+0",
        ],
    ),
    "a refusal uses up its ClOrdID": (
        [[new("B", 5_000), Deposit(1, CASH, 10**6), new("B", 5_000), cancel("B", "A"), replace("A", "A")]],
        [
            "TOO_LITTLE_MONEY B REJECTED 0+0",
            "DUPLICATE B REJECTED 0+0",
            "DUPLICATE B<A NEW",
            "DUPLICATE A<A NEW",
        ],
    ),
    "PossResend of an unknown order": ([[new("B", is_resent=True)]], ["ACCEPTED B NEW 0+10"]),
    "immediate and market orders": (
        [[sell("S", 7, 101), new("B", 3, 0, order_type="1"), new("C", 9, 101, time_in_force="3")]],
        [
            *("ACCEPTED B NEW 0+3", "ACCEPTED C NEW 0+9", "TRADED B FILLED 3+0"),
            *("TRADED C PARTLY_FILLED 4+5", "REMAINDER C CANCELLED 4+0"),
        ],
    ),
    "another counterparty of the account": (
        [[cancel("B", "A", by="acme-2"), FixCancelAll("acme-2")], [new("A", side="2", by="acme-2")]],
        ["SELF_MATCH A CANCELLED 0+0"],
    ),
    "a disconnect": (
        [[new("B"), cancel("C", "B"), replace("D", "A", 9), FixCancelAll("acme"), FixCancelAll("acme")]],
        [
            *("ACCEPTED B NEW 0+10", "CANCELLED C<B CANCELLED 0+0"),
            *("REPLACED D<A NEW 0+9", "DISCONNECTED D CANCELLED 0+0"),
        ],
    ),
}


@pytest.mark.parametrize(("steps", "expected"), STORIES.values(), ids=STORIES)
def test_a_counterparty_gets_these_answers(steps, expected):
    venue = Venue()
    assert said(venue.send(new("A"), matches=False)) == ["ACCEPTED A NEW 0+10"]
    assert said([answer for step in steps for answer in venue.send(*step)]) == expected
    assert venue.faults() == []


def test_an_order_that_does_not_fit_is_refused_with_its_reason():
    table = [
        (new("a", by="nobody"), Refusal.BAD_ACCOUNT),
        (new("b", symbol="XYZ"), Refusal.BAD_INSTRUMENT),
        *((new(f"c{price}", 1, price), Refusal.BAD_PRICE) for price in (UNFIT, 0, 2**31)),
        (new("d", 1, 100, order_type="1"), Refusal.BAD_PRICE),
        *((new(f"e{quantity}", quantity), Refusal.BAD_QUANTITY) for quantity in (UNFIT, 0, 2**63)),
        (new("f", 1_001, side="2"), Refusal.TOO_SMALL_POSITION),
        (new("g", side="5"), Refusal.BAD_SIDE),
        (new("h", order_type="3"), Refusal.BAD_TYPE),
        (new("i", time_in_force="4"), Refusal.BAD_TYPE),
    ]
    venue = Venue()
    answers = venue.send(*(request for request, _ in table))
    assert [(it.event, it.refusal) for it in answers] == [(Event.REJECTED, why) for _, why in table]
    assert venue.faults() == []


@pytest.mark.parametrize("client_id", ["", "a\x01b", "€", "x" * 65])
def test_text_that_no_report_could_carry_is_no_command(client_id):
    with pytest.raises(RejectedError):
        Venue().send(new(client_id))


def test_a_symbol_is_listed_once_and_only_for_an_open_instrument():
    venue = Venue()
    venue.risk.take()
    venue.send(OpenInstrument(2, "B", 5), ListSymbol(2, "ABC"), ListSymbol(3, "C"), ListSymbol(2, "B"))
    assert [type(it).__name__ for it in venue.risk.take()[1:]] == ["Rejected", "Rejected", "SymbolListed"]
    assert venue.risk.machine(Risk).desk.symbols == {"ABC": 1, "B": 2}


def test_other_clients_cannot_change_a_fix_order():
    venue = Venue()
    (accepted,) = venue.send(new("A"))
    assert venue.send(CancelOrder(0, -accepted.order), ReplaceOrder(0, -accepted.order, 1, 1)) == []
    assert [it.reason for it in venue.risk.outputs if isinstance(it, Rejected)] == 2 * [Reason.UNKNOWN_ORDER]


def test_old_ids_are_forgotten_unless_their_orders_are_open(monkeypatch):
    monkeypatch.setattr(orders, "IDS_KEPT", 2)
    venue = Venue()
    venue.send(new("A"), replace("B", "A", 9), *(new(f"x{it}", 0) for it in range(5)), matches=False)
    answers = venue.send(new("A"), new("B"), new("x4"), new("x0", is_resent=True), new("x1"))
    assert said(answers) == [
        *("DUPLICATE A NEW 0+10", "DUPLICATE B NEW 0+10", "DUPLICATE x4 REJECTED 0+0"),
        *("MAYBE_DUPLICATE x0 REJECTED 0+0", "ACCEPTED x1 NEW 0+10", "REPLACED B<A NEW 0+9"),
    ]


def test_a_disconnect_cancels_more_orders_than_one_input_has_ids():
    venue = Venue(replicas=1)
    venue.send(*(new(str(number), 1, 1) for number in range(1_030)), FixCancelAll("acme"), matches=False)
    assert sum(isinstance(it, CancelAccepted) for it in venue.risk.outputs) == 1_030


def test_without_fix_risk_has_the_attributes_of_the_releases():
    """Each attribute is part of the digests that their logs have recorded."""
    log = MemoryLog()
    risk = log.start(Risk)
    for command in (
        OpenInstrument(1, "ABC", 100),
        Deposit(1, CASH, 500),
        NewOrder(1, 1, 1, Side.BUY, Kind.LIMIT, 1, 100),
    ):
        log.publish(command)
    risk.snapshot()
    risk.restart()
    assert vars(risk.machine(Risk)).keys() == {"accounts", "holds", "last_prices", "keys"}


def test_the_next_version_continues_the_desk():
    venue = Venue()
    venue.send(new("A"), replace("B", "A", 9), matches=False)
    venue.risk = venue.log.upgrade(venue.risk, Risk)
    assert venue.risk.lost == []
    assert said(venue.send(new("A"))) == ["DUPLICATE A NEW 0+10", "REPLACED B<A NEW 0+9"]


def trade_at_random(seed, steps=250):
    """Return a venue at which three counterparties and a numbering client of account 1 have traded, and its answers."""
    venue, answers = Venue(20_000, 200, replicas=1), []
    chance = random.Random(seed)  # noqa: S311  # a seeded test
    sent = {name: [new("none")] for name in ACCOUNT_OF}
    for step in range(1, steps):
        by, numbers = chance.choice(list(ACCOUNT_OF)), (chance.randint(1, 12), chance.randint(98, 102))
        earlier = chance.choice(sent[by][-3:])
        client_id = chance.choice(sent[by]).client_id if chance.random() < 0.08 else f"id {step}"
        side = earlier.side if isinstance(earlier, FixCancel) else earlier.terms.side
        shared = {"by": by, "is_resent": chance.random() < 0.03}
        (command,) = chance.choices(
            [
                new(
                    client_id,
                    *numbers,
                    side=chance.choice("12"),
                    time_in_force=chance.choice("0003"),
                    **shared,
                ),
                new(client_id, numbers[0], 0, side=chance.choice("12"), order_type="1", **shared),
                replace(client_id, earlier.client_id, *numbers, side=side, **shared),
                cancel(client_id, earlier.client_id, side=side, **shared),
                NewOrder(1, step, 1, chance.choice(list(Side)), Kind.LIMIT, *numbers, step),
                FixCancelAll(by),
            ],
            weights=(40, 4, 30, 10, 8, 2),
        )
        if hasattr(command, "client_id"):
            sent[by].append(command)
        answers += venue.send(command, matches=False) + venue.match(chance.choice((0, 0, 0, 1, 2, 4)))
        if step % 60 == 0:
            venue.risk.snapshot()
            venue.risk.restart()
    return venue, answers + venue.match()


def test_random_requests_are_booked_alike_by_counterparties_and_by_matching(monkeypatch):
    seen = set()
    for seed in range(4):
        monkeypatch.setattr(orders, "IDS_KEPT", kept := (3, 1_000)[seed % 2])
        venue, answers = trade_at_random(seed)
        assert venue.faults() == [], seed
        seen |= {(it.event if it.refusal is None else it.refusal).name for it in answers}
        accepted = [
            (it.counterparty, it.client_id) for it in answers if getattr(it, "event", 1) is Event.ACCEPTED
        ]
        assert kept == 3 or len(accepted) == len(set(accepted)), seed
        venue.send(*(FixCancelAll(name) for name in ACCOUNT_OF))
        desk = venue.risk.machine(Risk).desk
        assert not desk.orders, seed
        for ids in desk.counterparties.values():
            assert not ids.open, seed
            assert all(len(it.ended) <= len(it.ids) <= kept for it in (ids.newer, ids.older)), seed
    expected = {it.name for it in Event} - {"REJECTED"}
    assert seen >= expected | {
        "DUPLICATE",
        "MAYBE_DUPLICATE",
        "UNKNOWN_ORDER",
        "TOO_LATE",
        "PENDING",
        "OUTDATED",
    }


def test_websocket_clients_see_fix_orders_in_the_books_only():
    venue, _ = trade_at_random(1)
    venue.send(new("resting", 1, 1))
    view, executions = new_view(1_000), []
    for it in venue.log.frames:
        message = LogMessage(it.position, 0, it.kind, it.source, 1, 1, it.cause, 0, it.message)
        view.apply(message, lambda account, made: executions.append((account, made)), lambda *_: None)
    numbers = {it.message.number for it in venue.log.frames if isinstance(it.message, NewOrder)}
    assert {(account, made.order) for account, made in executions} == {(1, number) for number in numbers}
    matching = venue.matching.machine(Matching)
    assert [it.order for it in view.open_orders(1)] == sorted(it % 2**32 for it in matching.orders if it > 0)
    assert any(order < 0 and it.account == 1 for order, it in matching.orders.items())
    (book,) = view.market(1, None)
    assert (book.bids, book.asks) == (matching.books[1].bids.depth(100), matching.books[1].asks.depth(100))
    assert view.books.mismatches == 0


@pytest.mark.parametrize(
    ("event", "change"),
    [
        pytest.param(Event.TRADED, {"execution": 1}, id="old ExecID"),
        pytest.param(Event.TRADED, {"last_price": 1}, id="other price"),
        pytest.param(Event.TRADED, {"value": 1}, id="other value"),
        pytest.param(Event.TRADED, {"counterparty": "acme-2"}, id="other counterparty"),
        pytest.param(Event.TRADED, None, id="no report of a trade"),
        pytest.param(Event.REPLACED, {"original_id": "X"}, id="other OrigClOrdID"),
        pytest.param(Event.REPLACED, {"client_id": "X"}, id="other ClOrdID"),
        pytest.param(Event.REPLACED, None, id="no report of a replace"),
        pytest.param(Event.REJECTED, {"status": Status.REJECTED}, id="other status"),
    ],
)
def test_the_audit_finds_a_wrong_or_missing_report(event, change):
    venue = Venue()
    venue.send(new("A"), new("A"), replace("B", "A", 12), sell("S", 4))
    frames = venue.log.frames
    at = max(at for at, it in enumerate(frames) if getattr(it.message, "event", None) is event)
    frames[at] = frames[at]._replace(message=change and msgspec.structs.replace(frames[at].message, **change))
    expect("\n".join(venue.faults(frames)), numbers=True)
