"""What the archiver reports, and how it closes a replaced cluster, while a store is down or no node answers.

Real nodes and a real `sequencer backup archiver`; the stores are directories. Every wait is for a condition.
"""

import json
import urllib.request
from contextlib import ExitStack, suppress
from uuid import uuid4

from sequencer import _native
from sequencer.admin import Admin, Connection
from sequencer.archiving import Archiver, CommitWatch
from sequencer.archiving.monitoring import BackupMonitor
from sequencer.backup import LogArchive
from sequencer.backup._replacement import replace_cluster
from sequencer.cli.exits import ExitCode
from sequencer.cli.status import headlines
from sequencer.client.blocking import Client
from sequencer.local.setup import free_ports
from sequencer.object_store import ObjectStore
from support.environment import ManualClock, immediate
from support.expected import expect
from support.processes.archiver import CopyProcess, run_backup
from support.processes.cluster import Cluster
from support.processes.dev_cluster import wait_for


def test_a_cluster_is_closed_while_a_store_is_down_and_opened_only_with_its_stores(tmp_path):
    first, second = tmp_path / "first", tmp_path / "second"
    address = f"127.0.0.1:{free_ports(1)[0]}"

    def until(holds, what):
        def look():
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            with suppress(OSError), opener.open(f"http://{address}/v1/backup", timeout=5) as answer:
                status = json.load(answer)
                return status if holds(status, *status["stores"]) else None
            return None

        return wait_for(look, what)

    def link(target):
        """Change what the folder of the first store is, in one step."""
        (first / "next").symlink_to(target)
        (first / "next").replace(first / "clusters")

    def is_closed():
        return cluster.admin(cluster.leader()).status().retention.is_replaced

    (first / "data").mkdir(parents=True)
    (first / "file").touch()
    link("data")
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(tmp_path / "old", nodes=1))
        copy = CopyProcess(cluster, None, "--store", str(second), "--metrics", address, url=str(first))
        stack.callback(copy.kill)
        cluster.leader()
        with (
            Client(list(cluster.addresses.values()), cluster=cluster.name) as client,
            client.open_session("writer") as session,
        ):
            at = session.publish(b"before")
            until(
                lambda _, *both: all(one["is_restorable"] and one["position"] > at for one in both), "a copy"
            )
            link("file")
            at = session.publish(b"during")
            until(
                lambda whole, one, two: one["trouble"] and two["position"] > at and whole["commit_age_s"],
                "an outage",
            )

        replace_cluster(ObjectStore(str(second)), cluster.name, by=str(uuid4()))
        wait_for(lambda: is_closed() or None, "a closed cluster")
        status = Admin(Connection(admin_endpoints=[cluster.admin(cluster.leader()).url])).status()
        expect(headlines(status)[1])
        link("data")
        for options in ((), ("--store", str(tmp_path / "typo"))):
            done = run_backup(cluster, "activate", *options)
            assert (done.returncode, "--store" in done.stderr) == (ExitCode.CONFIGURATION, True)
            assert is_closed()
        assert run_backup(cluster, "activate", "--store", str(first), "--store", str(second)).returncode == 0
        assert not is_closed()
        assert not list(second.rglob("replaced.json"))


def test_the_commit_position_is_that_of_the_leader_or_is_known_to_be_old(tmp_path):
    store, clock = ObjectStore(str(tmp_path / "store")), ManualClock()
    with Cluster(tmp_path / "old", nodes=1) as cluster:
        addresses = list(cluster.addresses.values())
        # It reads nothing, like one that waits for its store.
        archiver = Archiver(
            _native.Client(cluster.name, addresses), addresses, LogArchive(store, cluster=cluster.name)
        )
        watch = CommitWatch(_native.Client(cluster.name, addresses), addresses, environment=immediate(clock))
        monitor = BackupMonitor([archiver], [store], cluster=cluster.name, watch=watch)
        clock.sleep(100)
        status = monitor.status()
        assert (status.commit_age_s, status.stores[0].waiting_s) == (None, 100.0)
        expect(status.stores[0].trouble)
        assert not status.stores[0].is_restorable
        with Client(addresses, cluster=cluster.name) as client, client.open_session("writer") as session:
            for waiting_s in (0.0, 100.0):
                at = session.publish(b"acknowledged")
                wait_for(
                    lambda: monitor.ask_leader() or monitor.status().commit_age_s == 0 or None, "an answer"
                )
                status = monitor.status()
                assert status.commit > at
                assert (status.stores[0].waiting_s, status.stores[0].trouble) == (waiting_s, "")
                clock.sleep(100)
        assert not monitor.is_ready().is_good
