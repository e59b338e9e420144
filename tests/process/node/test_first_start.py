"""Real members that always start with `--init`, as if it had stayed in their unit."""

import json
import shutil

import pytest
from sequencer.cli.exits import ExitCode
from sequencer.environment import SYSTEM
from sequencer.errors import UnavailableError
from support.processes.dev_cluster import wait_for
from support.processes.site import Site

START = "sequencer node --config node.toml --init"


def readiness(site, member):
    try:
        response = SYSTEM.transport.request("GET", f"http://{site.members[member].admin}/readyz")
    except UnavailableError:
        return {"reason": "", "known_members": []}
    return json.loads(response.body)


def has_log(site, member):
    return (site.host(f"node-{member}") / "data" / "log").exists()


@pytest.mark.parametrize("lost", [(3,), (2, 3)], ids=["one disk", "two disks and a silent member"])
def test_founders_wait_for_each_other_and_create_no_second_log_after_the_loss_of_disks(tmp_path, lost):
    def start_and_wait(*members):
        for one in members:
            site.start(f"node-{one}", START)
        wait_for(lambda: all("peers" in readiness(site, one)["reason"] for one in members), "their wait")

    with Site(tmp_path) as site:
        site.configure_cluster(3)
        start_and_wait(1, 2)
        site.start("node-3", START)
        site.wait_for_leader()
        wait_for(lambda: len(readiness(site, 1)["known_members"]) == 2, "all members at member 1")
        site.stop(*(site.nodes if 2 in lost else site.nodes[2:]))
        for one in lost:
            shutil.rmtree(site.host(f"node-{one}") / "data")
        if 2 in lost:
            start_and_wait(*lost)
            site.start("node-1", START)
        else:
            site.start("node-3", START)
        for one in lost:
            process = site.processes[f"node-{one}"]
            wait_for(lambda: process.poll() is not None or has_log(site, one), "a decision")  # noqa: B023
            assert (process.poll(), has_log(site, one)) == (1, False)
            assert "One disk" in (tmp_path / f"node-{one}.log").read_text()


def test_a_founder_that_cannot_ask_its_peers_creates_no_log(tmp_path):
    with Site(tmp_path) as site:
        site.configure_cluster(3)
        config = site.host("node-1") / "node.toml"
        for peer in (2, 3):
            config.write_text(config.read_text().replace(f'"{site.members[peer].admin}"', '""'))
        done = site.run(START, "node-1")
        assert (done.returncode, "member 2" in done.stdout, has_log(site, 1)) == (
            ExitCode.CONFIGURATION,
            True,
            False,
        )


def test_a_cluster_does_not_begin_empty_if_only_its_store_has_its_log(tmp_path):
    with Site(tmp_path) as site:
        site.found(1)
        site.start_programs(("archiver", "replica"))
        site.wait_until_stored(site.deposit(30))
        site.stop("replica", "archiver", "node-1")
        shutil.rmtree(site.host("node-1") / "data")
        done = site.run(START, "node-1")
        assert (done.returncode, "The whole cluster" in done.stdout, has_log(site, 1)) == (1, True, False)

        # A node without the store begins, until the archiver closes it.
        site.start("node-1", f"env -u SEQUENCER_STORE {START}")
        site.wait_for_leader()
        site.start_program("archiver")
        wait_for(lambda: site.admin.leader().retention.is_replaced or None, "the closing")
        site.stop("archiver", "node-1")
        old = site.cluster
        site.configure_cluster(1)
        site.start_members(
            f"{START} --restore latest --restore-cluster {old} --replace --assume-dead --wait 0"
        )
        site.wait_for_leader()
        shutil.rmtree(site.host("replica"))
        site.start_programs(("replica",))
        assert site.balance(0)[1] == 30
