"""Describes a message class whose fields are single values without constraints, for `flat.rs` of the native module.

Invariant: the class decodes every payload that fits the description.
"""

from functools import reduce
from operator import or_
from typing import Final, NamedTuple

import msgspec
from msgspec import inspect
from msgspec.msgpack import encode

_FAMILIES: Final = (inspect.IntType(), inspect.FloatType(), inspect.StrType(), inspect.BytesType())
"""Types without constraints, in the order of their bits."""


class FlatField(NamedTuple):
    """The bytes in front of a value, the bits of the types of which it may be any value, and other encoded values."""

    prefix: bytes
    families: int
    choices: list[bytes]


def flat_fields(struct: type[msgspec.Struct]) -> list[FlatField]:
    """Return the description of a class that has a decoder; empty unless the class is flat."""
    info = inspect.type_info(struct)
    if not isinstance(info, inspect.StructType) or hasattr(struct, "__post_init__"):
        return []
    count = len(info.fields) + (info.tag is not None)
    short, long = (0x90, b"\xdc") if info.array_like else (0x80, b"\xde")
    prefix = bytes([short | count]) if count < 16 else long + count.to_bytes(2)
    if info.tag is not None:
        prefix += (b"" if info.array_like else encode(info.tag_field)) + encode(info.tag)
    found = []
    for field in info.fields:
        families, choices = _values(field.type)
        if not (families or choices):
            return []
        prefix += b"" if info.array_like else encode(field.encode_name)
        found.append(FlatField(prefix, families, choices))
        prefix = b""
    return found


def _values(wanted: inspect.Type) -> tuple[int, list[bytes]]:
    """Return some of the values that a type takes, as in `FlatField`."""
    match wanted:
        case inspect.Metadata():
            return _values(wanted.type)
        case inspect.UnionType():
            parts = [_values(one) for one in wanted.types]
            return reduce(or_, (bits for bits, _ in parts)), [one for _, choices in parts for one in choices]
        case inspect.NoneType():
            return 0, [encode(None)]
        case inspect.BoolType():
            return 0, [encode(False), encode(True)]
        case inspect.EnumType():
            return 0, [encode(one) for one in wanted.cls]
        case inspect.LiteralType():
            return 0, [encode(one) for one in wanted.values]
    return (1 << _FAMILIES.index(wanted) if wanted in _FAMILIES else 0), []
