"""Snapshots between a replica and its object stores: when it stores one, and which one it starts from.

Input: progress frames, snapshot files, and stores in directories; clocks are numbers.
"""

from pathlib import Path

from sequencer._bodies import progress_body
from sequencer.backup import SnapshotFacts, SnapshotStore, StoredSnapshot
from sequencer.hosting.downloads import Downloads
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.hosting.uploads import PATIENCE_S, Uploads
from sequencer.object_store import ObjectStore
from sequencer.service._marker_schedule import MarkerSchedule
from sequencer.state_machine import Progress
from sequencer.types import FrameKind, Position
from support.logs.builder import LogBuilder
from support.processes.dev_cluster import wait_for

SERVICE = 7
AT = Position(4096)


class Clock:
    """Clock that a test sets."""

    now_s = 100.0

    def __call__(self) -> float:
        return self.now_s


def stores_in(directory: Path, *names: str) -> list[SnapshotStore]:
    """Return stores in subdirectories."""
    return [SnapshotStore(ObjectStore(str(directory / name)), cluster="c", service=SERVICE) for name in names]


def digest_in_log(position: Position, digest: int) -> tuple[bytes, Position]:
    """Return frames that report a digest of the service, and their position."""
    log = LogBuilder()
    at = log.message()
    log.add(FrameKind.PROGRESS, progress_body(digest), source=SERVICE, epoch=1, sequence=3, cause=position)
    return log.data[at:], at


def marked(uploads: Uploads, directory: Path, position: Position, digest: int = 9) -> None:
    """Take a snapshot at a marker, and read its digest from the log."""
    path = directory / f"snapshot-{position:020d}-marker"
    uploads.mark(Progress(1, position, 3, digest), 1, path)
    path.write_bytes(b"state at %d" % position)
    frames, at = digest_in_log(position, 9)
    uploads.read(frames, at, service=SERVICE)


def until_stored(uploads: Uploads, store: SnapshotStore, position: Position) -> None:
    """Let the uploads work until a store has a snapshot."""

    def look() -> bool | None:
        uploads.turn(reported_at=Position(0))
        return store.has(position) or None

    wait_for(look, f"a snapshot of {position}")


def test_the_replica_that_wrote_the_digest_stores_the_snapshot_in_every_store(tmp_path: Path) -> None:
    stores = stores_in(tmp_path, "one", "two")
    uploads = Uploads(tmp_path, stores, name="books", replica=1, clock=Clock())
    marked(uploads, tmp_path, AT)

    def look() -> bool | None:
        uploads.turn(reported_at=AT)
        return set(uploads.positions.values()) == {AT} or None

    wait_for(look, "both stores")
    assert [next(store.newest()).position for store in stores] == [AT, AT]
    assert not list(tmp_path.glob("upload-*"))


def test_another_replica_waits_and_then_stores_what_is_missing(tmp_path: Path) -> None:
    (store,), clock = stores_in(tmp_path, "one"), Clock()
    uploads = Uploads(tmp_path, [store], name="books", replica=2, clock=clock)
    marked(uploads, tmp_path, AT)
    for _ in range(3):
        uploads.turn(reported_at=Position(0))
    clock.now_s += PATIENCE_S - 1
    uploads.turn(reported_at=Position(0))
    assert not store.has(AT)
    clock.now_s += 2
    until_stored(uploads, store, AT)


def test_state_that_differs_from_the_log_is_not_stored(tmp_path: Path) -> None:
    (store,), clock = stores_in(tmp_path, "one"), Clock()
    uploads = Uploads(tmp_path, [store], name="books", replica=2, clock=clock)
    marked(uploads, tmp_path, AT, digest=8)
    clock.now_s += 10 * PATIENCE_S
    uploads.turn(reported_at=AT)
    assert not list(tmp_path.glob("upload-*"))
    # The next one is stored again.
    marked(uploads, tmp_path, Position(8192))
    uploads.turn(reported_at=Position(0))
    clock.now_s += 2 * PATIENCE_S
    until_stored(uploads, store, Position(8192))
    assert not store.has(AT)


def test_a_restarted_replica_continues_with_its_newest_snapshot(tmp_path: Path) -> None:
    (store,) = stores_in(tmp_path, "one")
    uploads = Uploads(tmp_path, [store], name="books", replica=2, clock=Clock())
    for position in (AT, Position(8192)):
        marked(uploads, tmp_path, position)
        uploads.turn(reported_at=Position(0))
    assert len(list(tmp_path.glob("upload-*"))) == 1
    again = Uploads(tmp_path, [store], name="books", replica=2, clock=Clock())
    until_stored(again, store, Position(8192))


def test_a_marker_that_is_read_again_does_not_disturb_its_upload(tmp_path: Path) -> None:
    (store,), clock = stores_in(tmp_path, "one"), Clock()
    uploads = Uploads(tmp_path, [store], name="books", replica=2, clock=clock)
    for _ in range(2):
        marked(uploads, tmp_path, AT)
        uploads.turn(reported_at=Position(0))
    clock.now_s += 2 * PATIENCE_S
    until_stored(uploads, store, AT)


def test_a_replica_fetches_the_newest_snapshot_of_its_version(tmp_path: Path) -> None:
    one, two = stores_in(tmp_path, "one", "two")
    for store, position, version in ((one, 100, 1), (two, 200, 1), (two, 300, 2), (one, 400, 1)):
        path = tmp_path / f"state-{position}"
        path.write_bytes(b"state at %d" % position)
        store.save(path, SnapshotFacts("books", version, Position(position), 9, replica=1))
    next(iter((tmp_path / "one").rglob("*400-v1/*.data"))).write_bytes(b"state at 4OO")
    with SnapshotDirectory(tmp_path / "state") as snapshots:
        downloads = Downloads(snapshots, [one, two], cluster="c", versions={1})
        assert list(downloads.fetch()) == [200, 100]
        assert snapshots.marked_path(Position(200)).read_bytes() == b"state at 200"
        assert list(downloads.fetch(at_least=Position(150))) == [200]
        assert list(downloads.fetch(at_most=Position(150))) == [100]
        assert downloads.trouble is None


def test_a_marker_is_requested_once_after_enough_log() -> None:
    schedule = MarkerSchedule(1000, Position(500), choose=lambda: 0.5)
    assert not schedule.is_due(Position(1499), 0.0)
    assert not schedule.is_due(Position(1500), 0.0)
    assert schedule.is_due(Position(1500), 1.0)
    assert not schedule.is_due(Position(1600), 2.0)
    # The request may have been lost.
    assert schedule.is_due(Position(1600), 60.0)
    schedule.passed(Position(1700))
    assert not schedule.is_due(Position(2699), 100.0)
    assert not MarkerSchedule(0, Position(0)).is_due(Position(2**40), 100.0)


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
