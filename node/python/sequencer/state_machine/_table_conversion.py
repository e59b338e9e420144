"""Gives the rows of a table to another type: to a table of another version, or to a `dict` or an `ExpiringMap`.

Invariants:
1. Between tables with equal descriptions, the rows keep their bytes. All other rows are decoded and encoded again.
2. The result for a row depends on that row alone. So a table may be converted in parts, and ahead of a switch.
"""

from collections import deque
from collections.abc import Callable, Iterator
from itertools import repeat, takewhile
from typing import Any, Final

import msgspec
from msgspec import Raw
from msgspec.msgpack import encode

from sequencer._native import Rows
from sequencer._text._quotes import describe_exception, quoted
from sequencer.state_machine._changes import Change, Kind, find_changes
from sequencer.state_machine._codec._outline import Place, outline
from sequencer.state_machine._codec._round_trip import Dict, Fields, Shape, shape_of
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._post_init import has_post_init, rewritten
from sequencer.state_machine._row_codec import RowCodec
from sequencer.state_machine._table_types import KeptTable, Reading, RowFunction, TableType
from sequencer.state_machine.expiring import ExpiringMap
from sequencer.state_machine.instances import NoFormError
from sequencer.state_machine.tables import BaseTable

_SAMPLES_MAX: Final = 400
"""Rows that `table_outline` decodes between two pauses; about a millisecond of work. The first few mostly suffice."""
_VALUE: Final = {False: ("[value]",), True: ("._entries", "[value]", "[item]")}
"""Path of the values in the twin of a table, by whether they expire."""
_Entry = tuple[Any, Any, int]


def _entries(kept: KeptTable, codec: RowCodec, shape: Shape, lost: list[str] | None) -> Iterator[_Entry]:
    """Yield key, value and end of each row. `lost` gets the fields that a `__post_init__` changes."""
    is_watched = lost is not None and has_post_init(shape)
    for key, data, end_ns in kept.rows.scan(is_expiring=kept.is_expiring):
        value = codec.decode(data)
        if is_watched and lost is not None:
            lost.extend(one for one in rewritten(codec.payload(data), value) if one not in lost)
        yield key, value, end_ns


def _check_expiry(kept: KeptTable, declared: TableType) -> None:
    if kept.is_expiring != declared.is_expiring:
        raise NoFormError("only one of the two tables has times of expiry")


def read_table(kept: KeptTable, target: TableType, lost: list[str] | None = None) -> BaseTable:
    """Return a table of a type with these rows.

    Raises:
        NoFormError: A row does not fit.
        msgspec.MsgspecError: The same.
    """
    rows = kept.rows
    _check_expiry(kept, target)
    if kept.reading is not None and kept.reading.target is target and kept.reading.via is None:
        rows = rows if kept.reading.rows is None else kept.reading.rows
        if lost is not None:
            lost += kept.reading.lost
    elif kept.description != target.description:
        try:
            rows = target.refill(rows, _entries(kept, target.rows, target.shape, lost))
        except MisuseError as error:
            raise NoFormError(error._why) from error
    elif not target.reads(kept):
        deque(_entries(kept, target.rows, target.shape, lost), maxlen=0)
    table: BaseTable = target.make(rows)
    return table


def read_ahead(
    kept: KeptTable, target: TableType, before: KeptTable | None, via: RowFunction | None = None
) -> Reading:
    """Convert a table as `read_table` does, but only the rows that differ from an earlier state with such a result.

    Args:
        before: Its converted rows are changed in place.
        via: Function that each row passes.

    Raises:
        As `read_table`.
        MisuseError: The function fails.
    """
    if via is None and target.reads(kept):
        return Reading(target, None, [], kept.outline)

    def convert(rows: Rows, lost: list[str]) -> tuple[KeptTable, Rows | None]:
        if via is None:
            return target.keep(read_table(kept._replace(rows=rows), target, lost)), None
        # fault: row-is-migrated-twice-at-the-switch/2
        found = _migrated(kept._replace(rows=rows), via, lost)
        return found, None if via.back is None else _unrestored(rows, found, via.back)

    # fault: row-is-migrated-twice-at-the-switch/3
    known = None if before is None or before.description != kept.description else before.reading
    # Rows that were changed in place show no difference.
    if (
        before is None
        or known is None
        or known.via is not via
        or (kept.changes is None and kept.rows is before.rows)
    ):
        whole, lossy = convert(kept.rows, lost := list[str]())
        is_alike = via is None and kept.description == target.description
        return Reading(
            target, None if is_alike else whole.rows, lost, table_outline(target, whole), via, lossy
        )
    lost, found = list(known.lost), known.outline
    for changes in (kept.rows.changes_since(before.rows),) if kept.changes is None else kept.changes:
        part, lossy = convert(changes, lost)
        # Only a standby describes its result by this; an export has the outlines of its own rows.
        found = found if lossy is not None else table_outline(target, part, known=found)
        if known.rows is not None:
            # fault: conversion-ahead-misses-a-removal
            known.rows.apply(part.rows)
        if known.lossy is not None and lossy is not None:
            known.lossy.apply(changes.with_values(repeat(b""), is_expiring=False))
            known.lossy.apply(lossy)
    return known._replace(lost=lost, outline=found)


