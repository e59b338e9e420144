"""The operator reports to users when Kubernetes refuses its requests.

`operator_stage` describes which parts are real; each test defines the admission function. Checked: a refused write is
reported as a condition until it is accepted; pods that StatefulSets cannot create; a deletion whose pods are refused;
one event per change.
"""

import asyncio
from datetime import UTC, datetime, timedelta
from pathlib import Path

from support.expected import expect
from support.fakes.kubernetes_api import Key
from support.operator.stage import Stage, run, until

PODS = 'violates PodSecurity "baseline:latest": host namespaces (hostNetwork=true)'
MADE = {
    "secrets": "Secret main-credentials",
    "configmaps": "ConfigMap main-members",
    "services": "Service main-peers",
    "poddisruptionbudgets": "PodDisruptionBudget main",
    "statefulsets": "StatefulSet main-1",
}
"""Objects of a new cluster in the order of their creation: the first object of each kind."""


def test_every_refused_write_is_a_condition_until_it_is_accepted(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        refused = set(MADE)

        def admission(method: str, key: Key) -> str:
            return "exceeded quota: objects" if key[0] in refused and key[1] == "trading" else ""

        def told() -> dict[str, str]:
            return stage.condition("ChangesApplied")

        stage.kube.refuses = admission
        stage.add_cluster()
        stage.fork()
        for plural, what in MADE.items():
            await stage.until_looked(lambda what=what: what in told()["message"], f"{what} is refused")  # type: ignore[misc]
            assert (told()["status"], told()["reason"]) == ("False", "QuotaExceeded")
            assert "ResourceQuota" in told()["message"]
            refused.discard(plural)
        await stage.until_looked(lambda: stage.phase() == "Ready", "the cluster is ready")
        await until(lambda: told()["status"] == "True", "nothing is refused any more")
        # Deletions are writes too.
        refused.add("pods")
        cluster = stage.kube.get("sequencerclusters", "main")
        stage.nodes.run_version(6)
        stage.kube.put("sequencerclusters", {**cluster, "spec": {**cluster["spec"], "image": "node:2"}})
        await stage.until_looked(lambda: "Pod main-2-0" in told()["message"], "the pod must stay")
        refused.clear()
        await stage.until_looked(lambda: stage.phase() == "Ready", "all are restarted")
        # The round that writes the certificates succeeds before the StatefulSets are refused.
        assert stage.transitions().count(("main", "ChangesApplied", "False")) == 3
        # If the status itself is refused, the operator reports it with an event.
        stage.kube.refuses = lambda method, key: "no patches" if key[0] == "sequencerclusters" else ""
        stage.kube.remove("pods", "main-3-0")
        stage.kube.remove("nodes", "kube-3", "")
        await until(
            lambda: any(one["reason"] == "StatusRefused" for one in stage.kube.all("events")),
            "an event says so",
        )

    run(tmp_path, story)


def test_a_foreign_object_of_the_same_name_is_left_alone(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        theirs = {"metadata": {"name": "main", "namespace": "trading"}, "spec": {"selector": {"app": "shop"}}}
        stage.kube.put("services", theirs)
        stage.add_cluster()
        stage.fork()
        await until(lambda: stage.condition("ChangesApplied")["status"] == "False", "the name is taken")
        expect(message := stage.condition("ChangesApplied")["message"])
        assert "Service main" in message
        assert stage.kube.get("services", "main")["spec"] == theirs["spec"]

    run(tmp_path, story)


def test_a_namespace_that_admits_no_such_pods_is_named_and_its_cluster_can_be_deleted(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        stage.kube.refuses = lambda method, key: PODS if method == "POST" and key[0] == "pods" else ""
        stage.add_cluster(deletionPolicy="Delete")
        stage.fork()
        await stage.until_looked(
            lambda: stage.condition("Ready")["reason"] == "PodSecurity", "the reason is in the condition"
        )
        assert "kubectl label --overwrite namespace trading" in stage.condition("Ready")["message"]
        cluster = stage.kube.get("sequencerclusters", "main")
        cluster["metadata"]["annotations"] = {"sequencer.dev/confirm-delete": "main"}
        cluster["metadata"]["deletionTimestamp"] = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        stage.kube.put("sequencerclusters", cluster)
        # No member has ever run, so the deletion does not wait for any.
        await until(lambda: not stage.kube.all("sequencerclusters"), "the resource is gone")

    run(tmp_path, story)


def test_data_that_cannot_be_deleted_is_named_where_it_outlives_the_resource(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        stage.add_cluster(deletionPolicy="Delete")
        operator = stage.fork()
        await until(lambda: stage.phase() == "Ready", "the cluster is ready")
        record = stage.kube.get("configmaps", "main-members")["data"]
        await until(
            lambda: "false" in stage.kube.get("configmaps", "main-members")["data"]["init-3"], "all have data"
        )
        stage.kube.refuses = lambda method, key: PODS if method == "POST" and key[0] == "pods" else ""
        cluster = stage.kube.get("sequencerclusters", "main")
        # The deletion started so long ago that the operator gives up on refused pods.
        deleted_at = datetime.now(UTC) - timedelta(minutes=5)
        cluster["metadata"]["annotations"] = {"sequencer.dev/confirm-delete": "main"}
        cluster["metadata"]["deletionTimestamp"] = deleted_at.strftime("%Y-%m-%dT%H:%M:%SZ")
        stage.kube.put("sequencerclusters", cluster)
        await until(lambda: not stage.kube.all("sequencerclusters"), "the resource is gone")
        left = stage.kube.get("configmaps", f"data-left-{record['cluster']}", "sequencer-system")["data"]
        assert left["places"].splitlines() == [
            f"kube-{number}:/var/lib/sequencer/{record['cluster']}" for number in (1, 2, 3)
        ]
        assert "PodSecurity" in left["why"]
        assert ("main", "DataLeft", "True") in stage.transitions()
        (said,) = stage.events("DataLeft")
        assert any(said in one["message"] for one in operator.records())

    run(tmp_path, story)


def test_a_restart_of_all_members_is_one_change_of_ready(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        stage.add_cluster()
        stage.fork()
        await until(lambda: stage.phase() == "Ready", "the cluster is ready")
        await until(lambda: stage.transitions("Ready") != [], "it was told")
        cluster = stage.kube.get("sequencerclusters", "main")
        stage.kube.put("sequencerclusters", {**cluster, "spec": {**cluster["spec"], "restart": "now"}})
        await until(lambda: len(stage.nodes.orders) == 1 and stage.phase() == "Ready", "all are restarted")
        await until(lambda: stage.condition("Ready")["status"] == "True", "it says so")
        await asyncio.sleep(1.0)
        assert [status for *_, status in stage.transitions("Ready")] == ["True", "False", "True"]
        assert len(stage.transitions("Available")) == 1

    run(tmp_path, story)
