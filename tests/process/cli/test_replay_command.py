"""`sequencer replay` with the log of real nodes: the original code reproduces all outputs, and changed code does not.

Input: messages of a client, with replies of two replicas. The command reads the log of a running node, the log of a
killed node, and a copy of its data. Processes, loopback sockets and files are real.
"""

import json
import re
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from sequencer.cli.exits import ExitCode
from sequencer.local.cluster import data_path
from sequencer.types import FrameKind
from support.expected import expect
from support.machines.services import LATER
from support.processes.cluster import SMALL, Cluster
from support.processes.dev_cluster import problem_in, sequencer, sequencer_here
from support.processes.services import TESTS, Asker, ReplicaProcess

COUNT = 3000


@pytest.fixture(scope="module")
def recorded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Cluster, Asker, Path, int]]:
    """Return a cluster with several segments, its client, the state of a stopped replica, and the killed leader."""
    with Cluster(tmp_path_factory.mktemp("recorded"), limits=SMALL) as cluster:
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
        yield cluster, asker, one.state, leader


@pytest.fixture(autouse=True)
def _beside_the_code(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(TESTS)


def replay(machine, log, *options, run=sequencer_here):
    """Run the command, by default in this process."""
    return run("replay", f"support.machines.services:{machine}", "--log", log, "--service", "echo", *options)


def test_what_a_cluster_has_recorded_is_replayed(recorded) -> None:
    cluster, asker, state, leader = recorded
    (node, *_) = cluster.running
    log = data_path(cluster.directory, node)
    assert cluster.closed_segments(node)

    same = replay("Echo", log, "-o", "json", run=sequencer)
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
    (line,) = (
        one for one in told.stdout.splitlines() if re.findall(r"\d+", one)[:3] == [str(frame.at), "1", "10"]
    )
    expect(line)

    # The replay starts from the snapshot that a replica saved when it stopped, and compares all later outputs.
    (snapshot,) = state.glob("snapshot-*")
    begin = int(snapshot.name.rpartition("-")[2])
    rest = replay("Echo", log, "--state", state, "--from", str(begin), "-o", "json")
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


def test_what_cannot_be_replayed_is_said(recorded) -> None:
    cluster, *_ = recorded
    log = data_path(cluster.directory, cluster.running[0])
    unknown = replay("Echo", log, "--service", "nobody", "-o", "json")
    assert (unknown.returncode, problem_in(unknown)["facts"]["path"]) == (ExitCode.CONFIGURATION, "service")
    assert "echo" in problem_in(unknown)["text"]
    missing = replay("Echo", cluster.directory / "nowhere")
    assert (missing.returncode, "nowhere" in missing.stderr) == (ExitCode.FAILED, True)
