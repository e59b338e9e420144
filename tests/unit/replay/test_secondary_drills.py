"""What a replica at a secondary site reports about its code.

Input: a real replica and a real archiver on a stepped cluster. The drills read the store in this process.
"""

import contextlib

import pytest
from sequencer._native import CLUSTER_VERSION
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.replay._secondary_drills import DrilledCode, _Prover
from sequencer.service._identity import Build
from sequencer.state_machine import BadInputPolicy
from support.expected import expect
from support.machines.bank import Bank, FragileTill, Till
from support.stepped.backup import Backup
from support.stepped.replicas import start_replica

UNNAMED = 4
"""Last cluster version whose log names no builds."""


class Sites:
    """A primary whose service has answered one deposit. `FragileTill` equals its code for amounts below 100 but 13."""

    def __init__(self, directory, stack, cluster_version):
        self.directory, self.stack, self.sent = directory, stack, []
        self.backup = Backup(directory, cluster_version=cluster_version)
        self.bank = Bank(directory, self.backup.cluster, is_registered=False)
        self.backup.start("store")
        self.start(Till, 1)
        self.deposit(1)

    def start(self, machine, number):
        """Start a replica at the primary."""
        start_replica(self.backup.cluster, self.stack, self.directory, machine, name="till", replica=number)
        self.backup.cluster.run(3)
        self.backup.publish()

    def deposit(self, cents):
        """Let the primary answer a deposit, and store that."""
        count = len(self.bank.outputs())
        self.bank.deposit(cents)
        self.backup.cluster.run_until(lambda: len(self.bank.outputs()) > count)
        self.backup.publish()

    def wait(self, machine, *, is_trusted=False):
        """Return the function with which a waiting replica looks at the store."""
        build = Build.of([machine])
        self.build = build.own
        code = DrilledCode(
            primary=self.backup.uuid,
            stores=[self.backup.url("store")],
            machines=[f"{machine.__module__}:{machine.__name__}"],
            previous=(),
            service="till",
            version=1,
            build=build,
            is_trusted=is_trusted,
            bad_input=BadInputPolicy.SKIP,
        )
        directory = self.stack.enter_context(SnapshotDirectory(self.directory / "waiting"))
        return _Prover(
            code, directory, self.sent.append, self.backup.cluster.environment.clock.monotonic
        ).turn


@pytest.fixture
def sites(request, tmp_path):
    with contextlib.ExitStack() as stack:
        yield Sites(tmp_path, stack, getattr(request, "param", CLUSTER_VERSION))


def test_another_build_is_not_ready_although_it_reproduces_all_outputs_until_the_primary_runs_it(sites):
    look = sites.wait(FragileTill)
    status = look()
    expect(status.obstacle)
    assert not status.build and status.drilled_at is not None
    sites.start(FragileTill, 2)
    assert (look().obstacle, look().build) == ("", f"{sites.build:016x}")


def test_a_proof_ends_before_the_next_drill_when_the_primary_changes_its_build(sites):
    look = sites.wait(Till)
    assert not look().obstacle and not sites.sent
    sites.start(FragileTill, 2)
    expect(obstacle := look().obstacle)
    assert [one.obstacle for one in sites.sent] == [obstacle]


def test_the_primarys_build_is_not_drilled_again_for_a_little_log(sites):
    look = sites.wait(Till)
    before = look()
    sites.deposit(100)
    assert (look().obstacle, look().drilled_at) == ("", before.drilled_at)


@pytest.mark.parametrize(
    ("sites", "is_trusted"),
    [(CLUSTER_VERSION, True), (UNNAMED, False)],
    indirect=["sites"],
    ids=["newest", "unnamed"],
)
def test_a_build_that_only_a_drill_proves_is_drilled_again_for_any_new_log(sites, is_trusted):
    look = sites.wait(FragileTill, is_trusted=is_trusted)
    assert (look().obstacle, look().build) == ("", "")
    sites.deposit(100)
    expect(look().obstacle)
