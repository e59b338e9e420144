"""The transactions of a projection, on a file of SQLite and on a real PostgreSQL.

Each test reaches PostgreSQL directly, through a real PgBouncer, and over a link with delay.

Input: statements and checkpoints, which the tests commit in place of the host. Checked: the rows, the class of each
error, and that the advice of an error works. test_faults.py runs the host with a real cluster.
"""

# ruff: noqa: S608  # the SQL is the tests' own

import asyncio
import contextlib
import random
import shutil
import sqlite3
import time
import traceback
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum
from uuid import UUID

import pytest
from sequencer._problems import problem_of
from sequencer.connectors.sql import ProjectionConfig, Table
from sequencer.reader import CheckpointMoved, EffectRefused, Retry, StopReading
from support.expected import expect_error
from support.processes.dev_cluster import wait_for
from support.readers.instances import ADD, BALANCES, INSERT, ONE, Instance, balances, sql, start
from support.readers.postgres import PASSWORD, PostgresServer, fetch
from support.readers.proxy import Fate, Proxy

__all__ = ["start"]


class Side(Enum):
    BUY = "buy"


ROUTES = [
    pytest.param(("", 0), id="direct"),
    pytest.param(("plain", 0), id="pooler"),
    pytest.param(("", 0.002), id="delay", marks=pytest.mark.soak),
    pytest.param(("tracking", 0.025), id="distant-tracking-pooler", marks=pytest.mark.soak),
]


@pytest.fixture(scope="module")
def server():
    with PostgresServer() as server:
        yield server


@pytest.fixture(params=ROUTES)
def postgres(request, server):
    with server.route(request.param[0], delay_s=request.param[1]):
        yield server


@pytest.fixture(params=["sqlite", *ROUTES])
def url(request, tmp_path):
    if request.param == "sqlite":
        yield f"sqlite:///{tmp_path}/new/report.db"
    else:
        with request.getfixturevalue("server").route(request.param[0], delay_s=request.param[1]) as server:
            yield server.new_schema()


@contextlib.contextmanager
def stops(code, step, match=None, **facts):
    """Require a stop whose problem has this code and these facts, and advises `sequencer reader STEP`."""
    with pytest.raises(StopReading, match=match) as caught:
        yield
    problem = problem_of(caught.value)
    assert (problem.code, problem.facts) == (code, facts)
    assert f"reader {step}" in [one.words for one in problem.steps]


def test_each_type_comes_back_unchanged(start, url):
    row = {
        "text": "it's $1 -- ü",
        "count": -(2**63),
        "flag": True,
        "ratio": 0.1,
        "blob": b"\0\xff",
        "amount": Decimal("12345678901234567890.000000000000000010"),
        "at": datetime(2026, 3, 1, 0, 30, tzinfo=timezone(timedelta(hours=2))),
        "day": date(2026, 3, 1),
        "id": UUID(int=7),
        "side": Side.BUY,
    }
    report = start(
        url, Table("order", {name: type(value) | None for name, value in row.items()}, indexes=["at"])
    )
    insert = f"""INSERT INTO "order" VALUES ({", ".join(f"${n}" for n in range(1, 11))})"""
    report.commit((insert, *row.values()), (insert, *[None] * 10))
    if url.startswith("sqlite:"):
        assert report.projection.rows("order") == [row, dict.fromkeys(row)]
        assert sql(url, 'SELECT max(at) FROM "order"')[0] == ("2026-02-28 22:30:00.000000+00:00",)
    else:
        assert sql(url, 'SELECT * FROM "order"') == [(*list(row.values())[:-1], "buy"), (None,) * 10]


def test_arguments_are_converted_by_one_rule(start, url):
    start(url).commit((ADD, "i\0da", 0.1), (ADD, "i\0da", "0.20"), (INSERT, 7, 1, Decimal("2.0")))
    assert balances(url) == {"i\ufffdda": ("0.30", 2), "7": ("1", 2)}


def test_a_parameter_without_a_typed_neighbour_takes_the_type_of_its_value(start, url):
    update = "UPDATE balances SET moves = abs($1) WHERE $2 < $3 AND $4 IS DISTINCT FROM NULL"
    start(url).commit(ONE, (update, 2**53 + 1, Decimal(9), 10, "a"))
    assert balances(url) == {"ida": ("1", 2**53 + 1)}


