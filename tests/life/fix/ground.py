"""An event loop in virtual time, and what all parts of a history share."""

import asyncio
import random
from collections import Counter

START_NS = 1_800_000_000 * 10**9
"""08:00 UTC, when each history begins."""


def dice_of(seed):
    """Return a source of random choices."""
    return random.Random(seed)  # noqa: S311  # a history must be repeatable


class Ground(asyncio.BaseEventLoop):
    """Jumps to the next timer whenever nothing is ready. The first error of any callback ends the history.

    Attributes:
        dice: Decides all delays and sizes.
        is_verbose: Whether the story also gets each message.
    """

    def __init__(self, setting, directory, story, *, is_verbose):
        super().__init__()
        self.setting, self.directory, self.story, self.is_verbose = setting, directory, story, is_verbose
        self.dice = dice_of(setting.seed)
        self.counts = Counter()
        self.error = None
        self._now_s = 0.0
        self._selector = self
        story.now_s = self.time
        self.set_exception_handler(lambda _, facts: self.fail(facts.get("exception") or Exception(facts)))

    def time(self):
        """Return the seconds since the history has begun."""
        return self._now_s

    def now_ns(self):
        """Return the true time."""
        return START_NS + int(self._now_s * 1e9)

    def delay_s(self):
        """Return the time of one hop. A few take much longer, so that events overtake each other."""
        chance = self.dice.random()
        return self.setting.hop_s * (chance * 2 if chance < 0.97 else 30)

    def soon(self, callback, *arguments):
        """Call a function after one hop."""
        self.call_at(self._now_s + self.delay_s(), callback, *arguments)

    def every(self, seconds, callback):
        """Call a function periodically, until it returns True."""
        self.call_later(seconds, lambda: callback() or self.every(seconds, callback))

    def whisper(self, text):
        """Add a detail to a verbose story."""
        if self.is_verbose:
            self.story.tell(text.replace("\x01", "|"), depth=2)

    def fail(self, error):
        """End the history."""
        self.error = self.error or error
        self.stop()

    def play(self, coroutine):
        """Run a history, and raise its first error."""
        self.create_task(coroutine).add_done_callback(
            lambda task: task.cancelled() or self.fail(task.exception())
        )
        self.run_forever()
        error = self.error
        while tasks := asyncio.all_tasks(self):
            for task in tasks:
                task.cancel()
            self.stop()
            self.run_forever()
        self.close()
        if error is not None:
            raise error

    # The parts of an event loop that would reach the operating system.

    def select(self, timeout):
        """Let the time pass."""
        self._now_s += timeout

    def _process_events(self, events):
        pass

    def _write_to_self(self):
        pass

    def run_in_executor(self, executor, function, *arguments):
        """Call the function at once."""
        future = self.create_future()
        try:
            future.set_result(function(*arguments))
        except Exception as error:  # noqa: BLE001  # the caller gets it
            future.set_exception(error)
        return future

    async def create_server(self, factory, *, sock, **_):
        """Give the factory of protocols to the `Host`."""
        sock.factory = factory
        return sock
