"""Restores that are interrupted at any request, repeated, or overtaken by others never share a position.

The restores are real; the two stores are in memory. The old clusters are dead.
"""

import contextlib
import itertools
import random
from uuid import UUID

import pytest
from sequencer._native import CoreState
from sequencer._problems import problem_of
from sequencer.backup import CoreStates, LogArchive, Origin, StoredActivation, replacement_of, restore_cluster
from sequencer.backup._origin import create_origin
from sequencer.errors import ConfigError, TimedOutError
from sequencer.object_store import new_key
from sequencer.types import Position, Term
from support.environment import ManualClock
from support.expected import expect_error
from support.fakes.memory_store import MemoryStore
from support.logs.builder import LogBuilder
from support.logs.stored import DEAD, OLD

STEP = 1 << 41


class Killed(BaseException):
    """The end of the process, which nothing catches."""


class Stores:
    """Two stores with the log of `OLD`, and all clusters that have begun."""

    def __init__(self):
        clock, self.log = ManualClock(), LogBuilder()
        self.log.message()
        self.memories = [MemoryStore(clock), MemoryStore(clock)]
        self.both = [one.open(f"s3://{name}") for one, name in zip(self.memories, "ab", strict=True)]
        self.begun = {}
        self._numbers = itertools.count(1)
        for store in self.both:
            LogArchive(store, cluster=OLD).save(self.log.data, Position(0), Term(0))

    def name(self):
        return str(UUID(int=next(self._numbers)))

    def restore(self, cluster=None, source=OLD, stores=None, **options):
        """Restore a cluster, check it against all others, and return its origin."""
        cluster = cluster or self.name()
        origin, snapshot = restore_cluster(stores or self.both, cluster=cluster, source=source, **options)
        assert CoreState(snapshot).position == origin.start
        assert self.begun.setdefault(cluster, origin) == origin, "all founders begin alike"
        if "skipped" not in options:
            starts = [one.start for one in self.begun.values() if one.mode != "drill"]
            assert len(starts) == len(set(starts))
            replaced = [one.cluster for one in self.begun.values() if one.mode == "replacement"]
            assert len(replaced) == len(set(replaced))
        return origin

    @contextlib.contextmanager
    def at_request(self, number, act):
        """Call a function in front of one request; yield a list that is empty until then."""
        count, fired = itertools.count(), []

        def before(_kind, _name):
            if next(count) == number:
                fired.append(True)
                act()

        for one in self.memories:
            one.before_request = before
        with contextlib.suppress(Killed):
            yield fired
        for one in self.memories:
            one.before_request = lambda *_: None

    def grow(self, cluster, position, stores=None):
        """Store a part far behind the start of a cluster."""
        for store in stores or self.both:
            LogArchive(store, cluster=cluster).save(b"frames", Position(position), Term(1))

    def names(self):
        return [sorted(one.objects) for one in self.memories]


def kill():
    raise Killed


@pytest.mark.parametrize("options", [{}, DEAD], ids=["copy", "replacement"])
@pytest.mark.parametrize("event", ["kill", "rival", "founder"])
def test_a_restore_is_interrupted_or_overtaken_at_every_request(options, event):
    for number in itertools.count():
        stores = Stores()
        own, other = stores.name(), stores.name()

        def attempt(cluster, order=1, stores=stores):
            # Only one of two replacements may begin.
            with contextlib.suppress(*(ConfigError,) * (bool(options) and event != "founder")):
                stores.restore(cluster, stores=stores.both[::order], **options)

        overtaking = own if event == "founder" else other
        with stores.at_request(
            number, kill if event == "kill" else lambda one=overtaking: attempt(one, -1)
        ) as fired:
            attempt(own)
        if not fired:
            break
        if event == "kill":
            attempt(other, -1)
        attempt(own)
        assert len(stores.begun) == (1 if options or event == "founder" else 2), number
    assert number > 20


@pytest.mark.parametrize("seed", range(20))
def test_each_start_lies_above_all_starts_and_ends_of_the_family(seed):
    dice, stores = random.Random(seed), Stores()  # noqa: S311  # a test must be repeatable
    sources, top, unfinished = [OLD], 0, []
    for _ in range(10):
        if unfinished and dice.random() < 0.3:
            cluster, source, options = unfinished.pop(dice.randrange(len(unfinished)))
        else:
            cluster, source, options = (
                stores.name(),
                dice.choice(sources),
                dice.choice([{}, {}, DEAD, {"is_drill": True}]),
            )
        has_origin = any(f"clusters/{cluster}/origin.json" in one.objects for one in stores.memories)
        with stores.at_request(dice.randrange(240), kill), contextlib.suppress(ConfigError):
            origin = stores.restore(cluster, source, dice.sample(stores.both, 2), **options)
            assert has_origin or origin.start > top + STEP
        if cluster not in stores.begun:
            unfinished.append((cluster, source, options))
        elif origin.mode != "drill":
            top = max(top, origin.start)
            if dice.random() < 0.3:
                top += dice.randrange(5 * STEP)
                stores.grow(cluster, top, [dice.choice(stores.both)])
            elif origin.start == top:
                sources.append(cluster)
    assert stores.begun


