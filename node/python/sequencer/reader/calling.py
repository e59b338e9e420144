"""Calls the methods of a reader, in the same way for the host and for `MemoryLog`."""

import asyncio
import inspect
import threading
import weakref
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextvars import ContextVar
from functools import partial
from queue import SimpleQueue
from typing import Any, Final

from sequencer._decimals import exact_decimals
from sequencer._system._interruptions import is_interruption
from sequencer._system._stop_requests import EXECUTOR_THREAD

_NAME: Final = "handlers"
type _Calls = SimpleQueue[tuple[Future[Any], Callable[[], object]] | None]


class Caller:
    """Runs coroutines in the event loop, and all plain methods one after another in the same thread.

    The thread lasts as long as this object, because a connection such as that of `sqlite3` is bound to its thread. A
    method that hangs does not keep the process alive. Decimals are exact in that thread, and in each handler.

    Attributes:
        unfinished: The calls that run or wait for the thread, oldest first. A cancellation does not end a plain one.
    """

    def __init__(self) -> None:
        self._calls: _Calls | None = None
        self.unfinished: list[partial[Any]] = []

    async def __call__(self, method: Callable[..., Any], *args: object, **kwargs: object) -> Any:  # noqa: ANN401  # the user's
        """Call a method, and return its result."""
        call = partial(method, *args, **kwargs)
        if inspect.iscoroutinefunction(method):
            return await self._awaited(call, call())
        if self._calls is None:
            calls: _Calls = SimpleQueue()
            threading.Thread(target=_work, args=[calls], name=_NAME, daemon=True).start()
            weakref.finalize(self, calls.put, None)
            self._calls = calls
        future: Future[Any] = Future()
        unfinished = self.unfinished
        unfinished.append(call)
        future.add_done_callback(lambda _: unfinished.remove(call))
        self._calls.put((future, call))
        result = await asyncio.wrap_future(future)
        # A decorator may hide a coroutine in a plain function.
        return await self._awaited(call, result) if inspect.isawaitable(result) else result

    async def handle(self, handler: Callable[..., Any], *args: object) -> Any:  # noqa: ANN401  # the user's
        """Call a handler, and return its result."""
        with exact_decimals():
            return await self(handler, *args)

    async def _awaited(self, call: partial[Any], work: Awaitable[Any]) -> Any:  # noqa: ANN401  # the user's
        """Wait for a method. It fails like any other if it exits, or if something that it awaits is cancelled."""
        task = asyncio.current_task()
        self.unfinished.append(call)
        try:
            return await work
        except BaseException as error:
            is_ending = task is None or task.cancelling() or isinstance(error, GeneratorExit)
            if isinstance(error, Exception) or is_ending or is_interruption(error):
                raise
            raise _ordinary(error) from error
        finally:
            self.unfinished.remove(call)


HOST_CALLER: Final[ContextVar[Caller]] = ContextVar("caller")
"""The caller that the host of the current task watches."""


def current_caller() -> Caller:
    """Return the caller through which a connector must call the user's methods, so that its host notices a hang."""
    return HOST_CALLER.get(None) or Caller()


def _ordinary(error: BaseException) -> Exception:
    """Return an error that neither ends the event loop nor passes for its own cancellation."""
    return RuntimeError(f"the method has raised {type(error).__name__}").with_traceback(error.__traceback__)


def _work(calls: _Calls) -> None:
    with exact_decimals():
        while (task := calls.get()) is not None:
            run_into(*task)
            # The reader may refer to its caller, whose end this thread waits for.
            del task


def run_into(future: Future[Any], call: Callable[[], object]) -> None:
    """Call the user's code in this thread, and give the future its result or its exception."""
    if future.set_running_or_notify_cancel():
        try:
            future.set_result(_as_executor(call))
        except BaseException as error:  # noqa: BLE001  # the caller gets it
            future.set_exception(error)


def _as_executor(call: Callable[[], object]) -> object:
    """Call a method under the name that makes the process skip its cleanup at the exit. An idle thread need not."""
    thread = threading.current_thread()
    thread.name = EXECUTOR_THREAD + _NAME
    try:
        return call()
    except BaseException as error:
        # A future of asyncio refuses StopIteration, and would never end.
        if isinstance(error, Exception) and not isinstance(error, StopIteration):
            raise
        raise _ordinary(error) from error
    finally:
        thread.name = _NAME
