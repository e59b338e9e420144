"""Tables at a switch of versions: from and to dicts, with other types of rows, and back."""

import enum
from collections import defaultdict
from datetime import timedelta
from types import SimpleNamespace
from uuid import UUID

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from sequencer.state_machine import (
    ExpiringMap,
    ExpiringTable,
    HandoverError,
    Kernel,
    Table,
    message,
    migrates,
)
from sequencer.state_machine._codec._outline import outline
from sequencer.state_machine._codec._round_trip import shape_of
from sequencer.state_machine._links import load_export
from sequencer.state_machine._snapshot import has_tables
from sequencer.state_machine._table_conversion import table_outline, twin_of
from sequencer.state_machine._table_types import TableType
from sequencer.state_machine.exports import Parent, compare_way_back, read_export
from support.expected import expect_error
from support.machines.tables import (
    SOMEDAY,
    Account,
    Done,
    Refused,
    books,
    by_export,
    by_frame,
    content,
    continued,
    in_process,
    kernel_with,
    observer_with,
)

ROWS = {"bob": Account(2), "ann": Account(1, "a")}
BOTH = {"b": Refused("b"), "a": Done("a")}


class Mutable(msgspec.Struct):
    cents: int
    owner: str = ""


class Held(Account, frozen=True):
    held: int = 0


@pytest.mark.parametrize("way", [by_export, in_process, by_frame])
@pytest.mark.parametrize(
    ("old", "value", "new", "expected"),
    [
        (dict[str, Account], ROWS, Table[str, Account], ROWS),
        (dict[str, Mutable], {"a": Mutable(1)}, Table[str, Account], {"a": Account(1)}),
        (dict[str, Done | Refused], BOTH, Table[str, Done | Refused], BOTH),
        (dict[str, int], defaultdict(int, a=1), Table[str, int], {"a": 1}),
        (Table[str, Account], ROWS, dict[str, Account], ROWS),
        (Table[str, Done | Refused], BOTH, dict[str, Done | Refused], BOTH),
        (
            Table[tuple[UUID, int], int],
            {(UUID(int=1), 2): 3},
            dict[tuple[UUID, int], int],
            {(UUID(int=1), 2): 3},
        ),
        (Table[str, Account], ROWS, Table[str, Account], ROWS),
        (Table[str, Account], {"a": Account(1)}, Table[str, Held], {"a": Held(1)}),
        (Table[str, Held], {"a": Held(1)}, Table[str, Account], {"a": Account(1)}),
        (
            ExpiringMap[str, Done | Refused],
            ExpiringMap.of(BOTH, until=SOMEDAY),
            ExpiringTable[str, Done | Refused],
            BOTH,
        ),
        (ExpiringTable[str, Account], ExpiringMap.of(ROWS, until=SOMEDAY), ExpiringMap[str, Account], ROWS),
        (
            ExpiringTable[str, Account],
            ExpiringMap.of({"a": Account(1)}, until=SOMEDAY),
            ExpiringTable[str, Held],
            {"a": Held(1)},
        ),
    ],
)
def test_rows_are_converted_without_a_migration(way, old, value, new, expected):
    kernel, lost = way(books(old), value, books(new))
    found = kernel.machines[0].x
    assert (type(found), content(found), lost) == (new.__origin__, expected, [])
    assert (
        kernel.copy().attributes()
        == kernel.attributes()
        == by_export(books(old), value, books(new))[0].attributes()
    )
    if isinstance(found, ExpiringMap | ExpiringTable):
        end_ns = int(SOMEDAY.timestamp()) * 10**9
        assert [len(list(found.items(SimpleNamespace(time_ns=end_ns - ns)))) for ns in (1, 0)] == [
            len(expected),
            0,
        ]


@pytest.mark.parametrize("way", [by_export, in_process])
@pytest.mark.parametrize("kinds", [(Table, Table), (Table, dict), (dict, Table)])
def test_a_filled_field_that_the_new_rows_lack_is_named(way, kinds):
    rows = {f"{number:05}": Held(1, held=int(number == 4999)) for number in range(5000)}
    assert way(books(kinds[0][str, Held]), rows, books(kinds[1][str, Account]))[1] == ["Books.x.held"]


def _side(*names):
    return enum.Enum("Side", names)


def _priced(version):
    return message(schema=913, version=version)(msgspec.defstruct("Priced", [("price", int)], frozen=True))


BUY_FIRST, CENTS, EUROS = _side("BUY", "SELL"), _priced(1), _priced(2)


