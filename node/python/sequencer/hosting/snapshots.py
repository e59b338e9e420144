"""Snapshots of one replica or gateway, in a directory of its own.

```text
snapshot-<position, 20 digits>[-marker]:
                                 0 "SEQSNAP1" | 8 u32 crc32 of all that follows | 12 u32 bytes of the head
                                 16 the head, msgpack | the kernel's snapshot
secured-epoch:                   see `SnapshotDirectory.secured_epoch`
borrowed-VERSION:                see `SnapshotDirectory.is_borrowed`
marker-time:                     see `SnapshotDirectory.marker_time_ns`
unchecked-snapshot-...:          see `SnapshotDirectory.is_unchecked`
lock:                            held by the process that uses the directory
```
A snapshot is written to a temporary file, synced, and then renamed, so a crash leaves it complete or absent. The two
newest snapshots are retained, in case one of them is damaged. So is the newest one taken at a marker in the log,
because every replica has one for the same position. While replicas are known to differ, the newest snapshot before the
first difference is retained as well. A snapshot that may contain wrong state of another version, or that was
computed from lost log, is renamed to `doubtful-...`.
"""

import contextlib
import fcntl
import io
import logging
import mmap
import os
import struct
import zlib
from collections.abc import Iterable, Iterator
from itertools import chain
from pathlib import Path
from types import TracebackType
from typing import NamedTuple, Self

import msgspec

from sequencer._records._anchors import Anchor
from sequencer._system import _paths
from sequencer._system._platform import sync
from sequencer._system._private_files import keep_private
from sequencer.errors import ConfigError, CorruptionError, StorageError
from sequencer.state_machine._snapshot import has_tables
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_HEAD = struct.Struct("<8sII")
_MAGIC = b"SEQSNAP1"
_PIECE_BYTES = 1 << 20
_SYNC_BYTES = 8 << 20
"""Rows are synced in such steps. One large sync would stall the log of a node on the same disk."""
_KEPT = 2
_PREFIX = "snapshot-"
_MARKED = "-marker"
_TEMPORARY = "new-snapshot"
_EXPORT = "outgoing-export-"
_SECURED = "secured-epoch"
_COPIED = "copied-at-"
_BORROWED = "borrowed-"
_MARKER_TIME = "marker-time"
_DOUBTFUL = "doubtful-"
_UNCHECKED = "unchecked-"
_BUILD, _MIGRATIONS = -1, -2
"""Keys in `SnapshotHead.schemas`; no frame ends at position 1 or 2, so no anchor has them."""


class SnapshotHead(msgspec.Struct, frozen=True, kw_only=True):
    """Metadata of a snapshot.

    Add no field: `change_cluster` of every release refuses a head whose size changes when it is encoded again.
    """

    cluster: str
    service: int
    name: str
    version: int
    position: int
    schemas: dict[int, tuple[int, int, int]] = {}
    """Schemas registered in the log up to there. By id: newest version, kind of the owner, owner.

    Entries with a negative id are no schemas: see `anchor`, `build` and `migrations`.
    """
    inherited: int = 0
    """Position up to which another version has computed the state; 0 if there is none."""
    digest: int | None = None
    """Digest of the state, at a marker or of a gateway; equal for all replicas of the version."""

    # fault: stored-snapshot-of-lost-log-is-loaded, own-snapshot-of-lost-log-is-loaded
    @property
    def anchor(self) -> Anchor | None:
        """Last frame that the state includes; None in the snapshots of releases before 0.3.0.

        It stands in `schemas`, under the negative position. Earlier releases copy that entry into their own snapshots,
        which have other positions.
        """
        if (found := self.schemas.get(-self.position)) is None:
            return None
        return Anchor(Position(found[0]), Position(self.position), found[2])

    def anchored(self, anchor: Anchor | None) -> SnapshotHead:
        """Return this head with an anchor."""
        entry = {} if anchor is None else {-anchor.end: (anchor.at, 0, anchor.time_ns)}
        return msgspec.structs.replace(self, schemas={**self.schemas, **entry})

    @property
    def build(self) -> int:
        """Build that has taken the snapshot, if it has passed a check of the log before; otherwise 0."""
        return self._entry(_BUILD)

    def built_by(self, build: int) -> SnapshotHead:
        """Return this head with a build."""
        return self._with_entry(_BUILD, build)

    @property
    def migrations(self) -> int:
        """Number of methods with `@migrates` that have converted the state for its epoch."""
        return self._entry(_MIGRATIONS)

    def migrated_by(self, count: int) -> SnapshotHead:
        """Return this head with a number of migrations."""
        return self._with_entry(_MIGRATIONS, count) if count else self

    def _entry(self, key: int) -> int:
        """Earlier releases copy these entries into later snapshots, so each counts only at its own position."""
        value, _, position = self.schemas.get(key, (0, 0, 0))
        return value if position == self.position else 0

    def _with_entry(self, key: int, value: int) -> SnapshotHead:
        return msgspec.structs.replace(self, schemas={**self.schemas, key: (value, 0, self.position)})