def test_a_quoted_literal_takes_the_type_of_its_column(start, url):
    start(url, Table("files", {"data": bytes})).commit((r"INSERT INTO files VALUES ('a'), ('\x00ff')",))
    assert sql(url, "SELECT * FROM files") == [(b"a",), (b"\0\xff",)]


def test_decimals_are_added_and_compared_exactly(start, url):
    big = Decimal("1E+30")
    start(url).commit(
        (ADD, "ida", big),
        *[(ADD, "ida", Decimal("0.10"))] * 3,
        (ADD, "nine", Decimal(9)),
        (ADD, "ten", Decimal("10.00")),
        ("DELETE FROM balances WHERE amount < 10",),
        ("UPDATE balances SET amount = numeric_sub(numeric_mul(amount, 0.1), $2) WHERE amount = $1", 10, big),
        ("INSERT INTO balances SELECT 'all', sum(amount), sum(moves) FROM balances",),
    )
    assert balances(url) == {
        "ida": (f"1{'0' * 30}.30", 4),
        "ten": (f"-{'9' * 30}.000", 1),
        "all": ("1.300", 5),
    }


@pytest.mark.parametrize(
    "bad",
    [
        (INSERT, "ida", Decimal(1), 1),
        (INSERT, None, Decimal(1), 1),
        (INSERT, "bob", Decimal(1), 2**63),
        (INSERT, "bob", Decimal(1), Decimal("1.5")),
        (INSERT, "bob", Decimal(1), 1.5),
        (INSERT, "bob", "much", 1),
        (INSERT, "\ud800", Decimal(1), 1),
        ("UPDATE balances SET moves = moves + $1", 2**63 - 1),
        ("UPDATE balances SET moves = moves + $1", Decimal("1.5")),
    ],
    ids=ascii,
)
def test_bad_data_is_refused_and_leaves_neither_rows_nor_checkpoint(start, url, bad):
    report = start(url)
    report.commit(ONE)
    with pytest.raises(EffectRefused, match=r"balances|report\.db") as caught:
        report.commit(ONE, bad)
    assert not any(value in str(caught.value) for value in ("ida", "bob", "much"))
    assert report.read().position == 0
    report.commit(ONE)
    assert balances(url) == {"ida": ("2", 2)}


def test_a_fraction_reaches_an_integer_column_if_the_statement_rounds_it(start, url):
    start(url).commit(
        ONE,
        ("UPDATE balances SET moves = moves + round(moves * $1)", Decimal("2.5")),
        ("UPDATE balances SET moves = moves * $1", Decimal("2.0")),
    )
    assert balances(url) == {"ida": ("1", 8)}


def test_wrong_sql_needs_a_person(start, url):
    with stops("statement_refused", "retry report", "colour.*UPDATE balances SET colour"):
        start(url).commit(("UPDATE balances SET colour = 1",))


def test_only_the_expected_checkpoint_is_replaced(start, url):
    first, second = start(url), start(url, token=2)
    first.commit(ONE)
    with pytest.raises(CheckpointMoved):
        second.commit(ONE)
    second.read()
    second.commit(ONE)
    for clear in (False, True):
        with pytest.raises(CheckpointMoved):
            first.commit(ONE, clear=clear)
    assert balances(url) == {"ida": ("2", 2)}


def test_a_checkpoint_of_another_release_is_continued(start, url):
    start(url).commit(ONE)
    sql(
        url, """UPDATE sequencer_checkpoints SET checkpoint = '{"token": 1, "position": 7, "cluster": "c"}'"""
    )
    start(url).commit(ONE)
    assert start(url).expected.position == 8


