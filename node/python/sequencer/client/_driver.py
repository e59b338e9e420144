"""Polls a native client from the event loop in which the driver was created.

1. When the client's file descriptor is readable, the driver polls to receive data.
2. After a publish or another request, the driver polls once, after the current iteration of the event loop. All
   messages that were published in this iteration are sent in one batch.
3. The native client reports when it must be polled although nothing is readable. A timer does this.
"""

import asyncio
import os
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from sequencer._native import Client as NativeClient
from sequencer.client._misplaced import forked, other_loop
from sequencer.errors import SequencerError

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent

_FORKS: list[None] = []
"""One item for each fork that has led to this process. `os.getpid` would cost a system call for each message."""
os.register_at_fork(after_in_child=lambda: _FORKS.append(None))


class Driver:
    """See the module's description.

    Args:
        native: Client to poll. Only the driver may poll it.
        on_event: Called for each event of the client.
        on_failure: Called with the error when the client fails permanently. The driver is closed by then.
        check: Takes the events of each poll, and returns those for `on_event`.
    """

    def __init__(
        self,
        native: NativeClient,
        *,
        on_event: Callable[[NativeEvent], None],
        on_failure: Callable[[SequencerError], None],
        check: Callable[[list[NativeEvent]], Iterable[NativeEvent]] = iter,
    ) -> None:
        self._native: NativeClient | None = native
        self._on_event = on_event
        self._on_failure = on_failure
        self._check = check
        self._loop = asyncio.get_running_loop()
        self._forks = len(_FORKS)
        self._fileno = native.fileno()
        self._timer: asyncio.TimerHandle | None = None
        self._timer_s = 0.0
        self._is_turn_due = False
        self._is_open = True
        self._is_paused = True
        self.resume()

    def check_caller(self) -> None:
        """Raise an error in another process or event loop. Call this before the native client gets a request."""
        if self._forks != len(_FORKS):
            raise forked()
        loop = asyncio._get_running_loop()
        if loop is not self._loop and (loop is not None or self._loop.is_closed()):
            raise other_loop()

    def wake(self) -> None:
        """Schedule a poll after the current iteration of the event loop."""
        if not self._is_turn_due and not self._is_paused:
            self._is_turn_due = True
            self._loop.call_soon(self._on_turn_due)

    def pause(self) -> None:
        """Stop polling. Received data stays in the socket buffers, which slows down the sender."""
        if not self._is_paused:
            self._is_paused = True
            self._is_turn_due = False
            # A child shares the selector of its parent, which would no longer receive anything.
            if self._forks == len(_FORKS):
                self._loop.remove_reader(self._fileno)
            if self._timer is not None:
                self._timer.cancel()
                self._timer = None

    def resume(self) -> None:
        """Resume polling after a pause."""
        if self._is_paused and self._is_open:
            self._is_paused = False
            self._loop.add_reader(self._fileno, self.turn)
            self.wake()

    def close(self) -> None:
        """Stop polling permanently and release the client. Its connections close with the last reference to it."""
        self.pause()
        self._is_open = False
        self._native, self._check = None, iter

    def _on_turn_due(self) -> None:
        # The client may have been polled in the meantime, because its descriptor was readable.
        if self._is_turn_due:
            self.turn()

    def _on_timer(self) -> None:
        self._timer = None
        self.turn()

    def turn(self) -> None:
        """Poll now, unless the driver is paused."""
        if self._is_paused or (native := self._native) is None:
            return
        self._is_turn_due = False
        try:
            events = native.poll(0.0)
        except SequencerError as error:
            self.close()
            self._on_failure(error)
            return
        for event in self._check(events):
            self._on_event(event)
        # An event may have paused or closed the driver.
        due_s = None if self._is_paused else native.due_s()  # type: ignore[redundant-expr]  # see above
        if due_s is None:
            return
        if due_s <= 0.0:
            self.wake()
            return
        when_s = self._loop.time() + due_s
        # A timer that fires too early costs less than a new timer after each poll.
        if self._timer is None or self._timer_s > when_s:
            if self._timer is not None:
                self._timer.cancel()
            self._timer, self._timer_s = self._loop.call_at(when_s, self._on_timer), when_s
