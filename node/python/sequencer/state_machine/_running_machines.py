"""Running state machines of a service with their contexts, timers and routes; created, saved and restored together."""

import sys
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from types import ModuleType

import msgspec

from sequencer._native import ServiceClock
from sequencer._records._rules import Rules
from sequencer._text._quotes import quoted
from sequencer.state_machine._atomic import check_atomic, check_values
from sequencer.state_machine._attributes import is_unfilled
from sequencer.state_machine._codec._field_types import find_in_type
from sequencer.state_machine._codec._outline import compare_versions, message_versions
from sequencer.state_machine._codec._round_trip import Shape, shape_of
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine._errors import MisuseError, UnkeptStateError
from sequencer.state_machine._lazy_imports import load_lazy_imports
from sequencer.state_machine._machine import START, StateMachine
from sequencer.state_machine._random import Random
from sequencer.state_machine._routes import check_machines, make_routes
from sequencer.state_machine._row_migrations import all_row_migrations
from sequencer.state_machine._running_context import RunningContext, Shared
from sequencer.state_machine._snapshot import KeptMachine, SavedMachine
from sequencer.state_machine._table_types import KeptTable
from sequencer.state_machine._timers import PendingTimers, SavedTimers, timer_kind, timers_name
from sequencer.state_machine.instances import is_smaller

_SMALL = 2000
"""Number of values that are encoded within a few milliseconds."""


