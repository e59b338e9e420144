"""Readers and sinks on a `MemoryLog`: deliveries, keys, failures, and the errors for invalid classes and settings."""

import asyncio
import sqlite3

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer.errors import ConfigError, UndecodableError
from sequencer.reader import Checkpoint, Reader, Sink, StopReading, handles
from sequencer.reader.config import make_reader
from sequencer.state_machine import MisuseError, StateMachine, message, on_start, upcast
from sequencer.testing import MemoryLog
from support.expected import expect_error


@message(schema=301)
class Split(msgspec.Struct, frozen=True):
    parts: int


@message(schema=302, version=2)
class Part(msgspec.Struct, frozen=True):
    number: int


class OldPart(msgspec.Struct):
    text: str


@upcast(Part, from_version=1)
def from_text(old: OldPart) -> Part:
    return Part(int(old.text))


class Splitter(StateMachine):
    @handles(Split)
    def split(self, split, ctx):
        for number in range(split.parts):
            ctx.emit(Part(number))


class Notes(Reader):
    fails_at = None

    def __init__(self):
        super().__init__()
        self.seen = []

    @handles(Part)
    async def note(self, part, delivery):
        if part.number == self.fails_at:
            raise KeyError(part.number)
        self.seen.append((part.number, delivery.key))


class Rows(Sink):
    start, rows, checkpoint = "beginning", (), None

    @handles(Part)
    def row(self, part, delivery):
        self.effects.append((part.number, self.delivery is delivery))

    async def read_checkpoint(self):
        return self.checkpoint

    async def commit(self, effects, expected, new, *, clear=False):
        assert expected == self.checkpoint
        self.rows, self.checkpoint = [*(() if clear else self.rows), *effects], new


@pytest.fixture
def log():
    log = MemoryLog()
    log.start(Splitter)
    return log


def test_a_reader_begins_now_and_gets_the_same_keys_again(log):
    log.publish(Split(5))
    tested = log.read(notes := Notes())
    first, second = log.publish(Split(2)), log.publish(Split(1))
    keys = [key.split("-", 1)[1] for _, key in notes.seen]
    assert keys == [f"{first}-302-6", f"{first}-302-7", f"{second}-302-8"]
    tested.rebuild()
    assert notes.seen[3:] == notes.seen[:3]


def test_a_sink_gets_the_history_and_a_rebuild_replaces_its_effects(log):
    log.publish(Split(2))
    tested = log.read(rows := Rows())
    tested.rebuild()
    assert rows.rows == [(0, True), (1, True)]
    assert Checkpoint.from_text(rows.checkpoint.to_text()) == rows.checkpoint


def test_a_reader_stays_at_a_failed_message_until_it_is_skipped(log):
    tested = log.read(notes := Notes())
    notes.fails_at = 1
    for step in (lambda: log.publish(Split(3)), tested.catch_up):
        with pytest.raises(KeyError):
            step()
    tested.skip()
    assert [(number, key[-1]) for number, key in notes.seen] == [(0, "1"), (2, "3")]


def test_a_reader_works_in_a_test_with_an_event_loop(log):
    async def test():
        log.read(notes := Notes())
        log.publish(Split(1))
        return notes.seen

    assert len(asyncio.run(test())) == 1


@pytest.mark.parametrize(
    ("version", "value"),
    [
        pytest.param(2, {"number": "7"}, id="wrong type"),
        pytest.param(3, {"number": 7}, id="too new"),
        pytest.param(1, {"text": "secret"}, id="upcaster fails"),
    ],
)
def test_old_versions_are_converted_and_other_payloads_are_explained(version, value):
    log = MemoryLog()
    log.read(notes := Notes())
    at = log.publish_raw(msgspec.msgpack.encode({"text": "7"}), schema=(302, 1))
    assert notes.seen == [(7, str(at))]
    with expect_error(UndecodableError, numbers=True):
        log.publish_raw(msgspec.msgpack.encode(value), schema=(302, version))


async def coroutine(self, part, delivery):
    pass


def generator(self, part, delivery):
    yield


@pytest.mark.parametrize(
    ("base", "body"),
    [
        pytest.param(Reader, {}, id="no handler"),
        pytest.param(Notes, {"start": "history"}, id="start"),
        pytest.param(Notes, {"again": handles(Part)(lambda self, part, delivery: None)}, id="two handlers"),
        pytest.param(Notes, {"note": lambda self, part, delivery: None}, id="override"),
        pytest.param(Notes, {"begin": on_start(lambda self, ctx: None)}, id="on_start"),
        pytest.param(Reader, {"close": handles(Part)(lambda self, part, delivery: None)}, id="reserved name"),
        pytest.param(Reader, {"note": handles(Part)(lambda self, part: None)}, id="arguments"),
        pytest.param(Reader, {"note": handles(OldPart)(lambda self, part, delivery: None)}, id="no message"),
        pytest.param(Reader, {"note": handles(Part)(generator)}, id="generator"),
        pytest.param(Sink, {"note": handles(Part)(coroutine)}, id="async sink"),
    ],
)
def test_an_invalid_class_is_refused(base, body):
    with expect_error(MisuseError):
        MemoryLog().read(type("Odd", (base,), body)())


class Settings(msgspec.Struct):
    url: str
    port: int = 1


class Configured(Reader):
    config_type = Settings


def test_a_configuration_takes_variables_and_refuses_what_it_would_ignore(monkeypatch):
    monkeypatch.setenv("READER_PORT", "25")
    config = {"url": "${READER_URL:-here}", "port": "${READER_PORT}"}
    assert make_reader(Configured, config).config == Settings("here", 25)
    for cls, wrong, why in [
        (Configured, {"url": "${READER_URL}"}, "READER_URL"),
        (Configured, {"url": "", "prot": 2}, "prot"),
        (Configured, None, "missing required field `url`"),
    ]:
        with pytest.raises(ConfigError, match=why):
            make_reader(cls, wrong)
    with expect_error(ConfigError):
        make_reader(Notes, {"url": ""})


def test_a_damaged_checkpoint_stops_the_sink():
    with pytest.raises(StopReading) as raised:
        Checkpoint.from_text('{"position": 8}')
    assert problem_of(raised.value).code == "checkpoint_damaged"


class Database(Reader):
    """Its connection works only in the thread that has opened it."""

    def open(self):
        self.connection, self.is_closed = sqlite3.connect(":memory:"), False

    @handles(Part)
    def note(self, part, delivery):
        # Only a thread without a running event loop may do this.
        self.last = asyncio.run(
            asyncio.sleep(0, self.connection.execute("SELECT ?", [part.number]).fetchone())
        )

    def close(self):
        self.connection.close()
        self.is_closed = True


def test_all_plain_methods_share_one_thread_without_an_event_loop(log):
    log.read(database := Database())
    log.publish(Split(3))
    assert (database.last, database.is_closed) == ((2,), True)


def test_a_connection_from_the_event_loop_fails_in_a_plain_handler_as_in_the_host(log):
    class Mixed(Database):
        async def open(self):
            super().open()

        async def close(self):
            super().close()

    log.read(Mixed())
    with pytest.raises(sqlite3.ProgrammingError, match="same thread"):
        log.publish(Split(1))


def test_a_stop_iteration_is_a_failure_and_no_timeout(log):
    log.read(type("Empty", (Reader,), {"note": handles(Part)(lambda self, part, delivery: next(iter(())))})())
    with pytest.raises(RuntimeError, match="StopIteration"):
        log.publish(Split(1))
