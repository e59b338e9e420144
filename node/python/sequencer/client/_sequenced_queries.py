"""Reads the answers to sequenced queries from the log. The message of a `call` is treated like a query.

1. A reader follows the log from the position of the first query that a caller waits for. It keeps all outputs that
   answer queries of this session, because it may read an answer before the client knows the position of the query.
2. The answer to a query is the first output of the service with the query as its cause and an accepted schema. Timers
   may make the service emit other outputs at the same frame. An output that reports a failure of the answering method
   ends the wait too.
3. The log contains outputs in the order of their causes. So no further answer can follow after an output with a later
   cause, or after a progress frame of a later position whose outputs were all read. The wait then ends with an error.
4. The reader stops when no caller has waited for a while, so that a session with a single query does not read the log
   forever.
"""

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncGenerator, Callable, Sequence
from heapq import heappop, heappush
from typing import Final, NamedTuple

from sequencer._native import Frame
from sequencer.client._batch import Batch
from sequencer.errors import RejectedError, SequencerError, SessionClosedError
from sequencer.types import FrameKind, Position

LINGER_S: Final = 5.0
_KEPT_MAX: Final = 16384
"""Number of queries whose answers are kept for callers that wait later: twice the default window."""


class _Wanted(NamedTuple):
    service: int
    schemas: frozenset[int]
    future: "asyncio.Future[Frame]"
    where: Callable[[Frame], bool]

    def take(self, output: Frame) -> None:
        """Check whether an output of the query ends the wait."""
        if output.source_id != self.service or self.future.done():
            return
        if output.schema_id in self.schemas:
            try:
                if self.where(output):
                    self.future.set_result(output)
            except Exception as error:  # noqa: BLE001  # code of one caller must not end the reader of all
                self.future.set_exception(error)
        elif (failure := _failure_in(output)) is not None:
            self.future.set_exception(failure)

    def give_up(self, position: Position, outputs: Sequence[Frame]) -> None:
        """End the wait with an error, because the log contains all outputs of the query."""
        if not self.future.done():
            self.future.set_exception(_no_answer(position, outputs))


def _failure_in(output: Frame) -> RejectedError | None:
    """Return an error if the output reports a failure of the answering method; otherwise None."""
    # Import the SDK only here, because it loads slowly and clients without queries do not need it.
    from sequencer.state_machine.query_failures import read_failure

    failure = read_failure(output.schema_id, output.schema_version, output.payload)
    if failure is None:
        return None
    return RejectedError(
        f"{failure.method} failed with {failure.error} at position {output.cause}. See the logs of the replicas.",
        kind="query_failed",
        facts={"method": failure.method, "error": failure.error},
    )


def _no_answer(position: Position, outputs: Sequence[Frame]) -> RejectedError:
    if outputs:
        return RejectedError(
            f"The service answered the input at {position} with schema {outputs[-1].schema_id}. Request the class of "
            "that schema, or a union that contains it, such as `Has | NotFound`.",
            kind="unexpected_answer",
        )
    return RejectedError(
        f"The service sent nothing for the input at {position}: check that it answers this schema and version.",
        kind="unknown_query",
    )


