"""The operator's verdicts on real replicas, and the commands that its conditions name.

Input: three nodes with TLS, and a service that stops at a message. The commands run through `kubectl
sequencer`; see `plugin_stage`. Checked: the advice gets the service going again.
"""

import asyncio
import re
import ssl
import subprocess
from dataclasses import replace

import aiohttp
from sequencer_operator.node_admin import NodeAdmin
from sequencer_operator.plan.cluster.health import committed
from sequencer_operator.plan.facts import Identity
from support.machines.services import POISON
from support.operator.plugin_stage import plugin_stage
from support.operator.versions import LOG, among, condition, running
from support.operator.world import World, spec
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.secure_cluster import SecureCluster
from support.processes.services import Asker, ReplicaProcess

(ONE,) = running(1).values()


def ask_as_operator(cluster, request):
    """Send a request with the operator's client and certificate."""
    folder = cluster.certificates.directory / "operator"
    context = ssl.create_default_context(cafile=folder / "ca.crt")
    context.load_cert_chain(folder / "tls.crt", folder / "tls.key")

    async def send():
        async with aiohttp.ClientSession() as session:
            return await request(
                NodeAdmin(session, (("https", {"ssl": context, "server_hostname": "members.test"}),))
            )

    return asyncio.run(send())


def read_nodes(cluster):
    addresses = {node: config.admin for node, config in cluster.configs.items()}
    return ask_as_operator(cluster, lambda admin: admin.read_all(addresses, ""))


def observe(cluster, version, *sets):
    """Return the facts of the service, with what the real leader says."""
    leader = read_nodes(cluster)[cluster.leader()]
    return replace(
        among(version, *sets, log=LOG),
        log=leader.services[0],
        leader=leader.id,
        identity=Identity(cluster=cluster.name, members=()),
    )


def test_the_advice_for_a_stopped_service_works_from_outside_kubernetes(tmp_path, monkeypatch):
    (folder := tmp_path / "kubernetes").mkdir()
    (nodes := tmp_path / "nodes").mkdir()
    with (
        plugin_stage(folder) as stage,
        SecureCluster(nodes, "[identities.members]\nadminister = true") as cluster,
    ):
        monkeypatch.setenv("SEQUENCER_TLS_DIR", str(cluster.certificates.directory / "operator"))
        stage.add_nodes(cluster)
        stage.add_service("till", {})

        def shell(commands):
            script = commands.replace("--namespace bank", "--namespace trading")
            done = subprocess.run(
                ["/bin/sh", "-ec", script],
                env=stage.environment,
                capture_output=True,
                text=True,
                timeout=WAIT_S,
                check=False,
            )
            assert done.returncode == 0, done.stderr

        def stop():
            """Publish a poison message and another one, and return the condition."""
            before = asker.positions.get(POISON)
            asker.ask(1, POISON)
            asker.ask(1)
            asker.until(lambda: asker.positions.get(POISON) != before, "the poison in the log")
            wait_for(lambda: observe(cluster, 1, ONE).log.halt, "the halt")
            return condition(observe(cluster, 1, ONE), "Ready")

        asker = Asker(cluster, "till")
        with ReplicaProcess(cluster, "till", 0):
            asker.begin()
            ready = stop()
            assert ready.reason == "Stopped"
            assert re.search(rf"\b{asker.positions[POISON]}\b", ready.message.partition("`")[0])
            assert (
                committed(replace(World(spec()).facts(), nodes=read_nodes(cluster))) > asker.answers[0][1].at
            )
            shell(re.findall("`(kubectl [^`]*)`", ready.message)[-1])
            asker.until(lambda: len(asker.answers) == 2, "the answer behind the skipped message")
