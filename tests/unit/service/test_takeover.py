"""A new version ends the epoch of a halted one without running its code, on a stepped cluster.

Input: deposits, a version with wrong replies, a correct version, divergence reports, a promotion, and restarts of the
new version at any point. Checked: in the resulting log the wrong replies stay, and the new version replies once to each
later deposit, from a state that the faulty version has not changed. The node, kernels, snapshots and files are real.
"""

import json
from pathlib import Path

import msgspec
import pytest
from sequencer.service import echo, native
from sequencer.service._host import Host
from sequencer.state_machine import HandoverError, Kernel, migrates
from sequencer.types import FrameKind
from support.machines.bank import TAKE_OVER_S, Bank, FragileTill, Till, WrongTill

TURNS = [1, 2, 54, 55, 56, 57]
"""Turns after which a replica is interrupted: before and after it reads the log, and at each step of a take-over."""


def booked(host: Host) -> int:
    """Return the sum in the state of a replica."""
    assert isinstance(host.kernel, Kernel)
    return host.kernel.machine(Till).cents


def wrongly_answered(path: Path) -> Bank:
    """Return a bank with two wrong replies."""
    bank = Bank(path)
    with bank.replica(WrongTill, 2, version=1) as wrong:
        bank.deposit(10)
        bank.deposit(10)
        bank.run(wrong)
    assert bank.balances() == [11, 22]
    return bank


@pytest.fixture
def bank(tmp_path: Path) -> Bank:
    """Return a bank with two wrong replies, the first of which was reported, and one deposit without a reply."""
    bank = wrongly_answered(tmp_path)
    bank.report(1, bank.log.frames(kind=FrameKind.MESSAGE)[0].at)
    bank.deposit(100)
    return bank


ANSWERED = [11, 22, 120, -120]
"""The wrong replies stay. The reply to the next deposit comes from the correct state, which includes all three."""


def test_a_promotion_takes_over_from_a_halted_version_without_its_code(bank: Bank) -> None:
    bank.promote(2)
    bank.deposit(7)
    with bank.replica(Till, 3, version=2) as host:
        bank.run(host, seconds=TAKE_OVER_S)
        assert bank.balances() == [*ANSWERED, 127]
        assert bank.epochs() == [(1, k, False) for k in range(1, 5)] + [(1, 5, True), (2, 1, False)]
        bank.deposit(1)
        bank.run(host)
        assert bank.balances()[-1] == 128
    lines = (bank.directory / "3" / "answers-of-epoch-1.jsonl").read_text().splitlines()
    told = [json.loads(line) for line in lines]
    assert [(one["in_log"]["value"], one["instead"]["value"]) for one in told] == [
        ({"cents": 11}, {"cents": 10}),
        ({"cents": 22}, {"cents": 20}),
    ]


def test_a_second_replica_computes_the_same_and_sends_nothing_twice(bank: Bank) -> None:
    with bank.replica(Till, 3, version=2) as one, bank.replica(Till, 4, version=2) as two:
        bank.promote(2)
        bank.deposit(7)
        bank.run(one, two, seconds=TAKE_OVER_S)
        assert bank.balances() == [*ANSWERED, 127]
        assert one.kernel.measure() == two.kernel.measure()
        assert one.kernel.divergence is two.kernel.divergence is None


@pytest.mark.parametrize("turns", TURNS)
def test_it_goes_on_wherever_it_is_started_again(bank: Bank, turns: int) -> None:
    bank.promote(2)
    for _ in range(4):
        with bank.replica(Till, 3, version=2) as host:
            bank.turn(host, turns)
            host.save()
    with bank.replica(Till, 3, version=2) as host:
        bank.run(host, seconds=TAKE_OVER_S)
    assert bank.balances() == ANSWERED


def test_a_version_before_that_has_not_halted_is_waited_for(tmp_path: Path) -> None:
    bank = wrongly_answered(tmp_path)
    bank.deposit(100)
    bank.promote(2)
    with bank.replica(Till, 3, version=2) as host:
        bank.run(host, seconds=TAKE_OVER_S)
        assert bank.balances() == [11, 22]
    # The old version's own replicas end the epoch, as in a normal promotion.
    with bank.replica(WrongTill, 2, version=1) as host:
        bank.run(host)
    assert bank.balances() == [11, 22, 123]
    with bank.replica(Till, 3, version=2) as host:
        bank.deposit(1)
        bank.run(host)
    assert bank.balances() == [11, 22, 123, 121]


def test_state_of_the_halted_version_is_not_taken_over(bank: Bank) -> None:
    """Like new pods that get the volumes of the old ones."""
    # The replica halts, and saves a snapshot that includes the report.
    with bank.replica(WrongTill, 2, version=1) as wrong:
        bank.run(wrong)
        assert wrong.is_disputed and wrong.snapshots.directory.positions()
        assert [one.halt.code for one in bank.connected()] == ["state_disputed"]
    bank.promote(2)
    with bank.replica(Till, 2, version=2) as host:
        bank.run(host, seconds=TAKE_OVER_S)
    assert bank.balances() == ANSWERED
    assert booked(host) == 120


def test_state_that_turns_out_to_be_doubtful_later_is_computed_again(tmp_path: Path) -> None:
    bank = Bank(tmp_path)
    with bank.replica(WrongTill, 2, version=1) as wrong:
        first = bank.deposit(10)
        bank.run(wrong)
        wrong.save()
    with bank.replica(Till, 2, version=2) as host:
        bank.run(host)
        assert booked(host) == 11
        host.save()
        bank.report(1, first)
        bank.run(host)
        assert booked(host) == 10
    with bank.replica(Till, 2, version=2) as host:
        bank.run(host)
        assert booked(host) == 10


