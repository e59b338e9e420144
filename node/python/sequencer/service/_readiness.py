"""Readiness of a replica, so that a rolling restart always leaves enough working replicas.

A ready replica has caught up with the log and can send outputs. A replica is not ready before that, after a stop, or if
it has lost the cluster or lagged behind for longer than any ordinary event takes.
"""

from enum import StrEnum
from typing import Final, NamedTuple

LAG_BYTES_MAX: Final = 1 << 20
"""Maximum lag of a replica that counts as caught up, in bytes of committed log: a fraction of a second's work."""
BEHIND_S_MAX: Final = 10.0
"""Time for which a ready replica may exceed that lag, during a burst of messages or a slow one."""
LOST_S_MAX: Final = 15.0
"""Time for which a replica may lack a node to read from, or a leader that accepts its outputs.

An election takes a second or two, and the restart of a node a little longer.
"""
STILL_S_MAX: Final = 30.0
"""Time without a turn after which the loop counts as blocked in a handler."""


class ReadyState(StrEnum):
    """State of a replica: ready, or the reason against it."""

    READY = "ready"
    """The replica has caught up. It sends outputs if its version is active; a standby could take part in a switch."""
    READING = "reading the log"
    """The replica has not caught up since its start."""
    BEHIND = "behind"
    """The replica had caught up, but has lagged for too long."""
    STOPPED = "stopped in front of an input"
    """The replica cannot handle an input, and waits until the log skips it."""
    WITHOUT_STATE = "waiting for the state"
    """The replica needs a state, and has not got it from the base yet."""
    DIFFERS = "differs"
    """The replica differs from the log, or others do and the correct one is unknown."""
    LOST = "without a cluster"
    """The replica has lacked a leader, or a node to read from, for too long."""
    HANGING = "hanging"
    """The loop is blocked."""


class Observation(NamedTuple):
    """State of a replica at one moment."""

    has_begun: bool
    """The replica has read the whole log once, the log registers its service, and its code is checked."""
    lag_bytes: int
    """Committed log that has not been applied, in bytes."""
    is_stopped: bool
    differs: bool
    is_connected: bool
    """The replica has a node to read from, and a leader that accepts outputs."""
    lacks_state: bool = False


class Readiness:
    """Tracks the readiness of a replica. Times are in seconds of a monotonic clock."""

    def __init__(self, now_s: float) -> None:
        self._state = ReadyState.READING
        self._turned_s = self._near_s = self._connected_s = now_s

    def turn(self, look: Observation, now_s: float) -> None:
        """Update the readiness; called in each turn of the loop."""
        self._turned_s = now_s
        is_near = look.lag_bytes <= LAG_BYTES_MAX
        if is_near:
            self._near_s = now_s
        if look.is_connected:
            self._connected_s = now_s
        if look.is_stopped:
            self._state = ReadyState.STOPPED
        elif look.lacks_state:
            self._state = ReadyState.WITHOUT_STATE
        elif look.differs:
            self._state = ReadyState.DIFFERS
        elif now_s - self._connected_s > LOST_S_MAX:
            self._state = ReadyState.LOST
        elif look.has_begun and is_near:
            self._state = ReadyState.READY
        elif self._state is not ReadyState.READY:
            # A replica that was not ready must catch up first.
            self._state = ReadyState.BEHIND if look.has_begun else ReadyState.READING
        elif now_s - self._near_s > BEHIND_S_MAX:
            self._state = ReadyState.BEHIND

    def state(self, now_s: float) -> ReadyState:
        """Return the readiness; thread-safe."""
        return ReadyState.HANGING if now_s - self._turned_s > STILL_S_MAX else self._state
