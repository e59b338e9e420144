"""Encodes the values of a table's rows, and says which types they may have.

A value is in msgpack, as `msgspec` writes it. In a union of messages, it is `[schema id, value]`, with 0 for a member
that is no message.
"""

import operator
from collections.abc import Callable
from functools import reduce
from typing import Any

import msgspec
from msgspec import inspect
from msgspec.msgpack import Decoder, Encoder

from sequencer.state_machine._codec._plain_form import decoder_of
from sequencer.state_machine._codec._round_trip import (
    UNKNOWN,
    Choice,
    Clock,
    Either,
    Fields,
    Items,
    Leaf,
    Shape,
    Tuple,
    shapes_in,
)
from sequencer.state_machine.expiring import ExpiringMap

_ENCODE = Encoder().encode
_TAGGED = Decoder(tuple[int, msgspec.Raw]).decode


class RowCodec:
    """Encodes and decodes values of one type.

    Attributes:
        is_tagged: Whether each value has a schema id.
        members: The types that `msgspec` decodes, by schema id; only 0 unless the type is a union of messages.

    Raises:
        TypeError: `msgspec` does not support the type.
    """

    def __init__(self, annotation: Any, shape: Shape) -> None:  # noqa: ANN401  # a type
        self._schemas = shape.schemas if isinstance(shape, Either) else {}
        self.is_tagged = bool(self._schemas)
        self.members: dict[int, Any] = {schema_id: cls for cls, schema_id in self._schemas.items()}
        others = [one.annotation for one in shape.inner() if not self._schemas.keys() & set(one.classes)]
        if others or not self._schemas:
            self.members[0] = reduce(operator.or_, others) if self._schemas else annotation
        self._decoders = {schema_id: decoder_of(it).decode for schema_id, it in self.members.items()}
        self.encode: Callable[[Any], bytes] = self._encode_tagged if self._schemas else _ENCODE
        self.decode: Callable[[bytes], Any] = self._decode_tagged if self._schemas else self._decoders[0]

    def _encode_tagged(self, value: object) -> bytes:
        return _ENCODE((self._schemas.get(type(value), 0), value))

    def _decode_tagged(self, data: bytes) -> object:
        schema_id, value = _TAGGED(data)
        if schema_id not in self._decoders:
            raise msgspec.ValidationError(
                f"the union lacks {f'schema {schema_id}' if schema_id else 'this type'}"
            )
        return self._decoders[schema_id](value)

    def payload(self, data: bytes) -> bytes:
        """Return a value as `msgspec` writes it, without the schema id."""
        return bytes(_TAGGED(data)[1]) if self._schemas else data

    def rules(self) -> str:
        """Return all that decides whether a value is decoded, and to what, except for the names and code of classes."""
        return repr(
            [(schema_id, _rules(inspect.type_info(it), [])) for schema_id, it in sorted(self.members.items())]
        )


def _rules(part: object, within: list[object]) -> object:
    if isinstance(part, tuple):
        return [_rules(one, within) for one in part]
    if isinstance(part, inspect.EnumType):
        return [(name, member.value) for name, member in part.cls.__members__.items()]
    if not isinstance(part, inspect.Type | inspect.Field):
        return part
    if any(part is outer for outer in within):
        return len(within)
    values = msgspec.structs.asdict(part) | {"cls": None}
    values["default_factory"] = values.get("default_factory", msgspec.NODEFAULT) is msgspec.NODEFAULT
    return type(part).__name__, [_rules(one, [*within, part]) for one in values.values()]


def is_frozen(cls: type) -> bool:
    """Return whether the fields of a class cannot be assigned."""
    config = getattr(cls, "__struct_config__", getattr(cls, "__dataclass_params__", None))
    return issubclass(cls, tuple) or getattr(config, "frozen", False)


def mutable_part(shape: Shape) -> str:
    """Name a part of a type whose values can change in place, with the remedy; empty if there is none."""
    for one in shapes_in(shape):
        if one is UNKNOWN:
            return "a value of any type; declare a specific one"
        if isinstance(one, Fields) and one.cls is ExpiringMap:
            return "an ExpiringMap; use an ExpiringTable as an attribute of its own"
        if isinstance(one, Fields):
            if not is_frozen(one.cls):
                return f"{one.cls.__qualname__}, which can change in place; declare it with `frozen=True`"
        elif isinstance(one, Items) and one.cls not in (tuple, frozenset):
            return f"a {one.cls.__name__}; use a tuple"
        elif isinstance(one, Leaf) and bytearray in one.accepted:
            return "a bytearray; use bytes"
        elif not isinstance(one, Leaf | Choice | Clock | Either | Items | Tuple):
            return "a mapping; use a frozen struct, or a Table as an attribute of its own"
    return ""
