"""The declared types of tables: checks them, makes tables of them, and connects each one with its attribute.

Invariant: a state machine has each of its declared tables from its creation on, and only a new table takes that
place. So no table can be shared, deleted, or missing from a digest.
"""

import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cached_property
from itertools import chain, islice
from typing import Annotated, Any, Final, NamedTuple, get_args, get_origin
from uuid import UUID
from weakref import WeakKeyDictionary

from msgspec.msgpack import encode

from sequencer._annotations import class_hints
from sequencer._native import Rows, may_be_too_long
from sequencer._system._background import give_way
from sequencer.state_machine._codec._outline import Place, describe
from sequencer.state_machine._codec._round_trip import (
    Either,
    Items,
    Leaf,
    Shape,
    Stored,
    Tuple,
    shape_of,
    shapes_in,
)
from sequencer.state_machine._errors import MisuseError, unresolved_error
from sequencer.state_machine._flat import flat_codec
from sequencer.state_machine._post_init import has_post_init
from sequencer.state_machine._row_codec import RowCodec, mutable_part
from sequencer.state_machine.expiring import ExpiringMap
from sequencer.state_machine.requests import ROW_TYPES, Requests
from sequencer.state_machine.tables import BaseTable, ExpiringTable, Table

_BATCHES_IN_SLICE: Final = 4
_BATCH: Final = 400
_KEY_KINDS: Final = {int: b"i", str: b"s", bytes: b"b", UUID: b"u"}


class RowFunction(NamedTuple):
    """A function of key and value that converts rows; see `_row_migrations`.

    Attributes:
        back: If it leads to a lower version, the function that should restore each row.
    """

    function: Callable[[Any, Any], Any]
    source: TableType
    target: TableType
    back: RowFunction | None = None


class Reading(NamedTuple):
    """The rows of a kept table, converted ahead of a switch; see `_table_conversion.read_ahead`."""

    target: TableType
    rows: Rows | None
    """None if they keep their bytes."""
    lost: list[str]
    outline: tuple[Place, ...]
    via: RowFunction | None = None
    lossy: Rows | None = None
    """With `via.back`, the rows that it does not restore."""


class KeptTable(NamedTuple):
    """A table as a snapshot contains it; `TableType` describes `description` and `signature`.

    Attributes:
        own: Its type, if it comes from a state machine of this process.
        outline: That of its rows, if it comes from an export.
        changes: The changes in the links that have led to it from a table of an earlier export; None without one.
        decoded_as: For a table of timers, a type that has decoded all payloads ahead of a switch.
    """

    rows: Rows
    description: str
    signature: int
    own: TableType | None = None
    outline: tuple[Place, ...] = ()
    reading: Reading | None = None
    changes: tuple[Rows, ...] | None = None
    decoded_as: object = None

    def copy(self) -> KeptTable:
        """Return it with other objects for its rows, so that links can be applied to these."""
        reading = self.reading
        if reading is not None and reading.rows is not None:
            lossy = None if reading.lossy is None else reading.lossy.copy()
            reading = reading._replace(rows=reading.rows.copy(), lossy=lossy)
        return self._replace(rows=self.rows.copy(), reading=reading, changes=())

    @property
    def is_expiring(self) -> bool:
        """Whether it is an `ExpiringTable`."""
        return self.description.startswith(ExpiringTable.__name__)

    @property
    def summary(self) -> bytes:
        """What stands for the rows among the attributes, and so in digests."""
        return encode({"rows": len(self.rows), "digest": self.rows.digest} if self.rows else {})


type Tables = Mapping[tuple[str, str], KeptTable]
"""Tables by the names of state machine and attribute."""


def signature_of(shape: Shape, rows: RowCodec) -> int:
    """Return the hash of a type. One with an equal hash reads all its values unchanged; 0 if only reading can tell."""
    if has_post_init(shape):
        return 0
    text = f"{describe(shape)} {rows.rules()}"
    return int.from_bytes(hashlib.blake2b(text.encode(), digest_size=8).digest())


