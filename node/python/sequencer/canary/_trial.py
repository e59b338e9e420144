"""Runs a new version in rounds, each from the state that the active version has at a marker.

1. A standby gets that state as an export, and an observer copies its own. `_round` describes the work of a round.
2. A round ends where the next one begins, and is compared with the state there. So the running round gets no log
   from a request on, until the position of its export is known.
3. Another round is due once the state of the service may have changed, as soon as the pace allows it. A service without
   input needs none.
4. Only the version that is to be continued counts. If another one becomes active, all results are dropped.

Invariants:
1. A round is listed only after the previous one has ended, with the comparison of the state.
2. Messages of a round that cannot end do not count as compared, unless they have shown a difference.
"""

import math
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import Any, Final

import msgspec

from sequencer.canary._backlog import Backlog
from sequencer.canary._comparison import decoding_of
from sequencer.canary._expectations import Expectation, check_bounds
from sequencer.canary._findings import BROKEN, Findings
from sequencer.canary._pace import Pace
from sequencer.canary._rehearsal import ContinueFrom, rehearse_in_process, rehearse_transfer
from sequencer.canary._report import CanaryReport, MessageCount, Rehearsal, Round, invariant_of
from sequencer.canary._round import Begin, Result, RoundRunner, RoundSettings
from sequencer.canary._running_round import RunningRound
from sequencer.canary._workers import LocalWorker, StartWorker
from sequencer.canary.decoding import NO_CLASSES, Classes
from sequencer.canary.differences import Difference, What
from sequencer.state_machine import Kernel, StateMachine
from sequencer.state_machine.exports import Query
from sequencer.types import Position

_ROUNDS_KEPT: Final = 8
_RUNNING_MAX: Final = 3
"""Rounds that may have a worker at the same time, each with a copy of the state."""
_BUSY_BYTES: Final = 64 << 10
"""Lag of a worker from which on its caller should look for results more often."""
_KILLS_MAX: Final = 3
"""Rounds in a row whose process was killed. A single kill may have any cause, and only costs its round."""
_STUCK_S: Final = 10.0

Apply = Callable[[Any, bytes, Position], object]
"""Applies frames to a kernel."""


