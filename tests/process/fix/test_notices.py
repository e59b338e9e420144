"""No order and no report vanishes between a FIX gateway and its service. Nodes, processes and sockets are real."""

import json
import re

from sequencer.cli.app import run
from support.fix.fussy import ACME, order
from support.fix.operation import log_on, receive, session, wait_for_metric, wait_for_session
from support.fix.venue import UNTIMED, run_venue
from support.processes.dev_cluster import wait_for

DESK, WIDE, NARROW = (f"support.fix.fussy:{name}" for name in ("Desk", "WideGateway", "NarrowGateway"))
PATIENT = ("--takeover-after", "60")
"""No takeover in these tests waits for a timeout."""


def answer(peer, client_id, lots=1):
    """Send an order, and return the type of its answer and the reason of a reject."""
    peer.send(order(client_id, lots))
    found = peer.receive()
    assert client_id in (found.get(11), found.get(379)), found
    return found.type, found.get(380)


def test_each_order_that_does_not_run_gets_one_reject_also_from_the_next_gateway(tmp_path):
    with run_venue(
        tmp_path, {"acme": ACME["acme"] | UNTIMED}, nodes=1, gateway=WIDE, machine=DESK, options=PATIENT
    ) as venue:
        first, cluster = venue.active(), venue.cluster
        wait_for_session(venue, "acme", lambda one: one.mapping, "with its terms")
        with log_on(venue, "acme") as peer:
            assert answer(peer, "runs") == ("8", None)
            assert answer(peer, "not-even-for-its-own-class", 1001) == ("j", "0")
            assert answer(peer, "unread", 101) == ("j", "0")
            wait_for_metric(venue, "orders_are_blocked", 0)
            peer.send(order("poison", 0))
            wait_for_metric(venue, "orders_are_blocked", 1)
            assert answer(peer, "during") == ("j", "4")
        first.kill()
        position = str(venue.replica.wait_until_halted())
        access = ["--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name]
        assert run(["service", "skip", "desk", position, *access]) == 0
        wait_for(lambda: session(venue, "acme").next_out == 8 or None, "the number of the last reject")
        with log_on(venue, "acme", next_out=peer.next_out) as peer:
            peer.send("35=2|7=2|16=7")
            assert receive(peer, "8")[11] == "runs"
            rejects = [receive(peer, "j") for _ in range(4)]
            assert [(one.number, one[45]) for one in rejects] == [(3, "3"), (4, "4"), (5, "6"), (7, "5")]
            assert answer(peer, "after") == ("8", None)
            assert session(venue, "acme").next_out == 10


def test_a_gateway_halts_at_a_report_that_it_cannot_decode_and_its_successor_sends_it(tmp_path, capsys):
    def command(*words):
        capsys.readouterr()
        run([*words, *(word for one in venue.cluster.configs.values() for word in ("--node", one.admin))])
        return capsys.readouterr().out

    def findings():
        found = json.loads(command("doctor", "--check", "services", "-o", "json"))["findings"]
        return {one["code"]: one["verdict"] for one in found}

    with run_venue(
        tmp_path,
        {"acme": ACME["acme"] | UNTIMED},
        nodes=1,
        gateway=NARROW,
        machine=DESK,
        names=("a",),
        options=PATIENT,
    ) as venue:
        narrow = venue.active()
        wait_for_session(venue, "acme", lambda one: one.mapping, "with its terms")
        with log_on(venue, "acme") as peer:
            peer.send(order("short"), order("too-long"))
            assert [receive(peer, "8")[11], peer.receive()] == ["short", None]
        narrow.wait_for_state("halted")
        assert narrow.role()["port_code"] == "gateway_halted"
        position = re.search(r"position=(\d+) schema_id=", narrow.text())[1]
        role = json.loads(venue.probe("a", "/role"))
        assert (role["state"], role["is_active"], venue.probe("a", "/healthz")) == ("halted", False, "halted")
        assert position in venue.probe("a", "/readyz") and position in venue.probe("a", "/startedz")
        assert 'name="a",state="halted"} 1.0' in venue.probe("a", "/metrics")
        assert wait_for(lambda: findings().get("gateway_halted"), "the report of the gateway") == "failed"
        assert position in command("status")
        assert narrow.stop() == 0

        venue.start("a", gateway=WIDE).wait_until_in_line(2)
        with log_on(venue, "acme", next_out=peer.next_out) as peer:
            peer.send("35=2|7=3|16=3")
            assert receive(peer, "8")[11] == "too-long"
        wait_for(lambda: "gateway_halted" not in findings() or None, "the end of the report")
