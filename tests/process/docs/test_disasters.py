"""Follows each runbook of docs/guides/disasters.md, with its commands as the page prints them.

Everything is real; see `support.processes.site`. The steps that the page gives in words are in the functions below.
Checked after each runbook: the books of the service and of the gateway, and that the backup can be restored again.
"""

import json
import re
import shutil
from pathlib import Path
from uuid import UUID, uuid4

import pytest
from sequencer.client import Restore
from sequencer.object_store import new_key
from support.processes.dev_cluster import wait_for
from support.processes.site import CODE, Site
from support.runbooks import commands

COMMANDS = commands(on_kubernetes=False)
PROGRAMS = ("gateway", "replica", "archiver")


class Steps:
    """The commands below one heading, of which a test must take each, in their order."""

    def __init__(self, site, heading):
        self._site, self._left = site, list(COMMANDS[heading])

    def __enter__(self):
        return self

    def __exit__(self, error, *_):
        assert error or not self._left, f"not taken: {self._left}"

    def take(self):
        return self._left.pop(0)

    def run(self):
        done = self._site.run(self.take())
        assert done.returncode == 0, f"{done.args[-1]}: {done.stdout}"
        return done.stdout

    def repeat(self, until=lambda _output: True):
        """Run the next command until it succeeds, and its output is the awaited one."""
        command, outputs = self.take(), [""]

        def look():
            done = self._site.run(command)
            outputs[0] = done.stdout
            return done.stdout if done.returncode == 0 and until(done.stdout) else None

        try:
            return wait_for(look, command)
        except AssertionError as error:
            error.add_note(outputs[0])
            raise


def check_the_result(site):
    with Steps(site, "Check the result") as steps:
        for _ in range(3):
            steps.repeat()
    position = site.deposit(1)
    site.statement()
    site.wait_until_stored(position)
    done = site.run(f"sequencer backup restore --drill --cluster {site.cluster} --into {uuid4()} -o json")
    assert done.returncode == 0, done.stdout
    assert json.loads(done.stdout)["position"] > position


def restore(site, members, start=None):
    """Follow "The whole cluster"; another runbook may have its own command that starts the members."""
    with Steps(site, "The whole cluster") as steps:
        site.stop(*list(site.processes))
        assert site.cluster in steps.run()
        old = site.variables["OLD"] = site.cluster
        site.configure_cluster(members)
        own = steps.take()
        site.start_members(start or own)
        steps.repeat(until=lambda said: f"is the leader of cluster {site.cluster}" in said)
    for host in ("replica", "gateway"):
        shutil.rmtree(site.host(host))
    site.start_programs()
    check_the_result(site)
    told = Restore(*site.statement()[-1])
    assert (told.ancestor, told.mode) == (old, "replacement")
    with (
        site.admin.connection.client() as client,
        client.subscribe(site.admin.leader().retention.restores[-1].start, live=False) as frames,
    ):
        assert list(filter(None, map(Restore.from_frame, frames))) == [told]
    return told


def one_disk(site):
    site.lose("node-3")
    del site.members[3]
    site.deposit(20)
    with Steps(site, "One disk") as steps:
        member, data = re.search(r'`node = (\d+)` and `data = "(.*?)"`', steps.run()).groups()
        site.add_member(int(member), UUID(data))
        site.start(f"node-{member}", steps.take())
        steps.run()
        steps.repeat()
    check_the_result(site)
    # The new member counts.
    site.stop("node-1")
    site.deposit(3)
    site.start("node-1", "sequencer node --config node.toml")
    wait_for(lambda: any(one.node == 1 and one.leader for one in site.admin.status().statuses), "node 1")


def two_disks(site):
    # The archiver is lost first, so only the members have the last deposit.
    site.lose("archiver")
    position = site.deposit(20)
    leader = site.admin.leader().node
    last = next(member for member in site.members if member != leader)
    endpoint = site.admin.endpoint(site.members[last].admin)
    wait_for(lambda: endpoint.status().positions.commit > position or None, "the commit at a follower")
    site.lose(*(host for host in site.nodes if host != f"node-{last}"))
    with Steps(site, "Two disks") as steps:
        site.start_programs(["archiver"])
        commit = endpoint.status().positions.commit
        assert str(commit) in site.run(steps.take()).stdout.replace(",", "")
        steps.repeat(until=lambda said: str(commit) in said)
        assert restore(site, 3, steps.take()).ancestor_end == commit


