"""Without `retain_bytes`, a node trims what a restorable backup has, and nothing else. The cluster is stepped."""

import shutil
from pathlib import Path

import msgspec
import pytest
from life import shell
from sequencer.admin import Admin
from sequencer.archiving import _verifier
from sequencer.backup import BackupStores, StoredCluster
from sequencer.backup._store_names import is_tunnel_to
from sequencer.errors import FailedError, NotAuthorizedError
from sequencer.object_store import ObjectStore, new_key
from support.logs.stored import damage
from support.stepped.backup import Backup
from support.stepped.cluster import ADMIN_ADDRESS, SMALL_LIMITS

ROOM = 3 << 20


def fill(backup, size):
    """Publish this much to a disk of a fixed size, and return the most log that the node has had."""
    cluster, most = backup.cluster, 0
    for _ in range(size >> 15):
        cluster.requester.publish(bytes(1 << 15))
        cluster.run(0.5)
        positions = cluster.status().positions
        most = max(most, stored := positions.end - positions.start)
        cluster.node.set_free_bytes(cluster.config.limits.reserve_bytes + ROOM - stored)
    return most


def test_the_log_levels_off_behind_a_backup(tmp_path):
    backup = Backup(tmp_path)
    backup.start("one")
    assert ROOM / 3 < fill(backup, 2 * ROOM) < ROOM * 2 / 3
    status = backup.cluster.status()
    assert not status.disk.is_filling and backup.has_all("one", status.retention.floor)


