"""A replica that cannot save goes on, tries again, and says so; `service snapshot` succeeds only with a saved one.

Real: the node, its admin endpoint, replicas, commands and files. A file of the state directory is made unwritable by a
link to /dev/full, or by a directory in its place.
"""

import contextlib
import json

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer.admin import Admin
from sequencer.cli.app import run
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import ExitCode
from sequencer.errors import FailedError, UnavailableError
from sequencer.hosting.failed_saves import PAUSE_S_MAX
from sequencer.hosting.snapshots import SnapshotDirectory, list_snapshots
from sequencer.monitoring.doctor import Check, diagnose
from sequencer.service import open_replica
from sequencer.service._replica_reports import ReplicaReports
from sequencer.service.metrics import ServiceCollector
from sequencer.state_machine import Context, handles
from support.machines.bank import SERVICE, Balance, Bank, Deposit, Till


class SharingTill(Till, name="Till"):
    """A deposit of 13 cents gives a list two references, which no snapshot can keep. One of 14 removes that."""

    orders: list[list[int]]
    disputed: list[list[int]]

    def __init__(self):
        super().__init__()
        self.orders, self.disputed = [[1]], []

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        self.cents += deposit.cents
        self.disputed = self.orders[:] if deposit.cents == 13 else []
        ctx.emit(Balance(self.cents))


class World(Bank):
    def __init__(self, directory, stack):
        super().__init__(directory)
        self.stack, self.full = stack, set()
        self.admin = Admin(self.cluster.connection, self.cluster.environment)
        self.service = self.admin.service(SERVICE)

    def start(self, number, machine=Till, **settings):
        program = self.cluster.program()
        host = self.stack.enter_context(
            open_replica(self.settings(number, **settings), [machine], environment=program.environment)
        )
        self.stack.callback(program.kill)
        host.begin()
        program.run(host.turn)
        self.cluster.run(1)
        return host

    def warnings(self):
        found = diagnose(self.admin.connection, checks=[Check.SERVICES], environment=self.admin.environment)
        return [one.code for one in found.findings if one.verdict == "warning"]

    def failing(self):
        problem = next(iter(self.service.health().warnings), None)
        return [] if problem is None else problem.facts["replicas"]


@pytest.fixture
def world(tmp_path, monkeypatch):
    save = SnapshotDirectory.save

    def save_on_full_disk(self, head, kernel):
        if int(self.path.name) in found.full:
            (self.path / f"new-snapshot-{head.position}").symlink_to("/dev/full")
        return save(self, head, kernel)

    monkeypatch.setattr(SnapshotDirectory, "save", save_on_full_disk)
    with contextlib.ExitStack() as stack:
        found = World(tmp_path, stack)
        monkeypatch.setattr(ConnectionOptions, "admin", lambda *_, **__: found.admin)
        yield found


def gauge(host):
    (metric,) = (it for it in ServiceCollector(host).collect() if it.name.endswith("_save_is_failing"))
    return metric.samples[0].value


def test_replicas_with_full_disks_go_on_and_save_once_there_is_space(world, capsys):
    world.full = {1, 2}
    hosts = [world.start(number, snapshot_bytes=4096) for number in (1, 2)]
    for _ in range(80):
        world.deposit(1)
    world.cluster.run(2)
    assert world.balances()[-1] == 80
    assert (world.failing(), world.warnings(), list(map(gauge, hosts))) == ([1, 2], ["save_failed"], [1, 1])
    assert run(["status"]) == ExitCode.OK
    assert "No space left on device" in capsys.readouterr().out
    assert [path.name for path in (world.directory / "1").iterdir()] == ["lock"], "no incomplete file stays"

    world.full = set()
    world.cluster.run_until(lambda: not any(map(gauge, hosts)), PAUSE_S_MAX)
    world.cluster.run(1)
    assert (world.failing(), world.warnings()) == ([], [])
    assert list_snapshots(world.directory / "1")


def test_the_stores_get_a_snapshot_once_there_is_space(world):
    world.full = {1}
    host = world.start(1, stores=(str(world.directory / "store"),))
    marker = world.mark()
    world.cluster.run_until(lambda: gauge(host))
    world.full = set()
    world.cluster.run_until(lambda: min(host.snapshots.stored.values()) > marker)


def test_a_record_of_the_code_that_cannot_be_written_is_written_later(world):
    (blocked := world.directory / "1" / "code.new").mkdir(parents=True)
    host = world.start(1, check_code=True)
    world.deposit(5)
    world.cluster.run(3)
    assert (world.balances(), world.failing()) == ([5], [1])
    blocked.rmdir()
    world.cluster.run_until(lambda: not gauge(host), PAUSE_S_MAX)
    assert blocked.with_suffix("").exists()


def test_the_command_names_the_replicas_that_have_saved(world, capsys):
    world.full = {2}
    world.start(1), world.start(2)
    assert run(["service", "snapshot", "till", f"--service-id={SERVICE}", "-o", "json"]) == ExitCode.OK
    told = json.loads(capsys.readouterr().out)
    assert (told["saved_by"], list(told["unsaved"])) == ([1], ["2"])
    assert (world.directory / "1" / f"snapshot-{told['snapshot']:020d}-marker").exists()


def test_a_failure_adds_its_problem_to_the_one_json_value(world, capsys):
    world.full = {1}
    world.start(1)
    assert run(["service", "snapshot", "till", f"--service-id={SERVICE}", "-o", "json"]) == ExitCode.FAILED
    told = json.loads(capsys.readouterr().out)
    assert (told["problem"]["code"], told["snapshot"] > 0) == ("snapshot_not_saved", True)


@pytest.mark.parametrize("cause", ["disk", "state"])
def test_the_command_fails_until_a_replica_saves(world, cause):
    world.full = {1} if cause == "disk" else set()
    world.start(1, SharingTill)
    world.deposit(13 if cause == "state" else 1)
    with pytest.raises(FailedError) as raised:
        world.service.snapshot()
    assert (problem_of(raised.value).code, problem_of(raised.value).facts["failed"]) == (
        "snapshot_not_saved",
        [1],
    )
    assert list_snapshots(world.directory / "1") == []

    world.full = set()
    world.deposit(14)
    assert world.service.snapshot().saved_by == (1,)
    assert world.failing() == []


def test_a_digest_without_a_report_of_the_file_is_no_success(world):
    host = world.start(1)
    host.snapshots.is_recounting = True
    with pytest.raises(UnavailableError) as raised:
        world.service.snapshot(wait_s=2)
    assert problem_of(raised.value).code == "snapshot_not_reported"


def test_replicas_of_earlier_releases_leave_it_unknown_unless_another_one_fails(world, monkeypatch):
    make = ReplicaReports._make

    def as_released(self, *arguments):
        report = make(self, *arguments)
        return msgspec.structs.replace(report, saved_at=None) if report.replica == 1 else report

    monkeypatch.setattr(ReplicaReports, "_make", as_released)
    world.start(1)
    snapshot = world.service.snapshot()
    assert (snapshot.saved_by, bool(snapshot.why_unknown)) == (None, True)
    world.full = {2}
    world.start(2)
    with pytest.raises(FailedError) as raised:
        world.service.snapshot()
    assert problem_of(raised.value).code == "snapshot_not_saved"