def the_whole_cluster(site):
    site.wait_until_stored(site.deposit(20))
    site.lose("archiver")
    lost, _ = site.balance(7000)
    site.cents -= 7000
    site.lose(*site.nodes, "replica", "gateway")
    assert restore(site, 3).ancestor_end <= lost


def the_store(site, variables=None):
    site.trim(site.deposit(20))
    site.variables["LOST"] = site.variables["SEQUENCER_STORE"]
    if variables is None:
        break_the_store(site)
    site.deposit(300)
    with Steps(site, "The store") as steps:
        steps.run()
        site.variables |= {"SEQUENCER_STORE": (site.folder / str(uuid4())).as_uri(), **(variables or {})}
        site.restart("archiver", options="--take-over")
        site.restart("replica", "gateway")
        steps.run()
    check_the_result(site)
    lose_the_programs(site)


def the_store_under_its_url(site):
    """The way for Kubernetes: nothing restarts."""
    site.trim(site.deposit(20))
    folder = site.folder / site.variables["SEQUENCER_STORE"].rpartition("/")[2]
    folder.rename(site.folder / str(uuid4()))
    site.deposit(300)
    check_the_result(site)
    lose_the_programs(site)


def the_store_without_state_directories(site):
    """The other way for Kubernetes, with the commands that the page runs in pods."""
    site.trim(site.deposit(20))
    site.stop("gateway")
    break_the_store(site)
    site.deposit(300)
    snapshot, upload, _ = commands(on_kubernetes=True)["The store"]
    upload = upload.partition(" -- ")[2].replace("/var/lib/sequencer/", "")
    site.variables["NEW"] = (site.folder / str(uuid4())).as_uri()
    assert "--wait 0" in site.run(upload, "replica").stdout
    assert "Leave out --of-gateway" in site.run(f"{upload} --of-gateway", "replica").stdout
    assert site.run(snapshot.removeprefix("kubectl ")).returncode == 0
    wait_for(lambda: site.run(upload, "replica").returncode == 0 or None, "the upload")
    assert site.run(f"{upload} --of-gateway", "gateway").returncode == 0
    site.lose(*PROGRAMS)
    lost, site.variables["SEQUENCER_STORE"] = site.variables["SEQUENCER_STORE"], site.variables["NEW"]
    site.start_programs()
    site.admin.backup.release_hold(lost)
    check_the_result(site)


def break_the_store(site):
    """Put a file in the place of the store, which fails every request."""
    folder = site.folder / site.variables["SEQUENCER_STORE"].rpartition("/")[2]
    folder.rename(site.folder / str(uuid4()))
    folder.touch()


def lose_the_programs(site):
    """Check that no lost store holds the log, and that the present one brings the programs back."""
    site.trim(site.deposit(4))
    site.lose("replica", "gateway")
    site.start_programs(["replica", "gateway"])
    site.deposit(5)
    site.statement()


def a_leaked_key(site):
    leaked = site.variables["SEQUENCER_STORE_KEY"]
    with Steps(site, "The key has leaked") as steps:
        steps.run()
        site.restart("archiver", "replica", "gateway")
        for _ in range(3):
            steps.run()
    assert leaked not in site.variables["SEQUENCER_STORE_KEY"]
    check_the_result(site)
    assert site.run(f"SEQUENCER_STORE_KEY={leaked} sequencer backup verify").returncode != 0


def a_mislaid_key(site):
    key = site.variables.pop("SEQUENCER_STORE_KEY")
    assert "SEQUENCER_STORE_KEY" in site.run("sequencer backup verify").stdout
    site.variables["PID"] = str(site.processes["archiver"].pid)
    with Steps(site, "The key is lost") as steps:
        name, _, site.variables["SEQUENCER_STORE_KEY"] = steps.run().strip().partition("=")
    assert site.variables[name] == key


def a_lost_key(site):
    the_store(site, {"SEQUENCER_STORE_KEY": new_key()})


def deploy_wrong_code(site):
    """Promote a version that books each deposit twice, let it work, and take the first step."""
    (site.host("wrong") / "accounts.py").write_text(CODE.replace("+ deposit.cents", "+ 2 * deposit.cents"))
    site.start(
        "wrong", "sequencer service canary start accounts:Accounts --version 2 --replica 2 --state state"
    )
    site.wait_for_replica("wrong", 2)
    promote = "sequencer service promote accounts --min-messages 0 --min-seconds 0"
    wait_for(lambda: site.run(promote).returncode == 0 or None, "the promotion")
    position, balance = site.balance(40)
    assert balance == site.cents + 40
    site.trim(position)
    with Steps(site, "A wrong deployment") as steps:
        steps.run()
    site.stop("wrong")
    assert site.balance(2)[1] == site.cents + 40


