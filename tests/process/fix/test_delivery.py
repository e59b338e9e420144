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
        *map(Terms, ("DEAD", "DEAF", "GONE", "STAYS", "AWAY", "LATER", "ASKS", "CUT", "TAKER")),
        *map(Terms, ("OLDEST", "NEWEST", "MUTE")),
        confirm_every_s=1,
    )
    with run_venue(
        tmp_path_factory.mktemp("delivery"), parties, nodes=1, options=("--takeover-after", "60")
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


def miss_a_fill(venue, name):
    """Let an order trade behind its session's logout, and return the next number of that counterparty."""
    with log_on(venue, name) as peer:
        trade(peer, "resting", symbol=TRADED_SYMBOL)
        log_out(peer)
    with log_on(venue, "taker", "141=Y") as taker:
        taker.send(order(f"taking-{name}", symbol=TRADED_SYMBOL, side="2"))
        while receive(taker, "8")[11] != f"taking-{name}":
            pass
    wait_for_session(venue, name, lambda one: one.undelivered == 1, "has a fill")
    return peer.next_out


def replace_the_gateway(venue):
    gateway = venue.active()
    gateway.process.terminate()
    assert gateway.process.wait(WAIT_S) == 0
    venue.restart(gateway)
    venue.active()


@pytest.mark.parametrize(("name", "restarts"), [("away", 0), ("later", 2)])
def test_an_answer_from_behind_a_gap_confirms_no_report_that_was_never_sent(venue, name, restarts):
    next_out = miss_a_fill(venue, name)
    for _ in range(restarts):
        replace_the_gateway(venue)
    with log_on(venue, name, next_out=next_out) as peer:
        peer.send(f"35=0|112={receive(peer, '1')[112]}", "35=1|112=read")
        receive(peer, "0")
    assert wait_for_session(venue, name, lambda one: not one.address, "has left").undelivered == 1
    assert repeated(venue, name) == ["resting"]


@pytest.mark.parametrize(("name", "asked"), [("oldest", 0), ("newest", 1)])
def test_a_resend_of_some_reports_confirms_none_of_the_others(venue, name, asked):
    with log_on(venue, name) as peer:
        for one in ("first", "second"):
            trade(peer, one, symbol=TRADED_SYMBOL)
        log_out(peer)
    with log_on(venue, "taker", "141=Y") as taker:
        taker.send(*(order(f"{name}-{one}", symbol=TRADED_SYMBOL, side="2") for one in range(2)))
        wait_for_session(venue, name, lambda one: one.undelivered == 2, "has both fills")
    with log_on(venue, name, next_out=peer.next_out) as peer:
        number = receive(peer, "1").number - 3 + asked
        peer.send(f"35=2|7={number}|16={number}")
        assert receive(peer, "8")[11] == ("first", "second")[asked]
        peer.send(f"35=0|112={receive(peer, '1')[112]}", "35=1|112=read")
        receive(peer, "0")
    assert wait_for_session(venue, name, lambda one: not one.address, "has left").undelivered == 2
    assert repeated(venue, name) == ["first", "second"]


def test_a_gateway_that_stops_notes_the_end_of_a_session_that_does_not_answer(venue):
    gateway = venue.active()
    with log_on(venue, "mute") as peer:
        trade(peer, "unconfirmed")
        gateway.process.terminate()
        assert gateway.process.wait(WAIT_S) == 0
        last = receive(peer, "5").number
    venue.restart(gateway)
    venue.active()
    # A gateway that finds the session logged on would number a Heartbeat.
    assert wait_for_session(venue, "mute", lambda one: not one.is_logged_on, "has left").next_out == last + 1


def test_a_report_that_a_killed_gateway_may_not_have_written_needs_a_resend(venue):
    gateway = venue.active()
    with log_on(venue, "cut") as peer:
        trade(peer, "doubtful")
        gateway.process.kill()
    gateway.process.wait(WAIT_S)
    venue.restart(gateway)
    venue.active()
    with log_on(venue, "cut", next_out=peer.next_out) as peer:
        peer.send(f"35=0|112={receive(peer, '1')[112]}", "35=1|112=read")
        receive(peer, "0")
    assert wait_for_session(venue, "cut", lambda one: not one.address, "has left").undelivered == 1
    assert repeated(venue, "cut") == ["doubtful"]


def test_the_next_gateway_takes_a_proof_of_a_report_that_its_predecessor_has_resent(venue):
    with log_on(venue, "asks", next_out=miss_a_fill(venue, "asks")) as peer:
        peer.send("35=2|7=1|16=0")
        while receive(peer, "8")[39] != "2":
            pass
    wait_for_session(venue, "asks", lambda one: not one.is_logged_on, "has left")
    replace_the_gateway(venue)
    with log_on(venue, "asks", next_out=peer.next_out) as peer:
        # The Logon has the number 7, unless the log lacked the end of the last connection. Then there is a gap.
        if (question := receive(peer, "1")).number > 8:
            peer.send("35=2|7=7|16=7")
            question = receive(peer, "1")
        peer.send(f"35=0|112={question[112]}")
        wait_for_session(venue, "asks", lambda one: not one.undelivered, "has its proof")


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
