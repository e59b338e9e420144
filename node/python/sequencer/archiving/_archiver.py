"""Copies the committed log of a cluster to an object store, continuously.

The archiver reads the log like any other client, so it may run anywhere, and costs the leader nothing but a reader. It
stores a part when enough bytes have arrived, or when the oldest of them has waited long enough, and reads the next part
meanwhile. While the store does not answer, the archiver reads no further: the nodes keep the log.

It also applies the stored frames to the state of the core, and stores snapshots of that. A restored cluster begins with
such a state.

Invariant: the executor has at most one task of an archiver, and only that task writes `position` and the state of the
core while it runs. A task is one attempt; `turn` repeats it after a pause.
"""

import contextlib
import logging
from collections.abc import Callable
from concurrent.futures import Future
from datetime import datetime
from typing import Final, NamedTuple

from sequencer import _native
from sequencer.archiving._restore_check import RestoreCheck
from sequencer.backup import CoreStates, LogArchive, LogPoint, core_state_at
from sequencer.client.refusals import ConnectionErrors
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import CorruptionError, RetryableError, StorageError, SubscriptionEndedError
from sequencer.types import Position, Term

_LOG = logging.getLogger(__name__)
PART_BYTES: Final = 8 << 20
DELAY_S: Final = 2.0
CORE_BYTES: Final = 256 << 20
"""Size of the log between two snapshots of the core. A restore replays about this much."""
_SEEK_EVERY_S: Final = 10.0
_WAIT_S: Final = 0.1
_RETRY_S_MIN: Final = 1.0
_RETRY_S_MAX: Final = 30.0


class _Part(NamedTuple):
    """Frames that are being stored."""

    frames: list[bytes]
    at: Position
    term_before: Term
    began_s: float


