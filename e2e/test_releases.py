"""Releases of a user's own service: promotions and rollbacks of every kind, halts, and the loss of its whole cluster.

Everything is real. `make soak` runs these tests; `test_exchange.py` takes a promotion and a rollback in each run.
"""

import asyncio
import json
import re
import shlex
from collections.abc import Callable
from pathlib import Path

import pytest
from sequencer.service.echo import ECHO_COUNT, ECHO_MESSAGE, EchoAnswer, EchoCount, EchoCounted, EchoMessage
from support.operator.bank_code import OPENING, POISON, SPEC

from e2e.bank import SMALL, Bank, bank_image, cost, load_banks
from e2e.canaries import STEP_S, active_in, wait
from e2e.cluster import Provider
from e2e.images import image_named
from e2e.namespaces import Namespace, new_namespace
from e2e.object_store import ObjectStorage
from e2e.operated_cluster import Resource, new_cluster
from e2e.plugin import new_administrator, run_plugin

pytestmark = [pytest.mark.soak, pytest.mark.usefixtures("operator")]


def test_a_service_outlives_its_releases_and_its_cluster(
    namespace: Namespace,
    storage: ObjectStorage,
    provider: Provider,
    tmp_path: Path,
    say: Callable[[str], None],
) -> None:
    load_banks(provider, 1, 2, 3, 4)
    storage.grant(namespace)
    lost = new_cluster(namespace, replicas=1, backup=storage.backup, deletionPolicy="SnapshotThenDelete")
    bank, administrator = Bank(lost), new_administrator(namespace, tmp_path)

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

    bank.apply(3, approval="Manual")
    bank.reaches("AwaitingApproval")
    plugin("canary")
    plugin("approve")
    bank.answers(3)
    plugin("rollback")
    bank.answers(1)
    assert namespace.run("get", "sms", "bank", "--no-headers").split()[5:7] == ["1", "3"]

    bank.apply(4)
    bank.answers(4)
    assert not any("initContainers" in pod for pod in bank.pods())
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


def test_the_advice_of_a_halted_service_works_from_a_laptop(namespace, provider, tmp_path):
    load_banks(provider, 1, 5, 6)
    bank, administrator = Bank(new_cluster(namespace, replicas=1)), new_administrator(namespace, tmp_path)

    def follow(message, command):
        assert re.search(r"position \d+: .*ValueError: «…»", message)
        (advice,) = re.findall(rf"`kubectl sequencer ({command} [^`]*)`", message)
        run_plugin(namespace, *shlex.split(advice), kubeconfig=administrator)

    bank.apply(1)
    bank.answers(1)
    bank.apply(5)
    bank.answers(5)
    follow(bank.halt(), "rollback")
    bank.balance -= cost(1, POISON)
    bank.answers(1)
    bank.apply(6)
    bank.answers(6)
    follow(bank.halt(), "service skip")
    bank.answers(6)


def test_a_wrong_fee_is_repaired_by_the_active_version_or_by_its_canary(namespace, provider, tmp_path):
    load_banks(provider, 1, 2, 4)
    bank, administrator = Bank(new_cluster(namespace, replicas=1)), new_administrator(namespace, tmp_path)
    bank.apply(1)
    bank.answers(1)
    bank.apply(2)
    bank.answers(2)
    run_plugin(namespace, "rollback", "bank", kubeconfig=administrator)
    bank.answers(1)
    run_plugin(namespace, "repair", "bank", "--accept", "epoch-2", kubeconfig=administrator)
    bank.balance = OPENING - 3 * cost(1)
    bank.answers(1)

    bank.apply(4, approval="Manual")
    bank.reaches("AwaitingApproval")
    run_plugin(namespace, "repair", "bank", "--version=4", "--accept=epoch-4", kubeconfig=administrator)
    bank.balance = OPENING - 3 * cost(1) - cost(4)
    bank.answers(4)
    namespace.run("delete", "pods", "--selector=sequencer.dev/service=bank")
    bank.answers(4)


