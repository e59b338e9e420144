"""Three business examples in ordinary Python: card limits, an auction, and the netting of payments.

Input: one day of each, on an in-memory log. Checked: the results, also when the service restarts from a snapshot after
every message.
"""

import enum
import heapq
from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Literal, NamedTuple
from zoneinfo import ZoneInfo

import msgspec
import pytest
from sequencer.state_machine import (
    Context,
    Moment,
    Reject,
    StateMachine,
    answers,
    handles,
    message,
    on_timer,
    validates,
)
from sequencer.testing import MemoryLog

PARIS = ZoneInfo("Europe/Paris")
SECOND_NS = 1_000_000_000


# Card limits: a daily amount by the bank's calendar, and a maximum number of payments per minute.


class Why(enum.Enum):
    UNKNOWN = "unknown card"
    BLOCKED = "blocked merchant"
    LIMIT = "daily limit"
    OFTEN = "too many payments"


@message(schema=1)
class Pay(msgspec.Struct, frozen=True):
    card: str
    merchant: str
    amount: Decimal


@message(schema=2)
class Approved(msgspec.Struct, frozen=True):
    left: Decimal


@message(schema=3)
class Declined(msgspec.Struct, frozen=True):
    why: Why


@message(schema=4)
class Released(msgspec.Struct, frozen=True):
    amount: Decimal


@message(schema=5)
class WhatIsLeft(msgspec.Struct, frozen=True):
    card: str


@dataclass
class Card:
    daily: Decimal
    spent: dict[date, Decimal] = field(default_factory=lambda: defaultdict(Decimal))
    blocked: set[str] = field(default_factory=set)
    recent: deque[datetime] = field(default_factory=lambda: deque(maxlen=3))

    def left(self, day: date) -> Decimal:
        return self.daily - self.spent.get(day, Decimal())


class Hold(msgspec.Struct, frozen=True):
    card: str
    day: date
    amount: Decimal


def paris(moment: Moment) -> datetime:
    return datetime.fromtimestamp(moment.time_ns / 1e9, PARIS)


class Cards(StateMachine):
    cards: dict[str, Card]

    def __init__(self) -> None:
        self.cards = {"gold": Card(Decimal(100), blocked={"casino", "bar"})}

    @validates(Pay)
    def check(self, pay: Pay, moment: Moment) -> None:
        card, now = self.cards.get(pay.card), paris(moment)
        if card is None:
            raise Reject(Declined(Why.UNKNOWN))
        if pay.merchant in card.blocked:
            raise Reject(Declined(Why.BLOCKED))
        if card.left(now.date()) < pay.amount:
            raise Reject(Declined(Why.LIMIT))
        if len(card.recent) == 3 and now - card.recent[0] < timedelta(minutes=1):
            raise Reject(Declined(Why.OFTEN))

    @handles(Pay)
    def pay(self, pay: Pay, ctx: Context) -> None:
        card, now = self.cards[pay.card], paris(ctx)
        card.spent[now.date()] += pay.amount
        card.recent.append(now)
        hold = Hold(pay.card, now.date(), pay.amount)
        ctx.schedule("release", at=ctx.time_ns + 3600 * SECOND_NS, payload=hold)
        ctx.emit(Approved(card.left(now.date())))

    @on_timer("release")
    def release(self, hold: Hold, ctx: Context) -> None:
        self.cards[hold.card].spent[hold.day] -= hold.amount
        ctx.emit(Released(hold.amount))

    @answers(WhatIsLeft)
    def left(self, query: WhatIsLeft, moment: Moment) -> Approved | Declined:
        if query.card not in self.cards:
            return Declined(Why.UNKNOWN)
        return Approved(self.cards[query.card].left(paris(moment).date()))


# An auction whose end is postponed by each bid; the price lies halfway between the two highest bids.


@message(schema=11)
class Bid(msgspec.Struct, frozen=True):
    lot: str
    bidder: str
    amount: int


@message(schema=12)
class TooLow(msgspec.Struct, frozen=True):
    least: int


@message(schema=13)
class Sold(msgspec.Struct, frozen=True):
    outcome: Literal["sold", "unsold"]
    bidder: str | None
    price: float


class Offer(NamedTuple):
    minus_amount: int
    number: int
    bidder: str


class Lot(msgspec.Struct, kw_only=True):
    reserve: int
    price: float = 0
    offers: list[Offer] = []
    timer: int | None = None


class Auction(StateMachine):
    lots: dict[str, Lot]
    bids: Counter[str]

    def __init__(self) -> None:
        self.lots = {"vase": Lot(reserve=50), "clock": Lot(reserve=500)}
        self.bids = Counter()

    @validates(Bid)
    def check(self, bid: Bid, moment: Moment) -> None:
        offers = self.lots[bid.lot].offers
        if offers and bid.amount <= -offers[0].minus_amount:
            raise Reject(TooLow(1 - offers[0].minus_amount))

    @handles(Bid)
    def bid(self, bid: Bid, ctx: Context) -> None:
        lot = self.lots[bid.lot]
        self.bids[bid.bidder] += 1
        heapq.heappush(lot.offers, Offer(-bid.amount, self.bids.total(), bid.bidder))
        if lot.timer is not None:
            ctx.cancel(lot.timer)
        lot.timer = ctx.schedule("close", at=ctx.time_ns + 60 * SECOND_NS, payload=bid.lot)

    @on_timer("close")
    def close(self, name: str, ctx: Context) -> None:
        lot = self.lots.pop(name)
        best, *others = sorted(lot.offers)
        if -best.minus_amount < lot.reserve:
            ctx.emit(Sold("unsold", None, lot.price))
            return
        second = -others[0].minus_amount if others else lot.reserve
        lot.price = (second - best.minus_amount) / 2
        ctx.emit(Sold("sold", best.bidder, lot.price))


