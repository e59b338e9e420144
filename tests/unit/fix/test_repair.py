"""Day files of the real size, and their repair from a log in memory. `make life-fix` has only days of a few KiB."""

import asyncio
import contextlib
import itertools
import os
import re
import resource
from types import SimpleNamespace
from unittest.mock import ANY

import msgspec
import pytest
from life.fix.desk import REPORT, gateway_class
from sequencer.errors import SubscriptionEndedError
from sequencer.fix import Counterparty
from sequencer.fix._day_files import PART_BYTES
from sequencer.fix._dictionary import pack
from sequencer.fix._facts import Facts
from sequencer.fix._records import Agreed, Step, encode_record
from sequencer.fix._repair import repair
from sequencer.fix._state import FixState
from sequencer.fix._store import Store
from sequencer.fix._terms import Terms
from sequencer.gateway import LogMessage
from sequencer.gateway._decoding import HaltError
from sequencer.types import FrameKind
from support.expected import expect

COUNT = 3000


class Gateway:
    """The state and the files of a gateway, which has read a log or starts from a snapshot at its end."""

    def __init__(self, directory, log, snapshot=None):
        self.log, self.floor, self.passes, self.sent = log, 0, [], []
        self.translators = gateway_class("current", {})._translators
        facts = Facts() if snapshot is None else msgspec.msgpack.decode(snapshot, type=Facts)
        self.store, self.state = Store(directory), FixState(facts, self.translators, self)
        for session in facts.sessions.values():
            self.store.open(session)
        for message in log if snapshot is None else ():
            self.state.apply(message)
            self.store.flush_full()
        self.store.flush()
        self.files = self.store.days["acme"]

    def on_day(self, session):
        self.store.open(session)

    def on_entry(self, session, entry, data, position):
        self.store.append(session, data, position)
        self.sent += [entry] * entry[1]

    def on_record(self, record):
        pass

    async def read_log(self, begin, end):
        if begin < self.floor:
            raise SubscriptionEndedError("It is trimmed.", reason="trimmed", position=self.floor)
        self.passes.append([one for one in self.log if begin <= one.position < end])
        for message in self.passes[-1]:
            yield message

    def repair(self):
        asyncio.run(repair(self.state, self.store, self.translators, self))

    def read(self, number=1):
        found = []
        while number <= COUNT and (entries := self.files.read(number, 32)):
            found += entries
            number += len(entries)
        return found


def frame(index, value, schema_id=0):
    return LogMessage(64 * (index + 1), index, FrameKind.MESSAGE, 1, 1, index, 0, schema_id, value)


@pytest.fixture
def day(tmp_path):
    """A day of several parts. Some messages are larger than one read, and one is larger than a part."""
    packed = pack(())
    terms = Terms(Counterparty(name="acme", account="1", options={"desk": "x"}), packed.digest, 1, None)
    records = [Agreed("acme", terms, 0, 0, packed.data)]
    for number in range(1, COUNT + 1):
        size = PART_BYTES + 1 if number == 1000 else 400 if number % 200 else 40_000
        records.append(
            Step("acme", 1, "plain", 0, number + 1, b"in", ((b"j", b"58=%0*d\x01" % (size, number)),))
        )
    log = [frame(index, encode_record(one)) for index, one in enumerate(records)]
    first = Gateway(tmp_path, log)
    parts = sorted(first.files.directory.glob("[0-9]*"))
    assert len(parts) >= 4
    snapshot = msgspec.msgpack.encode(first.state.facts)
    return SimpleNamespace(first=first, parts=parts, restart=lambda: Gateway(tmp_path, log, snapshot))


def test_each_number_is_found_in_any_order(day):
    assert day.first.read() == day.first.sent
    for number in (COUNT, 1, 1000, 999, 1001, 200, 2345, 201):
        assert day.first.files.read(number, 1) == [day.first.sent[number - 1]]


def test_whole_files_need_no_log_and_one_listing_in_each_direction(day, monkeypatch):
    gateway, listings, listdir = day.restart(), itertools.count(), os.listdir
    assert gateway.read() == []
    monkeypatch.setattr(os, "listdir", lambda path: (next(listings), listdir(path))[1])
    gateway.repair()
    assert (gateway.read(), gateway.passes, next(listings)) == (day.first.sent, [], 2)


@pytest.mark.parametrize("index", [0, 2, -1])
@pytest.mark.parametrize("is_deleted", [False, True])
def test_only_the_harmed_part_is_rebuilt(day, index, is_deleted):
    part = day.parts[index]
    part.unlink() if is_deleted else os.truncate(part, part.stat().st_size // 2)
    gateway = day.restart()
    gateway.repair()
    assert gateway.read() == day.first.sent
    assert 0 < sum(map(len, gateway.passes)) < COUNT // 2


def test_messages_behind_a_hole_stay_available_when_the_log_is_trimmed(day):
    day.parts[1].unlink()
    gateway = day.restart()
    gateway.floor = gateway.log[-1].position
    gateway.repair()
    first = gateway.files.trusted.number
    assert re.search(rf"\b{first}\b", gateway.files.trouble)
    expect(gateway.files.trouble)
    assert (gateway.read(first - 1), gateway.read(first)) == ([], day.first.sent[first - 1 :])


@contextlib.contextmanager
def files_up_to(size):
    """Let each write fail behind this size of a file, as on a disk that is nearly full."""
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


def test_messages_that_the_disk_refuses_are_resent_from_memory_and_written_later(day, tmp_path):
    with files_up_to(100_000):
        gateway = Gateway(tmp_path / "small", day.first.log)
        assert gateway.store.failures.why
        assert gateway.read() == day.first.sent
    gateway.store.flush()
    assert (gateway.store.failures.why, gateway.read()) == ("", day.first.sent)
    again = Gateway(tmp_path / "small", day.first.log, msgspec.msgpack.encode(gateway.state.facts))
    again.repair()
    assert (again.read(), again.passes) == (day.first.sent, [])


def test_too_many_of_them_are_dropped_and_rebuilt_once_the_disk_has_space(day, tmp_path, monkeypatch):
    monkeypatch.setattr("sequencer.fix._store.KEPT_BYTES_MAX", PART_BYTES)
    monkeypatch.setattr("sequencer.hosting.failed_saves.PAUSE_S_MIN", 0.01)

    async def story():
        with files_up_to(100_000):
            gateway = Gateway(tmp_path / "small", day.first.log)
            assert (gateway.store.has_dropped, len(gateway.files.unwritten) <= PART_BYTES) == (True, True)
            repairing = asyncio.create_task(
                repair(gateway.state, gateway.store, gateway.translators, gateway)
            )
            while not (gateway.files.trouble or repairing.done()):  # noqa: ASYNC110  # no event tells
                await asyncio.sleep(0)
            assert (gateway.read(), repairing.done()) == ([], False)
        await repairing
        gateway.store.flush()
        assert (gateway.store.failures.why, gateway.files.trouble, gateway.read()) == ("", "", day.first.sent)

    asyncio.run(story())


def test_an_undecodable_output_halts_the_gateway_but_not_a_repair(day):
    with pytest.raises(HaltError) as raised:
        day.first.state.apply(output := frame(COUNT + 1, None, REPORT))
    assert raised.value.problem.facts == {"position": output.position, "schema_id": REPORT, "why": ANY}
    # The code of that time has decoded it, and has found no recipient.
    log = day.first.log
    log.insert(2, log[1]._replace(position=log[1].position + 8, schema_id=REPORT, value=None))
    day.parts[0].unlink()
    gateway = day.restart()
    gateway.repair()
    assert gateway.read() == day.first.sent
