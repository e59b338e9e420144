"""Verdicts on the pace of one service: stuck, lagging, growing backlog, slowing handler, busy, and slow replica."""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

from sequencer._problems import Step
from sequencer._text._units import duration_text, span_text
from sequencer.performance._handlers import (
    PERIODS,
    Slowdown,
    find_slowdown,
    handler_figures,
    is_noticeable,
    level_s,
    may_matter,
    periods_of,
    same_run,
)
from sequencer.performance._stalls import explain_stall
from sequencer.performance._verdicts import make_verdict
from sequencer.performance._window import FRESH_S, Window
from sequencer.performance._words import number_text, share_text
from sequencer.performance.trend import find_trend
from sequencer.performance.values import HandlerFigures, PerformanceVerdict, ReplicaFigures, VerdictKind

_PRESENT_S: Final = 10.0
_STUCK_S: Final = 2.5
_LAGGING: Final = ((5.0, 3.0, 1.5), (1.0, 1.0, 30.0))
"""Each rule for a lagging replica has its least lag now, its least recent lag, and how long that must have lasted."""
_BACKLOG_S: Final = 0.5
_STEADY: Final = 0.8
_BUSY: Final = 0.8
_BUSY_S: Final = 60.0
_REPLICA_STUCK_S: Final = 10.0
_REPLICA_CATCHES_UP_S: Final = 60.0
_REPLICA_RATIO: Final = 2.0
_STARVED: Final = 0.3
_SWEEP: Final = Step("{command} shows how much one core can take.", "bench", ("--sweep",))


