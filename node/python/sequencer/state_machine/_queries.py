"""Answers unsequenced queries, which are not in the log, from the current state.

1. The method marked with `@answers` answers both these queries and sequenced ones, under the same guard.
2. The method gets a `Moment`, which can only read. Its position is that of the next frame: everything before it has
   been applied.
3. If the method fails, the query is rejected and the service continues. The event of a `Reject` is an answer.
4. Only this replica answers, so `_query_rollback` undoes changes that the method makes to the state. A change that it
   misses shows in the progress digests, and `sequencer.testing` finds it at once.
"""

from datetime import datetime
from typing import Protocol

import msgspec

from sequencer._decimals import check_decimals
from sequencer._native import forbid_writes, may_be_too_long
from sequencer._system._interruptions import is_interruption
from sequencer.errors import RejectedError
from sequencer.state_machine import _guard
from sequencer.state_machine._context import Reject, Source
from sequencer.state_machine._errors import HandlerTimeout
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._query_rollback import Undoing
from sequencer.state_machine._routes import Route
from sequencer.state_machine._running_context import encode
from sequencer.state_machine._running_machines import RunningMachines
from sequencer.state_machine.inputs import Record
from sequencer.state_machine.log_time import to_datetime
from sequencer.state_machine.messages import schema_of
from sequencer.types import FrameKind, Position

NOBODY = Source(FrameKind.SEQUENCED_QUERY, 0, 0, 0, Position(0))
"""Sender of an unsequenced query."""


class Viewer(Protocol):
    """Gives access to the state machines of a service."""

    def view[M: StateMachine](self, machine: type[M]) -> M:
        """See `Moment.view`."""


class Look:
    """`Moment` for an unsequenced query, and for an invariant."""

    __slots__ = ("_context", "position", "time_ns")

    def __init__(self, context: Viewer, position: Position, time_ns: int) -> None:
        self._context = context
        self.position = position
        self.time_ns = time_ns

    @property
    def time(self) -> datetime:
        return to_datetime(self.time_ns)

    @property
    def source(self) -> Source:
        return NOBODY

    def view[M: StateMachine](self, machine: type[M]) -> M:
        return self._context.view(machine)


def answer_query(
    machines: RunningMachines,
    query: tuple[int, int, bytes],
    *,
    position: Position,
    time_ns: int,
    has_guard: bool,
    is_undone: bool,
) -> Record:
    """Answer a query.

    Args:
        query: Schema id, schema version and payload.
        position: All frames before it have been applied.
        time_ns: Time of the newest applied frame.
        is_undone: Whether to undo all changes that the method makes. Otherwise, only keys that reading adds to a
            `defaultdict` are removed.

    Returns:
        Schema id, schema version, `position` and payload of the answer.

    Raises:
        RejectedError: There is no answer: `kind` is `unknown_query`, `undecodable` or `query_failed`. The cause of a
            `query_failed` is the error of the method.
    """
    schema_id, version, payload = query
    route = machines.routes.queries.get(schema_id)
    if route is None:
        known = ", ".join(map(str, sorted(machines.routes.queries))) or "none"
        raise RejectedError(
            f"no state machine of the service answers queries of schema {schema_id}; supported schemas: {known}",
            kind="unknown_query",
        )
    message = _decode(route, schema_id, version, payload)
    context, method = route.calls[0]
    name = getattr(method, "__qualname__", "the method that answers")
    undoing = Undoing(machines.machines)
    if has_guard:
        _guard.watch(lambda: None)
    was_forbidden = forbid_writes(True)
    try:
        try:
            found = method(message, Look(context, position, time_ns))  # type: ignore[arg-type]  # it only looks
        except Reject as rejected:
            found = rejected.event
        schema = schema_of(type(found), name)
        if may_be_too_long(answer := encode(found)):
            check_decimals(found, type(found).__qualname__)
        return schema.schema_id, schema.version, position, answer
    except _guard.LeakError as error:
        raise RejectedError(
            f"{name} used {error.name}, which differs between replicas: a query may only read the state",
            kind="query_failed",
        ) from None
    except BaseException as error:
        if is_interruption(error) and not isinstance(error, HandlerTimeout):
            raise
        raise RejectedError(
            f"{name} failed with {type(error).__name__}: {error}", kind="query_failed"
        ) from error
    finally:
        forbid_writes(was_forbidden)
        _guard.unwatch()
        if is_undone:
            undoing.undo()
        else:
            undoing.undo_keys()


def _decode(route: Route, schema_id: int, version: int, payload: bytes) -> msgspec.Struct:
    decode = route.decode if version == route.version else route.older.get(version)
    what = f"a query of schema {schema_id} version {version}"
    if decode is None:
        raise RejectedError(
            f"{what} cannot be decoded; this service supports version {route.version}", kind="undecodable"
        )
    try:
        return decode(payload)
    except Exception as error:
        # Deep nesting, invalid UTF-8 and upcasters raise other errors than those of `msgspec`. No query ends a replica.
        raise RejectedError(f"{what} cannot be decoded: {error}", kind="undecodable") from error
