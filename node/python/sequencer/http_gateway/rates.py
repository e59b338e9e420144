"""Limits the rate of each caller."""

from typing import Final

_CALLERS_MIN: Final = 1024


class Rates:
    """Admits `rate` requests a second from each caller, and as many at once."""

    def __init__(self, rate: float) -> None:
        self._cost_s = 1 / rate
        self._ahead_s = max(1.0, self._cost_s)
        self._paid_s: dict[str, float] = {}
        """For each caller, the time at which it would have sent its last request at exactly that rate."""
        self._sweep_at = _CALLERS_MIN

    def admits(self, caller: str, now_s: float) -> bool:
        """Count a request, unless it is one too many."""
        ahead_s = max(self._paid_s.get(caller, now_s) - now_s, 0.0) + self._cost_s
        if ahead_s > self._ahead_s + 1e-9:
            return False
        self._paid_s[caller] = now_s + ahead_s
        if len(self._paid_s) >= self._sweep_at:
            self._paid_s = {name: paid_s for name, paid_s in self._paid_s.items() if paid_s > now_s}
            self._sweep_at = max(_CALLERS_MIN, 2 * len(self._paid_s))
        return True
