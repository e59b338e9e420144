"""Errors in the definition of state machines are rejected with a message before any code runs.

Input: small invalid classes. Checked: the time of the error (at the class definition, or at the start of the state
machine), and the names in its message.
"""

import sys
from collections import ChainMap, defaultdict, deque
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any, TypeVar, cast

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
    upcast,
)
from sequencer.state_machine.messages import SCHEMA_ID_MAX
from support.expected import expect_error


@message(schema=20, version=3)
class Order(msgspec.Struct, frozen=True):
    id: int


class NoMessage(msgspec.Struct, frozen=True):
    id: int


class Level(msgspec.Struct):
    orders: list[int]


@message(schema=21)
class WithSet(msgspec.Struct, frozen=True):
    names: frozenset[str]


def start(*machines: type[StateMachine]) -> Kernel:
    return Kernel(machines, service=1, version=1)


F = TypeVar("F", bound=Callable[..., Any])


def untyped_handles(candidate: type) -> Callable[[F], F]:
    """Like `handles`, but without type checks."""
    untyped: Any = handles
    return cast(Callable[[F], F], untyped(candidate))


def not_a_message() -> None:
    class Wrong(StateMachine):
        @untyped_handles(NoMessage)
        def order(self, order: NoMessage, ctx: Context) -> None: ...


def two_handlers() -> None:
    class Wrong(StateMachine):
        @handles(Order)
        def one(self, order: Order, ctx: Context) -> None: ...

        @handles(Order)
        def two(self, order: Order, ctx: Context) -> None: ...


def shared_default() -> None:
    class Wrong(StateMachine):
        orders: dict[int, int] = {}  # noqa: RUF012  # the error


def shared_struct() -> None:
    class Wrong(StateMachine):
        best = Level([])


def half_a_hook() -> None:
    class Wrong(StateMachine):
        def snapshot(self) -> int:
            return 1


def unmarked_override() -> None:
    class Base(StateMachine):
        @handles(Order)
        def order(self, order: Order, ctx: Context) -> None: ...

    class Wrong(Base):
        def order(self, order: Order, ctx: Context) -> None: ...


def nameless_timer() -> None:
    class Wrong(StateMachine):
        @on_timer("")
        def order(self, payload: int, ctx: Context) -> None: ...


def thawed_message() -> None:
    @message(schema=1)
    class Wrong(msgspec.Struct):
        id: int


def schema_that_no_cluster_registers() -> None:
    @message(schema=4096)
    class Wrong(msgspec.Struct, frozen=True):
        id: int


def version_out_of_range() -> None:
    @message(schema=1, version=70_000)
    class Wrong(msgspec.Struct, frozen=True):
        id: int


def upcast_from_the_future() -> None:
    @upcast(Order, from_version=3)
    def wrong(old: NoMessage) -> Order:
        return Order(old.id)


def upcast_from_nowhere() -> None:
    untyped: Any = upcast(Order, from_version=2)

    @untyped
    def wrong(old):  # type: ignore[no-untyped-def]  # the error
        return Order(old.id)


@pytest.mark.parametrize(
    "write",
    [
        not_a_message,
        two_handlers,
        shared_default,
        shared_struct,
        half_a_hook,
        unmarked_override,
        nameless_timer,
        thawed_message,
        schema_that_no_cluster_registers,
        version_out_of_range,
        upcast_from_the_future,
        upcast_from_nowhere,
    ],
)
def test_it_is_refused_when_the_class_is_made(write: Callable[[], None]) -> None:
    with expect_error(MisuseError, numbers=True) as caught:
        write()
    assert caught.value.path


MODULE = """
import msgspec
from sequencer.state_machine import message

@message(schema=7)
class Order(msgspec.Struct, frozen=True):
    id: int

@message(schema=7, version={version})
class {name}(msgspec.Struct, frozen=True):
    text: str
"""


def test_a_schema_has_one_class_in_a_module(monkeypatch: pytest.MonkeyPatch) -> None:
    module = ModuleType("one_schema")
    monkeypatch.setitem(sys.modules, "one_schema", module)

    def run(name: str, version: int) -> None:
        exec(MODULE.format(name=name, version=version), vars(module))  # noqa: S102  # as an import does

    with expect_error(MisuseError, numbers=True):
        run("Cancel", 1)
    # The next version of a message, and a module that is loaded a second time.
    run("OrderV2", 2)
    run("Order", 1)


def test_the_highest_schema_id_is_that_of_the_cluster() -> None:
    source = Path(__file__).parents[3] / "node/crates/sequencer-core/src/ledger/schemas.rs"
    assert f"SCHEMA_ID_MAX: u16 = {SCHEMA_ID_MAX};" in source.read_text()


class OtherType(StateMachine):
    @untyped_handles(Order)
    def order(self, order: Level, ctx: Context) -> None: ...


class TooFew(StateMachine):
    @untyped_handles(Order)
    def order(self, order: Order) -> None: ...


class Async(StateMachine):
    @untyped_handles(Order)
    async def order(self, order: Order, ctx: Context) -> None: ...


class NoPayloadType(StateMachine):
    @on_timer("x")
    def timer(self, payload, ctx: Context) -> None: ...  # type: ignore[no-untyped-def]  # the error


class Undeclared(StateMachine):
    def __init__(self) -> None:
        self.orders: dict[int, int] = {}


class UnknownContents(StateMachine):
    orders: dict[int, Any]


class NoSuchType(StateMachine):
    orders: ChainMap[int, list[int]]


class Nested(msgspec.Struct):
    names: set[str]


class SetInMessage(StateMachine):
    @handles(WithSet)
    def order(self, order: WithSet, ctx: Context) -> None: ...


class Sharing(StateMachine):
    by_id: dict[int, Level]
    best: Level

    def __init__(self) -> None:
        self.best = Level([])
        self.by_id = {1: self.best}


class Twin(StateMachine, name="Sharing"):
    pass


class Fine(StateMachine):
    by_id: dict[tuple[int, str], Level]
    queue: deque[Level]
    seen: set[int]
    counts: defaultdict[int, list[int]]
    nested: dict[int, Nested]


@pytest.mark.parametrize(
    "machines",
    [
        pytest.param([OtherType], id="other type"),
        pytest.param([TooFew], id="too few arguments"),
        pytest.param([Async], id="async"),
        pytest.param([NoPayloadType], id="no payload type"),
        pytest.param([Undeclared], id="undeclared"),
        pytest.param([UnknownContents], id="unknown contents"),
        pytest.param([NoSuchType], id="no such type"),
        pytest.param([SetInMessage], id="set in a message"),
        pytest.param([Sharing], id="sharing"),
        pytest.param([], id="none"),
        pytest.param([Fine, Fine], id="twice"),
        pytest.param([Twin, type("Sharing", (StateMachine,), {})], id="one name"),
        pytest.param([StateMachine], id="base class"),
    ],
)
def test_it_is_refused_when_it_is_started(machines: list[type[StateMachine]]) -> None:
    with expect_error(MisuseError):
        start(*machines)


def test_what_is_declared_well_starts() -> None:
    start(Fine)
