"""The monitor of `top` with a permission `read` that hides frames. Nodes, certificates and the monitor are real."""

from sequencer._records._bodies import OwnerKind, schema_body
from sequencer.admin import Admin, Connection
from sequencer.client.refusals import PartialLogError
from sequencer.monitoring import Monitor
from sequencer.types import FrameKind
from support.processes.dev_cluster import wait_for
from support.processes.secure_cluster import SecureCluster

RULES = '[identities.desk]\nread = ["billing"]\n'


def test_a_monitor_does_not_count_hidden_messages_as_no_traffic(tmp_path):
    with SecureCluster(tmp_path, RULES) as cluster:
        cluster.leader()

        def connection(*identity, **name):
            tls = cluster.certificates.write(*identity, **name)
            return Connection(addresses=list(cluster.addresses.values()), cluster=cluster.name, tls=tls)

        admin, desk = Admin(connection("operator", name="admin")), connection("desk")
        body = schema_body(schema_id=7, version=1, owner_kind=OwnerKind.CLASS, owner=0)
        admin.log.send(FrameKind.SCHEMA_REGISTRATION, body)
        with admin.connection.client() as client, client.open_session("other") as session:

            def look(monitor):
                """Publish a message, and return the number that the monitor has counted, or its error."""
                session.publish(b"hidden", schema_id=7, schema_version=1)
                try:
                    return monitor.report().log.messages
                except PartialLogError as error:
                    return error

            with Monitor(desk) as monitor:
                assert wait_for(lambda: look(monitor) or None, "an error").problem.code == "partial_log"

            # The advised step.
            cluster.rules = cluster.rules.replace('read = ["billing"]', 'read = "all"')
            cluster.renew()
            with Monitor(desk) as monitor:
                assert wait_for(lambda: look(monitor) or None, "a message") > 0
