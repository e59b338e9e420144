"""`Table` and `ExpiringTable` by themselves, in snapshots, and on a log in memory."""

import copy
import dataclasses
import enum
import mmap
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from types import SimpleNamespace
from typing import Annotated, Any, Literal, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pytest
from sequencer.errors import RejectedError, StorageError
from sequencer.gateway import State
from sequencer.gateway._typed_state import TypedState
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead, read_snapshot
from sequencer.state_machine import (
    DamagedSnapshotError,
    ExpiringTable,
    Kernel,
    MisuseError,
    PoisonError,
    StateMachine,
    Table,
    answers,
    handles,
    invariant,
    validates,
)
from sequencer.state_machine.onlooker import collection_sizes
from sequencer.state_machine.state_differences import state_differences
from sequencer.testing import InvariantError, MemoryLog
from support.expected import expect, expect_error
from support.machines.tables import Account, Done, Refused, books, kernel_with, table_of

MINUTE = timedelta(minutes=1)


class Side(enum.Enum):
    BUY = 0
    SELL = 1


class Pair(NamedTuple):
    side: Side
    legs: tuple[int, ...]


@dataclasses.dataclass(frozen=True)
class Frozen:
    price: Decimal | None
    mode: Literal["a", "b"]


class Loose(msgspec.Struct):
    cents: int


class Nested(msgspec.Struct, frozen=True):
    outcome: Done | Refused


def at(seconds):
    return SimpleNamespace(time_ns=seconds * 10**9)


def restored(kernel, cls=None, version=1):
    return Kernel.restore(kernel.snapshot(), [cls or type(kernel.machines[0])], service=1, version=version)


@pytest.mark.parametrize(
    ("annotation", "rows"),
    [
        (Table[int, int], {-(2**127): 1, -1: 2, 0: 3, 2**64: 4}),
        (Table[str, Account], {"": Account(1), "a\0": Account(2), "é": Account(3, "ann")}),
        (Table[bytes, Pair], {b"\0": Pair(Side.SELL, (1, 2))}),
        (
            Table[UUID, Frozen],
            {UUID(int=1): Frozen(Decimal("1.10"), "a"), UUID(int=2**127): Frozen(None, "b")},
        ),
        (
            Table[tuple[str, int], datetime | None],
            {("a", 1): None, ("a", 2): datetime(2030, 1, 1, tzinfo=UTC)},
        ),
        (Table[tuple[int], Done | Refused | None], {(1,): Done("a"), (2,): Refused("a"), (3,): None}),
    ],
)
def test_rows_come_back_from_a_snapshot_in_the_order_of_their_keys(annotation, rows):
    kernel = kernel_with(books(annotation), Table(reversed(rows.items())))
    again = restored(kernel)
    assert list(again.machines[0].x.items()) == list(rows.items())
    assert again.snapshot() == kernel.snapshot()


def test_a_table_works_as_a_dict_does():
    table = table_of(Table[str, int], {"b": 2, "a": 1})
    table["a"] += 10
    assert (table.setdefault("c", 3), table.pop("b"), table.pop("b", None), table.get("b", 7)) == (
        3,
        2,
        None,
        7,
    )
    assert table == {"a": 11, "c": 3} == dict(table)
    assert (len(table), list(reversed(table)), sum(table.values())) == (2, ["c", "a"], 14)
    assert ("a" in table, 1 in table, table.get(None), "\ud800" in table) == (True, False, None, False)
    assert repr(table) == "Table({'a': 11, 'c': 3})"
    for missing in (lambda: table["b"], lambda: table.__delitem__("b")):
        with pytest.raises(KeyError, match="'b'"):
            missing()
    clone = copy.deepcopy(table)
    table.clear()
    assert (bool(table), len(clone)) == (False, 2)


