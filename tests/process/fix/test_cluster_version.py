"""A cluster below version 4 does not record restores, so a FIX session must not begin in it."""

from support.fix.operation import wait_for_session
from support.fix.quickfix import Terms
from support.fix.venue import counterparties, run_venue
from support.fix.wire import Peer, order


def test_sessions_begin_after_the_finalization_and_continue_from_a_snapshot(tmp_path):
    with run_venue(tmp_path, counterparties(Terms("ACME")), nodes=1, names=("a",), version=1) as venue:
        gateway = venue.active()
        with Peer(venue.port, "ACME") as peer:
            assert peer.log_on() is None
        gateway.wait_for_text("version 4")

        venue.cluster.finalize()
        wait_for_session(venue, "acme", lambda one: one.mapping, "with its terms")
        gateway.stop()
        venue.counterparties |= counterparties(Terms("LATE"))
        venue.rewrite()
        venue.restart(gateway)
        assert gateway.snapshots_loaded() == 1
        with Peer(venue.port, "LATE") as peer:
            assert peer.log_on().type == "A"
            peer.send(order("first"))
            assert peer.receive()[11] == "first"
