"""The rounds of standbys and observers beside an active version, with real replicas on a stepped cluster.

Input: new versions with wrong state, queries, migrations, timers and invariants; quiet and busy services; lost disks; a
halted version. Checked: what the reports and the log say, and how many rounds that takes.
"""

import contextlib
import re
import shutil

import msgspec
import pytest
from sequencer._records._switch_records import (
    Exported,
    ExportPurpose,
    ExportWanted,
    Objection,
    encode,
    read_records,
)
from sequencer.canary import CanaryState, read_expectation, unmet
from sequencer.canary._report import find_unmet, shortened
from sequencer.canary.report_file import REPORT
from sequencer.service import echo, native, open_replica
from sequencer.service._trial._canary_objections import UNACCEPTABLE
from sequencer.types import FrameKind
from support.expected import expect
from support.machines.bank import SERVICE, Bank, Deposit
from support.machines.books import (
    FATAL,
    REMINDED,
    Books,
    Chiming,
    Dearer,
    Doubling,
    Erratic,
    Forgetting,
    Fragile,
    Leaking,
    Retyped,
    Strict,
    WrongIndex,
    WrongQuery,
    WrongSign,
)
from support.promotions import brief
from support.stepped.cluster import SteppedCluster


class Stage(Bank):
    """All replicas run whenever time passes."""

    def __init__(self, directory, stack, cluster=None, *, is_observer):
        super().__init__(directory, cluster, is_registered=False)
        self._stack, self._is_observer, self._stacks = stack, is_observer, {}

    def start(self, machine, number, version, stores=(), seconds=0.5, **options):
        program = self.cluster.program()
        stack = self._stacks[number] = self._stack.enter_context(contextlib.ExitStack())
        stack.callback(program.kill)
        settings = self.settings(number, version=version, tick_s=0.5, stores=stores)
        host = stack.enter_context(
            open_replica(settings, [machine], environment=program.environment, **options)
        )
        host.begin()
        program.run(host.turn)
        self.cluster.run(seconds)
        return host

    def canary(self, machine, *expected, number=2, active=Books, seconds=0.5):
        how = {"previous": {1: [active]}} if self._is_observer else {"standby": True}
        return self.start(
            machine,
            number,
            2,
            expectations=[read_expectation(f"{it}=why") for it in expected],
            seconds=seconds,
            **how,
        )

    def kill(self, number):
        self._stacks.pop(number).close()

    def pay(self, *deposits, seconds=1.5):
        positions = [self.deposit(cents) for cents in deposits]
        self.cluster.run(seconds)
        return positions

    def ask_fees(self):
        client = self.requester.client
        client.query_service(SERVICE, b"\x80", timeout_s=1, schema_id=406, schema_version=1, at_least=0)
        self.requester.next_event("query_answered")

    def request_round(self, version):
        body = encode(ExportWanted(purpose=ExportPurpose.REHEARSAL, version=version))
        self.requester.command(FrameKind.CLUSTER_VERSION, body, source_id=SERVICE)
        self.cluster.run(0.5)

    def records(self, kind):
        return [it for *_, it in read_records(self.log.data, 0, service=SERVICE) if isinstance(it, kind)]


@pytest.fixture(params=["standby", "observer"])
def stage(request, tmp_path):
    with contextlib.ExitStack() as stack:
        yield Stage(tmp_path, stack, is_observer=request.param == "observer")


@pytest.fixture
def running(stage):
    stage.start(Books, 1, 1)
    stage.pay(500, seconds=0.1)
    return stage


only_standby = pytest.mark.parametrize("stage", ["standby"], indirect=True)


def reasons(host, **gates):
    return "; ".join(unmet(host.canary.report, brief(**gates)))


def facts(host):
    """Return the facts of each unmet condition, by its code."""
    return {one.code: one.facts for one in find_unmet(host.canary.report, brief())}


def is_ready(caplog):
    """Return whether a replica has logged that it is ready."""
    return any(getattr(one, "facts", {}).get("event") == "ready" for one in caplog.records)


