"""Conversions of state between versions are strict, in both directions and without the other version's code.

Input: pairs of state machines whose attributes differ in one way. Checked: the converted value, the named losses, or
the error, both for an export and within one process; and that the source kernel has not changed.
"""

import dataclasses
import enum
import time
from collections import defaultdict, deque
from decimal import Decimal
from typing import NamedTuple

import msgspec
import pytest
from sequencer.errors import CorruptionError, UnsupportedError
from sequencer.state_machine import HandoverError, Kernel, StateMachine, migrates
from sequencer.state_machine._post_init import REWRITTEN
from sequencer.state_machine.exports import compare_way_back, read_export
from sequencer.state_machine.versions import LogVersion
from sequencer.testing import MemoryLog
from support.expected import expect_error

BIG = 2**70
"""Only the exact form can hold it."""


def machine(annotation, initial, name="Books", **members):
    """Return a state machine with the single attribute `x`."""

    def init(self):
        self.x = initial()

    annotations = {} if annotation is None else {"x": annotation}
    return type(name, (StateMachine,), {"__annotations__": annotations, "__init__": init, **members})


def switch(old, new, state, *, down=False):
    """Convert a state through an export and in one process; return the new state machines and the losses."""
    old, new = (it if isinstance(it, list) else [it] for it in (old, new))
    (first, second), (lower, higher) = ((2, 1), (new, old)) if down else ((1, 2), (old, new))
    source = Kernel(old, service=1, version=first)
    both = Kernel.restore(source.snapshot(), higher, service=1, version=2, previous={1: lower})
    for kernel in (source, both):
        for one, values in zip(kernel.machines, state if isinstance(state, list) else [state], strict=False):
            vars(one).update(values)
    before = source.snapshot(), both.snapshot()
    try:
        kernel, digest, lost = Kernel.continue_from(
            source.export(second), new, epoch=2, service=1, version=second
        )
        here = both.continue_here(LogVersion(second, 2).number, epoch=3)
    finally:
        assert (source.snapshot(), both.snapshot()) == before
    restored = Kernel.restore(kernel.snapshot(), new, service=1, version=second)
    assert {read_export(it.export(second)).digest for it in (kernel, here.kernel, restored)} == {digest}
    assert here.lost == lost
    return kernel.machines[0] if len(new) == 1 else kernel.machines, lost


class Account(msgspec.Struct):
    cents: int


class WithHold(msgspec.Struct):
    cents: int
    held: int = 0


class NeedsOwner(msgspec.Struct):
    cents: int
    owner: str


@dataclasses.dataclass
class Wallet:
    cents: int
    held: int = 0


@dataclasses.dataclass
class Purse:
    cents: int


class Row(msgspec.Struct, array_like=True):
    fee: int = 0
    cents: int = 0


class ShortRow(msgspec.Struct, array_like=True):
    cents: int = 0


class Point(NamedTuple):
    cents: int
    fee: int


class Sparse(msgspec.Struct, omit_defaults=True):
    limit: int = 5


class OtherSparse(msgspec.Struct, omit_defaults=True):
    limit: int = 9


class Tagged(msgspec.Struct):
    tags: set[str]


class Labelled(msgspec.Struct):
    tags: set[str]


class Tree(msgspec.Struct):
    children: "list[Tree]"
    cents: int = 0


class BareTree(msgspec.Struct):
    children: "list[BareTree]"


Status = enum.Enum("Status", ["OPEN", "PAID"])
Longer = enum.Enum("Longer", ["OPEN", "PAID", "IN_REVIEW"])
Shifted = enum.Enum("Shifted", ["OPEN", "IN_REVIEW", "PAID"])


@pytest.mark.parametrize("down", [False, True])
@pytest.mark.parametrize(
    ("old", "new", "value", "expected", "lost"),
    [
        (Account, WithHold, Account(5), WithHold(5), []),
        (Account, WithHold, Account(BIG), WithHold(BIG), []),
        (WithHold, Account, WithHold(5), Account(5), []),
        (WithHold, Account, WithHold(5, 9000), Account(5), ["Books.x.held"]),
        (WithHold, Account, WithHold(BIG, 9000), Account(BIG), ["Books.x.held"]),
        (Wallet, Purse, Wallet(5, 1), Purse(5), ["Books.x.held"]),
        (Wallet, WithHold, Wallet(BIG, 1), WithHold(BIG, 1), []),
        (Tagged, Labelled, Tagged({"a", "b"}), Labelled({"a", "b"}), []),
        (Tree, BareTree, Tree([Tree([], 7)]), BareTree([BareTree([])]), ["Books.x.cents"]),
        (Longer, Status, Longer.PAID, Status.PAID, []),
        (Decimal, Decimal, Decimal("1.10"), Decimal("1.10"), []),
        (int, Decimal, 3, Decimal(3), []),
        (set[int], list[int], {2, 1}, [1, 2], []),
        (int, int, None, None, []),
        (float, float, 1, 1, []),
    ],
)
def test_values_continue_and_dropped_fields_are_named(old, new, value, expected, lost, down):
    classes = machine(dict[str, old], dict), machine(dict[str, new], dict)
    found, named = switch(*classes, {"x": {"ann": value}}, down=down)
    assert (found.x["ann"], named) == (expected, lost)
    assert type(found.x["ann"]) is type(expected)


