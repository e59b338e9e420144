"""An HTTP gateway: its objects, its releases, a secondary site, and the move from the Deployment of release 0.4.0."""

import asyncio
import base64
from dataclasses import replace

import pytest
from sequencer_operator.api.cluster import Backup, SequencerClusterSpec
from sequencer_operator.api.cluster_status import RestoreState
from sequencer_operator.observe.tls import observe_tls
from sequencer_operator.plan import judge_service, plan_service
from sequencer_operator.plan.actions import ApplyObject
from sequencer_operator.plan.facts import Owner
from sequencer_operator.plan.secondary_facts import ProgramReport
from sequencer_operator.plan.service.stateful_set import service_set
from support.operator import versions
from support.operator.http_pods import CRASH, WAIT, Site

HTTP = {"clusterRef": "main", "kind": "Http", "image": "bank:1"}
OLD_LABELS = {"sequencer.dev/part": "http", "sequencer.dev/http": "api"}
OLD_POD = (
    "Pod",
    "api-5d9-x",
    {
        "metadata": {"name": "api-5d9-x", "labels": OLD_LABELS},
        "spec": {"containers": [{"name": "http", "image": "0.4.0"}]},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]},
    },
)
DEPLOYED = (
    OLD_POD,
    ("Service", "api", {"spec": {"selector": OLD_LABELS}}),
    ("PodDisruptionBudget", "api", {"spec": {"selector": {"matchLabels": OLD_LABELS}}}),
)
BOTH = {"api-0": "1", "api-1": "1"}


def running(**spec):
    site = Site(**spec)
    site.run(10)
    return site


def test_three_lines_give_pods_a_service_and_a_budget():
    site = running()
    assert site.serving() == BOTH and site.condition("Ready")["status"] == "True"
    (port,) = site.stored["Service", "api"]["spec"]["ports"]
    container = site.stored["Pod", "api-0"]["spec"]["containers"][0]
    assert (port["port"], port["targetPort"]) == (8000, "http")
    assert {"name": "http", "containerPort": 8000, "protocol": "TCP"} in container["ports"]
    assert container["readinessProbe"]["httpGet"] == {"path": "/readyz", "port": "http"}
    assert container["livenessProbe"]["httpGet"]["port"] == "metrics", "a waiting gateway must not be killed"
    assert site.stored["PodDisruptionBudget", "api"]["spec"]["maxUnavailable"] == 1
    assert "finalizers" not in site.stored["StateMachineService", "api"]["metadata"]


def test_the_pods_get_stores_zones_a_certificate_and_a_policy_but_no_files_of_members():
    facts = versions.facts_of(
        HTTP | {"network": {"port": 8443}},
        backup=Backup(stores=["s3://one"]),
        tls="required",
        data_path="/data",
        zone_key="rack",
        is_guarded=False,
    )
    plan = plan_service(replace(facts, identity=replace(facts.identity, has_policies=True)))
    built = {one.manifest["kind"]: one.manifest["spec"] for one in plan}
    template = built["StatefulSet"]["template"]
    pod, volumes = template["spec"], {one["name"]: one for one in template["spec"]["volumes"]}
    assert {"name": "SEQUENCER_STORE", "value": "s3://one"} in pod["containers"][0]["env"]
    (apart,) = pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
    assert apart["podAffinityTerm"]["topologyKey"] == "rack"
    assert volumes["tls"]["secret"]["secretName"] == "main-tls-service-till" and "members" not in volumes
    assert template["metadata"]["labels"]["sequencer.dev/tls"] == "optional", "the chart scrapes such pods"
    assert [one["port"] for one in built["NetworkPolicy"]["ingress"][1]["ports"]] == [9464, 8443]
    assert "CronJob" not in built


def test_scaling_replaces_no_pod():
    site = running()
    before = site.uids()
    site.change(replicas=3)
    assert len(site.run(20)) == 3 and before < site.uids()


@pytest.mark.parametrize("replicas", [1, 2])
@pytest.mark.parametrize("change", [{"image": "2"}, {"restart": "now"}])
def test_a_release_never_lowers_the_number_of_pods_that_serve(replicas, change):
    site = running(replicas=replicas)
    before = site.uids()
    site.change(**change)
    assert min(len(site.run(1)) for _ in range(45)) == replicas
    assert len(site.uids()) == replicas and not before & site.uids()
    assert site.condition("Ready")["status"] == "True"


@pytest.mark.parametrize(
    ("image", "progress", "reason", "why"),
    [("crashes", "Stalled", "Failed", CRASH), ("waits", "Reconciling", "Conflict", WAIT)],
)
def test_a_release_that_never_serves_leaves_the_pods_and_says_why(image, progress, reason, why):
    site = running()
    before = site.uids()
    site.change(image=image)
    assert site.run(70) == BOTH and before < site.uids()
    assert site.condition(progress)["reason"] == reason and why in site.condition("Ready")["message"]
    assert (site.condition("Ready")["status"], site.condition("Available")["status"]) == ("False", "True")
    site.remove("Pod", "api-0")
    assert site.run(8) == BOTH, "an evicted pod returns with the image that works"
    site.change(image="1")
    site.run(6)
    assert len(site.uids()) == 2 and site.condition("Ready")["status"] == "True"


