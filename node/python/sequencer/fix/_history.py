"""Reads the messages of a session from a gateway's files, for people. It never changes a file."""

import re
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, Literal

import msgspec

from sequencer._records._fix_entries import Entry, Point, decode_entries
from sequencer.errors import ConfigError, FailedError
from sequencer.fix._archive import Archive, fetch
from sequencer.fix._day_files import BEGINNING, list_parts, part_path
from sequencer.fix._days import Piece, last_time_ns, list_days, pieces_of_day, pieces_since
from sequencer.gateway._settings import group_id
from sequencer.object_store import ObjectStore

_ENTRIES_PER_STEP: Final = 128
_EARLIER: Final = (
    "These files do not vouch for the time before. Try --stored or another gateway, and check keep_days."
)
_NUMBER: Final = re.compile(rb"\x0134=(\d{1,18})\x01")
_TYPE: Final = re.compile(rb"\x0135=([^\x01]*)")
_SECRET: Final = re.compile(rb"(?<=\x01)(554|925)=[^\x01]*")
"""Received messages were stored without their secrets, but a mapping may send one."""


class LoggedMessage(msgspec.Struct, frozen=True, kw_only=True):
    """A message of a session, or a remark on messages that do not exist or cannot be read."""

    direction: Literal["in", "out", "remark"]
    """`in` for a message of the counterparty."""
    number: int
    """MsgSeqNum; 0 if it has none."""
    type: str
    """MsgType."""
    time_ns: int
    """Time at which the log has admitted it, in nanoseconds since the Unix epoch; 0 for a remark on missing files."""
    position: int
    """Position of that frame."""
    text: str
    """The fields with SOH between them, in Latin-1. An outgoing message lacks the ids, times, length and checksum that
    it gets whenever it is sent."""


class MessageFilter(msgspec.Struct, frozen=True, kw_only=True):
    """Selects messages. All conditions must hold. Remarks on missing files are always shown."""

    direction: Literal["in", "out"] | None = None
    """Only messages of the counterparty, or only those of the gateway."""
    first: int | None = None
    """Lowest MsgSeqNum."""
    last: int | None = None
    """Highest MsgSeqNum."""
    since_ns: int | None = None
    """Earliest time, in nanoseconds since the Unix epoch. With either time, a search continues across resets."""
    until_ns: int | None = None
    """Time in front of which they lie."""
    types: tuple[str, ...] = ()
    """Values of MsgType, such as `D` and `8`; empty for all."""
    text: str = ""
    """Part of the message, such as a ClOrdID or `|11=a-17|`. A `|` also matches SOH."""


def pieces_for(
    folder: Path, day: int, wanted: MessageFilter, trusted: Point | None, *, previous: bool
) -> list[Piece]:
    """Return what a search must read, newest first: this day, and for a range of time the earlier ones too."""
    if previous or (wanted.since_ns is None and wanted.until_ns is None):
        return list(pieces_of_day(folder, day, trusted))
    return list(pieces_since(folder, day, trusted, wanted.since_ns or 0, wanted.until_ns))


def scan(folder: Path, piece: Piece, wanted: MessageFilter) -> Iterator[tuple[int, LoggedMessage] | None]:
    """Yield the selected messages of a piece with their indexes in it, and None after each short step of work.

    A remark says so if it does not lead to the following one.
    """
    directory, part, following = folder / str(piece.day), piece.part, piece.following
    if part is None:
        yield 0, _missing(BEGINNING, following) if following else remark(piece.day, _EARLIER)
        return
    try:
        data = part_path(directory, part).read_bytes()
    except FileNotFoundError:
        data = b""
    sought = wanted.text.replace("|", "\x01")
    encodings = ("utf-8", "latin-1") if max(sought, default="") <= "\xff" else ("utf-8",)
    needles = {sought.encode(one, "surrogateescape") for one in encodings}
    index, reached, is_torn = 0, part, bool(data)
    for entry, position, before, digest, end in decode_entries(data):
        if before != reached.digest or (following is not None and position >= following.position):
            break
        reached, is_torn = Point(position, entry[0] + entry[1], digest), end < len(data)
        if (message := _select(entry, position, wanted, needles)) is not None:
            yield index, message
        if not (index := index + 1) % _ENTRIES_PER_STEP:
            yield None
    if is_torn if following is None else reached[1:] != following[1:]:
        yield index, _missing(reached, following)


def _missing(start: Point, end: Point | None) -> LoggedMessage:
    """Return the remark that the files lack the messages between two points."""
    until = "on" if end is None else f"until outgoing number {end.number}"
    text = f"These files lack messages of both directions, from outgoing number {start.number} {until}."
    return remark(start.position, text)


