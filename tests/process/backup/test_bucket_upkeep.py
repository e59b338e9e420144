"""Merging, retention, new keys and repairs, with a real S3 server.

The bucket is a plain one, or has Object Lock: with versions as in S3, or without, so that it refuses to delete or
replace an object. The server keeps objects as files, which the tests damage and make older.
"""

import json
import os
import time
from uuid import uuid4

import pytest
from sequencer.archiving._upkeep import Upkeep
from sequencer.backup import BackupStores, LogArchive, LogPoint, SnapshotFacts, SnapshotStore, restore_cluster
from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from sequencer.environment import SYSTEM
from sequencer.errors import ConfigError
from sequencer.object_store import ObjectStore, new_key
from sequencer.types import Position, service_id
from support.environment import immediate
from support.expected import expect, expect_error
from support.logs.aged import DAY_S, AgedArchive, shrink
from support.logs.stored import OLD, damage
from support.processes.archiver import CopyProcess, wait_until_copied
from support.processes.cluster import Cluster
from support.processes.dev_cluster import problem_in, sequencer_here

REFUSING = "locked without versions"


@pytest.fixture(params=["plain", "locked", REFUSING])
def kind(request, s3):
    if request.param != "plain":
        s3.lock_objects(keeps_versions=request.param == "locked")
    return request.param


def command(*words):
    return sequencer_here("backup", *words, "-o", "json")


def records(done):
    return list(map(json.loads, done.stdout.splitlines()))


def count_repairs(done):
    return sum("repaired" in one for one in records(done))


def upload(url, directory, hours):
    """Store the archive of a cluster with a service, which has a part, a state and a snapshot of each hour."""
    aged, store = AgedArchive(directory), ObjectStore(url)
    aged.register("bank")
    aged.live(hours, "bank")
    for name in aged.memory.objects:
        if name.startswith("clusters"):
            store.create(name, aged.store.read(name))
    return aged


def test_merging_and_retention_keep_every_point_of_the_window(tmp_path, s3, kind, monkeypatch):
    aged = upload(s3.url, tmp_path, hours=12)
    shrink(monkeypatch, aged.memory, page_names=5, part_bytes=aged.position // 3)
    archive = LogArchive(ObjectStore(s3.url, environment=immediate(SYSTEM.clock)), cluster=OLD)

    def names(end=""):
        return {one.name for one in archive.store.scan("clusters") if one.name.endswith(end)}

    small, snapshots = names(".frames"), names(".data")
    for _ in range(2):
        upkeep = Upkeep(archive, recovery_window_s=2 * 3600)
        for _ in range(8):
            upkeep.turn(aged.position)
        for path in s3.objects("*"):
            os.utime(path, (time.time() - DAY_S,) * 2)

    left, start = names(), archive.own_parts()[0].first
    if kind == REFUSING:
        assert small | snapshots <= left
        assert sorted(upkeep.trouble) == ["deleting merged parts", "retention"]
        assert all("Object Lock" in why for why in upkeep.trouble.values()), upkeep.trouble
    else:
        assert upkeep.trouble == {}
        assert (len(small & left) < 4, len(snapshots & left) <= 4, start > 0) == (True,) * 3
    assert len(list(archive.chain(start))) <= 6
    assert BackupStores([s3.url]).verify().is_intact
    (window,) = BackupStores([s3.url]).status()[0].ranges
    assert (2 <= (window.last - window.first).total_seconds() / 3600 <= 3, window.end) == (
        True,
        aged.position,
    )
    options = {"cluster": str(uuid4()), "source": OLD}
    with expect_error(ConfigError):
        restore_cluster([archive.store], point=LogPoint(position=Position(start)), **options)
    restored = restore_cluster([archive.store], point=LogPoint(position=Position(window.start)), **options)
    assert restored.origin.position == window.start


def test_a_store_gets_a_new_key(tmp_path, s3, kind, monkeypatch):
    monkeypatch.setattr("sequencer.backup._encryption.LEASE_S", 0)
    monkeypatch.setenv("SEQUENCER_STORE_KEY", old := new_key())
    aged = upload(s3.url, tmp_path, hours=1)
    # It is uploaded in two parts.
    (state := tmp_path / "large").write_bytes(os.urandom(9 << 20))
    folder = SnapshotStore(ObjectStore(s3.url), cluster=OLD, service=service_id("bank"))
    folder.save(state, SnapshotFacts("bank", 2, aged.position, digest=9, replica=0))

    monkeypatch.setenv("SEQUENCER_STORE_KEY", f"{(new := new_key())} {old}")
    done = command("encrypt", "--store", s3.url)
    if kind == REFUSING:
        problem = problem_in(done)
        assert problem["code"] == "not_authorized"
        assert "Object Lock" in problem["text"] and "SEQUENCER_STORE_KEY" in problem["text"]
    else:
        assert (done.returncode, [one["left"] for one in json.loads(done.stdout)]) == (ExitCode.OK, [{}])
        monkeypatch.setenv("SEQUENCER_STORE_KEY", new)
    done = sequencer_here("backup", "verify", "--store", s3.url)
    assert done.returncode == ExitCode.OK, done
    expect(done.stdout.splitlines()[-1], numbers=True)


def test_a_bucket_is_repaired_from_another_store(tmp_path, s3, kind):
    other = str(tmp_path / "other")
    aged = upload(other, tmp_path, hours=4)
    for one in (source := ObjectStore(other)).scan("clusters"):
        ObjectStore(s3.url).create(one.name, source.read(one.name))
    parts = s3.objects("*.frames")
    for path in (parts[0], s3.objects("*.state")[1], s3.objects("*.data")[1]):
        damage(path)
    parts[2].unlink()
    assert command("verify", "--store", s3.url).returncode == ExitCode.FAILED

    done = command("verify", "--repair", "--store", s3.url, "--store", other)
    if kind == REFUSING:
        # The damaged objects stay, but the log is stored beside them.
        assert (done.returncode, count_repairs(done)) == (ExitCode.FAILED, 2), done
        assert done.stderr.count("Object Lock") == 2
    else:
        assert (done.returncode, count_repairs(done)) == (ExitCode.OK, 4), done
    pieces = LogArchive(ObjectStore(s3.url), cluster=OLD).pieces(Position(0), aged.position)
    assert b"".join(piece.frames for piece in pieces) == aged.log.data


def test_a_locked_bucket_is_filled_by_the_archiver_and_repaired_from_the_nodes(tmp_path, s3):
    s3.lock_objects(keeps_versions=True)
    with Cluster(tmp_path / "nodes", nodes=1) as cluster:
        cluster.leader()
        addresses, copying = list(cluster.addresses.values()), CopyProcess(cluster, s3)
        with Client(addresses, cluster=cluster.name) as client, client.open_session("test") as session:
            for _ in range(3):
                wait_until_copied(cluster, s3, Position(session.publish(b"message") + 1))
        assert copying.stop() == 0
        parts = {path: path.read_bytes() for path in s3.objects("*.frames")}
        first, second, *_ = parts
        damage(first)
        second.unlink()
        assert command("verify", "--store", s3.url).returncode == ExitCode.FAILED
        nodes = ("--connect", ",".join(addresses), "--cluster", cluster.name)
        done = command("verify", "--repair", "--store", s3.url, *nodes)
    assert (done.returncode, count_repairs(done)) == (ExitCode.OK, 2), done
    assert {path: path.read_bytes() for path in s3.objects("*.frames")} == parts
