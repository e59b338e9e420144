"""Merging, thinning and retention never delete what is needed, in seeded histories.

Input: an archive in memory, with services, a gateway group, switches, pins, restores, lost and damaged objects, and
clocks that jump. Two archivers keep it up; they are killed at any request, and run in the middle of each other's work.
Check: after each deletion, `Oracle` computes from the stored bytes which points can be restored. The same histories
must find each mutation of retention.
`SEEDS=1000 pytest ...` plays more of them.
"""

import logging
import os
import random
import re
from bisect import bisect_right
from contextlib import suppress
from functools import cache
from uuid import UUID

import pytest
from sequencer.backup import (
    LogPoint,
    Merger,
    Retention,
    StoredCluster,
    Thinner,
    _retention,
    read_cut,
    restore_cluster,
)
from sequencer.backup._manifests import short_hash
from sequencer.errors import SequencerError, UnavailableError
from sequencer.types import service_id
from support.logs.aged import DAY_S, HOUR_S, AgedArchive, shrink
from support.logs.stored import OLD

SEEDS = int(os.environ.get("SEEDS", "8"))
_OBJECT = re.compile(rf"clusters/{OLD}/(log|core|services/\d+/snapshots)/(\d{{20}})-(\d{{20}})?")


@cache
def _parsed(name, data):
    """Return folder, start and end of an intact part, state or snapshot."""
    found = _OBJECT.match(name)
    if found is None or not (data == b"state" if name.endswith(".data") else short_hash(data) in name):
        return None
    return found[1], int(found[2]), int(found[3] or 0)


def _runs(parts):
    runs = []
    for first, end in sorted(parts):
        if runs and first <= runs[-1][1]:
            runs[-1][1] = max(end, runs[-1][1])
        else:
            runs.append([first, end])
    return runs


class Oracle:
    """What a store contains, by its bytes alone."""

    def __init__(self, objects):
        self.parts, self.starts = [], {}
        for name, (data, _) in objects.items():
            match _parsed(name, data):
                case ("log", first, end):
                    self.parts.append((first, end))
                case (folder, first, _) if folder == "core" or f"{name.rpartition('/')[0]}.json" in objects:
                    self.starts.setdefault(folder, []).append(first)
        self.runs = _runs(self.parts)
        for starts in self.starts.values():
            starts.sort()

    def has_log(self, start, end):
        return start == end or any(first <= start <= end <= last for first, last in self.runs)

    def reaches(self, folder, beginning, point):
        starts = self.starts.get(folder, [])
        index = bisect_right(starts, point)
        return self.has_log(starts[index - 1] if index else beginning, point)