class TableType:
    """Declared type of one table.

    Attributes:
        description: Tables with equal descriptions encode equal rows alike.
        twin: The `dict` or `ExpiringMap` with the same keys and values.

    Raises:
        MisuseError: A table cannot have these keys or values.
    """

    def __init__(self, annotation: Any, path: str) -> None:  # noqa: ANN401  # a type
        self.annotation, self.path = annotation, path
        self.cls: type[BaseTable] = get_origin(annotation) or annotation
        try:
            list(shapes_in(shape := shape_of(annotation)))
        except NameError as error:
            raise unresolved_error(error, path=path) from error
        if not isinstance(shape, Stored):
            text = f"declare the types of its keys and values, as in `{self.cls.__name__}[str, int]`"
            if self.cls is Requests:
                text = "declare the classes of its answers, as in `Requests[Booked | Refused]`"
            raise MisuseError(text, path=path)
        self.shape, self.is_expiring = shape, self.cls is not Table
        self.description, self.key_description = describe(shape), describe(shape.key)
        self._key = _key_kinds(shape.key, path), isinstance(shape.key, Tuple)
        key, value = ROW_TYPES if self.cls is Requests else get_args(annotation)
        self.twin: Any = (ExpiringMap if self.is_expiring else dict)[key, value]
        if why := _unfit_part(shape.value):
            raise MisuseError(f"the rows of a table must be immutable, but they contain {why}", path=path)
        try:
            self.rows = RowCodec(value, shape.value)
        except TypeError as error:
            raise MisuseError(f"its type is not supported: {error}", path=path) from error
        self._flat = None if self.rows.is_tagged else flat_codec(value)

    @cached_property
    def signature(self) -> int:
        """See `signature_of`."""
        return signature_of(self.shape, self.rows)

    def make(self, rows: Rows | None = None) -> Any:  # noqa: ANN401  # a table of either class
        """Create a table with rows that are of this type."""
        table = self.cls.__new__(self.cls)
        table._type = self
        table._bind(self._key, self.rows.encode, self.rows.decode, self._flat)
        if rows is not None:
            table._load(rows)
        return table

    def keep(self, table: BaseTable) -> KeptTable:
        """Return a clone of a table of this type."""
        return KeptTable(table._rows(), self.description, self.signature, self)

    def reads(self, kept: KeptTable) -> bool:
        """Return whether this type is known to read these rows unchanged."""
        return kept.signature == self.signature != 0

    def fill(self, entries: Iterable[tuple[Any, Any, int]]) -> Rows:
        """Encode rows, each given as key, value and end.

        Raises:
            MisuseError: One of them does not fit.
        """
        table = self.make()
        for key, value, end_ns in entries:
            if self.is_expiring:
                table._put_until(key, value, max(end_ns, 0), None)
            else:
                table[key] = value
        rows: Rows = table._rows()
        return rows

    def refill(self, rows: Rows, entries: Iterable[tuple[Any, Any, int]]) -> Rows:
        """Do what `fill` does, but faster, given rows with the same keys and ends. Marks of removed rows stay."""

        def batches(left: Iterator[tuple[Any, Any, int]]) -> Iterator[list[bytes]]:
            for number, batch in enumerate(iter(lambda: list(islice(left, _BATCH)), []), 1):
                values, encoded = [value for _, value, _ in batch], list[bytes]()
                # All keys are of one type. A value that may not fit gets the checks and errors of a write.
                self.fill(batch[:1])
                with suppress(Exception):
                    found = list(map(self.rows.encode, values))
                    fits = list(map(self.rows.decode, found)) == values
                    encoded = found if fits and not any(map(may_be_too_long, found)) else []
                yield encoded or [data for _, data, _ in self.fill(batch).scan(is_expiring=self.is_expiring)]
                if number % _BATCHES_IN_SLICE == 0:
                    give_way()

        return rows.with_values(chain.from_iterable(batches(iter(entries))), is_expiring=self.is_expiring)

    def rows_of(self, found: object) -> Rows:
        """Encode the content of a table, or of its twin, by this type.

        Raises:
            MisuseError: It is neither, or does not fit.
        """
        if isinstance(found, self.cls) and (other := found._type) is not None:
            if other is self or self.reads(other.keep(found)):
                return found._rows()
            entries = ((key, other.rows.decode(data), end_ns) for key, data, end_ns in found._scan())
            return self.refill(found._rows(), entries)
        if isinstance(found, self.cls) and found._carried is not None:
            carried, found._carried = found._carried, None
            return self.fill(carried)
        if isinstance(found, self.cls):
            text = "these rows were assigned before; assign the attribute that has got them instead"
            raise MisuseError(text, path=self.path)
        if self.is_expiring and isinstance(found, ExpiringMap):
            return self.fill((key, value, end_ns) for key, (end_ns, value) in found._entries.items())
        if not self.is_expiring and isinstance(found, Mapping):
            return self.fill((key, value, 0) for key, value in found.items())
        raise MisuseError(f"assign a {self.cls.__name__} to it, not {type(found).__name__}", path=self.path)