def restored_by_a_release(stores, cluster):
    """Store what release 0.2.0 does: no reservation, and a start that depends only on the ancestor."""
    state = CoreState()
    state.follow(stores.log.data)
    start = CoreState.restored_start(state.position)
    for store in stores.both:
        saved = CoreStates(store, cluster=cluster).save(state.restored_at(start, is_copy=True), start)
        fields = {
            "position": state.position,
            "term": 1,
            "time_ns": state.time_ns,
            "restored_at": "2026-01-01T00:00:00Z",
        }
        create_origin(store, cluster, Origin(cluster=OLD, start=start, state=saved.name, **fields))
    return Position(start)


def test_origins_of_a_release_count_and_its_twins_are_not_activated():
    stores = Stores()
    one, twin = stores.name(), stores.name()
    start = restored_by_a_release(stores, one)
    assert stores.restore().start > start + STEP
    StoredActivation(stores.both, one, start, instead_of=OLD)
    restored_by_a_release(stores, twin)
    with expect_error(ConfigError) as raised:
        StoredActivation(stores.both, one, start)
    assert twin in str(raised.value)
    again = stores.name()
    StoredActivation(stores.both, again, stores.restore(again, one).start, instead_of=OLD).prepare()


def test_a_relative_under_another_key_counts_and_a_stranger_does_not(monkeypatch):
    stores, stranger = Stores(), str(UUID(int=99))
    stores.grow(stranger, 100 * STEP)
    assert stores.restore().start == 2 * STEP
    with monkeypatch.context() as patch:
        patch.setenv("SEQUENCER_STORE_KEY", new_key())
        hidden = stores.name()
        start = stores.restore(hidden, stores=[stores.memories[0].open("s3://a")]).start
    stores.grow(hidden, start + 7 * STEP, stores.both[:1])
    assert stores.restore().start > start + 8 * STEP


def test_a_drill_reserves_nothing_and_has_no_descendant_that_acts():
    stores = Stores()
    drill = stores.name()
    start = stores.restore(drill, is_drill=True).start
    assert stores.restore().start == start
    with expect_error(ConfigError):
        StoredActivation(stores.both, drill, start)
    before = stores.names()
    for options in ({}, DEAD):
        with expect_error(ConfigError):
            stores.restore(source=drill, **options)
    assert stores.names() == before


def test_an_activation_checks_the_store_that_the_restore_has_skipped():
    stores = Stores()
    (a, b), first, second = stores.both, stores.name(), stores.name()
    start = Position(stores.restore(first, skipped=["s3://b"]).start)
    with pytest.raises(ConfigError, match="--skip-store s3://b"):
        StoredActivation([a], first, start)
    StoredActivation([a], first, start, ["s3://b"], instead_of=OLD)
    StoredActivation([a, b], first, start, instead_of=OLD)
    assert stores.restore(second, skipped=["s3://a"]).start == start
    before = stores.names()
    with expect_error(ConfigError) as raised:
        StoredActivation([a, b], first, start)
    assert second in str(raised.value)
    assert stores.names() == before


def test_an_activation_reserves_its_start_in_a_store_that_has_come_back():
    stores = Stores()
    first = stores.name()
    start = Position(stores.restore(first, skipped=["s3://b"]).start)
    StoredActivation(stores.both, first, start, instead_of=OLD).prepare()
    assert stores.restore(skipped=["s3://a"]).start > start


def test_a_copy_is_not_activated_once_its_ancestor_has_grown_into_its_positions():
    stores = Stores()
    copy = stores.name()
    start = Position(stores.restore(copy).start)
    stores.grow(OLD, start + 8)
    with expect_error(ConfigError) as raised:
        StoredActivation(stores.both, copy, start)
    assert OLD in str(raised.value)


def test_a_store_that_was_left_behind_with_another_origin_does_not_decide():
    stores = Stores()
    cluster = stores.name()

    def before(_kind, name):
        if name.endswith("origin.json") and name in stores.memories[0].objects:
            kill()

    stores.memories[1].before_request = before
    with pytest.raises(Killed):
        stores.restore(cluster)
    stores.memories[1].before_request = lambda *_: None
    origin = stores.restore(cluster, skipped=["s3://a"])
    assert stores.restore(cluster) == origin
    assert origin.start > 2 * STEP, "the first store must not take its origin for the beginning of this log"


def test_copies_leave_half_of_the_positions_to_replacements():
    stores = Stores()
    copy = stores.name()
    stores.restore(copy)
    stores.grow(copy, 1 << 52)
    with expect_error(ConfigError) as raised:
        stores.restore()
    assert "--drill" in str(raised.value) and "--replace" in str(raised.value)
    assert stores.restore(is_drill=True).start == stores.restore(**DEAD).start


def test_a_store_that_forbids_deletion_lets_a_cluster_be_replaced_and_opened_again_and_again():
    stores = Stores()
    stores.memories[0].forbids_deletion = True
    for _ in range(3):
        cluster = stores.name()
        with pytest.raises(TimedOutError):
            restore_cluster(stores.both, cluster=cluster, source=OLD, is_replacement=True, wait_s=0)
        assert [replacement_of(store, OLD) for store in stores.both] == [cluster] * 2
        StoredActivation(stores.both, OLD, stores.log.end).prepare()
        assert [replacement_of(store, OLD) for store in stores.both] == [None] * 2
    stores.restore(**DEAD)
    with pytest.raises(ConfigError) as raised:
        stores.restore(**DEAD)
    assert problem_of(raised.value).code == "not_replaceable"
