"""State in ordinary Python types gives the same outputs when one replica is restarted from its snapshot.

Input: state machines whose state commit 285f33d restored with another type, and some whose state cannot be saved. Each
one has two replicas on an in-memory log. Checked: both emit the same outputs, and each error names its cause.
tests/property/test_kept_state.py tests values of every type.
"""

import enum
import itertools
from collections import Counter, OrderedDict, defaultdict, deque
from dataclasses import dataclass, field
from datetime import datetime, timedelta, tzinfo
from decimal import Decimal
from fractions import Fraction
from zoneinfo import ZoneInfo

import msgspec
import pytest
from sequencer.state_machine import (
    Context,
    Kernel,
    MisuseError,
    StateMachine,
    handles,
    message,
    on_timer,
)
from sequencer.testing import MemoryLog
from support.expected import expect_error


@message(schema=1)
class Trade(msgspec.Struct, frozen=True):
    stock: str
    lots: int


@message(schema=2)
class Seen(msgspec.Struct, frozen=True):
    what: str


class Account(msgspec.Struct):
    value: float = 0


class Floats(StateMachine):
    """Stores integers in fields declared as float."""

    total: float
    accounts: dict[str, Account]

    def __init__(self) -> None:
        self.total = 0
        self.accounts = {}

    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        self.total += trade.lots
        account = self.accounts.setdefault(trade.stock, Account())
        account.value += trade.lots
        ctx.emit(Seen(f"{self.total} {account.value}"))


class Last(StateMachine):
    last: deque[int]

    def __init__(self) -> None:
        self.last = deque(maxlen=3)

    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        self.last.append(trade.lots)
        ctx.emit(Seen(str(list(self.last))))


class Defaults(StateMachine):
    """Uses default values for missing keys, also in nested dicts and with different factories."""

    lots: dict[str, int]
    by_day: dict[int, dict[str, int]]
    declared: defaultdict[str, list[int]]
    stocks: dict[str, int]

    def __init__(self) -> None:
        self.lots = defaultdict(lambda: 100)
        self.by_day = defaultdict(lambda: defaultdict(int))
        self.declared = defaultdict(list)
        self.stocks = Counter()

    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        self.lots[trade.stock] += trade.lots
        self.by_day[trade.lots % 2][trade.stock] += trade.lots
        self.declared[trade.stock].append(trade.lots)
        self.stocks[trade.stock] += 1
        days = {day: dict(lots) for day, lots in self.by_day.items()}
        ctx.emit(Seen(f"{dict(self.lots)} {days} {dict(self.declared)} {self.stocks['none']}"))


class Recent(StateMachine):
    """A cache that drops the least recently used entry."""

    stocks: dict[str, int]

    def __init__(self) -> None:
        self.stocks = OrderedDict()

    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        assert isinstance(self.stocks, OrderedDict)
        self.stocks[trade.stock] = trade.lots
        self.stocks.move_to_end(trade.stock)
        if len(self.stocks) > 2:
            ctx.emit(Seen(str(self.stocks.popitem(last=False))))


class Large(StateMachine):
    """Amounts in units of 10**-18 quickly exceed 2**64."""

    units: int
    by_stock: dict[str, int]

    def __init__(self) -> None:
        self.units = 0
        self.by_stock = {}
        self.undeclared = 0

    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        self.units += trade.lots * 10**18
        self.by_stock[trade.stock] = self.by_stock.get(trade.stock, 0) - trade.lots * 10**30
        self.undeclared = self.units**2
        ctx.emit(Seen(f"{self.units} {self.by_stock} {self.undeclared}"))


class Side(enum.IntEnum):
    BUY = 1


class Odds(StateMachine):
    """Stores a value of another class than declared, and a time with a time zone."""

    side: int
    at: datetime
    pair: list[int]

    def __init__(self) -> None:
        self.side = Side.BUY
        self.at = datetime(2026, 7, 1, 9, 30, tzinfo=ZoneInfo("America/New_York"))
        self.pair = (1, 2)  # type: ignore[assignment]  # as people do

    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        ctx.emit(Seen(f"{self.side!r} {self.at} {self.pair}"))


@dataclass
class Card:
    limit: float = 100
    spent: dict[str, Decimal] = field(default_factory=lambda: defaultdict(Decimal))
    stocks: set[str] = field(default_factory=set)


