"""The operator's process with objects that its pods need and lack: a service account, a priority class, a volume.

The operator and its requests are real. The API server, the scheduler and the members are in memory.
"""

import pytest
from support.operator.stage import run, until

SERVICE = {"clusterRef": "main", "image": "m:1", "entrypoints": ["a:A"], "replicas": 2}
SERVICES = "statemachineservices"


async def started(stage, service, **cluster):
    stage.add_cluster(**cluster)
    stage.kube.put(SERVICES, {"metadata": {"name": "risk", "namespace": "trading"}, "spec": service})
    stage.fork()
    await until(lambda: stage.phase() == stage.phase("risk", SERVICES) == "Ready", "all is ready")


def uids(stage, plural):
    return {one["metadata"]["name"]: one["metadata"]["uid"] for one in stage.kube.all(plural)}


def test_no_pod_is_replaced_until_its_service_account_and_priority_class_exist(tmp_path):
    async def story(stage):
        def are_named(missing):
            found = (stage.condition("ReferencesFound", *one) for one in resources)
            return all(one["reason"] == "Missing" and missing in one["message"] for one in found)

        def are_replaced():
            pods = (one for one in stage.kube.all("pods") if "priorityClassName" in one["spec"])
            return {one["metadata"]["name"][:4] for one in pods} == {"main", "risk"}

        def wake():
            for name, plural in resources:
                stage.kube.put(plural, stage.kube.get(plural, name))

        await started(stage, SERVICE)
        resources, before = (("main", "sequencerclusters"), ("risk", SERVICES)), uids(stage, "pods")
        for name, plural in resources:
            found = stage.kube.get(plural, name)
            pod = {"serviceAccountName": "cloud", "priorityClassName": "high"}
            stage.kube.put(plural, found | {"spec": found["spec"] | {"pod": pod}})
        await until(lambda: are_named("PriorityClass high"), "the priority class is named")
        stage.kube.put("priorityclasses", {"metadata": {"name": "high"}})
        wake()
        await until(
            lambda: are_named("ServiceAccount cloud") and not are_named("PriorityClass high"),
            "the service account is named",
        )
        assert uids(stage, "pods") == before
        assert not any("cloud" in str(one["spec"]) for one in stage.kube.all("statefulsets"))
        stage.kube.put("serviceaccounts", {"metadata": {"name": "cloud", "namespace": "trading"}})
        wake()
        await until(are_replaced, "the replacements begin")

    run(tmp_path, story)


@pytest.mark.parametrize("replaces_lost", [True, False])
def test_a_replica_whose_local_volume_was_on_a_deleted_node_gets_a_new_one(tmp_path, replaces_lost):
    async def story(stage):
        def policies():
            return [one["spec"]["persistentVolumeReclaimPolicy"] for one in kube.all("persistentvolumes")]

        def check_order(method, key):
            if (method, key[0]) == ("DELETE", "persistentvolumeclaims"):
                at_deletion.append(policies())
            return ""

        kube, at_deletion = stage.kube, []
        kube.refuses = check_order
        service = SERVICE | {"state": {"type": "Claim", "size": "1Gi"}}
        await started(stage, service, placement={"replaceLost": replaces_lost})
        # Both pods wait, but the node of the second one still exists.
        for number, machine in enumerate(("kube-9", "kube-1")):
            rule = {"key": "kubernetes.io/hostname", "operator": "In", "values": [machine]}
            volume = {
                "persistentVolumeReclaimPolicy": "Delete",
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}},
            }
            kube.put("persistentvolumes", {"metadata": {"name": f"pv-{number}"}, "spec": volume})
            claim = {"name": f"state-risk-{number}", "namespace": "trading"}
            kube.put("persistentvolumeclaims", {"metadata": claim, "spec": {"volumeName": f"pv-{number}"}})
            mounted = {"name": "state", "persistentVolumeClaim": {"claimName": claim["name"]}}
            pod = kube.get("pods", f"risk-{number}")
            kube.put("pods", pod | {"spec": {"volumes": [mounted]}, "status": {"phase": "Pending"}})
        before = uids(stage, "pods")
        if replaces_lost:
            await until(lambda: uids(stage, "pods").get("risk-0") != before["risk-0"], "a new pod")
            assert (at_deletion, list(uids(stage, "persistentvolumeclaims"))) == (
                [["Retain", "Delete"]],
                ["state-risk-1"],
            )
        else:
            await until(
                lambda: stage.condition("Ready", "risk", SERVICES)["reason"] == "VolumeLost", "the advice"
            )
            assert "state-risk-0" in stage.condition("Ready", "risk", SERVICES)["message"]
            await until(lambda: kube.quiet_s() > 1.0, "it writes no more")
            assert (at_deletion, policies()) == ([], ["Delete", "Delete"])
        assert uids(stage, "pods")["risk-1"] == before["risk-1"]

    run(tmp_path, story)
