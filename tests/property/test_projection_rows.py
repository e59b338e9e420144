"""The same statements give the same rows in SQLite and in a real PostgreSQL, or both refuse them.

Input: generated statements and values, from seeds. FIRST=N chooses the first seed. Rows are compared as text, so
the scale of a decimal counts. A third side runs each statement with asyncpg alone, as release 0.3.0 did.
"""

# ruff: noqa: S608  # the SQL is the tests' own

import os
import re
from collections import Counter
from datetime import UTC, date, datetime
from decimal import Decimal

import asyncpg
import pytest
from hypothesis import settings
from sequencer._problems import problem_of
from sequencer.connectors.sql import Table
from sequencer.connectors.sql._statements import argument
from sequencer.reader import EffectRefused, StopReading
from support.readers.generated_sql import TABLES, Example
from support.readers.instances import sql, start
from support.readers.postgres import postgres

__all__ = ["postgres", "start"]

ROWS = "SELECT * FROM t ORDER BY k"


def shown(rows):
    """Return rows as texts. SQLite stores no negative zero."""
    forms = {Decimal: "f", float: "z"}
    return [[format(one, forms.get(type(one), "")) for one in row.values()] for row in rows]


def outcome(report, statement, read):
    try:
        report.commit(statement)
    except (EffectRefused, StopReading) as error:
        return problem_of(error).code, str(error)
    try:
        return "rows", shown(read())
    except (TypeError, ValueError):
        return "rows", "of other types than declared"


async def as_written(connection, text, *arguments):
    """Return the rows after a statement, and undo it. Return None if it fails, or if it may round an argument."""
    if re.search(r"(abs|round|floor|ceil|trunc)\(\$\d+\)", text):
        return None  # The argument becomes a float.
    await connection.execute("BEGIN")
    try:
        prepared = await connection.prepare(text)
        for parameter, value in zip(prepared.get_parameters(), arguments, strict=True):
            if parameter.name != {float: "float8", Decimal: "numeric"}.get(type(value), parameter.name):
                return None
        await prepared.fetch(*map(argument, arguments))
        return shown(await connection.fetch(ROWS))
    except asyncpg.PostgresError:
        return None
    finally:
        await connection.execute("ROLLBACK")


def test_generated_statements_give_equal_rows_or_are_refused_in_both(start, postgres):
    url, first = (
        f"{postgres.new_schema()}&TimeZone=UTC&jit=off",
        int(os.environ.get("FIRST") or 0),
    )
    sqlite, server = (start(one, *TABLES, portable=True) for one in ("", url))
    connection = server.run(asyncpg.connect(url))
    counts, wrong = Counter(), []

    loose = start(f"{postgres.new_schema()}&TimeZone=UTC&jit=off", *TABLES)

    for seed in range(first, first + 2 * settings().max_examples):
        example = Example(seed)
        for report in (sqlite, server):
            report.commit(*example.setup)
        released = server.run(as_written(connection, *example.statement))
        found = outcome(sqlite, example.statement, lambda: sqlite.projection.rows("t"))
        right = outcome(server, example.statement, lambda: server.run(connection.fetch(ROWS)))
        counts[right[0]] += 1
        is_equal = found == right or found[0] == right[0] != "rows"
        if is_equal and right[0] == "statement_not_portable":
            loose.commit(*example.setup)
            right = outcome(
                loose, example.statement, lambda: loose.run(loose.projection._database.fetch(ROWS))
            )
        if not is_equal:
            wrong.append(f"seed {seed}: SQLite {difference(found, right)}: {example.statement}")
        elif released is not None and right[1] != released:
            wrong.append(f"seed {seed}: now {difference(right, ('rows', released))}: {example.statement}")
    server.run(connection.close())
    assert not wrong, f"{len(wrong)} of {counts}:\n" + "\n".join(sorted(wrong, key=len)[:25])
    assert counts["rows"] > 0.75 * counts.total() and len(counts) >= 3


def difference(first, second):
    if first[0] == second[0] == "rows" and len(first[1]) == len(second[1]):
        pairs = (pair for rows in zip(first[1], second[1], strict=True) for pair in zip(*rows, strict=True))
        return next(f"has {one!r} for {other!r}" for one, other in pairs if one != other)
    return " instead of ".join(
        kind if kind == "rows" else rest.partition(", in:")[0] for kind, rest in (first, second)
    )


