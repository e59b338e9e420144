"""A snapshot restores state exactly.

Hypothesis generates declared types, and values that do not always match them: an int in a `float` field, a
`defaultdict` for a declared dict, integers of any size. The original and the restored value are compared with a simple
variant of `==` that also compares classes, orders, time zones and bounds. Their digests and the bytes of the next
snapshot must be equal as well.
"""

import enum
import math
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass, field, fields, is_dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from types import GenericAlias
from typing import Annotated, Any, Literal, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
from hypothesis import given, settings
from hypothesis import strategies as st
from sequencer.state_machine import StateMachine
from sequencer.state_machine._running_machines import RunningMachines


class Side(enum.IntEnum):
    BUY = 1
    SELL = 2


class Right(enum.Flag):
    READ = 1
    WRITE = 2


class Order(msgspec.Struct):
    price: float = 0
    lots: int = 0
    tags: list[str] = msgspec.field(default_factory=list)


class Limit(Order):
    """Used as a value where an `Order` is declared."""

    until: date | None = None


class Fill(msgspec.Struct, frozen=True, array_like=True):
    id: int
    at: datetime


@dataclass
class Day:
    trades: int = 0
    volume: dict[str, float] = field(default_factory=dict)


@dataclass(slots=True, frozen=True)
class Slot:
    number: int


class Bounded(msgspec.Struct):
    """May hold a value that a decoder would reject."""

    lots: Annotated[int, msgspec.Meta(ge=0)]


class Place(NamedTuple):
    row: int
    name: str


class Prices(dict[str, int]):
    """A dict subclass with a class attribute."""

    best = "none"


def ten() -> int:
    """Default factory."""
    return 10


ZONES = st.sampled_from(
    [None, UTC, timezone(timedelta(hours=2), "X"), ZoneInfo("America/New_York"), ZoneInfo("UTC")]
)
INTS = st.integers() | st.integers(-3, 3) | st.just(2**64) | st.booleans() | st.sampled_from(Side)
FLOATS = st.floats() | st.integers(-3, 3) | st.just(2**60 + 1) | st.booleans()
TEXTS = st.text(max_size=3) | st.just("\ud800")
TIMES = st.datetimes(timezones=ZONES) | st.datetimes().map(lambda it: it.replace(fold=1))
Declared = tuple[Any, st.SearchStrategy[Any]]
"""A type, and a strategy for its values."""

LEAVES: list[Declared] = [
    (int, INTS),
    (float, FLOATS),
    (int | float | None, INTS | st.floats() | st.none()),
    (str, TEXTS),
    (bool, st.booleans()),
    (bytes, st.binary(max_size=3) | st.binary(max_size=3).map(bytearray)),
    (Decimal, st.decimals() | st.just(Decimal("1.00"))),
    (datetime, TIMES),
    (time, st.times(timezones=ZONES)),
    (date, st.dates() | TIMES),
    (timedelta, st.timedeltas()),
    (UUID, st.uuids()),
    (Side, st.sampled_from(Side)),
    (Literal["a", 1], st.sampled_from(["a", "b", 1, True])),
    (Bounded, st.builds(Bounded, st.integers(-2, 2))),
    (Right, st.sampled_from([Right.READ, Right.WRITE, Right.READ | Right.WRITE])),
    (Fill, st.builds(Fill, INTS, TIMES)),
    (Slot, st.builds(Slot, INTS)),
    (Place, st.builds(Place, INTS, TEXTS)),
]
KEYS = [leaf for leaf in LEAVES if leaf[0] in (int, str, bool, date, Side, Place, UUID)]
KEYS.append((Decimal, st.decimals(allow_nan=False)))
STRUCTS: list[Declared] = [
    (
        Order,
        st.builds(Order, FLOATS, INTS, st.lists(TEXTS, max_size=2))
        | st.builds(Limit, FLOATS, INTS, st.builds(list), st.none() | st.dates()),
    ),
    (Day, st.builds(Day, INTS, st.dictionaries(TEXTS, FLOATS, max_size=2))),
]


