"""Blocking session; see `sequencer.client.Session`."""

import asyncio
import concurrent.futures
from collections.abc import Callable, Coroutine, Iterable
from functools import wraps
from types import TracebackType
from typing import TYPE_CHECKING, Any, Concatenate, Self, TypeVar, cast

import msgspec

from sequencer.client._calls import Through, route_of
from sequencer.client._pending_acks import Flow
from sequencer.client._positions import Positions
from sequencer.client._session import ASK_TIMEOUT_S, chunks
from sequencer.client._session import Session as AsyncSession
from sequencer.client.blocking._direct_calls import DirectCalls
from sequencer.client.blocking._portal import Portal
from sequencer.errors import SequencerError
from sequencer.types import Position, QueryAnswer

if TYPE_CHECKING:
    from typing import TypeForm

    from sequencer._native import _Payload as Payload
    from sequencer.client.blocking._client import Client

A = TypeVar("A", bound=msgspec.Struct)

_CHUNK_MESSAGES = 2048
"""Number of messages that `publish_many` passes to the client's thread at a time."""


def _blocking[**P, T](
    method: Callable[Concatenate[AsyncSession, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Session, P], T]:
    """Return the blocking form of a method, with the same parameters and documentation."""

    @wraps(method)
    def run(self: Session, /, *arguments: P.args, **named: P.kwargs) -> T:
        return self._portal.run(method(self._inner, *arguments, **named))

    return run


class Session:
    """One named session; `Client.open_session` makes it.

    Messages enter the log in the order of the calls. Leaving `with` waits for all acknowledgements and closes the
    session.

    An interrupted call, by Ctrl-C for instance, leaves the session usable. Its message is published anyway.
    """

    def __init__(
        self, client: Client, portal: Portal, inner: AsyncSession, idle_timeout_s: float = 10.0
    ) -> None:
        # The session keeps the client alive.
        self._client = client
        self._portal = portal
        self._inner = inner
        self._calls = DirectCalls(portal, inner, idle_timeout_s)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if kind is None:
            self.close()
        else:
            self.abandon()

    @property
    def name(self) -> str:
        """Session name."""
        return self._inner.name

    @property
    def id(self) -> int:
        """Session id; the session's frames have it as `source_id`."""
        return self._inner.id

    @property
    def epoch(self) -> int:
        """Session epoch. It rises whenever the session is opened, also after an election."""
        return self._inner.epoch

    @property
    def last_sequence(self) -> int:
        """Sequence of the session's last message in the log when it was last opened; 0 without messages."""
        return self._inner.last_sequence

    @property
    def unacknowledged(self) -> int:
        """Number of published messages without an acknowledgement."""
        return self._inner.unacknowledged

    publish = _blocking(AsyncSession.publish)
    query = _blocking(AsyncSession.query)
    flush = _blocking(AsyncSession.flush)

    def call(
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
        """Publish a message, and return its answer. See `sequencer.client.Session.call`."""
        route = route_of(service, type(message), answer, False, early, through)
        if route.request and getattr(getattr(message, route.request), "key", ""):
            return self._portal.run(self._inner.call(service, message, answer, timeout_s=timeout_s))
        return cast("A", self._calls.run(route, message, where, timeout_s))

    def ask(
        self,
        service: int | str,
        request: msgspec.Struct,
        answer: TypeForm[A],
        *,
        timeout_s: float | None = ASK_TIMEOUT_S,
    ) -> QueryAnswer[A]:
        """Query a service through the log. See `sequencer.client.Session.ask`."""
        route = route_of(service, type(request), answer, True, False)
        return cast("QueryAnswer[A]", self._calls.run(route, request, None, timeout_s))

    call.__doc__, ask.__doc__ = AsyncSession.call.__doc__, AsyncSession.ask.__doc__

    def publish_nowait(
        self,
        payload: Payload | msgspec.Struct,
        *,
        schema_id: int = 0,
        schema_version: int | None = None,
        cause: int | None = None,
    ) -> concurrent.futures.Future[Position]:
        """Publish a message without waiting. The returned future has the results of `publish`.

        The future cannot be cancelled. Its callbacks run in the client's thread, and must not use the client.

        Raises:
            WindowFullError: The window is full. Wait for an earlier message, then publish again.
            TooLargeError: The payload exceeds the size of a frame.
            SessionClosedError: The session has ended.
        """
        outer: concurrent.futures.Future[Position] = concurrent.futures.Future()
        outer.set_running_or_notify_cancel()

        def settle(inner: asyncio.Future[Position]) -> None:
            error = inner.exception()
            if error is None:
                outer.set_result(inner.result())
            else:
                outer.set_exception(error)

        def publish() -> None:
            self._inner.publish_nowait(
                payload, schema_id=schema_id, schema_version=schema_version, cause=cause
            ).add_done_callback(settle)

        self._portal.call(publish)
        return outer

    def publish_many(
        self,
        payloads: Iterable[Payload | msgspec.Struct],
        *,
        into: Positions | None = None,
        schema_id: int = 0,
        schema_version: int | None = None,
        cause: int | None = None,
    ) -> Positions:
        """Publish many messages and wait until all are committed.

        The iterable runs in the caller's thread, up to some thousand messages ahead of the sent ones. Messages of
        concurrent callers may be interleaved.

        Args:
            into: Collects the positions as they become known, so that you can read them if this call fails.

        Returns:
            `into`, or a new object, with one position for each message.

        Raises:
            As `publish`, for the first message without an acknowledgement. Later messages are not in the log, except
            after `SessionLostError` and `FencedError`, which count the uncertain ones.
        """
        flow = Flow(Positions() if into is None else into)
        under_way: concurrent.futures.Future[None] | None = None
        try:
            for chunk in chunks(payloads, _CHUNK_MESSAGES):
                if under_way is not None:
                    self._portal.wait(under_way)
                if flow.error is not None:
                    break
                # The iterable produces the next chunk while the client publishes this one.
                under_way = self._portal.submit(
                    self._inner.publish_part(
                        chunk, flow, schema_id=schema_id, schema_version=schema_version, cause=cause
                    )
                )
            if under_way is not None:
                self._portal.wait(under_way)
        except SequencerError:
            # Wait for the outcome of the earlier messages first.
            if self._portal.is_open:
                self._portal.run(flow.finish())
            raise
        self._portal.run(flow.finish())
        return flow.positions

    def close(self) -> None:
        """Wait for all acknowledgements, then close the session. Its name can be used for a new session.

        Closing a session twice has no effect.

        Raises:
            RetryableError: The cluster refused for now. The session stays open.
        """
        # After the client was closed, the session is already abandoned.
        if self._portal.is_open:
            self._portal.run(self._inner.close())

    def abandon(self) -> None:
        """Disconnect without closing the session. The next process that opens its name continues it.

        Unacknowledged messages may be in the log; their callers get a `SessionClosedError`.
        """
        if self._portal.is_open:
            self._portal.call(self._inner.abandon)