def test_two_readers_share_a_database_but_no_table(start, url):
    other = Table("other", {"number": int})
    start(url).commit(ONE)
    start(url, other, name="second").commit(("INSERT INTO other VALUES (1)",), clear=True)
    start(url).commit(ONE, clear=True)
    assert sql(url, "SELECT * FROM other") == [(1,)]
    third = start(url, other, name="third")
    with stops("table_foreign", "retry third", table="other", owner="second"):
        third.commit(clear=True)
    sql(url, "DROP TABLE other")
    third.commit()
    second = start(url, other, name="second")
    with stops("table_foreign", "rebuild second", table="other", owner="third"):
        second.commit()
    sql(url, "DROP TABLE other")
    second.commit(("INSERT INTO other VALUES (2)",), clear=True)
    assert sql(url, "SELECT * FROM other") == [(2,)]


@pytest.mark.parametrize(
    ("damage", "tables", "code", "table", "forms"),
    [
        ("DELETE FROM sequencer_checkpoints", [BALANCES], "table_exists", "balances", None),
        ("DROP TABLE balances", [BALANCES], "table_differs", "balances", None),
        (
            "SELECT 1",
            [BALANCES, Table("more", {"n": int})],
            "table_differs",
            "more",
            r"\(n int\b",
        ),
        (
            "SELECT 1",
            [Table("balances", {"account": str, "amount": Decimal, "moves": int | None}, key="account")],
            "table_differs",
            "balances",
            r"moves int, key \(account\).* moves int \| None",
        ),
    ],
)
def test_tables_that_are_not_as_declared_stop_it_until_a_rebuild(
    start, url, damage, tables, code, table, forms
):
    start(url).commit(ONE, ONE)
    sql(url, damage)
    report = start(url, *tables)
    before = report.expected
    with stops(code, "rebuild report", forms, table=table):
        report.commit(ONE)
    assert report.read() == before
    report.commit(clear=True)
    start(url, *tables).commit(ONE)
    assert balances(url) == {"ida": ("1", 1)}


def test_a_rebuild_drops_a_table_that_is_no_longer_declared(start, url):
    start(url, BALANCES, Table("old", {"n": int})).commit()
    with stops("table_differs", "rebuild report", r"\(n int\b", table="old"):
        start(url).commit()
    start(url).commit(clear=True)
    sql(url, "CREATE TABLE old (n int)")


def test_regrouped_statements_give_the_rows_of_the_written_order(start, postgres, tmp_path):
    """SQLite runs the statements as written."""
    tables = [Table(name, {"k": int, "v": int}, key="k") for name in "abc"]
    forms = [
        "INSERT INTO {0} VALUES ($1, $2) ON CONFLICT (k) DO UPDATE SET v = ({0}.v * 3 + $2) % 1009",
        *["INSERT INTO {0} VALUES ($1, $2) ON CONFLICT (k) DO UPDATE SET v = {0}.v + $2"] * 4,
        "UPDATE {0} SET v = v * 2 % 1009 + $2 WHERE k = $1",
        "UPDATE {0} SET v = coalesce((SELECT v FROM {1} WHERE k = $1), 0) + v + $2 WHERE k = $1",
        "DELETE FROM {0} WHERE k = $1 AND v % 50 = $2",
    ]
    chance = random.Random(1)  # noqa: S311
    urls = postgres.new_schema(), f"sqlite:///{tmp_path}/twin.db"
    reports = [start(url, *tables) for url in urls]
    for _ in range(10):
        batch = [
            (chance.choice(forms).format(*chance.sample("abc", 2)), chance.randrange(2), chance.randrange(50))
            for _ in range(60)
        ]
        for report in reports:
            report.commit(*batch)
        first, second = ([sql(url, f"SELECT * FROM {name} ORDER BY k") for name in "abc"] for url in urls)
        assert first == second


def test_tables_with_triggers_keep_the_written_order(start, postgres):
    url = postgres.new_schema()
    report = start(url, Table("a", {"n": int}), Table("b", {"n": int}))
    report.commit()
    body = "BEGIN new.n = (SELECT count(*) FROM a); RETURN new; END"
    sql(url, f"CREATE FUNCTION count_a() RETURNS trigger LANGUAGE plpgsql AS '{body}'")
    sql(url, "CREATE TRIGGER count_a BEFORE INSERT ON b FOR EACH ROW EXECUTE FUNCTION count_a()")
    report.commit(*[("INSERT INTO a VALUES ($1)", 0), ("INSERT INTO b VALUES ($1)", 0)] * 3)
    assert sql(url, "SELECT n FROM b ORDER BY n") == [(1,), (2,), (3,)]


