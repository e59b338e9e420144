"""Clients and replicas that use a cluster while its members change, and the final audit of the log."""

import contextlib
import json
from collections.abc import Iterable, Sequence
from pathlib import Path

import msgspec
from released.build import Build
from released.log_audit import check_log
from released.mixed_cluster import SERVICE, MixedCluster, run, start_replica
from released.payers import PayerProcess, PayerRecord
from sequencer.cli.exits import ExitCode
from sequencer.hosting.snapshots import Snapshot, read_snapshot
from sequencer.local.cluster import data_path
from sequencer.types import FrameKind
from support.processes.audit import check_same
from support.processes.dev_cluster import wait_for
from support.processes.services import ReplicaProcess


class Scene:
    """One client and one replica per build, connected to a cluster.

    Args:
        builds: Builds of the replicas and of the clients, in order of their numbers.
        first_payer: Number of the first client, if earlier clients have used the cluster.
        pause_s: Pause of a client between two bursts of payments, in seconds.
        options: Command-line options of the replicas.

    Attributes:
        replicas: Replicas of one version of the bank; the first one keeps its state in `bank-1`.
        payers: The clients.
    """

    def __init__(
        self,
        cluster: MixedCluster,
        stack: contextlib.ExitStack,
        builds: Sequence[Build],
        *,
        first_payer: int = 1,
        pause_s: float = 0.02,
        options: Sequence[str] = (),
    ) -> None:
        self.cluster = cluster
        self.builds = builds
        self._stack, self._options = stack, ("--replicas", str(len(builds)), *options)
        self.replicas = [self._start(number, build) for number, build in enumerate(builds, 1)]
        for replica in self.replicas:
            replica.wait_until_ready()
        self.payers = [
            stack.enter_context(PayerProcess(cluster, f"payer-{number}", build, pause_s))
            for number, build in enumerate(builds, first_payer)
        ]

    def wait_for_more(self) -> None:
        """Wait until every client has received more replies."""
        for payer in self.payers:
            payer.wait_for_more(check=self.check)

    def check(self) -> None:
        """Check that every replica still runs; a replica that diverges from the log exits."""
        for replica in self.replicas:
            assert replica.process.poll() is None, f"a replica has ended:\n{replica.text()[-2000:]}"

    def replace(self, number: int, build: Build) -> None:
        """Stop a replica as an upgrade does, and wait until it is ready with another build."""
        assert self.replicas[number - 1].stop() == ExitCode.OK
        self.replicas[number - 1] = self._start(number, build)
        self.replicas[number - 1].wait_until_ready()

    def _start(self, number: int, build: Build) -> ReplicaProcess:
        return self._stack.enter_context(start_replica(self.cluster, build, number, *self._options))

    def stop(self) -> int:
        """Stop clients and replicas after all messages are answered and read; return the commit position."""
        for payer in self.payers:
            payer.stop_paying()
        compare_snapshots(self.cluster, self.builds[0], SERVICE, self.replicas)
        end = self.cluster.wait_until_all_agree()
        for payer in self.payers:
            payer.wait_until_read(end)
            payer.end()
        for replica in self.replicas:
            assert replica.stop() == ExitCode.OK, replica.text()[-2000:]
        return end


def audit(
    cluster: MixedCluster,
    end: int,
    payers: Sequence[PayerRecord],
    builds: Iterable[Build],
    *,
    version: int = 1,
    may_differ: bool = False,
) -> bytes:
    """Kill all members, compare their logs on disk with the payers' copies, and replay the log with each build.

    Args:
        version: Version of the service to replay.
        may_differ: Whether replicas may have reported divergences.

    Returns:
        The log up to `end`.
    """
    # Members are killed, not stopped: acknowledged data must survive without a clean shutdown.
    cluster.kill(*cluster.running)
    logs = {f"member {node} on disk": cluster.read_from_disk(node, end)[:end] for node in cluster.configs}
    check_same(logs | {payer.name: payer.log()[:end] for payer in payers})
    log = logs["member 1 on disk"]
    frames = check_log(log, payers, may_differ=may_differ)
    assert [frame for frame in frames if frame.kind == FrameKind.PROGRESS]
    for build in builds:
        check_replay(build, data_path(cluster.directory, 1), version)
    return log


def service_command(cluster: MixedCluster, build: Build, *arguments: str) -> str:
    """Run `sequencer service ...` on a cluster, and return its output."""
    return run(build, "service", *arguments, *cluster.access, "-o", "json")


def compare_snapshots(
    cluster: MixedCluster, build: Build, service: str, replicas: Iterable[ReplicaProcess]
) -> None:
    """Have all replicas store a snapshot at the same position, and check that they are equal byte for byte."""
    told = json.loads(service_command(cluster, build, "snapshot", service))
    assert told["digest"]
    kept = [read_marked(replica, int(told["snapshot"])) for replica in replicas]
    assert len({(bytes(one.kernel), one.head.anchor) for one in kept}) == 1
    # The entries with negative keys name the build.
    heads = [
        msgspec.structs.replace(
            one.head, schemas={key: it for key, it in one.head.schemas.items() if key >= 0}
        )
        for one in kept
    ]
    assert all(head == heads[0] for head in heads)


def read_marked(replica: ReplicaProcess, position: int) -> Snapshot:
    """Wait for the snapshot that a replica stores for a marker, and read it."""
    path = replica.state / f"snapshot-{position:020d}-marker"
    wait_for(lambda: path.exists() or None, str(path))
    return read_snapshot(path)


def check_replay(build: Build, data: Path, version: int) -> None:
    """Replay a log, and check that the build reproduces every output and digest in it."""
    options = ("--service", SERVICE, "--version", str(version), "-o", "json")
    facts = json.loads(run(build, "replay", "released.bank:Bank", "--log", data, *options))
    assert facts["is_equal"] and facts["outputs"] and facts["digests"], facts
