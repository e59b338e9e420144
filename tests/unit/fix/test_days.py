"""A search through several days gives each message of its time once, or says where it may lack some."""

import asyncio
import os
import shutil
import time
from types import SimpleNamespace

import pytest
from sequencer._records._fix_entries import encode_entry
from sequencer.fix import MessageFilter, read_day
from sequencer.fix._answers import _read
from sequencer.fix._days import list_days
from sequencer.fix._facts import SessionState
from sequencer.fix._requests import ReadMessages
from sequencer.fix._store import Store

DAYS = {10: [11, 12], 20: [21, 22], 30: [], 40: [41, 42], 50: [51]}
"""Each number is both a position and a time."""


def follow(directory, days=DAYS, body=b"", **options):
    store = Store(directory)
    for day, times in days.items():
        store.open(
            session := SessionState(name="acme", day=day, previous_day=day - 10, changes=[]), **options
        )
        for one in times:
            data, session.digest = encode_entry((session.next_out, 1, one, b"8", body), one, session.digest)
            session.next_out += 1
            store.append(session, data, one)
            store.flush()
    return store, session


@pytest.fixture
def gateway(tmp_path, monkeypatch):
    monkeypatch.setattr("sequencer.fix._day_files.PART_BYTES", 1)
    store, session = follow(tmp_path / "files" / "fix")
    return SimpleNamespace(
        store=store,
        state=SimpleNamespace(sessions={"acme": session}, doubts={}),
        folder=store.directory / "acme",
    )


def found(gateway, since_ns, until_ns=None):
    """Return the times, with 0 for a remark. Pages of one message must give the same as the files."""
    wanted = MessageFilter(since_ns=since_ns, until_ns=until_ns)
    messages, cursor = [], None
    while (page := asyncio.run(_read(gateway, ReadMessages("acme", wanted, 1, cursor=cursor)))).cursor:
        messages, cursor = page.messages + messages, page.cursor
    assert messages == list(read_day(gateway.folder.parents[2], "acme", wanted))
    return [one.time_ns for one in messages]


def test_only_a_time_leads_across_resets(gateway):
    assert found(gateway, None) == [51]
    assert found(gateway, 0) == [11, 12, 21, 22, 41, 42, 51]
    assert found(gateway, 12, 42) == [12, 21, 22, 41]


@pytest.mark.parametrize(
    ("lost", "times"),
    [("20", [0]), ("20/*-1-0", [0, 22]), ("20/0*-2-*", [21, 0]), ("20/0*", [0]), ("20/after*", [0, 21, 22])],
)
def test_a_loss_is_named_only_where_it_matters(gateway, lost, times):
    for path in list(gateway.folder.glob(lost)):
        shutil.rmtree(path) if path.is_dir() else path.unlink()
    assert found(gateway, 0) == [11, 12, *times, 41, 42, 51]
    assert (found(gateway, 42), found(gateway, None, 12)) == ([42, 51], [11])


@pytest.mark.parametrize(
    ("keep_days", "left"), [(1, [40, 50]), (45, [20, 30, 40, 50]), (51, list(DAYS)), (None, list(DAYS))]
)
def test_days_expire_only_by_a_limit_except_the_last_two(gateway, keep_days, left):
    for path in gateway.folder.glob("*/*"):
        os.utime(path, (0, time.time() - (60 - int(path.parent.name)) * 86_400))
    gateway.store.expire(keep_days)
    for _ in DAYS:
        gateway.store.tick()
    assert list_days(gateway.folder) == left
    assert found(gateway, 0)[0] == (11 if 10 in left else 0)


@pytest.mark.parametrize("days", [DAYS, {day: [] for day in DAYS}], ids=["differs", "computes-none"])
def test_other_code_that_reads_the_log_again_changes_no_message(gateway, tmp_path, days):
    wanted = MessageFilter(since_ns=0)
    before = list(read_day(tmp_path, "acme", wanted))
    follow(gateway.store.directory, days, b"58=never sent", was_in_doubt=True)
    assert list(read_day(tmp_path, "acme", wanted)) == before


def test_a_day_in_doubt_has_a_remark_until_corrected_code_completes_it(gateway):
    shutil.rmtree(gateway.folder)
    follow(gateway.store.directory, DAYS | {40: [41]}, was_in_doubt=True)
    assert found(gateway, 41)[-3:] == [41, 0, 51]
    follow(gateway.store.directory)
    assert found(gateway, 41) == [41, 42, 51]


def test_kept_files_of_a_removed_session_say_where_they_end(gateway, tmp_path):
    gateway.store.remove("acme")
    gateway.store.expire(1)
    gateway.store.tick()
    assert [one.time_ns for one in read_day(tmp_path, "acme", MessageFilter(until_ns=60))] == [
        11,
        12,
        21,
        22,
        41,
        42,
        51,
        0,
    ]
