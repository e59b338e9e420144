"""Readers and announcements: tables of facts, and the actions and conditions that follow.

The planner and the conversion of a node's status are real. Kubernetes is modelled with plain values.
"""

from dataclasses import replace
from datetime import timedelta

import pytest
from sequencer_operator.api.cluster import Backup
from sequencer_operator.api.cluster_status import RestoreState
from sequencer_operator.node_answers import node_facts
from sequencer_operator.plan import judge_service, plan_service
from sequencer_operator.plan.actions import (
    ApplyObject,
    DeletePod,
    LogOrder,
    PatchObject,
    Reason,
    SetFinalizer,
)
from sequencer_operator.plan.log_facts import LoggedReader, PerformanceFacts, Slowness
from sequencer_operator.plan.names import READER_FINALIZER
from sequencer_operator.plan.permissions import service_permissions
from sequencer_operator.plan.service.objects import gateway_config
from sequencer_operator.plan.service.stateful_set import service_set, service_template_hash
from support.expected import expect
from support.operator import versions

READER = versions.OLD | {"kind": "Reader"}
TOGETHER = {"startsWith": {"services": ["risk"], "readers": ["report"]}}
WORKING = LoggedReader(name="till", holder="till/1", has_run=True, is_reporting=True)


def new(spec, **more):
    return versions.facts_of(spec, **{"leader": 2, "cluster_version": 4} | more)


def running(**spec):
    """Return a reader whose second pod is active."""
    facts = new(READER | spec, reader=WORKING, performance=PerformanceFacts())
    built = service_set(facts)
    pods = tuple(replace(pod, is_active=pod.name == "till-1") for pod in versions.pods_of(built))
    owner = replace(facts.owner, finalizers=(READER_FINALIZER,))
    return replace(
        facts, owner=owner, set=versions.set_of(built), pods=pods, objects={("StatefulSet", "till"): built}
    )


def steps(facts):
    """Return the actions that concern pods, the log or the finalizer."""
    found = []
    for one in plan_service(facts):
        match one:
            case LogOrder():
                found.append(one.body)
            case SetFinalizer():
                found.append("finalizer" if one.is_present else "gone")
            case DeletePod():
                found.append(one.name)
            case PatchObject():
                found.append(one.body["spec"])
            case ApplyObject() if one.manifest["kind"] == "StatefulSet":
                found.append("pods")
    return found


def container(facts):
    return service_set(facts)["spec"]["template"]["spec"]["containers"][0]


def test_a_reader_gets_its_configuration_its_stores_and_its_volume():
    spec = READER | {"config": "a = 1", "replicas": 1, "state": {"type": "Claim", "size": "1Gi"}}
    facts = new(spec, backup=Backup(stores=["s3://one"]), election_timeout_ms=1000)
    restored = replace(facts.identity, restore=RestoreState.model_construct())
    found = container(replace(facts, identity=restored))
    line, mounts = " ".join(found["command"]), {one["name"]: one for one in found["volumeMounts"]}
    assert line.startswith("sequencer reader run bank:Till --name till --instance $(SEQUENCER_REPLICA) ")
    (key,) = gateway_config(facts)["data"]
    assert (
        f"--takeover-after 4 --config {mounts['config']['mountPath']}/{key} --state /var/lib/sequencer/"
        in line
    )
    assert mounts["state"] == {"name": "state", "mountPath": "/var/lib/sequencer"}, "also after a restore"
    assert {"name": "SEQUENCER_STORE", "value": "s3://one"} in found["env"]


@pytest.mark.parametrize(("spec", "more"), [({}, {}), ({"publish": [7]}, {"publish": [0, 7]})])
def test_a_reader_may_only_read_and_take_its_role_unless_it_is_a_source(spec, more):
    found = service_permissions("till", new(READER | spec).spec)
    assert found == {"read": "all", "groups": ["till"], "sessions": "till/", **more}


def test_the_active_instance_is_replaced_last_and_not_for_an_image_that_does_not_start():
    facts = running()
    assert (steps(facts), judge_service(facts).phase, judge_service(facts).active_reader) == (
        [],
        "Ready",
        "till-1",
    )
    assert service_template_hash(running(replicas=3, **TOGETHER)) == facts.set.template
    warm, active = facts.pods
    facts = running(image="bank:2")
    assert steps(replace(facts, pods=(warm, active))) == ["till-0"]
    assert (
        steps(replace(facts, pods=(replace(facts.pods[0], has_started=False, is_ready=False), active))) == []
    )
    assert steps(replace(facts, pods=(facts.pods[0], active))) == ["till-1"]


def judged(kind):
    verdict = Slowness(
        kind=kind, service="till", text="It is so.", advice="Run `sequencer reader retry till`."
    )
    return {"performance": PerformanceFacts(of_readers=(replace(verdict, service="other"), verdict))}


