"""Proves that a canary's copy of the active version has the same state as that version's replicas.

Equal outputs do not prove it: the copy may have started from a snapshot that wrong code had computed. So the canary
requests a marker, at which all replicas compute a digest, and compares its own with the one in the log.

Invariant: each kernel proves this anew, in each epoch. Nothing of it outlives a restart.
"""

import math
from collections import deque
from collections.abc import Callable
from typing import Final

from sequencer._backoff import Backoff
from sequencer._native import decode_body
from sequencer.hosting.service_frames import frames_of_service
from sequencer.state_machine import Progress
from sequencer.state_machine.inputs import CAUSE, EPOCH, PAYLOAD, SEQUENCE
from sequencer.types import FrameKind, Position

_PAUSE_S_MIN: Final = 5.0
_PAUSE_S_MAX: Final = 600.0
"""Times between two requests. They grow, because each marker makes all replicas take a snapshot."""
_LOGGED_MAX: Final = 64
"""Progress frames that are kept while a copy of the process still computes the digest."""


class DigestCheck:
    """Comparison of digests for one kernel. Times are in seconds of a monotonic clock.

    Attributes:
        epoch: Newest epoch in which the digests were equal; 0 for none.
    """

    def __init__(self, service: int, request_marker: Callable[[], None]) -> None:
        self._service = service
        self._request_marker = request_marker
        self._logged: deque[Progress] = deque(maxlen=_LOGGED_MAX)
        self._next_s = 0.0
        self._marking_since_s = math.inf
        self._pause = Backoff(_PAUSE_S_MIN, _PAUSE_S_MAX)
        self.epoch = 0

    def read(self, frames: bytes, at: Position) -> None:
        """Note the digests in a part of the log."""
        for item in frames_of_service(frames, at, service=self._service, kind=FrameKind.PROGRESS):
            if (body := decode_body(FrameKind.PROGRESS, item[PAYLOAD])) is not None:
                self._logged.append(
                    Progress(item[EPOCH], Position(item[CAUSE]), item[SEQUENCE], body["digest"])
                )

    def turn(self, marked: Progress | None, epoch: int, now_s: float, *, is_marking: bool) -> None:
        """Compare the replica's progress at the last marker with the log, or request a marker if that is due.

        Args:
            is_marking: Whether a copy of the process still works for a marker.
        """
        self._marking_since_s = min(self._marking_since_s, now_s) if is_marking else math.inf
        # fault: wrong-copy-of-the-state-is-trusted
        if marked is not None and marked.epoch == epoch and marked in self._logged:
            self.epoch = epoch
            self._pause.reset()
        elif is_marking:
            # Each marker copies all replicas, and so delays this one. The others get as much time again.
            self._next_s = max(self._next_s, now_s + max(_PAUSE_S_MIN, now_s - self._marking_since_s))
        elif now_s >= self._next_s:
            self._request_marker()
            self._next_s = now_s + self._pause.take()
