"""Services that start before their registration: those that were announced, and those with history.

Input: real replicas and commands on a stepped cluster, with a directory as store. Checked: the invariants of
docs/internals/starts.md.
"""

import logging
import re
import shutil

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer._records._bodies import read_record
from sequencer._records._starts import ServiceStart
from sequencer.admin import Admin
from sequencer.backup import BackupStores, LogPoint, StoredCluster
from sequencer.cli.status import headlines
from sequencer.errors import ConfigError, RefusedError, RejectedError, SubscriptionEndedError
from sequencer.performance import judge
from sequencer.performance.samples import Arrival, Look, ServiceLook
from sequencer.replay import ClusterLog, Replayer, run_drill
from sequencer.service import native
from sequencer.service._sampler import Sampler
from sequencer.service.echo import ECHO_COUNT, ECHO_MESSAGE, Echo
from sequencer.state_machine import Context, HandoverError, Kernel, StateMachine, handles, on_start, on_timer
from sequencer.testing import MemoryLog
from sequencer.types import FrameKind, service_id
from support.expected import expect, expect_error
from support.machines.bank import SERVICE, Balance, Bank, Deposit, FragileTill, Till
from support.stepped.backup import Backup
from support.stepped.cluster import SteppedCluster

HELD = {"hold_bytes": 1 << 30}
HISTORY = {"start": "history", **HELD}


class Instalments(StateMachine):
    """Pays each deposit out in three steps, a minute apart by the clock of the deposit. It greets with -1."""

    def __init__(self) -> None:
        self.paid = 0

    @on_start
    def greet(self, ctx: Context) -> None:
        ctx.emit(Balance(-1))

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        ctx.schedule("pay", payload=(3, ctx.time_ns + 60 * 10**9), at=ctx.time_ns + 60 * 10**9)

    @on_timer("pay")
    def pay(self, step: tuple[int, int], ctx: Context) -> None:
        left, next_ns = step[0] - 1, step[1] + 60 * 10**9
        self.paid += 1
        ctx.emit(Balance(self.paid))
        if left:
            ctx.schedule("pay", payload=(left, next_ns), at=next_ns)


@pytest.fixture
def backup(tmp_path):
    return Backup(tmp_path)


@pytest.fixture
def bank(tmp_path, backup):
    """A cluster with a past of 3 cents, in which the service is not registered."""
    bank = Bank(tmp_path, backup.cluster, is_registered=False)
    bank.frames_per_event = None
    bank.deposit(1)
    bank.deposit(2)
    return bank


@pytest.fixture
def admin(bank):
    return Admin(bank.cluster.connection, bank.cluster.environment)


def run(bank, number=1, machine=Till, seconds=2.0, **settings):
    """Run a replica for a while, and stop it with a snapshot."""
    with bank.replica(machine, number, **settings) as host:
        bank.run(host, seconds=seconds)
        host.save()


def store_and_trim(backup):
    """Let the store `regular` get the whole log, and trim it on the node."""
    backup.start("regular")
    floor = backup.cluster.end_segment()
    backup.wait_for_hold("regular", backup.publish())
    backup.cluster.trim(floor)
    return (backup.url("regular"),)


# Announcements.


def test_an_announced_service_answers_all_behind_the_announcement_and_nothing_before(bank, admin):
    assert admin.expect(["till"]).outcome == "admitted"
    bank.deposit(10)
    assert admin.expect(["till"]).outcome == "already_admitted"
    bank.deposit(20)
    run(bank, **HELD)
    bank.deposit(5)
    # From a snapshot, and without one.
    run(bank, **HELD)
    run(bank, 2, **HELD)
    assert bank.balances() == [10, 30, 35]
    assert (bank.cluster.status().expected, bank.cluster.status().services[0].diverged) == ((), ())


def test_names_of_one_announcement_share_its_position_and_later_ones_start_later(bank, admin):
    admin.expect(["a", "b"], readers=["report"])
    bank.deposit(1)
    admin.expect(["a", "b", "c"])
    a, b, c = bank.cluster.status().expected
    assert a.position == b.position < c.position
    assert (a.id, [one.name for one in bank.cluster.status().readers]) == (service_id("a"), ["report"])


