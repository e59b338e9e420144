"""Rare operations on running state machines, called by the native engine.

For each message, the engine itself calls the methods of the state machines, as listed by `routes`. This module handles
sequenced queries, older versions of messages, saving and restoring the state around an input that the log skips, and
digests.
"""

import logging
from collections import Counter
from collections.abc import Callable

import msgspec

from sequencer._decimals import describe_unfit_amount
from sequencer._native import FlatCodec, set_exact
from sequencer._records._rules import Rules
from sequencer._system._interruptions import is_interruption
from sequencer.state_machine import _guard
from sequencer.state_machine._amounts import Amounts
from sequencer.state_machine._atomic import HALTING
from sequencer.state_machine._codec._pieces import Array, pieces_of
from sequencer.state_machine._context import Reject
from sequencer.state_machine._errors import HandlerTimeout, OutputRefused
from sequencer.state_machine._keys import Keys
from sequencer.state_machine._query_rollback import Undoing
from sequencer.state_machine._random import Random
from sequencer.state_machine._routes import Call, Decode, Method, Route
from sequencer.state_machine._running_context import RunningContext, encode
from sequencer.state_machine._running_machines import RunningMachines
from sequencer.state_machine._snapshot import KeptMachine, hash_of, machines_array
from sequencer.state_machine._timers import ANCHOR
from sequencer.state_machine.inputs import Record
from sequencer.state_machine.messages import schema_of
from sequencer.state_machine.notices import FAILED, FailureNotice
from sequencer.state_machine.query_failures import failure_record

_FAILURES_LOGGED = 64
_LOG = logging.getLogger(__name__)

type NativeRoute = tuple[int, int, Decode, FlatCodec | None, list[Call], list[Call], Keys | None]
"""Schema id, version, decoder, flat codec, validators, handlers and keys."""
type TimerRoute = tuple[int, Call, Callable[[bytes], object]]
"""Kind of the timer, its method, and the decoder of its payload."""
type Kept = tuple[list[KeptMachine], Callable[[], None]]
"""Saved state machines, and the function that restores the rows of their timers."""


