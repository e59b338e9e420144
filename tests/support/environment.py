"""An environment for parts that need no cluster: the test moves the clock, and background work runs at once."""

import contextlib
from concurrent.futures import Executor, Future

from sequencer.environment import Clock, Environment, Transport


class ManualClock(Clock):
    """Clock that advances only when somebody sleeps."""

    def __init__(self):
        self.now_s = 1000.0

    def monotonic(self):
        """Return the current time."""
        return self.now_s

    def time(self):
        """Return a time in the year 2027."""
        return 1_800_000_000 + self.now_s

    def sleep(self, seconds):
        """Advance the clock."""
        self.now_s += seconds


class ImmediateExecutor(Executor):
    """Runs each task when it is submitted."""

    def submit(self, fn, /, *args, **kwargs):
        """Run the task, and return its finished future."""
        future = Future()
        try:
            future.set_result(fn(*args, **kwargs))
        except Exception as error:  # noqa: BLE001  # whoever asks for the result gets it
            future.set_exception(error)
        return future


def immediate(clock, transport=None):
    """Return an environment without threads and forks."""
    return Environment(clock, transport or Transport(), lambda *_: ImmediateExecutor(), forks=False)


@contextlib.contextmanager
def outage(store):
    """Make the object store in a directory fail while the body runs, by putting a file in place of its data."""
    data, away = store / "clusters", store / "away"
    data.mkdir(parents=True, exist_ok=True)
    data.rename(away)
    data.touch()
    try:
        yield
    finally:
        data.unlink()
        away.rename(data)
