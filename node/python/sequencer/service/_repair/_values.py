"""Compares two outputs or two states, tells values from decisions, and sums up the numbers that differ."""

import decimal
import reprlib
from collections import Counter, deque
from collections.abc import Collection, Iterator, Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from typing import Any, Final

from sequencer._system._background import give_way
from sequencer._text._quotes import quoted
from sequencer.state_machine import Kernel
from sequencer.state_machine._timers import timers_name
from sequencer.state_machine.expiring import ExpiringMap
from sequencer.state_machine.instances import field_names
from sequencer.state_machine.requests import Requests
from sequencer.state_machine.tables import BaseTable
from sequencer.verdict._values import ChangedRow, ChangedSum, Changes

_NUMBERS: Final = (int, float, Decimal)
_ID_WORDS: Final = frozenset({"id", "ids", "key", "number", "sequence"})
_FIRST_INPUT_MIN: Final = 64
"""The frame of the first leader lies in front of each input, so small amounts cannot be ids."""
_RESTORED_ID_MIN: Final = 1 << 52
"""After restores, ids may have any form."""
_SHOWN_ROWS: Final = 5
_SHOWN_SUMS: Final = 12
_ROWS_IN_SLICE: Final = 500
_SUMS: Final = decimal.Context(prec=200, traps=[])
_SHORT: Final = reprlib.Repr(maxstring=120, maxother=200)
_MISSING: Final = object()


def _names_id(path: str) -> bool:
    words = path.rpartition(".")[2].strip("_").lower().split("_")
    return words[-1] in _ID_WORDS or words[0] == "next"


def _is_made_by_context(value: object, cause: int) -> bool:
    """Return whether a value looks like an early result of `ctx.new_id` at a frame up to `cause`."""
    if type(value) is not int or not _FIRST_INPUT_MIN <= value >> 10 <= cause:
        return False
    return value >= _RESTORED_ID_MIN or value % (8 << 10) < 64


def _differences(one: Any, other: Any, path: str) -> Iterator[tuple[str, object, object]]:  # noqa: ANN401  # any
    """Yield the innermost parts of two messages that differ, with the path of their field."""
    if type(one) is type(other) and (names := field_names(type(one))) is not None:
        for name in names:
            yield from _differences(getattr(one, name), getattr(other, name), f"{path}.{name}")
    elif isinstance(one, list | tuple) and type(one) is type(other) and len(one) == len(other):
        for pair in zip(one, other, strict=True):
            yield from _differences(*pair, path)
    elif isinstance(one, dict) and isinstance(other, dict) and one.keys() == other.keys():
        for key, value in one.items():
            yield from _differences(value, other[key], path)
    elif one != other and repr(one) != repr(other):
        yield path, one, other


class ValueFields:
    """Tells which differences between two messages are values: numbers and times, unless they are ids.

    An integer is an id if the name of its field says so, or if all its differences so far look like `ctx.new_id`.
    """

    def __init__(self) -> None:
        self._amounts: set[str] = set()

    def other_decision(self, logged: object, computed: object, cause: int) -> str:
        """Return the first field that differs and is no value, as `Class.field`; empty if there is none."""
        for path, *pair in _differences(logged, computed, type(computed).__qualname__):
            if not all(type(one) in _NUMBERS or isinstance(one, date | time | timedelta) for one in pair):
                return path
            if type(pair[0]) is int and _names_id(path):
                return path
            if path not in self._amounts and all(_is_made_by_context(one, cause) for one in pair):
                return path
            self._amounts.add(path)
        return ""


def is_same(logged: object, computed: object) -> bool:
    """Return whether two messages have the same fields."""
    return next(_differences(logged, computed, ""), None) is None


def _numbers(value: Any, path: str, sums: dict[str, Decimal]) -> dict[str, Decimal]:  # noqa: ANN401  # any row
    """Add the numbers in a value to the sums of their fields, and return these."""
    if type(value) in _NUMBERS:
        sums[path] = _SUMS.add(sums.get(path, 0), Decimal(repr(value) if type(value) is float else value))
    elif (names := field_names(type(value))) is not None:
        for name in names:
            _numbers(getattr(value, name), f"{path}.{name}".lstrip("."), sums)
    elif isinstance(value, list | tuple | deque | Mapping):
        for part in value.values() if isinstance(value, Mapping) else value:
            _numbers(part, path, sums)
    return sums


