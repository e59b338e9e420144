"""Offers requests at a fixed rate, whatever becomes of them, and measures a capacity."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final, Literal, NamedTuple

from sequencer.errors import LogFullError, NoAnswerError, SkippedError

TIMEOUT_S: Final = 10.0
"""The default of a call and of the HTTP gateway."""
WORK_S: Final = 0.04
"""CPU time of a heavy request."""

type End = Literal["answered", "shed", "late", "refused"]
type Send = Callable[[], Awaitable[End]]


class Outcome(NamedTuple):
    """How one request has ended, and how long that took."""

    end: End
    seconds: float


def rounds_for(seconds: float) -> int:
    """Return the length of a range whose sum takes this much CPU time."""
    began_s, rounds = time.process_time(), 10_000_000
    sum(range(rounds))
    return int(rounds * seconds / (time.process_time() - began_s))


async def ending(call: Awaitable[object]) -> End:
    """Return how a call ends."""
    try:
        await call
    except NoAnswerError as error:
        return "shed" if error.kind == "overloaded" else "late"
    except LogFullError, SkippedError:
        return "refused"
    return "answered"


async def capacity(send: Send, seconds: float = 5.0) -> float:
    """Return the answers per second with eight requests in flight."""
    began_s = time.monotonic()

    async def work() -> int:
        count = 0
        while time.monotonic() < began_s + seconds:
            count += await send() == "answered"
        return count

    return sum(await asyncio.gather(*(work() for _ in range(8)))) / (time.monotonic() - began_s)


async def offer(send: Send, rate: float, is_over: Callable[[], bool]) -> list[Outcome]:
    """Begin requests at a rate, and return when all have ended."""

    async def one(due_s: float) -> Outcome:
        return Outcome(await send(), time.monotonic() - due_s)

    began_s, tasks = time.monotonic(), list[asyncio.Task[Outcome]]()
    while not is_over():
        due_s = began_s + len(tasks) / rate
        await asyncio.sleep(due_s - time.monotonic())
        tasks.append(asyncio.create_task(one(due_s)))
    return await asyncio.gather(*tasks)


def count(outcomes: list[Outcome], end: End) -> int:
    """Return the number of requests that have ended in this way."""
    return sum(one.end == end for one in outcomes)
