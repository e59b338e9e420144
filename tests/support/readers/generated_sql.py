"""Generates statements with arguments for two tables that have a column of each type.

SQL leaves open whether an expression is evaluated if its value is not needed. So nested expressions get values that
cannot fail, and extreme values go into single operations. No result depends on an order that SQL leaves open.
"""

# ruff: noqa: S608  # the SQL is the tests' own

import random
import re
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from uuid import UUID

from sequencer.connectors.sql import Table

KINDS = {
    "i": int,
    "d": Decimal,
    "f": float,
    "s": str,
    "b": bool,
    "y": bytes,
    "m": datetime,
    "a": date,
    "u": UUID,
}
TABLES = tuple(
    Table(name, {"k": int} | {column: kind | None for column, kind in KINDS.items()}, key="k", indexes=["d"])
    for name in "to"
)
_TAME = {
    "i": [0, 1, -1, 2, 7, -7, 10, 100],
    "d": list(map(Decimal, ["0.00", "9", "10.0", "-2.5", "0.5", "0.10", "1E+2", "10.00000000000000000001"])),
    "f": [0.0, 0.5, -2.5, 3.5, 10.0, 0.125],
    "s": [
        "",
        "a",
        "A",
        "ab",
        " a ",
        "10",
        "9",
        "a%",
        "_b",
        "[a]*?",
        "it's $1",
        "é",
        "😀",
        "a\0b",
        "\0",
        "a\\%",
    ],
    "b": [True, False],
    "y": [b"", b"\0", b"a", b"\xff\0"],
    "m": [
        datetime(2026, 3, 1, tzinfo=UTC),
        datetime(2026, 3, 1, 0, 30, tzinfo=timezone(timedelta(hours=2))),
        datetime(999, 1, 1, 0, 0, 0, 1, tzinfo=UTC),
    ],
    "a": [date(2026, 3, 1), date(999, 12, 31)],
    "u": [UUID(int=10), UUID(int=2**127)],
}
_EXTREME = {
    "i": [2**31 - 1, -(2**31), 2**53 + 1, 2**63 - 1, -(2**63)],
    "d": list(map(Decimal, ["-0", "1E+400", "1E-400", "9223372036854775807.5", "9999.9999", "10000"])),
    "f": [float("nan"), float("inf"), -float("inf"), 1e308, 5e-324, 0.1, 1 / 3, 1e15, 2.0**63],
    "s": ["2026-03-01", "2026-03-01T10:00:00Z", str(UUID(int=10)).upper(), "1.50", "NaN"],
}
_LITERALS = {
    "i": ["0", "1", "3", "-2", "10"],
    "d": ["0.1", "2.50", "-1.5", "1e1", "10.00000000000000000001"],
    "s": ["'a'", "'A%'", "'%b'", "''", "'10'", "'$1 -- '''"],
    "b": ["true", "FALSE"],
    "m": ["CAST('2026-03-01 02:00:00+02:00' AS timestamptz)"],
    "a": ["'2026-03-01'::date"],
}
# In a form, a letter stands for an expression of that column's type, x for the type of the result, n for any number,
# and z for one type throughout the form. A capital is a column of the table o, or an expression on it behind `o:`.
_ANY = [
    *("coalesce({x}, {x})", "nullif({x}, {x})", "greatest({x}, {x}, {x})", "least({x}, {x})"),
    *("CASE WHEN {b} THEN {x} ELSE {x} END", "CASE {z} WHEN {z} THEN {x} END"),
    "(SELECT {X} FROM o WHERE {o:b} ORDER BY {Z}, k LIMIT 1)",
    "(SELECT {X} FROM o ORDER BY coalesce({Z}, {o:z}) DESC, k LIMIT 1 OFFSET 1)",
    "(SELECT {X} FROM o WHERE o.k = {i})",
    "(WITH w(v) AS (SELECT DISTINCT {X} FROM o) SELECT v FROM w ORDER BY 1 LIMIT 1)",
    "(SELECT q.{X} FROM (SELECT * FROM o) q LEFT JOIN o r ON r.{Z} < q.{Z} ORDER BY r.k, q.k LIMIT 1)",
]
_ORDERED = ["(SELECT max({X}) FROM o)", "(SELECT min({X}) FILTER (WHERE {B}) FROM o)"]
_NUMBER = [*_ORDERED, "{x} + {x}", "({x} - {i})", "{i} * {x}", "{x} / nullif({x}, 0)", "- {x}", "abs({x})"]
_FORMS = {
    "i": [
        *_NUMBER,
        *("{i} % 3", "length({s})", "CAST({n} AS bigint)", "CAST({b} AS integer)", "numeric_cmp({d}, {i})"),
        *("(SELECT count(DISTINCT {Z}) FROM o)", "(SELECT sum(CASE WHEN {B} THEN 3 ELSE 2 END) FROM o)"),
        "(SELECT count(*) FROM (SELECT {Z} FROM o UNION SELECT {z}) AS v)",
        "(SELECT count(*) FROM (SELECT {D} FROM o EXCEPT SELECT {I} FROM o) AS v)",
        "(SELECT count(*) AS n FROM o GROUP BY {Z} HAVING sum({D}) > {n} ORDER BY n LIMIT 1)",
    ],
    "d": [
        *_NUMBER,
        *(
            "{d} * {d}",
            "{d} % 0.7",
            "round({d}, 1)",
            "round({d})",
            "floor({d})",
            "ceil({d})",
            "({n})::numeric",
        ),
        *("numeric_add({d}, {i})", "numeric_mul({d}, {d})", "numeric_larger({d}, {d})", "coalesce({i}, {d})"),
        *("(SELECT sum({D} * {I}) FROM o)", "(SELECT avg({I}) FROM o)", "(SELECT sum({I}) / 3 FROM o)"),
    ],
    "f": [
        *_NUMBER,
        "{f} * {n}",
        "round({f})",
        "trunc({n})",
        "CAST({n} AS float8)",
        "(SELECT avg({F}) FROM o)",
    ],
    "s": [
        *_ORDERED,
        *("{s} || {s}", "({s} || {z})", "CAST({z} AS text)", "lower({s})", "upper({s})", "trim({s})"),
        "replace({s}, 'a', {s})",
        *(
            'lower(({s}) COLLATE "C")',
            'least(({s}) COLLATE "C", {s})',
            '(SELECT max({S} COLLATE "C") FROM o)',
        ),
        """CASE WHEN {s} < ({s}) COLLATE "C" THEN 'less' END""",
        '(SELECT {S} FROM o ORDER BY {S} COLLATE "C", k LIMIT 1)',
    ],
    "y": ["({y} || {y})"],
    "b": [
        *(
            "({z} < {z})",
            "({z} = {z})",
            "({n} >= {n})",
            "({n} <> {n})",
            "{n} > {n}",
            "{z} IS NULL",
            "NOT {b}",
        ),
        *("{b} AND {b}", "{b} OR {b}", "({b} IS NOT TRUE)", "({z} IS DISTINCT FROM {z})", "({s} LIKE {s})"),
        *("({n} BETWEEN {n} AND {n})", "({z} NOT IN ({z}, {z}))", "({n} IN (SELECT {D} FROM o))"),
        *(
            "({z} IN (SELECT {Z} FROM o))",
            "EXISTS (SELECT * FROM o WHERE {o:b})",
            "({s} NOT LIKE {s} ESCAPE '!')",
        ),
    ],
}
_STATEMENTS = [
    "UPDATE t SET {X} = {t:x}",
    "UPDATE t SET {X} = {t:x}, k = k WHERE {t:b}",
    "UPDATE t SET (k, {X}) = (t.k, {t,o:x}) FROM o WHERE o.k = t.k",
    "UPDATE t SET {X} = (SELECT {X} FROM t AS e WHERE e.k = t.k - 1)",
    "DELETE FROM t WHERE {t:b}",
    "INSERT INTO t (k, {X}) VALUES (8, {x}), (9, {x})",
    "INSERT INTO t (k, {X}) SELECT k + 2, {o:x} FROM o ON CONFLICT DO NOTHING",
    "INSERT INTO t (k, {X}) VALUES (1, {x}) ON CONFLICT (k) DO UPDATE SET {X} = {t,excluded:x} WHERE {t,excluded:b}",
]
_OPERATIONS = [
    *(f"{{t:n}} {sign} {{t:n}}" for sign in "+-*//%"),
    *("{t:z}", "{t:z}", "{t:x}", "- {t:n}", "abs({t:n})", "round({t:n})", "round({t:d}, -1)", "ceil({t:n})"),
    *("(SELECT {X} FROM o WHERE b)", "CAST({t:f} < {t:f} AS integer)", "CAST({t:i} = {t:f} AS integer)"),
]


