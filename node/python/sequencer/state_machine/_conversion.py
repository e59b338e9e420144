"""Converts the state of one state machine for another version. The higher version does it in both directions.

1. Attributes are matched by name, and decoded by the types that the continuing version declares. One that does not fit
   is an error, unless a method marked with `@migrates` assigns it. So is one that holds another version of a message,
   until the method has replaced each such message.
2. That method gets the attributes of the lower version in `before`, whose annotation declares their types.
3. An attribute or a field that holds something, and that neither the continuing version nor the method takes, is lost.
   So is a value that a `__post_init__` changes while it is decoded.
4. On the way down, the higher version converts the result up again. An attribute that comes back changed is lost as
   well. One that comes back equal without being passed on is derived from others, so dropping it is no loss.

Invariants: the source is only read. The result equals the state that a snapshot of the continuing version restores.
"""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from sequencer._annotations import method_hints
from sequencer._system._migration_times import timing_migration
from sequencer.state_machine._attributes import (
    Attribute,
    LiveAttribute,
    MisfitError,
    SavedAttribute,
    decode_attribute,
    untyped_attribute,
)
from sequencer.state_machine._codec._declared_state import declared_types, holder
from sequencer.state_machine._codec._kept import is_empty
from sequencer.state_machine._codec._outline import (
    built_in_type,
    compare_versions,
    describe,
    message_versions,
)
from sequencer.state_machine._codec._round_trip import ATOMS
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine._draft import Draft
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._guard import LeakError
from sequencer.state_machine._instance_check import misfit
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._post_init import REWRITTEN
from sequencer.state_machine._row_migrations import RowMigration
from sequencer.state_machine._table_types import is_table


class MachineState(NamedTuple):
    """State of one state machine, on its way to another version."""

    name: str
    attributes: Mapping[str, Attribute]
    deleted: Collection[str]
    """Attributes that `__init__` sets, and that were deleted later."""
    random: int
    former_name: str = ""
    """Name that the state machine may have in the lower version."""
    derived: Collection[str] = ()
    """See rule 4."""


class Converted(NamedTuple):
    """State machine of the continuing version."""

    machine: StateMachine
    unchanged: dict[str, Attribute]
    """Attributes of the source that no migration has touched."""
    lost: list[str]


class Migration(NamedTuple):
    """Method marked with `@migrates`, and the class that declares the attributes of the lower version."""

    method: Callable[..., None]
    shape: type | None

    @classmethod
    def of(cls, machine: type[StateMachine], which: str, version: int) -> Migration | None:
        """Return the method with `from_version` or `to_version` for a version; None if there is none."""
        name = machine._spec.migrations.get((which, version))
        return None if name is None else cls(getattr(machine, name), _shape_in(getattr(machine, name)))

    @property
    def former_name(self) -> str:
        """Name of the state machine that the annotation names; empty if it names none."""
        return str(getattr(getattr(self.shape, "_spec", None), "name", ""))


def _shape_in(method: Callable[..., None]) -> type | None:
    """Return the class in the annotation of `before`; None if there is none, or only for type checkers."""
    try:
        shape = method_hints(method).get("before")
    except NameError, AttributeError:
        return None
    return shape if isinstance(shape, type) and shape not in (Any, object, StateMachine) else None


def declares_shapes(machine: type[StateMachine]) -> bool:
    """Return whether all methods marked with `@migrates` have a class in the annotation of `before`."""
    return all(_shape_in(getattr(machine, name)) for name in machine._spec.migrations.values())


def _codec_for(shape: type | None, assumed: Mapping[str, Any]) -> StateCodec:
    """Return the codec for `before`, with assumed types for the attributes that its class does not declare."""
    if shape is not None and issubclass(shape, StateMachine):
        codec = StateCodec(shape, {name: it for name, it in assumed.items() if not is_table(it)})
    else:
        types = {**assumed, **({} if shape is None else declared_types(shape))}
        tables = [(name, it) for name, it in types.items() if is_table(it)]
        codec = StateCodec(holder("before" if shape is None else shape.__name__, *tables), types)
    codec.learn(codec.cls())
    return codec


def _assumed_types(attributes: Mapping[str, Attribute], own: StateCodec) -> dict[str, Any]:
    """Return the types that need no declaration: those that this version has as well, and built-in ones."""
    found = {}
    for name, attribute in attributes.items():
        text = (
            describe(attribute.codec.shape(name))
            if isinstance(attribute, LiveAttribute)
            else attribute.facts.type
        )
        if name in own.types and text == describe(own.shape(name)):
            found[name] = own.types[name]
        elif (built_in := built_in_type(text)) is not None:
            found[name] = built_in
    return found


