"""A `type` alias means the same as its value, a generic class keeps its arguments, and a frozendict is a mapping."""

import builtins
import sys
import types
from decimal import Decimal

import pytest
from sequencer.gateway._typed_state import state_types
from sequencer.state_machine import MisuseError, PoisonError
from sequencer.state_machine.nondeterminism import find_leaks
from sequencer.testing import MemoryLog

HEAD = """
from decimal import Decimal
from typing import TypedDict
from msgspec import Struct
from sequencer.gateway import Gateway, State
from sequencer.state_machine import *

type Book[T] = dict[str, T]
type Amount = Decimal

class Box[T](Struct, frozen=True):
    value: T

class Money(Box[Amount], frozen=True):
    pass

class Entry[T](TypedDict):
    value: T

class Booked(Entry[Amount]):
    pass

class Bounded[T: Decimal](Struct):
    value: T

type Pairs[K, V = K] = list[tuple[K, V]]
type Quoted = list["Money"]

@message(schema=101)
class Go(Struct, frozen=True):
    legs: frozendict[str, Amount] = frozendict()
"""
KEEPER = """
class Keeper(StateMachine):
    kept: {kind}
    def __init__(self):
        self.kept = {{}}
    @handles(Go)
    def go(self, go: Go, ctx: Context) -> None:
        {action}
"""


@pytest.fixture
def define(monkeypatch):
    def run(source, name="aliased"):
        monkeypatch.setitem(sys.modules, name, module := types.ModuleType(name))
        exec(HEAD + source, vars(module))  # noqa: S102
        return module

    return run


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        ("Book[Decimal]", "sum([])"),
        ("Book[Decimal]", "'1.5'"),
        ("Book[int]", "True"),
        ("Book[Book[Amount]]", "{'b': Decimal('1.50')}"),
        ("dict[str, Box[Amount]]", "Box(0)"),
        ("dict[str, Money]", "Money(0)"),
        ("dict[str, tuple[Box[int], Box[Decimal]]]", "(Box(True), Box(Decimal(2)))"),
        ("Book[Booked]", "{'value': 0}"),
        ("Book[Bounded]", "Bounded(0)"),
        ("Book[Pairs[Amount]]", "[(Decimal(1), 0)]"),
        ("Book[Quoted]", "[Money(0)]"),
        ("Table[str, Box[Amount]]", "Box(Decimal('1.50'))"),
    ],
)
def test_state_comes_back_from_a_snapshot(define, kind, value):
    code, log = define(KEEPER.format(kind=kind, action=f"self.kept['a'] = {value}")), MemoryLog()
    service = log.start(code.Keeper)
    log.publish(code.Go())
    service.snapshot()
    service.restart()
    assert repr(service.machine(code.Keeper).kept["a"]) == repr(eval(value, vars(code)))  # noqa: S307


def test_a_new_version_converts_the_arguments_of_an_alias(define):
    account = "class Account(Struct):\n    cents: int\n"
    keeper = KEEPER.format(kind="Book[Account]", action="self.kept['a'] = Account(5)")
    old, new = define(account + keeper, "old_books"), define(f"{account}    held: int = 7\n{keeper}")
    service = (log := MemoryLog()).start(old.Keeper)
    log.publish(old.Go())
    assert log.upgrade(service, new.Keeper).machine(new.Keeper).kept == {"a": new.Account(5, 7)}


@pytest.mark.parametrize(
    ("kind", "why"),
    [
        ("Tree", "contains itself"),
        ("frozendict[str, int] | None", "frozendict"),
        ("Table[str, Box[Later]]", "'Missing' is not defined"),
        ("Table[str, Row]", "'Missing' is not defined"),
    ],
)
def test_a_type_that_cannot_be_kept_is_refused_at_the_start(define, kind, why):
    more = "type Tree = dict[str, Tree] | int\ntype Later = Missing\nclass Row(Struct, frozen=True):\n    a: Missing\n"
    with pytest.raises(MisuseError, match=why):
        MemoryLog().start(define(more + KEEPER.format(kind=kind, action="pass")).Keeper)


@pytest.mark.parametrize("amount", ["NaN", "1e30"])
def test_amounts_in_a_frozendict_have_their_bounds(define, amount):
    code, log = define(KEEPER.format(kind="Book[Amount]", action="self.kept |= go.legs")), MemoryLog()
    service = log.start(code.Keeper)
    log.publish(code.Go(builtins.frozendict(a=Decimal(1))))
    assert service.machine(code.Keeper).kept == {"a": 1}
    with pytest.raises(PoisonError, match="too large or no number"):
        log.publish(code.Go(builtins.frozendict(a=Decimal(amount))))


def test_the_payload_of_a_timer_has_the_type_of_its_alias(define):
    timer = "    @on_timer('due')\n    def due(self, amount: Amount, ctx: Context) -> None: ...\n"
    action = "ctx.schedule('due', at=ctx.time_ns, payload=0.1 + 0.2)"
    code, log = define(KEEPER.format(kind="Book[int]", action=action) + timer), MemoryLog()
    log.start(code.Keeper)
    with pytest.raises(PoisonError, match="must be Decimal, not float"):
        log.publish(code.Go())


def test_a_generic_base_has_the_types_of_its_subclass(define):
    code = define("""
class Fees[T](StateMachine):
    kept: list[T]
    def __init__(self):
        self.kept = []
    @on_timer("due")
    def due(self, amount: T, ctx: Context) -> None:
        self.kept.append(amount * 2)

class Keeper(Fees[Amount]):
    @handles(Go)
    def go(self, go: Go, ctx: Context) -> None:
        ctx.schedule("due", at=ctx.time_ns, payload=Decimal(15))

class Base[T](Gateway):
    balances: State[Book[T]]

class Door(Base[Amount]):
    pass
""")
    service = (log := MemoryLog()).start(code.Keeper)
    log.publish(code.Go())
    log.advance(1)
    assert service.machine(code.Keeper).kept == [Decimal(30)]
    assert state_types(code.Door) == {"balances": dict[str, Decimal]}


@pytest.mark.parametrize(("returned", "holds"), [("Verdict", False), ("Missing", True)])
def test_an_invariant_that_promises_a_bool_must_return_one(define, returned, holds):
    rule = f"    @invariant\n    def rule(self) -> {returned}: ...\ntype Verdict = bool\n"
    code, log = define(KEEPER.format(kind="Book[int]", action="pass") + rule), MemoryLog()

    def run():
        log.start(code.Keeper)
        log.publish(code.Go())
        log.check()

    if holds:
        run()
    else:
        with pytest.raises(Exception, match="returned NoneType instead of a bool"):
            run()


def test_a_gateway_keeps_state_that_an_alias_declares(define):
    door = (
        "type Kept[T] = State[Book[T]]\ntype Lost = State[Missing]\nclass Door(Gateway):\n    balances: {}\n"
    )
    assert state_types(define(door.format("Kept[Amount]")).Door) == {"balances": dict[str, Decimal]}
    with pytest.raises(MisuseError, match="Missing"):
        state_types(define(door.format("Lost")).Door)


def test_the_linter_knows_an_alias_of_a_set():
    source = "type Names = set[str]\ndef first(names: Names):\n    for name in names:\n        return name\n"
    assert [leak.name for leak in find_leaks(source)] == ["set order"]
