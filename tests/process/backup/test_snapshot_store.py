"""Snapshots of services in object storage, with a real S3 server, real nodes and real replicas.

Input: continuous messages, snapshots on request, and faults: a killed replica or upload, a stopped server, wrong
credentials, damaged objects, two writers. Every wait is for a condition, with a time limit.
"""

import json
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from sequencer.backup import SnapshotFacts, SnapshotStore, StoredSnapshot
from sequencer.cli.exits import ExitCode
from sequencer.errors import CorruptionError, NotAuthorizedError, UnavailableError
from sequencer.object_store import ObjectStore
from sequencer.types import FrameKind, Position
from support.expected import expect_error
from support.processes.cluster import Cluster
from support.processes.dev_cluster import sequencer_here, wait_for
from support.processes.probes import free_address, read_json
from support.processes.s3_server import S3Server
from support.processes.services import Asker, ReplicaProcess, change_service_here

CLUSTER = "5b69402d-9d4e-44c9-ab83-0aa5b559c043"
FACTS = SnapshotFacts("books", 1, Position(4096), 0x1234, replica=1)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run a node."""
    with Cluster(tmp_path, nodes=1) as cluster:
        yield cluster


def take(cluster: Cluster, asker: Asker, s3: S3Server) -> dict[str, Any]:
    """Publish messages, and store a snapshot behind them."""
    asker.ask(500)
    asker.until_answered()
    done = change_service_here(cluster, "snapshot", "kept", "--store", s3.url)
    assert done.returncode == ExitCode.OK, done.stderr
    return dict(json.loads(done.stdout))


def until_stored(asker: Asker, s3: S3Server, count: int) -> None:
    """Read the log until the store has this number of snapshots."""
    asker.until(lambda: len(s3.objects("*.json")) >= count, f"{count} snapshots")


def damage(path: Path) -> None:
    """Flip one bit in the middle of a stored object."""
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)


def test_a_replica_without_state_starts_from_the_newest_intact_snapshot(
    cluster: Cluster, s3: S3Server
) -> None:
    asker = Asker(cluster, "kept")
    store = ("--store", s3.url)
    with ReplicaProcess(cluster, "kept", 1, *store) as one, ReplicaProcess(cluster, "kept", 2, *store) as two:
        asker.begin()
        first, second = take(cluster, asker, s3), take(cluster, asker, s3)
        assert first["snapshot"] < second["snapshot"]
        # One of the two replicas has stored each snapshot.
        assert len(s3.objects("*.json")) == len(s3.objects("*.data")) == 2
        one.kill()
        shutil.rmtree(one.state)
        one.again()
        one.wait_until_ready()
        assert f'loaded" position={second["snapshot"]}' in one.text()
        two.kill()
        asker.ask(500)
        asker.until_answered()
        damage(s3.objects(f"{second['snapshot']:020d}-v1/*.data")[0])
        shutil.rmtree(two.state)
        two.again()
        two.wait_until_ready()
        assert f'loaded" position={first["snapshot"]}' in two.text()
        assert re.search("skipped.*hash", two.text())
        one.kill()
        asker.ask(500)
        asker.until_answered()
    assert asker.of(FrameKind.DIVERGENCE_REPORT) == []


def test_a_snapshot_is_stored_after_an_outage_and_a_crash(cluster: Cluster, s3: S3Server) -> None:
    asker = Asker(cluster, "kept")
    probes = free_address()
    with ReplicaProcess(cluster, "kept", 1, "--store", s3.url, "--metrics", probes) as replica:
        asker.begin()
        s3.stop()
        late = change_service_here(cluster, "snapshot", "kept", "--wait", "1")
        position = json.loads(late.stdout)["snapshot"]
        wait_for(lambda: read_json(probes, "/uploads").get("failures") or None, "a failed upload")
        asker.ask(100)
        asker.until_answered()
        replica.kill()
        s3.start()
        replica.again()
        wait_for(lambda: s3.objects(f"{position:020d}-v1.json") or None, "the stored snapshot")
        wait_for(lambda: not list(replica.state.glob("upload-*")) or None, "the end of the upload")


def test_a_replica_ends_at_once_while_a_store_hangs(cluster: Cluster, s3: S3Server) -> None:
    asker = Asker(cluster, "kept")
    with ReplicaProcess(cluster, "kept", 1, "--store", s3.url) as replica:
        asker.begin()
        s3.pause()
        change_service_here(cluster, "snapshot", "kept", "--wait", "1")
        wait_for(lambda: list(replica.state.glob("upload-*")) or None, "the begin of an upload")
        asker.ask(100)
        asker.until_answered()
        assert replica.stop() == ExitCode.OK
    # Without a snapshot of its own, a replica asks the store before it reads the log.
    with ReplicaProcess(cluster, "kept", 2, "--store", s3.url) as replica:
        wait_for(lambda: replica.state.exists() or None, "the state directory")
        replica.process.send_signal(signal.SIGTERM)
        assert replica.wait() == ExitCode.OK
        assert "level=error" not in replica.text(), "a stop is no reason to skip a snapshot"


def test_log_that_grows_is_reason_enough_for_a_snapshot(cluster: Cluster, s3: S3Server) -> None:
    asker = Asker(cluster, "kept")
    options = ("--store", s3.url, "--store-mib", "0.05")
    with ReplicaProcess(cluster, "kept", 1, *options) as one, ReplicaProcess(cluster, "kept", 2, *options):
        asker.begin()
        for count in (1, 2):
            asker.ask(1000)
            until_stored(asker, s3, count)
        assert one.stop() == ExitCode.OK


def store_of(s3: S3Server) -> SnapshotStore:
    """Return the snapshots of one service."""
    return SnapshotStore(ObjectStore(s3.url), cluster=CLUSTER, service=7)


def test_a_killed_upload_leaves_no_snapshot(s3: S3Server, tmp_path: Path) -> None:
    path = tmp_path / "state"
    path.write_bytes(bytes(range(256)) * (256 << 10))
    program = (
        "import sys; from pathlib import Path; from sequencer.backup import *; from sequencer.object_store import *\n"
        "from sequencer.types import Position\n"
        f"store = SnapshotStore(ObjectStore(sys.argv[1]), cluster={CLUSTER!r}, service=7)\n"
        "store.save(Path(sys.argv[2]), SnapshotFacts('books', 1, Position(4096), 0x1234, replica=1))"
    )
    with subprocess.Popen([sys.executable, "-c", program, s3.url, str(path)]) as upload:
        parts = s3.bucket / ".sgwtmp"
        wait_for(lambda: any(one.is_file() for one in parts.rglob("*")) or None, "a part of the upload")
        upload.kill()
    store = store_of(s3)
    assert (store.find(FACTS.position, 1), list(store.newest())) == (None, [])
    stored = store.save(path, FACTS)
    store.verify(stored)
    store.fetch(stored, tmp_path / "again")
    assert (tmp_path / "again").read_bytes() == path.read_bytes()


def test_the_first_of_two_writers_wins(s3: S3Server, tmp_path: Path) -> None:
    store, states = store_of(s3), []
    for number in (1, 2):
        states.append(tmp_path / f"state-{number}")
        states[-1].write_bytes(b"state of %d" % number)
    first = store.save(states[0], FACTS)
    assert store.save(states[1], FACTS._replace(replica=2, digest=0x5678)) == first
    assert list(store.newest()) == [first]
    store.verify(first)
    # The object store itself decides if both have looked before either has written.
    objects = ObjectStore(s3.url)
    assert [objects.create("claim", text) for text in (b"one", b"two")] == [b"one", b"one"]


def test_damage_is_found_and_deleted_snapshots_are_gone(s3: S3Server, tmp_path: Path) -> None:
    store, path = store_of(s3), tmp_path / "state"
    path.write_bytes(b"state")
    old, new = store.save(path, FACTS), store.save(path, FACTS._replace(position=Position(8192)))
    assert list(store.newest()) == [new, old]
    assert list(store.newest(at_most=Position(8191))) == [old]
    damage(s3.objects("*8192-v1/*.data")[0])
    with expect_error(CorruptionError) as raised:
        store.fetch(new, tmp_path / "fetched")
    assert raised.value.position == 8192
    assert not (tmp_path / "fetched").exists()
    manifest = s3.objects("*8192-v1.json")[0]
    manifest.write_bytes(manifest.read_bytes()[:-9])
    found = list(store.newest())
    assert [type(one) for one in found] == [CorruptionError, StoredSnapshot]
    store.delete(old)
    assert s3.objects("*4096*") == []


def test_errors_say_what_is_wrong(s3: S3Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "state"
    path.write_bytes(b"state")
    with monkeypatch.context() as patch:
        patch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")
        wrong = store_of(s3)
        for call in (lambda: wrong.save(path, FACTS), lambda: list(wrong.newest())):
            with pytest.raises(NotAuthorizedError):
                call()
    nowhere = f"s3://nowhere?{s3.url.partition('?')[2]}"
    listed = sequencer_here("backup", "list", "--store", nowhere)
    assert listed.returncode != ExitCode.OK
    assert "nowhere" in listed.stderr
    s3.stop(signal.SIGTERM)
    with pytest.raises(UnavailableError, match="s3://backups"):
        store_of(s3).find(FACTS.position, 1)