class Cards(StateMachine):
    """Typical dataclasses, each with a set and a `defaultdict`."""

    cards: dict[str, Card]

    def __init__(self) -> None:
        self.cards = {}

    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        card = self.cards.setdefault(f"card {trade.lots % 2}", Card())
        card.spent[trade.stock] += Decimal(trade.lots) / 4
        card.stocks.add(trade.stock)
        ctx.emit(Seen(f"{card.limit} {dict(card.spent)} {sorted(card.stocks)}"))


class ClassDefault(StateMachine):
    """A class attribute becomes an instance attribute, and an instance attribute is deleted."""

    count = 0

    def __init__(self) -> None:
        self.is_fresh = True

    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        self.count += trade.lots
        ctx.emit(Seen(f"{self.count} {hasattr(self, 'is_fresh')} {getattr(self, 'last', None)}"))
        self.last = trade.stock
        if hasattr(self, "is_fresh"):
            del self.is_fresh


class Slots(StateMachine):
    __slots__ = ("count",)
    count: int

    def __init__(self) -> None:
        self.count = 0

    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        self.count += 1
        ctx.emit(Seen(str(self.count)))


TRADES = [Trade("A", 3), Trade("B", 20), Trade("A", 1), Trade("C", 4), Trade("B", 5), Trade("D", 6)]


@pytest.mark.parametrize("machine", [Floats, Last, Defaults, Recent, Large, Odds, Cards, ClassDefault, Slots])
def test_a_replica_that_was_restarted_emits_what_the_others_do(machine: type[StateMachine]) -> None:
    log = MemoryLog()
    service = log.start(machine)
    replicas = service._replicas
    for trade in TRADES:
        log.publish(trade)
        replicas.kernels[1] = replicas.make_kernel(1, replicas.kernels[1].snapshot())
    assert service.outputs
    log.check()
    service.snapshot()
    service.restart()
    log.publish(TRADES[0])
    log.check()


class Ratio(StateMachine):
    ratios: dict[str, float]

    def __init__(self) -> None:
        self.ratios = {}

    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        self.ratios[trade.stock] = Fraction(trade.lots, 3)  # type: ignore[assignment]  # a mistake
        ctx.emit(Seen("ratio"))


class Late(StateMachine):
    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        self.trades = [trade]


class Factory(StateMachine):
    names: dict[str, str]

    def __init__(self) -> None:
        self.names = {}

    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        self.names = defaultdict(lambda: trade.stock)


class Counting(StateMachine):
    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        self.numbers = itertools.count(trade.lots)


class Positive(msgspec.Struct):
    lots: int

    def __post_init__(self) -> None:
        if self.lots < 0:
            raise ValueError("nobody begins with less than nothing")


class Judging(StateMachine):
    held: Positive

    def __init__(self) -> None:
        self.held = Positive(1)

    @handles(Trade)
    def trade(self, trade: Trade, ctx: Context) -> None:
        self.held.lots -= trade.lots


@pytest.mark.parametrize(
    "machine",
    [
        Ratio,
        Late,
        Factory,
        Counting,
        Judging,
    ],
)
def test_what_cannot_be_kept_is_refused_at_the_snapshot_and_stops_nobody_before(
    machine: type[StateMachine],
) -> None:
    log = MemoryLog()
    service = log.start(machine)
    log.publish(Trade("A", 7))
    assert service._replicas.kernels[0].measure() == service._replicas.kernels[1].measure()
    with expect_error(MisuseError):
        service.snapshot()
    with expect_error(MisuseError):
        log.check()


class Named(StateMachine):
    @on_timer("names")
    def names(self, names: frozenset[str], ctx: Context) -> None: ...


def test_a_timer_takes_no_set() -> None:
    with expect_error(MisuseError):
        MemoryLog().start(Named)


class ForeignZone(tzinfo):
    """A time zone class as a library may define it."""

    def utcoffset(self, at: datetime | None) -> timedelta:
        return timedelta(hours=1)

    def dst(self, at: datetime | None) -> None:
        return None

    def tzname(self, at: datetime | None) -> str:
        return "foreign"


class Zoned(StateMachine):
    at: datetime

    def __init__(self) -> None:
        self.at = datetime(2026, 1, 1, tzinfo=ForeignZone())


def test_what_earlier_releases_took_keeps_no_service_from_starting() -> None:
    kernel = Kernel([Zoned], service=1, version=1)
    for save in (kernel.snapshot, lambda: MemoryLog().start(Zoned)):
        with pytest.raises(MisuseError, match=r"ForeignZone.*zoneinfo\.ZoneInfo") as raised:
            save()
        assert raised.value.path == "Zoned.at"
