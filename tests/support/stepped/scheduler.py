"""Runs a stepped node and the programs around it in one thread, and decides how time passes.

1. In a round, each program runs its turn and some of its background tasks, in an order that the seed decides. The node
   then processes what they have sent. A round takes a random time between 20 and 200 us.
2. After two rounds in which nothing happened, time leaps to the next deadline of a program or of the node. One round is
   not enough, because a client sends a request only in the poll after it.
3. Whoever waits, in a poll, a sleep or `run_until`, runs rounds meanwhile. If a program waits, these rounds leave it
   out. The first poll of a turn returns at once instead, as a poll may, so that waits seldom nest.
4. A program that `may_sleep` gets no further turn after a poll without events, until it has events or the timeout of
   that poll is over. Only its client runs meanwhile. This saves most of the turns in a long test.
"""

import random
from collections import deque
from collections.abc import Callable
from concurrent.futures import Executor, Future
from functools import partial
from typing import Any

from sequencer import _native

ROUND_NS = (20_000, 200_000)
LEAP_NS_MAX = 100_000_000
"""Longest time between two turns of a program that names no deadline."""
FOREVER_S = 3600.0
"""A wait without a limit fails the test after this time."""


class ProgramFailedError(AssertionError):
    """The turn of a program has raised an exception, which is the cause of this one."""


class Hang(BaseException):
    """Raised in a background task: the task never ends, and its executor runs no other one."""


class Runner:
    """The part of a program that the scheduler runs.

    Attributes:
        is_paused: Whether the scheduler leaves the program out, as if it had received SIGSTOP.
        error: The exception with which its turn has ended the program.
        is_asleep: Returns whether its turn has nothing to do yet.
    """

    def __init__(self, scheduler: "Scheduler", name: str) -> None:
        self.scheduler = scheduler
        self.name = name
        self.may_sleep = False
        self.is_asleep: Callable[[], bool] | None = None
        self.turn: Callable[[], object] | None = None
        self.may_fail = False
        self.executors: list[SteppedExecutor] = []
        self.is_paused = False
        self.is_running = False
        self.error: Exception | None = None
        scheduler.runners.append(self)

    def kill(self) -> None:
        """Never run the program again."""
        if self in self.scheduler.runners:
            self.scheduler.runners.remove(self)


