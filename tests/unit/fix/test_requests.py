"""The gateway's work on requests, with many sessions, damaged files and a lost role.

The gateways and their files are real; the log is in memory. tests/process/fix has the way through a cluster.
"""

import asyncio
import contextlib
from decimal import Decimal
from pathlib import Path

import msgspec
import pytest
from sequencer._records._fix_entries import encode_entry
from sequencer.errors import ConfigError
from sequencer.fix import CounterpartyConfig, FixConfig, MessageFilter, _day_files, read_day
from sequencer.fix._day_files import BEGINNING, DayFiles
from sequencer.fix._requests import (
    Changed,
    HoldSessions,
    ListSessions,
    ReadMessages,
    ReleaseSessions,
    Reply,
    ResetSession,
)
from sequencer.gateway.testing import MemoryGateways
from sequencer.testing import MemoryLog
from support.expected import expect, expect_error
from support.fix.desk import Desk, Place
from support.fix.mapping import DeskGateway
from support.fix.versions import First


@contextlib.asynccontextmanager
async def gateways(count, gateway=DeskGateway):
    dictionary = str(Path(__file__).parents[3] / "examples/exchange/exchange/fix/orders.xml")
    parties = {
        f"s{it:03}": CounterpartyConfig(comp_id=f"S{it}", dictionary=dictionary) for it in range(count)
    }
    log = MemoryLog()
    log.start(Desk)
    config = FixConfig(port=0, comp_id="DESK", counterparties=parties)
    async with MemoryGateways(log, lambda: gateway(config)) as pair:
        await asyncio.sleep(0)
        yield pair


async def ask(pair, request):
    data = await pair.active.on_request(msgspec.msgpack.encode(request))
    return None if data is None else msgspec.msgpack.decode(data, type=Reply)


async def sessions(pair):
    found = []
    while True:
        page = await ask(pair, ListSessions(after=found[-1].name if found else ""))
        found += page.status.sessions
        if not page.has_more:
            return found


def test_all_of_many_sessions_are_held_listed_and_checked_before_the_first_is_changed():
    async def run():
        async with gateways(250) as pair:
            assert len((await ask(pair, HoldSessions(None))).names) == 250
            assert await ask(pair, HoldSessions(None)) == Changed([])
            names = [f"s{it:03}" for it in range(250)]
            assert (await ask(pair, ReleaseSessions((*names, "z")))).kind == "unknown_session"
            pair.hand_over()
            assert [(one.name, one.held_by) for one in await sessions(pair)] == [
                (it, "administrator") for it in names
            ]

    asyncio.run(run())


@pytest.mark.parametrize("commit", [True, False])
def test_a_change_in_flight_gets_no_reply_and_the_next_gateway_completes_it(commit):
    async def run():
        async with gateways(1) as pair:
            await ask(pair, HoldSessions(None))
            request = ReleaseSessions(("s000",), next_in=7, next_out=9)
            first = asyncio.ensure_future(ask(pair, request))
            await pair.hold()
            await pair.crash(commit=commit)
            assert await first is None
            assert await ask(pair, request) == Changed([] if commit else ["s000"])
            (one,) = await sessions(pair)
            assert (one.held_by, one.next_in, one.next_out) == ("", 7, 9)

    asyncio.run(run())


def test_a_session_in_doubt_gets_no_outgoing_number_and_a_reset_ends_the_doubt():
    async def run():
        async with gateways(1, First) as pair:
            pair.log.publish(Place("s000", "a", "BAD-REPORT", "1", Decimal(1), Decimal(1)))
            await ask(pair, HoldSessions(None))
            assert (await ask(pair, ReleaseSessions(("s000",), next_out=9))).kind == "in_doubt"
            (one,) = await sessions(pair)
            assert await ask(pair, ResetSession(one.name, one.day, one.next_in)) == Changed(["s000"])
            (one,) = await sessions(pair)
            assert (one.doubt, one.held_by) == ("", "administrator")

    asyncio.run(run())


def test_a_request_with_an_unknown_condition_is_refused():
    async def run():
        async with gateways(1) as pair:
            reply = await ask(pair, {"type": "HoldSessions", "names": None, "only_if": 1})
            assert (reply.kind, (await sessions(pair))[0].held_by) == ("unsupported", "")

    asyncio.run(run())


def test_a_long_search_pauses_often_and_continues_at_its_cursor(monkeypatch):
    monkeypatch.setattr(_day_files, "PART_BYTES", 100_000)
    monkeypatch.setattr("sequencer.fix._answers._WORK_S", 0)
    monkeypatch.setattr("sequencer.fix._history._ENTRIES_PER_STEP", 10)

    async def run():
        async with gateways(1) as pair:
            for index in range(400):
                pair.log.publish(Place("s000", f"o-{index}-{'x' * 600}", "ABC", "1", Decimal(1), Decimal(1)))
                await asyncio.sleep(0)
            found, cursor, pages, pauses, sleep = [], None, 0, [], asyncio.sleep
            monkeypatch.setattr(asyncio, "sleep", lambda delay_s: pauses.append(delay_s) or sleep(0))
            while cursor is not None or not pages:
                page = await ask(pair, ReadMessages("s000", MessageFilter(text="99-"), 100, cursor=cursor))
                found, cursor, pages = found + page.messages, page.cursor, pages + 1
            assert [one.number for one in found] == list(range(400, 0, -100))
            assert pages > 1 and len(pauses) >= 400 // 10 - pages

    asyncio.run(run())


@pytest.fixture
def parts(tmp_path, monkeypatch):
    """A day with three files of two outgoing messages each."""
    monkeypatch.setattr(_day_files, "PART_BYTES", 1)
    files, digest = DayFiles(tmp_path / "files/fix/acme/64", BEGINNING), 0
    for number in range(1, 7):
        data, digest = encode_entry((number, 1, 0, b"BF", b"553=a\x01554=secret\x01"), 100 * number, digest)
        files.append(data, 100 * number, number + 1, digest)
        if not number % 2:
            files.flush()
    return sorted(files.directory.glob("[0-9]*"))


def cut(path):
    path.write_bytes(path.read_bytes()[:-1])


@pytest.mark.parametrize(
    ("damage", "index", "shown"),
    [
        pytest.param(Path.unlink, 0, [None, 3, 4, 5, 6], id="first part"),
        pytest.param(Path.unlink, 1, [1, 2, None, 5, 6], id="middle part"),
        pytest.param(cut, 1, [1, 2, 3, None, 5, 6], id="end of the middle part"),
        pytest.param(cut, 2, [1, 2, 3, 4, 5, None], id="end of the last part"),
    ],
)
def test_missing_messages_are_named_whatever_the_filter(tmp_path, parts, damage, index, shown):
    damage(parts[index])
    found = list(read_day(tmp_path, "acme"))
    assert [one.number or None for one in found] == shown
    gap = found[shown.index(None)]
    assert [one.text for one in read_day(tmp_path, "acme", MessageFilter(text="nothing"))] == [gap.text]
    expect(gap.text, numbers=True)


def test_a_password_that_a_mapping_has_sent_is_neither_shown_nor_found(tmp_path, parts):
    assert next(read_day(tmp_path, "acme")).text == "35=BF\x0134=1\x01553=a\x01554=***\x01"
    assert not list(read_day(tmp_path, "acme", MessageFilter(text="secret")))
    with expect_error(ConfigError):
        next(read_day(tmp_path, "../fix/acme"))