class Archiver:
    """Copy of the log in one store, and the client that reads the log.

    Args:
        client: Client that has not subscribed yet.
        addresses: Addresses of the nodes, for error messages.
        part_bytes: A part of this size is stored immediately.
        delay_s: Longest time for which committed frames wait.
        core_bytes: Size of the log between two snapshots of the core.
        saved_state: Returns a snapshot of the core that a node has saved; None if no node returns one. It is needed if
            the nodes had trimmed the log before the copy began.
        clock: Monotonic clock in seconds, instead of that of the environment.
        environment: Clock, and executor for the requests to the store.

    Attributes:
        position: The store has the log up to here.
        commit: Commit position of the log when the archiver last read. It stands still while the store is down.
        trouble: Why the store takes nothing at the moment; otherwise empty.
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
        clock: Callable[[], float] | None = None,
        environment: Environment = SYSTEM,
    ) -> None:
        self._client = client
        self._connection_errors = ConnectionErrors(addresses)
        self._archive = archive
        self._part_bytes = part_bytes
        self._delay_s = delay_s
        self._core_bytes = core_bytes
        self._saved_state = saved_state
        self._sought_s = -_SEEK_EVERY_S
        self._clock = clock or environment.clock.monotonic
        self._sleep = environment.clock.sleep
        self._states = CoreStates(archive.store, cluster=archive.cluster)
        self._state: _native.CoreState | None = None
        self._state_saved = Position(0)
        self._check = RestoreCheck(archive, lambda: self._state, environment)
        self._worker = environment.executor("store", 1)
        self._pending: _Part | None = None
        self._task: Future[None] | None = None
        self._retry_at_s: float | None = None
        self._pause_s = _RETRY_S_MIN
        self._ended: tuple[str, Position] | None = None
        """Reason and position with which a node has ended the subscription."""
        self._first = Position(0)
        self._frames: list[bytes] = []
        self._bytes = 0
        self._term_before = Term(0)
        self._began_s = self._clock()
        self._has_begun = False
        self.position = Position(0)
        self.commit = Position(0)
        self.trouble = ""

    @property
    def store(self) -> str:
        """URL of the store."""
        return str(self._archive.store.location)

    @property
    def is_restorable(self) -> bool:
        """Whether the last check found that a cluster can be restored from the end of the copy."""
        return not self.obstacle

    @property
    def obstacle(self) -> str:
        """Why no cluster can be restored from the end of the copy; empty if one can."""
        return self._check.obstacle if self._has_begun else "The store has not been read yet."

    @property
    def checked_at(self) -> datetime | None:
        """Time of the check that `obstacle` reports; None before the first one."""
        return self._check.checked_at

    @property
    def waiting_s(self) -> float:
        """Time for which the oldest log that was read has been waiting for the store."""
        pending = self._pending
        if pending is not None:
            return self._clock() - pending.began_s
        return self._clock() - self._began_s if self._frames or self.trouble else 0.0

    def run(self, is_stopping: Callable[[], bool]) -> None:
        """Continue the copy until asked to stop, and then store the rest that was read.

        Raises:
            SubscriptionEndedError: The log does not continue the copy: the cluster has lost a part of it.
            RejectedError, NotAuthorizedError, ConfigError: The nodes or the store refuse the access.
        """
        while not is_stopping():
            self.turn()
        self.finish()

    def turn(self, is_stopping: Callable[[], bool] = lambda: False) -> None:
        """Read the log or wait for the store, for at most a tenth of a second, and start the work that is due.

        The first turns find the end of the copy, and subscribe to the log there.

        Args:
            is_stopping: If it returns True, the turn only takes the result of finished work.

        Raises:
            As for `run`.
        """
        if not is_stopping():
            self._start_task()
            if self._has_begun and self._ended is None and not self._is_part_due:
                self._read()
            elif self._task is None:
                self._sleep(_WAIT_S)
            else:
                # The task's own errors are raised again below.
                with contextlib.suppress(Exception):
                    self._task.result(_WAIT_S)
        if self._task is not None and self._task.done():
            self._end_task()
        if self._has_begun:
            self._check.turn()

    def finish(self) -> None:
        """Store everything that was read. If the store is down, try once more, and leave the rest to the next start."""
        self._end_task()
        while self._pending is not None or self._frames:
            self._start_storing()
            if not self._end_task():
                break

    # Reading the log.

    @property
    def _is_part_due(self) -> bool:
        return self._bytes >= self._part_bytes or (
            bool(self._frames) and self._clock() - self._began_s >= self._delay_s
        )

    def _read(self) -> None:
        for event in self._client.poll(_WAIT_S):
            match event:
                case ("frames", at, term, commit, frames):
                    self.commit = max(self.commit, commit)
                    self._take(at, term, frames)
                case ("connected", _, _, address):
                    self._connection_errors.connected(address)
                case ("disconnected", _, address, kind, message):
                    self._connection_errors.note(address, kind, message)
                    if (lasting := self._connection_errors.lasting()) is not None:
                        raise lasting
                case ("subscription_ended", reason, position):
                    self._ended = reason, position
                case _:
                    pass

    def _take(self, at: Position, term: Term, frames: bytes) -> None:
        if not frames or at != self._first + self._bytes:
            # Frames that were under way when the subscription was renewed.
            return
        if not self._frames:
            self._term_before, self._began_s = term, self._clock()
        self._frames.append(frames)
        self._bytes += len(frames)

    def _continue(self, reason: str, start: Position) -> None:
        """Continue behind a part that the nodes have trimmed before it was copied; all that was read is stored."""
        if reason != "trimmed":
            raise SubscriptionEndedError(
                f"The copy in {self.store} ends at {self.position}, where no frame of the log begins "
                f"({reason}). The cluster has lost a part of its log: choose another folder for the new copy.",
                reason=reason,
                position=start,
            )
        facts = {"start": self.position, "end": start}
        _LOG.error("a part of the log was trimmed before it was copied", extra={"facts": facts})
        self.position, self._first, self._state, self._ended = start, start, None, None
        self._client.subscribe(start)

    # Choosing the work of the executor.

    def _start_task(self) -> None:
        if self._task is not None or (self._retry_at_s is not None and self._clock() < self._retry_at_s):
            return
        if not self._has_begun:
            self._task = self._worker.submit(self._find_end)
        elif self._pending is not None or self._is_part_due or (self._frames and self._ended is not None):
            self._start_storing()
        elif self._ended is not None:
            self._continue(*self._ended)
        elif self._lacks_state and not self._frames:
            self._task = self._worker.submit(self._seek_state)

    def _start_storing(self) -> None:
        """Repeat the part that has failed, or else begin to store what was read."""
        if self._pending is None:
            self._pending = _Part(self._frames, self._first, self._term_before, self._began_s)
            self._first = Position(self._first + self._bytes)
            self._frames, self._bytes = [], 0
        self._task = self._worker.submit(self._store, self._pending)

    def _end_task(self) -> bool:
        """Wait for the current task, if there is one; return False if it must be repeated."""
        task, self._task = self._task, None
        if task is None:
            return True
        try:
            task.result()
        except (RetryableError, StorageError) as error:
            self.trouble = str(error)
            text = "a part of the log could not be stored" if self._has_begun else "a store cannot be read"
            _LOG.warning(text, extra={"facts": {"store": self.store, "why": self.trouble}})
            self._retry_at_s = self._clock() + self._pause_s
            self._pause_s = min(_RETRY_S_MAX, 2 * self._pause_s)
            return False
        self._pending, self._retry_at_s, self._pause_s, self.trouble = None, None, _RETRY_S_MIN, ""
        if not self._has_begun:
            self._first, self._has_begun = self.position, True
            self._client.subscribe(self.position)
            _LOG.info("copying the log", extra={"facts": {"store": self.store, "position": self.position}})
        return True

    # Tasks of the executor.

    def _find_end(self) -> None:
        """Find the end of the copy, and compute the state of the core there."""
        if empty := self._archive.empty_objects():
            # Readers of earlier releases would fail at them.
            self._archive.store.delete(empty)
            _LOG.warning("empty parts of the log are stored again", extra={"facts": {"objects": empty}})
        self.position = max((part.end for part in self._archive.parts()), default=Position(0))
        self._compute_state()

    def _compute_state(self) -> None:
        self._state_saved = max((state.position for state in self._states.all()), default=Position(0))
        try:
            state = core_state_at(
                [self._archive.store], self._archive.cluster, LogPoint(position=self.position)
            )
        except (CorruptionError, StorageError) as error:
            # A damaged part is like a gap: it must not keep newer log from being stored.
            _LOG.error("the stored log is damaged", extra={"facts": {"store": self.store, "why": str(error)}})
            return
        if state.position == self.position:
            self._state = state
            self._check.wake()

    @property
    def _lacks_state(self) -> bool:
        """Whether the state of the core is unknown, and it is time to ask the nodes for one."""
        return self._state is None and self._clock() - self._sought_s >= _SEEK_EVERY_S

    def _seek_state(self) -> None:
        """Take the state of the core from a node, because the copy lacks an earlier part of the log."""
        try:
            snapshot = self._saved_state()
            if snapshot is not None:
                # It may lie ahead of the copy, and serves a later attempt then.
                self._states.save(snapshot, _native.CoreState(snapshot).position)
                self._compute_state()
        except (RetryableError, StorageError, CorruptionError) as error:
            _LOG.warning("no state of the core was found", extra={"facts": {"why": str(error)}})
        self._sought_s = self._clock()
        if self._state is None:
            facts = {"store": self.store, "position": self.position}
            _LOG.warning("the copy has a gap, so no cluster can be restored yet", extra={"facts": facts})

    def _store(self, part: _Part) -> None:
        frames = b"".join(part.frames)
        self.position = self._archive.save(frames, part.at, part.term_before).end
        self._follow(frames)
        # Under constant load, the executor is never idle.
        if self._lacks_state:
            self._seek_state()

    def _follow(self, frames: bytes) -> None:
        """Apply stored frames to the state of the core, and store a snapshot of it if one is due."""
        if self._state is None:
            return
        self._state.follow(frames)
        if self.position - self._state_saved < self._core_bytes:
            return
        try:
            self._states.save(self._state.encode(), self.position)
        except (RetryableError, StorageError) as error:
            # The next part causes another attempt.
            facts = {"position": self.position, "why": str(error)}
            _LOG.warning("a snapshot of the core could not be stored", extra={"facts": facts})
        else:
            self._state_saved = self.position