def test_a_range_takes_bounds_and_the_first_parts_of_keys():
    keys = [("an", 9), ("ann", -1), ("ann", 5), ("ann\0", 0), ("bob", 0)]
    table = table_of(Table[tuple[str, int], int], dict.fromkeys(keys, 0))

    def found(*bounds, **options):
        return [key for key, _ in table.range(*bounds, **options)]

    assert found(("ann",), ("bob", 0)) == keys[1:4]
    assert found(prefix=("ann",), reverse=True) == [("ann", 5), ("ann", -1)]
    assert found(("ann", 0), prefix=("ann",)) == [("ann", 5)] == found(None, ("b",), prefix=("ann", 5))
    assert found(("b",), ("a",)) == []
    with expect_error(MisuseError):
        found(prefix="ann")
    with expect_error(MisuseError, numbers=True):
        found((5,))


def test_a_loop_may_write_and_sees_the_rows_as_they_were():
    table = table_of(Table[int, int], dict.fromkeys(range(2000), 1))
    for key, value in table.items():
        table.pop(key + 1, None)
        table[key + 5000] = value
    assert list(table) == [0, *range(5000, 7000)]


@pytest.mark.parametrize(
    "annotation",
    [
        pytest.param(Table, id="bare"),
        pytest.param(Table[float, int], id="float key"),
        pytest.param(Table[tuple[int, ...], int], id="open tuple key"),
        pytest.param(Table[str, Loose], id="mutable row"),
        pytest.param(Table[str, tuple[list[int], ...]], id="list"),
        pytest.param(Table[str, dict[str, int]], id="dict"),
        pytest.param(Table[str, frozenset[int]], id="set"),
        pytest.param(Table[str, Any], id="any"),
        pytest.param(Table[str, Nested], id="nested union"),
        pytest.param(Table[str, Account | Frozen], id="union of structs"),
        pytest.param(dict[str, Table[str, int]], id="in a dict"),
        pytest.param(Table[str, int] | None, id="optional"),
    ],
)
def test_a_type_that_cannot_work_is_refused_at_the_start(annotation):
    with expect_error(MisuseError) as raised:
        Kernel([books(annotation)], service=1, version=1)
    assert raised.value.path == "Books.x"


def test_a_table_in_a_place_that_no_snapshot_covers_is_refused():
    def restore(self, saved: int): ...

    for cls in (
        books(Table[str, int], snapshot=lambda _: 0, restore=restore),
        books(Table[str, int], x=Table()),
        books(int, __init__=lambda self: setattr(self, "y", Table())),
    ):
        with expect_error(MisuseError):
            Kernel([cls], service=1, version=1)
    with expect_error(MisuseError):
        Table()["a"] = 1


@pytest.mark.parametrize(
    ("row_type", "key", "value"),
    [
        pytest.param(int, 1, 1, id="key"),
        pytest.param(int, "a", 1.5, id="float"),
        pytest.param(int, "a", 2**64, id="large int"),
        pytest.param(Annotated[int, msgspec.Meta(ge=0)], "a", -1, id="constraint"),
        pytest.param(tuple[int, ...], "a", [1], id="list"),
        pytest.param(Account, "a", Account("many"), id="field"),
        pytest.param(Done, "a", Refused("a"), id="other class"),
    ],
)
def test_a_write_that_would_not_come_back_fails_and_changes_nothing(row_type, key, value):
    machine = books(Table[str, row_type])()
    with expect_error(MisuseError, numbers=True):
        machine.x[key] = value
    with expect_error(MisuseError, numbers=True):
        machine.x = Table({key: value})
    assert not machine.x


def test_assignments_swap_and_rotate_tables_as_they_do_dicts():
    class Two(StateMachine):
        today: Table[str, int]
        before: Table[str, int]

    two, rows = Two(), Table({"a": 1})
    table, two.today = two.today, rows
    two.before = two.today
    two.today["a"] = 2
    assert (table, two.today, two.before) == ({}, {"a": 2}, {"a": 1})
    two.today, two.before = two.before, two.today
    assert (two.today, two.before) == ({"a": 1}, {"a": 2})
    table = two.today
    two.today, two.before = Table(), two.today
    assert (two.today, two.before, table) == ({}, {"a": 1}, {"a": 1})
    with expect_error(MisuseError):
        table["a"] = 3
    for wrong in (rows, None):
        with expect_error(MisuseError):
            two.before = wrong
    with expect_error(MisuseError):
        del two.today


