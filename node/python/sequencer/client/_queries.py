"""Sends queries outside of the log, on a separate connection, so that they delay no message.

Answers to one client never go back in time: each query requires at least the newest position of all earlier answers of
the service.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from sequencer._native import Client as NativeClient
from sequencer.client._driver import Driver
from sequencer.client.refusals import ConnectionErrors, refusal_error
from sequencer.errors import RejectedError, SequencerError, SessionClosedError, TimedOutError
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent
    from sequencer._native import _Why as Why

_TIMED_OUT = "query_timed_out"
_UNKNOWN_SERVICE = "unknown_service"
_NO_SERVICE = 0
_EMPTY = (0, 0, b"")
_CHECK_TIMEOUT_S = 86_400.0
"""So long that the caller's own timeout decides."""


class RawAnswer(NamedTuple):
    """Encoded answer to a query; see `QueryAnswer`."""

    position: Position
    version: int
    replica: int
    schema_id: int
    schema_version: int
    payload: bytes


class Querying:
    """See the module's description.

    Args:
        native: Client without a session, for the exclusive use of this object.
        troubles: Connection errors.
        on_end: Called once, after a permanent failure or after `close`.
    """

    def __init__(
        self, native: NativeClient, troubles: ConnectionErrors, *, on_end: Callable[[], None]
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._native: NativeClient | None = native
        self._troubles = troubles
        self._on_end = on_end
        self._waiting: dict[int, asyncio.Future[RawAnswer]] = {}
        self._seen: dict[int, Position] = {}
        self._driver = Driver(native, on_event=self._on_event, on_failure=self._fail)

    async def ask(
        self,
        service: int,
        query: tuple[int, int, bytes],
        *,
        at_least: Position | None,
        latest: bool,
        timeout_s: float,
    ) -> RawAnswer:
        """Send a query and wait for the answer.

        Args:
            query: Schema id, schema version, payload.

        Raises:
            As `Client.query`.
        """
        at_least = Position(max(at_least or 0, self._seen.get(service, 0)))
        with self._sent(service, query, at_least=at_least, latest=latest, timeout_s=timeout_s) as future:
            answer = await future
        self._seen[service] = max(answer.position, self._seen.get(service, answer.position))
        return answer

    async def check_registered(self, service: int) -> None:
        """Ask the leader whether a service is registered. This waits for no replica, and leaves no trace in the log.

        The leader refuses queries for unknown services in their order. So an empty query for the service is followed by
        one for an id that no service has. If the second one is refused before the first, the service is registered.

        An identity that may not query the service cannot check it. The call then returns too.

        Raises:
            RejectedError: The service is not registered (`unknown_service`), or every node refuses the connection.
            TimedOutError: The cluster had no leader for a long time.
        """
        with self._sent(service, _EMPTY) as first, self._sent(_NO_SERVICE, _EMPTY) as second:
            try:
                await second
            except RejectedError as error:
                if error.kind not in (_UNKNOWN_SERVICE, "not_permitted"):
                    raise
            finally:
                refusal = first.exception() if first.done() else None
        if isinstance(refusal, RejectedError) and refusal.kind == _UNKNOWN_SERVICE:
            raise refusal

    @contextlib.contextmanager
    def _sent(
        self,
        service: int,
        query: tuple[int, int, bytes],
        *,
        at_least: int = 0,
        latest: bool = False,
        timeout_s: float = _CHECK_TIMEOUT_S,
    ) -> Iterator[asyncio.Future[RawAnswer]]:
        """Send a query, and provide the future of its answer. Leaving the block cancels the query."""
        if self._native is None:
            raise SessionClosedError("The client is closed.")
        self._driver.check_caller()
        schema_id, schema_version, payload = query
        tag = self._native.query_service(
            service,
            payload,
            timeout_s=timeout_s,
            schema_id=schema_id,
            schema_version=schema_version,
            at_least=at_least,
            latest=latest,
        )
        future = self._waiting[tag] = self._loop.create_future()
        self._driver.wake()
        try:
            yield future
        finally:
            if self._waiting.pop(tag, None) is not None and self._native is not None:
                self._native.cancel_query(tag)

    def close(self) -> None:
        """Disconnect. Waiting callers get a `SessionClosedError`."""
        self._fail(SessionClosedError("The client is closed."))

    def _on_event(self, event: NativeEvent) -> None:
        match event:
            case ("query_answered", tag, position, version, replica, schema_id, schema_version, payload):
                future = self._waiting.pop(tag, None)
                if future is not None and not future.done():
                    future.set_result(
                        RawAnswer(position, version, replica, schema_id, schema_version, payload)
                    )
            case ("query_refused", tag, why):
                self._refuse(tag, _error_of(why))
            case ("query_timed_out", tag, why):
                self._refuse(tag, self._late(why))
            case ("connected", _, _, address):
                self._troubles.connected(address)
            case ("disconnected", _, address, kind, message):
                self._troubles.note(address, kind, message)
                if (lasting := self._troubles.lasting()) is not None:
                    self._fail(lasting)
            case _:
                pass

    def _refuse(self, tag: int, error: SequencerError) -> None:
        future = self._waiting.pop(tag, None)
        if future is not None and not future.done():
            future.set_exception(error)

    def _late(self, why: Why | None) -> TimedOutError:
        if why is None:
            text = f"The query timed out: {self._troubles.describe()}."
            return TimedOutError(text, retry_after_s=1.0, kind=_TIMED_OUT)
        error = _error_of(why)
        if isinstance(error, TimedOutError):
            return error
        return TimedOutError(f"The query timed out: {error}", retry_after_s=1.0, kind=why[0])

    def _fail(self, error: SequencerError) -> None:
        if self._native is None:
            return
        self._driver.close()
        self._native = None
        waiting, self._waiting = self._waiting, {}
        for future in waiting.values():
            if not future.done():
                future.set_exception(error)
        self._on_end()


def _error_of(why: Why) -> SequencerError:
    kind, message, _, _ = why
    if kind == _TIMED_OUT:
        return TimedOutError(f"{message} ({kind})", retry_after_s=1.0, kind=kind)
    return refusal_error(why)