@pytest.mark.parametrize(
    ("found", "summary", "keeping_up", "ready"),
    [
        ({}, "ok", "Ok", "ReplicasReady"),
        (judged("reader_lagging"), "reader_lagging", "ReaderLagging", "ReplicasReady"),
        (judged("reader_stopped"), "reader_stopped", "ReaderStopped", "ReaderStopped"),
        (judged("reader_retrying"), "reader_retrying", "ReaderRetrying", "ReaderRetrying"),
        (judged("reader_off"), "reader_off", "ReaderOff", "ReaderOff"),
        (judged("reader_absent") | {"pods": ()}, "reader_absent", "ReaderAbsent", "Updating"),
        ({"reader": None, "are_gateways_off": True}, "reader_off", "ReaderOff", "ReaderOff"),
        ({"reader": replace(WORKING, is_reporting=False)}, "unknown", "NoSamples", "ReplicasReady"),
        ({"reader": None, "cluster_version": 2}, "unknown", "NoSamples", "NotFinalized"),
        ({"reader": None, "leader": None}, "unknown", "NoLeader", "NotAnswering"),
    ],
)
def test_the_status_says_why_a_reader_does_not_work(found, summary, keeping_up, ready):
    facts = replace(running(), **found)
    reasons = [versions.condition(facts, name).reason for name in ("KeepingUp", "Ready")]
    assert [judge_service(facts).performance.summary, *reasons] == [summary, keeping_up, ready]
    assert "`sequencer " not in versions.condition(facts, "KeepingUp").message


def test_the_advice_for_an_absent_reader_deletes_its_resource():
    advice = "If it is no longer needed, run `sequencer reader delete till`."
    verdict = Slowness(kind="reader_absent", service="till", text="It is absent.", advice=advice)
    facts = replace(running(), performance=PerformanceFacts(of_readers=(verdict,)))
    command = f"`kubectl delete sms {facts.owner.name} --namespace {facts.owner.namespace}`."
    assert versions.condition(facts, "KeepingUp").message.endswith(command)


@pytest.mark.parametrize(
    ("age_s", "waiting_ns", "is_reporting"), [(60, 0, True), (200, 0, False), (5, 1, True), (60, 1, False)]
)
def test_an_old_report_proves_nothing(age_s, waiting_ns, is_reporting):
    reader = {"name": "till", "holder_name": "till/1", "state": "running", "is_source": False}
    reader |= {"waiting_ns": waiting_ns, "reported_ns": 1, "now_ns": age_s * 10**9}
    status = dict.fromkeys(("node", "data", "role", "term", "leader", "is_voter", "is_caught_up"), 1)
    assert node_facts(status | {"readers": [reader]}).readers == (
        replace(WORKING, is_reporting=is_reporting),
    )


def deleted(*, age_s=0, finalizers=(), **spec):
    """Return a deleted reader whose pods have ended."""
    facts = running(**{"deletionPolicy": "Delete"} | spec)
    deleted_at = facts.now - timedelta(seconds=age_s)
    owner = replace(facts.owner, deleted_at=deleted_at, finalizers=(READER_FINALIZER, *finalizers))
    stopped = replace(facts.set, replicas=0)
    return replace(facts, owner=owner, set=stopped, pods=(), reader=replace(WORKING, holder=""))


DELETE = {"kind": "delete"}
LIVING = {"set": running().set, "pods": running().pods, "reader": WORKING}
DELETIONS = {
    "its pods run": (replace(deleted(), **LIVING), [{"replicas": 0}]),
    "its pods are ending": (replace(deleted(), pods=running().pods), []),
    "a new image is tried": (replace(deleted(), canary_set=running().set), [{"replicas": 0}]),
    "the pod of that image is ending": (replace(deleted(), canary_pods=running().pods), []),
    "a session has not expired": (replace(deleted(), reader=WORKING), []),
    "its pods have ended": (deleted(), [DELETE, "gone"]),
    "the leader does not list it": (replace(deleted(), reader=None), [DELETE, "gone"]),
    "no leader": (replace(deleted(), leader=None), []),
    "no leader for long": (replace(deleted(age_s=300), leader=None), ["gone"]),
    "an instance runs elsewhere": (replace(deleted(age_s=300), reader=WORKING), ["gone"]),
    "no operator for long": (replace(deleted(age_s=9000), **LIVING), [{"replicas": 0}]),
    "a pod of a dead node": (replace(deleted(age_s=300), pods=running().pods), [DELETE, "gone"]),
    "the cluster is being deleted": (replace(deleted(), is_cluster_deleted=True), ["gone"]),
    "the cluster is gone": (replace(deleted(), identity=None), ["gone"]),
    "the cluster is closed": (replace(deleted(), is_log_closed=True), ["gone"]),
    "the cluster has no readers": (replace(deleted(), cluster_version=2), ["gone"]),
    "it is paused": (replace(deleted(paused=True), **LIVING), ["gone"]),
    "its pods are orphaned": (replace(deleted(finalizers=["orphan"]), **LIVING), ["gone"]),
    "its cursor is retained": (
        replace(deleted(deletionPolicy="Retain"), cluster_version=5),
        [{"kind": "retire"}, "gone"],
    ),
    "its hold cannot be released": (replace(deleted(deletionPolicy="Retain"), cluster_version=4), ["gone"]),
    "its offsets shall go": (deleted(publish=[7]), [DELETE, "gone"]),
}


