"""Lets native code read, apply and send for an active replica, and tells the rest of the replica what has happened.

A **run** begins with ordinary frames: messages, outputs, sequenced queries and ticks. It ends before any other frame or
event, before a part that may take long, after a stop or a change of the epoch, and after `SAMPLE_EVERY_S` at the
latest, unless the replica rests. If the leader lets the replica run ahead, a run also applies uncommitted frames, and
lasts until the committed log has confirmed or replaced them.

Invariant: a run has the effect of one long part of the committed log. Whoever follows the applied frames gets only its
last part, which is enough because the earlier ones have no frame that they look for.
Invariant: while `is_ahead` holds, the replica does nothing but continue the run. So an uncommitted state reaches no
snapshot, digest, report or answer to a query. A run whose frames were replaced has no effect but a restart.
"""

import logging
import math
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Final

from sequencer import _native
from sequencer.service._follower import Follower
from sequencer.service._log_reader import LogReader
from sequencer.service._processing_times import SAMPLE_EVERY_S, ProcessingTimes
from sequencer.service._rest import Rest

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent

_LOG = logging.getLogger(__name__)
_NOTICE_EVERY_S: Final = 1.0
"""Time between two notices to the leader that the replica is steady."""
_AHEAD_S_MAX: Final = 10.0
"""Time after which unconfirmed frames count as replaced, so that the replica returns to its duties."""


class SteadyRuns:
    """See the module's description.

    Args:
        idle: How to wait, as `poll` takes it.
        clock: Monotonic clock, in seconds.

    Attributes:
        is_ahead: Whether the kernel has applied frames that are not known to be committed.
        parts: Number of parts of the log that runs have applied.
        parts_ahead: Number of those that they have applied before their commit.
        restarts: Number of restarts because such frames were replaced, or never confirmed.
    """

    def __init__(
        self,
        native: _native.Client,
        follower: Follower,
        reader: LogReader,
        timing: ProcessingTimes,
        *,
        idle: str,
        clock: Callable[[], float],
    ) -> None:
        self._native = native
        self._follower = follower
        self._reader = reader
        self._timing = timing
        self._idle = idle
        self._clock = clock
        self._run = _native.Run()
        self._events: list[NativeEvent] = []
        """Events that the run has left to the replica."""
        self._began_s = 0.0
        self._size = 1
        """Bytes of log in the last run."""
        self._notice_due_s = -math.inf
        self.is_ahead = False
        self.parts = self.parts_ahead = self.restarts = 0

    def notify(self, schemas: Collection[int], now_s: float, *, is_steady: bool) -> None:
        """Tell the leader, when it is due, whether the replica may run ahead on frames with these schemas."""
        if is_steady and now_s >= self._notice_due_s:
            self._notice_due_s = now_s + _NOTICE_EVERY_S
            self._native.report_steady(list(schemas))
        elif not is_steady and self._notice_due_s > -math.inf:
            self._notice_due_s = -math.inf
            self._native.report_steady([])

    def run(
        self, events: list[NativeEvent], limit_s: float, rest: Rest
    ) -> tuple[list[NativeEvent], int | None]:
        """Begin or continue a run with the events of a poll. The caller ensures that the kernel may apply and send.

        Returns:
            The events that are left, and the number of outputs sent; None if the run has not ended, or had no effect.

        Raises:
            As for `Follower.read`, and for `poll` and `send_outputs` of the client.
        """
        kernel, run = self._follower.kernel, self._run
        if not self.is_ahead:
            self._began_s = self._clock()
            self._timing.begin(kernel, self._reader.position, self._size, self._began_s)
        self._events += events
        # An error must not leave a replica that takes its state for committed.
        self.is_ahead = True
        run.rests_until_ns = rest.until_ns
        if run.is_ahead or not rest.is_resting:
            limit_s = max(0.0, min(limit_s, self._began_s + SAMPLE_EVERY_S - self._clock()))
        kernel.with_engine(
            lambda engine: self._native.follow(
                engine,
                run=run,
                events=self._events,
                limit_s=limit_s,
                bytes_max=self._reader.unread.slice_bytes,
                idle=self._idle,
            )
        )
        if run.is_ahead and not run.is_lost and self._clock() - self._began_s < _AHEAD_S_MAX:
            return [], None
        self._timing.end(run.apply_s)
        self.parts += run.parts
        self.parts_ahead += run.parts_ahead
        subscriptions, left, self._events = self._reader.subscriptions, self._events, []
        self._end(run)
        if self._reader.subscriptions != subscriptions:
            left = [one for one in left if one[0] not in ("frames", "subscription_ended")]
        return left, None if run.part is None else run.outputs

    def _end(self, run: _native.Run) -> None:
        if run.is_ahead:
            text = "the log has not confirmed the frames that this replica ran ahead on, so it restarts from a snapshot"
            _LOG.warning(text, extra={"facts": {"position": self._reader.position}})
            self.restarts += 1
            self._follower.restart()
            self._run, self.is_ahead = _native.Run(), False
            return
        self._run, self.is_ahead = run.next(), False
        if run.part is not None:
            at, commit, frames = run.part
            self._size = at + len(frames) - self._reader.position
            self._reader.unread.note(self._size, run.apply_s)
            self._reader.pass_to(at, commit, frames)
            self._follower.finish(frames, at, run.stop)
        if run.error is not None:
            raise run.error
