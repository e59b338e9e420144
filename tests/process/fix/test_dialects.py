"""Each counterparty is served in its own dialect, also by the gateway that takes over."""

import re

import pytest
from support.expected import expect
from support.fix.operation import (
    administration,
    fix,
    is_refused,
    log_on,
    log_out,
    receive,
    session,
    trade,
    wait_for_session,
)
from support.fix.quickfix import Terms
from support.fix.venue import UNTIMED, counterparties, run_venue
from support.fix.wire import Peer, order, timestamp
from support.processes.dev_cluster import wait_for

SETTINGS = {
    "london": {"comp_id": "BANK", "sub_id": "LDN", "our_sub_id": "FX"},
    "paris": {"comp_id": "BANK", "sub_id": "PAR"},
    "modern": {"encoding": "utf-8", "timestamps": "microseconds"},
    "copy": {"drop_copy_of": ["modern"]},
    "mover": {},
    "watcher": {"drop_copy_of": ["mover"], "account": "strict"},
    "loose": {"field_order": "lenient"},
    "late": {"order_age_s_max": 600},
    "picky": {"heartbeat_s_min": 5, "heartbeat_s_max": 60},
    "strict": {},
    "new": {},
    "often": {},
    "torn": {},
    "maker": {"account": "torn"},
}
EURO = "€".encode().decode("latin-1")


@pytest.fixture(scope="module")
def venue(tmp_path_factory):
    parties = counterparties(*(Terms(name.upper()) for name in SETTINGS), **UNTIMED)
    parties = {name: one | SETTINGS[name] for name, one in parties.items()}
    with run_venue(
        tmp_path_factory.mktemp("dialects"), parties, nodes=1, options=("--takeover-after", "60")
    ) as running:
        yield running


def test_sub_ids_tell_sessions_apart_and_stand_once_in_each_message(venue):
    for fields in ("", "50=LDN", "50=ROM|57=FX"):
        assert is_refused(venue, "bank", fields)
    with log_on(venue, "bank", "50=LDN|57=FX") as london, log_on(venue, "bank", "50=PAR|57=ANY") as paris:
        london.send("35=1|112=a", "35=D|50=ann|11=invalid")
        messages = [receive(london, "0"), receive(london, "3"), trade(london, "a"), trade(paris, "b")]
        for peer, other in ((london, "PAR"), (paris, "LDN")):
            peer.send(order("astray").replace("|", f"|50={other}|", 1))
            assert receive(peer, "j")[379] == "astray"
    assert [sorted(it for it in one.fields if it[0] in (50, 57)) for one in messages] == [
        [(50, "FX"), (57, "LDN")],
        [(50, "FX"), (57, "ann")],
        [(50, "FX"), (57, "LDN")],
        [(57, "PAR")],
    ]


def test_a_drop_copy_gets_reports_in_its_own_notation_and_cannot_trade(venue):
    with log_on(venue, "modern") as modern, log_on(venue, "copy") as copy:
        report, copied = trade(modern, EURO), receive(copy, "8")
        assert (copied[17], copied[11]) == (report[17], "?")
        assert re.search(r"\.\d{6}$", report[52]) and re.search(r"\.\d{3}$", copied[52])
        copy.send(order("forbidden"))
        assert receive(copy, "j")[379] == "forbidden"
        modern.send(order("\xff"))
        assert receive(modern, "3")[371] == "11"
    (first := venue.active()).hand_over()
    wait_for(lambda: venue.active() is not first or None, "the handover")
    with log_on(venue, "modern", next_out=modern.next_out) as modern:
        modern.send("35=2|7=2|16=2")
        assert receive(modern, "8").content == report.content
    assert fix(venue, "log", "modern", "--text", "€").out.count("|11=€|") == 2


@pytest.mark.parametrize("rest", ["453=2|448=a|452=1|447=D|448=b|447=D|452=1", "453=2|448=a|448=b|50=ann"])
def test_only_a_lenient_session_takes_fields_in_another_order(venue, rest):
    with log_on(venue, "loose", "141=Y") as loose, log_on(venue, "strict", "141=Y") as strict:
        for peer in (loose, strict):
            peer.send(order("a") + rest)
        assert receive(loose, "8")[58] == "a,b"
        assert receive(strict, "3")[373] in ("14", "15")
        loose.send(order("b") + "453=1|448=a|452=1|447=D|452=3")
        assert receive(loose, "3")[373] == "13"
        log_out(loose)


def test_an_old_order_behind_a_logon_does_not_run(venue):
    with log_on(venue, "late", next_out=4) as peer:
        receive(peer, "2")
        peer.next_out = 1
        cancel = f"35=F|41=a|11=b|55=ABC|54=1|60={timestamp()}|38=1"
        for text, age_s in ((order("old"), 3600), (cancel, 3600), (order("young"), 60)):
            peer.send(text.replace("|", f"|43=Y|122={timestamp(-age_s)}|", 1))
        expect(why := receive(peer, "j")[58])
        assert "600" in why
        # The cancel has reached the mapping, which has no method for it.
        assert receive(peer, "j")[380] == "3"
        assert receive(peer, "8")[11] == "young"


@pytest.mark.parametrize(
    ("fields", "heartbeat_s"), [("", 0), ("", 61), ("925=new", 30)], ids=["short", "long", "password"]
)
def test_a_logon_that_cannot_be_granted_gets_a_logout_with_the_reason(venue, fields, heartbeat_s):
    with Peer(venue.port, "PICKY") as peer:
        reply = peer.log_on(fields, heartbeat_s=heartbeat_s)
    assert reply.type == "5"
    expect(reply[58], numbers=True)


def test_a_wrong_expectation_holds_no_session_that_was_never_reset(venue):
    with Peer(venue.port, "NEW") as peer:
        assert peer.log_on("789=2").type == "5"
    assert not wait_for_session(venue, "new", lambda one: not one.address, "has left").held_by


def test_a_report_behind_a_reset_waits_until_a_number_has_counted(venue):
    assert fix(venue, "reset", "torn", "--day", session(venue, "torn").day).code == 0
    with log_on(venue, "maker") as maker, log_on(venue, "torn", next_out=2) as peer:
        receive(peer, "2")
        trade(maker, "fill")
        # Had it got the report, its next connection would look like that of an engine that has not reset.
        assert peer.receive() is None
    with log_on(venue, "torn", next_out=3) as peer:
        peer.send("35=2|7=3|16=0")
        assert receive(peer, "8")[11] == "fill"


def test_messages_outlast_any_number_of_resets(venue):
    for number in range(4):
        with log_on(venue, "often", "141=Y") as peer:
            trade(peer, f"order-{number}")
            log_out(peer)
    found = fix(venue, "log", "often", "--text", "order-", "--from-time", timestamp(-3600)).out
    assert re.findall(r"order-(\d)", found) == list("00112233") and "remark" not in found


def test_a_drop_copy_follows_the_terms_that_are_in_force(venue, pytestconfig):
    settings = venue.counterparties["mover"]
    with log_on(venue, "mover") as mover, log_on(venue, "watcher") as watcher:
        settings["account"] = "second"
        venue.rewrite()
        wait_for_session(venue, "mover", lambda one: one.account == "second", "has its new account")
        settings |= {
            "account": "third",
            "dictionary": str(pytestconfig.rootpath / "tests/data/fix/orders.xml"),
        }
        venue.rewrite()
        wait_for(lambda: administration(venue).sessions().ignored.get("mover"), "terms that are not in force")
        report, copied = trade(mover, "a"), receive(watcher, "8")
        assert (copied.number, copied[17]) == (2, report[17])
