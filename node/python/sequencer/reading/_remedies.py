"""Turns a failure into its remedy, and into the problem that a person reads. Nothing here waits or acts.

| failure | remedy |
| --- | --- |
| an outage | Wait, at least as long as the target says. |
| a batch is refused, takes too long, or keeps failing | Try half of it. |
| one message takes too long, or keeps failing like an outage | Name it, and go on trying. |
| one message keeps failing in another way | Name it, and stop. |
| a method does not end at its timeout | Give up the role. |

Invariant: no advice promises that a reader recovers by itself. The host cannot tell an outage from a wrong address.
"""

from typing import Final, NamedTuple

from msgspec.structs import replace

from sequencer._problems import Problem, Step, class_code, problem_of
from sequencer._records._reader_problems import decode_problem
from sequencer._text._quotes import is_our_error, locate_exception, quoted
from sequencer._text._units import span_text
from sequencer.client.refusals import PartialLogError
from sequencer.errors import ConfigError, NotAuthorizedError, SequencerError, UndecodableError
from sequencer.reader import CheckpointMoved, EffectRefused, Reader, Retry, StopReading

WAIT_S_MAX: Final = 86_400.0
"""Longest wait that a target can ask for, so that a wrong clock there does not end the reader."""


class Work(NamedTuple):
    """The messages of one delivery: their number, and the position and the class of the first one."""

    size: int = 0
    at: int = 0
    message: str = ""


# fault: outage-counts-as-poison
def is_outage(error: BaseException) -> bool:
    """Return whether an error says that the target is away, and nothing about the message."""
    return isinstance(error, (Retry, OSError, CheckpointMoved))


def asks_for_less(error: BaseException) -> bool:
    """Return whether an error says that a smaller delivery may succeed."""
    return isinstance(error, TimeoutError) or (isinstance(error, Retry) and error.try_less)


def asked_wait_s(error: BaseException) -> float:
    """Return how long the target wants no further attempt; 0 if it has not said so."""
    wait_s = error.retry_after_s if isinstance(error, Retry) else 0.0
    return min(wait_s, WAIT_S_MAX) if wait_s > 0 else 0.0


def describe(error: BaseException) -> str:
    """Describe an error for the log, which cannot forget: a foreign text may hold a secret or personal data."""
    if isinstance(error, (Retry, StopReading, EffectRefused)) and own_problem(error) is None:
        return quoted(str(error)[:690].rstrip(". ")) or type(error).__name__
    if isinstance(error, (Retry, StopReading)):
        return str(error) or type(error).__name__
    if isinstance(error, (CheckpointMoved, PartialLogError, ConfigError, UndecodableError)) and is_our_error(
        error
    ):
        return str(error) or type(error).__name__
    if isinstance(error, TimeoutError):
        return "no answer within the timeout"
    if isinstance(error, SequencerError) and type(error).__module__ == SequencerError.__module__:
        # A call from a handler may fail with a key, a caller, or the exception of a query.
        return quoted(str(error)[:690].rstrip(". "))
    return locate_exception(error)


def own_problem(error: BaseException) -> Problem | None:
    """Return the problem that a connector, the host or a store has given to an exception; None for a mere text."""
    if not isinstance(error, (Retry, StopReading, NotAuthorizedError)):
        return None
    problem = problem_of(error)
    return None if problem.code == class_code(type(error)) else problem