@pytest.fixture
def proxied(postgres):
    """Provide a proxy, the URL of a database through it, and the direct URL."""
    with Proxy(postgres.port) as proxy:
        url = postgres.new_schema()
        yield proxy, url.replace(f":{postgres.port}/", f":{proxy.port}/"), url


def hang_at_commit(instance, proxy):
    """Leave a transaction open on the server, with all its locks, and give up as the host does after its timeout."""

    async def hang():
        proxy.arm(lambda request: Fate.HANGS if b"COMMIT\0" in request else None)
        committing = asyncio.create_task(instance.committing(ONE))
        await asyncio.to_thread(proxy.wait)
        committing.cancel()
        await asyncio.wait([committing])

    instance.run(hang())


@pytest.mark.parametrize("token", [5, 10])
def test_an_open_transaction_blocks_neither_the_successor_nor_its_own_instance(start, proxied, token):
    proxy, through, url = proxied
    start(url).commit(ONE)
    hang_at_commit(start(through, token=5), proxy)
    start(url, token=token).commit(ONE)
    assert balances(url) == {"ida": ("2", 2)}


def test_a_successor_ends_an_open_transaction_although_it_has_taken_a_role(start, server):
    url = server.new_schema()
    ((schema,),) = sql(url, "SELECT current_schema()")
    sql(server.url, "CREATE ROLE own ROLE app")
    sql(url, f"GRANT ALL ON SCHEMA {schema} TO own")
    url += "&options=-c%20role%3Down"
    start(url).commit(ONE)
    with Proxy(server.port) as proxy:
        hang_at_commit(start(url.replace(f":{server.port}/", f":{proxy.port}/")), proxy)
        start(url, token=2).commit(("UPDATE balances SET account = current_user",))
    assert balances(url) == {"own": ("1", 1)}


def test_an_instance_ends_no_transaction_of_its_successor_or_of_another_reader(start, proxied):
    proxy, through, url = proxied
    start(url).commit(ONE)
    hang_at_commit(start(through, token=10), proxy)
    start(url, Table("other", {"n": int}), name="other", token=20).commit()
    stale = start(url, token=9)
    stale.projection._database._timeout_s = 0.1
    stale.run(stale.projection.close())
    with pytest.raises(Retry, match="lock timeout"):
        stale.commit(ONE)
    states = sql(url, "SELECT state FROM pg_stat_activity WHERE application_name = 'sequencer 10 report'")
    assert states == [("idle in transaction",)]


def test_after_a_lost_reply_the_checkpoint_shows_the_commit(start, proxied):
    proxy, through, url = proxied
    report = start(through)
    report.commit()
    proxy.arm(lambda request: Fate.REPLY_LOST if b"COMMIT\0" in request else None)
    with pytest.raises(Retry):
        report.commit(ONE)
    assert (report.read().position, balances(url)) == (1, {"ida": ("1", 1)})


def test_commits_survive_a_crash_of_a_server_that_would_not_sync(start, postgres):
    url = f"{postgres.new_schema()}&synchronous_commit=off"
    report = start(url, Table("modes", {"mode": str}))
    report.commit(("INSERT INTO modes VALUES (current_setting('synchronous_commit'))",))
    postgres.crash()
    try:
        for _ in range(2):
            with pytest.raises(Retry, match=f"postgresql://127.0.0.1:{postgres.port}/postgres:"):
                report.commit()
    finally:
        postgres.start()

    def read():
        # A pooler refuses clients until its own next login.
        with contextlib.suppress(Retry):
            return report.read()

    assert (wait_for(read, "the checkpoint").position, sql(url, "SELECT * FROM modes")) == (0, [("on",)])


def test_a_view_stops_a_rebuild_until_it_is_dropped(start, postgres):
    url = postgres.new_schema()
    report = start(url)
    report.commit(ONE)
    sql(url, "CREATE VIEW rich AS SELECT * FROM balances")
    with stops("statement_refused", "retry report", "view rich depends on table balances"):
        report.commit(clear=True)
    sql(url, "DROP VIEW rich")
    report.commit(clear=True)
    assert balances(url) == {}


