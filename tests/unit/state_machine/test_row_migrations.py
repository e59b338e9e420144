"""Tables that functions of key and value convert: in both directions, on each way, and in parts."""

import time
from functools import wraps
from types import SimpleNamespace

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from sequencer.state_machine import (
    ExpiringMap,
    ExpiringTable,
    HandoverError,
    Kernel,
    MisuseError,
    Table,
    migrates,
)
from sequencer.state_machine._links import load_export
from sequencer.state_machine._row_migrations import describe_losses
from sequencer.state_machine.exports import Parent, read_export
from sequencer.state_machine.versions import LogVersion
from support.expected import expect, expect_error
from support.machines.tables import (
    SOMEDAY,
    Account,
    books,
    by_export,
    by_frame,
    content,
    continued,
    in_process,
    kernel_with,
)


def copy_of(function):
    return wraps(function)(lambda *arguments: function(*arguments))


def in_cents(kind=Table, calls=None, **members):
    """Version 2 has accounts in cents. Version 1 has whole euros."""

    def up(key, row: int):
        (calls or []).append(key)
        return Account(100 * row, key)

    def down(key, row):
        (calls or []).append(key)
        return row.cents // 100

    marked = {
        "up": ("from_version", members.pop("up", up)),
        "down": ("to_version", members.pop("down", down)),
    }
    functions = {
        name: staticmethod(migrates(**{way: 1}, table="x")(copy_of(it))) for name, (way, it) in marked.items()
    }
    return books(kind[str, Account], **functions, **members)


@pytest.mark.parametrize("way", [by_export, in_process, by_frame])
@pytest.mark.parametrize(
    ("old", "new"),
    [(Table, Table), (dict, Table), (ExpiringTable, ExpiringTable), (ExpiringMap, ExpiringTable)],
)
def test_functions_convert_each_row_in_both_directions(way, old, new):
    first = books(old[str, int], old)
    euros = {"ann": 1, "bob": 2} if new is Table else ExpiringMap.of({"ann": 1, "bob": 2}, until=SOMEDAY)
    kernel, lost = way(first, euros, in_cents(new))
    assert (content(kernel.machines[0].x), lost) == (
        {"ann": Account(100, "ann"), "bob": Account(200, "bob")},
        [],
    )
    back, _, lost = continued(kernel, first, 1)
    assert (content(back.machines[0].x), lost) == ({"ann": 1, "bob": 2}, [])
    if new is ExpiringTable:
        assert back.machines[0].x.get("ann", SimpleNamespace(time_ns=2**62)) is None
    if way is not by_export:
        assert (
            content(kernel.continue_here(LogVersion(1, 2).number, epoch=3).kernel.machines[0].x)["bob"] == 2
        )
        kernel.switch(LogVersion(1, 2))
        assert content(kernel.machines[0].x) == {"ann": 1, "bob": 2}


def test_a_row_that_does_not_come_back_is_named():
    kernel, _ = by_export(first := books(Table[str, int]), {"ann": 1, "bob": 2, "eve": 3}, in_cents())
    kernel._draft_export(1, known=(known := {}))
    assert not continued(kernel, first, 1).lost and not describe_losses(known)
    kernel.machines[0].x.update({"bob": Account(250, "bob"), "eve": Account(1, "eve")})
    assert continued(kernel, first, 1).lost == ["Books.x"]
    kernel._draft_export(1, known=known)
    (said,) = describe_losses(known)
    expect(said, numbers=True)


def test_only_the_version_that_they_name_passes_the_functions():
    second, _ = by_export(books(Table[str, int]), {"ann": 1}, in_cents())
    for version in (2, 3):
        assert continued(second, in_cents(), version).kernel.machines[0].x == {"ann": Account(100, "ann")}


@pytest.mark.parametrize("way", [by_export, in_process, by_frame])
def test_a_method_of_the_state_machine_finds_the_rows_of_each_version(way):
    seen = []

    @migrates(from_version=1)
    def whole(self, before):
        seen.append((before.x["ann"], self.x["ann"]))

    kernel, _ = way(books(Table[str, int]), {"ann": 1}, in_cents(whole=whole))
    assert seen == [(1, Account(100, "ann"))]
    assert continued(kernel, books(Table[str, int]), 1).kernel.machines[0].x == {"ann": 1}


