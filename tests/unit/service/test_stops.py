"""Stops of a replica, and the frames that end them: skips, take-overs and returns, in combination and repeated.

Input: deposits at which some versions fail, and an operator's commands, on a stepped cluster.
Checked: the balances that are answered, that replicas which start later compute the same, and the advice of a replica
that stays stopped. Kernels, snapshots and files are real.
"""

import tempfile
from pathlib import Path

import msgspec
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from sequencer.service import native
from sequencer.state_machine import HandoverError, answers, handles, message
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind
from support.expected import expect
from support.machines.bank import SERVICE, Balance, Bank, Deposit, Till, WrongTill
from support.stepped.cluster import SteppedCluster

RETURN_TO_1 = LogVersion(1, 2).number


def failing_at(*bad):
    class Failing(Till, name="Till"):
        @handles(Deposit)
        def deposit(self, deposit, ctx):
            assert deposit.cents not in bad
            super().deposit(deposit, ctx)

    return Failing


CODE = {1: failing_at(13, 17, 19), 2: failing_at(17, 19), 3: failing_at(19), 4: Till}


def start(bank, version, number=None):
    previous = {older: [CODE[older]] for older in range(1, version)}
    return bank.replica(CODE[version], number or version, version=version, previous=previous)


@pytest.mark.parametrize("at_once", [1, 100])
def test_one_take_over_follows_another(tmp_path, at_once):
    bank = Bank(tmp_path)
    bank.frames_per_event = at_once
    for version, cents in ((2, 13), (3, 17), (4, 19)):
        poison = bank.deposit(cents)
        with start(bank, version) as host:
            bank.run(host)
            assert bank.connected()[0].halted_at == poison
            bank.promote(version)
            bank.take_over(epoch=version - 1)
            bank.run(host)
            assert bank.connected()[0].halted_at is None
    assert bank.balances() == [13, 30, 49]


def test_a_canary_passes_an_earlier_take_over_without_advice_and_takes_snapshots(tmp_path, caplog):
    bank = Bank(tmp_path)
    bank.deposit(13)
    bank.promote(2)
    bank.take_over(epoch=1)
    with start(bank, 2) as host:
        bank.run(host)
    with start(bank, 3) as host:
        bank.run(host)
        host.save()
        assert host.snapshots.position == bank.log.end
    assert "service skip" not in caplog.text


def test_a_take_over_follows_a_cancelled_promotion_and_one_that_was_planned_before_the_stop(tmp_path):
    bank = Bank(tmp_path)
    with start(bank, 2) as host:
        bank.promote(2, at=1 << 40)
        bank.cancel(epoch=2)
        switch = bank.log.end + 1000
        bank.promote(2, at=switch)
        bank.run(host)
        bank.deposit(13)
        while bank.log.end <= switch:
            bank.requester.publish(b"filler")
        bank.take_over(epoch=1)
        bank.deposit(1)
        bank.run(host)
    assert bank.balances() == [13, 14]


@settings(max_examples=15)
@given(order=st.permutations([0, 1, 2, "take-over"]), at_once=st.integers(2, 12))
@example(order=["take-over", 0, 1, 2], at_once=100)
@example(order=[0, "take-over", 1, 2], at_once=100)
def test_the_earlier_of_skip_and_take_over_wins_in_parts_of_any_size(order, at_once):
    with tempfile.TemporaryDirectory() as directory:
        bank = Bank(Path(directory), SteppedCluster(cluster_version=4))
        poisons = [bank.deposit(13) for _ in range(3)]
        bank.promote(2)
        with start(bank, 2) as live:
            for step in order:
                bank.take_over(epoch=1) if step == "take-over" else bank.skip(poisons[step])
                bank.run(live)
            # Version 2 continues in front of the first message that was not skipped in time, and handles all others.
            skipped = order[: order.index("take-over")]
            booked = 13 * (3 - min({0, 1, 2, 3} - set(skipped)))
            assert live.kernel.machines[0].cents == booked
        bank.frames_per_event = at_once
        with start(bank, 2, number=5) as late:
            bank.run(late)
            assert late.kernel.measure() == live.kernel.measure()


