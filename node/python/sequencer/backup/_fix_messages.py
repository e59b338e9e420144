"""Verifies the messages of FIX sessions in a store. `fix/_archive.py` describes the objects."""

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from sequencer._records._fix_entries import decode_entries
from sequencer.errors import CorruptionError
from sequencer.object_store import ObjectStore

OBJECT_NAME: Final = re.compile(r".*/(\d{20})-(\d{20})-(\d+)-(\d+)")
"""Its groups are the first position, the end, the time of the first entry, and the digest of the last one."""


class FixFault(NamedTuple):
    """A damaged object, or a gap. A gap may stay for good, because a gateway has lost its disk."""

    text: str
    is_damage: bool


def verify_fix_messages(store: ObjectStore, cluster: str) -> Iterator[FixFault]:
    """Read all objects, and follow the chain of digests through each day. It raises the errors of `ObjectStore`."""
    days = (
        f"clusters/{cluster}/fix/{group}/{session}/{day}"
        for group in store.folders(f"clusters/{cluster}/fix")
        for session in store.folders(f"clusters/{cluster}/fix/{group}")
        for day in store.folders(f"clusters/{cluster}/fix/{group}/{session}")
    )
    for day in days:
        # Objects overlap, so one may continue any entry of those that reach up to it. A damaged one has no digests.
        reached: list[tuple[int, set[int]]] = []
        names = sorted(one.name for one in store.scan(day))
        for name in filter(None, map(OBJECT_NAME.fullmatch, names)):
            try:
                if (data := store.read(name[0])) is None:
                    break  # The day has expired meanwhile.
            except CorruptionError:
                data = b""
            links = [(before, digest, end) for _, _, before, digest, end in decode_entries(data)]
            reached = [(end, digests) for end, digests in reached if end >= int(name[1])] or reached[-1:]
            if not links or links[-1][1:] != (int(name[4]), len(data)):
                yield FixFault(f"{name[0]} is damaged. Copy it from another store if one has it.", True)
                links = []
            elif (first := links[0][0]) and all(digests and first not in digests for _, digests in reached):
                yield FixFault(f"The FIX messages in front of {name[0]} are missing.", False)
            reached.append((int(name[2]), {digest for _, digest, _ in links}))
