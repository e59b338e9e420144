"""A script administers a service whose replicas keep their state where it cannot look, as on other hosts.

Real: one node, and replicas. The connection has one admin endpoint and no
directory. Checked: results and refusals of `sequencer.admin`, and the balances that a client sees.
"""

import contextlib
import re

import pytest
from process.service.test_rollback import Service as Books
from process.service.test_rollback import kill
from sequencer.admin import Admin, Connection, UnmetConditionsError
from sequencer.cli.exits import ExitCode
from sequencer.errors import FailedError, RefusedError
from sequencer.local import ClusterSettings, run_cluster
from support.expected import expect
from support.processes.dev_cluster import wait_for
from support.promotions import brief


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with run_cluster(tmp_path_factory.mktemp("admin") / "cluster", ClusterSettings(nodes=1)) as cluster:
        yield cluster


@pytest.fixture
def books(dev, tmp_path):
    with contextlib.ExitStack() as stack:
        yield Books(dev, tmp_path, stack)


@pytest.fixture
def admin(dev):
    return Admin(Connection(admin_endpoints=Connection.from_directory(dev.directory).admin_endpoints))


def start_elsewhere(books, version, replica):
    return books.start(version, f"--state={books.directory / f'host-{replica}'}", replica=replica)


def until_unmet(books, canary, is_expected):
    """Send messages until the unmet conditions are as expected."""

    def look():
        books.deposit(0)
        with contextlib.suppress(FailedError):
            return is_expected("; ".join(canary.status(brief()).unmet)) or None

    wait_for(look, "the expected status of the canary")


def test_a_canary_on_other_hosts_is_judged_by_all_its_replicas_promoted_and_rolled_back(books, admin):
    books.write(1)
    books.write(2, deposit="self.cents -= m.cents == 100")
    start_elsewhere(books, 1, 1)
    start_elsewhere(books, 2, 2)
    restarted = start_elsewhere(books, 2, 3)
    service = admin.service(books.name)
    canary = service.canary()
    until_unmet(books, canary, lambda unmet: not unmet)
    kill(restarted)
    start_elsewhere(books, 2, 3)
    until_unmet(books, canary, lambda unmet: not unmet)
    assert [one.replica for one in canary.status(brief()).replicas] == [2, 3]
    assert canary.differences() == {2: [], 3: []}
    with pytest.raises(UnmetConditionsError) as refusal:
        canary.promote(brief(max_starts=1))
    (restarted,) = refusal.value.unmet
    expect(restarted, numbers=True)
    assert restarted in books.unmet("promote", "--max-starts=1")

    steps = []
    switch = canary.promote(brief(), on_progress=steps.append)
    assert [(one.is_converted, one.is_answering) for one in steps] == [
        (False, False),
        (True, False),
        (True, True),
    ]
    assert (switch.version, switch.epoch) == (2, 2)
    assert books.deposit(100) == 99
    switch = canary.rollback()
    assert (switch.version, switch.epoch, switch.is_answering) == (1, 3, True)
    assert books.deposit(100) == 199

    snapshot = admin.service(service.id).snapshot()
    assert (admin.service(service.id).name, snapshot.epoch, snapshot.outputs) == (books.name, 3, 1)
    code, out, _ = books.command("snapshot", f"--service-id={service.id}")
    assert code == ExitCode.OK
    expect(out)
    assert re.search(r"0x\w+\D+1\D+3\b", out)

    assert (
        [one.state for one in admin.services() if one.name == books.name]
        == [service.health().state]
        == ["up"]
    )
    with pytest.raises(RefusedError, match="nobody") as refusal:
        admin.service("nobody").skip(8)
    assert refusal.value.kind == "unknown_service"
