"""Callers that wait for answers in the log: of `Session.call`, and of `Session.ask`.

The native client reads the log, matches answers to calls and keeps the timeouts. This module encodes the message,
decodes the caller's own answer, and words the errors. A call has one future, and no task or timer.
"""

import asyncio
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, TypeAlias

import msgspec

from sequencer._native import Client as NativeClient
from sequencer.client.messages import (
    DECODING_ERRORS,
    addressing,
    answer_decoders,
    decode_answer,
    encoding_of,
    naming_service,
)
from sequencer.client.refusals import read_not_permitted
from sequencer.errors import (
    NoAnswerError,
    RejectedError,
    SequencerError,
    SessionClosedError,
    SubscriptionEndedError,
    TimedOutError,
    UnavailableError,
)
from sequencer.types import Position, QueryAnswer

if TYPE_CHECKING:
    from typing_extensions import TypeForm

    from sequencer._native import _CallAnswer as CallAnswer
    from sequencer._native import _Link as Link

NO_CHECK: Final = 0
"""A query needs no check of its service, because the leader refuses it for an unknown one."""
_THROUGH_MAX: Final = 31
"""`THROUGH_MAX` of sequencer-client."""

Where: TypeAlias = Callable[[Any], bool] | None
Through: TypeAlias = Sequence[int | str]


class Route:
    """What all calls with the same service, message class and answer classes share.

    Attributes:
        native: The route as the native client takes it.
        services: The called service, and the other ones of its chain.
        checked: Stands for what the session has to check first: schema id and service ids, or `NO_CHECK`.
        encode: Checks and encodes a message.
        kind: Class that is checked against the catalogue; bytes for a query, which its service checks.
    """

    def __init__(
        self,
        service: int | str,
        kind: type[msgspec.Struct],
        answer: "TypeForm[Any]",
        is_query: bool,
        early: bool,
        through: Through = (),
    ) -> None:
        self.service, self.is_query, self._answer = service, is_query, answer
        self._decoders = answer_decoders(answer)
        schema_id, version, self.encode = encoding_of(kind)
        self.services = (service, *through)
        number, *others = map(_id_of, self.services)
        if len(others) > _THROUGH_MAX:
            raise RejectedError(f"`through` has {len(others)} services, but takes at most {_THROUGH_MAX}.")
        schemas = tuple(key[0] for key in self._decoders)
        self.native = (number, others) if others else number, schema_id, version, is_query, early, schemas
        self.checked = NO_CHECK if is_query else (schema_id, number, *others)
        self.kind = bytes if is_query else kind
        self._what = f"Service {service} did not answer {kind.__qualname__}"

    def read(self, answer: "CallAnswer", where: Where) -> object:
        """Return the result of the call for an output; None if the call waits for another one.

        Raises:
            SequencerError: The output reports a failure, or cannot be decoded.
            Exception: Whatever `where` raises.
        """
        _, position, schema_id, version, payload, _ = answer
        try:
            value = self._decoders[schema_id, version](payload)
        except (KeyError, *DECODING_ERRORS):
            value = self._read_unusual(position, schema_id, version, payload)
        if value is None or (where is not None and not where(value)):
            return None
        return QueryAnswer(value, position, 0, 0) if self.is_query else value

    def _read_unusual(self, position: Position, schema_id: int, version: int, payload: bytes) -> object:
        # Import the SDK only here, because it loads slowly and clients without queries do not need it.
        from sequencer.state_machine.query_failures import read_failure

        try:
            if schema_id:
                return decode_answer(self._answer, schema_id, version, payload)
        except RejectedError as error:
            raise self.unanswered(error, position) from error.__cause__ if self.is_query else error
        if (failure := read_failure(schema_id, version, payload)) is None:
            return None
        text = f"{failure.method} failed with {failure.error} at position {position}. See the logs of the replicas."
        facts = {"method": failure.method, "error": failure.error}
        raise self.unanswered(RejectedError(text, kind="query_failed", facts=facts), position)

    def unanswered(self, error: SequencerError, position: Position | None) -> SequencerError:
        """Return the error for a message that is in the log, and whose answer is missing because of `error`."""
        if self.is_query:
            return error
        unanswered = NoAnswerError(f"{self._what} as expected. {error}", position=position)
        unanswered.__cause__ = error
        return unanswered

    def timed_out(self, timeout_s: float | None, position: Position | None) -> SequencerError:
        """Return the error for a call whose time is over."""
        if self.is_query:
            text = (
                f"{self._what} with {getattr(self._answer, '__qualname__', self._answer)} within {timeout_s} s. "
                "Check that it is running, and that one of its state machines answers this query."
            )
            return TimedOutError(text, retry_after_s=1.0)
        fate = "may still enter the log" if position is None else f"is in the log at {position}"
        text = (
            f"{self._what} within {timeout_s} s. The message {fate}. See `sequencer service status`. If the service "
            "is running, it may have sent nothing for this message."
        )
        return NoAnswerError(text, position=position)

    def chain_ended(
        self, reason: str, timeout_s: float | None, position: Position, newest: "Link | None", behind: int
    ) -> SequencerError:
        """Return the error for a chain without the answer; the arguments are those of the event `chain_ended`."""
        names = {_id_of(service): str(service) for service in reversed(self.services)}
        if newest is None:
            end = f"The message at {position} has caused no output in {', '.join(reversed(names.values()))}"
        else:
            end = (
                f"The chain from {position} ends with schema {newest[2]} of {names[newest[1]]} at {newest[0]}"
            )
        if reason == "timed_out":
            late = dict.fromkeys(str(one) for index, one in enumerate(self.services) if behind >> index & 1)
            text = (
                f"{self._what} within {timeout_s} s. {end} so far, and waits for {', '.join(late)}. See `sequencer "
                "service status`. If all services are up to date, check that this identity may read their outputs."
            )
            return NoAnswerError(text, position=position)
        if reason == "too_long":
            text = f"{end} so far, and is too long to follow. Check whether services answer each other in a loop."
        else:
            text = (
                f"{end}. If another service handles that, add it to `through`. Otherwise, request the class of the "
                "last output too, as in `Accepted | Refused`."
            )
            text += "" if newest is None else f" `sequencer schema show {newest[2]}` prints it."
        kind = "unknown_query" if newest is None else "unexpected_answer"
        return self.unanswered(RejectedError(text, kind=kind), position)

    def position_unknown(self) -> SequencerError:
        """Return the error for a message that the leader has acknowledged without a position."""
        if self.is_query:
            text = "The query is in the log, but its position is unknown. Ask again."
            return UnavailableError(text, retry_after_s=0.0)
        text = "The message is in the log, but its position is unknown. Query its result."
        return NoAnswerError(text, position=None)


