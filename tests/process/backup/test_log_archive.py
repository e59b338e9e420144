"""The log in object storage, with a real S3 server, real nodes and real replicas.

Input: continuous messages, and a process that copies the log while it is killed and the server is stopped. Every wait
is for a condition, with a time limit.
"""

import contextlib
import json
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from uuid import uuid4

import msgspec
import pytest
from sequencer.backup import LogArchive, LogPoint, chain_from, restore_cluster
from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from sequencer.errors import ConfigError, LogFullError, StorageError
from sequencer.local.cluster import data_path
from sequencer.node.config import MIB
from sequencer.node.status import NodeStatus
from sequencer.object_store import ObjectStore
from sequencer.types import FrameKind, Position
from support.processes.archiver import CopyProcess, run_backup, wait_until_copied
from support.processes.cluster import SMALL, Cluster, small_disk
from support.processes.dev_cluster import sequencer_here, wait_for
from support.processes.s3_server import S3Server
from support.processes.services import Asker, ReplicaProcess


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run a node with small segments."""
    limits = msgspec.structs.replace(SMALL, snapshot_every_bytes=128 * 1024)
    with Cluster(tmp_path, nodes=1, limits=limits) as cluster:
        yield cluster


def trim(cluster: Cluster, end: Position) -> None:
    """Trim a part of the log that a service needs, as soon as the nodes know that it is stored."""
    admin = cluster.admin(cluster.leader())

    def ask() -> bool | None:
        # The leader also keeps the log from its own newest snapshot on.
        status = admin.status()
        floor = min(status.positions.snapshot, status.retention.archived or 0)
        if floor < end // 2:
            return None
        admin.send("POST", "/v1/trim", {"floor": floor})
        return True

    wait_for(ask, "a trim")
    wait_for(
        lambda: (
            all((one := cluster.status(node)) and one.positions.start > 0 for node in cluster.configs) or None
        ),
        "trimmed logs on all nodes",
    )


def test_a_replica_computes_its_state_from_stored_log_that_the_cluster_has_trimmed(
    cluster: Cluster, s3: S3Server
) -> None:
    asker, archive = Asker(cluster, "kept"), LogArchive(ObjectStore(s3.url), cluster=cluster.name)

    def until_copied() -> Position:
        """Wait until the store has everything that the client has read."""
        end = asker.answers[-1][1].end
        wait_for(lambda: any(part.end >= end for part in archive.parts()) or None, f"the log up to {end}")
        return end

    with ReplicaProcess(cluster, "kept", 1, "--store", s3.url) as replica:
        asker.begin()
        copy = CopyProcess(cluster, s3)
        asker.ask(3000)
        asker.until_answered()
        until_copied()
        copy.kill()
        asker.ask(2000)
        copy = CopyProcess(cluster, s3)
        asker.until_answered()
        s3.stop()
        asker.ask(2000)
        asker.until_answered()
        s3.start()
        end = until_copied()
        replica.kill()
        shutil.rmtree(replica.state)
        trim(cluster, end)
        replica.again()
        replica.wait_until_ready()
        assert s3.objects("*.data") == [], "without a snapshot, only the stored log has its history"
        asker.ask(500)
        asker.until_answered()
        assert copy.stop() == ExitCode.OK
        ended = run_backup(cluster, "release-hold")
        assert ended.returncode == ExitCode.OK, ended.stderr
        holder = cluster.admin(cluster.leader()).status().retention.holder
        assert holder is not None
        assert holder.kind == "service", "without a copy, the service needs the log again"
    assert asker.of(FrameKind.DIVERGENCE_REPORT) == []
    verified = sequencer_here("backup", "verify", "--store", s3.url)
    assert verified.returncode == ExitCode.OK, verified.stderr
    (found,) = json.loads(sequencer_here("backup", "status", "--store", s3.url, "-o", "json").stdout)
    ((start, end),) = found["stored"]
    assert (found["cluster"], start) == (cluster.name, 0)
    assert end >= asker.answers[-1][1].end


def test_a_log_that_was_trimmed_before_its_first_copy_can_be_restored(cluster: Cluster, s3: S3Server) -> None:
    with Client(list(cluster.addresses.values()), cluster=cluster.name) as client:
        with client.open_session("writer") as session:
            session.publish_many([bytes(1000)] * 2000)
            admin = cluster.admin(cluster.leader())
            saved = wait_for(lambda: admin.status().positions.snapshot or None, "a snapshot of the core")
            admin.send("POST", "/v1/trim", {"floor": saved})
            wait_for(lambda: admin.status().positions.start > 0 or None, "a trimmed log")
            copy = CopyProcess(cluster, s3)
            end = session.publish(b"the last message")
            store = ObjectStore(s3.url)

            def restorable() -> Position | None:
                with contextlib.suppress(ConfigError, StorageError):
                    point = LogPoint(position=Position(end))
                    found = restore_cluster([store], cluster=str(uuid4()), source=cluster.name, point=point)
                    return Position(found.origin.position)
                return None

            assert wait_for(restorable, "a copy that can be restored") == end
        copy.kill()


def test_the_cluster_refuses_messages_while_a_lost_store_fills_its_disks(
    tmp_path: Path, s3: S3Server
) -> None:
    limits = msgspec.structs.replace(
        SMALL, snapshot_every_bytes=MIB, reserve_bytes=4 * MIB, retain_bytes=2 * MIB
    )
    with contextlib.ExitStack() as stack:
        try:
            for node in (1, 2, 3):
                stack.enter_context(small_disk(data_path(tmp_path, node), 24 * MIB))
        except PermissionError as error:
            pytest.skip(f"a small disk cannot be mounted: {error}")
        cluster = stack.enter_context(Cluster(tmp_path, limits=limits))
        client = stack.enter_context(Client(list(cluster.addresses.values()), cluster=cluster.name))
        session = stack.enter_context(client.open_session("writer"))
        copy = CopyProcess(cluster, s3)
        wait_for(lambda: status_of(cluster).retention.archived is not None or None, "a first report")
        published = 0

        def publish_until(is_enough: Callable[[], bool]) -> None:
            nonlocal published
            while not is_enough():
                session.publish_many([bytes(4000)] * 100)
                published += 100

        def once_trimmed() -> NodeStatus | None:
            status = status_of(cluster)
            return status if status.positions.commit - status.retention.floor < 8 * MIB else None

        # As long as the log is stored, the nodes trim it, and their disks are large enough for any amount.
        publish_until(lambda: wait_for(once_trimmed, "the archiver keeps up").positions.start > 24 * MIB)
        s3.stop()
        with pytest.raises(LogFullError):
            publish_until(lambda: False)
        s3.start()

        def continues() -> bool | None:
            with contextlib.suppress(LogFullError):
                session.publish(b"again")
                return True
            return None

        wait_for(continues, "room for messages")
        end = Position(status_of(cluster).positions.commit)
        wait_until_copied(cluster, s3, end)
        assert copy.stop() == ExitCode.OK
        archive = LogArchive(ObjectStore(s3.url), cluster=cluster.name)
        (first, *_), last = archive.parts(), archive.parts()[-1]
        assert (first.first, chain_from(Position(0), archive.parts())[-1].end) == (0, last.end)


def status_of(cluster: Cluster) -> NodeStatus:
    """Return the status of the leader."""
    return cluster.admin(cluster.leader()).status()
