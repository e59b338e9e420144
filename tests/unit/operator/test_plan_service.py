"""The operator's plans for a service, as tables of facts and the resulting steps.

Kubernetes is modelled with plain values: each step executes a plan, and creates or starts one pod at a time.
"""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from sequencer_operator.api.cluster import Backup
from sequencer_operator.api.service import (
    ServiceKind,
    ServiceNetwork,
    StateMachineServiceSpec,
    StateMachineServiceStatus,
)
from sequencer_operator.plan import Action, judge_service, plan_service
from sequencer_operator.plan.actions import ApplyObject, CreateObject, DeleteObject, DeletePod, PatchObject
from sequencer_operator.plan.facts import Identity, Owner, PodFacts, SetFacts
from sequencer_operator.plan.names import READER_FINALIZER
from sequencer_operator.plan.refusal import Refusal, Writes
from sequencer_operator.plan.service.rollout import plan_replacements
from sequencer_operator.plan.service.stateful_set import service_template_hash
from sequencer_operator.plan.service_facts import ServiceFacts
from support.expected import expect
from support.operator.versions import LOG

NOW = datetime(2026, 1, 1, tzinfo=UTC)
MACHINE = {"cluster_ref": "main", "image": "exchange:1", "entrypoints": ["exchange.risk:Risk"]}
GATEWAY = {
    **MACHINE,
    "kind": ServiceKind.GATEWAY,
    "config": "port = 8080\n",
    "network": ServiceNetwork(port=8080),
}


def facts_of(spec: dict[str, Any]) -> ServiceFacts:
    """Return the facts of a new service without any objects, whose cluster runs."""
    return ServiceFacts(
        owner=Owner(
            kind="StateMachineService",
            name="risk",
            namespace="trading",
            uid="u",
            generation=1,
            finalizers=(READER_FINALIZER,) * (spec.get("kind") is ServiceKind.GATEWAY),
        ),
        spec=StateMachineServiceSpec(**spec),
        status=StateMachineServiceStatus(),
        now=NOW,
        identity=Identity(cluster="c", members=()),
        election_timeout_ms=500,
        leader=1,
        log=LOG,
    )


def told(actions: list[Action]) -> list[str]:
    """Describe each action in a few words."""
    words = []
    for action in actions:
        match action:
            case ApplyObject() | CreateObject():
                words.append(f"{action.manifest['kind']} {action.manifest['metadata']['name']}")
            case DeleteObject() | DeletePod():
                words.append(f"delete {action.name}")
            case _:
                raise AssertionError(action)
    return words


def carried_out(facts: ServiceFacts, actions: list[Action]) -> ServiceFacts:
    """Return the facts after a plan, and after Kubernetes has created and started pods."""
    objects, held = dict(facts.objects), facts.set
    pods = {pod.name: pod for pod in facts.pods}
    for action in actions:
        match action:
            case ApplyObject() | CreateObject():
                manifest = action.manifest
                objects[manifest["kind"], manifest["metadata"]["name"]] = manifest
                if manifest["kind"] == "StatefulSet":
                    template = next(iter(manifest["metadata"]["annotations"].values()))
                    held = SetFacts(name="risk", uid="s", template=template)
            case DeleteObject():
                del objects[action.kind, action.name]
            case DeletePod():
                del pods[action.name]
            case _:
                raise AssertionError(action)
    if held is None:
        return replace(facts, objects=objects)
    for number in range(facts.spec.replicas):
        name = f"risk-{number}"
        pods.setdefault(name, PodFacts(name=name, uid=name, template=held.template))
    is_gateway = facts.spec.kind is ServiceKind.GATEWAY
    acts = next((name for name, pod in pods.items() if pod.is_ready), min(pods, default=""))
    running = tuple(
        replace(pod, has_started=True, is_ready=not is_gateway or name == acts)
        for name, pod in sorted(pods.items())
    )
    return replace(facts, objects=objects, set=held, pods=running)