@pytest.mark.parametrize(("factor", "lost"), [(None, []), (1, []), (100, ["Books.x"])])
def test_a_table_that_a_method_touches_on_the_way_down_must_come_back_through_its_function(factor, lost):
    class Before:
        x: Table[str, int]

    @migrates(to_version=1)
    def whole(self, before: Before):
        if len(before.x) and factor:
            before.x = Table({key: factor * it.cents // 100 for key, it in self.x.items()})

    first = books(Table[str, int])
    assert continued(by_export(first, {"ann": 5}, in_cents(whole=whole))[0], first, 1).lost == lost


def test_rows_that_a_method_passes_down_in_the_new_unit_are_a_loss():
    @migrates(to_version=1)
    def whole(self, before):
        before.x = self.x

    up = staticmethod(migrates(from_version=1, table="x")(copy_of(_times_100)))
    down = staticmethod(migrates(to_version=1, table="x")(lambda key, row: row // 100))
    kernel, _ = by_export(
        first := books(Table[str, int]), {"ann": 5}, books(Table[str, int], up=up, down=down, whole=whole)
    )
    assert continued(kernel, first, 1).lost == ["Books.x"]


def _times_100(key, row: int):
    return 100 * row


_WRITES = st.lists(
    st.dictionaries(st.sampled_from("abcde"), st.none() | st.integers(0, 4), max_size=3), max_size=6
)


def _write(table, writes, row_of):
    """Return the keys whose rows have changed."""
    before = dict(table)
    for key, number in writes.items():
        if number is None:
            table.pop(key, None)
        else:
            table[key] = row_of(key, number)
    return sorted(key for key, row in table.items() if before.get(key) != row)


@given(_WRITES)
def test_a_standby_converts_only_the_rows_of_each_link_and_gets_the_same_table(steps):
    calls = ["is not empty"]
    first, second = kernel_with(books(Table[str, int]), {}), in_cents(calls=calls)
    parent, before, held = None, {}, {}
    for writes in steps:
        changed, draft = _write(first.machines[0].x, writes, lambda _, number: number), first._draft_export(2)
        del calls[1:]
        loaded = load_export(read_export(b"".join(draft.chained(parent, before, tuple))), held)
        loaded = loaded.read_ahead([second], held)
        found = Kernel.continue_from(loaded, [second], epoch=2, service=1, version=2)
        assert calls[1:] == changed
        assert found.digest == continued(first, second, 2).digest
        parent, before = Parent(1, 1, 1), draft.running
        held = {name: it.copy() for name, it in loaded.running.items()}


@given(_WRITES)
def test_the_way_down_converts_only_changed_rows_and_names_exactly_the_present_loss(steps):
    calls, known = ["is not empty"], {}
    kernel, _ = by_export(books(Table[str, int]), {"a": 0}, in_cents(calls=calls))
    kernel._draft_export(1, known=known)
    for writes in steps:
        changed = _write(table := kernel.machines[0].x, writes, lambda key, number: Account(50 * number, key))
        del calls[1:]
        data = b"".join(kernel._draft_export(1, known=known).pieces())
        assert calls[1:] == changed * 2
        assert data == kernel.export(1)
        assert read_export(data).dropped == ("Books.x",) * any(row.cents % 100 for row in table.values())


def test_a_filled_field_that_the_annotation_lacks_is_named():
    narrow = msgspec.defstruct("Narrow", [("cents", int)], frozen=True)

    def up(key, row: narrow):
        return Account(row.cents)

    assert by_export(books(Table[str, Account]), {"a": Account(1, "Ann")}, in_cents(up=up))[1] == [
        "Books.x.owner"
    ]


def _divides(key, row: int):
    return Account(1 / row)


def _forgets(key, row: int):
    Account(row)


def _leaks(key, row: int):
    return Account(time.time_ns())


def _expects_text(key, row: str):
    return Account(int(row))


@pytest.mark.parametrize("way", [by_export, in_process])
@pytest.mark.parametrize(
    "up",
    [
        _divides,
        _forgets,
        _leaks,
        _expects_text,
    ],
)
def test_a_function_that_fails_stops_the_switch(way, up):
    with expect_error(HandoverError):
        way(books(Table[str, int]), {"a": 1, "b": 0}, in_cents(up=up))


@pytest.mark.parametrize(
    "members",
    [
        pytest.param(
            {"up": staticmethod(migrates(from_version=1, table="x")(lambda key, row: 1))}, id="no way down"
        ),
        pytest.param(
            {"up": staticmethod(migrates(from_version=1, table="y")(lambda key, row: 1))}, id="unknown table"
        ),
        pytest.param({"up": migrates(from_version=1, table="x")(lambda self, row: 1)}, id="no static method"),
        pytest.param(
            {
                "up": staticmethod(migrates(from_version=1, table="x")(lambda key, row: 1)),
                "down": staticmethod(migrates(to_version=1, table="x")(lambda key, row: 1)),
            },
            id="no annotation",
        ),
    ],
)
def test_functions_that_cannot_work_are_refused_at_the_start(members):
    with expect_error(MisuseError, numbers=True):
        Kernel([books(Table[str, int], **members)], service=1, version=2)


@pytest.mark.parametrize("way", [by_export, in_process])
def test_the_error_for_rows_of_another_type_names_the_functions_for_rows(way):
    with pytest.raises(HandoverError, match='table="x"'):
        way(books(Table[str, int], Table), {"ann": 1}, books(Table[str, Account]))
