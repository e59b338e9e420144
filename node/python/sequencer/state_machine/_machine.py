"""`StateMachine`, the base class of state machines, and the decorators for its methods.

Marks and class attributes are checked when the class is defined. Types that may be defined further down in the module
(of message fields, state and timer payloads) are checked when a state machine is started.
"""

from collections.abc import Callable
from datetime import timedelta
from functools import cache
from types import FunctionType
from typing import TYPE_CHECKING, Any, ClassVar, Literal, NamedTuple, TypeVar, overload

import msgspec

from sequencer._records._rules import Rules
from sequencer.state_machine._class_checks import (
    check_invariant,
    check_method,
    check_migration,
    check_no_shared_defaults,
    check_snapshot_hooks,
    hints_of,
)
from sequencer.state_machine._context import Context, Moment
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._table_types import tables_of
from sequencer.state_machine.expiring import END_MAX_NS
from sequencer.state_machine.log_time import duration_ns
from sequencer.state_machine.messages import schema_of

S = TypeVar("S", bound="StateMachine")
Answer = TypeVar("Answer", bound=msgspec.Struct)
TimerMethod = TypeVar(
    "TimerMethod", bound=Callable[[Any, Any, Context], None] | Callable[[Any, Context], None]
)
Before = TypeVar("Before")
RowMethod = TypeVar("RowMethod", bound=Callable[[Any, Any], Any])

_MARKS = "__sequencer_marks__"
START = "@on_start"
"""Name of the timer that runs the method marked with `on_start`."""


class Once(NamedTuple):
    """The arguments `once` and `keys_max` of a handler; `once=False` has the lifetime 0."""

    keep_ns: int
    keys_max: int | None


class Mark(NamedTuple):
    """Mark that a decorator leaves on a method."""

    kind: str
    """Name of the decorator."""
    what: Any
    """Message class, or name of the timer."""
    wants_notice: bool = False
    once: Once | None = None


class MachineSpec(NamedTuple):
    """Marked methods of a state machine by purpose; the values are names of attributes."""

    name: str
    handlers: dict[type[msgspec.Struct], str]
    validators: dict[type[msgspec.Struct], str]
    answers: dict[type[msgspec.Struct], str]
    timers: dict[str, str]
    migrations: dict[tuple[str, int], str]
    """By `from_version` or `to_version`, and the other version."""
    row_migrations: dict[tuple[str, int, str], str]
    """By the same, and the name of the table."""
    invariants: list[str]
    noticed: set[type[msgspec.Struct]]
    """Messages whose handler wants a notice, and no halt, for an output that cannot be decoded."""
    once: dict[type[msgspec.Struct], Once]
    is_atomic: bool = False
    on_error: Literal["halt", "refuse"] | None = None

    def refuses(self, rules: Rules = Rules.EXACT) -> bool:
        """Return whether an error in a handler refuses a client's message, instead of halting the service."""
        by_default = self.is_atomic and rules >= Rules.EXACT
        return by_default if self.on_error is None else self.on_error == "refuse"


class StateMachine:
    """Base class of state machines: keep the state in attributes, and mark the methods that use it.

    Mark methods with `handles`, `validates`, `on_start`, `on_timer`, `answers` and `invariant`. All attributes are the
    state. Declare their types in the class: `orders: dict[int, Order]`: snapshots save and restore them by these types.
    An attribute without a declared type may hold None, a bool, a number, text or bytes. To save the state in another
    form, define `snapshot(self) -> X` and `restore(self, saved: X) -> None`, where `msgspec` can encode the type X.

    `__init__` takes no arguments. Snapshots identify a state machine by the name of its class, or by the name given in
    `class Book(StateMachine, name="matching")`. This name must stay the same when you rename the class.

    With `class Ledger(StateMachine, atomic=True)`, a handler may raise `Reject`, which undoes all that the message has
    done. Such a class has only tables and immutable attributes. Any other exception on a client's message is undone
    too, and the client gets an error; with `on_error="halt"`, it halts the service instead. All classes of a service
    must agree on both, and a subclass inherits them.
    """

    _spec: ClassVar[MachineSpec]

    if not TYPE_CHECKING:

        def __new__(cls, *arguments, **keywords):  # noqa: ANN002, ANN003, ANN204  # hidden from type checkers
            create = super().__new__
            machine = create(cls) if create is object.__new__ else create(cls, *arguments, **keywords)
            for name, declared in tables_of(cls).items():
                vars(machine)[name] = declared.make()
            return machine

    def __init_subclass__(
        cls,
        *,
        name: str = "",
        atomic: bool | None = None,
        on_error: Literal["halt", "refuse"] | None = None,
        **rest: object,
    ) -> None:
        super().__init_subclass__(**rest)
        path = cls.__qualname__
        check_no_shared_defaults(cls, StateMachine)
        check_snapshot_hooks(cls)
        base = getattr(cls, "_spec", None)
        is_atomic = getattr(base, "is_atomic", False) if atomic is None else atomic
        on_error = getattr(base, "on_error", None) if on_error is None else on_error
        if on_error not in (None, "halt", "refuse"):
            raise MisuseError(f'on_error must be "halt" or "refuse", not {on_error!r}', path=path)
        if on_error == "refuse" and not is_atomic:
            raise MisuseError('on_error="refuse" must undo the message, so it needs `atomic=True`', path=path)
        spec = MachineSpec(name or cls.__name__, {}, {}, {}, {}, {}, {}, [], set(), {}, is_atomic, on_error)
        for attribute, mark in marks_of(cls, path):
            _note(spec, attribute, mark, f"{path}.{attribute}")
        for attribute in spec.invariants:
            check_invariant(cls, attribute)
        cls._spec = spec


