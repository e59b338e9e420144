"""Lists a folder whose names begin with a position, at a cost that hardly depends on its size.

Stores list only forwards, from any name on. So the newest objects are found by a search over positions: it ends at a
page that is neither empty nor full, and needs about two requests for each doubling of the number of pages.
"""

import re
from collections.abc import Iterator
from datetime import datetime
from itertools import islice, takewhile
from typing import Final, NamedTuple

from sequencer._system._store_provider import PAGE_NAMES
from sequencer.errors import ConfigError
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_POSITION: Final = re.compile(r"\d{20}")
_BEHIND_ALL: Final = 2**64
_NEAR_BYTES: Final = 64 << 20
"""The search for the objects before a position begins this far before it."""


class Listed(NamedTuple):
    """Object whose name begins with a position."""

    position: Position
    name: str
    """Without the folder."""
    bytes: int
    modified: datetime


def oldest_first(store: ObjectStore, folder: str, at_least: int = 0) -> Iterator[Listed]:
    """Yield the objects of a folder from a position on, a page at a time.

    Raises:
        ConfigError: The store does not list by name.
        UnavailableError, NotAuthorizedError: The store does not list them.
    """
    for one in store.scan(folder, after=f"{folder}/{at_least:020d}" if at_least > 0 else ""):
        name = one.name[len(folder) + 1 :]
        if (found := _POSITION.match(name)) is None:
            continue
        if int(found[0]) < at_least:
            raise ConfigError(
                f"{store.location} does not list objects in the order of their names, which backups need. Use "
                "another kind of bucket; on S3, a general purpose bucket.",
                path="store",
            )
        at_least = int(found[0])
        yield Listed(Position(at_least), name, one.bytes, one.modified)


def newest_first(
    store: ObjectStore, folder: str, at_most: int | None = None, *, near: int = 0
) -> Iterator[Listed]:
    """Yield the objects of a folder from a position backwards, with one page in memory.

    Args:
        near: Without `at_most`, the search begins here. A position shortly before the newest object saves requests.

    Raises:
        As for `oldest_first`.
    """
    end = _BEHIND_ALL if at_most is None else min(at_most + 1, _BEHIND_ALL)
    while end > 0:
        end, page = _last_page(store, folder, end, near if end == _BEHIND_ALL else end - _NEAR_BYTES)
        yield from reversed(page)


def _last_page(store: ObjectStore, folder: str, end: int, start: int) -> tuple[int, list[Listed]]:
    """Return a position, and all objects from there to before `end`. There is one at least, unless it is 0."""
    # An object was seen at `low`, and none from `high` on.
    low, high, step = -1, end, _NEAR_BYTES
    while True:
        start = max(start, 0)
        listed = takewhile(lambda one: one.position < end, oldest_first(store, folder, start))
        page = list(islice(listed, PAGE_NAMES))
        if len(page) == PAGE_NAMES and page[-1].position > start:
            step = 4 * (page[-1].position - page[0].position + 1) if low < 0 else 4 * step
            low = page[-1].position
        elif page or start == 0:
            return start, page + list(listed)
        else:
            # If nothing is left at `low`, it was deleted meanwhile.
            low, high = low if low < start else -1, start
            step *= 16 if low < 0 else 1
        start = high - step if low < 0 else min(low + step, (low + high) // 2)
