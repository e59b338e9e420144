"""Keeps the rows that an active replica has converted for a lower version, so that an export converts only changes.

A thread converts all rows first, and then those that were written meanwhile, until few are left for the replica itself.

A chain has one form of rows. So behind the rehearsal of a rollback, the rounds of higher versions wait for a while:
each of them would begin a chain of unconverted rows, and the rollback would have to move all rows again.
"""

import math
from collections.abc import Callable
from concurrent.futures import Executor, Future
from typing import Final

from sequencer._system._background import in_background
from sequencer.service._switching._export_chain import PERIOD_S
from sequencer.state_machine._row_migrations import Lowered
from sequencer.state_machine._table_types import Tables

_NEAR_BYTES: Final = 256 << 10
"""Log whose writes the replica converts between two messages."""
_PASSES_MAX: Final = 5
"""Under a load that the thread cannot follow, the replica converts the rest after so many passes."""
_RESERVED_S_MIN: Final = 10.0
_RESERVED_BYTES_PER_S: Final = 1 << 20
"""A rollback has the chain for this time, and for as long as its rows take at this rate. Commands wait longer."""


class LoweredRows:
    """The converted rows of one kernel. Times are in seconds of a monotonic clock.

    Attributes:
        known: The newest results.
    """

    def __init__(self, executor: Executor) -> None:
        self._executor = executor
        self.clear()

    def clear(self) -> None:
        """Drop all rows, and ignore the pass that is running."""
        self.known: Lowered = {}
        self._pass: tuple[Future[Tables], Lowered] | None = None
        self._version = self._position = self._passes = 0
        self._used_s = math.inf
        self._reserved_s, self._active = -math.inf, 0

    def reserve(self, tables: Tables, active: int, now_s: float) -> None:
        """Keep the chain for the rollback from an active version that is being rehearsed."""
        moving_s = sum(one.rows.size for one in tables.values()) / _RESERVED_BYTES_PER_S
        self._reserved_s, self._active = now_s + _RESERVED_S_MIN + moving_s, active

    def delays(self, version: int, now_s: float) -> bool:
        """Return whether a request for a version must wait for a rollback."""
        return version > self._active and now_s < self._reserved_s

    @property
    def is_running(self) -> bool:
        """Whether the thread is at work."""
        return self._pass is not None and not self._pass[0].done()

    @property
    def has_pass(self) -> bool:
        """Whether a pass is running, or waits for `take`."""
        return self._pass is not None

    def take(
        self, lower: Callable[[Lowered], Tables], version: int, position: int, now_s: float
    ) -> Tables | None:
        """Return what `lower` makes of the present tables; None if a pass of the thread must end first.

        Raises:
            HandoverError: A row cannot be converted.
        """
        if version != self._version:
            self.clear()
        self._version, self._used_s = version, now_s
        if self._pass is not None:
            (ended, found), self._pass, self.known = self._pass, None, {}
            ended.result()
            self.known = found
        known, self.known = self.known, {}
        is_near = position - self._position <= _NEAR_BYTES or self._passes >= _PASSES_MAX
        self._position = position
        if known and is_near:
            tables = lower(known)
            self.known, self._passes = known, 0
            return tables
        self._pass, self._passes = (
            (self._executor.submit(in_background(lower), known), known),
            self._passes + 1,
        )
        return None

    def turn(self, now_s: float, *, is_running: bool) -> None:
        """Drop rows that nobody has used for long. A version that has halted makes no links, so it delays nobody."""
        if not is_running:
            self._reserved_s = -math.inf
        if now_s - self._used_s > PERIOD_S:
            self.clear()
