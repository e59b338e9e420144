"""Passes the state of all state machines of a service to another version: as an export, or within one process.

1. State machines are matched by name, or by the name of the class in the annotation of `before`. `_conversion` converts
   each. One that the other version lacks is dropped, and one that is new starts with the state that `__init__` sets.
2. Random numbers and pending timers continue. A timer whose method cannot decode its payload is an error. One without a
   method is dropped, and named as lost: a recurring timer is always pending, and must not forbid a switch for ever.
3. A method marked with `@on_start` runs if the state machine is new, or if a lower version lacked such a method.

Invariant: the result depends only on the state and the classes, so it is the same on every replica.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from functools import partial
from typing import NamedTuple

import msgspec

from sequencer._decimals import limited_decimals
from sequencer._text._quotes import describe_exception
from sequencer.state_machine import _guard
from sequencer.state_machine._attributes import (
    LiveAttribute,
    MisfitError,
    SavedAttribute,
    live_attributes,
    summarize,
)
from sequencer.state_machine._codec._kept import join_attributes, split_attributes
from sequencer.state_machine._codec._outline import compare_versions, describe, message_versions
from sequencer.state_machine._codec._round_trip import shape_of
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine._conversion import Converted, MachineState, Migration, convert, lower
from sequencer.state_machine._errors import HandoverError, MisuseError
from sequencer.state_machine._links import LoadedExport
from sequencer.state_machine._machine import START, StateMachine
from sequencer.state_machine._row_migrations import Lowered, RowMigration, row_migrations
from sequencer.state_machine._running_machines import RunningMachines
from sequencer.state_machine._snapshot import KeptMachine, kept_machines
from sequencer.state_machine._timers import SavedTimers, is_of_timers, timers_name
from sequencer.state_machine.exports import (
    AttributeFacts,
    ExportedAttribute,
    short_hash,
    state_digest,
)
from sequencer.state_machine.versions import SEPARATE
from sequencer.types import Position


class ServiceState(NamedTuple):
    """State of all state machines of a version, with their timers."""

    version: int
    machines: list[MachineState]
    timers: SavedTimers
    started: Sequence[str]
    """State machines that have a method marked with `@on_start`."""
    timer_versions: Mapping[str, Mapping[int, int]]
    """Versions of the messages in the payloads of timers, by `timers_name`."""
    tables_since: int
    """Lowest version that has had this state with tables, which may be this one; 0 if it has none."""
    exact_since: int
    """The same for exact epochs; 0 if the present one is not."""
    lost: Sequence[str] = ()
    """What the way down has lost so far."""


def live_state(
    running: RunningMachines, version: int, for_version: int, *, is_exact: bool, is_encoded: bool
) -> ServiceState:
    """Return the state of running state machines, with their timers in the form that a version reads.

    Args:
        is_exact: Whether the epoch is exact.
        is_encoded: Whether to encode all attributes now, with the checks of a snapshot.

    Raises:
        MisuseError: The state cannot be saved.
    """
    machines: list[MachineState] = []
    reached: dict[int, str] = {}
    for machine, codec, context in zip(running.machines, running.codecs, running.contexts, strict=True):
        attributes = live_attributes(codec, machine)
        for name, live in attributes.items() if is_encoded else ():
            attributes[name] = LiveAttribute(
                codec, name, live.found, codec.keep_one(name, live.found, reached)
            )
        deleted = codec.deleted(machine)
        machines.append(MachineState(machine._spec.name, attributes, deleted, context.random.state))
    since = (running.tables_since or version) if running.tables() else 0
    exact_since = (running.exact_since or version) if is_exact else 0
    timers = running.timers.save(has_rows=reads_tables(exact_since, for_version))
    return ServiceState(
        version, machines, timers, running.started, running.message_versions, since, exact_since
    )


def exported_state(export: LoadedExport) -> ServiceState:
    """Return the state in an export."""
    machines, body = [], export.body
    for saved in kept_machines(body, export.tables):
        kept, deleted = split_attributes(saved.attributes)
        attributes = {
            name: SavedAttribute(export.attributes[f"{saved.name}.{name}"], it) for name, it in kept.items()
        }
        derived = {name for name, it in attributes.items() if it.facts.is_derived}
        former_name = export.former_names.get(saved.name, "")
        machines.append(MachineState(saved.name, attributes, deleted, saved.random, former_name, derived))
    return ServiceState(
        export.version,
        machines,
        SavedTimers.of(body, export.tables),
        export.started,
        {name: it.versions for name, it in export.attributes.items()},
        0 if all(is_of_timers(it.name) for it in body.tables) else body.tables_since or export.version,
        (body.exact_since or export.version) if body.is_exact else 0,
        export.dropped,
    )


def encode_state(state: ServiceState) -> tuple[list[KeptMachine], dict[str, ExportedAttribute]]:
    """Return the state machines as a snapshot contains them, and the descriptions of their attributes."""
    kept, facts = [], {}
    for machine in state.machines:
        attributes = join_attributes(
            {name: it.kept for name, it in machine.attributes.items()}, sorted(machine.deleted)
        )
        kept.append(KeptMachine(machine.name, attributes, machine.random))
        for name, it in machine.attributes.items():
            facts[f"{machine.name}.{name}"] = msgspec.structs.replace(
                it.facts, is_derived=name in machine.derived
            )
    return kept, facts


def timer_facts(running: RunningMachines, timers: SavedTimers) -> dict[str, ExportedAttribute]:
    """Describe the pending timers of each name like an attribute. Their numbers may differ between versions."""
    pending: dict[tuple[int, str], list[tuple[int, bytes]]] = {}
    for timer in timers.listed:
        pending.setdefault((timer.machine, timer.name), []).append((timer.due_ns, timer.payload))
    return {
        timers_name(cls._spec.name, name): ExportedAttribute(
            type=describe(shape_of(payload)),
            hash=timers.hash_of_rows(cls._spec.name, name)
            or short_hash(msgspec.msgpack.encode(pending.get((index, name), []))),
            is_initial=(index, name) not in pending,
            versions=message_versions(shape_of(payload)) if (index, name) in pending else {},
        )
        for index, cls in enumerate(running.classes)
        for name, payload in running.payloads[index].items()
        if name != START
    }


def digest_of(facts: Mapping[str, AttributeFacts], randoms: Mapping[str, int], timers: SavedTimers) -> int:
    """Compute `Export.digest`."""
    return state_digest(facts, (list(randoms.items()), timers.listed, timers.next_number))


def reads_tables(since: int, version: int) -> bool:
    """Return whether a lower version is known to read tables, or rows of timers; `since` is as in `ServiceState`."""
    return 0 < since <= version


def lower_state(
    state: ServiceState,
    running: RunningMachines,
    version: int,
    former: Sequence[type[StateMachine]],
    known: Lowered,
) -> ServiceState:
    """Convert the state of running state machines for a lower version; see `lower`.

    Args:
        former: State machines of that version, if this process has them; see `_with_former`.
        known: Tables that have been converted before; it gets the present ones.
    """
    machines, lost, has_tables = [], [], reads_tables(state.tables_since, version)
    for machine, codec in zip(state.machines, running.codecs, strict=True):
        down, up = (Migration.of(codec.cls, which, version) for which in ("to_version", "from_version"))
        rows: dict[str, tuple[RowMigration, LiveAttribute]] = {}
        for name, migration in row_migrations(codec.cls, version).items():
            table, is_lossy = migration.lower_rows(running.tables()[machine.name, name], known)
            rows[name] = migration, table
            lost += [f"{machine.name}.{name}"] * is_lossy

        step = partial(_lower, machine, codec, down, up, rows, has_tables)
        lowered, names = _with_former(step, former if down or up else (), machine.name)
        machines.append(lowered)
        lost.extend(names)
    return state._replace(machines=machines, lost=sorted(set(lost)))


def _lower(
    machine: MachineState,
    codec: StateCodec,
    down: Migration | None,
    up: Migration | None,
    rows: Mapping[str, tuple[RowMigration, LiveAttribute]],
    has_tables: bool,
    shape: type | None,
) -> tuple[MachineState, list[str]]:
    return lower(machine, codec, _shaped(down, shape), _shaped(up, shape), rows=rows, has_tables=has_tables)


def continue_state(
    state: ServiceState, running: RunningMachines, version: int, former: Sequence[type[StateMachine]]
) -> tuple[list[Converted], list[str]]:
    """Let the state machines of a version continue a state.

    Args:
        former: As for `lower_state`, of the version whose state it is.

    Returns:
        The new state machines, and everything that was lost.
    """
    sources = _match(state, running.classes)
    converted: list[Converted] = []
    for codec, source in zip(running.codecs, sources, strict=True):
        if source is None:
            converted.append(Converted(codec.cls(), {}, []))
            continue
        up = Migration.of(codec.cls, "from_version", state.version)
        rows = row_migrations(codec.cls, state.version) if state.version < version else {}
        converted.append(
            _with_former(
                lambda shape: convert(source, codec, _shaped(up, shape), rows),  # noqa: B023  # called at once
                former if up else (),
                source.name,
            )
        )
    successors = {source.name: cls for cls, source in zip(running.classes, sources, strict=True) if source}
    lost = [*state.lost, *(name for one in converted for name in one.lost)]
    for machine in state.machines:
        for name, it in machine.attributes.items() if machine.name not in successors else ():
            if name not in machine.derived and not it.facts.is_initial:
                lost.append(f"{machine.name}.{name}")
    running.install(
        [one.machine for one in converted],
        {successors[it.name]._spec.name: it.random for it in state.machines if it.name in successors},
    )
    running.tables_since = state.tables_since if 0 < state.tables_since < version and running.tables() else 0
    running.exact_since = state.exact_since if state.exact_since < version else 0
    running.got_timer_rows = reads_tables(state.exact_since, version)
    lost.extend(_continue_timers(state, running, successors))
    # What the lower version did at its start is part of the state already.
    started = successors.keys() if version < state.version else successors.keys() & state.started
    running.schedule_starts({successors[name]._spec.name for name in started})
    return converted, sorted(set(lost))


# fault: converted-state-has-no-digest
def converted_digest(running: RunningMachines, converted: Sequence[Converted]) -> int:
    """Compute the digest of the result of `continue_state`; attributes of an equal type are not encoded again."""
    facts = {
        f"{codec.cls._spec.name}.{name}": found
        for codec, one in zip(running.codecs, converted, strict=True)
        for name, found in summarize(codec, one.machine, one.unchanged).items()
    }
    randoms = {
        cls._spec.name: it.random.state for cls, it in zip(running.classes, running.contexts, strict=True)
    }
    return digest_of(facts, randoms, running.timers.save(has_rows=running.got_timer_rows))


@contextmanager
def converting(old: int, new: int, position: Position, *, has_guard: bool, is_exact: bool) -> Iterator[None]:
    """Run a conversion under the determinism guard.

    Args:
        is_exact: Whether the epoch of the old state has exact decimals. The next one gets its rules only afterwards.

    Raises:
        HandoverError: The conversion has failed.
    """
    what = f"version {new} cannot continue the state of version {old} at position {position}"
    try:
        with _guard.watching() if has_guard else nullcontext(), limited_decimals(is_exact):
            yield
    except MisuseError as error:
        which = f"from_version={old}" if new > old else f"to_version={new}"
        advice = (
            f"; convert it in a method of version {max(old, new)} that is marked with `@migrates({which})`"
        )
        if isinstance(error, MisfitError) and error.table:
            advice += f'; with `table="{error.table}"`, it converts each row before the pause'
        raise HandoverError(
            f"{what}: {error}{advice if isinstance(error, MisfitError) and new != old else ''}",
            position=position,
        ) from error
    except _guard.LeakError as error:
        raise HandoverError(
            f"{what}: the conversion used {error.name}, which differs between replicas", position=position
        ) from None
    except Exception as error:
        raise HandoverError(f"{what}: {describe_exception(error)}", position=position) from error


def _match(state: ServiceState, classes: Sequence[type[StateMachine]]) -> list[MachineState | None]:
    """Return the state that each class continues. Invariant: no state is continued twice."""
    left = {machine.name: machine for machine in state.machines}
    sources = [left.pop(cls._spec.name, None) for cls in classes]
    for index, cls in enumerate(classes):
        if sources[index] is None:
            up = Migration.of(cls, "from_version", state.version)
            names = [it.name for it in left.values() if it.former_name == cls._spec.name]
            sources[index] = left.pop(names[0] if names else up.former_name if up else "", None)
    return sources


def _continue_timers(
    state: ServiceState, running: RunningMachines, successors: Mapping[str, type[StateMachine]]
) -> Iterator[str]:
    """Load the timers that have a method, and yield the names of the others."""
    timers = []
    for timer in state.timers.listed:
        owner = state.machines[timer.machine].name
        if owner in successors and timer.name in successors[owner]._spec.timers:
            timers.append(timer)
        # fault: pending-timer-is-dropped-silently
        elif timer.name != START:
            yield f"pending timers {owner}.{timer.name}"
    saved, old_names = state.timers._replace(listed=timers), [it.name for it in state.machines]
    names = [successors[name]._spec.name if name in successors else "" for name in old_names]
    running.load_timers(saved, old_names, names)
    running.check_timers(saved, old_names, names)
    for timer in {(it.machine, it.name): it for it in timers}.values():
        owner = state.machines[timer.machine].name
        held = state.timer_versions.get(timers_name(owner, timer.name), {})
        declared = running.message_versions.get(timers_name(successors[owner]._spec.name, timer.name), {})
        if why := compare_versions(held, declared):
            raise MisuseError(
                f"{why}; keep the method and the old class for these timers, and give the new timers another name",
                path=f"{successors[owner].__qualname__}: pending timer {timer.name!r}",
            )


def _shaped(migration: Migration | None, shape: type | None) -> Migration | None:
    return migration if migration is None or shape is None else migration._replace(shape=shape)


def _with_former[T](step: Callable[[type | None], T], former: Sequence[type[StateMachine]], name: str) -> T:
    """Run a step with the declared `before`; if it fails, with the real state machine of that name, if there is one.

    Methods written for earlier releases need the real one. Trying the declared one first gives the same result as an
    export would, whenever that succeeds. A step only reads the state, so it can be repeated.
    """
    real = next((SEPARATE.get(cls, cls) for cls in former if cls._spec.name == name), None)
    if real is not None:
        with suppress(Exception):
            return step(None)
    return step(real)
