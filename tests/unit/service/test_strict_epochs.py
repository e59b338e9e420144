"""Strict epochs on a cluster: which epochs are strict, that a skip is final, and what an administrator is told.

Input: deposits, undecodable messages, skips and switches, with replicas that pause, restart and run different code.
Checked: the outputs and notices in the log, that no replica reports a divergence, and that the advised steps work. The
node, hosts, kernels and files are real.
"""

import random
from contextlib import nullcontext
from datetime import timedelta
from functools import partial

import msgspec
import pytest
from sequencer import _native
from sequencer._problems import problem_of
from sequencer._records._rules import Rules
from sequencer._records._switch_records import Converted
from sequencer.cli.times import parse_within
from sequencer.errors import FailedError, RefusedError
from sequencer.monitoring import make_trace
from sequencer.node.gateway_status import gateway_problems
from sequencer.replay import ClusterLog
from sequencer.service import Mode, echo, native
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.state_machine import Kernel, MisuseError, StateMachine, handles, on_timer
from sequencer.state_machine._snapshot import pack, unpack
from sequencer.state_machine.notices import Notice, TimerNotice
from sequencer.types import FrameKind
from support.expected import expect_error
from support.machines.bank import SERVICE, Balance, Deposit
from support.machines.strict_till import (
    SKIPPED,
    UNDECODABLE,
    FragileTill,
    Receipt,
    Till,
    admin_of,
    codes,
    wait_for_answers,
)
from support.machines.switching_bank import SwitchingBank
from support.stepped.scheduler import ProgramFailedError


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
def test_a_service_becomes_strict_at_its_first_switch_after_the_finalization(make_bank, by_frame):
    bank = make_bank(cluster_version=4)
    admin, till = admin_of(bank)
    bank.start_version(Till, 1)
    bank.publish(b"\xc1", 401)
    bank.deposit(1)
    assert wait_for_answers(bank, 1) == [1]
    dropped, lenient = till.health().warnings
    assert (dropped.code, dropped.facts["count"], lenient.code) == ("inputs_dropped", 1, "not_strict")
    assert [step.command for step in lenient.steps] == [
        "finalize",
        "service canary start",
        "service promote",
    ]
    admin.finalize()
    bank.publish(b"\xc1", 401)
    bank.start_version(Till, 2, standby=not by_frame)
    assert not till.health().is_strict
    bank.switch_by_frame(2) if by_frame else bank.switch(2)
    bank.publish(b"\xc1", 401)
    bank.deposit(1)
    assert wait_for_answers(bank, 3) == [1, UNDECODABLE, 2]
    assert till.health().is_strict and codes(till) == ["inputs_dropped", "inputs_unhandled"]
    assert till.status().rules == Rules.EXACT
    assert [one.facts["count"] for one in till.health().warnings] == [2, 1]
    for number in (20, 21):
        bank.restart(number, loses_disk=number == 21)
    bank.publish(b"\xc1", 401)
    assert wait_for_answers(bank, 4) == [1, UNDECODABLE, 2, UNDECODABLE]


def test_a_corrected_version_that_still_cannot_handle_the_halting_message_is_strict_there(make_bank):
    bank = make_bank(cluster_version=4)
    bank.start_version(FragileTill, 1)
    bank.deposit(13)
    bank.publish(b"\xc1", 401)
    admin_of(bank)[0].finalize()
    bank.start_version(Till, 2, standby=True)
    assert isinstance(bank.switch(2), Converted)
    bank.deposit(1)
    assert wait_for_answers(bank, 2) == [UNDECODABLE, 14], "the new epoch begins in front of its record"


def test_a_machine_in_rust_writes_the_same_notices_also_after_a_restart(make_bank):
    bank = make_bank()
    bank.start_version(native.Echo, 1)[0].save()
    bank.kill(11)
    bank.restart(10)
    bank.publish(b"", echo.ECHO_MESSAGE, version=9)
    assert wait_for_answers(bank, 1) == [Notice("too_new", echo.ECHO_MESSAGE, 9)]