@pytest.mark.parametrize("down", [False, True])
@pytest.mark.parametrize(
    ("old", "new", "value"),
    [
        pytest.param(Longer, Status, Longer.IN_REVIEW, id="lost member"),
        pytest.param(
            tuple[int, Longer], tuple[int, Status], (BIG, Longer.IN_REVIEW), id="lost member, exact"
        ),
        pytest.param(Status, Shifted, Status.PAID, id="shifted member"),
        pytest.param(Row, ShortRow, Row(1, 500), id="shorter row"),
        pytest.param(Row, Point, Row(1, 500), id="row to struct"),
        pytest.param(Sparse, OtherSparse, Sparse(), id="other default"),
        pytest.param(list[int], set[int], [1, 1], id="list to set"),
        pytest.param(dict[str, int], Account, {"cents": 1, "held": 2}, id="dict to struct"),
        pytest.param(int, Account, 5, id="int to struct"),
        pytest.param(int, Account, BIG, id="int to struct, exact"),
        pytest.param(Account, NeedsOwner, Account(5), id="new field"),
        pytest.param(Account, NeedsOwner, Account(BIG), id="new field, exact"),
        pytest.param(float, int, 0.5, id="float to int"),
    ],
)
def test_a_value_that_would_change_its_meaning_is_an_error(old, new, value, down):
    which = "to_version=1" if down else "from_version=1"
    with expect_error(HandoverError, numbers=True) as raised:
        switch(machine(dict[str, old], dict), machine(dict[str, new], dict), {"x": {"ann": value}}, down=down)
    raised.match(rf"Books\.x: .*@migrates\({which}\)")


def test_containers_take_the_form_that_the_new_version_assigns():
    found, _ = switch(
        machine(dict[str, int], dict), machine(dict[str, int], lambda: defaultdict(int)), {"x": {"a": 1}}
    )
    assert (found.x["a"], found.x["b"]) == (1, 0)
    found, _ = switch(machine(list[int], list), machine(deque[int], lambda: deque(maxlen=2)), {"x": [1]})
    assert (list(found.x), found.x.maxlen) == ([1], 2)


def test_a_decimal_does_not_become_text_in_an_attribute_without_a_type():
    with expect_error(HandoverError):
        switch(machine(Decimal, Decimal), machine(None, int), {"x": Decimal("1.5")})


class Empty(StateMachine, name="Books"):
    def unrelated(self, order):
        order.x = 0


@pytest.mark.parametrize("down", [False, True])
def test_a_dropped_attribute_or_state_machine_is_named_unless_it_has_its_initial_value(down):
    books, audit = machine(None, lambda: 7), machine(list[int], list, "Audit")
    assert switch([books, audit], Empty, [{}, {}], down=down)[1] == []
    found, lost = switch([books, audit], Empty, [{"x": 0}, {"x": [1]}], down=down)
    assert (vars(found), lost) == ({}, ["Audit.x", "Books.x"])


class First(StateMachine, name="Books"):
    balances: dict[str, int]
    states: list[Status]

    def __init__(self):
        self.balances, self.states, self.total = {}, [], 0


class FirstShape:
    balances: dict[str, int]


class Second(StateMachine, name="Books"):
    accounts: dict[str, WithHold]
    states: list[Longer]
    names: list[str]
    """Derived from the accounts."""

    def __init__(self):
        self.accounts, self.states, self.names, self.total = {}, [], [], 0

    @migrates(from_version=1)
    def up(self, before: FirstShape):
        while before.balances:
            name, cents = before.balances.popitem()
            self.accounts[name] = WithHold(cents)
        self.names = sorted(self.accounts)

    @migrates(to_version=1)
    def down(self, before: FirstShape):
        before.balances = {name: self.accounts.pop(name).cents for name in list(self.accounts)}


