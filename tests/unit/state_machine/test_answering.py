"""Queries inside and outside of the log: what their methods can read, may do, and must not do.

Input: state machines that answer, fail, read the clock or change their state in a query; and logs of the release, which
stopped at a failed query. Client and cluster are tested in tests/process/client/test_queries.py.
"""

import contextlib
import struct
import time
from collections import defaultdict
from collections.abc import Collection

import msgspec
import pytest
from sequencer.errors import RejectedError
from sequencer.state_machine import (
    Context,
    Input,
    Kernel,
    Moment,
    PoisonError,
    Reject,
    StateMachine,
    StoppedError,
    answers,
    handles,
    message,
    upcast,
)
from sequencer.state_machine.query_failures import QueryFailure, read_failure
from sequencer.state_machine.skips import find_skip_keys
from sequencer.testing import START_NS, MemoryLog, ReplayMismatchError
from sequencer.testing._frames import make_input
from sequencer.types import FrameKind, Position
from support.expected import expect_error


@message(schema=1)
class Count(msgspec.Struct, frozen=True):
    by: int


class HowManyV1(msgspec.Struct, frozen=True):
    pass


@message(schema=2, version=2)
class HowMany(msgspec.Struct, frozen=True):
    way: str = "well"


@upcast(HowMany, from_version=1)
def how_many_v1(old: HowManyV1) -> HowMany:
    return HowMany("well")


@message(schema=3)
class Found(msgspec.Struct, frozen=True):
    count: int
    position: int
    time_ns: int
    source: int


@message(schema=4)
class Missing(msgspec.Struct, frozen=True):
    name: str


@message(schema=5)
class WhatHas(msgspec.Struct, frozen=True):
    name: str
    way: str = "raise"


@message(schema=6)
class Has(msgspec.Struct, frozen=True):
    count: int


class Other(StateMachine):
    def __init__(self) -> None:
        self.factor = 10


class Counter(StateMachine):
    def __init__(self) -> None:
        self.count = 0

    @handles(Count)
    def add(self, count: Count, ctx: Context) -> None:
        self.count += 100 // count.by

    @answers(HowMany)
    def how_many(self, query: HowMany, moment: Moment) -> Found:
        match query.way:
            case "clock":
                time.time()
            case "change":
                self.count += 1
            case "raise":
                raise KeyError("nothing is there")
            case "act":
                moment.emit(Found(0, 0, 0, 0))  # type: ignore[attr-defined]  # what the type checker refuses
            case "none":
                return None  # type: ignore[return-value]  # what the type checker refuses
            case _:
                pass
        count = self.count * moment.view(Other).factor
        return Found(count, moment.position, moment.time_ns, moment.source.id)


def test_an_answer_is_of_the_state_as_it_is_and_leaves_no_trace() -> None:
    log = MemoryLog()
    service = log.start(Other, Counter)
    position = log.publish(Count(50))
    end, frames = log.end, len(log.frames)
    answer = log.query(service, HowMany(), Found)
    assert answer.value == Found(20, end, START_NS, 0)
    assert (answer.position, answer.version) == (position, 1)
    assert (log.end, len(log.frames), service.outputs) == (end, frames, [])
    # A sequenced query gives the same result, except for its position and its source.
    asked = log.ask(service, HowMany(), Found)
    assert (asked.count, asked.position, asked.source) == (20, end, 1_000_002)
    assert log.frames[-1].kind is FrameKind.OUTPUT
    log.check()


@pytest.mark.parametrize(
    ("way", "says"),
    [
        ("clock", r"Counter\.how_many.*time\.time"),
        ("raise", "KeyError"),
        ("act", "AttributeError"),
        ("none", "MisuseError"),
    ],
)
def test_what_fails_is_refused_and_the_service_goes_on(way: str, says: str) -> None:
    log = MemoryLog()
    service = log.start(Other, Counter)
    with pytest.raises(RejectedError, match=says) as error:
        log.query(service, HowMany(way), Found)
    assert error.value.kind == "query_failed"
    log.publish(Count(100))
    assert log.query(service, HowMany(), Found).value.count == 10
    # The guard is no longer active.
    assert time.time() > 0
    log.check()