def moved(found: dict[Any, Any]) -> "OrderedDict[Any, Any]":
    """Return an OrderedDict whose first key was moved to the end."""
    made = OrderedDict(found)
    if made:
        made.move_to_end(next(iter(made)))
    return made


def dicts_of(key: Declared, value: Declared) -> Declared:
    plain = st.dictionaries(key[1], value[1], max_size=4)
    kinds: list[Callable[[dict[Any, Any]], Any]] = [
        *(lambda it: defaultdict(int, it), lambda it: defaultdict(ten, it), lambda it: defaultdict(None, it)),
        *(OrderedDict, moved, Counter, Prices),
    ]
    annotation = GenericAlias(dict, (key[0], value[0]))
    return annotation, plain | st.builds(lambda kind, it: kind(it), st.sampled_from(kinds), plain)


def lists_of(item: Declared) -> st.SearchStrategy[Declared]:
    items = st.lists(item[1], max_size=4)
    bounds = st.none() | st.integers(0, 5)
    a_list: Any = GenericAlias(list, (item[0],))
    kinds: list[Declared] = [
        (a_list, items | items.map(tuple) | items.map(deque)),
        (a_list | None, items | st.none()),
        (GenericAlias(tuple, (item[0], ...)), items.map(tuple) | items),
        (GenericAlias(deque, (item[0],)), st.builds(deque, items, bounds) | items),
    ]
    return st.sampled_from(kinds)


TYPES = st.recursive(
    st.sampled_from(LEAVES + STRUCTS),
    lambda inner: inner.flatmap(lists_of) | st.builds(dicts_of, st.sampled_from(KEYS), inner),
    max_leaves=3,
)
SETS = st.sampled_from(KEYS).map(
    lambda it: (GenericAlias(set, (it[0],)), st.sets(it[1], max_size=4) | st.frozensets(it[1], max_size=4))
)


def is_same(one: Any, other: Any) -> bool:  # any two values
    """Return whether no handler could distinguish two values, except by `is` and the order of sets."""
    if type(one) is not type(other):
        return False
    if isinstance(one, float):
        return repr(one) == repr(other) and math.copysign(1, one) == math.copysign(1, other)
    if isinstance(one, Decimal):
        return bool(one.as_tuple() == other.as_tuple())
    if isinstance(one, datetime | time):
        zones = (one.tzinfo, other.tzinfo)
        is_zone = zones[0] is zones[1] or repr(zones[0]) == repr(zones[1])
        return is_zone and one.isoformat() == other.isoformat() and one.fold == other.fold
    if isinstance(one, dict):
        facts = [getattr(it, "default_factory", None) for it in (one, other)]
        return facts[0] is facts[1] and is_same(list(one.items()), list(other.items()))
    if isinstance(one, deque) and one.maxlen != other.maxlen:
        return False
    if isinstance(one, set | frozenset):
        return one == other and sorted(map(repr, one)) == sorted(map(repr, other))
    if isinstance(one, list | tuple | deque):
        return len(one) == len(other) and all(map(is_same, one, other))
    if isinstance(one, msgspec.Struct):
        return is_same(list(msgspec.structs.astuple(one)), list(msgspec.structs.astuple(other)))
    if is_dataclass(one):
        return all(is_same(getattr(one, it.name), getattr(other, it.name)) for it in fields(one))
    return bool(one == other)


def holder_of(annotation: object) -> type[StateMachine]:
    return type("Holder", (StateMachine,), {"__annotations__": {"held": annotation}})


@settings(max_examples=300)
@given(TYPES | SETS, st.data())
def test_state_comes_back_as_it_was(declared: Declared, data: st.DataObject) -> None:
    annotation, values = declared
    holder = holder_of(annotation)
    held = data.draw(values, label="held")
    machines = RunningMachines([holder], 1)
    machines.machine(holder).held = held  # type: ignore[attr-defined]  # it is declared by hand
    kept = machines.keep()
    other = RunningMachines([holder], 1)
    other.restore(kept)
    found = other.machine(holder).held  # type: ignore[attr-defined]  # as above
    assert is_same(held, found), (held, found)
    assert other.save() == machines.save()
    assert other.keep() == kept
