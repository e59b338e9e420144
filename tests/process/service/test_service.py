"""Replicas of a service as real processes with real nodes: each reply enters the log once, during all failures.

Input: messages of a client that checks the log. Processes, loopback sockets and files are real. Replicas are killed,
paused, slowed down, and restarted with and without their state; the leader is killed; one replica computes other
outputs; some messages cannot be handled or decoded. Every wait is for a condition, with a time limit.
"""

import json
import re
import signal
import subprocess
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
from sequencer.cli.exits import ExitCode
from sequencer.local.setup import free_ports
from sequencer.types import FrameKind
from support.expected import expect
from support.machines.services import ASK, LATER, POISON
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, sequencer, sequencer_here, wait_for
from support.processes.services import TESTS, Asker, ReplicaProcess, service_command

pytestmark = pytest.mark.essential


@pytest.fixture
def lone(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Run one node, for tests in which only replicas matter."""
    with Cluster(tmp_path, nodes=1, version=getattr(request, "param", None)) as cluster:
        yield cluster


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run three nodes."""
    with Cluster(tmp_path) as cluster:
        yield cluster


def test_a_service_registers_itself_and_answers_each_message_once(lone: Cluster) -> None:
    asker = Asker(lone, "alone")
    (port,) = free_ports(1)
    with ReplicaProcess(lone, "alone", 1, "--metrics", f"127.0.0.1:{port}") as replica:
        asker.begin()
        asker.ask(5000)
        asker.until_answered()
        asker.ask(1, LATER, 50_000_000)
        asker.until_answered()
        asker.until(lambda: bool(asker.of(FrameKind.PROGRESS)), "progress")

        def settled() -> str | None:
            """The replica may read its last outputs later than the client does."""
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=WAIT_S) as answer:
                metrics = answer.read().decode()
            labels = 'replica="1",service="alone",version="1"'
            values = dict(line.rsplit(" ", 1) for line in metrics.splitlines() if not line.startswith("#"))
            found = [
                float(values[f"sequencer_service_{name}{{{labels}}}"])
                for name in ("admitted_k", "outbox_outputs")
            ]
            return metrics if found == [asker.asked, 0] else None

        assert f'schema="{ASK}"' in wait_for(settled, "metrics with all outputs admitted")
        assert replica.stop() == ExitCode.OK
    assert len(asker.of(FrameKind.SERVICE_REGISTRATION)) == 1
    progress = asker.of(FrameKind.PROGRESS)[-1]
    assert progress.source_sequence <= asker.asked


def test_killing_stopping_slowing_and_starting_replicas_changes_nothing_that_a_client_sees(
    cluster: Cluster,
) -> None:
    asker = Asker(cluster, "many")
    with (
        ReplicaProcess(cluster, "many", 1, "--snapshot-mib", "0.1") as one,
        ReplicaProcess(cluster, "many", 2, "--snapshot-mib", "0.1") as two,
    ):
        asker.begin()
        # Both replicas skip the message, and log that.
        asker.ask_badly()
        asker.ask(100)
        asker.until_answered()
        for replica in (one, two):
            replica.wait_for_text(rf"skipped.* position={asker.undecodable} ")
        # One replica runs only during every tenth turn of the client, some ms out of every hundred.
        for turn in range(200):
            one.process.send_signal(signal.SIGCONT if turn % 10 == 0 else signal.SIGSTOP)
            asker.ask(10)
            asker.turn()
        asker.until_answered()
        one.process.send_signal(signal.SIGCONT)
        for round_ in range(3):
            asker.ask(3000)
            one.kill()
            asker.ask(3000)
            asker.until(lambda: len(asker.answers) > asker.asked - 2000, "answers of the one that is left")
            one.again()
            two.process.send_signal(signal.SIGSTOP)
            asker.ask(3000)
            two.process.send_signal(signal.SIGCONT)
            if round_ == 1:
                # Kill all replicas at the same time, while they process messages.
                one.kill()
                two.kill()
                asker.ask(1000)
                one.again()
                two.again()
            one, two = two, one
        asker.until_answered()
        wait_for(lambda: len(list(one.state.glob("snapshot-*"))) == 2 or None, "the two newest snapshots")
        for replica in (one, two):
            replica.wait_until_ready()
        assert "snapshot loaded" in one.text() + two.text()
    assert asker.of(FrameKind.DIVERGENCE_REPORT) == []
    assert [one.cause for one in asker.notices] == [asker.undecodable]


def test_a_replica_goes_on_over_the_death_of_the_leader(cluster: Cluster) -> None:
    asker = Asker(cluster, "leaders")
    with ReplicaProcess(cluster, "leaders", 1), ReplicaProcess(cluster, "leaders", 2):
        asker.begin()
        asker.ask(3000)
        leader = cluster.leader()
        cluster.kill(leader)
        asker.ask(3000)
        asker.until_answered()
        cluster.start(leader)
        cluster.wait_until_all_agree()
        leader = cluster.leader()
        cluster.freeze(leader)
        try:
            asker.ask(3000)
            asker.until_answered()
        finally:
            cluster.thaw(leader)


def test_a_replica_that_starts_again_goes_on_from_its_snapshot(lone: Cluster) -> None:
    asker = Asker(lone, "again")
    with ReplicaProcess(lone, "again", 1) as replica:
        asker.begin()
        asker.ask(2000)
        asker.until_answered()
        assert replica.stop() == ExitCode.OK
        (snapshot,) = replica.state.glob("snapshot-*")
        asker.ask(500)
        replica.again()
        asker.until_answered()
        # Another replica cannot use the same directory.
        with ReplicaProcess(lone, "again", 1) as other:
            assert other.wait() == ExitCode.FAILED
            expect(other.last_words())
        assert replica.process.poll() is None
        replica.kill()
        # Without its newest snapshot, the replica reads the log from the start.
        snapshot.write_bytes(snapshot.read_bytes()[:-1])
        replica.again()
        asker.ask(500)
        asker.until_answered()
        assert "is skipped" in replica.text()


