"""Bounded views of a state of any size: a part of it as a tree, and the differences between two states."""

import base64
import json
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sized
from contextlib import suppress
from enum import Enum
from itertools import islice
from typing import Any, Final, NamedTuple
from uuid import UUID

import msgspec

from sequencer.errors import FailedError
from sequencer.replay._shown_state import key_text, parts_of, state_of
from sequencer.state_machine import ExpiringTable, Kernel, MisuseError, Table
from sequencer.state_machine.json_values import json_value

PAGE_ROWS: Final = 50
_NESTED_ROWS: Final = 10
_NODES_MAX: Final = 3000
_DEPTH_MAX: Final = 8
_CHANGES_MAX: Final = 100
_LINE: Final = 140
_TEXT_MAX: Final = 10_000
_ABSENT: Final = object()
type _AnyTable = Table[Any, Any] | ExpiringTable[Any, Any]
_TABLES: Final = (Table, ExpiringTable)


class Node(NamedTuple):
    """A value with some of its parts.

    Attributes:
        text: The value, or the start of its parts.
        parts: None for a single value.
        size: Number of all its parts; None if that is unknown.
        has_more: Whether parts follow that are not shown.
        is_table: Whether a search begins at a key. Otherwise it finds the keys that contain a text.
    """

    key: str
    text: str
    parts: list[Node] | None = None
    size: int | None = None
    has_more: bool = False
    is_table: bool = False


class Look(NamedTuple):
    """A part of a past state, and how far it can be trusted.

    Attributes:
        outputs: Number of outputs in the log that the replay has compared.
        doubt: Why the service may have had another state; empty if it had this one.
        queries: The fields of each query, and whether they are required.
    """

    node: Node
    time_ns: int
    replayed_from: int
    outputs: int
    differs_at: int | None
    doubt: str
    queries: dict[str, list[tuple[str, bool]]]


class Change(NamedTuple):
    """One value before and after a message; None where it is absent."""

    path: tuple[str, ...]
    before: str | None
    after: str | None


class Changes(NamedTuple):
    """What a message changes, or why the code fails at it.

    Attributes:
        differs_at: Position at which the log contradicts the outputs for this message, or for an earlier one.
        is_proved: Whether the log has all these outputs.
    """

    rows: tuple[Change, ...] = ()
    has_more: bool = False
    failure: str = ""
    is_skipped: bool = False
    differs_at: int | None = None
    is_proved: bool = False


class Answer(NamedTuple):
    """The answer to a query, with the arguments of `replay --ask`."""

    query: str
    fields: str
    node: Node


def value_text(value: object, length_max: int = 200) -> str:
    """Return a value of `json_value` as `--where` takes it, or as JSON if it has parts."""
    text = (
        value
        if isinstance(value, str)
        else msgspec.json.format(msgspec.json.encode(value), indent=0).decode()
    )
    return text if len(text) <= length_max else f"{text[:length_max]}…"


def look(kernel: Kernel, path: list[str], key: str, skip: int) -> Node:
    """Return the value at a path, with one page of its parts.

    Args:
        key: Text to search for among the keys of the parts; empty for all.
        skip: Number of parts before the page.

    Raises:
        FailedError: The state has no such value, or the key does not fit its table.
    """
    value: object = state_of(kernel)
    for index, step in enumerate(path):
        if (value := _part(value, step, kernel)) is _ABSENT:
            raise FailedError(f"At this position, the state has no {' / '.join(path[: index + 1])}.")
    parts = parts_of(value, kernel)
    if parts is not None and key:
        if isinstance(value, _TABLES):
            parts = _rows_from(value, key, kernel)
        else:
            parts = (one for one in parts if key in key_text(one[0]))
    page = None if parts is None else islice(parts, skip, None)
    return _node(path[-1] if path else "", value, page, kernel, (_NODES_MAX, 0))


def node_of(key: str, value: object, kernel: Kernel, room: tuple[int, int] = (_NODES_MAX, 0)) -> Node:
    """Return a value as a tree. `room` has the number of nodes that it may use, and its depth."""
    return _node(key, value, parts_of(value, kernel), kernel, room)


