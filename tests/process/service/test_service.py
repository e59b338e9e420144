"""Replicas of a service as real processes with real nodes: each reply enters the log once, during all failures.

Input: messages of a client that checks the log. Processes, loopback sockets and files are real. Replicas are killed,
paused, slowed down, and restarted with and without their state; the leader is killed; one replica computes other
outputs; some messages cannot be handled or decoded. Every wait is for a condition, with a time limit.
"""

import json
import os
import re
import signal
import subprocess
import sys
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest
from sequencer.cli.exits import ExitCode
from sequencer.local.setup import free_ports
from sequencer.types import FrameKind
from support.machines.services import ASK, LATER, POISON
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.services import TESTS, Asker, ReplicaProcess, service_command

# The difference is found in an output, or in a digest of the pending outputs if that is compared first.
DIFFERS = "this replica differs from the log"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run three nodes."""
    with Cluster(tmp_path) as cluster:
        yield cluster


def test_a_service_registers_itself_and_answers_each_message_once(cluster: Cluster) -> None:
    asker = Asker(cluster, "alone")
    (port,) = free_ports(1)
    with ReplicaProcess(cluster, "alone", 1, "--metrics", f"127.0.0.1:{port}") as replica:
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
            replica.wait_for_text(rf"cannot be decoded is skipped.* position={asker.undecodable} ")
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


def test_a_replica_that_starts_again_goes_on_from_its_snapshot(cluster: Cluster) -> None:
    asker = Asker(cluster, "again")
    with ReplicaProcess(cluster, "again", 1) as replica:
        asker.begin()
        asker.ask(2000)
        asker.until_answered()
        assert replica.stop() == ExitCode.OK
        (snapshot,) = replica.state.glob("snapshot-*")
        asker.ask(500)
        replica.again()
        asker.until_answered()
        # Another replica cannot use the same directory.
        before = replica.text()
        with ReplicaProcess(cluster, "again", 1) as other:
            assert other.wait() == ExitCode.FAILED
            assert "Another process uses" in other.text()[len(before) :]
        assert replica.process.poll() is None
        replica.kill()
        # Without its newest snapshot, the replica reads the log from the start.
        snapshot.write_bytes(snapshot.read_bytes()[:-1])
        replica.again()
        asker.ask(500)
        asker.until_answered()
        assert "is skipped" in replica.text()


def test_what_stops_a_service_is_skipped_under_load(cluster: Cluster) -> None:
    asker = Asker(cluster, "poison")
    options = ("--bad-input", "stop", "--snapshot-mib", "0.1")
    with (
        ReplicaProcess(cluster, "poison", 1, *options) as one,
        ReplicaProcess(cluster, "poison", 2, *options) as two,
    ):
        asker.begin()

        def skip(position: int) -> None:
            for replica in (one, two):
                replica.wait_for_report(lambda it: it.halt and it.halt.position == position, "the halt")
                assert re.search(rf"stopped at an input.* position={position} ", replica.text())
            command = service_command(cluster, "skip", str(position), "--name", "poison")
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
        assert (one.stop(), two.stop()) == (ExitCode.OK, ExitCode.OK)


def test_when_one_of_two_is_wrong_both_stop_whichever_was_first(cluster: Cluster) -> None:
    asker = Asker(cluster, "two")
    options = ("--replicas", "2")
    with (
        ReplicaProcess(cluster, "two", 1, *options) as good,
        ReplicaProcess(cluster, "two", 2, *options, machine="Wrong") as wrong,
    ):
        asker.begin()
        good.wait_until_ready()
        wrong.wait_until_ready()
        asker.ask(500)
        asker.until(lambda: bool(asker.of(FrameKind.DIVERGENCE_REPORT)), "a report")
        assert (good.wait(), wrong.wait()) == (ExitCode.FAILED, ExitCode.FAILED)
        late, first = (good, wrong) if DIFFERS in good.text() else (wrong, good)
        assert (DIFFERS in late.text(), DIFFERS in first.text()) == (True, False)
        assert "The service halts" in first.text()
        # A restart does not make it reply.
        first.again()
        assert first.wait() == ExitCode.FAILED
        assert first.text().count("The service halts") == 2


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
        assert DIFFERS in wrong.text()
        asker.until(lambda: bool(asker.of(FrameKind.DIVERGENCE_REPORT)), "a report")
        (report,) = asker.of(FrameKind.DIVERGENCE_REPORT)
        assert int.from_bytes(report.payload[:4], "little") == 3
        asker.ask(500)
        asker.until_answered()
        assert (one.stop(), two.stop()) == (ExitCode.OK, ExitCode.OK)


def test_what_is_wrong_on_the_command_line_is_said(cluster: Cluster, tmp_path: Path) -> None:
    def run(*arguments: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "sequencer.cli", "service", *arguments]
        connect = ("--connect", next(iter(cluster.addresses.values())), "--cluster", cluster.name)
        return subprocess.run(
            [*command, *connect, "--state", str(tmp_path)],
            capture_output=True,
            text=True,
            check=False,
            timeout=WAIT_S,
            cwd=TESTS,
            env={**os.environ, "COLUMNS": "200", "PYTHONPATH": str(tmp_path)},
        )

    (tmp_path / "broken.py").write_text('"""A module."""\nimport missing\n')
    cases = [
        (["support.machines.services", "--name", "x"], ExitCode.CONFIGURATION, "Write module:Class"),
        (["promte", "x", "--version", "2"], ExitCode.CONFIGURATION, "'promte' is neither a command"),
        (["broken:Echo", "--name", "x"], ExitCode.CONFIGURATION, "No module named 'missing'"),
        (["broken:Echo", "--name", "x"], ExitCode.CONFIGURATION, "broken.py, line 2)"),
        (["nowhere:Echo", "--name", "x"], ExitCode.CONFIGURATION, "There is no module 'nowhere'"),
        (
            ["support.machines.services:Nobody", "--name", "x"],
            ExitCode.CONFIGURATION,
            "has no class 'Nobody'",
        ),
        (["support.machines.services:Ask", "--name", "x"], ExitCode.CONFIGURATION, "is not a state machine"),
        (["support.machines.services:Echo", "--name", "x" * 65], ExitCode.CONFIGURATION, "1 to 64 bytes"),
        (
            ["support.machines.services:Echo", "--name", "x", "--client-schema", "5"],
            ExitCode.CONFIGURATION,
            "No state machine handles client schema 5",
        ),
    ]
    for arguments, code, text in cases:
        result = run(*arguments)
        assert (result.returncode, text in result.stderr) == (code, True), (arguments, result.stderr)
