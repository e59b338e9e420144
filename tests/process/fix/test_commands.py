"""`sequencer fix ...` and `FixAdmin` against real nodes and gateways, with plain sockets as counterparties.

Each test has counterparties of its own on one shared cluster, which requires TLS. A restore is in test_trading.py.
"""

import asyncio
import io
import itertools
import json
import re
import shlex
import shutil
from concurrent.futures import ThreadPoolExecutor

import msgspec
import pytest
from sequencer.client import Client
from sequencer.errors import RefusedError
from sequencer.fix import MessageFilter, read_day
from sequencer.fix._requests import HoldSessions
from sequencer.gateway._requests import Request, admin_group, encode_exchange
from sequencer.gateway._settings import group_id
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
from support.fix.venue import GATEWAY, GROUP, UNTIMED, Venue, counterparties
from support.fix.wire import Peer, order, timestamp
from support.operator.plugin_stage import plugin_stage
from support.processes.dev_cluster import wait_for
from support.processes.gateways import GatewayProcess
from support.processes.secure_cluster import SecureCluster

RULES = """
[identities]
client = {publish = "all", read = "all", ask = "all"}
gateway = {publish = "all", read = "all", groups = ["fix"]}
support = {publish = [0], read = "all", groups = ["fix_admin"]}
"""
NAMES = (
    "guarded",
    "elected",
    "tunnel",
    "shown",
    "held",
    "numbers",
    "reset",
    "late",
    "read",
    "large",
    "forged",
    "gone",
    "moved",
)


