"""Checks whether a snapshot restores a value of a declared type unchanged.

`msgspec` decodes by the declared type: an int in a `float` field becomes a float, a tuple in a `list` becomes a list,
and a `defaultdict` becomes a dict. So values are compared with the type before they are encoded. Native code walks
through containers and structs. It leaves all other values to this module, which compares those of one type together.

The check also finds mutable objects with more than one reference; see rule 1 of `_state`.
"""

import dataclasses
import enum
import types
import typing
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from functools import cached_property
from operator import attrgetter
from typing import Annotated, Any, Literal, NamedTuple, TypeVar, Union, get_args, get_origin
from uuid import UUID

import msgspec

from sequencer._annotations import class_hints, resolved
from sequencer._native import TypeWalk
from sequencer.state_machine.expiring import ExpiringMap
from sequencer.state_machine.messages import is_message, schema_of
from sequencer.state_machine.requests import ROW_TYPES, Requests
from sequencer.state_machine.tables import ExpiringTable, Table

ATOMS: frozenset[type] = frozenset((type(None), bool, int, float, str, bytes))
"""Types whose values are restored unchanged even if no type is declared."""
DICTS: frozenset[type] = frozenset((dict, defaultdict, OrderedDict, Counter))
_LEAVES: frozenset[Any] = ATOMS | {bytearray, date, timedelta, Decimal, UUID}


class SharedError(Exception):
    """A mutable object has more than one reference."""


class Reached:
    """Mutable objects found so far, by identity. Those that cannot have a second reference may be missing."""

    def __init__(self) -> None:
        self.ids: set[int] = set()

    def add(self, items: Sequence[object]) -> None:
        """Add mutable objects.

        Raises:
            SharedError: One of them was added before.
        """
        ids = set(map(id, items))
        if len(ids) < len(items) or not self.ids.isdisjoint(ids):
            raise SharedError
        self.ids |= ids

    def passes_clock(self) -> bool:
        """Return whether the check goes on behind a time that the plain form would change."""
        return False

    def replace(self, content: object, found: object) -> None:
        """Replace the copied content of a container by the container itself."""
        if id(content) in self.ids:
            self.ids.remove(id(content))
            self.ids.add(id(found))


class ReachedPastClocks(Reached):
    """Notes such a time instead. It contains no mutable object, so the search for those stays complete."""

    has_odd_clock = False

    def passes_clock(self) -> bool:
        self.has_odd_clock = True
        return True


class _Plan(NamedTuple):
    """Description of a type for `TypeWalk`."""

    kind: str
    classes: Sequence[type] = ()
    is_mutable: bool = False
    inner: Sequence[_Plan] = ()
    names: Sequence[str] = ()


class _Planner:
    """Describes a type and its inner types. `left` are those whose values the walk returns instead of checking them."""

    def __init__(self) -> None:
        self.left: list[Shape] = []
        self._seen: set[Shape] = set()

    def plan(self, shape: Shape) -> _Plan:
        # A class may contain itself, so each one is described once.
        is_repeated = isinstance(shape, Fields) and shape in self._seen
        self._seen.add(shape)
        if not is_repeated and (plan := shape.plan(self.plan)) is not None:
            return plan
        self.left.append(shape)
        return _Plan("left")


_PlanOf = Callable[["Shape"], _Plan]


class Shape:
    """Declared type.

    Attributes:
        annotation: Annotation in the source; None where no type is declared.
        classes: Classes that its values may have, without built-in ones.
        is_judged: Whether decoding checks or changes values, so that a value accepted earlier may be rejected.
    """

    annotation: Any = None
    classes: tuple[type, ...] = ()
    is_judged: bool = False

    def fits(self, items: Sequence[Any], reached: Reached) -> bool:
        """Return whether all these values are restored unchanged.

        Raises:
            SharedError: A mutable object has more than one reference.
        """
        walk, shapes = self._walk
        if (found := walk.run(items)) is None:
            return False
        reached.add(found[0])
        return all(shape.fits(left, reached) for shape, left in zip(shapes, found[1], strict=True) if left)

    def plan(self, of: _PlanOf) -> _Plan | None:
        """Describe the type for the native walk; None if its own `fits` checks the values."""
        return None

    @cached_property
    def _walk(self) -> tuple[TypeWalk, list[Shape]]:
        planner = _Planner()
        return TypeWalk(planner.plan(self)), planner.left

    def inner(self) -> Iterable[Shape]:
        """Return the types that this type consists of."""
        return ()


