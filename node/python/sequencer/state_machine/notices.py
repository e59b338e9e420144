"""Notices: the outputs without a schema by which a service says that it has not handled an input.

The frame names the service as its source, and the input as its cause. The engine writes the payload
(`sequencer-service/src/notice.rs`), so replicas in Python and in Rust write the same bytes. Only services in Python
have the reason `failed`.

A `Reply` has no schema either. Like a notice, it is for the caller alone, and a canary does not compare it.
Nor does it compare an `Origin`, which is for readers.
"""

from typing import TYPE_CHECKING, Final, Literal, cast

import msgspec

from sequencer._problems import Problem, Step
from sequencer.errors import NotHandledError, RejectedError
from sequencer.state_machine.messages import message_classes, schema_of
from sequencer.state_machine.query_failures import NO_SCHEMA
from sequencer.types import Position

if TYPE_CHECKING:
    from typing import TypeForm


FAILED: Final = "failed"
"""Reason of a notice for a message that an atomic service has undone."""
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
    """`skipped`, `undecodable`, `too_new`, `no_upcaster`, `no_answer` or `failed`."""
    schema_id: int
    """Schema of the input."""
    schema_version: int

    @property
    def explanation(self) -> str:
        """The reason as a clause, in which "it" is the input."""
        return _REASONS.get(self.reason, self.reason)


class FailureNotice(Notice, frozen=True, tag="query_failed"):
    """Notice with the reason `failed`."""

    method: str
    error: str
    """Class of the exception that the method has raised."""

    @property
    def explanation(self) -> str:
        """See `Notice`."""
        return f"{self.method} has raised {self.error}, so it is undone"


class TimerNotice(msgspec.Struct, frozen=True, tag="timer_skipped"):
    """An administrator has skipped one firing of a timer.

    Its cause is the frame at which the timer was due. That may be anybody's message, so callers ignore this notice.
    """

    timer: int
    """Id of the timer."""


type Content = tuple[int, int, bytes]
"""Schema id, schema version and payload."""


type ReplyState = Literal["answered", "in_progress", "key_reused", "key_missing", "too_many_keys"]


class Reply(msgspec.Struct, frozen=True, tag="reply", omit_defaults=True, gc=False):
    """What a service says to the caller of a request with a key, for each attempt, and at a later answer.

    Attributes:
        answer: With the state `answered`: the first answer, or the notice, as it was emitted.
        is_late: Whether a later handler or a timer has answered. Any other reply has an attempt as its cause.
        wait_s: With `too_many_keys`: seconds until the caller may use new keys; 0 under rules before the exact ones.
        first: With `key_reused`, under the exact rules: the answer of the request that has used the key, if it has one.
            In `answer`, a client of an earlier release would take it for its own.
    """

    caller: str
    key: str
    state: ReplyState = "answered"
    answer: Content | None = None
    is_late: bool = False
    wait_s: int = 0
    first: Content | None = None

    def decode[A: msgspec.Struct](self, answers: TypeForm[A]) -> A | None:
        """Return the answer if it has one of these classes, such as `Booked | Refused`; otherwise None."""
        schema_id, version, payload = self.answer or (0, 0, b"")
        if (struct := message_classes(answers).get(schema_id)) is None:
            return None
        if (older := schema_of(struct, "Reply.decode").upcasters.get(version)) is not None:
            return cast("A", older[1](msgspec.msgpack.decode(payload, type=older[0])))
        is_current = version == schema_of(struct, "Reply.decode").version
        return msgspec.msgpack.decode(payload, type=struct) if is_current else None


class Origin(msgspec.Struct, frozen=True, tag="origin", gc=False):
    """Stands in front of the outputs that the handlers of a request with a key have emitted. `keys.rs` writes it.

    Attributes:
        id: Names the request, also if a restore loses it and its caller repeats it.
        outputs: Number of the service's next outputs that belong to it.
    """

    id: bytes
    outputs: int


ORIGIN_PREFIX: Final = b"\x83\xa4type\xa6origin"
"""Begins the payload of each origin, and of no other output without a schema."""


def read_notice(schema_id: int, version: int, payload: bytes) -> Notice | TimerNotice | Reply | Origin | None:
    """Decode a notice, a reply or an origin; return None for any other output, also for the failure of a query."""
    if (schema_id, version) != NO_SCHEMA:
        return None
    try:
        found: Notice | TimerNotice | Reply | Origin = _DECODER.decode(payload)
        if isinstance(found, Notice) and found.reason == FAILED:
            return msgspec.msgpack.decode(payload, type=FailureNotice)
    except msgspec.MsgspecError:
        return None
    return found


class _QueryNotHandledError(NotHandledError, RejectedError):
    """Every failed query is a `RejectedError`. A call is none, because that would say that it has had no effect."""


def not_handled(
    notice: Notice, service: int | str, position: Position, cause: Position, what: str, *, is_query: bool
) -> NotHandledError:
    """Return the error for a notice about the input at `cause`; the message of class `what` is at `position`."""
    subject = what if cause == position else f"schema {notice.schema_id}"
    text = f"Service {service} has not handled {subject} at position {cause}, because {notice.explanation}."
    if cause != position:
        text += f" The chain of {what} at {position} has taken effect up to there."
    if notice.reason == "skipped":
        step = Step("To see the input and its effects", "trace", (str(cause), "--within", "86400"))
    elif notice.reason == FAILED:
        step = Step(
            "The log of each replica has the first traceback. To see the input", "trace", (str(cause),)
        )
    else:
        step = Step("To see the class that the service has", "schema show", (str(notice.schema_id),))
    # The kinds of queries are those that they have without a notice.
    code = (
        "not_handled" if not is_query else "unknown_query" if notice.reason == "no_answer" else "query_failed"
    )
    problem = Problem(code, text, {"input": cause, "schema_id": notice.schema_id}, (step,))
    return problem.error(
        _QueryNotHandledError if is_query else NotHandledError,
        service=service,
        position=position,
        reason=notice.reason,
        kind=code,
        facts=problem.facts,
    )


_DECODER = msgspec.msgpack.Decoder(Notice | TimerNotice | Reply | Origin)