def test_an_announcement_changes_nothing_for_a_known_service_even_if_it_is_deleted(bank, admin):
    run(bank, **HELD)
    assert admin.expect(["till"]).outcome == "already_admitted"
    admin.service("till", service_id=SERVICE).delete()
    assert admin.expect(["till"]).outcome == "already_admitted"


def test_a_name_that_never_arrives_holds_the_log_visibly_until_it_is_deleted(bank, admin):
    admin.expect(["typo"])
    floor = bank.cluster.end_segment()
    bank.cluster.start_node()
    with pytest.raises(RefusedError) as raised:
        admin.trim(floor)
    assert raised.value.kind == "trim_held" and "typo" in str(raised.value)
    shown = "\n".join(headlines(admin.status()))
    expect(shown)
    assert "`sequencer service delete typo`" in shown
    admin.service("typo").delete()
    assert admin.trim(floor).outcome == "admitted"
    assert bank.cluster.status().expected == ()


def test_a_name_that_was_withdrawn_starts_at_its_next_announcement(bank, admin, monkeypatch):
    monkeypatch.setattr("support.machines.bank.SERVICE", service_id("till"))
    admin.expect(["till"])
    bank.deposit(10)
    admin.service("till").delete()
    admin.expect(["till"])
    bank.deposit(20)
    run(bank, **HELD)
    assert bank.balances() == [20]
    log = ClusterLog(bank.cluster.connection, bank.cluster.environment)
    report = Replayer([Till], service=service_id("till")).run(log)
    assert (report.is_equal, report.outputs) == (True, 1)


def test_a_snapshot_from_before_the_registration_is_not_used(bank, admin):
    admin.expect(["till"])
    bank.deposit(10)
    with bank.replica(Till, 1, role="client") as host:
        with pytest.raises(RejectedError) as raised:
            bank.run(host)
        assert raised.value.kind == "reserved_kind"
        host.save()
    assert list((bank.directory / "1").glob("snapshot-*"))
    bank.register()
    run(bank)
    assert bank.balances() == [10]


def test_a_kernel_that_was_not_told_the_start_stops_at_the_registration(bank, admin):
    admin.expect(["till"])
    bank.deposit(10)
    at = bank.register()
    kernel = Kernel([Till], service=SERVICE, version=1)
    with expect_error(HandoverError) as stop:
        kernel.apply_frames(bank.log.data, 0)
    assert stop.value.position == at


def test_the_route_announces_under_a_lease_and_refuses_bad_names(bank, admin):
    body = {"services": ["a", "b"], "readers": ["report"]}
    assert admin.change("POST", "/v1/expect", body, take_lease=True).outcome == "admitted"
    assert admin.change("POST", "/v1/expect", body).outcome == "already_admitted"
    assert [one.name for one in bank.cluster.status().expected] == ["a", "b"]
    for wrong in ([], ["c", ""], ["c", "d,e"], ["x" * 65], [f"{number:060}" for number in range(20)]):
        with expect_error(RefusedError):
            admin.change("POST", "/v1/expect", {"services": wrong})
    with expect_error(ConfigError):
        admin.expect("abc")
    assert len(bank.cluster.status().expected) == 2


def test_below_version_4_both_starts_are_refused_and_nothing_is_registered(tmp_path):
    bank = Bank(tmp_path, SteppedCluster(cluster_version=3), is_registered=False)
    with pytest.raises(RejectedError) as raised:
        Admin(bank.cluster.connection, bank.cluster.environment).expect(["till"])
    assert raised.value.kind == "not_finalized" and "sequencer finalize" in str(raised.value)
    with expect_error(RejectedError) as raised:
        run(bank, **HISTORY)
    assert raised.value.kind == "not_finalized"
    assert bank.cluster.status().services == ()


# History.


def events(caplog):
    return [getattr(one, "facts", {}).get("event") for one in caplog.records]


