"""Describes a message class as plain data: its form.

A form has everything that decides which payloads a class decodes, except its own code, such as `__post_init__`. It has
no module names and no docstrings, so equal classes give equal text in every process.

The text of a long enum whose members are named like their values, such as currencies, lists them only once: as a
literal with a name. Release 0.3.0 decodes the same payloads with that, and `read_form` makes it an enum again. Forms
share nothing with each other, because that release reads each one alone.
"""

import enum
import json
from collections.abc import Callable
from functools import cache
from typing import Any, Final

import msgspec
from msgspec import UNSET, Struct
from msgspec import inspect as types
from msgspec.structs import replace

SCALARS: Final = {
    types.AnyType: "any",
    types.NoneType: "none",
    types.BoolType: "bool",
    types.IntType: "int",
    types.FloatType: "float",
    types.StrType: "str",
    types.BytesType: "bytes",
    types.ByteArrayType: "bytes",
    types.MemoryViewType: "bytes",
    types.DateTimeType: "datetime",
    types.DateType: "date",
    types.TimeType: "time",
    types.TimeDeltaType: "timedelta",
    types.UUIDType: "uuid",
    types.DecimalType: "decimal",
    types.ExtType: "ext",
    types.RawType: "raw",
}
LIMITS: Final = ("gt", "ge", "lt", "le", "multiple_of", "pattern", "min_length", "max_length", "tz")
_RECORDS: Final = (types.StructType, types.DataclassType, types.TypedDictType, types.NamedTupleType)
_PURE_FACTORIES: Final = (list, dict, tuple, set, frozenset, bytearray)
_LONG_ENUM: Final = 32
"""Shorter enums keep the text of release 0.3.0, so that an upgrade adds no form to the catalogue."""


class Shape(Struct, frozen=True, omit_defaults=True):
    """Type of a value.

    Attributes:
        kind: A name of `SCALARS`, or `list`, `tuple`, `dict`, `union`, `literal`, `enum`, `record` or `custom`.
        of: Type of the items of a list; types of a tuple's places, of a dict's key and value, or of a union's members.
        name: Name of an enum or a custom class; for a record, its key in `Form.records`.
        values: Values of a literal or an enum.
        members: Names of an enum's values.
        limits: Constraints of `msgspec.Meta`.
    """

    kind: str
    of: tuple[Shape, ...] = ()
    name: str = ""
    values: tuple[bool | int | str | None, ...] = ()
    members: tuple[str, ...] = ()
    limits: dict[str, bool | int | float | str] = {}


class Field(Struct, frozen=True, omit_defaults=True):
    """Field of a record.

    Attributes:
        name: Its name in a payload.
        is_optional: Whether a payload may lack it.
        may_be_absent: Whether the class itself writes payloads without it.
        default: Its default in JSON; unset if it has none, or if code computes it.
        attribute: Its name in Python, if that is another one.
    """

    name: str
    shape: Shape
    is_optional: bool = False
    may_be_absent: bool = False
    default: Any = UNSET
    attribute: str = ""


class Record(Struct, frozen=True, omit_defaults=True):
    """A struct, dataclass, typed dict or named tuple.

    Attributes:
        is_array: Whether a payload has the values in order, and no names.
        is_closed: Whether the class refuses unknown fields.
    """

    fields: tuple[Field, ...] = ()
    is_array: bool = False
    is_closed: bool = False
    tag_field: str | None = None
    tag: int | str | None = None


class Form(Struct, frozen=True, omit_defaults=True):
    """A message class, with all records that it contains, by name.

    Attributes:
        once_ns: In the declaration of a service, the lifetime of the message's keys; 0 without `once`.
        served: In the declaration of an HTTP gateway, the JSON of the message on its routes.
    """

    name: str
    records: dict[str, Record]
    once_ns: int = 0
    served: tuple[Served, ...] = ()

    @property
    def bare(self) -> Form:
        """The form without what only one program says about the message."""
        return Form(self.name, self.records)

    @property
    def root(self) -> Record:
        """The record of the message itself."""
        return self.records[self.name]

    def to_text(self) -> str:
        """Encode the form as JSON in printable ASCII."""
        return json.dumps(msgspec.to_builtins(with_shapes(self, _shortened)), separators=(",", ":"))


class Served(Struct, frozen=True, omit_defaults=True):
    """The JSON of a message on some routes.

    Attributes:
        routes: Each is a method and a path; for an answer with its status, and for an event with its name.
        version: Schema version of a request; 0 for an answer or event.
    """

    routes: tuple[str, ...]
    form: Form
    version: int = 0


def with_shapes(form: Form, change: Callable[[Shape], Shape]) -> Form:
    """Return the form with a function applied to each shape, the inner ones first."""

    def changed(shape: Shape) -> Shape:
        return change(replace(shape, of=tuple(map(changed, shape.of))))

    records = {
        name: replace(record, fields=tuple(replace(one, shape=changed(one.shape)) for one in record.fields))
        for name, record in form.records.items()
    }
    served = tuple(replace(one, form=with_shapes(one.form, change)) for one in form.served)
    return replace(form, records=records, served=served)


def _shortened(shape: Shape) -> Shape:
    is_repeated = shape.kind == "enum" and len(shape.values) >= _LONG_ENUM and shape.members == shape.values
    return replace(shape, kind="literal", members=()) if is_repeated else shape


def _lengthened(shape: Shape) -> Shape:
    is_enum = shape.kind == "literal" and shape.name
    return replace(shape, kind="enum", members=tuple(map(str, shape.values))) if is_enum else shape


