"""Snapshots between a replica and its object stores: when it stores one, and which one it starts from.

Input: progress frames, snapshot files, and stores in directories; clocks are numbers.
"""

import json
import os
from pathlib import Path

from sequencer._records._bodies import progress_body
from sequencer.backup import SnapshotFacts, SnapshotStore, StoredSnapshot
from sequencer.hosting.downloads import Downloads
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.hosting.uploads import PATIENCE_S, RETRY_S_MAX, Uploads, uploads_page
from sequencer.object_store import ObjectStore
from sequencer.service._saving._marker_schedule import MarkerSchedule
from sequencer.service._saving._marker_uploads import MarkerUploads
from sequencer.state_machine import Progress
from sequencer.types import FrameKind, Position
from support.environment import ManualClock, immediate, outage
from support.logs.builder import LogBuilder

SERVICE = 7
AT, LATER = Position(4096), Position(8192)


def stores_in(directory: Path, *names: str) -> list[SnapshotStore]:
    """Return stores in subdirectories."""
    return [SnapshotStore(ObjectStore(str(directory / name)), cluster="c", service=SERVICE) for name in names]


def digest_in_log(position: Position, digest: int) -> tuple[bytes, Position]:
    """Return frames that report a digest of the service, and their position."""
    log = LogBuilder()
    at = log.message()
    log.add(FrameKind.PROGRESS, progress_body(digest), source=SERVICE, epoch=1, sequence=3, cause=position)
    return log.data[at:], at


class Replica:
    """The uploads of one replica. Its background work runs at once."""

    def __init__(self, directory, stores):
        self.directory, self.clock = directory, ManualClock()
        self.uploads = Uploads(directory, stores, name="books", replica=2, environment=immediate(self.clock))
        self.markers = MarkerUploads(self.uploads, service=SERVICE, version=1)

    def mark(self, position, digest=9):
        """Take a snapshot at a marker, and read its digest from the log."""
        path = self.directory / f"snapshot-{position:020d}-marker"
        self.markers.mark(Progress(1, position, 3, digest), path)
        path.write_bytes(b"state at %d" % position)
        self.markers.read(*digest_in_log(position, 9))
        return path

    def turn(self, after_s=0.0, reported_at=0):
        self.clock.sleep(after_s)
        for _ in range(2):
            self.markers.turn(reported_at=reported_at, is_writing=False)

    def links(self):
        return list(self.directory.glob("upload-*"))


def test_the_replica_that_wrote_the_digest_stores_the_snapshot_in_every_store(tmp_path):
    stores = stores_in(tmp_path, "one", "two")
    replica = Replica(tmp_path, stores)
    replica.mark(AT)
    replica.turn(reported_at=AT)
    assert [next(store.newest()).position for store in stores] == [AT, AT]
    assert (set(replica.uploads.positions.values()), replica.links()) == ({AT}, [])


def test_a_failed_upload_is_reported_until_an_attempt_succeeds(tmp_path):
    replica = Replica(tmp_path, stores_in(tmp_path, "one", "two"))
    with outage(tmp_path / "two"):
        replica.mark(AT)
        replica.turn(reported_at=AT)
    (failure,) = json.loads(uploads_page(replica.uploads))["failures"]
    assert failure["store"].endswith("/two") and failure["why"]
    replica.turn(RETRY_S_MAX)
    assert json.loads(uploads_page(replica.uploads)) == {"failures": []}


def test_another_replica_waits_and_then_stores_what_is_missing(tmp_path):
    (store,) = stores_in(tmp_path, "one")
    replica = Replica(tmp_path, [store])
    path = replica.mark(AT)
    replica.turn()
    path.unlink()
    replica.turn(PATIENCE_S - 1)
    assert not store.has(AT)
    replica.turn(2)
    assert store.has(AT)


def test_state_that_differs_from_the_log_is_not_stored(tmp_path):
    (store,) = stores_in(tmp_path, "one")
    replica = Replica(tmp_path, [store])
    replica.mark(AT, digest=8)
    replica.turn(10 * PATIENCE_S, reported_at=AT)
    assert replica.links() == []
    replica.mark(LATER)
    replica.turn(reported_at=LATER)
    assert (store.has(AT), store.has(LATER)) == (False, True)


