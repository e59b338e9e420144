"""The event loop of a gateway runs timers on time and reads every socket, however many are readable.

Input: pairs of real sockets that are all readable at the same time.
"""

import asyncio
import socket
from collections.abc import Coroutine
from contextlib import ExitStack
from typing import Any

from sequencer.gateway.event_loop import EVENTS_MAX, new_event_loop

COUNT = 3 * EVENTS_MAX


class Readers:
    """Sockets that are all readable.

    Attributes:
        read: Numbers of the sockets that were read, in order.
    """

    def __init__(self, stack: ExitStack) -> None:
        self.read: list[int] = []
        self.pairs = [socket.socketpair() for _ in range(COUNT)]
        loop = asyncio.get_running_loop()
        for number, (ours, theirs) in enumerate(self.pairs):
            stack.enter_context(ours)
            stack.enter_context(theirs)
            loop.add_reader(ours, self._read, number)
            theirs.send(b"x")

    def _read(self, number: int) -> None:
        self.pairs[number][0].recv(1)
        self.read.append(number)


async def turns(count: int) -> None:
    """Run this many iterations of the event loop."""
    for _ in range(count):
        await asyncio.sleep(0)


def run(story: Coroutine[Any, Any, None]) -> None:
    """Run a test in a gateway's event loop."""
    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        runner.run(story)


def test_between_some_and_the_next_a_timer_has_its_turn() -> None:
    async def story() -> None:
        with ExitStack() as stack:
            readers = Readers(stack)
            seen: list[int] = []
            asyncio.get_running_loop().call_later(0, lambda: seen.append(len(readers.read)))
            await turns(COUNT)
            assert sorted(readers.read) == list(range(COUNT)), "each once"
            assert seen[0] <= EVENTS_MAX

    run(story())


def test_a_socket_that_took_the_place_of_a_closed_one_is_not_taken_for_it() -> None:
    async def story() -> None:
        loop = asyncio.get_running_loop()
        with ExitStack() as stack:
            readers = Readers(stack)
            while not readers.read:
                await turns(1)
            # A readable socket is closed before the selector reports it. A new socket gets its descriptor, and has no
            # data.
            left = next(number for number in range(COUNT) if number not in readers.read)
            ours = readers.pairs[left][0]
            descriptor = ours.fileno()
            loop.remove_reader(ours)
            ours.close()
            new, other = socket.socketpair()
            stack.enter_context(other)
            stack.enter_context(new)
            assert descriptor in (new.fileno(), other.fileno())
            mine, peer = (new, other) if new.fileno() == descriptor else (other, new)
            heard: asyncio.Future[bytes] = loop.create_future()
            mine.setblocking(False)  # as the library does
            loop.add_reader(mine, lambda: heard.set_result(mine.recv(1)))
            await turns(COUNT)
            assert (heard.done(), len(readers.read)) == (False, COUNT - 1)
            peer.send(b"y")
            assert await asyncio.wait_for(heard, 10) == b"y"

    run(story())