class Asking:
    """See the module's description.

    Args:
        session: Id of the session.
        read: Reads the log from a position on, without an end.
    """

    def __init__(
        self, session: Callable[[], int], read: Callable[[Position], AsyncGenerator[Batch, None]]
    ) -> None:
        self._session = session
        self._read = read
        self._loop = asyncio.get_running_loop()
        self._wanted: dict[Position, _Wanted] = {}
        self._positions: defaultdict[int, list[Position]] = defaultdict(list)
        """Heaps of positions in `_wanted`, by service. They may contain positions that are no longer in `_wanted`."""
        self._kept: dict[Position, list[Frame]] = {}
        """Outputs by the position of the query that caused them, for queries of this session."""
        self._ends: dict[int, Position] = {}
        """By service: all outputs with causes before this position were read."""
        self._from = Position(0)
        self._at = -1
        """Position of the newest frame that was read."""
        self._reader: asyncio.Task[None] | None = None
        self._linger: asyncio.TimerHandle | None = None
        self._is_closed = False

    async def answer(
        self,
        position: Position,
        *,
        service: int,
        schemas: frozenset[int],
        where: Callable[[Frame], bool] = lambda _: True,
    ) -> Frame:
        """Wait for the answer to the query at a position, without a timeout.

        Args:
            schemas: Schemas of the accepted answers.
            where: Further condition for the answer.

        Raises:
            SubscriptionEndedError: The log no longer contains this position.
            RejectedError: The query failed, the service sent no answer or one of another schema, or every node refuses
                the connection.
            SessionClosedError: The session has ended.
        """
        if self._is_closed:
            raise SessionClosedError("The session has ended.")
        wanted = _Wanted(service, schemas, self._loop.create_future(), where)
        self._wanted[position] = wanted
        heappush(self._positions[service], position)
        for output in self._kept.get(position, ()):
            wanted.take(output)
        if position in self._kept and service in self._ends:
            self._end(service, self._ends[service])
        if self._linger is not None:
            self._linger.cancel()
            self._linger = None
        is_past = position < self._from or (position not in self._kept and position <= self._at)
        if not wanted.future.done() and (self._reader is None or is_past):
            self._start(min(self._wanted))
        try:
            return await wanted.future
        finally:
            self._wanted.pop(position, None)
            self._kept.pop(position, None)
            if not self._wanted and not self._is_closed:
                self._linger = self._loop.call_later(LINGER_S, self._stop)

    def close(self) -> None:
        """Stop the reader. Waiting callers get a `SessionClosedError`."""
        self._is_closed = True
        self._stop()
        self._give_up(SessionClosedError("The session has ended. The query may be in the log."))

    def _start(self, position: Position) -> None:
        self._stop()
        self._from, self._at = position, position - 1
        self._reader = self._loop.create_task(self._follow(position))

    def _stop(self) -> None:
        if self._linger is not None:
            self._linger.cancel()
            self._linger = None
        if self._reader is not None:
            self._reader.cancel()
            self._reader = None
        self._kept.clear()
        self._ends.clear()

    async def _follow(self, position: Position) -> None:
        try:
            async with contextlib.aclosing(self._read(position)) as batches:
                async for batch in batches:
                    for frame in batch.frames():
                        self._see(frame)
        except SequencerError as error:
            self._reader = None
            self._give_up(error)

    def _see(self, frame: Frame) -> None:
        self._at = frame.at
        if frame.kind in (FrameKind.SEQUENCED_QUERY, FrameKind.MESSAGE):
            if frame.source_id == self._session():
                self._kept[frame.at] = []
                if len(self._kept) > _KEPT_MAX:
                    del self._kept[next(iter(self._kept))]
        elif frame.kind == FrameKind.OUTPUT:
            cause = frame.cause
            if cause in self._kept:
                self._kept[cause].append(frame)
            if (wanted := self._wanted.get(cause)) is not None:
                wanted.take(frame)
            self._end(frame.source_id, cause)
        elif frame.kind == FrameKind.PROGRESS:
            self._see_progress(frame)

    def _see_progress(self, frame: Frame) -> None:
        for position, wanted in self._wanted.items():
            outputs = self._outputs(position, frame.source_id)
            if wanted.service != frame.source_id or position >= frame.cause or not outputs:
                continue
            if frame.source_sequence <= outputs[-1].source_sequence:
                wanted.give_up(position, outputs)

    def _end(self, service: int, cause: Position) -> None:
        """Record that all outputs of a service with an earlier cause were read."""
        self._ends[service] = cause
        positions = self._positions[service]
        while positions and positions[0] < cause:
            position = heappop(positions)
            if position in self._wanted:
                self._wanted[position].give_up(position, self._outputs(position, service))

    def _outputs(self, position: Position, service: int) -> list[Frame]:
        return [output for output in self._kept.get(position, ()) if output.source_id == service]

    def _give_up(self, error: SequencerError) -> None:
        for wanted in self._wanted.values():
            if not wanted.future.done():
                wanted.future.set_exception(error)
