"""Runs an event loop in a separate thread, and lets other threads run code in it."""

import asyncio
import concurrent.futures
import os
import threading
import weakref
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, TypeVar

from sequencer.client._misplaced import forked, no_own_thread
from sequencer.errors import RejectedError, SessionClosedError

T = TypeVar("T")

_RUNNING: weakref.WeakSet[Portal] = weakref.WeakSet()
"""Portals whose thread runs. `Thread.is_alive` cannot tell: if Ctrl-C interrupts it, it stays false for good."""
os.register_at_fork(after_in_child=_RUNNING.clear)


class Portal:
    """See the module's description.

    If a waiting caller is interrupted, for example by Ctrl-C, its work is cancelled. The portal continues.

    Args:
        name: Name of the thread.
        on_stop: Awaited in the event loop before it ends.
    """

    def __init__(self, name: str, *, on_stop: Callable[[], Awaitable[None]]) -> None:
        self._on_stop = on_stop
        self._pid = os.getpid()
        # A finalizer that stops the portal may run at any memory allocation, even in a thread that holds the lock.
        self._lock = threading.RLock()
        self._is_open = True
        started: concurrent.futures.Future[tuple[asyncio.AbstractEventLoop, asyncio.Event]]
        started = concurrent.futures.Future()
        self._thread = threading.Thread(target=self._run, args=(started,), name=name, daemon=True)
        self._thread.start()
        self._loop, self._stopping = started.result()

    @property
    def is_open(self) -> bool:
        """Whether the event loop accepts work. Always false in a forked child process."""
        return self._is_open and self in _RUNNING

    @property
    def serves_this_thread(self) -> bool:
        """Whether `submit` would accept work from the current thread."""
        return self.is_open and threading.get_ident() != self._thread.ident

    @property
    def is_inherited(self) -> bool:
        """Whether this is a forked child. It must take no lock of the client, which a lost thread may hold."""
        return self not in _RUNNING and self._pid != os.getpid()

    def submit(self, work: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
        """Start a coroutine in the event loop.

        Raises:
            SessionClosedError: The portal was stopped, or belongs to the parent process.
            RejectedError: The caller runs in the thread of the event loop, which must not wait for itself.
        """
        try:
            if self.is_inherited:
                raise forked()
            if threading.current_thread() is self._thread:
                raise RejectedError(
                    "Callbacks of the client must not use the client. Pass the work to another thread."
                )
            with self._lock:
                if not self.is_open:
                    raise _closed()
                return asyncio.run_coroutine_threadsafe(work, self._loop)
        except BaseException:
            work.close()
            raise

    def wait(self, future: concurrent.futures.Future[T]) -> T:
        """Wait for the result of `submit`. An interruption cancels the work."""
        try:
            return future.result()
        except concurrent.futures.CancelledError:
            raise _closed() from None
        except BaseException:
            future.cancel()
            raise

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the event loop, and wait for its result.

        Raises:
            As `submit`, and any exception of the coroutine.
        """
        return self.wait(self.submit(work))

    def call(self, work: Callable[[], T]) -> T:
        """Call a function in the event loop, and return its result."""

        async def once() -> T:
            return work()

        return self.run(once())

    def tell(self, work: Callable[[], object]) -> None:
        """Schedule a function in the event loop, without waiting. Has no effect after the portal was stopped."""
        if self.is_inherited:
            return
        with self._lock:
            if self.is_open:
                self._loop.call_soon_threadsafe(work)

    def stop(self) -> None:
        """Stop the event loop and its thread. Pending work is cancelled."""
        if self.is_inherited:
            return
        with self._lock:
            if self.is_open:
                self._is_open = False
                self._loop.call_soon_threadsafe(self._stopping.set)
        if threading.current_thread() is not self._thread:
            self._thread.join()

    def _run(
        self, started: concurrent.futures.Future[tuple[asyncio.AbstractEventLoop, asyncio.Event]]
    ) -> None:
        if asyncio._get_running_loop() is not None:
            started.set_exception(no_own_thread())
            return
        _RUNNING.add(self)
        try:
            asyncio.run(self._serve(started))
        except BaseException as error:
            if started.done():
                raise
            started.set_exception(error)
        finally:
            _RUNNING.discard(self)

    async def _serve(
        self, started: concurrent.futures.Future[tuple[asyncio.AbstractEventLoop, asyncio.Event]]
    ) -> None:
        stopping = asyncio.Event()
        started.set_result((asyncio.get_running_loop(), stopping))
        await stopping.wait()
        await self._on_stop()


def _closed() -> SessionClosedError:
    return SessionClosedError("The client is closed.")
