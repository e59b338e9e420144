"""Tests the loss of a whole cluster with all its data, and its restore from object storage.

The S3 server, the operator and the members are real. The test checks the conditions about the copies, that a new
cluster waits beside the backup, and that every acknowledged message is in the restored log. Before the loss, two
services and a reader are deployed together.
"""

import asyncio
import json
from collections.abc import Callable

import pytest
from support.operator.bank_code import AUDIT, OPENING, REPORT, SPEC, TOGETHER
from support.processes.load import Load

from e2e.bank import SMALL, Bank, cost, load_banks
from e2e.cluster import Provider, until
from e2e.namespaces import POD_WAIT_S, Namespace
from e2e.object_store import SECRET, ObjectStorage
from e2e.operated_cluster import KIND, OperatedCluster, Resource, apply_cluster, new_cluster

pytestmark = pytest.mark.usefixtures("operator")

ROWS = """
import sqlite3
database = sqlite3.connect("/var/lib/sequencer/state/projection.db")
has_table = database.execute("SELECT 1 FROM sqlite_master WHERE name = 'counted'").fetchall()
print(has_table and database.execute("SELECT * FROM counted").fetchall())
"""


def test_a_lost_cluster_is_restored_with_every_acknowledged_message(
    namespace: Namespace, storage: ObjectStorage, provider: Provider
) -> None:
    load_banks(provider, 1)
    storage.grant(namespace)
    bank = deploy(namespace, "bank", SPEC)
    report = deploy(namespace, "report", REPORT | {"deletionPolicy": "Delete"})
    # `test_exchange.py` restores three members.
    lost = new_cluster(namespace, replicas=1, backup=storage.backup, deletionPolicy="SnapshotThenDelete")
    check_application(lost, bank, report)
    with Load(lost, rate_per_s=100, client=lost.client) as load:
        lost.resource.wait_for_condition("BackupReady", "True")
        load.finish("while the log is copied", with_others=True)
    # The operator deletes the data as soon as all of it is stored.
    lost.resource.delete()
    new = apply_cluster(namespace, "found", replicas=1, backup=storage.backup)
    wait(new, "the backup is found", lambda: new.condition("Ready").get("reason") == "BackupFound")
    assert lost.name in new.condition("Ready")["message"]
    assert not namespace.pod_uid("found-1-0")
    restore = {"restore": {"cluster": lost.name}}
    found = new_cluster(
        namespace,
        "found",
        replicas=1,
        backup=storage.backup,
        bootstrap=restore,
    )
    assert found.name != lost.name
    # The sessions continue, so no client sends a message a second time, and none is missing.
    assert asyncio.run(last_sequences(found, len(load.publishers))) == {
        one.told.publisher: one.told.published for one in load.publishers
    }
    found.resource.wait_for_condition("BackupReady", "True")
    report = deploy(namespace, "report", REPORT | {"clusterRef": "found", "replicas": 0, "startsWith": None})
    assert report.wait_for_condition("KeepingUp", "False")["reason"] == "ReaderOff"


def deploy(namespace: Namespace, name: str, spec: dict) -> Resource:
    """Apply a part of the application, with one pod."""
    resource = Resource(namespace, "statemachineservice", name)
    resource.apply(SMALL | TOGETHER | {"image": "localhost/bank:1", "replicas": 1} | spec)
    return resource


def check_application(cluster: OperatedCluster, bank: Resource, report: Resource) -> None:
    """A service that comes late counts an earlier payment, the reader stores that, and its deletion ends its hold."""
    namespace = cluster.namespace
    bank.wait_for("Ready", limit_s=2 * POD_WAIT_S)
    assert asyncio.run(Bank(cluster).pay()) == OPENING - cost(1)
    audit = deploy(namespace, "audit", AUDIT)
    for one in (audit, report):
        one.wait_for("Ready", limit_s=2 * POD_WAIT_S)
    report.wait_for_condition("KeepingUp", "True")
    rows = ("exec", "report-0", "--", "python", "-c", ROWS)
    wait(report, "the row", lambda: namespace.run(*rows).strip() == str([(1, OPENING - cost(1))]))
    assert [one.name for one in cluster.admin(1).status().readers] == ["report"]
    namespace.run("delete", "statemachineservices", "--all", "--wait=false")
    wait(report, "the deletion", lambda: not report.is_there())
    assert not cluster.admin(1).status().readers


