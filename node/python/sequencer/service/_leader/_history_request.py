"""Asks the leader to give a new service the whole log as its history, before the replica registers it.

1. The request says up to where the stores have the log; at first, nowhere.
2. If the log is trimmed further, the leader refuses and names its floor. The replica looks for the log below the floor
   in its stores, and asks again.
3. From the admitted request on, the service holds the log.

Invariant: a replica that lacks a part of the history adds no frame to the log.
"""

import math
from typing import Final

from sequencer._problems import Problem
from sequencer._records._starts import expectation_body
from sequencer.backup import ArchivedLog
from sequencer.errors import RejectedError, SubscriptionEndedError
from sequencer.service._leader._leader import Leader, Reply, Request
from sequencer.service._settings import ServiceSettings
from sequencer.types import Position

_ASK_AGAIN_S: Final = 0.5


class HistoryRequest:
    """The request of one replica. Times are in seconds of a monotonic clock.

    Attributes:
        is_settled: Whether the replica may register: it wants no history, or the log has decided.
    """

    def __init__(self, leader: Leader, settings: ServiceSettings, archived: ArchivedLog) -> None:
        self._request = Request(leader, self._on_reply)
        self._settings = settings
        self._archived = archived
        self._stored_to = 0
        self._due_s = -math.inf
        self.is_settled = settings.start != "history"

    def ask(self, now_s: float) -> None:
        """Send the request, unless an answer is awaited."""
        if now_s >= self._due_s:
            service, self._due_s = self._settings.service, math.inf
            body = expectation_body({self._settings.name: service}, stored_to=self._stored_to)
            self._request.send(body, source_id=service)

    def _on_reply(self, reply: Reply, now_s: float) -> None:
        """Process the reply.

        Raises:
            SubscriptionEndedError: A part of the history is missing from the nodes and the stores.
            RejectedError: The cluster refuses the request.
        """
        self._due_s = now_s + _ASK_AGAIN_S
        if reply.get("is_retryable"):
            return
        kind, name = reply.get("refusal"), self._settings.name
        if kind is None:
            self.is_settled = True
        elif kind == "history_trimmed":
            self._find_stored(Position(reply["facts"]["floor"]))
            self._due_s = now_s
        else:
            text = f"Service {name!r} cannot start with history, and was not registered: {reply['message']} ({kind})."
            raise RejectedError(text, kind=kind, facts=reply.get("facts"))

    def _find_stored(self, floor: Position) -> None:
        if not self._archived.has(Position(0), floor):
            why = "no store can supply all of the log before" if self._settings.stores else "it has no store"
            text = (
                f"Service {self._settings.name!r} cannot start with history, and was not registered: the nodes keep "
                f"the log only from {floor} on, and {why}. Name an object store that has the log from its beginning "
                "(--store), or start the service without --start history."
            )
            raise Problem("log_is_gone", text, {"service": self._settings.name}).error(
                SubscriptionEndedError, reason="trimmed", position=floor
            )
        self._stored_to = floor
