"""The check before an upgrade refuses each old shape that the latest release leaves, and its steps remove it.

Members, replicas and all commands of the steps are those of the release; `doctor` and the refusing member are of this
build. Version 2 of the bank charges a fee, so the balance shows which code has booked each payment. Processes, loopback
sockets and files are real. The tests of the operator show that it refuses by the same function.
"""

import base64
import contextlib
import json

import msgspec
import pytest
from released.bank import FEE
from released.books import Books
from released.build import CURRENT
from released.mixed_cluster import SERVICE, MixedCluster, run, run_command, start_replica
from released.old_data import cluster_of, unpack
from released.rollout import promote_standby, stop_replicas
from released.scene import service_command
from sequencer.admin import Connection
from sequencer.cli.exits import ExitCode
from sequencer.local.cluster import data_path
from sequencer.monitoring import Check, diagnose
from sequencer.node.config import PeerAddress
from sequencer.node.upgrade_check import find_obstacles
from support.processes.dev_cluster import wait_for
from support.processes.program import Program
from support.processes.services import TESTS

EXPECTED = ("--expect", "Paid.cents=a fee", "--expect", "Bank.accounts=a fee", "--expect", "HowMuch=a fee")


def name_admin_endpoints(cluster):
    """All members are on one host, so only `peers` can tell them the admin endpoints of the others."""
    peers = tuple(
        PeerAddress(id=one.node, address=one.listen, admin=one.admin) for one in cluster.configs.values()
    )
    for config in list(cluster.configs.values()):
        cluster.configure(msgspec.structs.replace(config, peers=peers))
    return cluster


class Site:
    """A cluster of the release with the bank, and a user who does what the check says."""

    def __init__(self, cluster, stack, released):
        self.cluster, self.stack, self.released = cluster, stack, released
        self.books, self.fee, self.replicas = Books(), 0, []

    def start(self, number, *options, machine="Bank"):
        replica = start_replica(self.cluster, self.released, number, *options, machine=machine)
        self.stack.enter_context(replica).wait_until_ready()
        self.replicas.append(replica)
        return replica

    def pay(self):
        self.books.pay(self.cluster, fee=self.fee)

    def order(self, *words):
        service_command(self.cluster, self.released, *words, *self.cluster.admin_access)

    def promote(self, *, fee):
        promote_standby(self.cluster, self.released, SERVICE, self.pay)
        self.retire(fee=fee)

    def retire(self, *, fee):
        """Stop all replicas but the newest."""
        *old, new = self.replicas
        self.fee, self.replicas = fee, [new]
        self.pay()
        stop_replicas(old)

    def finds(self, *codes):
        """Wait until `doctor` has exactly these findings on the upgrade, and return the steps of the first."""
        endpoints = tuple(one.admin for one in self.cluster.configs.values())
        found = []

        def look():
            diagnosis = diagnose(Connection(admin_endpoints=endpoints), checks=[Check.VERSIONS])
            found[:] = [one for one in diagnosis.findings if one.code.startswith("upgrade_")]
            assert all(one.verdict.holds == (one.code == "upgrade_possible") for one in found)
            return tuple(one.code for one in found) == codes

        try:
            wait_for(look, f"the findings {codes}")
        except AssertionError as error:
            error.add_note(f"Found: {found}")
            raise
        return found[0].steps

    def follow(self, step):
        words = (*step.command.split(), *step.arguments, *self.cluster.access, *self.cluster.admin_access)
        return run_command(self.released, words)

    def follow_to_next_version(self, steps, code):
        start, promote = steps
        state = self.cluster.directory / "next"
        named = (one.replace("MODULE:CLASS", f"released.bank:{code}") for one in start.arguments)
        words = [*start.command.split(), *named, "--state", str(state), *self.cluster.access]
        replica = Program(words, state.with_suffix(".log"), python=self.released.python, cwd=TESTS)
        self.replicas.append(self.stack.enter_context(replica))
        wait_for(
            lambda: self.pay() or self.follow(promote).returncode == ExitCode.OK, "the advised promotion"
        )
        self.retire(fee=self.fee)
        self.finds("upgrade_possible")

    def refuses_new_member(self, text):
        """The leader stops for the upgrade, so the new member also has to wait for an election."""
        cluster, node = self.cluster, self.cluster.leader()
        assert cluster.terminate(node) == ExitCode.OK
        before = files_of(data_path(cluster.directory, node))
        cluster.builds[node] = CURRENT
        cluster.start(node)
        assert cluster.wait_for_end(node) == ExitCode.FAILED
        assert text in cluster.log_text(node).splitlines()[-1]
        assert files_of(data_path(cluster.directory, node)) == before
        cluster.builds[node] = self.released
        cluster.start(node)
        cluster.wait_until_caught_up(node)

    def upgrade(self):
        for node in self.cluster.configs:
            self.cluster.replace(node, CURRENT)
            self.cluster.wait_until_caught_up(node)
            self.pay()


