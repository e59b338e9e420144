"""Answers queries that the leader forwards, as soon as the state is new enough.

1. A query waits until the frame at its position has been applied. The queue is bounded and ordered by that position.
2. Queries are answered between two parts of the log, for a limited time in each turn, because outputs have priority.
3. A query is dropped at its deadline, when the client gives up as well. A replica whose mode allows no answers refuses
   its queries, so that the leader asks another one.

Invariant: a version answers only from a state in one of its own epochs. Elsewhere its state is not the service's: the
previous version keeps applying messages behind a promotion, with its own rules. Clients repeat the refused queries.
"""

import heapq
from collections.abc import Callable
from itertools import zip_longest
from typing import Final, NamedTuple

from sequencer._native import Client as NativeClient
from sequencer.errors import RejectedError
from sequencer.service._mode import Mode
from sequencer.service._native_kernel import NativeKernel
from sequencer.state_machine import Kernel
from sequencer.state_machine.exports import Query
from sequencer.types import Position

WAITING_MAX: Final = 1024
"""Maximum length of the queue; a leader has at most a quarter of it pending at one replica."""
ANSWER_BYTES_MAX: Final = 1 << 20
TURN_S: Final = 0.002
"""Time per turn after which outputs continue; a single answer may take longer."""
_SENTENCE_CHARACTERS: Final = 500
_ALIGNMENT: Final = 8
_SAMPLES_MAX: Final = 64
_SAMPLES_PER_TYPE: Final = 16
_SAMPLE_BYTES_MAX: Final = 4096


class _WaitingQuery(NamedTuple):
    at_least: int
    number: int
    """Number of its arrival: queries for the same position are answered in this order."""
    deadline_s: float
    id: int
    query: Query


class QueryQueue:
    """Queue of forwarded queries. Times are in seconds of a monotonic clock.

    Args:
        clock: Clock that limits the time for answers.

    Attributes:
        outcomes: Number of finished queries, by outcome.
    """

    def __init__(
        self,
        native: NativeClient,
        kernel: Kernel | NativeKernel,
        *,
        clock: Callable[[], float],
    ) -> None:
        self._native = native
        self._clock = clock
        self._waiting: list[_WaitingQuery] = []
        self._arrived = 0
        self.running: tuple[int, float] | None = None
        """Id of the query whose method runs, and the time that its sender still waited when it began."""
        self._recent: dict[int, dict[Query, None]] = {}
        """Different queries that were answered last, oldest first, by schema id."""
        self.outcomes: dict[str, int] = {}
        self.replace(kernel)

    def __len__(self) -> int:
        return len(self._waiting)

    def sample(self) -> list[Query]:
        """Return different recent queries of each type, so that a canary can compare its answers."""
        rows = zip_longest(*(reversed(queries) for queries in self._recent.values()))
        return [query for row in rows for query in row if query is not None][:_SAMPLES_MAX]

    def _remember(self, query: Query) -> None:
        recent = self._recent.setdefault(query[0], {})
        recent.pop(query, None)
        recent[query] = None
        if len(recent) > _SAMPLES_PER_TYPE:
            del recent[next(iter(recent))]

    def replace(self, kernel: Kernel | NativeKernel) -> None:
        """Continue with a restored kernel."""
        self._kernel = kernel
        self.applied(None)

    def applied(self, newest: Position | None) -> None:
        """Record the position of the newest applied frame; None if it is unknown."""
        # If it is unknown, a position inside of that frame replaces it.
        self._newest = Position(max(0, self._kernel.position - _ALIGNMENT)) if newest is None else newest

    def on_wanted(self, query_id: int, at_least: int, timeout_ms: int, query: Query, now_s: float) -> None:
        """Queue a query from the leader."""
        if len(self._waiting) >= WAITING_MAX:
            self._refuse(query_id, "replica_busy", f"this replica already has {WAITING_MAX} pending queries")
            return
        self._arrived += 1
        one = _WaitingQuery(at_least, self._arrived, now_s + timeout_ms / 1000, query_id, query)
        heapq.heappush(self._waiting, one)

    def turn(self, now_s: float, mode: Mode) -> None:
        """Answer the queries whose state is ready."""
        waiting, kernel = self._waiting, self._kernel
        if not waiting:
            return
        # fault: old-version-answers-queries/2
        why = self._why_not(mode)
        end_s = self._clock() + TURN_S
        # fault: old-version-answers-queries/3
        while waiting and (why is not None or waiting[0].at_least < kernel.position):
            one = heapq.heappop(waiting)
            if now_s >= one.deadline_s:
                self._count("late")
            elif why is not None:
                self._refuse(one.id, *why)
            else:
                self.running = one.id, one.deadline_s - now_s
                self._answer(one)
                self.running = None
            if self._clock() >= end_s:
                return
        if len(waiting) == WAITING_MAX:
            # Queries for later positions must not block the queue after their deadline.
            self._waiting = [one for one in waiting if now_s < one.deadline_s]
            heapq.heapify(self._waiting)

    def is_due(self, mode: Mode) -> bool:
        """Return whether a turn would answer a query."""
        if not self._waiting:
            return False
        return self._waiting[0].at_least < self._kernel.position or self._why_not(mode) is not None

    def _why_not(self, mode: Mode) -> tuple[str, str] | None:
        if mode.answers_queries:
            return None
        if (stopped := self._kernel.stopped) is not None:
            return "service_stopped", f"the service has stopped: {stopped}"
        return "replica_busy", f"this replica {mode.description}"

    def _answer(self, one: _WaitingQuery) -> None:
        kernel = self._kernel
        if not kernel.is_in_charge:
            self._refuse(one.id, "replica_busy", f"another version answers at position {kernel.position}")
            return
        try:
            schema_id, version, _, payload = kernel.answer(*one.query)
        except RejectedError as error:
            self._refuse(one.id, error.kind, str(error))
            return
        if len(payload) > ANSWER_BYTES_MAX:
            sentence = (
                f"the answer has {len(payload)} bytes, but the limit is {ANSWER_BYTES_MAX}: request less data"
            )
            self._refuse(one.id, "answer_too_large", sentence)
            return
        # fault: old-version-answers-queries/4
        self._native.answer_query(
            one.id,
            self._newest,
            payload,
            applied=kernel.position,
            schema_id=schema_id,
            schema_version=version,
        )
        self._count("answered")
        if len(one.query[2]) <= _SAMPLE_BYTES_MAX:
            self._remember(one.query)

    def _refuse(self, query_id: int, outcome: str, sentence: str) -> None:
        self._native.refuse_query(query_id, outcome, sentence[:_SENTENCE_CHARACTERS])
        self._count(outcome)

    def _count(self, outcome: str) -> None:
        self.outcomes[outcome] = self.outcomes.get(outcome, 0) + 1