def test_an_answer_further_back_than_the_snapshot_is_looked_for(tmp_path: Path) -> None:
    bank = Bank(tmp_path)
    with bank.replica(WrongTill, 2, version=1) as wrong:
        bank.deposit(10)
        bank.run(wrong)
    bank.deposit(20)
    with bank.replica(Till, 3, version=2) as host:
        bank.run(host)
        # The snapshot is after both deposits, and the second one has no reply.
        host.save()
    bank.promote(2)
    with bank.replica(Till, 3, version=2) as host:
        bank.run(host, seconds=TAKE_OVER_S)
        assert bank.balances() == [11], "no replica has reported anything"
        bank.take_over(epoch=1)
        bank.run(host, seconds=TAKE_OVER_S)
    assert bank.balances() == [11, 30]


def test_a_log_that_was_trimmed_leaves_the_rest_to_the_version_before(bank: Bank) -> None:
    with bank.replica(Till, 3, version=2) as host:
        floor = bank.cluster.end_segment()
        bank.run(host)
        host.save()
        bank.promote(2)
        bank.cluster.trim(floor)
        bank.run(host, seconds=TAKE_OVER_S)
        assert bank.balances() == [11, 22]
        assert host.kernel.position == bank.log.end


def test_a_machine_in_rust_takes_over_as_well(tmp_path: Path) -> None:
    bank = Bank(tmp_path)

    def ask(number: int) -> bytes:
        payload = msgspec.msgpack.encode((b"%d" % number,))
        bank.publish(payload, echo.ECHO_MESSAGE)
        return payload

    with bank.replica(echo.Echo, 1, version=1) as host:
        asked = [ask(1), ask(2)]
        bank.run(host)
    asked += [ask(3), ask(4)]
    bank.promote(2)
    bank.take_over(epoch=1)
    asked.append(ask(5))
    with bank.replica(native.Echo, 2, version=2) as host:
        bank.run(host, seconds=TAKE_OVER_S)
    assert bank.outputs() == asked
    assert bank.epochs()[-2:] == [(1, 5, True), (2, 1, False)]


CONTINUED = [11, 22, 123]
"""The copy of the halted version answers what that version left open; its state is continued."""


@pytest.mark.parametrize("turns", TURNS)
def test_a_version_that_continues_the_state_answers_what_the_halted_one_left_open(
    bank: Bank, turns: int
) -> None:
    previous = {1: [WrongTill]}
    with bank.replica(Till, 3, version=2, previous=previous) as host:
        bank.turn(host, turns)
        host.save()
        bank.promote(2)
        bank.deposit(7)
        bank.turn(host, turns)
    for _ in range(3):
        with bank.replica(Till, 3, version=2, previous=previous) as host:
            bank.turn(host, turns)
            host.save()
    with bank.replica(Till, 3, version=2, previous=previous) as host:
        bank.run(host, seconds=TAKE_OVER_S)
        assert bank.balances() == [*CONTINUED, 130]
        assert bank.epochs() == [(1, 1, False), (1, 2, False), (1, 3, False), (1, 4, True), (2, 1, False)]
        assert host.kernel.divergence is None
    assert not (bank.directory / "3" / "answers-of-epoch-1.jsonl").exists()


@pytest.mark.parametrize("turns", TURNS)
def test_a_corrected_version_continues_the_state_in_front_of_the_input_that_stopped_the_previous_one(
    tmp_path: Path, turns: int
) -> None:
    bank = Bank(tmp_path)
    with bank.replica(FragileTill, 1, version=1) as old:
        bank.deposit(10)
        bank.run(old)
        bank.deposit(13)
        bank.deposit(20)
        bank.run(old)
        assert old.kernel.stopped is not None
    previous = {1: [FragileTill]}
    with bank.replica(Till, 3, version=2, previous=previous) as host:
        bank.run(host)
        assert host.kernel.stopped is not None, "the copy fails as well, until the epoch is abandoned"
        bank.promote(2)
        bank.deposit(7)
        bank.run(host)
        assert bank.balances() == [10]
        bank.take_over(epoch=1)
        bank.turn(host, turns)
    for _ in range(3):
        with bank.replica(Till, 3, version=2, previous=previous) as host:
            bank.turn(host, turns)
            host.save()
    with bank.replica(Till, 3, version=2, previous=previous) as host:
        bank.run(host, seconds=TAKE_OVER_S)
        assert bank.balances() == [10, 23, 43, 50]
        assert bank.epochs() == [(1, 1, False), (1, 2, False), (1, 3, False), (1, 4, True), (2, 1, False)]
        assert booked(host) == 50


class Particular(Till, name="Till"):
    """Cannot continue the state with a certain balance, which no rehearsal has seen."""

    @migrates(from_version=1)
    def from_first(self, before: Till) -> None:
        if before.cents == 110:
            raise ValueError("a balance of 110")


def test_a_version_that_fails_at_its_promotion_leaves_everything_to_the_previous_one(tmp_path: Path) -> None:
    bank = Bank(tmp_path)
    with (
        bank.replica(Till, 1, version=1) as old,
        bank.replica(Particular, 3, version=2, previous={1: [Till]}) as new,
    ):
        bank.deposit(10)
        bank.run(old, new)
        bank.deposit(100)
        bank.promote(2)
        bank.deposit(1)
        bank.run(old, new)
        assert isinstance(new.kernel.stopped, HandoverError)
        assert bank.balances() == [10, 110, -110], "nobody answers the last deposit"
        bank.rewind()
        bank.deposit(2)
        bank.run(old, new)
        bank.take_over(epoch=2)
        bank.run(old, new, seconds=TAKE_OVER_S)
        assert bank.balances() == [10, 110, -110, 111, 113]
        assert [epoch for epoch, _, _ in bank.epochs()] == [1, 1, 1, 1, 2, 2, 3]