class Accounts(StateMachine):
    counts: dict[str, int]

    def __init__(self) -> None:
        self.counts = {"ann": 5}
        self.asked = 0

    @handles(Count)
    def add(self, count: Count, ctx: Context) -> None:
        self.counts["ann"] += count.by
        ctx.emit(Has(self.counts["ann"]))

    @answers(WhatHas)
    def what_has(self, query: WhatHas, moment: Moment) -> Has | Missing:
        if query.way == "change":
            self.asked += 1
        if query.name not in self.counts and query.way == "reject":
            raise Reject(Missing(query.name))
        if query.name not in self.counts and query.way == "return":
            return Missing(query.name)
        return Has(self.counts[query.name])


class TestUnknownAccount:
    """A query for a missing account, inside and outside of the log."""

    def test_an_error_is_the_answer_and_the_service_goes_on(self) -> None:
        log = MemoryLog()
        service = log.start(Accounts)
        for _ in range(2):
            with pytest.raises(RejectedError, match=r"Accounts\.what_has.*KeyError") as in_log:
                log.ask(service, WhatHas("bob"), Has)
            with pytest.raises(RejectedError, match=r"Accounts\.what_has.*KeyError") as outside:
                log.query(service, WhatHas("bob"), Has)
            assert in_log.value.kind == outside.value.kind == "query_failed"
        log.publish(Count(1))
        assert service.outputs == [Has(6)]
        assert log.ask(service, WhatHas("ann"), Has) == Has(6)
        service.restart()
        log.check()

    def test_the_answer_in_the_log_names_the_method_and_the_class_of_the_error_alone(self) -> None:
        log = MemoryLog()
        service = log.start(Accounts)
        with pytest.raises(RejectedError):
            log.ask(service, WhatHas("bob"), Has)
        answer = log.frames[-1]
        failure = read_failure(answer.schema_id, answer.schema_version, answer.payload)
        assert failure == QueryFailure("Accounts.what_has", "KeyError")
        assert answer.payload == msgspec.msgpack.encode(failure)

    @pytest.mark.parametrize("way", ["reject", "return"])
    def test_another_class_is_an_answer_however_it_is_given(self, way: str) -> None:
        log = MemoryLog()
        service = log.start(Accounts)
        assert log.ask(service, WhatHas("bob", way), Has | Missing) == Missing("bob")
        assert log.query(service, WhatHas("bob", way), Has | Missing).value == Missing("bob")
        assert log.ask(service, WhatHas("ann", way), Has | Missing) == Has(5)
        for ask in (log.ask, log.query):
            with pytest.raises(RejectedError, match=r"\bHas\b") as error:
                ask(service, WhatHas("bob", way), Has)
            assert error.value.kind == "unexpected_answer"
        log.check()

    @pytest.mark.parametrize("name", ["ann", "bob"])
    def test_one_that_changes_the_state_is_found_out_also_if_it_fails(self, name: str) -> None:
        for how in ("ask", "query"):
            log = MemoryLog()
            service = log.start(Accounts)
            with expect_error(ReplayMismatchError):
                getattr(log, how)(service, WhatHas(name, "change"), Has)

    def test_a_replica_takes_back_what_a_query_has_set(self) -> None:
        """Like in a real service, where changes by queries are not detected."""
        registration = struct.pack("<QQQHHI", 1, 0, 0, 1, 1, 0) + b"s"
        log = [make_input(0, 1, FrameKind.SERVICE_REGISTRATION, registration, source=7)]
        query = msgspec.msgpack.encode(WhatHas("bob", "change"))
        payload = struct.pack("<II", 7, 0) + query
        log.append(make_input(log[-1][1], 2, FrameKind.SEQUENCED_QUERY, payload, source=9, schema=(5, 1)))
        kernel = Kernel([Accounts], service=7, version=1)
        kernel.apply(log, Position(log[-1][1]))
        assert kernel.machine(Accounts).asked == 0
        for name in ("bob", "ann"):
            before = kernel.measure()
            with contextlib.suppress(RejectedError):
                kernel.answer(5, 1, msgspec.msgpack.encode(WhatHas(name, "change")))
            assert kernel.measure() == before


class Defaults(StateMachine):
    counts: dict[str, int]

    def __init__(self) -> None:
        self.counts = defaultdict(int)

    @answers(WhatHas)
    def what_has(self, query: WhatHas, moment: Moment) -> Has:
        return Has(self.counts[query.name])


def test_a_query_outside_of_the_log_adds_no_key_to_a_defaultdict() -> None:
    log = MemoryLog()
    service = log.start(Defaults)
    assert log.query(service, WhatHas("bob"), Has).value == Has(0)
    assert service.machine(Defaults).counts == {}


