"""The stores get each message of a session once, whichever gateways copy it. Files and stores are real directories."""

import os
import shutil
import time

import pytest
from life.edges.ground import dice_of
from sequencer._records._fix_entries import encode_entry
from sequencer.backup import _fix_messages
from sequencer.backup._core_log import no_progress
from sequencer.backup._fix_messages import verify_fix_messages
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._verification import verify_log
from sequencer.errors import ConfigError
from sequencer.fix import MessageFilter
from sequencer.fix._archive import Archive, OpenDay
from sequencer.fix._day_files import list_parts, part_path
from sequencer.fix._facts import SessionState
from sequencer.fix._history import read_stored
from sequencer.fix._store import Store
from sequencer.gateway._settings import group_id
from sequencer.object_store import ObjectStore


class Files:
    """The files of one gateway, and its copy of them. The time of a message is its position."""

    def __init__(self, directory, url):
        self.store, self.session = Store(directory), None
        self.archive = Archive(ObjectStore(url), "c", group_id("fix"))

    def begin(self, day):
        before = self.session.day if self.session else 0
        self.session = SessionState(name="acme", day=day, previous_day=before, changes=[])
        self.store.open(self.session)

    def add(self, position, count=1):
        for _ in range(count):
            entry = self.session.next_out, 1, position, b"8", b"58=x\x01"
            data, self.session.digest = encode_entry(entry, position, self.session.digest)
            self.session.next_out += 1
            self.store.append(self.session, data, position)

    def copy(self):
        self.store.flush()
        files = self.store.days["acme"]
        self.archive.copy(self.store.directory, {"acme": OpenDay(self.session.day, 0, files.head[0])})


def stored(*urls, previous=False, **times):
    """Return the times of the messages, with 0 for a remark."""
    found = read_stored(urls, "c", "fix", "acme", MessageFilter(**times), previous=previous)
    return [one.time_ns for one in found]


@pytest.mark.parametrize("seed", range(25))
def test_gateways_that_take_turns_store_each_message_once(tmp_path, monkeypatch, seed):
    dice, url, times = dice_of(seed), str(tmp_path / "store"), []
    monkeypatch.setattr("sequencer.fix._day_files.PART_BYTES", dice.choice((1, 150, 10**6)))
    gateways = [Files(tmp_path / name, url) for name in "abc"]
    for position in range(10, 400, 10):
        is_reset, count = position == 10 or dice.random() < 0.15, dice.choice((0, 1, 1, 3))
        for one in gateways:
            if is_reset:
                one.begin(position)
            one.add(position, count)
            if dice.random() < 0.4:
                one.store.flush()
        times += [position] * count
        if dice.random() < 0.3:
            dice.choice(gateways).copy()
            assert gaps_in(gateways[0].archive.store) == []

    # One has lost the end of a file, perhaps within a frame, and another one a whole file.
    for one, is_torn in zip(gateways, (True, False), strict=False):
        one.store.flush()
        parts = [
            part_path(day, it) for day in sorted(one.store.directory.glob("*/*")) for it in list_parts(day)
        ]
        path = dice.choice(sorted(parts))
        os.truncate(path, dice.randrange(path.stat().st_size)) if is_torn else path.unlink()
        one.copy()
    gateways[2].copy()

    assert stored(url, since_ns=0) == times
    assert gaps_in(gateways[0].archive.store) == []
    since, until = sorted(dice.choices(times, k=2))
    found = stored(url, since_ns=since, until_ns=until)
    assert [one for one in found if one] == [one for one in times if since <= one < until]
    assert 0 not in found or not gateways[2].session.digest


def three_days(tmp_path, url):
    files = Files(tmp_path / "a", url)
    for day in (10, 20, 30):
        files.begin(day)
        files.add(day + 1)
        files.add(day + 2)
    files.copy()
    return files


