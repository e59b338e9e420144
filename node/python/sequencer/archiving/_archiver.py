"""Copies the committed log of a cluster to an object store, continuously.

The archiver reads the log like any other client, so it may run anywhere, and costs the leader nothing but a reader. It
stores a part when enough bytes have arrived, or when the oldest of them has waited long enough, and reads the next part
meanwhile. While the store does not answer, the archiver reads no further: the nodes keep the log.

It also applies the stored frames to the state of the core, and stores snapshots of that. A restored cluster begins with
such a state.
"""

import logging
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import datetime
from typing import Final, NamedTuple

from sequencer import _native
from sequencer.archiving._restore_check import RestoreCheck
from sequencer.backup import CoreStates, LogArchive, LogPoint, core_state_at
from sequencer.client.refusals import ConnectionErrors
from sequencer.errors import CorruptionError, RetryableError, StorageError, SubscriptionEndedError
from sequencer.types import Position, Term

_LOG = logging.getLogger(__name__)
PART_BYTES: Final = 8 << 20
DELAY_S: Final = 2.0
CORE_BYTES: Final = 256 << 20
"""Size of the log between two snapshots of the core. A restore replays about this much."""
_SEEK_EVERY_S: Final = 10.0
_WAIT_S: Final = 0.1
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
        clock: Monotonic clock, in seconds.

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
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._client = client
        self._troubles = ConnectionErrors(addresses)
        self._archive = archive
        self._part_bytes = part_bytes
        self._delay_s = delay_s
        self._core_bytes = core_bytes
        self._saved_state = saved_state
        self._sought_s = -_SEEK_EVERY_S
        self._clock = clock
        self._states = CoreStates(archive.store, cluster=archive.cluster)
        self._state: _native.CoreState | None = None
        self._state_saved = Position(0)
        self._check = RestoreCheck(archive, lambda: self._state)
        self._worker = ThreadPoolExecutor(1, "store")
        self._pending: _Part | None = None
        self._storing: Future[bool] | None = None
        self._first = Position(0)
        self._frames: list[bytes] = []
        self._bytes = 0
        self._term_before = Term(0)
        self._began_s = 0.0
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
        self._began_s = self._clock()
        if not self._repeat(self._find_end, "a store cannot be read", is_stopping):
            return
        self._first, self._has_begun = self.position, True
        threading.Thread(target=self._check.run, args=(is_stopping,), name="check", daemon=True).start()
        self._client.subscribe(self.position)
        facts = {"store": self.store, "position": self.position}
        _LOG.info("copying the log", extra={"facts": facts})
        while not is_stopping():
            self.turn(is_stopping)
        self._flush(is_stopping)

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

    def _seek_state(self) -> None:
        """Take the state of the core from a node if that is due, because the copy lacks an earlier part of the log.

        `position` must not change meanwhile. So this runs behind a stored part, or while none is being stored.
        """
        if self._state is not None or self._clock() - self._sought_s < _SEEK_EVERY_S:
            return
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

    def turn(self, is_stopping: Callable[[], bool]) -> None:
        """Read for at most a tenth of a second, and store a part if it is due."""
        for event in self._client.poll(_WAIT_S):
            match event:
                case ("frames", at, term, commit, frames):
                    self.commit = max(self.commit, commit)
                    self._take(at, term, frames)
                case ("connected", _, _, address):
                    self._troubles.connected(address)
                case ("disconnected", _, address, kind, message):
                    self._troubles.note(address, kind, message)
                    if (lasting := self._troubles.lasting()) is not None:
                        raise lasting
                case ("subscription_ended", reason, position):
                    self._continue(reason, position, is_stopping)
                case _:
                    pass
        if self._bytes >= self._part_bytes or (
            self._frames and self._clock() - self._began_s >= self._delay_s
        ):
            self._save(is_stopping)
        if self._storing is not None and self._storing.done():
            self._finish(is_stopping)
        if self._pending is None and not self._frames:
            self._seek_state()

    def _take(self, at: Position, term: Term, frames: bytes) -> None:
        if not frames or at != self._first + self._bytes:
            # Frames that were under way when the subscription was renewed.
            return
        if not self._frames:
            self._term_before, self._began_s = term, self._clock()
        self._frames.append(frames)
        self._bytes += len(frames)

    def _continue(self, reason: str, start: Position, is_stopping: Callable[[], bool]) -> None:
        """Continue behind a part that the nodes have trimmed before it was copied."""
        if not self._flush(is_stopping):
            # Asked to stop: the rest still belongs to the old position.
            return
        if reason != "trimmed":
            raise SubscriptionEndedError(
                f"The copy in {self.store} ends at {self.position}, where no frame of the log begins "
                f"({reason}). The cluster has lost a part of its log: choose another folder for the new copy.",
                reason=reason,
                position=start,
            )
        facts = {"start": self.position, "end": start}
        _LOG.error("a part of the log was trimmed before it was copied", extra={"facts": facts})
        self.position, self._first, self._state = start, start, None
        self._client.subscribe(start)

    def _save(self, is_stopping: Callable[[], bool]) -> bool:
        """Begin to store what was read, after the part before it. Return False if asked to stop meanwhile."""
        if not self._finish(is_stopping):
            return False
        if self._frames:
            self._pending = _Part(self._frames, self._first, self._term_before, self._began_s)
            self._storing = self._worker.submit(self._store, self._pending, is_stopping)
            self._first = Position(self._first + self._bytes)
            self._frames, self._bytes = [], 0
        return True

    def _finish(self, is_stopping: Callable[[], bool]) -> bool:
        """Wait until the pending part is stored. Return False if asked to stop meanwhile; it stays pending then."""
        if self._pending is None:
            return True
        storing = self._storing or self._worker.submit(self._store, self._pending, is_stopping)
        self._storing = None
        if not storing.result():
            return False
        self._pending = None
        return True

    def _flush(self, is_stopping: Callable[[], bool]) -> bool:
        """Store everything that was read. If asked to stop during an outage, try the pending part once more."""
        return (
            (self._finish(is_stopping) or self._finish(is_stopping))
            and self._save(is_stopping)
            and self._finish(is_stopping)
        )

    def _store(self, part: _Part, is_stopping: Callable[[], bool]) -> bool:
        """Store a part, and repeat that until it succeeds; return False if asked to stop meanwhile."""
        frames = b"".join(part.frames)

        def save() -> None:
            self.position = self._archive.save(frames, part.at, part.term_before).end

        if not self._repeat(save, "a part of the log could not be stored", is_stopping):
            return False
        self._follow(frames)
        self._seek_state()
        return True

    def _repeat(self, action: Callable[[], None], failure: str, is_stopping: Callable[[], bool]) -> bool:
        """Repeat a request to the store until it succeeds; return False if asked to stop meanwhile."""
        wait_s = 1.0
        while True:
            try:
                action()
            except (RetryableError, StorageError) as error:
                self.trouble = str(error)
                _LOG.warning(failure, extra={"facts": {"store": self.store, "why": self.trouble}})
            else:
                self.trouble = ""
                return True
            until_s = self._clock() + wait_s
            while self._clock() < until_s:
                if is_stopping():
                    return False
                time.sleep(_WAIT_S)
            wait_s = min(_RETRY_S_MAX, 2 * wait_s)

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
