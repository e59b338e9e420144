"""Runs the invariants of an active replica in a copy of the process, and reports their results to the leader.

A check follows each change of the state, as far as a budget of its own allows. So digests and snapshots never put it
off for long, and it delays none of them. `_violations` halts the replica at the report.
"""

import logging
import math
import signal
import traceback
from itertools import takewhile
from pathlib import Path
from types import FrameType
from typing import Final

import msgspec

from sequencer._records._rules import Rules
from sequencer._records._switch_records import InvariantsChecked, encode, fitting_text
from sequencer.canary._report import invariant_of
from sequencer.environment import Environment
from sequencer.hosting.process_copies import CopyOutcome, ProcessCopies
from sequencer.service._follower import Follower
from sequencer.service._leader._leader import Leader, Reply, Request
from sequencer.service._process_figures import thread_cpu_s
from sequencer.service._settings import ServiceSettings
from sequencer.service._violations import ViolationError

_LOG = logging.getLogger(__name__)
_EVERY_S_MIN: Final = 2.0
_REST: Final = 50
"""Rest for each second of CPU time in the copy: checks take at most 2 % of a core."""
_PAUSE_REST: Final = 1000
"""Rest for each second of CPU time in which the replica makes the copy, and answers nobody. The elapsed time would
also count the work of other processes."""
_SMALL_PAUSE_S: Final = 0.015
"""Part of that CPU time which needs no rest, because even a process without any state may take it."""
_AGAIN_S: Final = 1.0
_FAILED_S: Final = 60.0
"""Rest after a copy that has ended early, for instance without memory."""
_OVERDUE_S: Final = 30.0
"""A check that runs this long goes on, but may never end."""
_PACKAGE: Final = str(Path(__file__).parents[1])


class InvariantWatch:
    """The checks of one replica. Times are in seconds of a monotonic clock."""

    def __init__(
        self, leader: Leader, settings: ServiceSettings, follower: Follower, environment: Environment
    ) -> None:
        self._settings, self._follower, self._environment = settings, follower, environment
        self._request = Request(leader, self._on_reply)
        self._copies = ProcessCopies()
        self._held_at: dict[str, int] = {}
        """For each violated invariant, the newest checked position of the epoch at which it held; 0 for none."""
        self._result: InvariantsChecked | None = None
        self._checked: object = None
        """What tells the state of the last check from a later one."""
        self._told: object = None
        """The result on which the leader has ruled, and the newest record at that time."""
        self._epoch = 0
        """Epoch of the last check."""
        self._has_failed = False
        self._pause_s = 0.0
        self._due_s = self._send_s = -math.inf

    @property
    def violated(self) -> tuple[str, ...]:
        """Invariants that the active state violates, as far as it was checked. Thread-safe."""
        follower, result = self._follower, self._result
        if isinstance(halt := follower.halt, ViolationError):
            return halt.violated
        return result.names if result is not None and follower.kernel.is_in_charge else ()

    @property
    def is_failing(self) -> bool:
        """Whether the last check of the active state has given no result, or is overdue."""
        kernel = self._follower.kernel
        return self._has_failed and kernel.is_in_charge and kernel.has_invariants

    def turn(self, now_s: float, *, may_check: bool) -> None:
        """Take the result of a check, begin the next one if it is due, and report news.

        Args:
            may_check: Whether the replica answers with a confirmed state, and has the memory for a copy.
        """
        if self._copies.is_running:
            for outcome in self._copies.turn():
                if outcome.is_final:
                    self._finish(outcome, now_s)
                else:
                    _LOG.warning("an invariant has not ended", extra={"facts": {"runs": outcome.error}})
            # A result has moved that time.
            if now_s >= self._due_s + _OVERDUE_S and not self._has_failed:
                self._has_failed = True
                _LOG.warning("the check of the invariants is overdue")
        elif may_check and now_s >= self._due_s:
            self._check(now_s)
        if may_check and self._result is not None:
            self._report(self._result, now_s)

    def close(self) -> None:
        """End a check that is still running."""
        self._copies.kill()
        self._copies.wait()

    def _check(self, now_s: float) -> None:
        kernel = self._follower.kernel
        self._due_s = now_s + _EVERY_S_MIN
        # A timer changes the state without an input.
        state = id(kernel), kernel.epoch, kernel.active, kernel.first_timer_ns
        if state == self._checked:
            return
        self._checked, self._epoch = state, kernel.epoch
        if not kernel.has_invariants and self._result is None and not self._follower.violations.newest_at:
            return

        def work(outcome: CopyOutcome) -> None:
            outcome.result = msgspec.json.encode(kernel.violations()).decode()

        def tell_place(_: int, frame: FrameType | None) -> None:
            codes = (one.f_code for one, _ in traceback.walk_stack(frame))
            inner = takewhile(lambda one: one is not work.__code__, codes)
            own = [one.co_qualname for one in inner if not one.co_filename.startswith(_PACKAGE)]
            self._copies.tell(CopyOutcome(position=kernel.position, is_final=False, error=" in ".join(own)))

        def work_in_copy(outcome: CopyOutcome) -> None:
            signal.signal(signal.SIGALRM, tell_place)
            signal.setitimer(signal.ITIMER_REAL, _OVERDUE_S)
            work(outcome)

        if self._environment.forks and kernel.has_invariants:
            began_s = thread_cpu_s()
            if not self._copies.run(kernel.position, work_in_copy):
                self._checked, self._has_failed = None, True
            self._pause_s = thread_cpu_s() - began_s - _SMALL_PAUSE_S
        else:
            work(outcome := CopyOutcome(position=kernel.position))
            self._finish(outcome, now_s)

    def _finish(self, outcome: CopyOutcome, now_s: float) -> None:
        rest_s = max(_EVERY_S_MIN, _REST * outcome.cpu_s, _PAUSE_REST * self._pause_s)
        self._due_s, self._has_failed = now_s + rest_s, not outcome.result
        if self._has_failed:
            self._checked, self._due_s = None, now_s + max(rest_s, _FAILED_S)
            _LOG.warning("the invariants could not be checked", extra={"facts": {"why": outcome.failure}})
            return
        found = {invariant_of(one): one for one in msgspec.json.decode(outcome.result, type=list[str])}
        before = 0
        if self._result is not None and self._result.epoch == self._epoch:
            before = self._result.position
        else:
            # Other replicas may have checked the epochs between.
            self._held_at = {}
        for name in found.keys() - self._held_at.keys():
            # Only this log gets the reason, which may quote values of the state.
            facts = {"why": found[name], "position": outcome.position, "held_at": before}
            _LOG.error("an invariant is violated", extra={"facts": facts})
        self._held_at = {name: self._held_at.get(name, before) for name in found}
        self._result = InvariantsChecked(
            position=outcome.position,
            held_at=max(self._held_at.values(), default=0),
            epoch=self._epoch,
            violated=fitting_text(",".join(sorted(found)) + ",").rpartition(",")[0],
        )

    def _report(self, result: InvariantsChecked, now_s: float) -> None:
        kernel, newest_at = self._follower.kernel, self._follower.violations.newest_at
        # A result from before the newest record may be refused as stale, so the first one behind it is sent too.
        news = result.epoch, result.violated, newest_at, result.position > newest_at
        if news == self._told or now_s < self._send_s or result.epoch != kernel.epoch:
            return
        self._told = news
        if kernel.rules >= Rules.EXACT:
            self._request.send(encode(result), source_id=self._settings.service)

    def _on_reply(self, reply: Reply, now_s: float) -> None:
        if "outcome" not in reply:
            self._told, self._send_s = None, now_s + _AGAIN_S