def test_a_time_in_the_hour_that_its_zone_repeats_is_a_row():
    time = datetime(2026, 11, 1, 1, 30, tzinfo=ZoneInfo("America/New_York"), fold=1)
    table = table_of(Table[int, tuple[datetime, int]], {1: (time, 2)})
    assert table[1] == (datetime(2026, 11, 1, 6, 30, tzinfo=UTC), 2)


def test_rows_expire_at_once_and_are_freed_behind_a_long_lived_one():
    table = table_of(ExpiringTable[int, str])
    table.put(-1, "long", at(0), keep=timedelta(days=999))
    for second in range(3000):
        table.put(second * 7919 % 3001, "short", at(second), keep=MINUTE)
        assert table.stored <= 75
    assert (table.get(-1, at(3000)), table.get(0, at(3000))) == ("long", None)
    assert [len(list(table.items(at(second)))) for second in (2999, 3058, 3059)] == [61, 2, 1]
    table.discard(-1)
    assert list(table.items(at(3059))) == []
    with expect_error(MisuseError):
        table.put(1, "never", at(0), keep=60)


def test_the_place_of_the_sweep_is_state():
    class Keys(StateMachine):
        x: ExpiringTable[int, int]

        @handles(Done)
        def again(self, _: Done, ctx):
            self.x.put(0, 0, at(0), keep=MINUTE)

    def after(puts):
        log = MemoryLog()
        service = log.start(Keys)
        kernel = service._replicas.kernels[0]
        kernel.machines[0].x = ExpiringTable.of(
            dict.fromkeys(range(50), 0), until=datetime(1970, 1, 1, 0, 1, tzinfo=UTC)
        )
        for _ in range(puts):
            kernel.machines[0].again(None, None)
        return kernel

    assert after(1).attributes() == after(2).attributes()
    assert after(1).measure().digest != after(2).measure().digest
    kernel = after(2)
    assert kernel.copy().measure() == kernel.measure()


def test_every_damaged_byte_of_a_snapshot_is_found():
    cls = books(Table[str, int])
    data = kernel_with(cls, {"ann": 100, "bob": 7}).snapshot()
    cases = [
        data[:-1],
        data + b"\0",
        *(data[:n] + bytes([data[n] ^ 1]) + data[n + 1 :] for n in range(12, len(data))),
    ]
    for damaged in (*cases, data[:8] + b"\4" + data[9:]):
        with pytest.raises(DamagedSnapshotError):
            Kernel.restore(damaged, [cls], service=1, version=1)


def test_a_snapshot_has_the_rows_of_its_moment_and_its_file_is_mapped(tmp_path):
    cls = books(Table[int, str])
    kernel = kernel_with(cls, Table((number, "x" * 500) for number in range(6000)))
    pieces, expected = kernel._snapshot_pieces(), kernel.snapshot()
    kernel.machines[0].x.clear()
    head = SnapshotHead(cluster="c", service=1, name="books", version=1, position=8)

    def failing():
        yield expected
        raise StorageError("the rows are damaged")

    with SnapshotDirectory(tmp_path) as directory:
        assert directory.save(head, pieces) == directory.path_of(8).stat().st_size
        with pytest.raises(StorageError):
            directory.save(msgspec.structs.replace(head, position=16), failing())
    assert sorted(path.name for path in tmp_path.iterdir()) == ["lock", directory.path_of(8).name]
    found = read_snapshot(directory.path_of(8)).kernel
    assert isinstance(found.obj, mmap.mmap)
    assert Kernel.restore(found, [cls], service=1, version=1).snapshot() == expected


class Fewer(msgspec.Struct, frozen=True):
    cents: int


class More(Account, frozen=True):
    held: int = 0


class Narrower(msgspec.Struct, frozen=True):
    cents: Annotated[int, msgspec.Meta(le=5)]
    owner: str = ""


class Rewritten(Account, frozen=True):
    def __post_init__(self):
        msgspec.structs.force_setattr(self, "owner", self.owner.upper())


