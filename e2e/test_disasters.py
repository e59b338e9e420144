"""Follows the runbooks of docs/guides/disasters.md on Kubernetes, with the commands of the page.

Everything is real. The page's service `accounts` is `bank` here. `make soak` runs these tests.
"""

import base64
import json
import shlex
from contextlib import suppress

import pytest
import yaml
from sequencer.object_store import new_key
from support.operator.bank_code import OPENING
from support.runbooks import commands, manifest_lines

from e2e.bank import Bank, cost, load_banks
from e2e.cluster import ClusterError, until
from e2e.namespaces import POD_WAIT_S
from e2e.object_store import SECRET, ObjectStorage
from e2e.operated_cluster import KIND, OperatedCluster, new_cluster
from e2e.plugin import run_line, run_plugin

pytestmark = [pytest.mark.soak, pytest.mark.usefixtures("operator")]
COMMANDS = commands(on_kubernetes=True)
PODS = ("main-backup-0", "bank-0", "bank-1")


class Case:
    """A cluster with a backup in a folder of its own, and a bank that has made one payment."""

    def __init__(self, namespace, storage, folder, members=1):
        self.namespace, self.folder = namespace, folder
        storage.grant(namespace)
        backup = storage.backup | {"stores": [own_folder(storage, namespace)]}
        upgrade = {"finalizeAfterSeconds": 0}
        self.bank = Bank(new_cluster(namespace, replicas=members, backup=backup, upgrade=upgrade))
        self.resource = self.bank.cluster.resource
        self.spec = json.loads(namespace.run("get", KIND, "main", "--output=json"))["spec"]
        self.bank.apply(1)
        self.bank.answers(1)
        self.resource.wait_for_condition("BackupReady", "True")

    def run(self, line):
        return run_line(self.namespace, line.replace(" accounts", " bank"), self.folder)

    def repeat(self, line, holds=lambda _output: True):
        said = [""]

        def look():
            try:
                said[0] = self.run(line)
            except ClusterError as error:
                said[0] = str(error)
                return False
            return holds(said[0])

        try:
            self.wait(line, look)
        except ClusterError as error:
            error.add_note(said[0])
            raise

    def wait(self, what, look):
        until(what, look, limit_s=2 * POD_WAIT_S, look=f"See the namespace {self.namespace.name}.")

    def write_manifest(self, **changes):
        head = {
            "apiVersion": "sequencer.dev/v1alpha1",
            "kind": "SequencerCluster",
            "metadata": {"name": "main"},
        }
        (self.folder / "main.yaml").write_text(json.dumps(head | {"spec": self.spec | changes}))

    def wait_for_new_pods(self, change):
        before = {pod: self.namespace.pod_uid(pod) for pod in PODS}
        change()
        self.wait(
            "new pods", lambda: all(self.namespace.pod_uid(pod) not in ("", before[pod]) for pod in PODS)
        )

    def lose_disks(self, storage, *members):
        cluster = self.bank.cluster
        storage.wipe_data(cluster.name, [cluster.kube_nodes[member] for member in members])
        self.namespace.run("delete", "pod", *map(cluster.pod, members), "--wait=false")

    def restore(self, at="latest"):
        show, delete, apply, wait = COMMANDS["Restore on Kubernetes"]
        lines = yaml.safe_load(manifest_lines("Restore on Kubernetes"))
        lines["bootstrap"]["restore"] |= {"cluster": self.run(show), "at": at}
        self.run(delete)
        self.write_manifest(**lines)
        self.run(apply)
        self.run(wait)
        self.resource.wait_for("Ready")
        self.bank = Bank(OperatedCluster(self.namespace, "main"), self.bank.balance)

    def check_the_result(self, version=1):
        self.bank.answers(version)
        for line in COMMANDS["Check the result"]:
            self.repeat(line)


def own_folder(storage, namespace):
    return storage.backup["stores"][0].replace("?", f"/{namespace.name}?", 1)


