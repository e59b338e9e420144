"""Exact form of state, for values that decoding by the declared type would change.

An encoded value is a list: the name of its form, and the parts of the value. Sequences are encoded column by column.
Parts that the declared type restores unchanged are in the plain form. So a large state with a few unusual values takes
little longer than one without.

```text
 plain  bytes               None, a bool, an int of 64 bits, a float, text or bytes; in a sequence also a list of them
 typed  bytes               to be read by the declared type
 int    bytes               a larger int, little endian, in two's complement
 str    bytes               text with surrogates
 list, tuple, set, frozenset, deque, dict, defaultdict, OrderedDict, Counter, value, clock, enum, fields, subclass
```

A class is named `module:name`, and a member of a union of messages `schema 102`; see `_unions`.
"""

import enum
import types
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection, Iterable, Sequence
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from itertools import chain, islice, repeat
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec

from sequencer.state_machine._codec._containers import factory_name, find_factory, missing_value
from sequencer.state_machine._codec._plain_form import UNWRITABLE, decoder_of, encode_plain
from sequencer.state_machine._codec._round_trip import (
    ATOMS,
    UNKNOWN,
    Dict,
    Either,
    Fields,
    Items,
    Reached,
    Shape,
    Tuple,
    extra_names,
    member_of,
    shapes_in,
)
from sequencer.state_machine._codec._unions import blank_type, union_members
from sequencer.state_machine.instances import NoFormError, field_names, look_up, make_instance

Node = list[Any]

_VALUES: dict[str, type] = {cls.__name__: cls for cls in (bytearray, date, timedelta, Decimal, UUID)}
_ITEMS: dict[str, Callable[[Iterable[Any]], Any]] = {
    cls.__name__: cls for cls in (list, tuple, set, frozenset)
}
_DICTS = ("dict", "defaultdict", "OrderedDict", "Counter")


class _Free(Reached):
    """Allows several references to a mutable object."""

    def add(self, items: Sequence[object]) -> None:
        pass

    def replace(self, content: object, found: object) -> None:
        pass


FREE = _Free()


