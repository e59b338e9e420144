"""A session finds the reply to a query in the log, or detects that there is none.

Input: parts of a log with queries, replies and other outputs of the service; a task reads them like a subscription. No
test depends on time: every wait ends with a frame.
"""

import asyncio
import random
from collections.abc import AsyncGenerator, Awaitable, Callable

import msgspec
import pytest
from sequencer.client._batch import Batch
from sequencer.client._sequenced_queries import Asking
from sequencer.errors import RejectedError
from sequencer.state_machine.query_failures import QueryFailure
from sequencer.types import FrameKind, Position, Term
from support.logs.builder import LogBuilder

SESSION, SERVICE, OTHER = 5, 7, 8
HAS, MISSING = 20, 21


class Log:
    """A log that grows while a subscription reads it."""

    def __init__(self) -> None:
        self.built = LogBuilder()
        self.grown = asyncio.Event()
        self.read_all = asyncio.Event()
        self.reads = 0
        self._k = {SERVICE: 0, OTHER: 0}

    def query(self) -> Position:
        return self.built.add(FrameKind.SEQUENCED_QUERY, bytes(8), source=SESSION, epoch=1, schema=(1, 1))

    def output(
        self, cause: int, schema: int = HAS, payload: bytes = b"answer", service: int = SERVICE
    ) -> None:
        self._k[service] += 1
        self.built.add(
            FrameKind.OUTPUT,
            payload,
            source=service,
            epoch=1,
            sequence=self._k[service],
            cause=cause,
            schema=(schema, int(schema > 0)),
        )
        self.grown.set()

    def progress(self, applied: int) -> None:
        self.built.add(
            FrameKind.PROGRESS, bytes(8), source=SERVICE, epoch=1, sequence=self._k[SERVICE], cause=applied
        )
        self.grown.set()

    async def read(self, position: Position) -> AsyncGenerator[Batch, None]:
        self.reads += 1
        while True:
            data = self.built.data[position:]
            if data:
                yield Batch(position, Term(int(position > 0)), self.built.end, data)
                position = Position(position + len(data))
            self.grown.clear()
            if position == self.built.end:
                self.read_all.set()
                await self.grown.wait()


def run(test: Callable[[Log, Asking], Awaitable[None]]) -> None:
    """Run a test with a log and a session that waits for replies."""

    async def main() -> None:
        log = Log()
        asking = Asking(lambda: SESSION, log.read)
        try:
            async with asyncio.timeout(60):
                await test(log, asking)
        finally:
            asking.close()

    asyncio.run(main())


async def refusal(asking: Asking, position: Position) -> RejectedError:
    with pytest.raises(RejectedError) as refused:
        await asking.answer(position, service=SERVICE, schemas=frozenset((HAS,)))
    return refused.value


def test_the_answer_is_one_of_the_classes_that_are_asked_for() -> None:
    async def test(log: Log, asking: Asking) -> None:
        first, second = log.query(), log.query()
        # An output of a timer that was due at the same frame, and an output of another service.
        log.output(first, 99)
        log.output(first, HAS, b"other", OTHER)
        log.output(first, MISSING, b"missing")
        log.output(second, HAS, b"there")
        for position, payload in ((first, b"missing"), (second, b"there")):
            frame = await asking.answer(position, service=SERVICE, schemas=frozenset((HAS, MISSING)))
            assert frame.payload == payload
        assert log.reads == 1

    run(test)


def test_a_failure_is_told_with_the_method_and_the_error() -> None:
    async def test(log: Log, asking: Asking) -> None:
        position = log.query()
        log.output(position, 0, msgspec.msgpack.encode(QueryFailure("Book.what_has", "KeyError")))
        error = await refusal(asking, position)
        assert error.kind == "query_failed"
        assert error.facts == {"method": "Book.what_has", "error": "KeyError"}

    run(test)


@pytest.mark.parametrize("how", ["output", "progress"])
def test_another_answer_is_told_once_the_service_has_come_further(how: str) -> None:
    async def test(log: Log, asking: Asking) -> None:
        position = log.query()
        log.output(position, MISSING)
        asked = asyncio.create_task(refusal(asking, position))
        await log.read_all.wait()
        assert not asked.done()
        log.output(position + 8) if how == "output" else log.progress(position + 8)
        error = await asked
        assert error.kind == "unexpected_answer"
        assert f"schema {MISSING}" in str(error)

    run(test)


def test_a_query_that_the_service_passed_over_is_told_so_also_when_asked_late() -> None:
    async def test(log: Log, asking: Asking) -> None:
        first, second, third = log.query(), log.query(), log.query()
        log.output(third)
        for position in (first, second):
            assert (await refusal(asking, position)).kind == "unknown_query"
        assert (await asking.answer(third, service=SERVICE, schemas=frozenset((HAS,)))).cause == third
        assert log.reads == 1

    run(test)


@pytest.mark.parametrize("seed", range(40))
def test_callers_get_their_answers_in_any_order_of_reads_and_waits(seed):
    chance = random.Random(seed)  # noqa: S311  # repeatable by its seed

    async def pause():
        for _ in range(chance.randint(0, 8)):
            await asyncio.sleep(0)

    async def test(log, asking):
        positions = [log.query() for _ in range(4)]

        async def call(position):
            await pause()
            return (await asking.answer(position, service=SERVICE, schemas=frozenset((HAS,)))).cause

        async def serve():
            for position in positions:
                await pause()
                log.output(position)

        *causes, _ = await asyncio.gather(*map(call, positions), serve())
        assert causes == positions

    run(test)
