"""Finds the methods with `@migrates` that loop over a whole table, which they do inside the pause of a switch."""

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Final

_FOUND: Final = ContextVar[dict[str, str] | None]("found", default=None)
_METHOD: Final = ContextVar("method", default="")


@contextlib.contextmanager
def noting_scans() -> Iterator[dict[str, str]]:
    """Yield a dict that gets the first table that each migration in the body scans, by the name of the method."""
    found: dict[str, str] = {}
    token = _FOUND.set(found)
    try:
        yield found
    finally:
        _FOUND.reset(token)


@contextlib.contextmanager
def in_migration(method: str) -> Iterator[None]:
    """Count the scans of the body as those of a method."""
    token = _METHOD.set(method)
    try:
        yield
    finally:
        _METHOD.reset(token)


def note_scan(table: str) -> None:
    """Note that a loop over all rows of a table begins."""
    if (method := _METHOD.get()) and (found := _FOUND.get()) is not None:
        found.setdefault(method, table)
