"""Callers that wait for answers in the log: of `Session.call`, and of `Session.ask`.

The native client reads the log, matches answers to calls and keeps the timeouts. This module encodes the message,
decodes the caller's own answer, and words the errors. A call has one future, and no task or timer.

Invariant: a notice speaks for one service. It ends a call at once only if it comes from the called service, or from the
only named one that handles the message. Any other service may merely listen while the chain goes on. So its notice is
the result only if the call ends anyway, and the chain has not got past that input.
"""

import asyncio
from collections.abc import Callable, Collection, Sequence
from functools import lru_cache
from struct import iter_unpack
from typing import TYPE_CHECKING, Any, Final
from weakref import WeakKeyDictionary

import msgspec

from sequencer._native import Client as NativeClient
from sequencer._problems import Problem, Step
from sequencer.client import _call_problems as problems
from sequencer.client._overload import Backlog
from sequencer.client.halts import Halt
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
    NotHandledError,
    RejectedError,
    SequencerError,
    SessionClosedError,
    SubscriptionEndedError,
    TimedOutError,
    UnavailableError,
)
from sequencer.types import Position, QueryAnswer

if TYPE_CHECKING:
    from typing import TypeForm

    from sequencer._native import _CallAnswer as CallAnswer
    from sequencer._native import _Link as Link

NO_CHECK: Final = 0
"""A query needs no check of its service, because the leader refuses it for an unknown one."""
_THROUGH_MAX: Final = 31
"""`THROUGH_MAX` of sequencer-client."""

type Through = Sequence[int | str]


class Condition:
    """The argument `where` of one call.

    Attributes:
        refused: Class of the last output that it has refused; empty for none.
    """

    def __init__(self, where: Callable[[Any], bool]) -> None:
        self._where, self.refused = where, ""

    def __call__(self, answer: object) -> bool:
        """Return whether the caller accepts an output."""
        if not (is_accepted := bool(self._where(answer))):
            self.refused = type(answer).__qualname__
        return is_accepted


type Where = Condition | None


