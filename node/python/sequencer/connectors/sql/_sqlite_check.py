"""Finds the places of a statement where SQLite would treat a decimal as a text or a float.

SQLite keeps a decimal as text. Only a column brings the collation that compares it by value: an argument or the result
of a function is compared letter by letter, is greater than every number, and becomes a float in arithmetic.

1. Nest the tokens by parentheses and CASE, and split each level into clauses and expressions.
2. Give each expression a `_Kind`, from the inside out. Repeat this while an alias of a decimal turns up.
3. Invariant: a decimal passes only where it is known to stay exact. Every unknown use is refused.
"""

import re
from collections.abc import Iterator, Sequence
from enum import Enum, auto
from functools import lru_cache
from typing import Final, NamedTuple

from sequencer.connectors.sql._sqlite_decimals import COMPARE, FUNCTIONS
from sequencer.connectors.sql._statements import TOKEN

FLOAT_DIGITS: Final = 15
"""A literal with more digits may change on its way through a float."""

_TOKEN: Final = re.compile(rf"(?:\d+\.?\d*|\.\d+)(?:e[-+]?\d+)?|{TOKEN.pattern}", re.DOTALL)
_NAME: Final = re.compile(r'"|[^\W\d]')
_NUMBER: Final = re.compile(r"\.?\d")
_RESULTS: Final = frozenset({"", "select", "distinct", "values", "then", "else", "returning"})
_SOURCES: Final = frozenset({"from", "join", "with"})
_TARGETS: Final = frozenset({"insert", "into", "update", "delete", "conflict", "do", "using"})
_COMPOUNDS: Final = frozenset({"union", "intersect", "except"})
_CONDITIONS: Final = frozenset({"where", "on", "having", "when", "limit", "offset"})
_CLAUSES: Final = _RESULTS | _SOURCES | _TARGETS | _COMPOUNDS | _CONDITIONS | {"set", "by", "case"}
_COMPARISONS: Final = frozenset({"=", "<", ">", "!", "is", "in", "between", "and"})
_KEYWORDS: Final = _CLAUSES | _COMPARISONS | {"or", "not", "as", "all", "materialized", "like"}
_WITHOUT_EFFECT: Final = frozenset({"not", "asc", "desc", "order", "group", "materialized"})
_NOT_DECIMAL: Final = frozenset({"text", "varchar", "real", "float", "double"})


class _Kind(Enum):
    PLAIN = auto()
    """No decimal. Beside a decimal column, SQLite turns it into text."""
    TYPED = auto()
    """A column or cast of another type. SQLite would turn a decimal beside it into a float."""
    ROUNDED = auto()
    """A float that PostgreSQL would compute as an exact decimal."""
    COLUMN = auto()
    """A decimal column, which has the collation."""
    TEXT = auto()
    """A decimal without the collation."""
    MIXED = auto()
    """A decimal or a number."""


_DECIMAL: Final = frozenset({_Kind.COLUMN, _Kind.TEXT, _Kind.MIXED})


class _Group(NamedTuple):
    """Tokens in parentheses, behind the name of a function if there is one, or those of a CASE."""

    name: str
    items: list["_Item"]


_Item = str | _Group


class _InexactError(Exception):
    """Its argument is the word at fault."""


@lru_cache(maxsize=256)
def inexact_word(
    sql: str, columns: frozenset[str], texts: frozenset[str], mixed: frozenset[str]
) -> str | None:
    """Return the first operator, function or keyword that may treat a decimal inexactly; None if there is none.

    Args:
        columns: Names of the decimal columns.
        texts: Parameters, such as `$1`, whose values are all decimals or NULL.
        mixed: Parameters that have decimals and other values.
    """
    tokens = [one for one in _TOKEN.findall(sql.lower()) if not one.startswith(("--", "/*"))]
    items = _nest(iter(tokens))
    check = _Check(columns, dict.fromkeys(texts, _Kind.TEXT) | dict.fromkeys(mixed, _Kind.MIXED))
    known = -1
    try:
        while known < len(check.aliases):
            known = len(check.aliases)
            check.results(items, is_statement=True)
    except _InexactError as error:
        return str(error)
    return None


