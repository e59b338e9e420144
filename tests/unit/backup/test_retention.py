"""What a user sees of the recovery window. `test_upkeep_histories.py` checks its invariant.

Input: archives in memory with a clock that jumps.
"""

import pytest
from sequencer._native import encode_body
from sequencer.backup import (
    LogPoint,
    Retention,
    StoredCluster,
    read_cut,
    restore_cluster,
    summarize,
)
from sequencer.backup._verification import verify_log
from sequencer.errors import ConfigError, NotAuthorizedError, StorageError
from sequencer.gateway._settings import group_id
from sequencer.object_store import Sealing
from sequencer.object_store._sealing import MissingKeyError
from sequencer.types import FrameKind
from support.expected import expect_error
from support.logs.aged import DAY_S, HOUR_S, AgedArchive
from support.logs.stored import NEW, OLD


@pytest.fixture
def aged(tmp_path):
    aged = AgedArchive(tmp_path)
    aged.register("bank")
    return aged


def cut(aged, window_s=2 * DAY_S):
    Retention(aged.archive, window_s=window_s).cut()


def test_points_are_given_up_a_day_before_their_objects_go(aged):
    aged.live(5, "bank")
    old = [LogPoint(position=aged.position), LogPoint(time_ns=aged.state.time_ns)]
    # The nearest frame is no better advice for a position inside of one.
    old.append(LogPoint(position=aged.position + 8))
    aged.live(60, "bank")
    before = set(aged.memory.objects)
    cut(aged)
    for point in old:
        with expect_error(ConfigError):
            restore_cluster([aged.store], cluster=NEW, point=point)
    aged.clock.sleep(DAY_S - 1)
    cut(aged)
    assert before < set(aged.memory.objects)
    aged.clock.sleep(1)
    cut(aged)
    assert [len(aged.names(one)) for one in ("log", "core", "services")] == [48, 49, 2 * 49]
    (window,) = summarize(aged.archive).ranges
    assert (window.last - window.first).total_seconds() == 2 * DAY_S
    assert verify_log(aged.archive, (), lambda *_: None).error is None


def test_the_archive_stops_growing(aged):
    retention, sizes = Retention(aged.archive, window_s=3 * HOUR_S), []
    for _ in range(30):
        aged.live(1, "bank")
        retention.cut()
        sizes.append(len(aged.memory.objects))
    assert sizes[10] == sizes[-1]


def test_a_window_that_is_lengthened_in_time_saves_the_objects(aged):
    aged.live(60, "bank")
    cut(aged, HOUR_S)
    before = set(aged.memory.objects)
    aged.clock.sleep(2 * DAY_S)
    cut(aged)
    assert before <= set(aged.memory.objects)


def test_a_service_without_a_snapshot_keeps_the_log(aged):
    aged.live(100)
    for _ in range(2):
        cut(aged)
        aged.clock.sleep(DAY_S)
    assert len(aged.names("log")) == 100


@pytest.mark.parametrize(("stops_after_hours", "parts"), [(100, 49), (10, 90)])
def test_a_reader_keeps_the_log_from_its_cursor_and_needs_no_snapshot(aged, stops_after_hours, parts):
    aged.log.add(FrameKind.CLUSTER_VERSION, b"4", epoch=4)
    opening = {"timeout_ns": 10**9, "group": group_id("mail"), "name": "mail/a", "class": 0}
    aged.log.add(FrameKind.SESSION_OPEN, encode_body(FrameKind.SESSION_OPEN, **opening), source=1, epoch=1)
    for hour in range(100):
        if hour <= stops_after_hours:
            aged.report(aged.position)
        aged.live(1, "bank")
    for _ in range(2):
        cut(aged)
        aged.clock.sleep(DAY_S)
    assert len(aged.names("log")) == parts
    assert [one.name for one in summarize(aged.archive).services] == ["bank"]
    restore_cluster([aged.store], cluster=NEW)


def test_nothing_goes_while_the_needs_of_a_gateway_are_unknown(aged):
    aged.live(1, "bank")
    plain, aged.store = aged.store, aged.memory.open(sealing=Sealing([bytes(32)]))
    aged.store_snapshot("door", is_gateway=True)
    aged.store = plain
    aged.forget_keys()
    aged.live(60, "bank")
    with pytest.raises(MissingKeyError):
        cut(aged)
    assert read_cut(aged.store, OLD) is None


def test_a_gap_before_the_newest_log_stops_retention(aged):
    aged.live(60, "bank")
    aged.archive.delete([aged.store_part()])
    aged.store_part()
    with expect_error(StorageError):
        cut(aged)


def test_a_copy_keeps_only_what_it_starts_from(aged):
    aged.live(10, "bank")
    aged.store_part()
    restore_cluster([aged.store], cluster=NEW)
    aged.live(100, "bank")
    for _ in range(2):
        cut(aged)
        aged.clock.sleep(DAY_S)
    assert len(aged.names("log")) == 48 + 2
    copy = StoredCluster([aged.store], NEW)
    assert copy.state_at(LogPoint()).position == copy.end
    assert [one.end for one in copy.ranges()] == [copy.end]


def test_a_refused_deletion_is_repeated(aged):
    aged.live(60, "bank")
    retention = Retention(aged.archive, window_s=DAY_S)
    retention.cut()
    aged.clock.sleep(DAY_S)
    aged.memory.forbids_deletion = True
    with pytest.raises(NotAuthorizedError):
        retention.cut()
    aged.memory.forbids_deletion = False
    retention.cut()
    assert len(aged.names("log")) == 24


@pytest.mark.parametrize("window_s", [0, -1, 3599, float("nan")])
def test_a_window_below_an_hour_is_refused(aged, window_s):
    with pytest.raises(ConfigError) as raised:
        Retention(aged.archive, window_s=window_s)
    assert raised.value.path == "recovery_window"
