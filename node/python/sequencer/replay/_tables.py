"""Converts parts of the log to Arrow. Each step handles a whole column in native code, without a loop in Python."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from operator import itemgetter

import msgspec
import pyarrow as pa
import pyarrow.compute as pc

from sequencer._native import decode_inputs
from sequencer._problems import Problem, Step
from sequencer._records._bodies import NO_SERVICE
from sequencer.errors import RejectedError
from sequencer.replay._columns import Columns
from sequencer.state_machine import Input, schema_of
from sequencer.state_machine.inputs import (
    AT,
    CAUSE,
    END,
    KIND,
    PAYLOAD,
    SCHEMA_ID,
    SCHEMA_VERSION,
    SOURCE_ID,
    TIMESTAMP_NS,
)
from sequencer.state_machine.message_check import check_nothing_ignored
from sequencer.state_machine.message_types import MessageTypes
from sequencer.types import FrameKind, Position, Term

HEAD = {
    "position": (AT, pa.int64()),
    "time": (TIMESTAMP_NS, pa.timestamp("ns", "UTC")),
    "cause": (CAUSE, pa.int64()),
    "source_id": (SOURCE_ID, pa.int64()),
}
_KINDS = frozenset({int(FrameKind.MESSAGE), int(FrameKind.OUTPUT)})


def read_batches(
    parts: Iterable[tuple[Position, Term, bytes]],
    messages: Sequence[type[msgspec.Struct]],
    decimal_places: int | None,
) -> pa.RecordBatchReader:
    """Return one batch for each part with such messages; `RecordedLog.to_arrow` describes the columns."""
    columns = {
        number: Columns(struct, decimal_places) for number, struct in MessageTypes(messages).classes.items()
    }
    batches = (_batch(rows, columns) for rows in _rows(parts, frozenset(columns)))
    return pa.RecordBatchReader.from_batches(_batch([], columns).schema, batches)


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


def _batch(rows: list[Input], columns: dict[int, Columns]) -> pa.RecordBatch:
    arrays = {
        name: pa.array(list(map(itemgetter(place), rows)), kind) for name, (place, kind) in HEAD.items()
    }
    if len(columns) == 1:
        (only,) = columns.values()
        fields = only.of(_decode(only.struct, rows))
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
        if fields := one.of(_decode(one.struct, [row for row in rows if row[SCHEMA_ID] == number])):
            is_own = pc.equal(schemas, number)
            places = pc.if_else(is_own, pc.cumulative_sum(is_own.cast(pa.int64()), start=-1), None)
            arrays[name] = pa.StructArray.from_arrays(list(fields.values()), list(fields)).take(places)
    return pa.record_batch(arrays)


def _decode(struct: type[msgspec.Struct], rows: list[Input]) -> list[msgspec.Struct]:
    """Decode messages of one class.

    Invariant: each value in a payload reaches the class or its upcaster, or the export fails.
    """
    if set(map(itemgetter(SCHEMA_VERSION), rows)) == {schema_of(struct, "messages").version}:
        payloads = list(map(itemgetter(PAYLOAD), rows))
        # A class's own checks may raise any exception. The loop below finds the message.
        with suppress(Exception):
            found = list(map(msgspec.msgpack.Decoder(struct).decode, payloads))
            if list(map(msgspec.msgpack.encode, found)) == payloads:
                return found
    return [_decode_one(struct, row) for row in rows]


def _decode_one(struct: type[msgspec.Struct], row: Input) -> msgspec.Struct:
    schema, version = schema_of(struct, "messages"), row[SCHEMA_VERSION]
    if version != schema.version and version not in schema.upcasters:
        raise _unreadable(
            struct, row, f"the class has version {schema.version}, and no upcaster for that one"
        )
    sent_as, upcast = schema.upcasters.get(version, (struct, None))
    try:
        decoded = msgspec.msgpack.decode(row[PAYLOAD], type=sent_as)
        check_nothing_ignored(msgspec.msgpack.decode(row[PAYLOAD]), decoded)
        return decoded if upcast is None else upcast(decoded)
    except Exception as error:
        raise _unreadable(struct, row, f"{type(error).__name__}: {error}") from error


def _unreadable(struct: type[msgspec.Struct], row: Input, why: str) -> RejectedError:
    text = (
        f"Nothing is exported: {struct.__qualname__} cannot read all values of the message at {row[AT]}, which has "
        f"schema version {row[SCHEMA_VERSION]} ({why})."
    )
    steps = (
        Step("Name a class that reads it with --types, or omit --types to use the forms in the catalogue."),
        Step(
            f"If the message is invalid, export the log around it: with --to {row[AT]}, and with --from {row[END]}."
        ),
    )
    facts = {"position": row[AT], "end": row[END], "message": struct.__qualname__}
    return Problem("export_incomplete", text, facts, steps).error(RejectedError)
