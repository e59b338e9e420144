"""The mode of a replica decides what leaves it.

Input: logs that lead a replica through each mode, on a stepped cluster. In each mode, the replica also meets a new
input, a marker and a query. Checked: everything that it sends or saves, with its mode at that moment.
"""

import contextlib
from collections import defaultdict, deque

import pytest
from sequencer._problems import problem_of
from sequencer.service import Mode
from sequencer.service._divergence import DivergenceError
from sequencer.types import FrameKind
from support.machines.bank import Bank, FragileTill, Till, WrongTill

REPORTS = {FrameKind.PROGRESS: "digest", FrameKind.DIVERGENCE_REPORT: "divergence"}


def deliver_slowly(client):
    """Return one event for each poll, so that a replica spends whole turns in modes that it would rush through."""
    events, poll, subscribe = deque(), client.poll, client.subscribe

    def poll_one(*args, **kwargs):
        if not events:
            events.extend(poll(*args, **kwargs))
        return [events.popleft()] if events else []

    def subscribe_anew(*args, **kwargs):
        for event in [one for one in events if one[0] == "frames"]:
            events.remove(event)
        subscribe(*args, **kwargs)

    client.poll, client.subscribe = poll_one, subscribe_anew


@contextlib.contextmanager
def watched(bank, machine, number, **settings):
    """Start a replica; yield a function that runs it, and what it has done in each mode that it has been in."""
    deeds = defaultdict(set)

    def watch(owner, name, deed_of, *, is_passed_on=True):
        method = getattr(owner, name)

        def call(*args, **kwargs):
            deeds[host.mode] |= {deed_of(*args)} - {None}
            return method(*args, **kwargs) if is_passed_on else None

        setattr(owner, name, call)

    def run():
        for _ in range(100):
            # The state machine knows no queries, so its refusal shows that it was asked.
            host.queries.on_wanted(1, 0, 10**9, (999, 1, b""), 0.0)
            deeds[host.mode] |= set()
            try:
                host.turn()
            finally:
                deeds[host.mode] |= set()

    with bank.replica(machine, number, **settings) as host:
        client = host._native
        deliver_slowly(client)
        watch(client, "send_pending", lambda _: "output" if host.kernel.unsent_len else None)
        watch(client, "command", lambda kind, _: REPORTS.get(kind))
        watch(
            client,
            "refuse_query",
            lambda _, why, __: "answer" if why == "unknown_query" else None,
            is_passed_on=False,
        )
        watch(host.snapshots._writer, "save", lambda *_: "snapshot")
        yield run, deeds
        host.save()


def tempt(bank):
    """Give a replica a reason to send an output and a digest, and to take a snapshot."""
    bank.deposit(1)
    bank.mark()


@pytest.fixture
def bank(tmp_path):
    """A log with one deposit, which replica 1 has answered with checked code. It has no snapshot."""
    bank = Bank(tmp_path)
    bank.deposit(10)
    with bank.replica(Till, 1, check_code=True) as host:
        bank.run(host)
    assert bank.balances() == [10]
    return bank


def test_a_running_replica_does_everything_and_a_stopped_one_only_sends_what_it_had(bank):
    with watched(bank, FragileTill, 2, check_code=False) as (run, deeds):
        tempt(bank)
        run()
        assert deeds == {Mode.RUNNING: {"output", "digest", "answer", "snapshot"}}
        bank.deposit(2)
        poison = bank.deposit(13)
        tempt(bank)
        run()
        assert deeds[Mode.STOPPED] <= {"output"} and bank.balances() == [10, 11, 13]
        bank.skip(poison)
        run()
    assert bank.balances() == [10, 11, 13, 14]


def test_a_replica_that_differs_only_reports_that(bank):
    tempt(bank)
    with (
        pytest.raises(DivergenceError) as raised,
        watched(bank, WrongTill, 2, check_code=False) as (run, deeds),
    ):
        run()
    assert problem_of(raised.value).code == "service_diverged"
    assert deeds[Mode.DIVERGED] == {"divergence"}


def test_a_service_that_halts_only_saves_the_reports(bank):
    bank.report(3, bank.deposit(1))
    tempt(bank)
    with watched(bank, Till, 2) as (run, deeds):
        run()
    assert deeds[Mode.HALTED] == {"snapshot"} and deeds[Mode.RECOMPUTED] <= {"output"}
    assert bank.balances() == [10, 11], "only the deposit in front of the report has an answer"


def test_changed_code_does_nothing_until_it_has_passed_and_then_reports_the_markers(bank):
    tempt(bank)
    with watched(bank, FragileTill, 1, check_code=True, replicas=1) as (run, deeds):
        run()
    assert deeds[Mode.CHECKING] == set()
    marker = bank.log.frames(kind=FrameKind.SNAPSHOT_MARKER)[-1]
    assert marker.end in [frame.cause for frame in bank.log.frames(kind=FrameKind.PROGRESS)]
    assert bank.balances() == [10, 11]


def test_changed_code_that_stops_where_others_went_on_does_nothing(bank):
    bank.deposit(1)
    bank.deposit(13)
    with bank.replica(Till, 2) as other:
        bank.run(other)
    tempt(bank)
    with watched(bank, FragileTill, 1, check_code=True) as (run, deeds):
        run()
    assert deeds == {Mode.CHECKING: set(), Mode.CHECK_STOPPED: set()}


def test_changed_code_that_stops_at_an_unhandled_input_answers_the_inputs_before_it(bank):
    bank.deposit(1)
    bank.deposit(13)
    with watched(bank, FragileTill, 1, check_code=True) as (run, deeds):
        run()
    assert (deeds[Mode.CHECKING], deeds.get(Mode.CHECK_STOPPED, set())) == (set(), set())
    assert bank.balances() == [10, 11]


def test_wrong_code_leaves_no_digest_and_no_snapshot_for_the_previous_code(tmp_path):
    bank = Bank(tmp_path)
    with bank.replica(Till, 1, check_code=True) as host:
        bank.run(host)
    # The wrong code passes the marker before it reads the output that proves it wrong.
    tempt(bank)
    with bank.replica(Till, 2) as other:
        bank.run(other)
    with (
        pytest.raises(DivergenceError) as raised,
        watched(bank, WrongTill, 1, check_code=True) as (run, deeds),
    ):
        run()
    assert problem_of(raised.value).code == "code_differs"
    assert deeds == {Mode.CHECKING: set(), Mode.REJECTED: set()}
    bank.deposit(2)
    with bank.replica(Till, 1, check_code=True) as host:
        bank.run(host)
    assert bank.balances() == [1, 3]


def test_the_first_code_in_a_directory_takes_snapshots_during_its_check(bank):
    tempt(bank)
    with watched(bank, Till, 2, check_code=True) as (run, deeds):
        run()
    assert deeds[Mode.CHECKING] == {"snapshot"}
