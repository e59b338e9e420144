"""Asks the leader where a service stands, so that a replica need not read the log from its beginning."""

import math
from collections.abc import Callable
from typing import Final, NamedTuple

from sequencer._records._switch_records import Whereabouts, find_base_request, read_whereabouts
from sequencer.service._leader._leader import Leader, Reply, Request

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

    def __init__(self, leader: Leader, service: int, on_located: Callable[[Located], None]) -> None:
        self._request = Request(leader, self._on_reply)
        self._service, self._on_located = service, on_located
        self._asked_s = -math.inf
        self.due_s = math.inf

    @property
    def is_open(self) -> bool:
        """Whether an answer will come."""
        return self._request.is_open or self.due_s < math.inf

    def ask(self, *, pause_s: float = _PAUSE_S) -> None:
        """Ask once this time has passed since the last question. The answer to that one may be too old to count."""
        self._request.cancel()
        self.due_s = self._asked_s + pause_s

    def cancel(self) -> None:
        """Ignore the answer."""
        self._request.cancel()
        self.due_s = math.inf

    def turn(self, now_s: float) -> None:
        """Send the question if it is due."""
        if now_s >= self.due_s:
            self._asked_s, self.due_s = now_s, math.inf
            self._request.send(find_base_request(), source_id=self._service)

    def _on_reply(self, reply: Reply, _now_s: float) -> None:
        if reply.get("is_retryable"):
            self.ask()
        else:
            self._on_located(Located(read_whereabouts(reply), reply.get("refusal") == "unknown_service"))
