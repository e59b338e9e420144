"""Delivers to a reader whose handlers return results: several calls at once, each with a deadline.

1. Each request gets a task, which waits for one of `concurrency` places, and then starts the attempts. If the
   wait has left it too little time, it passes the place on.
2. The attempts publish their result, with the request as its cause. If there is none at the deadline, or no further
   attempt may begin, the task publishes the message `unknown`. An attempt that still runs may publish later.
3. The work of the turn waits for the tasks in the order of the log, and moves the cursor behind them.

Invariants:
- The cursor passes a request only when the log has a result or `unknown` for it, and for all earlier requests.
- No attempt begins after the deadline, which counts from the request's time in the log.
- `untried` is published only if no instance has begun an attempt, and none will. So the request must be newer than
  anything that an earlier instance may act on, and the leader's own clock must have passed the deadline. A restored
  cluster has no such proof: the lost history may have made the call, for an earlier attempt of the same command.
"""

import asyncio
import contextlib
import logging
from collections import defaultdict, deque
from collections.abc import Coroutine
from typing import Any, Final

import msgspec

from sequencer._backoff import Backoff
from sequencer.client.messages import encode_message
from sequencer.errors import (
    NotActiveError,
    SequencerError,
    SessionClosedError,
    SkippedError,
    UndecodableError,
)
from sequencer.reader import Checkpoint, Delivery, Reader, StopReading
from sequencer.reader.calling import Caller
from sequencer.reader.calls import Call
from sequencer.reader.dispatch import Handler, Pass
from sequencer.reading._backlog import Backlog
from sequencer.reading._delivering import Deliverer
from sequencer.reading._remedies import Work, asked_wait_s, is_outage, repeated, unpublished
from sequencer.reading._turn import POLL_S, Turn, TurnOver
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import AT, SCHEMA_ID

_LOG = logging.getLogger(__name__)
_WAITING_MAX: Final = 1024
"""Requests whose tasks wait for a place, or for the commit of their result."""
_BACKOFF_S: Final = (0.1, 5.0)
_DURATIONS_MAX: Final = 32


class CallDeliverer(Deliverer):
    """See the module's description."""

    ahead_bytes = 64 << 20
    """While one call hangs, the others go on for this much log."""

    def __init__(self, reader: Reader, call: Caller, calls: dict[int, Call]) -> None:
        super().__init__(reader, call)
        self._calls = calls

    async def _drain(self, turn: Turn, checkpoint: Checkpoint, backlog: Backlog) -> None:
        self._flight = _Flight(self, turn, backlog, self.dispatcher.pass_from(checkpoint, backlog.origins))
        try:
            await self._flight.prepare()
            await super()._drain(turn, checkpoint, backlog)
        finally:
            await self._flight.end()

    def _limit(self) -> int:
        return self._flight.count_done() or 1

    async def _call_handlers(self, run: Pass, inputs: list[Input]) -> None:
        for run.current in inputs:
            await self._flight.result_of(run.current)


