"""Snapshots in a directory: complete or absent, only the two newest, and only for one process."""

from pathlib import Path

import msgspec
import pytest
from sequencer.errors import ConfigError, CorruptionError, StorageError
from sequencer.hosting.snapshots import (
    SnapshotDirectory,
    SnapshotHead,
    check_belongs,
    list_snapshots,
    position_of,
    read_snapshot,
)
from support.expected import expect_error

CLUSTER = "5f0c2a4e-6f0e-4c58-8d5e-3f1f2f9f1a01"


def head(position: int) -> SnapshotHead:
    return SnapshotHead(
        cluster=CLUSTER, service=9, name="echo", version=1, position=position, schemas={17: (2, 1, 0)}
    )


def positions(snapshots: SnapshotDirectory) -> list[int]:
    return [snapshot.head.position for snapshot in snapshots.whole()]


def test_the_two_newest_are_kept_and_come_newest_first(tmp_path: Path) -> None:
    with SnapshotDirectory(tmp_path / "state" / "echo") as snapshots:
        assert positions(snapshots) == []
        for position in (8, 1000, 64):
            snapshots.save(head(position), b"kernel %d" % position)
        snapshots.save(head(2**40), b"the newest")
        newest, before = snapshots.whole()
        assert (newest.head, newest.kernel) == (head(2**40), b"the newest")
        assert (before.head, before.kernel) == (head(1000), b"kernel 1000")


def test_the_newest_at_a_marker_is_kept_as_well(tmp_path: Path) -> None:
    with SnapshotDirectory(tmp_path) as snapshots:
        for position, digest in ((8, 1), (16, 2), (24, None), (1000, None), (2000, None)):
            snapshots.save(msgspec.structs.replace(head(position), digest=digest), b"kernel")
        assert positions(snapshots) == [2000, 1000, 16]
        assert [position_of(path) for path in list_snapshots(tmp_path)] == [2000, 1000, 16]
        assert (
            next(snapshot.head.digest for snapshot in snapshots.whole() if snapshot.head.position == 16) == 2
        )
        snapshots.save(msgspec.structs.replace(head(3000), digest=3), b"kernel")
        assert positions(snapshots) == [3000, 2000]


def test_one_that_is_damaged_is_passed_over(tmp_path: Path) -> None:
    with SnapshotDirectory(tmp_path) as snapshots:
        snapshots.save(head(8), b"good")
        snapshots.save(head(16), b"damaged")
        (path,) = tmp_path.glob("snapshot-*16")
        whole = path.read_bytes()
        for at in range(len(whole)):
            path.write_bytes(whole[:at] + bytes([whole[at] ^ 0x10]) + whole[at + 1 :])
            with pytest.raises(CorruptionError):
                read_snapshot(path)
            path.write_bytes(whole[:at])
            with pytest.raises(CorruptionError):
                read_snapshot(path)
        assert positions(snapshots) == [8]
        path.write_bytes(whole)
        assert positions(snapshots) == [16, 8]


def test_what_a_crash_left_half_written_counts_for_nothing(tmp_path: Path) -> None:
    (tmp_path / "new-snapshot").write_bytes(b"SEQSNAP1 half")
    with SnapshotDirectory(tmp_path) as snapshots:
        assert positions(snapshots) == []
        snapshots.save(head(8), b"good")
        assert positions(snapshots) == [8]


def test_a_directory_has_one_process(tmp_path: Path) -> None:
    with (
        SnapshotDirectory(tmp_path),
        expect_error(StorageError),
        SnapshotDirectory(tmp_path),
    ):
        pass
    with SnapshotDirectory(tmp_path):
        pass
    (tmp_path / "file").write_bytes(b"")
    with expect_error(StorageError), SnapshotDirectory(tmp_path / "file"):
        pass


def test_a_snapshot_of_another_service_or_cluster_is_refused(tmp_path: Path) -> None:
    with SnapshotDirectory(tmp_path) as snapshots:
        snapshots.save(head(8), b"good")
        (snapshot,) = snapshots.whole()
    check_belongs(snapshot, cluster=CLUSTER, service=9)
    for cluster, service in ((CLUSTER, 8), (CLUSTER[:-1] + "f", 9)):
        with expect_error(ConfigError):
            check_belongs(snapshot, cluster=cluster, service=service)