@pytest.mark.parametrize(("facts", "expected"), DELETIONS.values(), ids=DELETIONS)
def test_only_the_policy_delete_removes_a_cursor(facts, expected):
    assert steps(facts) == expected


def deleted_gateway(**more):
    """Return a deleted gateway whose pods have ended."""
    return replace(deleted(kind="Gateway", deletionPolicy="Retain", **more), reader=None, cluster_version=6)


GATEWAY_DELETIONS = {
    "its pods run": (replace(deleted_gateway(), set=running().set), [{"replicas": 0}]),
    "its pods are ending": (replace(deleted_gateway(), pods=running().pods), []),
    "its pods have ended": (deleted_gateway(), [DELETE, "gone"]),
    "no leader": (replace(deleted_gateway(), leader=None), []),
    "no leader for long": (replace(deleted_gateway(age_s=300), leader=None), ["gone"]),
    "groups hold no log yet": (replace(deleted_gateway(), cluster_version=5), ["gone"]),
    "a reader has its name": (replace(deleted_gateway(), reader=replace(WORKING, holder="")), ["gone"]),
    "the cluster is being deleted": (replace(deleted_gateway(), is_cluster_deleted=True), ["gone"]),
    "its pods are orphaned": (deleted_gateway(finalizers=["orphan"]), ["gone"]),
}


@pytest.mark.parametrize(("facts", "expected"), GATEWAY_DELETIONS.values(), ids=GATEWAY_DELETIONS)
def test_a_deleted_gateway_holds_no_log(facts, expected):
    assert steps(facts) == expected


@pytest.mark.parametrize(("age_s", "reason"), [(0, Reason.DELETED), (300, Reason.ABANDONED)])
def test_a_group_that_is_active_elsewhere_delays_the_deletion_only_for_a_while(age_s, reason):
    order, _ = plan_service(deleted_gateway(age_s=age_s, args=["--group=doors"]))
    assert (order.path, order.reason) == ("/v1/readers/doors/orders", reason)


def test_a_deleted_reader_without_the_finalizer_is_left_to_kubernetes():
    facts = deleted()
    assert plan_service(replace(facts, owner=replace(facts.owner, finalizers=()))) == []


@pytest.mark.parametrize(
    ("kind", "first", "names"),
    [
        ("Machine", [], {"services": ["risk", "till"], "readers": ["report"]}),
        ("Gateway", ["finalizer"], {"services": ["risk"], "readers": ["report"]}),
        ("Reader", ["finalizer"], {"services": ["risk"], "readers": ["report", "till"]}),
    ],
)
def test_no_pod_is_created_before_the_announcement(kind, first, names):
    spec = versions.OLD | {"kind": kind}
    assert steps(new(spec)) == [*first, "pods"]
    assert steps(new(spec | TOGETHER)) == [*first, names, "pods"]
    for missing, reason in (({"leader": None}, "NoLeader"), ({"cluster_version": 1}, "NotFinalized")):
        facts = new(spec | TOGETHER, **missing)
        assert steps(facts) == first
        assert (judge_service(facts).phase, versions.condition(facts, "Ready").reason) == ("Pending", reason)


def test_a_new_service_waits_for_the_first_finalization_of_a_new_cluster_but_not_for_ever():
    facts = new(versions.OLD, cluster_version=1)
    waiting = replace(facts, finalization_by=facts.now + timedelta(seconds=1))
    assert steps(waiting) == []
    expect(versions.condition(waiting, "Ready").message)
    for change in ({"cluster_version": 5}, {"finalization_by": facts.now}, {"log": versions.LOG}):
        assert steps(replace(waiting, **change)) == ["pods"]


def test_what_has_run_announces_no_name_again():
    assert steps(running(**TOGETHER)) == []
    assert steps(replace(running(**TOGETHER), set=None, pods=())) == ["pods"]
    assert steps(new(versions.OLD | TOGETHER, log=versions.LOG)) == ["pods"]
    only_announced = new(READER | TOGETHER, reader=LoggedReader(name="till"))
    assert len(steps(only_announced)) == 3, "that announcement may not be committed"


def test_only_a_service_that_asks_for_the_history_gets_the_flag():
    assert "--start" not in container(new(versions.OLD))["command"]
    assert "--start history" in " ".join(container(new(versions.OLD | {"start": "history"}))["command"])


def test_a_pod_that_cannot_log_in_stalls_the_rollout_and_the_active_one_stays():
    old, facts = running(), running(config="a = 2")
    warm = replace(
        facts.pods[0], is_ready=False, has_started=False, wait_reason="stopped", waits_for="No login."
    )
    assert "till-1" in steps(replace(facts, pods=(facts.pods[0], old.pods[1])))
    facts = replace(facts, pods=(warm, old.pods[1]))
    assert "till-1" not in steps(facts)
    facts = replace(facts, status=judge_service(facts))
    (stalled,) = (one for one in judge_service(facts).conditions if one.type == "Stalled")
    assert (stalled.status, stalled.reason, stalled.message) == ("True", "LoginFailed", "till-0: No login.")
