"""An event loop in virtual time, which runs all processes of a history, and what these share."""

import asyncio
import contextlib
import contextvars
import heapq
import itertools
import math
import random
from collections import Counter, deque

START_NS = 1_800_000_000 * 10**9
"""08:00 UTC, when each history begins."""
_RUNNING = contextvars.ContextVar("process", default=None)


def dice_of(seed):
    """Return a source of random choices."""
    return random.Random(seed)  # noqa: S311  # a history must be repeatable


def running_process():
    """Return the process whose code is running; None for the history itself."""
    return _RUNNING.get()


class Process:
    """Owns all tasks, timers and callbacks that descend from a call of `run`.

    Attributes:
        parked: Its callbacks that became due while it was stopped.
    """

    def __init__(self, ground, name):
        self.ground, self.name, self.parked = ground, name, []
        self.is_running, self._stopped_until_s = True, 0.0
        ground.processes.append(self)

    @property
    def is_dead(self):
        """Whether it has ended."""
        return self._stopped_until_s == math.inf

    def run(self, function, *arguments):
        """Call a function in this process."""
        token = _RUNNING.set(self)
        try:
            return function(*arguments)
        finally:
            _RUNNING.reset(token)

    def spawn(self, work):
        """Start a task in this process. Its error ends the history."""
        task = self.run(self.ground.create_task, work)
        task.add_done_callback(lambda _: task.cancelled() or task.result())
        return task

    def freeze(self, seconds):
        """Stop the process as SIGSTOP does, and continue it after a time."""
        if not self.is_dead:
            self.is_running, self._stopped_until_s = False, (until_s := self.ground.time() + seconds)
            self.ground.after(seconds, lambda: self._stopped_until_s == until_s and self.thaw())

    def thaw(self):
        """Continue the process."""
        self.is_running = True
        self.ground.ready += self.parked
        self.parked.clear()

    def kill(self):
        """End the process as SIGKILL does: none of its code runs before the history is over."""
        self.is_running, self._stopped_until_s = False, math.inf


class _Call:
    __slots__ = ("arguments", "context", "function")

    def __init__(self, function, arguments, context):
        self.function, self.arguments = function, arguments
        self.context = contextvars.copy_context() if context is None else context

    def cancel(self):
        self.function = self.arguments = None


class Ground(asyncio.BaseEventLoop):
    """Jumps to the next timer whenever nothing is ready. The first error of any callback ends the history.

    Attributes:
        dice: Decides all delays and sizes.
        is_verbose: Whether the story also gets each message.
        cleanup: Is closed behind the history.
    """

    def __init__(self, setting, directory, story, *, is_verbose):
        super().__init__()
        self.setting, self.directory, self.story, self.is_verbose = setting, directory, story, is_verbose
        self.dice, self.counts, self.error = dice_of(setting.seed), Counter(), None
        self.processes, self.ready, self.cleanup = [], deque(), contextlib.ExitStack()
        self._now_s, self._timers, self._numbers = 0.0, [], itertools.count()
        self._outside = contextvars.Context()
        self._tasks = {}
        """The collector would run the `finally` blocks of a killed process, at a time that no seed decides."""
        story.now_s, story.speaker = self.time, lambda: getattr(running_process(), "name", "")
        self.set_exception_handler(lambda _, facts: self.fail(facts.get("exception") or Exception(facts)))

    def time(self):
        """Return the seconds since the history has begun."""
        return self._now_s

    def now_ns(self):
        """Return the true time."""
        return START_NS + int(self._now_s * 1e9)

    def spend(self, seconds):
        """Let time pass within the running callback."""
        self._now_s += seconds

    def delay_s(self):
        """Return the time of one hop. A few take much longer, so that events overtake each other."""
        chance = self.dice.random()
        return self.setting.hop_s * (chance * 2 if chance < 0.97 else 30)

    def after(self, seconds, callback):
        """Call a function later, outside of all processes."""
        self.call_at(self._now_s + seconds, callback, context=self._outside)

    def soon(self, callback):
        """The same, after one hop."""
        self.after(self.delay_s(), callback)

    def every(self, seconds, callback):
        """The same periodically, until the function returns True."""
        self.after(seconds, lambda: callback() or self.every(seconds, callback))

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
        error, self.story.is_over = self.error, True
        while [task for task in self._tasks if task.cancel()]:
            self._timers.clear()
            for process in self.processes:
                process.thaw()
            self.stop()
            self.run_forever()
        self.close()
        self.cleanup.close()
        if error is not None:
            raise error

    # The methods of an event loop.

    def create_task(self, coro, **options):
        """Start a task."""
        self._tasks[task := super().create_task(coro, **options)] = None
        task.add_done_callback(self._tasks.pop, context=self._outside)
        return task

    def call_soon(self, callback, *args, context=None):
        """Call a function in the next iteration."""
        self.ready.append(call := _Call(callback, args, context))
        return call

    call_soon_threadsafe = call_soon

    def call_later(self, delay, callback, *args, context=None):
        """Call a function after a time."""
        return self.call_at(self._now_s + delay, callback, *args, context=context)

    def call_at(self, when, callback, *args, context=None):
        """Call a function at a time."""
        heapq.heappush(self._timers, (when, next(self._numbers), call := _Call(callback, args, context)))
        return call

    def _run_once(self):
        ready, timers = self.ready, self._timers
        if timers and not ready:
            self._now_s = max(self._now_s, timers[0][0])
        # Each iteration takes time, or a task that never waits would stop the clock.
        self._now_s += 1e-6
        while timers and timers[0][0] <= self._now_s:
            ready.append(heapq.heappop(timers)[2])
        for _ in range(len(ready)):
            call = ready.popleft()
            if (process := call.context.get(_RUNNING)) is not None and not process.is_running:
                process.parked.append(call)
            elif call.function is not None:
                try:
                    call.context.run(call.function, *call.arguments)
                except BaseException as error:  # noqa: BLE001  # `play` raises it
                    self.fail(error)

    def add_reader(self, fd, callback):
        """Watch a `Line`, which is its own descriptor."""
        fd.watch(callback)

    def remove_reader(self, fd):
        """Stop watching it."""
        fd.unwatch()

    def run_in_executor(self, executor, function, *arguments):
        """Call the function at once."""
        future = self.create_future()
        try:
            future.set_result(function(*arguments))
        except Exception as error:  # noqa: BLE001  # the caller gets it
            future.set_exception(error)
        return future

    async def create_server(self, factory, *, sock, **_):
        """Give the factory of protocols to a port in memory."""
        sock.factory = factory
        return sock
