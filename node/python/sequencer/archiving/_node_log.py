"""Reads spans of the committed log from the nodes, for comparisons and repairs."""

from collections.abc import Iterator
from typing import Final

from sequencer import _native
from sequencer._records._anchors import OTHER_HISTORY
from sequencer._records._log_piece import LogPiece
from sequencer.client._blocking_feed import BlockingFeed
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import SubscriptionEndedError, UnavailableError
from sequencer.types import Position

_WAIT_S: Final = 5.0


class NodeLog:
    """The log as the leader has it. All methods block, and use the subscription of the client.

    Args:
        addresses: Addresses of the nodes, for error messages.
    """

    def __init__(
        self, client: _native.Client, addresses: list[str], *, environment: Environment = SYSTEM
    ) -> None:
        self._feed = BlockingFeed(client, addresses, environment.clock.monotonic)

    def commit(self) -> Position:
        """Return the end of the committed log.

        Raises:
            UnavailableError: No leader answers.
        """
        if (commit := self._feed.commit(_WAIT_S)) is None:
            raise self._silence()
        return commit

    def read(self, first: Position, end: Position) -> Iterator[LogPiece]:
        """Yield the log between two positions, as far as it is committed and not trimmed.

        If no frame begins at `first`, nothing is yielded.

        Raises:
            UnavailableError: No leader answers.
            RejectedError: The identity may not read the whole log, or the cluster has lost what was yielded.
        """
        has_read = False
        while True:
            try:
                for piece, commit in self._feed.read(first, timeout_s=_WAIT_S):
                    has_read = True
                    if piece.frames and piece.at < end:
                        yield piece._replace(frames=piece.frames[: end - piece.at], end=min(piece.end, end))
                    if piece.end >= min(end, commit):
                        return
                raise self._silence()
            except SubscriptionEndedError as error:
                if error.reason == OTHER_HISTORY:
                    raise
                if has_read or error.reason != "trimmed":
                    return
                first = error.position

    def _silence(self) -> UnavailableError:
        return UnavailableError(
            f"No leader sends the log: {self._feed.errors.describe()}.", retry_after_s=1.0
        )
