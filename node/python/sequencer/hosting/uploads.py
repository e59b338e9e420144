"""Copies snapshots that were taken at markers to object stores.

1. A snapshot is stored only after the log contains its digest, so no state is stored with which the log disagrees.
2. The replica whose digest entered the log stores the snapshot. The others wait until it should have finished, and
   store the snapshot themselves if it is still missing.
3. Threads do the work, one for each store, on a second link to the snapshot's file. So the replica continues, and may
   delete its own file. The link remains until all stores have the snapshot, and a restarted replica continues with it.
4. A failed transfer is repeated until there is a newer snapshot. A transfer that makes progress is never given up, so a
   slow store also gets snapshots.
"""

import logging
import os
import re
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple, Self

from sequencer._stop_requests import UPLOAD_THREAD
from sequencer.backup import SnapshotFacts, SnapshotStore, StoredSnapshot
from sequencer.errors import RetryableError, SequencerError
from sequencer.hosting.service_frames import frames_of_service
from sequencer.state_machine import Progress
from sequencer.state_machine.inputs import CAUSE, EPOCH, PAYLOAD
from sequencer.types import FrameKind, Position

_LOG = logging.getLogger(__name__)
_LINK: Final = re.compile(r"upload-(\d{20})-v(\d+)-([0-9a-f]{16})")
PATIENCE_S: Final = 30.0
"""Time after which another replica stores a missing snapshot, in addition to the time for its bytes."""
_SLOW_BYTES_PER_S: Final = 10 << 20
_RETRY_S_MAX: Final = 60.0
_MARKERS_MAX: Final = 8


class _Link(NamedTuple):
    """Link to the file of a snapshot whose digest is in the log."""

    path: Path
    position: Position
    version: int
    digest: int

    @classmethod
    def parse(cls, path: Path) -> Self | None:
        found = _LINK.fullmatch(path.name)
        if found is None:
            return None
        return cls(path, Position(int(found[1])), int(found[2]), int(found[3], 16))


class _Transfer(threading.Thread):
    """Transfer of one snapshot to one store, repeated until it succeeds or is cancelled.

    Attributes:
        stored: Manifest of the snapshot, once it is in the store.
        has_failed: Whether the last attempt failed.
        where: URL of the store.
    """

    def __init__(self, store: SnapshotStore, path: Path, facts: SnapshotFacts) -> None:
        # The end of the process does not wait for this thread: another attempt follows after the restart.
        super().__init__(name=UPLOAD_THREAD, daemon=True)
        self.stored: StoredSnapshot | None = None
        self.has_failed = False
        self.where = str(store.store.location)
        self._store = store
        self._path = path
        self._facts = facts
        self._is_cancelled = threading.Event()
        self.start()

    def cancel(self) -> None:
        """End the thread after the current attempt."""
        self._is_cancelled.set()

    def run(self) -> None:
        """Store the snapshot."""
        facts, wait_s = self._facts, 1.0
        where = {"store": self.where, "position": facts.position}
        while not self._is_cancelled.is_set():
            self.has_failed = False
            try:
                stored = self._store.save(self._path, facts)
            except SequencerError as error:
                self.has_failed = True
                if self._is_cancelled.is_set():
                    return
                _LOG.warning("a snapshot could not be stored", extra={"facts": {**where, "why": str(error)}})
                pause_s = error.retry_after_s if isinstance(error, RetryableError) else 0.0
                self._is_cancelled.wait(max(wait_s, pause_s))
                wait_s = min(_RETRY_S_MAX, 2 * wait_s)
                continue
            self.stored = stored
            if int(stored.digest, 16) != facts.digest:
                digests = {"digest": f"{facts.digest:#018x}", "stored": stored.digest}
                _LOG.error(
                    "the stored snapshot of this position has another digest",
                    extra={"facts": where | digests},
                )
            else:
                _LOG.info("snapshot stored", extra={"facts": {**where, "bytes": stored.bytes}})
            return


class _Upload:
    """Transfers of one snapshot to all stores, which begin at a certain time."""

    def __init__(self, link: _Link, due_s: float) -> None:
        self.link = link
        self.due_s = due_s
        self.transfers: list[_Transfer] = []

    @property
    def is_busy(self) -> bool:
        """Whether a transfer is running that has not failed."""
        return any(transfer.is_alive() and not transfer.has_failed for transfer in self.transfers)

    @property
    def has_ended(self) -> bool:
        """Whether all stores have the snapshot."""
        return bool(self.transfers) and not any(transfer.is_alive() for transfer in self.transfers)

    def end(self) -> None:
        """Cancel the remaining transfers, and delete the link."""
        for transfer in self.transfers:
            transfer.cancel()
        self.link.path.unlink(missing_ok=True)


