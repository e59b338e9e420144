"""Merging of small parts, and thinning of states and snapshots.

Input: archives in memory with a clock that jumps; pages and parts are scaled down. `test_upkeep_histories.py` mixes
the same work with faults.
"""

import pytest
from sequencer.archiving._upkeep import Upkeep
from sequencer.backup import LogPart, LogPoint, Merger, StoredCluster, Thinner
from sequencer.backup._log_parts import PART_BYTES_MAX
from sequencer.backup._merging import plan_merges
from sequencer.errors import NotAuthorizedError
from sequencer.object_store import Sealing
from sequencer.types import Position, Term
from support.logs.aged import DAY_S, HOUR_S, AgedArchive, shrink
from support.logs.stored import OLD

PAGE, LARGEST = 10, 4096


@pytest.fixture
def aged(tmp_path, monkeypatch):
    aged = AgedArchive(tmp_path)
    shrink(monkeypatch, aged.memory, page_names=PAGE, part_bytes=LARGEST)
    return aged


def merge(aged):
    merger = Merger(aged.archive)
    while merger.merge(aged.position):
        pass


def sweep(aged):
    merger = Merger(aged.archive)
    while merger.sweep():
        pass


@pytest.mark.parametrize(("size", "writes_max"), [(300, 4), (28_000, 3), (900_000, 2), (3 << 20, 1)])
def test_parts_become_nearly_full_and_a_byte_is_written_a_few_times(size, writes_max):
    """A log of full size grows by 150 parts between two runs."""
    parts, done, closed, written, end = [], 0, [], 0, 0
    while end < 1.3 * PART_BYTES_MAX:
        parts += [LogPart(at, at + size, Term(1), "h") for at in range(end, end + 150 * size, size)]
        end += 150 * size
        for step in list(plan_merges(parts, end)):
            if step.parts:
                joined = step.parts[0]._replace(end=step.parts[-1].end)
                written += joined.size()
                parts = sorted(
                    [one for one in parts if not joined.first <= one.first < joined.end] + [joined]
                )
            done = step.done or done
        closed += [one for one in parts if one.end <= done]
        parts = [one for one in parts if one.end > done]
        assert len(parts) < 128
    assert closed and (end + written) / end <= writes_max
    assert all(one.size() <= PART_BYTES_MAX for one in closed)
    assert writes_max == 1 or all(one.size() > PART_BYTES_MAX - size for one in closed)


def test_sources_go_an_hour_after_the_merged_part_also_after_a_restart(aged):
    sources = {aged.store_part() for _ in range(300)}
    aged.clock.sleep(DAY_S)
    merge(aged)
    aged.clock.sleep(HOUR_S - 1)
    sweep(aged)
    assert sources < set(aged.archive.own_parts())
    aged.clock.sleep(1)
    sweep(aged)
    parts = aged.archive.own_parts()
    assert [one.first for one in parts[1:]] == [one.end for one in parts[:-1]]
    assert all(LARGEST - 100 < one.size() <= LARGEST for one in parts[:3])
    assert aged.read() == aged.log.data
    assert len(aged.names("upkeep")) == 2


def test_after_a_restart_only_the_newest_log_is_listed(aged):
    for _ in range(300):
        aged.store_part(size=1200)
    merge(aged)
    aged.clock.sleep(HOUR_S)
    sweep(aged)
    aged.memory.counts.clear()
    Upkeep(aged.archive).turn(aged.position)
    assert aged.memory.counts["names"] < 20 < len(aged.names("log"))


def test_a_sweep_does_not_list_a_backlog_that_is_not_merged_yet(aged):
    for _ in range(600):
        aged.store_part()
    aged.memory.counts.clear()
    sweep(aged)
    assert aged.memory.counts["names"] < 100


def test_a_bucket_that_forbids_deletion_is_merged_and_read_without_its_sources(aged):
    aged.memory.forbids_deletion = True
    for _ in range(600):
        aged.store_part()
    upkeep = Upkeep(aged.archive)
    for _ in range(30):
        upkeep.turn(aged.position)
        aged.clock.sleep(300)
    assert list(upkeep.trouble) == ["deleting merged parts"]
    aged.memory.counts.clear()
    assert aged.read() == aged.log.data
    assert aged.memory.counts["get"] < 80 and aged.memory.counts["names"] < 200
    with pytest.raises(NotAuthorizedError):
        sweep(aged)
    aged.memory.forbids_deletion = False
    sweep(aged)
    assert len(aged.names("log")) < 80


