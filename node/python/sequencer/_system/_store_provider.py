"""Operations that a bucket, a directory and a simulated store all have."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from typing import Final, NamedTuple, Protocol

from sequencer.errors import SequencerError

RETRY_AFTER_S: Final = 5.0
PAGE_NAMES: Final = 1000
"""Names in one answer to a listing, and in one request to delete."""
READS_AT_ONCE: Final = 8
PARTS_AT_ONCE: Final = 2
"""Concurrent transfers of parts; with `PART_BYTES` this bounds the memory of a transfer."""

Content = Callable[[], bytes | Iterator[bytes]]
"""Returns the data of an object from its beginning, once for each attempt to write it."""


class StoredObject(NamedTuple):
    """Object in a listing."""

    name: str
    bytes: int
    modified: datetime
    """Time of the last write, by the store's clock."""


class Provider(Protocol):
    """Keeps objects as they are. A missing object raises `FileNotFoundError`; `explain` converts other exceptions."""

    def put(self, name: str, content: Content, *, may_replace: bool) -> bool:
        """Write an object, whole or not at all. Return False if one of that name exists and stays."""

    def get(self, name: str) -> bytes | memoryview:
        """Return a whole object; a view is read-only."""

    def size(self, name: str) -> int:
        """Return the size of an object in bytes."""

    def get_range(self, name: str, start: int, end: int) -> bytes:
        """Return the bytes from `start` to before `end`."""

    def list(self, prefix: str, after: str) -> Iterator[StoredObject]:
        """Yield the objects below a prefix whose names are greater than `after`, by name.

        A page is requested only when the caller reaches it.
        """

    def folders(self, prefix: str) -> Iterable[str]:
        """Return the last parts of the names of the folders directly below a prefix, in any order."""

    def delete(self, names: Sequence[str]) -> None:
        """Delete up to `PAGE_NAMES` objects; missing ones are no error."""

    def explain(self, error: BaseException, failure: str) -> SequencerError | None:
        """Return the error for the user, whose message begins with `failure`; None if the store has not caused it."""
