"""Releases a gateway's role at a handover or a shutdown."""

import asyncio
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, Final

from sequencer.gateway._member import Member
from sequencer.gateway._settings import GatewaySettings
from sequencer.gateway._states import GatewayState

_NOT_IN_LINE: Final = (GatewayState.STARTING, GatewayState.CANARY, GatewayState.HALTED)
_PARTING_S: Final = 0.1
"""Time in which a protocol can close its connections. The host does not see them."""


class Leaving:
    """The task that gives up the role. A request has no effect while there is one.

    Args:
        ended: Done once the host ends.
    """

    def __init__(
        self,
        settings: GatewaySettings,
        member: Member,
        ended: asyncio.Future[None],
        *,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
        clock: Callable[[], float],
    ) -> None:
        self._settings = settings
        self._member = member
        self._ended = ended
        self._spawn = spawn
        self._clock = clock
        self._task: asyncio.Task[None] | None = None

    def hand_over(self, *, stays_back: bool) -> None:
        """Hand over the role to the next gateway of the group, and continue as a warm one."""
        self._start(partial(self._hand_over, stays_back=stays_back))

    def step_back(self, prove: Callable[[], None]) -> None:
        """Leave the line, and then call `prove`, because the code must earn its admission again."""
        self._start(partial(self._step_back, prove))

    async def finish(self, close_ports: Callable[[], None]) -> None:
        """Leave for good, and let the clients go: the last snapshot blocks the event loop."""
        had_role = self._task is not None or self._member.role_epoch
        if self._task is not None:
            await self._task
        await self._member.leave(is_final=True)
        close_ports()
        if had_role:
            await asyncio.sleep(_PARTING_S)

    def _start(self, leave: Callable[[], Coroutine[Any, Any, None]]) -> None:
        if self._task is None and self._member.state not in _NOT_IN_LINE and not self._ended.done():
            self._task = self._spawn(leave())
            self._task.add_done_callback(self._on_left)

    async def _hand_over(self, *, stays_back: bool) -> None:
        member = self._member
        await member.leave(is_final=stays_back)
        if stays_back:
            until_s = self._clock() + self._settings.timeout_s
            while not (member.other_acts or self._ended.done()) and self._clock() < until_s:  # noqa: ASYNC110  # it is rare
                await asyncio.sleep(self._settings.tick_s)
            member.stand_in_line()

    async def _step_back(self, prove: Callable[[], None]) -> None:
        await self._member.leave(is_final=True)
        if not self._ended.done():
            prove()

    def _on_left(self, _: asyncio.Task[None]) -> None:
        self._task = None
