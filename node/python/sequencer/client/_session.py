"""Session: publishes each message exactly once and in order, across failures of nodes and connections."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from itertools import islice
from types import TracebackType
from typing import TYPE_CHECKING, Any, Self, TypeVar, cast

import msgspec

from sequencer._native import Client as NativeClient
from sequencer.client._calls import Condition, Route, Through, Where, route_of
from sequencer.client._class_check import ClassCheck
from sequencer.client._late_replies import LateReplies
from sequencer.client._pending_acks import Flow
from sequencer.client._positions import Positions
from sequencer.client._service_check import ServiceCheck
from sequencer.client._session_state import SessionState
from sequencer.client.messages import (
    addressing,
    encode_payload,
    encode_runs,
    version_of,
)
from sequencer.client.refusals import ConnectionErrors
from sequencer.errors import (
    SequencerError,
    SessionClosedError,
    WindowFullError,
)
from sequencer.types import Position, QueryAnswer

if TYPE_CHECKING:
    from typing import TypeForm

    from sequencer._native import _Payload as Payload

_CHUNK_MESSAGES = 512
"""Number of messages that `publish_many` publishes at once, before they are sent and other tasks run."""

ASK_TIMEOUT_S = 10.0

A = TypeVar("A", bound=msgspec.Struct)


class Session:
    """One named session; `Client.open_session` makes it.

    Messages enter the log in the order of the calls. While the cluster has no leader, they wait in the session's
    window. Leaving `async with` waits for all acknowledgements and closes the session.

    A cancelled call withdraws its message only while that still waits for space in the window.

    The argument `read` of 0.2.0 is accepted and ignored, because a session reads its answers on its own connection.
    """

    def __init__(
        self,
        native: NativeClient,
        name: str,
        troubles: ConnectionErrors,
        *,
        on_end: Callable[[Session], None],
        read: object = None,
        check_service: Callable[[int], Awaitable[None]] | None = None,
        classes: ClassCheck | None = None,
        late_replies: LateReplies | None = None,
    ) -> None:
        del read
        self._late_replies = late_replies
        self._standing = SessionState(native, name, troubles, on_end=lambda: on_end(self), classes=classes)
        self._check = ServiceCheck(self._standing, self._send, check_service)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if kind is None:
            await self.close()
        else:
            self.abandon()

    @property
    def name(self) -> str:
        """Session name."""
        return self._standing.name

    @property
    def id(self) -> int:
        """Session id; the session's frames have it as `source_id`."""
        return self._standing.identity[0]

    @property
    def epoch(self) -> int:
        """Session epoch. It rises whenever the session is opened, also after an election."""
        return self._standing.identity[1]

    @property
    def last_sequence(self) -> int:
        """Sequence of the session's last message in the log when it was last opened; 0 without messages.

        A process that replaces a crashed one learns from this how far the old one got.
        """
        return self._standing.identity[2]

    @property
    def end(self) -> SequencerError | None:
        """Reason for the session's end; None while it is open."""
        return self._standing.end

    @property
    def unacknowledged(self) -> int:
        """Number of published messages without an acknowledgement."""
        return len(self._standing.pending)

    async def publish(
        self,
        payload: Payload | msgspec.Struct,
        *,
        schema_id: int = 0,
        schema_version: int | None = None,
        cause: int | None = None,
    ) -> Position:
        """Publish a message and wait until it is committed. Waits for room in the window first.

        Args:
            payload: Instance of a message class, or bytes; the call copies it.
            schema_id: Schema of the bytes; 0 for none.
            schema_version: Version of that schema; required with a schema.
            cause: Position of the frame that this message answers.

        Returns:
            Position of the message. It is 0 when the client had to resend the message so late that the leader no longer
            knows the position of the first copy.

        Raises:
            RetryableError: The cluster refused the message for now. It is not in the log.
            RejectedError: The cluster refused the message; or a value does not match its field, in the message's class
                or in that of a service, or no service has that field (`invalid_message`). It is not in the log.
            SessionLostError, FencedError: The message may be in the log; read the log to find out.
        """
        if not self._standing.room.queued:
            try:
                future = self.publish_nowait(
                    payload, schema_id=schema_id, schema_version=schema_version, cause=cause
                )
            except WindowFullError:
                pass
            else:
                return await future
        encoded = encode_payload(payload, schema_id, schema_version)
        async with self._standing.room.turn():
            await self._standing.classes.check(self._standing, type(payload), encoded[2])
            future = await self._send(*encoded, cause)
        return await future

    async def _send(
        self, schema_id: int, version: int, payload: Payload, cause: int | None
    ) -> asyncio.Future[Position]:
        """Publish as soon as the window has room. Callers must hold the turn."""
        number = await self._standing.with_room(
            lambda native: native.publish(
                payload, schema_id=schema_id, schema_version=version, cause=cause or 0
            )
        )
        return self._standing.expect(number)

    def publish_nowait(
        self,
        payload: Payload | msgspec.Struct,
        *,
        schema_id: int = 0,
        schema_version: int | None = None,
        cause: int | None = None,
    ) -> asyncio.Future[Position]:
        """Publish a message without waiting. The returned future has the results of `publish`.

        Raises:
            WindowFullError: The window is full. Wait for an earlier message, then publish again.
            TooLargeError: The payload exceeds the size of a frame.
            SessionClosedError: The session has ended.
        """
        native = self._standing.usable()
        if self._standing.room.queued:
            if self._check.can_delay():
                return self._check.publish_delayed(
                    *encode_payload(payload, schema_id, schema_version), cause, type(payload)
                )
            text = (
                f"The window is full, and {self._standing.room.queued} callers are already waiting for space."
            )
            raise WindowFullError(text, messages=len(self._standing.pending), bytes=0)
        schema_id, version, encoded = encode_payload(payload, schema_id, schema_version)
        state, kind = self._standing, type(payload)
        if kind not in state.passed and state.classes.doubt(state, kind, encoded):
            state.room.is_delayed = True
            return self._check.publish_delayed(schema_id, version, encoded, cause, kind)
        number = native.publish(encoded, schema_id=schema_id, schema_version=version, cause=cause or 0)
        return self._standing.expect(number)

    async def publish_many(
        self,
        payloads: Iterable[Payload | msgspec.Struct],
        *,
        into: Positions | None = None,
        schema_id: int = 0,
        schema_version: int | None = None,
        cause: int | None = None,
    ) -> Positions:
        """Publish many messages and wait until all are committed.

        Messages of concurrent callers may be interleaved.

        Args:
            into: Collects the positions as they become known, so that you can read them if this call fails.

        Returns:
            `into`, or a new object, with one position for each message.

        Raises:
            As `publish`, for the first message without an acknowledgement. Later messages are not in the log, except
            after `SessionLostError` and `FencedError`, which count the uncertain ones.
        """
        flow = Flow(Positions() if into is None else into)
        try:
            for part in chunks(payloads, _CHUNK_MESSAGES):
                await self.publish_part(
                    part, flow, schema_id=schema_id, schema_version=schema_version, cause=cause
                )
                if flow.error is not None:
                    break
                # Send the published messages, and let other tasks run.
                await asyncio.sleep(0)
        except SequencerError:
            # Wait for the outcome of the earlier messages first.
            await flow.finish()
            raise
        await flow.finish()
        return flow.positions

    async def publish_part(
        self,
        payloads: Sequence[Payload | msgspec.Struct],
        flow: Flow,
        *,
        schema_id: int,
        schema_version: int | None,
        cause: int | None,
    ) -> None:
        """Publish messages of a flow as soon as the window has room. Both clients use this method.

        After a refused message of the flow, no further message is published.
        """
        state, done = self._standing, 0
        async with state.room.turn():
            for schema, version, run in encode_runs(payloads, schema_id, schema_version):
                kind, done, start = type(payloads[done]), done + len(run), 0
                for index, payload in enumerate(() if kind in state.passed else run):
                    if state.classes.doubt(state, kind, payload):
                        # The messages in front of a refused one are published.
                        await self._publish_run(schema, version, run[start:index], flow, cause)
                        await state.classes.check(state, kind, payload)
                        start = index
                await self._publish_run(schema, version, run[start:] if start else run, flow, cause)

    async def _publish_run(
        self, schema_id: int, version: int, payloads: Sequence[Payload], flow: Flow, cause: int | None
    ) -> None:
        start = 0

        def publish(native: NativeClient) -> tuple[int, int]:
            # The window may have room because an earlier message of the flow was refused. The later ones must not be
            # published then.
            if flow.error is not None:
                return 0, 0
            return native.publish_many(
                payloads, start=start, schema_id=schema_id, schema_version=version, cause=cause or 0
            )

        while start < len(payloads) and flow.error is None:
            first, taken = await self._standing.with_room(publish)
            if taken:
                self._standing.expect_many(first, taken, flow)
                start += taken

    async def call(
        self,
        service: int | str,
        message: msgspec.Struct,
        answer: TypeForm[A],
        *,
        through: Through = (),
        where: Callable[[A], bool] | None = None,
        early: bool = False,
        timeout_s: float | None = ASK_TIMEOUT_S,
    ) -> A:
        """Publish a message, and return the first output of the expected class that it has caused in a service.

        The session's first call to a service asks the leader whether the service exists. Later messages wait meanwhile.

        If the message has a `Request` with a key, the call returns the answer to that key, also in a repeat. It waits
        through any services, timers and readers, so `through`, `where` and `early` have no effect.

        Args:
            service: Name or id of the service.
            answer: Class of the answer, or a union of classes: `Booked | Refused`.
            through: The other services of a chain, in any order. The call then follows the outputs of all named
                services, and the outputs that these cause, and takes the answer from any of them.
            where: Selects among such outputs. Timers that are due at the message have the same cause, so pass this if a
                timer emits the same class: `where=lambda booked: booked.key == key`.
            early: Accept an early answer: the message is committed, but the output may not be yet. This saves up to
                one sync. It has no effect with `where` or `through`.
            timeout_s: Timeout for message and answer together.

        Raises:
            NotHandledError: The service has not handled the message, and never will. This is a `NoAnswerError`.
            NoAnswerError: No such answer arrived in time, or a named service has halted (`service_halted`). The
                message may take effect nevertheless. Or the service is too far behind for this timeout (`overloaded`),
                and the message was not sent.
            RejectedError: No such service is registered (`unknown_service`), or only other services handle the
                message (`wrong_service`). Nothing was published. Or the key belongs to another request (`key_reused`).
            MisuseError: A class is not a message.
            As `publish`.
        """
        route = route_of(service, type(message), answer, False, early, through)
        if route.request and getattr(getattr(message, route.request), "key", ""):
            # It loads the SDK, which other clients do not need.
            from sequencer.client._keyed_calls import call_once

            return cast("A", await call_once(self, route, message, answer, timeout_s))
        payload, state = route.encode(message), self._standing
        condition = None if where is None else Condition(where)
        # This repeats `_exchange`, to save a coroutine for each call.
        started = state.call_at_once(route, payload, condition, timeout_s)
        number, future = started or await self._call_in_turn(route, payload, condition, timeout_s)
        try:
            result: A = await future
        except BaseException:
            state.calls.cancel(number)
            raise
        return result

    async def _exchange(
        self, route: Route, payload: bytes, where: Where, timeout_s: float | None, caller: str = ""
    ) -> object:
        """Publish the message of a call or a query, and wait for the result. Both clients use this method."""
        started = self._standing.call_at_once(route, payload, where, timeout_s, caller)
        number, future = started or await self._call_in_turn(route, payload, where, timeout_s, caller)
        try:
            return await future
        finally:
            self._standing.calls.cancel(number)

    async def _call_in_turn(
        self, route: Route, payload: bytes, where: Where, timeout_s: float | None, caller: str = ""
    ) -> tuple[int, asyncio.Future[Any]]:
        """Start a call behind earlier callers, after the check of its service, as soon as the window has room."""
        state, loop = self._standing, asyncio.get_running_loop()

        def start(native: NativeClient) -> int:
            when_s = limit.when()
            return native.call(
                route.native, payload, None if when_s is None else when_s - loop.time(), where is None
            )

        try:
            with addressing(route.service):
                async with asyncio.timeout(timeout_s) as limit, state.room.turn():
                    if route.checked not in state.checked:
                        await self._check.check_route(route)
                    await state.classes.check(state, route.kind, payload)
                    number = await state.with_room(start)
        except TimeoutError:
            raise route.timed_out(timeout_s, None) from None
        state.wake()
        return number, state.expect_answer(number, route, where, timeout_s, caller)

    async def query(
        self,
        service: int,
        payload: Payload,
        *,
        schema_id: int = 0,
        schema_version: int | None = None,
        cause: int | None = None,
    ) -> Position:
        """Publish an encoded query. The service answers in the log, with its state at exactly the returned position.

        Raises:
            As `publish`.
        """
        version = version_of(schema_id, schema_version)
        async with self._standing.room.turn():
            number = await self._standing.with_room(
                lambda native: native.query(
                    service, payload, schema_id=schema_id, schema_version=version, cause=cause or 0
                )
            )
            future = self._standing.expect(number)
        return await future

    async def ask(
        self,
        service: int | str,
        request: msgspec.Struct,
        answer: TypeForm[A],
        *,
        timeout_s: float | None = ASK_TIMEOUT_S,
    ) -> QueryAnswer[A]:
        """Query a service through the log. The answer shows the state at exactly the position of the query.

        Query and answer both enter the log exactly once, where every subscriber can read them. `Client.query` is faster
        and leaves no trace in the log.

        Args:
            service: Name or id of the service.
            request: Message that a state machine of the service answers.
            answer: Class of the answer, or a union of classes: `Has | NotFound`.
            timeout_s: Timeout for query and answer together.

        Returns:
            The answer and the query's position. Version and replica are 0, because all replicas give the same answer.

        Raises:
            TimedOutError: No answer arrived in time. The query may still enter the log; it changes no state.
            RejectedError: The cluster refused the query, the answering method failed (`query_failed`), or the service
                sent another class than `answer` (`unexpected_answer`).
            NotHandledError: The service has not handled the query. Here this is a `RejectedError` too.
            UnavailableError: The service has halted (`service_halted`), or the query cannot be found after an election.
            MisuseError: A class is not a message.
            As `publish`.
        """
        route = route_of(service, type(request), answer, True, False)
        return cast("QueryAnswer[A]", await self._exchange(route, route.encode(request), None, timeout_s))

    def set_role(self, role_epoch: int) -> None:
        """Set the epoch in which the session holds its group's role, as read in the log; 0 gives up the role.

        The change takes effect within the next turns of the event loop; until then, `publish` raises `NotActiveError`.
        Opening the session, also after an election, ends the role. The client then refuses unsent messages, and the log
        grants the role again in a new epoch.

        Raises:
            SessionClosedError: The session has ended.
        """
        self._standing.set_role(role_epoch)

    def _watch_classes(self, *, has_changed: bool = False) -> None:
        self._standing.classes.keep_fresh(self._standing, has_changed=has_changed)

    def _check_values(self, kind: type[msgspec.Struct], payload: bytes) -> None:
        self._standing.classes.check_at_once(kind, payload)

    def wake(self) -> None:
        """Process received data in the next turn of the event loop; see `Client.wake`."""
        self._standing.wake()

    async def flush(self) -> None:
        """Wait until every published message is acknowledged or refused."""
        self._standing.take_back()
        await self._check.wait_for_delayed()
        await self._standing.pending.empty()

    async def close(self) -> None:
        """Wait for all acknowledgements, then close the session. Its name can be used for a new session.

        Closing a session twice has no effect.

        Raises:
            RetryableError: The cluster refused for now. The session stays open.
        """
        await self._check.wait_for_delayed()
        await self._standing.close()

    def abandon(self) -> None:
        """Disconnect without closing the session. The next process that opens its name continues it.

        Unacknowledged messages may be in the log; their callers get a `SessionClosedError`.
        """
        self._standing.take_back()
        count = self.unacknowledged
        text = f"Session {self.name!r} was abandoned"
        if count:
            text += f" with {count} unacknowledged messages, which may be in the log"
        self._standing.give_up_all(lambda: SessionClosedError(text + "."))

    async def opened(self, timeout_s: float | None, *, prepares: bool = True) -> None:
        """Wait until the session is open for the first time. With `prepares`, fetch the services' classes meanwhile.

        Raises:
            RejectedError: The cluster refused, or every node refuses the connection.
            UnavailableError: The session did not open within `timeout_s`.
        """
        await self._standing.opened(timeout_s, prepares=prepares)


def chunks[T](items: Iterable[T], count: int) -> Iterator[list[T]]:
    """Split a stream into lists of `count` items; the last one may be shorter."""
    iterator = iter(items)
    while chunk := list(islice(iterator, count)):
        yield chunk
