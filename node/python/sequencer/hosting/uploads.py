"""Copies snapshots from a state directory to object stores, for replicas and gateways.

1. An upload reads a second link to the snapshot's file, so the host may delete its own. The link remains until all
   stores have the snapshot, and a restarted host continues with it.
2. Each attempt is a task of the executor, one for each store, so a store that is down delays no other.
3. A failed attempt is repeated after a growing pause, until there is a newer snapshot.
4. A running attempt is never given up, so a slow store also gets snapshots. Of the snapshots that are taken meanwhile,
   only the newest one follows.
"""

import contextlib
import logging
import os
import re
from collections.abc import Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import msgspec

from sequencer._backoff import Backoff
from sequencer._system import _paths
from sequencer._system._background import in_background
from sequencer.backup import SnapshotFacts, SnapshotStore, StoredSnapshot
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import RetryableError, SequencerError
from sequencer.hosting.snapshots import read_head
from sequencer.object_store._bucket_errors import ColdObjectError
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_LINK: Final = re.compile(r"upload-(\d{20})-v(\d+)-([0-9a-f]{16})")
PATIENCE_S: Final = 30.0
"""Time that another host gets to store a snapshot, in addition to the time for its bytes."""
_SLOW_BYTES_PER_S: Final = 10 << 20
_RETRY_S_MIN: Final = 1.0
RETRY_S_MAX: Final = 60.0


@dataclass
class _Transfer:
    """Attempts to copy one snapshot to one store."""

    store: SnapshotStore
    due_s: float
    pause: Backoff = field(default_factory=lambda: Backoff(_RETRY_S_MIN, RETRY_S_MAX))
    attempt: Future[Position] | None = None


@dataclass
class _Upload:
    """A snapshot, and its transfers to the stores that still lack it."""

    path: Path
    facts: SnapshotFacts
    is_deferred: bool = False
    transfers: list[_Transfer] = field(default_factory=list)
    is_required: bool = False

    def delete_link(self) -> None:
        if _LINK.fullmatch(self.path.name):
            # The next process finds a link that a failing disk keeps, and deletes it.
            with contextlib.suppress(OSError):
                self.path.unlink()


