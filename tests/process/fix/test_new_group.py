"""FIX can be added to a cluster whose first log is gone. The node, the service and the gateways are real."""

import msgspec
from sequencer.admin import Admin, Connection
from sequencer.client.blocking import Client
from support.fix.quickfix import Terms
from support.fix.venue import Venue, counterparties
from support.fix.wire import Peer, order
from support.processes.cluster import SMALL, Cluster
from support.processes.dev_cluster import wait_for

LIMITS = msgspec.structs.replace(SMALL, snapshot_every_bytes=1 << 16, payload_bytes=60_000)
"""A dictionary of FIX fits into one frame."""


def test_both_gateways_of_a_new_group_start_in_a_trimmed_log_and_agree_on_the_numbers(tmp_path):
    with Cluster(tmp_path, nodes=1, limits=LIMITS) as cluster:
        cluster.finalize()
        addresses = list(cluster.addresses.values())
        admin = Admin(Connection(admin_endpoints=[config.admin for config in cluster.configs.values()]))
        with Client(addresses, cluster=cluster.name) as client, client.open_session("filler") as session:

            def is_trimmed():
                """A node trims only up to a snapshot of its own, and a slow disk makes it leave some out."""
                floor = [session.publish(bytes(40_000)) for _ in range(14)][7]
                wait_for(lambda: admin.leader().positions.snapshot >= floor or None, "a snapshot of the core")
                admin.trim(floor)
                return all((one := cluster.status(node)) and one.positions.start for node in cluster.configs)

            wait_for(lambda: is_trimmed() or None, "a trimmed log")
        with Venue(cluster, counterparties(Terms("ACME"))) as venue:
            first = venue.active()
            with Peer(venue.port, "ACME") as peer:
                assert peer.log_on().type == "A"
                peer.send(order("first"))
                report = peer.receive()
            first.stop()
            with Peer(venue.port, "ACME", next_out=peer.next_out) as peer:
                assert (report[11], peer.log_on().number > report.number) == ("first", True)
