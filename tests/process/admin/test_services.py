"""A script administers a service whose replicas keep their state where it cannot look, as on other hosts.

Real: one node of cluster version 2, and replicas with their pages. The connection has one admin endpoint and no
directory. Checked: results and refusals of `sequencer.admin`, and the balances that a client sees.
"""

import contextlib
import dataclasses
import re

import pytest
from process.service.test_rollback import Service as Books
from process.service.test_rollback import kill, older_cluster
from sequencer._problems import problem_of
from sequencer.admin import Admin, Connection, UnmetConditionsError
from sequencer.cli.exits import ExitCode
from sequencer.errors import FailedError, RefusedError
from sequencer.local.setup import free_ports
from support.expected import expect
from support.processes.dev_cluster import sequencer_here, wait_for
from support.promotions import brief


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with older_cluster(tmp_path_factory.mktemp("admin") / "cluster") as cluster:
        yield cluster


@pytest.fixture
def books(dev, tmp_path):
    with contextlib.ExitStack() as stack:
        yield Books(dev, tmp_path, stack)


@pytest.fixture
def admin(dev):
    return Admin(Connection(admin_endpoints=Connection.from_directory(dev.directory).admin_endpoints))


def free_addresses(count):
    return [f"127.0.0.1:{port}" for port in free_ports(count)]


def start_elsewhere(books, version, replica, address=None):
    metrics = [] if address is None else [f"--metrics={address}"]
    state = f"--state={books.directory / f'host-{replica}'}"
    return books.start(version, state, *metrics, replica=replica)


def until_unmet(books, canary, is_expected):
    """Send messages until the unmet conditions are as expected."""

    def look():
        books.deposit(0)
        with contextlib.suppress(FailedError):
            return is_expected("; ".join(canary.status(brief()).unmet)) or None

    wait_for(look, "the expected status of the canary")


def test_a_canary_on_other_hosts_is_judged_by_all_its_replicas_promoted_and_rolled_back(
    books, admin, monkeypatch
):
    books.write(
        1, methods="@answers(Deposit)\n    def look(self, m, moment) -> Balance: return Balance(self.cents)"
    )
    books.write(2, deposit="self.cents -= m.cents == 100")
    first, second, unused = free_addresses(3)
    start_elsewhere(books, 1, 1)
    start_elsewhere(books, 2, 2, first)
    silent = start_elsewhere(books, 2, 3)
    service = admin.service(books.name)
    canary = service.canary()
    until_unmet(books, canary, lambda unmet: "--metrics" in unmet)
    with pytest.raises(UnmetConditionsError) as refusal:
        canary.promote(brief())
    expect(refusal.value.unmet[-1], numbers=True)

    kill(silent)
    start_elsewhere(books, 2, 3, second)
    until_unmet(books, canary, lambda unmet: not unmet)
    assert [one.replica for one in canary.status(brief()).replicas] == [2, 3]
    assert canary.differences() == {2: [], 3: []}
    with pytest.raises(UnmetConditionsError) as refusal:
        canary.promote(brief(max_starts=1))
    (restarted,) = refusal.value.unmet
    expect(restarted, numbers=True)
    assert restarted in books.unmet("promote", "--max-starts=1")

    # Given addresses replace those of the leader, so they must name every replica, and each must answer.
    expect(books.unmet("promote", f"--replica-address={first}")[-1], numbers=True)
    given = dataclasses.replace(admin.connection, replica_addresses=(first, second, unused))
    with pytest.raises(UnmetConditionsError, match=unused):
        Admin(given).service(books.name).canary().promote(brief())
    assert service.status().newest_epoch == 1

    steps = []
    switch = canary.promote(brief(), on_progress=steps.append)
    assert [(one.end is not None, one.is_answering) for one in steps] == [
        (False, False),
        (True, False),
        (True, True),
    ]
    assert (switch.version, switch.epoch, switch.end.epoch) == (2, 2, 1)
    assert books.deposit(100) == 99
    switch = canary.rollback()
    assert (switch.version, switch.epoch, switch.is_answering) == (1, 3, True)
    assert books.deposit(100) == 199
    monkeypatch.chdir(books.directory / "1")
    asked = sequencer_here(
        "query", books.name, "books:Deposit", '{"cents": 0}', f"--dir={books.dev.directory}"
    )
    expect(asked.stderr)
    assert re.findall(r"version (\d)", asked.stderr) == ["1", "2"]
    advised = f"`sequencer service force-promote {books.name} --version 2 --dir {books.dev.directory}`"
    assert advised in books.refusal("rewind")


def test_a_rewind_asks_the_replicas_on_other_hosts_whether_they_have_continued_the_state(
    books, admin, monkeypatch
):
    monkeypatch.setenv("SEQUENCER_TCP_ONLY", "1")
    books.write(1)
    books.write(2, deposit="self.cents -= m.cents == 100")
    address, unused = free_addresses(2)
    start_elsewhere(books, 1, 1)
    start_elsewhere(books, 2, 2, address)
    service = admin.service(books.name)
    service.force_promote(2)
    assert {(one.version, one.host, one.metrics_port) for one in service.status().connected} == {
        (1, "127.0.0.1", 0),
        (2, "127.0.0.1", int(address.partition(":")[2])),
    }
    assert books.deposit(100) == 99
    wait_for(lambda: service.canary().reports()[0].epoch == 2 or None, "a report of the new epoch")
    for go_back in (service.rewind, lambda: service.force_promote(1)):
        with pytest.raises(FailedError) as refusal:
            go_back()
        assert problem_of(refusal.value).code == "loses_state"
    unasked = books.problem("rewind", f"--replica-address={unused}")
    assert (unasked["code"], unused in unasked["text"]) == ("may_lose_state", True)
    assert books.refusal("rollback") == books.refusal("rewind")

    snapshot = admin.service(service.id).snapshot()
    assert (admin.service(service.id).name, snapshot.epoch, snapshot.outputs) == (books.name, 2, 1)
    code, out, _ = books.command("snapshot", f"--service={service.id}")
    assert code == ExitCode.OK
    expect(out)
    assert re.search(r"0x\w+\D+1\D+2\b", out)

    assert service.rewind(discard_state=True, wait_s=0).end is None
    assert service.take_over().is_answering
    assert books.deposit(1) == 101
    assert (
        [one.state for one in admin.services() if one.name == books.name]
        == [service.health().state]
        == ["up"]
    )
    with pytest.raises(RefusedError, match="nobody") as refusal:
        admin.service("nobody").skip(8)
    assert refusal.value.kind == "unknown_service"
