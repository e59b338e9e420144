"""The README's code and manifests, unchanged, keep exact books through the loss of a zone and of their namespace.

An operator that is limited to namespaces runs a cluster on volumes there, and has no rights elsewhere.
"""

import asyncio
import secrets

import pytest
from msgspec import Struct
from sequencer.state_machine import message
from support.shown_output import blocks

from e2e.canaries import STEP_S
from e2e.cluster import ClusterError, until
from e2e.images.variants import load_variant
from e2e.installation import NAMESPACE
from e2e.namespaces import POD_WAIT_S, new_namespace
from e2e.operated_cluster import OperatedCluster, apply_cluster, new_cluster, new_echo
from e2e.plugin import run_plugin

pytestmark = [pytest.mark.soak, pytest.mark.alone]

ZONE = "topology.kubernetes.io/zone"


@message(schema=101)
class Deposit(Struct, frozen=True):
    cents: int


@message(schema=102)
class Balance(Struct, frozen=True):
    cents: int


def of_readme(language):
    return next(one.text for one in blocks("README.md") if one.language == language)


@pytest.mark.usefixtures("operator")
def test_the_readme_survives_the_loss_of_a_zone_and_of_its_namespace(
    namespace, provider, first_nodes, tmp_path
):
    balances = []

    def apply():
        namespace.apply(of_readme("yaml"))
        wait_until_ready()
        return OperatedCluster(namespace, "main")

    def wait_until_ready():
        words = ("wait", "--for=condition=Ready", "seq/main", "sms/bank", "--timeout=5m")
        namespace.kubectl.run("--namespace", namespace.name, *words, limit_s=4 * POD_WAIT_S)

    async def deposit_during(step=lambda: None):
        """Deposit single cents from before a step until 20 answers after it."""
        async with cluster.client() as client:
            session = await client.open_session(f"desk-{secrets.token_hex(4)}")

            async def deposit():
                balances.append((await session.call("bank", Deposit(1), Balance, timeout_s=STEP_S)).cents)

            await deposit()
            running = asyncio.ensure_future(asyncio.to_thread(step))
            while not running.done():
                await deposit()
            await running
            for _ in range(20):
                await deposit()

    def zones(selector):
        nodes = namespace.run("get", "pods", "--selector", selector, "--output=jsonpath={..spec.nodeName}")
        return [zone_of[one] for one in nodes.split()]

    (tmp_path / "bank.py").write_text(of_readme("python"))
    load_variant(provider, "sequencer-node", "registry.example.com/bank:1", tmp_path)
    nodes = namespace.kubectl.get("nodes")["items"]
    zone_of = {one["metadata"]["name"]: one["metadata"]["labels"].get(ZONE) for one in nodes}
    cluster = apply()
    assert len(set(zones("sequencer.dev/part=member"))) == 3
    replicas = set(zones("sequencer.dev/service=bank"))
    assert len(replicas) == 2

    # The zone that is lost has the leader and a replica.
    member = next(one for one, node in cluster.kube_nodes.items() if zone_of[node] in replicas)
    if cluster.leader() != member:
        run_plugin(namespace, "leader", "transfer", str(member))
    lost = [
        one.number
        for name, one in first_nodes.items()
        if zone_of[name] == zone_of[cluster.kube_nodes[member]]
    ]
    try:
        asyncio.run(deposit_during(lambda: [provider.kill_node(one) for one in lost]))
    finally:
        for one in lost:
            provider.start_node(one)
    cluster.wait_until_all_agree()
    wait_until_ready()
    asyncio.run(deposit_during())

    namespace.kubectl.run("delete", "namespace", namespace.name, limit_s=3 * POD_WAIT_S)
    namespace.kubectl.run("create", "namespace", namespace.name)
    before, cluster = cluster.name, apply()
    asyncio.run(deposit_during())
    assert (cluster.name, balances) == (before, list(range(1, len(balances) + 1)))


def test_an_operator_with_namespaces_serves_only_these(namespace, operator):
    def may_read_secrets(place):
        user = f"--as=system:serviceaccount:{NAMESPACE}:sequencer-operator"
        try:
            place.run("get", "secret", "none", "--ignore-not-found", user)
        except ClusterError as error:
            if "Forbidden" not in str(error):
                raise
            return False
        return True

    try:
        operator.upgrade(namespaces=f"{{{namespace.name}}}")
        # An operator of the previous settings may still be ending.
        until(
            "only limited operators run",
            lambda: len(operator.namespace.run("get", "pods", "--output=name").split()) == 2,
            limit_s=POD_WAIT_S,
            look="See the pods of the operator.",
        )
        with new_namespace(namespace.kubectl) as other:
            ignored = apply_cluster(other, "main", replicas=1)
            cluster = new_cluster(namespace, replicas=1, storage={}, deletionPolicy="Delete")
            new_echo(namespace).delete()
            assert may_read_secrets(namespace) and not may_read_secrets(other)
            assert "conditions" not in ignored.status()
        volume = namespace.run("get", "pvc", "data-main-1-0", "--output=jsonpath={.spec.volumeName}")
        assert namespace.kubectl.get("pv", volume)["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
        operator.namespace.run("get", "configmap", f"record.{namespace.name}.main")
        namespace.run("annotate", "seq", "main", "sequencer.dev/confirm-delete=main")
        cluster.resource.delete()
        namespace.kubectl.run("wait", "--for=delete", f"pv/{volume}", "--timeout=50s")
    finally:
        operator.upgrade()
