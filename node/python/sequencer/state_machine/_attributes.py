"""One attribute on its way to another version, from a running state machine or from an export, and its strict decoding.

An attribute of a running state machine is encoded only when somebody needs its bytes, and at most once.
"""

from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Mapping
from functools import cached_property
from typing import Any, NamedTuple, cast

import msgspec

from sequencer._text._quotes import quoted
from sequencer.state_machine._codec._containers import restored
from sequencer.state_machine._codec._exact_form import ExactForm
from sequencer.state_machine._codec._kept import Kept, is_empty
from sequencer.state_machine._codec._outline import (
    UNDECLARED,
    Place,
    compare_outlines,
    describe,
    message_versions,
    outline,
    versions_of,
)
from sequencer.state_machine._codec._plain_form import UNSAVABLE, UNWRITABLE, encode_plain
from sequencer.state_machine._codec._round_trip import ATOMS, UNKNOWN, shapes_in
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine._codec._unions import is_blank
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._instance_check import misfit
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._post_init import WatchingForm, has_post_init, rewritten
from sequencer.state_machine._table_conversion import (
    read_plainly,
    read_table,
    table_from,
    table_outline,
    twin_of,
)
from sequencer.state_machine.expiring import ExpiringMap
from sequencer.state_machine.exports import AttributeFacts, ExportedAttribute, short_hash
from sequencer.state_machine.instances import NoFormError, instances_in
from sequencer.state_machine.tables import BaseTable

_ADAPTED = frozenset((defaultdict, OrderedDict, Counter, deque))
"""Containers whose form depends on what `__init__` assigns; see `_containers`."""
_SCALARS = frozenset((UNDECLARED, "None", "bool", "int", "float", "str", "bytes"))


class MisfitError(MisuseError):
    """The value of an attribute does not fit the type that another version declares."""

    table = ""
    """Name of the attribute, if it is a table in both versions."""


class SavedAttribute(NamedTuple):
    """Attribute of an export."""

    facts: ExportedAttribute
    kept: Kept

    @property
    def is_declared(self) -> bool:
        """See `ExportedAttribute`."""
        return self.facts.is_declared

    @property
    def versions(self) -> Mapping[int, int]:
        """See `ExportedAttribute`."""
        return self.facts.versions

    def also_holding(self, versions: Mapping[int, int]) -> SavedAttribute:
        """Return it with these versions of messages, for the schemas that its own type does not name."""
        held = {} if is_empty(self.kept.data) else {**versions, **self.facts.versions}
        return self._replace(facts=msgspec.structs.replace(self.facts, versions=held))


