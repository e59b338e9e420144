"""The advice of docs/guides/fix-operate.md, with a real node and gateways, and plain sockets as counterparties.

The tests share one cluster, and each has counterparties of its own. A restore is in test_trading.py.
"""

import contextlib
import json
import re
import shutil
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families
from reference.metrics import exporters
from sequencer.admin import Admin, Connection
from sequencer.fix import MessageFilter
from sequencer.node.config import Limits
from sequencer_operator.certificates import issue, new_authority
from support.alert_series import ALERTS
from support.expected import expect
from support.fix.operation import (
    administration,
    fix,
    is_refused,
    log_on,
    log_out,
    metric,
    receive,
    session,
    trade,
    wait_for_metric,
    wait_for_session,
)
from support.fix.quickfix import Terms
from support.fix.venue import UNTIMED, Venue, cluster_with_lifelines, counterparties
from support.fix.versions import CANCEL
from support.fix.wire import Peer, order
from support.processes.dev_cluster import wait_for

GRACE_S = 1.5
PASSWORD, WRONG = "correct-horse-7", "wrong-staple-9"
SETTINGS = {
    **{name: {} for name in ("steady", "changed", "dropped", "hours", "secure", "older", "doubt", "lost")},
    **{name: {"cancel_on_disconnect_s": GRACE_S} for name in ("back", "away", "taken")},
    "named": {},
    "worded": {},
    "secret": {"username": "desk-7", "password_file": "secret.txt"},
    "near": {"allow": ["10.0.0.0/8", "127.0.0.1"]},
    "far": {"allow": ["10.0.0.0/8", "::1"]},
    "limited": {"messages_per_s_max": 5, "message_bytes_max": 512},
}


def terms(name, **settings):
    return counterparties(Terms(name.upper()), **UNTIMED, **settings)


@pytest.fixture(scope="module")
def venue(tmp_path_factory):
    directory = tmp_path_factory.mktemp("fix")
    (directory / "secret.txt").write_bytes(f"{PASSWORD}\r\n".encode())
    sessions = {name: terms(name, **settings)[name] for name, settings in SETTINGS.items()}
    limits = Limits(reserve_bytes=0, segment_bytes=2 << 20, snapshot_every_bytes=1 << 20)
    with (
        cluster_with_lifelines(directory, nodes=1, limits=limits) as cluster,
        Venue(cluster, sessions, gateway="support.fix.versions:First") as venue,
    ):
        yield venue


def reload(venue):
    """Save the files, and wait until all gateways use them."""
    counts = [(one, metric(venue, "config_reloads_total", of=one)) for one in venue.gateways.values()]
    venue.rewrite()
    for gateway, count in counts:
        wait_for(
            lambda it=gateway, before=count: metric(venue, "config_reloads_total", of=it) > before,
            "the reload",
        )


def warm(venue):
    active = venue.active()
    return next(one for one in venue.gateways.values() if one is not active)


def hand_over(venue):
    old, new = venue.active(), warm(venue)
    count = old.session_count()
    old.hand_over()
    old.wait_until_in_line(count + 1)
    assert venue.active() is new


def resume(venue, name, **options):
    """Log on with the number that the gateway expects."""
    return log_on(venue, name, next_out=session(venue, name).next_in, **options)


def cancels(venue, name):
    return administration(venue).log(name, MessageFilter(text=f"|11={CANCEL}|"))


def expect_shown(venue, why):
    """Compare a reason in the status of the gateway with the recorded one. `sequencer fix sessions` must print it."""
    expect(why, numbers=True)
    assert why in fix(venue, "sessions").out


def trim(venue):
    """Free all holds, and let all nodes trim the log that they have now."""
    admin = Admin(Connection(admin_endpoints=[one.admin for one in venue.cluster.configs.values()]))
    venue.replica.kill()
    admin.service("desk").delete()
    end = admin.leader().positions.commit
    with admin.resolved().client() as client, client.open_session("filler") as filler:

        def look():
            filler.publish_many([bytes(100_000)] * 5)
            return floor if (floor := admin.leader().positions.snapshot) > end + (2 << 20) else None

        floor = wait_for(look, "a snapshot of the core in a later segment")
    gateways = [warm(venue), venue.active()]
    # A gateway that is in line again has read the whole log, so its last snapshot lies behind the floor.
    assert gateways[0].stop() == 0
    venue.restart(gateways[0])
    session(venue, "steady")
    assert [one.stop() for one in gateways] == [0, 0]
    admin.delete_gateway_group("fix")
    admin.trim(floor)
    wait_for(lambda: admin.leader().positions.start > end or None, "a trim")
    for one in reversed(gateways):
        venue.restart(one)