@pytest.mark.parametrize(
    "annotation",
    [
        pytest.param(Table[str, Fewer], id="fewer fields"),
        pytest.param(Table[str, More], id="more fields"),
        pytest.param(Table[str, Narrower], id="narrower"),
        pytest.param(Table[str, Rewritten], id="rewritten"),
        pytest.param(Table[bytes, Account], id="other key"),
        pytest.param(ExpiringTable[str, Account], id="expiry"),
        pytest.param(dict[str, Account], id="dict"),
    ],
)
def test_changed_code_of_the_same_version_loads_no_changed_rows(annotation):
    kernel = kernel_with(books(Table[str, Account]), {"ann": Account(100, "a")})
    with expect_error(MisuseError, numbers=True):
        restored(kernel, books(annotation))


def test_a_renamed_class_of_rows_is_no_change():
    class Renamed(msgspec.Struct, frozen=True):
        cents: Annotated[int, msgspec.Meta(ge=0)]
        owner: str = "nobody"

    kernel = kernel_with(books(Table[str, Account]), {"ann": Account(100, "a")})
    again = restored(kernel, books(Table[str, Renamed]))
    assert (again.machines[0].x, again.attributes()) == ({"ann": Renamed(100, "a")}, kernel.attributes())


def test_differences_name_the_row_and_sizes_count_it():
    cls = books(Table[str, Account])
    one, other = (kernel_with(cls, {"ann": Account(1), "bob": Account(cents)}) for cents in (2, 3))
    (difference,) = state_differences(one.state_parts(), other.state_parts())
    expect(difference, numbers=True)
    assert collection_sizes(one) == {"Books.x": 2}


def test_only_a_small_rest_beside_tables_needs_no_fork():
    class Mixed(StateMachine):
        rows: Table[int, int]
        rest: dict[int, tuple[int, ...]]

        def __init__(self):
            self.rows, self.rest = Table(dict.fromkeys(range(5000), 0)), {1: (1,)}

    kernel = Kernel([Mixed], service=1, version=1)
    assert kernel._machines.is_mostly_tables()
    kernel.machines[0].rest[1] *= 5000
    assert not kernel._machines.is_mostly_tables()


class Writer(StateMachine):
    x: Table[str, int]
    place = ""

    def __init__(self):
        self.x["first"] = 1

    def write(self, place):
        if self.place == place:
            self.x["second"] = 2

    @validates(Done)
    def check(self, _: Done, moment):
        self.write("validator")

    @handles(Done)
    def count(self, _: Done, ctx):
        self.x["first"] += 1

    @answers(Refused)
    def look(self, _: Refused, moment) -> Refused:
        self.write("query")
        return Refused(str(self.x["first"]))

    @invariant
    def is_small(self) -> bool:
        self.write("invariant")
        return self.x["first"] < 4


def test_handlers_write_and_all_others_read():
    log = MemoryLog()
    service = log.start(Writer)
    log.publish(Done("a"))
    service.snapshot()
    log.publish(Done("b"))
    service.restart()
    assert (
        log.ask(service, Refused(""), Refused)
        == Refused("3")
        == log.query(service, Refused(""), Refused).value
    )
    log.check()
    with expect_error(InvariantError):
        log.publish(Done("c"))


@pytest.mark.parametrize(
    ("place", "act", "error"),
    [
        pytest.param("validator", lambda log, _: log.publish(Done("a")), PoisonError, id="validator"),
        pytest.param("invariant", lambda log, _: log.publish(Done("a")), InvariantError, id="invariant"),
        pytest.param("query", lambda log, it: log.query(it, Refused(""), Refused), RejectedError, id="query"),
        pytest.param("query", lambda log, it: log.ask(it, Refused(""), Refused), RejectedError, id="ask"),
    ],
)
def test_only_handlers_can_write(place, act, error, monkeypatch):
    log = MemoryLog()
    service = log.start(Writer)
    monkeypatch.setattr(Writer, "place", place)
    with expect_error(error):
        act(log, service)
    assert "second" not in service.machine(Writer).x
    service.machine(Writer).x["writes work again"] = 1


def test_a_gateway_cannot_have_a_table():
    class Edge:
        x: State[Table[str, int]]

        def __init__(self):
            self.x = Table()

    with expect_error(MisuseError):
        TypedState(Edge())