@pytest.mark.parametrize("lack", ["backup", "second store", "restorable point", "finalization"])
def test_other_log_stays_and_the_status_warns_in_time(tmp_path, monkeypatch, lack):
    backup = Backup(tmp_path, **{"cluster_version": 5} if lack == "finalization" else {})
    if lack != "backup":
        backup.start("one", "two")
        backup.wait_for_hold("two", backup.publish())
    if lack == "second store":
        backup.program.kill()
        backup.start("one")
    elif lack == "restorable point":
        monkeypatch.setattr(StoredCluster, "obstacle", lambda *_: "A service has lost its base.")
        backup.cluster.run(60)
    fill(backup, ROOM * 7 // 8)
    status = backup.cluster.status()
    assert (status.positions.start, status.disk.is_filling, status.disk.is_low) == (0, True, False)


def truncate(path):
    path.write_bytes(path.read_bytes()[:-1])


def empty(path):
    path.write_bytes(b"")


@pytest.mark.parametrize("harm", [damage, truncate, empty, Path.unlink])
@pytest.mark.parametrize("retain_bytes", [0, ROOM // 3])
def test_reported_log_is_repaired_before_it_is_trimmed(tmp_path, harm, retain_bytes):
    backup = Backup(tmp_path, limits=msgspec.structs.replace(SMALL_LIMITS, retain_bytes=retain_bytes))
    backup.start("one", "two")
    at = backup.publish()
    fill(backup, ROOM // 4)
    for store in ("one", "two"):
        backup.wait_for_hold(store, at + 1)
        harm(backup.path(store, at))
    fill(backup, ROOM // 2)
    start = backup.cluster.status().positions.start
    assert start > at and backup.has_all("one", start) and backup.has_all("two", start)


def test_log_that_cannot_be_repaired_stays_and_the_status_names_its_store(tmp_path, monkeypatch):
    def refuse_old_log(frames, first, term):
        if first <= at:
            raise NotAuthorizedError("The bucket refuses this object.")
        return save(frames, first, term)

    backup = Backup(tmp_path)
    (archiver,) = backup.start("one")
    backup.wait_for_hold("one", (at := backup.publish()) + 1)
    damage(backup.path("one", at))
    save = archiver.archive.save
    monkeypatch.setattr(archiver.archive, "save", refuse_old_log)
    fill(backup, ROOM * 7 // 8)
    status = backup.cluster.status()
    holder = status.retention.holder
    assert (status.retention.floor, status.disk.is_filling) == (0, True)
    assert (holder.name, holder.position) == (backup.url("one"), 0)
    monkeypatch.undo()
    backup.cluster.run_until(lambda: backup.cluster.status().positions.start > at, 600)
    assert backup.has_all("one", backup.cluster.status().positions.start)


def test_nothing_is_trimmed_without_the_archiver(tmp_path):
    backup = Backup(tmp_path)
    backup.start("one")
    fill(backup, ROOM // 3)
    backup.program.kill()
    fill(backup, ROOM // 2)
    status = backup.cluster.status()
    assert (status.retention.floor, status.retention.holder.name) == (0, backup.url("one"))
    assert status.disk.is_filling


@pytest.fixture
def stored(tmp_path, monkeypatch):
    """Return a backup whose archiver has ended, a position in its two stores, and a later one to which they reach."""
    backup = Backup(tmp_path)
    monkeypatch.setattr(Admin.__init__, "__defaults__", (backup.cluster.environment,))
    backup.start("one", "two")
    at = backup.publish()
    fill(backup, ROOM // 8)
    floor = backup.cluster.end_segment()
    for store in ("one", "two"):
        backup.wait_for_hold(store, floor)
    backup.program.kill()
    return backup, at, floor


def trim(floor, *options):
    return shell.run(["sequencer", "trim", str(floor), "--node", ADMIN_ADDRESS, *options])


@pytest.mark.parametrize("harm", [damage, truncate, empty, Path.unlink])
def test_a_manual_trim_keeps_log_that_a_store_has_lost_until_the_advised_repair(stored, harm):
    backup, at, floor = stored
    stores = [word for name in ("one", "two") for word in ("--store", backup.url(name))]
    harm(backup.path("two", at))
    refusal = trim(floor, *stores)
    assert refusal.is_refused and backup.cluster.status().retention.floor == 0
    (advised,) = shell.quoted_commands(refusal.text)
    assert shell.run(advised).code == 0
    assert trim(floor, *stores).code == 0
    assert backup.cluster.status().retention.floor == floor and backup.has_all("two", floor)


@pytest.mark.parametrize("is_emptied", [False, True])
def test_a_manual_trim_keeps_the_end_that_a_store_has_lost_until_the_archiver_has_run(stored, is_emptied):
    backup, at, floor = stored
    stores = [word for name in ("one", "two") for word in ("--store", backup.url(name))]
    first = backup.path("two", at)
    for path in sorted(first.parent.iterdir()):
        if is_emptied or path > first:
            path.unlink()
    refusal = trim(floor, *stores)
    assert refusal.is_refused and "restart the archiver" in refusal.text
    backup.start("one", "two")
    backup.cluster.run_until(lambda: backup.has_all("two", floor))
    assert trim(floor, *stores).code == 0


@pytest.mark.parametrize("named", [[], ["other"], ["one"], ["one", "one"], ["two", "other"]])
def test_a_manual_trim_needs_each_store_of_the_backup_or_consent(stored, named):
    backup, _, floor = stored
    stores = [word for name in named for word in ("--store", backup.url(name))]
    refusal = trim(floor, *stores)
    assert refusal.is_refused and backup.url("one") in refusal.text
    with pytest.raises(FailedError, match="must be verified first"):
        Admin(backup.cluster.connection).trim(floor)
    assert backup.cluster.status().retention.floor == 0
    assert trim(floor, *stores, "--unchecked").code == 0 and backup.cluster.status().retention.floor == floor


def test_a_copy_of_a_store_does_not_stand_for_it_in_a_manual_trim(stored, tmp_path):
    backup, at, floor = stored
    copy = shutil.copytree(backup.directory / "two", tmp_path / "copy")
    damage(backup.path("two", at))
    assert trim(floor, "--store", backup.url("one"), "--store", str(copy)).is_refused
    assert backup.cluster.status().retention.floor == 0


@pytest.mark.parametrize(
    ("url", "name", "is_tunnel"),
    [
        ("s3://b/f?endpoint=http://127.0.0.1:4000", "s3://b/f?endpoint=http://store:9000", True),
        ("s3://b/f?endpoint=http://127.0.0.1:4000", "s3://b/f", True),
        ("s3://b/g?endpoint=http://127.0.0.1:4000", "s3://b/f", False),
        ("s3://b/f?endpoint=http://mirror:9000", "s3://b/f?endpoint=http://store:9000", False),
        ("s3://b/f", "s3://b/f?endpoint=http://store:9000", False),
    ],
)
def test_only_a_tunnel_gives_a_store_another_url(url, name, is_tunnel):
    assert is_tunnel_to(url, name) == is_tunnel


def pass_hour(backup):
    backup.cluster.jump(3600)
    backup.cluster.run(8)


@pytest.mark.parametrize("stores", [("one",), ("one", "two")])
def test_the_scrub_reads_trimmed_log_in_steps_through_restarts(tmp_path, monkeypatch, stores):
    monkeypatch.setattr(_verifier, "PART_BYTES_MAX", 1)
    monkeypatch.setattr(_verifier, "_SCRUB_STEPS", 4)
    monkeypatch.setattr("sequencer.backup.Merger.merge", lambda *_: False)
    backup = Backup(tmp_path)
    backup.start(*stores)
    fill(backup, ROOM // 8)
    at = backup.publish()
    fill(backup, ROOM // 16)
    backup.wait_for_hold("one", floor := backup.cluster.end_segment())
    backup.cluster.run(2)
    backup.cluster.trim(floor)
    # With a newer state of the core, only the scrub reads that part.
    backup.cluster.jump(3600)
    backup.publish()
    backup.cluster.run(8)
    damage(path := backup.path("one", at))
    name, found = f"log-{int(path.name[:20])}-{int(path.name[21:41])}", []
    for _ in range(3):
        backup.program.kill()
        backup.start(*stores)
        backup.publish()
        pass_hour(backup)
        found.append(backup.process.monitor.status().stores[0].damaged)
    if len(stores) == 2:
        assert found == [()] * 3 and backup.has_all("one", floor)
    else:
        assert found[-1] == (name,)
        (summary,) = BackupStores([backup.url("one")]).status()
        assert summary.damaged == (name,) and summary.start > at and not summary.obstacle


def test_verify_notes_damage_without_a_key_and_the_archiver_repairs_it(tmp_path, monkeypatch):
    backup = Backup(tmp_path)
    backup.start("one")
    at = backup.publish()
    backup.publish()
    damage(backup.path("one", at))
    with monkeypatch.context() as patch:
        patch.setenv("SEQUENCER_STORE_KEY", new_key())
        stores = BackupStores([backup.url("one")])
    assert not stores.verify().is_intact and stores.status()[0].damaged
    assert not ObjectStore(backup.url("one")).key_notes.states()
    pass_hour(backup)
    assert not stores.status()[0].damaged and backup.has_all("one", at + 1)


def test_damage_that_the_newest_point_needs_cannot_be_accepted(tmp_path):
    backup = Backup(tmp_path)
    backup.start("one")
    at = backup.publish()
    backup.publish()
    backup.program.kill()
    damage(backup.path("one", at))
    stores = BackupStores([backup.url("one")])
    assert not stores.verify().is_intact
    (name,) = stores.status()[0].damaged
    assert not stores.verify(ignored=[name]).is_intact and stores.status()[0].damaged == (name,)
