"""State of a session: pending messages, epoch, and the reason for its end.

`Session` is the interface for callers; this module handles the events of the native client.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, TypeVar

from sequencer._native import Client as NativeClient
from sequencer.client._calls import NO_CHECK, Calls, Route, Where
from sequencer.client._class_check import ClassCheck
from sequencer.client._driver import Driver
from sequencer.client._pending_acks import Flow, Pending
from sequencer.client._slow_calls import watch_calls
from sequencer.client._window_queue import WindowQueue
from sequencer.client.refusals import CLUSTER_GONE, ConnectionErrors, refusal_error
from sequencer.errors import (
    FencedError,
    NotActiveError,
    SequencerError,
    SessionClosedError,
    SessionLostError,
    SkippedError,
    UnavailableError,
    WindowFullError,
)
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent
    from sequencer._native import _Why as Why

T = TypeVar("T")

_BATCH_CALLS = 128
"""Calls leave at the end of the event loop's iteration, or when there are this many: the cluster then works on them
while further callers run. A call that is alone leaves at once."""


class SessionState:
    """See the module's description.

    Args:
        native: A client that is opening a session.
        on_end: Called once when the session ends.

    Attributes:
        name: Name of the session.
        pending: Callers that wait for acknowledgements.
        calls: Callers that wait for answers.
        room: Callers that wait for room in the window.
        checked: Service ids and `Route.checked` that need no check before a call. The cluster forgets no service.
        classes: Checks messages against the catalogue. `passed` are the types that need no further check.
        lent: The native client, while other threads may use it for direct calls.
    """

    def __init__(
        self,
        native: NativeClient,
        name: str,
        troubles: ConnectionErrors,
        *,
        on_end: Callable[[], None],
        classes: ClassCheck | None = None,
    ) -> None:
        self.name = name
        self.pending = Pending()
        self.room = WindowQueue()
        self.classes = classes or ClassCheck(is_on=False)
        self.calls = Calls(native, self.classes.is_handled_elsewhere)
        self._watching: asyncio.Task[None] | None = None
        self._was_alone = True
        """Whether only one call waited at the last answer. Otherwise, the next call will not stay alone for long."""
        self.passed = self.classes.passed
        self.checked: set[int | tuple[int, ...]] = {NO_CHECK}
        self.lent: NativeClient | None = None
        self._adopt: Callable[[int, Any], None] | None = None
        self._native: NativeClient | None = native
        self._commands: dict[int, asyncio.Future[bytes | None]] = {}
        self._troubles = troubles
        self._on_end = on_end
        self.on_reopened: Callable[[], None] = lambda: None
        self._loop = asyncio.get_running_loop()
        self._identity: tuple[int, int, int] | None = None
        self._is_closing = False
        self._opened: asyncio.Future[None] = self._loop.create_future()
        self._closed: asyncio.Future[None] = self._loop.create_future()
        self._end: Callable[[], SequencerError] | None = None
        self._driver = Driver(native, on_event=self._on_event, on_failure=self._fail)

    @property
    def identity(self) -> tuple[int, int, int]:
        """Id, epoch and last sequence of the session when it was last opened.

        Raises:
            SessionClosedError: The session has not been opened yet.
        """
        if self._identity is None:
            raise SessionClosedError(f"Session {self.name!r} is not open yet.")
        return self._identity

    @property
    def end(self) -> SequencerError | None:
        """Reason for the end of the session; None while it is open."""
        return None if self._end is None else self._end()

    def usable(self) -> NativeClient:
        """Return the native client for publishing.

        Raises:
            SequencerError: The session has ended; the exception is the reason.
        """
        if self.lent is not None:
            self.take_back()
        if self._end is not None:
            raise self._end()
        self._driver.check_caller()
        assert self._native is not None  # noqa: S101  # only None after the end
        return self._native

    def set_role(self, role_epoch: int) -> None:
        """Set the epoch in which the session holds the role of its group; 0 gives up the role.

        Takes effect within the next polls.
        """
        self.usable().set_role(role_epoch)
        self._driver.wake()

    def wake(self) -> None:
        """Process received data in the next turn of the event loop."""
        self._driver.wake()

    async def command(self, body: bytes) -> bytes | None:
        """Send a typed request to the leader, and return its answer; None if that was lost."""
        tag = self.usable().command(FrameKind.CLUSTER_VERSION, body)
        future: asyncio.Future[bytes | None] = self._loop.create_future()
        self._commands[tag] = future
        self._driver.wake()
        try:
            return await future
        finally:
            del self._commands[tag]

    def _answer(self, tag: int, answer: bytes | None) -> None:
        if (future := self._commands.get(tag)) is not None and not future.done():
            future.set_result(answer)

    async def with_room(self, publish: Callable[[NativeClient], T]) -> T:
        """Publish as soon as the window has room. Callers must hold the turn of `room`."""
        while True:
            try:
                return publish(self.usable())
            except WindowFullError:
                await self.room.wait()

    def expect(self, number: int) -> asyncio.Future[Position]:
        """Return a future for the acknowledgement of a message that was just published."""
        future: asyncio.Future[Position] = self._loop.create_future()
        self.pending.expect(number, future)
        self._driver.wake()
        return future

    def expect_many(self, first: int, count: int, flow: Flow) -> None:
        """Register a flow for the acknowledgements of messages that were just published."""
        self.pending.expect_many(first, count, flow)
        self._driver.wake()

    def call_at_once(
        self, route: Route, payload: bytes, where: Where, timeout_s: float | None, caller: str = ""
    ) -> tuple[int, asyncio.Future[Any]] | None:
        """Publish the message of a call, and return its number and its future; None if the call needs its turn.

        Raises:
            NoAnswerError: The call is shed.
        """
        if self.calls.backlogs:
            self.calls.shed(route, caller, timeout_s)
        native = self._native
        if native is None or self.lent is not None or self.room.queued or route.checked not in self.checked:
            return None
        self._driver.check_caller()
        if route.kind not in self.passed and self.classes.doubt(self, route.kind, payload):
            return None
        try:
            number = native.call(route.native, payload, timeout_s, where is None)
        except WindowFullError:
            return None
        is_alone = self._was_alone and not self.calls.waiting and not self.pending
        future = self.expect_answer(number, route, where, timeout_s, caller)
        if is_alone or not number % _BATCH_CALLS:
            self._driver.turn()
        else:
            self._driver.wake()
        return number, future

    def expect_answer(
        self, number: int, route: Route, where: Where, timeout_s: float | None, caller: str = ""
    ) -> asyncio.Future[Any]:
        """Return a future for the result of a call that was just published."""
        future: asyncio.Future[Any] = asyncio.Future(loop=self._loop)
        self.calls.waiting[number] = future, route, where, timeout_s, caller
        self.pending.expect_call(number)
        if self.calls.backlogs:
            for service in route.names.keys() & self.calls.backlogs.keys():
                self.calls.backlogs[service].add(number, caller)
        if self._watching is None or self._watching.done():
            self._watch()
        return future

    def count_unanswered(self, services: Iterable[int], caller: str, position: Position) -> None:
        """Count a message for these services, under the number `-position`, although no call waits for it."""
        for service in services:
            self.calls.backlog_of(service).add(-position, caller, position)
        if self._end is None and (self._watching is None or self._watching.done()):
            self._watch()

    def _watch(self) -> None:
        self._watching = self._loop.create_task(watch_calls(self.calls, self.pending, self.command))

    def lend(self, adopt: Callable[[int, Any], None]) -> bool:
        """Stop polling and allow direct calls, unless something is in progress. Return whether the client is lent.

        Args:
            adopt: Continues a direct call that is open when the client is taken back; takes its number and its token.
        """
        is_busy = self.pending or self.calls.waiting or self.room.queued or self._is_closing or self._commands
        is_behind = any(one.may_shed for one in self.calls.backlogs.values())
        if self._native is not None and not (is_busy or is_behind):
            self._driver.pause()
            self._native.lend()
            self.lent, self._adopt = self._native, adopt
        return self.lent is not None

    def take_back(self) -> None:
        """End direct calls and poll again, if the client is lent."""
        native, adopt, self.lent, self._adopt = self.lent, self._adopt, None, None
        if native is not None and adopt is not None:
            if (open_call := native.take_back()) is not None:
                adopt(*open_call)
            self._driver.resume()
            self._driver.turn()

    async def opened(self, timeout_s: float | None, *, prepares: bool = True) -> None:
        """Wait until the session is open for the first time. With `prepares`, fetch the services' classes meanwhile.

        Raises:
            RejectedError: The cluster refused, or every node refuses the connection.
            UnavailableError: The session did not open within `timeout_s`.
        """
        prepared = self.classes.prepare(self) if prepares else None
        try:
            async with asyncio.timeout(timeout_s):
                await self._opened
        except TimeoutError:
            text = f"Session {self.name!r} could not be opened within {timeout_s} s: {self._troubles.describe()}."
            raise UnavailableError(text, retry_after_s=1.0) from None
        if prepared is not None and not prepared.done():
            await asyncio.wait([prepared])

    async def close(self) -> None:
        """Close the session after all messages are acknowledged. Concurrent calls wait for the same result.

        Raises:
            RetryableError: The cluster refused to close the session, which stays open.
        """
        self.take_back()
        if self._native is None:
            return
        self._driver.check_caller()
        if not self._is_closing:
            self._native.close_session()
            self._is_closing = True
            self._driver.wake()
        await asyncio.shield(self._closed)

    def give_up_all(self, end: Callable[[], SequencerError]) -> None:
        """End the session for this reason, and fail all pending messages. Has no effect on an ended session."""
        self.take_back()
        if self._end is not None:
            return
        self._end = end
        self._driver.close()
        # Close the connection now, not when the last reference to the session is gone.
        self._native = None
        self._give_up(len(self.pending), lambda _: end())
        self.calls.close()
        if self._watching is not None:
            self._watching.cancel()
        for tag in self._commands:
            self._answer(tag, None)
        if not self._opened.done():
            self._opened.set_exception(end())
        if not self._closed.done():
            self._closed.set_exception(end())
            # Mark the exception as retrieved: only callers of `close` need it.
            self._closed.exception()
        self.room.tell()
        self._on_end()

    def _on_event(self, event: NativeEvent) -> None:
        match event:
            case ("admitted", first, _, positions):
                if self.calls.backlogs:
                    self.calls.place(first, positions)
                self.pending.acknowledge(positions)
            case ("calls_answered", answers):
                # fault: only-the-last-calls-survive-a-reconnect/1
                self._was_alone = len(self.calls.waiting) <= 1
                self.calls.on_answers(answers)
                return
            case ("call_ended", number, position, reason, last_schema):
                # fault: only-the-last-calls-survive-a-reconnect/2
                self.calls.on_ended(number, position, reason, last_schema)
            case ("chain_ended", number, position, reason, newest, behind):
                self.calls.on_chain_ended(number, position, reason, newest, behind)
            case ("refused", _, 0, why):
                self._refuse_closing(why)
            case ("refused", _, count, why):
                self._refuse(count, why)
            case ("open_refused", _, _, why):
                self.give_up_all(lambda: refusal_error(why))
            case ("session_lost", session, first, count, (kind, message, _, _)):
                text = (
                    f"Session {self.name!r} no longer exists: {message} ({kind}). Unacknowledged messages that may be "
                    f"in the log: {count}."
                )
                self.give_up_all(
                    lambda: SessionLostError(text, session=session, first=first, count=count, kind=kind)
                )
            case ("fenced", session, epoch, first, count):
                fenced = (
                    f"Another process has opened session {self.name!r}, so this one must stop. Unacknowledged messages "
                    f"that may be in the log: {count}."
                )
                self.give_up_all(
                    lambda: FencedError(fenced, session=session, epoch=epoch, first=first, count=count)
                )
            case ("opened", session, epoch, last_sequence, _):
                self._identity = (session, epoch, last_sequence)
                if not self._opened.done():
                    self._opened.set_result(None)
                else:
                    self.on_reopened()
            case ("session_closed", _):
                if not self._closed.done():
                    self._closed.set_result(None)
                self.give_up_all(lambda: SessionClosedError(f"Session {self.name!r} is closed."))
            case ("answer", tag, answer):
                self._answer(tag, answer)
            case ("answer_lost", tag):
                self._answer(tag, None)
            case ("connected", _, _, address):
                self._troubles.connected(address)
            case ("disconnected", _, address, kind, message):
                self._on_disconnected(address, kind, message)
            case _:
                pass
        self.room.tell()

    # fault: only-the-last-calls-survive-a-reconnect/3
    def _on_disconnected(self, address: str, kind: str, message: str) -> None:
        self._troubles.note(address, kind, message)
        lasting = self._troubles.lasting()
        if lasting is None:
            return
        # If the session was open before, the credentials may be in the middle of a change, so the client keeps
        # retrying.
        if self._identity is None:
            self.give_up_all(lambda: lasting)
        elif (kind := lasting.kind) in CLUSTER_GONE:
            session, first, count = self._identity[0], self.pending.first, len(self.pending)
            text = (
                f"Session {self.name!r} has ended. {lasting} A restored cluster may lack even acknowledged messages. "
                f"Unacknowledged messages: {count}."
            )
            self.give_up_all(
                lambda: SessionLostError(text, session=session, first=first, count=count, kind=kind)
            )

    def _refuse(self, count: int, why: Why) -> None:
        refusal = refusal_error(why)
        if why[0] == "unknown_schema":
            self.classes.on_unknown_schema()

        def error(index: int) -> SequencerError:
            # The loss of the role is the reason for all dropped messages, not only the first.
            if index == 0 or isinstance(refusal, NotActiveError):
                return refusal
            text = f"An earlier message was refused, so this one was dropped: {refusal}"
            skipped = SkippedError(text, retry_after_s=0.0)
            skipped.__cause__ = refusal
            return skipped

        self._give_up(count, error)

    def _give_up(self, count: int, error: Callable[[int], SequencerError]) -> None:
        self.calls.refuse(self.pending.first, count, error)
        self.pending.give_up(count, error)

    def _refuse_closing(self, why: Why) -> None:
        if not self._closed.done():
            self._closed.set_exception(refusal_error(why))
        self._closed = self._loop.create_future()
        self._is_closing = False

    def _fail(self, error: SequencerError) -> None:
        self.give_up_all(lambda: error)