def test_a_snapshot_that_has_lost_the_rules_is_not_used(make_bank, monkeypatch):
    bank = make_bank()
    host = bank.start_version(Till, 1)[0]
    bank.deposit(1)
    wait_for_answers(bank, 1)
    body, _ = unpack(host.kernel.snapshot())
    # As release 0.3.0 saves it.
    epochs = [one.with_rules(Rules.LENIENT) for one in body.epochs]
    monkeypatch.setattr(
        host.kernel, "_snapshot_pieces", lambda: pack(msgspec.structs.replace(body, epochs=epochs))
    )
    host.save()
    bank.kill()
    bank.start(Till, 10)
    bank.publish(b"\xc1", 401)
    assert wait_for_answers(bank, 2) == [1, UNDECODABLE]


def test_a_build_without_the_rules_is_refused_in_a_strict_epoch(make_bank):
    bank = make_bank()
    old = bank.cluster.connect()
    old.announce(4)
    body = _native.encode_body(FrameKind.PROGRESS, digest=1)
    bank.requester.client, at = old, bank.log.end
    answer = bank.requester.ask(FrameKind.PROGRESS, body, source_id=SERVICE, epoch=1, cause=at)
    assert answer["refusal"] == "strict_unsupported"


def test_a_skip_is_refused_once_the_input_is_answered(make_bank):
    bank = make_bank()
    bank.start_version(Till, 1)
    at = bank.deposit(1)
    wait_for_answers(bank, 1)
    with pytest.raises(RefusedError) as refusal:
        admin_of(bank)[1].skip(at)
    assert refusal.value.kind == "skip_too_late"


def test_a_replica_that_starts_after_a_skip_never_calls_the_handler(make_bank):
    class EndlessTill(Till, name="Till"):
        @handles(Deposit)
        def deposit(self, deposit, ctx):
            if deposit.cents == 13:
                raise KeyboardInterrupt  # ends the replica, as nothing but a kill ends an endless loop
            super().deposit(deposit, ctx)

    bank = make_bank()
    bank.skip(bank.deposit(13))
    bank.deposit(1)
    bank.start(EndlessTill, 10)
    assert wait_for_answers(bank, 2) == [SKIPPED, 1]


@pytest.mark.parametrize("agree", [1, 2])
@pytest.mark.parametrize("seed", range(12))
def test_nothing_in_the_log_follows_from_a_skipped_message(make_bank, seed, agree):
    """Replicas whose code handles the message race with its skip, with and without snapshots behind it."""
    chance = random.Random(seed)  # noqa: S311  # a seeded history
    bank = make_bank(seed=seed, agree=agree)
    bank.frames_per_event = chance.choice([1, 2, None])
    bank.options = {"progress_idle_s": 3600}
    bank.start(FragileTill, 10)
    hosts = [bank.start(Till, number) for number in (11, 12)]
    bank.cluster.run(1)
    expected, cents = [], 0
    for _ in range(3):
        poison = bank.deposit(13)
        bank.cluster.run_until(lambda at=poison, hosts=hosts: all(one.kernel.position > at for one in hosts))
        for host in hosts:
            if chance.random() < 0.5:
                host.save()
        bank.pause(11, 12)
        behind = chance.randrange(3)
        for _ in range(behind):
            bank.deposit(1)
        bank.skip(poison)
        bank.deposit(1)
        expected += [SKIPPED, *range(cents + 1, cents + behind + 2)]
        cents += behind + 1
        bank.pause(10, is_paused=chance.random() < 0.7)
        bank.pause(11, 12, is_paused=False)
        for _ in range(chance.randrange(3)):
            bank.cluster.run(chance.choice([0.0002, 0.002]))
            bank.restart(chance.choice([11, 12])) if chance.random() < 0.7 else bank.cluster.cut_connections()
        assert wait_for_answers(bank, len(expected)) == expected
        bank.pause(10, is_paused=False)
        hosts = [bank.replicas[number].host for number in (11, 12)]
    bank.cluster.run_until(lambda: set(bank.modes().values()) == {Mode.RUNNING})
    bank.cluster.run(1)
    assert {one.host.kernel.machines[0].cents for one in bank.replicas.values()} == {cents}


