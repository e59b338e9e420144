"""The session cases of `tests/data/fix/sessions.txt`, played against our gateway and against QuickFIX/J.

Cluster, gateway, JVM and sockets are real. Each case has a session of its own in each version of FIX, and all run
concurrently. Each is played once, so its timeouts leave a busy host several seconds.
"""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from msgspec.structs import replace
from support.fix.cases import OURS, THEIRS, read_cases
from support.fix.full_messages import full_messages
from support.fix.quickfix import Acceptor, Terms
from support.fix.script import PASSWORD, play
from support.fix.venue import UNTIMED, Venue, counterparties
from support.fix.wire import VERSIONS, Peer
from support.processes.cluster import Cluster
from support.processes.dev_cluster import wait_for

CASES = read_cases()
THREADS = 24
FULL = {version: Terms(f"FULL{version[-1]}", version) for version in VERSIONS}
IGNORING = {"ValidateUserDefinedFields": "N", "AllowUnknownMsgFields": "Y"}


def session(index, version):
    """Return the session of a case."""
    options = CASES[index].options
    return Terms(
        f"C{index}V{version[-1]}",
        version,
        password=PASSWORD if "password" in options else None,
        uses_next_expected="next_expected" in options,
        settings=IGNORING if "ignore_unknown" in options else {},
    )


RUNS = {
    (index, version): session(index, version) for index, it in enumerate(CASES) for version in it.versions
}
SESSIONS = list(RUNS.values())


def play_all(acceptor, port, **options):
    """Play all cases, and fail with the history of each that has gone wrong."""

    def run(key):
        case, version = CASES[key[0]], key[1]
        try:
            play(case.script(acceptor, version), port, RUNS[key].comp_id, version, **options)
        except AssertionError as error:
            return f"=== {version}: the counterparty {case.action}\n{error}"
        return None

    slow_first = sorted(RUNS, key=lambda key: "slow" not in CASES[key[0]].options)
    with ThreadPoolExecutor(THREADS) as pool:
        failures = list(filter(None, pool.map(run, slow_first)))
    if failures:
        pytest.fail("\n".join([*failures, f"{len(failures)} of {len(RUNS)} runs have failed"]), pytrace=False)


def test_quickfix_behaves_as_the_cases_say(tmp_path):
    turn = threading.Lock()

    def catch_up(dropped):
        """QuickFIX/J closes a session's new connection if it finds a message of the old one in its queue.

        All sessions share that queue, so an answer in another session shows that the message has left it.
        It also closes a dropped connection before it has freed the session.
        """
        with turn:
            if dropped is not None:
                wait_for(lambda: not acceptor.is_connected(dropped) or None, "the session is free")
            spare.send("35=1|112=done")
            assert spare.receive().get(112) == "done"

    with Acceptor(tmp_path, [*SESSIONS, Terms("SPARE")]) as acceptor, Peer(acceptor.port, "SPARE") as spare:
        assert spare.log_on(heartbeat_s=0).type == "A"
        play_all(THEIRS, acceptor.port, catch_up=catch_up)


def make_patient(config):
    """A busy host must cause no election, after which the gateway would ask for resends that no case expects."""
    return replace(config, timing=replace(config.timing, election_timeout_ms=2500))


@pytest.fixture(scope="module")
def venue(tmp_path_factory):
    settings = counterparties(*FULL.values(), **UNTIMED)
    for terms in SESSIONS:
        settings |= counterparties(terms, unknown_tags="ignore" if terms.settings else None, **UNTIMED)
    with (
        Cluster(tmp_path_factory.mktemp("venue"), nodes=1, change=make_patient) as cluster,
        Venue(cluster, settings, names=("a",), options=("--takeover-after", "30")) as venue,
    ):
        yield venue


def test_our_gateway_behaves_as_the_cases_say(venue):
    play_all(OURS, venue.port)


@pytest.mark.parametrize("version", VERSIONS)
def test_our_gateway_takes_each_type_of_message_with_all_its_fields_for_valid(venue, version):
    with Peer(venue.port, FULL[version].comp_id, version) as peer:
        peer.log_on()
        replies = {}
        for fields in full_messages(version):
            peer.send(fields)
            replies[fields.partition("|")[0]] = peer.receive()
    assert replies.pop("35=D").type == "8"
    # All others have passed the session layer, and the mapping does not handle them.
    assert len(replies) > 30 and [reply for reply in replies.values() if reply.get(380) != "3"] == []
