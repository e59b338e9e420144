"""Converts parts of the log to Arrow. Each step handles a whole column in native code, without a loop in Python."""

from collections.abc import Iterable, Iterator, Sequence
from operator import itemgetter
from pathlib import Path

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from sequencer._native import decode_inputs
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

_HEAD = {
    "position": (AT, pa.int64()),
    "time": (TIMESTAMP_NS, pa.timestamp("ns", "UTC")),
    "cause": (CAUSE, pa.int64()),
    "source_id": (SOURCE_ID, pa.int64()),
}
_KINDS = frozenset({int(FrameKind.MESSAGE), int(FrameKind.OUTPUT)})
_NO_SERVICE = 2**32 - 1
_GROUP_BYTES = 32 << 20


def read_batches(
    parts: Iterable[tuple[Position, Term, bytes]], messages: Sequence[type[msgspec.Struct]]
) -> pa.RecordBatchReader:
    """Return one batch for each part with such messages; `RecordedLog.to_arrow` describes the columns."""
    columns = {number: Columns(struct) for number, struct in MessageTypes(messages).classes.items()}

    def batches() -> Iterator[pa.RecordBatch]:
        for at, term, frames in parts:
            inputs, _ = decode_inputs(
                frames,
                at=at,
                previous_term=term,
                kinds=1 << FrameKind.MESSAGE,
                schemas=frozenset(columns),
                service=_NO_SERVICE,
            )
            if rows := [one for one in inputs if one[KIND] in _KINDS and one[SCHEMA_ID] in columns]:
                yield _batch(rows, columns)

    return pa.RecordBatchReader.from_batches(_batch([], columns).schema, batches())


def write_parquet(path: Path, batches: pa.RecordBatchReader) -> int:
    """Write all batches, and return the number of rows. An existing file stays until the new one is complete."""
    incomplete, group, rows, size = path.with_name(f"{path.name}.incomplete"), [], 0, 0
    try:
        with pq.ParquetWriter(incomplete, batches.schema) as writer:
            for batch in batches:
                group.append(batch)
                rows, size = rows + len(batch), size + batch.nbytes
                if size >= _GROUP_BYTES:
                    writer.write_table(pa.Table.from_batches(group))
                    group, size = [], 0
            writer.write_table(pa.Table.from_batches(group, batches.schema))
        incomplete.replace(path)
    finally:
        incomplete.unlink(missing_ok=True)
    return rows


def _batch(rows: list[Input], columns: dict[int, Columns]) -> pa.RecordBatch:
    arrays = {
        name: pa.array(list(map(itemgetter(place), rows)), kind) for name, (place, kind) in _HEAD.items()
    }
    if len(columns) == 1:
        (only,) = columns.values()
        fields = only.of(_decode(only.struct, rows))
        return pa.record_batch(
            arrays | {f"message.{name}" if name in _HEAD else name: one for name, one in fields.items()}
        )
    schemas = pa.array(list(map(itemgetter(SCHEMA_ID), rows)), pa.int64())
    names = pa.array([one.struct.__name__ for one in columns.values()])
    arrays["type"] = names.take(pc.index_in(schemas, pa.array(columns)))
    for number, one in columns.items():
        # Parquet has no struct without fields.
        if fields := one.of(_decode(one.struct, [row for row in rows if row[SCHEMA_ID] == number])):
            is_own = pc.equal(schemas, number)
            places = pc.if_else(is_own, pc.cumulative_sum(is_own.cast(pa.int64()), start=-1), None)
            name = one.struct.__name__
            structs = pa.StructArray.from_arrays(list(fields.values()), list(fields))
            arrays[f"{name}_{number}" if name in arrays else name] = structs.take(places)
    return pa.record_batch(arrays)


def _decode(struct: type[msgspec.Struct], rows: list[Input]) -> list[msgspec.Struct | None]:
    if set(map(itemgetter(SCHEMA_VERSION), rows)) == {schema_of(struct, "messages").version}:
        try:
            return list(map(msgspec.msgpack.Decoder(struct).decode, map(itemgetter(PAYLOAD), rows)))
        except (msgspec.MsgspecError, UnicodeDecodeError):
            # The loop below keeps the valid ones.
            pass
    types = MessageTypes([struct])
    return [types.decode(row[SCHEMA_ID], row[SCHEMA_VERSION], row[PAYLOAD]) for row in rows]
