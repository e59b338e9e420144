"""Keeps background work that has read lost log from writing its results, while that log moves to a branch."""

from collections.abc import Iterator
from contextlib import contextmanager


class WriteGate:
    """Work takes a `ticket` before it reads the store, and shows it before it writes. Any thread may call all methods.

    `close` and `writing` each write their own attribute before they read the other, so one sees the other.
    """

    def __init__(self) -> None:
        self.ticket = 0
        self._is_open = True
        self._writers: set[object] = set()

    def close(self) -> bool:
        """Let no more work begin to write; return whether none is writing now."""
        self._is_open = False
        return not self._writers

    def open(self) -> None:
        """Let work write that takes its ticket from now on."""
        self.ticket += 1
        self._is_open = True

    @contextmanager
    def writing(self, ticket: int) -> Iterator[bool]:
        """Return a context whose value says whether the work may write in it."""
        self._writers.add(this := object())
        try:
            yield self._is_open and ticket == self.ticket
        finally:
            self._writers.remove(this)
