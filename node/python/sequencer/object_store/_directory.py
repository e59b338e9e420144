"""A store in a directory of this host: each object is a file.

Invariant: a file gets the name of its object only after its data is on the disk, and a write returns only after the
name is on the disk. So after a power loss, an object is whole or absent.
"""

import contextlib
import errno
import heapq
import os
import re
import secrets
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from sequencer._system import _paths
from sequencer._system._platform import sync
from sequencer._system._private_files import keep_private
from sequencer._system._store_provider import RETRY_AFTER_S, Content, StoredObject
from sequencer.errors import ConfigError, NotAuthorizedError, SequencerError, StorageError, UnavailableError

_UNFINISHED: Final = re.compile(r"#\d+$")
"""End of the name of a file that is being written. Earlier releases skip these names too."""
_SORTED_MAX: Final = 100_000
"""Names that a listing keeps in memory. It reads a larger directory several times."""


class Directory:
    """A `Provider` for a directory, which the first write creates.

    Raises:
        ConfigError: The path is no directory, or is missing and must exist or cannot be created.
    """

    def __init__(self, path: Path, *, must_exist: bool) -> None:
        self._root, self._closed = path, set[str]()
        self._existing = next(one for one in (path, *path.parents) if os.path.lexists(one))
        if not os.path.isdir(self._existing):  # noqa: PTH112  # unlike `Path.is_dir`, it never raises
            why = f"{self._existing} is not a directory"
        elif self._existing == path:
            return
        elif not os.access(self._existing, os.X_OK if must_exist else os.W_OK | os.X_OK):
            why = f"this user may not {'read' if must_exist else 'create it in'} {self._existing}"
        elif must_exist:
            why = "the directory does not exist"
        else:
            return
        raise ConfigError(
            f"The store {path} cannot be used: {why}. Check the path, and that its disk is mounted. If the store is "
            "lost, leave it out of --store; for a restore or an activation, name it with --skip-store.",
            path="store",
        )

    def put(self, name: str, content: Content, *, may_replace: bool) -> bool:
        path = self._path(name)
        is_written = may_replace or not _paths.exists(path)
        if is_written:
            path.parent.mkdir(parents=True, exist_ok=True)
            if (top := name.partition("/")[0]) not in self._closed:
                self._closed.add(top)
                keep_private(self._root, top)
            unfinished = path.with_name(f"{path.name}#{secrets.randbits(63)}")
            try:
                with unfinished.open("xb") as file:
                    data = content()
                    file.writelines([data] if isinstance(data, bytes) else data)
                    file.flush()
                    sync(file.fileno())
                (os.replace if may_replace else os.link)(unfinished, path)
            except FileExistsError:
                is_written = False
            finally:
                with contextlib.suppress(OSError):
                    unfinished.unlink()
        # Also for the object of another writer, which may have died before this step.
        for directory in path.parents:
            descriptor = os.open(directory, os.O_RDONLY)
            try:
                sync(descriptor)
            finally:
                os.close(descriptor)
            if directory == self._existing:
                break
        return is_written

    def get(self, name: str) -> bytes:
        return self._path(name).read_bytes()

    def size(self, name: str) -> int:
        return self._path(name).stat().st_size

    def get_range(self, name: str, start: int, end: int) -> bytes:
        with self._path(name).open("rb") as file:
            file.seek(start)
            return file.read(end - start)

    def list(self, prefix: str, after: str) -> Iterator[StoredObject]:
        last = ""
        while True:
            # The folder that contains `after` has a smaller name.
            wanted = (
                name
                for name in self._names(prefix)
                if name > last and (name > after or (name.endswith("/") and after.startswith(name)))
            )
            names = heapq.nsmallest(_SORTED_MAX, wanted)
            for name in names:
                if name.endswith("/"):
                    yield from self.list(name, after)
                    continue
                # Another process may delete it meanwhile.
                with contextlib.suppress(FileNotFoundError):
                    facts = self._path(name).stat()
                    yield StoredObject(name, facts.st_size, datetime.fromtimestamp(facts.st_mtime, UTC))
            if len(names) < _SORTED_MAX:
                return
            last = names[-1]

    def folders(self, prefix: str) -> Iterable[str]:
        return [name.split("/")[-2] for name in self._names(prefix) if name.endswith("/")]

    def _names(self, prefix: str) -> Iterator[str]:
        """Yield the names directly below a prefix, in any order. Those of folders end with a slash."""
        prefix = prefix.strip("/")
        with contextlib.suppress(FileNotFoundError), os.scandir(self._path(prefix)) as entries:
            for entry in entries:
                if not _UNFINISHED.search(entry.name):
                    yield f"{prefix}/{entry.name}{'/' if entry.is_dir() else ''}".lstrip("/")

    def delete(self, names: Sequence[str]) -> None:
        for name in names:
            self._path(name).unlink(missing_ok=True)

    def explain(self, error: BaseException, failure: str) -> SequencerError | None:
        if not isinstance(error, OSError):
            return None
        if error.errno == errno.EROFS:
            return NotAuthorizedError(f"{failure}: the store is read-only. Mount it writable, or use a copy.")
        text = f"{failure}: {error.strerror or error}"
        if isinstance(error, PermissionError):
            return NotAuthorizedError(
                f"{text}. Check the owner and the mode of {error.filename or 'the directory'}."
            )
        return UnavailableError(f"{text}.", retry_after_s=RETRY_AFTER_S)

    def _path(self, name: str) -> Path:
        if name.startswith("/") or ".." in name.split("/"):
            raise StorageError(f"{name!r} is not the name of an object in {self._root}.")
        return self._root / name