class Tally:
    """Counts the rows of one attribute that differ, or the outputs of one class."""

    def __init__(self, name: str, schema: int = 0) -> None:
        self._name, self._schema, self._count = name, schema, 0
        self._rows: list[ChangedRow] = []
        self._before: dict[str, Decimal] = {}
        self._after: dict[str, Decimal] = {}
        self._changed: dict[str, None] = {}

    def add(self, key: object, before: object, after: object) -> None:
        """Count one row, or the output at a position."""
        self._count += 1
        if len(self._rows) < _SHOWN_ROWS:
            self._rows.append(ChangedRow(*(_show(one) for one in (key, before, after))))
        old, new = _numbers(before, "", {}), _numbers(after, "", {})
        for path in old | new:
            self._before[path] = _SUMS.add(self._before.get(path, 0), old.get(path, 0))
            self._after[path] = _SUMS.add(self._after.get(path, 0), new.get(path, 0))
            if old.get(path, 0) != new.get(path, 0):
                self._changed[path] = None

    def changes(self) -> Changes:
        """Return the result so far."""
        sums = (
            ChangedSum(path, quoted(f"{self._before[path]:f}"), quoted(f"{self._after[path]:f}"))
            for path in list(self._changed)[:_SHOWN_SUMS]
        )
        return Changes(
            name=self._name, schema=self._schema, count=self._count, sums=tuple(sums), rows=tuple(self._rows)
        )


def _show(value: object) -> str:
    return "" if value is _MISSING else quoted(_SHORT.repr(value))


def _values(kernel: Kernel) -> dict[str, object]:
    """Return the attributes by their names, and the pending timers of each name as rows."""
    running, found = kernel._machines, dict[str, object]()
    for name, machine, codec in zip(running.names, running.machines, running.codecs, strict=True):
        found |= {f"{name}.{attribute}": value for attribute, value in codec.values(machine).items()}
    timers: dict[str, dict[object, object]] = {}
    counts = Counter[object]()
    for one in running.timers.save(has_rows=False).listed:
        name = timers_name(running.names[one.machine], one.name)
        decode = running.routes.timers[one.machine, one.name][1]
        counts[name, one.due_ns] += 1
        timers.setdefault(name, {})[one.due_ns, counts[name, one.due_ns]] = decode(one.payload)
    return found | timers


def _rows(value: object) -> Mapping[object, object]:
    if isinstance(value, ExpiringMap):
        return {key: row for key, (_, row) in value._entries.items()}
    if isinstance(value, Mapping):
        return value
    if isinstance(value, set | frozenset):
        return dict.fromkeys(value)
    if isinstance(value, list | deque):
        return dict(enumerate(value))
    return {} if value is _MISSING else {_MISSING: value}


def _rows_not_in(table: BaseTable, other: BaseTable) -> dict[object, object]:
    kind = table._declared
    changes = table._rows().changes_since(other._rows()).scan(is_expiring=kind.is_expiring)
    return {key: kind.rows.decode(data) for key, data, _ in changes}


def changed_attributes(before: Kernel, after: Kernel, among: Collection[str] | None = None) -> list[Changes]:
    """Compare two kernels of the same code. The answers of keys are left out: they stay as logged."""
    old, new, facts = _values(before), _values(after), (before.attribute_facts(), after.attribute_facts())
    found = []
    for name in old | new:
        one, other = old.get(name, _MISSING), new.get(name, _MISSING)
        is_equal = ".timers(" not in name and name in facts[0] and facts[0][name] == facts[1].get(name)
        if is_equal or isinstance(one, Requests) or (among is not None and name not in among):
            continue
        if isinstance(one, BaseTable) and isinstance(other, BaseTable):
            old_rows, new_rows = _rows(_rows_not_in(one, other)), _rows(_rows_not_in(other, one))
        else:
            old_rows, new_rows = _rows(one), _rows(other)
        tally = Tally(name)
        for count, key in enumerate({**old_rows, **new_rows}, 1):
            if not is_same(was := old_rows.get(key, _MISSING), now := new_rows.get(key, _MISSING)):
                tally.add(key, was, now)
            if count % _ROWS_IN_SLICE == 0:
                give_way()
        found.append(tally.changes())
    return [one for one in found if one.count]


def lowered_counters(before: Kernel, after: Kernel) -> list[str]:
    """Return the attributes that count ids, by their names, and are lower in the second kernel."""
    old, new = _values(before), _values(after)
    pairs = ((name, value, new.get(name)) for name, value in old.items() if _names_id(name))
    return [name for name, was, now in pairs if type(was) is int and type(now) is int and now < was]