@pytest.mark.soak
def test_a_living_cluster_is_replaced_and_a_later_member_needs_no_store(
    namespace: Namespace, storage: ObjectStorage
) -> None:
    storage.grant(namespace)
    old = new_cluster(namespace, replicas=1, backup=storage.backup)
    with Load(old, rate_per_s=100, client=old.client) as load:
        old.resource.wait_for_condition("BackupReady", "True")
        load.finish("before the replacement")
    restore = {"restore": {"cluster": old.name, "replace": True}}
    new = new_cluster(namespace, "next", replicas=1, backup=storage.backup, bootstrap=restore)
    assert old.resource.wait_for_condition("Available", "False")["reason"] == "Replaced"
    assert new.resource.condition("Restored")["status"] == "True"
    assert asyncio.run(last_sequences(new, len(load.publishers))) == {
        one.told.publisher: one.told.published for one in load.publishers
    }
    namespace.run("delete", "secret", SECRET)
    new.resource.patch({"replicas": 3})
    wait(new.resource, "three members", lambda: new.resource.status().get("ready") == "3/3")


@pytest.mark.soak
def test_after_the_loss_of_all_disks_the_cluster_is_restored_under_its_name_and_its_service_follows(
    namespace: Namespace, storage: ObjectStorage, provider: Provider
) -> None:
    load_banks(provider, 1)
    storage.grant(namespace)
    lost = new_cluster(namespace, replicas=1, backup=storage.backup)
    bank, resource = Bank(lost), lost.resource
    bank.apply(1)
    bank.answers(1)
    resource.wait_for_condition("BackupReady", "True")
    storage.wait_for_log(namespace, "main", lost.wait_until_all_agree())
    storage.wipe_data(lost.name, list(lost.kube_nodes.values()))
    namespace.run("delete", "pod", lost.pod(1), "--wait=false")
    wait(resource, "the loss", lambda: resource.condition("QuorumLost").get("reason") == "DataLost")
    assert lost.name in resource.condition("QuorumLost")["message"]

    spec = json.loads(namespace.run("get", KIND, "main", "--output=json"))["spec"]
    resource.delete()
    resource.apply(spec | {"bootstrap": {"restore": {"cluster": lost.name, "replace": True}}})
    wait(resource, "the wait", lambda: resource.condition("Restored").get("reason") == "WaitingForOldCluster")
    resource.patch({"bootstrap": {"restore": {"assumeDead": True}}})
    resource.wait_for("Ready")
    found = OperatedCluster(namespace, "main")
    assert found.name != lost.name
    Bank(found, bank.balance).answers(1)
    resource.wait_for_condition("BackupReady", "True")


@pytest.mark.soak
def test_corrected_credentials_reach_all_pods_and_a_removed_backup_holds_no_log(
    namespace: Namespace, storage: ObjectStorage, provider: Provider
) -> None:
    load_banks(provider, 1)
    storage.grant(namespace)
    cluster = new_cluster(namespace, replicas=1, backup=storage.backup, upgrade={"finalizeAfterSeconds": 0})
    bank, resource = Bank(cluster), cluster.resource
    bank.apply(1)
    bank.answers(1)
    pods = ("main-backup-0", "bank-0", "bank-1")
    member, before = cluster.uids(), {pod: namespace.pod_uid(pod) for pod in pods}
    namespace.run(
        "patch", "secret", SECRET, "--patch", json.dumps({"stringData": {"AWS_REGION": "us-east-1"}})
    )
    wait(resource, "new pods", lambda: all(namespace.pod_uid(pod) not in ("", before[pod]) for pod in pods))
    bank.answers(1)
    resource.wait_for_condition("BackupReady", "True")

    bank.resource.wait_for_condition("SnapshotsStored", "True")

    def archived() -> int | None:
        return cluster.admin(1).status().retention.archived

    assert archived() is not None
    resource.patch({"backup": None})
    wait(resource, "no hold", lambda: archived() is None and "backup" not in resource.status())
    assert cluster.uids() == member


def wait(resource: Resource, what: str, look: Callable[[], bool]) -> None:
    """Wait for a step of the operator."""
    where = f"See `kubectl --namespace {resource.namespace.name} describe {resource.kind} {resource.name}`."
    until(what, look, limit_s=2 * POD_WAIT_S, look=where)


async def last_sequences(cluster: OperatedCluster, count: int) -> dict[int, int]:
    """Return the number of the last message in the log, for each publisher."""
    async with cluster.client() as client:
        sessions = {number: await client.open_session(f"publisher-{number}") for number in range(count)}
        return {number: session.last_sequence for number, session in sessions.items()}
