"""Projections on a `MemoryLog` with SQLite in memory, and the checks of their tables, statements and settings."""

# ruff: noqa: S608  # the SQL is the tests' own

import asyncio
import contextlib
import sqlite3
import sys
from datetime import datetime
from decimal import Decimal
from enum import Enum

import pytest
from msgspec import Struct
from sequencer._problems import problem_of
from sequencer.connectors.sql import Projection, Table, connect
from sequencer.connectors.sql._statements import parse, regroup
from sequencer.errors import ConfigError
from sequencer.reader import EffectRefused, StopReading, handles
from sequencer.reader.config import make_reader
from sequencer.state_machine import message
from sequencer.testing import MemoryLog
from support.expected import expect_error


@message(schema=901)
class Sold(Struct, frozen=True):
    item: str
    price: Decimal


class Sales(Projection):
    tables = (Table("sales", {"item": str, "price": Decimal, "count": int}, key="item"),)

    @handles(Sold)
    def sold(self, sold, delivery):
        self.execute("INSERT INTO sales (price, item, count) VALUES ($2, $1, 1)", sold.item, sold.price)


def running(sql, *arguments, database="", is_portable=False):
    """Run a statement on a row with the price 0.10, and return the rows."""

    class Other(Sales):
        portable = is_portable

        @handles(Sold)
        def sold(self, sold, delivery):
            super().sold(sold, delivery)
            self.execute(sql, *arguments)

    log, sales = MemoryLog(), make_reader(Other, {"database": database})
    log.read(sales)
    try:
        log.publish(Sold("tea", Decimal("0.10")))
    finally:
        asyncio.run(sales.close())
    return sales.rows("sales")


def test_rows_follow_the_log_through_a_refusal_and_a_rebuild():
    log, sales = MemoryLog(), Sales()
    log.publish(Sold("tea", Decimal("0.10")))
    reading = log.read(sales)
    with pytest.raises(EffectRefused, match=r"UNIQUE constraint failed: sales\.item.*INSERT"):
        log.publish(Sold("tea", Decimal(2)))
    reading.skip()
    log.publish(Sold("jam", Decimal("1E+2")))
    rows = [{"item": "jam", "price": 100, "count": 1}, {"item": "tea", "price": Decimal("0.1"), "count": 1}]
    assert sales.rows("sales") == rows
    reading.rebuild()
    assert sales.rows("sales") == rows
    with expect_error(ValueError):
        sales.rows("sale")


@pytest.mark.parametrize(
    ("change", "right"),
    [
        ("price = price + 1", "1.1"),
        ("price = 1 - sales.price", "0.9"),
        ('price = "PRICE" * 2', "0.2"),
        ("price = -price", "-0.1"),
        ("price = $1 / 3", "0.33333333333333333333"),
        ("price = coalesce(price, 0) + 1", "1.1"),
        ("price = 1 + coalesce(price, 0)", "1.1"),
        ("price = CASE WHEN count > 0 THEN price ELSE 0 END + 1", "1.1"),
        ("price = round(price, 2)", "0.1"),
        ("count = 2 WHERE numeric_add(price, 1) >= 2", "1"),
        ("count = 2 WHERE 2 <= numeric_add(price, 1)", "1"),
        ("count = CASE WHEN $1 >= 1000 THEN 1 ELSE 0 END", "0"),
        ("count = 2 WHERE $1 > $2", "1"),
        ("count = 2 WHERE $1 IN (price, 1)", "2"),
        ("count = 2 WHERE numeric_sub(price, $1) = 0", "1"),
        ("count = 2 WHERE numeric_add(count, 1) > 5", "1"),
        ("count = 2 WHERE price > count", "1"),
        ("count = 2 WHERE price = 0.10000000000000000001", "1"),
        ("price = max(0, numeric_sub(price, $1))", "0"),
        ("price = min(price, 100)", "0.1"),
        ("price = CAST($1 AS numeric)", "1"),
        ("price = numeric_mul(price, count * 0.1)", "0.01"),
        ("price = count * 0.1", "0.1"),
        ("price = (SELECT p + 1 FROM (SELECT price p FROM sales))", "1.1"),
        ("price = (WITH s(p) AS (SELECT price FROM sales) SELECT p * 2 FROM s)", "0.2"),
        ("price = (SELECT max(column1) FROM (VALUES ($1), ($2)))", "1"),
        ("price = (SELECT max(p) FROM (SELECT 0 AS p UNION ALL SELECT price FROM sales))", "0.1"),
        ("item = (SELECT item FROM sales GROUP BY item ORDER BY sum(price) DESC)", "tea"),
        ("price = (SELECT sum(price) FROM sales GROUP BY item ORDER BY 1)", "0.1"),
    ],
)
def test_sqlite_computes_with_decimals_exactly(change, right):
    (row,) = running(f"UPDATE sales SET {change}", *[Decimal(1)] * change.count("$"))
    found = row[change.split()[0]]
    assert found == type(found)(right)