def test_what_stops_a_service_is_skipped_under_load(lone: Cluster) -> None:
    asker = Asker(lone, "poison")
    options = ("--bad-input", "stop", "--snapshot-mib", "0.1")
    with (
        ReplicaProcess(lone, "poison", 1, *options) as one,
        ReplicaProcess(lone, "poison", 2, *options) as two,
    ):
        asker.begin()

        def skip(position: int) -> None:
            for replica in (one, two):
                replica.wait_for_report(lambda it: it.halt and it.halt.position == position, "the halt")
                assert re.search(rf"service skip poison {position}.* position={position} ", replica.text())
            command = service_command(lone, "skip", "poison", str(position))
            with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as running:
                while running.poll() is None:
                    asker.ask(100)
                    asker.turn()
                printed, _ = running.communicate(timeout=WAIT_S)
            assert (running.returncode, json.loads(printed)["outcome"]) == (ExitCode.OK, "admitted")
            asker.ask(1000)
            asker.until_answered()

        asker.ask(1000)
        asker.ask(1, POISON)
        asker.asked -= 1
        asker.ask(1000)
        asker.until(lambda: POISON in asker.positions, "the poison")
        skip(asker.positions[POISON])
        asker.ask_badly()
        asker.ask(1000)
        asker.until(lambda: asker.undecodable is not None, "the message that cannot be decoded")
        assert asker.undecodable is not None
        skip(asker.undecodable)
        assert "undecodable" in one.text()
        assert [notice.cause for notice in asker.notices] == [asker.positions[POISON], asker.undecodable]
        assert (one.stop(), two.stop()) == (ExitCode.OK, ExitCode.OK)


@pytest.mark.parametrize("lone", [1], indirect=True)
def test_when_one_of_two_is_wrong_both_stop_whichever_was_first(lone: Cluster) -> None:
    """At cluster version 1 they exit. Later ones keep them running, which the stepped cluster covers."""
    asker = Asker(lone, "two")
    options = ("--replicas", "2")
    with (
        ReplicaProcess(lone, "two", 1, *options) as good,
        ReplicaProcess(lone, "two", 2, *options, machine="Wrong") as wrong,
    ):
        asker.begin()
        good.wait_until_ready()
        wrong.wait_until_ready()
        asker.ask(500)
        asker.until(lambda: bool(asker.of(FrameKind.DIVERGENCE_REPORT)), "a report")
        assert (good.wait(), wrong.wait()) == (ExitCode.FAILED, ExitCode.FAILED)
        (late,) = {int.from_bytes(one.payload[:4], "little") for one in asker.of(FrameKind.DIVERGENCE_REPORT)}
        first = wrong if late == 1 else good
        expect(first.last_words())
        # A restart does not make it reply.
        first.again()
        assert first.wait() == ExitCode.FAILED
        expect(first.last_words())


def test_where_two_must_agree_one_that_is_wrong_changes_nothing(cluster: Cluster) -> None:
    asker = Asker(cluster, "three")
    options = ("--replicas", "3", "--agree", "2")
    with (
        ReplicaProcess(cluster, "three", 1, *options) as one,
        ReplicaProcess(cluster, "three", 2, *options) as two,
        ReplicaProcess(cluster, "three", 3, *options, machine="Wrong") as wrong,
    ):
        asker.begin()
        for replica in (one, two, wrong):
            replica.wait_until_ready()
        asker.ask(500)
        asker.until_answered()
        assert wrong.wait() == ExitCode.FAILED
        assert "level=error" in wrong.text()
        asker.until(lambda: bool(asker.of(FrameKind.DIVERGENCE_REPORT)), "a report")
        (report,) = asker.of(FrameKind.DIVERGENCE_REPORT)
        assert int.from_bytes(report.payload[:4], "little") == 3
        asker.ask(500)
        asker.until_answered()
        assert (one.stop(), two.stop()) == (ExitCode.OK, ExitCode.OK)


def test_what_is_wrong_on_the_command_line_is_said(lone: Cluster, tmp_path: Path, monkeypatch) -> None:
    def refusal(*arguments: str, run=sequencer_here) -> str:
        connect = ("--connect", lone.addresses[1], "--cluster", lone.name)
        done = run("service", *arguments, *connect, "--state", tmp_path / "state")
        assert done.returncode == ExitCode.CONFIGURATION, done.stderr
        expect(
            said := "\n".join(one for one in done.stderr.splitlines() if not one.startswith("time=")),
            numbers=True,
        )
        return said

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(TESTS))
    (tmp_path / "broken.py").write_text('"""A module."""\nimport missing\n')
    module = "support.machines.services"
    assert "module:Class" in refusal(module, "--name", "x")
    assert "'promte'" in refusal("promte", "x", "--version", "2")
    assert re.search(r"'missing'.*broken\.py\D+2\b", refusal("broken:Echo", "--name", "x"), re.DOTALL)
    assert "'nowhere'" in refusal("nowhere:Echo", "--name", "x")
    assert "'Nobody'" in refusal(f"{module}:Nobody", "--name", "x")
    assert "Ask" in refusal(f"{module}:Ask", "--name", "x")
    assert "64" in refusal(f"{module}:Echo", "--name", "x" * 65)
    # This command starts its log before it fails.
    assert "5" in refusal(f"{module}:Echo", "--name", "x", "--client-schema", "5", run=sequencer)