class Uploads:
    """Snapshots of one replica on their way to the stores. All methods return at once.

    Args:
        directory: State directory of the replica, already locked.
        stores: Stores that each receive a copy.
        name: Name of the service.
        replica: Number of this replica.
        clock: Monotonic clock, in seconds.

    Attributes:
        positions: Position of the newest snapshot that this replica has found or written in each store, by URL.
    """

    def __init__(
        self,
        directory: Path,
        stores: Sequence[SnapshotStore],
        *,
        name: str,
        replica: int,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._directory = directory
        self._stores = stores
        self._name = name
        self._replica = replica
        self._clock = clock
        self._marked: tuple[Progress, int, Path] | None = None
        self._in_log: dict[tuple[int, int], int | None] = {}
        """Digests in the log, by epoch and position of the last markers; None if there is none yet."""
        self._current: _Upload | None = None
        self._next: _Upload | None = None
        self.positions = {str(store.store.location): Position(0) for store in stores}
        if stores:
            for link in sorted(filter(None, map(_Link.parse, directory.glob("upload-*")))):
                self._add(_Upload(link, due_s=0.0))

    def expect(self, epoch: int, position: Position) -> None:
        """Note a marker in the log; `mark` follows when the snapshot is ready."""
        if self._stores:
            self._in_log.setdefault((epoch, position), None)
            while len(self._in_log) > _MARKERS_MAX:
                del self._in_log[next(iter(self._in_log))]

    def mark(self, progress: Progress, version: int, path: Path) -> None:
        """Note a snapshot at a marker, which is in a file or will be soon."""
        self.expect(progress.epoch, progress.applied)
        if self._stores:
            self._marked = progress, version, path

    def read(self, frames: bytes, at: Position, *, service: int) -> None:
        """Look for the digests of the last markers in applied frames."""
        if None not in self._in_log.values():
            return
        for one in frames_of_service(frames, at, service=service, kind=FrameKind.PROGRESS):
            place = one[EPOCH], one[CAUSE]
            if place in self._in_log:
                self._in_log[place] = int.from_bytes(one[PAYLOAD][:8], "little")

    def turn(self, *, reported_at: Position) -> None:
        """Start transfers that are due, and clean up after finished ones.

        Args:
            reported_at: Newest position whose digest entered the log by a report of this replica.
        """
        if self._marked is not None:
            progress, _, _ = self._marked
            in_log = self._in_log.get((progress.epoch, progress.applied))
            if in_log == progress.digest:
                self._link(*self._marked)
            elif in_log is not None:
                # The digests differ, and the kernel reports a divergence.
                self._marked = None
        current = self._current
        if current is not None and current.has_ended:
            for transfer in current.transfers:
                if transfer.stored is not None:
                    self.positions[transfer.where] = current.link.position
            current.end()
            self._current = current = None
        if self._next is not None and (current is None or not current.is_busy):
            if current is not None:
                current.end()
            self._current, self._next = self._next, None
        current = self._current
        if current is None or current.transfers:
            return
        link = current.link
        if link.position == reported_at or self._clock() >= current.due_s:
            facts = SnapshotFacts(self._name, link.version, link.position, link.digest, self._replica)
            current.transfers = [_Transfer(store, link.path, facts) for store in self._stores]

    def _link(self, progress: Progress, version: int, path: Path) -> None:
        """Create the link to a snapshot, once its file exists."""
        name = f"upload-{progress.applied:020d}-v{version}-{progress.digest:016x}"
        link = _Link(self._directory / name, progress.applied, version, progress.digest)
        try:
            os.link(path, link.path)
        except FileNotFoundError:
            return
        except FileExistsError:
            # The replica has read the marker again, and the upload is known.
            self._marked = None
            return
        self._marked = None
        wait_s = PATIENCE_S + link.path.stat().st_size / _SLOW_BYTES_PER_S
        self._add(_Upload(link, self._clock() + wait_s))

    def _add(self, upload: _Upload) -> None:
        if self._next is not None:
            self._next.end()
        self._next = upload
