"""Names the build of a replica in the log, once in each epoch in which it answers.

Invariant: a build that needed a check answers only behind its record. The record carries its declaration, and the
leader refuses it if the catalogue has changed since the check. So of two builds that conflict, only one begins.
"""

import logging
import math
from typing import Final

from sequencer.catalogue.values import Part, build_body, is_outdated_check
from sequencer.service._check_extent import CheckExtent
from sequencer.service._declaration import Declaration
from sequencer.service._leader._leader import Leader, Reply, Request
from sequencer.service._settings import ServiceSettings

_LOG = logging.getLogger(__name__)
_AGAIN_S: Final = 0.05
_FINALIZED_S: Final = 10.0
"""Pause after the refusal of a cluster that is not finalized yet."""


class BuildRecord:
    """The record of one replica. Times are in seconds of a monotonic clock."""

    def __init__(self, leader: Leader, settings: ServiceSettings, declaration: Declaration) -> None:
        self._settings, self._declaration = settings, declaration
        self._request = Request(leader, self._on_reply)
        self._asked = self._ruled = 0
        """Epochs of the last request, and of the last one on which the leader has ruled."""
        self._due_s = -math.inf

    def turn(
        self, epoch: int, build: int, extent: CheckExtent, now_s: float, *, checked: int | None = None
    ) -> bool:
        """Send the record if it is due; return whether the leader has admitted it, or will not.

        Args:
            checked: Version of the code that has just passed its check; None if the replica answers already.
        """
        if not self._request.is_open and (epoch != self._asked or now_s >= self._due_s):
            part, catalogue_at = Part("service", self._settings.name), 0
            if checked is not None and (check := self._declaration.contract.of(checked)) is not None:
                part = self._declaration.parts[checked]
                catalogue_at = 0 if check.is_unchanged else check.catalogue_at
            body = build_body(
                part,
                epoch=epoch,
                build=build,
                checked_from=extent.start,
                compared=0 if checked is None else extent.compared,
                catalogue_at=catalogue_at,
            )
            self._asked, self._due_s = epoch, math.inf
            self._request.send(body, source_id=self._settings.service)
        return self._ruled == epoch

    def renew(self) -> None:
        """Name the build again, so that the one that has begun since then is checked if it returns."""
        self._due_s = -math.inf

    def _on_reply(self, reply: Reply, now_s: float) -> None:
        """A cluster that takes no such record stops no replica."""
        if reply.get("refusal") == "not_finalized":
            self._ruled, self._due_s = self._asked, now_s + _FINALIZED_S
        elif reply.get("refusal") == "epoch_not_open":
            # This replica may have to send the end of the epoch before, so it must not wait for it.
            self._ruled, self._due_s = self._asked, now_s + _AGAIN_S
        elif is_outdated_check(reply):
            self._due_s = now_s + _AGAIN_S
            self._declaration.contract.hurry()
        elif reply.get("is_retryable"):
            self._due_s = now_s + _AGAIN_S
        else:
            self._ruled = self._asked
            if "refusal" in reply:
                _LOG.debug("the log does not name this build", extra={"facts": {"why": reply.get("message")}})
