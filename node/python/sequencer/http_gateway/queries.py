"""Asks the queries of one service, so that neither a backlog of commands nor a heavy caller stops the others.

A query waits until its replica has applied the whole log of its arrival, and the leader keeps only a few of them
waiting. So while the service is behind, queries form a *group*:

1. The first of them waits a moment, and then asks for the latest state.
2. The others ask for a state at least as new as that answer's, which a replica already has.
3. If they must wait all the same, the queries are too many, and new ones are shed like calls (`client/_overload.py`).
   For a while, the wait for a group then counts too, because the other queries cause it.

Invariant: the first query of a group is sent after the last one has arrived. So each answer comes from a state that
includes all messages which were acknowledged before its query arrived.
"""

import asyncio
import itertools
from collections.abc import Awaitable, Callable
from typing import Final

from sequencer.client._overload import LOOK_EVERY_S, Backlog
from sequencer.client._queries import RawAnswer
from sequencer.http_gateway.refusals import Refusal
from sequencer.types import Position

_SLOW_S: Final = 0.02
_FEW: Final = 4
"""Groups form while more than this many queries for the latest state wait, the oldest one for `_SLOW_S`."""
_GROUPS: Final = 8
"""A group stays open for this part of the oldest query's wait, so about this many groups wait at the leader."""
_CROWDED_SHARE: Final = 0.1
"""Queries are too many if one waits this share of the timeout for a state that a replica already has."""
_WAITING, _ENDED = 1, 0
"""Stand for the positions of a `Backlog`: a service has reached a query when that has ended."""

type Ask = Callable[[Position | None, float], Awaitable[RawAnswer]]
"""Sends a query with a timeout: for a state that includes a position, or for the latest one."""


class Queries:
    """See the module's description."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s, self._now = timeout_s, asyncio.get_running_loop().time
        self._numbers = itertools.count()
        self._backlog, self._looked_s = Backlog(), 0.0
        self._sent_s: dict[int, float] = {}
        """When each waiting query for the latest state was sent, the oldest first."""
        self._crowded_until_s = 0.0
        self._group: asyncio.Future[Position | None] | None = None

    async def ask(self, ask: Ask, caller: str) -> RawAnswer:
        """Return the answer to a query.

        Raises:
            Refusal: It is shed.
            TimeoutError: It has waited too long for its group.
            SequencerError: As `Client.query`.
        """
        backlog, now_s, number = self._backlog, self._now(), next(self._numbers)
        if now_s >= self._looked_s + LOOK_EVERY_S:
            self._looked_s = now_s
            backlog.look(_ENDED, 0, now_s)
        if backlog.excess_wait_s(caller, self._timeout_s):
            raise Refusal("overloaded", "The service is behind. Repeat the query, later.")
        backlog.add(number, caller, _WAITING if now_s < self._crowded_until_s else None)
        try:
            return await self._ask(ask, number, now_s + self._timeout_s)
        finally:
            backlog.place(number, _ENDED)

    async def _ask(self, ask: Ask, number: int, until_s: float) -> RawAnswer:
        while (group := self._group) is not None:
            async with asyncio.timeout_at(until_s):
                position = await asyncio.shield(group)
            if position is not None:
                self._backlog.place(number, _WAITING)
                sent_s = self._now()
                answer = await ask(position, self._left_s(until_s))
                if (waited_s := self._now() - sent_s) > _CROWDED_SHARE * self._timeout_s:
                    self._crowded_until_s = self._now() + waited_s
                return answer
        position = None
        try:
            waited_s = self._now() - next(iter(self._sent_s.values())) if len(self._sent_s) > _FEW else 0.0
            if waited_s > _SLOW_S:
                group = self._group = asyncio.Future()
                try:
                    await asyncio.sleep(min(waited_s / _GROUPS, until_s - self._now()))
                finally:
                    self._group = None
            self._sent_s[number] = self._now()
            answer = await ask(None, self._left_s(until_s))
            position = answer.position
            return answer
        finally:
            self._sent_s.pop(number, None)
            if group is not None:
                group.set_result(position)

    def _left_s(self, until_s: float) -> float:
        return max(until_s - self._now(), 0.001)
