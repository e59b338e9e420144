"""Requests markers, at which all replicas take a snapshot of the same position.

One is due after a switch. With object stores, one is also due after an amount of log, an hour after the last one if the
state has changed, and after a day. These times are those of the log, so one marker resets the schedule of all replicas.
"""

from typing import Final

from sequencer.hosting.intervals import AFTER_CHANGE_NS, AT_LEAST_NS
from sequencer.types import Position

_SPREAD_S: Final = 2.0
"""Replicas wait for different times up to this one, so usually only one of them requests the marker."""
_GOLDEN_RATIO: Final = 0.618034
"""The fractions of its multiples lie far apart for neighbouring numbers."""
_AGAIN_S: Final = 30.0
_AFTER_SWITCH_S: Final = 0.5
"""Time for the messages that have waited during a switch, before a fork delays them again."""


class MarkerSchedule:
    """Decides when a replica requests a marker. Times in seconds are those of a monotonic clock.

    Args:
        every_bytes: Amount of log between two markers; 0 for no requests, also not by time.
        last: Position of the last known marker.
        replica: Number of the replica, which decides how long it waits.
    """

    def __init__(self, every_bytes: int, last: Position, *, replica: int) -> None:
        self.every_bytes = every_bytes
        self._last = last
        self._delay_s = _SPREAD_S * (replica * _GOLDEN_RATIO % 1)
        self._due_s: float | None = None

    def passed(self, position: Position) -> None:
        """Note that the log contains a marker at a position."""
        self._last, self._due_s = position, None

    def is_due(
        self,
        position: Position,
        now_s: float,
        *,
        is_needed: bool = False,
        age_ns: int = 0,
        has_changed: bool = False,
    ) -> bool:
        """Return whether to request a marker now, after the log was applied up to a position.

        Args:
            is_needed: Whether a marker is wanted whatever the amount of log.
            age_ns: Log time since the last marker.
            has_changed: Whether the state may differ from that at the last marker.
        """
        is_old = age_ns >= (AFTER_CHANGE_NS if has_changed else AT_LEAST_NS)
        if not is_needed and not (self.every_bytes and (is_old or position - self._last >= self.every_bytes)):
            return False
        if self._due_s is None:
            self._due_s = now_s + self._delay_s + (_AFTER_SWITCH_S if is_needed else 0.0)
        if now_s < self._due_s:
            return False
        self._due_s = now_s + _AGAIN_S
        return True