def handles[Msg: msgspec.Struct](
    message: type[Msg],
    *,
    once: timedelta | Literal[False] | None = None,
    keys_max: int | None = None,
    bad_input: Literal["halt", "notice"] = "halt",
) -> Callable[[Callable[[S, Msg, Context], None]], Callable[[S, Msg, Context], None]]:
    """Mark the method that handles a message: `def method(self, message, ctx) -> None`.

    Args:
        once: Required for a message with a `Request`. For this time after the answer, a repeat of the caller's key gets
            that answer, and reaches no validator or handler; see `Requests`. False lets each repeat run.
        keys_max: With `once`, the number of new keys that one caller may use within that time. Without it
            there is no limit, or one of a million under rules before the exact ones.
        bad_input: What a strict service does if another service emits this message in a form that it cannot decode.
            With `notice` it goes on without the message, if all its handlers of the message say so.
    """
    if bad_input not in ("halt", "notice"):
        raise MisuseError(f'bad_input must be "halt" or "notice", not {bad_input!r}', path="@handles")
    given: object = once
    if not (given is None or given is False or (isinstance(given, timedelta) and given > timedelta(0))):
        text = f"`once` is the lifetime of a key, such as timedelta(hours=24), or False; not {once!r}"
        raise MisuseError(text, path="@handles")
    if keys_max is not None and (type(keys_max) is not int or keys_max < 1):
        raise MisuseError(f"`keys_max` must be a positive int, not {keys_max!r}", path="@handles")
    keys = None if once is None else Once(min(duration_ns(once), END_MAX_NS) if once else 0, keys_max)
    return _marker(Mark("handles", message, bad_input == "notice", keys))


def validates[Msg: msgspec.Struct](
    message: type[Msg],
) -> Callable[[Callable[[S, Msg, Moment], None]], Callable[[S, Msg, Moment], None]]:
    """Mark the method that checks a message before any handler runs: `def method(self, message, moment) -> None`.

    The method must not change the state. It raises `Reject` to reject the message. In a service with several state
    machines, all checks run before the first handler.
    """
    return _marker(Mark("validates", message))


def on_timer(name: str) -> Callable[[TimerMethod], TimerMethod]:
    """Mark the method that runs when a timer of this name is due: `def method(self, payload: int, ctx) -> None`.

    The annotation of the payload is the type that `Context.schedule` accepts; without a payload, write
    `def method(self, ctx)`.
    """
    return _marker(Mark("on_timer", name))


def on_start[S: StateMachine](method: Callable[[S, Context], None]) -> Callable[[S, Context], None]:
    """Mark the method that runs once, before the first message: `def method(self, ctx) -> None`. It can set timers.

    It runs at the frame after the start of the service, or when the first version with such a method continues
    the state. It does not run again when a replica restarts.
    """
    return on_timer(START)(method)


def answers[Msg: msgspec.Struct](
    query: type[Msg],
) -> Callable[[Callable[[S, Msg, Moment], Answer]], Callable[[S, Msg, Moment], Answer]]:
    """Mark the method that answers a query: `def method(self, query, moment) -> Reply`.

    The method must not change the state. The answer to a sequenced query becomes an output caused by the query; the
    answer to any other query goes to the client alone.
    """
    return _marker(Mark("answers", query))


@overload
def migrates(
    *, from_version: int | None = None, to_version: int | None = None
) -> Callable[[Callable[[S, Before], None]], Callable[[S, Before], None]]: ...
@overload
def migrates(
    *, from_version: int | None = None, to_version: int | None = None, table: str
) -> Callable[[RowMethod], RowMethod]: ...
def migrates(
    *, from_version: int | None = None, to_version: int | None = None, table: str = ""
) -> Callable[[Any], Any]:
    """Mark the method that converts state between this version and a previous one: `def method(self, before) -> None`.

    `self` is the state machine of this version, and `before` has the attributes of the previous version. All attributes
    with the same name have been converted already, so the method only adjusts the others.

    The parameter must be called `before`. Its annotation declares the attributes of the previous version, whose code is
    not needed: it is any class with annotated attributes, or the previous state machine itself.

    Args:
        from_version: Previous version whose state this version continues: the method sets attributes of `self`.
        to_version: Previous version to which a service may return: the method sets attributes of `before`.
        table: Name of a table whose rows the method converts one by one, before the pause of the switch. It is then a
            static method `def method(key, row: OldRow) -> NewRow`, and needs one for the other direction.
    """
    if (from_version is None) == (to_version is None):
        raise MisuseError("write either `from_version` or `to_version`", path="@migrates")
    what = ("to_version", to_version) if from_version is None else ("from_version", from_version)
    return _marker(Mark("migrates", (*what, table) if table else what))


