"""The session cases of `tests/data/fix/sessions.txt`, played against our gateway and against QuickFIX/J.

Cluster, gateway, JVM and sockets are real. Each case has a session of its own in each version of FIX, and all run
concurrently. A case that depends on timeouts gets new sessions if it fails, because a busy host may stall either side.
"""

from concurrent.futures import ThreadPoolExecutor

import pytest
from msgspec.structs import replace
from support.fix.cases import OURS, THEIRS, read_cases
from support.fix.full_messages import full_messages
from support.fix.quickfix import Acceptor, Terms
from support.fix.script import PASSWORD, play
from support.fix.venue import Venue, counterparties
from support.fix.wire import VERSIONS, Peer
from support.processes.cluster import Cluster

CASES = read_cases()
TIMED_ATTEMPTS = 3
THREADS = 24
FULL = {version: Terms(f"FULL{version[-1]}", version) for version in VERSIONS}
IGNORING = {"ValidateUserDefinedFields": "N", "AllowUnknownMsgFields": "Y"}


def sessions(index, version):
    """Return the sessions for the attempts at a case."""
    options = CASES[index].options
    return [
        Terms(
            f"C{index}V{version[-1]}A{attempt}",
            version,
            password=PASSWORD if "password" in options else None,
            uses_next_expected="next_expected" in options,
            settings=IGNORING if "ignore_unknown" in options else {},
        )
        for attempt in range(TIMED_ATTEMPTS if "timed" in options else 1)
    ]


RUNS = {
    (index, version): sessions(index, version) for index, it in enumerate(CASES) for version in it.versions
}
SESSIONS = [terms for attempts in RUNS.values() for terms in attempts]


def play_all(acceptor, port, keys=RUNS):
    """Play cases, and return the history of each that has gone wrong, by its key."""

    def run(key):
        case, version = CASES[key[0]], key[1]
        for terms in RUNS[key]:
            try:
                play(case.script(acceptor, version), port, terms.comp_id, version)
                return None
            except AssertionError as error:
                failure = f"=== {version}: the counterparty {case.action}\n{error}"
        return failure

    slow_first = sorted(keys, key=lambda key: "timed" not in CASES[key[0]].options)
    with ThreadPoolExecutor(THREADS) as pool:
        return {key: text for key, text in zip(slow_first, pool.map(run, slow_first), strict=True) if text}


def require_none(failures):
    if failures:
        pytest.fail(
            "\n".join([*failures.values(), f"{len(failures)} of {len(RUNS)} runs have failed"]), pytrace=False
        )


def test_quickfix_behaves_as_the_cases_say(tmp_path):
    # QuickFIX/J has short timeouts of its own, such as for a Logout, which a busy host can trip in any case.
    failures = RUNS
    for attempt in range(TIMED_ATTEMPTS):
        if failures:
            (directory := tmp_path / str(attempt)).mkdir()
            with Acceptor(directory, [terms for key in failures for terms in RUNS[key]]) as acceptor:
                failures = play_all(THEIRS, acceptor.port, failures)
    require_none(failures)


def make_patient(config):
    """A busy host must cause no election, after which the gateway would ask for resends that no case expects."""
    return replace(config, timing=replace(config.timing, election_timeout_ms=2500))


@pytest.fixture(scope="module")
def venue(tmp_path_factory):
    settings = counterparties(*FULL.values())
    for terms in SESSIONS:
        settings |= counterparties(terms, unknown_tags="ignore" if terms.settings else None)
    with (
        Cluster(tmp_path_factory.mktemp("venue"), change=make_patient) as cluster,
        Venue(cluster, settings, names=("a",), options=("--timeout", "30")) as venue,
    ):
        yield venue


def test_our_gateway_behaves_as_the_cases_say(venue):
    require_none(play_all(OURS, venue.port))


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
