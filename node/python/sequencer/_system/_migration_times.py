"""Finds the methods with `@migrates` that prolong the pause of a switch, such as those that loop over a table."""

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar
from time import thread_time  # The guard replaces only the attribute of the module.
from typing import Final, NamedTuple

SLOW_S: Final = 0.05


class SlowMigration(NamedTuple):
    """A method, its CPU time, and whether it converts for a lower version."""

    method: str
    seconds: float
    is_way_back: bool


_FOUND: Final = ContextVar[list[SlowMigration] | None]("found", default=None)


@contextlib.contextmanager
def noting_slow_migrations() -> Iterator[list[SlowMigration]]:
    """Yield a list that gets the slow migrations of the body."""
    found: list[SlowMigration] = []
    token = _FOUND.set(found)
    try:
        yield found
    finally:
        _FOUND.reset(token)


@contextlib.contextmanager
def timing_migration(method: str, *, is_way_back: bool) -> Iterator[None]:
    """Count the body as the work of a method."""
    began_s = thread_time()
    yield
    if (found := _FOUND.get()) is not None and (seconds := thread_time() - began_s) >= SLOW_S:
        found.append(SlowMigration(method, seconds, is_way_back))