def remark(position: int, text: str) -> LoggedMessage:
    """Return a remark on what the files lack."""
    return LoggedMessage(direction="remark", number=0, type="", time_ns=0, position=position, text=text)


def _select(entry: Entry, position: int, wanted: MessageFilter, needles: set[bytes]) -> LoggedMessage | None:
    number, count, time_ns, code, text = entry
    direction: Literal["in", "out"] = "out" if count else "in"
    if wanted.direction not in (None, direction) or not (wanted.since_ns or 0) <= time_ns:
        return None
    if wanted.until_ns is not None and time_ns >= wanted.until_ns:
        return None
    if code:
        text = b"35=%b\x0134=%d\x01%b" % (code, number, text)
        text = _SECRET.sub(rb"\1=***", text) if b"554=" in text or b"925=" in text else text
    if wanted.text and not any(one in b"\x01" + text.replace(b"|", b"\x01") for one in needles):
        return None
    if not count:
        number = int(found[1]) if (found := _NUMBER.search(text)) else 0
        code = found[1] if (found := _TYPE.search(text)) else b""
    if number + max(count, 1) <= (wanted.first or 0) or (wanted.last is not None and number > wanted.last):
        return None
    if wanted.types and code.decode("latin-1") not in wanted.types:
        return None
    return LoggedMessage(
        direction=direction if text else "remark",
        number=number,
        type=code.decode("latin-1"),
        time_ns=time_ns,
        position=position,
        text=text.decode("latin-1") or f"The outgoing numbers {number} to {number + count - 1} were skipped.",
    )


def read_day(
    state: Path, name: str, wanted: MessageFilter | None = None, *, previous: bool = False
) -> Iterator[LoggedMessage]:
    """Read a session's day from the files of a gateway, oldest message first. The gateway need not run.

    The files end where that gateway has last written them, and a running one writes within a few seconds.

    Args:
        state: The gateway's `--state` directory, or a copy.
        name: Name of the counterparty.
        previous: Read the day in front of the newest one that has files.

    Raises:
        ConfigError: The directory has no files of this session.
        FailedError: It has none of the previous day.
    """
    root = state / "files" / "fix"
    names = sorted(one.name for one in root.glob("*") if list_days(one))
    if name not in names:
        others = (
            f"It has those of {', '.join(names)}" if names else "Name the --state directory of a FIX gateway"
        )
        raise ConfigError(f"{state} has no messages of the FIX session {name}. {others}.", path="state")
    yield from _read_folder(root / name, str(state), wanted or MessageFilter(), previous=previous)


def read_stored(
    stores: Sequence[str], cluster: str, group: str, name: str, wanted: MessageFilter, *, previous: bool
) -> Iterator[LoggedMessage]:
    """As `read_day`, from the objects of all stores together. They end up to five minutes before the gateway's files.

    Raises:
        ConfigError: No store has messages of this session.
        FailedError: They have none of the previous day.
    """
    archives = [Archive(ObjectStore(url, must_exist=True), cluster, group_id(group)) for url in stores]
    names = sorted({one for archive in archives for one in archive.sessions()})
    if name not in names:
        others = f"They have those of {', '.join(names)}" if names else "Check --store, --cluster and --group"
        text = f"The stores have no messages of the FIX session {name} in cluster {cluster}. {others}."
        raise ConfigError(text, path="store")
    times = (None, None) if previous else (wanted.since_ns, wanted.until_ns)
    with tempfile.TemporaryDirectory(prefix="sequencer-fix-") as folder:
        fetch(archives, name, Path(folder), *times)
        yield from _read_folder(Path(folder), "The store", wanted, previous=previous)


def _read_folder(
    folder: Path, source: str, wanted: MessageFilter, *, previous: bool
) -> Iterator[LoggedMessage]:
    days = [day for day in list_days(folder) if list_parts(folder / str(day))] or list_days(folder)[-1:]
    if previous and len(days) < 2:
        raise FailedError(f"{source} has only one day of this FIX session. Omit --previous-day.")
    for piece in reversed(pieces_for(folder, days[-1 - previous], wanted, None, previous=previous)):
        yield from (found[1] for found in scan(folder, piece, wanted) if found is not None)
    if not previous and last_time_ns(folder, days[-1]) < (wanted.until_ns or wanted.since_ns or 0):
        yield remark(
            0,
            "These files end before that time. Try another gateway, or omit the time to read up to their end.",
        )