class Trial(Findings):
    """Trial of a new version.

    Args:
        service: Id of the service.
        machines: State machines of the new version and of previous ones, for names in reports.
        expectations: Intended differences.
        apply: Applies frames to the new version; a caller may measure the time.
        clock: Monotonic clock, in seconds.
        reads: Newest schema version that the new version reads, by schema id.
        take_timings: Returns the times that `apply` has measured since the last call, in the worker.
        start_worker: Starts the worker of a round.
        declared: Classes of outputs that the state machines may lack, by schema id and version; it may grow.

    Attributes:
        rehearsal: Newest rehearsal of the switch.
        pace: Limit for requests of rounds.
        revision: Rises with each listed round, and with each finding about the state.
        timings: Newest results of `take_timings`.
    """

    def __init__(
        self,
        service: int,
        machines: Sequence[type[StateMachine]],
        expectations: Sequence[Expectation] = (),
        *,
        apply: Apply = Kernel.apply_frames,
        clock: Callable[[], float] = time.perf_counter,
        reads: Mapping[int, int] = MappingProxyType({}),
        take_timings: Callable[[], list[float]] = list,
        start_worker: StartWorker = LocalWorker,
        declared: Classes = NO_CLASSES,
    ) -> None:
        check_bounds(expectations, [one._spec.name for one in machines])
        super().__init__(service, decoding_of(machines, declared), expectations)
        self._settings = RoundSettings(
            service=service,
            decoding=self._decoding,
            expectations=expectations,
            reads=reads,
            apply=apply,
            take_timings=take_timings,
            clock=clock,
        )
        self._clock, self._start_worker = clock, start_worker
        self._kills = 0
        self._running: list[RunningRound] = []
        self._listed: dict[int, tuple[Round, float]] = {}
        """Rounds by request, each with its `current_s`."""
        self._requests: list[int] = []
        """Positions of the requests whose export has not arrived."""
        self._backlog = Backlog()
        self._read_to = self._continues = self._newest_request = 0
        self._has_missed = False
        self._violations: list[str] = []
        self.rehearsal: Rehearsal | None = None
        self.revision = 0
        self.pace = Pace(0.0)
        self.timings: deque[float] = deque(maxlen=10_000)

    # Results.

    @property
    def rounds(self) -> list[Round]:
        """The last rounds, oldest first."""
        now_s = self._clock()
        return [msgspec.structs.replace(one, age_s=now_s - since_s) for one, since_s in self._listed.values()]

    @property
    def has_rounds(self) -> bool:
        """Whether any round is listed."""
        return bool(self._listed)

    @property
    def has_begun(self) -> bool:
        """Whether a round has its state, so that later inputs are compared, or has failed to get it."""
        return bool(self._running or self._listed)

    @property
    def violations(self) -> list[str]:
        """Invariants that the new code has broken, and those that the newest converted state violates."""
        return list(({invariant_of(one): one for one in self._violations} | self.broken).values())

    @property
    def problem(self) -> str:
        """Why the new version cannot continue the state at the moment; empty if it can."""
        for one in self._running:
            if one.applying_s > _STUCK_S:
                return f"its code has not returned from the inputs behind position {one.applied} for {_STUCK_S:.0f} s"
        if self._kills >= _KILLS_MAX:
            return (
                "the process that runs its code is killed again and again, probably for lack of memory; "
                "look for a leak, or give the replica more memory"
            )
        return "" if self.rehearsal is None else self.rehearsal.problem

    @property
    def overdue_at(self) -> int | None:
        """Position behind which the new code takes unusually long; None if it does not. This may become a `problem`."""
        return next((one.applied for one in self._running if one.is_overdue), None)

    # What the trial needs from its caller.

    @property
    def wants_round(self) -> bool:
        """Whether a round is due. It stays due while its request is unanswered."""
        if self._clock() < self.pace.next_s or len(self._running) > 1:
            return False
        if not self._running or self._requests:
            return True
        only = self._running[0]
        return only.round.request in self._listed and (only.newest.has_changed or self._has_missed)

    @property
    def has_room(self) -> bool:
        """Whether a round can begin now."""
        return len(self._running) < _RUNNING_MAX

    @property
    def is_busy(self) -> bool:
        """Whether a worker is about to return news."""
        working = [one for one in self._running if one.owed]
        is_changing = len(self._running) > 1
        return any(
            is_changing or one.begun is None or one.sent - one.applied >= _BUSY_BYTES for one in working
        )

    def take_missing(self) -> Position | None:
        """Return the position from which the caller must read the log again, once; None if nothing is missing."""
        backlog = self._backlog
        if not self._running or backlog.end >= self._read_to or not backlog.has_room:
            return None
        self._read_to = backlog.end
        return backlog.end

    # An observer without markers.

    def read(self, observer: Kernel, frames: bytes, at: Position) -> None:
        """Compare a part of the log, which an observer has already applied; then do what `turn` does."""
        self.take(frames, at)
        self.turn(observer)

    def turn(self, observer: Kernel) -> None:
        """Begin a round at the position of an observer, if one is due. Replicas use markers instead."""
        if not observer.is_observer:
            return
        self.follow(observer.acting.version)
        self.work()
        if self.wants_round:
            self.begin_in_process(observer, observer.position)
            self.sample(observer.position, ())
            self.work()

    # Following the service.

    def resume(self, report: CanaryReport) -> None:
        """Keep what the same code has found before a restart, as long as the same version is active."""
        super().resume(report)
        self._continues = report.continues

    def follow(self, version: int) -> None:
        """Name the active version. If it is another one, the trial begins from nothing."""
        if version != self._continues:
            self.restart()
            self._forget()
            self._continues, self._violations, self.rehearsal = version, [], None

    def restart(self) -> None:
        """End all workers, because the log does not continue for them. The findings stay."""
        self._end_rounds()
        self._listed.clear()
        self._requests.clear()
        self._backlog.restart(0)
        self.pace.next_s = -math.inf

    def _end_rounds(self) -> None:
        """End all workers. The listed rounds stay, and another one is due."""
        while self._running:
            self._abandon(self._running[0])

    def take(self, frames: bytes, at: Position) -> None:
        """Take the next part of the log; `work` compares it."""
        if not self._running and self._backlog.start == self._backlog.end:
            self._backlog.restart(at)
        self._read_to = at + len(frames)
        if self._running or self._requests:
            self._backlog.add(frames, at)

    def repeat(self) -> None:
        """Make another round due, although the state has not changed."""
        self._has_missed = True

    def expect(self, request: int) -> bool:
        """Note a request for an export, before `take` gets its frame; return False if it is known already."""
        if request <= self._newest_request:
            return False
        self._newest_request = request
        self._requests.append(request)
        return True

    def refuse(self, failed: Round) -> None:
        """List a round whose export has failed."""
        self._answered(failed.request)
        self._has_missed = True
        self._list(failed, Rehearsal(seconds=0.0, problem=failed.problem), self._clock())
        self.pace.spend(self._clock(), cost_s=failed.export_s, size=0)

    # Beginning a round.

    def begin_transfer(
        self, begun: Round, data: bytes, continue_from: ContinueFrom, size: int | None = None
    ) -> None:
        """Begin a round from an export, if `has_room`.

        Args:
            begun: The round, as far as it is known before the conversion.
            continue_from: Converts an export to a silent kernel of the new version.
            size: Bytes that each round adds to the log or the stores; by default those of `data`.
        """
        self._answered(begun.request)

        def make(_is_copy: bool) -> RoundRunner:
            return RoundRunner(
                self._settings, lambda _: rehearse_transfer(data, continue_from, self._clock), begun.request
            )

        self._begin(begun, make, len(data) if size is None else size).send(Begin())

    def begin_in_process(self, observer: Kernel, request: int) -> None:
        """Take a copy of an observer that stands at a marker. Its round waits for `sample`."""
        if not self.has_room:
            # Other replicas have this round, so they need another one in common with this replica.
            self._has_missed = True
            return
        self._decoding.learn(observer.emitted_schemas)

        def make(is_copy: bool) -> RoundRunner:
            own = observer if is_copy else observer.copy()
            return RoundRunner(self._settings, partial(rehearse_in_process, own, clock=self._clock), request)

        begun = Round(request=request, epoch=observer.epoch, position=observer.position, method="in_process")
        self._begin(begun, make, 0)

    def sample(self, request: int, queries: Sequence[Query]) -> None:
        """Name the queries for the rounds of an observer, up to that of a request."""
        for one in self._running:
            if one.round.request <= request and one.begun is None and not one.owed:
                one.send(Begin(queries))

    def _begin(self, begun: Round, make: Callable[[bool], RoundRunner], size: int) -> RunningRound:
        position = begun.position
        for one in [one for one in self._running if max(one.sent, one.round.position) > position]:
            self._abandon(one)
        if position < self._backlog.start or not (self._running or self._backlog.start < self._backlog.end):
            self._backlog.restart(position)
        self._has_missed = False
        running = RunningRound(begun, self._start_worker(make), size, self._clock)
        self._running.append(running)
        return running

    def _answered(self, request: int) -> None:
        self._newest_request = max(self._newest_request, request)
        self._requests = [one for one in self._requests if one > request]

    # Working.

    def work(self) -> None:
        """Pass the log to the workers, and take their results."""
        while any([self._serve(one) for one in list(self._running)]):  # noqa: C419  # each one is served
            pass
        if self._running:
            self._publish(self._running[0])
        needed = (*(one.sent for one in self._running), *self._requests)
        self._backlog.drop_before(min(needed, default=self._backlog.end))

    def _serve(self, one: RunningRound) -> bool:
        """Send the commands that are due, and take the results; return whether there were any."""
        if one.begun is not None and one in self._running:
            following = next(iter(self._running[self._running.index(one) + 1 :]), None)
            one.feed(self._backlog, min((*self._requests, self._backlog.end)), following)
        results = one.worker.poll()
        for result in results:
            if one in self._running:
                self._take(one, result)
        return bool(results) and not one.owed

    def _take(self, one: RunningRound, result: Result) -> None:
        if result.failure:
            self._on_failure(one, result)
            return
        one.take(result)
        self._add(result, one.messages)
        self.timings.extend(result.timings)
        if (begun := result.begun) is not None:
            cost_s = one.round.export_s + one.round.transfer_s + begun.cost_s
            self.pace.spend(self._clock(), cost_s=cost_s, size=one.size)
        if result.is_over:
            self._on_end(one, result)

    def _on_end(self, one: RunningRound, result: Result) -> None:
        # If the active version's state violates an invariant as well, the new code is not to blame.
        begun = (other.begun for other in self._running if other.begun is not None)
        excused = {invariant_of(text) for other in begun for text in other.violations}
        for text in result.violations:
            if invariant_of(text) not in excused:
                self.broken.setdefault(invariant_of(text), text + BROKEN)
        self._confirm(one.messages)
        self._kills = 0
        self.revision += 1
        self._running.remove(one)
        one.worker.close()

    def _on_failure(self, one: RunningRound, result: Result) -> None:
        if one.begun is None:
            self._abandon(one)
            self.refuse(
                msgspec.structs.replace(one.round, problem=f"the rehearsal has failed: {result.failure}")
            )
            return
        self._abandon(one)
        self._has_missed = True
        if result.is_killed:
            self._kills += 1
        else:
            detail = f"{result.failure}, at this position or soon behind it"
            at, epoch = one.applied, one.round.epoch
            stop = Difference(what=What.STOP, position=at, cause=at, epoch=epoch, k=0, detail=detail)
            count = MessageCount(name="unknown", compared=1, differing=1)
            self._add(Result(messages={-1: count}, differences=[stop]), {})

    def _abandon(self, one: RunningRound) -> None:
        self._withdraw(one.messages)
        self._running.remove(one)
        one.worker.close()

    def _publish(self, one: RunningRound) -> None:
        """List the oldest running round, once it has seen all inputs before its marker."""
        begun = one.begun
        if begun is None or one.applied < one.round.request:
            return
        if not one.newest.has_changed and one.applied >= self._read_to:
            one.current_s = self._clock()
        found = msgspec.structs.replace(one.round, problem=begun.problem or one.newest.unreadable)
        rehearsal = Rehearsal(
            seconds=found.pause_s, problem=found.problem, lost=begun.lost_back, way_back=begun.way_back
        )
        self._list(found, rehearsal, one.current_s)
        self._violations = begun.violations
        if self.since is None and not begun.problem:
            self.since = Position(found.position)

    def _list(self, found: Round, rehearsal: Rehearsal, current_s: float) -> None:
        is_new = found.request not in self._listed
        self._listed[found.request] = found, current_s
        if is_new:
            self.revision += 1
            self._listed = dict(sorted(self._listed.items())[-_ROUNDS_KEPT:])
        if found.request == next(reversed(self._listed)):
            self.rehearsal = rehearsal
