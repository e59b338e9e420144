"""Decides when an active replica asks for a base, behind a switch that has not left one."""

from typing import Final

from sequencer._backoff import Backoff

_FIRST_S: Final = 1.0
"""Time for the messages that have waited during the switch, before a fork delays them again."""
_PAUSE_S_MIN: Final = 5.0
_PAUSE_S_MAX: Final = 600.0
"""Times between two requests. They grow, because the cluster may be too old, or the state too large for the log."""


class BaseSchedule:
    """Times of the requests of one replica, in seconds of a monotonic clock."""

    def __init__(self) -> None:
        self._epoch = 0
        self._due_s = 0.0
        self._pause = Backoff(_PAUSE_S_MIN, _PAUSE_S_MAX)

    def is_due(self, epoch: int, now_s: float) -> bool:
        """Return whether to ask now; call it while the epoch has no base."""
        if epoch != self._epoch:
            self._epoch, self._due_s = epoch, now_s + _FIRST_S
            self._pause.reset()
        if now_s < self._due_s:
            return False
        self._due_s = now_s + self._pause.take()
        return True