def settled(spec: dict[str, Any]) -> ServiceFacts:
    """Return a service in its desired state."""
    facts = facts_of(spec)
    while actions := plan_service(facts):
        facts = carried_out(facts, actions)
    return facts


def change(facts: ServiceFacts, **fields: Any) -> ServiceFacts:  # fields of the spec
    """Return the same facts with changes to the spec."""
    return replace(facts, spec=facts.spec.model_copy(update=fields))


def test_a_new_service_of_machines_gets_all_at_once() -> None:
    wanted = ["Service risk", "PodDisruptionBudget risk", "StatefulSet risk"]
    assert told(plan_service(facts_of(MACHINE))) == wanted
    assert plan_service(settled(MACHINE)) == []
    assert judge_service(settled(MACHINE)).phase == "Ready"


def test_a_new_gateway_gets_its_configuration_and_a_way_in() -> None:
    actions = plan_service(facts_of(GATEWAY))
    assert [word.partition("-config-")[0] for word in told(actions)] == [
        "Service risk",
        "PodDisruptionBudget risk",
        "Service risk-gateway",
        "ConfigMap risk",
        "StatefulSet risk",
    ]
    made = actions[-1]
    assert isinstance(made, ApplyObject)
    command = made.manifest["spec"]["template"]["spec"]["containers"][0]["command"]
    # The shortest timeout that the cluster accepts: four election timeouts.
    assert command[command.index("--takeover-after") + 1] == "2"
    assert command[:5] == ["sequencer", "gateway", "exchange.risk:Risk", "--group", "risk"]


def test_a_replica_of_state_machines_is_ready_when_it_says_so() -> None:
    made = plan_service(facts_of(MACHINE))[-1]
    assert isinstance(made, ApplyObject)
    container = made.manifest["spec"]["template"]["spec"]["containers"][0]
    # The metrics endpoint answers even before the replica has read the log and after it has stopped.
    assert container["readinessProbe"]["httpGet"]["path"] == "/readyz"


@pytest.mark.parametrize("blocked", [{"identity": None}, {"paused": True}])
def test_nothing_is_done_while_it_may_not_be(blocked: dict[str, Any]) -> None:
    facts = facts_of(MACHINE)
    facts = replace(facts, **blocked) if "identity" in blocked else change(facts, **blocked)
    assert plan_service(facts) == []


def test_gateways_are_replaced_one_at_a_time_and_the_one_that_acts_last() -> None:
    facts = change(settled({**GATEWAY, "replicas": 3}), args=["--log-level=debug"])
    assert [pod.name for pod in facts.pods if pod.is_ready] == ["risk-0"]
    assert told(plan_service(facts)) == ["StatefulSet risk", "delete risk-1"]
    facts = carried_out(facts, plan_service(facts))
    # While one pod starts, no other is deleted.
    starting = tuple(replace(pod, has_started=False) if pod.name == "risk-1" else pod for pod in facts.pods)
    assert told(plan_service(replace(facts, pods=starting))) == ["PodDisruptionBudget risk"]
    assert judge_service(replace(facts, pods=starting)).phase == "Updating"
    assert told(plan_service(facts)) == ["delete risk-2"]
    facts = carried_out(facts, plan_service(facts))
    assert told(plan_service(facts)) == ["delete risk-0"]
    facts = carried_out(facts, plan_service(facts))
    assert plan_service(facts) == []
    assert judge_service(facts).phase == "Ready"


def test_a_configuration_that_changed_goes_when_no_pod_needs_it_any_more() -> None:
    facts = settled(GATEWAY)
    (before,) = (name for kind, name in facts.objects if kind == "ConfigMap")
    facts = change(facts, config="port = 8080\nburst = 5\n")
    steps = []
    while actions := plan_service(facts):
        steps.append(told(actions))
        facts = carried_out(facts, actions)
    assert steps[0][1:] == ["StatefulSet risk", "delete risk-1"]
    assert [step for step in steps if f"delete {before}" in step] == [steps[-1]]
    assert len(steps) == 3