def test_a_release_waits_for_room_for_its_extra_pod():
    site = running()
    site.room = 2
    site.change(image="2")
    assert site.run(70) == BOTH and "cannot be scheduled" in site.condition("Ready")["message"]
    site.room = 3
    assert site.run(45) == {"api-0": "2", "api-1": "2"}


def test_a_replaced_site_is_not_available_and_says_why():
    site = running()
    site.closed = "The cluster is fenced, or was replaced."
    assert not site.run(2)
    assert (
        site.condition("Available")["status"] == "False" and site.closed in site.condition("Ready")["message"]
    )


def test_at_a_secondary_site_it_is_ready_while_its_pods_wait_and_they_take_over_as_they_are():
    facts = versions.facts_of(HTTP, backup=Backup(stores=["s3://one"]))
    restore = RestoreState(cluster="5b69402d-9d4e-44c9-ab83-0aa5b559c043", options="", is_waiting=True)
    facts = replace(facts, identity=replace(facts.identity, restore=restore))
    built = service_set(facts)
    variables = built["spec"]["template"]["spec"]["containers"][0]["env"]
    assert {"name": "SEQUENCER_SECONDARY_OF", "value": restore.cluster} in variables
    pods = tuple(replace(one, is_ready=False) for one in versions.pods_of(built))
    facts = replace(facts, set=versions.set_of(built), pods=pods, objects={("StatefulSet", "till"): built})

    def conditions(facts):
        return {one.type: one.status for one in judge_service(facts).conditions}

    assert conditions(facts)["Ready"] == "False"
    found = conditions(replace(facts, waiting={"till-0": ProgramReport(obstacle="", epoch=0, start_s=0)}))
    assert (found["Ready"], found["Available"]) == ("True", "False") and "Reconciling" not in found
    active = replace(facts.identity, restore=restore.model_copy(update={"is_waiting": False}))
    plan = plan_service(replace(facts, identity=active))
    assert all(isinstance(one, ApplyObject) and one.manifest["kind"] != "StatefulSet" for one in plan)


def test_the_service_of_a_deployment_moves_once_the_new_pods_serve():
    site = Site(*DEPLOYED, image="waits")
    service = site.stored["Service", "api"]
    assert site.run(20) == {"api-5d9-x": "0.4.0"} and site.stored["Service", "api"] == service
    site.change(image="1")
    for _ in range(40):
        is_old = "api-5d9-x" in site.serving()
        assert site.run(1)
        assert not (is_old and site.condition("Ready")["status"] == "True"), "Ready allows its deletion"
    assert site.serving() == BOTH and site.condition("Ready")["status"] == "True"
    assert site.stored["Service", "api"]["metadata"]["uid"] == service["metadata"]["uid"]
    assert "type" not in site.stored["Service", "api"]["spec"], "a load balancer would be deleted"
    assert site.stored["PodDisruptionBudget", "api"]["metadata"]["ownerReferences"]


def test_another_service_of_its_name_is_not_taken_over(monkeypatch):
    site, checked = Site(("Service", "api", {"spec": {"selector": {"app": "other"}}})), {}

    async def apply(manifest, *, is_new):
        checked[manifest["kind"]] = is_new

    monkeypatch.setattr(site, "apply", apply)
    site.run(1)
    assert checked["Service"], "only then does the client check the owner"


def test_a_dropped_identity_lasts_as_long_as_the_pods_of_its_deployment():
    def secret(identity, rules=""):
        name, labels = f"main-tls-{identity}", {"sequencer.dev/cluster": "main", "sequencer.dev/part": "tls"}
        data = {"access.toml": base64.b64encode(rules.encode()).decode()}
        return "Secret", name, {"metadata": {"name": name, "labels": labels}, "data": data}

    rules = "[identities.api]\npublish = [101]\n[identities.desk]\npublish = [102]\n"
    site = Site(OLD_POD, secret("members", rules), secret("api"), secret("desk"))
    owner = Owner(kind="SequencerCluster", name="main", namespace="trading", uid="u", generation=1)

    def observe():
        return asyncio.run(observe_tls(site, owner, SequencerClusterSpec(), None, None))

    found = observe()
    assert found.permissions["api"] == {"publish": [101]} and "api" in found.secrets
    assert list(found.unused) == ["main-tls-desk"]
    del site.stored["Pod", "api-5d9-x"]
    found = observe()
    assert "api" not in found.permissions and "main-tls-api" in found.unused
