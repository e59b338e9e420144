"""Limits routine work on the whole state to 5 % of a core: regular digests, those after a silence, and local snapshots.

1. All work on the whole state adds to one debt of rest, also that at markers, which is never put off.
2. A snapshot, a digest after a silence, and one that is due by the size of the log wait until the debt is paid.
3. Digests that are due by log time ignore the debt, so that all replicas compute the same ones. A slow replica
   doubles its period from 30 s until the cost fits. Faster replicas compute digests at those positions too.
4. Slow replicas begin their snapshots in turn, by the wall clock, so that they do not all pause for a fork at once.

Invariant: work is only put off. The digests of rule 3 cause less debt than their period pays, so no snapshot starves.
"""

import math
from typing import Final

from sequencer.environment import Clock

_REST: Final = 25
"""Rest for each second of work. The replica also pays for the fork, and for the pages that it changes meanwhile."""
_PERIOD: Final = 40
"""Shortest period of regular digests, as a multiple of their cost."""
_FREE_S: Final = 0.01
"""Work that takes less CPU time needs no rest."""
_IN_TURN_S: Final = 0.1
"""Cost of a snapshot from which on replicas take turns."""


class WorkBudget:
    """The budget of one replica.

    Args:
        replicas: Number of replicas of the service; 0 if it is unknown.

    Attributes:
        is_routine: Whether the replica is ready. Before that, all work is due, and causes no debt.
    """

    def __init__(self, clock: Clock, *, replica: int, replicas: int) -> None:
        self._clock, self._replica, self._replicas = clock, replica, replicas or 2
        self._rested_s = -math.inf
        self._digest_s = self._snapshot_s = 0.0
        self.is_routine = False

    def note(self, cpu_s: float, *, has_snapshot: bool) -> None:
        """Record finished work."""
        if has_snapshot:
            self._snapshot_s = cpu_s
        else:
            self._digest_s = cpu_s
        if self.is_routine and cpu_s >= _FREE_S:
            self._rested_s = max(self._rested_s, self._clock.monotonic()) + _REST * cpu_s

    @property
    def is_rested(self) -> bool:
        """Whether the debt is paid."""
        return not self.is_routine or self._clock.monotonic() >= self._rested_s

    def wants_digest(self, period_s: int) -> bool:
        """Return whether to compute the regular digest that begins a period; 0 if it is due by the size of the log."""
        if period_s == 0 or not self.is_routine:
            return self.is_rested
        return period_s >= _PERIOD * self._digest_s

    @property
    def allows_snapshot(self) -> bool:
        """Whether a local snapshot may begin now."""
        cost_s = max(self._snapshot_s, self._digest_s)
        if not self.is_routine or cost_s < _IN_TURN_S or self._replicas == 1:
            return self.is_rested
        # Replicas with similar costs get the same length. A snapshot begins in the first half of its turn.
        half_s = 2.0 ** math.ceil(math.log2(cost_s))
        half = int(self._clock.time() / half_s) % (2 * self._replicas)
        return self.is_rested and half == 2 * (self._replica % self._replicas)