def test_a_search_without_a_time_reads_one_day_and_stores_complete_each_other(tmp_path):
    first, second = str(tmp_path / "first"), str(tmp_path / "second")
    files = three_days(tmp_path, first)
    assert (stored(first), stored(first, previous=True)) == ([31, 32], [21, 22])

    files.archive = Archive(ObjectStore(second), "c", group_id("fix"))
    files.copy()
    next((tmp_path / "first").rglob("20/0*")).unlink()
    assert stored(first, since_ns=0) == [11, 12, 0, 31, 32]
    assert stored(first, second, since_ns=0) == [11, 12, 21, 22, 31, 32]
    with pytest.raises(ConfigError):
        next(read_stored([first], "c", "other", "acme", MessageFilter(), previous=False))


def test_a_limit_spares_young_days_and_the_last_two_of_a_present_session(tmp_path):
    url, present = str(tmp_path / "store"), {"acme": OpenDay(30, 0, 33)}
    files = three_days(tmp_path, url)
    files.archive.expire(time.time() - 3600, present)
    assert stored(url, since_ns=0) == [11, 12, 21, 22, 31, 32]
    files.archive.expire(time.time() + 3600, present)
    # A restarted gateway does not store the expired day again.
    files.archive = Archive(ObjectStore(url), "c", group_id("fix"))
    files.copy()
    assert stored(url, since_ns=0) == [0, 21, 22, 31, 32]
    files.archive.expire(time.time() + 3600, {})
    assert not files.archive.store.list("clusters")


def test_a_verification_finds_each_damaged_object_and_each_gap(tmp_path):
    gateway = Files(tmp_path / "a", str(tmp_path / "store"))
    gateway.begin(5)
    for position in (10, 20, 30):
        gateway.add(position, 2)
        gateway.add(position + 1)
        gateway.copy()

    def faults():
        return [one.rpartition("/")[0] for one in gaps_in(gateway.archive.store)]

    assert faults() == []
    *earlier, last = sorted((tmp_path / "store").glob("clusters/c/fix/*/acme/5/0*"))
    assert len(earlier) == 2
    for path in (*earlier, last):
        whole = path.read_bytes()
        for damaged in (b"", whole[:-1], whole + b"x", whole[:50] + b"?" + whole[51:]):
            path.write_bytes(damaged)
            assert faults() == [""]
        path.unlink()
        assert faults() == ["acme/5"] * (path != last)
        path.write_bytes(whole)


def gaps_in(store, cluster="c"):
    return [one.gap for one in verify_fix_messages(store, cluster)]


def test_a_verification_finds_the_missing_end_of_a_day_and_a_missing_day_but_no_expired_one(tmp_path):
    gateway = Files(tmp_path / "a", str(tmp_path / "store"))
    for day in (10, 20, 30, 40):
        gateway.begin(day)
        for position in () if day == 30 else (day + 1, day + 2):
            gateway.copy()
            gateway.add(position)
    store, (session,) = gateway.archive.store, (tmp_path / "store").glob("clusters/c/fix/*/acme")
    assert gaps_in(store) == []
    max(session.glob("20/0*")).unlink()
    assert gaps_in(store) == ["acme/20/21-30"]
    shutil.rmtree(session / "20")
    assert gaps_in(store) == ["acme/20/12-30"]

    archive = LogArchive(store, cluster="c")
    assert "--accept acme/20/12-30" in verify_log(archive, ["acme/20/21-30"], no_progress).error
    accepted = verify_log(archive, ["acme/20/12-30"], no_progress)
    assert "acme/20" in accepted.warning and "acme/20" not in (accepted.error or "")

    shutil.rmtree(session / "10")
    assert gaps_in(store) == []


def test_a_restored_cluster_continues_the_day_of_its_ancestor(tmp_path, monkeypatch):
    gateway = Files(tmp_path / "a", str(tmp_path / "store"))
    gateway.begin(5)
    for position in (10, 20, 30):
        gateway.add(position)
        gateway.copy()
    store, old = gateway.archive.store, max((tmp_path / "store").glob("clusters/c/fix/*/acme/5/0*"))
    new = tmp_path / "store/clusters/d" / old.relative_to(tmp_path / "store/clusters/c")
    new.parent.mkdir(parents=True)
    old.rename(new)
    assert gaps_in(store, "d") == ["acme/5/5-20"]
    monkeypatch.setattr(_fix_messages, "line_of", lambda *_: [("d", None), ("c", 15)])
    assert gaps_in(store, "d") == []
