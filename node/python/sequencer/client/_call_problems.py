"""Why a call has got no answer although its service is known: a halt, overload, or the caller's own condition."""

from sequencer._problems import Problem, Step
from sequencer.client.halts import Halt
from sequencer.errors import TimedOutError, UnavailableError
from sequencer.types import Position


class HaltedQueryError(UnavailableError, TimedOutError):
    """A sequenced query waits for a halted service. Programs of earlier releases know that as a timeout."""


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


def overloaded(service: int | str, what: str, wait_s: float) -> Problem:
    """Return the problem of a call of class `what` that is shed."""
    text = (
        f"Service {service} is about {wait_s:.1f} s behind, so {what} was not sent. An earlier attempt with the same "
        "key may have run."
    )
    step = Step("Repeat the call later. Make fewer calls at once, or give them a longer `timeout_s`.")
    return Problem("overloaded", text, {"service": service, "wait_s": wait_s}, (step,))


def refused_by_where(answer: str) -> Problem:
    """Return the problem of a call whose condition has refused an output of the class `answer`."""
    step = Step("Check that the condition accepts the answer to this message.")
    return Problem("refused_by_where", f"`where` has refused {answer}.", {"answer": answer}, (step,))
