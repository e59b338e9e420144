"""Copies the committed log of a cluster to an object store, continuously.

The archiver reads the log like any other client, so it may run anywhere, and costs the leader nothing but a reader. It
stores a part when enough bytes have arrived, or when they have waited long enough, and reads the next part meanwhile.
While the store does not answer, the archiver reads no further: the nodes keep the log.

Invariants:
1. The archiver continues a log only after a node has sent its last frame again, byte for byte: at the start, and on
   each new connection. So one folder never joins two histories. Only a trim can take this frame away.
2. The executor has at most one task of an archiver, and only that task writes `position` and the state of the core
   while it runs. A task is one attempt; `turn` repeats it after a pause.
3. The copy waits for a search for the state of the core only if the log grows faster than the search reads it.
"""

import contextlib
import logging
import math
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from datetime import datetime
from functools import partial
from typing import Final

from sequencer import _native
from sequencer._backoff import Backoff
from sequencer.archiving._early_states import EarlyStates
from sequencer.archiving._followed_state import FollowedState
from sequencer.archiving._node_log import NodeLog
from sequencer.archiving._restore_check import RestoreCheck
from sequencer.archiving._share import Share
from sequencer.archiving._state_search import StateSearch
from sequencer.archiving._unstored import Unstored
from sequencer.archiving._upkeep import Upkeep
from sequencer.backup import LogArchive, LogPiece, Span, branch_off, newest_parts, read_origin, store_name
from sequencer.backup._branches import FoundedAgainError, LostRun
from sequencer.client._blocking_feed import BlockingFeed
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import (
    ConfigError,
    CorruptionError,
    NotAuthorizedError,
    SequencerError,
    StorageError,
    SubscriptionEndedError,
)
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
PART_BYTES: Final = 8 << 20
DELAY_S: Final = 2.0
CORE_BYTES: Final = 256 << 20
"""Size of the log between two snapshots of the core. A restore replays at most this much."""
_WAIT_S: Final = 0.1
_RETRY_S_MIN: Final = 1.0
_RETRY_S_MAX: Final = 30.0
_LOST_RUN: Final = "lost_run"


