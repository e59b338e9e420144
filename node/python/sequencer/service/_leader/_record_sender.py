"""Sends the typed records of a replica to the leader, and repeats them until the leader has ruled on them."""

import logging
import math
from dataclasses import dataclass
from functools import partial
from typing import Final

from sequencer._backoff import Backoff
from sequencer._records._switch_records import ExportWanted, Record, encode
from sequencer.service._leader._leader import Leader, Reply, Request, busy_backoff
from sequencer.service._settings import ServiceSettings

_LOG = logging.getLogger(__name__)
_LATER: Final = frozenset({"switch_pending", "replica_outdated"})
"""Refusals of a request for an export that may last. Whoever has made the request repeats it, if it is still needed."""
VOTE_AGAIN_S: Final = 0.5
"""Pause after a vote that was not the deciding one. A new leader gets it again at once."""


def send_record(request: Request, settings: ServiceSettings, record: Record) -> None:
    """Send a record once."""
    request.send(encode(record), source_id=settings.service, replica=settings.replica)


type _Key = tuple[type, object]


@dataclass
class _Waiting:
    record: Record
    request: Request
    pause: Backoff
    due_s: float = math.inf


class RecordSender:
    """Records on their way into the log. Times are in seconds of a monotonic clock.

    A record replaces an earlier one of its type and purpose. A final refusal is dropped: the log shows what counts.
    """

    def __init__(self, leader: Leader, settings: ServiceSettings) -> None:
        self._leader = leader
        self._settings = settings
        self._waiting: dict[_Key, _Waiting] = {}
        leader.at_change.append(self._repeat_all)

    def send(self, record: Record) -> None:
        """Send a record now."""
        key = type(record), record.purpose if isinstance(record, ExportWanted) else None
        before = self._waiting.get(key)
        request = Request(self._leader, partial(self._on_reply, key)) if before is None else before.request
        self._waiting[key] = _Waiting(record, request, busy_backoff())
        send_record(request, self._settings, record)

    def cancel(self, kind: type) -> None:
        """Stop repeating the record of a type."""
        if (one := self._waiting.pop((kind, None), None)) is not None:
            one.request.cancel()

    def turn(self, now_s: float) -> None:
        """Repeat the records that are due."""
        for one in self._waiting.values():
            if now_s >= one.due_s:
                one.due_s = math.inf
                send_record(one.request, self._settings, one.record)

    @property
    def due_s(self) -> float:
        """Time at which `turn` has work."""
        return min(one.due_s for one in self._waiting.values()) if self._waiting else math.inf

    def _repeat_all(self) -> None:
        for one in self._waiting.values():
            if not one.request.is_open:
                one.due_s = 0.0

    def _on_reply(self, key: _Key, reply: Reply, now_s: float) -> None:
        one = self._waiting[key]
        if reply.get("is_retryable") and reply["refusal"] not in _LATER:
            one.due_s = now_s + one.pause.take()
        elif reply.get("outcome") == "voted":
            one.due_s = now_s + VOTE_AGAIN_S
        else:
            del self._waiting[key]
            if "refusal" in reply:
                facts = {"record": key[0].__name__, "why": reply.get("message")}
                _LOG.debug("a record was refused", extra={"facts": facts})
