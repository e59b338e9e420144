"""State machine that user code may read and change during a conversion, and whose attributes are decoded on first use.

So a method marked with `@migrates` or `@invariant` works on copies, and pays only for the attributes that it reads. The
draft also knows which attributes the method has read or assigned: the strictness of a conversion rests on that.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from sequencer._native import Rows
from sequencer._text._quotes import quoted
from sequencer.state_machine._assignments import noting
from sequencer.state_machine._attributes import (
    Attribute,
    LiveAttribute,
    MisfitError,
    decode_attribute,
    is_unfilled,
)
from sequencer.state_machine._codec._declared_state import SAVED
from sequencer.state_machine._codec._kept import is_empty
from sequencer.state_machine._codec._outline import compare_versions, message_versions
from sequencer.state_machine._codec._round_trip import shapes_in
from sequencer.state_machine._codec._state import StateCodec
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._table_types import KeptTable
from sequencer.state_machine.instances import instances_in
from sequencer.state_machine.messages import is_message, schema_of


class Draft:
    """New state machine with attributes that are still encoded.

    Args:
        attributes: Its attributes; all others are as `__init__` sets them.
        is_target: Whether the method is to fill it. Then an attribute that does not fit stays as `__init__` sets it,
            and `check` demands that the method has set it. Otherwise reading such an attribute raises an error.

    Attributes:
        pending: Attributes that have not been decoded or assigned.
        lost: Filled fields that decoding has dropped, by attribute.
        assigned: Attributes that were assigned or deleted.
        read: Attributes that were read before any assignment.
        misread: Messages that were decoded by the class of another version, each with the reason, by `id`.
    """

    def __init__(self, codec: StateCodec, attributes: Mapping[str, Attribute], *, is_target: bool) -> None:
        self.codec = codec
        self.machine: StateMachine = codec.cls()
        self.pending = dict(attributes)
        self.is_target = is_target
        self.lost: dict[str, list[str]] = {}
        self.assigned: set[str] = set()
        self.read: set[str] = set()
        self.misread: dict[int, tuple[object, str]] = {}
        self._initial = dict(vars(self.machine))
        self._misfits: dict[str, tuple[MisfitError, bytes | None]] = {}
        """Error for each attribute that did not fit, and the encoded value that it has instead."""
        self._unfit_tables: dict[str, KeptTable] = {}
        self._is_exposed = False
        """Whether the method has had `vars` of the state machine, through which it can change anything unnoticed."""
        self._is_busy = False

    @contextmanager
    def watched(self) -> Iterator[Any]:
        """Yield the state machine for user code."""
        with (
            noting(self.machine, "__getattribute__", self._on_read),
            noting(self.machine, "__setattr__", self._on_assign),
            noting(self.machine, "__delattr__", self._on_delete),
        ):
            yield self.machine

    def touched(self) -> dict[str, LiveAttribute]:
        """Return the attributes that the method may have changed."""
        names = self.read | self.assigned
        if not names:
            return {}
        return {
            name: LiveAttribute(self.codec, name, found)
            for name, found in self.codec.values(self.machine).items()
            if name in names or self._is_exposed
        }

    def load(self, name: str) -> None:
        """Decode an attribute, unless it has been decoded or assigned.

        Raises:
            MisuseError: The attribute cannot be decoded, and this is no target.
        """
        if (attribute := self.pending.get(name)) is None:
            return
        self._is_busy = True
        try:
            found, self.lost[name] = decode_attribute(attribute, self.codec, name, self._initial.get(name))
            if not (isinstance(attribute, LiveAttribute) and attribute.codec is self.codec):
                self._note_misread(name, found, attribute.versions)
            self.codec.assign(self.machine, name, found)
        except MisfitError as error:
            if not self.is_target:
                raise
            if not is_empty(attribute.kept.data):
                self._misfits[name] = (error, self._encoded(name))
            if (table := attribute.kept.table) is not None and table.rows and name in self.codec.tables:
                self._unfit_tables[name] = table
        finally:
            self._is_busy = False
        del self.pending[name]

    def check(self) -> None:
        """Check that no attribute has the value from `__init__` in place of one that did not fit.

        Raises:
            MisfitError: The method has neither assigned such an attribute nor changed it in place; or it has taken the
                empty stand-in for the old content.
        """
        for name, (error, initial) in self._misfits.items():
            unfit = self._unfit_tables.get(name)
            if name not in self.assigned and self._encoded(name) == initial:
                raise error
            if unfit and (table := vars(self.machine)[name]) is self._initial[name]:
                if not (omission := _omission(unfit.rows, table._rows())):
                    continue
                text = f"{omission}; write all of them, or assign the table to drop or rename some"
            elif unfit or (name != SAVED and is_empty(initial or b"") and self._encoded(name) == initial):
                text = "has read it; read `before` in a method with `from_version`, and `self` in one with `to_version`"
            else:
                continue
            raise MisfitError(f"{error._why}, so it began empty, and the migration {text}", path=error.path)

    def check_messages(self, misread: Mapping[int, tuple[object, str]]) -> None:
        """Check that the method has kept no message that it has read as another version. Messages are immutable.

        Raises:
            MisfitError: An attribute contains one.
        """
        for name, live in self.touched().items() if misread else ():
            if name in self.codec.tables and not is_unfilled(live.found):
                # Rows are copies, so the table is only known to have room for such a message.
                classes = {cls for shape in shapes_in(self.codec.shape(name)) for cls in shape.classes}
                for one, why in misread.values():
                    if type(one) in classes:
                        text = f"{why}; declare the old class in `before`"
                        raise MisfitError(text, path=self.codec.path(name))
            for one in instances_in(live.found):
                if id(one) in misread:
                    text = f"{misread[id(one)][1]}, and the migration has kept such a message"
                    raise MisfitError(text, path=self.codec.path(name))

    def _note_misread(self, name: str, found: object, held: Mapping[int, int]) -> None:
        declared = message_versions(self.codec.shape(name))
        reasons = {schema: compare_versions({schema: version}, declared) for schema, version in held.items()}
        if name in self.codec.tables and any(reasons.values()):
            raise MisfitError(max(reasons.values()), path=self.codec.path(name))
        for one in instances_in(found) if any(reasons.values()) else ():
            if is_message(type(one)) and (why := reasons.get(schema_of(type(one), name)[0])):
                self.misread[id(one)] = one, why

    def _encoded(self, name: str) -> bytes | None:
        values = self.codec.values(self.machine)
        return self.codec.comparable(name, values[name]) if name in values else None

    def _on_read(self, name: str) -> None:
        if name in self.read or self._is_busy:
            return
        if self.codec.has_hooks:
            self.load(SAVED)
            self.read.update((name, SAVED))
        elif name == "__dict__":
            self._is_exposed = True
            for one in list(self.pending):
                self._on_read(one)
            self.read.add(name)
        elif name not in self.assigned:
            self.load(name)
            self.read.add(name)

    def _on_assign(self, name: str) -> None:
        if self._is_busy:
            return
        if self.codec.has_hooks:
            # All attributes together count as one, and the method may assign only some of them.
            self.load(name := SAVED)
        self.pending.pop(name, None)
        self.assigned.add(name)

    def _on_delete(self, name: str) -> None:
        self._on_read(name)
        self._on_assign(name)


def _omission(old: Rows, new: Rows) -> str:
    """Return which old rows a migration has not written. If the keys have got another type, only their number tells."""
    if len(new) < len(old):
        return f"wrote only {len(new):,} of {len(old):,} rows"
    old_keys, new_keys = ((key for key, _, _ in rows.scan()) for rows in (old, new))
    if _type_of(next(old.scan())[0]) != _type_of(next(new.scan())[0]):
        return ""
    # Both are sorted, so each search goes on where the last one has ended.
    return next(
        (f"wrote no row for the key {quoted(repr(key))}" for key in old_keys if key not in new_keys), ""
    )


def _type_of(key: object) -> object:
    return tuple(map(type, key)) if isinstance(key, tuple) else type(key)
