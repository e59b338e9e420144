"""Refusals, interruptions and repetitions of a salvage.

Four real nodes in this process write the disks once, and each test gets a copy. Member 3 has stopped early, so its log
is shorter. The stores are directories. The simulator checks the choice of the log.
"""

import shutil
from contextlib import suppress
from itertools import count
from pathlib import Path
from uuid import uuid4

import pytest
from msgspec.structs import replace
from sequencer import _native
from sequencer._problems import problem_of
from sequencer._records._log_files import FRAMES_AT, read_segments, segment_path
from sequencer.admin import Connection
from sequencer.backup import LogArchive, restore_cluster
from sequencer.backup._salvage_notes import Survivor, choose
from sequencer.errors import SequencerError, StorageError, TimedOutError, UnavailableError
from sequencer.node.config import Durability
from sequencer.node.config_file import config_to_json, read_config
from sequencer.node.native import init_node
from sequencer.node.salvaging import salvage_log
from sequencer.object_store import ObjectStore
from support.expected import expect
from support.processes.cluster import SMALL, flip_bit
from support.processes.dev_cluster import WAIT_S
from support.processes.site import Site


def stop(node):
    node.stop(False)
    assert node.wait(WAIT_S) == ""


@pytest.fixture(scope="module")
def written(tmp_path_factory):
    """Return the configurations, and the position of the last acknowledged message."""
    site, configs = Site(tmp_path_factory.mktemp("disks"), Durability.FSYNC), {}
    site.configure_cluster(4)
    for host in map(site.host, site.nodes):
        config = replace(read_config(host / "node.toml"), directory=str(host / "data"), limits=SMALL)
        init_node(configs.setdefault(config.node, config))
    nodes = {member: _native.Node(config_to_json(config)) for member, config in configs.items()}
    connection = Connection(addresses=[one.listen for one in configs.values()], cluster=site.cluster)
    try:
        with connection.client() as client, client.open_session("teller") as session:
            session.publish(b"first")
            stop(nodes.pop(3))
            session.publish_many([bytes(4000)] * 40)
            return configs, session.publish(b"last")
    finally:
        for node in nodes.values():
            stop(node)


class Scene:
    """Copies of the disks, and two empty stores."""

    def __init__(self, written, folder):
        configs, self.last = written
        self.configs = {
            member: replace(one, directory=str(folder / str(member)), listen="127.0.0.1:0")
            for member, one in configs.items()
        }
        for member, one in configs.items():
            shutil.copytree(Path(one.directory, "log"), self.log(member))
        self.cluster = str(configs[1].cluster)
        self.stores = [ObjectStore((folder / name).as_uri()) for name in ("east", "west")]
        self.archives = [LogArchive(one, cluster=self.cluster) for one in self.stores]

    def log(self, member):
        return Path(self.configs[member].directory, "log")

    def run(self, member):
        return salvage_log(self.configs[member], self.stores, wait_s=0)

    def take_turns(self, *members):
        for member in members * 3:
            with suppress(TimedOutError):
                self.run(member)
        (done,) = {self.run(member) for member in members}
        return done

    def state(self):
        files = {one: one.read_bytes() for member in self.configs for one in self.log(member).iterdir()}
        return files, [one.own_parts() for one in self.archives]

    def refusal(self, *members):
        before = self.state()
        with pytest.raises(SequencerError) as caught:
            self.take_turns(*members)
        assert self.state() == before
        return problem_of(caught.value)

    def store_the_beginning(self):
        for archive in self.archives:
            archive.save(_native.read_log(self.log(4), 0, 0, 10_000), 0, 0)

    def restore(self):
        options = {"is_replacement": True, "assume_dead": True, "wait_s": 0}
        return restore_cluster(self.stores, cluster=str(uuid4()), **options).origin


@pytest.fixture
def scene(written, tmp_path):
    return Scene(written, tmp_path)


@pytest.mark.parametrize("members", [(3, 4), (4, 3), (1, 2), (2, 3, 4)])
def test_any_half_has_every_message_and_never_starts_again(scene, members):
    scene.store_the_beginning()
    done = scene.take_turns(*members)
    assert scene.restore().position == done.position > scene.last
    texts = set()
    for config in map(scene.configs.get, members):
        for start in (_native.Node, _native.Node.init):
            with pytest.raises(StorageError) as refused:
                start(config_to_json(config))
            texts.add(str(refused.value).replace(config.directory, "DIRECTORY"))
    expect("\n".join(sorted(texts)))


