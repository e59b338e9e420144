"""When a replica answers a query: once its state has reached the position, in order, for a limited time, or never.

Input: handwritten queries, a fake kernel at a fixed position, and a fake native client that records the answers. The
test sets the time. A real leader cannot provide this input: it limits the queries that it gives to one replica, and
hides a refusal by asking another one. `test_host.py` has queries on a stepped cluster.
"""

from typing import Any, cast

from sequencer.errors import RejectedError
from sequencer.service import Mode
from sequencer.service._queries import ANSWER_BYTES_MAX, TURN_S, WAITING_MAX, QueryQueue
from sequencer.types import Position

QUERY = (7, 1, b"question")


class FakeKernel:
    """Has a fixed position, and returns it in its answers.

    Attributes:
        position: Everything before it is applied.
        stopped: Error that has stopped it.
        size: Size of an answer in bytes; 0 refuses the query.
    """

    def __init__(self, position: int) -> None:
        self.position = position
        self.stopped: Exception | None = None
        self.is_in_charge = True
        self.size = 8

    def answer(self, schema_id: int, version: int, payload: bytes) -> tuple[int, int, int, bytes]:
        """Return an answer, or raise a refusal."""
        assert (schema_id, version, payload) == QUERY
        if self.size == 0:
            raise RejectedError("it has no answer", kind="query_failed")
        return 8, 2, self.position, b"a" * self.size


class FakeNative:
    """Records answers: the query's id, and position and end of the state or the name of the refusal."""

    def __init__(self) -> None:
        self.said: list[tuple[int, object]] = []

    def answer_query(
        self,
        query_id: int,
        position: int,
        payload: bytes,
        *,
        applied: int,
        schema_id: int,
        schema_version: int,
    ) -> None:
        """Record an answer."""
        assert (payload[:1], schema_id, schema_version) == (b"a", 8, 2)
        self.said.append((query_id, (position, applied)))

    def refuse_query(self, query_id: int, outcome: str, sentence: str) -> None:
        """Record a refusal."""
        assert sentence
        self.said.append((query_id, outcome))


class Clock:
    """A clock that advances by a fixed step with each call."""

    def __init__(self, step_s: float) -> None:
        self.now_s = 0.0
        self.step_s = step_s

    def __call__(self) -> float:
        """Advance the clock, and return the time."""
        self.now_s += self.step_s
        return self.now_s


def make(position: int, *, step_s: float = 0.0) -> tuple[QueryQueue, FakeKernel, FakeNative]:
    kernel, native = FakeKernel(position), FakeNative()
    return QueryQueue(cast(Any, native), cast(Any, kernel), clock=Clock(step_s)), kernel, native


def ask(queries: QueryQueue, query_id: int, at_least: int, *, now_s: float = 0.0) -> None:
    queries.on_wanted(query_id, at_least, 1000, QUERY, now_s)


def test_each_is_answered_once_the_frame_that_holds_its_position_is_applied() -> None:
    queries, kernel, native = make(200)
    for query_id, at_least in enumerate([300, 100, 199, 200, 260]):
        ask(queries, query_id, at_least)
    assert queries.is_due(Mode.RUNNING)
    queries.turn(0.1, Mode.RUNNING)
    # The start of the last frame is not known yet, so the answers contain a position inside of it.
    assert native.said == [(1, (192, 200)), (2, (192, 200))]
    assert not queries.is_due(Mode.RUNNING)
    kernel.position = 264
    queries.applied(Position(200))
    queries.turn(0.2, Mode.RUNNING)
    assert native.said[2:] == [(3, (200, 264)), (4, (200, 264))]
    assert (len(queries), queries.outcomes) == (1, {"answered": 4})


def test_what_came_too_late_is_dropped_and_makes_room() -> None:
    queries, kernel, native = make(200)
    for query_id in range(WAITING_MAX):
        ask(queries, query_id, 300)
    ask(queries, 5000, 100)
    assert native.said == [(5000, "replica_busy")]
    queries.turn(0.9, Mode.RUNNING)
    assert len(queries) == WAITING_MAX
    queries.turn(1.0, Mode.RUNNING)
    assert len(queries) == 0
    ask(queries, 5001, 300, now_s=1.0)
    kernel.position = 400
    queries.turn(2.0, Mode.RUNNING)
    assert native.said == [(5000, "replica_busy")]
    assert queries.outcomes["late"] == 1


def test_a_turn_is_short_and_the_rest_follows() -> None:
    queries, _, native = make(200, step_s=TURN_S / 2)
    for query_id in range(5):
        ask(queries, query_id, 100)
    queries.turn(0.0, Mode.RUNNING)
    assert [query_id for query_id, _ in native.said] == [0, 1]
    assert queries.is_due(Mode.RUNNING)
    for _ in range(2):
        queries.turn(0.0, Mode.RUNNING)
    assert [query_id for query_id, _ in native.said] == [0, 1, 2, 3, 4]
    assert not queries.is_due(Mode.RUNNING)


def test_what_has_no_answer_is_refused() -> None:
    queries, kernel, native = make(200)
    kernel.size = 0
    ask(queries, 1, 100)
    queries.turn(0.0, Mode.RUNNING)
    kernel.size = ANSWER_BYTES_MAX + 1
    ask(queries, 2, 100)
    queries.turn(0.0, Mode.RUNNING)
    assert native.said == [(1, "query_failed"), (2, "answer_too_large")]


def test_a_replica_that_has_stopped_or_differs_says_so_at_once() -> None:
    queries, kernel, native = make(200)
    ask(queries, 1, 1000)
    kernel.stopped = RuntimeError("in front of an input")
    assert queries.is_due(Mode.STOPPED)
    queries.turn(0.0, Mode.STOPPED)
    kernel.stopped = None
    ask(queries, 2, 0)
    queries.turn(0.0, Mode.DIVERGED)
    assert native.said == [(1, "service_stopped"), (2, "replica_busy")]
    restored = FakeKernel(0)
    queries.replace(cast(Any, restored))
    ask(queries, 3, 0)
    assert not queries.is_due(Mode.RUNNING), "nothing is applied"
