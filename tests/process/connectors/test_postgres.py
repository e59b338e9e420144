"""How a projection reaches PostgreSQL: poolers, URLs, TLS, passwords, round trips, and the remedy of each failure.

Real: the server and PgBouncer, with and without tracking of prepared statements.
"""

# ruff: noqa: S608  # the SQL is the tests' own

import asyncio
import socket
import traceback
from decimal import Decimal

import pytest
from sequencer._problems import problem_of
from sequencer.connectors.sql import Table
from sequencer.reader import Retry, StopReading
from support.readers.instances import ADD, BALANCES, ONE, Instance, balances, sql, start
from support.readers.postgres import PASSWORD, postgres, query
from support.readers.proxy import Proxy

__all__ = ["postgres", "start"]

MODES = Table("modes", {"mode": str})


def stop_of(function, *arguments, **named):
    with pytest.raises(StopReading) as caught:
        function(*arguments, **named)
    assert PASSWORD not in "".join(traceback.format_exception(caught.value))
    return problem_of(caught.value)


@pytest.fixture(params=["plain", "tracking"])
def pooled(request, postgres):
    """Provide the URL of a pooler whose clients share one session."""
    with postgres.route(request.param, "default_pool_size = 1", "min_pool_size = 0"):
        yield postgres.new_database()


def test_projections_behind_a_pooler_leave_no_statement_for_each_other(start, pooled):
    reports = {name: start(pooled, Table(name, {"cents": int}), name=name) for name in ("sales", "fees")}
    for _ in range(3):
        for cents, (name, report) in enumerate(reports.items(), 1):
            report.commit((f"INSERT INTO {name} VALUES ($1)", cents))
            assert sql(pooled, "SELECT name FROM pg_prepared_statements") == []
    assert [sql(pooled, f"SELECT cents FROM {name}") for name in reports] == [[(1,)] * 3, [(2,)] * 3]


def test_a_commit_is_synced_although_another_user_of_the_pool_has_turned_that_off(start, pooled):
    report = start(pooled, MODES)
    sql(pooled, "SET synchronous_commit = off")
    report.commit(("INSERT INTO modes VALUES (current_setting('synchronous_commit'))",))
    assert sql(pooled, "SELECT * FROM modes") == [("on",)]


def test_the_settings_of_a_url_pass_a_pooler_and_stay_within_their_transactions(start, pooled):
    for schema in "ab":
        sql(pooled, f"CREATE SCHEMA {schema}")
    queries = "search_path=a&my.note=it's%5C", "options=-csearch_path%3Db%20--my.note%3Dx%5C%20y"
    reports = [start(f"{pooled}?{one}", MODES, name="it's\\") for one in queries]
    for report in reports * 2:
        report.read()
        report.commit(("INSERT INTO modes VALUES (current_setting('my.note'))",))
    assert [sql(pooled, f"TABLE {one}.modes") for one in "ab"] == [[("it's\\",)] * 2, [("x y",)] * 2]
    assert sql(pooled, "SELECT current_schema(), to_regclass('sequencer_tables')") == [("public", None)]


@pytest.mark.parametrize(
    ("route", "limit"),
    [((), "&statement_timeout=1000"), (("plain", "query_timeout = 1"), "")],
    ids=["server", "pooler"],
)
def test_a_timeout_asks_for_a_smaller_transaction(start, postgres, route, limit):
    slow = "INSERT INTO modes SELECT 'done' FROM pg_sleep($1)"
    with postgres.route(*route):
        url = postgres.new_schema()
        report = start(url + limit, MODES)
        with pytest.raises(Retry, match="timeout") as caught:
            report.commit((slow, 0), (slow, 30))
        assert caught.value.try_less
        report.commit((slow, 0))
    assert sql(url, "TABLE modes") == [("done",)]


def test_a_transaction_takes_three_round_trips(start, postgres):
    with Proxy(postgres.port) as proxy:
        report = start(postgres.new_schema().replace(f":{postgres.port}/", f":{proxy.port}/"), portable=True)
        report.commit(ONE)
        requests = []
        proxy.arm(requests.append)
        report.commit(*[ONE, (ADD, "bob", 2)] * 50)
    data, kinds = b"".join(requests), b""
    while data:
        data, kinds = data[1 + int.from_bytes(data[1:5]) :], kinds + data[:1]
    # A client waits behind a query, a sync and a flush.
    assert bytes(one for one in kinds if one in b"QSH") == b"QSQ"


@pytest.fixture(scope="module")
def certificate(postgres):
    return postgres.serve_tls()


@pytest.fixture
def trusted(postgres, certificate, monkeypatch, tmp_path):
    """Return the URL of a server that the system trusts."""
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    monkeypatch.setenv("HOME", str(tmp_path))
    return postgres.new_schema()


