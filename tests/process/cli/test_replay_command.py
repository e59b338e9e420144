"""`sequencer replay` with the log of real nodes: the original code reproduces all outputs, and changed code does not.

Input: messages of a client, with replies of two replicas. The command reads the log of a running node, the log of a
killed node, and a copy of its data. Processes, loopback sockets and files are real.
"""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from sequencer.cli.exits import ExitCode
from sequencer.local.cluster import data_path
from sequencer.types import FrameKind
from support.machines.services import LATER
from support.processes.cluster import SMALL, Cluster
from support.processes.dev_cluster import WAIT_S
from support.processes.services import TESTS, Asker, ReplicaProcess

COUNT = 3000


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run three nodes with small segments, so that their logs have several files."""
    with Cluster(tmp_path, limits=SMALL) as cluster:
        yield cluster


def replay(machine: str, log: Path, *options: str | Path) -> subprocess.CompletedProcess[str]:
    """Run the command, and wait until it exits."""
    return subprocess.run(
        [
            *(sys.executable, "-m", "sequencer.cli", "replay", f"support.machines.services:{machine}"),
            *("--log", str(log), "--service", "echo", *map(str, options)),
        ],
        cwd=TESTS,
        capture_output=True,
        text=True,
        check=False,
        timeout=WAIT_S,
        env={**os.environ, "COLUMNS": "200"},
    )


def test_what_a_cluster_has_recorded_is_replayed(cluster: Cluster) -> None:
    asker = Asker(cluster, "echo")
    with ReplicaProcess(cluster, "echo", 1) as one, ReplicaProcess(cluster, "echo", 2):
        asker.begin()
        asker.ask(COUNT)
        # The leader is killed, so that the log has a second term.
        cluster.kill(leader := cluster.leader())
        asker.ask(20, LATER, 10_000_000)
        asker.until_answered()
        asker.until(lambda: bool(asker.of(FrameKind.PROGRESS)), "progress")
        assert one.stop() == ExitCode.OK
        asker.ask(500)
        asker.until_answered()
    (node, *_) = cluster.running
    log = data_path(cluster.directory, node)
    assert cluster.closed_segments(node)

    same = replay("Echo", log, "-o", "json")
    assert (same.returncode, same.stderr) == (ExitCode.OK, ""), (same.stdout, same.stderr)
    facts = json.loads(same.stdout)
    assert (facts["is_equal"], facts["outputs"], facts["messages"]) == (True, asker.asked, asker.asked)
    assert facts["digests"]

    # The tenth output is the first difference, and the report names the message that caused it.
    changed = replay("Wrong", log, "-o", "json")
    assert changed.returncode == ExitCode.DIFFERENT, changed.stderr
    difference = json.loads(changed.stdout)["difference"]
    answer, frame = asker.answers[9]
    assert (difference["what"], difference["k"], difference["position"], difference["cause"]) == (
        "output",
        10,
        frame.at,
        frame.cause,
    )
    assert (difference["input"]["name"], set(difference["input"]["fields"].values())) == ("Ask", {"10"})
    assert (difference["logged"]["fields"]["count"], difference["computed"]["fields"]["count"]) == (
        str(answer.count),
        str(answer.count + 1),
    )
    told = replay("Wrong", log)
    assert told.returncode == ExitCode.DIFFERENT
    assert f"first difference: output at position {frame.at} (epoch 1, k 10)" in told.stdout

    # The replay starts from the snapshot that a replica saved when it stopped, and compares all later outputs.
    (snapshot,) = one.state.glob("snapshot-*")
    begin = int(snapshot.name.rpartition("-")[2])
    rest = replay("Echo", log, "--state", one.state, "--from", str(begin), "-o", "json")
    assert rest.returncode == ExitCode.OK, rest.stderr
    facts = json.loads(rest.stdout)
    assert (facts["begin"], facts["is_equal"]) == (begin, True)
    assert facts["outputs"] == sum(frame.at >= begin for _, frame in asker.answers) >= 500

    # A killed node has its part of the log, and a copy is as good as the original.
    copy = cluster.directory / "copy"
    shutil.copytree(data_path(cluster.directory, leader), copy)
    part = replay("Echo", copy, "-o", "json")
    assert part.returncode == ExitCode.OK, part.stderr
    assert 0 < json.loads(part.stdout)["outputs"] <= asker.asked


def test_what_cannot_be_replayed_is_said(cluster: Cluster) -> None:
    asker = Asker(cluster, "echo")
    with ReplicaProcess(cluster, "echo", 1):
        asker.begin()
        asker.until_answered()
    log = data_path(cluster.directory, 1)
    cluster.wait_until_all_agree()
    for options, code, text in (
        (("--service", "nobody"), ExitCode.CONFIGURATION, "Registered services: echo"),
        (("--log", cluster.directory / "nowhere"), ExitCode.FAILED, "nowhere"),
    ):
        result = replay("Echo", log, *options)
        assert (result.returncode, text in result.stderr) == (code, True), (options, result.stderr)
