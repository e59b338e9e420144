"""Lets a blocking call run in the caller's thread, which saves two switches between threads.

1. After a call, the event loop lends the native client if nothing else of the session is in progress.
2. The next caller sends its message and waits for the answer itself, in native code.
3. The event loop takes the client back before it uses the session, and when nobody has called for a moment. It then
   continues a call that is in progress. So it handles concurrent callers, slow answers, failures and heartbeats.

Invariant: the caller's thread changes no state of the session in Python.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any

import msgspec

from sequencer.client._calls import Condition, Route, Where
from sequencer.client._session import Session as AsyncSession
from sequencer.client.blocking._portal import Portal

_LOOK_EVERY_S = 0.1


@dataclass(slots=True)
class _Call:
    route: Route
    where: Where
    timeout_s: float | None
    adopted: tuple[int, asyncio.Future[Any]] | None = None
    """Number and future of the call, once the event loop continues it."""


class _EscapedError(Exception):
    """Carries an exception of `where` that would end the event loop or cancel a task, as its cause."""


def _contained(where: Callable[[Any], bool], answer: object) -> bool:
    try:
        return bool(where(answer))
    except (KeyboardInterrupt, SystemExit, asyncio.CancelledError) as error:
        raise _EscapedError from error


class DirectCalls:
    """The calls of one blocking session; see the module's description."""

    def __init__(self, portal: Portal, inner: AsyncSession, idle_timeout_s: float) -> None:
        self._portal, self._inner, self._state = portal, inner, inner._standing
        # A lent client sends no heartbeats for up to two of these periods.
        self._look_every_s = min(_LOOK_EVERY_S, idle_timeout_s / 10)
        self._timer: asyncio.TimerHandle | None = None
        self._was_used = False

    def run(
        self,
        route: Route,
        message: msgspec.Struct,
        where: Callable[[Any], bool] | None,
        timeout_s: float | None,
    ) -> object:
        """Make a call, and return its result."""
        call = _Call(route, None if where is None else Condition(partial(_contained, where)), timeout_s)
        payload, native = route.encode(message), self._state.lent
        try:
            if (
                native is not None
                and self._portal.serves_this_thread
                and route.checked in self._state.checked
                and route.kind in self._state.passed
            ):
                self._was_used = True
                answer = native.call_directly(route.native, payload, timeout_s, where is None, call)
                if answer is not None and (result := route.read(answer, call.where)) is not None:
                    if not native.end_direct_call(answer[0]):
                        self._portal.tell(partial(self._cancel, call))
                    return result
            return self._portal.run(self._run_in_loop(call, payload))
        except _EscapedError as escaped:
            self._portal.tell(partial(self._cancel, call))
            raise escaped.__cause__ or escaped from None
        except BaseException:
            self._portal.tell(partial(self._cancel, call))
            raise

    async def _run_in_loop(self, call: _Call, payload: bytes) -> object:
        self._state.take_back()
        if call.adopted is None:
            result = await self._inner._exchange(call.route, payload, call.where, call.timeout_s)
        else:
            result = await call.adopted[1]
        if self._state.lend(self._adopt):
            self._was_used = True
            if self._timer is None:
                self._look()
        return result

    def _adopt(self, number: int, call: _Call) -> None:
        future = self._state.expect_answer(number, call.route, call.where, call.timeout_s)
        # The caller may be gone, and asyncio would log an exception that nobody has retrieved.
        future.add_done_callback(lambda done: done.cancelled() or done.exception())
        call.adopted = number, future

    def _cancel(self, call: _Call) -> None:
        self._state.take_back()
        if call.adopted is not None:
            self._state.calls.cancel(call.adopted[0])

    def _look(self) -> None:
        was_used, self._was_used, self._timer = self._was_used, False, None
        if was_used:
            self._timer = asyncio.get_running_loop().call_later(self._look_every_s, self._look)
        else:
            self._state.take_back()
