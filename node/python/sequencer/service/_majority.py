"""Finds out whether a majority of the replicas agrees with the log, after others have reported a divergence.

A replica that has passed a reported difference without one of its own names the reporter in its report to the leader.
Each replica asks the leader for these reports until it has counted a majority.

Invariant: a report is outvoted only by replicas that have compared the log themselves, more than half of the configured
number. A replica that is down, lags behind, or has copied its state from after the difference has compared nothing.
Reports from half of that number are never outvoted, so the extra replica of a rolling restart breaks no tie.
"""

import math
from collections.abc import Mapping, Set
from typing import Any, Final

from sequencer.client._facts import lookup_request
from sequencer.service._leader._leader import Leader, Reply, Request
from sequencer.service._settings import ServiceSettings
from sequencer.state_machine import Divergence

PATIENCE_S: Final = 5.0
"""Time in which running replicas have compared the log. The service halts after it, until a majority is known."""
_SOON_S: Final = 0.02
_LATER_S: Final = 1.0


class Majority:
    """What one replica knows about the others. Times are in seconds of a monotonic clock.

    Attributes:
        outvotes: Reports that this replica has checked, and found that it agrees with the log.
    """

    def __init__(self, leader: Leader, settings: ServiceSettings) -> None:
        self._settings = settings
        self._request = Request(leader, self._on_reply)
        self.outvotes: Set[Divergence] = frozenset()
        self._outvoted: Set[Divergence] = frozenset()
        self._open: Set[Divergence] = frozenset()
        self._read_to = 0
        """A position after the open reports."""
        self._due_s, self._patient_until_s = -math.inf, math.inf

    def has_outvoted(self, reported: Mapping[int, Divergence]) -> bool:
        """Return whether a majority is known to agree with the log despite these reports; thread-safe."""
        return self._is_possible(reported) and self._outvoted >= set(reported.values())

    def is_awaited(self, reported: Mapping[int, Divergence], now_s: float) -> bool:
        """Return whether the running replicas may yet turn out to be a majority."""
        return self._is_possible(reported) and now_s < self._patient_until_s

    def _is_possible(self, reported: Mapping[int, Divergence]) -> bool:
        return 2 * len(reported) < self._settings.replicas

    def ask(self, reported: Mapping[int, Divergence], read_to: int, now_s: float) -> None:
        """Ask the leader, if that is due, about the reports of one epoch in the log before a position."""
        if not reported or not self._is_possible(reported) or self.has_outvoted(reported):
            return
        if (reports := frozenset(reported.values())) != self._open:
            self._request.cancel()
            self._open, self._read_to = reports, read_to
            self._due_s, self._patient_until_s = -math.inf, math.inf
        if now_s >= self._due_s and not self._request.is_open:
            service = self._settings.service
            self._request.send(lookup_request("replicas", str(service)), source_id=service)

    def _on_reply(self, reply: Reply, now_s: float) -> None:
        if not reply.get("is_retryable"):
            self._patient_until_s = min(self._patient_until_s, now_s + PATIENCE_S)
        self._due_s = now_s + (_SOON_S if now_s < self._patient_until_s else _LATER_S)
        own = self._settings.replica
        agreeing = {one["replica"] for one in reply.get("replicas", ()) if self._agrees(one)} - {own}
        if 2 * (len(agreeing) + (self.outvotes >= self._open)) > self._settings.replicas:
            self._outvoted = self._outvoted | self._open

    def _agrees(self, other: Mapping[str, Any]) -> bool:
        if any(one.epoch != other["epoch"] for one in self._open):
            return False
        if other["outvotes"] is None:
            # A replica of release 0.4.0 keeps running only if it agrees.
            return bool(other["mode"] == "running" and other["position"] >= self._read_to)
        if self._outvoted and other["position"] < self._read_to:
            # Its vote may concern an earlier report of the same replica.
            return False
        return all(one.replica in other["outvotes"] for one in self._open)