def invariant[Rule: Callable[[Any], bool | None] | Callable[[Any, Moment], bool | None]](
    method: Rule,
) -> Rule:
    """Mark a method that checks a rule of the state, such as "the balances add up": `def method(self) -> bool`.

    The rule is violated if the method returns False or raises an exception, so it may also use `assert` and return
    nothing. With a second parameter, it gets a `Moment`, and can read other state machines through `view`.

    `MemoryLog` runs the method after each frame, and replays and canaries run it regularly. Active replicas run it in
    the background, and halt at a violation. The method runs on a copy of the attributes that it reads, so it cannot
    change the state.
    """
    _marker(Mark("invariant", None))(method)
    return method


def _marker(mark: Mark) -> Callable[[Any], Any]:
    def decorate(function: Callable[..., Any]) -> Callable[..., Any]:
        path = getattr(function, "__qualname__", repr(function))
        if not isinstance(function, FunctionType):
            advice = "; write `@staticmethod` above it" * (mark.kind == "migrates" and len(mark.what) == 3)
            raise MisuseError(f"@{mark.kind} must decorate a plain method{advice}", path=path)
        marks = (*getattr(function, _MARKS, ()), mark)
        setattr(function, _MARKS, marks)
        return function

    return decorate


def marks_of(cls: type, path: str) -> list[tuple[str, Mark]]:
    """Return the marks on the methods of a class, each with the name of its method."""
    found: list[tuple[str, Mark]] = []
    for attribute in dict.fromkeys(name for base in cls.__mro__ for name in base.__dict__):
        marks = getattr(getattr(cls, attribute, None), _MARKS, ())
        inherited = [base.__name__ for base in cls.__mro__ if hasattr(base.__dict__.get(attribute), _MARKS)]
        if inherited and not marks:
            raise MisuseError(
                f"this method overrides a marked method of {inherited[0]}; mark it too, or rename it",
                path=f"{path}.{attribute}",
            )
        found.extend((attribute, mark) for mark in marks)
    return found


def _note(spec: MachineSpec, attribute: str, mark: Mark, path: str) -> None:
    """Add a marked method to the spec."""
    if mark.kind == "on_timer":
        if not isinstance(mark.what, str) or not mark.what:
            raise MisuseError('@on_timer needs the name of the timer, as in `@on_timer("expiry")`', path=path)
        _enter(spec.timers, mark.what, attribute, f"timer {mark.what!r}", path)
        return
    if mark.kind == "invariant":
        spec.invariants.append(attribute)
        return
    if mark.kind == "migrates":
        table = spec.migrations if len(mark.what) == 2 else spec.row_migrations
        _enter(table, mark.what, attribute, "{}={}".format(*mark.what), path)
        return
    if not isinstance(mark.what, type):
        raise MisuseError(f"@{mark.kind} needs a message class, as in `@{mark.kind}(NewOrder)`", path=path)
    schema_id = schema_of(mark.what, path).schema_id
    tables = {"handles": spec.handlers, "validates": spec.validators, "answers": spec.answers}
    methods = tables[mark.kind]
    for other, method in methods.items():
        if other is not mark.what and schema_of(other, path).schema_id == schema_id:
            raise MisuseError(
                f"{mark.what.__qualname__} has the same schema {schema_id} as {other.__qualname__} of `{method}`; mark "
                "methods only for the current class of a schema, and upcast older versions to it",
                path=path,
            )
    _enter(methods, mark.what, attribute, mark.what.__qualname__, path)
    if mark.wants_notice:
        spec.noticed.add(mark.what)
    if mark.once is not None:
        spec.once[mark.what] = mark.once


def _enter(table: dict[Any, str], key: object, attribute: str, what: str, path: str) -> None:
    if key in table:
        raise MisuseError(
            f"`{table[key]}` is already marked for {what}; mark only one method for each", path=path
        )
    table[key] = attribute


@cache
def check_methods(cls: type[StateMachine]) -> dict[str, Any]:
    """Check the signatures of a state machine's methods when it is started.

    Returns:
        Payload types of the timers, by name.

    Raises:
        MisuseError: A method does not accept its arguments.
    """
    spec = cls._spec
    for kind, table in (
        ("handles", spec.handlers),
        ("validates", spec.validators),
        ("answers", spec.answers),
    ):
        for message, attribute in table.items():
            check_method(cls, attribute, kind, message)
    for attribute in spec.migrations.values():
        check_migration(cls, attribute)
    payloads = {}
    for timer, attribute in spec.timers.items():
        parameter = check_method(cls, attribute, "on_timer", None)
        hints = hints_of(cls, attribute)
        if parameter and parameter not in hints:
            raise MisuseError(
                f"annotate the payload type of timer {timer!r}, as in `{parameter}: int`; None stands for no payload",
                path=f"{cls.__qualname__}.{attribute}",
            )
        payloads[timer] = hints[parameter] if parameter else type(None)
    return payloads