class Route:
    """What all calls with the same service, message class and answer classes share.

    Attributes:
        native: The route as the native client takes it.
        service_id: Id of the called service.
        services: The called service, and the other ones of its chain.
        names: The same, by their ids.
        checked: Stands for what the session has to check first: schema id and service ids, or `NO_CHECK`.
        encode: Checks and encodes a message.
        kind: Class that is checked against the catalogue; bytes for a query, which its service checks.
        request: Name of the message's field with a `Request`; empty without one, and for a query.
    """

    def __init__(
        self,
        service: int | str,
        kind: type[msgspec.Struct],
        answer: TypeForm[Any],
        is_query: bool,
        early: bool,
        through: Through = (),
    ) -> None:
        # Import the SDK only here, because it loads slowly and clients without calls do not need it.
        from sequencer.state_machine.requests import request_field

        self.service, self.is_query, self._answer = service, is_query, answer
        self._decoders = self._accepted()
        schema_id, version, self.encode = encoding_of(kind)
        self.services = (service, *through)
        number, *others = map(_id_of, self.services)
        if len(others) > _THROUGH_MAX:
            raise RejectedError(f"`through` has {len(others)} services, but takes at most {_THROUGH_MAX}.")
        self.service_id, self.names = number, {_id_of(one): one for one in self.services}
        schemas = tuple(key[0] for key in self._decoders)
        self.native = (number, others) if others else number, schema_id, version, is_query, early, schemas
        self.checked = NO_CHECK if is_query else (schema_id, number, *others)
        self.kind = bytes if is_query else kind
        self.request = "" if is_query else request_field(kind)
        self._class = kind.__qualname__
        self._what = f"Service {service} did not answer {kind.__qualname__}"

    def _accepted(self) -> dict[tuple[int, int], Callable[[bytes], Any]]:
        return answer_decoders(self._answer)

    def read(self, answer: CallAnswer, where: Where) -> object:
        """Return the result of the call for an output; None if the call waits for another one.

        Raises:
            SequencerError: The output reports a failure, or cannot be decoded.
            Exception: Whatever `where` raises.
        """
        _, position, schema_id, version, payload, _, _, _ = answer
        try:
            value = self._decoders[schema_id, version](payload)
        except (KeyError, *DECODING_ERRORS):
            value = self._read_unusual(answer)
        if value is None or (where is not None and not where(value)):
            return None
        return QueryAnswer(value, position, 0, 0) if self.is_query else value

    def _read_unusual(self, answer: CallAnswer) -> object:
        # Import the SDK only here, because it loads slowly and clients without queries do not need it.
        from sequencer.state_machine.notices import Reply, read_notice
        from sequencer.state_machine.query_failures import read_failure
        from sequencer.state_machine.replies import answer_in

        _, position, schema_id, version, payload, _, service, _ = answer
        try:
            if schema_id:
                return decode_answer(self._answer, schema_id, version, payload)
        except RejectedError as error:
            raise self.unanswered(error, position) from error.__cause__ if self.is_query else error
        if service != _id_of(self.service):
            return None
        if (notice := self.read_notice(answer)) is not None:
            raise notice
        if isinstance(reply := read_notice(schema_id, version, payload), Reply) and not reply.key:
            answer_in(reply, self.service, position, self._class)
        if (failure := read_failure(schema_id, version, payload)) is None:
            return None
        text = f"{failure.method} failed with {failure.error} at position {position}. See the logs of the replicas."
        facts = {"method": failure.method, "error": failure.error}
        raise self.unanswered(RejectedError(text, kind="query_failed", facts=facts), position)

    # fault: call-ignores-its-notice
    def read_notice(self, answer: CallAnswer) -> NotHandledError | None:
        """Return the error for a notice of any service; None for another output, also for the notice of a timer."""
        from sequencer.state_machine.notices import Notice, not_handled, read_notice

        _, position, schema_id, version, payload, _, service, cause = answer
        if not isinstance(notice := read_notice(schema_id, version, payload), Notice):
            return None
        return not_handled(notice, self.names[service], position, cause, self._class, is_query=self.is_query)

    def halted(self, service: int, halt: Halt, position: Position) -> SequencerError:
        """Return the error for a call that waits for a halted service."""
        problem = problems.halted(self.names[service], halt, position, self._class)
        if self.is_query:
            return problem.error(problems.HaltedQueryError, retry_after_s=1.0, kind=problem.code)
        return problem.error(NoAnswerError, position=position, kind=problem.code, facts=problem.facts)

    def refused(self, where: Condition, position: Position | None, how: str) -> NoAnswerError:
        """Return the error for a call that has ended after its condition has refused an output."""
        problem = problems.refused_by_where(where.refused)
        text = f"{self._what} as expected. {problem.text} {how} {problem.advice()}"
        return NoAnswerError(text, position=position, kind=problem.code, facts=problem.facts)

    def unanswered(self, error: SequencerError, position: Position | None) -> SequencerError:
        """Return the error for a message that is in the log, and whose answer is missing because of `error`."""
        if self.is_query:
            return error
        unanswered = NoAnswerError(
            f"{self._what} as expected. {error}", position=position, kind=getattr(error, "kind", "")
        )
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
        text = f"{self._what} within {timeout_s} s. The message {fate}."
        return _timed_out(
            text,
            "If the service is running, it may have sent nothing for this message, or the permission `read` of "
            "this identity may lack the service.",
            position,
        )

    def chain_ended(
        self, reason: str, timeout_s: float | None, position: Position, newest: Link | None, behind: int
    ) -> SequencerError:
        """Return the error for a chain without the answer; the arguments are those of the event `chain_ended`."""
        names = {number: str(service) for number, service in self.names.items()}
        if newest is None:
            end = f"The message at {position} has caused no output in {', '.join(names.values())}"
        else:
            end = (
                f"The chain from {position} ends with schema {newest[2]} of {names[newest[1]]} at {newest[0]}"
            )
        if reason == "timed_out":
            late = dict.fromkeys(str(one) for index, one in enumerate(self.services) if behind >> index & 1)
            text = f"{self._what} within {timeout_s} s. {end} so far, and waits for {', '.join(late)}."
            advice = "If all services are up to date, check that this identity may read their outputs."
            return _timed_out(text, advice, position)
        steps: tuple[Step, ...] = ()
        if reason == "too_long":
            text = f"{end} so far, and is too long to follow. Check whether services answer each other in a loop."
        else:
            text = (
                f"{end}. If another service handles that, add it to `through`. Otherwise, request the class of the "
                "last output too, as in `Accepted | Refused`."
            )
            steps = (
                () if newest is None else (Step("{command} prints it.", "schema show", (str(newest[2]),)),)
            )
        code = "unknown_query" if newest is None else "unexpected_answer"
        problem = Problem(code, text, {"position": position}, steps)
        return self.unanswered(problem.error(RejectedError, kind=code), position)

    def position_unknown(self) -> SequencerError:
        """Return the error for a message that was acknowledged without a position, and that the search has missed."""
        why = "but its position is unknown: the leader has trimmed that part, or hides it from this identity"
        if self.is_query:
            text = f"The query is in the log, {why}. Ask again."
            return UnavailableError(text, retry_after_s=0.0)
        text = f"The message is in the log, {why}. Query its result."
        return NoAnswerError(text, position=None, kind="position_unknown")