class Pace:
    """Judges one service whose replicas have sent enough samples.

    Attributes:
        replicas: Figures of each replica, by its number.
        deciding: The replica that sets the pace. If an answer needs `agree` replicas, it is the last of the `agree`
            fastest ones.
    """

    def __init__(self, window: Window) -> None:
        self._window, self._name = window, window.now.name
        self._stalled = {replica: window.stalled_s(replica) for replica in window.arrivals}
        self.replicas = {replica: self._figures(replica) for replica in window.arrivals}

        def slowness(one: ReplicaFigures) -> tuple[bool, bool, float]:
            return self._stalled[one.replica] >= _STUCK_S, one.age_s > FRESH_S, one.behind_s

        ranked = sorted(self.replicas.values(), key=slowness)
        self.deciding = ranked[min(window.now.agree, len(ranked)) - 1]
        self._periods = {
            replica: {
                name: periods_of(window.arrivals[replica], name)
                for name in {
                    it.name for one in self.replicas.values() for it in one.handlers if may_matter(it)
                }
            }
            for replica in window.fresh
        }

    @property
    def may_lag(self) -> bool:
        """Whether the service is far behind, or its lag is unknown because the waiting inputs precede the window."""
        sample = self._window.arrivals[self.deciding.replica][-1].sample
        return sample.position < self._window.first_commit or self.deciding.behind_s >= _LAGGING[0][0]

    def verdicts(self) -> Iterator[PerformanceVerdict]:
        """Return the most serious verdict on the whole service, and verdicts on other handlers and on replicas."""
        if (stuck := self._stuck()) is not None:
            yield stuck
            return
        if self.deciding.age_s > FRESH_S:
            return
        slowdowns = self._slowdowns()
        if (behind := self._behind(slowdowns)) is not None:
            yield behind
        else:
            yield from filter(None, map(self._slow_replica, self.replicas.values()))
        yield from (self._slowing(one) for one in slowdowns if behind is None or one.name != behind.handler)
        if behind is None and not slowdowns and (busy := self._busy()) is not None:
            yield busy

    def _figures(self, replica: int) -> ReplicaFigures:
        window = self._window
        handlers = handler_figures(window.recent(replica, _PRESENT_S if replica in window.fresh else 0.0))
        behind_s, backlog = window.lag(replica)
        return ReplicaFigures(
            replica=replica,
            age_s=window.age_s(replica),
            behind_s=behind_s,
            backlog=backlog,
            busy=min(1.0, sum(one.share for one in handlers)),
            memory_bytes=window.arrivals[replica][-1].sample.memory_bytes,
            handlers=tuple(handlers),
        )

    # The whole service.

    def _stuck(self) -> PerformanceVerdict | None:
        replica, window = self.deciding.replica, self._window
        if self._stalled[replica] < _STUCK_S or window.may_have_ended(replica):
            return None
        why, handler, steps = explain_stall(window, replica)
        waits = f"; its oldest input has waited for {duration_text(self.deciding.behind_s)}"
        text = f"{self._name} is stuck: {why}{waits if self.deciding.behind_s else ''}."
        return self._verdict(VerdictKind.STUCK, text, steps, handler, is_critical=True)

    def _behind(self, slowdowns: list[Slowdown]) -> PerformanceVerdict | None:
        replica = self.deciding.replica
        if self._lags(replica):
            kind, text = VerdictKind.LAGGING, f"{self._name} is {self._lag_text(replica)}"
        elif (per_s := self._backlog_per_s(replica)) > 0:
            kind = VerdictKind.GROWING_BACKLOG
            text = (
                f"The backlog of {self._name} grows by {number_text(per_s)} inputs per second, "
                f"and the oldest has waited for {duration_text(self.deciding.behind_s)}"
            )
        else:
            return None
        cause, handler, steps = self._cause(self.deciding, slowdowns)
        return self._verdict(
            kind, f"{text}; {cause}.", steps, handler, is_critical=kind is VerdictKind.LAGGING
        )

    def _slowdowns(self) -> list[Slowdown]:
        """Return the handlers that have slowed in each replica with enough samples; the costliest comes first."""
        found = []
        for name in (one.name for one in self.deciding.handlers):
            histories = [
                periods for one in self._periods.values() if len(periods := one.get(name, ())) > PERIODS
            ]
            longest = max(map(len, histories), default=0)
            judged = [find_slowdown(name, one) for one in histories if 2 * len(one) >= longest]
            if judged and all(judged):
                found.append(min(filter(None, judged), key=lambda one: one.ratio))
        return found

    def _slowing(self, slowdown: Slowdown) -> PerformanceVerdict:
        busy = self.deciding.busy
        text = f"In {self._name}, {_slowdown_text(slowdown)}. The handlers use {share_text(busy)} of a core"
        if slowdown.share_per_s and busy < 1 and (left_s := (1 - busy) / slowdown.share_per_s) < 3600:
            text += f", and will need all of it in about {span_text(left_s)}"
        return self._verdict(
            VerdictKind.SLOWING_HANDLER, f"{text}.", _slowdown_steps(slowdown), slowdown.name
        )

    def _busy(self) -> PerformanceVerdict | None:
        arrivals = same_run(self._window.recent(self.deciding.replica, _BUSY_S))
        if self.deciding.busy < _BUSY or arrivals[-1].at_s - arrivals[0].at_s < _BUSY_S:
            return None
        parts = pairwise(arrivals[:: max(1, len(arrivals) // 6)])
        if any(sum(one.share for one in handler_figures(part)) < _BUSY for part in parts):
            return None
        top = self.deciding.handlers[0]
        text = (
            f"The handlers of {self._name} use {share_text(self.deciding.busy)} of a core; {_cost_text(top)}."
        )
        steps = Step(f"Make `{top.name}` faster, or split the service."), _SWEEP
        return self._verdict(VerdictKind.BUSY, text, steps, top.name)

    # One replica.

    def _slow_replica(self, figures: ReplicaFigures) -> PerformanceVerdict | None:
        replica, window = figures.replica, self._window
        if figures is self.deciding and len(self.replicas) == 1:
            return None
        subject, handler = f"Replica {replica} of {self._name}", ""
        advice = "Compare its host and its CPU limit with those of the other replicas."
        is_there = figures.age_s <= FRESH_S or replica in window.now.connected
        if self._stalled[replica] >= _REPLICA_STUCK_S and is_there:
            why, handler, _ = explain_stall(window, replica)
            text, advice = (
                f"{subject} is stuck, and the others are not: {why}.",
                "Look at its log, and restart it.",
            )
        elif figures.age_s > FRESH_S:
            return None
        elif self._lags(replica) and self._is_left_behind(replica):
            text = f"{subject} is {self._lag_text(replica)}, and the others are not; {self._cause(figures, [])[0]}."
        elif (slower := self._slower_handler(figures)) is not None:
            handler, own_s, other_s = slower
            own, other = duration_text(own_s), duration_text(other_s)
            text = f"{subject} is slow: `{handler}` takes {own} there, and {other} elsewhere."
        else:
            return None
        return self._verdict(VerdictKind.SLOW_REPLICA, text, [Step(advice)], handler, replica=replica)

    def _is_left_behind(self, replica: int) -> bool:
        """Return whether a replica's lag grows, or lasts longer than the usual catch-up after a start."""
        if self._has_been_behind(replica, 1.0, _REPLICA_CATCHES_UP_S):
            return True
        return self._has_been_behind(replica, 1.0, _PRESENT_S) and self._lag_slopes(replica)[0] > 0

    def _slower_handler(self, figures: ReplicaFigures) -> tuple[str, float, float] | None:
        for handler in figures.handlers:
            levels = {
                replica: periods
                for replica, one in self._periods.items()
                if len(periods := one.get(handler.name, ())) >= PERIODS
            }
            if (own := levels.pop(figures.replica, None)) is None or not levels:
                continue
            own_s, other_s = (
                level_s(own),
                min(max(it.mean_s for it in one[:PERIODS]) for one in levels.values()),
            )
            if own_s >= _REPLICA_RATIO * other_s and is_noticeable(own_s - other_s, handler.per_s):
                return handler.name, own_s, other_s
        return None

    # Lag.

    def _lags(self, replica: int) -> bool:
        behind_s = self.replicas[replica].behind_s
        return any(behind_s >= now_s and self._has_been_behind(replica, *past) for now_s, *past in _LAGGING)

    def _has_been_behind(self, replica: int, least_s: float, span_s: float) -> bool:
        arrivals = self._window.recent(replica, span_s)
        is_long_enough = arrivals[-1].at_s - arrivals[0].at_s >= span_s
        return is_long_enough and all(self._window.lag_at(one).behind_s >= least_s for one in arrivals)

    def _lag_slopes(self, replica: int) -> tuple[float, float]:
        """Return the growth of the backlog per second, and how steadily the age of the oldest input rises."""
        lags = [(one.at_s, self._window.lag_at(one)) for one in self._window.recent(replica, _PRESENT_S)]
        backlog = find_trend([(at_s, lag.backlog) for at_s, lag in lags])
        return backlog.slope, find_trend([(at_s, lag.behind_s) for at_s, lag in lags]).agreement

    def _backlog_per_s(self, replica: int) -> float:
        if self.replicas[replica].behind_s < _BACKLOG_S or not self._has_been_behind(
            replica, 1e-9, _PRESENT_S
        ):
            return 0.0
        per_s, agreement = self._lag_slopes(replica)
        return per_s if agreement >= _STEADY else 0.0

    def _lag_text(self, replica: int) -> str:
        figures, (per_s, _) = self.replicas[replica], self._lag_slopes(replica)
        noticeable = 0.02 * sum(one.per_s for one in figures.handlers)
        direction = (
            " and falling back" if per_s > noticeable else " but catching up" if per_s < -noticeable else ""
        )
        return f"{duration_text(figures.behind_s)} behind{direction}"

    def _cause(self, figures: ReplicaFigures, slowdowns: list[Slowdown]) -> tuple[str, str, list[Step]]:
        """Return why a replica is behind, as a clause; the handler; and the steps."""
        recent = same_run(self._window.recent(figures.replica, _PRESENT_S))
        first, last = recent[0], recent[-1]
        waited = (last.sample.waited_s - first.sample.waited_s) / max(1.0, last.at_s - first.at_s)
        starved = f"replica {figures.replica} waits for a core {share_text(waited)} of the time"
        core = Step(f"Give replica {figures.replica} a core of its own, or raise its CPU limit.")
        also, first_steps = (f", and {starved}", [core]) if waited >= _STARVED else ("", [])
        shares = {one.name: one.share for one in figures.handlers}
        if (
            slowdown := next((one for one in slowdowns if shares[one.name] >= figures.busy / 4), None)
        ) is not None:
            return _slowdown_text(slowdown) + also, slowdown.name, first_steps + _slowdown_steps(slowdown)
        if figures.busy >= max(0.1, (1 - waited) / 2):
            top = figures.handlers[0]
            faster = Step(f"Make `{top.name}` faster, send fewer inputs, or split the service.")
            return _cost_text(top) + also, top.name, [*first_steps, faster, _SWEEP]
        if waited >= _STARVED:
            return starved, "", [core]
        name, count = Counter(one.sample.running for one in recent).most_common(1)[0]
        if name and count > len(recent) / 2:
            advice = f"Look for calls in `{name}` that wait, such as those of libraries with threads, and for swapping."
            return f"`{name}` runs most of the time, but waits instead of computing", name, [Step(advice)]
        advice = f"Look at the log of replica {figures.replica}: queries, snapshots or reading the log take its time."
        return f"its handlers use only {share_text(figures.busy)} of a core", "", [Step(advice)]

    def _verdict(
        self,
        kind: VerdictKind,
        text: str,
        steps: Sequence[Step],
        handler: str,
        *,
        is_critical: bool = False,
        replica: int | None = None,
    ) -> PerformanceVerdict:
        figures = self.deciding if replica is None else self.replicas[replica]
        return make_verdict(
            kind,
            text,
            steps,
            is_critical=is_critical,
            service=self._name,
            replica=replica,
            handler=handler,
            behind_s=figures.behind_s,
            backlog=figures.backlog,
            busy=figures.busy,
        )


def _cost_text(handler: HandlerFigures) -> str:
    return f"`{handler.name}` takes {duration_text(handler.mean_s or 0)}, {number_text(handler.per_s)} times per second"


def _slowdown_text(slowdown: Slowdown) -> str:
    ratio, ago = number_text(slowdown.ratio), span_text(slowdown.ago_s)
    return f"`{slowdown.name}` takes {duration_text(slowdown.mean_s)}, {ratio} times as long as {ago} ago"


def _slowdown_steps(slowdown: Slowdown) -> list[Step]:
    return [
        Step(f"Look for work in `{slowdown.name}` that grows with the state, or for larger inputs."),
        Step("{command} runs the same inputs on your own host, for a profiler.", "replay"),
    ]
