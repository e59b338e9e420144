"""Hands the state of one version of a service to the next one, at a `promote` frame.

Logs contain such switches, so their result must never change. `_transfer` converts the state at all other switches.

1. State machines are matched by their names. One that the old version lacks starts with the state that `__init__` sets.
2. Attributes are matched by their names as well, and restored by the types that the new version declares. Then the
   method marked with `@migrates` adjusts them. An attribute of another type is an error, unless the method sets it.
3. Timers and random numbers continue.

The values of attributes with equal types are moved, not copied, so the old version must not be used again.

Invariant: the result equals the state that a snapshot of the new version restores, so replicas that start from a
snapshot and replicas that ran through the promotion are the same.
"""

from sequencer.state_machine._attributes import LiveAttribute, decode_attribute, live_attributes
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine._machine import START, StateMachine
from sequencer.state_machine._row_migrations import row_migrations
from sequencer.state_machine._running_machines import RunningMachines
from sequencer.state_machine.versions import SEPARATE


def hand_over(before: RunningMachines, after: RunningMachines, *, old: int, new: int, is_exact: bool) -> None:
    """Continue the state of version `old`, whose epoch may be exact, with the state machines of version `new`.

    Raises:
        MisuseError: The new version cannot continue this state.
        Exception: A method marked with `@migrates` has failed.
    """
    sources = {
        machine._spec.name: (machine, codec, context.random.state)
        for machine, codec, context in zip(before.machines, before.codecs, before.contexts, strict=True)
    }
    machines: list[StateMachine] = []
    for cls, codec in zip(after.classes, after.codecs, strict=True):
        if cls._spec.name not in sources:
            machines.append(cls())
            continue
        source, source_codec, _ = sources[cls._spec.name]
        machines.append(_convert(source, source_codec, codec, old=old, new=new))
    after.install(machines, {name: random for name, (_, _, random) in sources.items()})
    since = before.tables_since or old
    after.tables_since = since if since < new and before.tables() and after.tables() else 0
    since = before.exact_since or old
    after.exact_since = since if since < new and is_exact else 0
    saved, names = before.timers.save(has_rows=is_exact), before.names
    starting = {cls._spec.name for cls in after.classes if START in cls._spec.timers}
    timers = [timer for timer in saved.listed if timer.name != START or names[timer.machine] in starting]
    after.load_timers(saved._replace(listed=timers), names)
    after.schedule_starts(names if new < old else before.started)


def _convert(
    source: StateMachine, source_codec: StateCodec, codec: StateCodec, *, old: int, new: int
) -> StateMachine:
    """Create the state machine of version `new` that continues one of version `old`."""
    up = codec.cls._spec.migrations.get(("from_version", old))
    down = source._spec.migrations.get(("to_version", new))
    tables = _converted_rows(source, source_codec, codec, old=old, new=new)
    if up is None and down is None and not tables:
        return codec.convert(source, source_codec, None)
    origin, target = _separate(source_codec), _separate(codec)
    if origin is not source_codec:
        source = origin.convert(source, source_codec, None)
    # The tables that were converted by rows are empty while the other attributes cross.
    held = {name: vars(source)[name] for name in tables}
    for name, found in held.items():
        vars(source)[name] = origin.tables[name].make() if name in origin.tables else type(found)()

    def migrate(made: StateMachine) -> None:
        vars(source).update(held)
        for name, attribute in tables.items():
            target.assign(made, name, decode_attribute(attribute, target, name, vars(made).get(name)).found)
        if up is not None:
            getattr(target.cls, up)(made, before=source)
        elif down is not None:
            getattr(source, down)(made)

    made = target.convert(source, origin, migrate)
    return made if target is codec else codec.convert(made, target, None)


def _converted_rows(
    source: StateMachine, source_codec: StateCodec, codec: StateCodec, *, old: int, new: int
) -> dict[str, LiveAttribute]:
    """Return the tables that the higher version converts by rows."""
    attributes = live_attributes(source_codec, source)
    if old < new:
        migrations = row_migrations(codec.cls, old).items()
        return {
            name: it.raise_rows(attributes[name], codec)[0] for name, it in migrations if name in attributes
        }
    migrations = row_migrations(source_codec.cls, new).items()
    return {name: it.lower_rows(it.down.source.keep(vars(source)[name]), {})[0] for name, it in migrations}


def _separate(codec: StateCodec) -> StateCodec:
    """Return the codec of the same state machine without classes of another version."""
    if codec.cls not in SEPARATE:
        return codec
    found = StateCodec(SEPARATE[codec.cls])
    found.learn(found.cls())
    return found