def _migrated(kept: KeptTable, via: RowFunction, lost: list[str]) -> KeptTable:
    """Return the rows that a function makes of these."""

    def entries() -> Iterator[_Entry]:
        for key, value, end_ns in _entries(kept, via.source.rows, via.source.shape, lost):
            try:
                found = via.function(key, value)
            except Exception as error:
                text = f"it has failed for the key {quoted(repr(key))} with {describe_exception(error)}"
                raise MisuseError(text, path=via.function.__qualname__) from error
            yield key, found, end_ns

    _check_expiry(kept, via.source)
    return via.target.keep(via.target.make(via.target.refill(kept.rows, entries())))


def _unrestored(rows: Rows, lowered: KeptTable, back: RowFunction) -> Rows:
    """Return the rows that differ after the way down and up. If the way up fails, it proves nothing."""
    try:
        return rows.changes_since(_migrated(lowered, back, []).rows)
    except MisuseError, msgspec.MsgspecError:
        return rows.copy()


def table_from(found: object, target: TableType) -> BaseTable:
    """Return a table of a type with the content of its twin.

    Raises:
        NoFormError: A row does not fit.
    """
    try:
        table: BaseTable = target.make(target.rows_of(found))
    except MisuseError as error:
        raise NoFormError(error._why) from error
    return table


def read_plainly(kept: KeptTable, shape: Shape, lost: list[str] | None = None) -> object:
    """Return the rows as a `dict` or an `ExpiringMap` of a type.

    Raises:
        NoFormError: The type is another one.
        msgspec.MsgspecError: A row does not fit.
    """
    if kept.is_expiring and isinstance(shape, Fields) and shape.cls is ExpiringMap:
        key, entry = shape.fields["_entries"].inner()
        _, value = entry.inner()
    elif not kept.is_expiring and isinstance(shape, Dict):
        key, value = shape.key, shape.value
    else:
        raise NoFormError(
            f"only {'an ExpiringMap' if kept.is_expiring else 'a dict'} can take the rows of this table"
        )
    keys = RowCodec(key.annotation, key)
    entries = _entries(kept, RowCodec(value.annotation, value), value, lost)
    return _twin(
        ((keys.decode(keys.encode(it)), found, end_ns) for it, found, end_ns in entries), kept.is_expiring
    )


def _twin(entries: Iterator[_Entry], is_expiring: bool) -> object:
    if not is_expiring:
        return {key: value for key, value, _ in entries}
    # The map frees its entries in the order of its queue.
    found = {key: (end_ns, value) for key, value, end_ns in sorted(entries, key=lambda entry: entry[2])}
    return ExpiringMap(found, deque(found), deque(end_ns for end_ns, _ in found.values()))


def twin_of(kept: KeptTable, own: TableType) -> object:
    """Return the rows of a table of this type as its twin."""
    return _twin(_entries(kept, own.rows, own.shape, None), own.is_expiring)


def table_outline(
    own: TableType,
    kept: KeptTable | None = None,
    pause: Callable[[], object] = tuple,
    *,
    known: tuple[Place, ...] = (),
) -> tuple[Place, ...]:
    """Return the outline that the twin of a table has. It reads the rows until each place is known to be filled.

    Args:
        pause: Lets other threads run.
        known: Outline of further rows.
    """
    shape = shape_of(own.twin)
    found = known or outline(shape)
    start: bytes | None = b""
    count = 1
    while kept is not None and start is not None and not all(place.is_filled for place in found):
        ignored = _settled_fields(found, _VALUE[own.is_expiring])
        rows, end = kept.rows.samples(
            start, count, ignored, is_expiring=own.is_expiring, is_tagged=own.rows.is_tagged
        )
        twin = twin_of(kept._replace(rows=rows), own)
        before, found = found, merged_outline(found, outline(shape, [twin]))
        # The first row of another class makes its fields count, so the rows that were passed over are read again.
        start, count = end if found == before else start, min(4 * count, _SAMPLES_MAX)
        if count == _SAMPLES_MAX:
            pause()
    return found


def _settled_fields(found: tuple[Place, ...], value: tuple[str, ...]) -> list[bytes]:
    """Return the encoded names of the fields in which no further row of a known class can fill a place."""
    filled, is_settled = {place.path for place in found if place.is_filled}, dict[str, bool]()
    for place in found:
        steps = place.path[len(value) :] if place.path[: len(value)] == value else ()
        tags = len(list(takewhile(lambda step: step[0] == "<", steps)))
        if steps[tags:] and steps[tags][0] == "." and place.path[: len(value) + tags] in filled:
            is_settled[steps[tags][1:]] = is_settled.get(steps[tags][1:], True) and place.is_filled
    return [encode(name) for name, is_so in is_settled.items() if is_so]


def merged_outline(one: tuple[Place, ...], other: tuple[Place, ...]) -> tuple[Place, ...]:
    """Return the outline of the rows of two outlines of one type."""
    filled = {place.path: place for place in one if place.is_filled}
    return tuple(filled.get(place.path, place) for place in other)


def encoded_rows(kept: KeptTable) -> bytes:
    """Encode the rows as a map, for a comparison."""
    return encode({key: Raw(data) for key, data, _ in kept.rows.scan()})


def table_changes(kept: KeptTable, own: TableType, table: BaseTable) -> Iterator[Change]:
    """Yield what has become of saved rows that `read_table` has put into a table."""
    if own.reads(kept):
        return
    has_moved = own.keep(table).summary != kept.summary
    for key, data, _ in kept.rows.scan(is_expiring=kept.is_expiring):
        changes = find_changes(data, own.rows.encode(own.rows.decode(data)))
        yield from (
            Change(f"[{key!r}]{one.path}", one.kind) for one in changes if one.kind.loses or has_moved
        )
    if has_moved:
        yield Change("", Kind.MOVED)