class _Flight:
    """The calls of one attempt of the work."""

    def __init__(self, deliverer: CallDeliverer, turn: Turn, backlog: Backlog, run: Pass) -> None:
        self._reader, self._caller, self._calls = deliverer._reader, deliverer._call, deliverer._calls
        self._turn, self._backlog, self._run = turn, backlog, run
        self._places = asyncio.Semaphore(self._reader.concurrency)
        self._requests: dict[int, asyncio.Task[None]] = {}
        """By position: the tasks of the requests that the cursor has not passed."""
        self._tasks: set[asyncio.Task[Any]] = set()
        self._next = 0
        """Index of the next request without a task, among all that the backlog has had."""
        self._is_ended = False
        self._durations: defaultdict[Call, deque[float]] = defaultdict(lambda: deque(maxlen=_DURATIONS_MAX))
        """Seconds of the last attempts with a result."""
        # An instance that has lost the role begins attempts for at most half of its timeout.
        self._alone_ns = turn.log_time_ns + round(turn.settings.timeout_s * 1e9)

    async def prepare(self) -> None:
        """Learn how the services read the results, and begin."""
        if (asking := self._turn.client._classes.prepare(self._turn.session._standing)) is not None:
            await asyncio.wait([asking])
        self._backlog.on_arrival = self._launch
        self._launch()

    def count_done(self) -> int:
        """Return how many of the oldest requests have a result in the log."""
        count = 0
        for task in self._requests.values():
            if not task.done() or task.cancelled() or task.exception() is not None:
                break
            count += 1
        return count

    async def result_of(self, item: Input) -> None:
        """Wait until the oldest request has a result in the log."""
        if item[AT] not in self._requests:
            self._begin(item)
        # fault: cursor-passes-an-open-call
        await self._requests[item[AT]]
        del self._requests[item[AT]]

    async def end(self) -> None:
        """Cancel all calls. Their requests come again, unless the cursor has passed them."""
        self._is_ended = True
        while running := [task for task in self._tasks if task.cancel()]:
            await asyncio.wait(running, timeout=1.0)

    def _launch(self) -> None:
        backlog, most = self._backlog, 2 * self._reader.concurrency + _WAITING_MAX
        while not self._is_ended and len(self._tasks) < most:
            if (index := self._next - backlog.dropped) >= len(backlog.inputs):
                return
            self._begin(backlog.inputs[index])

    def _begin(self, item: Input) -> None:
        self._next += 1
        self._requests[item[AT]] = self._spawn(self._settle(item))

    def _spawn(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        self._tasks.add(task := asyncio.create_task(work))
        task.add_done_callback(self._on_done)
        return task

    def _on_done(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()
        self._launch()

    async def _settle(self, item: Input) -> None:
        """Return once the log has a result or `unknown` for a request."""
        turn, call = self._turn, self._calls[item[SCHEMA_ID]]
        try:
            ((handler, request, delivery),) = self._run.calls([item])
        except UndecodableError:
            if item[AT] in turn.facts.skips:
                return
            raise
        # fault: untried-forgets-earlier-instances
        is_untried = call.untried is not call.unknown and delivery.timestamp_ns > self._alone_ns
        if (left_s := self._left_s(call, delivery)) > 0:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(left_s):
                    if await self._take_place(call, delivery):
                        is_untried = False
                        if await asyncio.shield(self._spawn(self._try(call, handler, request, delivery))):
                            return
        is_untried &= delivery.position not in turn.facts.skips and not turn.facts.restores
        while is_untried and turn.facts.now_ns < delivery.timestamp_ns + call.deadline_ns:  # noqa: ASYNC110  # the turn polls the leader
            await asyncio.sleep(POLL_S)
        # fault: timeout-gives-no-result
        await self._publish(call.unknown_for(request, is_untried=is_untried), delivery)
        turn.counts["unknown_results"] += 1
        _LOG.warning("a call has no result", extra={"facts": {"position": delivery.position}})

    async def _take_place(self, call: Call, delivery: Delivery) -> bool:
        """Wait for a place, and return whether an attempt may still end in time.

        A request that finds a free place always gets it. So a provider that was slow is tried again.
        """
        must_wait = self._places.locked()
        # fault: calls-have-no-limit
        await self._places.acquire()
        if must_wait and (durations := sorted(self._durations[call])):
            # The last call has just freed this place, and shows at once if the provider has recovered.
            slow_s = min(durations[len(durations) * 9 // 10], 4 * self._durations[call][-1])
            if self._left_s(call, delivery) < min(2 * slow_s, (slow_s + call.deadline_ns / 1e9) / 2):
                self._places.release()
                return False
        return True

    def _left_s(self, call: Call, delivery: Delivery) -> float:
        """Return the time in which an attempt may begin."""
        if delivery.position in self._turn.facts.skips:
            return 0.0
        # fault: deadline-counts-from-the-delivery
        return (delivery.timestamp_ns + call.deadline_ns - self._turn.log_time_ns) / 1e9

    async def _try(self, call: Call, handler: Handler, request: msgspec.Struct, delivery: Delivery) -> bool:
        """Make attempts in a place that is taken, and publish the result. Return False if there is none."""
        try:
            result = await self._attempts(call, handler, request, delivery)
        finally:
            self._places.release()
        if result is not None:
            await self._publish(result, delivery)
        return result is not None

    async def _attempts(
        self, call: Call, handler: Handler, request: msgspec.Struct, delivery: Delivery
    ) -> msgspec.Struct | None:
        turn, backoff, now = self._turn, Backoff(*_BACKOFF_S), asyncio.get_running_loop().time
        while True:
            await turn.confirm_if_old()
            if self._left_s(call, delivery) <= 0:
                break
            try:
                # A webhook tells the attempts apart by this object.
                attempt, began_s = msgspec.structs.replace(delivery), now()
                async with asyncio.timeout(self._reader.timeout_s):
                    result = call.checked(await self._caller.handle(handler, request, attempt))
                self._durations[call].append(now() - began_s)
                return result
            except StopReading:
                raise
            except Exception as error:  # noqa: BLE001  # the handler is the user's
                work = Work() if is_outage(error) else Work(1, delivery.position, type(request).__qualname__)
                wait_s = max(backoff.take(), asked_wait_s(error))
                turn.note_failure(repeated(turn.settings.name, error, work), error, delivery.position, wait_s)
            if wait_s >= self._left_s(call, delivery):
                break
            await asyncio.sleep(wait_s)
        return None

    async def _publish(self, result: msgspec.Struct, delivery: Delivery) -> None:
        """Publish until that succeeds: the call has happened, so its result must not get lost."""
        turn, backoff = self._turn, Backoff(*_BACKOFF_S)
        state, (schema_id, version, payload) = turn.session._standing, encode_message(result)
        while True:
            try:
                if turn.client._classes.doubt(state, type(result), payload):
                    async with state.room.turn():
                        await turn.client._classes.check(state, type(result), payload)
                await turn.session.publish(
                    payload, schema_id=schema_id, schema_version=version, cause=delivery.position
                )
                return
            except SkippedError:
                await asyncio.sleep(backoff.take())
            except (NotActiveError, SessionClosedError) as error:
                raise TurnOver from error
            except SequencerError as error:
                # fault: refused-result-is-dropped
                problem, wait_s = unpublished(type(result).__qualname__, error), backoff.take()
                turn.note_failure(problem, error, delivery.position, wait_s)
                await asyncio.sleep(wait_s)
