"""The executor of the operating system: threads that do not keep the process alive.

`ThreadPoolExecutor` waits for its tasks when the interpreter exits. A request to a store that does not answer would
then delay the end of a replica for minutes.
"""

import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor, Future
from functools import partial
from typing import Any

from sequencer._system._stop_requests import EXECUTOR_THREAD


class DaemonThreads(Executor):
    """Starts tasks in the order of their submission. A thread exists only while there is a task for it.

    Args:
        name: Purpose of the tasks, for the names of the threads.
        count: Most tasks that run at once.
    """

    def __init__(self, name: str, count: int) -> None:
        self._name = name
        self._count = count
        self._changed = threading.Condition()
        self._queue: deque[tuple[Future[Any], Callable[[], object]]] = deque()
        self._threads = 0
        self._is_shut_down = False

    def submit[**P, T](self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Queue a task.

        Raises:
            RuntimeError: The executor was shut down, or no thread can be started.
        """
        future: Future[T] = Future()
        with self._changed:
            if self._is_shut_down:
                raise RuntimeError(f"the executor {self._name!r} was shut down")
            if self._threads < self._count:
                threading.Thread(target=self._work, name=EXECUTOR_THREAD + self._name, daemon=True).start()
                self._threads += 1
            self._queue.append((future, partial(fn, *args, **kwargs)))
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Refuse further tasks, as `Executor.shutdown` describes."""
        with self._changed:
            self._is_shut_down = True
            while cancel_futures and self._queue:
                self._queue.popleft()[0].cancel()
            if wait:
                self._changed.wait_for(lambda: self._threads == 0)

    def _work(self) -> None:
        while True:
            with self._changed:
                if not self._queue:
                    self._threads -= 1
                    self._changed.notify_all()
                    return
                future, task = self._queue.popleft()
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(task())
                except BaseException as error:  # noqa: BLE001  # whoever asks for the result gets it
                    future.set_exception(error)