def _nest(tokens: Iterator[str], end: str = "") -> list[_Item]:
    items: list[_Item] = []
    for word in tokens:
        last = items[-1] if items and isinstance(items[-1], str) else ""
        if word == end:
            break
        if word == "(":
            name = str(items.pop()) if _NAME.match(last) and last not in _KEYWORDS else ""
            items.append(_Group(name, _nest(tokens, ")")))
        elif word == "case":
            items.append(_Group("case", ["case", *_nest(tokens, "end")]))
        elif last == "." and len(items) > 1:
            items[-2:] = [f"{items[-2]}.{word}"]
        elif last == "is" and word in ("distinct", "from"):
            continue
        elif word == "nulls":
            next(tokens, "")
        elif word not in _WITHOUT_EFFECT and word != ";":
            items.append(word)
    return items


def _clauses(items: Sequence[_Item]) -> list[tuple[str, list[_Item]]]:
    """Return each expression with the keyword of its clause."""
    found: list[tuple[str, list[_Item]]] = [("", [])]
    for item in items:
        if isinstance(item, str) and (item in _CLAUSES or item == ","):
            found.append((found[-1][0] if item == "," else item, []))
        else:
            found[-1][1].append(item)
    return found


def _is_name(item: _Item) -> bool:
    return isinstance(item, str) and bool(_NAME.match(item)) and item not in _KEYWORDS | {"null"}


def _bare(item: _Item) -> str:
    """Return a name without its table and its quotes."""
    return item.rpartition(".")[2].strip('"') if isinstance(item, str) else ""


