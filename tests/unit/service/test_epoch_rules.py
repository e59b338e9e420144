"""The rules of an epoch on a cluster: how a service gets to the newest ones, and that old log keeps its own.

Input: deposits whose sum needs more than 28 digits or whose handler fails, finalizations, switches and restarts.
Checked: the answers in the log, and that the advised steps work. The node, hosts, kernels and files are real.
"""

from decimal import Decimal

import msgspec
import pytest
from sequencer._records._rules import Rules
from sequencer.service import Mode
from sequencer.state_machine import Kernel, StateMachine, handles
from sequencer.state_machine._snapshot import SavedEpoch, pack, unpack
from support.machines.bank import SERVICE, Balance, Deposit
from support.machines.strict_till import admin_of, codes, wait_for_answers
from support.machines.switching_bank import SwitchingBank

RESERVE = Decimal(10**30)


class Vault(StateMachine, atomic=True):
    """Answers with the part of a deposit that is left after a sum with the reserve."""

    count: int = 0

    @handles(Deposit)
    def deposit(self, deposit, ctx):
        self.count += 1 // (deposit.cents != 13)
        ctx.emit(Balance(int(RESERVE + deposit.cents - RESERVE)))


@pytest.fixture
def make_bank(tmp_path):
    banks = []

    def make(**options):
        banks.append(SwitchingBank(tmp_path, **options))
        return banks[-1]

    yield make
    for bank in banks:
        bank.kill()


@pytest.mark.parametrize("by_frame", [False, True])
def test_a_service_gets_the_newest_rules_at_its_first_switch_after_the_finalization(make_bank, by_frame):
    bank = make_bank(cluster_version=5)
    admin, till = admin_of(bank)
    bank.start_version(Vault, 1)
    bank.deposit(1)
    admin.finalize()
    bank.restart(10, loses_disk=True)
    bank.deposit(2)
    assert wait_for_answers(bank, 2) == [0, 0], "the epoch keeps its 28 digits"
    (old,) = till.health().warnings
    assert (old.code, till.status().rules) == ("old_rules", Rules.STRICT)
    assert [step.command for step in old.steps] == ["service canary start", "service promote"]

    bank.start_version(Vault, 2, standby=not by_frame)
    bank.cluster.run_until(lambda: len(bank.connected()) == 4)
    bank.switch_by_frame(2) if by_frame else bank.switch(2)
    bank.deposit(3)
    assert wait_for_answers(bank, 3) == [0, 0, 3]
    assert (codes(till), till.status().rules) == ([], Rules.EXACT)
    bank.replicas[20].host.save()
    for number in (20, 21):
        bank.restart(number, loses_disk=number == 21)
    bank.deposit(4)
    assert wait_for_answers(bank, 4) == [0, 0, 3, 4]


def test_an_atomic_service_halts_under_the_old_rules_and_refuses_under_the_new_ones(make_bank):
    bank = make_bank(cluster_version=5)
    hosts = bank.start_version(Vault, 1)
    bank.deposit(13)
    bank.deposit(1)
    bank.cluster.run_until(lambda: all(host.mode is Mode.STOPPED for host in hosts))
    admin_of(bank)[0].finalize()
    bank.start_version(Vault, 2, standby=True)
    bank.switch(2)
    refusal, answer = wait_for_answers(bank, 2)
    assert (refusal.reason, answer) == ("failed", 1)


def test_a_canary_compares_what_its_version_would_compute_in_its_own_epoch(make_bank):
    bank = make_bank(cluster_version=5)
    active = bank.start_version(Vault, 1)[0].kernel
    for version, rules in ((1, Rules.STRICT), (2, Rules.EXACT)):
        trial = Kernel.continue_from(
            active.export(version), [Vault], epoch=None, service=SERVICE, version=version
        )
        assert trial.kernel.rules is rules


def test_a_snapshot_that_an_earlier_release_has_saved_in_such_an_epoch_is_not_used(make_bank, monkeypatch):
    bank = make_bank()
    host = bank.start_version(Vault, 1)[0]
    bank.deposit(1)
    wait_for_answers(bank, 1)
    body, _ = unpack(host.kernel.snapshot())
    epochs = [one.with_rules(Rules.STRICT) for one in body.epochs]
    monkeypatch.setattr(
        host.kernel, "_snapshot_pieces", lambda: pack(msgspec.structs.replace(body, epochs=epochs))
    )
    host.save()
    bank.kill()
    bank.start(Vault, 10)
    bank.deposit(2)
    assert wait_for_answers(bank, 2) == [1, 2]


def test_the_last_release_reads_the_epochs_of_an_export_as_strict():
    *fields, _ = msgspec.structs.fields(SavedEpoch)
    released = msgspec.defstruct("Epoch", [(one.name, one.type) for one in fields], array_like=True)
    epoch = SavedEpoch(1, 1, 0, 0, [], None, 0, is_closed=False).with_rules(Rules.EXACT)
    assert msgspec.msgpack.decode(msgspec.msgpack.encode(epoch), type=released).is_strict is True
