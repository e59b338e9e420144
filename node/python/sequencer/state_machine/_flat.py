"""Describes flat types for `flat.rs` of the native module: single values without constraints, and structs of these.

Invariant: `msgspec` encodes each described value as described, decodes it to an equal one, and calls no code of the
user for either.
"""

from functools import cache, reduce
from operator import or_
from typing import Any, Final, NamedTuple

import msgspec
from msgspec import inspect
from msgspec.msgpack import Decoder, encode

from sequencer._native import FlatCodec

_DECIMAL: Final = inspect.DecimalType()
_FAMILIES: Final = (inspect.IntType(), inspect.FloatType(), inspect.StrType(), inspect.BytesType(), _DECIMAL)
"""Types without constraints, in the order of their bits."""
_CHOICES_MAX: Final = 32
"""The codec tries one choice after the other, so `msgspec` is faster with many."""


class FlatField(NamedTuple):
    """One field of a struct, or a value by itself.

    Attributes:
        prefix: The bytes in front of the value.
        families: The bits of the types of which it may be any value.
        choices: Other values, each with its bytes.
    """

    name: str
    prefix: bytes
    families: int
    choices: list[tuple[object, bytes]]


@cache
def flat_codec(kind: Any) -> FlatCodec | None:  # noqa: ANN401  # a type
    """Return the native codec of a type; None unless the type is flat."""
    try:
        Decoder(kind)
        if type(kind) is not type(msgspec.Struct):
            value = _field("", b"", inspect.type_info(kind))
            return None if value is None else FlatCodec(None, [value], is_positional=False)
        fields = flat_fields(kind)
        return FlatCodec(kind, fields, kind.__match_args__ == kind.__struct_fields__) if fields else None
    except Exception:  # noqa: BLE001  # the caller then uses `msgspec`, which reports an unsupported type
        return None


def flat_fields(struct: type[msgspec.Struct]) -> list[FlatField]:
    """Return the description of a class that has a decoder; empty unless the class is flat."""
    info = inspect.type_info(struct)
    has_code = hasattr(struct, "__post_init__") or struct.__eq__ is not msgspec.Struct.__eq__
    if not isinstance(info, inspect.StructType) or has_code or struct.__struct_config__.omit_defaults:
        return []
    count = len(info.fields) + (info.tag is not None)
    short, long = (0x90, b"\xdc") if info.array_like else (0x80, b"\xde")
    prefix = bytes([short | count]) if count < 16 else long + count.to_bytes(2)
    if info.tag is not None:
        prefix += (b"" if info.array_like else encode(info.tag_field)) + encode(info.tag)
    found = []
    for field in info.fields:
        prefix += b"" if info.array_like else encode(field.encode_name)
        if (described := _field(field.name, prefix, field.type)) is None:
            return []
        found.append(described)
        prefix = b""
    return found


def _field(name: str, prefix: bytes, wanted: inspect.Type) -> FlatField | None:
    families, choices = _values(wanted)
    if not (families or choices) or len(choices) > _CHOICES_MAX:
        return None
    return FlatField(name, prefix, families, [(one, encode(one)) for one in choices])


def _values(wanted: inspect.Type) -> tuple[int, list[object]]:
    """Return some of the values that a type takes: the bits of whole families, and single values."""
    match wanted:
        case inspect.Metadata():
            return _values(wanted.type)
        case inspect.UnionType():
            parts = [_values(one) for one in wanted.types]
            # Another member may change how these values are decoded, as a constraint on the same type does.
            is_optional = len(parts) == 2 and wanted.includes_none
            if (0, []) in parts or (_values(_DECIMAL) in parts and not is_optional):
                return 0, []
            return reduce(or_, (bits for bits, _ in parts)), [one for _, choices in parts for one in choices]
        case inspect.NoneType():
            return 0, [None]
        case inspect.BoolType():
            return 0, [False, True]
        case inspect.EnumType():
            return 0, list(wanted.cls)
        case inspect.LiteralType():
            return 0, list(wanted.values)
    return (1 << _FAMILIES.index(wanted) if wanted in _FAMILIES else 0), []
