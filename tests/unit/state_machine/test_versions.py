"""A version continues the state of the previous one, in an in-memory log.

Input: deposits, versions with changed state and rules, and mistakes of their authors. Checked: the replies, the state
after each switch, and that each mistake is an error that says what to do before anything is answered wrongly.
"""

import itertools

import msgspec
import pytest
from sequencer.errors import RejectedError, UnsupportedError
from sequencer.state_machine import (
    Context,
    HandoverError,
    Kernel,
    MisuseError,
    PoisonError,
    StateMachine,
    handles,
    message,
    migrates,
    on_start,
    on_timer,
)
from sequencer.state_machine.versions import LogVersion
from sequencer.testing import MemoryLog, ReplayMismatchError
from support.expected import expect, expect_error


@message(schema=101)
class Deposit(msgspec.Struct, frozen=True):
    name: str
    cents: int


@message(schema=102)
class Balance(msgspec.Struct, frozen=True):
    name: str
    cents: int


class Account(msgspec.Struct):
    cents: int = 0


class Teller(StateMachine):
    accounts: dict[str, Account]

    def __init__(self) -> None:
        self.accounts = {}
        self.total = 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        account = self.accounts.setdefault(deposit.name, Account())
        account.cents += deposit.cents
        self.total += deposit.cents
        ctx.emit(Balance(deposit.name, account.cents))
        ctx.schedule("interest", at=ctx.time_ns + 10**9, payload=deposit.name)

    @on_timer("interest")
    def interest(self, name: str, ctx: Context) -> None:
        self.accounts[name].cents += 1


class AccountWithFee(msgspec.Struct):
    cents: int = 0
    fees: int = 0


class TellerWithFee(StateMachine, name="Teller"):
    """Charges a fee; its accounts have another type."""

    accounts: dict[str, AccountWithFee]

    def __init__(self) -> None:
        self.accounts = {}
        self.total = 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        account = self.accounts.setdefault(deposit.name, AccountWithFee())
        account.cents += deposit.cents - 5
        account.fees += 5
        ctx.emit(Balance(deposit.name, account.cents))

    @on_timer("interest")
    def interest(self, name: str, ctx: Context) -> None:
        self.accounts[name].cents += 1


def test_a_new_fee_is_not_charged_on_past_deposits_and_the_way_back_keeps_the_balances() -> None:
    log = MemoryLog()
    teller = log.start(Teller)
    log.publish(Deposit("ann", 100))
    new = log.upgrade(teller, TellerWithFee)
    log.publish(Deposit("ann", 100))
    log.advance(1)
    assert new.machine(TellerWithFee).accounts == {"ann": AccountWithFee(196, 5)}
    log.return_from(new)
    log.publish(Deposit("ann", 100))
    assert new.outputs == [Balance("ann", cents) for cents in (100, 195, 296)]
    assert new.machine(Teller).accounts == {"ann": Account(296)}
    assert new.lost == ["Teller.accounts.fees"]
    log.check()


def test_a_second_promotion_of_the_answering_version_changes_nothing() -> None:
    log = MemoryLog()
    new = log.upgrade(log.start(Teller), TellerWithFee)
    log.promote(new)
    log.publish(Deposit("ann", 100))
    log.return_from(new)
    log.return_from(new)
    log.publish(Deposit("ann", 100))
    assert new.outputs == [Balance("ann", 95), Balance("ann", 195)]
    log.check()


def test_replicas_that_restart_have_the_same_state_as_those_that_ran_through_the_switch() -> None:
    log = MemoryLog()
    teller = log.start(Teller)
    log.publish(Deposit("ann", 100))
    new = log.upgrade(teller, TellerWithFee)
    new.snapshot()
    log.publish(Deposit("bob", 50))
    running = new.machine(TellerWithFee).accounts
    new.restart()
    assert new.machine(TellerWithFee).accounts == running
    assert type(running["ann"]) is AccountWithFee


class Number(StateMachine, name="Teller"):
    """Declares another type for the accounts, and no method that converts them."""

    accounts: dict[str, int]

    def __init__(self) -> None:
        self.accounts = {}

    @on_timer("interest")
    def interest(self, name: str, ctx: Context) -> None: ...


class NumberConverted(Number, name="Teller"):
    @migrates(from_version=1)
    def from_accounts(self, before: Teller) -> None:
        self.accounts = {name: account.cents for name, account in before.accounts.items()}


def test_changed_types_need_a_method_that_converts_them() -> None:
    log = MemoryLog()
    teller = log.start(Teller)
    log.publish(Deposit("ann", 100))
    with pytest.raises(HandoverError, match=r"Number\.accounts: .*`@migrates\(from_version=1\)`"):
        log.upgrade(teller, Number)
    log = MemoryLog()
    teller = log.start(Teller)
    log.publish(Deposit("ann", 100))
    assert log.upgrade(teller, NumberConverted).machine(NumberConverted).accounts == {"ann": 100}