class TestSkippedQuery:
    """The release stopped at a failed query until an operator skipped it, so its logs have no reply to such a query."""

    SERVICE = 7

    def log(self, *, answers: list[bytes]) -> list[Input]:
        """Return a log with a failing query, outputs for it, the skip of the query, and a message."""
        name = struct.pack("<QQQHHI", 1, 0, 0, 1, 1, 0) + b"s"
        query = struct.pack("<II", self.SERVICE, 0) + msgspec.msgpack.encode(WhatHas("bob"))
        log = [make_input(0, 1, FrameKind.SERVICE_REGISTRATION, name, source=self.SERVICE)]
        log.append(make_input(log[-1][1], 2, FrameKind.SEQUENCED_QUERY, query, source=9, schema=(5, 1)))
        at = log[-1][0]
        for k, payload in enumerate(answers, 1):
            output = make_input(
                log[-1][1],
                2,
                FrameKind.OUTPUT,
                payload,
                source=self.SERVICE,
                epoch=1,
                sequence=k,
                cause=at,
            )
            log.append(output)
        log.append(make_input(log[-1][1], 3, FrameKind.SKIP, b"", source=self.SERVICE, cause=at))
        count = msgspec.msgpack.encode(Count(1))
        log.append(make_input(log[-1][1], 4, FrameKind.MESSAGE, count, source=9, schema=(1, 1)))
        return log

    def kernel(self, skips: Collection[int] = ()) -> Kernel:
        return Kernel([Accounts], service=self.SERVICE, version=1, skips=skips)

    def run(self, log: list[Input], batch: int) -> Kernel:
        """Apply a log like a replica, which restarts when it learns that the input at which it stopped is skipped."""
        kernel = self.kernel()
        first = 0
        while first < len(log):
            part = log[first : first + batch]
            try:
                kernel.apply(part, Position(part[-1][1]))
            except StoppedError:
                assert kernel.look_ahead(part)
                kernel, first = self.kernel(kernel.skips), 0
                continue
            first += batch
        return kernel

    @pytest.mark.parametrize("batch", [1, 2, 3, 4])
    def test_nothing_comes_of_it_if_the_log_has_no_answer(self, batch: int) -> None:
        log = self.log(answers=[])
        kernel = self.run(log, batch)
        outputs = kernel.outputs(1 << 20)
        assert outputs is not None
        assert [record[3] for record in outputs.records] == [msgspec.msgpack.encode(Has(6))]
        # The result equals that of a replica that knew the skip from the start, as with the release.
        knowing = self.kernel([log[1][0]])
        knowing.apply(log, Position(log[-1][1]))
        assert kernel.measure() == knowing.measure()

    @pytest.mark.parametrize("batch", [1, 2, 3, 5])
    def test_an_answer_that_the_log_has_before_the_skip_stands(self, batch: int) -> None:
        failure = msgspec.msgpack.encode(QueryFailure("Accounts.what_has", "KeyError"))
        log = self.log(answers=[failure])
        kernel = self.run(log, batch)
        assert (kernel.divergence, kernel.admitted, kernel.outbox_len) == (None, (1, 1), 1)
        assert find_skip_keys(log, self.SERVICE) == set()


def test_what_cannot_be_asked_is_refused_with_a_kind() -> None:
    log = MemoryLog()
    service = log.start(Other, Counter)

    def kind(schema_id: int, version: int, payload: bytes) -> str:
        with pytest.raises(RejectedError) as error:
            service._replicas.answer(schema_id, version, payload)
        return error.value.kind

    assert kind(1, 1, msgspec.msgpack.encode(Count(1))) == "unknown_query"
    assert kind(2, 2, b"\x01") == "undecodable"
    assert kind(2, 3, b"\x80") == "undecodable"
    old = service._replicas.answer(2, 1, msgspec.msgpack.encode(HowManyV1()))
    assert old[:2] == (3, 1)
    with pytest.raises(RejectedError) as raised:
        log.query(service, HowMany(), Count)
    assert raised.value.kind == "unexpected_answer" and "Count" in str(raised.value)


def test_a_service_that_has_stopped_answers_nothing() -> None:
    log = MemoryLog()
    service = log.start(Other, Counter)
    with pytest.raises(PoisonError):
        log.publish(Count(0))
    with pytest.raises(PoisonError):
        log.query(service, HowMany(), Found)
