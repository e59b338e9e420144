"""Reads the log for a replica: from a node, and from object stores where the nodes have trimmed it.

A replica without state needs the log only from the registration of its service on. If the beginning was trimmed, it
asks the leader for that position first. Older log is never read, so it may be missing or damaged.

Invariant: the replica gets every frame from the registration on, once and in order, and all of one history.
"""

from sequencer import _native
from sequencer._records._anchors import Anchor
from sequencer.backup import ArchivedLog
from sequencer.client.continuity import ContinuousSubscription
from sequencer.client.refusals import ConnectionErrors
from sequencer.errors import SubscriptionEndedError
from sequencer.service._leader._leader_requests import LeaderRequests
from sequencer.service._missing_log import lost_beginning_error
from sequencer.service._settings import ServiceSettings
from sequencer.service._unread_parts import UnreadParts
from sequencer.types import Position


class LogReader:
    """Subscription of one replica. Times are in seconds of a monotonic clock.

    Args:
        read_at: Node to read from, as `subscribe` of the native client takes it.

    Attributes:
        position: End of the log that has been read; ahead of the kernel while that has stopped.
        commit: Newest known commit position of the log.
        subscription: The subscription at the nodes; all events pass through its `check`.
        subscriptions: Number of times that reading has begun at a position, or has ended.
        unread: Parts behind `position` that have passed the `check`.
        has_node: Whether a connection for reading is open, beside the one to the leader.
    """

    def __init__(
        self,
        native: _native.Client,
        settings: ServiceSettings,
        requests: LeaderRequests,
        archived: ArchivedLog,
        *,
        read_at: str,
    ) -> None:
        self._settings = settings
        self._requests = requests
        self._read_at = read_at
        self._trimmed_to: Position | None = None
        self.position = Position(0)
        self.commit = Position(0)
        self._is_at_commit = False
        self.subscription = ContinuousSubscription(
            native, ConnectionErrors(settings.addresses), at=read_at, stores=lambda: archived
        )
        self.subscriptions = 0
        self.unread = UnreadParts()
        self.has_node = False

    @property
    def is_connected(self) -> bool:
        """Whether there is a node to read from, provided that there is a leader."""
        return self.has_node or self._read_at == "leader"

    @property
    def is_confirmed(self) -> bool:
        """Whether a node has confirmed that the replica's state comes from the cluster's log."""
        return self.subscription.is_confirmed

    @property
    def has_read_all(self) -> bool:
        """Whether the last part reached the commit position of its time."""
        return self._is_at_commit and self.subscription.is_confirmed

    @property
    def reads_store(self) -> bool:
        """Whether the next part comes from `read_stored`; no event announces it."""
        return self.subscription.reads_store

    def subscribe(self, position: Position, after: Anchor | None = None) -> None:
        """Read from a node, from a position on; `after` is the last frame of the snapshot of that position."""
        self._forget()
        self.position = position
        self.subscription.subscribe(position, after)

    def unsubscribe(self) -> None:
        """Read nothing until the next `subscribe`."""
        self._forget()
        self.subscription.unsubscribe()

    def _forget(self) -> None:
        self.unread.clear()
        self._trimmed_to = None
        self._is_at_commit = False
        self.subscriptions += 1

    def advance(self, at: Position, commit: Position, size: int) -> None:
        """Record that a part of the log has been read."""
        self.commit, self._is_at_commit = Position(max(commit, self.unread.commit)), at + size >= commit
        self.position = Position(at + size)

    def pass_to(self, at: Position, commit: Position, frames: bytes) -> None:
        """Record that native code has read the log of the confirmed node, without a gap up to the end of this part."""
        self.subscription.advance(frames, at)
        self.advance(at, commit, len(frames))

    def bridge(self, start: Position, *, has_state: bool) -> bool:
        """Find the log before `start`, where the nodes begin; return False if no store has it.

        Without state, `find_beginning` does this later.

        Raises:
            SubscriptionEndedError: As for `ArchivedLog.open`.
        """
        # fault: new-service-reads-the-whole-archive
        if has_state:
            return self.subscription.bridge(start)
        self._trimmed_to = start
        return True

    def find_beginning(self, now_s: float, *, recomputes: bool) -> SubscriptionEndedError | None:
        """Start a replica without state in a trimmed log; return an error if it needs log that is gone."""
        start = self._trimmed_to
        if start is None or (registered_at := self._requests.find_registration(now_s)) is None:
            return None
        self._trimmed_to = None
        if registered_at >= start:
            self.subscribe(start)
        # fault: archive-is-opened-at-position-0
        elif self.subscription.bridge(start, Position(registered_at)):
            self.position = Position(registered_at)
        else:
            return lost_beginning_error(self._settings, start, registered_at, recomputes=recomputes)
        return None

    def read_stored(self) -> Position | None:
        """Add the next part from a store to `unread`; after the last one, continue with the nodes.

        Returns:
            The next position, if a restore has left out those in front of it.
        """
        piece = self.subscription.read_stored()
        if piece is None:
            self.subscribe(self.position)
        elif piece.frames:
            # The nodes have more of the log.
            self.unread.add(piece, Position(max(self.commit, piece.end + 1)))
        else:
            self.position = piece.end
            return piece.end
        return None