class Runner:
    """Rare operations on the state machines of one replica.

    Args:
        machines: Running state machines.
        has_guard: Whether the determinism guard is on while they run.

    Attributes:
        looks_for_changes: Whether to compare the state before and after each sequenced query, which takes as long as
            encoding it twice.
        may_refuse: Whether an atomic service refuses a message that fails, as its class and its epoch say.
        changing: Last method marked with `@answers` that changed the state.
        failures: Number of messages that were refused because of an error, by method.
        failed_at: Position of the newest one; 0 for none.
    """

    def __init__(self, machines: RunningMachines, *, has_guard: bool) -> None:
        self._machines = machines
        self._has_guard = has_guard
        self._doubtful: dict[int, None] = {}
        """Positions of inputs at which earlier releases stopped, and whose outputs the log may still lack.

        These are queries whose method raised an error, and inputs with an operation that the guard now allows.
        """
        self.looks_for_changes = False
        self.may_refuse = True
        self.changing: str = ""
        self.failures = Counter[str]()
        self.failed_at = 0
        self._logged: set[tuple[str, type]] = set()

    def routes(self) -> tuple[list[NativeRoute], list[NativeRoute], list[TimerRoute]]:
        """Return the methods for messages, queries and timers. The engine also asks once it has restored its timers."""
        routes, pending = self._machines.routes, self._machines.timers
        pending.resume()
        timers: list[TimerRoute] = []
        for (index, name), ((context, method), decode) in routes.timers.items():
            kind = self._machines.timer_kind(index, name)
            timers.append((kind, (context, method), decode))
            timers.append((kind | ANCHOR, (context, pending.anchor_method(kind, method, decode)), bytes))
        return _native_routes(routes.messages), _native_routes(routes.queries), timers

    def older(self, schema_id: int, version: int) -> Decode | None:
        """Return the decoder for an older version of a message or query; None if there is none."""
        routes = self._machines.routes
        route = routes.messages.get(schema_id) or routes.queries[schema_id]
        return route.older.get(version)

    def amounts(self) -> tuple[Amounts, list[int]]:
        """Return the bounds of the decimals from clients, and the handled schemas that have decimals."""
        amounts, specs = Amounts(), [cls._spec for cls in self._machines.classes]
        structs = {one for spec in specs for one in (*spec.handlers, *spec.validators)}
        return amounts, [schema_of(one, "").schema_id for one in structs if amounts.fields[one]]

    def describe_unfit_amount(self, message: msgspec.Struct) -> str:
        """Name a decimal outside these bounds; empty if there is none."""
        return describe_unfit_amount(message)

    # fault: unread-output-is-passed/1
    def wants_notice(self, schema_id: int) -> bool:
        """Return whether all handlers of a schema want a notice for an output that they cannot decode."""
        wishes = [
            struct in cls._spec.noticed
            for cls in self._machines.classes
            for struct in cls._spec.handlers
            if schema_of(struct, cls._spec.name).schema_id == schema_id
        ]
        return bool(wishes) and all(wishes)

    def undoable(self) -> list[tuple[dict[str, object], Random]]:
        """Return the attributes and the generator of each state machine, if the service is atomic."""
        pairs = zip(self._machines.machines, self._machines.contexts, strict=True)
        return [(vars(machine), context.random) for machine, context in pairs if machine._spec.is_atomic]

    def refuse(
        self, error: BaseException, method: Method | None, schema: tuple[int, int], at: int, rules: int
    ) -> bytes | None:
        """Return the notice for a client's message that has failed and is undone; None if the service must halt.

        Args:
            method: The validator or handler that has failed; None for an upcaster.
            schema: Id and version of the message.
            rules: Number of the rules of its epoch.
        """
        refuses = self.may_refuse and all(cls._spec.refuses(Rules(rules)) for cls in self._machines.classes)
        if not (refuses and isinstance(error, Exception)) or isinstance(error, HALTING):
            return None
        name = "an upcaster" if method is None else _name_of(method)
        self.failures[name] += 1
        self.failed_at = at
        self._log_failure("a message has failed, and is refused; the service continues", name, error, at)
        return encode(FailureNotice(FAILED, *schema, name, type(error).__qualname__))

    def watch(self) -> None:
        """Enable the guard on this thread, if the service has one."""
        if self._has_guard:
            _guard.watch(self._on_harmless)

    # Queries.

    def answer(self, query: msgspec.Struct, context: RunningContext, method: Method, is_tried: bool) -> None:
        """Answer a sequenced query; if the method fails, the answer describes the failure.

        Args:
            is_tried: Whether the log skips the query if it fails. Then the error is raised.
        """
        before = self._machines.save() if self.looks_for_changes else None
        if is_tried:
            context.emit(method(query, context))
        else:
            self._emit_answer(query, context, method)
        if before is not None and self._machines.save() != before:
            self.changing = _name_of(method)

    def _emit_answer(self, query: msgspec.Struct, context: RunningContext, method: Method) -> None:
        count = context._count()
        undoing = Undoing(self._machines.machines)
        try:
            try:
                context.emit(method(query, context))
            except Reject as rejected:
                self._note_doubtful(context)
                context.emit(rejected.event)
        except BaseException as error:
            # These do not happen at the same input on every replica. Whatever else it was, it is the answer.
            if isinstance(error, MemoryError | HandlerTimeout | OutputRefused) or is_interruption(error):
                raise
            self._note_doubtful(context)
            self._log_failure(
                "a query failed; the service continues", _name_of(method), error, context.position
            )
            context._truncate(count)
            schema_id, version, _, payload = failure_record(_name_of(method), error, context.position)
            context._append(schema_id, version, payload)
            if not self.looks_for_changes:
                undoing.undo()

    def _log_failure(self, text: str, name: str, error: BaseException, at: int) -> None:
        """Log the first error of each class in each method, because clients may send many such inputs."""
        if (name, type(error)) in self._logged or len(self._logged) >= _FAILURES_LOGGED:
            return
        self._logged.add((name, type(error)))
        facts = {"method": name, "position": at}
        _LOG.warning(text, exc_info=error, extra={"facts": facts})

    # Inputs at which earlier releases stopped.

    def is_doubtful(self, position: int) -> bool:
        """Return whether an earlier release stopped at this input.

        Then the log may skip the input, although this release handled it.
        """
        return position in self._doubtful

    def _on_harmless(self) -> None:
        """Record that a handler performed an operation that earlier releases refused."""
        self._note_doubtful(max(self._machines.contexts, key=lambda context: context.position))

    def _note_doubtful(self, context: RunningContext) -> None:
        first = context._first_cause()
        if first is not None:
            while self._doubtful and (oldest := next(iter(self._doubtful))) < first:
                del self._doubtful[oldest]
        # fault: timers-of-a-frame-share-their-ids/1
        self._doubtful[context.position] = None

    # State.

    def keep(self) -> Kept:
        """Save the state before an input that the log skips if it fails.

        The guard applies its old rules to this input.
        """
        kept = self._machines.keep(is_checked=False), self._machines.timers.keep()
        if self._has_guard:
            _guard.watch(None)
        return kept

    def put_back(self, kept: Kept | None) -> None:
        """Finish the attempt at such an input; restore the state if it has failed."""
        try:
            if kept is not None:
                machines, restore_timers = kept
                self._machines.restore(machines)
                restore_timers()
        finally:
            self.watch()

    def digest(
        self, epoch: int, last_output: int, waiting: list[tuple[int, int, list[Record], int | None]]
    ) -> int:
        """Compute the digest of state, timers, random numbers, the current epoch and pending outputs."""
        machines = self._machines
        # The engine has given this thread the decimals of that epoch.
        set_exact(is_exact := set_exact(False))
        timers, next_timer, *_ = machines.timers.save(has_rows=is_exact)
        cursors = [table.rows.cursor for table in machines.tables().values()]
        whole = Array(
            (machines_array(machines.save()), timers, next_timer, epoch, last_output, waiting, *cursors)
        )
        return int.from_bytes(hash_of(pieces_of(whole), 8), "little")


def _native_routes(routes: dict[int, Route]) -> list[NativeRoute]:
    return [
        (schema_id, it.version, it.decode, it.flat, list(it.validators), list(it.calls), it.keys)
        for schema_id, it in routes.items()
    ]


def _name_of(method: Method) -> str:
    return getattr(method, "__qualname__", "the method that answers")
