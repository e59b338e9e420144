"""Without `retain_bytes`, a node trims what a restorable backup has, and nothing else. The cluster is stepped."""

import pytest
from sequencer.backup import StoredCluster
from support.stepped.backup import Backup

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