def _key_kinds(key: Shape, path: str) -> bytes:
    parts = key.items if isinstance(key, Tuple) else [key]
    classes = [
        next(iter(one.accepted)) if isinstance(one, Leaf) and len(one.accepted) == 1 else None
        for one in parts
    ]
    if not all(cls in _KEY_KINDS for cls in classes):
        text = f"the keys of a table are int, str, bytes, UUID or tuples of these, not {describe(key)}"
        raise MisuseError(text, path=path)
    return b"".join(_KEY_KINDS[cls] for cls in classes if cls is not None)


def _unfit_part(value: Shape) -> str:
    for one in shapes_in(value):
        if isinstance(one, Items) and one.cls is frozenset:
            return "a frozenset, whose order differs between replicas; use a sorted tuple"
        if isinstance(one, Either) and one.schemas and one is not value:
            return "a union of messages inside of another type; make the union the type of the whole row"
    return mutable_part(value)


def is_table(annotation: object) -> bool:
    """Return whether an annotation declares a table."""
    return (get_origin(annotation) or annotation) in (Table, ExpiringTable, Requests)


class _TableAttribute:
    """Makes a new table of what is assigned. It has no `__get__`, so reads go straight to the instance."""

    def __init__(self, name: str) -> None:
        self._name = name

    def __set__(self, machine: object, found: object) -> None:
        attributes = object.__getattribute__(machine, "__dict__")
        table = attributes.get(self._name)
        # A subclass may have declared another type.
        if isinstance(table, BaseTable) and table._type is not None and found is not table:
            found = table._type.make(table._type.rows_of(found))
            table._retire()
        attributes[self._name] = found

    def __delete__(self, machine: object) -> None:
        raise MisuseError(
            "a table cannot be deleted; assign an empty one",
            path=f"{type(machine).__qualname__}.{self._name}",
        )


_PREPARED: Final[WeakKeyDictionary[type, dict[str, TableType]]] = WeakKeyDictionary()


def tables_of(cls: type) -> Mapping[str, TableType]:
    """Return the types of a class's tables, by name, and prepare their attributes.

    Raises:
        MisuseError: A table is declared in a way that cannot work.
    """
    if (found := _PREPARED.get(cls)) is not None:
        return found
    try:
        hints = class_hints(cls, include_extras=True)
    except Exception:  # noqa: BLE001  # the start reports this, unless the class saves its state itself
        return {}
    hints = {
        name: get_args(it)[0] if get_origin(it) in (Annotated, Final) else it for name, it in hints.items()
    }
    found = {name: TableType(it, f"{cls.__qualname__}.{name}") for name, it in hints.items() if is_table(it)}
    for name, declared in found.items():
        if hasattr(cls, "snapshot"):
            raise MisuseError(
                "a class with `snapshot` and `restore` cannot have a table; remove both", path=declared.path
            )
        if not isinstance(getattr(cls, name, _TableAttribute(name)), _TableAttribute):
            raise MisuseError(
                "a table begins empty; give it rows in `__init__`, and no value in the class",
                path=declared.path,
            )
        setattr(cls, name, _TableAttribute(name))
    _PREPARED[cls] = found
    return found
