"""A gateway without the version of the mapping that a session uses must leave the role to one that has it."""

import re

from support.expected import expect
from support.fix.operation import wait_for_session
from support.fix.quickfix import Terms
from support.fix.venue import counterparties, run_venue
from support.fix.wire import Peer
from support.processes.dev_cluster import wait_for


def test_it_fails_its_start_probe_and_waits_for_a_slow_predecessor(tmp_path):
    options = ["--takeover-after", "60"]
    with run_venue(tmp_path, counterparties(Terms("ACME")), nodes=1, names=("a",), options=options) as venue:
        healthy = venue.active()
        wait_for_session(venue, "acme", lambda one: one.mapping, "with its terms")
        hasty = venue.start("b", "--no-check-code", gateway="support.fix.upgraded:HastyGateway")
        hasty.wait_until_in_line()
        assert hasty.role()["port_code"] == "gateway_cannot_start"
        expect(venue.probe("b", "/startedz"), numbers=True)

        # A predecessor that starts again is later in line than any that has only handed over its role.
        healthy.stop()
        promoted = re.compile(r"^sequencer_gateway_promotions_total\S* [1-9]", re.MULTILINE)
        wait_for(lambda: promoted.search(venue.probe("b", "/metrics")), "the role of the hasty gateway")
        venue.restart(healthy)
        wait_for(lambda: hasty.session_count() == 2 or None, "the return of the hasty gateway")
        assert venue.active() is healthy
        with Peer(venue.port, "ACME") as peer:
            assert peer.log_on().type == "A"