class Leaf(Shape):
    """Type without inner types; the values must have exactly one of these classes."""

    def __init__(self, *accepted: Any) -> None:  # noqa: ANN401  # types
        self.accepted = frozenset(accepted)
        self.classes = tuple(cls for cls in accepted if cls not in _LEAVES)

    def plan(self, of: _PlanOf) -> _Plan:
        return _Plan("leaf", tuple(self.accepted))


class Choice(Shape):
    """`Literal`: one of a few values."""

    def __init__(self, values: Sequence[Any]) -> None:
        self.values = {(type(value), value) for value in values}

    def fits(self, items: Sequence[Any], reached: Reached) -> bool:
        return set(map(type, items)) <= ATOMS and {(type(item), item) for item in items} <= self.values


class Clock(Shape):
    """`datetime` or `time`; restored in UTC, or without a time zone."""

    def __init__(self, cls: type) -> None:
        self.cls = cls

    def fits(self, items: Sequence[Any], reached: Reached) -> bool:
        if set(map(type, items)) - {self.cls}:
            return False
        zones = set(map(id, map(attrgetter("tzinfo"), items)))
        is_plain = zones <= {id(None), id(UTC)} and not any(map(attrgetter("fold"), items))
        return is_plain or reached.passes_clock()


class Items(Shape):
    """List, set, deque or tuple of any length."""

    def __init__(self, cls: type, item: Shape) -> None:
        self.cls = cls
        self.item = item

    def plan(self, of: _PlanOf) -> _Plan:
        return _Plan("items", [self.cls], self.cls not in (tuple, frozenset), [of(self.item)])

    def inner(self) -> Iterable[Shape]:
        return (self.item,)


class Tuple(Shape):
    """Tuple with a type for each item."""

    def __init__(self, items: Sequence[Shape]) -> None:
        self.items = items

    def plan(self, of: _PlanOf) -> _Plan:
        return _Plan("places", [tuple], inner=list(map(of, self.items)))

    def inner(self) -> Iterable[Shape]:
        return self.items


class Dict(Shape):
    """Dict with a type for the keys and one for the values."""

    def __init__(self, key: Shape, value: Shape) -> None:
        self.key = key
        self.value = value

    def plan(self, of: _PlanOf) -> _Plan:
        return _Plan("dict", [dict], is_mutable=True, inner=[of(self.key), of(self.value)])

    def inner(self) -> Iterable[Shape]:
        return self.key, self.value


class Stored(Dict):
    """`Table` or `ExpiringTable`; see `_table_types`."""

    def __init__(self, cls: type, key: Shape, value: Shape) -> None:
        super().__init__(key, value)
        self.name = cls.__name__


class Fields(Shape):
    """Struct, dataclass or the like. Fields are read on first use, because they may refer to the class itself."""

    def __init__(self, cls: Any, shapes: Callable[[], dict[str, Shape]]) -> None:  # noqa: ANN401  # a type
        self.cls = cls
        self.classes = (cls,)
        self._shapes = shapes
        config = getattr(cls, "__struct_config__", None)
        self.is_judged = hasattr(cls, "__post_init__")
        self._can_change = not (issubclass(cls, tuple) or (config is not None and config.frozen))
        self._has_dict = (config is None and not issubclass(cls, tuple)) or bool(
            getattr(config, "dict", False)
        )

    @cached_property
    def fields(self) -> dict[str, Shape]:
        """Types of the fields, by name."""
        return self._shapes()

    def plan(self, of: _PlanOf) -> _Plan | None:
        if self._has_dict:
            return None
        kind = "places" if issubclass(self.cls, tuple) else "slots"
        return _Plan(
            kind, [self.cls], self._can_change, list(map(of, self.fields.values())), list(self.fields)
        )

    def fits(self, items: Sequence[Any], reached: Reached) -> bool:
        if not self._has_dict:
            return super().fits(items, reached)
        if set(map(type, items)) - {self.cls}:
            return False
        if self._can_change:
            reached.add(items)
        if not items:
            return True
        if any(extra_names(item, self.fields) for item in items):
            return False
        return all(
            shape.fits(list(map(attrgetter(name), items)), reached) for name, shape in self.fields.items()
        )

    def inner(self) -> Iterable[Shape]:
        return self.fields.values()