def test_readers_start_at_the_same_time_in_an_empty_database(postgres):
    url = postgres.new_schema()
    instances = [Instance(None, url, [Table(f"t{n}", {"n": int})], f"r{n}", 1) for n in range(4)]

    async def run():
        await asyncio.gather(*(one.committing() for one in instances))
        await asyncio.gather(*(one.projection.close() for one in instances))
        return await fetch(url, "SELECT count(*) FROM sequencer_checkpoints")

    assert asyncio.run(run()) == [(4,)]


@pytest.mark.parametrize(
    ("old", "new", "code", "reason"),
    [
        (PASSWORD, f"{PASSWORD}-2", "database_login_failed", "password authentication failed"),
        ("/postgres?", "/none?", "database_login_failed", "does not exist"),
        ("?", f"?sslmode={PASSWORD}&", "database_url_invalid", None),
    ],
)
def test_a_wrong_url_needs_a_person_and_shows_no_password(start, postgres, old, new, code, reason):
    url = postgres.new_schema().replace(old, new)
    with pytest.raises(StopReading, match=reason) as caught:
        start(url)
    assert problem_of(caught.value).code == code
    assert PASSWORD not in "".join(traceback.format_exception(caught.value)) + repr(
        ProjectionConfig(database=url)
    )


@pytest.mark.parametrize("portable", [False, True])
def test_a_change_of_portable_stops_sqlite_until_a_rebuild(start, url, portable):
    start(url, portable=not portable).commit()
    if url.startswith("sqlite:"):
        with stops("table_differs", "rebuild report", "portable", table="balances"):
            start(url, portable=portable).commit(ONE)
        start(url, portable=portable).commit(clear=True)
    start(url, portable=portable).commit(ONE)
    assert balances(url) == {"ida": ("1", 1)}


def test_a_file_with_the_rules_of_sqlite_keeps_them_until_a_rebuild(start, tmp_path):
    url = f"sqlite:///{tmp_path}/report.db"
    close = ("DELETE FROM balances WHERE account LIKE 'I%'",)
    start(url, portable=False).commit(ONE)
    report = start(url)
    report.commit(close, ("INSERT OR REPLACE INTO balances VALUES ('bob', 2, 1)",))
    assert balances(url) == {"bob": ("2", 1)}
    report.commit(ONE, close, clear=True)
    start(url).commit(close)
    assert balances(url) == {"ida": ("1", 1)}


def test_a_locked_file_is_an_outage(start, tmp_path):
    report = start(f"sqlite:///{tmp_path}/report.db")
    report.projection._database._timeout_s = 0.01
    report.run(report.projection.close())
    with contextlib.closing(sqlite3.connect(tmp_path / "report.db")) as other:
        other.execute("BEGIN IMMEDIATE")
        with expect_error(Retry):
            report.commit(ONE)
    report.commit(ONE)


def test_a_deleted_file_gets_no_more_rows_and_is_created_again(start, tmp_path):
    report = start(f"sqlite:///{tmp_path}/data/report.db")
    shutil.rmtree(tmp_path / "data")
    with expect_error(Retry):
        report.commit(ONE)
    report.run(report.projection.close())
    assert report.read() is None and (tmp_path / "data/report.db").exists()


def test_a_file_that_is_no_database_needs_a_person(start, tmp_path):
    (tmp_path / "notes").write_text("notes " * 100)
    with pytest.raises(StopReading, match="notes: file is not a database"):
        start(f"sqlite:///{tmp_path}/notes")


@pytest.mark.parametrize("is_portable", [None, False])
def test_a_date_stands_for_its_midnight_in_utc_on_any_host(
    start, postgres, monkeypatch, request, is_portable
):
    request.addfinalizer(time.tzset)
    url = postgres.new_schema()
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "CET-1")
        time.tzset()
        report = start(url, Table("days", {"at": datetime}), portable=is_portable)
        report.commit(("INSERT INTO days VALUES ($1)", date(2026, 3, 1)))
    assert sql(url, "SELECT at FROM days") == [(datetime(2026, 3, 1, tzinfo=UTC),)]