def _id_of(service: int | str) -> int:
    with addressing(service) as number:
        return number


_cached_route: Final[Callable[..., Route]] = lru_cache(maxsize=1024)(Route)


def route_of(
    service: int | str,
    kind: type[msgspec.Struct],
    answer: "TypeForm[Any]",
    is_query: bool,
    early: bool,
    through: Through = (),
) -> Route:
    """Return the route of a call.

    Raises:
        MisuseError: A class is not a message.
        RejectedError: No service can have this id.
    """
    if type(through) is not tuple:
        through = (through,) if isinstance(through, str | int) else tuple(through)
    try:
        return _cached_route(service, kind, answer, is_query, early, through)
    except TypeError:
        # An argument cannot be hashed. The route names the mistake.
        return Route(service, kind, answer, is_query, early, through)


Waiter: TypeAlias = "tuple[asyncio.Future[Any], Route, Where, float | None]"
"""The future of a call, its route, its condition and its timeout."""


class Calls:
    """The waiting calls of one session.

    Attributes:
        waiting: By the number of the message.
    """

    def __init__(self, native: NativeClient) -> None:
        self._native: NativeClient | None = native
        self.waiting: dict[int, Waiter] = {}

    def cancel(self, number: int) -> Position | None:
        """Stop waiting for an answer. Return the position of the message, if the call was waiting and knew it."""
        if self.waiting.pop(number, None) is None or self._native is None:
            return None
        return self._native.cancel_call(number)

    def on_answers(self, answers: "list[CallAnswer]") -> None:
        """Handle the event `calls_answered`."""
        waiting = self.waiting
        for answer in answers:
            if (waiter := waiting.get(answer[0])) is None or waiter[0].done():
                continue
            future, route, where, _ = waiter
            try:
                if (result := route.read(answer, where)) is None:
                    continue
            except StopIteration as error:
                # A future refuses this exception.
                future.set_exception(RuntimeError(f"`where` raised {error!r}"))
            except BaseException as error:  # noqa: BLE001  # code of one caller must not end the reader of all
                future.set_exception(error)
            else:
                future.set_result(result)
            if answer[5]:
                del waiting[answer[0]]
            else:
                self.cancel(answer[0])

    def on_ended(self, number: int, position: Position | None, reason: str, last_schema: int | None) -> None:
        """Handle the event `call_ended`."""
        if (waiter := self.waiting.pop(number, None)) is None or waiter[0].done():
            return
        future, route, _, timeout_s = waiter
        if reason == "timed_out":
            future.set_exception(route.timed_out(timeout_s, position))
        elif reason == "position_unknown":
            future.set_exception(route.position_unknown())
        else:
            error = _error_of(reason, position, last_schema, is_query=route.is_query)
            future.set_exception(route.unanswered(error, position))

    def on_chain_ended(
        self, number: int, position: Position, reason: str, newest: "Link | None", behind: int
    ) -> None:
        """Handle the event `chain_ended`."""
        if (waiter := self.waiting.pop(number, None)) is not None and not waiter[0].done():
            future, route, _, timeout_s = waiter
            future.set_exception(route.chain_ended(reason, timeout_s, position, newest, behind))

    def refuse(self, first: int, count: int, error: Callable[[int], SequencerError]) -> None:
        """Fail the calls among `count` unacknowledged messages. `error` takes the index of a message."""
        for number in [number for number in self.waiting if first <= number < first + count]:
            future, route, _, _ = self.waiting.pop(number)
            if not future.done():
                future.set_exception(naming_service(error(number - first), route.service))

    def close(self) -> None:
        """Fail the remaining calls, whose messages are in the log, because the session has ended."""
        native, self._native = self._native, None
        for number in tuple(self.waiting):
            if native is not None and (position := native.cancel_call(number)) is not None:
                self.on_ended(number, position, "dropped", None)
            else:
                # The native client has ended the call, and the event follows among those of the same poll.
                self.waiting[number][0].get_loop().call_soon(self.on_ended, number, None, "dropped", None)


