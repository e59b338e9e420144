"""Handlers that return results: mistakes in their class, and `MemoryLog`. `life.readers.calls` has the real host."""

from datetime import timedelta

import pytest
from msgspec import Struct
from sequencer import MemoryLog, message
from sequencer.reader import Reader, Retry, Sink, handles
from sequencer.state_machine import MisuseError
from support.expected import expect_error

DEADLINE = timedelta(seconds=5)


@message(schema=1)
class Ask(Struct, frozen=True):
    id: str
    how: str = ""


@message(schema=2)
class Told(Struct, frozen=True):
    id: str


@message(schema=3)
class Unknown(Struct, frozen=True):
    id: str
    note: str = "no answer"


@message(schema=4)
class Other(Struct, frozen=True):
    number: int


class Asker(Reader):
    calls = 0

    @handles(Ask, deadline=DEADLINE, unknown=Unknown)
    async def ask(self, ask, delivery) -> Told:
        self.calls += 1
        if ask.how == "down":
            raise Retry
        return None if ask.how == "wrong" else Told(ask.id)


def results(log):
    return [(one.message, one.cause) for one in log.frames if one.cause]


def test_results_come_twice_or_late_and_an_outage_is_unknown():
    log = MemoryLog()
    reader = log.read(Asker())
    first, second = log.publish(Ask("a")), log.publish(Ask("b", "down"))
    with reader.late():
        third = log.publish(Ask("c"))
        assert results(log) == [*[(Told("a"), first)] * 2, (Unknown("b"), second), (Unknown("c"), third)]
    assert results(log)[4:] == [(Told("c"), third)] * 2


def test_a_rebuild_repeats_no_call_behind_its_deadline():
    log = MemoryLog()
    reader = log.read(Asker())
    at = log.publish(Ask("a"))
    log.advance(DEADLINE)
    reader.rebuild()
    assert (reader.reader.calls, results(log)[2:]) == (1, [(Unknown("a"), at)])


def test_a_skipped_request_is_unknown():
    log = MemoryLog()
    reader, at = log.read(Asker()), log.end
    with expect_error(MisuseError):
        log.publish(Ask("a", "wrong"))
    reader.skip()
    assert results(log) == [(Unknown("a"), at)]


def test_what_a_handler_without_a_deadline_returns_is_ignored():
    class Released(Reader):
        @handles(Ask)
        def ask(self, ask, delivery):
            return Told(ask.id)

    log = MemoryLog()
    log.read(Released())
    log.publish(Ask("a"))
    assert not results(log)


async def typed(self, ask, delivery) -> Told: ...
async def untyped(self, ask, delivery): ...
def blocking(self, ask, delivery) -> Told: ...


@pytest.mark.parametrize(
    ("base", "method", "marks", "more"),
    [
        pytest.param(Reader, typed, {"unknown": None}, {}, id="no unknown"),
        pytest.param(Reader, typed, {"deadline": 5}, {}, id="number as deadline"),
        pytest.param(Reader, typed, {"unknown": Other}, {}, id="unknown lacks a field"),
        pytest.param(Reader, untyped, {}, {}, id="no annotation"),
        pytest.param(Reader, blocking, {}, {}, id="blocking"),
        pytest.param(Sink, blocking, {}, {}, id="sink"),
        pytest.param(Reader, typed, {}, {"concurrency": 0}, id="concurrency"),
        pytest.param(
            Reader,
            typed,
            {},
            {"other": handles(Other)(lambda self, other, delivery: None)},
            id="handler without deadline",
        ),
    ],
)
def test_a_reader_that_cannot_work_says_why(base, method, marks, more):
    def start():
        copy = type(method)(method.__code__, globals())
        copy.__annotations__ = dict(method.__annotations__)
        marked = handles(Ask, **{"deadline": DEADLINE, "unknown": Unknown} | marks)(copy)
        MemoryLog().read(type("Wrong", (base,), {"ask": marked, **more})())

    with expect_error(MisuseError):
        start()
