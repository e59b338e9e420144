"""Stops a replica at a handler that does not return, and lets it go on if that handler was only slow.

1. A timer signal arrives while the loop is blocked. If the same call of a handler runs for `LIMIT_S`, the signal raises
   `HandlerTimeout` in it. The replica has then stopped at that input like at any other: it reports that, exports the
   state in front of the input, and obeys a skip.
2. No time tells a slow handler from an endless one. So a copy of the process runs the input again, without a limit.
   If that returns, the replica raises its limit, and restarts from a snapshot.
3. An unsequenced query is interrupted in the same way, once its sender has given up too. It fails, and stops nothing.

Invariants:
1. An interrupted handler fails, whatever it catches. So no output, and no state, ever depends on the limit.
2. A handler that returns within the hour that a copy may take halts no service for good.

Code that never lets the interpreter handle a signal, such as a state machine in Rust, cannot be interrupted.
"""

import contextlib
import gc
import logging
import math
import signal
import sys
import traceback
from collections.abc import Iterator
from pathlib import Path
from types import FrameType
from typing import Any, Final

from sequencer._records._anchors import anchor_at
from sequencer.environment import Clock, Environment
from sequencer.hosting.process_copies import CopyOutcome, ProcessCopies
from sequencer.service._follower import Follower
from sequencer.service._queries import QueryQueue
from sequencer.service._replica_view import ReplicaView
from sequencer.service._sampler import is_application
from sequencer.state_machine import Kernel, StoppedError
from sequencer.state_machine._errors import HandlerTimeout, is_timeout

_LOG = logging.getLogger(__name__)
LIMIT_S: Final = 10.0
TICK_S: Final = 0.25
"""Time between two signals. They are counted, so time in which the process was suspended does not count."""
_DEBUGGERS: Final = ("bdb", "pdb", "debugpy", "pydevd", "_pydevd")