def test_a_good_version_passes_on_a_quiet_service_and_then_costs_nothing(running):
    first, second = running.canary(Books), running.canary(Books, number=3)
    assert reasons(first, min_messages=0) == ""
    running.ask_fees()
    running.pay(7)
    assert (reasons(first), reasons(second)) == ("", "")
    requests = len(running.records(ExportWanted))
    running.cluster.run(12)
    assert len(running.records(ExportWanted)) == requests
    one, other = (host.canary.report.rounds[-1] for host in (first, second))
    assert (one.request, one.digest) == (other.request, other.digest)
    assert one.digest and one.age_s < 1


@pytest.mark.parametrize(
    ("machine", "names"),
    [(WrongSign, ["Books.fees", "GetFees"]), (WrongQuery, ["GetFees"]), (WrongIndex, ["GetFees"])],
)
def test_wrong_state_and_wrong_answers_never_pass_unless_they_are_declared(running, machine, names):
    host = running.canary(machine)
    running.ask_fees()
    running.deposit(7)
    running.cluster.run_until(lambda: not reasons(host) or host.canary.report.mismatches)
    assert [one.name for one in host.canary.report.mismatches] == names
    assert f"--expect {names[0]}=REASON" in reasons(host)
    running.kill(2)
    host = running.canary(machine, *names[1:], "Books.cents")
    assert names[0] in reasons(host), "other declarations hide nothing, and a restart forgets nothing"
    running.kill(2)
    host = running.canary(machine, *names)
    running.pay(8)
    assert (reasons(host), host.canary.report.starts) == ("", 1), "new declarations are no restart"


def test_a_message_counts_only_once_the_state_behind_it_was_compared(running):
    host = running.canary(Books)
    host.canary.trial.pace.next_s = float("inf")
    running.pay(7, 8, seconds=2.5)
    assert (host.canary.report.compared, "it has not compared the state yet" in reasons(host)) == (2, True)
    running.request_round(2)
    assert reasons(host, min_messages=2) == ""


def test_a_migration_that_changes_a_value_is_a_difference_and_a_loss(running):
    host = running.canary(Doubling)
    assert facts(host)["state_differs"]["name"] == "Books.fees"
    assert facts(host)["no_way_back"] == {"lost": ["Books.fees"]}
    expect(host.canary.report.mismatches[0])


def test_a_declared_output_excuses_no_attribute(running):
    host = running.canary(Dearer, "Balance.cents", "Books.cents")
    running.pay(4711)
    assert (host.canary.report.expected, host.canary.report.differing) == (1, 0)
    assert [one.name for one in host.canary.report.mismatches] == ["Books.fees"]
    assert [one.count for one in running.records(Objection)] == [UNACCEPTABLE]


def test_invariants_count_also_for_declared_attributes(running):
    declared = "Balance.cents", "Books.cents", "Books.fees"
    good, bad = running.canary(Dearer, *declared), running.canary(Leaking, *declared, number=3)
    running.pay(4711)
    assert (reasons(good), good.canary.report.expected) == ("", 1)
    assert "Books.has_fees" in reasons(bad)
    running.pay(5)
    (objection,) = running.records(Objection)
    assert (objection.count, "Books.has_fees" in objection.text) == (UNACCEPTABLE, True)
    expect(objection.text, numbers=True)


def test_an_invariant_that_the_active_version_violates_blocks_only_while_it_lasts(running):
    host = running.canary(Strict)
    running.pay(-900)
    assert "Books.is_covered" in reasons(host)
    running.pay(900)
    assert (reasons(host), running.records(Objection)) == ("", [])


def test_the_log_keeps_the_findings_without_data_of_users(running):
    host = running.canary(Dearer)
    (cause,) = running.pay(4711)
    running.kill(2)
    shutil.rmtree(host.settings.state)
    again = running.canary(Dearer)
    (found,) = running.records(Objection)
    assert (found.version, found.epoch, found.count, found.cause) == (2, 1, 1, cause)
    assert found.code == again.identity.code != running.canary(Dearer, "Balance", number=3).identity.code
    assert "Deposit" in found.text and "4711" not in found.text
    expect(found.text, numbers=True)


