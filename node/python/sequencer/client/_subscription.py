"""One subscription: batches of committed frames in order, with backpressure."""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, TypeAlias

from sequencer._anchors import OTHER_HISTORY, Anchor
from sequencer._native import Client as NativeClient
from sequencer.client._batch import Batch
from sequencer.client._driver import Driver
from sequencer.client.continuity import ContinuousSubscription
from sequencer.client.refusals import CLUSTER_GONE, ConnectionErrors, no_frame_at, read_not_permitted
from sequencer.errors import SequencerError, SubscriptionEndedError, UnavailableError
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent

Shortcut: TypeAlias = (
    "Callable[[ContinuousSubscription], Callable[[list[NativeEvent]], Iterable[NativeEvent]]]"
)
"""Returns a replacement for the `check` of a subscription, which may process batches without the queue."""

_QUEUED_BYTES_MAX = 4 << 20
"""Size of buffered batches, in bytes, at which the client stops reading.

The node then waits and buffers nothing for it.
"""


class Feed:
    """Subscription on its own connection, so that a slow reader delays nothing else.

    Args:
        native: Client without a session.
        from_position: Position of the first frame; None for the end of the committed log.
        after: Frame in front of that position, which the log must have; None for any.
        live: Follow the log without an end. Otherwise stop at the commit position of the first batch.
        at: `any` node, the `leader`, or the node at this address.
        schemas: Read only messages, sequenced queries and outputs with these schema ids; None for all frames.
        is_whole: End with `UnavailableError` if the node leaves out a frame, because the identity may not read it.
    """

    def __init__(
        self,
        native: NativeClient,
        troubles: ConnectionErrors,
        *,
        from_position: Position | None,
        after: Anchor | None,
        live: bool,
        at: str,
        verify: bool,
        schemas: Sequence[int] | None = None,
        shortcut: "Shortcut | None" = None,
        is_whole: bool = False,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._troubles = troubles
        self._batches: deque[Batch] = deque()
        self._queued_bytes = 0
        self._waiter: asyncio.Future[None] | None = None
        self._end: SequencerError | None = None
        self._is_over = False
        self._is_live, self._is_whole = live, is_whole
        self._has_read = False
        self._position = from_position
        self._until: Position | None = None
        subscription = ContinuousSubscription(native, at=at, verify=verify, schemas=schemas)
        subscription.subscribe(from_position, after)
        check = subscription.check if shortcut is None else shortcut(subscription)
        self._driver = Driver(native, on_event=self._on_event, on_failure=self._fail, check=check)

    async def next(self) -> Batch | None:
        """Wait for the next batch. Return None at the end of the subscription.

        Raises:
            SubscriptionEndedError: The log does not contain the next position.
            RejectedError: Every node refuses the connection.
        """
        while not self._batches:
            if self._end is not None:
                raise self._end
            if self._is_over:
                return None
            self._waiter = self._loop.create_future()
            await self._waiter
        batch = self._batches.popleft()
        self._queued_bytes -= len(batch.bytes)
        if self._queued_bytes < _QUEUED_BYTES_MAX and not self._is_over and self._end is None:
            self._driver.resume()
        return batch

    def wake(self) -> None:
        """Process received data in the next turn of the event loop."""
        self._driver.wake()

    def close(self) -> None:
        """End the subscription. A waiting call of `next` returns None."""
        self._finish()

    def _on_event(self, event: "NativeEvent") -> None:
        if self._is_over:
            return
        match event:
            case ("frames", position, previous_term, commit, frames):
                self._on_frames(Batch(position, previous_term, commit, frames))
            case ("subscription_ended", "not_permitted", _):
                self._fail(read_not_permitted())
            case ("subscription_ended", "restored", position):
                text = (
                    f"The cluster was restored from a backup whose log ends at {position}. So what was read from there "
                    f"to {self._position} does not count."
                )
                self._fail(SubscriptionEndedError(text, reason="restored", position=position))
            case ("subscription_ended", reason, position) if reason == OTHER_HISTORY:
                text = (
                    f"The cluster has lost committed log, and no longer has the frame that was read at {position}. "
                    "Continue from a state that is older than the loss."
                )
                self._fail(SubscriptionEndedError(text, reason=reason, position=position))
            case ("subscription_ended", "no_such_position", position) if position == self._position:
                self._fail(no_frame_at(position))
            case ("subscription_ended", reason, position):
                where = "the log begins at" if reason == "trimmed" else "the committed log ends at"
                text = f"The log cannot be read from position {self._position} on ({reason}): {where} {position}."
                if reason == "trimmed":
                    text += " Give the object stores that contain the earlier part, if there are any."
                self._fail(SubscriptionEndedError(text, reason=reason, position=position))
            case ("connected", _, _, address):
                self._troubles.connected(address)
            case ("disconnected", _, address, kind, message):
                self._on_disconnected(address, kind, message)
            case _:
                pass

    def _on_frames(self, batch: Batch) -> None:
        if self._is_whole and self._position is not None and batch.position > self._position:
            text = (
                f'A node hides the frame at {self._position}. The identity needs read = "all" on each member.'
            )
            self._fail(UnavailableError(text, retry_after_s=1.0))
            return
        self._position = batch.end
        self._has_read = True
        # A node without new frames sends an empty batch at once.
        if self._until is None and not self._is_live:
            self._until = batch.commit
        if batch.bytes:
            self._batches.append(batch)
            self._queued_bytes += len(batch.bytes)
            if self._queued_bytes >= _QUEUED_BYTES_MAX:
                self._driver.pause()
            self._tell()
        if self._until is not None and batch.end >= self._until:
            self._finish()

    def _on_disconnected(self, address: str, kind: str, message: str) -> None:
        self._troubles.note(address, kind, message)
        lasting = self._troubles.lasting()
        # If the subscription has received frames, the credentials may be in the middle of a change, so the client keeps
        # retrying.
        if lasting is not None and (not self._has_read or lasting.kind in CLUSTER_GONE):
            self._fail(lasting)

    def _fail(self, error: SequencerError) -> None:
        self._end = self._end or error
        self._finish()

    def _finish(self) -> None:
        self._is_over = True
        self._driver.close()
        self._tell()

    def _tell(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)