def test_history_builds_the_state_without_outputs_and_replicas_follow_the_log(bank, caplog):
    run(bank, **HISTORY)
    assert bank.balances() == []
    bank.deposit(10)
    with caplog.at_level(logging.WARNING):
        run(bank, 2, **HELD)
    assert "start_registration_ignored" in events(caplog)
    bank.deposit(10)
    run(bank, **HISTORY)
    assert bank.balances() == [13, 23]


def test_a_service_that_exists_gets_no_history(bank, caplog):
    run(bank, **HELD)
    bank.deposit(10)
    run(bank, 2, **HISTORY)
    assert bank.balances() == [10]
    assert "start_history_ignored" in events(caplog)


def test_history_ends_at_an_earlier_announcement(bank, admin):
    admin.expect(["till"])
    bank.deposit(10)
    run(bank, **HISTORY)
    assert bank.balances() == [13]


@pytest.mark.parametrize("machine", [Echo, native.Echo])
def test_history_works_in_both_languages(bank, machine):
    payload = msgspec.msgpack.encode([b"x"])
    for _ in range(3):
        bank.publish(payload, ECHO_MESSAGE)
    with bank.replica(machine, 1, **HISTORY) as host:
        bank.run(host, seconds=2)
        at = bank.publish(payload, ECHO_MESSAGE)
        bank.run(host)
        assert [one.cause for one in bank.log.frames(kind=FrameKind.OUTPUT)] == [at]
        assert msgspec.msgpack.decode(bank.query(host, b"\x90", ECHO_COUNT, at)[1])[0] == 4


def test_timers_that_were_due_before_the_start_send_nothing_even_in_a_chain_across_a_silence(bank):
    # Both deposits have two instalments due, although the log has no frame at which they could have run.
    bank.cluster.jump(150)
    run(bank, machine=Instalments, tick_s=0.1, **HISTORY)
    assert bank.balances() == []
    bank.cluster.jump(60)
    run(bank, machine=Instalments, **HISTORY)
    assert bank.balances() == [5, 6]


def test_on_start_of_an_announced_service_sends_its_outputs(bank, admin):
    admin.expect(["till"])
    run(bank, machine=Instalments, **HELD)
    assert bank.balances() == [-1]


def test_a_halt_in_the_history_is_skipped(bank):
    poison = bank.deposit(13)
    with bank.replica(FragileTill, 1, **HISTORY) as host:
        bank.run(host, seconds=2)
        assert host.kernel.stopped.position == poison
        bank.skip(poison)
        bank.deposit(10)
        bank.run(host)
    assert bank.balances() == [13]


def test_a_state_from_the_middle_of_the_history_goes_on_without_outputs(bank):
    run(bank, **HISTORY)
    at = bank.deposit(10)
    registration = bank.log.frames(kind=FrameKind.SERVICE_REGISTRATION)[0]
    start = ServiceStart.of(
        registration.payload,
        sequence=registration.source_sequence,
        cause=registration.cause,
        schema_version=registration.schema_version,
    )
    for cut in (frame.end for frame in bank.log.frames()):
        kernel = Kernel([Till], service=SERVICE, version=1)
        assert kernel.begin_at(start)
        kernel.apply_frames(bank.log.data[:cut], 0)
        # The snapshot alone knows where the history ends.
        kernel = Kernel.restore(kernel.snapshot(), [Till], service=SERVICE, version=1)
        kernel.apply_frames(bank.log.data[cut:], cut)
        assert [(one[2], one[3]) for one in kernel.outputs(1000).records] == [
            (at, msgspec.msgpack.encode(Balance(13)))
        ]