class LiveAttribute:
    """Attribute of a running state machine. Its value is only read.

    Args:
        kept: Its encoded form, if the caller has it.

    Raises:
        MisuseError: From the properties, if the value cannot be saved.
    """

    def __init__(self, codec: StateCodec, name: str, found: object, kept: Kept | None = None) -> None:
        self.codec = codec
        self.name = name
        self.found = found
        self.is_declared = codec.is_declared(name)
        self._kept = kept

    @property
    def kept(self) -> Kept:
        """Encoded form."""
        if self._kept is None:
            self._kept = self.codec.keep_one(self.name, self.found)
        return self._kept

    @cached_property
    def summary(self) -> AttributeFacts:
        """Type and hash. They take less time than `facts`, because the value is not compared with its type."""
        codec, name, kept = self.codec, self.name, self._kept
        data = codec.comparable(name, self.found) if kept is None or kept.is_exact else kept.data
        # A class attribute becomes state when a handler assigns it.
        initial = codec.values(codec.cls()).get(name, getattr(codec.cls, name, self))
        is_comparable = initial is not self and (name in codec.types or type(initial) in ATOMS)
        return AttributeFacts(
            type=describe(codec.shape(name)),
            hash=short_hash(memoryview(data)),
            is_initial=is_comparable
            and not _is_descriptor(initial)
            and codec.comparable(name, initial) == data,
        )

    @property
    def versions(self) -> dict[int, int]:
        """See `ExportedAttribute`."""
        return {} if is_unfilled(self.found) else message_versions(self.codec.shape(self.name))

    @cached_property
    def facts(self) -> ExportedAttribute:
        """Description for an export. That of a table lacks the outline, for which all rows may have to be read."""
        shape, (_, is_exact, table) = self.codec.shape(self.name), self.kept
        return ExportedAttribute(
            **msgspec.structs.asdict(self.summary),
            is_declared=self.is_declared,
            outline=outline(shape, [self.found], is_exact=is_exact) if table is None else (),
            classes=ExactForm(shape).class_names if is_exact else (),
            versions=self.versions,
        )

    def moves_to(self, codec: StateCodec, like: object) -> bool:
        """Return whether another version can use the value itself, because decoding would give an equal one.

        Args:
            like: Value that `__init__` of that version assigns.
        """
        if codec.has_hooks or self.codec.has_hooks or {type(self.found), type(like)} & _ADAPTED:
            return False
        if self.name in codec.tables and self.name in self.codec.tables:
            own, other = self.codec.tables[self.name], codec.tables[self.name]
            is_alike = message_versions(own.shape) == message_versions(other.shape)
            return is_alike and other.reads(own.keep(cast(BaseTable, self.found)))
        if self.name in codec.types or self.name in self.codec.types:
            return codec.types.get(self.name) == self.codec.types.get(self.name)
        return type(self.found) in ATOMS

    def without_table(self) -> SavedAttribute:
        """Return the attribute for a version that may not read tables: a table becomes a dict or an `ExpiringMap`."""
        if (table := self.kept.table) is None:
            return SavedAttribute(self.facts, self.kept)
        twin = LiveAttribute(
            self.codec.twin(self.name), self.name, twin_of(table, self.codec.tables[self.name])
        )
        # With the type of the twin, a comparison of hashes would take the new order of the keys for a loss.
        facts = msgspec.structs.replace(
            twin.facts, type=table.description, is_initial=self.summary.is_initial
        )
        return SavedAttribute(facts, twin.kept)


type Attribute = SavedAttribute | LiveAttribute


class Decoded(NamedTuple):
    """Value of an attribute in another version."""

    found: Any
    lost: list[str]
    """Filled fields that the type of that version lacks, as `.field`, and those that `_post_init` finds."""


def live_attributes(codec: StateCodec, machine: StateMachine) -> dict[str, LiveAttribute]:
    """Return the attributes of a running state machine, ordered by name."""
    return {name: LiveAttribute(codec, name, found) for name, found in sorted(codec.values(machine).items())}


def untyped_attribute(found: object, path: str) -> SavedAttribute:
    """Encode a value for a lower version whose type is not declared here; that version decodes it by its own.

    Raises:
        MisuseError: The value has no plain form.
    """
    try:
        data = encode_plain(found, has_sets=True)
    except (*UNSAVABLE, *UNWRITABLE) as error:
        raise MisuseError(f"it cannot be saved without a declared type: {error}", path=path) from error
    versions = versions_of({type(one) for one in instances_in(found)})
    facts = ExportedAttribute(type="", hash=short_hash(data), is_initial=False, versions=versions)
    return SavedAttribute(facts, Kept(data, is_exact=False))


def foreign_facts(attribute: Attribute, codec: StateCodec) -> ExportedAttribute | None:
    """Return the description of an attribute; None if it comes from this codec, so that nothing needs a comparison."""
    return None if isinstance(attribute, LiveAttribute) and attribute.codec is codec else attribute.facts


