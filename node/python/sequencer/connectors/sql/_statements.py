"""Pure functions on the statements of handlers: checks of SQL and arguments, and their grouping into runs."""

import re
from collections.abc import Collection, Iterable, Sequence
from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from itertools import groupby, pairwise
from operator import itemgetter
from types import NoneType
from typing import Final, NamedTuple
from uuid import UUID

Arguments = tuple[object, ...]
Effect = tuple["Statement", Arguments]
Run = tuple["Statement", list[Arguments]]
"""One statement with the arguments of several executions, which travel to the database together."""

PLAIN: Final = frozenset({str, int, bool, float, bytes, date, UUID, NoneType})
"""Types of arguments that a handler passes on without a check."""
EXPONENT_MAX: Final = 1000
"""SQLite stores all digits of a decimal, so `1E+999999999` would take a gigabyte."""

TOKEN: Final = re.compile(r"""--[^\n]*|/\*.*?\*/|'(?:[^']|'')*'|"(?:[^"]|"")*"|\$\d+|\w+|\S""", re.DOTALL)
_VERBS: Final = ("insert", "update", "delete", "merge", "with")
_TABLE_FREE: Final = frozenset(
    "values conflict in and or not set where when then else cast coalesce nullif least greatest lower upper "  # noqa: SIM905
    "numeric_add numeric_sub numeric_mul numeric_cmp numeric_larger numeric_smaller".split()
)
"""Words in front of a parenthesis that are known to read no table. Any other may be a function that does."""


class Statement(NamedTuple):
    """A checked statement.

    Attributes:
        words: Its tokens in lower case, without comments and quotes around names.
        arity: Number of its arguments.
        table: The only table that it touches; None if it may touch several.
    """

    sql: str
    words: tuple[str, ...]
    arity: int
    table: str | None


def words_of(sql: str) -> tuple[str, ...]:
    """Return the `words` of a `Statement`."""
    return tuple(one.lower().strip('"') for one in TOKEN.findall(sql) if not one.startswith(("--", "/*")))


def parse(sql: str, tables: Collection[str]) -> Statement:
    """Check that a statement changes only rows of the declared tables.

    Raises:
        ValueError: It would end the transaction, or leave rows behind that a rebuild cannot remove.
    """
    words = words_of(sql)
    if not words or words[0] not in _VERBS or ";" in words[:-1]:
        raise ValueError(f"execute() takes one INSERT, UPDATE, DELETE or MERGE statement, not: {sql}")
    targets = [
        after
        for before, word, after in zip(("", *words), words, words[1:], strict=False)
        if word == "into"
        or (before, word) == ("delete", "from")
        or (word == "update" and before in ("", "(", ")"))
    ]
    for target in targets:
        if target not in tables:
            raise ValueError(
                f"{target} is not in the `tables` of this projection, but this changes it: {sql}"
            )
    numbers = {int(word[1:]) for word in words if word[:1] == "$" and word[1:].isdecimal()}
    if numbers != set(range(1, len(numbers) + 1)):
        raise ValueError(f"the arguments of a statement are $1, $2 and so on, without a gap: {sql}")
    calls = {word for word, after in pairwise(words) if after == "(" and word.isidentifier()}
    is_simple = (
        len(targets) == 1
        and calls <= _TABLE_FREE | set(targets)
        and {"select", "table", "from", "using", "with"}.isdisjoint(
            words[2:] if words[0] == "delete" else words
        )
    )
    return Statement(sql, words, len(numbers), targets[0] if is_simple else None)


def argument(value: object) -> object:
    """Return a value in the form that both databases accept.

    Raises:
        TypeError, ValueError: No column can hold the value.
    """
    if type(value) in PLAIN:
        return value
    if isinstance(value, Decimal):
        if not value.is_finite() or abs(value.adjusted()) > EXPONENT_MAX:
            raise ValueError(
                f"a Decimal must be finite, with an exponent of at most {EXPONENT_MAX}, not {value}"
            )
        return Decimal(value)
    if isinstance(value, datetime):
        if value.utcoffset() is None:
            raise ValueError(f"the datetime {value} needs a time zone")
        value = value.astimezone(UTC)
        return value if type(value) is datetime else datetime.combine(value.date(), value.timetz())
    if isinstance(value, Enum):
        return argument(value.value)
    raise TypeError(f"no column holds a {type(value).__name__}; convert it, for example to JSON text")


def normal_effects(effects: Sequence[Effect]) -> bytes:
    """Return what the statements of one message do. Checkpoints keep digests of it, so its format must not change.

    It does not depend on spaces, comments, the case of words, the numbers of parameters, or the order of statements
    on different tables. Nor on the order of the arguments of one statement: each process has its own order of a set.
    """
    if len(effects) > 1 and all(statement.table for statement, _ in effects):
        effects = sorted(effects, key=lambda one: one[0].table or "")
    texts, calls, first = list[str](), list[str](), dict[str, int]()
    for statement, arguments in effects:
        text, order = _normal_form(statement.sql)
        calls.append(f"{first.setdefault(text, len(texts))}{[arguments[index] for index in order]!a}")
        texts.append(text)
    return f"{texts!a}{sorted(calls)}".encode()


@lru_cache(maxsize=1024)
def _normal_form(sql: str) -> tuple[str, tuple[int, ...]]:
    """Return a statement with `?` for each parameter, and the indexes of their arguments."""
    words, order = [], []
    for token in TOKEN.findall(sql):
        if token[0] == "$" and token[1:].isdecimal():
            words.append("?")
            order.append(int(token[1:]) - 1)
        elif not token.startswith(("--", "/*", ";")):
            words.append(token if token[0] == "'" else token.lower().strip('"'))
    return " ".join(words), tuple(order)


def to_runs(effects: Iterable[Effect]) -> list[Run]:
    """Join consecutive executions of one statement."""
    return [(one, list(map(itemgetter(1), group))) for one, group in groupby(effects, itemgetter(0))]


def regroup(runs: Sequence[Run]) -> list[Run]:
    """Join the runs of a statement that only statements on other tables separate.

    The statements on each table keep their order, and none passes a statement that may touch several tables. So the
    result is the same, unless triggers or foreign keys connect the tables.
    """
    joined: list[Run] = []
    latest: dict[str, Run] = {}
    for statement, rows in runs:
        if statement.table is None:
            latest.clear()
            joined.append((statement, rows))
        elif (run := latest.get(statement.table)) is not None and run[0] == statement:
            run[1].extend(rows)
        else:
            latest[statement.table] = run = (statement, list(rows))
            joined.append(run)
    return joined
