"""Transfers of state in both directions, on seeded histories.

Input: deposits, timers, ticks and switches between two versions with different attributes. Every replica reads the log
in other batches, and some restart from snapshots. Checked: all replicas export the same bytes, and get the same digest
from them; the result equals what a snapshot restores, and what a switch within one process gives; the outputs equal
those of a reference that knows nothing of versions.
"""

import random
from decimal import Decimal

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer.service import native
from sequencer.service._native_kernel import NativeKernel
from sequencer.service.echo import ECHO_COUNT, ECHO_MESSAGE, Echo
from sequencer.state_machine import (
    Context,
    HandoverError,
    Kernel,
    Moment,
    StateMachine,
    answers,
    handles,
    invariant,
    message,
    migrates,
    on_timer,
)
from sequencer.state_machine.exports import compare_way_back, read_export
from sequencer.state_machine.versions import LogVersion
from sequencer.testing import MemoryLog
from support.machines.bank import SERVICE, Bank


@message(schema=101)
class Deposit(msgspec.Struct, frozen=True):
    name: str
    exponent: int


@message(schema=102)
class Booked(msgspec.Struct, frozen=True):
    balance: str
    drawn: int


@message(schema=103)
class Ask(msgspec.Struct, frozen=True):
    name: str


class Rules(StateMachine):
    """Both versions behave alike. A large exponent needs the exact form."""

    seen: set[str]

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context):
        self.seen.add(deposit.name)
        ctx.emit(Booked(str(self.add(deposit.name, 10**deposit.exponent)), ctx.random.below(1000)))
        ctx.schedule("interest", at=ctx.time_ns + deposit.exponent * 10**9, payload=deposit.name)

    @on_timer("interest")
    def interest(self, name: str, ctx: Context):
        ctx.emit(Booked(str(self.add(name, 1)), -1))

    @answers(Ask)
    def ask(self, ask: Ask, moment: Moment) -> Booked:
        return Booked(ask.name, len(self.seen))


class First(Rules, name="Books"):
    balances: dict[str, int]

    def __init__(self):
        self.balances, self.seen = {}, set()

    def add(self, name, cents):
        self.balances[name] = self.balances.get(name, 0) + cents
        return self.balances[name]


class Account(msgspec.Struct):
    cents: Decimal


class FirstShape:
    balances: dict[str, int]


class Second(Rules, name="Books"):
    accounts: dict[str, Account]

    def __init__(self):
        self.accounts, self.seen = {}, set()

    def add(self, name, cents):
        self.accounts.setdefault(name, Account(Decimal())).cents += cents
        return self.accounts[name].cents

    @migrates(from_version=1)
    def up(self, before: FirstShape):
        self.accounts = {name: Account(Decimal(cents)) for name, cents in before.balances.items()}

    @migrates(to_version=1)
    def down(self, before: FirstShape):
        before.balances = {name: int(account.cents) for name, account in self.accounts.items()}

    @invariant
    def knows_all(self) -> bool:
        return self.accounts.keys() == self.seen


CODE = {1: [First], 2: [Second]}


def step(log, rng):
    if rng.random() < 0.7:
        log.publish(Deposit(rng.choice("abc"), rng.choice([0, 1, 2, 3, 21])))
    else:
        log.advance(rng.choice([0, 1, 5]))


def follow(kernel, log, rng, restore):
    """Apply the rest of the log in random batches, with restarts."""
    rest = [item for item in log.inputs if item[0] >= kernel.position]
    while rest:
        count = rng.randint(1, 6)
        batch, rest = rest[:count], rest[count:]
        kernel.apply(batch, batch[-1][1])
        assert kernel.divergence is None and kernel.observed_difference is None
        if rng.random() < 0.3:
            kernel = restore(kernel.snapshot())
    return kernel