def test_status_samples_and_verdicts_say_that_the_history_is_being_read(bank, admin):
    poison = bank.deposit(13)
    # This replica stays in the history.
    with bank.replica(FragileTill, 1, **HISTORY) as host:
        bank.run(host, seconds=2)
        sample = msgspec.structs.replace(Sampler(host, host.settings).take(), is_halted=False)
    bank.cluster.run(0.1)
    end = bank.cluster.status().services[0].start.position
    expect(why := admin.services()[0].why)
    assert str(end) in why
    arrivals = {1: Arrival(at_s=1.0, time_ns=1, commit=end, sample=sample)}
    service = ServiceLook(name="till", epoch=1, last_input=poison, inputs=3, arrivals=arrivals)
    (figures,) = judge([Look(at_s=1.0, node=1, term=1, commit=end, services={SERVICE: service})]).services
    expect(figures.why_unknown)
    assert re.findall(r"\d+", figures.why_unknown) == [str(poison), str(end)]
    with bank.replica(Till, 2, **HISTORY) as host:
        bank.run(host, seconds=2)
        assert (Sampler(host, host.settings).take().history_end, admin.services()[0].state) == (0, "up")


@pytest.mark.parametrize("has_store", [False, True])
def test_without_the_whole_history_nothing_enters_the_log(bank, backup, has_store):
    stores = store_and_trim(backup)
    backup.program.kill()
    backup.path("regular", 0).unlink()
    end = bank.log.end
    with expect_error(SubscriptionEndedError) as raised:
        run(bank, stores=stores if has_store else (), **HISTORY)
    assert problem_of(raised.value).code == "log_is_gone"
    assert [read_record(one) for one in bank.log.frames(end) if one.kind != FrameKind.TICK] == []


def test_history_comes_from_the_store_also_across_a_restore_and_a_replay_agrees(bank, backup):
    stores = store_and_trim(backup)
    backup.program.kill()
    backup.restore()
    bank.requester = backup.cluster.requester
    bank.deposit(4)
    backup.start("regular")
    run(bank, stores=stores, seconds=4, **HISTORY)
    bank.deposit(10)
    shutil.rmtree(bank.directory / "1")
    run(bank, stores=stores, seconds=4, **HISTORY)
    assert bank.balances() == [17]
    backup.publish()
    log = ClusterLog(backup.connection("regular"), backup.cluster.environment)
    report = Replayer([Till], service=SERVICE).run(log)
    assert (report.is_equal, report.outputs, report.messages) == (True, 1, 4)


def test_an_announcement_survives_a_restore(bank, backup, admin):
    admin.expect(["till"])
    bank.deposit(10)
    stores = (backup.url("regular"),)
    backup.start("regular")
    backup.publish()
    backup.program.kill()
    backup.restore()
    backup.start("regular")
    run(bank, stores=stores, seconds=4, **HELD)
    assert bank.balances() == [10]


def test_a_replay_may_end_in_the_history(bank):
    until = bank.log.end
    bank.deposit(4)
    run(bank, **HISTORY)
    kernels, log = [], ClusterLog(bank.cluster.connection, bank.cluster.environment)
    assert Replayer([Till], service=SERVICE).run(log, until=until, on_end=kernels.append).is_equal
    assert kernels[0].machine(Till).cents == 3


def test_a_memory_log_starts_a_service_with_history():
    log = MemoryLog()
    log.publish(Deposit(3))
    till = log.start(Till, start="history")
    log.publish(Deposit(10))
    till.restart()
    log.publish(Deposit(1))
    assert till.outputs == [Balance(13), Balance(14)]
    log.check()


def test_a_backup_counts_an_announced_name_and_a_drill_replays_the_history(bank, backup, admin, monkeypatch):
    monkeypatch.setattr("support.machines.bank.SERVICE", service_id("till"))
    backup.start("regular")
    admin.expect(["till"])
    at = backup.publish()
    stores = BackupStores([backup.url("regular")])
    ((_, name, needs_from),) = StoredCluster(stores.stores, backup.uuid).state_at(LogPoint()).services()
    assert (name, 0 < needs_from < at) == ("till", True)
    bank.deposit(10)
    run(bank, **HISTORY)
    backup.publish()
    report = run_drill(stores, ["support.machines.bank:Till"], service="till").report
    assert (report.is_equal, report.outputs, bank.balances()) == (True, 1, [13])