def test_it_can_be_interrupted_at_each_write(written, tmp_path):
    class FailingStore(ObjectStore):
        def create(self, name, data):
            if next(writes) == failing:
                raise UnavailableError("The store is down.", retry_after_s=1.0)
            assert "/log/" not in name or not any((scene.log(one) / "identity").exists() for one in (3, 4))
            return super().create(name, data)

    for failing in count():
        scene, writes = Scene(written, tmp_path / str(failing)), count()
        scene.stores = [FailingStore(str(one.location)) for one in scene.stores]
        with suppress(UnavailableError):
            scene.take_turns(3, 4)
            break
        end = scene.take_turns(3, 4).position
        assert [one.reach(0, end) for one in scene.archives] == [end, end]
    assert failing > 10


def test_a_restore_refuses_a_salvage_that_has_sealed_a_member_and_is_not_stored(scene):
    scene.store_the_beginning()
    for member in (3, 4):
        with pytest.raises(TimedOutError):
            scene.run(member)
    assert not (scene.log(4) / "identity").exists()
    with pytest.raises(SequencerError) as refused:
        scene.restore()
    assert problem_of(refused.value).code == "salvage_unfinished"
    assert scene.take_turns(3, 4).position == scene.restore().position > scene.last


def test_the_other_site_adds_nothing_when_it_returns(scene):
    done, (_, parts) = scene.take_turns(3, 4), scene.state()
    assert (scene.take_turns(1, 2), scene.state()[1]) == (done, parts)


def test_one_of_four_is_too_few(scene):
    problem = scene.refusal(4)
    assert problem.code == "salvage_unfinished"
    expect(problem.text, numbers=True)


def test_a_running_member_and_memory_durability_are_refused(scene):
    node = _native.Node(config_to_json(replace(scene.configs[4], durability=Durability.MEMORY, peers=())))
    try:
        with pytest.raises(SequencerError) as caught:
            scene.run(4)
    finally:
        stop(node)
    assert problem_of(caught.value).code == "member_running"
    assert scene.refusal(3, 4).code == "not_durable"


def test_a_member_that_has_lost_acknowledged_bytes_does_not_count(scene):
    base = max(one.base for one in read_segments(scene.log(4)) if one.base <= scene.last)
    flip_bit(segment_path(scene.log(4), base), FRAMES_AT + scene.last - base + 8)
    problem = scene.refusal(3, 4)
    assert problem.code == "salvage_unfinished"
    expect(problem.text, numbers=True)
    assert scene.take_turns(2, 3).position > scene.last


@pytest.mark.parametrize("at", [0, 1 << 30], ids=["other", "more"])
def test_a_store_with_log_that_the_survivors_lack_is_refused(scene, at):
    scene.archives[1].save(bytes(64), at, 0)
    assert scene.refusal(3, 4).code == "salvage_conflict"


def test_a_backup_that_cannot_be_restored_is_refused(scene):
    second = read_segments(scene.log(4))[1]
    for archive in scene.archives:
        frames = _native.read_log(scene.log(4), second.base, second.term_before, 1)
        archive.save(frames, second.base, second.term_before)
    assert not scene.refusal(3, 4).code.startswith("salvage")


def test_it_is_too_late_after_a_replacement(scene):
    scene.store_the_beginning()
    scene.restore()
    problem = scene.refusal(3, 4)
    assert problem.code == "salvage_conflict"
    expect(problem.text)


def survivor(node, end, *lists, data=1):
    voters = [[(int(one), [1] * 16) for one in ids] for ids in lists]
    same = {"is_sealed": True, "has_fsync": True, "start": (0, 0), "committed": 0, "claim": None}
    return Survivor(node=node, data=[data] * 16, end=(1, end), voters=voters, **same)


@pytest.mark.parametrize(
    ("third", "lists", "majority"),
    [
        (survivor(3, 8, "1234"), ("1234", "12345"), [1, 2, 5]),
        (survivor(3, 8, "1234"), ("1234", "124"), [1, 2]),
        (survivor(3, 8, "1234"), ("1234", "134"), None),
        (survivor(3, 8, "12345", "1234"), ("12345", "1234"), [1, 2, 5]),
        (survivor(3, 8, "123"), ("1234",), [1, 2]),
        (survivor(3, 8, "1234", data=2), ("1234",), [1, 2, 3]),
    ],
)
def test_each_list_of_voters_that_may_be_in_use_must_need_the_survivors(third, lists, majority):
    assert choose([third, survivor(4, 16, *lists)]).majority == majority
