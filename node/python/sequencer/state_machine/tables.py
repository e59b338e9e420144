"""Tables: state with millions of rows, in ordered maps outside of Python's heap.

1. A table is a declared attribute of a state machine. An assignment gives the attribute a new table with those rows;
   the one before keeps its own, and takes no more writes. See `_table_types`.
2. `Table(rows)` by itself has no types. It only carries its rows to such an assignment.
3. Rows are immutable, and each read decodes one. So every change is a write, which keeps the digest current.

Invariant: an iteration sees the rows as they were when it began.
"""

import reprlib
from collections.abc import Callable, ItemsView, Iterable, Iterator, Mapping, MutableMapping, ValuesView
from datetime import UTC, datetime, timedelta
from itertools import islice
from typing import TYPE_CHECKING, Any, Self, TypeVar, overload

from sequencer._decimals import describe_long_decimal
from sequencer._native import TableCore, TableMapping
from sequencer._text._quotes import quoted
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine.expiring import END_MAX_NS, Timed, end_after, end_at
from sequencer.state_machine.instances import field_names

if TYPE_CHECKING:
    from sequencer.state_machine._table_types import TableType

K = TypeVar("K")
V = TypeVar("V")
W = TypeVar("W")

_SHOWN = 5


class BaseTable(TableCore):
    """What both kinds of tables share. The native class calls the methods that return errors."""

    _type: TableType | None = None
    _carried: Iterable[tuple[Any, Any, int]] | None = None
    """Key, value and end of the rows for an assignment; None once they are taken."""

    @property
    def _declared(self) -> TableType:
        if self._type is None:
            raise self._unbound_error()
        return self._type

    def _scan(
        self, start: object = None, stop: object = None, prefix: object = None, *, reverse: bool = False
    ) -> Iterator[tuple[Any, bytes, int]]:
        """Return key, encoded value and end of the rows in a range."""
        low, high = b"" if start is None else self._bound(start), None if stop is None else self._bound(stop)
        if prefix is not None:
            if not isinstance(prefix, tuple):
                text = f"`prefix` must be a tuple with the first parts of a key, not {reprlib.repr(prefix)}"
                raise MisuseError(text, path=self._declared.path)
            first = self._bound(prefix)
            low, high = max(low, first), first + b"\xff" if high is None else min(high, first + b"\xff")
        return self._rows().scan(low, high, is_reversed=reverse, is_expiring=self._declared.is_expiring)

    def __copy__(self) -> Any:  # noqa: ANN401  # a table of its own class
        return self._declared.make(self._rows())

    def __deepcopy__(self, _: object) -> Any:  # noqa: ANN401  # as above
        return self.__copy__()

    def __repr__(self) -> str:
        if self._type is None:
            return f"{type(self).__name__}(...)"
        rows = [f"{key!r}: {self._type.rows.decode(data)!r}" for key, data, _ in islice(self._scan(), _SHOWN)]
        more = [f"... {len(self._rows()):,} rows"] * (len(self._rows()) > _SHOWN)
        return f"{type(self).__name__}({{{', '.join(rows + more)}}})"

    def _unbound_error(self) -> MisuseError:
        name = type(self).__name__
        return MisuseError(
            f"a table works only as a declared attribute of a state machine, as in `accounts: {name}[str, int]`; "
            "use that attribute, or assign these rows to it",
            path=name,
        )

    def _read_only_error(self) -> MisuseError:
        text = (
            "a validator, a query or an invariant must only read the state; write to the table in a handler"
        )
        return MisuseError(text, path=self._declared.path)

    def _replaced_error(self) -> MisuseError:
        text = (
            "an assignment has replaced this table, so a write would be lost; write to the attribute itself"
        )
        return MisuseError(text, path=self._declared.path)

    def _is_alike(self, one: Any, other: Any) -> bool:  # noqa: ANN401  # any rows
        """Compare as `==` does, for which a time in the hour that a zone repeats differs from every time in UTC."""
        if isinstance(one, datetime) and isinstance(other, datetime) and one.utcoffset() is not None:
            return other.utcoffset() is not None and one.astimezone(UTC) == other.astimezone(UTC)
        if isinstance(one, tuple) and isinstance(other, tuple):
            return len(one) == len(other) and all(map(self._is_alike, one, other, strict=True))
        if type(one) is type(other) and (names := field_names(type(one))) is not None:
            return all(self._is_alike(getattr(one, name), getattr(other, name)) for name in names)
        return bool(one == other)

    def _key_error(self, key: object) -> MisuseError:
        limits = "; an int has at most 128 bits, and text no surrogates" * isinstance(key, int | str | tuple)
        text = f"{quoted(reprlib.repr(key))} is no key of its type {self._declared.key_description}{limits}"
        return MisuseError(text, path=self._declared.path)

    def _value_error(self, key: object, value: object, again: object) -> MisuseError:
        why = again if isinstance(again, Exception) else f"it would be read as {reprlib.repr(again)}"
        text = f"the value {quoted(reprlib.repr(value))} does not fit the declared type of its rows ({quoted(why)})"
        return MisuseError(text, path=f"{self._declared.path}[{reprlib.repr(key)}]")

    def _check_decimals(self, value: object) -> None:
        if why := describe_long_decimal(value, "row"):
            raise MisuseError(why, path=self._declared.path)

    def _size_error(self, bytes_max: int) -> MisuseError:
        return MisuseError(f"a row has at most {bytes_max:,} bytes; split it", path=self._declared.path)


