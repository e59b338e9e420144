"""Snapshots of the core of a cluster in an object store.

```text
clusters/CLUSTER/core/POSITION-HASH.state
```
The process that copies the log computes them from exactly the frames that it stores. So a snapshot and the stored log
behind it always fit together, and the nodes have no part in it. Objects are created once; readers verify the hash.
"""

import logging
import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple, Self

from sequencer._native import CoreState
from sequencer.backup._listing import newest_first, oldest_first
from sequencer.backup._manifests import create_hashed, short_hash
from sequencer.errors import CorruptionError, StorageError, UnsupportedError
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_NAME: Final = re.compile(r"(\d{20})-([0-9a-f]{32})\.state")


class StoredState(NamedTuple):
    """Snapshot of the core in a store."""

    position: Position
    hash: str

    @classmethod
    def parse(cls, name: str) -> Self | None:
        """Return the snapshot with this object name; None for other objects."""
        found = _NAME.fullmatch(name)
        return None if found is None else cls(Position(int(found[1])), found[2])

    @property
    def name(self) -> str:
        """Name of the object, without its folder."""
        return f"{self.position:020d}-{self.hash}.state"


class CoreStates:
    """Snapshots of the core of one cluster in one store. All methods block."""

    def __init__(self, store: ObjectStore, *, cluster: str) -> None:
        self.store = store
        self._folder = f"clusters/{cluster}/core"

    def newest(self, at_most: Position | None = None) -> Iterator[StoredState]:
        """Yield the snapshots up to a position, newest first.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not list them.
        """
        listed = newest_first(self.store, self._folder, at_most)
        return filter(None, (StoredState.parse(one.name) for one in listed))

    def oldest(self, at_least: int = 0) -> Iterator[StoredState]:
        """Yield the snapshots from a position on, oldest first. Raises as `newest`."""
        listed = oldest_first(self.store, self._folder, at_least)
        return filter(None, (StoredState.parse(one.name) for one in listed))

    def all(self) -> list[StoredState]:
        """Return all snapshots, newest first. Raises as `newest`."""
        return sorted(self.oldest(), reverse=True)

    def delete(self, states: Sequence[StoredState]) -> None:
        """Delete snapshots.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not delete them.
        """
        self.store.delete([f"{self._folder}/{state.name}" for state in states])

    def delete_behind(self, position: Position, before: Position | None = None) -> None:
        """Delete the snapshots behind a position, or only those before a second one. Raises as `delete`."""
        self.delete([one for one in self.oldest(position + 1) if before is None or one.position < before])

    def save(self, snapshot: bytes, position: Position) -> StoredState:
        """Store a snapshot.

        Raises:
            UnavailableError, NotAuthorizedError, ConfigError: The store does not take it.
        """
        state = StoredState(position, short_hash(snapshot))
        create_hashed(self.store, f"{self._folder}/{state.name}", snapshot)
        return state

    def fetch(self, state: StoredState) -> bytes:
        """Return a snapshot, after verifying it.

        Raises:
            CorruptionError: It is damaged.
            StorageError: It is missing.
            UnavailableError, NotAuthorizedError: The store does not return it.
        """
        snapshot = self.store.read(f"{self._folder}/{state.name}")
        if snapshot is None:
            raise StorageError(f"{self.store.location} has no snapshot of the core at {state.position}.")
        if short_hash(snapshot) != state.hash:
            raise CorruptionError(
                f"The snapshot of the core at {state.position} in {self.store.location} is damaged: its hash does not "
                "match.",
                position=state.position,
            )
        return snapshot

    def load(self, state: StoredState) -> CoreState:
        """Return the state in a snapshot.

        Raises:
            UnsupportedError: A newer release wrote it.
            CorruptionError, StorageError, UnavailableError, NotAuthorizedError: As for `fetch`.
        """
        return CoreState(self.fetch(state))

    def load_intact(self, state: StoredState) -> CoreState | None:
        """Return the state in a snapshot; log the reason and return None if this release cannot use it.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not return it.
        """
        try:
            return self.load(state)
        except (CorruptionError, StorageError, UnsupportedError) as error:
            _LOG.error("a snapshot of the core is skipped", extra={"facts": {"why": str(error)}})
            return None
