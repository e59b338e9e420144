"""Asks the leader where a service stands, so that a replica need not read the log from its beginning."""

import math
from typing import Final, NamedTuple

from sequencer import _native
from sequencer._switch_records import Whereabouts, find_base_request, read_whereabouts
from sequencer.service._record_sender import read_answer
from sequencer.types import FrameKind

_PAUSE_S: Final = 0.05
"""Shortest time between two questions."""


class Located(NamedTuple):
    """Answer of the leader."""

    whereabouts: Whereabouts | None
    """None if the service is not registered, or if the leader is of an earlier release."""
    is_unregistered: bool


class WhereaboutsQuestion:
    """The question of one replica, repeated until it is answered. Times are in seconds of a monotonic clock.

    Attributes:
        due_s: Time at which `turn` asks; infinite if it does not.
    """

    def __init__(self, native: _native.Client, service: int) -> None:
        self._native = native
        self._service = service
        self._tag: int | None = None
        self._asked_s = -math.inf
        self.due_s = math.inf

    @property
    def is_open(self) -> bool:
        """Whether an answer will come."""
        return self._tag is not None or self.due_s < math.inf

    def ask(self, *, pause_s: float = _PAUSE_S) -> None:
        """Ask once this time has passed since the last question. The answer to that one may be too old to count."""
        self._tag, self.due_s = None, self._asked_s + pause_s

    def cancel(self) -> None:
        """Ignore the answer."""
        self._tag, self.due_s = None, math.inf

    def turn(self, now_s: float) -> None:
        """Send the question if it is due."""
        if now_s >= self.due_s:
            self._asked_s, self.due_s = now_s, math.inf
            self._tag = self._native.command(
                FrameKind.CLUSTER_VERSION, find_base_request(), source_id=self._service
            )

    def on_answer(self, tag: int, answer: bytes | None) -> Located | None:
        """Process the answer to any command, which is None if it was lost; return it if it is the one."""
        if tag != self._tag:
            return None
        if answer is None or (reply := read_answer(answer)).get("is_retryable"):
            self.ask()
            return None
        self._tag = None
        return Located(read_whereabouts(reply), reply.get("refusal") == "unknown_service")
