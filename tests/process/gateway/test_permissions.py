"""A gateway whose permission `read` is narrowed while it runs. Nodes, certificates and the gateway are real."""

import json

from sequencer._records._bodies import OwnerKind, schema_body
from sequencer.admin import Admin, Connection
from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from sequencer.types import FrameKind
from support.machines.gateways import WORD, Word
from support.processes.dev_cluster import wait_for
from support.processes.gateways import GatewayProcess, read_lines
from support.processes.secure_cluster import SecureCluster

RULES = '[identities.door]\npublish = "all"\nread = "all"\ngroups = ["doors"]\nsessions = ""\n'


def test_a_gateway_ends_at_a_hidden_frame_and_misses_nothing_after_the_correction(tmp_path):
    config, said = tmp_path / "gateway.toml", tmp_path / "said"
    config.write_text(f"said = {json.dumps(str(said))}\n")

    def first_count():
        """Return the number of words that the present process had read when it became active."""
        lines = [line for line in read_lines(said) if line["pid"] == gateway.process.pid]
        return next((line["count"] for line in lines if line["what"] == "promoted"), None)

    with SecureCluster(tmp_path, RULES) as cluster:
        cluster.leader()
        tls, addresses = (
            cluster.certificates.write("operator", name="admin"),
            list(cluster.addresses.values()),
        )
        body = schema_body(schema_id=WORD, version=1, owner_kind=OwnerKind.CLASS, owner=0)
        admin = Admin(Connection(addresses=addresses, cluster=cluster.name, tls=tls))
        admin.log.send(FrameKind.SCHEMA_REGISTRATION, body)
        options = ("--config", str(config), "--tls-dir", cluster.certificates.write("door"))
        with (
            GatewayProcess(cluster, "support.machines.gateways:Talker", "doors", "east", *options) as gateway,
            Client(addresses, cluster=cluster.name, tls=tls) as client,
            client.open_session("other") as session,
        ):
            wait_for(first_count, "an active gateway")
            whole, cluster.rules = cluster.rules, cluster.rules.replace('read = "all"', 'read = ["billing"]')
            cluster.renew()
            session.publish(Word("other", 1))
            assert gateway.wait() == ExitCode.REFUSED
            assert 'read = "all"' in gateway.text().splitlines()[-1]

            cluster.rules = whole
            cluster.renew()
            with client.subscribe(0, live=False, schemas=[Word]) as frames:
                words = len(list(frames))
            gateway.again()
            assert wait_for(first_count, "an active gateway") == words
