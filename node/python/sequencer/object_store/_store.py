"""One object store, with the errors of this package.

Objects are written whole or not at all, so readers never see a part of one. A process that is killed during an upload
may leave invisible parts in a bucket; a lifecycle rule of the provider deletes them.
"""

import contextlib
import copy
import os
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Executor, Future
from functools import cache, cached_property, partial
from pathlib import Path
from typing import IO, Final, Self

from sequencer._system import _paths
from sequencer._system._store_provider import (
    PAGE_NAMES,
    PARTS_AT_ONCE,
    READS_AT_ONCE,
    RETRY_AFTER_S,
    Content,
    Provider,
    StoredObject,
)
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import SequencerError, StorageError, UnavailableError
from sequencer.object_store._bucket import Bucket
from sequencer.object_store._directory import Directory
from sequencer.object_store._key_notes import FOLDER, KeyNotes
from sequencer.object_store._location import Location
from sequencer.object_store._sealing import (
    EXTRA_BYTES,
    HEADER_BYTES,
    PART_BYTES,
    PLAIN,
    OpenedObject,
    Sealing,
    key_id_in,
    sealed_bytes,
)

_AHEAD_BYTES: Final = READS_AT_ONCE * PART_BYTES
_AHEAD_MAX: Final = 4 * READS_AT_ONCE
"""Results that may wait behind a slow request."""


