"""Decides whether changed code of the same version has passed its check against the log."""

from typing import Final

from sequencer.service._follower import Follower
from sequencer.service._mode import Mode
from sequencer.service._snapshots import ReplicaSnapshots

_UNCHECKED: Final = (Mode.CHECKING, Mode.STANDBY, Mode.CONVERTING)
"""Modes in which changed code is accepted at the end of the log. Without a state, there is nothing to compare."""


def has_passed(mode: Mode, follower: Follower, snapshots: ReplicaSnapshots, *, is_ready: bool) -> bool:
    """Return whether to accept the changed code of a replica that has read the whole log.

    Invariant: code is accepted only if it has computed all that the log has of its epoch. Code that stops at an
    input which no replica has handled meets this too, and a switch needs its last outputs and its state.
    """
    ahead = follower.ahead
    if ahead is not None and ahead.differs:
        return False
    if mode is Mode.CHECK_STOPPED:
        is_compared = ahead is not None and not snapshots.awaits_digest(follower.kernel.position)
        return is_compared and follower.stops.passed_to is None
    return mode in _UNCHECKED and is_ready
