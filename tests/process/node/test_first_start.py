"""Real members that always start with `--init`, as if it had stayed in their unit."""

import json
import shutil

import pytest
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


@pytest.mark.parametrize("is_blackout", [False, True], ids=["peers run", "peers start later"])
def test_a_late_founder_joins_and_creates_no_second_log_after_the_loss_of_its_disk(tmp_path, is_blackout):
    with Site(tmp_path) as site:
        site.configure_cluster(3)
        site.start("node-1", START)
        site.start("node-2", START)
        site.wait_for_leader()
        site.start("node-3", START)
        wait_for(lambda: all(len(readiness(site, one)["known_members"]) == 2 for one in (1, 2)), "node 3")
        site.stop(*site.nodes[0 if is_blackout else 2 :])
        shutil.rmtree(site.host("node-3") / "data")
        site.start("node-3", START)
        if is_blackout:
            wait_for(lambda: "peer" in readiness(site, 3)["reason"], "the wait for a peer")
            site.start("node-1", START)
        lost = site.processes["node-3"]
        wait_for(lambda: lost.poll() is not None or has_log(site, 3), "the decision of node 3")
        assert (lost.poll(), has_log(site, 3)) == (1, False)
        assert "One disk" in (tmp_path / "node-3.log").read_text()