# Payments between banks; their net amounts are settled at the end of a cycle.


@message(schema=21)
class Payment(msgspec.Struct, frozen=True):
    payer: str
    payee: str
    currency: str
    minor: int


@message(schema=22)
class Settle(msgspec.Struct, frozen=True):
    bank: str
    currency: str
    net: Decimal


@message(schema=23)
class Cycle(msgspec.Struct, frozen=True):
    number: int


class Position(msgspec.Struct):
    net: int = 0
    partners: set[str] = msgspec.field(default_factory=set)


class Netting(StateMachine):
    books: defaultdict[str, dict[str, Position]]

    def __init__(self) -> None:
        self.books = defaultdict(dict)

    @handles(Payment)
    def payment(self, payment: Payment, ctx: Context) -> None:
        book = self.books[payment.currency]
        for bank, other, sign in ((payment.payer, payment.payee, -1), (payment.payee, payment.payer, 1)):
            position = book.setdefault(bank, Position())
            # In units of 10**-18, as for tokens; this exceeds 64 bits by far.
            position.net += sign * payment.minor * 10**18
            position.partners.add(other)

    @handles(Cycle)
    def settle(self, cycle: Cycle, ctx: Context) -> None:
        for currency, book in self.books.items():
            for bank, position in book.items():
                if position.net:
                    ctx.emit(Settle(f"{bank}/{len(position.partners)}", currency, Decimal(position.net)))
        self.books.clear()


Step = msgspec.Struct | float
"""A message, or a number of seconds to wait."""

DAYS: dict[str, tuple[type[StateMachine], list[Step], list[msgspec.Struct]]] = {
    "cards": (
        Cards,
        [
            *(
                Pay("gold", "shop", Decimal("19.90")),
                Pay("gold", "casino", Decimal(1)),
                Pay("none", "shop", Decimal(1)),
            ),
            *(
                Pay("gold", "shop", Decimal(50)),
                Pay("gold", "shop", Decimal(40)),
                Pay("gold", "shop", Decimal(1)),
            ),
            *(Pay("gold", "shop", Decimal(1)), 3600.0, Pay("gold", "shop", Decimal(100))),
        ],
        [
            *(Approved(Decimal("80.10")), Declined(Why.BLOCKED), Declined(Why.UNKNOWN)),
            *(
                Approved(Decimal("30.10")),
                Declined(Why.LIMIT),
                Approved(Decimal("29.10")),
                Declined(Why.OFTEN),
            ),
            *(
                Released(Decimal("19.90")),
                Released(Decimal(50)),
                Released(Decimal(1)),
                Approved(Decimal("0.00")),
            ),
        ],
    ),
    "auction": (
        Auction,
        [
            *(
                Bid("vase", "ann", 30),
                50.0,
                Bid("vase", "bob", 60),
                Bid("vase", "ann", 60),
                Bid("clock", "eve", 400),
            ),
            *(50.0, Bid("vase", "ann", 71), 61.0),
        ],
        [TooLow(61), Sold("unsold", None, 0), Sold("sold", "ann", 65.5)],
    ),
    "netting": (
        Netting,
        [
            Payment("A", "B", "EUR", 500),
            Payment("B", "C", "EUR", 300),
            Payment("C", "A", "USD", 70),
            Cycle(1),
            Cycle(2),
        ],
        [
            *(Settle("A/1", "EUR", Decimal(-500 * 10**18)), Settle("B/2", "EUR", Decimal(200 * 10**18))),
            *(Settle("C/1", "EUR", Decimal(300 * 10**18)), Settle("C/1", "USD", Decimal(-70 * 10**18))),
            Settle("A/1", "USD", Decimal(70 * 10**18)),
        ],
    ),
}


@pytest.mark.parametrize("is_restarted", [False, True])
@pytest.mark.parametrize("trade", DAYS)
def test_a_day_has_its_results_whoever_starts_again_meanwhile(trade: str, is_restarted: bool) -> None:
    machine, steps, results = DAYS[trade]
    log = MemoryLog()
    service = log.start(machine)
    for step in steps:
        if isinstance(step, float):
            log.advance(step)
        else:
            log.publish(step)
        if is_restarted:
            service.snapshot()
            service.restart()
    assert service.outputs == results
    log.check()


def test_a_balance_is_asked_for_in_the_log_and_outside() -> None:
    log = MemoryLog()
    service = log.start(Cards)
    log.publish(Pay("gold", "shop", Decimal(30)))
    for card, answer in (("gold", Approved(Decimal(70))), ("none", Declined(Why.UNKNOWN))):
        assert log.ask(service, WhatIsLeft(card), Approved | Declined) == answer
        assert log.query(service, WhatIsLeft(card), Approved | Declined).value == answer
    log.check()