@settings(max_examples=15)
@given(order=st.permutations([0, 1, 2, "take-over"]), at_once=st.integers(1, 12), is_live=st.booleans())
@example(order=["take-over", 0, 1, 2], at_once=100, is_live=False)
@example(order=[1, "take-over", 0, 2], at_once=100, is_live=True)
def test_in_a_strict_epoch_each_skip_around_a_take_over_is_refused_or_obeyed(order, at_once, is_live):
    with tempfile.TemporaryDirectory() as directory:
        bank = Bank(Path(directory))
        poisons = [bank.deposit(13) for _ in range(3)]
        bank.promote(2)
        with start(bank, 2) as live:
            for step in order:
                if step == "take-over":
                    bank.take_over(epoch=1)
                else:
                    answer = bank.requester.ask(FrameKind.SKIP, source_id=SERVICE, cause=poisons[step])
                    assert answer.get("refusal", "skip_too_late") == "skip_too_late"
                bank.run(live, seconds=0.5 * is_live)
            bank.run(live, seconds=2)
            skipped = sorted(one.cause for one in bank.log.frames(kind=FrameKind.SKIP))
            assert (bank.noticed(), bank.balances()) == (skipped, [13, 26, 39][: 3 - len(skipped)])
        bank.frames_per_event = at_once
        with start(bank, 2, number=5) as late:
            bank.run(late)
            assert late.kernel.measure() == live.kernel.measure()


@pytest.mark.parametrize("previous", [{}, {2: [Till]}])
def test_a_replica_stops_at_a_return_to_code_that_it_lacks_until_it_gets_that_code(tmp_path, previous):
    bank = Bank(tmp_path)
    bank.promote(3)
    bank.take_over(epoch=1)
    with bank.replica(WrongTill, 3, version=3, previous={1: [Till]}) as host:
        bank.deposit(10)
        bank.run(host)
        host.save()
    switch = bank.promote(LogVersion(1, 3).number)
    bank.deposit(10)
    with bank.replica(WrongTill, 3, version=3, previous=previous) as host:
        bank.run(host)
        bank.skip(switch)
        bank.run(host)
        host.save()
        (halted,) = bank.connected()
    assert bank.balances() == [11]
    assert (halted.halted_at, halted.halt.code) == (switch, "code_missing")
    expect(halted.reason)
    assert "`--previous 1=DIRECTORY`" in halted.reason
    with bank.replica(WrongTill, 3, version=3, previous={1: [Till]}) as host:
        bank.run(host)
        assert bank.connected()[0].version == LogVersion(1, 3).number
    assert bank.balances() == [11, 21]


def test_a_machine_in_rust_stops_at_a_return_as_well(tmp_path):
    bank = Bank(tmp_path)
    switch = bank.promote(RETURN_TO_1)
    with bank.replica(native.Echo, 2, version=2) as host:
        bank.run(host)
        assert isinstance(host.kernel.stopped, HandoverError)
        assert bank.connected()[0].halted_at == switch
        expect(bank.connected()[0].reason, numbers=True)
        assert bank.connected()[0].halt.code == "handover_failed"


@message(schema=403)
class GetBalance(msgspec.Struct, frozen=True):
    pass


class Asked(Till, name="Till"):
    @answers(GetBalance)
    def get(self, query, moment):
        return Balance(self.cents)


@pytest.mark.parametrize(("version", "expected"), [(1, [True, False]), (2, [False, True])])
def test_a_version_answers_queries_only_in_its_own_epoch(tmp_path, version, expected):
    bank = Bank(tmp_path)
    with bank.replica(Asked, version, version=version) as host:
        answers = []
        for is_promoted in (False, True):
            if is_promoted:
                bank.promote(2)
                bank.take_over(epoch=1)
            at = bank.deposit(10)
            bank.run(host)
            answers.append(bank.query(host, msgspec.msgpack.encode(GetBalance()), 403, at))
    assert [position > 0 for position, _ in answers] == expected


def test_a_replica_reports_an_error_that_is_not_unicode(tmp_path, caplog):
    # A parallel run cannot pass on such a line of the log.
    caplog.set_level("CRITICAL")

    class Garbling(Till, name="Till"):
        @handles(Deposit)
        def deposit(self, deposit, ctx):
            raise ValueError(b"caf\xe9".decode(errors="surrogateescape"))

    bank = Bank(tmp_path)
    with bank.replica(Garbling, 1) as host:
        bank.deposit(1)
        bank.run(host)
        assert "ValueError: «caf?»" in bank.connected()[0].halt.cause