@pytest.mark.parametrize(
    "change",
    [
        "price = sqrt(price)",
        "price = (SELECT total(p) FROM (SELECT price AS p FROM sales))",
        "price = CAST(price AS numeric(4, 1))",
        "count = price & 1",
        "price = (WITH r(p) AS (SELECT price UNION SELECT p + 1 FROM r WHERE p < 2) SELECT max(p) FROM r)",
        "count = 2 WHERE (count, price) > (1, 0)",
        "price = (SELECT price + 1 FROM main.sales)",
    ],
)
def test_sqlite_refuses_what_it_cannot_keep_exact(change):
    with pytest.raises(StopReading) as caught:
        running(f"UPDATE sales SET {change}")
    assert problem_of(caught.value).code == "statement_not_portable"


@pytest.mark.parametrize(
    "statement",
    [
        "INSERT OR REPLACE INTO sales VALUES ('tea', $1, 2)",
        "INSERT INTO sales VALUES ('tea', $1, 1) ON CONFLICT (item) DO UPDATE SET count = count + 1",
        "INSERT INTO sales VALUES ('tea', $1, 2) ON CONFLICT DO UPDATE SET count = excluded.count RETURNING *",
        "UPDATE sales SET (price, count) = (SELECT $1, 2)",
        *(
            f"UPDATE sales SET price = $1, count = {value}"
            for value in (
                "max(count, 2) WHERE count",
                "coalesce(-NULL, 2)",
                "(SELECT user FROM (SELECT 2 AS user) AS s)",
                "iif(price == 0.1, ifnull(NULL, 2), 3) WHERE item GLOB 't*' AND item = 'TEA' COLLATE nocase",
                "CAST(strftime('%m', '2026-02-01') AS INTEGER) WHERE (item, count) IN (VALUES ('tea', 1))",
                "(count > 0) + rowid WHERE json_object('p', price) = '{\"p\":\"0.10\"}'",
                "[count] << 0x1 WHERE printf('%.1f', count * 0.5) = '0.5'",
                "(SELECT 1 + rank() OVER (PARTITION BY item ORDER BY price) FROM sales)",
                "(SELECT max(value) FROM json_each('[1, 2]'))",
                "(WITH RECURSIVE r(n) AS (SELECT 1 UNION SELECT n + 1 FROM r WHERE n < 2) SELECT max(n) FROM r)",
                "(SELECT count + count(*) FROM sales)",
                "(SELECT count(*) * 2 AS n FROM sales a JOIN sales b USING (item) GROUP BY item HAVING n > 1)",
                "round(CAST(count AS real) * 2.04, 1)",
            )
        ),
        "UPDATE sales SET count = (SELECT 2 FROM main.sales)",
    ],
)
def test_the_dialect_of_sqlite_works_unless_the_projection_is_portable(statement):
    arguments = [Decimal("0.1")] * statement.count("$")
    assert running(statement, *arguments) == [{"item": "tea", "price": Decimal("0.1"), "count": 2}]
    with pytest.raises(StopReading) as raised:
        running(statement, *arguments, is_portable=True)
    assert problem_of(raised.value).code == "statement_not_portable"