class _Check:
    """The kinds of one statement's expressions. Its methods raise `_InexactError`.

    Attributes:
        aliases: Further names under which a subquery returns a decimal.
    """

    def __init__(self, columns: frozenset[str], parameters: dict[str, _Kind]) -> None:
        self._columns, self._parameters = columns, parameters
        self.aliases: set[str] = set()

    def results(self, items: Sequence[_Item], *, is_statement: bool = False) -> list[_Kind]:
        """Check a list of clauses, and return the kinds of the values that it yields."""
        kinds: list[_Kind] = []
        clauses = _clauses(items)
        subject = _Kind.PLAIN
        for clause, words in clauses:
            if not words or clause in _TARGETS or clause in _COMPOUNDS:
                continue
            if clause in _SOURCES:
                self._source(words)
            elif clause == "set":
                if self._expression(words[2:]) is _Kind.ROUNDED and _bare(words[0]) in self._columns:
                    raise _InexactError(clause)
            else:
                kind = self._named(words) if clause in ("select", "distinct") else self._expression(words)
                if clause in _RESULTS:
                    kinds.append(kind)
                elif clause == "case":
                    subject = kind
                elif clause != "by" and _Kind.COLUMN in (kind, subject) and kind is not _Kind.PLAIN:
                    raise _InexactError(clause)
                # `ORDER BY 1` names a result.
                used = kinds if clause == "by" and _NUMBER.match(str(words[0])) else [kind]
                if (clause not in _RESULTS or clause == "distinct") and {_Kind.TEXT, _Kind.MIXED} & {*used}:
                    raise _InexactError(clause)
        for clause, words in clauses:
            if clause in _COMPOUNDS and _DECIMAL & {*kinds} and not (is_statement and words == ["all"]):
                raise _InexactError(clause)
        return kinds

    def _source(self, words: Sequence[_Item]) -> None:
        """Check the subqueries of FROM or WITH. `name(a, b) AS (...)` and VALUES give their columns new names."""
        groups = [one for one in words if isinstance(one, _Group)]
        for group in groups:
            if _DECIMAL & {*self.results(group.items)} and not group.name:
                self.aliases.update(_bare(name) for one in groups if one.name for name in one.items)
                rows = [one for one in group.items if isinstance(one, _Group) and group.items[0] == "values"]
                self.aliases.update(f"column{n + 1}" for row in rows for n in range(len(row.items)))

    def _named(self, words: Sequence[_Item]) -> _Kind:
        """Return the kind of a result of SELECT, and note its alias."""
        *value, alias = words
        if not value or not _is_name(alias):
            return self._expression(words)
        if value[-1] == "as":
            value.pop()
        elif isinstance(value[-1], str) and (
            value[-1] in _KEYWORDS or not re.match(r"""[\w"'$]""", value[-1])
        ):
            return self._expression(words)
        kind = self._expression(value)
        is_same = kind is _Kind.COLUMN and _bare(alias) in self._columns
        if (kind in _DECIMAL or _bare(alias) in self._columns) and not is_same:
            self.aliases.add(_bare(alias))
        return kind

    def _expression(self, words: Sequence[_Item]) -> _Kind:
        in_range = False
        for index, word in enumerate(words):
            if word == "or" or (word == "and" and not in_range):
                if _DECIMAL & {self._expression(words[:index]), self._expression(words[index + 1 :])}:
                    raise _InexactError(word)
                return _Kind.PLAIN
            in_range = word == "between" or (in_range and word != "and")
        sides: list[list[_Item]] = [[]]
        operators = []
        for word in words:
            if isinstance(word, str) and word in _COMPARISONS:
                operators.append(word)
                sides += [[]] if sides[-1] else []
            else:
                sides[-1].append(word)
        if not operators:
            return self._arithmetic(words)
        kinds = [self._arithmetic(side) for side in sides]
        if _DECIMAL & {*kinds} and sides[1:] != [["null"]]:
            # The left side's collation counts if that is a column of any table or subquery.
            is_mirrored = (
                kinds[1:] == [_Kind.COLUMN] and "in" not in operators and not self._is_alias(sides[0])
            )
            is_one = len(sides) == 2 or operators == ["between", "and"]
            if {_Kind.TYPED, _Kind.ROUNDED} & {*kinds} or not (
                is_one and (kinds[0] is _Kind.COLUMN or is_mirrored)
            ):
                raise _InexactError("".join(operators[: 2 if len(sides) == 2 else 1]))
        return _Kind.PLAIN

    def _is_alias(self, words: Sequence[_Item]) -> bool:
        match words:
            case [_Group("", items)]:
                return self._is_alias(items)
            case _:
                return len(words) == 1 and _bare(words[0]) in self.aliases

    def _arithmetic(self, words: Sequence[_Item]) -> _Kind:
        kinds = [self._operand(word) for word in words]
        rest = [word for word in words[1:] if not (isinstance(word, _Group) and word.name == "filter")]
        if not rest:
            return kinds[0] if kinds else _Kind.PLAIN
        operators = [word for word in words if isinstance(word, str) and re.fullmatch(r"[^\w]", word)]
        if {*operators} == {"|"}:
            return _Kind.PLAIN
        if _DECIMAL & {*kinds}:
            raise _InexactError(operators[0] if operators else _bare(rest[0]) or "over")
        has_fraction = any(
            isinstance(one, str) and _NUMBER.match(one) and not one.isdecimal() for one in words
        )
        is_signed = len(words) == 2
        return _Kind.ROUNDED if _Kind.ROUNDED in kinds or (has_fraction and not is_signed) else _Kind.PLAIN

    def _operand(self, item: _Item) -> _Kind:
        if isinstance(item, _Group):
            return self._group(item)
        if _NUMBER.match(item):
            digits = item.partition("e")[0].replace(".", "").strip("0")
            is_integer = item.isdecimal() and int(item) < 2**63
            return _Kind.PLAIN if is_integer or len(digits) <= FLOAT_DIGITS else _Kind.ROUNDED
        if not _is_name(item):
            return self._parameters.get(item, _Kind.PLAIN)
        if _bare(item) in self.aliases:
            return _Kind.MIXED
        if _bare(item) in self._columns:
            # The row that ON CONFLICT has excluded has values, but no collations.
            return _Kind.TEXT if item.startswith(("excluded.", '"excluded".')) else _Kind.COLUMN
        return _Kind.TYPED

    def _group(self, group: _Group) -> _Kind:
        name, items = group
        if name == "cast" and "as" in items:
            at = len(items) - items[::-1].index("as")
            if self._expression(items[: at - 1]) in _DECIMAL and not _NOT_DECIMAL & {*map(_bare, items[at:])}:
                raise _InexactError(name)
            return _Kind.TYPED
        kinds = self.results(items)
        if (name in FUNCTIONS or _DECIMAL & {*kinds}) and _Kind.ROUNDED in kinds and name:
            raise _InexactError(name)
        if name in FUNCTIONS:
            return _Kind.PLAIN if name == COMPARE else _Kind.TEXT
        if not name and len(kinds) == 1 and not (kinds[0] is _Kind.COLUMN and len(items) > 1):
            return kinds[0]
        if not _DECIMAL & {*kinds} or name in ("count", "exists"):
            return _Kind.ROUNDED if _Kind.ROUNDED in kinds else _Kind.PLAIN
        if name in ("", "case", "coalesce", "ifnull", "sum"):
            return _Kind.MIXED
        if (
            name in ("min", "max", "nullif")
            and _Kind.COLUMN in kinds
            and {*kinds} <= {_Kind.COLUMN, _Kind.TEXT}
        ):
            return _Kind.TEXT
        raise _InexactError(name)
