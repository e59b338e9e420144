"""A new version of a service, with real operator processes, a fake API server and fake nodes.

Input: a changed version, and operators that die after any write. Checked: the version is promoted exactly once, only
when it meets its conditions, and the old one is deleted afterwards.
"""

import signal
from pathlib import Path
from typing import Any

import pytest
from support.expected import expect
from support.operator.stage import Stage, run, until

SERVICE = {"clusterRef": "main", "image": "bank:1", "entrypoints": ["bank:Till"]}


def service(stage: Stage) -> dict[str, Any]:
    return stage.kube.get("statemachineservices", "till")


def change(stage: Stage, **spec: Any) -> None:  # fields of a spec
    found = service(stage)
    stage.kube.put("statemachineservices", {**found, "spec": {**found["spec"], **spec}})


def sets(stage: Stage) -> set[str]:
    return {
        one["metadata"]["name"]
        for one in stage.kube.all("statefulsets")
        if one["metadata"]["labels"].get("sequencer.dev/service") == "till"
    }


async def begin(stage: Stage) -> None:
    """Run version 1."""
    stage.add_cluster()
    stage.kube.put(
        "statemachineservices", {"metadata": {"name": "till", "namespace": "trading"}, "spec": SERVICE}
    )
    await until(lambda: stage.phase("till", "statemachineservices") == "Ready", "version 1 is ready")


def test_the_cluster_lists_a_service_whose_resource_is_deleted(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        def listed() -> list[str]:
            status = stage.kube.get("sequencerclusters", "main").get("status", {})
            return [one["name"] for one in status.get("orphanedServices", ())]

        stage.fork()
        await begin(stage)
        await until(lambda: listed() == ["audit", "risk"], "only those without a resource")
        stage.kube.remove("statemachineservices", "till")
        await until(lambda: "till" in listed(), "the deleted one")

    run(tmp_path, story)


@pytest.mark.parametrize("write", [1, 2, 4, 6])
def test_a_version_is_promoted_once_whenever_the_operator_dies(tmp_path: Path, write: int) -> None:
    async def story(stage: Stage) -> None:
        first = stage.fork()
        await begin(stage)
        written = stage.kube.writes.total()
        stage.kube.fails_from = written + write
        change(stage, version=2, image="bank:2", canary={"approval": "Automatic"})
        await until(lambda: stage.kube.writes.total() >= written + write, "that many writes")
        await first.stop(signal.SIGKILL)
        stage.kube.fails_from = None
        stage.fork()
        await until(lambda: sets(stage) == {"till-v2"}, "only version 2 is left")
        assert [order["version"] for order in stage.nodes.orders] == [2]
        await until(lambda: "canary" not in service(stage)["status"], "the canary is over")
        assert service(stage)["status"]["active"]["version"] == 2

    run(tmp_path, story)


def test_a_version_waits_for_its_conditions_and_its_approval(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        stage.nodes.unmet = ["it has compared 5 of 1000 messages"]
        stage.fork()
        await begin(stage)
        change(stage, version=2, image="bank:2")

        def phase() -> str:
            return str((service(stage)["status"].get("canary") or {}).get("phase"))

        await until(lambda: phase() == "Comparing", "it compares")
        assert "5 of 1000" in stage.condition("Canary", "till", "statemachineservices")["message"]
        stage.nodes.unmet = []
        await until(lambda: phase() == "AwaitingApproval", "it waits")
        assert stage.nodes.orders == []
        annotate(stage, "approve", service(stage)["status"]["canary"]["id"])
        await until(lambda: sets(stage) == {"till-v2"}, "only version 2 is left")

    run(tmp_path, story)


def annotate(stage: Stage, name: str, value: str) -> None:
    found = service(stage)
    annotations = {**found["metadata"].get("annotations", {}), f"sequencer.dev/{name}": value}
    stage.kube.put(
        "statemachineservices", {**found, "metadata": {**found["metadata"], "annotations": annotations}}
    )


def test_a_deleted_service_leaves_no_version_behind_midway(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        stage.nodes.unmet = ["it has compared 5 of 1000 messages"]
        operator = stage.fork()
        await begin(stage)
        change(stage, version=2, image="bank:2")
        await until(lambda: sets(stage) == {"till", "till-v2"}, "both versions run")
        owners = [
            one["metadata"]["ownerReferences"][0]["uid"]
            for one in stage.kube.all("statefulsets")
            if one["metadata"]["name"].startswith("till")
        ]
        assert owners == [service(stage)["metadata"]["uid"]] * 2, "Kubernetes deletes both with their owner"
        stage.kube.remove("statemachineservices", "till")
        assert operator.faults() == []

    run(tmp_path, story)


def test_a_version_waits_for_services_that_would_skip_its_outputs(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        stage.nodes.newer = [{"schema_id": 401, "name": "Balance", "version": 2}]
        stage.fork()
        await begin(stage)
        reader = {"metadata": {"name": "audit", "namespace": "trading"}, "spec": SERVICE}
        stage.kube.put("statemachineservices", reader)
        await until(lambda: stage.phase("audit", "statemachineservices") == "Ready", "the reader is ready")
        change(stage, version=2, image="bank:2", canary={"approval": "Automatic"})

        def told() -> list[str]:
            unmet = (service(stage)["status"].get("canary") or {}).get("unmet") or ()
            return [one for one in unmet if "audit" in one and "Balance" in one]

        await until(told, "the reader is named")
        expect(told()[0], numbers=True)
        assert stage.nodes.orders == []
        stage.nodes.reads = {"401": 2}
        await until(lambda: sets(stage) == {"till-v2"}, "only version 2 is left")

    run(tmp_path, story)