def _id_of(service: int | str) -> int:
    with addressing(service) as number:
        return number


_cached_route: Final[Callable[..., Route]] = lru_cache(maxsize=1024)(Route)


def route_of(
    service: int | str,
    kind: type[msgspec.Struct],
    answer: TypeForm[Any],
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


type Waiter = tuple[asyncio.Future[Any], Route, Where, float | None, str]
"""The future of a call, its route, its condition, its timeout and its caller."""


class Calls:
    """The waiting calls of one session.

    Args:
        is_handled_elsewhere: Whether the catalogue shows that a class has handlers, but none among these services.

    Attributes:
        waiting: By the number of the message.
        backlogs: By the ids of the services that are behind.
        partners: For each route that has had a late reply, the other services for which that may wait, by their ids.
    """

    def __init__(
        self, native: NativeClient, is_handled_elsewhere: Callable[[type, Collection[int]], bool]
    ) -> None:
        self._native: NativeClient | None = native
        self._is_handled_elsewhere = is_handled_elsewhere
        self._notices: WeakKeyDictionary[asyncio.Future[Any], tuple[Position, NotHandledError]] = (
            WeakKeyDictionary()
        )
        """For each call, the newest input about which another service of its chain has sent a notice, and the error."""
        self.waiting: dict[int, Waiter] = {}
        self.backlogs: dict[int, Backlog] = {}
        self.partners: dict[Route, dict[int, str]] = {}

    def backlog_of(self, service: int) -> Backlog:
        """Return the backlog of a service. A new one begins with the waiting calls."""
        if (backlog := self.backlogs.get(service)) is None:
            backlog = self.backlogs[service] = Backlog()
            for number, (_, route, _, _, caller) in self.waiting.items():
                if service in route.names:
                    backlog.add(number, caller, self.front(number))
        return backlog

    def place(self, first: int, positions: bytes) -> None:
        """Note the positions of acknowledged messages, of eight bytes each."""
        for backlog in self.backlogs.values():
            for number, (position,) in enumerate(iter_unpack("<Q", positions), first):
                backlog.place(number, position)

    def note_answer(self, number: int) -> None:
        """Note that a message has its answer, although some of its services may not have reached it."""
        for backlog in self.backlogs.values():
            backlog.answer(number)

    def shed(self, route: Route, caller: str, timeout_s: float | None) -> None:
        """Refuse a new call that one of its services would reach too late.

        Raises:
            NoAnswerError: It is shed.
        """
        if route.is_query or not timeout_s:
            return
        for service, name in (*route.names.items(), *self.partners.get(route, {}).items()):
            if (backlog := self.backlogs.get(service)) and (
                wait_s := backlog.excess_wait_s(caller, timeout_s)
            ):
                problem = problems.overloaded(name, route.kind.__qualname__, wait_s)
                raise problem.error(NoAnswerError, position=None, kind=problem.code, facts=problem.facts)

    def cancel(self, number: int) -> Position | None:
        """Stop waiting for an answer. Return the position of the message, if the call was waiting and knew it."""
        if self.waiting.pop(number, None) is None or self._native is None:
            return None
        return self._native.cancel_call(number)

    def front(self, number: int) -> Position | None:
        """Return the position of a waiting call's message, or of the end of its chain; None while it is unknown."""
        return None if self._native is None or number not in self.waiting else self._native.call_front(number)

    def on_halted(self, number: int, service: int, halt: Halt) -> None:
        """End a waiting call, because one of its services has halted in front of it."""
        future, route, *_ = self.waiting[number]
        if (position := self.cancel(number)) is not None and not future.done():
            future.set_exception(route.halted(service, halt, position))

    def on_answers(self, answers: list[CallAnswer]) -> None:
        """Handle the event `calls_answered`."""
        waiting = self.waiting
        for answer in answers:
            if (waiter := waiting.get(answer[0])) is None or waiter[0].done():
                continue
            future, route, where, _, _ = waiter
            try:
                if (result := route.read(answer, where)) is None:
                    if not answer[2]:
                        self._note_notice(future, route, answer)
                    continue
            except StopIteration as error:
                # A future refuses this exception.
                future.set_exception(RuntimeError(f"`where` raised {error!r}"))
            except BaseException as error:  # noqa: BLE001  # code of one caller must not end the reader of all
                future.set_exception(error)
            else:
                future.set_result(result)
            if self.backlogs:
                self.note_answer(answer[0])
            if answer[5]:
                del waiting[answer[0]]
            else:
                self.cancel(answer[0])

    def _note_notice(self, future: asyncio.Future[Any], route: Route, answer: CallAnswer) -> None:
        """Keep the notice of another service of a chain. Raise it if no other named one handles the message."""
        if (notice := route.read_notice(answer)) is None:
            return
        _, position, _, _, _, _, service, cause = answer
        if cause == position and self._is_handled_elsewhere(route.kind, route.names.keys() - {service}):
            raise notice
        if future not in self._notices or self._notices[future][0] < cause:
            self._notices[future] = cause, notice

    def on_ended(self, number: int, position: Position | None, reason: str, last_schema: int | None) -> None:
        """Handle the event `call_ended`."""
        if (waiter := self.waiting.pop(number, None)) is None or waiter[0].done():
            return
        future, route, where, timeout_s, caller = waiter
        if reason == "timed_out":
            self._count_late(number, route, caller, position)
        if where is not None and where.refused and reason in ("timed_out", "passed"):
            how = f"The last output for the message at {position} has schema {last_schema}."
            if reason == "timed_out":
                how = f"No other answer to the message at {position} has come within {timeout_s} s."
            future.set_exception(route.refused(where, position, how))
        elif reason == "timed_out":
            future.set_exception(route.timed_out(timeout_s, position))
        elif reason == "position_unknown":
            future.set_exception(route.position_unknown())
        else:
            error = _error_of(reason, position, last_schema, is_query=route.is_query)
            future.set_exception(route.unanswered(error, position))

    def on_chain_ended(
        self, number: int, position: Position, reason: str, newest: Link | None, behind: int
    ) -> None:
        """Handle the event `chain_ended`."""
        if (waiter := self.waiting.pop(number, None)) is None or waiter[0].done():
            return
        future, route, where, timeout_s, caller = waiter
        if reason == "timed_out":
            self._count_late(number, route, caller, position)
        cause, notice = self._notices.get(future, (position, None))
        # Until the called service has passed the message, it may still answer, whatever others say about it.
        is_stuck = (newest is None or newest[3] < cause) and (cause != position or not behind & 1)
        if notice is not None and is_stuck:
            future.set_exception(notice)
        elif where is not None and where.refused and reason != "too_long":
            how = "is complete" if reason == "passed" else f"has had no other answer within {timeout_s} s"
            future.set_exception(route.refused(where, position, f"The chain from {position} {how}."))
        else:
            future.set_exception(route.chain_ended(reason, timeout_s, position, newest, behind))

    def _count_late(self, number: int, route: Route, caller: str, position: Position | None) -> None:
        """Count a call whose timeout is shorter than the time between two looks."""
        for service in route.names.keys() - self.backlogs.keys():
            self.backlog_of(service).add(number, caller, position)

    def refuse(self, first: int, count: int, error: Callable[[int], SequencerError]) -> None:
        """Fail the calls among `count` unacknowledged messages. `error` takes the index of a message."""
        for number in [number for number in self.waiting if first <= number < first + count]:
            future, route, *_ = self.waiting.pop(number)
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
            text = f"The service answered the input at {position} with schema {last_schema}."
            step = Step(
                "Request the class of that schema, or a union that contains it, such as `Has | NotFound`. If another "
                "service continues from there, name it in `through`. {command} prints the class.",
                "schema show",
                (str(last_schema),),
            )
            facts = {"position": position, "schema_id": last_schema}
            return Problem("unexpected_answer", text, facts, (step,)).error(
                RejectedError, kind="unexpected_answer"
            )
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
    text = f"The log cannot be read from {'the message' if position is None else f'position {position}'} on ({reason})."
    return SubscriptionEndedError(text, reason=reason, position=position or Position(0))


def _timed_out(text: str, advice: str, position: Position | None) -> NoAnswerError:
    step = Step(f"See {{command}}. {advice}", "service status")
    problem = Problem("call_timed_out", text, {"position": position}, (step,))
    return problem.error(NoAnswerError, position=position)