class ObjectStore:
    """Objects below one URL. All methods block; an instance may be used by several threads.

    Opening a store creates nothing. A missing directory counts as empty, and the first write creates it.

    The first write with a key marks the store as encrypted. From then on, writes without a key raise `ConfigError`.

    Args:
        url: URL of the store, such as `s3://bucket/folder`; see `Location`.
        sealing: Keys that encrypt the objects; by default those in SEQUENCER_STORE_KEY.
        must_exist: Whether a missing directory is an error, as it is for commands that read a backup.
        environment: Its transport may replace the provider.

    Attributes:
        location: The parsed URL.
        environment: Clock and executor for everything that works with this store.
        sealing: Its keys.

    Raises:
        ConfigError: The URL names no store, the provider rejects a setting, a key is invalid, or the directory
            cannot be used.
    """

    def __init__(
        self,
        url: str,
        *,
        sealing: Sealing | None = None,
        must_exist: bool = False,
        environment: Environment = SYSTEM,
    ) -> None:
        self.location = Location.parse(url)
        self.environment = environment
        self.sealing = Sealing.from_environment() if sealing is None else sealing
        self._read_once: dict[str, Callable[[], bytes | None]] = {}
        self._provider: Provider = environment.transport.open_store(url) or (
            Directory(Path(self.location.folder), must_exist=must_exist)
            if self.location.scheme == "file"
            else Bucket(self.location)
        )

    @cached_property
    def key_notes(self) -> KeyNotes:
        """What the store says about its keys."""

        def add(name: str) -> None:
            with self._errors(f"{name} cannot be written to"):
                self._provider.put(name, lambda: self._sealed(name, b""), may_replace=False)

        def names() -> Iterator[str]:
            return (one.name for one in self.scan(FOLDER))

        return KeyNotes(str(self.location), self.sealing.writing_id, names, add, self.environment)

    def only_decrypting(self) -> Self:
        """Return the same store for a writer of plain text that can read with the present keys."""
        other = copy.copy(self)
        other.sealing = self.sealing.only_decrypting()
        vars(other).pop("key_notes", None)
        return other

    def reading_once(self, name: str) -> Self:
        """Return the same store for one operation, in which `read` repeats its first answer for this object."""
        other = copy.copy(self)
        other._read_once = {name: cache(partial(self.read, name))}
        return other

    def key_of(self, stored: StoredObject) -> str | None:
        """Return the id of the key of a listed object, or `plain`; None if it was deleted meanwhile.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not return it.
        """
        if stored.bytes < HEADER_BYTES:
            return PLAIN
        with contextlib.suppress(StorageError):
            return key_id_in(self._range(stored.name, 0, HEADER_BYTES))
        return None

    def lacks_key(self, stored: StoredObject) -> bool:
        """Return whether a listed object has a key that this process lacks. Raises as `key_of`."""
        return self.key_of(stored) not in {None, PLAIN, *self.sealing.ids}

    def _sample(self, name: str) -> None:
        """Raise as a read of a listed object would, at the cost of one byte. It may have been deleted meanwhile."""
        with contextlib.suppress(StorageError):
            self._range(name, 0, 1)

    def _put(self, name: str, content: Content, *, may_replace: bool) -> bool:
        self.key_notes.admit()
        with self._errors(f"{name} cannot be written to"):
            is_written = self._provider.put(name, content, may_replace=may_replace)
        self.key_notes.admit()
        return is_written

    def _put_empty(self, name: str) -> None:
        """Store an empty object without a key, so that the keys of this process cannot lock other writers out."""
        with self._errors(f"{name} cannot be written to"):
            self._provider.put(name, lambda: b"", may_replace=False)

    def upload(self, name: str, path: Path) -> None:
        """Store the content of a file under a name, and replace an object of that name.

        Raises:
            StorageError: The file cannot be read.
            UnavailableError, NotAuthorizedError, ConfigError: The store does not take it.
        """
        if not _paths.is_file(path):
            raise StorageError(f"{path} cannot be stored in {self.location}: the file does not exist.")
        with path.open("rb") as file:
            self.write_from(name, file)

    def write_from(self, name: str, file: IO[bytes]) -> None:
        """Store the whole content of an open file, as `upload` does."""

        def content() -> bytes | Iterator[bytes]:
            size = file.seek(0, os.SEEK_END)
            file.seek(0)
            if size <= PART_BYTES:
                # Parts need three requests at least.
                return self._sealed(name, file.read())
            return self._sealed_parts(name, iter(lambda: file.read(PART_BYTES), b""))

        self._put(name, content, may_replace=True)

    def _write_pieces(self, name: str, pieces: Iterable[bytes | memoryview]) -> None:
        """Store pieces of any size as one object. Each attempt iterates over them from the start."""
        self._put(name, lambda: self._sealed_parts(name, _as_parts(pieces)), may_replace=True)

    def _sealed_parts(self, name: str, parts: Iterator[bytes]) -> Iterator[bytes]:
        return self.sealing.seal(name, parts) if self.sealing.is_on else parts

    def read_parts(self, name: str) -> Iterator[bytes]:
        """Yield the content of an object of any size, without reading ahead.

        Raises:
            StorageError, CorruptionError: It is missing, or cannot be decrypted.
            UnavailableError, NotAuthorizedError: The store does not return it.
        """
        found = self._size(name)
        if found <= sealed_bytes(PART_BYTES):
            yield bytes(self._unsealed(name, self._range(name, 0, found))) if found else b""
            return
        opened = self.sealing.opened(name, self._range(name, 0, HEADER_BYTES))
        first, step = (0, PART_BYTES) if opened is None else (HEADER_BYTES, PART_BYTES + EXTRA_BYTES)
        for number in range(len(range(first, found, step))):
            yield self._part(name, opened, number, found)

    def create(self, name: str, data: bytes) -> bytes:
        """Store a small object, unless one of that name exists.

        Returns:
            The content of the object: `data`, or what another writer has stored before.

        Raises:
            UnavailableError, NotAuthorizedError, ConfigError: The store does not take it. The object may exist or not.
        """
        failure = UnavailableError(
            f"{name} was deleted from {self.location} while it was being written.",
            retry_after_s=RETRY_AFTER_S,
        )
        try:
            if self._put(name, lambda: self._sealed(name, data), may_replace=False):
                return data
        except UnavailableError as error:
            # The store may have created the object, and only the answer was lost.
            failure = error
        found = self.read(name)
        if found is None:
            raise failure
        self.key_notes.admit()
        return found

    def replace(self, name: str, data: bytes) -> None:
        """Store a small object in one step, whether one of that name exists or not.

        Raises:
            UnavailableError, NotAuthorizedError, ConfigError: The store does not take it.
        """
        self._put(name, lambda: self._sealed(name, data), may_replace=True)

    def read(self, name: str) -> bytes | None:
        """Return the content of a small object, with one request; None if there is none of that name.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not return it.
        """
        if name in self._read_once:
            return self._read_once[name]()
        data = self.read_view(name)
        return None if data is None else bytes(data)

    def read_view(self, name: str) -> bytes | memoryview | None:
        """As `read`, but the result may be a read-only view of the received data, which saves a copy."""
        with self._errors(f"{name} cannot be read from"), contextlib.suppress(FileNotFoundError):
            return self._unsealed(name, self._provider.get(name))
        return None

    def _sealed(self, name: str, data: bytes) -> bytes:
        if not self.sealing.is_on:
            return data
        parts = (data[start : start + PART_BYTES] for start in range(0, len(data), PART_BYTES))
        return b"".join(self.sealing.seal(name, parts))

    def _unsealed(self, name: str, data: bytes | memoryview) -> bytes | memoryview:
        opened = self.sealing.opened(name, bytes(data[:HEADER_BYTES]))
        if opened is None:
            return data
        step = PART_BYTES + EXTRA_BYTES
        # An object that ends behind its header has lost its only part.
        starts = range(HEADER_BYTES, len(data) + (len(data) == HEADER_BYTES), step)
        return b"".join(
            opened.part(number, bytes(data[start : start + step]), is_last=start + step >= len(data))
            for number, start in enumerate(starts)
        )

    def download(self, name: str, size: int) -> Iterator[bytes]:
        """Yield the content of an object with a known size, in parts.

        Raises:
            StorageError: The object is missing, or its size differs.
            UnavailableError, NotAuthorizedError: The store does not return it.
        """
        found, opened = self._size(name), None
        if found == sealed_bytes(size):
            opened = self.sealing.opened(name, self._range(name, 0, HEADER_BYTES))
        if opened is None and found != size:
            raise StorageError(f"{name} in {self.location} has {found} bytes instead of {size}.")
        yield from self.read_ahead(
            range(-(-size // PART_BYTES)),
            lambda number: self._part(name, opened, number, found),
            lambda _: PART_BYTES,
            ahead_bytes=PARTS_AT_ONCE * PART_BYTES,
        )

    def read_ahead[T, R](
        self,
        items: Iterable[T],
        read: Callable[[T], R],
        size: Callable[[T], int] = lambda _: 0,
        *,
        ahead_bytes: int = _AHEAD_BYTES,
    ) -> Iterator[R]:
        """Yield the result of `read` for each item, in order, while up to eight later calls run.

        An error of `read` or of `items` is raised in its turn, after all earlier results.

        Args:
            read: Runs on the executor of this store, so it must not call `read_ahead` or `download`.
            size: Returns the bytes that the result for an item will have.
            ahead_bytes: No further call begins while results of this size are under way or waiting.
        """
        waiting: deque[tuple[Future[R], int]] = deque()
        rest, failure = iter(items), None
        try:
            while True:
                while len(waiting) < _AHEAD_MAX and sum(one for _, one in waiting) < ahead_bytes:
                    try:
                        item = next(rest)
                    except StopIteration:
                        break
                    except SequencerError as error:
                        rest, failure = iter(()), error
                        break
                    waiting.append((self._readers.submit(read, item), size(item)))
                if not waiting:
                    break
                yield waiting.popleft()[0].result()
        finally:
            for future, _ in waiting:
                future.cancel()
        if failure is not None:
            raise failure

    def read_aside[R](self, read: Callable[[], R]) -> Future[R]:
        """Begin one call beside the caller's own requests. Like those of `read_ahead`, it must not read ahead."""
        return self._readers.submit(read)

    @cached_property
    def _readers(self) -> Executor:
        return self.environment.executor("reads", READS_AT_ONCE)

    def _part(self, name: str, opened: OpenedObject | None, number: int, stored_bytes: int) -> bytes:
        """Return one part of an object, decrypted."""
        if opened is None:
            start = number * PART_BYTES
            return self._range(name, start, min(start + PART_BYTES, stored_bytes))
        start = HEADER_BYTES + number * (PART_BYTES + EXTRA_BYTES)
        end = min(start + PART_BYTES + EXTRA_BYTES, stored_bytes)
        return opened.part(number, self._range(name, start, end), is_last=end == stored_bytes)

    def _size(self, name: str) -> int:
        with self._errors(f"{name} cannot be read from"):
            try:
                return self._provider.size(name)
            except FileNotFoundError:
                raise StorageError(f"{self.location} has no object {name}.") from None

    def _range(self, name: str, start: int, end: int) -> bytes:
        with self._errors(f"{name} cannot be read from"):
            try:
                return self._provider.get_range(name, start, end)
            except FileNotFoundError:
                raise StorageError(
                    f"{name} was deleted from {self.location} while it was being read."
                ) from None

    def scan(self, prefix: str, *, after: str = "") -> Iterator[StoredObject]:
        """Yield the objects below a prefix that ends at a `/` of their names, by name, a page at a time.

        The pages show different moments. An object that is created or deleted meanwhile may appear or not.

        Args:
            after: Only greater names are listed. It begins with the prefix, and need not be the name of an object.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not list them.
        """
        with self._errors(f"{prefix} cannot be listed in"):
            yield from self._provider.list(prefix, after)

    def folders(self, prefix: str) -> Sequence[str]:
        """Return the names of the folders directly below a prefix, in order. A directory may have empty ones.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not list them.
        """
        with self._errors(f"{prefix} cannot be listed in"):
            return sorted(self._provider.folders(prefix))

    def list(self, prefix: str) -> list[StoredObject]:
        """Return all objects of a small folder; see `scan`."""
        return sorted(self.scan(prefix))

    def delete(self, names: Sequence[str]) -> None:
        """Delete objects, in any order, with one request for each thousand; missing ones are no error.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not delete them. Some of them may be gone.
        """
        for start in range(0, len(names), PAGE_NAMES):
            with self._errors(f"{names[start]} cannot be deleted from"):
                self._provider.delete(names[start : start + PAGE_NAMES])

    @contextlib.contextmanager
    def _errors(self, failure: str) -> Iterator[None]:
        """Raise errors of this package instead of the provider's. Their messages begin with `failure`."""
        try:
            yield
        except BaseException as error:  # A panic of native code is no `Exception`.
            explained = self._provider.explain(error, f"{failure} {self.location}")
            if explained is None:
                raise
            raise explained from None


def _as_parts(pieces: Iterable[bytes | memoryview]) -> Iterator[bytes]:
    """Yield the same bytes in parts of `PART_BYTES`; only the last one may be shorter."""
    rest = bytearray()
    for piece in pieces:
        rest += piece
        while len(rest) >= PART_BYTES:
            yield bytes(memoryview(rest)[:PART_BYTES])
            del rest[:PART_BYTES]
    if rest:
        yield bytes(rest)
