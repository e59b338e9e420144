"""`sequencer bench` with a service: each message gets one reply with an equal payload, from every type of service.

Input: a short load. Nodes, replicas and the client are real processes on the loopback interface. Nothing is timed. A
further test runs a replica in Rust without the benchmark: it is killed, restarted, and stopped.
"""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from sequencer import _native
from sequencer.cli.exits import ExitCode
from sequencer.service import service_id
from sequencer.service.echo import ECHO_ANSWER, ECHO_MESSAGE
from sequencer.types import FrameKind, Position
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.needs import need


@pytest.mark.parametrize(
    ("option", "service", "replicas"),
    [
        ("--echo=native", "echo-native", 2),
        ("--echo=python", "echo-python", 1),
        ("--echo=python --chain=3 --tls", "echo-python", 1),
    ],
)
def test_every_message_is_answered_once(option: str, service: str, replicas: int, tmp_path: Path) -> None:
    if "--tls" in option:
        need("openssl", package="openssl")
    command = [
        *(sys.executable, "-m", "sequencer.cli", "bench", *option.split(), "--replicas", str(replicas)),
        *("--seconds", "0.5", "--warmup", "0.1", "--window", "100", "--idle", "wait", "-o", "json"),
        *("--parent", str(tmp_path), "--keep-mib", "16"),
    ]
    done = subprocess.run(command, capture_output=True, text=True, timeout=2 * WAIT_S, check=False)
    assert done.returncode == 0, done.stderr
    figures = json.loads(done.stdout)
    assert (figures["ok"], figures["damaged"]) == (True, 0)
    assert figures["received"] == figures["sent"] > 0
    assert (figures["service"], figures["replicas"]) == (service, replicas)
    assert (figures.get("chain"), figures.get("tls")) == ((3, True) if "--tls" in option else (None, None))
    every, _, slowest = (sum(one["stages_us"].values()) for one in figures["waits"])
    assert 0 < every <= slowest
    assert not list(tmp_path.iterdir()), "nothing is left behind"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(tmp_path, nodes=1) as cluster:
        yield cluster


def test_a_replica_in_rust_goes_on_from_its_snapshot_after_a_kill(cluster: Cluster, tmp_path: Path) -> None:
    def start() -> subprocess.Popen[bytes]:
        command = [
            *(sys.executable, "-m", "sequencer.cli", "service", "sequencer.service.native:Echo"),
            *("--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name, "--name", "echo"),
            *("--state", str(tmp_path / "state"), "--client-schema", str(ECHO_MESSAGE)),
        ]
        with (tmp_path / "replica.log").open("ab") as log:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    client = _native.Client(cluster.name, list(cluster.addresses.values()), role="operator")
    client.open_session("asker", timeout_s=10, window_messages=100, window_bytes=1 << 20)
    client.subscribe(Position(0))
    answers: list[tuple[int, bytes]] = []
    refused = asked = 0

    def turn() -> None:
        nonlocal refused
        for event in client.poll(0.01):
            match event:
                case ("frames", at, term, _, frames):
                    for frame in _native.decode_frames(frames, at=at, previous_term=term):
                        if frame.kind == FrameKind.OUTPUT and frame.source_id == service_id("echo"):
                            assert frame.schema_id == ECHO_ANSWER
                            answers.append((frame.source_sequence, frame.payload))
                case ("refused", _, count, (kind, *_)):
                    # The schema is being registered.
                    assert kind == "unknown_schema"
                    refused += count
                case _:
                    pass

    def ask() -> None:
        """Publish until one more message has a reply."""
        nonlocal asked, refused
        before, refused = len(answers), 1

        def moved() -> bool | None:
            turn()
            return True if refused or len(answers) > before else None

        while len(answers) == before:
            if refused:
                client.publish(b"%d" % asked, schema_id=ECHO_MESSAGE, schema_version=1)
                refused = 0
            wait_for(moved, "an answer, or a refusal")
        asked += 1

    replica = start()
    try:
        ask()
        replica.kill()
        replica.wait(WAIT_S)
        replica = start()
        ask()
        replica.terminate()
        assert replica.wait(WAIT_S) == ExitCode.OK
        assert list((tmp_path / "state").glob("snapshot-*"))
        replica = start()
        ask()
    finally:
        replica.kill()
        replica.wait(WAIT_S)
    assert answers == [(k + 1, b"%d" % k) for k in range(3)]
