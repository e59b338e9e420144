"""Arrow columns for the fields of a message class.

Numbers, decimals, text, bytes, dates, lists and structs keep their types. UUIDs, enums and times of day become text, so
that no offset is lost. Any other type becomes JSON text.
Invariant: a value keeps its meaning in its column, or the conversion fails and names the field.
"""

from collections.abc import Callable
from datetime import datetime, time
from decimal import Context, Decimal, DecimalException, Inexact, InvalidOperation
from functools import partial
from operator import attrgetter
from typing import Any

import msgspec
import pyarrow as pa
from msgspec import UNSET, inspect

from sequencer.errors import ConfigError, RejectedError
from sequencer.state_machine.json_values import json_value

Convert = Callable[[Any], object]

_PLAIN = {
    inspect.BoolType: pa.bool_(),
    inspect.IntType: pa.int64(),
    inspect.FloatType: pa.float64(),
    inspect.StrType: pa.string(),
    inspect.BytesType: pa.binary(),
    inspect.ByteArrayType: pa.binary(),
    inspect.MemoryViewType: pa.binary(),
    inspect.DateType: pa.date32(),
    inspect.TimeDeltaType: pa.duration("us"),
}
DIGITS = 38
"""Precision of a decimal column: the most that common readers of Parquet take."""
_EXACT = Context(prec=DIGITS, traps=[Inexact, InvalidOperation])
_TOO_LARGE = (
    "it has an int of 2**63 or more; declare it as Annotated[int, msgspec.Meta(ge=0)] for an unsigned column"
)


class Columns:
    """Converter for one message class.

    Args:
        places: Decimal places of the columns for `Decimal`; None for text.

    Raises:
        ConfigError: The type of a field cannot be resolved, or `places` is out of range.
    """

    def __init__(self, struct: type[msgspec.Struct], places: int | None) -> None:
        self.struct = struct
        if places is not None and not 0 <= places <= DIGITS:
            raise ConfigError(
                f"A column has 0 to {DIGITS} decimal places, not {places}.", path="decimal_places"
            )
        try:
            infos = {one.name: inspect.type_info(one.type) for one in msgspec.structs.fields(struct)}
        except (NameError, TypeError) as error:
            raise ConfigError(
                f"The fields of {struct.__qualname__} have no valid types: {error}.", path="types"
            ) from error
        self._fields = {name: _column(info, (struct,), places) for name, info in infos.items()}

    def of(self, messages: list[msgspec.Struct]) -> dict[str, pa.Array]:
        """Return one array for each field.

        Raises:
            RejectedError: A value does not fit its column.
        """
        arrays = {}
        for name, (kind, convert) in self._fields.items():
            values = list(map(attrgetter(name), messages))
            if convert is None:
                values = [None if one is UNSET else one for one in values]
            try:
                arrays[name] = pa.array(
                    values if convert is None else [_apply(convert, one) for one in values], kind
                )
            except (pa.ArrowException, OverflowError, ValueError, TypeError, AttributeError) as error:
                why = _TOO_LARGE if isinstance(error, OverflowError) and "int64" in str(kind) else error
                raise RejectedError(
                    f"{self.struct.__qualname__}.{name} does not fit a column of {kind}: {why}. A field of the type "
                    "`typing.Any` becomes JSON text, which holds every value."
                ) from error
        return arrays


def _column(
    info: inspect.Type, outer: tuple[type, ...], places: int | None
) -> tuple[pa.DataType, Convert | None]:
    """Return the type of a column, and the conversion that its values need. `outer` are the enclosing structs."""
    match info:
        case inspect.Metadata():
            return _column(info.type, outer, places)
        case inspect.IntType(ge=int(least)) | inspect.IntType(gt=int(least)) if least >= 0:
            return pa.uint64(), None
        case _ if type(info) in _PLAIN:
            return _PLAIN[type(info)], None
        case inspect.DateTimeType(tz=False):
            return pa.timestamp("us"), None
        case inspect.DateTimeType():
            return pa.timestamp("us", "UTC"), _with_zone
        case inspect.TimeType():
            return pa.string(), time.isoformat
        case inspect.DecimalType() if places is not None:
            return pa.decimal128(DIGITS, places), partial(_exactly, places)
        case inspect.DecimalType() | inspect.UUIDType():
            return pa.string(), str
        case inspect.LiteralType() if len(kinds := set(map(type, info.values))) == 1:
            return _column(inspect.type_info(kinds.pop()), outer, places)
        case inspect.EnumType():
            # A flag without a member has no name.
            return pa.string(), lambda member: member.name or str(member.value)
        case inspect.UnionType(types=(one, inspect.NoneType()) | (inspect.NoneType(), one)):
            return _column(one, outer, places)
        case inspect.ListType() | inspect.VarTupleType():
            kind, convert = _column(info.item_type, outer, places)
            return pa.list_(kind), lambda items: [_apply(convert, item) for item in items]
        case inspect.StructType() if info.fields and info.cls not in outer:
            fields = {one.name: _column(one.type, (*outer, info.cls), places) for one in info.fields}
            return pa.struct({name: kind for name, (kind, _) in fields.items()}), lambda value: {
                name: _apply(convert, getattr(value, name)) for name, (_, convert) in fields.items()
            }
        case _:
            return pa.string(), lambda value: msgspec.json.encode(json_value(value)).decode()


def _exactly(places: int, value: Decimal) -> Decimal:
    try:
        if value.is_finite():
            return value.quantize(Decimal(f"1e-{places}"), context=_EXACT)
    except DecimalException:
        pass
    raise ValueError(
        f"{value} is no number with at most {DIGITS - places} digits before the point and {places} behind it; choose "
        "another `--decimal-places`, or `text` (in Python `decimal_places=None`)"
    )


def _with_zone(moment: datetime) -> datetime:
    if moment.tzinfo is None:
        raise ValueError(
            f"{moment} has no time zone; declare it as Annotated[datetime, msgspec.Meta(tz=False)] for a column "
            "without one"
        )
    return moment


def _apply(convert: Convert | None, value: object) -> object:
    if value is None or value is UNSET:
        return None
    return value if convert is None else convert(value)
