"""`kubectl sequencer approve`, `abort` and `rollback` report what the operator has really done.

The plugin and the operator's rounds are real. API server, nodes and replicas are those of `operator_stage`.
"""

import asyncio
import contextlib
import re
from typing import Any

import aiohttp
from kubernetes.aio.client import ApiClient, Configuration
from sequencer_operator.kube import Conflict, KubeApi, Lease
from sequencer_operator.metrics import Watching
from sequencer_operator.node_admin import NodeAdmin
from sequencer_operator.resource_loop import Reconciler
from sequencer_operator.tasks import background
from support.expected import expect
from support.operator.plugin_stage import PluginStage
from support.operator.stage import Stage, run, until

SERVICES = "statemachineservices"


class Bank:
    """The service `till`, its operator, and the plugin."""

    def __init__(self, stage: Stage) -> None:
        self.stage, self.nodes = stage, stage.nodes
        self.plugin = PluginStage(stage.directory, stage.server, stage.kube, runs_here=True)
        self.has_operator = True

    @property
    def found(self) -> dict[str, Any]:
        return self.stage.kube.get(SERVICES, "till")

    def sets(self):
        names = (one["metadata"]["name"] for one in self.stage.kube.all("statefulsets"))
        return {name for name in names if name.startswith("till")}

    async def operate(self, reconciler):
        while True:
            if self.has_operator:
                with contextlib.suppress(Conflict):
                    if self.stage.phase() != "Ready":
                        await reconciler.look(("SequencerCluster", "trading", "main"))
                    await reconciler.look(("StateMachineService", "trading", "till"))
            await asyncio.sleep(0.1)

    async def deploy(self, version, phase="AwaitingApproval", **fields):
        self.plugin.set(SERVICES, "till", spec={"version": version, "image": f"bank:{version}", **fields})
        await until(lambda: self.found["status"].get("canary", {}).get("phase") == phase, phase)

    async def says(self, command, *words):
        return " ".join(await asyncio.to_thread(self.plugin.lines, command, "till", *words))

    async def refuses(self, command, *words):
        return await asyncio.to_thread(self.plugin.refusal, command, "till", *words)


def play(directory, story):
    """Run a story that begins with version 1."""

    async def begin(stage):
        bank = Bank(stage)
        stage.add_cluster()
        spec = {"clusterRef": "main", "image": "bank:1", "entrypoints": ["bank:Till"]}
        stage.kube.put(SERVICES, {"metadata": {"name": "till", "namespace": "trading"}, "spec": spec})
        async with ApiClient(Configuration(host=stage.server)) as client, aiohttp.ClientSession() as session:
            api = KubeApi(client)
            lease = Lease(api, namespace="sequencer-system", name="operator", identity="one", duration_s=3600)
            await lease.step()
            watching = Watching(is_holding=lambda: True, lease_age_s=lambda: 0.0)
            async with background(bank.operate(Reconciler(api, NodeAdmin(session), lease, watching))):
                await until(
                    lambda: stage.phase() == stage.phase("till", SERVICES) == "Ready", "version 1 is ready"
                )
                await until(lambda: "active" in bank.found["status"], "the log is read")
                await story(bank)

    run(directory, begin)


def test_a_rollback_that_is_refused_or_gets_no_answer_leaves_no_request(tmp_path):
    async def story(bank):
        expect(await bank.refuses("rollback"), numbers=True)
        await bank.deploy(2)
        expect(said := await bank.says("approve"))
        assert re.findall(r"\d+", said)[-2:] == ["2", "2"], "the version and the epoch"
        await until(lambda: bank.sets() == {"till-v2"}, "version 1 is deleted")
        bank.has_operator = False
        expect(await bank.refuses("rollback", "--wait", "0.1"), numbers=True)
        assert set(bank.found["metadata"]["annotations"]) == {"sequencer.dev/approve"}
        assert [order["version"] for order in bank.nodes.orders] == [2]

    play(tmp_path, story)


def test_approvals_and_aborts_say_what_has_not_happened(tmp_path):
    async def story(bank):
        bank.nodes.unmet = ["it lags"]
        await bank.deploy(2, "Comparing", envFrom=[{"secretRef": {"name": "new", "optional": True}}])
        said = await bank.says("approve")
        # The conditions behind the advice depend on which replicas the operator has asked so far.
        expect(said.rpartition("`")[0])
        assert "it lags" in said
        expect(await bank.says("abort"), numbers=True)
        assert not any("statefulsets" in call for call in bank.plugin.calls())
        assert (bank.found["spec"]["image"], bank.found["spec"]["envFrom"]) == ("bank:1", [])
        await until(lambda: bank.sets() == {"till"}, "version 2 is deleted")

        bank.nodes.unmet, bank.nodes.is_slow = [], True
        await bank.deploy(2, "Withdrawn")
        await bank.deploy(3)
        said, waited, _ = (await bank.refuses("approve", "--wait", "0.1")).partition("0.1 s")
        expect(said + waited)
        await until(lambda: bank.nodes.orders, "the switch")
        expect(await bank.refuses("abort"), numbers=True)
        assert (bank.found["spec"]["version"], bank.sets()) == (3, {"till", "till-v3"})

    play(tmp_path, story)


def test_each_version_follows_its_own_secrets_in_its_own_namespace(tmp_path):
    async def story(bank):
        stage, kube = bank.stage, bank.stage.kube

        def write(name, pin, namespace="trading"):
            found = kube.objects.get(("secrets", namespace, name), {})
            kube.put(
                "secrets",
                {"metadata": {"name": name, "namespace": namespace}} | found | {"data": {"pin": pin}},
            )

        def pods(version):
            found = (
                one for one in kube.all("pods") if one["spec"]["containers"][0]["image"] == f"bank:{version}"
            )
            return {one["metadata"]["uid"] for one in found}

        def is_missing(name, *where):
            found = stage.condition("ReferencesFound", *where)
            return found["reason"] == "Missing" and name in found["message"]

        before = pods(1)
        bank.plugin.set(SERVICES, "till", spec={"mounts": [{"secret": "old", "path": "/etc/app"}]})
        await until(lambda: is_missing("Secret old", "till", SERVICES), "the condition")
        assert pods(1) == before
        write("old", "MQ==")
        await until(lambda: len(pods(1) - before) == 2, "the rollout")
        write("new", "MQ==")
        await bank.deploy(2, mounts=[{"secret": "new", "path": "/etc/app"}])
        active, trial = pods(1), pods(2)
        write("old", "Mg==")
        await until(lambda: len(pods(1) - active) == 2, "the active version restarts")
        assert pods(2) == trial

        write("keys", "MQ==", namespace="other")
        backup = {"stores": ["s3://one"], "credentialsSecret": "../../other/secrets/keys"}
        bank.plugin.set("sequencerclusters", "main", spec={"backup": backup})
        await until(lambda: is_missing("keys"), "the Secret of another namespace is not read")

    play(tmp_path, story)