class Record(Shape):
    """`TypedDict`."""

    def __init__(self, fields: dict[str, Shape]) -> None:
        self.fields = fields

    def fits(self, items: Sequence[Any], reached: Reached) -> bool:
        if set(map(type, items)) - {dict} or any(item.keys() - self.fields.keys() for item in items):
            return False
        reached.add(items)
        return all(
            shape.fits([item[name] for item in items if name in item], reached)
            for name, shape in self.fields.items()
        )

    def inner(self) -> Iterable[Shape]:
        return self.fields.values()


class Either(Shape):
    """Union.

    Attributes:
        schemas: Schema ids by class, if only these ids distinguish the members; see `_unions`. Otherwise empty.
    """

    def __init__(self, members: Sequence[Shape]) -> None:
        self.members = members
        classes = [member.cls for member in members if isinstance(member, Fields)]
        is_by_schema = (
            len(classes) > 1
            and all(map(is_message, classes))
            and any(cls.__struct_config__.tag is None for cls in classes)
            and all(isinstance(member, Fields | Leaf | Choice | Clock) for member in members)
        )
        self.schemas = {cls: schema_of(cls, "").schema_id for cls in classes} if is_by_schema else {}

    def plan(self, of: _PlanOf) -> _Plan | None:
        leaves = [one for one in self.members if isinstance(one, Leaf)]
        if len(leaves) < len(self.members):
            return None
        return _Plan("leaf", [cls for one in leaves for cls in one.accepted])

    def fits(self, items: Sequence[Any], reached: Reached) -> bool:
        by_type: dict[type, list[Any]] = {}
        for item in items:
            by_type.setdefault(type(item), []).append(item)
        # Members of a union differ in their encoding, so at most one of them accepts the values of a class.
        return all(any(member.fits(same, reached) for member in self.members) for same in by_type.values())

    def inner(self) -> Iterable[Shape]:
        return self.members


def member_of(shape: Shape, *kinds: type[Shape]) -> Shape:
    """Return the member of a union that is of one of these kinds; return any other type unchanged."""
    if isinstance(shape, Either):
        return next((member for member in shape.members if isinstance(member, kinds)), shape)
    return shape


def extra_names(item: object, fields: Iterable[str]) -> set[str]:
    """Return the attributes that are not fields and would be lost.

    Values of a `cached_property` are not among them, because they are computed again.
    """
    names = vars(item).keys() - fields if hasattr(item, "__dict__") else set()
    return {name for name in names if not isinstance(getattr(type(item), name, None), cached_property)}


_ITEMS: dict[Any, type] = {list: list, set: set, frozenset: frozenset, deque: deque}
UNKNOWN = Leaf(*ATOMS)
"""Type of values without a declaration, or with a type variable."""


def shape_of(annotation: Any) -> Shape:  # noqa: ANN401  # types of types are what they are
    """Convert an annotation to its shape."""
    return _shape_of(resolved(annotation), {})


def _shape_of(annotation: Any, known: dict[Any, Shape]) -> Shape:  # noqa: ANN401  # as above
    shape = _read(annotation, known)
    if shape is not UNKNOWN and shape.annotation is None:
        shape.annotation = annotation
    return shape