def test_each_use_of_a_decimal_gives_the_rows_of_postgres(start, postgres, tmp_path):
    """Each kind of operand meets each other in each place. As texts or floats, their values have another order."""
    operands = [
        *(
            "t.amount",
            "excluded.amount",
            "t.count",
            "10",
            "9.5",
            "numeric_add($1, 0)",
            "coalesce(t.amount, 0)",
        ),
        *("(SELECT max(amount) FROM t)", "(SELECT amount AS other FROM t)", "numeric_sub(t.amount, 20)"),
    ]
    places = [
        *(f"CASE WHEN {{0}} {test} THEN 1 ELSE 0 END" for test in ("< {1}", "= {1}", "IN ({1}, 3)")),
        "CASE WHEN {0} BETWEEN 2 AND {1} THEN 1 ELSE 0 END",
        "CASE {0} WHEN {1} THEN 1 ELSE 0 END",
        "(SELECT count(*) FROM (SELECT {0} AS v) AS s WHERE v > {1})",
        *("coalesce(nullif({0}, {1}), 0)", "numeric_cmp({0}, {1})", "numeric_larger({0}, {1})"),
    ]
    values = [place.format(left, right) for place in places for left in operands for right in operands]
    upsert = "INSERT INTO t VALUES (1, $1, 0, 0) ON CONFLICT (k) DO UPDATE SET result = {}"
    keep = "INSERT INTO results SELECT $1, result FROM t"
    tables = [
        Table("t", {"k": int, "amount": Decimal, "count": int, "result": Decimal}, key="k"),
        Table("results", {"form": str, "result": Decimal}),
    ]
    urls = f"sqlite:///{tmp_path}/twin.db", postgres.new_schema()
    sqlite, reference = (start(url, *tables) for url in urls)
    for amount, given in (("10.00", "9"), ("9.50", "10.0"), ("10.00000000000000000001", "100")):
        batch = [("DELETE FROM t",), ("INSERT INTO t VALUES (1, $1, 10, 0)", Decimal(amount))]
        for value in values:
            batch += [(upsert.format(value), Decimal(given)), (keep, f"{value} of {amount}")]
        for report in (sqlite, reference):
            report.commit(*batch)
    found, right = ({form: Decimal(one) for form, one in sql(url, "SELECT * FROM results")} for url in urls)
    assert found == right


SMALL = Table("t", {"k": int, "i": int, "at": datetime | None, "day": date | None}, key="k")
SEED = ("INSERT INTO t (k, i, day) VALUES (1, 7, $1), (2, 8, NULL), (3, 9, NULL)", date.max)
LATE = datetime(2026, 3, 1, 23, 30, tzinfo=UTC)


@pytest.mark.parametrize(
    ("statement", "right"),
    [
        (("UPDATE t SET i = i + ceil($1 / 60)", Decimal(90)), [9, 10, 11]),
        (("UPDATE t SET i = i / $1 * 100", 2.0), [350, 400, 450]),
        (("UPDATE t SET i = $1 * 100", 1.25), [125] * 3),
        (("INSERT INTO t (k, i) VALUES ($1, $1 / 2 * 10)", Decimal(7)), [7, 8, 9, 35]),
        (("UPDATE t SET i = i + 10 WHERE i >= (SELECT max(i) FROM t x WHERE x.k <= t.k)",), [17, 18, 19]),
        (("UPDATE t SET i = 0 WHERE k = 1 OR i > (SELECT avg(i) FROM t)",), [0, 8, 0]),
        (("DELETE FROM t WHERE k = 1 OR i = (SELECT min(i) FROM t)",), [8, 9]),
        (("UPDATE t SET i = 0 WHERE day::text = 'infinity'",), [0, 8, 9]),
        (("UPDATE t SET i = x.i FROM t AS x WHERE t.k > 1 AND $1 = x.k", 3), [7, 9, 9]),
        (("UPDATE t SET k = $1 WHERE k = 1", 4), [8, 9, 7]),
        (("UPDATE t SET i = CAST($1 AS integer)", 2**40), EffectRefused),
        (("UPDATE t SET at = $1, day = $1", LATE), StopReading),
        (
            ("WITH a AS (SELECT max(k) m FROM t), t AS (SELECT 5 k) UPDATE t SET i = (SELECT m FROM a)",),
            StopReading,
        ),
        *(
            ((f"UPDATE t SET {change}",), StopReading)
            for change in (
                "i = x.i FROM t x WHERE x.k > t.k",
                "i = x.i FROM t x WHERE x.k = t.k AND t.i = 7 OR t.i = 8",
                "i = 0 WHERE day = '9999-12-31'",
                "at = '2026-01-01T00:00:00.1234567Z'",
                "day = day + 1",
                "k = k - 1",
                *("i = i%-2", "i = 0 WHERE i!=-1", "i = length('a'||-1)"),
            )
        ),
    ],
)
def test_a_portable_statement_has_one_outcome(start, postgres, tmp_path, statement, right):
    for url in (f"sqlite:///{tmp_path}/twin.db", postgres.new_schema()):
        report = start(url, SMALL, portable=True)
        if isinstance(right, list):
            report.commit(SEED, statement)
            assert [row[1] for row in sql(url, ROWS)] == right
        else:
            with pytest.raises(right) as raised:
                report.commit(SEED, statement)
            if right is StopReading:
                assert problem_of(raised.value).code == "statement_not_portable"
            else:
                raised.match(r"\$1")


def test_without_portable_the_server_finds_the_day_of_a_time(start, postgres):
    url = f"{postgres.new_schema()}&TimeZone=Europe/Berlin"
    start(url, SMALL).commit(("INSERT INTO t VALUES (1, 1, $1::timestamptz, $1::date)", LATE))
    assert sql(url, "SELECT day FROM t") == [(date(2026, 3, 2),)]
