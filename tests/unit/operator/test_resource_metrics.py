"""The operator exports all conditions of its resources, and nothing of resources that are gone.

Input: conditions, and a clock that the test sets. One test runs a real operator with an API server in memory.
"""

from pathlib import Path

from prometheus_client import CollectorRegistry
from sequencer_operator.api.common import Condition
from sequencer_operator.plan.conditions import Claim, merge_conditions
from sequencer_operator.resource_metrics import Key, ResourceCollector
from support.operator.stage import Stage, run, until

MAIN: Key = ("SequencerCluster", "trading", "main")


def conditions(**statuses: bool) -> list[Condition]:
    claims = [Claim(name, holds, f"Is{holds}", "") for name, holds in statuses.items()]
    return merge_conditions([], claims, 1, "2026-01-01T00:00:00Z")


def values(collector: ResourceCollector, metric: str) -> dict[str, float]:
    """Return the values of a metric, by condition or else by resource."""
    registry = CollectorRegistry()
    registry.register(collector)
    return {
        sample.labels.get("type", sample.labels["name"]): sample.value
        for family in registry.collect()
        for sample in family.samples
        if sample.name == f"sequencer_operator_{metric}"
    }


def test_conditions_tell_what_is_true_and_what_is_a_problem() -> None:
    collector = ResourceCollector()
    collector.report(MAIN, conditions(Ready=False, Available=True, QuorumLost=True, Paused=True, Newer=False))
    true = {"Ready": 0, "Available": 1, "QuorumLost": 1, "Paused": 1, "Newer": 0}
    assert values(collector, "condition") == true
    bad = {"Ready": 1, "Available": 0, "QuorumLost": 1, "Paused": 0, "Newer": 1}
    assert values(collector, "problem") == bad
    # A condition has one series, whatever its reason was before.
    collector.report(MAIN, conditions(Ready=True))
    assert values(collector, "condition") == {"Ready": 1}
    collector.forget(MAIN)
    assert values(collector, "condition") == values(collector, "unchanged_seconds") == {}


def test_the_times_begin_with_the_resource_and_again_with_each_success() -> None:
    now = [100.0]
    collector = ResourceCollector(lambda: now[0])
    collector.expect(MAIN)
    now[0] = 130.0
    collector.expect(MAIN)
    collector.changed(MAIN)
    assert values(collector, "unreconciled_seconds") == {"main": 30.0}
    now[0] = 135.0
    collector.reconciled(MAIN)
    assert values(collector, "unreconciled_seconds") == {"main": 0.0}
    assert values(collector, "unchanged_seconds") == {"main": 5.0}


def test_an_operator_exports_a_resource_until_it_is_deleted(tmp_path: Path) -> None:
    async def story(stage: Stage) -> None:
        operator = await stage.start()
        stage.add_cluster()
        await until(lambda: stage.phase() == "Ready", "the cluster is ready")
        text = await operator.get("/metrics")
        labels = 'kind="SequencerCluster",name="main",namespace="trading",reason="MembersWell",type="Ready"'
        assert f"sequencer_operator_condition{{{labels}}} 1.0" in text
        assert f"sequencer_operator_problem{{{labels}}} 0.0" in text
        stage.kube.remove("sequencerclusters", "main")
        while 'name="main"' in await operator.get("/metrics"):
            pass

    run(tmp_path, story)
