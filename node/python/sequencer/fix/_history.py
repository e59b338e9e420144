"""Reads the messages of a session's day from a gateway's files, for people. It never changes a file."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final, Literal

import msgspec

from sequencer.errors import ConfigError, FailedError
from sequencer.fix._day_files import BEGINNING, list_parts, part_path
from sequencer.fix._entries import Entry, Point, decode_entries

_ENTRIES_PER_STEP: Final = 128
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
    """Earliest time, in nanoseconds since the Unix epoch."""
    until_ns: int | None = None
    """Time in front of which they lie."""
    types: tuple[str, ...] = ()
    """Values of MsgType, such as `D` and `8`; empty for all."""
    text: str = ""
    """Part of the message, such as a ClOrdID or `|11=a-17|`. A `|` also matches SOH."""


def scan_part(
    directory: Path, part: Point, following: Point | None, wanted: MessageFilter
) -> Iterator[tuple[int, LoggedMessage] | None]:
    """Yield the selected messages of a part with their indexes in it, and None after each short step of work.

    Args:
        following: The next part. A remark says so if this one does not lead there.
    """
    try:
        data = part_path(directory, part).read_bytes()
    except FileNotFoundError:
        data = b""
    needle = wanted.text.encode("latin-1", "replace").replace(b"|", b"\x01")
    index, reached, is_torn = 0, part, bool(data)
    for entry, position, before, digest, end in decode_entries(data):
        if before != reached.digest or (following is not None and position >= following.position):
            break
        reached, is_torn = Point(position, entry[0] + entry[1], digest), end < len(data)
        if (message := _select(entry, position, wanted, needle)) is not None:
            yield index, message
        if not (index := index + 1) % _ENTRIES_PER_STEP:
            yield None
    if is_torn if following is None else reached[1:] != following[1:]:
        yield index, missing(reached, following)


def missing(start: Point, end: Point | None) -> LoggedMessage:
    """Return the remark that the files lack the messages between two points."""
    until = "on" if end is None else f"until outgoing number {end.number}"
    text = f"These files lack messages of both directions, from outgoing number {start.number} {until}."
    return LoggedMessage(direction="remark", number=0, type="", time_ns=0, position=start.position, text=text)


def _select(entry: Entry, position: int, wanted: MessageFilter, needle: bytes) -> LoggedMessage | None:
    number, count, time_ns, code, text = entry
    direction: Literal["in", "out"] = "out" if count else "in"
    if wanted.direction not in (None, direction) or not (wanted.since_ns or 0) <= time_ns:
        return None
    if wanted.until_ns is not None and time_ns >= wanted.until_ns:
        return None
    if code:
        text = b"35=%b\x0134=%d\x01%b" % (code, number, text)
        text = _SECRET.sub(rb"\1=***", text) if b"554=" in text or b"925=" in text else text
    if needle and needle not in b"\x01" + text.replace(b"|", b"\x01"):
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
    names = sorted(one.name for one in root.glob("*") if any(one.glob("[0-9]*")))
    if name not in names:
        others = (
            f"It has those of {', '.join(names)}" if names else "Name the --state directory of a FIX gateway"
        )
        raise ConfigError(f"{state} has no messages of the FIX session {name}. {others}.", path="state")
    days = sorted(
        (one for one in (root / name).iterdir() if one.name.isdecimal()), key=lambda one: int(one.name)
    )
    if previous and len(days) < 2:
        raise FailedError(f"{state} has only one day of the FIX session {name}. Omit --previous-day.")
    directory = days[-1 - previous]
    parts = sorted(list_parts(directory))
    if parts and not parts[0].is_beginning:
        yield missing(BEGINNING, parts[0])
    for part, following in zip(parts, [*parts[1:], None], strict=False):
        for found in scan_part(directory, part, following, wanted or MessageFilter()):
            if found is not None:
                yield found[1]
