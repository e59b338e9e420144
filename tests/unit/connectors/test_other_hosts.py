"""A connector gives its password only to a server on this host, or to one that has proved itself. Nothing connects."""

import asyncio
from urllib.parse import parse_qs, urlsplit

import pytest
from sequencer.connectors.kafka._connection import Connection
from sequencer.connectors.kafka._settings import KafkaSettings
from sequencer.connectors.sql._postgres_url import read_url
from sequencer.reader import StopReading


@pytest.mark.parametrize(
    ("rest", "variables", "mode"),
    [
        ("db.example.com/bank", {}, "verify-full"),
        ("192.0.2.1:5432/bank", {}, "verify-full"),
        ("127.0.0.1,db.example.com/bank", {}, "verify-full"),
        ("/bank?host=db.example.com", {}, "verify-full"),
        ("/bank", {"PGHOST": "db.example.com"}, "verify-full"),
        ("db.example.com/bank?sslmode=disable", {}, "disable"),
        ("db.example.com/bank?ssl=false", {}, "prefer"),
        ("db.example.com/bank?ssl=false", {"PGSSLMODE": "verify-full"}, "verify-full"),
        ("db.example.com/bank", {"PGSSLMODE": "prefer"}, None),
        ("localhost:5432/bank", {}, None),
        ("[::1]:5432/bank", {}, None),
        ("%2Frun%2Fpostgresql/bank", {}, None),
        ("/bank?host=/run/postgresql", {}, None),
        ("/bank", {}, None),
    ],
)
def test_postgres_on_another_host_is_verified(monkeypatch, tmp_path, rest, variables, mode):
    (authorities := tmp_path / "ca.crt").write_text("-----BEGIN")
    for name in ("PGHOST", "PGSSLMODE", "PGSSLROOTCERT", "PGSERVICE"):
        monkeypatch.delenv(name, raising=False)
    for name, value in (variables | {"SSL_CERT_FILE": str(authorities)}).items():
        monkeypatch.setenv(name, value)
    (url,) = read_url(f"postgresql://report:word@{rest}").urls
    assert parse_qs(urlsplit(url).query).get("sslmode", [None]) == [mode]


async def given(brokers, client=None, own=None):
    connection = Connection(KafkaSettings(brokers=brokers, client=client or {}), "id", "", lambda: own or {})
    connection._ask = lambda method: method()
    return connection._given


def test_kafka_on_another_host_needs_a_stated_protocol():
    assert asyncio.run(given("127.0.0.1:9092, localhost:9092,[::1]:9092"))
    assert asyncio.run(given("kafka.example.com:9092", {"security": {"protocol": "PLAINTEXT"}}))
    assert asyncio.run(given("kafka.example.com:9092", own={"security.protocol": "SSL"}))
    with pytest.raises(StopReading, match=r"security\.protocol"):
        asyncio.run(given("127.0.0.1:9092,kafka.example.com:9092"))