class Uploads:
    """Snapshots of one host on their way to the stores. One thread at a time may call the methods.

    Args:
        directory: State directory of the host, already locked.
        stores: Stores that each receive a copy; at least one.
        name: Name of the service or gateway group.
        replica: Number of the replica; 0 for a gateway.
        spacing_bytes: A store gets a snapshot only if its newest one lies at least this far before it. None for
            a replica, which stores every snapshot.

    Attributes:
        positions: Position of the newest snapshot that this host has found or written in each store, by URL.
        failures: Why the last attempt has failed, by the URL of the store. Other threads may read it.
    """

    def __init__(
        self,
        directory: Path,
        stores: Sequence[SnapshotStore],
        *,
        name: str,
        replica: int,
        spacing_bytes: int | None = None,
        environment: Environment = SYSTEM,
    ) -> None:
        self._directory = directory
        self._stores = stores
        self._name = name
        self._replica = replica
        self._spacing_bytes = spacing_bytes
        self._clock = environment.clock
        # The end of the process does not wait for an attempt: another one follows after the restart.
        self._executor = environment.executor("uploads", len(stores))
        self._current: _Upload | None = None
        self._next: _Upload | None = None
        self.positions = {_url(store): Position(0) for store in stores}
        self.failures: Mapping[str, str] = {}
        for link in sorted(directory.glob("upload-*")):
            if (found := _LINK.fullmatch(link.name)) is not None:
                position, version, digest = Position(int(found[1])), int(found[2]), int(found[3], 16)
                self._queue(link, SnapshotFacts(name, version, position, digest, replica), delay_s=0.0)

    @property
    def is_pending(self) -> bool:
        """Whether a store still lacks a snapshot, so that `turn` has work."""
        return self._current is not None or self._next is not None

    def add(
        self,
        path: Path,
        position: Position,
        *,
        version: int,
        digest: int = 0,
        is_deferred: bool = False,
        is_required: bool = False,
    ) -> bool:
        """Queue a snapshot; `turn` stores it.

        Args:
            digest: Digest of the state, as in the log; 0 for a gateway.
            is_deferred: Whether another host probably stores the same snapshot. This one then waits until that should
                have finished, or until `hurry` is called.
            is_required: Whether the stores get it whatever `spacing_bytes` says. A newer snapshot that takes its place
                inherits this.

        Returns:
            False if the file does not exist.
        """
        if not _paths.exists(path):
            return False
        link = self._directory / f"upload-{position:020d}-v{version}-{digest:016x}"
        try:
            os.link(path, link)
            size = link.stat().st_size
        except FileNotFoundError:
            return False
        except FileExistsError:
            # The host has read this part of the log again, and the upload is known.
            return True
        except OSError:
            # The file system has no hard links. The host deletes the file only after it has newer snapshots.
            link, size = path, 0
        facts = SnapshotFacts(self._name, version, position, digest, self._replica)
        self._queue(
            link,
            facts,
            delay_s=PATIENCE_S + size / _SLOW_BYTES_PER_S if is_deferred else 0.0,
            is_required=is_required,
        )
        return True

    def hurry(self, position: Position) -> None:
        """Stop waiting for another host, if the snapshot of this position is deferred."""
        for upload in (self._current, self._next):
            if upload is not None and upload.is_deferred and upload.facts.position == position:
                upload.is_deferred = False
                for transfer in upload.transfers:
                    transfer.due_s = self._clock.monotonic()

    def turn(self) -> None:
        """Take the results of finished attempts, and start those that are due. Returns at once."""
        current = self._collect(waits=False)
        if self._next is not None:
            if current is not None:
                if any(transfer.attempt is not None for transfer in current.transfers):
                    return
                current.delete_link()
                self._next.is_required |= current.is_required
            current = self._current = self._next
            self._next = None
        if current is None:
            return
        now_s = self._clock.monotonic()
        for transfer in current.transfers:
            if transfer.attempt is None and now_s >= transfer.due_s:
                transfer.attempt = self._executor.submit(in_background(self._store), transfer.store, current)

    def finish(self) -> None:
        """Wait for the running attempts, and for those that are due after them; a failed one is not repeated."""
        self._collect(waits=True)
        self.turn()
        self._collect(waits=True)

    def _queue(self, path: Path, facts: SnapshotFacts, *, delay_s: float, is_required: bool = False) -> None:
        if self._next is not None:
            is_required |= self._next.is_required
            self._next.delete_link()
        due_s = self._clock.monotonic() + delay_s
        self._next = _Upload(
            path, facts, delay_s > 0, [_Transfer(store, due_s) for store in self._stores], is_required
        )

    def _collect(self, *, waits: bool) -> _Upload | None:
        """Take the results of attempts; return the current upload unless all stores have it now."""
        if (current := self._current) is None:
            return None
        for transfer in list(current.transfers):
            if (attempt := transfer.attempt) is None or not (waits or attempt.done()):
                continue
            transfer.attempt = None
            try:
                self.positions[_url(transfer.store)] = attempt.result()
            except Exception as error:  # noqa: BLE001  # no failure of a store may end the host
                self._postpone(transfer, current.facts.position, error)
            else:
                current.transfers.remove(transfer)
                self.failures = {
                    url: why for url, why in self.failures.items() if url != _url(transfer.store)
                }
        if not current.transfers:
            current.delete_link()
            self._current = None
        return self._current

    def _postpone(self, transfer: _Transfer, position: Position, error: Exception) -> None:
        facts = {"store": _url(transfer.store), "position": position, "why": str(error)}
        self.failures = {**self.failures, _url(transfer.store): str(error)}
        unexpected = None if isinstance(error, SequencerError) else error
        _LOG.warning("a snapshot could not be stored", extra={"facts": facts}, exc_info=unexpected)
        asked_s = error.retry_after_s if isinstance(error, RetryableError) else 0.0
        transfer.due_s = self._clock.monotonic() + max(transfer.pause.take(), asked_s)

    def _store(self, store: SnapshotStore, upload: _Upload) -> Position:
        """Make one attempt, on the executor; return the position of the snapshot that the store has for it."""
        facts = upload.facts
        if self._spacing_bytes is not None and not upload.is_required:
            # A cold snapshot cannot stand in for this one.
            with contextlib.suppress(ColdObjectError):
                newest = next((one for one in store.newest() if isinstance(one, StoredSnapshot)), None)
                if newest is not None and facts.position - newest.position < self._spacing_bytes:
                    return Position(newest.position)
        # A gateway's digest is not in the link's name, where an earlier release would take it for that of a service.
        head = read_head(upload.path)
        gateway_digest = None if self._spacing_bytes is None or head is None else head.digest
        anchor = None if head is None else head.anchor
        stored = store.save(upload.path, facts, gateway_digest=gateway_digest, anchor=anchor)
        own, other = facts.digest, int(stored.digest, 16)
        if gateway_digest is not None and stored.gateway_digest:
            own, other = gateway_digest, int(stored.gateway_digest, 16)
        where = {"store": _url(store), "position": facts.position}
        if own == other:
            _LOG.info("snapshot stored", extra={"facts": {**where, "bytes": stored.bytes}})
        else:
            digests = {"digest": f"{own:#018x}", "stored": f"{other:#018x}"}
            _LOG.error(
                "the stored snapshot of this position has another digest", extra={"facts": where | digests}
            )
        return facts.position


def uploads_page(uploads: Uploads | None, save_failure: str = "") -> bytes:
    """Return the answer to `GET /uploads`, from which the operator makes a condition.

    Args:
        save_failure: Why the host cannot save its state. Then no store gets a snapshot from it.
    """
    failures = {} if uploads is None else uploads.failures
    if uploads is not None and save_failure:
        failures = dict.fromkeys(uploads.positions, save_failure) | dict(failures)
    return msgspec.json.encode({"failures": [{"store": url, "why": why} for url, why in failures.items()]})


def _url(store: SnapshotStore) -> str:
    return str(store.store.location)
