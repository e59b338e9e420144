"""Old archives cost little more than young ones, and readers survive parts that vanish.

Input: archives in memory, whose store counts requests and listed names. Pages and parts are scaled down.
"""

import gc
from itertools import count

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from sequencer.backup import (
    ArchivedLog,
    LogPart,
    LogPoint,
    StoredCluster,
    _listing,
    core_state_at,
    restore_cluster,
)
from sequencer.errors import ConfigError, CorruptionError, StorageError
from sequencer.replay import StoredLog
from sequencer.types import Position, Term
from support.expected import expect_error
from support.fakes.memory_store import MemoryStore
from support.logs.aged import HOUR_S, AgedArchive, shrink
from support.logs.stored import NEW, OLD

PAGE = 10


@pytest.fixture
def aged(tmp_path, monkeypatch):
    aged = AgedArchive(tmp_path)
    shrink(monkeypatch, aged.memory, page_names=PAGE, part_bytes=2048)
    return aged


def live(aged, hours):
    for _ in range(hours):
        aged.store_part(HOUR_S)
        aged.store_state()
        aged.store_snapshot("bank")
        for _ in range(3):
            aged.store_part()


def test_a_reader_of_the_stores_keeps_no_list_of_their_parts(aged):
    for _ in range(30 * PAGE):
        aged.store_part()

    def living():
        gc.collect()
        return sum(type(one) is LogPart for one in gc.get_objects())

    before = living()
    parts = StoredLog(["s3://memory"], cluster=OLD, environment=aged.store.environment).earlier.parts(
        Position(0)
    )
    first = next(parts)
    assert living() - before <= 6 * PAGE
    assert b"".join(part.frames for part in (first, *parts)) == aged.log.data


@settings(max_examples=40)
@given(
    positions=st.lists(st.integers(0, 40) | st.integers(0, 2**33) | st.integers(0, 2**64 - 1), max_size=20),
    at_most=st.none() | st.integers(0, 2**34),
    near=st.integers(0, 2**34),
)
def test_a_folder_is_listed_backwards_from_any_position(positions, at_most, near):
    store = (memory := MemoryStore()).open()
    names = [f"{position:020d}-{number}" for number, position in enumerate(positions)]
    for name in (*names, "readme", "0-other"):
        store.create(f"a/{name}", b"")
    with pytest.MonkeyPatch.context() as patch:
        shrink(patch, memory, page_names=3, part_bytes=0)
        found = [one.name for one in _listing.newest_first(store, "a", at_most, near=near)]
    assert found == sorted(
        (one for one in names if at_most is None or int(one[:20]) <= at_most), reverse=True
    )


def test_a_store_that_lists_in_another_order_is_refused(aged, monkeypatch):
    live(aged, 1)
    listing = aged.memory.list
    monkeypatch.setattr(aged.memory, "list", lambda *where: reversed(list(listing(*where))))
    with expect_error(ConfigError):
        aged.archive.end()


def start_archiver(aged):
    assert core_state_at([aged.store], OLD, LogPoint(position=aged.archive.end())).position == aged.position


def check(aged):
    assert StoredCluster([aged.store], OLD).obstacle(aged.state) == ""


def restore(aged):
    assert restore_cluster([aged.store], cluster=NEW).origin.position == aged.position
    aged.memory.lose([name for name in list(aged.memory.objects) if NEW in name or "/starts/" in name])


def start_replica(aged):
    position, log = next(aged.snapshots("bank").usable()).position, ArchivedLog([aged.archive])
    assert log.open(position, aged.position)
    assert b"".join(piece.frames for piece in iter(log.read, None)) == aged.log.data[position:]


def test_starts_and_checks_neither_list_nor_read_the_whole_archive(aged):
    aged.register("bank")
    costs = {}
    for hours in (40, 600):
        live(aged, hours)
        for work in (start_archiver, check, restore, start_replica):
            aged.memory.counts.clear()
            work(aged)
            costs.setdefault(work, []).append(aged.memory.counts.copy())
    for work, (young, old) in costs.items():
        # The archive has become 16 times as large.
        # Checks and restores consist of searches, whose cost grows with the logarithm.
        most = 3.5 if work in {check, restore} else 2.5
        assert old["names"] < most * young["names"], work.__name__
        assert old["list"] < most * young["list"], work.__name__
        assert (old["get"], old["head"]) == (young["get"], young["head"]), work.__name__
    assert costs[start_replica][1]["head"] == 0


def test_a_time_is_found_without_reading_all_later_states(aged):
    aged.register("bank")
    live(aged, 20)
    wanted = aged.position, aged.state.time_ns
    live(aged, 300)
    for name in aged.names("core")[15:25:2]:
        aged.damage(name)
    aged.memory.counts.clear()
    assert core_state_at([aged.store], OLD, LogPoint(time_ns=wanted[1])).position == wanted[0]
    assert aged.memory.counts["get"] < 70


def join(aged, parts):
    first, end = parts[0].first, parts[-1].end
    return aged.archive.save(bytes(aged.log.data[first:end]), first, Term(min(first, 1)))


@pytest.mark.parametrize("request_number", range(0, 100, 7))
def test_a_reader_finds_the_larger_part_whenever_its_sources_vanish(aged, request_number):
    parts = [aged.store_part() for _ in range(100)]
    numbers = count()

    def merge_once(_kind, _name):
        if next(numbers) == request_number:
            aged.memory.before_request = lambda *_: None
            for first in range(0, 100, 25):
                join(aged, parts[first : first + 25])
            aged.archive.delete(parts)

    aged.memory.before_request = merge_once
    assert aged.read() == aged.log.data


def test_a_damaged_part_is_read_from_its_sources_and_is_an_error_without_them(aged):
    parts = [aged.store_part() for _ in range(9)]
    aged.damage(f"clusters/{OLD}/log/{join(aged, parts[2:7]).name}")
    assert aged.read() == aged.log.data
    aged.archive.delete(parts[4:5])
    with expect_error(CorruptionError):
        aged.read()


def test_a_gap_ends_a_reader_behind_the_last_part_before_it(aged):
    parts = [aged.store_part() for _ in range(50)]
    aged.archive.delete(parts[30:31])
    assert list(aged.archive.runs()) == [(0, parts[30].first), (parts[30].end, aged.position)]
    pieces = aged.archive.pieces(Position(0), aged.position)
    assert [next(pieces).end for _ in range(30)][-1] == parts[30].first
    with expect_error(StorageError):
        next(pieces)


def test_a_part_that_is_larger_than_allowed_is_found(aged):
    aged.store_part()
    aged.log.message(bytes(9000))
    inside = aged.log.end
    aged.store_part()
    assert aged.read(inside) == aged.log.data[inside:]


def test_the_end_is_that_of_the_part_that_reaches_furthest(aged):
    parts = [aged.store_part() for _ in range(5)]
    join(aged, parts[1:])
    aged.archive.delete(parts[3:])
    assert aged.archive.end() == aged.position


def test_a_part_that_arrives_damaged_is_written_again_also_without_deletion(aged):
    def damage_once(kind, name):
        if kind == "get":
            aged.memory.before_request = lambda *_: None
            aged.damage(name)

    aged.memory.before_request, aged.memory.forbids_deletion = damage_once, True
    aged.store_part()
    assert aged.read() == aged.log.data