def _read(annotation: Any, known: dict[Any, Shape]) -> Shape:  # noqa: ANN401  # as above
    origin, arguments = get_origin(annotation), get_args(annotation)

    def read(*types: Any) -> list[Shape]:  # noqa: ANN401  # as above
        return [_shape_of(it, known) for it in types]

    if annotation is None or annotation in _LEAVES:
        return Leaf(type(None) if annotation is None else annotation)
    if annotation in (datetime, time):
        return Clock(annotation)
    if isinstance(annotation, TypeVar):
        return UNKNOWN if annotation.__bound__ is None else _shape_of(resolved(annotation.__bound__), known)
    if (alias := getattr(annotation, "__supertype__", None)) is not None:
        return _shape_of(resolved(alias), known)
    if origin in (Annotated, typing.Required, typing.NotRequired, typing.Final):
        (shape,) = read(arguments[0])
        shape.is_judged |= any(isinstance(it, msgspec.Meta) for it in arguments[1:])
        return shape
    if origin is Literal:
        return Choice(arguments)
    if origin in (Union, types.UnionType):
        return Either(read(*arguments))
    cls = origin or annotation
    if not isinstance(cls, type):
        return UNKNOWN
    if issubclass(cls, enum.Enum):
        return Leaf(cls)
    if cls is tuple:
        if len(arguments) == 2 and arguments[1] is Ellipsis:
            return Items(tuple, read(arguments[0])[0])
        return Tuple(read(*arguments)) if arguments else Items(tuple, UNKNOWN)
    if cls is ExpiringMap and arguments:
        key, value = arguments
        fields = dict[key, tuple[int, value]], deque[key], deque[int]  # type: ignore[valid-type]  # known at run time
        return Fields(cls, lambda: dict(zip(ExpiringMap.__struct_fields__, read(*fields), strict=True)))
    if cls in (Table, ExpiringTable):
        return Stored(cls, *read(*arguments)) if arguments else UNKNOWN
    if cls is Requests:
        return Stored(ExpiringTable, *read(*ROW_TYPES)) if arguments else UNKNOWN
    if cls is Counter:
        return Dict(*read(arguments[0] if arguments else Any, int))
    if issubclass(cls, typing.Mapping) and not typing.is_typeddict(cls):
        return Dict(*read(*(arguments or (Any, Any))))
    if cls in _ITEMS or cls.__module__ == "collections.abc":
        return Items(
            _ITEMS.get(cls, set if issubclass(cls, typing.AbstractSet) else list),
            read(*(arguments or (Any,)))[0],
        )
    return _shape_of_class(annotation, known)


def _shape_of_class(form: Any, known: dict[Any, Shape]) -> Shape:  # noqa: ANN401  # a class, perhaps with arguments
    if form in known:
        return known[form]
    cls = get_origin(form) or form
    is_class = (
        issubclass(cls, msgspec.Struct) or dataclasses.is_dataclass(cls) or hasattr(cls, "__attrs_attrs__")
    )
    if typing.is_typeddict(cls):
        record = known[form] = Record({})
        record.fields.update(_fields_of(form, known))
        return record
    if is_class or hasattr(cls, "_fields"):
        known[form] = Fields(cls, lambda: _fields_of(form, known))
        return known[form]
    return UNKNOWN


def _fields_of(form: Any, known: dict[Any, Shape]) -> dict[str, Shape]:  # noqa: ANN401  # a type
    cls, hints = get_origin(form) or form, class_hints(form, include_extras=True)
    names = getattr(cls, "__struct_fields__", None) or getattr(cls, "_fields", None)
    if dataclasses.is_dataclass(cls):
        names = [field.name for field in dataclasses.fields(cls)]
    return {name: _shape_of(hints.get(name), known) if name in hints else UNKNOWN for name in names or hints}


def shapes_in(shape: Shape) -> Iterator[Shape]:
    """Yield a type and its inner types at any depth, each once."""
    waiting, seen = [shape], {id(shape)}
    while waiting:
        one = waiting.pop()
        yield one
        for inner in one.inner():
            if id(inner) not in seen:
                seen.add(id(inner))
                waiting.append(inner)
