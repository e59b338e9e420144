"""Finds the answer to a call among the frames that have followed its message in a `MemoryLog`."""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

import msgspec

from sequencer.errors import NoAnswerError, RejectedError
from sequencer.state_machine.messages import message_classes
from sequencer.state_machine.notices import Notice, Reply, not_handled, read_notice
from sequencer.state_machine.replies import answer_in, no_reply
from sequencer.state_machine.requests import request_field
from sequencer.testing._frames import LoggedFrame
from sequencer.testing._service import TestedService, read_answer
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from typing import TypeForm


def find_answer[R: msgspec.Struct](
    frames: Sequence[LoggedFrame],
    services: Sequence[TestedService],
    message: msgspec.Struct,
    answer: TypeForm[R],
    where: Callable[[R], bool] | None,
    names: Mapping[int, str],
) -> R:
    """Return the result of `MemoryLog.call`, or raise its error.

    Args:
        frames: The message, and all frames behind it.
        services: The called one, and the others of its chain.
        names: Of all services in the log, by id.
    """
    at, service, named = frames[0].position, services[0], {one.id: one for one in services}
    what, field = type(message).__qualname__, request_field(type(message))
    if field and (reply := _reply_in(frames, service.id)) is not None:
        content = answer_in(reply, service.name, at, what)
        try:
            return read_answer(service, repr(message), answer, content)
        except RejectedError as error:
            raise NoAnswerError(str(error), position=at, kind=error.kind) from error
    has_key = bool(field and getattr(message, field).key)
    causes, followed, outputs, others = {at}, {at}, [], set[int]()
    for one in frames:
        if one.kind is not FrameKind.OUTPUT or one.cause not in causes:
            continue
        causes.add(one.position)
        if one.source not in named:
            others.add(one.source)
        if one.source not in named or one.cause not in followed:
            continue
        outputs.append(one)
        if services[1:]:
            followed.add(one.position)
        if one.schema_id in message_classes(answer) and not has_key:
            content = one.schema_id, one.schema_version, one.payload
            found = read_answer(named[one.source], repr(message), answer, content)
            if where is None or where(found):
                return found
    if has_key:
        raise no_reply(service.name, at, what)
    for one in outputs:
        if isinstance(notice := read_notice(one.schema_id, one.schema_version, one.payload), Notice):
            raise not_handled(notice, named[one.source].name, at, Position(one.cause), what, is_query=False)
    sent = ", ".join(repr(one.message) for one in outputs) or "nothing"
    missing = sorted({names[one] for one in others})
    hint = f"; to follow the chain, add {' and '.join(missing)} to `through`" if missing else ""
    raise NoAnswerError(f"service {service.name} answered {message!r} with {sent}{hint}", position=at)


def _reply_in(frames: Sequence[LoggedFrame], service: int) -> Reply | None:
    """Return the reply to the first frame; or the late one that has followed, if the request was in progress."""
    found = None
    for one in frames:
        is_own = one.kind is FrameKind.OUTPUT and one.source == service
        if is_own and isinstance(reply := read_notice(one.schema_id, one.schema_version, one.payload), Reply):
            if found is None and not reply.is_late and one.cause == frames[0].position:
                found = reply
            elif found is not None and found.state == "in_progress" and reply.is_late:
                found = reply if (reply.caller, reply.key) == (found.caller, found.key) else found
    return found