def test_counterparties_are_added_changed_and_dropped_while_the_others_stay_connected(venue):
    with log_on(venue, "steady") as steady, log_on(venue, "changed") as changed:
        with log_on(venue, "dropped") as dropped:
            venue.counterparties |= terms("added")
            venue.counterparties["changed"]["comp_id"] = "RENAMED"
            left = venue.counterparties.pop("dropped")
            reload(venue)
            expect(receive(dropped, "5")[58])
        expect(receive(changed, "5")[58])
        changed.close()
        with log_on(venue, "added") as added, log_on(venue, "renamed", next_out=2) as renamed:
            assert [trade(one, "a").number for one in (steady, added, renamed)] == [2, 2, 4]
    assert is_refused(venue, "dropped", next_out=2)
    assert not session(venue, "dropped").is_configured
    assert "sequencer fix remove dropped" in fix(venue, "sessions", "dropped").out

    venue.counterparties["dropped"] = left
    reload(venue)
    with log_on(venue, "dropped", next_out=2) as dropped:
        assert trade(dropped, "a").number == 4


def test_a_broken_file_is_reported_and_changes_nothing_until_it_is_corrected(venue):
    venue.counterparties["steady"]["messages_per_s_max"] = "many"
    venue.rewrite()
    wait_for_metric(venue, "config_is_ignored", 1)
    assert "counterparties.steady.messages_per_s_max" in fix(venue, "sessions").out
    with resume(venue, "steady") as peer:
        trade(peer, "b")

    del venue.counterparties["steady"]["messages_per_s_max"]
    reload(venue)
    assert (metric(venue, "config_is_ignored"), administration(venue).sessions().config_trouble) == (0, "")


def test_an_older_file_of_the_other_gateway_undoes_no_terms(venue):
    newer = venue.cluster.directory / f"fix-{venue.active().name}.toml"
    newer.with_suffix(".new").write_text(newer.read_text().replace('"OLDER"', '"NEWER"'))
    newer.with_suffix(".new").replace(newer)
    wait_for_session(venue, "older", lambda one: one.comp_id == "NEWER", "has its new id")

    hand_over(venue)

    expect_shown(venue, administration(venue).sessions().ignored["older"])
    assert (session(venue, "older").comp_id, is_refused(venue, "older")) == ("NEWER", True)
    assert metric(venue, "config_is_ignored") == 1
    venue.counterparties["older"]["comp_id"] = "NEWER"
    reload(venue)
    wait_for_metric(venue, "config_is_ignored", 0)
    log_out(log_on(venue, "newer"))


def test_an_old_file_that_is_put_back_counts_as_new(venue):
    path = venue.cluster.directory / f"fix-{venue.active().name}.toml"
    saved = shutil.copy2(path, path.with_suffix(".bak"))
    venue.counterparties["older"]["account"] = "mistake"
    reload(venue)
    wait_for_session(venue, "older", lambda one: one.account == "mistake", "has the wrong account")

    saved.replace(path)

    wait_for_session(venue, "older", lambda one: one.account == "older", "has its own account")
    del venue.counterparties["older"]["account"]
    reload(venue)


def test_a_renamed_counterparty_gets_no_new_numbers_until_its_old_session_is_removed(venue):
    with log_on(venue, "named") as peer:
        trade(peer, "once")
    venue.counterparties["named-prod"] = venue.counterparties.pop("named")
    reload(venue)
    wait_for_metric(venue, "config_is_ignored", 1)

    assert is_refused(venue, "named", next_out=3)
    expect_shown(venue, administration(venue).sessions().ignored["named-prod"])
    refused = json.loads(fix(venue, "remove", "named", "-o", "json").out)
    assert refused["problem"]["code"] == "session_undelivered"
    assert fix(venue, "remove", "named", "--discard-reports").code == 0
    wait_for_session(venue, "named-prod", lambda _: True, "has begun")
    log_out(log_on(venue, "named"))
    assert metric(venue, "config_is_ignored") == 0


