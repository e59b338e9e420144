"""Methods marked with `@invariant`: they find a broken rule at its cause, and never change the state."""

import time

import msgspec
import pytest
from sequencer.state_machine import (
    Context,
    Kernel,
    MisuseError,
    StateMachine,
    handles,
    invariant,
    message,
    migrates,
    on_start,
)
from sequencer.testing import InvariantError, MemoryLog
from support.expected import expect, expect_error


@message(schema=101)
class Move(msgspec.Struct, frozen=True):
    cents: int


class Books(StateMachine):
    balances: dict[str, int]

    def __init__(self):
        self.balances = {}

    @on_start
    def open(self, ctx: Context):
        self.balances = {"ann": 100, "bob": 0}

    @handles(Move)
    def move(self, move: Move, ctx: Context):
        self.balances["ann"] -= move.cents
        self.balances["bob"] += move.cents - (move.cents == 13)

    @invariant
    def adds_up(self) -> bool:
        return sum(self.balances.values()) == 100


def test_a_violation_fails_the_test_at_the_input_that_caused_it():
    log = MemoryLog()
    log.start(Books)
    log.publish(Move(5))
    at = log.end
    with expect_error(InvariantError, numbers=True) as caught:
        log.publish(Move(13))
    assert caught.value.position == at


def test_a_conversion_that_breaks_a_rule_fails_the_upgrade():
    class Rounded(Books, name="Books"):
        @migrates(from_version=1)
        def up(self, before: Books):
            self.balances = {name: cents // 10 * 10 for name, cents in before.balances.items()}

    log = MemoryLog()
    books = log.start(Books)
    log.publish(Move(5))
    with expect_error(InvariantError, numbers=True):
        log.upgrade(books, Rounded)


class Careless(StateMachine):
    items: list[int]

    def __init__(self):
        self.items = [1]

    @invariant
    def asserts(self):
        assert self.items == [1]

    @invariant
    def reads_another(self, moment):
        assert moment.view(Books).balances, "no accounts"

    @invariant
    def forgets_to_return(self) -> bool: ...

    @invariant
    def counts(self):
        return 0

    @invariant
    def reads_the_clock(self):
        return time.time() > 0

    @invariant
    def changes_in_place(self):
        self.items.clear()

    @invariant
    def assigns(self):
        self.items = [2]


def test_a_rule_that_was_not_shown_to_hold_is_violated_and_the_state_stays():
    kernel = Kernel([Careless, Books], service=1, version=1)
    before = kernel.snapshot()
    expect("\n".join(line.split("\n")[0] for line in kernel.violations()))
    assert kernel.snapshot() == before
    assert not {"__getattribute__", "__setattr__"} & vars(Careless).keys()


def test_a_kernel_does_not_run_invariants_while_it_applies_the_log():
    calls = []

    class Counted(Books, name="Books"):
        @invariant
        def counted(self):
            calls.append(1)

    log = MemoryLog()
    service = log.start(Books)
    log.publish(Move(5))
    kernel = Kernel([Counted], service=service.id, version=1)
    kernel.apply(log.inputs, log.end)
    kernel.measure(), kernel.snapshot(), kernel.export(2)
    assert not calls
    assert (kernel.violations(), calls) == ([], [1])


async def waits(self): ...


def takes_more(self, moment, more): ...


@pytest.mark.parametrize(
    "method", [invariant(waits), invariant(takes_more), staticmethod(invariant(lambda self: True))]
)
def test_a_wrong_signature_is_refused_when_the_class_is_defined(method):
    with pytest.raises(MisuseError) as raised:
        type("Wrong", (StateMachine,), {"rule": method})
    assert raised.value.path == "Wrong.rule"
