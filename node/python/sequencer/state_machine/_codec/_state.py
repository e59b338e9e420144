"""Encodes the state of a state machine, and restores it.

Each attribute is encoded separately, under its name. Attributes that are declared in the class are restored by their
declared type; all others are plain values. Three rules keep this correct:

1. There is only one reference to each mutable object. If two attributes share an order, each gets its own copy when the
   state is restored, and the next change to one is missing in the other.
2. Equal states give equal bytes, so that digests can be compared. Digests equal those of earlier releases: they cover
   the plain form of each attribute (see `_plain_form`), and the exact form of attributes without a plain one.
3. State is restored unchanged, or the snapshot is refused. If the plain form would change an attribute, the snapshot
   contains the exact form instead; see `_exact_form`. `_loading` refuses a snapshot that changed code would alter.

A table stands among the attributes as its summary, and its rows are kept beside them.
"""

import typing
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from typing import Any

import msgspec
from msgspec.msgpack import Decoder, Encoder

from sequencer._text._quotes import quoted
from sequencer.state_machine._assignments import assigned_by
from sequencer.state_machine._attribute_names import attribute_names
from sequencer.state_machine._codec._containers import content_of, restored
from sequencer.state_machine._codec._declared_state import (
    SAVED,
    holder,
    inspect_declared,
    inspect_type,
    slots_of,
)
from sequencer.state_machine._codec._exact_form import FREE, ExactForm
from sequencer.state_machine._codec._float_repair import with_whole_numbers
from sequencer.state_machine._codec._kept import (
    Kept,
    KeptAttributes,
    is_empty,
    is_same,
    join_attributes,
    split_attributes,
)
from sequencer.state_machine._codec._pieces import Pieces, map_of
from sequencer.state_machine._codec._plain_form import UNSAVABLE, UNWRITABLE, decoder_of, encode_plain
from sequencer.state_machine._codec._round_trip import (
    ATOMS,
    UNKNOWN,
    Leaf,
    Reached,
    ReachedPastClocks,
    Shape,
    SharedError,
    shapes_in,
)
from sequencer.state_machine._codec._sharing import CONTAINERS, PLAIN, check_reached_once
from sequencer.state_machine._codec._sparse_form import SparseForm
from sequencer.state_machine._codec._unions import blank_type, is_blank, union_members
from sequencer.state_machine._errors import MisuseError, UnkeptStateError
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._table_conversion import read_plainly, read_table, table_from
from sequencer.state_machine._table_types import tables_of
from sequencer.state_machine.instances import NoFormError, field_names
from sequencer.state_machine.tables import BaseTable

_Reached = dict[int, str]
_ADAPTED = {defaultdict, OrderedDict, Counter, deque}
"""Containers whose form depends on what `__init__` assigns; see `_containers`."""


