"""Each program that follows the log gets every message once and in order, or says why it cannot.

Input: deposits, then a trim, a restore, a loss of committed log, or a narrow permission `read`. The node and the
programs are real, on the stepped cluster. That has no TLS, so a program's connection hides the frames as a node does;
tests/process/gateway/test_permissions.py has real permissions.
"""

import contextlib

import pytest
from sequencer.admin import Admin
from sequencer.backup._replacement import forget_replacement, replace_cluster
from sequencer.client.refusals import PartialLogError
from sequencer.errors import ConfigError, NotAuthorizedError, RejectedError, SubscriptionEndedError
from sequencer.gateway import _host
from sequencer.object_store import ObjectStore
from sequencer.types import FrameKind
from support.fakes.faulty_store import FaultyStore
from support.machines.bank import Bank
from support.stepped.backup import Backup
from support.stepped.followers import Copy, Door, Receipts, Replay, Replica
from support.stepped.requester import Requester

FOLLOWERS = (Replica, Door, Receipts, Copy, Replay)
each_follower = pytest.mark.parametrize("kind", FOLLOWERS)


class Scene:
    """A cluster with the deposits 1 and 2."""

    def __init__(self, directory, stack):
        self.backup, self._stack = Backup(directory), stack
        self.cluster = self.backup.cluster
        self.bank = Bank(directory, self.cluster)
        self.deposit(1, 2)

    def deposit(self, *cents):
        return [self.bank.deposit(one) for one in cents]

    def start(self, kind, *stores):
        follower = kind(self.bank, self.backup, stores)
        self._stack.enter_context(follower.stack)
        return follower

    def wait(self, follower, is_done):
        """Run until a condition holds. A replay runs the cluster itself, so `run_until` cannot ask it."""
        for _ in range(200):
            cents = follower.cents
            if is_done(cents):
                return
            self.cluster.run(0.1)
        raise AssertionError(f"the follower has got {cents}, and has the error {follower.error!r}")

    def expect(self, follower, *cents):
        self.wait(follower, lambda found: found == list(cents))
        assert follower.error is None

    def expect_end(self, follower, *cents):
        """Wait for the follower's error, check that it has got no other deposits, and return the error."""
        self.wait(follower, lambda _: follower.error)
        self.cluster.run(1)
        assert follower.cents == list(cents)
        return follower.error

    def store(self, upto=0):
        """Copy the log to the store `regular`."""
        self.backup.start("regular")
        self.backup.wait_for_hold("regular", upto or self.cluster.log.end)
        self.backup.program.kill()

    def free_group(self):
        """Give up the log that the stopped gateway group holds."""
        self.cluster.run(10)
        Admin(self.cluster.connection, self.cluster.environment).delete_gateway_group("doors")

    def trim(self):
        floor = self.cluster.end_segment()
        self.store(floor)
        return self.cluster.trim(floor)

    def restore(self):
        old = self.backup.uuid
        self.backup.restore()
        self.bank.requester = self.cluster.requester
        Admin(self.backup.connection("regular"), self.cluster.environment).backup.activate(instead_of=old)

    def put_back(self, image):
        self.cluster.put_disk(image)
        self.bank.requester = self.cluster.requester = Requester(self.cluster.connect(), "after the loss")


@pytest.fixture
def scene(tmp_path, monkeypatch):
    with contextlib.ExitStack() as stack:
        scene = Scene(tmp_path, stack)
        monkeypatch.setattr(_host, "now_s", scene.cluster.environment.clock.monotonic)
        yield scene


@each_follower
def test_trimmed_log_comes_from_a_store_and_the_rest_from_the_nodes(scene, kind):
    scene.trim()
    scene.deposit(3)
    scene.expect(scene.start(kind, "regular"), 1, 2, 3)


@each_follower
def test_without_a_store_nobody_begins_behind_a_trim_silently(scene, kind):
    start = scene.trim()
    scene.deposit(3)
    follower = scene.start(kind)
    if kind is Copy:
        # New log must be stored whatever is missing. The gap stays on record for a repair.
        scene.wait(follower, lambda _: follower.archiver.position > start)
        assert (follower.cents, follower.archiver.suspects[0]) == ([], (0, start))
        assert not follower.archiver.is_restorable
    elif kind is Replay:
        assert isinstance(scene.expect_end(follower), ConfigError)
    else:
        error = scene.expect_end(follower)
        assert (error.reason, error.position) == ("trimmed", start)


def test_a_replay_that_a_trim_overtakes_continues_in_the_store(scene):
    follower = scene.start(Replay, "regular")
    scene.trim()
    scene.expect(follower, 1, 2)


@each_follower
def test_the_log_of_a_restored_cluster_begins_with_that_of_its_ancestor(scene, kind):
    scene.store()
    scene.deposit(50)
    scene.restore()
    scene.deposit(3)
    scene.expect(scene.start(kind, "regular"), 1, 2, 3)


