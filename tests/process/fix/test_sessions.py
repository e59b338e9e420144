"""The session cases of `tests/data/fix/sessions.txt`, played against our gateway and against QuickFIX/J.

Cluster, gateway, JVM and sockets are real. Each case has a session of its own in each version of FIX, and all run
concurrently. A case that depends on timeouts gets new sessions if it fails, because a busy host may stall either side.
"""

from concurrent.futures import ThreadPoolExecutor

import pytest
from support.fix.cases import OURS, THEIRS, read_cases
from support.fix.quickfix import Acceptor, Terms
from support.fix.script import PASSWORD, play
from support.fix.venue import counterparties, run_venue

CASES = read_cases()
TIMED_ATTEMPTS = 3
THREADS = 24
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


def play_all(acceptor, port):
    """Play all cases, and fail with the history of each that has gone wrong."""

    def run(key):
        case, version = CASES[key[0]], key[1]
        for terms in RUNS[key]:
            try:
                return play(case.script(acceptor, version), port, terms.comp_id, version)
            except AssertionError as error:
                failure = f"=== {version}: the counterparty {case.action}\n{error}"
        return failure

    slow_first = sorted(RUNS, key=lambda key: "timed" not in CASES[key[0]].options)
    with ThreadPoolExecutor(THREADS) as pool:
        failures = [failure for failure in pool.map(run, slow_first) if failure]
    if failures:
        pytest.fail("\n".join([*failures, f"{len(failures)} of {len(RUNS)} runs have failed"]), pytrace=False)


def test_quickfix_behaves_as_the_cases_say(tmp_path):
    with Acceptor(tmp_path, SESSIONS) as acceptor:
        play_all(THEIRS, acceptor.port)


def test_our_gateway_behaves_as_the_cases_say(tmp_path):
    settings = {}
    for terms in SESSIONS:
        settings |= counterparties(terms, unknown_tags="ignore" if terms.settings else None)
    with run_venue(tmp_path, settings, names=("a",)) as venue:
        play_all(OURS, venue.port)
        assert venue.gateways["a"].process.poll() is None
