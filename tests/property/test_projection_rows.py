"""The same statements give the same rows in SQLite and in a real PostgreSQL, or both refuse them.

Input: generated statements and values, from seeds. FIRST=N chooses the first seed. Rows are compared as text, so
the scale of a decimal counts. A third side runs each statement with asyncpg alone, as release 0.3.0 did.
"""

# the SQL is the tests' own

import os
import re
from collections import Counter
from decimal import Decimal

import asyncpg
from hypothesis import settings
from sequencer._problems import problem_of
from sequencer.connectors.sql import Table
from sequencer.connectors.sql._binding import Binder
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
    sqlite, server = (start(one, *TABLES) for one in ("", url))
    connection = server.run(asyncpg.connect(url))
    counts, wrong = Counter(), []

    def both(statement, *, is_portable):
        for report in (sqlite, server):
            report.projection._database._binder = Binder(TABLES, is_portable)
        right = outcome(server, statement, lambda: server.run(connection.fetch(ROWS)))
        if right[0] != "rows" and not is_portable:
            return right, right
        return outcome(sqlite, statement, lambda: sqlite.projection.rows("t")), right

    for seed in range(first, first + 2 * settings().max_examples):
        example = Example(seed)
        for report in (sqlite, server):
            report.commit(*example.setup)
        released = server.run(as_written(connection, *example.statement))
        found, right = both(example.statement, is_portable=True)
        counts[right[0]] += 1
        is_equal = found == right or found[0] == right[0] != "rows"
        if is_equal and right[0] == "statement_not_portable":
            # Without `portable`, one database may refuse a statement alone.
            found, right = both(example.statement, is_portable=False)
            is_equal = found == right or found[0] != "rows"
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
