"""Runs the invariants of an active replica in a copy of the process, and reports their results to the leader.

A check follows each change of the state, as far as a budget of its own allows. So digests and snapshots never put it
off for long, and it delays none of them. `_violations` halts the replica at the report.

Invariant: no invariant keeps the others from being checked. One that is overdue keeps its copy, and a lane of its own.
"""

import logging
import math
from dataclasses import dataclass, field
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
"""An invariant that runs this long goes on, but may never end."""


@dataclass
class _Lane:
    """Invariants that are checked together, with a budget of their own.

    Attributes:
        only: The one slow invariant of this lane; empty in the lane of all others.
        held_at: For each violated invariant, the newest checked position at which it held; 0 for none.
        position: Position of the last result; 0 for none.
        checked: What tells the state of the last check from a later one.
        running: The invariant that the copy runs; empty if it has named none.
        overdue_s: When that one has run for too long.
    """

    only: str = ""
    copies: ProcessCopies = field(default_factory=ProcessCopies)
    held_at: dict[str, int] = field(default_factory=dict)
    position: int = 0
    checked: object = None
    running: str = ""
    has_failed: bool = False
    pause_s: float = 0.0
    due_s: float = -math.inf
    overdue_s: float = math.inf


class InvariantWatch:
    """The checks of one replica. Times are in seconds of a monotonic clock."""

    def __init__(
        self, leader: Leader, settings: ServiceSettings, follower: Follower, environment: Environment
    ) -> None:
        self._settings, self._follower, self._environment = settings, follower, environment
        self._request = Request(leader, self._on_reply)
        self._lanes = {"": _Lane()}
        self._epoch = 0
        """Epoch that the lanes check."""
        self._result: InvariantsChecked | None = None
        self._told: object = None
        """The result on which the leader has ruled, and the newest record at that time."""
        self._send_s = -math.inf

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
        has_failed = any(lane.has_failed for lane in self._lanes.values())
        return has_failed and kernel.is_in_charge and kernel.has_invariants

    def turn(self, now_s: float, *, may_check: bool) -> None:
        """Take the results of checks, begin those that are due, and report news.

        Args:
            may_check: Whether the replica answers with a confirmed state, and has the memory for a copy.
        """
        if may_check and (epoch := self._follower.kernel.epoch) != self._epoch:
            # Other code may run now, and other replicas may have checked the epochs between.
            self.close()
            self._lanes, self._epoch = {"": _Lane(due_s=self._lanes[""].due_s)}, epoch
        for lane in self._lanes.values():
            if lane.copies.is_running:
                self._follow(lane, now_s)
            elif may_check and now_s >= lane.due_s:
                self._check(lane, now_s)
        if may_check and self._result is not None:
            self._report(self._result, now_s)

    def close(self) -> None:
        """End the checks that are still running."""
        for lane in self._lanes.values():
            lane.copies.kill()
            lane.copies.wait()

    def _check(self, lane: _Lane, now_s: float) -> None:
        kernel = self._follower.kernel
        lane.due_s = now_s + _EVERY_S_MIN
        # A timer changes the state without an input.
        state = id(kernel), kernel.active, kernel.first_timer_ns
        if state == lane.checked:
            return
        lane.checked = state
        if not kernel.has_invariants and self._result is None and not self._follower.violations.newest_at:
            return
        forks = self._environment.forks and kernel.has_invariants

        def wants(name: str) -> bool:
            if (is_own := self._lane_of(name) is lane) and forks:
                lane.copies.tell(CopyOutcome(position=kernel.position, is_final=False, result=name))
            return is_own

        def work(outcome: CopyOutcome) -> None:
            outcome.result = msgspec.json.encode(kernel.violations(wants)).decode()

        if forks:
            began_s = thread_cpu_s()
            if not lane.copies.run(kernel.position, work):
                lane.checked, lane.has_failed = None, True
            lane.pause_s = thread_cpu_s() - began_s - _SMALL_PAUSE_S
            lane.running, lane.overdue_s = "", now_s + _OVERDUE_S
        else:
            work(outcome := CopyOutcome(position=kernel.position))
            self._finish(lane, outcome, now_s)

    def _lane_of(self, invariant: str) -> _Lane:
        return self._lanes.get(invariant, self._lanes[""])

    def _follow(self, lane: _Lane, now_s: float) -> None:
        for outcome in lane.copies.turn():
            if outcome.is_final:
                self._finish(lane, outcome, now_s)
            else:
                lane.running, lane.overdue_s = outcome.result, now_s + _OVERDUE_S
        if now_s < lane.overdue_s:
            return
        lane.has_failed, lane.overdue_s = True, math.inf
        _LOG.warning("an invariant has not ended", extra={"facts": {"runs": lane.running}})
        if lane.running and not lane.only:
            others = _Lane(held_at=lane.held_at, position=lane.position)
            lane.only = name = lane.running
            lane.held_at = {name: others.held_at.pop(name)} if name in others.held_at else {}
            self._lanes = {**self._lanes, name: lane, "": others}

    def _finish(self, lane: _Lane, outcome: CopyOutcome, now_s: float) -> None:
        rest_s = max(_EVERY_S_MIN, _REST * outcome.cpu_s, _PAUSE_REST * lane.pause_s)
        lane.due_s, lane.overdue_s, lane.has_failed = now_s + rest_s, math.inf, not outcome.result
        if lane.has_failed:
            lane.checked, lane.due_s = None, now_s + max(rest_s, _FAILED_S)
            _LOG.warning("the invariants could not be checked", extra={"facts": {"why": outcome.failure}})
            return
        reasons = msgspec.json.decode(outcome.result, type=list[str])
        found = {name: why for why in reasons if self._lane_of(name := invariant_of(why)) is lane}
        for name in found.keys() - lane.held_at.keys():
            # Only this log gets the reason, which may quote values of the state.
            facts = {"why": found[name], "position": outcome.position, "held_at": lane.position}
            _LOG.error("an invariant is violated", extra={"facts": facts})
        lane.held_at = {name: lane.held_at.get(name, lane.position) for name in found}
        lane.position = outcome.position
        held_at = {name: at for one in self._lanes.values() for name, at in one.held_at.items()}
        self._result = InvariantsChecked(
            position=outcome.position,
            held_at=max(held_at.values(), default=0),
            epoch=self._epoch,
            violated=fitting_text(",".join(sorted(held_at)) + ",").rpartition(",")[0],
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
