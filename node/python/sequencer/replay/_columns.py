"""Arrow columns for the fields of a message class.

Numbers, text, bytes, times, lists and structs keep their types. Decimals, UUIDs and enums become text, so that no digit
is lost. Any other type becomes JSON text.
"""

from collections.abc import Callable
from operator import attrgetter
from typing import Any

import msgspec
import pyarrow as pa
from msgspec import inspect

from sequencer.errors import RejectedError

Convert = Callable[[Any], object]

_PLAIN = {
    inspect.BoolType: pa.bool_(),
    inspect.IntType: pa.int64(),
    inspect.FloatType: pa.float64(),
    inspect.StrType: pa.string(),
    inspect.BytesType: pa.binary(),
    inspect.DateTimeType: pa.timestamp("us", "UTC"),
    inspect.DateType: pa.date32(),
    inspect.TimeDeltaType: pa.duration("us"),
}


class Columns:
    """Converter for one message class."""

    def __init__(self, struct: type[msgspec.Struct]) -> None:
        self.struct = struct
        self._fields = {
            one.name: _column(inspect.type_info(one.type), (struct,))
            for one in msgspec.structs.fields(struct)
        }

    def of(self, messages: list[msgspec.Struct | None]) -> dict[str, pa.Array]:
        """Return one array for each field.

        Raises:
            RejectedError: An int does not fit its column.
        """
        arrays = {}
        for name, (kind, convert) in self._fields.items():
            try:
                values = list(map(attrgetter(name), messages))
            except AttributeError:
                values = [getattr(one, name, None) for one in messages]
            try:
                arrays[name] = pa.array(
                    values if convert is None else [_apply(convert, one) for one in values], kind
                )
            except OverflowError as error:
                raise RejectedError(
                    f"{self.struct.__qualname__}.{name} contains an int of 2**63 or more. Declare it as "
                    "Annotated[int, msgspec.Meta(ge=0)] for an unsigned column."
                ) from error
        return arrays


def _column(info: inspect.Type, outer: tuple[type, ...]) -> tuple[pa.DataType, Convert | None]:
    """Return the type of a column, and the conversion that its values need. `outer` are the enclosing structs."""
    match info:
        case inspect.Metadata():
            return _column(info.type, outer)
        case inspect.IntType(ge=int(least)) if least >= 0:
            return pa.uint64(), None
        case _ if type(info) in _PLAIN:
            return _PLAIN[type(info)], None
        case inspect.DecimalType() | inspect.UUIDType() | inspect.LiteralType():
            return pa.string(), str
        case inspect.EnumType():
            return pa.string(), attrgetter("name")
        case inspect.UnionType(types=(one, inspect.NoneType()) | (inspect.NoneType(), one)):
            return _column(one, outer)
        case inspect.ListType() | inspect.VarTupleType():
            kind, convert = _column(info.item_type, outer)
            return pa.list_(kind), lambda items: [_apply(convert, item) for item in items]
        case inspect.StructType() if info.fields and info.cls not in outer:
            fields = {one.name: _column(one.type, (*outer, info.cls)) for one in info.fields}
            return pa.struct({name: kind for name, (kind, _) in fields.items()}), lambda value: {
                name: _apply(convert, getattr(value, name)) for name, (_, convert) in fields.items()
            }
        case _:
            return pa.string(), lambda value: msgspec.json.encode(value).decode()


def _apply(convert: Convert | None, value: object) -> object:
    return value if convert is None or value is None else convert(value)