def _takes(codec: StateCodec, name: str, attribute: Attribute) -> bool:
    """Return whether a version has an attribute.

    The code may set one that it does not declare. But the search for those also finds fields of other objects, so it
    does not count for an attribute that the other version had to declare.
    """
    is_set_later = not attribute.is_declared or hasattr(codec.cls, name)
    return codec.is_declared(name) or (is_set_later and codec.may_have(name))


def _for_class(codec: StateCodec, attributes: Mapping[str, Attribute]) -> dict[str, Attribute]:
    """Return the attributes that `before` can have: a class with `restore` takes only the result of `snapshot`."""
    return {name: it for name, it in attributes.items() if name in codec.types or not codec.has_hooks}


def _run(migration: Migration, own: Draft, before: Draft) -> None:
    with own.watched() as machine, before.watched() as other:
        try:
            with timing_migration(migration.method.__qualname__, is_way_back=not own.is_target):
                migration.method(machine, before=other)
        except (MisfitError, AttributeError) as error:
            if isinstance(error, AttributeError) and error.obj is not other:
                raise
            raise MisuseError(
                f"{error}; the annotation of `before` must be a class that declares the attributes of the lower "
                "version with their types",
                path=migration.method.__qualname__,
            ) from error
    own.check()
    before.check()
    (own if own.is_target else before).check_messages(own.misread | before.misread)


def _settled(attribute: LiveAttribute, source: Attribute | None, draft: Draft) -> LiveAttribute:
    """Check an attribute that a migration has touched.

    Raises:
        MisuseError: The migration has left a value of another type in it, such as an object of the lower version.
    """
    shape, name = draft.codec.shape(attribute.name), attribute.name
    # A value that did not fit its declaration in the other version need not fit it in this one.
    was_odd = source is not None and name in draft.lost and source.kept.is_exact
    if attribute.kept.is_exact and not was_odd and (why := misfit(shape, [attribute.found])):
        raise MisuseError(f"the migration has assigned {why}", path=draft.codec.path(name))
    return attribute


def convert(
    state: MachineState, codec: StateCodec, migration: Migration | None, rows: Mapping[str, RowMigration]
) -> Converted:
    """Create a state machine that continues a state. Live attributes of equal types are moved, not copied.

    Raises:
        MisuseError: The state cannot be converted.
        Exception: The migration has failed.
    """
    unchanged = {name: it for name, it in state.attributes.items() if _takes(codec, name, it)}
    dropped = state.attributes.keys() - unchanged.keys() - set(state.derived)
    touched: dict[str, Attribute] = {}
    fields: dict[str, list[str]] = {}
    unread: dict[str, list[str]] = {}
    for name in sorted(rows.keys() & unchanged.keys()):
        unchanged[name], unread[name] = rows[name].raise_rows(unchanged[name], codec)
    deleted, used = set(state.deleted), set[str]()
    seen: dict[str, list[str]] = {}
    if migration is not None:
        own = Draft(codec, unchanged, is_target=True)
        old = _codec_for(migration.shape, _assumed_types(state.attributes, codec))
        before = Draft(old, _for_class(old, state.attributes), is_target=False)
        _run(migration, own, before)
        touched = {
            name: _settled(it, unchanged.get(name), own)
            for name, it in own.touched().items()
            if codec.may_have(name)
        }
        unchanged, used, seen = own.pending, before.read, before.lost
        fields = {name: lost for name, lost in own.lost.items() if name not in own.assigned}
        deleted = (deleted | set(codec.deleted(own.machine))) - touched.keys()
    machine = codec.cls()
    initial = dict(vars(machine))
    for name in deleted & initial.keys():
        delattr(machine, name)
    for name, attribute in sorted((unchanged | touched).items()):
        like = initial.get(name)
        if name in unchanged and isinstance(attribute, LiveAttribute) and attribute.moves_to(codec, like):
            codec.assign(machine, name, attribute.found)
            continue
        if name in unchanged and (
            why := compare_versions(attribute.versions, message_versions(codec.shape(name)))
        ):
            raise MisfitError(why, path=codec.path(name))
        try:
            found, lost = decode_attribute(attribute, codec, name, like)
        except MisfitError:
            # A method that fills a container item by item does not touch it if there are none.
            # fault: undecodable-attribute-is-reset
            if migration is None or not is_empty(attribute.kept.data):
                raise
        else:
            fields.setdefault(name, lost)
            codec.assign(machine, name, found)
    # fault: new-attribute-is-dropped-silently
    lost = [name for name in dropped - used if not state.attributes[name].facts.is_initial]
    lost += [name + field for name in fields.keys() - used for field in fields[name]]
    lost += [name + field for name, found in unread.items() for field in found]
    # The method may have taken a dropped field, but it cannot have known that a value was rewritten.
    decoded = (*fields.items(), *seen.items())
    lost += [name + field for name, found in decoded for field in found if field.endswith(REWRITTEN)]
    return Converted(machine, unchanged, [f"{state.name}.{name}" for name in lost])


