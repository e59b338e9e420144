"""Gives running state machines the state of a snapshot: all of it, or none.

Invariant: a load loses nothing, and in the version that has saved the snapshot it reproduces the digest. Another
version may add to the state, since nobody compares its digests with those of the first.

The evidence is the snapshot itself. It has each attribute as the digest covers it, or in the exact form. So the loaded
state is encoded again and compared, which works for the snapshots of all releases.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

import msgspec

from sequencer._problems import Problem, Step
from sequencer._text._quotes import describe_exception
from sequencer.state_machine._attribute_names import is_own_attribute
from sequencer.state_machine._changes import Change, CheckingForm, Kind, find_changes
from sequencer.state_machine._codec._kept import Kept, KeptAttributes, is_same, split_attributes
from sequencer.state_machine._codec._plain_form import encode_plain
from sequencer.state_machine._codec._round_trip import Fields, Items, shapes_in
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine._errors import MisuseError, UnfitSnapshotError, UnkeptStateError
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._running_machines import RunningMachines
from sequencer.state_machine._snapshot import ExactBody, kept_machines, load_tables
from sequencer.state_machine._table_conversion import table_changes
from sequencer.state_machine._timers import SavedTimers, timers_name
from sequencer.state_machine.versions import LogVersion

_DECLARE = "If the code still sets this attribute, declare it in the class."
_RESTORE_ALL = "If the code has not changed, correct `restore`: `snapshot` must then return what it has got."


def load_state(running: RunningMachines, body: ExactBody, *, version: int) -> None:
    """Replace the state machines, their random numbers and their timers by those of a snapshot.

    Args:
        version: Version of the running code.

    Raises:
        UnfitSnapshotError: The code would get another state. The state machines must not be used.
    """
    saved_by = LogVersion.read(body.version).version
    try:
        # fault: renamed-attribute-is-dropped
        changes = _load(running, body)
        found = next((one for one in changes if one.kind.loses or saved_by == version), None)
    except MisuseError as error:
        raise _refusal(running, body, version, error.path, error._why) from error
    if found is not None:
        raise _refusal(running, body, version, found.path, f"it {found.kind.value}")
    if saved_by == version and (lost := [one for one in body.handled if one not in running.routes.messages]):
        why = "the code has lost its handler, so these messages would get neither an answer nor a notice"
        raise _refusal(running, body, version, f"schema {lost[0]}", why)


def check_loadable(running: RunningMachines) -> None:
    """Check that the same code would load all attributes again; otherwise a snapshot would be of no use.

    Raises:
        UnkeptStateError: It would not.
    """
    for machine, codec in zip(running.machines, running.codecs, strict=True):
        for name in () if codec.has_hooks else _foreign(codec, vars(machine)):
            raise UnkeptStateError(
                "declare it in the class, so that snapshots can restore it", path=codec.path(name)
            )


def _load(running: RunningMachines, body: ExactBody) -> Iterator[Change]:
    """Load the state, and yield what has changed on the way. The state is loaded once all changes are taken."""
    own, names = [cls._spec.name for cls in running.classes], [one.name for one in body.machines]
    yield from (Change(name, Kind.LOST) for name in names if name not in own)
    tables = load_tables(body)
    forms = {one.name: one.attributes for one in kept_machines(body, tables)}
    saved = {name: split_attributes(form)[0] for name, form in forms.items()}
    machines = []
    for name, codec in zip(own, running.codecs, strict=True):
        yield from (Change(codec.path(one), Kind.LOST) for one in _foreign(codec, saved.get(name, ())))
        machines.append(_decode(codec, forms[name]) if name in forms else codec.cls())
    running.install(machines, {one.name: one.random for one in body.machines})
    running.tables_since, running.exact_since = body.tables_since, body.exact_since
    timers = SavedTimers.of(body, tables)
    running.load_timers(timers, names)
    running.check_versions(body.versions, (timers_name(names[it.machine], it.name) for it in timers.listed))
    for name, codec, machine in zip(own, running.codecs, machines, strict=True):
        yield from (
            _machine_changes(codec, machine, saved[name]) if name in saved else [Change(name, Kind.ADDED)]
        )
    yield from _timer_changes(running, timers, names)
    yield from (Change(name, Kind.MOVED) for name, other in zip(own, names, strict=False) if name != other)


def _foreign(codec: StateCodec, names: Iterable[str]) -> list[str]:
    """Return the names that are no attributes of a state machine."""
    if not (undeclared := sorted(name for name in names if not codec.is_declared(name))) or codec.has_hooks:
        return undeclared
    shapes = chain.from_iterable(shapes_in(codec.shape(name)) for name in codec.types)
    fields = {field for shape in shapes if isinstance(shape, Fields) for field in shape.fields}
    return [name for name in undeclared if not is_own_attribute(codec.cls, name, fields)]


def _decode(codec: StateCodec, saved: KeptAttributes) -> StateMachine:
    for name in sorted((codec.tables.keys() ^ saved.tables.keys()) & split_attributes(saved)[0].keys()):
        raise MisuseError("it is a table only in this code or only in the snapshot", path=codec.path(name))
    try:
        return codec.decode(saved, is_whole=True)
    except MisuseError, MemoryError:
        raise
    except Exception as error:  # constructors of fields and enums, or the class's own `restore`
        why = f"its saved state cannot be restored ({describe_exception(error)})"
        raise MisuseError(why, path=codec.cls.__qualname__) from error


def _machine_changes(codec: StateCodec, machine: StateMachine, saved: dict[str, Kept]) -> Iterator[Change]:
    values = codec.values(machine)
    for name, (data, is_exact, table) in saved.items():
        path = codec.path(name)
        if name not in values:
            yield Change(path, Kind.LOST)
            continue
        if table is None:
            changes = (_exact_changes if is_exact else _plain_changes)(codec, name, values[name], data)
        else:
            changes = table_changes(table, codec.tables[name], values[name])
        yield from (Change(path + one.path, one.kind) for one in changes)
    # Digests do not cover attributes in slots, and release 0.1.0 did not save them.
    covered = values.keys() if codec.has_hooks else vars(machine).keys()
    yield from (Change(codec.path(name), Kind.ADDED) for name in sorted(covered - saved.keys()))


def _plain_changes(
    codec: StateCodec, name: str, found: object, data: bytes | msgspec.Raw
) -> Iterator[Change]:
    if is_same(again := codec.plain(name, found), data):
        return
    yield from find_changes(bytes(data), again or encode_plain(found, has_sets=True))
    # The items of a `frozenset` that is a key have the order of their process.
    if again is None or not any(
        isinstance(one, Items) and one.cls is frozenset for one in shapes_in(codec.shape(name))
    ):
        yield Change("", Kind.MOVED)


def _exact_changes(
    codec: StateCodec, name: str, found: object, data: bytes | msgspec.Raw
) -> Iterator[Change]:
    if is_same(codec.keep_one(name, found, is_sparse=True).data, data):
        return
    form = CheckingForm(codec.shape(name))
    form.read(bytes(data), found)
    yield from sorted(form.changes.values(), key=lambda change: not change.kind.loses)
    if codec.plain(name, found) is None:
        # The digest covers the exact form then, with the modules of its classes.
        yield Change("", Kind.MOVED)


def _timer_changes(running: RunningMachines, timers: SavedTimers, names: Sequence[str]) -> Iterator[Change]:
    """Yield the fields that the methods of pending timers would not get. The payloads themselves stay as they are."""
    indexes = {cls._spec.name: index for index, cls in enumerate(running.classes)}
    payloads = (
        (owner, one.name, payload)
        for one in timers.listed
        for owner in (names[one.machine],)
        for payload in timers.unchecked(owner, one, running.payloads[indexes[owner]][one.name])
    )
    for owner, name, payload in dict.fromkeys(payloads):
        declared = running.payloads[indexes[owner]][name]
        try:
            again = msgspec.msgpack.encode(running.routes.timers[indexes[owner], name][1](payload))
        except msgspec.MsgspecError:
            # Unchanged code can schedule such a payload too. The service halts at that timer, and loses nothing.
            continue
        # The payload may be of a subclass with more fields, which the method has never got.
        if again != payload and not (isinstance(declared, type) and type.__subclasses__(declared)):
            changes = find_changes(payload, again, timers_name(owner, name))
            yield from (one for one in changes if one.kind is Kind.LOST)


def _refusal(
    running: RunningMachines, body: ExactBody, version: int, path: str, why: str
) -> UnfitSnapshotError:
    saved_by = LogVersion.read(body.version).version
    text = f"{why.rstrip('.')}. The snapshot of position {body.position} is not loaded, and stays as it is."
    if saved_by == version:
        steps = [
            "Start the previous code again.",
            f"Then deploy the change as a higher version than {version}, whose `@migrates` method converts the state.",
        ]
    else:
        steps = [
            f"Version {saved_by} has saved it. Start this code without that snapshot: as a canary, whose `@migrates` "
            "method converts the state, or from the log."
        ]
    for codec in running.codecs:
        owner, _, name = path.partition(f"{codec.cls.__qualname__}.")
        if not owner and name and codec.has_hooks:
            steps.append(_RESTORE_ALL)
        elif not owner and name.isidentifier() and not codec.is_declared(name):
            steps.append(_DECLARE)
    facts = {"path": path, "position": body.position, "saved_by": saved_by}
    return UnfitSnapshotError(Problem("snapshot_unfit", text, facts, tuple(map(Step, steps))), path=path)