def test_a_dictionary_that_lacks_a_name_waits_for_consent_while_the_session_continues(venue):
    settings, path = venue.counterparties["worded"], venue.cluster.directory / "edited.xml"
    path.write_text(Path(settings["dictionary"][0]).read_text().replace('"SettlDate"', '"Settlement"'))
    settings["dictionary"] = str(path)
    reload(venue)
    why = wait_for(lambda: administration(venue).sessions().ignored.get("worded"), "the objection")

    assert "SettlDate" in why and "LOCALMKTDATE" in why
    with log_on(venue, "worded") as peer:
        trade(peer, "a")
        settings["accept_dictionary"] = why.split('"')[1]
        reload(venue)
        expect(receive(peer, "5")[58])
    assert not administration(venue).sessions().ignored


def test_the_gateway_has_each_metric_that_an_alert_uses(venue):
    used = set(re.findall(r"sequencer_fix_\w+", ALERTS.read_text(encoding="utf-8")))
    served = re.findall(r"^# TYPE (\w+)", venue.probe(venue.active().name, "/metrics"), re.MULTILINE)
    assert len(used) > 5 and used <= set(served)


def test_the_end_of_a_period_logs_out_resets_and_closes_until_the_next_one(venue):
    with log_on(venue, "hours") as peer:
        trade(peer, "a")
        # A busy host may read the file after that end. The period then ends tomorrow.
        for lead_s in (3, 8, 20):
            end = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=lead_s)
            start = f"{end - timedelta(hours=1):%T}"
            venue.counterparties["hours"]["schedule"] = {"start": start, "end": f"{end:%T}"}
            reload(venue)
            with contextlib.suppress(TimeoutError):
                peer.send(f"35=0|112={peer.receive(lead_s + 2)[112]}")
                break
        logout = receive(peer, "5")
        expect(logout[58])
        assert logout[52] >= f"{end:%Y%m%d-%T}"
        peer.send("35=5")
        one = wait_for_session(venue, "hours", lambda one: one.next_in == 1, "is reset")

    assert (one.next_out, one.is_open, one.ends_ns / 1e9) == (1, False, end.timestamp() + 86_400)
    assert metric(venue, "is_expected", session="hours") == 0
    assert is_refused(venue, "hours")
    assert re.search(f"{start}.*{end:%T}.*UTC", session(venue, "hours").last_event)
    assert "11=a|" in fix(venue, "log", "hours", "--previous-day").out
    venue.counterparties["hours"]["schedule"]["end"] = start
    reload(venue)
    with log_on(venue, "hours") as peer:
        assert trade(peer, "b").number == 2
        venue.counterparties["hours"]["schedule"]["end"] = f"{end - timedelta(minutes=30):%T}"
        reload(venue)
        expect(receive(peer, "5")[58])


def test_tls_with_and_without_client_certificates_and_after_a_renewal(venue):
    directory, now = venue.cluster.directory, datetime.now(UTC) - timedelta(hours=1)
    old, new = new_authority(now, 30), new_authority(now, 30)

    def write(name, authority, host, days=20):
        pair = issue(authority, [host], now, days)
        (directory / f"{name}.crt").write_text(pair.chain)
        (directory / f"{name}.key").write_text(pair.key)
        return directory / f"{name}.crt", directory / f"{name}.key"

    def client(authority, certificate=None):
        context = ssl.create_default_context(cadata=authority.chain)
        context.check_hostname = False
        if certificate:
            context.load_cert_chain(*certificate)
        return context

    def why_refused(context):
        before = metric(venue, "refused_logons_total") or 0
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            assert is_refused(venue, "secure", tls=context)
        wait_for_metric(venue, "refused_logons_total", before + 1)
        status = administration(venue).sessions("secure")
        (one,) = status.sessions
        return max((status.last_stranger_ns, status.last_stranger), (one.last_event_ns, one.last_event))[1]

    write("server", old, "desk.example")
    (directory / "clients.crt").write_text(old.chain)
    expect(why_refused(client(old)))
    venue.settings["tls"] = tls = {"certificate": "server.crt", "key": "server.key"}
    try:
        reload(venue)
        assert "handshake" in why_refused(None)
        with log_on(venue, "secure", tls=client(old)) as peer:
            write("server", new, "desk.example", days=25)
            wait_for_metric(venue, "certificate_end_seconds", int((now + timedelta(25)).timestamp()))
            trade(peer, "before-and-after")
            log_out(peer)
        log_out(resume(venue, "secure", tls=client(new)))

        tls["client_ca"] = "clients.crt"
        venue.counterparties["secure"]["certificate_name"] = "secure.example"
        reload(venue)
        assert "handshake" in why_refused(client(new))
        assert "handshake" in why_refused(client(new, write("foreign", new, "secure.example")))
        expect(why_refused(client(new, write("other", old, "other.example"))))
        with resume(venue, "secure", tls=client(new, write("own", old, "secure.example"))) as peer:
            trade(peer, "with-a-certificate")
    finally:
        venue.settings["tls"] = venue.counterparties["secure"]["certificate_name"] = None
        reload(venue)