class History:
    def __init__(self, seed, directory, patch):
        self.seed = seed
        self.random = random.Random(seed)  # noqa: S311
        self.aged = aged = AgedArchive(directory)
        shrink(patch, aged.memory, page_names=8, part_bytes=600)
        self.window_s = self.random.choice([None, 2 * HOUR_S, 2 * DAY_S, 2 * DAY_S, 9 * DAY_S])
        self.keep = self.random.choice([None, None, 3])
        self.readers, self.versions = {}, {}
        """For the folder of each service and gateway group: from which point on it counts, and where it begins."""
        self.times_ns, self.restored, self.pins = {}, [], {}
        self.archivers = [self.jobs(), self.jobs()]
        self.deleted = set()
        self.register("bank")

    def jobs(self):
        archive = self.aged.archive
        merger, thinner = Merger(archive), Thinner(archive, keep=self.keep)
        jobs = [
            lambda: merger.merge(self.aged.position),
            merger.sweep,
            thinner.thin_by_time,
            thinner.thin_by_count,
        ]
        return jobs + ([Retention(archive, window_s=self.window_s).cut] if self.window_s else [])

    # What the cluster does.

    def register(self, name):
        at = self.aged.log.end
        self.aged.register(name)
        self.readers[f"services/{service_id(name)}/snapshots"], self.versions[name] = (at + 1, at), 1

    def work(self):
        aged, chance = self.aged, self.random.random
        if chance() < 0.02 and "desk" not in self.versions:
            self.register("desk")
        if chance() < 0.02:
            self.pins = {} if self.pins else {7: aged.position}
            aged.pin(7, self.pins.get(7))
        aged.store_part(self.random.choice([2, HOUR_S, HOUR_S, 5 * HOUR_S, 5 * HOUR_S, DAY_S]))
        self.times_ns[aged.position] = aged.state.time_ns
        if chance() < 0.6:
            aged.store_state()
        for name in self.versions:
            self.versions[name] += chance() < 0.03
            if chance() < (0.6 if name == "bank" else 0.1):
                aged.store_snapshot(name, self.versions[name])
        if chance() < 0.2:
            aged.store_snapshot("door", is_gateway=True)
            self.readers.setdefault(f"services/{service_id('door')}/snapshots", (aged.position, 0))

    def restore(self):
        point = self.random.choice(list(self.times_ns)[-10:])
        cluster = str(UUID(int=self.random.getrandbits(128)))
        with suppress(SequencerError):
            restore_cluster([self.aged.store], cluster=cluster, source=OLD, point=LogPoint(position=point))
            self.restored.append(point)

    def harm(self):
        aged = self.aged
        if self.random.random() < 0.2:
            aged.memory.lose([self.random.choice(aged.names("log")[-20:])])
            return
        # Thinning trusts a listed part, so only those are damaged whose log other parts have too.
        names = aged.names("core") + [one for one in aged.names("services") if ".data" in one]
        oracle = Oracle(aged.memory.objects)
        merged = [
            f"clusters/{OLD}/log/{one.name}"
            for one in aged.archive.chain(self.random.choice(oracle.runs)[0])
            if _runs(part for part in oracle.parts if part != one[:2]) == oracle.runs
        ]
        names = merged if merged and self.random.random() < 0.5 else names
        if names:
            aged.damage(self.random.choice(names[-30:]))

    # The upkeep, and its check.

    def needs(self):
        """Return everything that must stay true, and is true now."""
        oracle, aged = Oracle(self.aged.memory.objects), self.aged
        begins_ns = aged.state.time_ns - (self.window_s or 1e12) * 1e9
        times = list(self.times_ns.items())
        # The state at the beginning of the window is that of the last point before it.
        window = [
            point
            for (point, _), (_, later) in zip(times, [*times[1:], (0, 1e30)], strict=True)
            if later > begins_ns
        ]

        audited = min([window[0], *self.pins.values()])

        def readers_reach(point):
            return all(
                oracle.reaches(one, start, point)
                for one, (since, start) in self.readers.items()
                if since <= point
            )

        return (
            {("point", one) for one in window if oracle.reaches("core", 0, one) and readers_reach(one)}
            | {("descendant", one) for one in self.restored if readers_reach(one)}
            | {("log", one) for one, _ in times if one > audited and oracle.has_log(one - 1, one)}
        )

    def keep_up(self):
        memory, needed = self.aged.memory, self.needs()
        first = self.random.randrange(2)
        killed_at, interrupted_at = (self.random.randrange(300) for _ in range(2))
        requests = 0

        def before_request(_kind, _name):
            nonlocal requests
            requests += 1
            if requests == killed_at:
                raise UnavailableError("The archiver was killed.", retry_after_s=1)
            if requests == interrupted_at:
                self.run_jobs(1 - first)

        def lose(names):
            type(memory).lose(memory, names)
            self.deleted |= {name.split("/")[2] for name in names}
            assert not needed - self.needs(), f"seed {self.seed} deletes {names}"

        memory.before_request, memory.lose = before_request, lose
        # The clock of an archiver may be far ahead.
        skew_s = 100 * DAY_S * (self.random.random() < 0.1)
        self.aged.clock.sleep(skew_s)
        self.run_jobs(first)
        self.aged.clock.sleep(-skew_s)
        memory.before_request = lambda *_: None
        del memory.lose
        if (cut := read_cut(self.aged.store, OLD)) is not None:
            assert self.times_ns[cut.point] <= self.aged.state.time_ns - self.window_s * 1e9, (
                f"seed {self.seed}"
            )

    def run_jobs(self, number):
        for job in self.archivers[number]:
            try:
                while job():
                    pass
            except UnavailableError:
                self.archivers[number] = self.jobs()
                return
            except SequencerError:
                pass

    def run(self):
        for _ in range(90):
            self.work()
            for step, chance in ((self.keep_up, 0.15), (self.harm, 0.05), (self.restore, 0.015)):
                if self.random.random() < chance:
                    step()
        return self


@pytest.fixture(autouse=True)
def _quiet(caplog):
    caplog.set_level(logging.CRITICAL, "sequencer")


def test_nothing_that_is_needed_is_deleted(tmp_path, monkeypatch):
    deleted = set()
    for seed in range(SEEDS):
        history = History(seed, tmp_path, monkeypatch).run()
        deleted |= {(bool(history.window_s), folder) for folder in history.deleted}
        # A real restore agrees about the oldest point.
        points = [point for kind, point in history.needs() if kind == "point"]
        if points:
            stored = StoredCluster([history.aged.store], OLD)
            assert stored.state_at(LogPoint(position=min(points))).position == min(points)
    assert deleted >= {
        (has_window, one) for has_window in (False, True) for one in ("log", "core", "services")
    }


def _only_the_core(_stored, position, *, reads_all):
    return position


def _unread(stored, position, *, reads_all, needed_from=StoredCluster.needed_from):
    return needed_from(stored, position, reads_all=False)


MUTATIONS = {
    "forgets services": (0, StoredCluster, "needed_from", _only_the_core),
    "trusts damaged snapshots": (13, StoredCluster, "needed_from", _unread),
    "forgets descendants": (0, Retention, "_spared", lambda _: iter(())),
    "forgets pins": (26, _retention, "_pinned", lambda state: state.position),
    "trusts one clock": (0, _retention, "_now_ns", lambda now_s, _state: round(now_s * 1e9)),
}
"""Faults of retention, each with the seed that has found it. Later seeds are tried if that one no longer does."""


@pytest.mark.parametrize("name", MUTATIONS)
def test_each_mutation_of_retention_is_found(name, tmp_path, monkeypatch):
    first, *fault = MUTATIONS[name]
    monkeypatch.setattr(*fault)
    for seed in range(first, first + 150):
        try:
            History(seed, tmp_path, monkeypatch).run()
        except AssertionError:
            monkeypatch.undo()
            History(seed, tmp_path, monkeypatch).run()
            return
    pytest.fail("no history finds it")