class Example:
    """Statements that fill the tables, and one more.

    Attributes:
        setup, statement: Each statement is a tuple of its SQL and its arguments.
    """

    def __init__(self, seed: int) -> None:
        self._chance = chance = random.Random(seed)  # noqa: S311
        self._is_extreme = chance.random() < 0.3
        self._arguments: list[tuple[str, object]] = []
        self.setup: list[tuple] = []
        for table in "to":
            insert = f"INSERT INTO {table} VALUES ({', '.join(f'${n}' for n in range(1, 11))})"
            self.setup += [
                (f"DELETE FROM {table}",),
                *((insert, k, *map(self._value, KINDS)) for k in range(3)),
            ]
        if self._is_extreme:
            form = f"UPDATE t SET {{X}} = {chance.choice(_OPERATIONS)} WHERE k = 1"
            sql = self._fill(form, chance.choice("idfs") if "n}" in form else self._kind(), [], 0)
        else:
            sql = self._fill(chance.choice(_STATEMENTS), self._kind(), [], chance.choice((1, 2, 2, 3)))
        self.statement = (sql, *(value for _, value in self._arguments))

    def _kind(self) -> str:
        return self._chance.choice("iiddddffsssbbymau")

    def _value(self, kind: str) -> object:
        chance = self._chance
        if chance.random() < 0.12:
            return None
        if self._is_extreme and kind == "d" and chance.random() < 0.5:
            return Decimal(
                f"{chance.randrange(-(10 ** chance.randrange(30)), 10**6)}E{chance.randrange(-25, 5)}"
            )
        return chance.choice(_TAME[kind] + _EXTREME.get(kind, []) * self._is_extreme)

    def _fill(self, form: str, result: str, tables: list[str], depth: int) -> str:
        fixed = {"x": result, "z": self._kind()}

        def part(found: re.Match[str]) -> str:
            letter = found[2].lower()
            kind = self._chance.choice("iddf") if letter == "n" else fixed.get(letter, letter)
            more = found[1].split(",") if found[1] else []
            return kind if found[2].isupper() else self._expression(kind, tables + more, depth)

        return re.sub(r"\{(?:([a-z,]+):)?(\w)\}", part, form)

    def _expression(self, kind: str, tables: list[str], depth: int) -> str:
        chance = self._chance
        if chance.random() < 0.01:
            kind = self._kind()
        if depth and chance.random() < 0.8:
            forms = _FORMS.get(kind, _ANY) if chance.random() < 0.7 else _ANY
            return self._fill(chance.choice(forms), kind, tables, depth - 1)
        if tables and chance.random() < 0.5:
            return f"{chance.choice(tables)}.{kind}"
        if kind in _LITERALS and chance.random() < 0.35:
            return chance.choice(_LITERALS[kind]) if chance.random() < 0.95 else "NULL"
        earlier = [n for n, (other, _) in enumerate(self._arguments, 1) if other == kind]
        if earlier and chance.random() < 0.3:
            return f"${chance.choice(earlier)}"
        self._arguments.append((kind, self._value(kind)))
        return f"${len(self._arguments)}"