class ExactForm:
    """Encoder and decoder of the exact form for one declared type.

    Args:
        shape: Declared type.
        is_typed: Whether values that the declared type restores unchanged may be in the plain form.
        has_names: Whether to write the names of classes. Without them, the bytes serve only for comparisons.
        replaced: Names of the classes that another version declared. If this type has none of the same name, a value
            is read as the class that it declares in that place.
    """

    def __init__(
        self, shape: Shape, *, is_typed: bool = True, has_names: bool = True, replaced: Collection[str] = ()
    ) -> None:
        self._shape = shape
        self._has_names = has_names
        self._replaced = replaced
        shapes = list(shapes_in(shape))
        self._classes = {cls: one for one in shapes for cls in one.classes}
        self._has_sets = any(isinstance(one, Items) and one.cls in (set, frozenset) for one in shapes)
        # Types that validate their values may reject the current ones, so they do not decode anything here.
        self.is_judged = any(one.is_judged for one in shapes)
        self._is_typed = is_typed and not self.is_judged
        self._members = {cls: f"schema {number}" for cls, number in union_members(shape).items()}
        self._with_unions = set(filter(union_members, shapes)) if self._members else set()

    @property
    def class_names(self) -> tuple[str, ...]:
        """Names of the classes in the declared type."""
        return tuple(sorted(map(_full_name, self._classes)))

    def write(self, found: object, like: object = None) -> bytes:
        """Encode a value; equal values give equal bytes.

        Args:
            like: Value that `__init__` assigns: a `defaultdict` may take its factory from it.

        Raises:
            NoFormError: The value cannot be saved.
        """
        return _ENCODER.encode(self._write(found, self._shape, like))

    def read(self, data: bytes, like: object = None) -> Any:  # noqa: ANN401  # any value
        """Decode a value.

        Raises:
            NoFormError: One of its classes no longer exists.
            msgspec.MsgspecError: The value no longer matches the declared type.
        """
        return self._read(_DECODER.decode(data), self._shape, like)

    # Writing.

    def _fits(self, items: Sequence[Any], shape: Shape) -> bool:
        is_decodable = shape.annotation is not None and shape not in self._with_unions
        return self._is_typed and is_decodable and shape.fits(items, FREE)

    def _encode(self, found: object) -> bytes:
        return encode_plain(found, has_sets=self._has_sets)

    def _write(self, found: Any, shape: Shape, like: object = None) -> Node:  # noqa: ANN401  # any value
        cls = type(found)
        if cls in ATOMS:
            return _write_atom(found)
        if self._fits([found], shape):
            try:
                return ["typed", self._encode(found)]
            except UNWRITABLE:
                pass
        shape = member_of(shape, *([Dict] if isinstance(found, dict) else [Items, Tuple]))
        item = shape.item if isinstance(shape, Items) else UNKNOWN
        if cls in (set, frozenset):
            nodes = sorted((self._write(one, item) for one in found), key=_ENCODER.encode)
            return [cls.__name__, ["each", nodes]]
        if cls in (list, tuple):
            if isinstance(shape, Tuple) and len(shape.items) == len(found):
                nodes = [self._write(one, its) for one, its in zip(found, shape.items, strict=True)]
                return [cls.__name__, ["each", nodes]]
            return [cls.__name__, self._write_many(list(found), item)]
        if cls is deque:
            return ["deque", found.maxlen, self._write_many(list(found), item)]
        if isinstance(found, dict):
            return self._write_dict(found, shape, like)
        if isinstance(found, list):
            state = getattr(found, "__dict__", {})
            return [
                "subclass",
                self._name(cls),
                "list",
                self._write_many(list.copy(found), item),
                self._write(state, UNKNOWN),
            ]
        return self._write_object(found)

    def _write_many(self, items: list[Any], shape: Shape, like: object = None) -> Node:
        """Encode a sequence. Items of one class are encoded together, field by field, so that most of it runs in C."""
        classes = list(dict.fromkeys(map(type, items)))
        try:
            if ATOMS.issuperset(classes):
                return ["plain", _ENCODER.encode(items)]
            if self._fits(items, shape):
                return ["typed", self._encode(items)]
        except UNWRITABLE:
            pass
        if len(classes) > 1:
            places = {cls: place for place, cls in enumerate(classes)}
            groups: list[list[Any]] = [[] for _ in classes]
            for item in items:
                groups[places[type(item)]].append(item)
            kinds = [places[type(item)] for item in items]
            return ["mixed", kinds, [self._write_many(group, shape, like) for group in groups]]
        (cls,) = classes
        if cls is dict:
            its = member_of(shape, Dict)
            key, value = (its.key, its.value) if isinstance(its, Dict) else (UNKNOWN, UNKNOWN)
            keys = self._write_many(list(chain.from_iterable(items)), key)
            values = self._write_many(list(chain.from_iterable(map(dict.values, items))), value)
            return ["dicts", list(map(len, items)), keys, values]
        if cls in (list, tuple) and not isinstance(its := member_of(shape, Items, Tuple), Tuple):
            inner = list(chain.from_iterable(items))
            item_shape = its.item if isinstance(its, Items) else UNKNOWN
            return [f"{cls.__name__}s", list(map(len, items)), self._write_many(inner, item_shape)]
        is_row = cls is tuple and isinstance(shape, Tuple) and shape in self._with_unions
        if is_row and set(map(len, items)) == {len(parts := list(shape.inner()))}:
            columns = zip(zip(*items, strict=True), parts, strict=True)
            return ["rows", [self._write_many(list(column), part) for column, part in columns]]
        if (names := field_names(cls)) is not None:
            return self._write_fields(cls, names, items)
        return ["each", [self._write(item, shape, like) for item in items]]

    def _write_fields(self, cls: type, names: Sequence[str], items: list[Any]) -> Node:
        fields = self._fields_of(cls)
        columns = [
            self._write_many([getattr(it, name) for it in items], fields.get(name, UNKNOWN)) for name in names
        ]
        having = items if hasattr(items[0], "__dict__") else ()
        extra = [{name: vars(it)[name] for name in sorted(extra_names(it, names))} for it in having]
        return [
            "fields",
            self._name(cls),
            len(items),
            list(names),
            columns,
            self._write_many(extra, UNKNOWN) if any(extra) else None,
        ]

    def _write_dict(self, found: dict[Any, Any], shape: Shape, like: object) -> Node:
        cls = type(found)
        key, value = (shape.key, shape.value) if isinstance(shape, Dict) else (UNKNOWN, UNKNOWN)
        # Keys in insertion order; an `OrderedDict` adds its own order below.
        keys = list(dict.__iter__(found))
        inner = missing_value(like)
        content = [
            self._write_many(keys, key),
            self._write_many(list(dict.values(found)), value, inner),
        ]
        if cls is defaultdict:
            return ["defaultdict", factory_name(found, like), *content]
        if cls is OrderedDict:
            places = {it: place for place, it in enumerate(keys)}
            return ["OrderedDict", [places[it] for it in found], *content]
        if cls in (dict, Counter):
            return [cls.__name__, None, *content]
        return [
            "subclass",
            self._name(cls),
            "dict",
            ["dict", None, *content],
            self._write(vars(found), UNKNOWN),
        ]

    def _write_object(self, found: Any) -> Node:  # noqa: ANN401  # any value
        cls = type(found)
        if _VALUES.get(cls.__name__) is cls:
            return ["value", cls.__name__, _ENCODER.encode(found)]
        if cls in (datetime, time):
            return [
                "clock",
                found.replace(tzinfo=None).isoformat(),
                cls.__name__,
                found.fold,
                _write_zone(found.tzinfo),
            ]
        if isinstance(found, enum.Enum):
            return ["enum", self._name(cls), self._write(found.value, UNKNOWN)]
        if field_names(cls) is None:
            raise NoFormError(
                f"the type {cls.__qualname__} is not supported; store its parts instead, or define `snapshot` and "
                "`restore`"
            )
        return ["one", self._write_many([found], UNKNOWN)]

    def _fields_of(self, cls: type) -> dict[str, Shape]:
        shape = self._classes.get(cls)
        return shape.fields if isinstance(shape, Fields) else {}

    # Classes.

    def _name(self, cls: type) -> str:
        if cls in self._members:
            return self._members[cls]
        if not self._has_names:
            return ""
        name = _full_name(cls)
        if self._find(name) is not cls:
            raise NoFormError(
                f"the class {cls.__qualname__} cannot be restored by its name; define it at module level"
            )
        return name

    def _find(self, name: str) -> type | None:
        """Find a class by name: among those of the declared type, wherever they are defined now, or in its module."""
        qualname = name.partition(":")[2]
        declared = [cls for cls in self._classes if cls.__qualname__ == qualname]
        found = declared[0] if len(declared) == 1 else look_up(name)
        return found if isinstance(found, type) else None

    def _class(self, name: str, shape: Shape = UNKNOWN) -> Any:  # noqa: ANN401  # a type
        if name.startswith("schema "):
            named = [cls for cls, known in self._members.items() if known == name]
            if not named:
                raise NoFormError(f"it contains a message of {name}, which no union in its declared type has")
            return named[0]
        found = self._find(name)
        if name in self._replaced and found not in self._classes:
            members = shape.members if isinstance(shape, Either) else [shape]
            declared = [cls for member in members for cls in member.classes]
            if len(declared) != 1:
                raise NoFormError(f"no single declared class takes the place of {name}")
            return declared[0]
        if found is None:
            raise NoFormError(
                f"the snapshot contains a {name}, but this class no longer exists; keep it as long as snapshots need it"
            )
        return found

    # Reading.

    def _decodable(self, shape: Shape) -> Any:  # noqa: ANN401  # a type
        """Return the type for a part in the plain form. Another version may have written it without a union."""
        return blank_type(shape) if shape in self._with_unions else shape.annotation

    def _read(self, node: Node, shape: Shape, like: object = None) -> Any:  # noqa: ANN401  # any value
        declared = shape
        if node[0] != "typed":
            shape = member_of(shape, *([Dict] if node[0] in _DICTS else [Items, Tuple]))
        item = shape.item if isinstance(shape, Items) else UNKNOWN
        match node:
            case ["plain", data]:
                return _ANYTHING.decode(data)
            case ["typed", data]:
                return decoder_of(self._decodable(shape)).decode(data)
            case ["int", data]:
                return int.from_bytes(data, "little", signed=True)
            case ["str", data]:
                return data.decode(errors="surrogatepass")
            case ["list" | "tuple" | "set" | "frozenset" as kind, ["each", nodes]] if isinstance(
                shape, Tuple
            ):
                shapes = shape.items if len(shape.items) == len(nodes) else [UNKNOWN] * len(nodes)
                return _ITEMS[kind](self._read(one, its) for one, its in zip(nodes, shapes, strict=True))
            case ["list" | "tuple" | "set" | "frozenset" as kind, many]:
                return _ITEMS[kind](self._read_many(many, item))
            case ["deque", maxlen, many]:
                return deque(self._read_many(many, item), maxlen)
            case ["dict" | "defaultdict" | "OrderedDict" | "Counter" as kind, facts, keys, values]:
                return self._read_dict(kind, facts, (keys, values), shape, like)
            case ["subclass", name, base, content, state]:
                return self._read_subclass(self._class(name), base, content, shape, state)
            case ["value", name, data]:
                return msgspec.msgpack.decode(data, type=_VALUES[name])
            case ["clock", text, kind, fold, zone]:
                moment: Any = (datetime if kind == "datetime" else time).fromisoformat(text)
                return moment.replace(fold=fold, tzinfo=_read_zone(zone))
            case ["enum", name, value]:
                return self._class(name, declared)(self._read(value, UNKNOWN))
            case ["one", many]:
                return self._read_many(many, declared)[0]
            case _:
                raise msgspec.ValidationError(f"unknown form {node[:1]}")

    def _read_many(self, node: Node, shape: Shape, like: object = None) -> list[Any]:
        match node:
            case ["plain", data]:
                return _ANYTHING.decode(data)  # type: ignore[no-any-return]  # a list, as it was written
            case ["typed", data]:
                items: list[Any] = decoder_of(types.GenericAlias(list, (self._decodable(shape),))).decode(
                    data
                )
                return items
            case ["mixed", kinds, groups]:
                found = [iter(self._read_many(group, shape, like)) for group in groups]
                return [next(found[kind]) for kind in kinds]
            case ["dicts", sizes, keys, values]:
                its = member_of(shape, Dict)
                key, value = (its.key, its.value) if isinstance(its, Dict) else (UNKNOWN, UNKNOWN)
                pairs = zip(self._read_many(keys, key), self._read_many(values, value), strict=True)
                return [dict(islice(pairs, size)) for size in sizes]
            case ["lists" | "tuples" as kind, sizes, many]:
                its = member_of(shape, Items, Tuple)
                inner = iter(self._read_many(many, its.item if isinstance(its, Items) else UNKNOWN))
                return [_ITEMS[kind[:-1]](islice(inner, size)) for size in sizes]
            case ["rows", columns]:
                parts = shape.items if isinstance(shape, Tuple) else ()
                parts = parts if len(parts) == len(columns) else [UNKNOWN] * len(columns)
                return list(zip(*map(self._read_many, columns, parts, strict=False), strict=True))
            case ["fields", name, count, names, columns, extra]:
                return self._read_fields(self._class(name, shape), count, (names, columns), extra)
            case ["each", nodes]:
                return [self._read(one, shape, like) for one in nodes]
            case _:
                raise msgspec.ValidationError(f"unknown sequence {node[:1]}")

    def _read_dict(
        self, kind: str, facts: list[int] | str | None, content: tuple[Node, Node], shape: Shape, like: object
    ) -> dict[Any, Any]:
        key, value = (shape.key, shape.value) if isinstance(shape, Dict) else (UNKNOWN, UNKNOWN)
        keys = self._read_many(content[0], key)
        found = dict(zip(keys, self._read_many(content[1], value, missing_value(like)), strict=True))
        if kind == "defaultdict" and not isinstance(facts, list):
            return defaultdict(find_factory(facts, like), found)
        if isinstance(facts, list):
            ordered = OrderedDict(found)
            for place in facts:
                ordered.move_to_end(keys[place])
            return ordered
        return Counter(found) if kind == "Counter" else found

    # `cls` is any subclass of dict or list, and the result is an instance of it.
    def _read_subclass(self, cls: Any, base: str, content: Node, shape: Shape, state: Node) -> Any:  # noqa: ANN401
        made = cls.__new__(cls)
        if base == "dict":
            dict.update(made, self._read(content, shape))
        else:
            list.extend(made, self._read_many(content, shape.item if isinstance(shape, Items) else UNKNOWN))
        if extra := self._read(state, UNKNOWN):
            vars(made).update(extra)
        return made

    def _read_fields(
        self, cls: type, count: int, saved: tuple[list[str], list[Node]], extra: Node | None
    ) -> list[Any]:
        known, shapes = field_names(cls) or (), self._fields_of(cls)
        columns = {
            name: self._read_many(column, shapes.get(name, UNKNOWN))
            for name, column in zip(*saved, strict=True)
            # An earlier version of the class had the other fields.
            if name in known
        }
        rows = zip(*columns.values(), strict=True) if columns else repeat((), count)
        made = [make_instance(cls, dict(zip(columns, row, strict=True))) for row in rows]
        if extra is not None:
            for one, more in zip(made, self._read_many(extra, UNKNOWN), strict=True):
                vars(one).update(more)
        return made