@each_follower
def test_a_follower_of_the_ancestor_reads_nothing_of_the_restored_cluster(scene, kind):
    scene.store()
    scene.deposit(50)
    follower = scene.start(kind)
    scene.expect(follower, 1, 2, 50)
    scene.restore()
    scene.deposit(3)
    error = scene.expect_end(follower, 1, 2, 50)
    assert (type(error), error.kind) == (RejectedError, "restored")


@each_follower
def test_nobody_joins_lost_log_with_the_log_that_has_replaced_it(scene, kind):
    image = scene.cluster.disk_image()
    scene.deposit(50)
    follower = scene.start(kind)
    scene.expect(follower, 1, 2, 50)
    follower.program.is_paused = True
    scene.put_back(image)
    later = [3] * 200
    scene.deposit(*later)
    follower.program.is_paused = False
    if kind is Copy:
        # It moves the lost log to a branch.
        scene.expect(follower, 1, 2, *later)
    elif kind is Receipts:
        # Its checkpoint was in the lost log too, so it reads the new log from the one before.
        scene.expect(follower, 1, 2, 50, 1, 2, *later)
    else:
        error = scene.expect_end(follower, 1, 2, 50)
        assert (type(error), error.reason) == (SubscriptionEndedError, "other_history")


@each_follower
@pytest.mark.parametrize("reconnects", [False, True])
def test_a_follower_stops_in_front_of_a_hidden_frame_and_names_the_permission(scene, kind, reconnects):
    follower = scene.start(kind)
    scene.expect(follower, 1, 2)
    follower.program.hides_frames = True
    if reconnects:
        scene.cluster.cut_connections()
    (hidden,) = scene.deposit(3)
    error = scene.expect_end(follower, 1, 2)
    assert isinstance(error, NotAuthorizedError)
    assert (error.problem.code, error.facts["permission"]) == ("partial_log", "read")
    assert error.facts["position"] <= hidden

    # The advised step: the identity may read all again.
    if kind is Receipts:
        follower.program.hides_frames = False
        scene.wait(follower, lambda cents: cents[-1] == 3)
    else:
        follower.stack.close()
        scene.expect(scene.start(kind), 1, 2, 3)


def test_only_a_caller_that_asks_for_a_partial_log_gets_one(scene):
    follower = scene.start(Receipts)
    follower.program.hides_frames = True

    async def read(batches):
        return [frame async for batch in batches for frame in batch.frames()]

    client, create_task = follower.client, follower.loop.create_task
    partial = create_task(read(client.subscribe_batches(live=False)))
    whole = create_task(read(client._follow(0, live=False)))
    scene.cluster.run_until(lambda: partial.done() and whole.done())
    assert (partial.result(), type(whole.exception())) == ([], PartialLogError)


# Gateways that do not need the log from before their group.


class First(Door):
    needs_history = False


class Second(First):
    name = "b"


def start_group(scene, *stores):
    first = scene.start(First, *stores)
    scene.wait(first, lambda _: hasattr(first, "host") and first.host.may_speak)
    return first


@pytest.mark.parametrize("is_trimmed", [False, True])
def test_a_new_group_starts_where_it_is_created_and_so_does_each_later_gateway(scene, is_trimmed):
    if is_trimmed:
        scene.trim()
    scene.deposit(3)
    first = start_group(scene)
    scene.deposit(4)
    second = scene.start(Second)
    for gateway in (first, second):
        scene.expect(gateway, 4)
        assert gateway.host.sees_restores


@pytest.mark.parametrize("has_later_grant", [False, True])
def test_an_existing_group_needs_the_log_from_its_creation_on(scene, has_later_grant):
    start_group(scene).stack.close()
    scene.deposit(3)
    scene.free_group()
    start = scene.trim()
    if has_later_grant:
        start_group(scene, "regular").stack.close()
        assert scene.cluster.log.frames(start, FrameKind.ROLE_GRANTED)
    scene.deposit(4)
    assert scene.expect_end(scene.start(Second)).reason == "trimmed"
    scene.expect(scene.start(Second, "regular"), 3, 4)


def test_a_new_group_reads_the_restore_that_may_have_lost_its_earlier_life(scene):
    scene.store()
    scene.restore()
    first = scene.start(First)
    scene.wait(first, lambda _: hasattr(first, "host") and first.host.position >= scene.cluster.log.end)
    assert (len(first.restores), first.cents, first.error) == (1, [], None)


@pytest.mark.parametrize("kind", [Door, Receipts])
def test_only_a_store_that_names_a_replacement_keeps_a_program_from_acting(scene, kind):
    cluster, environment = scene.cluster, scene.cluster.environment
    down, own = FaultyStore(environment.clock), FaultyStore(environment.clock)
    cluster.scheduler.stores |= {scene.backup.url("down"): down, scene.backup.url("own"): own}
    store, down.is_down = ObjectStore(scene.backup.url("own"), environment=environment), True
    replace_cluster(store, scene.backup.uuid, by="another")
    follower = scene.start(kind, "down", "own")
    for own.is_down in (False, True):
        cluster.run(10)
        assert follower.host.state == ("starting" if kind is Door else "off")
    own.heal()
    forget_replacement(store, scene.backup.uuid)
    scene.wait(follower, lambda _: follower.host.state == "active")
