"""`top`, `trace` and the replicas' shares of first outputs, with real nodes and real replicas.

Input: messages of a client. Processes, loopback sockets and files are real. Two replicas run, so that each output has a
first and a late copy. Every wait is for a condition, with a time limit.
"""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from sequencer.cli.exits import ExitCode
from sequencer.local.cluster import data_path
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, sequencer_here
from support.processes.services import TESTS, Asker, ReplicaProcess


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run three nodes."""
    with Cluster(tmp_path) as cluster:
        yield cluster


def begin(cluster: Cluster, *arguments: str) -> subprocess.Popen[str]:
    """Start a command for the cluster."""
    admins = [option for config in cluster.configs.values() for option in ("--node", str(config.admin))]
    connect = ("--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name)
    command = [sys.executable, "-m", "sequencer.cli", *arguments, *connect, *admins, "-o", "json"]
    return subprocess.Popen(
        command,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        cwd=TESTS,
        stdin=subprocess.DEVNULL,
    )


def end(process: subprocess.Popen[str]) -> list[Any]:
    """Wait until the command exits, and return its output lines."""
    out, err = process.communicate(timeout=WAIT_S)
    assert process.returncode == ExitCode.OK, err
    return [json.loads(line) for line in out.splitlines()]


def test_the_log_tells_who_was_first_what_goes_on_and_what_came_of_a_message(cluster: Cluster) -> None:
    asker = Asker(cluster, "watched")
    with ReplicaProcess(cluster, "watched", 1), ReplicaProcess(cluster, "watched", 2):
        asker.begin()
        watching = begin(cluster, "top", "--count", "2", "--every", "1")
        while watching.poll() is None:
            asker.ask(50)
            asker.until_answered()
        looks = end(watching)
        asker.until_answered()
        leader = cluster.leader()
        status = cluster.status(leader)
        assert status is not None
        (service,) = status.services

    assert len(looks) == 2
    (seen,) = looks[-1]["services"]
    assert (seen["name"], seen["version"], seen["epoch"]) == ("watched", 1, 1)
    assert seen["outputs"] > 0 and looks[-1]["log"]["messages"] > 0
    assert 0 < seen["round_trip"]["p50_us"] <= seen["round_trip"]["max_us"]
    assert sum(one["share"] or 0.0 for one in seen["replicas"]) == pytest.approx(1.0)
    assert {node["role"] for node in looks[-1]["nodes"]} == {"leader", "follower"}

    # No output was lost or admitted twice: the first copies of both replicas add up to all outputs.
    assert service.k == asker.asked
    assert sum(one.admitted for one in service.replicas) == asker.asked
    assert {one.replica for one in service.replicas} <= {1, 2}

    _, frame = asker.answers[-1]
    (found,) = end(begin(cluster, "trace", str(frame.cause), "--types", "support.machines.services"))
    (effect,) = found["root"]["effects"]
    assert (effect["position"], effect["source_name"]) == (frame.at, "watched")
    assert effect["message"] == {"number": asker.asked, "count": asker.asked}
    assert effect["after_cause_ns"] >= 0
    on_disk = sequencer_here(
        "trace", str(frame.at), "-o", "json", "--log", data_path(cluster.directory, leader)
    )
    assert on_disk.returncode == ExitCode.OK, on_disk.stderr
    assert [hop["position"] for hop in json.loads(on_disk.stdout)["causes"]] == [frame.cause]
