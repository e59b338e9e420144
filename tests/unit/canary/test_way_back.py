"""Conversions of state are strict, and a trial of a rollback names what it would break or lose.

Input: versions whose state, timers and messages the previous version cannot take, in an in-memory log. Checked: each is
an error or a named loss as soon as the state is affected, and not before.
"""

import enum
import random

import msgspec
import pytest
from sequencer.canary.way_back import try_messages, try_state
from sequencer.state_machine import (
    Context,
    HandoverError,
    Kernel,
    StateMachine,
    handles,
    message,
    migrates,
    on_timer,
)
from sequencer.state_machine.versions import LogVersion
from support.expected import expect, expect_error
from support.machines.bank import SERVICE, Bank, Deposit

LARGE, HELD, REMINDED, RENOTED = 1000, 2000, 3000, 4000
"""Deposits after which version 2 has something that version 1 cannot take."""


class Status(enum.Enum):
    OPEN = 1


class NewStatus(enum.Enum):
    OPEN = 1
    IN_REVIEW = 2


class First(StateMachine, name="Books"):
    books: list[tuple[int, Status]]

    def __init__(self) -> None:
        self.books, self.count = [], 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        self.books.append((deposit.cents, Status.OPEN))
        self.count += 1

    @on_timer("note")
    def note(self, number: int, ctx: Context) -> None: ...


class Second(StateMachine, name="Books"):
    books: list[tuple[int, NewStatus]]
    held: list[int]

    def __init__(self) -> None:
        self.books, self.deposits, self.held = [], 0, []

    @migrates(from_version=1)
    def forward(self, before: First) -> None:
        self.deposits = before.count

    @migrates(to_version=1)
    def back(self, before: First) -> None:
        before.count = self.deposits

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        self.books.append((deposit.cents, NewStatus.IN_REVIEW if deposit.cents == LARGE else NewStatus.OPEN))
        self.deposits += 1
        if deposit.cents == HELD:
            self.held.append(deposit.cents)
        if deposit.cents == REMINDED:
            ctx.schedule("remind", at=ctx.time_ns + 10**12)
        if deposit.cents == RENOTED:
            ctx.schedule("note", at=ctx.time_ns + 10**12, payload="text")

    @on_timer("remind")
    def remind(self, ctx: Context) -> None: ...

    @on_timer("note")
    def note(self, text: str, ctx: Context) -> None: ...


class Auditor(StateMachine):
    """Only version 2 has it."""

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        ctx.schedule("audit", at=ctx.time_ns + 10**12)

    @on_timer("audit")
    def audit(self, ctx: Context) -> None: ...


def promoted(tmp_path, new, deposits, old=First, before=(5,)) -> Kernel:
    """Return the kernel of version 2, after some deposits for each version."""
    bank = Bank(tmp_path)
    for cents in before:
        bank.deposit(cents)
    bank.promote(2)
    for cents in deposits:
        bank.deposit(cents)
    kernel = Kernel(new, service=SERVICE, version=2, previous={1: [old]})
    kernel.apply_frames(bank.log.data, 0)
    return kernel


@pytest.mark.parametrize(
    ("cents", "name"),
    [
        pytest.param(LARGE, "First.books", id="large value"),
        pytest.param(REMINDED, "Books.remind", id="no method"),
        pytest.param(RENOTED, "'note'", id="other payload"),
    ],
)
def test_what_the_previous_version_cannot_take_is_an_obstacle(tmp_path, cents, name):
    (found,), _ = try_state(promoted(tmp_path, [Second], [7, cents]), [First], 1)
    assert name in found
    expect(found)


def test_what_it_would_drop_is_named(tmp_path):
    assert try_state(promoted(tmp_path, [Second], [HELD]), [First], 1) == ([], ["Books.held"])
    obstacles, (lost,) = try_state(promoted(tmp_path, [Second, Auditor], [7]), [First], 1)
    assert (obstacles, "Auditor.audit" in lost) == ([], True)
    expect(lost)


@pytest.mark.parametrize("seed", range(20))
def test_a_rollback_is_allowed_exactly_if_it_is_harmless_and_never_empties_the_books(tmp_path, seed):
    harmful = [LARGE, HELD, REMINDED, RENOTED]
    deposits = random.Random(seed).choices([1, 2, 3, *harmful], [8, 8, 8, 1, 1, 1, 1], k=6)  # noqa: S311
    kernel = promoted(tmp_path, [Second], deposits)
    assert (try_state(kernel.copy(), [First], 1) == ([], [])) == set(deposits).isdisjoint(harmful)
    if {LARGE, REMINDED} & set(deposits):
        with pytest.raises(HandoverError):
            kernel.switch(LogVersion(1, 2))
    else:
        kernel.switch(LogVersion(1, 2))
        assert [cents for cents, _ in kernel.machine(First).books] == [5, *deposits]


class Text(StateMachine, name="Retyped"):
    total: str
    items: dict[int, int]

    def __init__(self) -> None:
        self.total, self.items = "0", {}

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        self.items[deposit.cents] = 1


class Untouched(StateMachine, name="Retyped"):
    total: int
    items: list[int]

    def __init__(self) -> None:
        self.total, self.items = 0, []

    @migrates(from_version=1)
    def forward(self, before: Text) -> None:
        self.total = int(before.total)


class Filled(Untouched, name="Retyped"):
    @migrates(from_version=1)
    def forward(self, before: Text) -> None:
        super().forward(before)
        self.items.extend(before.items)


def test_a_migration_may_assign_the_initial_value_or_fill_in_place_but_not_forget(tmp_path):
    assert vars(promoted(tmp_path, [Filled], [1], Text).machine(Filled)) == {"total": 0, "items": [5]}
    assert "__setattr__" not in vars(Filled)
    assert promoted(tmp_path, [Untouched], [1], Text, before=()).machine(Untouched).items == []
    with expect_error(HandoverError) as raised:
        promoted(tmp_path, [Untouched], [1], Text)
    assert "Untouched.items" in str(raised.value)


@message(schema=401, version=2)
class NewDeposit(msgspec.Struct, frozen=True):
    cents: int


@message(schema=403)
class Freeze(msgspec.Struct, frozen=True): ...


class Wider(StateMachine):
    @handles(NewDeposit)
    def deposit(self, deposit: NewDeposit, ctx: Context) -> None: ...

    @handles(Freeze)
    def freeze(self, freeze: Freeze, ctx: Context) -> None: ...


def test_only_messages_that_the_log_admits_count():
    assert try_messages([Wider], [First], 1, {401: 1}) == ([], [])
    obstacles, (lost,) = try_messages([Wider], [First], 1, {401: 1, 403: 1})
    assert (obstacles, "Freeze" in lost) == ([], True)
    expect(lost)
    (found,), _ = try_messages([Wider], [First], 1, {401: 2})
    assert "NewDeposit" in found
    expect(found, numbers=True)
