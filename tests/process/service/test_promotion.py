"""Promotions of service versions under load: each message has one reply, from the active version at its position.

Input: continuous messages, commands of an operator, and kills of replicas of either version during a switch. Processes,
loopback sockets and files are real. At the end the whole log is audited by the rules of docs/internals/exactly-once.md,
and replayed with both versions. Every wait is for a condition, with a time limit.
"""

import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from sequencer.cli.exits import ExitCode
from sequencer.replay import RecordedLog, Replayer
from sequencer.types import FrameKind
from support.expected import expect
from support.machines.services import NEXT_BASE, Answer, Echo, Next
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, commands_of, problem_in
from support.processes.services import Asker, ReplicaProcess, change_service_here, service_command

pytestmark = pytest.mark.essential

FAR = 1 << 40
"""A position beyond the end of every test's log."""
FORCE = ("force-promote", "--allow-unseen")
BASES = {1: 0, 2: NEXT_BASE}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run three nodes."""
    with Cluster(tmp_path) as cluster:
        yield cluster


def change(cluster: Cluster, *arguments: str) -> dict[str, Any]:
    """Run a command that must succeed, and return its parsed output."""
    done = change_service_here(cluster, *arguments)
    assert done.returncode == ExitCode.OK, done.stderr
    return dict(json.loads(done.stdout))


def under_load(cluster: Cluster, asker: Asker, *arguments: str) -> dict[str, Any]:
    """Run a command while messages are published, and publish some more afterwards."""
    command = service_command(cluster, *arguments)
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as running:
        while running.poll() is None:
            asker.ask(100)
            asker.turn()
        printed, errors = running.communicate(timeout=WAIT_S)
    assert running.returncode == ExitCode.OK, errors
    asker.ask(500)
    return dict(json.loads(printed))


def audit(asker: Asker, switches: list[tuple[int, int, int]], *, has_ends: bool = True) -> None:
    """Check that every message has one reply, in order, from the active version at its position.

    Args:
        switches: Epoch, version and start position of each, in order.
        has_ends: False for switches by a record, whose epochs end without a frame.
    """
    starts = [start for _, _, start in switches] + [FAR]
    expected, found, numbers = [], [], []
    for number, (answer, frame) in enumerate(asker.answers, 1):
        (index,) = (i for i, start in enumerate(starts) if start <= frame.cause < starts[i + 1])
        epoch, version, _ = switches[index]
        expected.append((Answer(number, number + BASES[version]), epoch))
        found.append((answer, frame.epoch))
        numbers.append((frame.epoch, frame.source_sequence, frame.at))
    assert found == expected
    assert len(found) == asker.asked
    ends = asker.of(FrameKind.OUTPUT_END)
    # The end of each epoch contains the start of the next one, and the outputs of an epoch are numbered from 1 to its
    # end.
    assert [(end.epoch, end.cause) for end in ends] == [
        (epoch, start) for (epoch, _, _), start in zip(switches, starts[1:-1], strict=False) if has_ends
    ]
    numbers += [(end.epoch, end.source_sequence, end.at) for end in ends]
    assert sorted(numbers) == sorted(numbers, key=lambda it: it[2])
    for epoch, _, _ in switches:
        ks = sorted(k for number, k, _ in numbers if number == epoch)
        assert ks == list(range(1, len(ks) + 1))


def replay_both(cluster: Cluster, asker: Asker) -> None:
    """Check that the log contains exactly the outputs that each version computes in a replay."""
    cluster.wait_until_all_agree()
    for machine, version in ((Echo, 1), (Next, 2)):
        report = Replayer([machine], service=asker.service, version=version).run(
            RecordedLog(cluster.log_directory(1))
        )
        assert report.is_equal, report
        assert report.outputs, version


def test_versions_follow_each_other_under_load_while_replicas_of_both_are_killed(cluster: Cluster) -> None:
    asker = Asker(cluster, "both")
    with contextlib.ExitStack() as stack:
        first = [stack.enter_context(ReplicaProcess(cluster, "both", replica)) for replica in (1, 2)]
        asker.begin()
        asker.ask(1000)
        second = [
            stack.enter_context(ReplicaProcess(cluster, "both", replica, "--version", "2", machine="Next"))
            for replica in (3, 4)
        ]
        for replica in second:
            replica.wait_until_ready()

        promoted = under_load(cluster, asker, *FORCE, "both", "--version", "2", "--wait", "0")
        assert (promoted["outcome"], promoted["epoch"], promoted["end"]) == ("admitted", 2, None)
        first[0].kill()
        second[0].kill()
        asker.ask(1000)
        first[0].again()
        second[0].again()
        asker.until(lambda: bool(asker.of(FrameKind.OUTPUT_END)), "the end of epoch 1")

        back = under_load(cluster, asker, "rewind", "--discard-state", "both")
        assert back["epoch"] == 3
        first[1].kill()
        second[1].kill()
        asker.ask(1000)
        first[1].again()
        second[1].again()

        # A promotion far ahead is cancelled, and has no effect.
        far = change(cluster, *FORCE, "both", "--version", "2", "--at", str(FAR), "--wait", "0")
        assert (far["epoch"], far["start"]) == (4, FAR)
        asker.ask(500)
        assert change(cluster, "abort", "both")["version"] == 2
        again = under_load(cluster, asker, *FORCE, "both", "--version", "2")
        assert again["epoch"] == 5
        asker.until(lambda: len(asker.answers) >= asker.asked, "all answers")
        audit(
            asker,
            [
                (1, 1, 0),
                (2, 2, promoted["start"]),
                (3, 1, back["start"]),
                (5, 2, again["start"]),
            ],
        )
        ends = {end.cause: end.at for end in asker.of(FrameKind.OUTPUT_END)}
        assert (back["end"], again["end"]) == (ends[back["start"]], ends[again["start"]])
        assert {replica.stop() for replica in (*first, *second)} == {ExitCode.OK}
    replay_both(cluster, asker)


def test_a_version_that_died_after_the_switch_finishes_from_its_snapshot_before_the_next_one_answers(
    cluster: Cluster,
) -> None:
    asker = Asker(cluster, "late")
    with contextlib.ExitStack() as stack:
        first = [
            stack.enter_context(ReplicaProcess(cluster, "late", replica, "--snapshot-mib", "0.05"))
            for replica in (1, 2)
        ]
        asker.begin()
        second = [
            stack.enter_context(ReplicaProcess(cluster, "late", replica, "--version", "2", machine="Next"))
            for replica in (3, 4)
        ]
        for replica in second:
            replica.wait_until_ready()
        asker.ask(2000)
        asker.until_answered()
        for replica in first:
            replica.wait_for_report(lambda report: report.saved_at, "a snapshot")
            replica.kill()
        # Only the first version may reply to these messages, and its replicas are dead.
        asker.ask(500)
        unanswered = change_service_here(cluster, *FORCE, "late", "--version", "2", "--wait", "1")
        assert unanswered.returncode == ExitCode.UNAVAILABLE
        problem = problem_in(unanswered)
        assert (problem["code"], commands_of(problem)) == ("change_unconfirmed", ["service take-over late"])
        promoted = json.loads(unanswered.stdout)
        assert (promoted["epoch"], promoted["end"]) == (2, None)
        asker.ask(500)
        # The replicas of the next version have tried to reply, and wait.
        for replica in second:
            replica.wait_until_ready()
        assert len(asker.answers) == 2001
        assert asker.of(FrameKind.OUTPUT_END) == []
        second[0].kill()
        pending = change_service_here(cluster, *FORCE, "late", "--version", "1", "--wait", "0")
        assert pending.returncode == ExitCode.UNAVAILABLE
        expect(problem_in(pending)["text"])
        for replica in first:
            replica.again()
            replica.wait_until_ready()
            assert "snapshot loaded" in replica.text()
        second[0].again()
        asker.until(lambda: len(asker.answers) >= asker.asked, "all answers")
        audit(asker, [(1, 1, 0), (2, 2, promoted["start"])])
        assert {replica.stop() for replica in (*first, *second)} == {ExitCode.OK}
    replay_both(cluster, asker)
