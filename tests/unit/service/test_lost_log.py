"""A replica, a replay and a restore after the cluster has lost committed log.

Input: a stepped cluster whose disk is put back, so that it writes other deposits at the same positions and in the same
term. Checked: no state of the lost log goes on, whether it is in memory, on a disk or in a store.
"""

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer.backup import LogArchive, LogPoint, StoredCluster, fetch_snapshots
from sequencer.errors import StorageError, SubscriptionEndedError
from sequencer.hosting.snapshots import SnapshotDirectory, list_snapshots, read_snapshot
from sequencer.object_store import ObjectStore
from sequencer.replay import RecordedLog
from sequencer.replay._start_point import choose_snapshot
from sequencer.types import FrameKind, Term
from support.expected import expect_error
from support.machines.bank import SERVICE, Bank, Till
from support.stepped.requester import Requester


@pytest.fixture
def bank(tmp_path):
    """A cluster with one deposit, and the image of its disk from then."""
    bank = Bank(tmp_path)
    bank.store = str(tmp_path / "store")
    deposit(bank, 10, replica=9)
    bank.image = bank.cluster.disk_image()
    lose_tail(bank)
    return bank


def deposit(bank, cents, *, replica, marks=False, **settings):
    """Let a replica answer a deposit, and return the position of its last snapshot."""
    with bank.replica(Till, replica, **settings) as host:
        bank.deposit(cents)
        bank.run(host)
        if marks:
            bank.mark()
            bank.run(host)
        host.save()
        return host.position


def lose_tail(bank):
    """Start the node from the image. The session of the client is lost with its messages."""
    bank.cluster.put_disk(bank.image)
    bank.requester = bank.cluster.requester = Requester(bank.cluster.connect(), "test")


def store_log(bank, start=0):
    """Store each frame from a position on as a part."""
    archive = LogArchive(ObjectStore(bank.store), cluster=bank.cluster.connection.cluster)
    data, term = bank.log.data, Term(0)
    for frame in bank.log.frames():
        if frame.at >= start:
            archive.save(data[frame.at : frame.end], frame.at, term)
        term = frame.term
    return archive


@pytest.mark.parametrize("source", ["disk", "store", "store of a trimmed log"])
def test_a_snapshot_of_lost_log_is_skipped_although_a_frame_begins_at_its_position(bank, source):
    lost = deposit(bank, 50, replica=1, marks=True, stores=(bank.store,))
    lose_tail(bank)
    assert deposit(bank, 7, replica=2, marks=True) == lost
    if "trimmed" in source:
        floor = bank.cluster.end_segment()
        store_log(bank)
        bank.cluster.trim(floor)
    with bank.replica(Till, 1 if source == "disk" else 3, stores=(bank.store,) * (source != "disk")) as host:
        bank.deposit(1)
        bank.run(host, seconds=1.5)
    assert bank.balances() == [10, 17, 18]


def test_a_snapshot_behind_the_end_of_the_log_is_skipped_once_the_log_has_a_younger_frame(bank):
    for _ in range(20):
        bank.deposit(50)
    lost = deposit(bank, 50, replica=1)
    lose_tail(bank)
    with bank.replica(Till, 1) as host:
        bank.run(host, seconds=3)
        bank.deposit(1)
        bank.run(host)
    assert bank.balances() == [10, 11]
    assert bank.log.end < lost


class RebuiltTill(Till, name="Till"):
    """Another build with the same rules."""


@pytest.mark.parametrize("source", ["disk", "store"])
@pytest.mark.parametrize("there", ["a frame begins", "no frame begins", "the log has ended"])
def test_changed_code_skips_a_snapshot_of_lost_log_although_it_begins_at_an_older_state(bank, there, source):
    for _ in range(20):
        bank.deposit(50)
    deposit(bank, 50, replica=1, marks=True, stores=(bank.store,))
    positions = SnapshotDirectory(bank.directory / "1").positions()
    lost = positions[0] if source == "disk" else bank.log.frames(kind=FrameKind.SNAPSHOT_MARKER)[-1].end
    lose_tail(bank)
    count = 0
    while there != "the log has ended" and bank.log.end < lost:
        gap = lost - bank.log.end
        if gap > 400:
            bank.deposit(1)
            count += 1
        else:
            pad_to(bank, lost if there == "a frame begins" else lost + 8)
    number = 1 if source == "disk" else 3
    with bank.replica(RebuiltTill, number, replicas=1, stores=(bank.store,) * (source == "store")) as host:
        bank.run(host, seconds=1.5)
        bank.deposit(1)
        bank.run(host)
        assert host.snapshots.saved != lost
    assert bank.balances() == list(range(10, 12 + count))
    assert list((bank.directory / str(number)).glob(f"doubtful-snapshot-{lost:020d}*"))


