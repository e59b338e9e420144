"""`sequencer service snapshot`: every replica stores a snapshot of the same position, and all of them are equal.

Input: continuous messages with markers in between, and replicas that start late or from such a snapshot. Processes,
loopback sockets and files are real. Every wait is for a condition, with a time limit.
"""

import contextlib
import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from sequencer.hosting.snapshots import Snapshot, list_snapshots, position_of, read_snapshot
from sequencer.service.echo import ECHO_MESSAGE, EchoMessage
from sequencer.types import FrameKind
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.services import Asker, ReplicaProcess, service_command


@pytest.fixture
def lone(tmp_path: Path) -> Iterator[Cluster]:
    """Run one node, for tests in which only replicas matter."""
    with Cluster(tmp_path, nodes=1) as cluster:
        yield cluster


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run three nodes."""
    with Cluster(tmp_path) as cluster:
        yield cluster


def want(cluster: Cluster, asker: Asker, name: str) -> dict[str, Any]:
    """Run the command while messages are published."""
    command = service_command(cluster, "snapshot", name)
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as running:
        while running.poll() is None:
            asker.ask(100)
            asker.turn()
        printed, errors = running.communicate(timeout=WAIT_S)
    assert running.returncode == ExitCode.OK, errors
    return dict(json.loads(printed))


def snapshot_of(replica: ReplicaProcess, position: int) -> Snapshot:
    """Wait for the snapshot that a replica stores for a marker, and read it."""
    path = replica.state / f"snapshot-{position:020d}-marker"
    wait_for(lambda: path.exists() or None, str(path))
    return read_snapshot(path)


def test_all_replicas_keep_equal_snapshots_of_the_position_of_a_marker(cluster: Cluster) -> None:
    asker = Asker(cluster, "marked")
    with (
        ReplicaProcess(cluster, "marked", 1, "--snapshot-mib", "0.05") as one,
        ReplicaProcess(cluster, "marked", 2) as two,
        contextlib.ExitStack() as stack,
    ):
        # The version that registers first is active.
        asker.begin()
        shadow = stack.enter_context(
            ReplicaProcess(cluster, "marked", 3, "--version", "2", machine="Twofold")
        )
        shadow.wait_until_ready()
        asker.ask(1000)
        first = want(cluster, asker, "marked")
        second = want(cluster, asker, "marked")
        assert first["snapshot"] < second["snapshot"]
        position = second["snapshot"]

        def has_two_newer() -> bool | None:
            # A replica takes no snapshot while it writes one, so no fixed amount of log is sure to give two.
            asker.ask(500)
            asker.until_answered()
            return sum(position_of(path) > position for path in list_snapshots(one.state)) >= 2 or None

        wait_for(has_two_newer, "two snapshots behind the marker")
        kept = [snapshot_of(replica, position) for replica in (one, two)]
        assert kept[0].kernel == kept[1].kernel
        assert {f"{snapshot.head.digest:#018x}" for snapshot in kept} == {second["digest"]}
        # It is kept in addition to the two newest snapshots, and replaces the one of the previous marker.
        wait_for(lambda: len(list_snapshots(one.state)) == 3 or None, "two others")
        wait_for(lambda: list(one.state.glob("*-marker")) == [kept[0].path] or None, "one of a marker")
        # Another version that counts differently has another state at the same position.
        assert snapshot_of(shadow, position).head.digest not in {None, kept[0].head.digest}
        # A replica that starts without state reaches the marker later, and stores the same snapshot.
        with ReplicaProcess(cluster, "marked", 4) as late:
            assert snapshot_of(late, position).kernel == kept[0].kernel
            assert (late.stop(), one.stop()) == (ExitCode.OK, ExitCode.OK)
        # A replica that starts from another replica's snapshot computes the same outputs.
        state = cluster.directory / "marked-5"
        state.mkdir()
        shutil.copy(kept[1].path, state)
        assert two.stop() == ExitCode.OK
        with ReplicaProcess(cluster, "marked", 5) as heir:
            heir.wait_until_ready()
            assert f'message="snapshot loaded" position={position}' in heir.text()
            asker.ask(500)
            asker.until_answered()
            assert heir.stop() == ExitCode.OK
    told = [frame for frame in asker.of(FrameKind.PROGRESS) if frame.cause == position]
    assert [f"{int.from_bytes(frame.payload[:8], 'little'):#018x}" for frame in told] == [second["digest"]]
    assert asker.of(FrameKind.DIVERGENCE_REPORT) == []


def test_a_replica_answers_while_its_state_is_saved(
    lone: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    gate = tmp_path / "gate"
    gate.touch()
    monkeypatch.setenv("SAVE_WHEN", str(gate))
    asker = Asker(lone, "slow")
    with ReplicaProcess(lone, "slow", 1, "--progress-mib", "0.01", machine="Slow") as replica:
        asker.begin()
        gate.unlink()
        # These messages make a regular digest due.
        asker.ask(500)
        asker.until_answered()
        marking = subprocess.Popen(
            service_command(lone, "snapshot", "slow"), stdout=subprocess.PIPE, text=True
        )
        with marking:
            asker.until(lambda: bool(asker.of(FrameKind.SNAPSHOT_MARKER)), "the marker")
            asker.ask(2000)
            asker.until_answered()
            assert list(replica.state.glob("snapshot-*")) == []
            gate.touch()
            told = json.loads(marking.communicate(timeout=WAIT_S)[0])
        found = snapshot_of(replica, told["snapshot"])
        assert f"{found.head.digest:#018x}" == told["digest"]
        replica.kill()
        replica.again()
        replica.wait_until_ready()
        assert f'message="snapshot loaded" position={told["snapshot"]}' in replica.text()
        asker.ask(100)
        asker.until_answered()


def test_replicas_in_rust_do_the_same(lone: Cluster) -> None:
    schemas = [ECHO_MESSAGE]
    with contextlib.ExitStack() as stack:
        one, two = (
            stack.enter_context(
                ReplicaProcess(lone, "rust", number, machine="sequencer.service.native:Echo", schemas=schemas)
            )
            for number in (1, 2)
        )
        # The client's timeout is shorter than the start of nodes on a busy host.
        one.wait_until_ready()
        client = stack.enter_context(Client(list(lone.addresses.values()), cluster=lone.name))
        session = stack.enter_context(client.open_session("asker"))
        command = service_command(lone, "snapshot", "rust")
        message = msgspec.msgpack.encode(EchoMessage(b"x" * 40))
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as running:
            while running.poll() is None:
                session.publish_many([message] * 200, schema_id=ECHO_MESSAGE, schema_version=1)
            printed, _ = running.communicate(timeout=WAIT_S)
        assert running.returncode == ExitCode.OK
        told = json.loads(printed)
        kept = [snapshot_of(replica, told["snapshot"]) for replica in (one, two)]
        assert kept[0].kernel == kept[1].kernel
        assert {f"{snapshot.head.digest:#018x}" for snapshot in kept} == {told["digest"]}
        assert (one.stop(), two.stop()) == (ExitCode.OK, ExitCode.OK)
