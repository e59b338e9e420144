"""Sends market data to thousands of followers.

1. Each increment is encoded once, and kept until every follower has it. A follower gets all increments that it lacks,
   of all its instruments, in one write. So the cost per increment falls under load.
2. The event loop runs between two groups of followers, so the gateway keeps reading the log and sending heartbeats.
3. The gateway knows the last number sent to each follower. So a client that subscribes during a send misses no
   increment, and gets none twice.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, Final

from exchange.ws.connection import Connection, frame_of
from exchange.ws.protocol import Level, Trade

AT_ONCE: Final = 50
"""Number of connections per group; writing to one group takes about a millisecond."""


def in_parts(connections: Iterable[Connection]) -> Iterator[Sequence[Connection]]:
    """Split connections into groups of `AT_ONCE`."""
    every = tuple(connections)
    for at in range(0, len(every), AT_ONCE):
        yield every[at : at + AT_ONCE]


class _Backlog:
    """Consecutive increments of one instrument, as frames.

    Attributes:
        last: Number of the newest one.
    """

    def __init__(self) -> None:
        self.last = 0
        self._frames: list[bytes] = []
        self._pieces: dict[int, bytes] = {}

    def add(self, increment: Level | Trade) -> None:
        self.last = increment.seq
        self._frames.append(frame_of(increment))
        self._pieces.clear()

    def after(self, seq: int) -> bytes:
        """Return the frames behind a number below `last`."""
        piece = self._pieces.get(seq)
        if piece is None:
            piece = self._pieces[seq] = b"".join(self._frames[seq - self.last :])
        return piece

    def forget_to(self, seq: int) -> None:
        """Drop the frames up to a number below `last`."""
        del self._frames[: seq - self.last]


class Followers:
    """See the module's description.

    Args:
        may_speak: Returns whether the gateway may send at this moment.
        spawn: Starts a background task.
    """

    def __init__(
        self,
        may_speak: Callable[[], bool],
        spawn: Callable[[Coroutine[Any, Any, None]], "asyncio.Task[None]"],
    ) -> None:
        self._may_speak = may_speak
        self._spawn = spawn
        self._followers: dict[int, dict[Connection, None]] = {}
        """Followers by instrument, in the order of their subscriptions."""
        self._backlogs: dict[int, _Backlog] = {}
        """Increments that a follower may lack, by instrument."""
        self._telling: asyncio.Task[None] | None = None

    def add(self, connection: Connection, instrument: int, seq: int) -> None:
        """Subscribe a client to an instrument. The client has all increments up to `seq`."""
        connection.subscriptions[instrument] = seq
        self._followers.setdefault(instrument, {})[connection] = None

    def drop(self, connection: Connection, instrument: int) -> None:
        """End the subscription of a client to an instrument."""
        if connection.subscriptions.pop(instrument, None) is not None:
            del self._followers[instrument][connection]

    def clear(self) -> None:
        """End all subscriptions."""
        for connection in chain.from_iterable(self._followers.values()):
            connection.subscriptions.clear()
        self._followers.clear()
        self._backlogs.clear()

    def tell(self, instrument: int, increment: Level | Trade) -> None:
        """Keep an increment for the followers of an instrument, until `flush`."""
        if not self._followers.get(instrument):
            self._backlogs.pop(instrument, None)
            return
        if instrument not in self._backlogs:
            self._backlogs[instrument] = _Backlog()
        self._backlogs[instrument].add(increment)

    def take(self, connection: Connection) -> bytes:
        """Return the increments that a client lacks. The caller must send them."""
        frames, sent = b"", connection.subscriptions
        for instrument, seq in sent.items():
            backlog = self._backlogs.get(instrument)
            if backlog is not None and seq < backlog.last:
                sent[instrument] = backlog.last
                frames += backlog.after(seq)
        return frames

    def flush(self) -> None:
        """Send the kept increments: at once to a single group, and from a task to more followers."""
        if not self._backlogs or not (self._telling is None or self._telling.done()):
            return
        if sum(len(self._followers[one]) for one in self._backlogs) > AT_ONCE:
            self._telling = self._spawn(self._tell())
        else:
            self._send(self._concerned())
            self._backlogs.clear()

    async def _tell(self) -> None:
        while self._backlogs:
            ends = {instrument: backlog.last for instrument, backlog in self._backlogs.items()}
            for some in in_parts(self._concerned()):
                self._send(some)
                await asyncio.sleep(0)
            for instrument, end in ends.items():
                backlog = self._backlogs.get(instrument)
                if backlog is not None and end < backlog.last:
                    backlog.forget_to(end)
                else:
                    self._backlogs.pop(instrument, None)

    def _concerned(self) -> Iterable[Connection]:
        return dict.fromkeys(chain.from_iterable(self._followers[one] for one in self._backlogs))

    def _send(self, connections: Iterable[Connection]) -> None:
        if not self._may_speak():
            self.clear()
            return
        for connection in connections:
            if frames := self.take(connection):
                connection.send_frame(frames)
