"""The operator watches only its own objects, as soon as the API server serves their definitions.

`operator_stage` describes which parts are real. Checked: memory use with 5,000 foreign pods, definitions that are
served late, and that operators stay inactive after `release`.
"""

import re
from pathlib import Path

from support.expected import expect
from support.operator.stage import Stage, run, until


def test_thousands_of_foreign_pods_cost_no_memory(tmp_path: Path) -> None:
    def peak_mib_beside(pods: int) -> int:
        peaks = []

        async def story(stage: Stage) -> None:
            # About the size of pods in real clusters: 5,000 of them are 40 MB of text.
            foreign = {"labels": {"app": "shop"}, "annotations": {"filler": "x" * 8000}}
            for number in range(pods):
                metadata = {"name": f"shop-{number}", "namespace": f"team-{number % 40}", **foreign}
                stage.kube.put("pods", {"metadata": metadata, "spec": {}, "status": {}})
            stage.add_cluster()
            operator = await stage.start()
            await until(lambda: stage.kube.watched("pods"), "pods are watched")
            await until(lambda: stage.phase() != "", "the cluster was looked at")
            peaks.append(operator.peak_mib())

        (tmp_path / str(pods)).mkdir()
        run(tmp_path / str(pods), story)
        return peaks[0]

    assert peak_mib_beside(5000) - peak_mib_beside(0) < 10


def test_an_operator_with_namespaces_asks_for_nothing_in_others(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        metadata = {"name": "foreign", "namespace": "shop"}
        stage.kube.put("sequencerclusters", {"metadata": metadata, "spec": {"image": "node:1"}})
        stage.fork("", "--watch", "trading", "--watch", "empty")
        await until(lambda: stage.kube.watched("sequencerclusters"), "clusters are watched")
        stage.add_cluster(placement={"zoneRedundant": True})
        await until(lambda: stage.phase() != "", "the cluster is noticed")
        paths = {path for path in stage.kube.paths if re.search("(pods|sets|maps|clusters|services)$", path)}
        namespaces = {"".join(re.findall("/namespaces/([^/]+)", path)) for path in paths}
        assert namespaces == {"trading", "empty", "sequencer-system"}
        assert "status" not in stage.kube.get("sequencerclusters", "foreign", "shop")

    run(tmp_path, story)


def test_definitions_that_are_served_late_are_noticed(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        stage.kube.has_definitions = False
        operator = stage.fork()

        def warnings() -> list[str]:
            found = (one["message"] for one in operator.records() if one["level"] == "warning")
            return [one for one in found if "sequencer.dev" in one]

        await until(warnings, "it waits")
        expect(warnings()[0])
        stage.kube.has_definitions = True
        # The cluster is added after the watch has started, because the initial list would find it as well.
        await until(lambda: stage.kube.watched("sequencerclusters"), "clusters are watched")
        stage.add_cluster()
        await until(lambda: stage.phase() != "", "the cluster is noticed")

    run(tmp_path, story)


def test_release_keeps_the_operator_away_from_its_end_on(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        def version(plural: str, name: str, namespace: str = "trading") -> int:
            return int(stage.kube.get(plural, name, namespace)["metadata"]["resourceVersion"])

        stage.add_cluster(deletionPolicy="Delete")
        stage.fork()
        await until(
            lambda: bool(stage.kube.get("sequencerclusters", "main")["metadata"].get("finalizers")),
            "the cluster waits for its operator",
        )
        assert re.findall(r"\d+", await stage.release()) == ["1"]
        # Other operators wait for the Lease's duration after its last renewal, so that renewal must be the last write.
        lease = stage.kube.get("leases", "sequencer-operator", "sequencer-system")
        assert lease["spec"]["leaseDurationSeconds"] == 15
        assert version("leases", "sequencer-operator", "sequencer-system") > version(
            "sequencerclusters", "main"
        )

    run(tmp_path, story)