@cache
def read_form(text: str) -> Form | None:
    """Decode a form; None if the text is none that this release understands."""
    try:
        form = with_shapes(msgspec.json.decode(text, type=Form), _lengthened)
    except msgspec.MsgspecError, RecursionError:
        return None
    return form if is_complete(form) else None


def is_complete(form: Form) -> bool:
    """Return whether each shape has the parts that its kind needs. Forms come from the log and from files."""
    waiting = [Shape("record", name=form.name)]
    waiting += [field.shape for record in form.records.values() for field in record.fields]
    for shape in waiting:
        if shape.kind == "record" and shape.name not in form.records:
            return False
        if len(shape.of) != {"list": 1, "dict": 2}.get(shape.kind, len(shape.of)):
            return False
        waiting += shape.of
    return all(is_complete(one.form) for one in form.served)


@cache
def describe(struct: type[Struct]) -> Form:
    """Return the form of a class.

    Raises:
        TypeError, NameError: `msgspec` does not support the class.
    """
    walk = _Walk()
    return Form(walk.shape(types.type_info(struct)).name, walk.records)


def shape_text(shape: Shape) -> str:
    """Write a type as in Python."""
    inner = [shape_text(one) for one in shape.of]
    if shape.kind == "union":
        return " | ".join(inner)
    if shape.kind == "literal":
        return f"Literal[{', '.join(map(repr, shape.values))}]"
    name = shape.name or {"none": "None", "decimal": "Decimal", "uuid": "UUID"}.get(shape.kind, shape.kind)
    limits = ", ".join(f"{limit}={value!r}" for limit, value in shape.limits.items())
    return name + (f"[{', '.join(inner)}]" if inner else "") + (f" ({limits})" if limits else "")


class _Walk:
    """Collects the records of one class."""

    def __init__(self) -> None:
        self.records: dict[str, Record] = {}
        self._names: dict[object, str] = {}

    def shape(self, kind: types.Type) -> Shape:  # one for each kind of type
        limits = {name: value for name in LIMITS if (value := getattr(kind, name, None)) is not None}
        match kind:
            case types.Metadata():
                return self.shape(kind.type)
            case types.UnionType():
                # `typing` caches unions, so their order depends on which module was imported first.
                members = sorted(kind.types, key=_order)
                return Shape("union", tuple(map(self.shape, members)))
            case types.LiteralType():
                return Shape("literal", values=tuple(sorted(kind.values, key=repr)))
            case types.EnumType():
                return _enum(kind.cls)
            case types.CollectionType():
                return Shape("list", (self.shape(kind.item_type),), limits=limits)
            case types.TupleType():
                return Shape("tuple", tuple(map(self.shape, kind.item_types)))
            case types.DictType() | types.FrozenDictType():
                return Shape("dict", (self.shape(kind.key_type), self.shape(kind.value_type)), limits=limits)
            case _ if isinstance(kind, _RECORDS):
                return Shape("record", name=self._record(kind))
            case _ if type(kind) in SCALARS:
                return Shape(SCALARS[type(kind)], limits=limits)
            case _:
                return Shape("custom", name=getattr(kind, "cls", type(kind)).__name__)

    def _record(self, kind: Any) -> str:  # noqa: ANN401  # one of `_RECORDS`
        if kind.cls in self._names:
            return self._names[kind.cls]
        name = kind.cls.__name__
        while name in self.records:
            name += "_"
        # A record may contain itself.
        self._names[kind.cls], self.records[name] = name, Record()
        omits = isinstance(kind, types.TypedDictType) or (
            isinstance(kind, types.StructType) and _origin(kind.cls).__struct_config__.omit_defaults
        )
        self.records[name] = Record(
            tuple(self._field(one, omits=omits) for one in kind.fields),
            is_array=getattr(kind, "array_like", isinstance(kind, types.NamedTupleType)),
            is_closed=getattr(kind, "forbid_unknown_fields", isinstance(kind, types.NamedTupleType)),
            tag_field=getattr(kind, "tag_field", None),
            tag=getattr(kind, "tag", None),
        )
        return str(name)

    def _field(self, field: types.Field, *, omits: bool) -> Field:
        default = field.default_factory() if field.default_factory in _PURE_FACTORIES else field.default
        is_optional = not field.required
        # `msgspec` reports the default UNSET as no default.
        is_unset = default is msgspec.NODEFAULT and field.default_factory is msgspec.NODEFAULT
        return Field(
            field.encode_name,
            self.shape(field.type),
            is_optional=is_optional,
            may_be_absent=is_optional and (omits or is_unset),
            default=_plain(default),
            attribute="" if field.name == field.encode_name else field.name,
        )


def _origin(cls: Any) -> Any:  # noqa: ANN401  # a class, or a generic one with its arguments
    return getattr(cls, "__origin__", cls)


def _order(kind: types.Type) -> tuple[bool, str, str]:
    return isinstance(kind, types.NoneType), type(kind).__name__, repr(getattr(kind, "tag", ""))


def _enum(cls: type[enum.Enum]) -> Shape:
    values = tuple(member.value for member in cls)
    is_open = issubclass(cls, enum.Flag) or cls._missing_.__func__ is not enum.Enum._missing_.__func__  # type: ignore[attr-defined]  # a class method
    if is_open and values:
        # The class accepts more values than it has members.
        return Shape("int" if isinstance(values[0], int) else "str")
    return Shape("enum", name=cls.__name__, values=values, members=tuple(member.name for member in cls))


def _plain(default: object) -> object:
    """Return a default in JSON; UNSET if JSON cannot hold it."""
    if default is msgspec.NODEFAULT:
        return UNSET
    try:
        return json.loads(json.dumps(msgspec.to_builtins(default, order="deterministic"), allow_nan=False))
    except TypeError, ValueError:
        return UNSET