def files_of(directory):
    found = (path for path in directory.rglob("*") if path.is_file())
    return {path: (path.stat().st_mtime_ns, path.stat().st_mode, path.read_bytes()) for path in found}


@pytest.fixture
def site(tmp_path, released):
    cluster = MixedCluster(tmp_path, dict.fromkeys((1, 2, 3), released), version=None)
    with name_admin_endpoints(cluster), contextlib.ExitStack() as stack:
        cluster.wait_until_all_agree()
        yield Site(cluster, stack, released)


def test_an_old_cluster_with_a_lenient_service(site):
    site.start(1)
    site.pay()
    (finalize,) = site.finds("upgrade_old_cluster")
    site.refuses_new_member("`sequencer finalize`")
    assert site.follow(finalize).returncode == ExitCode.OK

    steps = site.finds("upgrade_lenient")
    site.refuses_new_member("is lenient")
    site.follow_to_next_version(steps, "Bank")
    site.upgrade()


def test_a_service_that_runs_old_code_and_has_returned_to_it(site):
    site.cluster.finalize()
    site.start(1)
    site.pay()
    site.finds("upgrade_possible")
    site.start(2, "--version", "2", "--previous", "1=released.bank:Bank", *EXPECTED, machine="FeeBank")
    site.finds("upgrade_old_canary")
    site.promote(fee=FEE)
    site.finds("upgrade_old_code")

    # What no program of the release can be made to report: the answers with one part taken away.
    leader = site.cluster.admin(site.cluster.leader())
    status = leader.send("GET", "/v1/status", None)
    number = status["services"][0]["id"]
    view = wait_for(
        lambda: (one := leader.send("GET", f"/v1/services/{number}", None))["base"] and one, "a base"
    )
    (offer,) = view["reports"]
    report = json.loads(base64.b64decode(offer["data"])) | {"previous": []}

    def codes(report, **changes):
        data = report and base64.b64encode(json.dumps(report).encode()).decode()
        changed = view | {"reports": [offer | {"data": data}]} | changes
        return [one.code for one in find_obstacles(status, {number: changed})]

    assert codes(report) == []
    assert codes(report, base=None) == ["upgrade_old_code"]
    assert codes({key: value for key, value in report.items() if key != "is_ready"}) == [
        "upgrade_old_replica"
    ]
    assert codes(None) == codes(report, reports=None) == ["upgrade_unknown"]
    assert [one.code for one in (*find_obstacles(status, {}), *find_obstacles(None, {}))] == [
        "upgrade_unknown"
    ] * 2
    status["members"][0]["supported_version"], status["members"][1]["supported_version"] = 4, None
    assert codes(report) == ["upgrade_old_member", "upgrade_unknown"]

    site.order("canary", "rollback", SERVICE)
    site.fee = 0
    site.pay()
    steps = site.finds("upgrade_old_code")
    assert "code of version 1" in steps[0].purpose
    site.follow_to_next_version(steps, "Bank")
    site.upgrade()


@pytest.mark.soak
def test_a_pending_switch_by_a_frame_and_a_service_that_is_down(site):
    site.cluster.finalize()
    old = site.start(1)
    site.pay()
    site.start(2, "--version", "2")
    old.pause()
    site.order("force-promote", SERVICE, "--version", "2", "--wait", "0", "--allow-unseen")
    _, status = site.finds("upgrade_frame_switch")
    assert SERVICE in site.follow(status).stdout
    old.resume()
    site.retire(fee=0)
    site.finds("upgrade_possible")

    stop_replicas(site.replicas)
    site.finds("upgrade_unknown")
    site.refuses_new_member("are unknown")
    site.start(2, "--version", "2")
    site.finds("upgrade_possible")

    # Once a member has this release, nothing keeps the others from following, or it from restarting.
    site.cluster.replace(1, CURRENT)
    site.cluster.wait_until_caught_up(1)
    stop_replicas(site.replicas[-1:])
    for node in (1, 2):
        site.cluster.replace(node, CURRENT)
        site.cluster.wait_until_caught_up(node)
    _, delete = site.finds("upgrade_unknown")
    assert site.follow(delete).returncode == ExitCode.OK
    site.finds("upgrade_possible")


def test_old_data_opens_if_the_release_has_no_majority_and_the_cluster_raises_itself(tmp_path, released):
    unpack("0.2.0", "cluster", "whole", tmp_path)
    with name_admin_endpoints(
        cluster_of(tmp_path, {1: released, 2: CURRENT, 3: released}, start=False)
    ) as cluster:
        cluster.start(1)
        wait_for(lambda: cluster.status(1), "the member of the release")
        cluster.start(2)
        cluster.hand_over(2)
        assert "the upgrade is not checked" in cluster.log_text(2)
        assert cluster.admin(2).status().cluster_version == 2
        cluster.start(3)
        cluster.wait_for_version(5)
        assert "5" in run(released, "status", *cluster.admin_access)
