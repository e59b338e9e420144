"""Keeps the encoded events of some ranges of the log, by route and owner, within a fixed amount of memory.

Invariant: a page has all events of its range. Pages may overlap, and any page but the live one may be evicted.
"""

import heapq
import itertools
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from operator import attrgetter
from typing import Final

type Key = tuple[str, str | None]
"""Name of a route, and an owner. The owner None has the events that cannot be read, whose text is empty."""
type Event = tuple[int, int, bytes]
"""Position, end, and the text for clients."""

INDEX_BYTES: Final = 64 << 20
SPAN_BYTES: Final = 2 << 20
"""A page is full when it covers this much log, or takes an eighth of the index."""
_PAGES_MAX: Final = 128
"""Bounds the search for a page."""
_EVENT_BYTES, _KEY_BYTES = 176, 300
"""Memory of Python's objects around the text of an event, and around an owner."""


class Page:
    """The events from the position `first` up to `end`.

    Attributes:
        size: Its memory in bytes.
        used: Orders the pages by their last use.
    """

    def __init__(self, first: int) -> None:
        self.first = self.end = first
        self.size = self.used = 0
        self._events: dict[Key, list[Event]] = {}

    @property
    def is_full(self) -> bool:
        """Whether further log belongs in another page."""
        return self.end - self.first >= SPAN_BYTES or self.size >= INDEX_BYTES // 8

    def add(self, keys: Iterable[Key], event: Event) -> None:
        """Add the next event of the log."""
        for key in keys:
            if (events := self._events.get(key)) is None:
                events = self._events[key] = []
                self.size += _KEY_BYTES + len(key[1] or "")
            events.append(event)
        self.end = event[1]
        self.size += _EVENT_BYTES + len(event[2])

    def events(self, keys: Iterable[Key], position: int) -> Iterator[Event]:
        """Return the events of some keys from a position on, in order. The events of other keys cost nothing."""
        found = [
            map(events.__getitem__, range(bisect_left(events, (position,)), len(events)))
            for events in map(self._events.get, keys)
            if events
        ]
        return found[0] if len(found) == 1 else heapq.merge(*found)


class EventIndex:
    """The pages of one process.

    Attributes:
        live: The page that grows with the log.
    """

    def __init__(self, end: int) -> None:
        self.live = Page(end)
        self._pages: list[Page] = []
        self._uses = itertools.count(1)

    def find(self, position: int) -> Page | None:
        """Return a page that covers a position."""
        if self.live.first <= position < self.live.end:
            return self.live
        for page in self._pages:
            if page.first <= position < page.end:
                page.used = next(self._uses)
                return page
        return None

    def add(self, page: Page) -> None:
        """Add a finished page, and evict those that were unused for the longest time."""
        if page is self.live:
            self.live = Page(page.end)
        page.used = next(self._uses)
        pages = self._pages = sorted([*self._pages, page], key=attrgetter("used"), reverse=True)
        while len(pages) > _PAGES_MAX or (len(pages) > 1 and sum(one.size for one in pages) > INDEX_BYTES):
            pages.pop()