def repeated(name: str, error: Exception, suspects: Work) -> Problem:
    """Return the problem of a failure after which the host tries again.

    Args:
        suspects: The delivery, if it may be to blame for something that looks like an outage.
    """
    why, facts = _sentence(error), _facts(suspects)
    if (own := own_problem(error)) is not None:
        return replace(own, facts={**own.facts, **facts}, steps=(*own.steps, *_skip(name, suspects)))
    if suspects.size == 1:
        why = f"{suspects.message} at position {suspects.at} does not get through: {why}"
    if wait_s := asked_wait_s(error):
        text = f"{why} The target has asked for a pause of {span_text(wait_s)}."
        now = Step("To try again before its end", "reader retry", (name,))
        code = "delivery_stuck" if suspects.size == 1 else "target_busy"
        return Problem(code, text, facts, (now, *_skip(name, suspects)))
    if suspects.size > 1:
        text = f"{why} The transaction had {suspects.size} messages, and the next one has half as many."
        step = Step("If this recurs, make the target faster, or lower `batch_size`.")
        return Problem("batch_halved", text, facts, (step,))
    if suspects.size:
        step = Step("Check the target, the handler and its `timeout_s`.")
        return Problem("delivery_stuck", why, facts, (step, *_skip(name, suspects)))
    if is_outage(error):
        step = Step("Check that the target runs, and that the configuration names the right one.")
        return Problem("target_unavailable", why, facts, (step,))
    step = Step("If this lasts, correct the code or the configuration, and restart the reader.")
    return Problem("attempt_failed", why, facts, (step,))


def poisoned(name: str, error: Exception, work: Work) -> Problem:
    """Return the problem of a message at which the reader stops."""
    text = (
        str(error)
        if isinstance(error, UndecodableError) and is_our_error(error)
        else f"{work.message} has failed: {_sentence(error)}"
    )
    steps = (
        Step("Deploy corrected code, run {command} once the cause is gone,", "reader retry", (name,)),
        Step("or leave the message out with {command}.", "reader skip", (name, str(work.at))),
    )
    return own_problem(error) or Problem("delivery_failed", text, {"message": work.message}, steps)


def unpublished(result: str, error: SequencerError) -> Problem:
    """Return the problem of a result that the cluster does not take."""
    step = Step(
        "The reader keeps it, and tries again. Check that a service handles this message as one of clients, and that "
        "the reader may publish it."
    )
    text = f"The result {result} is not published: {error}"
    return Problem("result_unpublished", text[:700], {"message": result}, (step,))


def hung(name: str, method: str, timeout_s: float, work: Work) -> Problem:
    """Return the problem of a method that has not ended at its timeout."""
    where = f" for {work.message} at position {work.at}" if work.size == 1 else ""
    text = f"{method} has not returned within {timeout_s:g} s{where}, so its instance has given up the role."
    step = Step("Give its requests a timeout below `timeout_s`.")
    return Problem("handler_hangs", text, _facts(work), (step, *_skip(name, work)))


def login_failed(error: Exception) -> Problem:
    """Return the problem of a new instance that its target does not admit."""
    own = own_problem(error)
    text = f"This instance has not proved its login: {_sentence(error) if own is None else own.text}"
    steps = (
        Step("Check the target, or correct the configuration and its secrets, and restart the instance."),
    )
    return Problem("login_unproved", text, {}, steps)


def login_unchecked(cls: type[Reader]) -> Problem | None:
    """Return the warning for a class with its own `open`, of which a new instance proves nothing."""
    is_own = not getattr(cls.open, "__module__", "").startswith("sequencer.")
    if not is_own or cls.prove_login is not Reader.prove_login:
        return None
    text = (
        f"{cls.__qualname__} has `open`, but no `prove_login`. So an instance with a wrong password counts as "
        "started, and a rollout replaces those that work."
    )
    step = Step("Add a method `prove_login`. It may call `open`, unless that disturbs the active instance.")
    return Problem("login_unchecked", text, {}, (step,))


def code_waits(trouble: str) -> Problem:
    """Return the problem of changed code that may not take the role."""
    found = decode_problem(trouble, "")
    return Problem(
        "reader_code_waits", found.text, {}, found.steps or (Step("Deploy the previous code again."),)
    )


def _sentence(error: Exception) -> str:
    return f"{describe(error)[:700].rstrip('. ')}."


def _facts(work: Work) -> dict[str, object]:
    if work.size > 1:
        return {"batch_size": work.size // 2}
    return {"message": work.message, "batch_size": 1} if work.size else {}


def _skip(name: str, work: Work) -> tuple[Step, ...]:
    step = Step("If only this message fails, {command} leaves it out.", "reader skip", (name, str(work.at)))
    return (step,) if work.size == 1 else ()
