"""The log names each build of a service, and any other build proves itself first. No option is needed for that.

Input: real replicas on a stepped cluster. Checked: who is compared, what the log records, and the books.
"""

import pytest
from sequencer import _native
from sequencer._problems import problem_of
from sequencer._records._switch_records import Converted, SwitchMethod
from sequencer.errors import FailedError, RejectedError
from sequencer.service import Mode
from sequencer.service._check_extent import OUTPUTS_MIN
from sequencer.state_machine import migrates
from sequencer.types import FrameKind
from support.expected import expect, expect_error
from support.machines.bank import SERVICE
from support.machines.code_checks import (
    DoublePoints,
    InventingTill,
    Points,
    SameFeeTill,
    SamePoints,
    SameTill,
    is_refused,
    outcome,
    with_store,
)
from support.machines.switching_bank import FeeTill, FreeTill, SwitchingBank


class RareFeeTill(FreeTill, name="Till"):
    """Differs only for one amount."""

    fee = staticmethod(lambda cents: int(cents == 7))


@pytest.fixture
def bank(tmp_path):
    bank = SwitchingBank(tmp_path, hold_bytes=0)
    yield bank
    bank.kill()


def start(bank, machine, number, **options):
    """Start a replica, and return its error once the leader has told it whether it needs a check."""
    host = bank.start(machine, number, may_fail=True, **options)
    program = bank.replicas[number].program
    bank.cluster.run_until(lambda: program.error or (host.reader.has_read_all and host.mode is Mode.RUNNING))
    bank.cluster.run(0.1)
    assert not bank.log.frames(kind=FrameKind.DIVERGENCE_REPORT)
    if program.error:
        bank.kill(number)
    return program.error


def builds(bank):
    found = _native.find_records(bytes(bank.log.data), at=0, service=SERVICE)
    return [fields | {"at": at} for at, _, name, fields in found if name == "build"]


def test_a_changed_rule_is_refused_and_a_harmless_change_is_recorded_with_its_evidence(bank):
    assert start(bank, FreeTill, 10) is None
    bank.deposit(100)
    bank.deposit(5)
    bank.check_books()
    assert is_refused(start(bank, FeeTill, 11))
    assert start(bank, SameTill, 12) is None
    first, second = builds(bank)
    assert (first["compared"], second["compared"], second["checked_from"]) == (0, 2, 0)
    assert second["build"] == bank.replicas[12].host.snapshots.build.own != first["build"]
    assert bank.replicas[12].host.outputs == 0
    bank.kill(10)
    bank.deposit(1)
    bank.check_books()


def test_the_named_build_starts_without_a_check_and_an_earlier_one_needs_it_again(bank):
    start(bank, FreeTill, 10)
    bank.deposit(100)
    assert start(bank, FreeTill, 11) is None
    assert not bank.log.frames(kind=FrameKind.SNAPSHOT_MARKER) and len(builds(bank)) == 1
    assert start(bank, RareFeeTill, 12) is None, "the log has no deposit that shows its rule"
    bank.kill(10, 11)
    bank.deposit(7)
    bank.cluster.run_until(lambda: bank.balances() == [100, 106])
    assert is_refused(start(bank, FreeTill, 10))
    assert bank.replicas[12].host.mode is Mode.RUNNING


def test_log_from_before_its_check_runs_under_a_build_only_to_be_compared(bank):
    start(bank, FreeTill, 10)
    bank.deposit(7)
    bank.check_books()
    bank.replicas[10].host.save()
    bank.kill(10)
    assert start(bank, RareFeeTill, 10, check_code=False) is None
    assert is_refused(start(bank, RareFeeTill, 11))
    assert bank.replicas[10].host.mode is Mode.RUNNING


def test_a_plain_restart_compares_the_state_that_the_previous_code_has_left(bank):
    bank.options["replicas"] = 1
    start(bank, Points, 10)
    bank.cluster.run(1.5)
    digests = len(bank.log.frames(kind=FrameKind.PROGRESS))
    bank.deposit(100)
    bank.cluster.run(0.05)
    bank.replicas[10].host.save()
    bank.kill(10)
    assert len(bank.log.frames(kind=FrameKind.PROGRESS)) == digests, "no digest covers the deposit"
    assert is_refused(start(bank, DoublePoints, 10))
    assert start(bank, SamePoints, 10) is None


