"""Follows the log in the calling thread, for programs without an event loop; see `continuity` for the rules."""

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

from sequencer import _native
from sequencer._records._anchors import Anchor
from sequencer._records._log_piece import LogPiece, piece_at
from sequencer.client.continuity import ContinuousSubscription
from sequencer.client.refusals import ConnectionErrors
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer.backup import ArchivedLog


class BlockingFeed:
    """Subscription to the whole log. It returns each piece with the commit position that its sender knew.

    Args:
        client: Nobody else may poll it while the feed reads.
        addresses: Addresses of the nodes, for error messages.
        clock: Monotonic clock, in seconds.
        at, stores: As for `ContinuousSubscription`.
    """

    def __init__(
        self,
        client: _native.Client,
        addresses: Sequence[str],
        clock: Callable[[], float],
        *,
        at: str = "leader",
        stores: Callable[[], ArchivedLog] | None = None,
    ) -> None:
        self._client, self._clock = client, clock
        self.errors = ConnectionErrors(addresses)
        self.subscription = ContinuousSubscription(client, self.errors, at=at, stores=stores)

    def poll(self, wait_s: float) -> Iterator[tuple[LogPiece, Position]]:
        """Yield what arrives within one wait. A node without new frames sends an empty piece at once.

        Raises:
            SubscriptionEndedError: Neither the nodes nor the stores continue the log that was read.
            RejectedError: The nodes refuse the connection, or the identity may not read the whole log.
        """
        subscription = self.subscription
        if subscription.reads_store:
            if (piece := subscription.read_stored()) is None:
                subscription.subscribe(subscription.position)
            else:
                # The nodes have more of the log.
                yield piece, Position(piece.end + 1)
            return
        for event in subscription.check(self._client.poll(wait_s)):
            match event:
                case ("frames", at, term, commit, frames):
                    yield piece_at(at, term, frames), commit
                case ("subscription_ended", reason, position):
                    subscription.bridge_or_raise(subscription.error(reason, position))
                case _:
                    pass

    def read(
        self, begin: Position | None, after: Anchor | None = None, *, timeout_s: float, is_total: bool = False
    ) -> Iterator[tuple[LogPiece, Position]]:
        """Follow the log from a position on, or from its end, until no piece has arrived for a time. Raises as `poll`.

        Args:
            after: Frame that the log must have. Those of earlier calls do not count.
            is_total: The time counts from the call, and not from the last piece.
        """
        self.subscription.forget()
        self.subscription.subscribe(begin, after)
        until_s = self._clock() + timeout_s
        try:
            while (left_s := until_s - self._clock()) > 0:
                for found in self.poll(left_s):
                    yield found
                    until_s = until_s if is_total else self._clock() + timeout_s
        finally:
            self.subscription.unsubscribe()

    def commit(self, timeout_s: float) -> Position | None:
        """Return the end of the committed log; None if no node answers in time. Raises as `poll`."""
        return next((commit for _, commit in self.read(None, timeout_s=timeout_s)), None)