def give_back(before: Teller, accounts: dict[str, int]) -> None:
    before.accounts = {name: Account(cents) for name, cents in accounts.items()}


class Renamed(StateMachine, name="Teller"):
    """Keeps the accounts under another name, and sets the old ones in a method and in a function."""

    balances: dict[str, int]

    def __init__(self) -> None:
        self.balances = {}

    @migrates(from_version=1)
    def from_accounts(self, before: Teller) -> None:
        self.balances = {name: account.cents for name, account in before.accounts.items()}

    @migrates(to_version=1)
    def to_accounts(self, before: Teller) -> None:
        before.total = sum(self.balances.values())
        give_back(before, self.balances)

    @on_timer("interest")
    def interest(self, name: str, ctx: Context) -> None: ...


def test_attributes_of_the_previous_version_are_dropped_although_the_way_back_names_them() -> None:
    log = MemoryLog()
    teller = log.start(Teller)
    log.publish(Deposit("ann", 100))
    new = log.upgrade(teller, Renamed)
    assert vars(new.machine(Renamed)) == {"balances": {"ann": 100}}
    log.return_from(new)
    assert new.machine(Teller).accounts == {"ann": Account(100)}
    assert new.machine(Teller).total == 100


class Own(StateMachine, name="Teller"):
    """Has methods of its own for its state, and an attribute without a type."""

    def __init__(self) -> None:
        self.book = {"ann": 1}

    def snapshot(self) -> dict[str, int]:
        return self.book

    def restore(self, state: dict[str, int]) -> None:
        self.book = state

    @migrates(from_version=1)
    def from_accounts(self, before: Teller) -> None:
        self.book = {name: account.cents for name, account in before.accounts.items()}

    @on_timer("interest")
    def interest(self, name: str, ctx: Context) -> None: ...


def test_a_state_machine_with_methods_for_its_snapshots_continues_as_well() -> None:
    log = MemoryLog()
    teller = log.start(Teller)
    log.publish(Deposit("ann", 100))
    assert log.upgrade(teller, Own).machine(Own).book == {"ann": 100}


class Forgetful(StateMachine, name="Teller"):
    accounts: dict[str, Account]

    def __init__(self) -> None:
        self.accounts = {}

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None: ...


def test_a_timer_without_a_method_is_a_loss_only_while_it_is_pending() -> None:
    for seconds, lost in [(0, ["pending timers Teller.interest"]), (1, [])]:
        log = MemoryLog()
        teller = log.start(Teller)
        log.publish(Deposit("ann", 100))
        log.advance(seconds)
        assert [name for name in log.upgrade(teller, Forgetful).lost if "timers" in name] == lost
        log.advance(1)


def test_a_promote_frame_also_minds_only_pending_timers() -> None:
    log = MemoryLog()
    log.start(Teller)
    new = log.start(Forgetful, version=2, previous={1: [Teller]})
    log.publish(Deposit("ann", 100))
    with expect_error(HandoverError):
        new._replicas.kernels[0].copy().switch(LogVersion.of(2))
    log.advance(1)
    log.promote(new)


class OtherPayload(Teller, name="Teller"):
    @on_timer("interest")
    def interest(self, number: int, ctx: Context) -> None: ...


def test_a_pending_timer_with_another_payload_refuses_the_switch_and_the_old_version_goes_on() -> None:
    log = MemoryLog()
    teller = log.start(Teller)
    log.publish(Deposit("ann", 100))
    with expect_error(HandoverError):
        log.upgrade(teller, OtherPayload)
    log.advance(1)
    assert log.upgrade(teller, OtherPayload).machine(OtherPayload).accounts == {"ann": Account(101)}


class Starting(Teller, name="Teller"):
    @on_start
    def begin(self, ctx: Context) -> None:
        self.total += 1000


@pytest.mark.parametrize(("old", "new"), [(Teller, Starting), (Starting, Teller)])
def test_on_start_neither_forbids_a_rollback_nor_runs_again_at_one(old, new) -> None:
    log = MemoryLog()
    service = log.upgrade(log.start(old), new)
    log.return_from(service)
    log.advance(1)
    assert (service.machine(old).total, service.lost) == (1000, [])


class Fragile(Teller, name="Teller"):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        super().deposit(deposit, ctx)
        assert deposit.cents != 13


def test_another_version_continues_in_front_of_the_input_at_which_one_has_stopped() -> None:
    log = MemoryLog()
    service = log.upgrade(log.start(Teller), Fragile)
    log.publish(Deposit("ann", 100))
    with pytest.raises(PoisonError):
        log.publish(Deposit("ann", 13))
    log.publish(Deposit("ann", 1))
    log.return_from(service)
    assert service.outputs == [Balance("ann", cents) for cents in (100, 113, 114)]
    log.check()


def test_a_rollback_returns_to_the_version_that_was_continued_and_not_to_a_withdrawn_one() -> None:
    log = MemoryLog()
    second = log.upgrade(first := log.start(Teller), TellerWithFee)
    log.return_from(second)
    third = log.upgrade(second, TellerWithFee)
    log.return_from(third)
    log.publish(Deposit("ann", 100))
    assert (third.version, third.outputs) == (3, [Balance("ann", 100)])
    with expect_error(MisuseError, numbers=True):
        log.promote(first)


