"""Asks the leader for its commit position, whatever the archivers do: they stop reading while a store is down."""

from typing import Final, NamedTuple

from sequencer import _native
from sequencer.client.refusals import ConnectionErrors
from sequencer.environment import SYSTEM, Environment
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
        self._connection_errors = ConnectionErrors(addresses)
        self._began_s = self.clock()
        self.newest: Commit | None = None
        self.why_silent = self._connection_errors.describe()

    @property
    def silent_s(self) -> float:
        """Time since the last request that was answered, or since the start."""
        newest = self.newest
        return self.clock() - (self._began_s if newest is None else newest.asked_s)

    def ask(self, wait_s: float = _WAIT_S) -> None:
        """Ask once. A subscription from the end of the log begins with the commit position."""
        asked_s = self.clock()
        self._client.subscribe(None, at="leader")
        is_answered = False
        while not is_answered and (left_s := asked_s + wait_s - self.clock()) > 0:
            for event in self._client.poll(left_s):
                match event:
                    case ("frames", _, _, commit, _):
                        self.newest, is_answered = Commit(commit, asked_s), True
                    case ("connected", _, _, address):
                        self._connection_errors.connected(address)
                    case ("disconnected", _, address, kind, message):
                        self._connection_errors.note(address, kind, message)
                    case _:
                        pass
        self.why_silent = self._connection_errors.describe()
        # Otherwise the leader would send the whole log a second time.
        self._client.unsubscribe()
        self._client.poll(0)