def _full_name(cls: type) -> str:
    return f"{cls.__module__}:{cls.__qualname__}"


def _write_atom(found: Any) -> Node:  # noqa: ANN401  # any value
    try:
        return ["plain", _ENCODER.encode(found)]
    except OverflowError:
        return ["int", found.to_bytes(found.bit_length() // 8 + 1, "little", signed=True)]
    except UnicodeEncodeError:
        return ["str", found.encode(errors="surrogatepass")]


def _write_zone(zone: Any) -> Node | None:  # noqa: ANN401  # a tzinfo
    if zone is None:
        return None
    if type(zone) is timezone:
        offset, *name = zone.__getinitargs__()  # type: ignore[attr-defined]  # it is there for pickling
        return ["offset", _ENCODER.encode(offset), *name]
    if type(zone) is ZoneInfo and zone.key is not None:
        return ["zone", zone.key]
    raise NoFormError(f"the time zone {zone!r} is not supported; use zoneinfo.ZoneInfo, or UTC")


def _read_zone(node: Node | None) -> Any:  # noqa: ANN401  # a tzinfo
    match node:
        case None:
            return None
        case ["offset", data, *name]:
            return timezone(msgspec.msgpack.decode(data, type=timedelta), *name)
        case [_, key]:
            return ZoneInfo(key)


_ENCODER = msgspec.msgpack.Encoder()
_DECODER: msgspec.msgpack.Decoder[Node] = msgspec.msgpack.Decoder(list[Any])
_ANYTHING: msgspec.msgpack.Decoder[Any] = msgspec.msgpack.Decoder()
