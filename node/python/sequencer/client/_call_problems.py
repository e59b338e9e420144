"""Why a call has got no answer although its service is known: a notice, a halt, or the caller's own condition."""

from typing import TYPE_CHECKING

from sequencer._problems import Problem, Step
from sequencer.client.halts import Halt
from sequencer.errors import NotHandledError, RejectedError
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer.state_machine.notices import Notice


class _QueryNotHandledError(NotHandledError, RejectedError):
    """Every failed query is a `RejectedError`. A call is none, because that would say that it has had no effect."""


def not_handled(
    notice: "Notice", service: int | str, position: Position, cause: Position, what: str, *, is_query: bool
) -> NotHandledError:
    """Return the error for a notice about the input at `cause`; the message of class `what` is at `position`."""
    subject = what if cause == position else f"schema {notice.schema_id}"
    text = f"Service {service} has not handled {subject} at position {cause}, because {notice.explanation}."
    if cause != position:
        text += f" The chain of {what} at {position} has taken effect up to there."
    if notice.reason == "skipped":
        step = Step("To see the input and its effects", "trace", (str(cause),))
    else:
        step = Step("To see the class that the service has", "schema show", (str(notice.schema_id),))
    # The kinds of queries are those that they have without a notice.
    kind = (
        "not_handled" if not is_query else "unknown_query" if notice.reason == "no_answer" else "query_failed"
    )
    problem = Problem(kind, text, {"input": cause, "schema_id": notice.schema_id}, (step,))
    return (_QueryNotHandledError if is_query else NotHandledError)(
        problem.render(),
        service=service,
        position=position,
        reason=notice.reason,
        kind=kind,
        facts=problem.facts,
    )


def halted(service: int | str, halt: Halt, position: Position, what: str) -> Problem:
    """Return the problem of a message of class `what` at `position`, which waits for a halted service."""
    reason = f" ({halt.reason})" if halt.reason else ""
    text = (
        f"Service {service} has halted at position {halt.position}{reason}. {what} is in the log at {position}, and "
        "may still run when the service continues."
    )
    step = Step(
        "To see how it can continue", "service status", (service,) if isinstance(service, str) else ()
    )
    return Problem("service_halted", text, {"service": service, "halted_at": halt.position}, (step,))


def refused_by_where(answer: str) -> Problem:
    """Return the problem of a call whose condition has refused an output of the class `answer`."""
    step = Step("Check that the condition accepts the answer to this message.")
    return Problem("refused_by_where", f"`where` has refused {answer}.", {"answer": answer}, (step,))