class HandlerWatch:
    """Watches the handlers of one replica. Times are in seconds of a monotonic clock."""

    def __init__(
        self, replica: ReplicaView, follower: Follower, queries: QueryQueue, environment: Environment
    ) -> None:
        self._queries = queries
        self._replica = replica
        self._follower = follower
        self._environment = environment
        self._limit_s = LIMIT_S
        self._call: object = None
        self._ticks = 0
        self._suspect: object = None
        """The message that was interrupted. On the way back to this stop, the replica does not wait for it again."""
        self._hooks: tuple[Any, Any] | None = None
        """The functions for tracing and profiling that an interruption has replaced."""
        self._arm_s = math.inf
        self._copies = ProcessCopies()
        self._trial: tuple[int, float] | None = None
        """Position of the input that a copy runs or has run, and the time at which it began."""

    @contextlib.contextmanager
    def ticking(self) -> Iterator[None]:
        """Call `tick` while the loop is blocked; not if the caller controls the clock, or the signal is not free."""
        is_free = signal.getsignal(signal.SIGALRM) == signal.SIG_DFL
        if is_free and type(self._environment.clock) is Clock:
            # Only the main thread may set a handler.
            with contextlib.suppress(ValueError):
                signal.signal(signal.SIGALRM, lambda _, frame: self.tick(frame))
                self._arm_s = -math.inf
        try:
            yield
        finally:
            if self._arm_s < math.inf:
                self._arm_s = math.inf
                signal.setitimer(signal.ITIMER_REAL, 0)
                signal.signal(signal.SIGALRM, signal.SIG_DFL)

    def tick(self, frame: FrameType | None) -> None:
        """Note that `TICK_S` have passed, in the thread of the handlers, whose innermost frame is given.

        Raises:
            HandlerTimeout: The handler that runs is overdue.
        """
        if (query := self._queries.running) is not None:
            self._tick_query(query, frame)
            return
        kernel, gauge = self._replica.gauged
        position, running, totals = (0, None, []) if gauge is None else gauge.read()
        call = kernel, position, sum(count for _, count, _ in totals)
        if running is None or not (frames := _handler_frames(frame)):
            self._call = None
            return
        self._call, self._ticks = call, self._ticks + 1 if call == self._call else 0
        work = running[0]
        overdue = self._ticks - (1 if (position, work) == self._suspect else self._limit_s / TICK_S)
        if overdue >= 0:
            # Many timers of one kind may run at a position.
            self._suspect = None if work[0] else (position, work)
            self._end(frames, self._limit_s, insists=overdue >= 1)

    def _tick_query(self, query: tuple[int, float], frame: FrameType | None) -> None:
        self._call, self._ticks = query, self._ticks + 1 if query == self._call else 0
        limit_s = max(LIMIT_S, query[1])
        if (overdue := self._ticks - limit_s / TICK_S) >= 0 and (frames := _handler_frames(frame)):
            self._end(frames, limit_s, insists=overdue >= 1)

    def _end(self, frames: list[FrameType], limit_s: float, *, insists: bool) -> None:
        self._hooks = self._hooks or (sys.gettrace(), sys.getprofile())
        own = next((one for one in frames[::-1] if is_application(one.f_code.co_filename)), frames[-1])
        where = f"{Path(own.f_code.co_filename).name}:{own.f_lineno}"
        _interrupt(frames, f"it has not returned for {limit_s:.0f} s, and was at {where}", insists=insists)

    def turn(self, now_s: float) -> None:
        """Postpone the signal, and find out whether an interrupted handler returns."""
        if now_s >= self._arm_s:
            self._arm_s = now_s + TICK_S
            signal.setitimer(signal.ITIMER_REAL, 3 * TICK_S, TICK_S)
        if self._hooks is not None:
            (trace, profile), self._hooks = self._hooks, None
            sys.settrace(trace)
            sys.setprofile(profile)
        halt = self._follower.halt
        position = halt.position if halt is not None and is_timeout(halt) else None
        if self._trial is not None and self._trial[0] != position:
            self.close()
        if position is None or not self._environment.forks:
            return
        if self._trial is None:
            self._try_again(now_s)
        elif any(one.result for one in self._copies.turn()):
            took_s = now_s - self._trial[1]
            self._limit_s, self._suspect, self._trial = max(2 * self._limit_s, 3 * took_s), None, None
            facts = {"position": position, "seconds": round(took_s), "limit_s": round(self._limit_s)}
            _LOG.warning("the handler is slow, but returns, so the replica goes on", extra={"facts": facts})
            self._follower.try_again()

    def _try_again(self, now_s: float) -> None:
        """Run the input of the stop in a copy of the process."""
        follower = self._follower
        if (
            not self._replica.reader.has_read_all
            or follower.source() is None
            or (front := follower.front) is None
        ):
            return

        def work(outcome: CopyOutcome) -> None:
            gc.enable()
            frame = anchor_at(front.frames, front.position, front.position)
            if isinstance(front.snapshot, bytes) and frame is not None:
                kernel = self._replica.snapshots.loader.kernel(front.snapshot, follower.skips)
                with contextlib.suppress(StoppedError):
                    kernel.apply_frames(front.frames[: frame.end - frame.at], frame.at)
            outcome.result = "true"

        self._copies.run(front.position, work)
        self._trial = front.position, now_s

    def close(self) -> None:
        """End the copy of the process."""
        self._trial = None
        self._copies.kill()
        self._copies.wait()


def _handler_frames(frame: FrameType | None) -> list[FrameType]:
    """Return the frames of the code that the engine has called, outermost first; none while a debugger is at work."""
    frames: list[FrameType] = []
    for one, _ in traceback.walk_stack(frame) if frame else ():
        module = str(one.f_globals.get("__name__", ""))
        if one.f_code in (Kernel.with_engine.__code__, Kernel.answer.__code__):
            return frames[::-1]
        if module.startswith(_DEBUGGERS):
            break
        if not module.startswith(("sequencer.service._", "sequencer.state_machine.")):
            frames.append(one)
    return []


def _interrupt(frames: list[FrameType], why: str, *, insists: bool) -> None:
    """Raise `HandlerTimeout` in a handler, and once more if the handler catches it and returns.

    Args:
        insists: Whether the handler has caught it before. It is then raised inside of the `except` clause, too.
    """

    def on_return(frame: FrameType, event: str, _argument: object) -> None:
        if event == "return" and frame is frames[0]:
            raise timeout

    def on_line(frame: FrameType, event: str, _argument: object) -> Any:  # noqa: ANN401  # itself, or None
        if event == "line":
            raise timeout
        return on_line if frame in frames else None

    timeout = HandlerTimeout(why)
    sys.setprofile(on_return)
    if insists:
        for frame in frames:
            frame.f_trace = on_line
        sys.settrace(on_line)
    raise timeout