@pytest.mark.parametrize("seed", range(12))
def test_all_replicas_continue_with_the_same_state(seed):
    rng, log, reference = random.Random(seed), MemoryLog(), MemoryLog()  # noqa: S311
    service, plain = log.start(First, service=1), reference.start(First, service=1)
    version, upgraded, query = 1, None, (103, 1, msgspec.msgpack.encode(Ask("a")))

    def restore(snapshot):
        return Kernel.restore(snapshot, CODE[version], service=1, version=version)

    replicas = [Kernel([First], service=1, version=1) for _ in range(2)]
    both = Kernel([Second], service=1, version=2, previous={1: [First]})
    for epoch in range(2, 6):
        for _ in range(rng.randrange(8)):
            drawn = rng.random()
            step(log, random.Random(drawn)), step(reference, random.Random(drawn))  # noqa: S311
        replicas = [follow(kernel, log, rng, restore) for kernel in replicas]
        both.apply([item for item in log.inputs if item[0] >= both.position], log.end)
        target = 3 - version
        (data,) = {kernel.export(target, [query]) for kernel in replicas}
        export = read_export(data)
        assert (export.position, export.epoch, export.k) == (log.end, epoch - 1, replicas[0].measure().k)
        assert export.queries[0].answer[2] == replicas[0].answer(*query)[3]
        assert export.snapshot == (replicas[0].snapshot() if target == 2 else None)
        version = target
        continued = [
            Kernel.continue_from(data, CODE[target], epoch=epoch, service=1, version=target) for _ in "ab"
        ]
        both, _, lost = both.continue_here(LogVersion(target, 2).number, epoch=epoch)
        replicas = [continued[0].kernel, restore(continued[1].kernel.snapshot())]
        digests = {read_export(kernel.export(target)).digest for kernel in (*replicas, both)}
        assert digests == {one.digest for one in continued} and len(digests) == 1
        assert continued[0].lost == lost == []
        assert replicas[0].measure() == replicas[1].measure() == both.measure()
        if upgraded is None:
            upgraded = log.upgrade(service, Second)
        else:
            (log.promote if target == 2 else log.return_from)(upgraded)
        reference.advance()
        assert upgraded.outputs == plain.outputs
    log.check()


def test_a_silent_kernel_computes_outputs_and_never_answers():
    log = MemoryLog()
    service = log.start(First, service=1)
    log.publish(Deposit("a", 2))
    export = service._replicas.kernels[0].export(2)
    kernel = Kernel.continue_from(export, [Second], epoch=None, service=1, version=2).kernel
    kernel.keep_outputs_of(None)
    log.publish(Deposit("a", 1))
    service = log.upgrade(service, Second)
    log.advance(5)
    kernel.apply([item for item in log.inputs if item[0] >= kernel.position], log.end)
    assert [msgspec.msgpack.decode(it[3], type=Booked) for it in kernel.take_kept()] == service.outputs[1:]
    assert (kernel.is_in_charge, kernel.outputs(1 << 20)) == (False, None)


def test_an_observer_can_begin_at_a_transfer_to_the_version_that_it_observes():
    log = MemoryLog()
    service = log.start(First, service=1)
    log.publish(Deposit("a", 2))
    export = service._replicas.kernels[0].export(2)
    options = {"service": 1, "version": 3, "previous": {2: [Second]}}
    observer = Kernel.continue_from(export, [Second], epoch=2, number=2, **options).kernel
    service = log.upgrade(service, Second)
    log.advance(5)
    observer.apply([item for item in log.inputs if item[0] >= observer.position], log.end)
    assert observer.is_observer and observer.observed_difference is None and observer.epoch_version == 2
    assert observer.measure() == service._replicas.kernels[0].measure()


def test_a_state_machine_in_rust_continues_its_own_kind_and_refuses_python(tmp_path):
    bank = Bank(tmp_path)
    bank.publish(b"a", ECHO_MESSAGE)
    old = NativeKernel([native.Echo], service=SERVICE, version=1)
    old.apply_frames(bank.log.data, 0)
    export = read_export(old.export(2, [(ECHO_COUNT, 1, b"\x90"), (7, 1, b"")]))
    assert (export.k, export.snapshot, export.schemas) == (1, old.snapshot(), {ECHO_MESSAGE: 1})
    assert [sample.rejection for sample in export.queries] == ["", "unknown_query"]
    new, digest, lost = NativeKernel.continue_from(export, [native.Echo], epoch=2, service=SERVICE, version=2)
    assert (digest, lost, new.attribute_facts(), new.violations()) == (
        export.digest,
        [],
        export.attributes,
        [],
    )
    assert compare_way_back(export, read_export(new.export(1))) == ([], [])
    bank.publish(b"b", ECHO_MESSAGE)
    new.apply_frames(bank.log.data[new.position :], new.position)
    assert (new.encoded_outputs(1 << 20)[:3], new.epoch_version, new.k) == ((2, 1, 1), 2, 1)
    assert new.answer(ECHO_COUNT, 1, b"\x90")[3][-1] == 2
    with pytest.raises(HandoverError) as raised:
        Kernel.continue_from(export, [Echo], epoch=2, service=SERVICE, version=2)
    assert problem_of(raised.value).code == "recompute_needed"