def test_a_replica_that_has_stopped_behind_a_skipped_message_returns_in_front_of_it(make_bank):
    class LaterFragileTill(Till, name="Till"):
        @handles(Deposit)
        def deposit(self, deposit, ctx):
            assert self.cents != 13
            super().deposit(deposit, ctx)

    bank = make_bank()
    bank.options = {"progress_idle_s": 3600}
    host = bank.start(LaterFragileTill, 10)
    first = bank.deposit(13)
    bank.deposit(1)
    bank.cluster.run_until(lambda: host.mode is Mode.STOPPED)
    bank.skip(first)
    assert wait_for_answers(bank, 2) == [SKIPPED, 1]


class DailyTill(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit, ctx):
        ctx.schedule("midnight", at=ctx.time + timedelta(seconds=1), payload=deposit.cents)
        super().deposit(deposit, ctx)

    @on_timer("midnight")
    def midnight(self, cents: int, ctx):
        ctx.emit(Balance(-100 // (cents - 7)))


@pytest.mark.parametrize("cluster_version", [4, 5])
def test_the_skip_of_a_timer_needs_its_name_and_leaves_the_message_at_its_frame(make_bank, cluster_version):
    bank = make_bank(cluster_version=cluster_version)
    bank.options = {"progress_idle_s": 3600}
    _, till = admin_of(bank)
    bank.start_version(DailyTill, 1)
    bank.deposit(7)
    bank.deposit(8)
    bank.cluster.run(2)
    at = bank.deposit(9)
    bank.cluster.run_until(lambda: set(bank.modes().values()) == {Mode.STOPPED})
    bank.cluster.run(0.1)
    assert any(f"skip till {at} --timer 1" in one for one in till.health().remedies.values())
    for wrong in (None, 2):
        with pytest.raises(FailedError) as refusal:
            till.skip(at, timer=wrong)
        assert (problem_of(refusal.value).code, problem_of(refusal.value).facts["timer"]) == (
            "skip_needs_timer",
            1,
        )
    assert problem_of(refusal.value).steps[-1].arguments[:4] == ("till", str(at), "--timer", "1")
    assert not bank.log.frames(kind=FrameKind.SKIP)
    till.skip(at, timer=1)
    notice = [TimerNotice(1)] * (cluster_version == 5)
    assert wait_for_answers(bank, 4)[: 4 + len(notice)] == [7, 15, *notice, -100, 24]


def test_the_status_counts_each_notice_once_although_each_skip_restarts_the_kernel(make_bank):
    bank = make_bank()
    _, till = admin_of(bank)
    bank.start_version(FragileTill, 1)
    bank.publish(b"\xc1", 401)
    for count in (2, 3, 4):
        at = bank.deposit(13)
        bank.cluster.run_until(lambda: set(bank.modes().values()) == {Mode.STOPPED})
        till.skip(at)
        wait_for_answers(bank, count)
        assert till._routes.view().last_skipped == at
        (found,) = till.health().warnings
        assert (found.facts["count"], found.steps[0].arguments[:2]) == (count, (str(at), "--within"))


def test_the_advised_trace_shows_the_notice_of_a_skip_that_came_an_hour_later(make_bank):
    bank = make_bank()
    _, till = admin_of(bank)
    bank.start_version(FragileTill, 1)
    at = bank.deposit(13)
    bank.cluster.run_until(lambda: set(bank.modes().values()) == {Mode.STOPPED})
    bank.cluster.jump(3600)
    bank.cluster.run(5)
    till.skip(at)
    wait_for_answers(bank, 1)
    (found,) = till.health().warnings
    position, _, within = found.steps[0].arguments
    log = ClusterLog(bank.cluster.connection, bank.cluster.environment)
    assert make_trace(log, int(position)).effects == 0
    trace = make_trace(log, int(position), within_ns=round(parse_within(within) * 1e9))
    assert [one.notice["reason"] for one in trace.root.effects if one.notice] == ["skipped"]


def test_the_count_of_dropped_messages_outlasts_a_restart(make_bank):
    bank = make_bank(cluster_version=4)
    _, till = admin_of(bank)
    bank.start(Till, 10)
    for count in (1, 2, 3):
        bank.publish(b"\xc1", 401)
        bank.deposit(1)
        wait_for_answers(bank, count)
        bank.mark()
        bank.cluster.run(3)
        bank.restart(10)
        bank.cluster.run(3)
        assert till.health().warnings[0].facts["count"] == count


class DeafTill(StateMachine, name="Till"):
    cents: int = 0

    @handles(Balance)
    def balance(self, balance, ctx):
        pass


@pytest.mark.parametrize("cluster_version", [4, 5])
def test_the_same_version_without_a_handler_refuses_the_snapshot_of_a_strict_epoch(
    make_bank, cluster_version
):
    bank = make_bank(cluster_version=cluster_version)
    host = bank.start(Till, 10)
    bank.deposit(1)
    wait_for_answers(bank, 1)
    restore = partial(Kernel.restore, host.kernel.snapshot(), service=SERVICE, version=1)
    assert restore([Till]).machine(Till).cents == 1
    with expect_error(MisuseError, numbers=True) if cluster_version == 5 else nullcontext():
        restore([DeafTill])


@pytest.mark.parametrize("cluster_version", [4, 5])
def test_the_same_version_without_a_handler_does_not_start_with_an_empty_directory(
    make_bank, cluster_version
):
    class ForgetfulTill(StateMachine, name="Till"):
        cents: int = 0

    bank = make_bank(cluster_version=cluster_version)
    bank.start_version(Till, 1)
    bank.cluster.run(1)
    bank.kill(loses_disk=True)
    bank.deposit(1)
    with pytest.raises(ProgramFailedError) if cluster_version == 5 else nullcontext() as raised:
        bank.start(ForgetfulTill, 10)
        bank.cluster.run(3)
    assert raised is None or problem_of(raised.value.__cause__).code == "handler_lost"


@pytest.mark.parametrize("is_used", [False, True])
def test_a_handler_that_a_version_has_gained_is_needed_once_its_message_has_come(
    make_bank, monkeypatch, is_used
):
    class WiderTill(Till, name="Till"):
        @handles(Receipt)
        def receipt(self, receipt, ctx):
            pass

    bank = make_bank()
    bank.start_version(Till, 1)
    bank.cluster.run(1)
    bank.kill(11)
    bank.start(WiderTill, 11)
    bank.deposit(1)
    assert (wait_for_answers(bank, 1), set(bank.modes().values())) == ([1], {Mode.RUNNING})
    if is_used:
        bank.publish(msgspec.msgpack.encode(Receipt("")), 499)
    bank.kill(loses_disk=True)
    begin, begun = ReplicaSnapshots.begin, []
    monkeypatch.setattr(
        ReplicaSnapshots, "begin", lambda *args, **named: begun.append(1) or begin(*args, **named)
    )
    with pytest.raises(ProgramFailedError) if is_used else nullcontext() as raised:
        bank.start_version(Till, 1)
    assert not is_used or problem_of(raised.value.__cause__).code == "handler_lost"
    assert len(begun) < 20


def test_a_trimmed_position_is_skipped_only_if_a_replica_has_halted_there(make_bank):
    bank = make_bank(hold_bytes=0)
    _, till = admin_of(bank)
    bank.start_version(FragileTill, 1)
    at = bank.deposit(13)
    bank.cluster.run_until(lambda: set(bank.modes().values()) == {Mode.STOPPED})
    for _ in range(8):
        bank.publish(bytes(60_000), 498)
    bank.cluster.run(1)
    assert bank.cluster.trim() > at + 8
    with pytest.raises(FailedError) as refusal:
        till.skip(at + 8)
    assert problem_of(refusal.value).code == "skip_unchecked"
    assert not bank.log.frames(kind=FrameKind.SKIP)
    till.skip(at)


def test_the_leader_shows_the_trouble_of_a_gateway_until_it_ends_or_the_gateway_is_silent(make_bank):
    bank = make_bank()
    admin, _ = admin_of(bank)

    def report(name, halt="", save_failure=""):
        fields = {"group": "web", "name": name, "halt": halt, "save_failure": save_failure}
        _, _, body = _native.encode_request("report_gateway", halted_at=64, schema_id=7, **fields)
        assert bank.requester.ask(FrameKind.CLUSTER_VERSION, body) == {"outcome": "found"}

    def shown():
        return [one.code for one in gateway_problems(admin.leader().troubled_gateways)]

    report("a", halt="too long")
    report("b", save_failure="The disk is full.")
    assert shown() == ["gateway_halted", "gateway_cannot_save"]
    report("b")
    assert shown() == ["gateway_halted"]
    bank.cluster.run(6)
    assert shown() == []