@pytest.mark.parametrize("way", [by_export, in_process])
@pytest.mark.parametrize(
    ("old", "value", "new"),
    [
        pytest.param(Table[str, int], {"a": 1}, Table[str, str], id="other row"),
        pytest.param(Table[str, int], {"a": 1}, Table[int, int], id="other key"),
        pytest.param(Table[str, int], {"a": 1}, dict[int, int], id="other key of a dict"),
        pytest.param(Table[str, int], {"a": 1}, list[int], id="list"),
        pytest.param(Table[str, int], {"a": 1}, ExpiringTable[str, int], id="gains expiry"),
        pytest.param(
            ExpiringTable[str, int],
            ExpiringMap.of({"a": 1}, until=SOMEDAY),
            Table[str, int],
            id="loses expiry",
        ),
        pytest.param(dict[str, int], {"a": 2**70}, Table[str, int], id="large int"),
        pytest.param(
            Table[str, BUY_FIRST], {"a": BUY_FIRST.BUY}, Table[str, _side("SELL", "BUY")], id="shifted member"
        ),
        pytest.param(Table[str, Done | Refused], BOTH, Table[str, Done | CENTS], id="lost schema"),
        pytest.param(Table[str, CENTS], {"a": CENTS(100)}, Table[str, EUROS], id="other version"),
        pytest.param(dict[str, CENTS], {"a": CENTS(100)}, Table[str, EUROS], id="other version in a dict"),
    ],
)
def test_rows_that_would_change_their_meaning_stop_the_switch(way, old, value, new):
    with expect_error(HandoverError, numbers=True) as raised:
        way(books(old), value, books(new))
    raised.match("Books.x: .*@migrates")


@pytest.mark.parametrize("old", [dict, Table])
def test_a_migration_cannot_keep_a_message_that_it_has_read_as_another_version(old):
    class Before:
        x: old[str, EUROS]

    @migrates(from_version=1)
    def up(self, before: Before):
        self.x = Table(before.x.items())

    with expect_error(HandoverError, numbers=True):
        by_export(books(old[str, CENTS]), {"a": CENTS(100)}, books(Table[str, EUROS], up=up))


@pytest.mark.parametrize("way", [by_export, in_process, by_frame])
@pytest.mark.parametrize("old", [dict, Table])
def test_migrations_convert_rows_in_both_directions(way, old):
    class Before:
        x: old[str, int]

    @migrates(from_version=1)
    def up(self, before: Before):
        self.x = Table((name, Account(cents)) for name, cents in before.x.items())

    @migrates(to_version=1)
    def down(self, before: Before):
        before.x = old((name, account.cents) for name, account in self.x.items())

    first = books(old[str, int], old)
    kernel, lost = way(first, {"ann": 1}, books(Table[str, Account], up=up, down=down))
    assert (kernel.machines[0].x, lost) == ({"ann": Account(1)}, [])
    back, _, lost = continued(kernel, first, 1)
    assert (back.machines[0].x, lost) == ({"ann": 1}, [])
    kernel.machines[0].x["ann"] = Account(1, "a name that version 1 lacks")
    assert continued(kernel, first, 1).lost == ["Books.x"]


def test_a_migration_that_repairs_only_the_rows_that_do_not_fit_is_refused():
    class Before:
        x: Table[str, int | None]

    @migrates(from_version=1)
    def up(self, before: Before):
        self.x.update({key: 0 for key, cents in before.x.items() if cents is None})

    with expect_error(HandoverError, numbers=True):
        by_export(books(Table[str, int | None]), {"a": 1, "b": None}, books(Table[str, int], up=up))


def test_other_rows_do_not_make_up_for_one_that_a_migration_has_left_out():
    class Before:
        x: Table[str, int | None]

    @migrates(from_version=1)
    def up(self, before: Before):
        self.x.update({key: cents for key, cents in before.x.items() if cents is not None} | {"fees": 0})

    @migrates(from_version=1)
    def numbering(self, before: Before):
        self.x.update({ord(key): cents or 0 for key, cents in before.x.items()})

    first, rows = books(Table[str, int | None]), {"a": 1, "b": None, "c": 3}
    with expect_error(HandoverError):
        by_export(first, rows, books(Table[str, int], up=up))
    kernel, _ = by_export(first, rows, books(Table[int, int], up=numbering))
    assert kernel.machines[0].x == {97: 1, 98: 0, 99: 3}


@pytest.mark.parametrize("kind", [Table, dict])
def test_a_migration_that_converts_the_empty_stand_in_is_refused(kind):
    @migrates(from_version=1)
    def up(self, before):
        self.x = kind({key: Account(cents) for key, cents in self.x.items()})

    with expect_error(HandoverError):
        by_export(books(kind[str, int]), {"a": 1}, books(kind[str, Account], kind, up=up))


def test_a_migration_may_add_to_the_empty_stand_in_by_an_assignment():
    class Before:
        x: dict[str, int]

    @migrates(from_version=1)
    def up(self, before: Before):
        self.x |= {key: Account(cents) for key, cents in before.x.items()}

    kernel, lost = by_export(books(dict[str, int]), {"a": 1}, books(dict[str, Account], dict, up=up))
    assert (kernel.machines[0].x, lost) == ({"a": Account(1)}, [])


