"""The operator's rounds for a cluster with a backup: what it reads from processes and Secrets, and what it releases.

Real: the member, the archiver, the replica, and all requests to them. The API server is in memory, and the test starts
the process of each pod.
"""

import asyncio
import base64
import contextlib
import json
import os
import shutil
import signal
from uuid import UUID

import aiohttp
from kubernetes.aio.client import ApiClient, Configuration
from sequencer.node.config import Founder
from sequencer_operator.kube import KubeApi, KubeError, Lease
from sequencer_operator.metrics import Watching
from sequencer_operator.node_admin import NodeAdmin, OrderRefusedError
from sequencer_operator.resource_loop import Reconciler
from sequencer_operator.tasks import background
from support.logs.stored import OLD, StoredLog
from support.operator.stage import METRICS_PORT, Stage, until
from support.processes.site import Site

SERVICES = "statemachineservices"
ARCHIVER_IP, REPLICA_IP = (f"127.{os.getpid() >> 8 & 127 | 64}.{os.getpid() & 255}.{last}" for last in (2, 3))


async def story(stage, site, stored):
    kube, first, second = stage.kube, stored.directory.as_uri(), (site.folder / "second").as_uri()

    def put(plural, name, **parts):
        found = kube.objects.get(
            (plural, "trading", name), {"metadata": {"name": name, "namespace": "trading"}}
        )
        kube.put(plural, found | parts)

    def backup():
        return kube.get("sequencerclusters", "main")["status"].get("backup") or {}

    def archiver_pod():
        return kube.objects.get(("pods", "trading", "main-backup-0"), {}).get("metadata", {}).get("uid")

    def holds():
        return [one.store for one in site.admin.leader().retention.stores]

    # The step of a restore, from `/readyz`.
    kube.pod_ip = ARCHIVER_IP
    put("secrets", "keys", data={"KEY": base64.b64encode(b"wrong").decode()})
    stage.add_cluster(
        replicas=1,
        tls={"mode": "Disabled"},
        upgrade={"finalizeAfterSeconds": 0},
        backup={"stores": ["s3://first"], "credentialsSecret": "keys"},
        bootstrap={"restore": {"cluster": OLD, "replace": True}},
    )
    await until(lambda: ("pods", "trading", "main-1-0") in kube.objects, "a member")
    record = kube.get("configmaps", "main-members")["data"]
    (member,) = json.loads(record["members.json"])
    site.cluster, data = record["cluster"], UUID(member["data"])
    site.add_member(1, data, (Founder(id=1, data=data),), admin=f"{member['host']}:{stage.nodes.port}")
    site.variables = {"SEQUENCER_STORE": first}
    restore = f"sequencer node --config node.toml --init --restore latest --restore-cluster {OLD} --replace"
    site.start_members(f"{restore} --wait 600")
    await until(lambda: stage.condition("Restored")["reason"] == "WaitingForOldCluster", "the wait is shown")
    site.stop("node-1", how=signal.SIGKILL)
    site.start_members(f"{restore} --assume-dead --wait 0")
    await until(lambda: stage.condition("Restored")["status"] == "True", "the restore is shown")

    # The Secret of the stores.
    archiver = f"sequencer backup archiver --metrics {ARCHIVER_IP}:{METRICS_PORT}"
    await until(lambda: site.admin.leader().cluster_version >= 4, "the finalization", every_s=0.2)
    site.start("archiver", archiver)
    await until(lambda: backup().get("stores") == [first] == holds(), "the first hold", every_s=0.2)
    before = archiver_pod()
    assert "changedAt" not in kube.get("sequencerclusters", "main")["status"]["references"][0]
    put("secrets", "keys", data={"KEY": base64.b64encode(b"right").decode()})
    await until(lambda: archiver_pod() not in (None, before), "the archiver gets the new credentials")

    # The release of a former store.
    spec = kube.get("sequencerclusters", "main")["spec"]
    put("sequencerclusters", "main", spec=spec | {"backup": spec["backup"] | {"stores": ["s3://second"]}})
    await until(lambda: "s3://second" in json.dumps(kube.get("statefulsets", "main-backup")), "the new store")
    await asyncio.to_thread(site.stop, "archiver")
    await until(lambda: archiver_pod() is not None, "a pod")
    kube.remove("pods", "main-backup-0")
    assert holds() == [first]
    site.start("archiver", f"{archiver} --store {second}")
    await until(lambda: holds() == [second] == backup()["stores"], "the release", every_s=0.2)

    # A failed upload, from `/uploads`.
    await until(lambda: archiver_pod() is not None, "a pod")
    kube.pod_ip = REPLICA_IP
    broken = site.folder / "broken"
    options = (
        f"--client-schema 101 --state state --store {broken}/store --metrics {REPLICA_IP}:{METRICS_PORT}"
    )
    site.start("replica", f"sequencer service accounts:Accounts {options}")
    service = {"clusterRef": "main", "image": "a:1", "entrypoints": ["accounts:Accounts"], "replicas": 1}
    put(SERVICES, "accounts", spec=service)

    def uploads():
        return stage.condition("SnapshotsStored", "accounts", SERVICES)

    await until(lambda: uploads()["status"] == "True", "no failure")
    await asyncio.to_thread(site.wait_for_replica, "replica")
    # An upload may create the directory again.
    while not broken.is_file():
        shutil.rmtree(broken, ignore_errors=True)
        broken.touch()
    await asyncio.to_thread(site.admin.service("accounts").snapshot)
    await until(lambda: uploads()["reason"] == "UploadFails", "the failure is shown")
    assert str(broken) in uploads()["message"]
    broken.unlink()
    await until(lambda: uploads()["status"] == "True", "the upload has succeeded")


def test_the_operator_follows_a_restore_new_credentials_a_new_store_and_a_failed_upload(tmp_path):
    stage, site = Stage(tmp_path), Site(tmp_path)

    async def operate(reconciler):
        while True:
            for kind, name in (("SequencerCluster", "main"), ("StateMachineService", "accounts")):
                with contextlib.suppress(KubeError, OrderRefusedError):
                    await reconciler.look((kind, "trading", name))
            stage.kube.run_pods()
            for pod in stage.kube.all("pods"):
                pod["status"]["containerStatuses"] = [
                    {"name": pod["spec"]["containers"][0]["name"], "started": True}
                ]
            await asyncio.sleep(0.1)

    async def play():
        stage.add_machines()
        async with (
            stage.kube.served() as server,
            ApiClient(Configuration(host=server)) as client,
            aiohttp.ClientSession() as session,
        ):
            api = KubeApi(client)
            lease = Lease(api, namespace="sequencer-system", name="operator", identity="one", duration_s=3600)
            await lease.step()
            watching = Watching(is_holding=lambda: True, lease_age_s=lambda: 0.0)
            async with background(operate(Reconciler(api, NodeAdmin(session), lease, watching))):
                await story(stage, site, StoredLog(tmp_path / "first", registered_in=None))

    with site:
        asyncio.run(play())