def test_gateways_of_which_none_acts_are_not_available() -> None:
    facts = settled(GATEWAY)
    warm = replace(facts, pods=tuple(replace(pod, is_ready=False) for pod in facts.pods))
    status = judge_service(warm)
    assert (status.phase, status.ready) == ("Degraded", "2/2")
    available = next(one for one in status.conditions if one.type == "Available")
    assert available.status == "False"
    assert next(one.reason for one in status.conditions if one.type == "Ready") == "NothingAnswers"
    expect(available.message)


def test_a_pod_that_cannot_come_up_is_replaced_at_once_by_one_that_may() -> None:
    facts = change(settled(MACHINE), restart="again")
    stuck = replace(facts.pods[1], is_ready=False, trouble="ImagePullBackOff: no such image")
    facts = replace(facts, pods=(facts.pods[0], stuck))
    assert told(plan_service(facts)) == ["StatefulSet risk", "delete risk-1"]


def test_a_way_in_that_is_not_wanted_any_more_goes() -> None:
    assert told(plan_service(change(settled(GATEWAY), network=None)))[0] == "StatefulSet risk"
    facts = change(settled(GATEWAY), network=None)
    while actions := plan_service(facts):
        facts = carried_out(facts, actions)
    assert ("Service", "risk-gateway") not in facts.objects


def test_kubernetes_ceases_to_replace_pods_of_services_of_the_first_release() -> None:
    facts = settled(MACHINE)
    held = facts.objects["StatefulSet", "risk"]
    strategy = {"type": "RollingUpdate", "rollingUpdate": {"partition": 0}}
    spec = {**held["spec"], "updateStrategy": strategy}
    facts = replace(facts, objects={**facts.objects, ("StatefulSet", "risk"): {**held, "spec": spec}})
    (patch,) = plan_service(facts)
    assert isinstance(patch, PatchObject)
    # The pod template does not change, so no pod is replaced.
    assert patch.body == {"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": None}}}


def with_pods(facts: ServiceFacts, **changes: dict[str, Any]) -> ServiceFacts:
    """Return the same facts with changes to pods, by name."""
    pods = tuple(replace(pod, **changes.get(pod.name.replace("-", "_"), {})) for pod in facts.pods)
    return replace(facts, pods=pods)


@pytest.mark.parametrize(
    ("pods", "steps"),
    [
        ({}, ["delete risk-2"]),
        # Kubernetes' own order would replace the last pod, which is the only ready one.
        ({"risk_0": {"is_ready": False}, "risk_1": {"is_ready": False}}, ["delete risk-1"]),
        ({"risk_0": {"is_ready": False}}, ["delete risk-0"]),
        ({"risk_1": {"is_deleting": True}}, []),
        ({"risk_1": {"ready_at": NOW - timedelta(seconds=2)}}, []),
        ({"risk_1": {"ready_at": NOW - timedelta(seconds=20)}}, ["delete risk-2"]),
        ({"risk_2": {"template": "new", "is_ready": False}}, []),
        # All replicas have halted, so the new version does not need any of them to be ready.
        (
            {
                "risk_0": {"is_ready": False},
                "risk_1": {"is_ready": False},
                "risk_2": {"template": "new", "is_ready": False},
            },
            ["delete risk-1"],
        ),
        (
            {
                "risk_1": {"is_ready": False},
                "risk_2": {"template": "new", "is_ready": False, "has_started": False},
            },
            [],
        ),
    ],
    ids=[
        "all are well",
        "one is ready",
        "one is not ready",
        "one is being replaced",
        "one is ready only just now",
        "one is ready for a while",
        "the new one reads the log",
        "all have halted",
        "the new one starts",
    ],
)
def test_a_new_image_never_takes_the_last_replica_that_answers(
    pods: dict[str, dict[str, Any]], steps: list[str]
) -> None:
    facts = settled({**MACHINE, "replicas": 3})
    facts = with_pods(facts, **pods)
    assert told(plan_replacements(facts, "new")) == steps


WARM = {"is_ready": False, "is_active": False}