def decode_attribute(attribute: Attribute, codec: StateCodec, name: str, like: object) -> Decoded:
    """Decode an attribute by the type that a codec declares for it. The result shares nothing with the attribute.

    Invariant: the value keeps its meaning and is an instance of the declared type, or this is an error. Each filled
    field that it loses is named, and so is each one that a `__post_init__` changes.

    Args:
        like: Value that `__init__` assigns.

    Raises:
        MisfitError: The value does not fit.
        MisuseError: The attribute is live, and cannot be saved.
    """
    shape, (data, is_exact, table) = codec.shape(name), attribute.kept
    own = codec.tables.get(name)
    if own is not None and table is None:
        twin, lost = decode_attribute(attribute, codec.twin(name), name, None)
        try:
            return Decoded(table_from(twin, own), lost)
        except NoFormError as error:
            raise _misfit_error(quoted(error), codec.path(name)) from error
    facts = foreign_facts(attribute, codec) if own is None or table is None or not own.reads(table) else None
    if own is not None and table is not None and facts is None:
        return Decoded(own.make(table.rows), [])
    why, lost = "", list[str]()
    if facts is not None and name not in codec.types:
        if not _SCALARS.issuperset(facts.type.split(" | ")):
            why = f"it needs a declared type such as {facts.type or 'the one that the migration assigns'}"
    elif facts is not None:
        old = _outline_of(attribute)
        why, lost = compare_outlines(old, table_outline(own) if own else outline(shape, is_exact=is_exact))
    if not why:
        try:
            if table is not None:
                found = (
                    restored(read_plainly(table, shape, lost), like)
                    if own is None
                    else read_table(table, own, lost)
                )
                return Decoded(found, lost)
            if not is_exact:
                found = codec.plain_decoder(name).decode(data)
                lost += rewritten(bytes(data), found) if facts is not None and has_post_init(shape) else []
                return Decoded(found if codec.has_hooks else restored(found, like), lost)
            form = WatchingForm(shape, () if facts is None else facts.classes)
            found = form.read(bytes(data), like)
            lost += form.rewritten
            # With an equal type, a value that did not fit the declaration before need not fit it now.
            if facts is None or facts.type == describe(shape) or not (why := misfit(shape, [found])):
                return Decoded(found, lost)
        # Enums raise a ValueError for an unknown member, and structs a TypeError for a missing field.
        except (msgspec.MsgspecError, NoFormError, ValueError, TypeError) as error:
            why = quoted(error)
    raise _misfit_error(why, codec.path(name), "" if own is None else name)


def check_rows(attribute: Attribute, codec: StateCodec, name: str) -> list[str]:
    """Compare the outline of a table with that of a codec's table, and return the filled fields that this one lacks.

    Raises:
        MisfitError: Decoding would change the meaning of a row.
    """
    why, lost = compare_outlines(_outline_of(attribute), table_outline(codec.tables[name]))
    if why:
        raise _misfit_error(why, codec.path(name), name)
    return lost


def _outline_of(attribute: Attribute) -> tuple[Place, ...]:
    table = attribute.kept.table
    return attribute.facts.outline if table is None or table.own is None else table_outline(table.own, table)


def _misfit_error(why: str, path: str, table: str = "") -> MisfitError:
    error = MisfitError(f"its value does not fit the type in this version ({why})", path=path)
    error.table = table
    return error


def summarize(
    codec: StateCodec, machine: StateMachine, unchanged: Mapping[str, Attribute]
) -> dict[str, AttributeFacts]:
    """Describe the attributes of a converted state machine.

    Args:
        unchanged: Attributes that were decoded and not touched since. Those of an equal type keep their hashes.
    """
    found: dict[str, AttributeFacts] = {}
    for name, live in live_attributes(codec, machine).items():
        shape, source = codec.shape(name), unchanged.get(name)
        is_judged = codec.has_hooks or any(one.is_judged for one in shapes_in(shape))
        if (
            source is None
            or shape is UNKNOWN
            or is_judged
            or name in codec.tables
            or source.facts.type != describe(shape)
        ):
            found[name] = live.summary
        else:
            found[name] = source.facts
    return found


def is_unfilled(found: object) -> bool:
    """Return whether a value is None or an empty container, so that it holds no message."""
    if isinstance(found, BaseTable):
        return not found._rows()
    return not found.stored if isinstance(found, ExpiringMap) else is_blank(found)


def _is_descriptor(found: object) -> bool:
    return hasattr(type(found), "__get__")