def test_replicas_that_convert_differently_report_different_digests_for_one_round(running):
    hosts = running.canary(Erratic), running.canary(Erratic, number=3)
    one, other = (host.canary.report.rounds[-1] for host in hosts)
    assert (one.request == other.request, one.digest == other.digest) == (True, False)


def test_a_shortened_report_lacks_examples_but_no_finding(running):
    host = running.canary(WrongQuery)
    running.ask_fees()
    running.pay(7)
    dearer = running.canary(Dearer, number=3)
    running.pay(7)
    for report in (host.canary.report, dearer.canary.report):
        short = shortened(report, 10)
        assert list(unmet(short, brief())) == list(unmet(report, brief())) != []
        assert (short.differences, any(one.query for one in short.mismatches)) == ([], False)
        assert shortened(report, 10_000) == report


def test_a_pending_timer_of_another_type_blocks_until_it_has_run(running):
    running.pay(REMINDED, seconds=0.1)
    host = running.canary(Retyped)
    assert (host.canary.report.state, "remind" in reasons(host)) == (CanaryState.FAILED, True)
    running.cluster.run_until(lambda: not reasons(host, min_messages=0), 10)


@only_standby
def test_a_timer_is_not_counted_as_the_output_at_which_it_runs(stage):
    stage.start(Chiming, 1, 1)
    stage.pay(5)
    host = stage.canary(Chiming)
    stage.pay(7)
    assert {one.name for one in host.canary.report.messages.values()} == {"Deposit", "timer"}


def test_rounds_get_rare_under_steady_load(running):
    host = running.canary(Books)
    for _ in range(100):
        running.pay(7, seconds=0.2)
    assert 9 <= len(running.records(ExportWanted)) <= 13
    assert (reasons(host), host.canary.report.compared >= 95) == ("", True)


@only_standby
def test_a_failure_at_an_input_that_the_active_version_skips_is_no_difference(stage):
    stage.start(Fragile, 1, 1)
    stage.pay(500, seconds=0.1)
    hosts = stage.canary(Fragile), stage.canary(Books, number=3)
    _, fatal, _ = stage.pay(7, FATAL, 8)
    assert [host.canary.report.rounds[-1].position for host in hosts] == [fatal, fatal]
    stage.skip(fatal)
    stage.pay()
    stage.pay(9)
    assert [reasons(host) for host in hosts] == ["", ""]


@only_standby
def test_a_failure_at_an_input_that_the_active_version_answers_is_a_difference(running):
    host = running.canary(Fragile)
    _, fatal, _ = running.pay(7, FATAL, 8)
    (found,) = host.canary.report.differences
    assert (found.position, found.detail, host.canary.report.compared) == (fatal, "ZeroDivisionError: ", 2)


def test_behind_a_halt_a_message_that_the_code_cannot_read_blocks_until_it_is_skipped(stage):
    stage.start(Fragile, 1, 1)
    stage.pay(500, FATAL, seconds=0.1)
    stage.undeclare()
    newer = stage.publish(msgspec.msgpack.encode(Deposit(5)), 401, version=2)
    host = stage.canary(Books, active=Fragile)
    stage.pay()
    problem = host.canary.report.rounds[-1].problem
    assert {str(newer), "2", "401"} <= set(re.findall(r"\d+", problem))
    expect(problem)
    exports = len(stage.records(Exported))
    stage.skip(newer)
    stage.pay(7, seconds=7)
    assert (host.canary.report.rounds[-1].problem, len(stage.records(Exported))) == ("", exports)


@only_standby
def test_a_lower_version_rehearses_only_when_somebody_asks(stage):
    stage.start(Books, 1, 2)
    host = stage.start(Dearer, 2, 1, standby=True)
    stage.pay(7, seconds=6)
    assert stage.records(ExportWanted) == []
    stage.request_round(1)
    stage.pay(8, seconds=6)
    report = host.canary.report
    assert (len(report.rounds), report.differing, report.rounds[0].age_s > 4) == (1, 1, True)
    assert (len(stage.records(ExportWanted)), stage.records(Objection)) == (1, [])