@pytest.mark.parametrize(
    ("is_active", "other", "may_evict"),
    [
        (True, {"is_ready": True, "is_active": False}, True),
        (True, WARM, True),
        (None, {}, True),
        (True, {"has_started": False, "trouble": "CreateContainerConfigError"}, False),
        (True, {**WARM, "has_started": False}, False),
        (True, {**WARM, "port_trouble": "clients cannot reach it"}, False),
        (True, {**WARM, "is_deleting": True}, False),
        (True, {}, False),
    ],
    ids=[
        "warm with a relay",
        "warm without a relay",
        "of the first release",
        "cannot start",
        "reads the log",
        "at a wrong port",
        "evicted",
        "on a dead node",
    ],
)
def test_a_drain_takes_the_active_gateway_only_if_another_can_take_over(is_active, other, may_evict) -> None:
    facts = with_pods(settled(GATEWAY), risk_0={"is_active": is_active}, risk_1=other)
    budget = carried_out(facts, plan_service(facts)).objects["PodDisruptionBudget", "risk"]["spec"]
    ready = sum(pod.is_ready and not pod.is_deleting for pod in facts.pods)
    assert (ready > budget["minAvailable"]) == may_evict


def test_existing_gateways_get_a_budget_without_a_restart_and_a_single_one_blocks_no_drain() -> None:
    facts = with_pods(settled({**GATEWAY, "replicas": 1}), risk_0={"is_active": True})
    del facts.objects["PodDisruptionBudget", "risk"]
    (budget,) = plan_service(facts)
    assert budget.manifest["spec"]["minAvailable"] == 0


@pytest.mark.parametrize(("trouble", "reason"), [("", "Updating"), ("CrashLoopBackOff", "ReplicasNotReady")])
def test_an_update_explains_no_failing_pod(trouble: str, reason: str) -> None:
    facts = with_pods(change(settled(MACHINE), restart="now"), risk_1={"is_ready": False, "trouble": trouble})
    assert next(one.reason for one in judge_service(facts).conditions if one.type == "Ready") == reason


def container_of(facts: ServiceFacts) -> dict[str, Any]:
    """Return the container of a replica."""
    found = [one.manifest for one in plan_service(facts) if isinstance(one, ApplyObject | CreateObject)]
    (replicas,) = (manifest for manifest in found if manifest["kind"] == "StatefulSet")
    return dict(replicas["spec"]["template"]["spec"]["containers"][0])


def test_replicas_get_the_object_stores_of_their_cluster() -> None:
    without = facts_of(MACHINE)
    stores, secret = ["s3://one/a?region=eu", "gs://two"], "keys"
    backup = Backup(stores=stores, credentials_secret=secret, every_bytes=64 << 20)
    container = container_of(replace(without, backup=backup))
    variables = {one["name"]: one.get("value") for one in container["env"]}
    assert variables["SEQUENCER_STORE"] == "s3://one/a?region=eu gs://two"
    assert variables["SEQUENCER_STORE_MIB"] == "64"
    assert container["envFrom"] == [{"secretRef": {"name": "keys"}}]
    assert "envFrom" not in container_of(replace(without, backup=Backup(stores=stores)))
    # A change restarts the replicas; clusters without backups keep the pods of the previous release.
    hashes = [
        service_template_hash(replace(without, backup=one)) for one in (None, backup, Backup(stores=stores))
    ]
    assert len(set(hashes)) == 3
    gateway = replace(facts_of(GATEWAY), backup=backup)
    assert container_of(gateway)["envFrom"] == [{"secretRef": {"name": "keys"}}]
    assert service_template_hash(gateway) != service_template_hash(replace(gateway, backup=None))


def test_conditions_name_the_true_cause() -> None:
    def message(facts: ServiceFacts, name: str) -> str:
        return next(one.message for one in judge_service(facts).conditions if one.type == name)

    facts = settled(MACHINE)
    changed = replace(facts, spec=facts.spec.model_copy(update={"restart": "now"}))
    expect(message(changed, "Ready"))
    refused = Writes(refusal=Refusal(kind="StatefulSet", name="risk", said="Invalid value", times=2))
    expect(message(replace(changed, writes=refused), "Progressing"))
    unrecorded = replace(facts, identity=None, has_cluster=True)
    expect(message(unrecorded, "ClusterFound"))


