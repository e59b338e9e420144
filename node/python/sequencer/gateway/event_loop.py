"""Event loop of a gateway, whose timers stay on time while thousands of clients send at once.

A standard event loop reads from all ready sockets before it checks its timers again. If 2,000 connections end at the
same moment, this takes longer than the gateway may go without a heartbeat. This event loop handles a limited number of
sockets per turn.

It also saves a system call for each event: the callbacks that an event has scheduled, such as the one that sends
published messages, run without another poll in front of them.
"""

import asyncio
from selectors import DefaultSelector, SelectorKey
from typing import Final

EVENTS_MAX: Final = 64
"""Largest number of sockets that one turn of the event loop reads or writes; some milliseconds of work."""


class PatientSelector(DefaultSelector):
    """Selector that returns ready sockets in small portions, and polls again only when all were returned."""

    def __init__(self) -> None:
        super().__init__()
        self._ready: list[tuple[SelectorKey, int]] = []
        self._had_events = False

    def select(self, timeout: float | None = None) -> list[tuple[SelectorKey, int]]:
        """Return ready sockets, like the base class."""
        if self._ready:
            some, self._ready = self._ready[:EVENTS_MAX], self._ready[EVENTS_MAX:]
            # Drop sockets that were closed or changed in the meantime. The next poll returns them if they are ready.
            known = self.get_map()
            return [(key, events) for key, events in some if known.get(key.fd) is key]
        ready = [] if self._had_events and timeout == 0 else super().select(timeout)
        self._had_events, self._ready = bool(ready), ready[EVENTS_MAX:]
        return ready[:EVENTS_MAX]


def new_event_loop() -> asyncio.AbstractEventLoop:
    """Create an event loop with this selector."""
    return asyncio.SelectorEventLoop(PatientSelector())