@only_standby
def test_a_standby_does_not_look_ready_to_an_earlier_release(running):
    host = running.canary(Books)
    running.pay(7)
    assert (reasons(host), (host.settings.state / REPORT).exists()) == ("", False)


@only_standby
def test_a_standby_reads_again_what_its_backlog_could_not_take(running, monkeypatch):
    monkeypatch.setattr("sequencer.canary._backlog.BACKLOG_BYTES_MAX", 256)
    host = running.canary(Books)
    for _ in range(3):
        running.pay(*range(20, 40), seconds=1)
    running.pay()
    assert (reasons(host), host.canary.report.compared) == ("", 60)


@only_standby
def test_a_version_that_recomputes_runs_its_invariants(running):
    host = running.start(Strict, 2, 2, recomputes=True)
    running.pay(7)
    assert reasons(host) == ""
    running.pay(-900, seconds=2.5)
    assert "Books.is_covered" in reasons(host)


@only_standby
def test_a_standby_in_rust_compares_outputs_and_state(stage):
    stage.start(native.Echo, 1, 1)
    host = stage.start(native.Echo, 2, 2, standby=True)
    for payload in (b"one", b"two"):
        stage.publish(payload, echo.ECHO_MESSAGE)
    stage.pay()
    rounds = host.canary.report.rounds
    assert (reasons(host, min_messages=2), rounds[0].digest != rounds[-1].digest) == ("", True)


def test_in_a_cluster_without_records_observers_share_snapshot_markers(tmp_path):
    with contextlib.ExitStack() as stack:
        stage = Stage(tmp_path, stack, SteppedCluster(cluster_version=2), is_observer=True)
        stage.start(Books, 1, 1)
        good, bad = stage.canary(Books), stage.canary(WrongSign, number=3)
        stage.pay(7, seconds=4)
        assert (reasons(good), facts(bad)["state_differs"]["name"]) == ("", "Books.fees")
        assert good.canary.report.rounds[-1].request == bad.canary.report.rounds[-1].request
        markers = len(stage.log.frames(kind=FrameKind.SNAPSHOT_MARKER))
        stage.pay(seconds=8)
        assert (len(stage.log.frames(kind=FrameKind.SNAPSHOT_MARKER)), stage.records(object)) == (markers, [])


def test_a_pending_timer_without_a_method_is_a_loss_or_an_obstacle_if_a_frame_may_switch(running):
    running.pay(REMINDED, seconds=0.1)
    report = running.canary(Forgetting).canary.report
    if report.is_standby:
        expect(*report.rounds[-1].lost)
    else:
        expect(report.rounds[-1].problem)


@only_standby
def test_a_large_state_is_rehearsed_through_a_store_that_both_versions_need(stage, tmp_path, monkeypatch):
    monkeypatch.setattr("sequencer.hosting.exports.SMALL_BYTES_MAX", 0)
    stores = ((tmp_path / "store").as_uri(),)
    stage.start(Books, 1, 1, stores)
    with_store, without = stage.start(Books, 2, 2, stores, standby=True), stage.canary(Books, number=3)
    stage.pay(7)
    assert {one.place.value for one in stage.records(Exported)} == {"store"}
    assert (reasons(with_store), "--store" in reasons(without)) == ("", True)


def test_a_canary_calls_itself_ready_only_once_the_next_message_is_compared(running, caplog):
    caplog.set_level("INFO")
    host = running.canary(Dearer, seconds=0)
    running.cluster.run_until(lambda: is_ready(caplog))
    assert host.canary.trial.has_begun
    running.pay(7)
    assert host.canary.report.differing == 1


@only_standby
def test_a_canary_gets_ready_although_the_active_version_is_down(running, caplog):
    caplog.set_level("INFO")
    running.kill(1)
    running.canary(Books)
    running.cluster.run_until(lambda: is_ready(caplog), 6)