class Scheduler:
    """See the module's description.

    Attributes:
        is_node_paused: Whether the node stands still. Requests then wait in its connections.
        running_name: Name of the program whose turn or task is running.
        stores: Stand-ins for object stores that all programs reach, by URL.
    """

    def __init__(self, node: _native.SteppedNode, seed: int) -> None:
        self.node = node
        self.random = random.Random(seed)  # noqa: S311  # a test must be repeatable
        self.runners: list[Runner] = []
        self.is_node_paused = False
        self.running_name = ""
        self.stores: dict[str, Any] = {}
        self._wake_ns = 0
        self._may_yield = False
        self._failure: ProgramFailedError | None = None

    def wait(
        self,
        timeout_s: float,
        is_done: Callable[[], object] = lambda: False,
        due_s: Callable[[], float | None] = lambda: None,
    ) -> bool:
        """Run at least one round, and more until a condition holds; return False if the time is over before.

        Args:
            due_s: Returns the time after which the condition has to be checked, even if nothing happens.
        """
        node = self.node
        deadline_ns, quiet_rounds = node.monotonic_ns + round(timeout_s * 1e9), 0
        traffic = node.traffic
        while True:
            self._round()
            if is_done():
                return True
            self.wake_in(due_s())
            if node.monotonic_ns >= deadline_ns:
                return False
            quiet_rounds = quiet_rounds + 1 if node.traffic == traffic else 0
            traffic = node.traffic
            if quiet_rounds >= 2:
                quiet_rounds = 0
                span_ns = max(0, min(self._wake_ns, deadline_ns) - node.monotonic_ns)
                node.jump(span_ns) if self.is_node_paused else node.run(span_ns)

    def yield_turn(self, wait_s: float) -> bool:
        """Note when the running turn wants to continue; return False if it has to wait in place instead."""
        may_yield, self._may_yield = self._may_yield, False
        self.wake_in(wait_s)
        return may_yield

    def wake_in(self, wait_s: float | None) -> None:
        """Run the next round after this time at the latest."""
        if wait_s is not None:
            self._wake_ns = min(self._wake_ns, self.node.monotonic_ns + round(wait_s * 1e9))

    def _round(self) -> None:
        self._may_yield = False
        self._wake_ns = self.node.monotonic_ns + LEAP_NS_MAX
        due = [one for one in self.runners if one.turn or any(it.pending for it in one.executors)]
        self.random.shuffle(due)
        for runner in due:
            if not (runner.is_paused or runner.is_running) and runner in self.runners:
                self._run(runner)
        # The code that waits may catch this error, so each later round raises it again.
        if self._failure is not None:
            raise self._failure
        self.node.jump(self.random.randint(*ROUND_NS))
        if not self.is_node_paused:
            self.node.run(0)

    def _run(self, runner: Runner) -> None:
        # While a task waits, the turn of its program must not run: it might wait for that task.
        runner.is_running = True
        outer, self.running_name = self.running_name, runner.name
        try:
            for executor in runner.executors:
                if executor.pending and not executor.is_running:
                    self.wake_in(0)
                    if self.random.getrandbits(1):
                        executor.run_next()
            if runner.turn is not None and not (runner.is_asleep and runner.is_asleep()):
                self._may_yield, runner.is_asleep = True, None
                runner.turn()
        except Exception as error:  # noqa: BLE001  # it ends this program, and not the one that waits
            runner.error = error
            runner.kill()
            if not runner.may_fail and self._failure is None:
                self._failure = ProgramFailedError(f"a program has ended with {error!r}")
                self._failure.__cause__ = error
        finally:
            runner.is_running = self._may_yield = False
            self.running_name = outer


class SteppedExecutor(Executor):
    """Runs its tasks one by one, in order: in the scheduler's rounds, or when somebody waits for a result."""

    def __init__(self, scheduler: Scheduler | None = None) -> None:
        self.scheduler = scheduler
        self.hangs = False
        self.pending: deque[tuple[Future[Any], Callable[[], Any]]] = deque()
        self.is_running = False
        self._is_shut_down = False

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        """Queue a task."""
        if self._is_shut_down:
            raise RuntimeError("The executor is shut down, and takes no more tasks.")
        future = _SteppedFuture(self)
        self.pending.append((future, partial(fn, *args, **kwargs)))
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Take no more tasks, and cancel or finish the queued ones."""
        self._is_shut_down = True
        for future, _ in self.pending if cancel_futures else ():
            future.cancel()
        while wait and self.pending and not self.hangs:
            self.run_next()

    def run_next(self) -> None:
        """Run the oldest task."""
        future, task = self.pending.popleft()
        if not future.set_running_or_notify_cancel():
            return
        self.is_running = True
        try:
            future.set_result(task())
        except Exception as error:  # noqa: BLE001  # the future raises it
            future.set_exception(error)
        except Hang:
            self.hangs = True
        finally:
            self.is_running = self.hangs


class _SteppedFuture(Future[Any]):
    def __init__(self, executor: SteppedExecutor) -> None:
        super().__init__()
        self._executor = executor

    def result(self, timeout: float | None = None) -> Any:
        self._finish(timeout)
        return super().result(0)

    def exception(self, timeout: float | None = None) -> BaseException | None:
        self._finish(timeout)
        return super().exception(0)

    def _finish(self, timeout_s: float | None) -> None:
        executor = self._executor
        assert executor.hangs or not self.running(), "the task waits further down in this thread"
        while not (self.done() or executor.hangs):
            executor.run_next()
        if self.done():
            return
        if timeout_s is None or executor.scheduler is None:
            raise Hang
        executor.scheduler.wait(timeout_s)
