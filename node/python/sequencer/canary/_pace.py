"""Decides how often a trial may request a round, by the cost and the size of the last one.

The budget is a token bucket. So the first rounds, and those after a quiet time, follow each other quickly, while a busy
service spends only a small share of its time and log on them.
"""

import math
from typing import Final

_BURST: Final = 4
_BURST_S: Final = 40.0
"""Rounds that may follow each other quickly: this number, or those that steady load gets in this time."""
_GAP_S_MIN: Final = 0.25
_COST_SHARE: Final = 20
"""Under steady load, rounds lie apart by this multiple of their cost."""
_BYTES_PER_S: Final = 256 << 10
"""Under steady load, exports add this much to the log or to the stores."""


class Pace:
    """Times are in seconds of a monotonic clock.

    Attributes:
        every_s_min: Shortest time between two rounds under steady load.
        every_s: Present time between two rounds under steady load.
        next_s: Earliest time for the next request.
    """

    def __init__(self, every_s_min: float) -> None:
        self.every_s_min = self.every_s = every_s_min
        self.next_s = self._full_s = -math.inf

    def spend(self, now_s: float, *, cost_s: float, size: int) -> None:
        """Note a round, whoever has requested it."""
        every_s = self.every_s = max(self.every_s_min, _COST_SHARE * cost_s, size / _BYTES_PER_S)
        credit_s = max(_BURST * every_s, _BURST_S)
        self._full_s = min(max(self._full_s, now_s) + every_s, now_s + credit_s)
        self.next_s = max(now_s + max(_GAP_S_MIN, cost_s), self._full_s - credit_s + every_s)
