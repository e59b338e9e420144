"""Asks the leader which other replicas answer for the service. Their silence alone may be a pause or a backlog."""

import math
from typing import Final

from sequencer.client._facts import lookup_request
from sequencer.service._leader._leader import Leader, Reply, Request
from sequencer.service._settings import ServiceSettings

_AGAIN_S: Final = 0.25
_ANSWERING: Final = ("running", "holding")


class RunningReplicas:
    """What one replica knows about the others. Times are in seconds of a monotonic clock.

    Attributes:
        numbers: The other replicas, by the last reply; None without one. A leader of release 0.4.0 names none.
    """

    def __init__(self, leader: Leader, settings: ServiceSettings) -> None:
        self._settings = settings
        self._request = Request(leader, self._on_reply)
        self._due_s = -math.inf
        self.numbers: list[int] | None = None

    def have_ended(self, now_s: float) -> bool:
        """Return whether the leader is known to have too few others to answer. Until then, keep asking it.

        With `agree` above 1, those that remain wait for this replica, and report no digest before that.
        """
        are_too_few = self.numbers is not None and len(self.numbers) < self._settings.agree
        if not are_too_few and now_s >= self._due_s and not self._request.is_open:
            service = self._settings.service
            self._request.send(lookup_request("replicas", str(service)), source_id=service)
        return are_too_few

    def forget(self) -> None:
        """Use no reply to an earlier question."""
        self._request.cancel()
        self.numbers, self._due_s = None, -math.inf

    def _on_reply(self, reply: Reply, now_s: float) -> None:
        self._due_s = now_s + _AGAIN_S
        if not reply.get("is_retryable"):
            found = {one["replica"] for one in reply.get("replicas", ()) if one["mode"] in _ANSWERING}
            self.numbers = sorted(found - {self._settings.replica})
