"""A gateway in a cluster whose disks are put back to earlier copies. Processes, sockets and files are real."""

import json
import shutil

from sequencer.cli.exits import ExitCode
from sequencer.client.blocking import Client
from support.expected import expect
from support.processes.cluster import SMALL, Cluster
from support.processes.gateways import GatewayProcess


def test_a_gateway_ends_when_its_log_is_replaced_and_then_skips_its_snapshot(tmp_path):
    config = tmp_path / "gateway.toml"
    config.write_text(f"said = {json.dumps(str(tmp_path / 'said'))}\n")
    with Cluster(tmp_path, nodes=1, limits=SMALL) as cluster:
        nodes = {node: cluster.log_directory(node).parent for node in cluster.configs}
        cluster.wait_until_all_agree()
        cluster.kill(*nodes)
        for node, directory in nodes.items():
            shutil.copytree(directory, tmp_path / f"image-{node}")
        cluster.start(*nodes)
        machine = "support.machines.gateways:Talker"
        with GatewayProcess(cluster, machine, "doors", "east", "--config", str(config)) as gateway:
            gateway.wait_until_in_line()
            assert gateway.stop() == ExitCode.OK
            gateway.again()
            gateway.wait_for_state("active")
            assert gateway.snapshots_loaded() == 1

            gateway.pause()
            cluster.kill(*nodes)
            for node, directory in nodes.items():
                shutil.rmtree(directory)
                shutil.copytree(tmp_path / f"image-{node}", directory)
            cluster.start(*nodes)
            cluster.leader()
            addresses = list(cluster.addresses.values())
            with Client(addresses, cluster=cluster.name) as client, client.open_session("other") as session:
                # The new log must reach beyond the gateway's position, however many ticks the old one had.
                session.publish_many([b"another history"] * 2000)
            gateway.resume()
            assert gateway.wait() != ExitCode.OK
            expect(gateway.text().splitlines()[-1])

            gateway.again()
            gateway.wait_for_state("active")
            assert "lost the log" in gateway.text()
            assert gateway.snapshots_loaded() == 1