def lower(
    state: MachineState,
    codec: StateCodec,
    down: Migration | None,
    up: Migration | None,
    *,
    rows: Mapping[str, tuple[RowMigration, Attribute]],
    has_tables: bool,
) -> tuple[MachineState, list[str]]:
    """Convert the state of this version for a lower one, as far as this version knows its attributes.

    The lower version gets every attribute that `down` leaves untouched, and decodes it or reports its loss.

    Args:
        rows: Tables that have been converted row by row, each with its migration.
        has_tables: Whether the lower version is known to read tables.

    Returns:
        The state, and the attributes that it has lost by rule 4.

    Raises:
        MisuseError: The state cannot be converted.
        Exception: The migration has failed.
    """

    def passable(attributes: Mapping[str, Attribute]) -> dict[str, Attribute]:
        return {
            name: it.without_table()
            if not has_tables and isinstance(it, LiveAttribute) and name in codec.tables
            else it
            for name, it in attributes.items()
        }

    converted = {**state.attributes, **{name: table for name, (_, table) in rows.items()}}
    if (migration := down or up) is None:
        return state._replace(attributes=passable(converted)), []
    old = _codec_for(migration.shape, {} if codec.has_hooks else codec.types)
    bare = _codec_for(migration.shape, {})
    before = Draft(old, _for_class(old, converted), is_target=True)
    replaced: dict[str, SavedAttribute] = {}
    if down is not None:
        _run(down, Draft(codec, state.attributes, is_target=False), before)
        for name, live in before.touched().items():
            if name in old.tables:
                replaced[name] = (
                    SavedAttribute(live.facts, live.kept)
                    if has_tables or name in bare.tables
                    else live.without_table()
                )
            elif name in before.assigned and name not in bare.types and type(live.found) not in ATOMS:
                replaced[name] = untyped_attribute(live.found, old.path(name))
            else:
                typed = LiveAttribute(bare, name, live.found) if name in before.assigned else live
                typed = _settled(typed, state.attributes.get(name), before)
                # The way up may change the value.
                replaced[name] = SavedAttribute(typed.facts, typed.kept)
            if name not in before.assigned and name in state.attributes:
                # A class without `@message` in `before` says nothing about the version of the values that it has read.
                replaced[name] = replaced[name].also_holding(state.attributes[name].versions)
    attributes = {**converted, **replaced}
    passed = {name: it for name, it in attributes.items() if name in replaced or bare.is_declared(name)}
    returned = {name: it for name, it in passed.items() if name not in rows}
    for name, (by_rows, _) in rows.items():
        with suppress(MisuseError, LeakError):
            is_replaced = name in replaced
            returned[name] = (
                by_rows.raise_rows(replaced[name], codec)[0] if is_replaced else state.attributes[name]
            )
    equal = _equal_after_return(
        state, Draft(codec, {}, is_target=True), returned, before, up, replaced.keys()
    )
    lost = [
        f"{state.name}.{name}"
        for name in replaced.keys() & state.attributes.keys() - equal
        if not state.attributes[name].facts.is_initial
    ]
    lowered = state._replace(
        attributes=passable(attributes),
        deleted=set(state.deleted) - replaced.keys(),
        former_name=migration.former_name,
        derived=equal - passed.keys() - before.read,
    )
    return lowered, lost


def _equal_after_return(
    state: MachineState,
    own: Draft,
    passed: Mapping[str, Attribute],
    before: Draft,
    up: Migration | None,
    replaced: Collection[str],
) -> set[str]:
    """Convert up again, and return the attributes that were converted on either way and have their old values."""
    own.pending = {name: it for name, it in passed.items() if _takes(own.codec, name, it)}
    before.is_target = False
    # If the way up fails, it proves nothing, and must not block the way down.
    with suppress(Exception, LeakError):
        if up is not None:
            _run(up, own, before)
        for name in replaced:
            own.load(name)
            own.read.add(name)
        return {
            name
            for name, live in own.touched().items()
            if name in state.attributes and live.summary.hash == state.attributes[name].facts.hash
        }
    return set()