@pytest.fixture(scope="module")
def venue(tmp_path_factory):
    sessions = counterparties(*(Terms(name.upper()) for name in NAMES), **UNTIMED)
    sessions["read"] |= {"password": "open-sesame"}
    with (
        SecureCluster(tmp_path_factory.mktemp("fix"), RULES) as cluster,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setenv("SEQUENCER_TLS_DIR", cluster.certificates.write("operator"))
        with Venue(cluster, sessions) as venue:
            yield venue


def printed(venue, *arguments):
    """Run a command that must succeed, and return its output."""
    result = fix(venue, *arguments)
    assert result.code == 0, result.error
    return result.out


def refusal(venue, *arguments):
    """Run a command that the gateway must refuse, and return the kind of the refusal."""
    result = fix(venue, *arguments, "-o", "json")
    assert result.code == 5, result
    return json.loads(result.out)["kind"]


def follow(venue, text):
    """Run the last command that a text recommends."""
    return fix(venue, *shlex.split(re.findall(r"`sequencer fix ([^`]+)`", text)[-1]))


def test_sessions_shows_numbers_addresses_and_refusals_without_being_told_the_group(venue):
    with log_on(venue, "shown") as peer:
        trade(peer, "a")
        assert is_refused(venue, "nobody")
        shown = fix(venue, "sessions", "--group", "")
        (one,) = json.loads(fix(venue, "sessions", "shown", "-o", "json").out)["sessions"]

    assert shown.code == 0, shown.error
    rows = [line for line in shown.out.splitlines() if line.startswith(("moved ", "shown "))]
    expect("\n".join(rows), numbers=True)
    assert "'NOBODY'" in shown.out
    assert (one["address"], one["next_in"], one["next_out"], one["is_logged_on"]) == ("127.0.0.1", 3, 3, True)


def test_an_unknown_name_changes_no_other_session_and_an_unknown_group_fails(venue):
    assert refusal(venue, "hold", "shown", "acme") == "unknown_session"
    assert not session(venue, "shown").held_by

    missing = fix(venue, "sessions", "--group", "other", "--timeout", 1, "-o", "json")
    assert (missing.code, missing.out) == (4, "")
    problem = json.loads(missing.error.splitlines()[0])["problem"]
    assert problem["facts"] == {"no_active_gateway": {"group": "other"}, "not_admitted": {}}[problem["code"]]


def test_a_hold_logs_out_keeps_the_numbers_and_ends_with_the_recommended_release(venue):
    with log_on(venue, "held") as peer, ThreadPoolExecutor() as pool:
        trade(peer, "a")
        holding = pool.submit(administration(venue).hold, ["held"])
        expect(receive(peer, "5")[58])
        peer.send("35=5")
        (one,) = holding.result().status.sessions
    assert (one.held_by, one.address, one.next_in, one.next_out) == ("administrator", "", 5, 5)
    assert one.undelivered == 0
    assert is_refused(venue, "held", next_out=5)
    expect(printed(venue, "hold", "held"), numbers=True)
    advice = next(
        line for line in printed(venue, "sessions", "held").splitlines() if "fix release held" in line
    )
    expect(follow(venue, advice).out, numbers=True)

    with log_on(venue, "held", next_out=5) as peer:
        expect(
            *(line for line in printed(venue, "release", "--all").splitlines() if line.startswith("held "))
        )
        assert trade(peer, "b").number == 6


def test_numbers_change_only_while_held_and_fall_only_with_consent(venue):
    with log_on(venue, "numbers") as peer:
        trade(peer, "a")
        log_out(peer)
    refused = fix(venue, "release", "numbers", "--next-in", 10)
    assert refused.code == 5
    assert follow(venue, refused.error).code == 0

    assert refusal(venue, "release", "numbers", "--next-out", 3) == "lowers_outgoing"
    assert refusal(venue, "release", "numbers", "--next-out", 2**31) == "invalid"
    assert refusal(venue, "release", "numbers", "--next-in", 2) == "lowers_incoming"
    expect(fix(venue, "release", "numbers", "--next-in", 2).error, numbers=True)
    one = session(venue, "numbers")
    assert (one.held_by, one.next_in, one.next_out) == ("administrator", 5, 5)

    command = ("release", "numbers", "--next-in", 2, "--next-out", 50, "--accept-repeats")
    expect(printed(venue, *command), numbers=True)
    assert fix(venue, *command).code == 0
    with log_on(venue, "numbers", next_out=2) as peer:
        assert trade(peer, "b").number == 51
        log_out(peer)
    assert fix(venue, *command).code == 5
    assert session(venue, "numbers").next_in == 6
    assert re.search(r"\b5[a-z ]+49\b", printed(venue, "log", "numbers"))


def test_a_reset_needs_an_absent_counterparty_and_its_repetition_spares_the_next_day(venue, monkeypatch):
    monkeypatch.setattr("sys.stdin", io.StringIO(""))
    with log_on(venue, "reset") as peer:
        trade(peer, "yesterday")
        for arguments in ((), ("--day", session(venue, "reset").day)):
            refused = fix(venue, "reset", "reset", *arguments)
            assert (refused.code, "127.0.0.1" in refused.error) == (5, True)
            assert refusal(venue, "reset", "reset", *arguments) == "connected"
        log_out(peer)
    unconfirmed = fix(venue, "reset", "reset")
    assert (unconfirmed.code, session(venue, "reset").next_in) == (1, 5)

    expect(follow(venue, unconfirmed.error).out, numbers=True)
    with log_on(venue, "reset") as peer:
        assert trade(peer, "today").number == 2
        log_out(peer)

    expect(follow(venue, unconfirmed.error).out, numbers=True)
    days = [fix(venue, "log", "reset", "--msg-type", "D", *more).out for more in ((), ("--previous-day",))]
    assert [re.findall(r"\|11=(\w+)", day) for day in days] == [["today"], ["yesterday"]]
    monkeypatch.setattr("sys.stdin", io.StringIO("y\n"))
    expect(printed(venue, "reset", "reset"), numbers=True)

    whole = fix(venue, "log", "reset", "--from-time", timestamp(-3600))
    days = sorted(venue.active().state.glob("**/reset/[0-9]*"), key=lambda one: int(one.name))
    shutil.rmtree(days[1])
    holed = fix(venue, "log", "reset", "--from-time", timestamp(-3600))
    assert [(one.code, "|11=today|" in one.out) for one in (whole, holed)] == [(0, True), (1, False)]


def test_a_delayed_reset_is_refused_after_the_session_has_traded(venue):
    admin, seen = administration(venue), session(venue, "late")
    with log_on(venue, "late") as peer:
        trade(peer, "a")
        log_out(peer)
    with pytest.raises(RefusedError) as refusal:
        admin.reset(seen)
    assert (refusal.value.kind, session(venue, "late").next_in) == ("has_traded", 5)

    seen = session(venue, "late")
    assert admin.reset(seen).changed == ("late",)
    log_out(log_on(venue, "late"))
    assert (admin.reset(seen).changed, session(venue, "late").next_in) == ((), 3)


def test_log_selects_messages_and_shows_neither_passwords_nor_control_characters(venue):
    with log_on(venue, "read", "554=open-sesame|") as peer:
        for client_id in ("first", "\x1b[2J\nforged", "third"):
            trade(peer, client_id)

    def shown(*options):
        result = fix(venue, "log", "read", *options)
        assert result.code == 0, result.error
        return re.findall(r"^\S+Z (in|out) .*?\b35=(\w)\|34=(\d+)\|", result.out, re.MULTILINE)

    whole = fix(venue, "log", "read").out
    assert len(whole.splitlines()) == len(shown()) == 8
    assert ("open-sesame" in whole, "554=***" in whole, "11=\\u001b[2J\\nforged|" in whole) == (
        False,
        True,
        True,
    )
    assert shown("--text", "|11=third|") == [("in", "D", "4"), ("out", "8", "4")]
    assert shown("--from-number", 2, "--to-number", 3, "--direction", "out") == [
        ("out", "8", "2"),
        ("out", "8", "3"),
    ]
    assert shown("--msg-type", "D", "--last", 1) == [("in", "D", "4")]
    third = whole.splitlines()[6].split()[0]
    assert shown("--to-time", third) + shown("--from-time", third) == shown()
    assert shown("--from-time", third)[-2:] == shown("--text", "third")
    assert shown("--to-time", "20200101-00:00:00") == []
    assert fix(venue, "log", "read", "--previous-day").code == 5
    assert fix(venue, "log", "read", "--msg-type", "NewOrderSingle").code == 2
    state = venue.active().state
    wait_for(
        lambda: fix(venue, "log", "read", "--state", state).out == whole or None, "the same from the files"
    )


def test_a_day_of_several_files_and_pages_is_read_whole_and_in_order(venue):
    count = 2000
    with log_on(venue, "large") as peer:
        for start in range(0, count, 100):
            peer.send(*(order(f"o-{index}-{'x' * 200}") for index in range(start, start + 100)))
            for _ in range(100):
                receive(peer, "8")
        log_out(peer)
    admin, last = administration(venue), session(venue, "large")

    messages = admin.log("large", last=10_000)

    assert last.next_in == peer.next_out and last.next_out > count + 2
    for direction, end in (("in", last.next_in), ("out", last.next_out)):
        assert [one.number for one in messages if one.direction == direction] == list(range(1, end))
    assert messages == list(read_day(venue.active().state, "large"))
    assert [one.number for one in admin.log("large", MessageFilter(text="=o-3-"))] == [5, 5]


def test_a_request_counts_only_under_the_role_of_the_administrators(venue):
    payload = encode_exchange(Request(1, msgspec.msgpack.encode(HoldSessions(("forged",)))))

    async def publish():
        async with Client(list(venue.cluster.addresses.values()), cluster=venue.cluster.name) as client:
            # This one is never closed, like a command that was killed.
            await client.open_session("killed", group=group_id(admin_group(GROUP)), idle_timeout_s=1.5)
            async with await client.open_session(admin_group(GROUP)) as plain:
                await plain.publish(payload)

    asyncio.run(publish())

    assert not session(venue, "forged").held_by
    assert not session(venue, "forged").held_by


def test_only_an_identity_with_the_group_of_the_administrators_may_ask(venue):
    def hold(identity):
        return fix(venue, "hold", "guarded", "--tls-dir", venue.cluster.certificates.write(identity))

    for identity in ("client", "gateway"):
        refused = hold(identity)
        assert (refused.code, "fix_admin" in refused.error and "`groups`" in refused.error) == (5, True), (
            refused
        )
    assert not session(venue, "guarded").held_by
    assert (hold("support").code, session(venue, "guarded").held_by) == (0, "administrator")


def test_only_a_session_that_has_left_the_file_is_removed(venue):
    log_out(log_on(venue, "gone"))
    assert refusal(venue, "remove", "gone") == "configured"
    del venue.counterparties["gone"]
    venue.rewrite()
    wait_for_session(venue, "gone", lambda one: not one.is_configured, "has left the file")
    advice = next(line for line in fix(venue, "sessions", "gone").out.splitlines() if "fix remove" in line)

    for _ in range(2):
        expect(follow(venue, advice).out)
    assert "gone" not in [one.name for one in administration(venue).sessions().sessions]


def test_the_plugin_asks_through_its_tunnel_and_recommends_its_own_command(venue, tmp_path):
    with plugin_stage(tmp_path) as stage:
        stage.add_nodes(venue.cluster)
        expect(stage.lines("fix", "hold", "tunnel")[0])
        shown = "\n".join(stage.lines("fix", "sessions", "tunnel"))
        (advice,) = re.findall(r"`kubectl sequencer (fix release [^`]+)`", shown)
        expect(stage.lines(*advice.split())[0])


def test_with_two_groups_a_command_needs_a_name_and_reaches_only_that_group(venue, monkeypatch):
    config = venue.cluster.directory / "second.toml"
    config.write_text('port = 0\ncomp_id = "SECOND"\n')
    with GatewayProcess(venue.cluster, GATEWAY, "second", "a", "--config", str(config)):
        expect(printed(venue, "hold", "--all", "--group", "second"))
        assert not session(venue, "moved").held_by
        # A gateway that replies later than this is not seen, and a busy host may pause one.
        monkeypatch.setattr("sequencer.gateway._asking._SURVEY_EVERY_S", 5.0)
        expect(fix(venue, "sessions", "--group", "").error)


def test_commands_outlast_elections(venue):
    admin, cluster = administration(venue), venue.cluster
    with ThreadPoolExecutor() as pool:
        electing = pool.submit(lambda: [cluster.hand_over(to) for to in (1, 2, 3, 1)])
        for number in itertools.count(10):
            assert admin.hold(["elected"]).status.sessions[0].held_by
            (one,) = admin.release(["elected"], next_in=number).status.sessions
            assert (one.held_by, one.next_in) == ("", number)
            if electing.done():
                break
        electing.result()


def test_a_command_outlasts_a_takeover_and_a_restarted_gateway_repeats_no_request(venue):
    admin, old = administration(venue), venue.active()
    admin.hold(["moved"])
    admin.release(["moved"])
    old.pause()
    assert admin.hold(["late"]).status.gateway != old.name
    old.kill()
    venue.restart(old)
    venue.active().hand_over()
    wait_for(lambda: venue.active() is old or None, "the role is back")

    assert [one.held_by for one in admin.sessions("late", "moved").sessions] == ["administrator", ""]
    with Peer(venue.port, "MOVED") as peer:
        assert peer.log_on().type == "A"