class Snapshot(NamedTuple):
    """Snapshot that was read from disk and verified."""

    path: Path
    head: SnapshotHead
    kernel: bytes | memoryview
    """With tables, a view of the mapped file, so that the process need not hold their rows twice."""


class SnapshotDirectory:
    """Snapshot directory of one replica or gateway, locked while this context is entered.

    Raises:
        StorageError: Another process has locked the directory, or it cannot be used.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self._lock: int | None = None
        self.needed: Position | None = None
        """The newest snapshot up to this position is retained."""
        self.is_unchecked = False
        """Whether new snapshots, taken or fetched, belong to a check of the code, until `confirm`.

        Invariant: only this process uses them, and they displace no other snapshot. The next start deletes them.
        """
        self.distance = 0
        """If above 0, the newest snapshot that lies at least this far before the last one is retained, in bytes."""

    def __enter__(self) -> Self:
        path = self.path / "lock"
        try:
            self.path.mkdir(parents=True, exist_ok=True)
            self._lock = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o666)
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            for prefix in (_TEMPORARY, _EXPORT, _UNCHECKED + _PREFIX):
                for left in list(self.path.glob(f"{prefix}*")):
                    left.unlink()
            keep_private(self.path, "*snapshot*", "files")
        except BlockingIOError:
            self._let_go()
            raise StorageError(
                f"Another process uses {self.path}: give each replica a directory of its own."
            ) from None
        except OSError as error:
            self._let_go()
            raise StorageError(f"{self.path} cannot be used: {error.strerror}.") from error
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._let_go()

    def save(self, head: SnapshotHead, kernel: bytes | memoryview | Iterable[bytes | memoryview]) -> int:
        """Write a snapshot, whole or in pieces, delete those that are no longer needed, and return its size in bytes.

        Raises:
            StorageError: The snapshot cannot be written; earlier ones are unchanged.
        """
        encoded = msgspec.msgpack.encode(head)
        crc = zlib.crc32(struct.pack("<I", len(encoded)))
        pieces = chain([encoded], [kernel] if isinstance(kernel, bytes | memoryview) else kernel)
        # The snapshot at a marker may be written while another one is not finished.
        temporary = self.path / f"{_TEMPORARY}-{head.position}"
        path = self._new_path(head.position, "" if head.digest is None else _MARKED)
        try:
            with temporary.open("wb") as file:
                size = file.seek(_HEAD.size)
                for piece in pieces:
                    crc = zlib.crc32(piece, crc)
                    size += file.write(piece)
                    if size % _SYNC_BYTES < len(piece) < _SYNC_BYTES:
                        file.flush()
                        sync(file.fileno())
                file.seek(0)
                file.write(_HEAD.pack(_MAGIC, crc, len(encoded)))
                file.flush()
                sync(file.fileno())
            temporary.replace(path)
            self._sync_directory()
            paths = self._unchecked() if path.name.startswith(_UNCHECKED) else self.paths()
            at_marker = next((path for path in paths if is_marked(path)), None)
            needed = next(
                (path for path in paths if self.needed is not None and position_of(path) <= self.needed), None
            )
            distant = self.distant()
            for old in paths[_KEPT:]:
                if old not in (at_marker, needed) and position_of(old) != distant:
                    old.unlink(missing_ok=True)
        except OSError as error:
            text = f"The snapshot at {head.position} cannot be written to {path}: {error.strerror}."
            raise StorageError(text) from error
        finally:
            # An incomplete file would keep the disk full.
            with contextlib.suppress(OSError):
                temporary.unlink()
        return size

    @property
    def temporary(self) -> Path:
        """Path for a snapshot that is still incomplete."""
        return self.path / "fetched-snapshot"

    @property
    def prefetched(self) -> Path:
        """Path for a copy of the newest stored snapshot, which a replica keeps at a secondary site."""
        return self.path / "prefetched-snapshot"

    def export_path(self, number: int) -> Path:
        """Return the path of an export on its way to the log or the stores. The next start deletes it."""
        return self.path / f"{_EXPORT}{number}"

    def path_of(self, position: Position) -> Path:
        """Return the path of a snapshot that is not taken at a marker."""
        return self._path(position, "")

    def marked_path(self, position: Position) -> Path:
        """Return the path of a snapshot that is taken at a marker."""
        return self._path(position, _MARKED)

    def last_marker(self) -> Position:
        """Return the position of the newest snapshot that was taken at a marker; 0 for none."""
        marked = (position_of(path) for path in self.paths() if is_marked(path))
        return next(marked, Position(0))

    def secured_epoch(self) -> int:
        """Return the newest epoch with a snapshot at a marker that has reached the uploads, if there are any."""
        return self._read_note(_SECURED) or 0

    def note_secured(self, epoch: int) -> None:
        """Record that epoch. If the record is lost, a restart only requests one more marker."""
        self._write_note(_SECURED, epoch)

    def marker_time_ns(self) -> int | None:
        """Return the log time of the last marker, or else of the first start with stores; None if it is unknown."""
        return self._read_note(_MARKER_TIME)

    def note_marker_time(self, time_ns: int) -> None:
        """Record that time. If the record is lost, the next stored snapshot only comes later."""
        self._write_note(_MARKER_TIME, time_ns)

    def _read_note(self, name: str) -> int | None:
        try:
            return int((self.path / name).read_text())
        except OSError, ValueError:
            return None

    def _write_note(self, name: str, number: int) -> None:
        with contextlib.suppress(OSError):
            (self.path / name).write_text(str(number))

    def is_borrowed(self, version: int) -> bool:
        """Return whether snapshots of a version were fetched for a replica that ran this version as previous code."""
        return _paths.exists(self.path / f"{_BORROWED}{version}")

    def copied_at(self) -> Position:
        """Return the position of the newest snapshot that has come from a store; 0 for none."""
        names = (path.name.removeprefix(_COPIED) for path in self.path.glob(f"{_COPIED}*"))
        return Position(max(map(int, filter(str.isdecimal, names)), default=0))

    def forget_copies(self, *, before: int) -> None:
        """Let the fetched snapshots in front of a position count as own ones, as far as the disk allows."""
        with contextlib.suppress(OSError):
            for path in self.path.glob(f"{_COPIED}*"):
                if path.name < f"{_COPIED}{before:020d}":
                    path.unlink()

    def adopt(self, file: Path, position: Position, *, borrowed_from: int | None = None) -> None:
        """Rename a fetched file in this directory to a snapshot that was taken at a marker.

        Args:
            borrowed_from: Version that has written it, unless that is the version of this host.

        Raises:
            StorageError: The file cannot be renamed.
        """
        path = self._new_path(position, _MARKED)
        try:
            if borrowed_from is not None:
                (self.path / f"{_BORROWED}{borrowed_from}").touch()
            (self.path / f"{_COPIED}{position:020d}").touch()
            self._sync_directory()
            file.replace(path)
            self._sync_directory()
            self.forget_copies(before=self.copied_at())
        except OSError as error:
            raise StorageError(f"{file} cannot be renamed to {path}: {error.strerror}.") from error

    def set_aside(self, path: Path) -> None:
        """Rename a snapshot so that it is never used again.

        Raises:
            StorageError: The file cannot be renamed.
        """
        try:
            path.replace(path.with_name(_DOUBTFUL + path.name))
            self._sync_directory()
        except OSError as error:
            raise StorageError(f"{path} cannot be renamed: {error.strerror}.") from error

    def confirm(self) -> None:
        """Give the unchecked snapshots that are complete their normal names.

        Raises:
            StorageError: A file cannot be renamed.
        """
        try:
            for path in self._unchecked():
                # The writer of a newer one may just have deleted it.
                with contextlib.suppress(FileNotFoundError):
                    path.replace(path.with_name(path.name.removeprefix(_UNCHECKED)))
                self._sync_directory()
        except OSError as error:
            raise StorageError(f"A snapshot in {self.path} cannot be renamed: {error.strerror}.") from error

    def delete_unchecked(self) -> None:
        """Delete the unchecked snapshots, or leave them to the next start if that fails."""
        for path in self._unchecked():
            with contextlib.suppress(OSError):
                path.unlink()

    def doubt(self, first: Position, upto: Position) -> None:
        """Set aside all snapshots up to a position, except those at a marker in front of the first difference.

        Raises:
            StorageError: A file cannot be renamed.
        """
        for path in self.paths():
            if position_of(path) <= upto and not (is_marked(path) and position_of(path) < first):
                self.set_aside(path)

    def paths(self) -> list[Path]:
        """List the snapshots, unchecked ones included, newest first."""
        return sorted([*self._unchecked(), *list_snapshots(self.path)], key=position_of, reverse=True)

    def positions(self) -> list[Position]:
        """Return the positions of the snapshots, newest first."""
        return [position_of(path) for path in self.paths()]

    def anchors_behind(self, position: Position) -> list[Anchor]:
        """Return the anchors of the snapshots with a higher position, newest first."""
        heads = (read_head(path) for path in self.paths() if position_of(path) > position)
        return [head.anchor for head in heads if head is not None and head.anchor is not None]

    def distant(self) -> Position | None:
        """Return the position of the newest snapshot that lies at least `distance` before the last one."""
        positions = self.positions()
        if not self.distance or not positions:
            return None
        return next((one for one in positions if one + self.distance <= positions[0]), None)

    def whole(self) -> Iterator[Snapshot]:
        """Read the snapshots, newest first; damaged ones are logged and skipped."""
        for path in self.paths():
            try:
                yield read_snapshot(path)
            except (CorruptionError, OSError) as error:
                _LOG.error("a snapshot is skipped", extra={"facts": {"path": path, "why": str(error)}})

    def _path(self, position: int, marked: str) -> Path:
        return self.path / f"{_PREFIX}{position:020d}{marked}"

    def _new_path(self, position: int, marked: str) -> Path:
        return self.path / (_UNCHECKED * self.is_unchecked + self._path(position, marked).name)

    def _unchecked(self) -> list[Path]:
        return sorted(self.path.glob(f"{_UNCHECKED}{_PREFIX}*"), reverse=True)

    def _sync_directory(self) -> None:
        descriptor = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            sync(descriptor)
        finally:
            os.close(descriptor)

    def _let_go(self) -> None:
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None


def list_snapshots(directory: Path) -> list[Path]:
    """List the snapshots in a directory, newest first; this needs no lock."""
    return sorted(directory.glob(f"{_PREFIX}*"), reverse=True)


def position_of(path: Path) -> Position:
    """Return the position of a snapshot, from its file name."""
    return Position(int(path.name.removesuffix(_MARKED).removeprefix(_UNCHECKED).removeprefix(_PREFIX)))


def is_marked(path: Path) -> bool:
    """Return whether a snapshot was taken at a marker, from its file name."""
    return path.name.endswith(_MARKED)


def read_snapshot(path: Path) -> Snapshot:
    """Read and verify one snapshot.

    Raises:
        CorruptionError: The file is damaged.
        OSError: The file cannot be read.
    """
    # A buffered file would copy the state once more.
    with path.open("rb", buffering=0) as file:
        start = file.read(_HEAD.size)
        if len(start) < _HEAD.size or not start.startswith(_MAGIC):
            raise CorruptionError(
                f"{path} is not a snapshot that this release can read.", position=Position(0)
            )
        _, crc, head_bytes = _HEAD.unpack(start)
        encoded = file.read(min(head_bytes, os.fstat(file.fileno()).st_size))
        kernel, found = _read_kernel(file, zlib.crc32(start[12:] + encoded))
    if found != crc:
        raise CorruptionError(f"{path} is damaged: its checksum does not match.", position=Position(0))
    try:
        return Snapshot(path, msgspec.msgpack.decode(encoded, type=SnapshotHead), kernel)
    except msgspec.DecodeError as error:
        raise CorruptionError(f"{path} is damaged: {error}.", position=Position(0)) from error


def _read_kernel(file: io.FileIO, crc: int) -> tuple[bytes | memoryview, int]:
    """Return the rest of a file, and the checksum with it."""
    start = file.tell()
    if not has_tables(os.pread(file.fileno(), _HEAD.size, start)):
        kernel = file.readall()
        return kernel, zlib.crc32(kernel, crc)
    # A disk that fails gives an error here. Behind a mapping, it would end the process.
    while data := file.read(_PIECE_BYTES):
        crc = zlib.crc32(data, crc)
    return memoryview(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ))[start:], crc


def read_head(path: Path) -> SnapshotHead | None:
    """Return the head of a snapshot, without reading the state; None if it cannot be read."""
    with contextlib.suppress(OSError, struct.error, msgspec.DecodeError), path.open("rb") as file:
        magic, _, head_bytes = _HEAD.unpack(file.read(_HEAD.size))
        if magic == _MAGIC:
            return msgspec.msgpack.decode(file.read(head_bytes), type=SnapshotHead)
    return None


def change_cluster(path: Path, cluster: str) -> None:
    """Assign a snapshot to a restored cluster, which continues the log of the snapshot's cluster.

    Args:
        cluster: UUID of the restored cluster.

    Raises:
        CorruptionError: The file is not a snapshot.
        OSError: The file cannot be changed.
    """
    with path.open("r+b") as file:
        start = file.read(_HEAD.size)
        if len(start) < _HEAD.size or not start.startswith(_MAGIC):
            raise CorruptionError(
                f"{path} is not a snapshot that this release can read.", position=Position(0)
            )
        _, _, head_bytes = _HEAD.unpack(start)
        head = msgspec.msgpack.decode(file.read(head_bytes), type=SnapshotHead)
        encoded = msgspec.msgpack.encode(msgspec.structs.replace(head, cluster=cluster))
        if len(encoded) != head_bytes:
            raise CorruptionError(f"{path} names no cluster.", position=Position(0))
        crc = zlib.crc32(encoded, zlib.crc32(struct.pack("<I", head_bytes)))
        while data := file.read(_PIECE_BYTES):
            crc = zlib.crc32(data, crc)
        file.seek(0)
        file.write(_HEAD.pack(_MAGIC, crc, head_bytes) + encoded)
        file.flush()
        sync(file.fileno())


def check_belongs(snapshot: Snapshot, *, cluster: str, service: int) -> None:
    """Check that a snapshot belongs to this service in this cluster.

    Raises:
        ConfigError: It belongs to another one.
    """
    head = snapshot.head
    if (head.cluster, head.service) != (cluster, service):
        raise ConfigError(
            f"{snapshot.path} belongs to service {head.service} ({head.name}) in cluster {head.cluster}, not to "
            f"service {service} in cluster {cluster}. Give this replica a directory of its own.",
            path="state",
        )
