"""The operator neither replaces an earlier one, nor stops a member, while a cluster is not ready for this release.

`support.operator.stage` describes which parts are real. `tests/released/upgrade/test_check.py` has each obstacle with
the real release; here, the fake nodes report a lenient service.
"""

import base64
import json

from support.operator.stage import ForkedProcess, run, until

REPORT = base64.b64encode(json.dumps({"version": 1, "is_ready": True}).encode()).decode()
REPLICA = {"replica": 1, "version": 1, "is_active": True}
LENIENT = {
    **{"id": 9, "name": "till", "version": 1, "run_by": None, "epoch": 1, "until": None, "base": None},
    **{"is_deleted": False, "is_strict": False, "history": [], "withdrawn": [], "replicas": []},
    **{"connected": [REPLICA], "reports": [REPLICA | {"data": REPORT}]},
}


async def begin(stage):
    """Run a cluster whose members are of release 0.4.0."""
    stage.nodes.run_version(5)
    stage.nodes.release["services"] = [LENIENT]
    stage.nodes.view = LENIENT
    stage.add_cluster()
    operator = stage.fork()
    await until(lambda: stage.phase() == "Ready", "the cluster is ready")
    return operator


def change(stage, **spec):
    cluster = stage.kube.get("sequencerclusters", "main")
    stage.kube.put("sequencerclusters", {**cluster, "spec": {**cluster["spec"], **spec}})


def test_no_member_stops_until_the_obstacle_is_gone(tmp_path):
    async def story(stage):
        def pods():
            return {
                one["metadata"]["uid"]: one["spec"]["containers"][0]["image"]
                for one in stage.kube.all("pods")
            }

        await begin(stage)
        before = pods()
        change(stage, image="node:2")
        await until(lambda: stage.condition("UpgradeBlocked")["reason"] == "NeedsOldRelease", "the refusal")
        assert "spec.version" in stage.condition("UpgradeBlocked")["message"]

        stage.nodes.view = None
        await stage.until_looked(
            lambda: "not described" in stage.condition("Progressing")["message"], "the wait"
        )
        assert pods() == before

        stage.nodes.view = LENIENT | {"is_strict": True}
        await stage.until_looked(lambda: "node:2" in pods().values(), "the upgrade begins")
        await until(
            lambda: stage.phase() == "Ready" and set(pods().values()) == {"node:2"}, "the upgrade ends"
        )

    run(tmp_path, story)


def test_the_gate_refuses_only_while_an_earlier_operator_exists(tmp_path):
    async def story(stage):
        async def check():
            (log := tmp_path / "check.log").write_text("")
            return await ForkedProcess(["check"], tmp_path, log).wait(), log.read_text()

        def run_operator(release):
            labels = {"app.kubernetes.io/name": "sequencer-operator", "app.kubernetes.io/version": release}
            metadata = {"name": release, "namespace": "sequencer-system", "labels": labels}
            stage.kube.put("pods", {"metadata": metadata, "spec": {"containers": [{"name": "operator"}]}})

        await (await begin(stage)).stop()
        run_operator("0.5.0")
        assert await check() == (0, "")

        run_operator("0.4.0")
        before = json.dumps(list(stage.kube.objects.values()))
        code, said = await check()
        assert code == 1 and "Cluster main in trading: Service till is lenient" in said
        assert json.dumps(list(stage.kube.objects.values())) == before

        stage.nodes.view = LENIENT | {"is_strict": True}
        assert await check() == (0, "")

        spec = {"clusterRef": "main", "image": "a:1", "entrypoints": ["a:A"], "canary": {"inProcess": True}}
        stage.kube.put(
            "statemachineservices", {"metadata": {"name": "till", "namespace": "trading"}, "spec": spec}
        )
        code, said = await check()
        assert code == 1 and "remove inProcess and recompute from spec.canary" in said
        stage.kube.remove("statemachineservices", "till")

        stage.nodes.leader = 0
        code, said = await check()
        assert code == 1 and "No leader has answered" in said
        change(stage, paused=True)
        assert await check() == (0, "")

    run(tmp_path, story)