def _node(
    key: str, value: object, parts: Iterable[tuple[Any, Any]] | None, kernel: Kernel, room: tuple[int, int]
) -> Node:
    nodes, depth = room
    if parts is None:
        return Node(key, _line(value, kernel, _LINE if depth > 1 else _TEXT_MAX))
    count = 0 if depth >= _DEPTH_MAX else min(nodes, _NESTED_ROWS if depth else PAGE_ROWS)
    first = list(islice(parts, count + 1))
    shown = first[:count]
    # A small part leaves its room to those behind it.
    children, left = list[Node](), nodes - len(shown)
    for index, (name, part) in enumerate(shown):
        children.append(node_of(key_text(name), part, kernel, (left // (len(shown) - index), depth + 1)))
        left -= _count(children[-1]) - 1
    size = len(value) if isinstance(value, Sized) else None
    return Node(
        key, _line(value, kernel, _LINE), children, size, len(first) > count, isinstance(value, _TABLES)
    )


def _count(node: Node) -> int:
    return 1 + sum(map(_count, node.parts or ()))


def _line(value: object, kernel: Kernel, room: int) -> str:
    """Return the start of a value, in about `room` characters."""
    if (parts := parts_of(value, kernel)) is None:
        if isinstance(value, Enum) and value.name:
            return value.name
        shown = json_value(value)
        return (
            json.dumps(value_text(shown, max(room, 40)), ensure_ascii=False)
            if isinstance(shown, str)
            else value_text(shown)
        )
    is_list, words = isinstance(value, list | tuple | deque | set | frozenset), []
    for name, part in parts:
        if room <= 0:
            words.append("…")
            break
        label = "" if is_list else f"{value_text(key_text(name), 40)}: "
        words.append(label + _line(part, kernel, room - len(label) - 2))
        room -= len(words[-1]) + 2
    return f"[{', '.join(words)}]" if is_list else f"{{{', '.join(words)}}}"


def _part(value: object, text: str, kernel: Kernel) -> object:
    """Return the part whose key has this text, or `_ABSENT`."""
    parts: Iterable[tuple[Any, Any]] = parts_of(value, kernel) or ()
    if isinstance(value, _TABLES):
        parts = islice(_rows_from(value, text, kernel), 1)
    elif isinstance(value, Mapping) and (known := [one for one in _keys(text) if one in value]):
        parts = [(one, value[one]) for one in known if key_text(one) == text] or parts
    return next((part for name, part in parts if key_text(name) == text), _ABSENT)


def _rows_from(table: _AnyTable, text: str, kernel: Kernel) -> Iterator[tuple[Any, Any]]:
    """Return the rows from a key on, or from the first parts of one."""
    for key in _keys(text):
        with suppress(MisuseError):
            rows, decode = table._scan(key), table._declared.rows.decode
            is_lasting = isinstance(table, Table)
            return (
                (name, decode(data)) for name, data, end_ns in rows if is_lasting or kernel.time_ns < end_ns
            )
    example = (
        '; write one as the table shows it, or its first parts, such as ["ann", 1]'
        * table._declared.key_description.startswith("tuple")
    )
    raise FailedError(f"{text!r} is no key of the type {table._declared.key_description}{example}.")


def _keys(text: str) -> list[object]:
    """Return the keys for which a text may stand, the likeliest first."""
    parsed: object = None
    with suppress(ValueError, RecursionError):
        parsed = json.loads(text)
    if isinstance(parsed, list) and len(parsed) <= _DEPTH_MAX:
        tuples: list[tuple[object, ...]] = [()]
        for part in parsed:
            tuples = [(*start, one) for start in tuples for one in _forms(part)]
        return [text, *tuples]
    singles = [*([parsed] if type(parsed) is int else []), *_forms(text)]
    return [*singles, *((one,) for one in singles)]


def _forms(value: object) -> list[object]:
    """Return the values that JSON shows in this way."""
    if not isinstance(value, str):
        return [value] if type(value) is int else []
    forms: list[object] = [value]
    with suppress(ValueError):
        forms.append(UUID(value))
    with suppress(ValueError):
        forms.append(base64.b64decode(value, validate=True))
    return forms


def compare(before: Kernel, after: Kernel) -> Changes:
    """Return the first differences between two states."""
    found = list(
        islice(_differences((), state_of(before), state_of(after), (before, after)), _CHANGES_MAX + 1)
    )
    return Changes(tuple(found[:_CHANGES_MAX]), len(found) > _CHANGES_MAX)


def _differences(
    path: tuple[str, ...],
    old: Any,  # noqa: ANN401  # any state
    new: Any,  # noqa: ANN401  # any state
    kernels: tuple[Kernel, Kernel],
) -> Iterator[Change]:
    before, after = kernels
    if type(old) is type(new) and isinstance(old, _TABLES):
        # A scan leaves out the removed rows, which are the written ones of the other direction.
        pairs = ((new._rows(), old._rows()), (old._rows(), new._rows()))
        written = (one.changes_since(other).scan() for one, other in pairs)
        keys = [key for rows in written for key, _, _ in rows]
        olds, news = (
            {key: _row(old, before, key) for key in keys},
            {key: _row(new, after, key) for key in keys},
        )
    elif type(old) is type(new) and isinstance(old, list | deque) and len(old) != len(new):
        yield from _inserted(path, list(old), list(new), kernels)
        return
    elif (
        type(old) is type(new) and len(path) < 2 * _DEPTH_MAX and (parts := parts_of(old, before)) is not None
    ):
        if isinstance(old, set | frozenset):
            olds, news = ({item: item for item in one - other} for one, other in ((old, new), (new, old)))
        else:
            olds, news = dict(parts), dict(parts_of(new, after) or ())
    else:
        texts = [
            None if one is _ABSENT else _line(one, kernel, _TEXT_MAX // 20)
            for one, kernel in zip((old, new), kernels, strict=True)
        ]
        if texts[0] != texts[1] or (isinstance(old, str | bytes) and old != new):
            yield Change(path, *texts)
        return
    for key in olds | news:
        one, other = olds.get(key, _ABSENT), news.get(key, _ABSENT)
        # Comparing the first two levels as a whole would read all rows of their tables.
        if len(path) < 2 or one != other:
            yield from _differences((*path, key_text(key)), one, other, kernels)


def _row(table: _AnyTable, kernel: Kernel, key: object) -> object:
    if isinstance(table, Table):
        return table.get(key, _ABSENT)
    return _ABSENT if (found := table.get(key, kernel)) is None else found


def _inserted(
    path: tuple[str, ...], old: list[Any], new: list[Any], kernels: tuple[Kernel, Kernel]
) -> Iterator[Change]:
    """Yield the items between the common start and the common end, so that one new item is one change."""
    shorter = min(len(old), len(new))
    start = next((index for index in range(shorter) if old[index] != new[index]), shorter)
    end = next((count for count in range(shorter - start) if old[~count] != new[~count]), shorter - start)
    for index in range(start, len(old) - end):
        yield from _differences((*path, str(index)), old[index], _ABSENT, kernels)
    for index in range(start, len(new) - end):
        yield from _differences((*path, str(index)), _ABSENT, new[index], kernels)
