"""Background work that is repeated after a pause, without a thread that sleeps."""

from collections.abc import Callable
from concurrent.futures import Future

from sequencer.environment import Environment


class RecurringTask[**P]:
    """Runs a function on an executor of its own, one call at a time, whenever `turn` finds that it is due.

    Args:
        name: Name of the executor.
        work: Returns the pause before its next call, in seconds.
    """

    def __init__(self, name: str, work: Callable[P, float], environment: Environment) -> None:
        self._work = work
        self._clock = environment.clock
        self._executor = environment.executor(name, 1)
        self._running: Future[float] | None = None
        self._due_s = self._clock.monotonic()
        self._is_woken = False

    @property
    def is_running(self) -> bool:
        """Whether a call is running or queued."""
        running = self._running
        return running is not None and not running.done()

    def wake(self) -> None:
        """End the current pause, or omit the one after the current call. Any thread may call this."""
        self._is_woken = True

    def turn(self, *args: P.args, **kwargs: P.kwargs) -> None:
        """Start a call with these arguments if one is due, and return at once.

        Raises:
            Exception: What the previous call has raised.
        """
        if (running := self._running) is not None:
            if not running.done():
                return
            self._running = None
            self._due_s = running.result()
        if self._is_woken or self._clock.monotonic() >= self._due_s:
            self._is_woken = False
            self._running = self._executor.submit(self._run, *args, **kwargs)

    def _run(self, *args: P.args, **kwargs: P.kwargs) -> float:
        pause_s = self._work(*args, **kwargs)
        return self._clock.monotonic() + pause_s
