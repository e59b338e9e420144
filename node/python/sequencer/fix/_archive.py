"""The messages of a group's sessions in one object store, where they outlast the disks of all gateways.

```text
clusters/CLUSTER/fix/GROUP_ID/SESSION/DAY/BEGIN-END-TIME-DIGEST    entries, as in a part of the day
clusters/CLUSTER/fix/GROUP_ID/SESSION/DAY/after-DAY-NUMBER-DIGEST  empty; where the day before has ended
```

An object has all entries of its day from position BEGIN up to END, and may have some of the frame at END. TIME is that
of its first entry, and DIGEST that of its last one. Each gateway divides a day into other parts, so it copies only the
positions that no name covers. Objects may thus overlap, and none is ever changed.

Invariant: a name covers a position only if the object has all entries of that position.
"""

import itertools
import re
import zlib
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from sequencer._records._fix_entries import Point, decode_entries
from sequencer.backup._fix_messages import LINK_NAME, OBJECT_NAME
from sequencer.fix._day_files import list_parts, part_path
from sequencer.fix._days import LINK, list_days
from sequencer.object_store import ObjectStore


class OpenDay(NamedTuple):
    """The current day of a session, and the positions between which its files are known to follow the log."""

    day: int
    begin: int
    end: int


class _Object(NamedTuple):
    begin: int
    end: int
    time_ns: int
    name: str


class Archive:
    """See the module's description. All methods block, and raise `OSError` or the errors of the store."""

    def __init__(self, store: ObjectStore, cluster: str, group: int) -> None:
        self.store = store
        self._folder = f"clusters/{cluster}/fix/{group}"
        self._mark = f"stored-{zlib.crc32(f'{store.location}/{self._folder}'.encode()):08x}"
        self._copied_before: dict[str, int] = {}

    def copy(self, directory: Path, open_days: Mapping[str, OpenDay]) -> None:
        """Store the entries of a gateway's files that the store lacks, also those of removed sessions."""
        for folder in sorted(directory.glob("*")):
            current, days = open_days.get(folder.name), list_days(folder)
            for day in (one for one in days if one >= self._copied_before.get(folder.name, 0)):
                if current is None or day < current.day:
                    self._copy_day(folder / str(day), OpenDay(day, 0, 2**64))
                elif day == current.day:
                    self._copy_day(folder / str(day), current)
            self._copied_before[folder.name] = max(days, default=0) if current is None else current.day

    def _copy_day(self, directory: Path, known: OpenDay) -> None:
        """An empty file notes how much of the day was copied, so that a restart need not ask the store again."""
        parts = sorted(one for one in list_parts(directory) if known.begin <= one.position < known.end)
        size = sum(part_path(directory, one).stat().st_size for one in parts)
        if (mark := directory / f"{self._mark}-{size}-{known.end}").exists():
            return
        folder = f"{self._folder}/{directory.parent.name}/{directory.name}"
        objects, links = self._list(folder)
        for link in {one.name for one in directory.glob(f"{LINK}-*")} - links:
            self.store.create(f"{folder}/{link}", b"")
        covered = _covered(objects)
        for part, following in itertools.zip_longest(parts, parts[1:]):
            end = known.end if following is None else following.position
            for gap in _gaps(covered, part.position, end):
                if found := _cut(part_path(directory, part).read_bytes(), part, following, *gap):
                    self.store.create(f"{folder}/{found[0]}", found[1])
        for old in directory.glob(f"{self._mark}-*"):
            old.unlink()
        mark.touch()

    def expire(self, until_s: float, sessions: Mapping[str, OpenDay]) -> None:
        """Delete the days that were stored before a time, except the last two of each present session."""
        for name in self.sessions():
            for day in self._days(name)[: -2 if name in sessions else None]:
                found = self.store.list(f"{self._folder}/{name}/{day}")
                if any(one.modified.timestamp() >= until_s for one in found):
                    break
                self.store.delete([one.name for one in found])

    def sessions(self) -> list[str]:
        """Return the names of the sessions that have stored messages."""
        return list(self.store.folders(self._folder))

    def _days(self, name: str) -> list[int]:
        return sorted(int(one) for one in self.store.folders(f"{self._folder}/{name}") if one.isdecimal())

    def _list(self, folder: str) -> tuple[list[_Object], set[str]]:
        names = [one.name for one in self.store.scan(folder)]
        objects = (_Object(int(it[1]), int(it[2]), int(it[3]), it[0]) for it in _matches(OBJECT_NAME, names))
        return sorted(objects), {it[1] for it in _matches(LINK_NAME, names)}