def test_drills_test_the_backup_of_a_service_and_are_reported() -> None:
    backup = Backup(stores=["s3://bucket"])
    facts = replace(settled(MACHINE), backup=backup)
    while actions := plan_service(facts):
        facts = carried_out(facts, actions)
    job = facts.objects["CronJob", "risk-drill"]
    assert job["spec"]["schedule"] == "0 3 * * *"
    (container,) = job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"]
    assert container["command"][:4] == ["sequencer", "backup", "drill", "exchange.risk:Risk"]

    def verified(**status: Any) -> str | None:  # any JSON value
        found = replace(
            facts, objects={**facts.objects, ("CronJob", "risk-drill"): {**job, "status": status}}
        )
        conditions = judge_service(found).conditions
        return next(
            (f"{one.status} {one.reason}" for one in conditions if one.type == "BackupVerified"), None
        )

    first, second = "2026-01-01T03:00:00Z", "2026-01-02T03:00:00Z"
    assert verified() is None
    assert verified(lastScheduleTime=first, active=[{}]) is None
    assert verified(lastScheduleTime=first) == "False DrillFailed"
    assert verified(lastScheduleTime=first, lastSuccessfulTime=first) == "True Same"
    assert verified(lastScheduleTime=second, lastSuccessfulTime=first, active=[{}]) == "True Same"
    assert verified(lastScheduleTime=second, lastSuccessfulTime=first) == "False DrillFailed"
    # A drill that runs does not hide the failure of the one before.
    failed = replace(facts, now=NOW + timedelta(days=1, hours=4))
    failed.objects["CronJob", "risk-drill"] = job | {
        "status": {"lastScheduleTime": second, "lastSuccessfulTime": first}
    }
    facts = replace(failed, status=judge_service(failed), now=NOW + timedelta(days=2, hours=4))
    third = {"lastScheduleTime": "2026-01-03T03:00:00Z", "active": [{}]}
    assert verified(**third, lastSuccessfulTime=first) == "False DrillFailed"
    assert verified(**third, lastSuccessfulTime="2026-01-03T02:00:00Z") == "True Same"
    # One that hangs is reported before Kubernetes ends it, because the next one may then start at once.
    deadline_s = job["spec"]["jobTemplate"]["spec"]["activeDeadlineSeconds"]
    facts = replace(facts, now=NOW + timedelta(days=2, hours=3, seconds=deadline_s - 60))
    assert verified(**third, lastSuccessfulTime="2026-01-03T02:00:00Z") == "False DrillStuck"
    # The API server drops empty lists, and writes quantities in its own way.
    del job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["tolerations"]
    container["resources"]["limits"]["cpu"] = "0.5"
    assert plan_service(facts) == []
    # A changed schedule restarts no replica.
    later = replace(facts, backup=backup.model_copy(update={"verify_schedule": "0 4 * * *"}))
    assert told(plan_service(later)) == ["CronJob risk-drill"]
    assert told(plan_service(replace(facts, backup=Backup(stores=["s3://bucket"])))) == []
    never = Backup(stores=["s3://bucket"], verify_schedule="Never")
    assert told(plan_service(replace(facts, backup=never))) == ["delete risk-drill"]


def test_the_variables_of_a_replica_name_the_connection_of_its_command_line() -> None:
    container = container_of(facts_of(MACHINE))
    variables, line = {one["name"]: one.get("value") for one in container["env"]}, container["command"]
    assert variables.keys() >= {"SEQUENCER_ADDRESSES", "SEQUENCER_CLUSTER"}
    for name, flag in (("SEQUENCER_IDENTITY", "--identity"), ("SEQUENCER_SECRET_FILE", "--secret-file")):
        assert variables[name] == line[line.index(flag) + 1]
