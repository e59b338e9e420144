"""`sequencer publish`, `subscribe` and `log` with real nodes.

Input: command lines, lines on standard input, and signals. Checked: the output, its timing, and the exit code.
Processes, loopback sockets and files are real. Every wait is for a condition, with a time limit.
"""

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from sequencer._cluster_file import read_local_cluster
from sequencer.cli.exits import ExitCode
from sequencer.client import blocking
from support.expected import expect
from support.processes.dev_cluster import (
    WAIT_S,
    DevCluster,
    running,
    sequencer_here,
    wait_for,
)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[DevCluster]:
    """Run one cluster for all tests; each test opens its own sessions."""
    with running(tmp_path_factory.mktemp("commands"), "--durability", "memory") as found:
        found.event("leader")
        yield found


def test_the_command_line_publishes_and_reads(cluster: DevCluster) -> None:
    published = cluster.run("publish", "grüße", "\udcff", "--session", "command-line")
    assert published.returncode == 0, published.stderr
    expect(published.stderr, numbers=True)
    first, second = map(int, published.stdout.split())
    read = cluster.run("subscribe", "--from", str(first), "--count", "2", "--kind", "message")
    assert read.returncode == 0, read.stderr
    lines = read.stdout.splitlines()
    assert [line.split()[0] for line in lines] == [str(first), str(second)]
    assert [line.split()[-1] for line in lines] == ["grüße", "0xff"]
    frames = [
        json.loads(line)
        for line in cluster.run_here("subscribe", "--no-follow", "-o", "json").stdout.splitlines()
    ]
    assert [frame.get("text") for frame in frames if frame["position"] in {first, second}] == ["grüße", None]
    assert {frame["kind"] for frame in frames} >= {"new_term", "session_open", "message"}


def test_lines_of_standard_input_are_published(cluster: DevCluster) -> None:
    addresses = ",".join(node.address for node in read_local_cluster(cluster.directory).nodes)
    name = read_local_cluster(cluster.directory).cluster
    command = [
        sys.executable,
        "-m",
        "sequencer.cli",
        "publish",
        "-",
        "--connect",
        addresses,
        "--cluster",
        name,
    ]
    lines = "".join(f"line {number}\n" for number in range(20_000))
    result = subprocess.run(
        [*command, "-o", "json"], input=lines, capture_output=True, text=True, check=False, timeout=WAIT_S
    )
    assert result.returncode == 0, result.stderr
    events = [json.loads(line) for line in result.stdout.splitlines()]
    assert events[-1] == {"event": "finished", "messages": 20_000}
    positions = [event["position"] for event in events[:-1]]
    assert len(positions) == 20_000 and positions == sorted(set(positions))
    read = cluster.run_here(
        "subscribe", "--from", str(positions[0]), "--kind", "message", "--count", "20000", "-o", "json"
    )
    frames = [json.loads(line) for line in read.stdout.splitlines()]
    assert [frame["text"] for frame in frames] == lines.splitlines()
    assert [frame["position"] for frame in frames] == positions


def test_a_line_is_published_before_the_next_is_written(cluster: DevCluster) -> None:
    command = [sys.executable, "-m", "sequencer.cli", "publish", "-", "--dir", str(cluster.directory)]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as process:
        assert process.stdin is not None and process.stdout is not None and process.stderr is not None
        for _ in range(3):
            process.stdin.write("hello\n")
            process.stdin.flush()
            assert process.stdout.readline().strip().isdigit()
        process.send_signal(signal.SIGINT)
        assert process.wait(WAIT_S) == ExitCode.FAILED
        expect(process.stderr.read(), numbers=True)


def test_watching_ends_with_ctrl_c(cluster: DevCluster) -> None:
    command = [sys.executable, "-m", "sequencer.cli", "subscribe", "--dir", str(cluster.directory)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None and process.stderr is not None
        assert "new_term" in process.stdout.readline()
        process.send_signal(signal.SIGINT)
        # The remaining output may be larger than the buffer of a pipe.
        process.stdout.read()
        assert process.wait(WAIT_S) == ExitCode.OK
        assert process.stderr.read() == ""


def test_whoever_reads_may_have_seen_enough(cluster: DevCluster) -> None:
    with (
        blocking.Client.from_directory(cluster.directory) as client,
        client.open_session("enough") as session,
    ):
        # More than the buffer of a pipe.
        session.publish_many(b"%d" % number for number in range(10_000))
    for command in (
        ["subscribe", "--no-follow", "--dir", str(cluster.directory)],
        ["log", "dump", "--log", str(cluster.directory / "node-1")],
    ):
        with subprocess.Popen(
            [sys.executable, "-m", "sequencer.cli", *command],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        ) as process:
            assert process.stdout is not None and process.stderr is not None
            assert "new_term" in process.stdout.readline()
            process.stdout.close()
            assert process.wait(WAIT_S) == ExitCode.OK
            assert "Traceback" not in process.stderr.read()


@pytest.mark.parametrize(
    "command", [["subscribe", "--kind", "new_term", "--dir"], ["stat", "--watch"]], ids=" ".join
)
def test_watching_a_quiet_log_ends_with_its_reader(cluster: DevCluster, command: list[str]) -> None:
    with subprocess.Popen(
        [sys.executable, "-m", "sequencer.cli", *command, str(cluster.directory)], stdout=subprocess.PIPE
    ) as process:
        assert process.stdout is not None
        assert process.stdout.readline()
        process.stdout.close()
        assert process.wait(WAIT_S) == ExitCode.OK


def test_everything_is_published_though_nobody_reads_the_positions(
    cluster: DevCluster, tmp_path: Path
) -> None:
    lines = tmp_path / "lines"
    # The printed positions need more space than the buffer of a pipe.
    lines.write_text("".join(f"unread {number}\n" for number in range(20_000)), encoding="utf-8")
    command = f'"$0" -m sequencer.cli publish - --dir "$1" < "{lines}" | head -1; exit ${{PIPESTATUS[0]}}'
    result = subprocess.run(
        ["bash", "-c", command, sys.executable, cluster.directory],
        capture_output=True,
        text=True,
        check=False,
        timeout=WAIT_S,
    )
    assert result.returncode == 0
    expect(result.stderr, numbers=True)


def test_the_log_of_a_node_that_runs_verifies(cluster: DevCluster) -> None:
    with (
        blocking.Client.from_directory(cluster.directory) as client,
        client.open_session("on-disk") as session,
    ):
        payload = b"find me on the disk"
        position = session.publish(payload)
        for node in cluster.pids:
            directory = cluster.directory / f"node-{node}"

            def look(directory: Path = directory) -> str | None:
                dumped = sequencer_here(
                    "log", "dump", "--log", directory, "--from", str(position), "--count", "1", "-o", "json"
                )
                return dumped.stdout or None

            assert json.loads(wait_for(look, "the frame on a follower's disk"))["text"] == payload.decode()
            verified = sequencer_here("log", "verify", directory, "-o", "json")
            assert verified.returncode == 0, verified.stderr
            assert json.loads(verified.stdout)["health"] == "clean"
            assert sequencer_here("log", "tail", "--log", directory).returncode == 0