def test_merging_goes_around_gaps_damage_and_lost_keys(aged):
    parts = [aged.store_part() for _ in range(30)]
    plain, aged.archive.store = aged.store, aged.memory.open(sealing=Sealing([bytes(32)]))
    sealed = aged.store_part()
    aged.archive.store = plain
    aged.forget_keys()
    parts += [aged.store_part() for _ in range(60)]
    aged.archive.delete([parts[10]])
    aged.damage(f"clusters/{OLD}/log/{parts[20].name}")
    merge(aged)
    aged.clock.sleep(HOUR_S)
    sweep(aged)
    ends = [one.end for one in aged.archive.own_parts()[:5]]
    assert ends == [parts[10].first, parts[20].first, parts[20].end, sealed.first, sealed.end]
    assert aged.read(sealed.end) == aged.log.data[sealed.end :]


def test_a_damaged_merged_part_is_repaired_before_its_sources_go(aged):
    sources = {aged.store_part() for _ in range(80)}
    merge(aged)
    (larger,) = set(aged.archive.own_parts()) - sources
    aged.damage(f"clusters/{OLD}/log/{larger.name}")
    aged.clock.sleep(HOUR_S)
    sweep(aged)
    assert sources < set(aged.archive.own_parts())
    aged.clock.sleep(HOUR_S)
    sweep(aged)
    assert aged.archive.own_parts()[0] == larger
    assert aged.read() == aged.log.data


def test_a_part_with_other_bytes_at_the_same_positions_stays(aged):
    parts = [aged.store_part() for _ in range(80)]
    merge(aged)
    foreign = aged.archive.save(bytes(parts[5].size()), parts[5].first, Term(1))
    aged.clock.sleep(HOUR_S)
    sweep(aged)
    assert foreign in aged.archive.own_parts() and parts[5] not in aged.archive.own_parts()


def test_parts_of_two_writers_are_merged_although_they_overlap(aged):
    parts = [aged.store_part() for _ in range(150)]
    for first in range(1, 145, 2):
        at, end = parts[first].first, parts[first + 2].end
        aged.archive.save(bytes(aged.log.data[at:end]), at, Term(1))
    merge(aged)
    aged.clock.sleep(HOUR_S)
    sweep(aged)
    assert aged.archive.own_parts()[0].size() > LARGEST - 200
    assert aged.read() == aged.log.data


def thin(aged, keep=None):
    thinner = Thinner(aged.archive, keep=keep)
    while thinner.thin_by_time():
        pass


def days_of(aged, name):
    return [int(one.stored_at.timestamp()) // DAY_S for one in aged.snapshots(name).newest()]


def test_after_a_week_one_of_each_day_stays_and_those_of_a_switch(aged):
    aged.register("bank")
    switch = []
    for hour in range(0, 11 * 24, 4):
        aged.store_part(4 * HOUR_S)
        aged.store_state()
        last = aged.store_snapshot("bank", 1 if hour < 20 else 2)
        switch += [last] if hour in {16, 20} else []
        if hour % 48 == 0:
            thin(aged)
    thin(aged)
    days, today = days_of(aged, "bank"), int(aged.clock.time()) // DAY_S
    counts = [days.count(day) for day in range(min(days), today)]
    assert counts == [1, 3, 1, 1, 6, 6, 6, 6, 6, 6, 6]
    assert set(switch) < set(aged.snapshots("bank").newest())
    assert len(aged.names("core")) == len(days) - 2
    assert len(aged.names("services")) == 2 * len(days)
    assert StoredCluster([aged.store], OLD).state_at(LogPoint(position=Position(switch[0].position)))


@pytest.mark.parametrize("keep", [0, 100])
def test_a_count_replaces_the_thinning_of_snapshots_by_time(aged, keep):
    aged.live(30, "bank")
    aged.clock.sleep(9 * DAY_S)
    thin(aged, keep)
    assert len(days_of(aged, "bank")) == 30 > 5 > len(aged.names("core"))