def test_no_password_reaches_the_log_the_files_or_any_output(venue):
    for fields in (f"553=desk-7|554={WRONG}|", f"553={WRONG}|554={PASSWORD}|", "553=desk-7|"):
        assert is_refused(venue, "secret", fields)
        expect_shown(venue, session(venue, "secret").last_event)
    assert (session(venue, "secret").next_in, metric(venue, "refused_logons_total", session="secret")) == (
        1,
        3,
    )
    fields = f"553=desk-7|554={PASSWORD}|"
    with log_on(venue, "secret", fields) as peer:
        peer.send(f"35=BE|923=1|924=3|553=desk-7|554={PASSWORD}|925={WRONG}|")
        receive(peer, "j")
        trade(peer, "easy-to-find")
        log_out(peer)
    with Peer(venue.port, "SECRET") as peer:
        assert peer.log_on(fields).type == "5"
    printed = fix(venue, "log", "secret").out + venue.probe(venue.active().name, "/metrics")

    directory = venue.cluster.directory
    files = {it: it.read_bytes() for it in directory.rglob("*") if it.is_file() and it.name != "secret.txt"}
    assert PASSWORD not in printed and WRONG not in printed
    assert not [it for it, data in files.items() if PASSWORD.encode() in data or WRONG.encode() in data]
    found = [it for it, data in files.items() if b"easy-to-find" in data]
    for place in (venue.cluster.log_directory(venue.cluster.leader()), venue.active().state):
        assert any(it.is_relative_to(place) for it in found)


def test_only_listed_addresses_log_on(venue):
    log_out(log_on(venue, "near"))
    assert is_refused(venue, "far")
    assert re.search(r"127\.0\.0\.1.*`allow`", session(venue, "far").last_event)


def test_limits_reject_without_a_disconnect_and_the_metrics_count_each_kind(venue):
    def counted(name, **labels):
        return metric(venue, name, session="limited", **labels)

    with log_on(venue, "limited") as peer:
        peer.send(order("refused", symbol="REFUSED"), order("failed", symbol="BAD-ORDER"), order("x" * 600))
        assert [peer.receive().type for _ in range(2)] == ["j", "j"]
        assert re.search(r"\b512\b", receive(peer, "3")[58])
        peer.send(*(order(f"burst-{index}") for index in range(50)))
        answers = [peer.receive() for _ in range(50)]
        rejects = [one for one in answers if one.type == "j"]
        (why,) = {one[58] for one in rejects}
        expect(why, numbers=True)
        assert 3 <= len([one for one in answers if one.type == "8"]) == 50 - len(rejects)
        peer.socket.sendall(peer.encode("35=0")[:-4] + b"999\x01")
        peer.send("35=0")
        missing = int(receive(peer, "2")[7])
        peer.next_out = missing
        peer.send(f"35=4|123=Y|36={missing + 2}")
        peer.next_out = missing + 2
        peer.send("35=3|45=2", "35=2|7=1|16=1", "35=1|112=end")
        last = receive(peer, "0")

        kinds = {
            kind: counted("rejects_total", kind=kind)
            for kind in ("session", "business", "rate", "counterparty")
        }
        assert kinds == {"session": 1, "business": 2, "rate": len(rejects), "counterparty": 1}
        assert [counted("resend_requests_total", direction=way) for way in ("in", "out")] == [1, 1]
        assert [counted("messages_total", direction=way) for way in ("in", "out")] == [
            peer.next_out - 1,
            last.number,
        ]
        states = (
            "garbled_total",
            "mapping_errors_total",
            "is_logged_on",
            "is_expected",
            "is_held",
            "unsent_messages",
        )
        assert [counted(name) for name in states] == [1, 1, 1, 1, 0, 0]
    wait_for_metric(venue, "is_logged_on", 0, session="limited")
    assert metric(venue, "is_logged_on", of=warm(venue)) is None
    listed = {(row.name, frozenset(row.labels)) for row in exporters()["FIX gateway"][1]}
    families = text_string_to_metric_families(venue.probe(venue.active().name, "/metrics"))
    assert {
        (it.name, frozenset(it.labels)) for one in families for it in one.samples if "_fix_" in it.name
    } <= listed