class RunningMachines:
    """State machines of a service, in their declared order.

    Raises:
        MisuseError: The state machines cannot run, or not together.
    """

    def __init__(self, classes: Sequence[type[StateMachine]], service: int) -> None:
        self.classes = tuple(classes)
        load_lazy_imports(module.__name__ for module in self.modules())
        self._service = service
        self.payloads = check_machines(self.classes)
        """For each state machine, the payload types of its timers, by name."""
        self.codecs = [StateCodec(cls) for cls in self.classes]
        check_atomic(self.codecs)
        for cls in self.classes:
            all_row_migrations(cls)
        self.tables_since = 0
        """Lowest earlier version that has had this state with tables; 0 for none. Lower ones may not read any."""
        self.exact_since = 0
        """Lowest earlier version that has had this state in an exact epoch; 0 for none. See `live_state`."""
        self.got_timer_rows = False
        """Whether the state has come from another version with its timers in the form of an exact epoch."""
        self.names = [cls._spec.name for cls in self.classes]
        self.shared = Shared()
        self.clock = ServiceClock()
        self.timers = PendingTimers(self.clock, dict(zip(self.names, self.payloads, strict=True)))
        self.shared.timers = self.timers
        self.install([cls() for cls in self.classes], {})
        for machine, codec in zip(self.machines, self.codecs, strict=True):
            codec.learn(machine)
            check_values(machine, codec)
        self.schedule_starts(started=())
        # Report state that cannot be saved at the start, not when the first snapshot is due.
        with suppress(UnkeptStateError):
            self.keep()

    def install(self, machines: list[StateMachine], randoms: dict[str, int]) -> None:
        """Replace the running state machines; those without a saved random state start with a new one."""
        shared, service = self.shared, self._service
        self.machines = machines
        shared.machines = {type(machine): machine for machine in machines}
        self.clock.forget_request()
        self.contexts = []
        for index, machine in enumerate(machines):
            name, path = machine._spec.name, type(machine).__qualname__
            random = Random(randoms[name]) if name in randoms else Random.of(service, name)
            self.contexts.append(
                RunningContext(path, index, self.payloads[index], shared, self.clock, random)
            )
        self.routes = make_routes(machines, self.contexts, self.payloads)

    def drop(self) -> None:
        """Free the state. Whatever would encode it raises an error from now on, since no codec has a state machine."""
        machines, self.machines = self.machines, []
        for machine in machines:
            vars(machine).clear()
        self.load_timers(SavedTimers([], 1, {}, {}), [])

    @property
    def started(self) -> tuple[str, ...]:
        """Names of the state machines that have a method marked with `@on_start`."""
        return tuple(cls._spec.name for cls in self.classes if START in cls._spec.timers)

    def schedule_starts(self, started: Collection[str]) -> None:
        """Make `on_start` due in all state machines except those with these names."""
        for cls, context in zip(self.classes, self.contexts, strict=True):
            if START in cls._spec.timers and cls._spec.name not in started:
                context.schedule(START, at=0)

    def modules(self) -> list[ModuleType]:
        """Return the modules that define the classes."""
        names = dict.fromkeys(base.__module__ for cls in self.classes for base in cls.__mro__)
        return [
            sys.modules[name]
            for name in names
            if name in sys.modules and name.partition(".")[0] not in ("sequencer", "builtins")
        ]

    def machine[M: StateMachine](self, cls: type[M]) -> M:
        """Return the running state machine of a class; KeyError if there is none."""
        found = self.shared.machines[cls]
        assert isinstance(found, cls)  # noqa: S101  # the table is made so
        return found

    def save(self) -> list[SavedMachine]:
        """Encode the state of all state machines for a digest."""
        parts = zip(self.machines, self.codecs, self.contexts, strict=True)
        return [
            SavedMachine(machine._spec.name, codec.encode(machine), context.random.state)
            for machine, codec, context in parts
        ]

    def keep(self, *, is_checked: bool = True) -> list[KeptMachine]:
        """Encode the state of all state machines so that `restore` recovers it unchanged.

        Args:
            is_checked: Whether to look for mutable objects with more than one reference.

        Raises:
            MisuseError: A part of the state cannot be saved.
        """
        reached: dict[int, str] | None = {} if is_checked else None
        return [
            KeptMachine(
                machine._spec.name, codec.keep(machine, reached, is_sparse=True), context.random.state
            )
            for machine, codec, context in zip(self.machines, self.codecs, self.contexts, strict=True)
        ]

    def tables(self) -> dict[tuple[str, str], KeptTable]:
        """Return clones of all tables, by the names of state machine and attribute."""
        return {
            (machine._spec.name, name): declared.keep(vars(machine)[name])
            for machine, codec in zip(self.machines, self.codecs, strict=True)
            for name, declared in sorted(codec.tables.items())
        }

    def is_mostly_tables(self, *, lists_timers: bool = False) -> bool:
        """Return whether there are tables, and the rest of the state is so small that it is encoded at once."""
        # The engine may be the caller, so only a context can name the rules.
        has_timer_rows = not lists_timers and self.contexts[0]._rules >= Rules.EXACT
        if has_timer_rows:
            self.timers.settle()
        listed = self.clock.count_timers() + (0 if has_timer_rows else self.timers.row_count)
        has_tables = any(codec.tables for codec in self.codecs) or (has_timer_rows and self.timers.row_count)
        if not has_tables or any(codec.has_hooks for codec in self.codecs):
            return False
        values = (
            it
            for one, codec in zip(self.machines, self.codecs, strict=True)
            for it in codec.values(one).values()
        )
        return is_smaller(values, _SMALL - listed)

    def check(self) -> None:
        """Check that the current state can be saved, and that timers are the same on every replica.

        Raises:
            MisuseError: One of the two is not the case.
        """
        self.keep()
        for machine, codec in zip(self.machines, self.codecs, strict=True):
            check_values(machine, codec)
        for cls, payloads in zip(self.classes, self.payloads, strict=True):
            for name, payload in payloads.items():
                path = f"{cls.__qualname__}: timer {name!r}"
                if payload is not type(None) and find_in_type(payload, path).has_sets:
                    raise MisuseError(
                        "its payload contains a set, whose order differs between replicas; use a sorted tuple",
                        path=path,
                    )

    # fault: timer-payloads-are-not-decoded
    def check_timers(self, saved: SavedTimers, names: Sequence[str], successors: Sequence[str]) -> None:
        """Check that the method of each of these timers can decode its payload; the names are as for `load_timers`.

        Raises:
            MisuseError: One of them cannot.
        """
        for timer in saved.listed:
            index = self.names.index(successors[timer.machine])
            _, decode = self.routes.timers[index, timer.name]
            try:
                for payload in saved.unchecked(names[timer.machine], timer, self.payloads[index][timer.name]):
                    decode(payload)
            except msgspec.MsgspecError as error:
                raise MisuseError(
                    f"a pending timer {timer.name!r} has a payload of another type ({quoted(error)}); "
                    "keep the method for these timers, and give the timers with the new payload another name",
                    path=self.classes[index].__qualname__,
                ) from error

    @cached_property
    def message_versions(self) -> dict[str, dict[int, int]]:
        """Versions of the messages that the classes declare, by `Machine.attribute` or `timers_name`, and schema id."""
        shapes: dict[str, Shape] = {}
        for cls, codec, payloads in zip(self.classes, self.codecs, self.payloads, strict=True):
            shapes |= {f"{cls._spec.name}.{name}": codec.shape(name) for name in codec.types}
            shapes |= {timers_name(cls._spec.name, name): shape_of(it) for name, it in payloads.items()}
        return {name: found for name in sorted(shapes) if (found := message_versions(shapes[name]))}

    def check_versions(self, saved: Mapping[str, Mapping[int, int]], timers: Iterable[str]) -> None:
        """Check a restored state against the `message_versions` of the code that has saved it.

        Invariant: no message of one version is read as another one, which may have equal fields in other units.

        Args:
            timers: `timers_name` of each pending timer.

        Raises:
            MisuseError: An attribute or a pending timer may hold such a message.
        """
        own = self.message_versions
        reasons = {
            name: why for name, it in saved.items() if (why := compare_versions(it, own.get(name, {})))
        }
        if reasons and (held := sorted(reasons.keys() & {*self._filled(), *timers})):
            raise MisuseError(f"the snapshot does not fit this code: {reasons[held[0]]}", path=held[0])

    def _filled(self) -> Iterator[str]:
        for machine, codec in zip(self.machines, self.codecs, strict=True):
            values = codec.values(machine).items()
            yield from (f"{machine._spec.name}.{name}" for name, it in values if not is_unfilled(it))

    def timer_kind(self, index: int, name: str) -> int:
        """Return the number by which the engine knows a timer name of a state machine."""
        return timer_kind(index, self.payloads[index], name)

    def restore(self, kept: Sequence[KeptMachine]) -> None:
        """Replace the running state machines by saved ones; those without saved state start from `__init__`.

        Raises:
            MisuseError: The saved state does not match the classes.
        """
        states = {one.name: one.attributes for one in kept}
        machines = [
            codec.decode(states[cls._spec.name]) if cls._spec.name in states else cls()
            for cls, codec in zip(self.classes, self.codecs, strict=True)
        ]
        self.install(machines, {machine.name: machine.random for machine in kept})

    def load_timers(self, saved: SavedTimers, names: Sequence[str], successors: Sequence[str] = ()) -> None:
        """Replace all timers by saved ones; see `PendingTimers.load`. By default each name continues itself."""
        self.timers.load(saved, names, successors or names, [cls.__qualname__ for cls in self.classes])
