"""Calls whose message has a `Request` with a key. They take the service's `Reply`, and never a bare output.

Invariant: a call gets only the answer to its own key. The cause of an output cannot show that: a timer, or a handler
that also answers others, emits with the same cause.
"""

import asyncio
from collections.abc import Callable
from functools import lru_cache
from typing import TYPE_CHECKING, Any, cast

import msgspec
from msgspec import inspect

from sequencer._decimals import describe_unfit_payload
from sequencer.client._calls import Route, Where
from sequencer.client.messages import decode_answer
from sequencer.errors import RejectedError, SequencerError
from sequencer.state_machine.notices import Reply, read_notice
from sequencer.state_machine.replies import answer_in, no_reply
from sequencer.state_machine.time_zones import types_in
from sequencer.types import Position

if TYPE_CHECKING:
    from typing import TypeForm

    from sequencer._native import _CallAnswer as CallAnswer
    from sequencer.client._session import Session

_WITH_DECIMALS = inspect.DecimalType, inspect.AnyType, inspect.CustomType


class _ReplyRoute(Route):
    """Route whose result is the reply to one attempt, with the position of that attempt.

    Attributes:
        has_decimals: Whether a message of its class can have one. The search costs as much as the rest of a call.
    """

    def __init__(self, service: int | str, kind: type[msgspec.Struct]) -> None:
        super().__init__(service, kind, Reply, False, False)
        inner = types_in(inspect.type_info(kind), set())
        self.has_decimals = any(isinstance(one, _WITH_DECIMALS) for one in inner)

    def _accepted(self) -> dict[tuple[int, int], Callable[[bytes], Any]]:
        # A call gets each output without a schema.
        return {}

    def read(self, answer: CallAnswer, where: Where) -> object:
        _, position, schema_id, version, payload, _, _, _ = answer
        reply = read_notice(schema_id, version, payload)
        return (reply, position) if isinstance(reply, Reply) and not reply.is_late else None

    def read_notice(self, answer: CallAnswer) -> None:
        """A notice speaks of one attempt. Only the reply knows whether an earlier one has taken effect."""

    def unanswered(self, error: SequencerError, position: Position | None) -> SequencerError:
        if isinstance(error, RejectedError) and error.kind in ("unknown_query", "unexpected_answer"):
            return no_reply(self.service, position, self._class)
        return super().unanswered(error, position)


_route_of = lru_cache(maxsize=1024)(_ReplyRoute)


async def await_reply(
    session: Session,
    service: int | str,
    message: msgspec.Struct,
    timeout_s: float | None,
    on_late: Callable[[], None] = lambda: None,
) -> tuple[Reply, Position]:
    """Publish a request, and return its reply and its position. After the timeout, the reply may say `in_progress`.

    Args:
        on_late: Called if the service has reached the request, and a later handler will answer it.

    Raises:
        As `Session.call`.
    """
    route, began_s = _route_of(service, type(message)), asyncio.get_running_loop().time()
    payload = route.encode(message)
    if route.has_decimals and (why := describe_unfit_payload(message, payload)):
        # The service would send only a notice, which cannot speak for an earlier attempt.
        raise RejectedError(f"{type(message).__qualname__} was not sent: {why}.", kind="invalid_message")
    state, caller = session._standing, getattr(message, route.request).caller
    found = await session._exchange(route, payload, None, timeout_s, caller)
    reply, position = cast("tuple[Reply, Position]", found)
    if reply.state == "in_progress" and session._late_replies is not None:
        on_late()
        state.calls.partners[route] = partners = session._late_replies.partners(route.service_id)
        state.count_unanswered(partners, caller, position)
        try:
            async with asyncio.timeout_at(None if timeout_s is None else began_s + timeout_s):
                reply = await session._late_replies.wait(route.service_id, reply, position)
            state.calls.note_answer(-position)
        except TimeoutError:
            pass
        except SequencerError as error:
            raise route.unanswered(error, position) from error
    return reply, position


async def publish_unless_behind(
    session: Session, service: int | str, message: msgspec.Struct, caller: str, timeout_s: float
) -> tuple[Position, Callable[[], bool]]:
    """Publish a command whose answer nobody waits for. It is shed like such a call.

    Returns:
        Its position, and a function that says whether the service has reached it.

    Raises:
        As `Session.call`.
    """
    route, state = _route_of(service, type(message)), session._standing
    state.calls.shed(route, caller, timeout_s)
    state.count_unanswered(route.names, caller, position := await session.publish(message))
    return position, lambda: -position not in state.calls.backlogs.get(route.service_id, ())


async def call_once(
    session: Session,
    route: Route,
    message: msgspec.Struct,
    answer: TypeForm[Any],
    timeout_s: float | None,
) -> object:
    """Do what `Session.call` does for a request with a key."""
    reply, position = await await_reply(session, route.service, message, timeout_s)
    content = answer_in(reply, route.service, position, type(message).__qualname__)
    try:
        return decode_answer(answer, *content)
    except RejectedError as error:
        raise route.unanswered(error, position) from error