@pytest.mark.parametrize(
    ("value", "old", "new"),
    [
        ("$1", "a\0b", "a\ufffdb"),
        ("item LIKE 'T%'", "1", "false"),
        ("CAST(count * 1.5 AS integer)", "1", "2"),
        ("count + 1 || 'st'", "2", "2st"),
        ("coalesce((SELECT NULL UNION SELECT 7 ORDER BY 1 LIMIT 1), 0)", "0", "7"),
    ],
)
def test_sqlite_keeps_its_own_rules_unless_the_projection_is_portable(value, old, new, tmp_path):
    statement = (
        f"UPDATE sales SET price = numeric_add(price, 1), item = (SELECT {value} FROM sales)",
        *["a\0b"] * value.count("$"),
    )
    for is_portable, right in ((False, old), (True, new)):
        for database in ("", f"sqlite:///{tmp_path}/{is_portable}.db"):
            assert running(*statement, database=database, is_portable=is_portable)[0]["item"] == right


@pytest.mark.parametrize("value", ["lower({}) = 'tea'", "least({}, 'zoo') = 'tea'", "{} > 'n'"])
def test_what_follows_the_locale_of_a_server_is_not_shared(value):
    with pytest.raises(StopReading) as raised:
        running("DELETE FROM sales WHERE " + value.format("item"), is_portable=None)
    assert problem_of(raised.value).code == "statement_not_portable"
    assert not running("DELETE FROM sales WHERE " + value.format('item COLLATE "C"'), is_portable=None)


def test_a_computed_float_keeps_the_digits_of_sqlite_in_a_decimal_column():
    assert str(running("UPDATE sales SET price = round($1)", 2.5)[0]["price"]) == "3.0"


def test_only_a_portable_projection_refuses_a_division_by_zero():
    statement = "UPDATE sales SET count = coalesce(count / 0, 2)"
    assert running(statement)[0]["count"] == 2
    with expect_error(EffectRefused):
        running(statement, is_portable=True)


def test_by_default_sqlite_gives_the_rows_of_postgres():
    assert running("DELETE FROM sales WHERE item LIKE 'T%'", is_portable=None)[0]["item"] == "tea"
    with pytest.raises(EffectRefused):
        running("UPDATE sales SET count = coalesce(count / 0, 2)", is_portable=None)
    with pytest.raises(StopReading) as raised:
        running("UPDATE sales SET count = max(count, 2)", is_portable=None)
    assert problem_of(raised.value).code == "statement_not_portable"


def test_handlers_add_and_multiply_exactly_and_must_round_a_quotient():
    class Computing(Sales):
        @handles(Sold)
        def sold(self, sold, delivery):
            third = sold.price / 3 if sold.item == "third" else (sold.price / 3).quantize(Decimal("0.01"))
            for item, price in (("sum", sold.price + tiny), ("product", sold.price * 11), ("third", third)):
                super().sold(Sold(item, price), delivery)

    log, sales, tiny = MemoryLog(), Computing(), Decimal("1E-18")
    log.read(sales)
    log.publish(Sold("tea", Decimal("100000000000.000000000000000001")))
    assert {row["item"]: str(row["price"]) for row in sales.rows("sales")} == {
        "sum": "100000000000.000000000000000002",
        "product": "1100000000000.000000000000000011",
        "third": "33333333333.33",
    }
    with pytest.raises(EffectRefused, match=r"^\$2 .*quantize"):
        log.publish(Sold("third", Decimal(1)))


def test_long_chains_of_operators_fit_into_sqlite():
    total, test = " + ".join(["count"] * 200), " OR ".join(f"count = {n}" for n in range(200))
    assert running(f"UPDATE sales SET count = {total} WHERE {test}", is_portable=True)[0]["count"] == 200


