"""A pod on trial makes way for an active replica."""

import asyncio
from dataclasses import replace
from datetime import timedelta

import pytest
from sequencer_operator.observe.service import read_neighbours
from sequencer_operator.plan import plan_service
from sequencer_operator.plan.actions import DeletePod, Reason
from support.operator.till import Till
from support.operator.versions import condition, trying

FULL = "it cannot be scheduled: 0/3 nodes are available: 3 Insufficient memory"


def crowded(trouble=FULL, trial_age_s=60, **changes):
    """Return a new version on its Kubernetes nodes, while an active replica has waited for ten seconds."""
    facts = trying()
    (old,) = facts.others
    waits = replace(
        old.pods[0], is_ready=False, trouble=trouble, created_at=facts.now - timedelta(seconds=10)
    )
    placed = {"kube_node": "node1", "created_at": facts.now - timedelta(seconds=trial_age_s)} | changes
    pods = tuple(replace(pod, **placed) for pod in facts.pods)
    return replace(facts, pods=pods, others=(replace(old, pods=(waits, *old.pods[1:])),))


def making_way(facts):
    return [
        one.name for one in plan_service(facts) if isinstance(one, DeletePod) and one.reason is Reason.NO_ROOM
    ]


def test_one_pod_at_a_time_makes_way():
    facts = crowded()
    assert making_way(facts) == ["till-v2-64"]
    first, second = facts.pods
    assert making_way(replace(facts, pods=(replace(first, is_deleting=True), second))) == []


@pytest.mark.parametrize(
    "facts",
    [
        crowded(trouble="it cannot be scheduled: 3 node(s) had volume node affinity conflict"),
        crowded(trial_age_s=5),
        crowded(kube_node=""),
        replace(crowded(), log=replace(crowded().log, newest_epoch=2)),
        replace(crowded(), log=replace(crowded().log, version=2)),
        replace(crowded(), log=None, leader=None),
    ],
    ids=["another cause", "it has made way", "it has no room", "it takes over", "it answers", "nobody knows"],
)
def test_other_pods_stay(facts):
    assert making_way(facts) == []


@pytest.mark.parametrize(
    ("name", "labels", "gets_room"),
    [
        ("main-1-0", {"part": "member"}, True),
        ("main-backup-0", {"part": "backup"}, True),
        ("report-0", {"part": "replica", "service": "report"}, True),
        ("risk-v2-64", {"part": "replica", "service": "risk", "version": "2"}, True),
        ("risk-v3-128", {"part": "replica", "service": "risk", "version": "3"}, False),
        ("report-canary-0", {"part": "replica", "service": "report"}, False),
        ("risk-drill-1", {"part": "drill"}, False),
        ("foreign", {}, False),
    ],
)
def test_a_trial_makes_way_for_the_active_pods_of_others(name, labels, gets_room):
    facts = crowded(trouble="")
    refusal = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": FULL}
    metadata = {"name": name, "uid": "u", "creationTimestamp": facts.now.isoformat()}
    metadata["labels"] = {f"sequencer.dev/{key}": value for key, value in labels.items()}
    held, spec = name.rpartition("-")[0], {"replicas": 1, "template": {"metadata": metadata}}
    event = {"reason": "FailedCreate", "involvedObject": {"name": held}, "message": "exceeded quota: pods"}
    objects = {
        "StatefulSet": [{"metadata": {"name": held}, "spec": spec}],
        "Event": [event | {"metadata": {}}],
        "Pod": [{"metadata": metadata, "status": {"phase": "Pending", "conditions": [refusal]}}],
        "StateMachineService": [
            {"metadata": {"name": "report"}},
            {"metadata": {"name": "risk"}, "status": {"active": {"version": 2}}},
        ],
    }

    class Api:
        async def list(self, kind, namespace, fields=""):
            return objects[kind]

    pending, refusal = asyncio.run(read_neighbours(Api(), "trading", "till", {}))
    assert making_way(replace(facts, pending_neighbours=pending)) == ["till-v2-64"] * gets_room

    plan = plan_service(replace(facts, refused_neighbour=refusal))
    assert [one.name for one in plan if one.reason is Reason.NO_ROOM] == ["till-v2"] * gets_room


@pytest.mark.parametrize("version", [1, 2])
def test_a_trial_that_waits_for_the_quota_of_a_neighbour_names_it(version):
    till = Till()
    till.containers["bank:bad"] = {"state": {"waiting": {"reason": "ImagePullBackOff"}}}
    till.apply(version, approval="Manual", image="bank:bad")
    observe, refusal = till.facts, "risk lacks a pod: exceeded quota: pods"
    till.facts = lambda: replace(observe(), refused_neighbour=refusal)
    assert refusal in condition(till.settle().facts(), "Canary").message
    assert {one["metadata"]["name"] for one in till.kube.all("pods")} == {"till-0", "till-1"}


def test_a_replica_that_stays_on_a_dead_node_has_a_next_step():
    facts = Till().facts()
    gone = replace(facts.pods[0], is_ready=False, is_deleting=True, kube_node="node1")
    said = condition(replace(facts, pods=(gone, *facts.pods[1:])), "Ready").message
    assert "node node1" in said and "`kubectl delete pod till-0 --force " in said


@pytest.mark.parametrize(("version", "trial"), [(2, {"till-v2-64", "till-v2-65"}), (1, {"till-canary-0"})])
def test_under_a_quota_the_trial_waits_until_the_active_version_is_complete(version, trial):
    def pods():
        return {one["metadata"]["name"] for one in till.kube.all("pods")}

    till, active = Till(), {"till-0", "till-1"}
    till.containers["bank:bad"] = {"state": {"waiting": {"reason": "ImagePullBackOff"}}}
    till.apply(version, approval="Manual", image="bank:bad")
    assert pods() == active | trial

    till.kube.refuses = lambda _, key: "exceeded quota: pods" * (key[2] == "till-0")
    till.kube.remove("pods", "till-0")
    till.kube.run_pods()
    assert condition(till.settle().facts(), "Stalled").reason == "QuotaExceeded"
    assert pods() == {"till-1"}

    till.kube.refuses = lambda *_: ""
    till.kube.run_pods()
    till.settle()
    assert pods() == active | trial
