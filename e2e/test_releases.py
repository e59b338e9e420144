"""The life of a user's own service: 1, 2, back, 3 with another dependency, back, 4, and the loss of its whole cluster.

Everything is real. Each version charges another amount, so the balance after each payment shows which code has
answered. `make soak` runs this test; `test_exchange.py` takes a promotion and a rollback in each run.
"""

import asyncio
import secrets
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from support.operator.bank_code import EXPECTED, OPENING, SPEC, Paid, Pay, write_bank

from e2e.canaries import STEP_S, canary_of, wait
from e2e.cluster import Provider
from e2e.images import build_all
from e2e.images.variants import write_variant
from e2e.namespaces import Namespace, new_namespace
from e2e.object_store import ObjectStorage
from e2e.operated_cluster import OperatedCluster, Resource, new_cluster
from e2e.plugin import new_administrator, run_plugin

pytestmark = [pytest.mark.soak, pytest.mark.usefixtures("operator")]

CODE: dict[int, dict[str, Any]] = {1: {}, 2: {"surcharge": 1}, 3: {"fee": 20}, 4: {"surcharge": 300}}
CENTS = 1000


class Bank:
    """The service, and the balance that it must have."""

    def __init__(self, cluster: OperatedCluster, balance: int) -> None:
        self.cluster, self.balance = cluster, balance
        self.resource = Resource(cluster.namespace, "statemachineservice", "bank")

    def apply(self, version: int, approval: str = "Automatic") -> None:
        """Apply the manifest of a version."""
        canary = {"minMessages": 0, "minSeconds": 1, "approval": approval, "expected": EXPECTED}
        code = {"image": f"localhost/bank:{version}", "version": version, "canary": canary}
        self.resource.apply(SPEC | code | {"resources": {"cpu": "200m", "memory": "256Mi"}})

    def reaches(self, phase: str) -> None:
        """Wait for a phase of the version in the resource."""
        wait(self.resource, phase, lambda: canary_of(self.resource).get("phase") == phase)

    def answers(self, version: int) -> None:
        """Wait until only the image of one version runs, and check a payment against the rules of that version."""

        def look() -> bool:
            status, pods = self.resource.status(), self._pods()
            images = [one["image"].partition("@")[0] for pod in pods for one in pod["containers"]]
            is_active = status.get("active", {}).get("version") == version and status["phase"] == "Ready"
            return is_active and images == [f"localhost/bank:{version}"] * 2

        wait(self.resource, f"only version {version} runs, and answers", look)
        assert not any("initContainers" in pod for pod in self._pods())
        self.balance -= CENTS + sum(CODE[version].values())
        assert asyncio.run(self._pay()) == self.balance

    def _pods(self) -> list[dict[str, Any]]:
        namespace = self.cluster.namespace
        found = namespace.kubectl.get(
            "pods", "--namespace", namespace.name, "-l", "sequencer.dev/service=bank"
        )
        return [one["spec"] for one in found["items"]]

    async def _pay(self) -> int:
        async with self.cluster.client() as client:
            session = await client.open_session(f"pay-{secrets.token_hex(4)}")
            return (await session.call("bank", Pay(CENTS), Paid, timeout_s=STEP_S)).balance


def test_a_service_outlives_its_releases_and_its_cluster(
    namespace: Namespace,
    storage: ObjectStorage,
    provider: Provider,
    tmp_path: Path,
    say: Callable[[str], None],
) -> None:
    load_images(provider)
    storage.grant(namespace)
    lost = new_cluster(namespace, replicas=1, backup=storage.backup, deletionPolicy="SnapshotThenDelete")
    bank, administrator = Bank(lost, OPENING), new_administrator(namespace, tmp_path)

    def plugin(command: str) -> None:
        say(run_plugin(namespace, command, "bank", kubeconfig=administrator))

    bank.apply(1)
    bank.answers(1)
    bank.apply(2)
    bank.answers(2)
    say("version 2 answers; reverting its manifest")
    bank.apply(1)
    bank.answers(1)
    bank.apply(2)
    bank.reaches("Withdrawn")

    bank.apply(3, "Manual")
    bank.reaches("AwaitingApproval")
    plugin("canary")
    plugin("approve")
    bank.answers(3)
    plugin("rollback")
    bank.answers(1)
    assert namespace.run("get", "sms", "bank", "--no-headers").split()[5:7] == ["1", "3"]

    bank.apply(4)
    bank.answers(4)
    namespace.run("create", "job", "now", "--from=cronjob/bank-drill")
    namespace.run("wait", "--for=condition=complete", "job/now", f"--timeout={STEP_S:.0f}s")
    lost.resource.wait_for_condition("BackupReady", "True")
    say("version 4 answers; deleting the service and its cluster with all data")
    bank.resource.delete()
    lost.resource.delete()

    with new_namespace(namespace.kubectl) as elsewhere:
        storage.grant(elsewhere)
        found = new_cluster(
            elsewhere, replicas=1, backup=storage.backup, bootstrap={"restore": {"cluster": lost.name}}
        )
        bank = Bank(found, bank.balance)
        bank.apply(4)
        bank.answers(4)
        found.resource.wait_for_condition("BackupReady", "True")
        bank.apply(2)
        bank.reaches("Withdrawn")


def load_images(provider: Provider) -> None:
    """Load an image of each version onto all Kubernetes nodes."""
    node = build_all(["sequencer-node"], print)["sequencer-node"]
    for version, code in CODE.items():
        with tempfile.TemporaryDirectory() as folder:
            archive = Path(folder) / "image.tar"
            write_variant(
                node, write_bank(Path(folder) / "code", **code), f"localhost/bank:{version}", archive
            )
            provider.load(archive)