class Table(TableMapping, BaseTable, MutableMapping[K, V]):
    """State with many rows: a mapping that is ordered by its keys, and whose rows are immutable.

    Declare it with its types, as in `accounts: Table[str, Account]`. It begins empty. Keys are `int`, `str`, `bytes`,
    `UUID`, or tuples of these. Values are immutable at every depth, so replace a row to change it. A table needs a
    fraction of a dict's memory, and a digest of it costs nothing.

    Args:
        rows: Rows for an assignment, as in `self.accounts = Table({"ann": Account(100)})`.
    """

    def __init__(self, rows: Mapping[K, V] | Iterable[tuple[K, V]] = ()) -> None:
        pairs = rows.items() if isinstance(rows, Mapping) else rows
        self._carried = ((key, value, 0) for key, value in pairs)

    if TYPE_CHECKING:

        def __getitem__(self, key: K) -> V: ...
        def __setitem__(self, key: K, value: V) -> None: ...
        def __delitem__(self, key: K) -> None: ...
        def __len__(self) -> int: ...
        @overload  # type: ignore[override]  # as `Mapping` declares it
        def get(self, key: K, /) -> V | None: ...
        @overload
        def get(self, key: K, /, default: V | W) -> V | W: ...
        def get(self, key: K, /, default: object = None) -> object:
            """Return the value of a key, or `default` if the table lacks it."""

    def __iter__(self) -> Iterator[K]:
        return (key for key, _, _ in self._scan())

    def __reversed__(self) -> Iterator[K]:
        return (key for key, _, _ in self._scan(reverse=True))

    def range(
        self,
        start: K | None = None,
        stop: K | None = None,
        *,
        prefix: tuple[object, ...] | None = None,
        reverse: bool = False,
    ) -> Iterator[tuple[K, V]]:
        """Yield keys and values in the order of the keys, from `start` up to, but not including, `stop`.

        The loop may write to the table; it still gets the rows as they were at this call.

        Args:
            prefix: Only keys that are tuples with these first parts.
            reverse: Whether to begin with the greatest key.
        """
        decode = self._declared.rows.decode
        return ((key, decode(data)) for key, data, _ in self._scan(start, stop, prefix, reverse=reverse))

    def items(self) -> ItemsView[K, V]:
        """Return a view of the keys and values."""
        return _Items(self)

    def values(self) -> ValuesView[V]:
        """Return a view of the values."""
        return _Values(self)

    def clear(self) -> None:
        """Remove all rows."""
        self._clear()


class _Items(ItemsView[K, V]):
    _mapping: Table[K, V]

    def __iter__(self) -> Iterator[tuple[K, V]]:
        return self._mapping.range()


class _Values(ValuesView[V]):
    _mapping: Table[Any, V]

    def __iter__(self) -> Iterator[V]:
        return (value for _, value in self._mapping.range())


class ExpiringTable[K, V](BaseTable):
    """A table that forgets its rows after a span of log time, such as the answers to recent requests by their keys.

    Declare it with its types, as in `answers: ExpiringTable[str, Booked | Refused]`. It begins empty, and has the keys
    and values of a `Table`. An expired row is invisible at once. Each `put` examines eight rows, and frees the expired
    ones.
    """

    _last_keep: tuple[timedelta, int] = (timedelta.resolution, 1000)
    """The last `keep`, and the same in ns. It is usually a constant, and converting it costs as much as a read."""

    def __init__(self) -> None:
        self._carried = ()

    @classmethod
    def of(cls, entries: Mapping[K, V], *, until: datetime) -> Self:
        """Return rows that all expire at one time, for an assignment in a method marked with `migrates`."""
        made, end_ns = cls(), end_at(until, "ExpiringTable.of")
        made._carried = ((key, value, end_ns) for key, value in entries.items())
        return made

    def converted(self, convert: Callable[[V], W]) -> ExpiringTable[K, W]:
        """Return the rows with converted values and the same times of expiry, for such an assignment."""
        made, decode = ExpiringTable[K, W](), self._declared.rows.decode
        made._carried = ((key, convert(decode(data)), end_ns) for key, data, end_ns in self._scan())
        return made

    def get(self, key: K, moment: Timed) -> V | None:
        """Return the value of a key; None if there is none, or if it has expired at the time of `moment`."""
        found: V | None = self._get_at(key, moment.time_ns)
        return found

    def items(self, moment: Timed) -> Iterator[tuple[K, V]]:
        """Yield the keys and values that have not expired, in the order of the keys."""
        now_ns, decode = moment.time_ns, self._declared.rows.decode
        return ((key, decode(data)) for key, data, end_ns in self._scan() if now_ns < end_ns)

    def put(self, key: K, value: V, ctx: Timed, *, keep: timedelta) -> None:
        """Store a value until `ctx.time + keep`, in place of the key's earlier one.

        Raises:
            MisuseError: `keep` is not a positive `timedelta`, or the row does not fit the declared types.
        """
        now_ns = ctx.time_ns
        if keep is not self._last_keep[0]:
            self._last_keep = keep, end_after(0, keep, "ExpiringTable.put")
        end_ns = now_ns + self._last_keep[1]
        self._put_until(key, value, end_ns if end_ns < END_MAX_NS else END_MAX_NS, now_ns)

    def discard(self, key: K) -> None:
        """Remove a key, if the table has it."""
        self._remove(key)

    @property
    def stored(self) -> int:
        """Number of rows in memory, including expired ones that are not freed yet."""
        return len(self._rows())

    def __contains__(self, key: object) -> bool:
        raise MisuseError(
            "whether a key has expired depends on the time; use `get(key, moment)`", path="ExpiringTable"
        )
