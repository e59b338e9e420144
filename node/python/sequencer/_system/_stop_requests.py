"""Requests to stop a process: signals, and the end of its standard input.

A process that watches its standard input ends with its parent, whatever way that one ends.
"""

import contextlib
import logging
import os
import select
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from types import FrameType, TracebackType
from typing import ClassVar, Final, NoReturn, Self

EXECUTOR_THREAD: Final = "executor of "
"""Start of the names of the threads that run background tasks, such as uploads, mostly in native code."""
_STDIN_EVERY_S: Final = 0.01
"""A replica asks after each turn, and a system call each time would add to its latency."""
_LOOK_EVERY_S: Final = 0.1


def hangup_signals() -> tuple[signal.Signals, ...]:
    """Return SIGHUP if it is a request to stop this process; otherwise ignore it from now on, and return nothing.

    For a process that uses a terminal, SIGHUP means that the terminal was closed, unless `nohup` has started it. Other
    processes get it from logrotate or `systemctl reload`, which expect them to go on.
    """
    if any(map(os.isatty, (0, 1, 2))) and signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        return (signal.SIGHUP,)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    return ()


@contextlib.contextmanager
def stop_event(*, with_stdin: bool = False) -> Iterator[threading.Event]:
    """Set an event at each signal that stops a process, while the body runs; for processes with several threads.

    Args:
        with_stdin: Whether the end of standard input sets it, too.
    """
    event = threading.Event()

    def watch_stdin() -> None:
        while not has_ended(sys.stdin.fileno()):
            pass
        event.set()

    if with_stdin:
        threading.Thread(target=watch_stdin, daemon=True).start()
    taken = (signal.SIGINT, signal.SIGTERM, *hangup_signals())
    # A handler may interrupt `event.wait` while that holds the event's lock. So another thread sets the event.
    before = [
        signal.signal(number, lambda *_: threading.Thread(target=event.set).start()) for number in taken
    ]
    try:
        yield event
    finally:
        for number, handler in zip(taken, before, strict=True):
            signal.signal(number, handler)


class _Interrupted(BaseException):
    """A request to stop has ended a wait in `interruptibly`."""


class Stopping:
    """Treats signals as requests to stop, while entered; for processes without an event loop.

    The body looks at `is_set`. If it waits in `interruptibly`, a request ends it there, without an error.

    Args:
        signals: Signals to handle, besides `hangup_signals`. The first one is recorded; a second one has its previous
            effect.
        with_stdin: Whether the end of standard input is a request, too.
    """

    entered: ClassVar[Stopping | None] = None

    def __init__(self, signals: Sequence[signal.Signals], *, with_stdin: bool) -> None:
        self._signals = tuple(signals)
        self._before: list[tuple[signal.Signals, object]] = []
        self._stdin = sys.stdin.fileno() if with_stdin else None
        self._look_at_s = 0.0
        self._is_set = False

    def __enter__(self) -> Self:
        for number in (*self._signals, *hangup_signals()):
            self._before.append((number, signal.signal(number, self._on_signal)))
        Stopping.entered = self
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        Stopping.entered = None
        self._restore()
        return kind is _Interrupted

    def is_set(self) -> bool:
        """Return whether the process was asked to stop."""
        if self._stdin is not None and (now_s := time.monotonic()) >= self._look_at_s:
            self._look_at_s = now_s + _STDIN_EVERY_S
            if select.select([self._stdin], [], [], 0.0)[0]:
                self._is_set = self._is_set or has_ended(self._stdin)
        return self._is_set

    def _on_signal(self, number: int, _frame: FrameType | None) -> None:
        self._is_set = True
        # A closed terminal causes two: one from the shell, and one from the kernel.
        if number != signal.SIGHUP:
            self._restore()

    def _restore(self) -> None:
        for number, before in self._before:
            signal.signal(number, before)  # type: ignore[arg-type]  # as `signal.signal` returned it
        self._before = []


def interruptibly[T](work: Callable[[], T]) -> T:
    """Return the result of work that may block for long, such as a download, unless the process is asked to stop.

    Native code that waits for a store lets no signal handler run. So inside `Stopping`, another thread does the work.
    """
    stopping = Stopping.entered
    if stopping is None or threading.current_thread() is not threading.main_thread():
        return work()
    result: Future[T] = Future()

    def run() -> None:
        try:
            result.set_result(work())
        except BaseException as error:  # noqa: BLE001  # the caller gets it
            result.set_exception(error)

    thread = threading.Thread(target=run, name=f"{EXECUTOR_THREAD}a download", daemon=True)
    thread.start()
    while not result.done():
        if stopping.is_set():
            raise _Interrupted
        thread.join(_LOOK_EVERY_S)
    return result.result()


@contextlib.contextmanager
def stop_requests(on_request: Callable[[str], None], *, stdin: int | None) -> Iterator[None]:
    """Call a function for each request to stop while the body runs, with the cause; for processes with an event loop.

    Args:
        stdin: File descriptor whose end is a request, besides SIGTERM, SIGINT and `hangup_signals`; None for none.
    """
    # Most processes have no event loop, and the import takes a tenth of their start-up time.
    import asyncio

    loop = asyncio.get_running_loop()
    taken = (signal.SIGTERM, signal.SIGINT, *hangup_signals())
    has_hung_up = False

    def on_signal(number: signal.Signals) -> None:
        nonlocal has_hung_up
        # A closed terminal causes two, and a second request would cut the orderly stop short.
        if number is not signal.SIGHUP or not has_hung_up:
            on_request(number.name)
        has_hung_up |= number is signal.SIGHUP

    def look(descriptor: int) -> None:
        if has_ended(descriptor):
            loop.remove_reader(descriptor)
            on_request("end of standard input")

    for number in taken:
        loop.add_signal_handler(number, on_signal, number)
    if stdin is not None:
        try:
            loop.add_reader(stdin, look, stdin)
        except PermissionError:
            # Files and /dev/null are always readable, so the loop does not watch them.
            while not has_ended(stdin):
                pass
            loop.call_soon(on_request, "end of standard input")
    try:
        yield
    finally:
        for number in taken:
            loop.remove_signal_handler(number)
        if stdin is not None:
            loop.remove_reader(stdin)


def has_ended(descriptor: int) -> bool:
    """Read what is there, and return whether the descriptor is at its end."""
    return not os.read(descriptor, 4096)


def end_process(code: int) -> NoReturn:
    """Exit. While background tasks are running, skip the interpreter's cleanup, which their native code may outlive."""
    if any(thread.name.startswith(EXECUTOR_THREAD) for thread in threading.enumerate()):
        logging.shutdown()
        with contextlib.suppress(OSError, ValueError):
            sys.stdout.flush()
        os._exit(code)
    sys.exit(code)