def test_a_restarted_replica_continues_with_its_newest_snapshot(tmp_path):
    (store,) = stores_in(tmp_path, "one")
    replica = Replica(tmp_path, [store])
    for position in (AT, LATER):
        replica.mark(position)
        replica.turn()
    assert len(replica.links()) == 1
    Replica(tmp_path, [store]).turn()
    assert (store.has(AT), store.has(LATER)) == (False, True)


def test_a_marker_that_is_read_again_does_not_disturb_its_upload(tmp_path):
    (store,) = stores_in(tmp_path, "one")
    replica = Replica(tmp_path, [store])
    for _ in range(2):
        replica.mark(AT)
        replica.turn()
    replica.turn(2 * PATIENCE_S)
    assert store.has(AT)


def test_a_store_that_is_down_is_asked_less_and_less_often_and_delays_no_other(tmp_path, caplog):
    down, up = stores_in(tmp_path, "down", "up")
    replica = Replica(tmp_path, [down, up])
    with outage(tmp_path / "down"):
        replica.mark(AT)
        for _ in range(200):
            replica.turn(1, reported_at=AT)
        assert list(replica.uploads.positions.values()) == [0, AT]
        failures = [one for one in caplog.records if {"store", "why"} <= getattr(one, "facts", {}).keys()]
        assert 5 < len(failures) < 12
    replica.turn(RETRY_S_MAX)
    assert (down.has(AT), replica.links()) == (True, [])


def test_a_snapshot_is_stored_from_a_file_system_without_hard_links(tmp_path, monkeypatch):
    def refuse(source, target, link=os.link):
        if Path(target).parent == tmp_path:
            raise PermissionError
        link(source, target)

    (store,) = stores_in(tmp_path, "one")
    replica = Replica(tmp_path, [store])
    path = replica.mark(AT)
    monkeypatch.setattr("os.link", refuse)
    replica.turn(reported_at=AT)
    assert store.has(AT) and path.exists()


def test_a_replica_fetches_the_newest_snapshot_of_its_version(tmp_path: Path) -> None:
    one, two = stores_in(tmp_path, "one", "two")
    for store, position, version in ((one, 100, 1), (two, 200, 1), (two, 300, 2), (one, 400, 1)):
        path = tmp_path / f"state-{position}"
        path.write_bytes(b"state at %d" % position)
        store.save(path, SnapshotFacts("books", version, Position(position), 9, replica=1))
    next(iter((tmp_path / "one").rglob("*400-v1/*.data"))).write_bytes(b"state at 4OO")
    with SnapshotDirectory(tmp_path / "state") as snapshots:
        downloads = Downloads(snapshots, [one, two], cluster="c", version=1)
        assert list(downloads.fetch()) == [200, 100]
        assert snapshots.marked_path(Position(200)).read_bytes() == b"state at 200"
        assert list(downloads.fetch(at_least=Position(150))) == [200]
        assert list(downloads.fetch(at_most=Position(150))) == [100]
        assert downloads.trouble is None


def test_a_marker_is_requested_once_after_enough_log() -> None:
    schedule = MarkerSchedule(1000, Position(500), replica=1)
    assert not schedule.is_due(Position(1499), 0.0)
    assert not schedule.is_due(Position(1500), 0.0)
    assert not schedule.is_due(Position(1500), 1.0)
    assert schedule.is_due(Position(1500), 1.5)
    assert not schedule.is_due(Position(1600), 2.0)
    # The request may have been lost.
    assert schedule.is_due(Position(1600), 60.0)
    schedule.passed(Position(1700))
    assert not schedule.is_due(Position(2699), 100.0)
    assert not MarkerSchedule(0, Position(0), replica=0).is_due(Position(2**40), 100.0)


def test_of_many_snapshots_the_newest_and_a_spread_of_older_ones_stay(tmp_path: Path) -> None:
    (store,) = stores_in(tmp_path, "one")
    path = tmp_path / "state"
    path.write_bytes(b"state")
    for position in (10, 20, 30, 500, 900, 910, 920):
        store.save(path, SnapshotFacts("books", 1, Position(position), 9, replica=1))
    store.save(path, SnapshotFacts("books", 2, Position(15), 9, replica=1))
    assert store.thin(5) == [20, 900]
    assert store.thin(1) == [30, 500]
    left = [one.position for one in store.newest() if isinstance(one, StoredSnapshot)]
    assert left == [920, 910, 15, 10]
    assert len(list((tmp_path / "one").rglob("*.data"))) == 4
