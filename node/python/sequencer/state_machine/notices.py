"""Notices: the outputs without a schema by which a service says that it has not handled an input.

The frame names the service as its source, and the input as its cause. The engine writes the payload
(`sequencer-service/src/notice.rs`), so replicas in Python and in Rust write the same bytes.
"""

import msgspec

from sequencer.state_machine.query_failures import NO_SCHEMA

_REASONS = {
    "skipped": "an administrator has skipped it",
    "undecodable": "its payload does not match its class in the service",
    "too_new": "its version is newer than the service reads",
    "no_upcaster": "its version is older than the service reads",
    "no_answer": "the service answers no such query",
}


class Notice(msgspec.Struct, frozen=True, tag="query_failed"):
    """A service has not handled a message or a sequenced query, and never will.

    It has the tag and the fields of a `QueryFailure` too, so that callers of earlier releases raise an error.
    """

    reason: str
    """`skipped`, `undecodable`, `too_new`, `no_upcaster` or `no_answer`."""
    schema_id: int
    """Schema of the input."""
    schema_version: int

    @property
    def explanation(self) -> str:
        """The reason as a clause, in which "it" is the input."""
        return _REASONS.get(self.reason, self.reason)


class TimerNotice(msgspec.Struct, frozen=True, tag="timer_skipped"):
    """An administrator has skipped one firing of a timer.

    Its cause is the frame at which the timer was due. That may be anybody's message, so callers ignore this notice.
    """

    timer: int
    """Id of the timer."""


def read_notice(schema_id: int, version: int, payload: bytes) -> Notice | TimerNotice | None:
    """Decode a notice; return None for any other output, also for the failure of a query."""
    if (schema_id, version) != NO_SCHEMA:
        return None
    try:
        found: Notice | TimerNotice = _DECODER.decode(payload)
    except msgspec.MsgspecError:
        return None
    return found


_DECODER = msgspec.msgpack.Decoder(Notice | TimerNotice)
