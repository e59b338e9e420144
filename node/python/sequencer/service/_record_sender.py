"""Sends the typed records of a replica to the leader, and repeats them until the leader has ruled on them."""

import logging
import math
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from sequencer import _native
from sequencer._switch_records import ExportWanted, Record, encode
from sequencer.service._settings import ServiceSettings
from sequencer.types import FrameKind

_LOG = logging.getLogger(__name__)
_BUSY_S_MIN: Final = 0.002
_BUSY_S_MAX: Final = 1.0
_LATER: Final = frozenset({"switch_pending", "replica_outdated"})
"""Refusals of a request for an export that may last. Whoever has made the request repeats it, if it is still needed."""
VOTE_AGAIN_S: Final = 0.5
"""Pause after a vote that was not the deciding one. A new leader gets it again at once."""


def send_record(native: _native.Client, settings: ServiceSettings, record: Record) -> int:
    """Send a record once, and return the tag of its answer."""
    return native.command(
        FrameKind.CLUSTER_VERSION, encode(record), source_id=settings.service, replica=settings.replica
    )


def busy_pause_s(refusals: int) -> float:
    """Return the pause after so many refusals in a row that pass by themselves, such as a full log buffer."""
    return min(_BUSY_S_MAX, _BUSY_S_MIN * 2.0 ** min(refusals, 16))


def read_answer(answer: bytes) -> dict[str, Any]:
    """Decode the leader's answer to a command."""
    return msgspec.json.decode(answer, type=dict[str, Any])


@dataclass
class _Waiting:
    record: Record
    tag: int | None = None
    due_s: float = math.inf
    refusals: int = 0


class RecordSender:
    """Records on their way into the log. Times are in seconds of a monotonic clock.

    A record replaces an earlier one of its type and purpose. A final refusal is dropped: the log shows what counts.
    """

    def __init__(self, native: _native.Client, settings: ServiceSettings) -> None:
        self._native = native
        self._settings = settings
        self._waiting: dict[tuple[type, object], _Waiting] = {}

    def send(self, record: Record) -> None:
        """Send a record now."""
        key = type(record), record.purpose if isinstance(record, ExportWanted) else None
        self._waiting[key] = _Waiting(record, send_record(self._native, self._settings, record))

    def cancel(self, kind: type) -> None:
        """Stop repeating the record of a type."""
        self._waiting.pop((kind, None), None)

    def turn(self, now_s: float) -> None:
        """Repeat the records that are due."""
        for one in self._waiting.values():
            if now_s >= one.due_s:
                one.tag, one.due_s = send_record(self._native, self._settings, one.record), math.inf

    @property
    def due_s(self) -> float:
        """Time at which `turn` has work."""
        return min(one.due_s for one in self._waiting.values()) if self._waiting else math.inf

    def on_leader(self) -> None:
        """Repeat all votes, because a new leader knows none."""
        for one in self._waiting.values():
            if one.tag is None:
                one.due_s = 0.0

    def on_answer(self, tag: int, answer: bytes | None, now_s: float) -> None:
        """Process an answer; None if it was lost."""
        key = next((key for key, one in self._waiting.items() if one.tag == tag), None)
        if key is None:
            return
        one, reply = self._waiting[key], {} if answer is None else read_answer(answer)
        if answer is None or (reply.get("is_retryable") and reply["refusal"] not in _LATER):
            one.tag, one.due_s = None, now_s + busy_pause_s(one.refusals)
            one.refusals += 1
        elif reply.get("outcome") == "voted":
            one.tag, one.due_s = None, now_s + VOTE_AGAIN_S
        else:
            del self._waiting[key]
            if "refusal" in reply:
                facts = {"record": key[0].__name__, "why": reply.get("message")}
                _LOG.debug("a record was refused", extra={"facts": facts})