def _error_of(
    reason: str, position: Position | None, last_schema: int | None, *, is_query: bool
) -> SequencerError:
    match reason:
        case "passed" if last_schema is None and not is_query:
            text = (
                f"The service sent nothing for the input at {position}. If another service handles the message "
                "first, name it in `through`. Otherwise, check that this one answers this schema and version."
            )
            return RejectedError(text, kind="unknown_query")
        case "passed" if last_schema is None:
            text = (
                f"The service sent nothing for the input at {position}: check that it answers this schema and "
                "version."
            )
            return RejectedError(text, kind="unknown_query")
        case "passed" if not is_query:
            text = (
                f"The service answered the input at {position} with schema {last_schema}. Request the class of that "
                "schema, or a union that contains it, such as `Has | NotFound`. If another service continues from "
                f"there, name it in `through`. `sequencer schema show {last_schema}` prints the class."
            )
            return RejectedError(text, kind="unexpected_answer")
        case "passed":
            text = (
                f"The service answered the input at {position} with schema {last_schema}. Request the class of that "
                "schema, or a union that contains it, such as `Has | NotFound`."
            )
            return RejectedError(text, kind="unexpected_answer")
        case "dropped":
            fate = "may be in the log" if position is None else f"is in the log at {position}"
            return SessionClosedError(
                f"The session has ended. The {'query' if is_query else 'message'} {fate}."
            )
        case "not_permitted":
            return read_not_permitted()
    text = f"The log cannot be read from position {position} on ({reason})."
    return SubscriptionEndedError(text, reason=reason, position=position or Position(0))