def test_a_service_in_rust_keeps_its_state_in_both_directions(namespace):
    cluster, echo = new_cluster(namespace, replicas=1), Resource(namespace, "statemachineservice", "echo")
    spec = SMALL | {
        "clusterRef": "main",
        "image": image_named("sequencer-node").reference,
        "entrypoints": ["sequencer.service.native:Echo"],
        "clientSchemas": [ECHO_MESSAGE, ECHO_COUNT],
        "canary": {"minMessages": 0, "minSeconds": 1, "approval": "Automatic"},
    }

    async def count_after_one_more():
        async with cluster.client() as client:
            session = await client.open_session("echoes")
            await session.call("echo", EchoMessage(b"one"), EchoAnswer, timeout_s=STEP_S)
            return (await client.query("echo", EchoCount(), EchoCounted, timeout_s=STEP_S)).value.count

    for count, version in enumerate((1, 2, 1), 1):
        echo.apply(spec | {"version": version})
        wait(echo, f"version {version} answers", lambda wanted=version: active_in(echo) == wanted)
        echo.wait_for("Ready")
        assert asyncio.run(count_after_one_more()) == count


def test_a_canary_makes_way_for_an_active_replica(
    namespace: Namespace, provider: Provider, kube_nodes
) -> None:
    load_banks(provider, 1, 2)
    bank, node = Bank(new_cluster(namespace, replicas=1)), kube_nodes[0].name
    free = namespace.run("get", "node", node, "--output=jsonpath={.status.allocatable.memory}")
    # The Kubernetes node has room for two replicas.
    crowded = {
        "resources": {"cpu": "100m", "memory": f"{int(free.removesuffix('Ki')) * 36 // 100 // 1024}Mi"},
        "placement": {"nodeSelector": {"kubernetes.io/hostname": node}},
    }
    bank.resource.apply(SPEC | crowded | {"image": bank_image(1), "version": 1})
    bank.answers(1)
    bank.resource.patch({"image": bank_image(2), "version": 2})
    wait(bank.resource, "the pods of the new version wait", lambda: len(bank.pods()) == 4)
    evicted, trial = namespace.pod_uid("bank-0"), ("bank-v2-64", "bank-v2-65")
    waiting = [namespace.pod_uid(pod) for pod in trial]
    namespace.run("delete", "pod", "bank-0")

    def is_back() -> bool:
        return (
            "bank-0" in namespace.ready_pods("sequencer.dev/service=bank")
            and namespace.pod_uid("bank-0") != evicted
        )

    wait(bank.resource, "the active replica is back", is_back)
    assert [namespace.pod_uid(pod) for pod in trial] != waiting, "no pod on trial has taken the room"


def test_a_canary_makes_way_under_a_quota(namespace: Namespace, provider: Provider) -> None:
    def ready() -> set[str]:
        return namespace.ready_pods("sequencer.dev/service=bank")

    def limit(pods: int) -> None:
        namespace.run("patch", "quota", "room", "--patch", json.dumps({"spec": {"hard": {"pods": pods}}}))
        namespace.run("wait", "quota/room", f"--for=jsonpath={{.status.hard.pods}}={pods}", "--timeout=60s")

    load_banks(provider, 1, 2)
    bank, active = Bank(new_cluster(namespace, replicas=1)), {"bank-0", "bank-1"}
    namespace.run("create", "quota", "room", "--hard=pods=5")
    bank.apply(1)
    bank.answers(1)
    bank.apply(2, approval="Manual")
    bank.reaches("AwaitingApproval")

    # The quota is full without the evicted replica, as if a pod on trial had taken its room.
    limit(4)
    evicted = namespace.pod_uid("bank-0")
    namespace.run("delete", "pod", "bank-0")
    wait(bank.resource, "it is back", lambda: namespace.pod_uid("bank-0") != evicted and active <= ready())
    wait(bank.resource, "the trial gets the rest", lambda: len(bank.pods()) == 3)
    wait(
        bank.resource,
        "the status says so",
        lambda: "quota" in bank.resource.condition("Stalled").get("message", ""),
    )

    # Nor does a new image of the active version get the room of a replica.
    limit(3)
    before = [namespace.pod_uid(pod) for pod in sorted(active)]
    bank.resource.patch({"version": 1})
    wait(
        bank.resource,
        "the image waits",
        lambda: bank.resource.condition("Ready")["reason"] == "QuotaExceeded",
    )
    assert [namespace.pod_uid(pod) for pod in sorted(active)] == before

    limit(5)
    bank.apply(2)
    bank.answers(2)
