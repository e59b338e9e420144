"""Asks the leader for its commit position, whatever the archivers do: they stop reading while a store is down."""

from typing import Final, NamedTuple

from sequencer import _native
from sequencer.client._blocking_feed import BlockingFeed
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import RejectedError
from sequencer.types import Position

_WAIT_S: Final = 2.0
SILENT_S: Final = 5.0
"""After this time without an answer, the log may have grown by any amount."""


class Commit(NamedTuple):
    """Answer of the leader. Invariant: everything that was acknowledged before `asked_s` lies before `position`."""

    position: Position
    asked_s: float


class CommitWatch:
    """Newest known commit position. One thread calls `ask`; others may read.

    Args:
        client: Client that is used for nothing else.
        addresses: Addresses of the nodes, for error messages.

    Attributes:
        clock: Monotonic clock, in seconds.
        newest: None until a leader has answered.
        why_silent: Why the last request got no answer.
    """

    def __init__(
        self, client: _native.Client, addresses: list[str], *, environment: Environment = SYSTEM
    ) -> None:
        self.clock = environment.clock.monotonic
        self._client = client
        self._feed = BlockingFeed(client, addresses, self.clock)
        self._began_s = self.clock()
        self.newest: Commit | None = None
        self.why_silent = self._feed.errors.describe()

    @property
    def silent_s(self) -> float:
        """Time since the last request that was answered, or since the start."""
        newest = self.newest
        return self.clock() - (self._began_s if newest is None else newest.asked_s)

    def ask(self, wait_s: float = _WAIT_S) -> None:
        """Ask once. A subscription from the end of the log begins with the commit position."""
        asked_s = self.clock()
        try:
            if (commit := self._feed.commit(wait_s)) is not None:
                self.newest = Commit(commit, asked_s)
            self.why_silent = self._feed.errors.describe()
        except RejectedError as error:
            self.why_silent = str(error)
        # This sends the end of the subscription. Otherwise the leader would send the whole log a second time.
        self._client.poll(0)
