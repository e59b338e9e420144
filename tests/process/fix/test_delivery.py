"""A reset repeats exactly the reports that the counterparty has not confirmed. All processes and sockets are real."""

import select
import socket

import pytest
from support.expected import expect
from support.fix.desk import TRADED_SYMBOL
from support.fix.operation import log_on, log_out, receive, trade, wait_for_session
from support.fix.quickfix import Terms
from support.fix.venue import counterparties, run_venue
from support.fix.wire import Peer, order
from support.processes.dev_cluster import WAIT_S


@pytest.fixture(scope="module")
def venue(tmp_path_factory):
    parties = counterparties(
        *map(Terms, ("DEAD", "DEAF", "GONE", "STAYS", "AWAY", "TAKER")), confirm_every_s=1
    )
    with run_venue(
        tmp_path_factory.mktemp("delivery"), parties, nodes=1, options=("--timeout", "60")
    ) as running:
        yield running


def repeated(venue, name):
    """Log on with a reset, and return the orders whose reports come with it."""
    with log_on(venue, name, "141=Y") as peer:
        peer.send("35=1|112=end")
        reports = []
        while (message := peer.receive()).type == "8":
            assert message[97] == "Y"
            reports.append(message[11])
        return reports


def test_a_report_on_a_dead_line_outlasts_the_reset(venue):
    with Peer(venue.port, "DEAD") as peer:
        peer.log_on(heartbeat_s=3)
        trade(peer, "confirmed")
        peer.send(f"35=0|112={receive(peer, '1')[112]}", order("lost"))
        assert wait_for_session(venue, "dead", lambda one: not one.address, "times out").undelivered == 1
    assert repeated(venue, "dead") == ["lost"]


def test_a_logout_confirms_no_unread_report(venue):
    with log_on(venue, "deaf") as peer:
        peer.send(order("unread"))
        assert select.select([peer.socket], [], [], WAIT_S)[0]
        peer.send("35=5")
        wait_for_session(venue, "deaf", lambda one: not one.is_logged_on, "has logged out")
        # A proxy closes in this way, without a reset.
        peer.socket.shutdown(socket.SHUT_WR)
        assert repeated(venue, "deaf") == ["unread"]


def test_an_answer_from_behind_a_gap_confirms_no_report_that_was_never_sent(venue):
    with log_on(venue, "away") as peer:
        trade(peer, "resting", symbol=TRADED_SYMBOL)
        log_out(peer)
    with log_on(venue, "taker") as taker:
        trade(taker, "taking", symbol=TRADED_SYMBOL, side="2")
        log_out(taker)
    wait_for_session(venue, "away", lambda one: one.undelivered == 1, "has a fill")
    with log_on(venue, "away", next_out=peer.next_out) as peer:
        peer.send(f"35=0|112={receive(peer, '1')[112]}", "35=1|112=read")
        receive(peer, "0")
    assert wait_for_session(venue, "away", lambda one: not one.address, "has left").undelivered == 1
    assert repeated(venue, "away") == ["resting"]


def test_a_gateway_that_stops_logs_out_and_its_successor_repeats_no_report(venue):
    first = venue.active()
    with log_on(venue, "gone") as gone, log_on(venue, "stays") as stays:
        trade(gone, "a")
        trade(stays, "a")
        log_out(gone)
        first.process.terminate()
        expect(receive(stays, "5")[58])
        stays.send(order("crossing"), "35=5")
        assert first.process.wait(WAIT_S) == 0
    wait_for_session(venue, "stays", lambda one: one.undelivered, "has the report of its last order")
    assert (repeated(venue, "gone"), repeated(venue, "stays")) == ([], ["crossing"])