@pytest.mark.parametrize(
    "parameters",
    [
        "sslmode=verify-full",
        "sslrootcert=system",
        "ssl=require",
        "replication=false&options=-c%20post_auth_delay%3D0%20-c%20SEARCH_PATH%3Dnone",
        "sslmode=verify-ca&sslrootcert={}",
        "sslmode=require&channel_binding=prefer&gssencmode=disable&connect_timeout=60",
        "ssl=true&keepalives=1&keepalives_idle=30&tcp_user_timeout=9000&target_session_attrs=read-write",
        "sslmode=require&pgbouncer=true&application_name=report&client_encoding=utf8",
    ],
)
def test_a_url_of_libpq_or_a_managed_service_works(start, trusted, certificate, parameters):
    report = start(f"{trusted}&{parameters.format(certificate)}", MODES)
    report.commit(("INSERT INTO modes SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()",))
    assert sql(trusted, "TABLE modes") == [("true",)]


@pytest.mark.parametrize(
    ("parameters", "name"),
    [
        ("channel_binding=require", "channel_binding"),
        ("shared_buffers=1GB", "shared_buffers"),
        (f"password=a&{PASSWORD}=b", "%26"),
        ("sslmode=verify-ca", "sslrootcert"),
        ("sslmode=require&sslrootcert=system", "verify-full"),
        (f"sslmode=verify-full&sslrootcert={PASSWORD}", "sslrootcert"),
        (f"sslmode=verify-full&sslrootcert={__file__}", "sslrootcert"),
        *(
            (f"{name}={PASSWORD}", name)
            for name in ("connect_timeout", "work_mem", "target_session_attrs", "colour")
        ),
    ],
    ids=lambda text: text[:35],
)
def test_a_parameter_that_cannot_work_is_named_without_its_value(start, trusted, parameters, name):
    problem = stop_of(start, f"{trusted}&{parameters}")
    assert problem.code == "database_url_invalid" and name in problem.text


@pytest.mark.parametrize("parameter", ["sslmode=verify-full", "sslrootcert=system"])
def test_a_server_must_prove_its_name_and_its_ca(start, trusted, certificate, monkeypatch, parameter):
    url = f"{trusted}&{parameter}"
    assert stop_of(start, url.replace("127.0.0.1", "localhost")).code == "database_login_failed"
    monkeypatch.delenv("SSL_CERT_FILE")
    assert "sslrootcert" in stop_of(start, url).text
    start(f"{trusted}&sslmode=verify-full&sslrootcert={certificate}").commit(ONE)


def test_a_host_that_hangs_gives_way_to_the_next_after_connect_timeout(start, postgres):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = postgres.new_schema().replace("@", f"@127.0.0.1:{silent.getsockname()[1]},")
        start(f"{url}&connect_timeout=2").commit(ONE)


@pytest.mark.parametrize("is_async", [False, True])
def test_each_connection_asks_for_the_password(start, postgres, is_async):
    async def fetched(_):
        return token

    url, user, token = postgres.new_schema(), f"user_{is_async}".lower(), "first"
    query(postgres.url, f"CREATE ROLE {user} LOGIN PASSWORD 'first' IN ROLE app")
    own = f"{url.replace('app:', f'{user}:')}&role=app"
    report = start(own, database_password=fetched if is_async else lambda _: token)
    report.commit(ONE)
    query(postgres.url, f"ALTER ROLE {user} PASSWORD 'second'")
    query(
        postgres.url, "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = $1", user
    )
    with pytest.raises(Retry) as caught:
        report.read()
    assert not caught.value.try_less and stop_of(report.read).code == "database_login_failed"
    token = "second"  # noqa: S105  # of the test's own server
    report.commit(ONE)
    assert balances(url) == {"ida": ("2", 2)}


def test_a_password_that_does_not_come_is_named(start, postgres):
    async def fetch(_):
        if is_down:
            await asyncio.Event().wait()

    is_down = False
    report = start(postgres.new_schema(), database_password=fetch)
    report.run(report.projection.close())
    is_down, report.projection.timeout_s = True, 0.1
    with pytest.raises(Retry, match="database_password"):
        report.read()


def test_a_warm_instance_proves_its_login_and_creates_nothing(start, pooled):
    runner = start("").runner

    def prove(url):
        warm = Instance(runner, url, [BALANCES], "report", 2)
        try:
            warm.run(warm.projection.prove_login())
        finally:
            warm.run(warm.projection.close())

    for wrong in (pooled.replace(PASSWORD, "wrong"), f"{pooled}?search_path=none"):
        assert stop_of(prove, wrong).code == "database_login_failed"
    prove(pooled)
    assert sql(pooled, "SELECT FROM pg_tables WHERE schemaname = 'public'") == []


def test_the_dialect_of_postgres_works_unless_the_projection_is_portable(start, postgres):
    url, dialect = (
        postgres.new_schema(),
        ("UPDATE balances SET amount = power(amount + $1, 2)::int", Decimal(2)),
    )
    problem = stop_of(start(url, portable=True).commit, ONE, dialect)
    assert (problem.code, problem.facts) == ("statement_not_portable", {"word": "power"})
    start(url).commit(ONE, dialect)
    assert balances(url) == {"ida": ("9", 1)}


def test_a_text_column_that_was_changed_by_hand_still_takes_its_values(start, postgres):
    url = postgres.new_schema()
    start(url, MODES).commit()
    sql(url, "ALTER TABLE modes ALTER mode TYPE jsonb USING mode::jsonb")
    start(url, MODES, portable=True).commit(("INSERT INTO modes VALUES ($1)", "[1,2]"))
    assert sql(url, "TABLE modes") == [("[1, 2]",)]
