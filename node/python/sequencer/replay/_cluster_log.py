"""Reads the committed log of a running cluster from its leader, and its older part from object stores.

This host keeps no copy, so each pass of a replay transfers the log again.

Invariant: all passes read one history, because each one looks for the newest frame that any other has read.
"""

from collections import deque
from collections.abc import Generator, Iterator, Sequence
from contextlib import suppress
from itertools import chain

from sequencer._native import Frame
from sequencer._problems import Problem, Step
from sequencer._records._anchors import Anchor
from sequencer._records._log_piece import LogPiece
from sequencer._records._log_times import first_time
from sequencer.admin import Admin, Connection
from sequencer.client._blocking_feed import BlockingFeed
from sequencer.client.continuity import stored_log
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import (
    ConfigError,
    FailedError,
    SequencerError,
    SubscriptionEndedError,
    UnavailableError,
)
from sequencer.replay._earlier_log import EarlierLog, EarlierPart, split_part
from sequencer.replay._log_history import LogHistory, Scanned, Survey
from sequencer.types import Position


class ClusterLog(LogHistory):
    """The log of a running cluster, up to its commit position at the time when this object is created.

    It takes the place of a `RecordedLog` where the disks of the nodes are out of reach. The identity needs the
    permission to read the whole log.

    Args:
        connection: The cluster, and the stores with its log from before a trim or a restore.
        environment: Clock and transport.
        timeout_s: Longest wait for the next frames, which includes the wait for a leader.

    Raises:
        UnavailableError: No leader has answered in time.
        RejectedError: The nodes refuse the connection, or the identity may not read.
    """

    def __init__(
        self, connection: Connection, environment: Environment = SYSTEM, *, timeout_s: float = 10.0
    ) -> None:
        self._admin, self._timeout_s = Admin(connection, environment), timeout_s
        self.cluster = self._admin.resolved().cluster
        self.place = f"of cluster {self.cluster}"
        self._newest: Anchor | None = None
        self._at, self._asked = "leader", tuple(connection.admin_endpoints)
        """The node that sends the log, and the endpoints that find a time in it."""
        self.start, self.committed = self._find_ends()
        self.synced = self.committed
        self.earlier = EarlierLog(
            self.place, cluster=self.cluster, end=self.start, stores=lambda: connection.stores
        )

    def _find_ends(self) -> tuple[Position, Position]:
        start = Position(0)
        while True:
            try:
                return start, next(self._subscribe(start, stores=()))[1]
            except SubscriptionEndedError as error:
                if error.reason != "trimmed" or error.position <= start:
                    raise
                start = error.position

    def frames_from(self, position: Position) -> Generator[list[Frame]]:
        """Return the frames from a position to `committed`.

        Raises:
            FailedError: No frame begins at this position, or neither the nodes nor the stores have it.
        """
        try:
            for part in chain(self.earlier.parts(position), self._read(max(position, self.start), None)):
                if part.frames:
                    yield part.decode()
        except ConfigError as error:
            raise FailedError(str(error)) from error

    def _position_before(self, time_ns: int) -> Position:
        """Return a position from which `frames_from` returns all frames from a time on, and few older ones."""
        found = self._hinted_before(time_ns)
        return self.earlier.position_before(time_ns) if found is None else found

    def _hinted_before(self, time_ns: int) -> Position | None:
        """Do the same within the log of the nodes; None if that has no older frame.

        Only a node knows where its frames begin. Its answer is a hint, which counts if the log that is read agrees.
        """
        for at in chain(self._hints(time_ns), [self.start]):
            with suppress(ConfigError):
                if self.start <= at < self.committed and first_time(self.part_at(at).frames, at) < time_ns:
                    return at
        return None

    def _hints(self, time_ns: int) -> Iterator[Position]:
        for url in self._asked:
            # Without a hint, the reader merely takes longer.
            with suppress(SequencerError):
                answer = self._admin.endpoint(url).send("GET", f"/v1/log-position?time_ns={time_ns}", None)
                if isinstance(position := answer.get("position"), int):
                    yield Position(position)

    def last_frames(self, count: int, *, lowest: int = 0) -> Iterator[list[Frame]]:
        """Return the last frames that the nodes have, but none before the position `lowest`."""
        last: list[Frame] = []
        end = self.committed
        for begin in self._frame_starts():
            frames: deque[Frame] = deque(maxlen=count - len(last))
            for part in self._read(begin, end):
                frames.extend(one for one in part.decode() if one.at >= lowest)
            last, end = [*frames, *last], begin
            if len(last) == count or begin <= lowest:
                break
        yield last

    def _frame_starts(self) -> list[Position]:
        """Return positions at which frames are known to begin, the newest first. A log cannot be read backwards."""
        known = {int(self.start)}
        # Without the leader's status, the reader merely takes longer.
        with suppress(SequencerError):
            leader = self._admin.leader(wait_s=0)
            known.add(leader.positions.snapshot)
            known.update(one for service in leader.services for one in (service.applied, service.last_cause))
        return sorted((Position(one) for one in known if self.start <= one < self.committed), reverse=True)

    def _scan_recent(self, begin: Position, until: Position | None) -> Iterator[Scanned]:
        return map(Scanned.of, self._read(begin, until))

    def _recent_parts(self, survey: Survey) -> Iterator[EarlierPart]:
        return self._committed_parts(max(survey.begin, self.start), survey.end)

    def _committed_parts(self, begin: Position, until: Position) -> Iterator[EarlierPart]:
        # A part without frames would mark a restore.
        return (part for part in self._read(begin, until) if part.frames) if begin <= until else iter(())

    def _stream_recent(self, begin: Position, until: Position | None) -> Iterator[EarlierPart]:
        return (part for part in self._read(begin, until) if part.frames)

    def _recent_part(self, position: Position) -> EarlierPart | None:
        return next(self._read(position, None))

    def _read(self, begin: Position, until: Position | None) -> Iterator[EarlierPart]:
        """Return the log between two positions from the leader, in at least one part, which may be empty."""
        end = self.committed if until is None else until
        for option, position in (("from", begin), ("to", end)):
            if position > self.committed:
                text = f"The committed log {self.place} ends at {self.committed}, before {position}."
                facts = {"position": position, "end": self.committed}
                raise Problem("beyond_log", text, facts).error(ConfigError, path=option)
        try:
            for piece, _ in self._subscribe(begin, stores=self.earlier.stores):
                part = EarlierPart.of(piece)
                yield part if part.end <= end else split_part(part, max(begin, end), "to")[0]
                if part.end >= end:
                    return
        except SubscriptionEndedError as error:
            if error.reason != "no_such_position":
                raise
            text = f"No frame begins at {begin}."
            step = Step("{command} prints the positions of all frames.", "log dump")
            raise Problem("no_frame", text, {"position": begin}, (step,)).error(
                ConfigError, path="from"
            ) from error

    def _subscribe(self, begin: Position, *, stores: Sequence[str]) -> Iterator[tuple[LogPiece, Position]]:
        """Follow the log from a position on, without an end; the stores take over if a trim overtakes the reader."""
        admin = self._admin
        feed = BlockingFeed(
            admin.log_client(),
            admin.resolved().addresses,
            admin.environment.clock.monotonic,
            at=self._at,
            stores=stored_log(stores, admin.resolved().cluster, admin.environment),
        )
        try:
            yield from feed.read(begin, self._newest, timeout_s=self._timeout_s)
        finally:
            self._newest = max(filter(None, (self._newest, feed.subscription.newest)), default=None)
        sender = "The leader" if self._at == "leader" else f"The node at {self._at}"
        text = f"{sender} {self.place} has sent no log for {self._timeout_s:g} s: {feed.errors.describe()}."
        step = Step(
            "{command} looks for the reason; --log reads the disk of a node, and needs no leader.", "doctor"
        )
        raise Problem("log_not_sent", text, {"position": begin}, (step,)).error(
            UnavailableError, retry_after_s=1.0
        )