def test_converted_rows_keep_their_ends():
    @migrates(from_version=1)
    def up(self, before):
        self.x = before.x.converted(Account)

    kernel, _ = by_export(
        books(ExpiringTable[str, int]),
        ExpiringTable.of({"a": 1}, until=SOMEDAY),
        books(ExpiringTable[str, Account], up=up),
    )
    assert content(kernel.machines[0].x) == {"a": Account(1)}
    assert kernel.machines[0].x.get("a", SimpleNamespace(time_ns=2**62)) is None


@pytest.mark.parametrize(
    ("plain", "table", "value"),
    [
        (dict[str, Account], Table[str, Account], ROWS),
        (dict[str, Done | Refused], Table[str, Done | Refused], BOTH),
        (ExpiringMap[str, Account], ExpiringTable[str, Account], ExpiringMap.of(ROWS, until=SOMEDAY)),
    ],
)
def test_only_a_version_that_has_had_tables_gets_them_back(plain, table, value):
    first = kernel_with(books(plain), value)
    second = continued(first, books(table), 2).kernel
    third = continued(second, books(table), 3).kernel.copy()
    exports = [
        read_export(kernel.export(version)) for kernel, version in ((second, 1), (third, 1), (third, 2))
    ]
    assert [has_tables(bytes(one.state)) for one in exports] == [False, False, True]
    assert compare_way_back(read_export(first.export(2)), exports[0]) == ([], [])
    assert compare_way_back(read_export(second.export(3)), exports[2]) == ([], [])
    back, _, lost = continued(second, books(plain), 1)
    assert (content(back.machines[0].x), lost) == (content(value), [])


@pytest.mark.parametrize("way", [by_export, in_process, by_frame])
def test_the_sweep_of_the_new_version_frees_the_same_rows(way):
    def put(table, numbers):
        for number in numbers:
            table.put(number, 0, SimpleNamespace(time_ns=number * 10**9), keep=timedelta(seconds=100))

    old = books(ExpiringTable[int, int])()
    put(old.x, range(150))
    new = way(type(old), old.x, books(ExpiringTable[int, int | None]))[0].machines[0]
    for number in range(150, 200):
        for machine in (old, new):
            put(machine.x, [number])
        assert new.x.stored == old.x.stored


def test_a_conversion_in_one_process_leaves_the_old_table_alone():
    observer = observer_with(books(Table[str, int]), {"a": 1}, books(Table[str, int]))
    observer.continue_here(2, epoch=2).kernel.machines[0].x["a"] = 2
    assert observer.machines[0].x == {"a": 1}


@message(schema=914)
class Opened(msgspec.Struct, frozen=True):
    cents: int = 0
    inner: Account | None = None


@message(schema=915)
class Closed(msgspec.Struct, frozen=True):
    cents: int = 7
    notes: tuple[str, ...] = ()


_CENTS = st.sampled_from([0, 7])
_OPENED = st.builds(Opened, _CENTS, st.none() | st.builds(Account, _CENTS, st.sampled_from(["", "a"])))
_CLOSED = st.builds(Closed, _CENTS, st.sampled_from([(), ("a",)]))


@pytest.mark.parametrize("kind", [Table, ExpiringTable])
@pytest.mark.parametrize(
    ("row", "values"),
    [
        (Opened | Closed | None, _OPENED | _CLOSED | st.none()),
        (Opened, _OPENED),
        (tuple[Closed], st.tuples(_CLOSED)),
    ],
)
@given(data=st.data())
def test_the_outline_of_samples_is_that_of_all_rows(kind, row, values, data):
    own, runs = TableType(kind[int, row], "x"), data.draw(st.lists(st.tuples(values, st.integers(1, 6))))
    rows = enumerate(value for value, count in runs for _ in range(count))
    kept = own.keep(own.make(own.fill((key, value, 1) for key, value in rows)))
    assert table_outline(own, kept) == outline(shape_of(own.twin), [twin_of(kept, own)] * bool(runs))


def test_a_new_default_that_does_not_fit_its_field_stops_the_switch():
    odd = msgspec.defstruct("Odd", [("held", int, None)], bases=(Account,), frozen=True)
    with expect_error(HandoverError):
        by_export(books(Table[str, Account]), ROWS, books(Table[str, odd]))


def test_a_field_that_was_cleared_is_no_loss_behind_a_link_that_has_read_all_rows():
    first, narrow = kernel_with(books(Table[str, Held]), {"a": Held(1, held=1)}), books(Table[str, Account])
    parent, before, held, losses = None, {}, {}, []
    for outlines_all in (False, False, True, False):
        draft = first._draft_export(2)
        data = b"".join(draft.chained(parent, before, tuple, outlines_all=outlines_all))
        loaded = load_export(read_export(data), held)
        losses.append(Kernel.continue_from(loaded, [narrow], epoch=2, service=1, version=2).lost)
        parent, before, held = Parent(1, 1, 1), draft.running, loaded.running
        first.machines[0].x["a"] = Held(1)
    assert losses == [["Books.x.held"], ["Books.x.held"], [], []]