def test_a_few_equal_outputs_behind_a_stored_snapshot_are_not_enough(bank):
    bank.options["check_code"] = True
    store_snapshot = with_store(bank)
    bank.deposit(7)
    store_snapshot()
    bank.deposit(100)
    bank.check_books()
    assert is_refused(outcome(bank, RareFeeTill))
    store_snapshot()
    for _ in range(OUTPUTS_MIN):
        bank.deposit(1)
    bank.check_books()
    assert outcome(bank, SameTill, 12) is None
    assert builds(bank)[-1]["compared"] == OUTPUTS_MIN


def test_other_code_than_the_promoted_one_is_refused_before_the_log_names_a_build(bank):
    bank.start_version(FreeTill, 1)
    bank.deposit(100)
    bank.start_version(FeeTill, 2, previous={1: [FreeTill]})
    host = bank.start(FeeTill, 30, previous={1: [FreeTill], 2: [FeeTill]})
    bank.switch(2, method=SwitchMethod.IN_PROCESS)
    bank.deposit(100)
    bank.check_books()
    host.save()
    bank.begin_switch(3, method=SwitchMethod.IN_PROCESS, votes=1, code=host.identity.code)
    bank.cluster.run_until(lambda: len(bank.records(Converted)) == 2)
    bank.kill()
    assert not bank.whereabouts().builds
    assert problem_of(start(bank, InventingTill, 30, previous={2: [FeeTill]})).code == "code_unchecked"
    assert start(bank, FeeTill, 30, previous={2: [FeeTill]}) is None


@pytest.mark.parametrize("loses_disk", [False, True])
def test_previous_code_is_part_of_the_build_while_it_answers(bank, loses_disk):
    bank.options["replicas"] = 1
    start(bank, FreeTill, 10)
    host = bank.start(FeeTill, 20, previous={1: [FreeTill]})
    bank.cluster.run_until(lambda: host.reader.has_read_all)
    bank.switch(2, method=SwitchMethod.IN_PROCESS, votes=1)
    bank.kill(10)
    bank.cluster.run(0.5)
    bank.switch(1, runner=2, method=SwitchMethod.IN_PROCESS, votes=1)
    bank.deposit(100)
    bank.check_books()
    host.save()
    bank.kill(20, loses_disk=loses_disk)
    assert is_refused(start(bank, FeeTill, 20, previous={1: [SameFeeTill]}))
    assert start(bank, FeeTill, 20, previous={1: [FreeTill]}) is None
    assert not bank.replicas[20].host.snapshots.code.is_new
    bank.deposit(100)
    bank.check_books()


def test_previous_code_is_no_part_of_the_build_while_the_own_code_answers(bank):
    start(bank, FreeTill, 10)
    bank.start_version(FeeTill, 2, previous={1: [FreeTill]})
    bank.switch(2, method=SwitchMethod.IN_PROCESS)
    bank.cluster.run_until(lambda: bank.whereabouts().base and bank.whereabouts().builds)
    named = builds(bank)
    assert start(bank, FeeTill, 22) is None
    assert builds(bank) == named


class NotingTill(FeeTill, name="Till"):
    """Its conversion shows in no output."""

    @migrates(from_version=1)
    def convert(self, before: FreeTill) -> None:
        self.ballast = b"converted"


class StillNotingTill(NotingTill, name="Till"):
    """Another build with the same behaviour."""


@pytest.mark.parametrize("number", [20, 21], ids=["in place", "empty disk"])
def test_a_build_that_has_dropped_the_migration_of_its_epoch_is_refused(bank, number):
    store_snapshot = with_store(bank)
    bank.options["snapshot_bytes"] = 4096
    bank.start(NotingTill, 20, standby=True)
    bank.cluster.run(1.0)
    assert isinstance(bank.switch(2, votes=1), Converted)
    bank.kill(10)
    for _ in range(3):
        store_snapshot()
        for _ in range(OUTPUTS_MIN):
            bank.deposit(1)
        bank.check_books()
    if number == 20:
        bank.kill(20)
    for _ in range(2):
        error = start(bank, FeeTill, number)
        assert isinstance(error, FailedError)
        expect(error)
    assert start(bank, StillNotingTill, number) is None
    bank.cluster.run(0.1)
    assert builds(bank)[-1]["checked_from"] > bank.whereabouts().base.position, "it has not converted"


def test_clients_send_no_version_that_an_active_handler_cannot_read(bank):
    bank.publish(b"", 401, 2)
    start(bank, FreeTill, 10)
    with expect_error(RejectedError) as raised:
        bank.publish(b"", 401, 2)
    assert raised.value.kind == "unknown_schema"
    bank.deposit(1)
