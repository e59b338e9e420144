"""The catalogue in a real cluster: tools without the user's code, checks in clients, and the release of a schema.

Nodes, replicas, a gateway, a reader and clients are real. Commands run in this process, but get no module to import.
"""

import json
import re
from decimal import Decimal
from pathlib import Path

import pyarrow.parquet
import pytest
from sequencer.cli.app import run
from sequencer.client.blocking import Client
from sequencer.errors import RejectedError
from sequencer.local import ClusterSettings, Process, run_cluster
from support.expected import expect
from support.machines.loose_shop import LooseOrder
from support.machines.typed_shop import Filled, Held, Order, Side
from support.processes.dev_cluster import WAIT_S, problem_in, sequencer_here, wait_for

SHOP = "support.machines.typed_shop"
LOOSE = "support.machines.loose_shop:LooseCash"
PRICE = Decimal("1.50")


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))
    with run_cluster(tmp_path / ".sequencer", ClusterSettings(nodes=1)) as cluster:
        cluster.wait_for_leader()
        yield cluster


@pytest.fixture
def sequencer(capfd):
    def command(*words, code=0):
        capfd.readouterr()
        found = run([str(one) for one in words])
        printed = "".join(capfd.readouterr())
        assert found == code, printed
        return printed

    return command


def problem(*words):
    done = sequencer_here(*words, "-o", "json")
    assert done.returncode == 1, done
    return problem_in(done)


def start_cash(cluster, *schemas, machine=f"{SHOP}:Cash"):
    """Start the service, and wait until its declaration is the newest one and clients may send the schemas."""
    before = cluster.admin.schemas.catalogue().parts
    options = [f"--client-schema={one}" for one in schemas]
    replica = cluster.start_replica([machine], service="cash", options=options)

    def look():
        replica.check()
        found = cluster.admin.schemas.catalogue()
        return (found.parts != before and found.owners.keys() >= set(schemas)) or None

    wait_for(look, "the declaration")
    return replica


def test_tools_decode_without_the_code(cluster, sequencer):
    start_cash(cluster, 701)
    cluster.start_gateway(f"{SHOP}:Desk", group="desk", name="a")
    words = [
        "sequencer.cli",
        "reader",
        "run",
        f"{SHOP}:Mail",
        "--name=mail",
        "--instance=a",
        "--stop-with-stdin",
    ]
    reader = Process("mail", words, cluster.directory / "mail.log")
    try:
        wait_for(lambda: len(cluster.admin.schemas.catalogue().parts) == 3 or None, "three declarations")
    finally:
        reader.stop()
    at = sequencer("publish", "--type", "Order", '{"price": "1.50", "side": 2}').split()[0]
    assert "Held(price=Decimal('1.50'))" in sequencer("subscribe", "--class", "Held", "--count", 1)
    assert "Held(price='1.50')" in sequencer("trace", at)
    assert "Order(price=Decimal('1.50'), side=<Side.SELL: 2>)" in sequencer(
        "log", "dump", "--kind", "message"
    )
    assert "enum" in sequencer("publish", "--type", "Order", '{"price": 1, "side": 3}', code=2)
    unknown = problem("publish", "--type", "Odrer", "{}")
    assert (unknown["code"], "Filled, Held, Order" in unknown["text"]) == ("no_such_message", True)
    held = json.loads(sequencer("schema", "show", "Held", "-o", "json"))["messages"][0]
    assert held["owner"] == "service cash"
    assert {one["name"] for one in held["forms"][0]["users"]} == {"cash", "desk", "mail"}
    assert sequencer("schema", "list", "--log", ".sequencer/node-1") == sequencer("schema", "list")
    sequencer("log", "export", "orders.parquet", "--class", "Order")
    table = pyarrow.parquet.read_table("orders.parquet", columns=["price", "side"])
    assert table.to_pylist() == [{"price": PRICE, "side": "SELL"}]

    expect(sequencer("schema", "check", LOOSE).splitlines()[-1])
    assert problem("schema", "check", "support.machines.services:Echo")["code"] == "not_in_catalogue"
    assert problem("schema", "forget", "cash")["code"] == "not_deleted"
    sequencer("schema", "forget", "desk")
    sequencer("reader", "delete", "mail")
    assert [one.name for one in cluster.admin.schemas.catalogue().parts] == ["cash"]


def test_a_client_refuses_what_the_service_would_skip_until_the_service_reads_it(cluster):
    replica = start_cash(cluster, 701)
    good, bad = LooseOrder(PRICE, 1), LooseOrder(PRICE, 3)
    with Client.from_directory(cluster.directory) as client, client.open_session("shop") as session:
        for send in (
            session.publish,
            lambda one: session.call("cash", one, Held, timeout_s=WAIT_S),
            lambda one: session.publish_nowait(one).result(WAIT_S),
            lambda one: session.publish_many([good, one, good]),
        ):
            send(good)
            with pytest.raises(RejectedError, match=r"cash.*`side`") as refused:
                send(bad)
            assert refused.value.kind == "invalid_message"
        assert len(list(client.subscribe(live=False, schemas=[Order]))) == 7
        replica.stop()
        start_cash(cluster, 701, machine=LOOSE)
        assert session.call("cash", bad, Held, timeout_s=WAIT_S) == Held(PRICE)


def test_a_released_schema_goes_to_the_service_that_emits_it(cluster, sequencer):
    cash = start_cash(cluster, 701, 703)
    book = cluster.start_replica([f"{SHOP}:Book"], service="book")
    wait_for(lambda: len(cluster.admin.schemas.catalogue().parts) == 2 or None, "the declaration")
    with Client.from_directory(cluster.directory) as client, client.open_session("shop") as session:
        session.publish(Order(PRICE, Side.BUY))
        wait_for(lambda: "`sequencer schema release 703`" in book.log.read_text() or None, "the advice")
        book.stop()
        expect(sequencer("schema", "release", 703, code=1), numbers=True)
        cash.stop()
        start_cash(cluster, 701)
        expect(sequencer("schema", "release", "Filled"), numbers=True)
        assert 703 not in cluster.admin.schemas.catalogue().owners
        expect(sequencer("schema", "release", "Filled"), numbers=True)
        cluster.start_replica([f"{SHOP}:Book"], service="book")
        assert "Filled(price=" in sequencer("subscribe", "--class", "Filled", "--count", 1)
        with pytest.raises(RejectedError) as refused:
            session.publish(Filled(PRICE))
        assert refused.value.kind == "not_owner"


def test_a_deleted_service_does_not_repeat_the_answers_of_its_successor(cluster, sequencer):
    def retire(name, replica):
        replica.stop()
        sequencer("service", "delete", name)
        sequencer("schema", "release", "Held")

    def start(name):
        return cluster.start_replica([f"{SHOP}:Cash"], service=name)

    def order(price):
        return session.publish(Order(Decimal(price), Side.BUY))

    def answers(count):
        assert sequencer("subscribe", "--class", "Held", "--count", count)
        return [one.value.price for one in client.subscribe_messages(Held, live=False)]

    first = start_cash(cluster, 701)
    with Client.from_directory(cluster.directory) as client, client.open_session("shop") as session:
        order(1)
        assert answers(1) == [1]
        retire("cash", first)
        cluster.admin.expect(services=["till"])
        second = start("till")
        order(2)
        assert answers(2) == [1, 2]
        retire("till", second)
        order(3)

        returned = start("cash")
        wait_for(lambda: re.search(r"already_answered.*\btill\b", returned.log.read_text()), "the advice")
        returned.stop()
        sequencer("service", "delete", "cash")
        start("till")
        assert answers(3) == [1, 2, 3]