class Archiver:
    """Copy of the log in one store, and the client that reads the log.

    Args:
        client: Client that has not subscribed yet.
        addresses: Addresses of the nodes, for error messages.
        part_bytes: A part of this size is stored immediately.
        delay_s: Longest time for which committed frames wait. Ticks, progress and reports of stores wait 30 times as
            long, but at most a minute.
        core_bytes: Size of the log between two snapshots of the core.
        saved_state: Returns a snapshot of the core that a node has saved; None if no node returns one. It is needed if
            the nodes had trimmed the log before the copy began.
        may_read: Returns whether the copy may begin: the store should have its hold first.
        upkeep: Merges and deletes what is stored, once the nodes have confirmed the stored history.
        clock: Monotonic clock in seconds, instead of that of the environment.
        environment: Clock, and executor for the requests to the store.

    Attributes:
        archive: The log in the store.
        check: Its last check.
        share: Whether the shared hold stands for the store.
        position: The store has the log up to here.
        commit: Commit position of the log when the archiver last read. It stands still while the store is down.
        is_founded_again: Whether the nodes have none of the stored log, but another one.
        opened_at: Position behind the newest frame that it has read and that has opened a closed cluster; otherwise 0.
        suspects: Spans of the stored log in which the archiver has noticed a gap or damage, for somebody to repair.
        lost_run: Any thread may name lost log before a gap here, which the archiver then moves to a branch.
        refusal: The store's last answer, if it was a refusal that lasts until somebody changes a setting.
    """

    def __init__(
        self,
        client: _native.Client,
        addresses: list[str],
        archive: LogArchive,
        *,
        part_bytes: int = PART_BYTES,
        delay_s: float = DELAY_S,
        core_bytes: int = CORE_BYTES,
        saved_state: Callable[[], bytes | None] = lambda: None,
        may_read: Callable[[], bool] = lambda: True,
        upkeep: Upkeep | None = None,
        clock: Callable[[], float] | None = None,
        environment: Environment = SYSTEM,
    ) -> None:
        self._nodes = NodeLog(client, addresses, environment=environment)
        self._feed = BlockingFeed(client, addresses, environment.clock.monotonic, at="any")
        self._subscription = self._feed.subscription
        self._part_bytes = part_bytes
        self._delay_s = delay_s
        self._may_read = may_read
        self._clock = clock or environment.clock.monotonic
        self._sleep = environment.clock.sleep
        self.suspects = deque[Span](maxlen=64)
        self.check = RestoreCheck(archive, lambda: self._core.state, environment)
        self._gate = self.check.gate
        # Only nodes that have confirmed the stored history are asked for their state.
        search = partial(
            StateSearch,
            archive,
            lambda: saved_state() if self.copied else None,
            self.suspects.append,
            self._gate,
        )
        self._core: FollowedState = FollowedState(archive, core_bytes, search, environment)
        self._early = EarlyStates(archive)
        self._worker = environment.executor("store", 1)
        self._task: Future[None] | None = None
        self._retry_at_s = -math.inf
        self._pause = Backoff(_RETRY_S_MIN, _RETRY_S_MAX)
        self._has_end = False
        """Whether the end of the stored log is known."""
        self._is_reading = False
        self._ended: tuple[str, Position] | None = None
        """Reason and position with which the subscription has ended."""
        self._first: Position | None = None
        self._unstored = Unstored(Position(0), delay_s)
        self._pending: Unstored | None = None
        self._first_commit = Position(0)
        self._storing_s = 0.0
        """Time that the store has needed for the last part."""
        self._failure = self._doubt = ""
        self._healthy_s = self._clock()
        self.archive = archive
        self.share = Share(archive)
        self.upkeep = upkeep
        self.position = Position(0)
        self.commit = self.opened_at = Position(0)
        self.is_founded_again = False
        self.refusal: SequencerError | None = None
        self.lost_run: LostRun | None = None

    @property
    def store(self) -> str:
        """URL of the store, as the log names it."""
        return store_name(self.archive.store)

    @property
    def trouble(self) -> str:
        """Why the store takes nothing at the moment; otherwise empty."""
        return self._failure or self._doubt

    @property
    def copied(self) -> Span | None:
        """Log that this archiver has stored without a gap; None until the nodes have confirmed the stored history."""
        return None if (first := self._first) is None else Span(first, self.position)

    @property
    def settled(self) -> Position:
        """Position before which the store lacks only frames that may wait, such as ticks."""
        unstored = self._unstored
        is_idle = unstored.news_s is None and unstored.at == self.position and not self.trouble
        return unstored.end if is_idle else self.position

    @property
    def unproven(self) -> Span | None:
        """After a failed check, the stored log that the nodes still have; otherwise None."""
        state = self._core.state
        if state is not None and self.checked_at is not None and self.obstacle:
            return Span(state.floor, state.position)
        return None

    @property
    def sees_shared_hold(self) -> bool:
        """Whether the cluster still had a shared hold when the archiver began to read, or later."""
        state = self._core.state
        return (
            state is not None and state.position >= (self._first_commit or math.inf) and state.has_shared_hold
        )

    @property
    def is_restorable(self) -> bool:
        """Whether the last check found that a cluster can be restored from the end of the copy."""
        return not self.obstacle

    @property
    def obstacle(self) -> str:
        """Why no cluster can be restored from the end of the copy; empty if one can."""
        if self._is_leaving:
            return "The nodes lack the end of the stored log, which may be moving to a branch."
        if self._has_end and not self._core.is_reading:
            return self.check.obstacle
        return f"The store has not been read yet. {self._core.failure}".rstrip()

    @property
    def checked_at(self) -> datetime | None:
        """Time of the check that `obstacle` reports; None before the first one."""
        return self.check.checked_at

    @property
    def waiting_s(self) -> float:
        """Time for which the oldest news that was read has been waiting for the store, or the store has failed."""
        parts = (self._pending, self._unstored)
        since = [part.news_s for part in parts if part is not None and part.news_s is not None]
        now_s = self._clock()
        return now_s - min([*since, self._healthy_s if self.trouble else now_s])

    def note_repair(self) -> None:
        """Judge the store again, because its log was repaired. Any thread may call this."""
        self._core.wake()
        self.check.wake()

    def run(self, is_stopping: Callable[[], bool]) -> None:
        """Continue the copy until asked to stop, and then store the rest that was read.

        Raises:
            RejectedError, NotAuthorizedError, ConfigError: The nodes or the store refuse the access.
        """
        while not is_stopping():
            self.turn()
            if self.refusal is not None:
                raise self.refusal
        self.finish()

    def turn(self, is_stopping: Callable[[], bool] = lambda: False) -> None:
        """Read the log or wait for the store, for at most a tenth of a second, and start the work that is due.

        The first turns find the end of the copy, and subscribe to the log there. Failures of the store are repeated.

        Args:
            is_stopping: If it returns True, the turn only takes the result of finished work.

        Raises:
            RejectedError, NotAuthorizedError: The nodes refuse the access, or hide a part of the log.
        """
        if not is_stopping():
            self._start_task()
            if self._is_reading and not self._is_part_due:
                self._read()
            elif self._task is None:
                self._sleep(_WAIT_S)
            else:
                # The task's own errors are raised again below.
                with contextlib.suppress(Exception):
                    self._task.result(_WAIT_S)
        if self._task is not None and self._task.done():
            self._end_task()
        if not self.trouble:
            self._healthy_s = self._clock()
        if not self._is_leaving and self._has_end:
            self.check.turn()
            self._core.turn(self.position, self._gate.ticket)
        if self.upkeep is not None and self.copied is not None and self._subscription.is_confirmed:
            self.upkeep.turn(self.position)

    def finish(self) -> None:
        """Store everything that was read. If the store is down, try once more, and leave the rest to the next start."""
        self._end_task()
        while self._pending is not None or self._unstored.pieces:
            self._start_storing()
            if not self._end_task():
                break

    # Reading the log.

    @property
    def _is_part_due(self) -> bool:
        unstored = self._unstored
        # The delay includes the wait for the next turn, and the upload.
        lead_s = min(_WAIT_S + self._storing_s, self._delay_s / 2)
        return unstored.end - unstored.at >= self._part_bytes or self._clock() + lead_s >= unstored.due_s

    def _subscribe(self) -> None:
        self._is_reading = True
        self._subscription.subscribe(self._unstored.end)

    def _read(self) -> None:
        try:
            for piece, commit in self._feed.poll(_WAIT_S):
                self.commit, self._first_commit = max(self.commit, commit), self._first_commit or commit
                self._take(piece)
        except SubscriptionEndedError as error:
            self._is_reading, self._ended = False, (error.reason, error.position)
        if self._subscription.follows_end:
            # An idle log may never pass the stored one. `_leave_lost_log` compares both with the leader at once.
            self._subscription.unsubscribe()
            self._is_reading, self._ended = False, ("no_such_position", self._unstored.end)

    def _take(self, piece: LogPiece) -> None:
        self._doubt = ""
        if self._first is None:
            self._first = self.position
            self._core.wake()
            _LOG.info("copying the log", extra={"facts": {"store": self.store, "position": self.position}})
        if piece.frames:
            kinds, _ = _native.survey_frames(piece.frames)
            self._unstored.add(piece.frames, piece.term_before, kinds, self._clock())
            self.opened_at = max(self.opened_at, self._unstored.opened_at)
            if self._core.state is None:
                # The archiver can use a node's snapshot only after it has stored the log up to that position.
                self._unstored.hurry(self._clock())

    def _pass_trim(self, start: Position) -> None:
        """Continue at the first position that the nodes have; all that was read is stored."""
        facts = {"store": self.store, "start": self.position, "end": start}
        _LOG.error("a part of the log was trimmed before it was copied", extra={"facts": facts})
        self.suspects.append(Span(self.position, start))
        self._first = None
        self._core.begin()
        # fault: two-histories-share-a-folder/1
        self.position, self._unstored, self._ended = start, Unstored(start, self._delay_s), None
        # fault: two-histories-share-a-folder/2
        self._subscription.forget()
        self._subscribe()

    # Choosing the work of the executor.

    @property
    def _is_leaving(self) -> bool:
        """Whether `_leave_lost_log` is due or running."""
        ended = self._ended
        return ended is not None and ended[0] != "trimmed" and self._clock() >= self._retry_at_s

    def _start_task(self) -> None:
        if self._task is not None or self._clock() < self._retry_at_s:
            return
        if self.lost_run is not None and self._is_reading:
            self._subscription.unsubscribe()
            self._is_reading, self._ended = False, (_LOST_RUN, self._unstored.end)
        ended = self._ended
        if self._pending is not None or self._is_part_due or (self._unstored.pieces and ended is not None):
            self._start_storing()
        elif not self._has_end:
            self._task = self._worker.submit(self._find_end)
        elif ended is not None and ended[0] == "trimmed":
            self._pass_trim(ended[1])
        elif ended is not None:
            self._first = None
            # A merge that is under way would write the lost log back, and so would other background work.
            if self._gate.close() and (self.upkeep is None or self.upkeep.is_idle):
                self._task = self._worker.submit(
                    self._leave_lost_run if ended[0] == _LOST_RUN else self._leave_lost_log
                )
        elif not self._is_reading and self._may_read():
            self._subscribe()
        elif self._core.has_found:
            self._task = self._worker.submit(self._adopt_state)

    def _start_storing(self) -> None:
        """Repeat the part that has failed, or else begin to store what was read."""
        if self._pending is None:
            self._pending = self._unstored.take(self._part_bytes)
        self._task = self._worker.submit(self._store, self._pending)

    def _end_task(self) -> bool:
        """Wait for the current task, if there is one; return False if it must be repeated."""
        task, self._task = self._task, None
        if task is None:
            return True
        try:
            task.result()
        except SequencerError as error:
            self._failure = str(error)
            self.refusal = error if isinstance(error, (NotAuthorizedError, ConfigError)) else None
            text = (
                "a store cannot be read" if self._pending is None else "a part of the log could not be stored"
            )
            _LOG.warning(text, extra={"facts": {"store": self.store, "why": self._failure}})
            self._retry_at_s = self._clock() + self._pause.take()
            return False
        self._pending, self._failure, self.refusal = None, "", None
        self._pause.reset()
        return True

    # Tasks of the executor.

    def _find_end(self) -> None:
        """Find the last intact frame of the copy."""
        archive = self.archive
        end = archive.end()
        self.share.read(is_empty=end == 0)
        if empty := archive.empty_objects():
            # Readers of earlier releases would fail at them.
            archive.store.delete(empty)
            _LOG.warning("empty parts of the log are stored again", extra={"facts": {"objects": empty}})
        position, last_frame = end, b""
        lacking_key: ConfigError | None = None
        for part in newest_parts(archive, end):
            try:
                frames = archive.fetch(part)
            except (ConfigError, CorruptionError, StorageError) as error:
                # A damaged header looks like a missing key. Only an intact part before it shows that the key is right.
                if isinstance(error, ConfigError):
                    if lacking_key is not None:
                        raise
                    lacking_key = error
                position = part.first
                self.suspects.append(Span(part.first, part.end))
            else:
                position, last_frame = part.end, frames[_native.survey_frames(frames)[1] :]
                break
        if lacking_key is not None and not last_frame:
            raise lacking_key
        self._early.find(position)
        self._subscription.forget()
        self._subscription.note(last_frame, Position(position - len(last_frame)))
        self.position, self._unstored = position, Unstored(position, self._delay_s)
        self._core.begin()
        self._has_end = True

    def _leave_lost_log(self) -> None:
        """The nodes lack the last stored frame: move what they have lost to a branch, and begin again."""
        # fault: two-histories-share-a-folder/3
        commit = self._nodes.commit()
        try:
            branch = branch_off(self.archive, self.position, self._nodes.read, commit)
        except FoundedAgainError:
            self.is_founded_again = True
            raise
        except NotAuthorizedError as error:
            raise StorageError(
                f"{error} The cluster has lost log that this store has, which must be moved to a branch. Allow "
                "deletions, or give the archiver another folder."
            ) from error
        # An earlier attempt may have moved everything, and failed only at the answer to its deletion.
        if branch is None and self.archive.end() >= self.position:
            self._doubt = (
                f"the store has the log up to {self.position}, but the nodes do not have its last frame"
            )
            self._retry_at_s = self._clock() + _RETRY_S_MIN
        else:
            self._has_end, self.commit = False, commit
        self._gate.open()
        self._ended = None

    def _leave_lost_run(self) -> None:
        """Move lost log before a gap to a branch, and begin again. The copy does not wait for a second attempt."""
        lost, self.lost_run = self.lost_run, None
        try:
            if lost is not None and (branch := lost.move(self.archive)) is not None:
                origin = read_origin(self.archive.store, branch)
                self.suspects.append(Span(Position(origin.position) if origin else lost.end, lost.resumes_at))
        except SequencerError as error:
            facts = {"store": self.store, "why": str(error)}
            _LOG.error("lost log could not be moved to a branch", extra={"facts": facts})
        self._has_end = False
        self._gate.open()
        self._ended = None

    def _adopt_state(self) -> None:
        self._core.adopt(self.position)
        self.check.wake()

    def _store(self, part: Unstored) -> None:
        frames = b"".join(piece.frames for piece in part.pieces)
        self.share.write()
        self._early.settle(frames, part.at, part.pieces[0].term_before)
        began_s = self._clock()
        self.position = self.archive.save(frames, part.at, part.pieces[0].term_before).end
        self._storing_s = self._clock() - began_s
        self._core.follow(frames, has_news=part.news_s is not None)
        # Under constant load, the executor is never idle.
        if self._core.has_found:
            self._adopt_state()
