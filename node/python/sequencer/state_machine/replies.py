"""Turns a `Reply` into the result of a call, in the same way for the client and for `MemoryLog`."""

from sequencer._problems import Problem, Step
from sequencer.errors import BackpressureError, NoAnswerError, RejectedError, SequencerError
from sequencer.state_machine.notices import Content, Notice, Reply, not_handled, read_notice
from sequencer.types import Position


def answer_in(reply: Reply, service: int | str, position: Position, what: str) -> Content:
    """Return the encoded answer to the message of class `what` at a position.

    Raises:
        SequencerError: The reply has none; see `Session.call`.
    """
    if reply.answer is None:
        raise _error_of(reply, service, position, what)
    if isinstance(notice := read_notice(*reply.answer), Notice):
        raise not_handled(notice, service, position, position, what, is_query=False)
    return reply.answer


def no_reply(service: int | str, position: Position | None, what: str) -> NoAnswerError:
    """Return the error for a request with a key that a service has passed without a reply."""
    text = (
        f"Service {service} has sent no reply to {what}, which has a key. The message may have taken effect."
    )
    steps = [Step("Give its handler `once`, and let it call `Requests.answer`; or leave the key empty.")]
    if position is not None:
        steps.append(Step("{command} shows whether the service has skipped it.", "trace", (str(position),)))
    problem = Problem("no_reply", text, {"position": position}, tuple(steps))
    return problem.error(NoAnswerError, position=position, kind=problem.code)


def _error_of(reply: Reply, service: int | str, position: Position, what: str) -> SequencerError:
    facts = {"key": reply.key, "caller": reply.caller, "position": position}
    if reply.state == "in_progress":
        text = f"Service {service} has begun {what} with the key {reply.key!r}, and has not answered it yet."
        step = Step(
            "Repeat the call with this key. If that never ends, check that the code calls `Requests.answer`."
        )
        problem = Problem("in_progress", text, facts, (step,))
        return problem.error(NoAnswerError, position=position, kind=problem.code, facts=facts)
    if reply.state == "too_many_keys":
        text = (
            f"Service {service} has not run {what}, because caller {reply.caller!r} has used too many keys."
        )
        step = Step("Repeat the call later with this key, or raise `keys_max` of the handler.")
        problem = Problem("too_many_keys", text, facts, (step,))
        return problem.error(BackpressureError, retry_after_s=reply.wait_s or 60.0, kind=problem.code)
    if reply.state == "key_reused":
        text = f"Service {service} has run another request with the key {reply.key!r}, and not this {what}."
        step = Step(
            "If this is a repeat, send the first message unchanged, which returns its answer: with another key, it "
            "would run twice. Different requests need different keys."
        )
        problem = Problem("key_reused", text, facts, (step,))
    else:
        text = f"Service {service} has not run {what}, because its key is empty."
        problem = Problem("key_missing", text, facts, (Step("Give each request a key of its own."),))
    return problem.error(RejectedError, kind=problem.code, facts=facts)