def test_other_programs_sort_and_add_decimals(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    running("INSERT INTO sales VALUES ('a', 10, 1), ('b', 9.20, 1)", database="sqlite:///~/a#1.db")
    rising = [("0.10",), ("9.20",), ("10",)]
    with contextlib.closing(connect(tmp_path / "a#1.db")) as other:
        assert other.execute("SELECT price FROM sales ORDER BY price").fetchall() == rising
        assert other.execute("SELECT sum(price), max(price) FROM sales WHERE price > 9").fetchone() == (
            "19.20",
            "10",
        )
        with pytest.raises(sqlite3.OperationalError, match="readonly"):
            other.execute("DELETE FROM sales")
    with contextlib.closing(sqlite3.connect(tmp_path / "a#1.db")) as plain:
        assert plain.execute("SELECT price FROM sales ORDER BY price + 0").fetchall() == rising


@pytest.mark.parametrize(
    ("query", "parameters", "right"),
    [
        ("item FROM sales GROUP BY item ORDER BY sum(price) DESC;", (), ["a", "b", "tea"]),
        ("item FROM sales GROUP BY item HAVING sum(price) > ? AND max(price) < ?", (1, 9.5), ["b"]),
        ("item FROM sales WHERE coalesce(price, 0) > :low -- ?", {"x": 1, "low": Decimal("9.2")}, ["a"]),
        ("sum(price) OVER (ORDER BY item) FROM sales", (), ["10", "19.20", "19.30"]),
        (
            "sum(price) OVER (ORDER BY item ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) FROM sales",
            (),
            ["10", "19.20", "9.30"],
        ),
        ("sum(count) OVER (ROWS BETWEEN 2 PRECEDING AND 1 PRECEDING) FROM sales", (), [None, 1, 2]),
    ],
)
def test_a_query_compares_computed_decimals_by_value(query, parameters, right, tmp_path):
    running("INSERT INTO sales VALUES ('a', 10, 1), ('b', 9.20, 1)", database=f"sqlite:///{tmp_path}/a.db")
    with contextlib.closing(connect(tmp_path / "a.db")) as other:
        other.row_factory = sqlite3.Row
        name = query.partition(" FROM")[0]
        assert [row[name] for row in other.execute(f"SELECT {query}", parameters)] == right
        with pytest.raises(sqlite3.NotSupportedError, match="`total`"):
            other.cursor().execute("SELECT total(price) FROM sales")


def test_a_file_that_a_misread_url_has_created_stays_in_use(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    path = tmp_path / "~/a.db?timeout=30"
    path.parent.mkdir()
    path.touch()
    running("DELETE FROM sales", database="sqlite:///~/a.db?timeout=30")
    assert path.stat().st_size


def test_sqlite_sees_a_decimal_argument_behind_others_in_a_batch():
    class Counts(Projection):
        tables = (Table("counts", {"count": int}),)

        @handles(Sold)
        def sold(self, sold, delivery):
            for value in (1, sold.price, 7, None):
                self.execute("INSERT INTO counts VALUES (CASE WHEN $1 > 5 THEN 1 ELSE 0 END)", value)

    log, counts = MemoryLog(), Counts()
    log.read(counts)
    log.publish(Sold("tea", Decimal("2.5")))
    assert [row["count"] for row in counts.rows("counts")] == [0, 0, 1, 0]


@pytest.mark.parametrize(
    "change",
    [
        "count = count + 1, price = numeric_mul(price, -1 * -1)",
        "count = (SELECT count(*) FROM sales) * 2 WHERE price > -1 AND price <= 0.1",
        "count = 2 /* price + 1 */ WHERE item <> 'price + $1'",
        "count = 2 WHERE numeric_cmp(numeric_add(price, 1), 1000) < 0 AND price IS NOT NULL",
        "count = 2, price = numeric_smaller(numeric_larger(0, price), 100) WHERE price NOT BETWEEN 1 AND 2.5",
        "count = 2, price = (SELECT price FROM sales ORDER BY price DESC NULLS LAST LIMIT 1)",
        "count = 2, price = (SELECT coalesce(sum(price) FILTER (WHERE price > 0), 0) AS total FROM sales)",
        "count = 2, price = max(price, numeric_sub(price, 5)) WHERE CAST(price AS text) || '!' = '0.10!'",
        "count = 2 WHERE EXISTS (SELECT price FROM sales s WHERE s.price = sales.price)",
    ],
)
def test_sqlite_accepts_exact_arithmetic_beside_a_decimal(change):
    assert running(f"UPDATE sales SET {change}") == [{"item": "tea", "price": Decimal("0.1"), "count": 2}]


@pytest.mark.parametrize(
    "statement",
    [
        pytest.param(("COMMIT",), id="commit"),
        pytest.param(("",), id="empty"),
        pytest.param(("DELETE FROM sales; COMMIT",), id="two statements"),
        pytest.param(("INSERT INTO other VALUES (1)",), id="other table"),
        pytest.param(
            ("WITH x AS (SELECT 1) UPDATE sequencer_checkpoints SET reader = ''",), id="table of checkpoints"
        ),
        pytest.param(("DELETE FROM sales WHERE item = ?", "tea"), id="question mark"),
        pytest.param(("DELETE FROM sales WHERE item = $2", "tea"), id="gap in the parameters"),
        pytest.param(("UPDATE sales SET item = $1", ["tea"]), id="list"),
        pytest.param(("UPDATE sales SET item = $1", datetime(2026, 1, 1)), id="naive time"),  # noqa: DTZ001
        pytest.param(("UPDATE sales SET price = $1", Decimal("NaN")), id="NaN"),
        pytest.param(("UPDATE sales SET price = $1", Decimal("1E+999999999")), id="huge decimal"),
    ],
)
def test_a_wrong_statement_fails_in_its_handler(statement):
    with expect_error((TypeError, ValueError), numbers=True):
        running(*statement)


@pytest.mark.parametrize(
    ("between", "runs"),
    [
        ("INSERT INTO b VALUES (coalesce($1, 0)) ON CONFLICT (n) DO UPDATE SET n = b.n + 1", 2),
        ("DELETE FROM b WHERE n IN ($1, 2)", 2),
        ("DELETE FROM a", 3),
        ("INSERT INTO b SELECT * FROM a", 3),
        ("UPDATE b SET n = a.n FROM a", 3),
        ("DELETE FROM b USING a", 3),
        ("UPDATE b SET n = count_a()", 3),
    ],
)
def test_a_statement_passes_only_those_that_cannot_see_its_table(between, runs):
    insert = parse("INSERT INTO a (n) VALUES ($1)", "ab")
    assert len(regroup([(insert, [(1,)]), (parse(between, "ab"), [()]), (insert, [(2,)])])) == runs


@pytest.mark.parametrize(
    ("name", "columns", "options"),
    [
        pytest.param("Sales", {"n": int}, {}, id="capitals"),
        pytest.param("sequencer_tables", {"n": int}, {}, id="reserved name"),
        pytest.param("sales", {}, {}, id="no column"),
        pytest.param("sales", {"n": "TEXT"}, {}, id="SQL type"),
        pytest.param("sales", {"n": int | str}, {}, id="union"),
        pytest.param("sales", {"n": Enum("Mixed", {"A": 1, "B": "b"})}, {}, id="mixed enum"),
        pytest.param("sales", {"n": int}, {"indexes": [("n", "m")]}, id="unknown column"),
        pytest.param("sales", {"n": int | None}, {"key": "n"}, id="optional key"),
    ],
)
def test_a_wrong_table_is_refused(name, columns, options):
    with expect_error(ConfigError, numbers=True):
        Table(name, columns, **options)


@pytest.mark.parametrize(
    "attributes", [{"tables": Sales.tables[0]}, {"tables": Sales.tables * 2}, {"config_type": Sold}]
)
def test_a_wrong_class_is_refused(attributes):
    with pytest.raises(ConfigError, match=r"Wrong\.(tables|config_type)"):
        type("Wrong", (Projection,), attributes)


@pytest.mark.parametrize(
    "url",
    [
        "mysql://ida:hidden@127.0.0.1/a",
        "postgresql://ida:1/hidden@127.0.0.1/a",
        "postgresql://ida:x@hidden@127.0.0.1/a",
        "postgresql://ida:[hidden@127.0.0.1/a",
        "postgresql://ida:hidden/a",
        "postgresql://ida@127.0.0.1/a&password=hidden",
        "postgresql://127.0.0.1;Password=hidden",
        "postgresql://127.0.0.1/a?user=ida?password=hidden",
        "sqlite://hidden.db",
        "sqlite:///:memory:",
        "sqlite:///hidden.db?timeout=30",
    ],
)
def test_a_wrong_url_is_refused_without_its_password(url):
    with expect_error(ConfigError) as caught:
        make_reader(Sales, {"database": url})
    assert "hidden" not in str(caught.value)


def test_without_asyncpg_the_error_says_what_to_install(monkeypatch):
    monkeypatch.setitem(sys.modules, "asyncpg", None)
    with pytest.raises(ConfigError, match="`pip install asyncpg`") as caught:
        make_reader(Sales, {"database": "postgresql://127.0.0.1/a"})
    assert problem_of(caught.value).code == "package_missing"
