"""The files with the messages of one session's day. They are a cache of the log, so nothing here is synced.

A day is a directory of *parts*, each named after the point at which it begins. Invariant: a part is read only after
its chain of digests was followed up to the session's state. So a file of a lost history, of other code, or with a torn
end is never resent.
"""

import bisect
import contextlib
import itertools
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from sequencer._records._fix_entries import Entry, Point, decode_entries

PART_BYTES: Final = 512 << 10
"""A part is checked, or searched for a number, in one step of the event loop."""
_READ_BYTES: Final = 16 << 10
BEGINNING: Final = Point(0, 1, 0)


class DayFiles:
    """See the module's description. All methods may raise `OSError`.

    Args:
        head: The point behind the session's last entry. Parts in front of it are not trusted yet.

    Attributes:
        trusted: The point from which all entries can be read.
        head: The point behind the last entry.
        unwritten: Entries that wait for `flush`.
        trouble: Why the entries in front of `trusted` cannot be rebuilt; empty while that is still tried.
    """

    def __init__(self, directory: Path, head: Point) -> None:
        self.directory = directory
        self.trusted = self._written = head
        self.unwritten = bytearray()
        self.trouble = ""
        self.head: tuple[int, int, int] = head
        self._later: Iterator[int] | None = None
        self._passed, self._stored = 0, -1
        """Position behind the stored entries that the log has passed, and that of the next one."""
        self._parts: list[Point] = []
        self._older: list[Point] = []
        """Parts in front of `trusted` that `extend_trust` has listed, and not checked yet."""
        self._part_bytes = PART_BYTES
        self._bookmark = (head, 0, head.number)
        """Part, offset and number at which the last read has ended."""

    def keep_later(self) -> None:
        """Write no entry at a position that the files have already, in an unbroken chain from `head`.

        Invariant: reading the log again changes no stored message. Other code may compute other messages, or none.
        """
        self._later = self._positions_behind(Point(*self.head))

    def drop_later(self) -> None:
        """End `keep_later`, and delete the parts that the log has not reached."""
        if self._later is not None:
            self._later = None
            self.head = self.trusted = self._written = self._written._replace(
                position=max(self.head[0], self._passed)
            )
            for part in self._list():
                if part.position >= self.head[0]:
                    self._path(part).unlink()

    def append(self, data: bytes, position: int, next_out: int, digest: int) -> None:
        """Add an encoded entry, with the session's state behind it."""
        while self._later is not None and self._stored < position:
            self._passed, self._stored = self._stored + 1, next(self._later, -1)
            if self._stored < 0:
                # A part that stays is never trusted, because it leads nowhere.
                with contextlib.suppress(OSError):
                    self.drop_later()
        self.head = position + 1, next_out, digest
        if self._later is None:
            self.unwritten += data
        else:
            self.trusted = self._written = Point(*self.head)

    def _positions_behind(self, start: Point) -> Iterator[int]:
        with contextlib.suppress(OSError):
            parts, reached = sorted(self._list()), start.digest
            ends = [one.position for one in parts[1:]]
            for part, end in itertools.zip_longest(parts, ends):
                data = self._path(part).read_bytes() if end is None or end > start.position else b""
                for _, position, before, digest, _ in decode_entries(data):
                    if position >= start.position and (end is None or position < end):
                        if before != reached:
                            return
                        reached = digest
                        yield position

    def flush(self) -> None:
        """Write the entries. Call it only between two frames of the log.

        Invariant: after a failure they are all still unwritten, and the next attempt overwrites what this one has left.
        """
        if not self.unwritten:
            return
        is_new = self._part_bytes >= PART_BYTES
        path, offset = (
            (self._path(self._written), 0) if is_new else (self._path(self._parts[-1]), self._part_bytes)
        )
        try:
            file = path.open("wb" if is_new else "r+b")
        except FileNotFoundError:
            self.directory.mkdir(parents=True, exist_ok=True)
            file = path.open("wb")
        with file:
            file.seek(offset)
            file.write(self.unwritten)
        if is_new:
            self._parts.append(self._written)
        self._part_bytes = offset + len(self.unwritten)
        self._written, self.unwritten = Point(*self.head), bytearray()

    def drop_unwritten(self) -> None:
        """Free the memory of entries that cannot be written. They must then be rebuilt, like a damaged part."""
        self._written, self.unwritten = Point(*self.head), bytearray()
        self._distrust(len(self._parts))

    def read(self, number: int, limit: int) -> list[Entry]:
        """Return outgoing entries from the one with this number on. The session must have used that number.

        Returns:
            At least one entry; none if it lies in front of `trusted`, also because this call has found damage.
        """
        # The store reports a disk that fails. Meanwhile the newest entries are read from memory.
        with contextlib.suppress(OSError):
            self.flush()
        if number < self.trusted.number:
            return []
        parts = [*self._parts, self._written] if self.unwritten else self._parts
        index = bisect.bisect_right(parts, number, key=lambda part: part.number) - 1
        part = parts[index]
        is_marked = self._bookmark[0] == part and self._bookmark[2] <= number
        offset = self._bookmark[1] if is_marked else 0
        # The second attempt is for a number far behind the offset, and for a large entry.
        for size in (_READ_BYTES, None):
            if entries := self._read_part(part, offset, size, number, limit):
                return entries
        self._distrust(index + 1)
        return []

    def _distrust(self, count: int) -> None:
        """Stop trusting the oldest parts."""
        del self._parts[:count]
        self.trusted = self._parts[0] if self._parts else self._written
        self.trouble, self._older, self._bookmark = "", [], (self._written, 0, 0)
        if not self._parts:
            self._part_bytes = PART_BYTES

    def _read_part(self, part: Point, offset: int, size: int | None, number: int, limit: int) -> list[Entry]:
        entries: list[Entry] = []
        for entry, _, _, _, end in decode_entries(self._bytes_of(part, offset, size)):
            if entry[1] and entry[0] + entry[1] > number:
                if entry[0] > number or len(entries) == limit:
                    break
                entries.append(entry)
                number = entry[0] + entry[1]
                self._bookmark = part, offset + end, number
        return entries

    def _bytes_of(self, part: Point, offset: int, size: int | None) -> bytes:
        if self.unwritten and part == self._written:
            return bytes(self.unwritten[offset : None if size is None else offset + size])
        with contextlib.suppress(FileNotFoundError), self._path(part).open("rb", buffering=0) as file:
            file.seek(offset)
            return file.read(size or -1)
        return b""

    def extend_trust(self) -> Point | None:
        """Check the part in front of `trusted`, and trust it if it leads there.

        Returns:
            None if it does. Otherwise the point from which entries must be computed from the log; the files then end
            there.
        """
        self._older = self._older or sorted(
            one for one in self._list() if one.position < self.trusted.position
        )
        while self._older:
            if (resume := self._follow(part := self._older.pop())) != part:
                if resume is not None:
                    self._older = []
                return resume
        return BEGINNING

    def _follow(self, part: Point) -> Point | None:
        """As `extend_trust`, for one part. If it has no whole frame, it is deleted, and the result is its own point."""
        path, start, resume, kept, last = self._path(part), 0, part, 0, (0, part.digest)
        try:
            data = path.read_bytes()
        except FileNotFoundError:
            return part
        for (number, count, *_), position, before, digest, end in decode_entries(data):
            if before != last[1] or position >= self.trusted.position:
                break
            # fault: rebuilt-files-are-not-checked
            if (number + count, digest) == self.trusted[1:]:
                os.truncate(path, end)
                self._parts.insert(0, part)
                self.trusted = part
                return None
            if start and position > last[0]:
                resume, kept = Point(position, number, before), start
            start, last = end, (position, digest)
        if kept:
            os.truncate(path, kept)
        else:
            path.unlink()
        return resume

    def distrust_older(self) -> None:
        """Delete the parts in front of `trusted`."""
        for part in self._list():
            if part.position < self.trusted.position:
                self._path(part).unlink()

    def _path(self, part: Point) -> Path:
        return part_path(self.directory, part)

    def _list(self) -> list[Point]:
        return list_parts(self.directory)


def part_path(directory: Path, part: Point) -> Path:
    """Return the file of a part."""
    return directory / f"{part.position:020d}-{part.number}-{part.digest}"


def list_parts(directory: Path) -> list[Point]:
    """Return the parts of a day, in no order."""
    try:
        names = [name.split("-") for name in os.listdir(directory)]  # noqa: PTH208  # thousands of names
    except FileNotFoundError:
        return []
    return [Point(*map(int, name)) for name in names if len(name) == 3 and all(map(str.isdecimal, name))]