def keep_all_messages(site):
    deploy_wrong_code(site)
    with Steps(site, "Keep all messages") as steps:
        site.variables["FROM"], site.variables["TO"] = (
            str(one["start"]) for one in json.loads(steps.run())[-2:]
        )
        assert re.findall(r"cents=(\d+)", steps.run()) == ["40"]
        steps.run()
    site.deposit(1)
    # The gateway adds up the deposits, and so the correction too.
    site.cents -= 40
    site.statement()


def go_back_in_time(site):
    cents = site.cents
    deploy_wrong_code(site)
    with Steps(site, "Go back in time") as steps:
        site.variables["POINT"] = str(
            next(one["at"] for one in json.loads(steps.run()) if one["version"] == 2)
        )
        for host in PROGRAMS:
            site.stop(host)
        site.cents = cents
        restore(site, len(site.members), steps.take())


def case(members, *runbooks, marks=()):
    return pytest.param(members, runbooks, id="-".join(one.__name__ for one in runbooks), marks=marks)


@pytest.mark.parametrize(
    ("members", "runbooks"),
    [
        case(3, one_disk, two_disks),
        case(1, the_whole_cluster),
        case(1, the_store, a_mislaid_key, a_leaked_key),
        case(1, go_back_in_time),
        case(1, keep_all_messages),
        case(1, the_store_without_state_directories, marks=pytest.mark.soak),
        # Disasters of a cluster that was restored, and whose store began late.
        case(
            3,
            two_disks,
            the_store_under_its_url,
            go_back_in_time,
            a_lost_key,
            one_disk,
            two_disks,
            marks=pytest.mark.soak,
        ),
    ],
)
def test_a_runbook_brings_back_the_books_and_the_backup(tmp_path, members, runbooks):
    with Site(tmp_path) as site:
        site.found(members)
        site.start_programs()
        site.trim(site.deposit(500))
        for runbook in runbooks:
            runbook(site)


def take_over(site, old, command):
    """Start a cluster and its programs in place of those at another site."""
    site.variables, site.cents = old.variables | {"OLD": old.cluster}, old.cents
    site.configure_cluster(1)
    site.start_members(command)
    site.wait_for_leader()
    site.start_programs()
    site.deposit(3)
    site.statement()


def test_a_site_is_lost_with_its_store_and_gets_the_cluster_back(tmp_path_factory, s3):
    with Site(tmp_path_factory.mktemp("east")) as east, Site(tmp_path_factory.mktemp("west")) as west:
        lost, kept = s3.url, west.variables["SEQUENCER_STORE"]
        east.variables |= {"SEQUENCER_STORE": f"{lost} {kept}", "LOST": lost, "KEPT": kept}
        east.found(1)
        east.start_programs()
        east.wait_until_stored(east.deposit(500))
        east.stop("archiver")
        position, _ = east.balance(7000)
        east.cents -= 7000
        east.stop("gateway", "replica")
        east.stop(*east.nodes)
        s3.stop()
        with Steps(east, "A site") as steps:
            assert east.cluster in steps.run()
            take_over(west, east, f"{steps.take()} --wait 0")
        on_disk = west.run(f"sequencer backup lost --store {kept} --log {east.host('node-1')}/data")
        assert on_disk.returncode == 1 and "cents=7000" in on_disk.stdout, on_disk.stdout

        s3.start()
        east.start_members("sequencer node --config node.toml")
        east.wait_for_leader()
        east.start_program("gateway")
        east.wait_for_page("gateway", "/role", lambda page: west.cluster in page["waits_for"])
        east.start_programs(["archiver"])
        west.variables["NEW"] = west.cluster
        with Steps(west, "The site returns") as steps:
            listed = [line for line in steps.repeat().splitlines() if "cents=" in line]
        assert [re.search(r"cents=(\d+)", line)[1] for line in listed] == ["7000", "7500"]
        assert str(position) in listed[0]
        east.lose(*east.nodes, *PROGRAMS)
        west.wait_for_page(
            "archiver", "/v1/backup", lambda page: all(one["is_restorable"] for one in page["stores"])
        )

        with Steps(west, "Move back") as steps:
            take_over(east, west, steps.take())
        check_the_result(east)


def test_each_heading_with_commands_is_followed():
    assert set(re.findall(r'with Steps\(\w+, "(.*?)"\)', Path(__file__).read_text())) == set(COMMANDS)
