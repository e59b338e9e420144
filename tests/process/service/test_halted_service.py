"""A new version takes over from a halted one without running its code, with a real node, replicas and commands.

Input: messages; a version with wrong replies, and another replica of it with other replies, so that both halt; and a
version that stops at a message it cannot process. Checked: the next version replies to the remaining messages, each
message has one reply, and a restarted replica of the old version changes nothing. A stopped replica is not ready.
"""

import contextlib
import json
import urllib.error
import urllib.request
from collections.abc import Iterator
from http import HTTPStatus
from pathlib import Path
from typing import Any

import pytest
from sequencer.cli.exits import ExitCode
from sequencer.local.setup import free_ports
from sequencer.types import FrameKind
from support.machines.services import NEXT_BASE, POISON
from support.processes.cluster import Cluster
from support.processes.dev_cluster import wait_for
from support.processes.services import Asker, ReplicaProcess, change_service_here


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run one node."""
    with Cluster(tmp_path, nodes=1, version=1) as cluster:
        yield cluster


def change(cluster: Cluster, *arguments: str) -> dict[str, Any]:
    """Run a command that must succeed, and return its parsed output."""
    done = change_service_here(cluster, *arguments)
    assert done.returncode == ExitCode.OK, done.stderr
    return dict(json.loads(done.stdout))


def is_ready(port: int) -> bool:
    """Request a replica's readiness probe, as Kubernetes does."""
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/readyz", timeout=10) as answer:
            return bool(answer.status == HTTPStatus.OK)
    except urllib.error.HTTPError as error:
        error.close()
        return False


def ask(asker: Asker, count: int) -> None:
    """Publish messages, and wait until they are in the log."""
    last = asker.published + count
    asker.ask(count)
    asker.until(lambda: asker.published >= last, f"{last} messages in the log")


def until_answered(asker: Asker, count: int) -> list[tuple[int, int]]:
    """Wait for `count` replies, one per message in order; return the epoch and count of each."""
    asker.until(lambda: len(asker.answers) >= count, f"{count} answers")
    assert [answer.number for answer, _ in asker.answers] == list(range(1, count + 1))
    first = [frame.source_sequence for _, frame in asker.answers if frame.epoch == 1]
    assert first == list(range(1, len(first) + 1))
    return [(frame.epoch, answer.count) for answer, frame in asker.answers]


def test_a_version_whose_replicas_disagree_is_taken_over_from(cluster: Cluster) -> None:
    asker = Asker(cluster, "till")
    with ReplicaProcess(cluster, "till", 2, "--replicas", "2", machine="Wrong") as wrong:
        asker.begin()
        asker.ask(11)
        until_answered(asker, 12)
        with ReplicaProcess(cluster, "till", 1, "--replicas", "2") as good:
            assert good.wait() != ExitCode.OK
            assert wrong.wait() != ExitCode.OK
        ask(asker, 3)
        with (
            ReplicaProcess(cluster, "till", 3, "--version", "2", machine="Next") as one,
            ReplicaProcess(cluster, "till", 4, "--version", "2", machine="Next") as other,
        ):
            told = change(cluster, "force-promote", "--allow-unseen", "till", "--version", "2")
            asker.ask(2)
            # The wrong counts from the tenth reply on stay in the log. The next version replies to the remaining
            # messages.
            expected = [(1, n) for n in range(1, 10)] + [(1, 11), (1, 12), (1, 13)]
            expected += [(1, n + NEXT_BASE) for n in (13, 14, 15)] + [(2, n + NEXT_BASE) for n in (16, 17)]
            assert until_answered(asker, 17) == expected
            (end,) = asker.of(FrameKind.OUTPUT_END)
            assert (end.at, end.source_sequence) == (told["end"], 16)
            wrong.again()
            assert wrong.wait() != ExitCode.OK, "it finds that the log is not its own any more"
            asker.ask(1)
            assert until_answered(asker, 18)[-1] == (2, 18 + NEXT_BASE)
            # A replica that starts after the other one has ended the epoch has nothing to take over, and lists nothing.
            lists = [replica.state / "answers-of-epoch-1.jsonl" for replica in (one, other)]
            wait_for(
                lambda: any(path.exists() and path.read_text().count("\n") == 12 for path in lists) or None,
                "all replies in which this version differs",
            )


def test_a_version_that_stands_still_is_taken_over_from_on_request(cluster: Cluster) -> None:
    asker = Asker(cluster, "stuck")
    with contextlib.ExitStack() as replicas:
        (port,) = free_ports(1)
        stuck = replicas.enter_context(
            ReplicaProcess(cluster, "stuck", 1, "--bad-input", "stop", "--metrics", f"127.0.0.1:{port}")
        )
        asker.begin()
        wait_for(lambda: is_ready(port) or None, "a replica that is ready")
        replicas.enter_context(ReplicaProcess(cluster, "stuck", 2, "--version", "2", machine="Mended"))
        asker.ask(1, POISON)
        asker.until(lambda: POISON in asker.positions, "the poison in the log")
        stuck.wait_until_halted()
        wait_for(lambda: not is_ready(port) or None, "a replica that is not ready, as it has stopped")
        asker.asked -= 1
        ask(asker, 3)
        change(cluster, "force-promote", "--allow-unseen", "stuck", "--version", "2", "--wait", "0")
        asker.ask(2)
        assert change(cluster, "take-over", "stuck")["end"] is not None
        expected = [(1, 1)] + [(1, n + NEXT_BASE) for n in (2, 3, 4)] + [(2, n + NEXT_BASE) for n in (5, 6)]
        assert until_answered(asker, 6) == expected
        # The skip comes too late for the old version, which would reply to the same messages.
        change(cluster, "skip", "stuck", str(asker.positions[POISON]))
        asker.ask(2)
        assert until_answered(asker, 8)[:6] == expected
        assert "the input is skipped" not in stuck.text()
