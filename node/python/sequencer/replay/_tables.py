"""Converts parts of the log to Arrow. Each step handles a whole column in native code, without a loop in Python."""

import logging
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from operator import itemgetter

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from sequencer._native import decode_inputs
from sequencer._records._bodies import NO_SERVICE
from sequencer.replay._columns import Columns
from sequencer.state_machine import Input, schema_of
from sequencer.state_machine.inputs import (
    AT,
    CAUSE,
    KIND,
    PAYLOAD,
    SCHEMA_ID,
    SCHEMA_VERSION,
    SOURCE_ID,
    TIMESTAMP_NS,
)
from sequencer.state_machine.message_types import MessageTypes
from sequencer.types import FrameKind, Position, Term

_LOG = logging.getLogger(__name__)

HEAD = {
    "position": (AT, pa.int64()),
    "time": (TIMESTAMP_NS, pa.timestamp("ns", "UTC")),
    "cause": (CAUSE, pa.int64()),
    "source_id": (SOURCE_ID, pa.int64()),
}
_KINDS = frozenset({int(FrameKind.MESSAGE), int(FrameKind.OUTPUT)})
_Undecoded = Counter[tuple[type[msgspec.Struct], int]]
"""Numbers of messages that could not be decoded, by class and version."""


def read_batches(
    parts: Iterable[tuple[Position, Term, bytes]],
    messages: Sequence[type[msgspec.Struct]],
    decimal_places: int | None,
) -> pa.RecordBatchReader:
    """Return one batch for each part with such messages; `RecordedLog.to_arrow` describes the columns."""
    columns = {
        number: Columns(struct, decimal_places) for number, struct in MessageTypes(messages).classes.items()
    }

    def batches() -> Iterator[pa.RecordBatch]:
        undecoded = _Undecoded()
        for rows in _rows(parts, frozenset(columns)):
            yield _batch(rows, columns, undecoded)
        for (struct, version), count in undecoded.items():
            _LOG.warning(
                "The fields of %d messages are null, because %s cannot decode them as version %d.",
                count,
                struct.__qualname__,
                version,
            )

    return pa.RecordBatchReader.from_batches(_batch([], columns, _Undecoded()).schema, batches())


def with_time_unit(table: pa.Table, unit: str) -> pa.Table:
    """Cut the column `time` to a unit of Arrow."""
    times = table["time"].cast(pa.timestamp(unit, "UTC"), safe=False)
    return table.set_column(table.column_names.index("time"), "time", times)


def count_rows(
    parts: Iterable[tuple[Position, Term, bytes]], messages: Sequence[type[msgspec.Struct]]
) -> int:
    """Return the number of rows that `read_batches` would return."""
    return sum(map(len, _rows(parts, frozenset(MessageTypes(messages).classes))))


def _rows(parts: Iterable[tuple[Position, Term, bytes]], schemas: frozenset[int]) -> Iterator[list[Input]]:
    for at, term, frames in parts:
        inputs, _ = decode_inputs(
            frames,
            at=at,
            previous_term=term,
            kinds=1 << FrameKind.MESSAGE,
            schemas=schemas,
            service=NO_SERVICE,
        )
        if rows := [one for one in inputs if one[KIND] in _KINDS and one[SCHEMA_ID] in schemas]:
            yield rows


def _batch(rows: list[Input], columns: dict[int, Columns], undecoded: _Undecoded) -> pa.RecordBatch:
    arrays = {
        name: pa.array(list(map(itemgetter(place), rows)), kind) for name, (place, kind) in HEAD.items()
    }
    if len(columns) == 1:
        (only,) = columns.values()
        fields = only.of(_decode(only.struct, rows, undecoded))
        return pa.record_batch(
            arrays | {f"message.{name}" if name in HEAD else name: one for name, one in fields.items()}
        )
    names: list[str] = []
    for number, one in columns.items():
        name = one.struct.__name__
        names.append(f"{name}_{number}" if name in (*HEAD, "type", *names) else name)
    schemas = pa.array(list(map(itemgetter(SCHEMA_ID), rows)), pa.int64())
    arrays["type"] = pa.array(names).take(pc.index_in(schemas, pa.array(columns)))
    for name, (number, one) in zip(names, columns.items(), strict=True):
        # Parquet has no struct without fields.
        if fields := one.of(
            _decode(one.struct, [row for row in rows if row[SCHEMA_ID] == number], undecoded)
        ):
            is_own = pc.equal(schemas, number)
            places = pc.if_else(is_own, pc.cumulative_sum(is_own.cast(pa.int64()), start=-1), None)
            arrays[name] = pa.StructArray.from_arrays(list(fields.values()), list(fields)).take(places)
    return pa.record_batch(arrays)


def _decode(
    struct: type[msgspec.Struct], rows: list[Input], undecoded: _Undecoded
) -> list[msgspec.Struct | None]:
    if set(map(itemgetter(SCHEMA_VERSION), rows)) == {schema_of(struct, "messages").version}:
        # A class's own checks may raise any exception. The loop below keeps the valid messages.
        with suppress(Exception):
            return list(map(msgspec.msgpack.Decoder(struct).decode, map(itemgetter(PAYLOAD), rows)))
    types = MessageTypes([struct])
    found = [types.decode(row[SCHEMA_ID], row[SCHEMA_VERSION], row[PAYLOAD]) for row in rows]
    undecoded.update(
        (struct, row[SCHEMA_VERSION]) for row, one in zip(rows, found, strict=True) if one is None
    )
    return found