def test_a_small_class_declares_the_old_shape_and_the_methods_work_on_copies():
    found, lost = switch(First, Second, {"balances": {"ann": 5}, "total": 5})
    assert (found.accounts, found.names, found.total, lost) == ({"ann": WithHold(5)}, ["ann"], 5, [])
    found, lost = switch(Second, First, vars(found), down=True)
    assert (vars(found), lost) == ({"balances": {"ann": 5}, "states": [], "total": 5}, [])


def test_the_way_down_names_what_its_method_does_not_pass_on():
    found, lost = switch(
        Second, First, {"accounts": {"ann": WithHold(500, 9000)}, "names": ["ann"]}, down=True
    )
    assert (found.balances, lost) == ({"ann": 500}, ["Books.accounts"])


def test_a_method_for_one_attribute_does_not_excuse_another_that_does_not_fit():
    with expect_error(HandoverError):
        switch(Second, First, {"states": [Longer.IN_REVIEW]}, down=True)


def converting(annotation, initial, up=None, down=None):
    methods = {"up": up and migrates(from_version=1)(up), "down": down and migrates(to_version=1)(down)}
    return machine(annotation, initial, **methods)


def test_a_method_must_set_an_attribute_that_does_not_fit():
    old = machine(dict[int, int], dict)

    def forgets(self, before):
        len(self.x)

    def fills(self, before):
        self.x.extend(before.x)

    def resets(self, before):
        self.x = []

    forgetful = converting(list[int], list, forgets)
    with expect_error(HandoverError):
        switch(old, forgetful, {"x": {5: 1}})
    assert switch(old, forgetful, {})[0].x == []
    assert switch(old, converting(list[int], list, fills), {"x": {5: 1}})[0].x == [5]
    assert switch(old, converting(list[int], list, resets), {"x": {5: 1}})[0].x == []


def test_a_method_that_overwrites_an_attribute_on_the_way_down_loses_it():
    def down(self, before):
        before.x = 0

    assert switch(converting(int, int, down=down), machine(int, int), {"x": 9}, down=True)[1] == ["Books.x"]


class Accounts:
    x: dict[str, Account]


def test_a_method_must_not_leave_objects_of_the_old_shape_or_read_the_clock():
    def keeps(self, before: Accounts):
        self.x = before.x

    def looks(self, before):
        self.x = time.time_ns()

    with expect_error(HandoverError):
        switch(
            machine(dict[str, Account], dict),
            converting(dict[str, WithHold], dict, keeps),
            {"x": {"a": Account(1)}},
        )
    with pytest.raises(HandoverError, match=r"time\.time_ns"):
        switch(machine(int, int), converting(int, int, looks), {})


def test_without_an_annotation_only_the_old_code_can_read_its_classes():
    def up(self, before):
        self.x = {name: account.cents for name, account in before.x.items()}

    def down(self, before):
        before.x = {name: Account(cents) for name, cents in self.x.items()}

    old, new = machine(dict[str, Account], dict), converting(dict[str, int], dict, up, down)
    with expect_error(HandoverError):
        switch(old, new, {"x": {"ann": Account(5)}})
    observer = Kernel([new], service=1, version=2, previous={1: [old]})
    observer.machines[0].x["ann"] = Account(5)
    assert observer.continue_here(2, epoch=2).kernel.machines[0].x == {"ann": 5}
    found, lost = switch(new, old, {"x": {"ann": 5}}, down=True)
    assert (found.x, lost) == ({"ann": Account(5)}, [])


class Hooked(StateMachine, name="Books"):
    def __init__(self):
        self.rows = {}

    def snapshot(self) -> list[tuple[str, int]]:
        return list(self.rows.items())

    def restore(self, saved: list[tuple[str, int]]):
        self.rows = dict(saved)


class Unhooked(StateMachine, name="Books"):
    x: dict[str, int]

    def __init__(self):
        self.x = {}

    @migrates(from_version=1)
    def up(self, before: Hooked):
        self.x = before.rows

    @migrates(to_version=1)
    def down(self, before: Hooked):
        before.rows = self.x


def test_state_that_a_class_saves_itself_converts_as_well():
    found, lost = switch(Hooked, Hooked, {"rows": {"ann": 5}})
    assert (found.rows, lost) == ({"ann": 5}, [])
    found, lost = switch(Hooked, Unhooked, {"rows": {"ann": 5}})
    assert (found.x, lost) == ({"ann": 5}, [])
    found, lost = switch(Unhooked, Hooked, {"x": {"ann": 5}}, down=True)
    assert (found.rows, lost) == ({"ann": 5}, [])
    assert switch(Hooked, Empty, {"rows": {"ann": 5}})[1] == ["Books.snapshot()"]