def test_orders_are_cancelled_unless_the_counterparty_returns_in_time(venue):
    log_out(log_on(venue, "back"))
    with log_on(venue, "back", next_out=3):
        log_on(venue, "away").close()
        (cancel,) = wait_for(lambda: cancels(venue, "away") or None, "the cancel")

        admin = administration(venue)
        assert cancel.time_ns - admin.log("away")[0].time_ns >= GRACE_S * 1e9
        _, left, returned = admin.log("back", MessageFilter(direction="in"))
        assert not cancels(venue, "back") or returned.time_ns - left.time_ns >= GRACE_S * 1e9
    with log_on(venue, "away", next_out=2) as peer:
        peer.send("35=2|7=2|16=0")
        assert receive(peer, "8")[11] == CANCEL


def test_the_next_gateway_cancels_once_for_a_counterparty_that_does_not_follow(venue):
    old = venue.active()
    with log_on(venue, "taken"):
        old.kill()
    wait_for(lambda: cancels(venue, "taken") or None, "the cancel")
    venue.restart(old)
    hand_over(venue)
    # A second cancel would be due before this one.
    before = len(cancels(venue, "away"))
    resume(venue, "away").close()
    wait_for(lambda: len(cancels(venue, "away")) > before or None, "a later cancel")
    assert len(cancels(venue, "taken")) == 1


def test_corrected_code_ends_a_doubt_without_a_loss_and_a_session_changes_its_mapping(venue):
    with log_on(venue, "doubt") as peer, resume(venue, "steady") as steady:
        peer.send(order("kept", symbol="BAD-REPORT"))
        assert peer.receive() is None
        trade(steady, "meanwhile")
    assert "Faulty.report" in fix(venue, "sessions", "doubt").out
    wait_for_metric(venue, "is_in_doubt", 1, of=warm(venue), session="doubt")
    assert is_refused(venue, "doubt", next_out=3)

    for gateway in (warm(venue), venue.active()):
        assert gateway.stop() == 0
        count = gateway.session_count()
        venue.start(gateway.name, gateway="support.fix.versions:Second").wait_until_in_line(count + 1)

    assert metric(venue, "is_in_doubt") is None
    with log_on(venue, "doubt", next_out=3) as peer:
        peer.send("35=2|7=2|16=2")
        assert (receive(peer, "8")[11], trade(peer, "old").get(1)) == ("kept", None)
        venue.counterparties["doubt"]["mapping"] = 2
        venue.rewrite()
        wait_for_session(venue, "doubt", lambda one: one.mapping == 2, "uses version 2")
        assert (trade(peer, "new").get(1), session(venue, "steady").mapping) == ("doubt", 1)


def test_lost_files_are_rebuilt_from_the_log_or_else_copied_from_the_other_gateway(venue):
    def resent():
        with resume(venue, "lost") as peer:
            peer.send("35=2|7=2|16=2")
            return peer.receive()

    def restart_warm(*, copies=False):
        gateway = warm(venue)
        assert gateway.stop() == 0
        shutil.rmtree(gateway.state / "files", ignore_errors=True)
        if copies:
            shutil.copytree(venue.active().state / "files", gateway.state / "files")
        venue.restart(gateway)
        return gateway

    with log_on(venue, "lost") as peer:
        trade(peer, "wanted")
    restart_warm()
    hand_over(venue)
    assert resent()[11] == "wanted"

    trim(venue)
    lacking = restart_warm()
    wait_for_metric(venue, "lacks_messages", 1, of=lacking, session="lost")
    restart_warm(copies=True)
    hand_over(venue)
    assert (resent()[11], metric(venue, "lacks_messages")) == ("wanted", None)