def pad_to(bank, end):
    """Publish messages that no replica handles, so that a frame ends at a position."""
    overhead = -bank.publish(b"", 999) + bank.log.end
    bank.publish(bytes(end - bank.log.end - overhead), 999)
    assert bank.log.end == end


def test_pending_outputs_of_lost_log_are_not_sent(bank):
    with bank.replica(Till, 1) as host:
        host._native.send_pending = lambda *_: 0
        bank.deposit(50)
        bank.run(host)
        host.save()
    lose_tail(bank)
    bank.deposit(7)
    with bank.replica(Till, 1) as host:
        bank.run(host, seconds=1.5)
    assert bank.balances() == [10, 17]


def test_a_running_replica_ends_when_its_log_is_replaced_and_can_be_started_again(bank):
    def run_through_the_loss():
        with bank.replica(Till, 1) as host:
            bank.deposit(50)
            bank.run(host)
            lose_tail(bank)
            assert deposit(bank, 7, replica=2) == host.position
            bank.deposit(1)
            bank.run(host, seconds=3)

    with expect_error(SubscriptionEndedError) as raised:
        run_through_the_loss()
    assert raised.value.reason == "other_history"
    assert not list_snapshots(bank.directory / "1"), "the lost state would displace good snapshots"
    deposit(bank, 2, replica=1)
    assert bank.balances() == [10, 17, 18, 20]


def test_a_store_with_the_lost_log_is_read_only_as_far_as_the_nodes_have_trimmed(bank):
    floor = bank.cluster.end_segment()
    bank.image = bank.cluster.disk_image()
    deposit(bank, 50, replica=1)
    archive = LogArchive(ObjectStore(bank.store), cluster=bank.cluster.connection.cluster)
    archive.save(bank.log.data, 0, Term(0))
    lose_tail(bank)
    bank.cluster.trim(floor)
    deposit(bank, 7, replica=2, stores=(bank.store,))
    assert bank.balances() == [10, 17]


def test_a_snapshot_without_an_anchor_is_loaded(bank):
    position = deposit(bank, 50, replica=1)
    (path,) = list_snapshots(bank.directory / "1")
    snapshot = read_snapshot(path)
    schemas = {number: one for number, one in snapshot.head.schemas.items() if number > 0}
    # As an earlier release writes it, which has started from a snapshot with an anchor.
    head = msgspec.structs.replace(snapshot.head, schemas={**schemas, -72: (0, 0, 1)})
    with SnapshotDirectory(path.parent) as directory:
        directory.save(head, snapshot.kernel)
    with bank.replica(Till, 1, check_code=False) as host:
        assert host.position == position
        bank.deposit(1)
        bank.run(host)
        assert host.inputs == 2, "a deposit and its output"
    assert bank.balances() == [10, 60, 61]


def test_replays_and_restores_do_not_count_on_a_snapshot_of_lost_log(bank, tmp_path):
    deposit(bank, 50, replica=1, marks=True, stores=(bank.store,))
    lose_tail(bank)
    deposit(bank, 7, replica=2, marks=True)
    (tmp_path / "log").mkdir()
    for name, data in bank.cluster.disk_image().items():
        (tmp_path / "log" / name).write_bytes(data)
    for replica, is_chosen in (("1", False), ("2", True)):
        chosen = choose_snapshot(
            tmp_path / replica, RecordedLog(tmp_path), service=SERVICE, at_most=bank.log.end
        )
        assert (chosen is not None) == is_chosen

    archive = store_log(bank)
    stored = StoredCluster([archive.store], archive.cluster)
    state = stored.state_at(LogPoint())
    assert [one.has_snapshot for one in stored.replays(state, {})] == [False]
    assert fetch_snapshots([archive.store], archive.cluster, tmp_path / "fetched") == {}
    (registration,) = bank.log.frames(kind=FrameKind.SERVICE_REGISTRATION)
    archive.delete([part for part in archive.own_parts() if part.first == registration.at])
    with pytest.raises(StorageError) as raised:
        StoredCluster([archive.store], archive.cluster).state_at(LogPoint(), known=state)
    problem = problem_of(raised.value)
    assert (problem.code, problem.facts["names"]) == ("no_snapshot", ["till"])