class StateCodec:
    """Encodes and decodes the state of one class of state machines.

    Args:
        assumed: Types of attributes that the class does not declare.

    Attributes:
        has_hooks: Whether the class defines `snapshot` and `restore`. Then its state is the single attribute `SAVED`.
        types: Types of the attributes, by name.
        tables: Those of the tables among them.

    Raises:
        MisuseError: A declared type cannot be saved.
    """

    def __init__(self, cls: type[StateMachine], assumed: Mapping[str, Any] | None = None) -> None:
        self.cls = cls
        self.has_hooks = hasattr(cls, "snapshot")
        self.tables = tables_of(cls)
        inspected = inspect_declared(typing.cast(type, cls))
        if assumed and not self.has_hooks:
            inspected = {
                name: inspect_type(it, self.path(name))
                for name, it in assumed.items()
                if name not in inspected
            } | inspected
        self.types = {name: one.annotation for name, one in inspected.items()}
        types = {name: one.found for name, one in inspected.items()}
        self._with_sets = {name for name, found in types.items() if found.has_sets}
        # Sets in structs have no plain form, because `msgspec` does not sort them.
        self._exact_only = {name for name, found in types.items() if found.has_sets_in_classes}
        self._shapes = {name: one.shape for name, one in inspected.items()}
        self._forms = {
            name: ExactForm(shape, is_typed=name not in self._exact_only)
            for name, shape in self._shapes.items()
        }
        self._with_unions = {name for name, shape in self._shapes.items() if union_members(shape)}
        self._with_floats = {name for name, shape in self._shapes.items() if _has_floats(shape)}
        self._slots = [] if self.has_hooks else slots_of(cls)
        self._known_names = attribute_names(cls)
        self._initial: dict[str, Any] = {}

    def learn(self, machine: StateMachine) -> None:
        """Record what `__init__` has assigned, before anything changes it."""
        self._initial = {} if self.has_hooks else {name: _emptied(it) for name, it in vars(machine).items()}

    def encode(self, machine: StateMachine) -> Pieces:
        """Encode the state for a digest.

        Values that cannot be saved are left out: a snapshot reports them, and they must not stop the service before.
        """
        encoded: dict[str, bytes] = {}
        for name, found in sorted(self._values(machine).items()):
            try:
                self._check_is_declared(name, found)
                encoded[name] = self.plain(name, found) or self._exact(name, found)
            except MisuseError:
                # Invariant: digests contain this text, so it never changes.
                encoded[name] = _ENCODER.encode("cannot be kept")
        return map_of(encoded)

    def keep(
        self,
        machine: StateMachine,
        reached: _Reached | None = None,
        *,
        omitted: Collection[str] = (),
        is_sparse: bool = False,
    ) -> KeptAttributes:
        """Encode the state for a snapshot.

        Args:
            reached: Mutable objects of the service's other state machines, to check rule 1; this call adds those of
                this one. None disables the check.
            omitted: Attributes to leave out.
            is_sparse: Whether the bytes may differ from those of earlier releases; see `_sparse_form`.

        Raises:
            MisuseError: Two attributes share an object, or a type cannot be saved.
        """
        values = self.values(machine)
        # Attributes in slots come last, as in the snapshots of earlier releases.
        names = sorted(values.keys() - omitted, key=lambda name: (name in self._slots, name))
        kept = {name: self.keep_one(name, values[name], reached, is_sparse=is_sparse) for name in names}
        return join_attributes(kept, self.deleted(machine))

    def keep_one(
        self, name: str, found: object, reached: _Reached | None = None, *, is_sparse: bool = False
    ) -> Kept:
        """Encode one attribute for a snapshot; see `keep`."""
        if name in self.tables:
            table = self.tables[name].keep(typing.cast(BaseTable, found))
            return Kept(table.summary, is_exact=False, table=table)
        if name not in self._slots:
            self._check_is_declared(name, found)
            data = self.plain(name, found) if self._comes_back(name, found, reached) else None
            if data is not None and self._is_accepted(name, data):
                return Kept(data, is_exact=False)
            if is_sparse and name in self._forms and not self._forms[name].is_judged:
                # The exact form below explains a failure.
                with suppress(MisuseError):
                    if self.plain(name, found) is not None:
                        return Kept(self._exact(name, found, SparseForm(self._shapes[name])), is_exact=True)
        return Kept(self._exact(name, found), is_exact=True)

    def comparable(self, name: str, found: object) -> bytes:
        """Encode one attribute so that equal values give equal bytes in all versions that declare an equal type."""
        if name not in self._slots:
            self._check_is_declared(name, found)
            if (data := self.plain(name, found)) is not None:
                return data
        return self._exact(name, found, ExactForm(self.shape(name), is_typed=False, has_names=False))

    def values(self, machine: StateMachine) -> dict[str, Any]:
        """Return the attributes that make up the state, by name."""
        slots = {name: getattr(machine, name) for name in self._slots if hasattr(machine, name)}
        return self._values(machine) | slots

    def deleted(self, machine: StateMachine) -> list[str]:
        """Return the attributes that `__init__` sets, and that the state machine no longer has."""
        return sorted(self._initial.keys() - vars(machine).keys())

    def shape(self, name: str) -> Shape:
        """Return the declared type of an attribute."""
        return self._shapes.get(name, UNKNOWN)

    def plain_decoder(self, name: str) -> Decoder[Any]:
        """Return the decoder for the plain form of an attribute."""
        if name in self._with_unions:
            return decoder_of(blank_type(self._shapes[name]))
        return decoder_of(self.types.get(name, Any))

    def is_declared(self, name: str) -> bool:
        """Return whether the class declares an attribute, or `__init__` sets it."""
        return name in self.types or name in self._initial or name in self._slots

    def may_have(self, name: str) -> bool:
        """Return whether a snapshot restores an attribute of this name."""
        return self.is_declared(name) or (not self.has_hooks and name in self._known_names)

    def twin(self, name: str) -> StateCodec:
        """Return the codec of a class that has a `dict` or an `ExpiringMap` in place of a table."""
        return StateCodec(holder(self.cls.__qualname__), {name: self.tables[name].twin})

    def decode(
        self, saved: KeptAttributes, *, unread: dict[str, str] | None = None, is_whole: bool = False
    ) -> StateMachine:
        """Create a state machine with this state; all other attributes are as `__init__` sets them.

        Args:
            unread: If given, attributes of another type stay as `__init__` sets them. It receives the reason for each
                of them, by name, except for empty containers, which lose nothing.
            is_whole: Whether to assign all attributes. Otherwise those that the class lacks are dropped.

        Raises:
            MisuseError: The state does not match the declared types.
        """
        machine = self.cls()
        initial = vars(machine)
        kept, deleted = split_attributes(saved)
        for name in initial.keys() & deleted:
            delattr(machine, name)
        for name, one in kept.items():
            if not (is_whole or name in self.types or name in initial or name in self._known_names):
                continue
            try:
                found = self._read(name, one, initial.get(name))
            except (msgspec.MsgspecError, NoFormError) as error:
                if unread is not None:
                    if not is_empty(one.data):
                        unread[name] = quoted(error)
                    continue
                raise MisuseError(
                    f"the snapshot contains another type ({quoted(error)}); "
                    "keep the declared type, or define `snapshot` and "
                    "`restore`",
                    path=self.path(name),
                ) from error
            self.assign(machine, name, found)
        return machine

    def assign(self, machine: Any, name: str, found: object) -> None:  # noqa: ANN401  # it may have `restore`
        """Give a state machine the decoded value of an attribute."""
        if self.has_hooks:
            machine.restore(found)
        elif name in self.tables:
            object.__getattribute__(machine, "__dict__")[name]._load(typing.cast(BaseTable, found)._rows())
        else:
            setattr(machine, name, found)

    def convert(
        self,
        machine: StateMachine,
        source: StateCodec,
        migrate: Callable[[StateMachine], None] | None,
    ) -> StateMachine:
        """Create a state machine with the state of a previous version; see `_handover`.

        Args:
            machine: State machine of the previous version; it must not be used again.
            source: Codec of its class.
            migrate: Adjusts the new state machine.

        Raises:
            MisuseError: The state cannot be converted.
        """
        moved = {name: found for name, found in vars(machine).items() if self._moves(name, found, source)}
        unread: dict[str, str] = {}
        made = self.decode(source.keep(machine, omitted=moved), unread=None if migrate is None else unread)
        # A function may set an attribute of this name for the previous version. Without a type, this one lacks it.
        known = self.types.keys() | self._initial.keys()
        for name in () if self.has_hooks else vars(made).keys() - known:
            if not isinstance(vars(made)[name], PLAIN):
                delattr(made, name)
        vars(made).update(moved)
        if migrate is None:
            return made
        self._migrate(made, migrate, unread)
        # The method may have assigned objects of the previous version's classes, or others that a snapshot changes.
        same = {name: found for name, found in moved.items() if vars(made).get(name) is found}
        try:
            kept = self.keep(made, omitted=same)
        except UnkeptStateError:
            self._retype(made, (self.types.keys() & vars(made).keys()) - same.keys())
            kept = self.keep(made, omitted=same)
        settled = self.decode(kept)
        vars(settled).update(same)
        return settled

    def _retype(self, machine: StateMachine, names: Collection[str]) -> None:
        """Replace objects of another version's classes by those of the declared ones, if these hold the same data.

        No snapshot can name such a class, since a declared one has its name.
        """
        for name in sorted(names):
            found = vars(machine)[name]
            try:
                self.keep_one(name, found)
            except UnkeptStateError:
                with suppress(msgspec.MsgspecError):
                    data = self.plain(name, found) or b""
                    typed = self._read_plain(name, data, self._initial.get(name))
                    if self.plain(name, typed) == data:
                        vars(machine)[name] = typed

    def _migrate(
        self, made: StateMachine, migrate: Callable[[StateMachine], None], unread: dict[str, str]
    ) -> None:
        """Call a method marked with `@migrates`.

        Invariant: an attribute that could not be decoded never keeps the value from `__init__` unnoticed. The method
        assigns it or changes it in place; otherwise the conversion fails.
        """
        if not unread:
            migrate(made)
            return

        def encoded(name: str) -> bytes:
            found = self._values(made).get(name, getattr(made, name, None))
            return self.plain(name, found) or self._exact(name, found)

        initial = {name: encoded(name) for name in unread}
        assigned = assigned_by(migrate, made)
        for name, why in unread.items():
            # With `snapshot` and `restore`, all attributes together count as one.
            is_assigned = bool(assigned) if self.has_hooks else name in assigned
            if not is_assigned and encoded(name) == initial[name]:
                raise MisuseError(
                    f"its value does not fit the type in this version ({why}), and no migration assigns it; keep the "
                    "declared type",
                    path=self.path(name),
                )

    def _moves(self, name: str, found: object, source: StateCodec) -> bool:
        """Return whether an attribute of a previous version has the same form here, so that it need not be encoded."""
        if self.has_hooks or source.has_hooks or self._slots or source._slots or name in source.tables:
            return False
        if {type(found), type(self._initial.get(name))} & _ADAPTED:
            return False
        if name in self.types or name in source.types:
            return self.types.get(name) == source.types.get(name)
        return type(found) in ATOMS and (name in self._initial or name in self._known_names)

    def _read(self, name: str, kept: Kept, like: object) -> Any:  # noqa: ANN401  # any state
        if name in self.tables and kept.table is not None:
            return read_table(kept.table, self.tables[name])
        if name in self.tables:
            return table_from(self.twin(name)._read(name, kept, None), self.tables[name])
        if kept.table is not None:
            return restored(read_plainly(kept.table, self.shape(name)), like)
        if kept.is_exact:
            return self._forms.get(name, _UNDECLARED).read(bytes(kept.data), like)
        return self._read_plain(name, kept.data, like)

    def _read_plain(self, name: str, data: bytes | msgspec.Raw, like: object) -> Any:  # noqa: ANN401  # any state
        if name not in self.types:
            return _ANYTHING.decode(data)
        found = self.plain_decoder(name).decode(data)
        if name in self._with_floats and not is_same(
            encode_plain(found, has_sets=name in self._with_sets), data
        ):
            found = with_whole_numbers(found, _ANYTHING.decode(data))
        return found if self.has_hooks else restored(found, like)

    def path(self, name: str) -> str:
        """Return the name of an attribute for errors."""
        return f"{self.cls.__qualname__}.{name}"

    def _check_is_declared(self, name: str, found: object) -> None:
        if name in self.types or isinstance(found, PLAIN):
            return
        cls = type(found)
        if isinstance(found, (*CONTAINERS, BaseTable)) or field_names(cls) is not None:
            more = "[...]" if isinstance(found, CONTAINERS) or hasattr(cls, "__class_getitem__") else ""
            raise MisuseError(
                f"its type must be declared in the class, so that snapshots can save it, as in `{name}: "
                f"{cls.__name__}{more}`",
                path=self.path(name),
            )
        raise MisuseError(
            f"{_a(cls.__name__)} cannot be saved; store its parts instead, such as numbers, or define "
            "`snapshot` and `restore`",
            path=self.path(name),
        )

    def plain(self, name: str, found: object) -> bytes | None:
        """Encode an attribute in the plain form; return None if it has none."""
        if name in self.tables:
            return self.tables[name].keep(typing.cast(BaseTable, found)).summary
        if name in self._exact_only or (name in self._with_unions and not is_blank(found)):
            return None
        try:
            return encode_plain(found, has_sets=name in self._with_sets)
        except UNWRITABLE:
            return None
        except UNSAVABLE as error:
            raise MisuseError(f"it cannot be saved: {error}", path=self.path(name)) from error

    def _exact(self, name: str, found: object, other: ExactForm | None = None) -> bytes:
        """Encode an attribute in the exact form; with `other`, in that variant and without a test."""
        try:
            form = other or self._forms.get(name, _UNDECLARED)
            data = form.write(found, self._initial.get(name))
            if form.is_judged and other is None:
                form.read(data, self._initial.get(name))
        except (NoFormError, msgspec.MsgspecError, TypeError, ValueError, RecursionError) as error:
            raise UnkeptStateError(f"it cannot be saved: {error}", path=self.path(name)) from error
        return data

    def _comes_back(self, name: str, found: object, reached: _Reached | None) -> bool:
        """Return whether the plain form restores an attribute unchanged; this also checks rule 1."""
        if name not in self.types:
            return type(found) in ATOMS
        if reached is None or self.has_hooks:
            return self._fits(name, found, FREE)
        local = ReachedPastClocks()
        try:
            fits = self._fits(name, found, local)
            is_known = fits and reached.keys().isdisjoint(local.ids)
        except SharedError:
            fits, is_known = self._fits(name, found, FREE), False
        if is_known:
            reached.update(dict.fromkeys(local.ids, self.path(name)))
        else:
            # This check is slower, but its error names both references.
            check_reached_once(found, self.path(name), reached)
        return fits and not local.has_odd_clock

    def _fits(self, name: str, found: object, reached: Reached) -> bool:
        if self.has_hooks:
            return self._shapes[name].fits([found], reached)
        content = content_of(found, self._initial.get(name))
        fits = (content is not None or found is None) and self._shapes[name].fits([content], reached)
        reached.replace(content, found)
        return fits

    def _is_accepted(self, name: str, data: bytes) -> bool:
        """Return whether classes that validate their fields accept the current state."""
        if name not in self._forms or not self._forms[name].is_judged:
            return True
        try:
            found = self.plain_decoder(name).decode(data)
            return encode_plain(found, has_sets=name in self._with_sets) == data
        except (msgspec.MsgspecError, *UNWRITABLE):
            return False

    def _values(self, machine: StateMachine) -> dict[str, Any]:
        if self.has_hooks:
            return {SAVED: typing.cast(Any, machine).snapshot()}
        return vars(machine)


def _has_floats(shape: Shape) -> bool:
    return any(isinstance(one, Leaf) and float in one.accepted for one in shapes_in(shape))


def _a(name: str) -> str:
    return f"an {name}" if name[0].lower() in "aeiou" else f"a {name}"


def _emptied(found: Any) -> Any:  # noqa: ANN401  # any state
    """Return the properties of a container that `content_of` needs, without its items."""
    if type(found) is deque:
        return deque(maxlen=found.maxlen)
    if type(found) is defaultdict:
        return defaultdict(found.default_factory)
    return type(found)() if type(found) in (OrderedDict, Counter) else None


_UNDECLARED = ExactForm(UNKNOWN)
_ENCODER = Encoder()
_ANYTHING: Decoder[Any] = Decoder()
