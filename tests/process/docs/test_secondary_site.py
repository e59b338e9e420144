"""Follows docs/guides/secondary-site.md on own hosts, with its commands as the page prints them.

Everything is real; see `support.processes.site`. The cluster moves to the other site, and comes back after the loss of
that site together with its store. The books of the service and of the gateway must be right after each move.
"""

import json
import re
from dataclasses import replace
from uuid import uuid4

from sequencer.node.config import Timing
from support.alert_series import rules
from support.console import serving
from support.processes.dev_cluster import wait_for
from support.processes.probes import read_json, read_page
from support.processes.site import CODE, Site
from support.runbooks import PAGE, commands

COMMANDS = commands(on_kubernetes=False, page=PAGE.with_name("secondary-site.md"))
EXPORT, NODE, STATUS = COMMANDS["On own hosts"]
(SWITCHOVER,), (FAILOVER,) = COMMANDS["Switch over by hand"], COMMANDS["Fail over by hand"]
PROGRAMS = ("archiver", "replica", "gateway")
WRONG = CODE.replace("+ deposit.cents", "+ 2 * deposit.cents")
OTHER_BUILD = f"{CODE}\nUNUSED = 1\n"


def set_up(site, primary, code=CODE, programs=PROGRAMS):
    site.variables = primary.variables | {"PRIMARY": primary.cluster}
    site.configure_cluster(1)
    assert site.run(EXPORT).returncode == 0
    site.start_members(NODE)
    (site.host("replica") / "accounts.py").write_text(code, encoding="utf-8")
    for host in programs:
        site.start_program(host)
    name_replica(site)


def name_replica(site):
    site.variables["SEQUENCER_REPLICA_ADDRESSES"] = site.probes["replica"]


def correct_replica(site, code):
    site.stop("replica")
    (site.host("replica") / "accounts.py").write_text(code, encoding="utf-8")
    site.start_program("replica")
    name_replica(site)


def wait_until_ready(site):
    site.wait_for_page("replica", "/secondary", lambda page: not page["obstacle"])
    return wait_for(lambda: (done := site.run(STATUS)).returncode == 0 and done.stdout, "a ready secondary")


def check_series_of_alerts(site):
    pages = "".join(site.admin.endpoint(one.admin).metrics() for one in site.members.values())
    pages += read_page(site.probes["replica"], "/metrics")
    used = set(re.findall(r"sequencer_secondary_\w+", " ".join(rule["expr"] for rule in rules().values())))
    assert used and used <= set(re.findall(r"^\w+", pages, re.MULTILINE))


def test_the_cluster_switches_over_and_comes_back_by_a_failover(tmp_path_factory, s3, monkeypatch):
    assert WRONG != CODE
    with Site(tmp_path_factory.mktemp("east")) as east, Site(tmp_path_factory.mktemp("west")) as west:
        east.variables["SEQUENCER_STORE"] += f" {s3.url}"
        east.found(1)
        east.start_programs()
        east.trim(east.deposit(500))
        forgotten = east.run(f"sequencer backup archiver --secondary-of {uuid4()}")
        assert forgotten.returncode == 3 and "a new, empty cluster" in forgotten.stdout, forgotten.stdout
        east.stop("gateway")
        east.deposit(20)
        # No message lies between the last two snapshots, or behind them.
        for _ in range(2):
            assert east.run("sequencer service snapshot accounts").returncode == 0
        east.wait_until_stored(east.admin.leader().positions.commit - 1)

        # These members admit no gateway with the default timeout.
        west.timing = Timing(election_timeout_ms=400)
        set_up(west, east, WRONG)
        west.wait_for_page("replica", "/secondary", lambda page: "does not reproduce" in page["obstacle"])
        refused = west.run(f"{SWITCHOVER} -o json")
        assert refused.returncode == 1 and "secondary_not_ready" in refused.stdout, refused.stdout
        east.deposit(1)

        correct_replica(west, OTHER_BUILD)
        west.wait_for_page("replica", "/secondary", lambda page: page["drilled_at"])
        refused = west.run(SWITCHOVER)
        assert refused.returncode == 1 and "has another build" in refused.stdout, refused.stdout
        east.deposit(1)

        correct_replica(west, CODE)
        assert "A failover would lose at most" in wait_until_ready(west)
        assert (copy := west.host("replica") / "state/prefetched-snapshot").exists()
        assert read_json(west.probes["gateway"], "/secondary")["primary"] == east.cluster
        check_series_of_alerts(west)
        connection = replace(
            west.admin.connection, replica_addresses=[west.probes["replica"]], stores=[s3.url]
        )
        monkeypatch.setenv("SEQUENCER_STORE_KEY", west.variables["SEQUENCER_STORE_KEY"])
        with serving(connection) as console:
            assert f"of {east.cluster} is ready. A failover would lose" in console.text("/parts/secondary")
            assert f"{east.cluster}. It can be restored" in console.text("/parts/backup")
            assert "until it takes over" in console.text("/parts/programs")
        findings = json.loads(west.run("sequencer doctor -o json").stdout.splitlines()[0])["findings"]
        assert [one["code"] for one in findings] == ["secondary"]
        east.deposit(300)
        done = west.run(f"{SWITCHOVER} -o json")
        assert done.returncode == 0, done.stdout
        assert json.loads(done.stdout.splitlines()[-1])["origin"]["is_ancestor_closed"]
        assert east.admin.leader().retention.is_replaced
        for order in ("rollback", "snapshot"):
            assert '"replaced"' in east.run(f"sequencer service {order} accounts -o json").stdout
        west.cents = east.cents
        assert "not_secondary" in west.run(f"{SWITCHOVER} -o json").stdout

        # The service has had no message at its new site.
        east.lose(*east.nodes, *PROGRAMS)
        set_up(east, west, WRONG)
        east.wait_for_page("replica", "/secondary", lambda page: "does not reproduce" in page["obstacle"])
        east.variables["SEQUENCER_CHECK_CODE"] = "0"
        correct_replica(east, OTHER_BUILD)
        del east.variables["SEQUENCER_CHECK_CODE"]
        assert "not known to be the primary's build" in wait_until_ready(east)
        west.deposit(4000)
        assert len(west.statement()) == 1 and not copy.exists()
        west.wait_until_stored(west.deposit(50_000))
        west.stop("archiver")
        east.cents = west.cents
        west.deposit(7)
        west.lose(*west.nodes, "replica", "gateway")
        s3.stop()
        east.variables["LOST"] = s3.url
        done = east.run(f"{FAILOVER} --wait 0")
        assert done.returncode == 0 and "has not closed" in done.stdout, done.stdout
        assert "Service accounts takes over without a proof" in done.stdout
        east.deposit(600_000)
        assert len(east.statement()) == 2


def test_another_build_is_not_proved_by_a_service_without_outputs(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("east")) as east, Site(tmp_path_factory.mktemp("west")) as west:
        east.found(1)
        east.start_programs(["archiver", "replica"])
        assert east.run("sequencer service snapshot accounts").returncode == 0
        east.wait_until_stored(east.admin.leader().positions.commit - 1)
        east.variables["SEQUENCER_CHECK_CODE"] = "0"
        set_up(west, east, WRONG, ["replica"])
        west.wait_for_page("replica", "/secondary", lambda page: "too few outputs" in page["obstacle"])
        correct_replica(west, CODE)
        west.wait_for_page("replica", "/secondary", lambda page: not page["obstacle"])
