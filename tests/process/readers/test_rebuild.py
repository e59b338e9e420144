"""Where a rebuild begins, with a reader in its host on a real node, and the real commands."""

import logging

import msgspec
import pytest
from sequencer._problems import Problem, problem_of
from sequencer._records._reader_records import OrderKind
from sequencer.backup import LogArchive
from sequencer.client import Client
from sequencer.errors import SubscriptionEndedError
from sequencer.node.config import Limits
from sequencer.object_store import ObjectStore
from sequencer.reader import Reader, handles
from support.expected import expect
from support.kafka.connectors import Sent
from support.kafka.scene import running_scene
from support.processes.dev_cluster import problem_in, wait_for

pytestmark = pytest.mark.essential


class Notes(Reader):
    def __init__(self):
        super().__init__()
        self.numbers = []

    @handles(Sent)
    async def sent(self, message, delivery):
        self.numbers.append(message.number)

    def up_to(self, last):
        """Wait for a number, and take all that have come."""
        wait_for(lambda: last in self.numbers or None, f"number {last}")
        numbers, self.numbers = self.numbers, []
        return numbers


class History(Notes):
    start = "beginning"


def test_a_rebuild_begins_at_the_start_of_the_reader(tmp_path):
    with running_scene(tmp_path / "cluster") as scene:
        admin = scene.cluster.admin.reader("late")
        scene.allow(3701)
        _, second = scene.publish([Sent(1), Sent(2)])
        admin._send(OrderKind.EXPECT, 0)
        refused = scene.run("reader", "rebuild", "late", "--yes", "-o", "json")
        assert problem_in(refused)["code"] == "rebuild_needs_start"
        with scene.reader(Notes, "late") as reader:
            scene.publish([Sent(3)])
            assert reader.up_to(3) == [3]
            for position, numbers in ((None, [3]), (second, [2, 3]), (None, [2, 3]), (0, [1, 2, 3])):
                admin.rebuild(position)
                assert reader.up_to(3) == numbers
        # An order that no instance has seen yet has moved the start too.
        admin.rebuild(second, wait_s=0)
        assert admin.check_rebuild() == second


def test_the_advice_after_a_trim_without_a_store_works(tmp_path):
    limits = Limits(reserve_bytes=0, segment_bytes=2 << 20, snapshot_every_bytes=1 << 20)
    with running_scene(tmp_path / "cluster", limits) as scene:
        admin = scene.cluster.admin
        scene.allow(3701)
        # A node removes only whole segments, in front of a snapshot that is not behind the floor.
        beyond = scene.publish([bytes(1 << 16)] * 52)[32]
        wait_for(lambda: admin.leader().positions.snapshot > beyond or None, "a snapshot")
        admin.trim(floor := admin.leader().positions.snapshot)
        scene.publish([Sent(2)])
        assert wait_for(lambda: admin.leader().positions.start or None, "the trim") < floor
        with scene.reader(History, "history") as reader:
            problem = scene.problem("history", "reader_lacks_log")
            expect(problem.render())
            scene.follow(problem, "rebuild", "--yes")
            assert reader.up_to(2) == [2]


@pytest.fixture(scope="module")
def partly_stored(tmp_path_factory):
    """A trimmed log with Sent(1) to Sent(4). Its store has a hole at the second; the nodes have only the last."""
    directory = tmp_path_factory.mktemp("partly_stored")
    limits = Limits(reserve_bytes=0, segment_bytes=2 << 20, snapshot_every_bytes=1 << 20)
    with running_scene(directory / "cluster", limits) as scene:
        admin, store = scene.cluster.admin, str(directory / "store")
        scene.allow(3701)
        _, second, third = scene.publish([Sent(1), Sent(2), Sent(3)])
        beyond = scene.publish([bytes(1 << 16)] * 52)[32]
        wait_for(lambda: admin.leader().positions.snapshot > beyond or None, "a snapshot")
        floor = admin.leader().positions.snapshot

        async def read():
            return b"".join([batch.bytes async for batch in scene.client.subscribe_batches(0, live=False)])

        log, term = scene.wait(read()), scene.frames(second)[0].term
        archive = LogArchive(ObjectStore(store), cluster=scene.cluster.description.cluster)
        archive.save(log[:second], 0, 0)
        archive.save(log[third:], third, term)
        admin.trim(floor)
        scene.publish([Sent(4)])
        wait_for(lambda: admin.leader().positions.start or None, "the trim")
        yield scene, store, third


def messages_from(scene, store, position):
    async def read():
        found = scene.cluster.connection
        async with Client(found.addresses, cluster=found.cluster, stores=[store]) as client:
            return [one.value async for one in client.subscribe_messages(Sent, position, live=False)]

    return scene.wait(read())


def test_the_advice_names_the_first_position_of_stores_and_nodes(partly_stored):
    scene, store, first = partly_stored
    with scene.reader(History, "history", stores=(store,)) as reader:
        problem = scene.problem("history", "reader_lacks_log")
        assert [step.words for step in problem.steps] == [f"reader rebuild history --from {first}"]
        expect(problem.render())
        scene.follow(problem, "rebuild", "--yes", "--store", store)
        assert reader.up_to(4) == [3, 4]

        options = ("--yes", "--store", store, "-o", "json")
        refused = scene.run("reader", "rebuild", "history", "--from", 0, *options)
        scene.follow(msgspec.convert(problem_in(refused), Problem), "rebuild", "--yes", "--store", store)
        assert reader.up_to(4) == [3, 4]


def test_a_subscription_learns_the_first_position_of_stores_and_nodes(partly_stored):
    scene, store, first = partly_stored
    with pytest.raises(SubscriptionEndedError, match=str(first)) as ended:
        messages_from(scene, store, 0)
    assert (ended.value.reason, ended.value.position) == ("trimmed", first)
    assert messages_from(scene, store, first) == [Sent(3), Sent(4)]


def test_a_position_within_a_stored_frame_is_refused_as_by_the_nodes(partly_stored, caplog):
    scene, store, first = partly_stored
    for position in (
        scene.frames(scene.cluster.admin.leader().positions.start)[0].at + 8,
        first + 8,
        first + 1,
    ):
        with pytest.raises(SubscriptionEndedError) as ended:
            messages_from(scene, store, position)
        assert (ended.value.reason, ended.value.position) == ("no_such_position", position)
        assert problem_of(ended.value).code == "no_frame"
    assert not [one for one in caplog.records if one.levelno >= logging.WARNING]
    with scene.reader(Notes, "notes", stores=(store,)):
        options = ("--yes", "--store", store, "-o", "json")
        refused = scene.run("reader", "rebuild", "notes", "--from", first + 8, *options)
        problem = problem_in(refused)
        assert (problem["code"], problem["facts"]) == ("no_frame", {"position": first + 8})
