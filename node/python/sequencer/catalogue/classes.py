"""Builds classes from forms. Such a class decodes the same payloads as the class that was described."""

import datetime
import decimal
import enum
import functools
import operator
import uuid
from collections.abc import Callable
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import UNSET, Struct
from msgspec.structs import replace

from sequencer._text._units import NOT_FINITE
from sequencer.catalogue.forms import Field, Form, Record, Shape

_TYPES: Final[dict[str, Any]] = {
    "none": None,
    "bool": bool,
    "int": int,
    "float": float,
    "str": str,
    "bytes": bytes,
    "datetime": datetime.datetime,
    "date": datetime.date,
    "time": datetime.time,
    "timedelta": datetime.timedelta,
    "uuid": uuid.UUID,
    "decimal": decimal.Decimal,
    "ext": msgspec.msgpack.Ext,
    "raw": msgspec.Raw,
}
_TEXTS: Final = frozenset({"str", "bytes", "datetime", "date", "time", "timedelta", "uuid", "decimal"})


def build_class(form: Form) -> type[Struct] | None:
    """Return a new class of this form; None if no class has such a form. A default that code computes becomes UNSET."""
    try:
        struct = _Classes(form).complete()
        msgspec.msgpack.Decoder(struct)
    except Exception:  # noqa: BLE001  # the form comes from the log or a file, and `msgspec`, `enum` and `re` check it
        return None
    return struct


def json_class(form: Form) -> type[Struct] | None:
    """Return a class for a message as tools read and print it in JSON; None as for `build_class`.

    It is an object even if the message is an array, and its floats may be the texts for NaN and the infinities.
    """
    name, records = f"{form.name}_itself", {}
    for key, record in (form.records | {name: Record(form.root.fields, is_closed=True)}).items():
        fields = tuple(replace(one, shape=_with_float_texts(one.shape)) for one in record.fields)
        records[key] = replace(record, fields=fields)
    return build_class(Form(name, records))


def _with_float_texts(shape: Shape) -> Shape:
    def inside(one: Shape) -> Shape:
        # Keys are text anyway.
        keys = one.of[: one.kind == "dict"]
        return replace(one, of=(*keys, *map(_with_float_texts, one.of[len(keys) :])))

    members = tuple(map(inside, shape.of if shape.kind == "union" else (shape,)))
    # A union has at most one type that JSON writes as text, and that type gets all texts.
    has_text = any(
        one.kind in _TEXTS or (one.kind == "enum" and str in map(type, one.values)) for one in members
    )
    if any(one.kind == "float" for one in members) and not has_text:
        members += (Shape("literal", values=tuple(NOT_FINITE.values())),)
    return members[0] if len(members) == 1 else Shape("union", members)


def json_schema(form: Form) -> dict[str, Any] | None:
    """Return the JSON Schema of a message as `sequencer publish` takes it."""
    if (struct := json_class(form)) is None:
        return None
    try:
        definitions = msgspec.json.schema(struct)["$defs"]
    except TypeError:
        # JSON has no extension types.
        return None
    schema = {"$schema": "https://json-schema.org/draft/2020-12/schema", **definitions.pop(struct.__name__)}
    return schema | {"title": form.name} | ({"$defs": definitions} if definitions else {})


class _Classes:
    """The classes of one form. They get their annotations last, because they may refer to each other."""

    def __init__(self, form: Form) -> None:
        self._form = form
        self._enums: dict[tuple[object, ...], Any] = {}
        self._structs: dict[str, type[Struct]] = {}
        for name, record in form.records.items():
            self._structs[name] = msgspec.defstruct(
                name,
                [(one.attribute or one.name, Any, self._field(one)) for one in record.fields],
                module=__name__,
                frozen=True,
                kw_only=True,
                array_like=record.is_array,
                forbid_unknown_fields=record.is_closed,
                tag_field=record.tag_field,
                tag=record.tag,
            )

    def complete(self) -> type[Struct]:
        for name, record in self._form.records.items():
            hints = {one.attribute or one.name: self._type(one.shape) for one in record.fields}
            self._structs[name].__annotations__ = hints
        return self._structs[self._form.name]

    def _field(self, field: Field) -> Any:  # noqa: ANN401  # as `msgspec.field`
        if not field.is_optional:
            return msgspec.field(name=field.name)
        if field.default is UNSET or field.default is None:
            return msgspec.field(name=field.name, default=field.default)
        if isinstance(field.default, list | dict):
            return msgspec.field(name=field.name, default_factory=self._default(field))
        return msgspec.field(name=field.name, default=self._default(field)())

    def _default(self, field: Field) -> Callable[[], object]:
        def convert() -> object:
            try:
                return msgspec.json.decode(msgspec.json.encode(field.default), type=self._type(field.shape))
            except msgspec.MsgspecError, TypeError, KeyError:
                # Nothing checks a default against its type.
                return field.default

        return convert

    def _type(self, shape: Shape, *, is_key: bool = False) -> Any:  # noqa: ANN401  # any annotation
        inner = tuple(
            self._type(one, is_key=is_key or (shape.kind, index) == ("dict", 0))
            for index, one in enumerate(shape.of)
        )
        found: Any
        match shape.kind:
            case "record":
                found = self._structs[shape.name]
            case "list":
                found = tuple[inner[0], ...] if is_key else list[inner[0]]  # type: ignore[valid-type]  # known at run time alone
            case "tuple":
                found = tuple[inner]  # type: ignore[valid-type]  # as above
            case "dict":
                found = dict[inner]  # type: ignore[valid-type,misc]  # as above
            case "union":
                found = functools.reduce(operator.or_, inner)
            case "literal":
                found = Literal[shape.values]
            case "enum":
                members = tuple(zip(shape.members, shape.values, strict=True))
                if (shape.name, members) not in self._enums:
                    self._enums[shape.name, members] = enum.Enum(shape.name, members)
                found = self._enums[shape.name, members]
            case _:
                found = _TYPES.get(shape.kind, Any)
        return Annotated[found, msgspec.Meta(**shape.limits)] if shape.limits else found  # type: ignore[call-overload]  # `Meta` checks them
