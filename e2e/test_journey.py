"""The journey of a user: install the latest release, apply its manifests, upgrade, promote a canary, and restore.

Everything is real. The upgrade follows docs/guides/upgrades.md, with the operator first. Until the loss of the cluster,
clients publish and pay all the time: no request may fail, and each must be booked once.
"""

import json
from contextlib import ExitStack

import pytest
import yaml
from released.programs import unpack_programs
from sequencer import _native
from support.fakes.kubernetes_api import merged
from support.processes.load import Load

from e2e import bank as banks
from e2e.canaries import wait
from e2e.faulty_nodes import load_released, released_operator
from e2e.namespaces import POD_WAIT_S
from e2e.operated_cluster import KIND, SMALL, OperatedCluster, Resource, new_cluster
from e2e.plugin import run_plugin

pytestmark = pytest.mark.alone


def test_install_apply_upgrade_promote_and_restore(namespace, storage, provider, operator, tmp_path, say):
    manifests, resource = unpack_programs(tmp_path) / "manifests", Resource(namespace, KIND, "main")

    def apply(name, spec):
        manifest = yaml.safe_load((manifests / name).read_text(encoding="utf-8"))
        namespace.apply(json.dumps(merged(manifest, {"spec": spec})))

    def pods():
        return namespace.run("get", "pods", "--output=jsonpath={.items[*].metadata.uid}").split()

    storage.grant(namespace)
    banks.load_banks(provider, 1, is_released=True)
    banks.load_banks(provider, 2)
    with ExitStack() as traffic:
        say("installing the latest release, and applying its manifests")
        with released_operator(provider, operator):
            own = {
                "image": load_released(provider),
                "backup": storage.backup,
                "deletionPolicy": "SnapshotThenDelete",
                "storage": None,
            }
            apply("minimal.yaml", SMALL | own)
            first = {"image": banks.bank_image(1, is_released=True), "version": 1, "canary": None}
            apply("canary.yaml", banks.SMALL | first)
            resource.wait_for("Ready", limit_s=2 * POD_WAIT_S)
            bank = banks.Bank(cluster := OperatedCluster(namespace, "main"))
            bank.answers(1, is_released=True)
            resource.wait_for_condition("BackupReady", "True")
            load = traffic.enter_context(Load(cluster, rate_per_s=20, client=cluster.client))
            traffic.enter_context(bank.paying(1, 2))
            before = pods()
            say("upgrading the operator")
        # Once the new operator has seen a change of each resource, it has judged all pods.
        resource.patch({"upgrade": {"finalize": "Manual"}, "storage": {"type": None}})
        bank.resource.patch({"canary": {"approval": "Manual", "minSeconds": 1}})
        for one in (resource, bank.resource):
            one.wait_for("Ready")
        assert pods() == before

        say("upgrading the members")
        run_plugin(namespace, "upgrade", "main", "--image", SMALL["image"])
        selected = ("--selector=sequencer.dev/part=member", "--output=jsonpath={..spec.containers[0].image}")
        assert namespace.run("get", "pods", *selected).split() == [SMALL["image"]] * 3
        run_plugin(namespace, "finalize", "main")
        wait(
            resource,
            "the finalization",
            lambda: resource.status()["versions"]["finalized"] == _native.CLUSTER_VERSION,
        )

        assert (resource.status()["storage"], namespace.run("get", "pvc", "--output=name")) == ("Host", "")

        say("promoting version 2 of the service, on this build")
        canary = {"minMessages": 20, "minSeconds": 1, "gates": None}
        apply("canary.yaml", banks.SMALL | {"image": banks.bank_image(2), "canary": canary})
        bank.reaches("AwaitingApproval")
        run_plugin(namespace, "approve", "bank")
        bank.runs(2)
        load.finish("the journey", with_others=True)

    say("deleting everything, and restoring it from the store")
    resource.wait_for_condition("BackupReady", "True")
    bank.resource.delete()
    resource.delete()
    bootstrap = {"restore": {"cluster": cluster.name}}
    found = new_cluster(namespace, replicas=1, storage={}, backup=storage.backup, bootstrap=bootstrap)
    bank = banks.Bank(found, bank.balance)
    bank.apply(2)
    bank.answers(2)
