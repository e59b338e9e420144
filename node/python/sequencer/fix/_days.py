"""The days of one session on a disk. An empty file in each says where the day before has ended.

Invariant: a search through several days says where they may lack messages. A gateway that has started from a stored
snapshot lacks the days in front of it.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from sequencer._records._fix_entries import Point, decode_entries
from sequencer.fix._day_files import list_parts, part_path

LINK: Final = "after"


class Link(NamedTuple):
    """The end of the day before."""

    day: int
    """0 in the first day of a session."""
    number: int
    """The next outgoing number; 0 if this gateway has not seen the end, or was in doubt."""
    digest: int


class Piece(NamedTuple):
    """A part of a day, or a place where messages are missing."""

    day: int
    part: Point | None
    """None if the day lacks the messages in front of `following`, or without that, if earlier days are missing."""
    following: Point | None

    @property
    def place(self) -> tuple[int, int]:
        """Orders the pieces of a session."""
        return self.day, self.part.position if self.part else -1 if self.following else -2


def write_link(directory: Path, link: Link) -> None:
    """Note what lies in front of a day. If the disk fails, a search says that it may lack messages there."""
    with contextlib.suppress(OSError):
        directory.mkdir(parents=True, exist_ok=True)
        (directory / "-".join(map(str, (LINK, *link)))).touch()


def list_days(folder: Path) -> list[int]:
    """Return the days of a session, oldest first."""
    return sorted(int(one.name) for one in folder.glob("[0-9]*") if one.name.isdecimal())


def last_time_ns(folder: Path, day: int) -> int:
    """Return the time of the last entry in the files of a day; 0 without one."""
    parts = list_parts(folder / str(day))
    data = part_path(folder / str(day), max(parts)).read_bytes() if parts else b""
    return max((found[0][2] for found in decode_entries(data)), default=0)


def pieces_of_day(folder: Path, day: int, trusted: Point | None, end: Point | None = None) -> Iterator[Piece]:
    """Yield the pieces of a day, newest first.

    Args:
        trusted: Leave out older parts, which may be of a lost history.
        end: Where the day has ended, if that is known.
    """
    for part in sorted(list_parts(folder / str(day)), reverse=True):
        if trusted is None or part.position >= trusted.position:
            yield Piece(day, part, end)
            end = part
    if (first := end or trusted) is not None and not first.is_beginning:
        yield Piece(day, None, first)


def pieces_since(
    folder: Path, newest: int, trusted: Point | None, since_ns: int, until_ns: int | None
) -> Iterator[Piece]:
    """Yield the pieces of all days that may have messages between two times, newest first."""
    days, end = [one for one in list_days(folder) if one < newest], None
    gaps: list[Piece] = []
    for before, day in reversed(list(zip([0, *days], [*days, newest], strict=True))):
        for piece in pieces_of_day(folder, day, trusted if day == newest else None, end):
            if (first_ns := _first_ns(folder, piece)) is None:
                gaps.append(piece)
                continue
            if until_ns is None or first_ns < until_ns:
                yield from (*gaps, piece)
            if first_ns < since_ns:
                return
            gaps = []
        link = _read_link(folder / str(day))
        if link is not None and link.day == before and (link.number or not before):
            end = Point(day, link.number, link.digest)
        else:
            end = None
            gaps.append(Piece(day, None, None))
    yield from gaps


def _read_link(directory: Path) -> Link | None:
    names = (one.name.split("-")[1:] for one in directory.glob(f"{LINK}-*"))
    return max(
        (Link(*map(int, one)) for one in names if len(one) == 3 and all(map(str.isdecimal, one))),
        default=None,
    )


def _first_ns(folder: Path, piece: Piece) -> int | None:
    if piece.part is not None:
        with (
            contextlib.suppress(FileNotFoundError),
            part_path(folder / str(piece.day), piece.part).open("rb") as file,
        ):
            data = file.read(1024)
            if found := next(decode_entries(data), None) or next(decode_entries(data + file.read()), None):
                return found[0][2]
    return None
