"""Lets the burst of one caller into the log as fast as the service takes it, so that its excess can still be shed.

A session sheds only once it has measured the service (`client/_overload.py`). So a caller begins with a few commands in
front of a service, and each one that the service reaches makes room for more. That room fades again, so it stays
near the work of 0.4 timeouts. The other commands wait here, in their order. Nothing is refused here.
"""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from sequencer.client._overload import LOOK_EVERY_S

_FIRST: Final = 4
_GROWTH: Final = 2
_FADING_SHARE: Final = 0.2


@dataclass(slots=True)
class _Burst:
    """The commands of one caller. It is forgotten with the last of them."""

    entered: int = 0
    room: float = 0.0
    """Room beyond `_FIRST`, as it was at `grown_s`."""
    grown_s: float = 0.0
    held: deque[asyncio.Future[None]] | None = None


class Bursts:
    """The commands that their service has not reached. Each one that has entered must leave once."""

    def __init__(self, timeout_s: float) -> None:
        self._fading_s, self._bursts = _FADING_SHARE * timeout_s, dict[str, _Burst]()
        self._watched: list[tuple[str, Callable[[], bool], float]] = []

    def enter(self, caller: str) -> bool:
        """Let a command enter if there is room. Otherwise return False: it must `wait`."""
        if (burst := self._bursts.get(caller)) is None:
            burst = self._bursts[caller] = _Burst()
        if has_room := burst.entered < _FIRST + burst.room and not burst.held:
            burst.entered += 1
        return has_room

    async def wait(self, caller: str, until_s: float) -> None:
        """Return once a command has entered.

        Raises:
            TimeoutError: It has not.
        """
        burst, turn = self._bursts[caller], asyncio.get_running_loop().create_future()
        burst.held = burst.held or deque()
        burst.held.append(turn)
        try:
            async with asyncio.timeout_at(until_s):
                await turn
        except BaseException:
            if not turn.cancel() and not turn.cancelled():
                self.leave(caller, is_reached=False)
            raise

    def leave(self, caller: str, *, is_reached: bool) -> None:
        """Forget a command, and let the next ones of its caller enter."""
        burst = self._bursts[caller]
        burst.entered -= 1
        if is_reached and (burst.entered or burst.held):
            now_s = asyncio.get_running_loop().time()
            burst.room = burst.room * math.exp(min(burst.grown_s - now_s, 0) / self._fading_s) + _GROWTH
            burst.grown_s = now_s
        while burst.held and burst.entered < _FIRST + burst.room:
            if not (turn := burst.held.popleft()).done():
                burst.entered += 1
                turn.set_result(None)
        if not burst.entered:
            del self._bursts[caller]

    def leave_when(self, caller: str, is_reached: Callable[[], bool], until_s: float) -> None:
        """Forget a command whose answer nobody waits for, once the service has reached it or its time is over."""
        if not self._watched:
            asyncio.get_running_loop().call_later(LOOK_EVERY_S / 2, self._look)
        self._watched.append((caller, is_reached, until_s))

    def _look(self) -> None:
        watched, self._watched = self._watched, []
        now_s = asyncio.get_running_loop().time()
        for caller, is_reached, until_s in watched:
            if now_s >= until_s or is_reached():
                self.leave(caller, is_reached=now_s < until_s)
            else:
                self.leave_when(caller, is_reached, until_s)