def test_a_renamed_state_machine_continues_the_one_that_its_method_names():
    old, other = machine(list[int], list), machine(int, int, "Other")

    def same(self, before: old): ...

    new = machine(list[int], list, "Ledger", up=migrates(from_version=1)(same))
    (second, first), lost = switch([old, other], [other, new], [{"x": [5]}, {"x": 3}])
    assert (first.x, second.x, lost) == ([5], 3, [])
    found, lost = switch(new, old, {"x": [5, 6]}, down=True)
    assert (found.x, lost) == ([5, 6], [])
    (first, second), _ = switch(old, [old, new], {"x": [5]})
    assert (first.x, second.x) == ([5], []), "no state is continued twice"


def test_equal_types_are_moved_within_one_process():
    books = machine(dict[str, int], dict)
    observer = Kernel([books], service=1, version=2, previous={1: [books]})
    assert observer.continue_here(2, epoch=2).kernel.machines[0].x is observer.machines[0].x


@pytest.mark.parametrize(
    ("old", "new", "value", "obstacles", "lost"),
    [
        (Account, WithHold, Account(5), 0, []),
        (WithHold, Account, WithHold(5, 1), 0, ["Books.x"]),
        (int, Decimal, 1, 1, []),
    ],
)
def test_the_way_back_is_judged_from_two_exports(old, new, value, obstacles, lost):
    source = Kernel([machine(list[old], list)], service=1, version=1)
    source.machines[0].x.append(value)
    export = read_export(source.export(2))
    kernel = Kernel.continue_from(export, [machine(list[new], list)], epoch=None, service=1, version=2).kernel
    found = compare_way_back(export, read_export(kernel.export(1)))
    assert (len(found.obstacles), found.lost) == (obstacles, lost)


def test_types_are_compared_without_the_names_of_their_classes():
    facts = []
    for cls in (Tagged, Labelled, Account):
        kernel = Kernel([machine(list[cls], list)], service=1, version=1)
        kernel.machines[0].x.append(cls(5 if cls is Account else {"a", "b"}))
        facts.append(kernel.attribute_facts()["Books.x"])
        assert read_export(kernel.export(1)).attributes["Books.x"].hash == facts[-1].hash
    assert facts[0] == facts[1] and facts[0].type != facts[2].type


def test_an_export_serves_only_its_service_and_version_and_shows_damage():
    books = [machine(int, int)]
    data = Kernel(books, service=1, version=3).export(2)
    assert read_export(data).snapshot is None
    for service, version in [(2, 2), (1, 1), (1, 3)]:
        with expect_error(HandoverError, numbers=True):
            Kernel.continue_from(data, books, epoch=2, service=service, version=version)
    for at in range(12, len(data)):
        damaged = data[:at] + bytes([data[at] ^ 0x80]) + data[at + 1 :]
        with pytest.raises((CorruptionError, UnsupportedError)):
            Kernel.continue_from(damaged, books, epoch=2, service=1, version=2)


def with_bonus(
    *fields, make=msgspec.defstruct, change=lambda it: setattr(it, "cents", it.cents + 5), **options
):
    return make("Account", [("cents", int), *fields], namespace={"__post_init__": change}, **options)


@pytest.mark.parametrize(
    ("new", "lost"),
    [
        (with_bonus(), True),
        (with_bonus(("held", int, 0)), True),
        (with_bonus(make=dataclasses.make_dataclass), True),
        (with_bonus(change=lambda it: None), False),
        (with_bonus(("held", int, 0), change=lambda it: setattr(it, "held", it.cents)), False),
    ],
)
@pytest.mark.parametrize("other", [1, BIG])
def test_a_value_that_a_new_post_init_changes_is_named_as_lost(new, lost, other):
    books = (machine(tuple[int, dict[str, one]], lambda: (0, {})) for one in (Account, new))
    continued, names = switch(*books, {"x": (other, {"ann": Account(100)})})
    assert names == [f"Books.x.cents{REWRITTEN}"] * lost
    assert lost or continued.x[1]["ann"].cents == 100


def test_a_post_init_that_both_versions_have_changes_nothing():
    old, new = with_bonus(), with_bonus(("held", int, 0))
    continued, lost = switch(machine(list[old], list), machine(list[new], list), {"x": [old(100)]})
    assert (continued.x[0].cents, lost) == (105, [])


def test_a_test_refuses_an_upgrade_whose_post_init_changes_saved_values():
    log, new = MemoryLog(), with_bonus()
    books = log.start(machine(list[Account], lambda: [Account(100)]))
    with pytest.raises(HandoverError, match=r"Books\.x\.cents"):
        log.upgrade(books, machine(list[new], list))