def test_one_disk_and_then_two(namespace, storage, provider, tmp_path):
    load_banks(provider, 1)
    case = Case(namespace, storage, tmp_path, members=3)
    # Otherwise the operator would be faster than the runbook; `test_machines.py` covers that.
    case.resource.patch({"placement": {"replaceLost": False}})
    case.lose_disks(storage, 3)
    case.wait("the loss", lambda: case.resource.status().get("ready") == "2/3")
    (replace,) = COMMANDS["One disk"]
    case.run(f"{replace} --yes")
    case.wait("member 4", lambda: [one["id"] for one in case.resource.status()["members"]] == [1, 2, 4])
    case.resource.wait_for("Ready")
    case.bank = Bank(OperatedCluster(namespace, "main"), case.bank.balance)
    case.check_the_result()

    case.bank.answers(1)
    case.bank.cluster.wait_until_all_agree()
    case.lose_disks(storage, 1, 2)
    case.wait("the loss", lambda: case.resource.condition("QuorumLost").get("reason") == "DataLost")
    case.wait("the advice", lambda: "bootstrap.restore" in case.resource.condition("QuorumLost")["message"])
    case.restore()
    case.check_the_result()


def test_the_store(namespace, storage, provider, tmp_path):
    load_banks(provider, 1)
    lost = ObjectStorage(namespace.kubectl, f"{namespace.name}-lost")
    try:
        case = Case(namespace, lost, tmp_path)
        lost.namespace.run("delete", "pod", "s3", "--grace-period=1")
    finally:
        with suppress(ClusterError):
            lost.delete()
    snapshot, upload, apply = COMMANDS["The store"]
    new = own_folder(storage, namespace)
    data = namespace.kubectl.get("secret", SECRET, "--namespace", storage.namespace.name)["data"]
    namespace.apply(
        json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "new"}, "data": data})
    )
    credentials = " ".join(f"{name}={base64.b64decode(value).decode()}" for name, value in data.items())
    case.run(snapshot)
    case.repeat(f"NEW={shlex.quote(new)}; {upload.replace(' -- ', f' -- env {credentials} ')}")
    case.write_manifest(backup=case.spec["backup"] | {"stores": [new], "credentialsSecret": "new"})
    case.wait_for_new_pods(lambda: case.run(apply))
    assert "snapshot loaded" in namespace.run("logs", "bank-1")
    case.check_the_result()
    case.wait("one hold", lambda: len(case.bank.cluster.status(1).retention.stores) == 1)


def test_a_key(namespace, storage, provider, tmp_path):
    load_banks(provider, 1)
    case, old, new = Case(namespace, storage, tmp_path), new_key(), new_key()

    def use(keys):
        patch = json.dumps({"stringData": {"SEQUENCER_STORE_KEY": keys}})
        case.wait_for_new_pods(lambda: namespace.run("patch", "secret", SECRET, "--patch", patch))
        case.bank.answers(1)

    use(old)
    case.check_the_result()
    case.repeat(*COMMANDS["The key is lost"], lambda said: said == old)
    use(f"{new} {old}")
    for line in COMMANDS["The key has leaked"]:
        case.run(line)
    use(new)
    case.check_the_result()


def test_a_wrong_deployment(namespace, storage, provider, tmp_path):
    load_banks(provider, 1, 3)
    case = Case(namespace, storage, tmp_path)
    before = case.bank.balance
    case.bank.apply(3)
    case.bank.answers(3)
    rollback, history = COMMANDS["Go back in time"]
    case.run(rollback)
    case.bank.answers(1)
    point = next(one["at"] for one in json.loads(case.run(history)) if one["version"] == 3)

    # All three payments stay, by the rules of the correct code.
    run_plugin(namespace, "repair", "bank", "--accept", "epoch-2")
    case.bank.balance = OPENING - 3 * cost(1)
    case.bank.apply(1)
    case.check_the_result()

    case.bank.resource.delete()
    case.restore(at=str(point))
    case.bank.balance = before
    case.bank.apply(1)
    case.check_the_result()
