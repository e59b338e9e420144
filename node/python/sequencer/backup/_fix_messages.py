"""Verifies the messages of FIX sessions in a store. `fix/_archive.py` describes the objects."""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from sequencer._records._fix_entries import decode_entries
from sequencer.backup._origin import line_of
from sequencer.errors import CorruptionError
from sequencer.object_store import ObjectStore

OBJECT_NAME: Final = re.compile(r".*/(\d{20})-(\d{20})-(\d+)-(\d+)")
"""Its groups are the first position, the end, the time of the first entry, and the digest of the last one."""
LINK_NAME: Final = re.compile(r".*/(after-(\d+)-(\d+)-(\d+))")
"""Its groups are the name, the day before, and the next number and the digest at the end of that day."""


class FixFault(NamedTuple):
    """A damaged object, or a gap. A gap may stay for good, because all gateways have lost their disks.

    Attributes:
        gap: Names a gap as `SESSION/DAY/FROM-TO`, so that a wider one has another name; empty for a damaged object.
    """

    text: str
    gap: str = ""


class _Loose(NamedTuple):
    """A digest of a day that something continues, although the objects of its own cluster lack it."""

    day: int
    digest: int
    begin: int
    end: int


def verify_fix_messages(store: ObjectStore, cluster: str) -> Iterator[FixFault]:
    """Read all objects, and follow the chain of digests through all days. It raises the errors of `ObjectStore`."""
    for group in store.folders(f"clusters/{cluster}/fix"):
        for session in store.folders(f"clusters/{cluster}/fix/{group}"):
            for found in _verify_session(store, f"clusters/{cluster}/fix/{group}/{session}"):
                if isinstance(found, FixFault):
                    yield found
                elif not _is_inherited(store, cluster, f"fix/{group}/{session}/{found.day}", found.digest):
                    day, span = f"{session}/{found.day}", f"{found.begin}-{found.end}"
                    text = f"clusters/{cluster}/fix/{group}/{day} lacks FIX messages of the positions {span}."
                    yield FixFault(text, f"{day}/{span}")


def _verify_session(store: ObjectStore, folder: str) -> Iterator[FixFault | _Loose]:
    # Objects overlap, so one may continue any entry of those that reach up to it. A damaged one has no digests.
    reached: dict[int, list[tuple[int, set[int]]]] = {}

    def lacks(day: int, digest: int) -> bool:
        return bool(digest) and all(digests and digest not in digests for _, digests in reached.get(day, ()))

    def loose(day: int, digest: int, end: int) -> _Loose:
        # A day has the position of its start as its number.
        begin = max(
            (one for found in reached.values() for one, _ in found if one <= end), default=min(day, end)
        )
        return _Loose(day, digest, begin, end)

    for day in sorted(int(one) for one in store.folders(folder) if one.isdecimal()):
        names = sorted(one.name for one in store.scan(f"{folder}/{day}"))
        links = [link for link in map(LINK_NAME.fullmatch, names) if link and int(link[3])]
        # The days in front of the oldest one may have expired.
        if reached and links and all(lacks(int(link[2]), int(link[4])) for link in links):
            yield loose(int(links[0][2]), int(links[0][4]), day)
        reached = {day: []} if names else reached
        for name in filter(None, map(OBJECT_NAME.fullmatch, names)):
            if (entries := _read_digests(store, name)) is None:
                reached = {}  # The day has expired meanwhile.
                break
            reached[day] = [one for one in reached[day] if one[0] >= int(name[1])] or reached[day][-1:]
            if not entries:
                yield FixFault(f"{name[0]} is damaged. Copy it from another store if one has it.")
            elif lacks(day, entries[0][0]):
                yield loose(day, entries[0][0], int(name[1]))
            reached[day].append((int(name[2]), {digest for pair in entries for digest in pair}))


def _read_digests(store: ObjectStore, name: re.Match[str]) -> list[tuple[int, int]] | None:
    """Return the digests in front of each entry and behind it; none for a damaged object, and None if it is gone."""
    try:
        if (data := store.read(name[0])) is None:
            return None
    except CorruptionError:
        return []
    entries = [(before, digest, end) for _, _, before, digest, end in decode_entries(data)]
    is_whole = entries and entries[-1][1:] == (int(name[4]), len(data))
    return [(before, digest) for before, digest, _ in entries] if is_whole else []


def _is_inherited(store: ObjectStore, cluster: str, day: str, digest: int) -> bool:
    """Return whether a cluster from which this one was restored has stored the entry with a digest."""
    return any(
        digest == behind
        for ancestor, _ in line_of(store, cluster)
        if ancestor != cluster
        for one in store.scan(f"clusters/{ancestor}/{day}")
        if (name := OBJECT_NAME.fullmatch(one.name))
        for _, behind in _read_digests(store, name) or ()
    )