def fetch(
    archives: Sequence[Archive], name: str, folder: Path, since_ns: int | None, until_ns: int | None
) -> None:
    """Write the files that a search between two times needs into an empty folder; without a time, those of two days."""
    days: defaultdict[int, set[_Object]] = defaultdict(set)
    sources: dict[str, ObjectStore] = {}
    for archive in archives:
        for day in archive._days(name):
            found, links = archive._list(f"{archive._folder}/{name}/{day}")
            if not (found or links):
                # A directory keeps the folder of an expired day.
                continue
            days[day].update(found)
            sources |= {one.name: archive.store for one in found}
            (folder / str(day)).mkdir(exist_ok=True)
            for link in links:
                (folder / str(day) / link).touch()
    objects = [(day, one) for day in sorted(days) for one in _without_nested(sorted(days[day]))]
    if since_ns is None and until_ns is None:
        newest = sorted({day for day, _ in objects})[-2:]
        objects = [(day, one) for day, one in objects if day in newest]
    else:
        # The neighbours show that nothing is missing at both ends.
        first = sum(one.time_ns < (since_ns or 0) for _, one in objects) - 1
        last = sum(until_ns is None or one.time_ns < until_ns for _, one in objects)
        objects = objects[max(0, first) : last + 1]
    contents = archives[0].store.read_ahead(objects, lambda it: sources[it[1].name].read(it[1].name) or b"")
    for (day, _), data in zip(objects, contents, strict=True):
        for entry, position, before, _, _ in itertools.islice(decode_entries(data), 1):
            part_path(folder / str(day), Point(position, entry[0], before)).write_bytes(data)


def _matches(pattern: re.Pattern[str], names: list[str]) -> Iterator[re.Match[str]]:
    return filter(None, map(pattern.fullmatch, names))


def _without_nested(objects: list[_Object]) -> Iterator[_Object]:
    reached = 0
    for one in objects:
        if one.end >= reached:
            reached = one.end
            yield one


def _covered(objects: list[_Object]) -> list[tuple[int, int]]:
    """Return the stretches of positions that objects cover, in order."""
    stretches: list[tuple[int, int]] = []
    for one in objects:
        if stretches and one.begin <= stretches[-1][1]:
            stretches[-1] = stretches[-1][0], max(one.end, stretches[-1][1])
        else:
            stretches.append((one.begin, one.end))
    return stretches


def _gaps(covered: list[tuple[int, int]], begin: int, end: int) -> Iterator[tuple[int, int]]:
    for first, last in (*covered, (end, end)):
        if begin < min(first, end):
            yield begin, min(first, end)
        begin = max(begin, last)


def _cut(data: bytes, part: Point, following: Point | None, begin: int, end: int) -> tuple[str, bytes] | None:
    """Return the name and the content of an object with the entries of a part between two positions, if it has any."""
    first: tuple[int, int] | None = None
    offset, reached, is_whole = 0, part, False
    for (number, count, time_ns, *_), position, before, digest, behind in decode_entries(data):
        if before != reached.digest or (is_whole := position >= end):
            break
        if first is None and position >= begin:
            first = offset, time_ns
        offset, reached = behind, Point(position, number + count, digest)
    if first is None:
        return None
    # The last frame of a file may be torn, unless it leads to the following part.
    is_whole = is_whole or (following is not None and reached[1:] == following[1:])
    name = f"{begin:020d}-{end if is_whole else reached.position:020d}-{first[1]}-{reached.digest}"
    return name, data[first[0] : offset]