def test_a_version_that_was_promoted_twice_knows_the_one_that_it_continues() -> None:
    log = MemoryLog()
    log.start(Teller)
    new = log.start(TellerWithFee, version=2, previous={1: [Teller]})
    for _ in range(3):
        log.promote(new)
    new.snapshot()
    new.restart()
    assert new._replicas.kernels[0].continued_version() == 1


OUTSIDE = itertools.count()


class Wavering(Teller, name="Teller"):
    @migrates(from_version=1)
    def up(self, before: Teller) -> None:
        self.total = next(OUTSIDE)


def test_replicas_must_convert_alike() -> None:
    log = MemoryLog()
    with expect_error(ReplayMismatchError):
        log.upgrade(log.start(Teller), Wavering)


class Unannotated(Number, name="Teller"):
    @migrates(from_version=1)
    def from_accounts(self, before) -> None:
        self.accounts = {name: account.cents for name, account in before.accounts.items()}


def test_a_method_that_needs_the_old_code_still_works_with_a_warning() -> None:
    log = MemoryLog()
    teller = log.start(Teller)
    log.publish(Deposit("ann", 100))
    with pytest.warns(UserWarning, match="--previous") as warnings:
        assert log.upgrade(teller, Unannotated).machine(Unannotated).accounts == {"ann": 100}
    expect(warnings[0].message)


class Careless(Teller, name="Teller"):
    @migrates(from_version=1)
    def fails(self, before: Teller) -> None:
        raise KeyError("limits")


def test_a_conversion_that_fails_refuses_the_upgrade() -> None:
    log = MemoryLog()
    teller = log.start(Teller)
    with pytest.raises(HandoverError, match="KeyError: «'limits'»"):
        log.upgrade(teller, Careless)


class Misremembered(Teller, name="Teller"):
    """A copy of version 1 that is not what ran."""

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        super().deposit(Deposit(deposit.name, deposit.cents + 1), ctx)


def test_a_wrong_copy_of_the_previous_version_is_noticed_and_not_continued() -> None:
    log = MemoryLog()
    log.start(Teller)
    log.publish(Deposit("ann", 100))
    new = log.start(TellerWithFee, version=2, previous={1: [Misremembered]})
    kernel = new._replicas.kernels[0]
    assert kernel.divergence is None
    assert kernel.observed_difference is not None
    with expect_error(HandoverError, numbers=True):
        log.promote(new)


def test_a_replica_with_a_state_of_its_own_does_not_answer_for_a_version_that_continues() -> None:
    log = MemoryLog()
    log.start(Teller)
    log.publish(Deposit("ann", 100))
    continuing = log.start(TellerWithFee, version=2, previous={1: [Teller]})
    log.start(TellerWithFee, version=2)
    with expect_error(HandoverError):
        log.promote(continuing)


def test_after_a_rollback_to_replicas_with_their_own_state_the_copy_stops() -> None:
    log = MemoryLog()
    teller = log.start(Teller)
    new = log.start(TellerWithFee, version=2, previous={1: [Teller]})
    log.promote(new)
    with expect_error(HandoverError):
        log.promote(teller)


def test_a_snapshot_before_the_promotion_needs_the_code_of_the_previous_version() -> None:
    log = MemoryLog()
    log.start(Teller, service=1)
    log.publish(Deposit("ann", 100))
    new = log.start(TellerWithFee, version=2, previous={1: [Teller]})
    snapshot = new.snapshot()
    assert int.from_bytes(snapshot[8:12], "little") == 4, "earlier releases refuse this format"
    with expect_error(RejectedError, numbers=True):
        Kernel.restore(snapshot, [TellerWithFee], service=1, version=2)
    with expect_error(RejectedError, numbers=True):
        Kernel.restore(snapshot, [TellerWithFee], service=1, version=3, previous={2: [TellerWithFee]})
    newer = snapshot[:8] + (7).to_bytes(4, "little") + snapshot[12:]
    with expect_error(UnsupportedError, numbers=True):
        Kernel.restore(newer, [TellerWithFee], service=1, version=2)


@pytest.mark.parametrize("previous", [{2: [Teller]}, {0: [Teller]}])
def test_versions_rise(previous: dict[int, list[type[StateMachine]]]) -> None:
    with expect_error(MisuseError):
        Kernel([TellerWithFee], service=1, version=2, previous=previous)


def test_a_migration_names_one_version_and_takes_the_previous_state_machine() -> None:
    with expect_error(MisuseError):
        migrates(from_version=1, to_version=1)

    class Wrong(StateMachine):
        @migrates(from_version=1)
        def convert(self, old: Teller) -> None: ...

    with pytest.raises(MisuseError, match=r"def convert\(self, before\)"):
        Kernel([Wrong], service=1, version=2)
