"""The chart is well formed, requests only the rights it needs, and matches `manifests/install.yaml`.

Input: the chart and helm. Without helm, only the checks that do not need it run, and the others are reported as
skipped. The end-to-end tests build helm; with REQUIRE_HELM=1, a missing helm is a failure.
"""

import json
import os
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import yaml
from generate_operator import CHART, FOR_KUBERNETES, INSTALL, ROOT, find_helm, install_text, render_chart
from sequencer_operator.api import SequencerCluster, StateMachineService
from sequencer_operator.api.service import StateMachineServiceSpec, StateMachineServiceStatus
from sequencer_operator.plan.cluster.backup import backup_set
from sequencer_operator.plan.cluster.member_set import member_set
from sequencer_operator.plan.cluster.tls import dns_names
from sequencer_operator.plan.facts import Identity, Owner
from sequencer_operator.plan.names import tls_name
from sequencer_operator.plan.service.stateful_set import service_set
from sequencer_operator.plan.service_facts import ServiceFacts
from support.alert_series import ALERTS
from support.operator.versions import OLD, facts_of
from support.operator.world import settled


@pytest.fixture(scope="module")
def helm() -> str:
    found = find_helm()
    if found is None:
        said = "helm is not at hand: name one by HELM=..., or let `make e2e` build it; the chart was not rendered"
        if os.environ.get("REQUIRE_HELM"):
            pytest.fail(said)
        pytest.skip(said)
    return found


def documents(text: str) -> list[dict[str, Any]]:
    return [one for one in yaml.safe_load_all(text) if one]


def test_the_chart_passes_lint(helm: str) -> None:
    result = subprocess.run(
        [helm, "lint", "--strict", *FOR_KUBERNETES, str(CHART)], capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout


def test_the_plain_manifest_is_what_the_chart_renders(helm: str) -> None:
    assert INSTALL.read_text(encoding="utf-8") == install_text(helm), "run `make gen`"


def test_the_plain_manifest_has_the_current_definitions_even_without_helm() -> None:
    assert INSTALL.read_text(encoding="utf-8") == install_text(None), "run `make gen`"


def test_an_upgrade_is_checked_by_a_hook_of_helm_and_by_each_pod_of_the_operator(helm: str) -> None:
    def of_kind(kind, text):
        return [one for one in documents(text) if one["kind"] == kind]

    (operator,) = of_kind("Deployment", INSTALL.read_text(encoding="utf-8"))
    (check,) = operator["spec"]["template"]["spec"]["initContainers"]
    assert check["command"] == ["sequencer-operator", "check"]
    assert operator["spec"]["strategy"]["rollingUpdate"]["maxUnavailable"] == 0
    options = ("--set", "cleanup.enabled=false")
    # Argo CD would run the hook before its first install, without a service account.
    assert of_kind("Job", render_chart(helm, *options)) == []
    (hook,) = of_kind("Job", render_chart(helm, *options, "--is-upgrade"))
    assert hook["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade"
    assert hook["spec"]["template"]["spec"]["containers"] == [check]
    selector = operator["spec"]["selector"]["matchLabels"]
    assert not selector.items() <= hook["spec"]["template"]["metadata"]["labels"].items()


def test_definitions_are_upgraded_and_kept(helm: str) -> None:
    rendered = [one for one in documents(render_chart(helm)) if one["kind"] == "CustomResourceDefinition"]
    assert len(rendered) == 2
    for one in rendered:
        assert one["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep"
    assert "CustomResourceDefinition" not in render_chart(helm, "--set", "crds.install=false")


@pytest.mark.parametrize(
    "value",
    [
        "replicas=0",
        "logLevel=loud",
        "leaseSeconds=1",
        "image.tag=",
        "unknown=1",
        "userId=0",
        "image.pullPolicy=Sometimes",
        "monitoring.podMonitor.interval=often",
        "monitoring.podMonitor.clusters[0].name=main",
    ],
)
def test_values_are_checked(helm: str, value: str) -> None:
    with pytest.raises(subprocess.CalledProcessError):
        render_chart(helm, "--set", value)


@pytest.mark.parametrize(("value", "user"), [("Auto", None), ("1000650000", 1000650000), ("null", 10001)])
def test_all_pods_run_as_the_chosen_user(helm: str, value: str, user: int | None) -> None:
    rendered = documents(render_chart(helm, "--set", f"crds.install=false,userId={value}"))
    pods = [one["spec"]["template"]["spec"] for one in rendered if one["kind"] in {"Deployment", "Job"}]
    assert [pod["securityContext"].get("runAsUser") for pod in pods] == [user, user]


def test_the_operator_gets_the_image_of_new_clusters_if_there_is_one(helm: str) -> None:
    assert '"--node-image=node:7"' in render_chart(helm, "--set", "nodeImage=node:7")
    # `helm upgrade --reuse-values` from an earlier release has no such value.
    assert "--node-image" not in render_chart(helm, "--set", "nodeImage=null")


def test_two_releases_do_not_share_names(helm: str) -> None:
    names = [
        {
            (one["kind"], one["metadata"]["name"])
            for one in documents(render_chart(helm, "--set", "crds.install=false", release=release))
        }
        for release in ("sequencer", "second")
    ]
    assert not names[0] & names[1]


def test_an_operator_with_namespaces_has_no_secrets_in_others(helm: str) -> None:
    rendered = documents(render_chart(helm, "--set", "namespaces={bank,shop}"))
    roles = {(one["kind"], one["metadata"]["name"]): one["rules"] for one in rendered if "rules" in one}
    granted = {
        (one["metadata"].get("namespace"), resource)
        for one in rendered
        if "roleRef" in one
        for rule in roles[one["roleRef"]["kind"], one["roleRef"]["name"]]
        for resource in rule["resources"]
    }
    assert {where for where, resource in granted if resource == "secrets"} == {"bank", "shop"}
    assert {resource for where, resource in granted if not where} == {
        "nodes",
        "persistentvolumes",
        "priorityclasses",
        "storageclasses",
    }
    for one in rendered:
        if one["kind"] in ("Deployment", "Job"):
            (container,) = one["spec"]["template"]["spec"]["containers"]
            assert {"--watch=bank", "--watch=shop"} <= {*container["command"], *container.get("args", ())}


def test_the_alerts_are_on_where_their_kinds_exist(helm: str) -> None:
    def kinds(*options: str) -> set[str]:
        return {one["kind"] for one in documents(render_chart(helm, *options))} & {
            "PodMonitor",
            "PrometheusRule",
        }

    served = [f"--api-versions=monitoring.coreos.com/v1/{kind}" for kind in ("PodMonitor", "PrometheusRule")]
    assert (kinds(), kinds(*served)) == (set(), {"PodMonitor", "PrometheusRule"})
    assert kinds(*served, "--set", "monitoring.rules.enabled=false") == {"PodMonitor"}


MONITORING = (
    *("--set", "crds.install=false,monitoring.podMonitor.enabled=true,monitoring.rules.enabled=true"),
    *("--set", "monitoring.dashboards.enabled=true,monitoring.labels.release=prometheus"),
    *(
        "--set",
        "monitoring.podMonitor.clusters[0].namespace=trading,monitoring.podMonitor.clusters[0].name=main",
    ),
    *("--set", "monitoring.rules.runbookUrl=https://example.com/alerts"),
)


def selects(monitor: dict[str, Any], template: dict[str, Any]) -> bool:
    """Return whether a PodMonitor selects the pods of a template, and finds its port."""
    selector, labels = monitor["spec"]["selector"], template["metadata"]["labels"]
    ports = {port["name"] for one in template["spec"]["containers"] for port in one.get("ports", [])}
    return (
        selector.get("matchLabels", {}).items() <= labels.items()
        and all(
            (labels.get(one["key"]) in one["values"]) == (one["operator"] == "In")
            for one in selector.get("matchExpressions", [])
        )
        and monitor["spec"]["podMetricsEndpoints"][0]["port"] in ports
    )


def test_each_pod_is_selected_by_one_pod_monitor(helm: str) -> None:
    rendered = documents(render_chart(helm, *MONITORING))
    monitors = {one["metadata"]["name"]: one for one in rendered if one["kind"] == "PodMonitor"}
    world = settled(backup={"stores": ["s3://bucket"]})
    service = ServiceFacts(
        owner=Owner(kind="StateMachineService", name="risk", namespace="trading", uid="u", generation=1),
        spec=StateMachineServiceSpec(cluster_ref="main", image="i:1", entrypoints=["a:A"]),
        status=StateMachineServiceStatus(),
        now=world.now,
        identity=Identity(cluster="c", members=()),
    )
    operator = next(one for one in rendered if one["kind"] == "Deployment")
    sets = [*world.sets.values(), world.objects["StatefulSet", "main-backup"], service_set(service), operator]
    facts = world.facts()
    assert facts.spec.backup is not None
    sets += [
        service_set(replace(service, tls="required")),
        backup_set(facts, facts.spec.backup, Identity(cluster="c", members=(), tls="Encrypted")),
    ]
    found = [
        [name for name, monitor in monitors.items() if selects(monitor, one["spec"]["template"])]
        for one in sets
    ]
    member, services = "sequencer-operator-cluster-main", "sequencer-operator-services"
    assert found == [[member]] * 3 + [[services]] * 2 + [
        [f"sequencer-operator{end}"] for end in ("", "-replica-main", "-backup-main")
    ]
    learner = replace(facts.identity.members[0], is_learner=True)
    template = member_set(facts.owner, facts.spec, facts.identity, learner)["spec"]["template"]
    assert [name for name, monitor in monitors.items() if selects(monitor, template)] == [member]
    for one in monitors.values():
        assert one["metadata"]["labels"]["release"] == "prometheus"
    tls = monitors[member]["spec"]["podMetricsEndpoints"][0]["tlsConfig"]
    assert tls["keySecret"]["name"] == tls_name("main", "monitor")
    assert all(tls["serverName"] in dns_names(facts, one) for one in ("members", "backup", "service-risk"))
    assert monitors[member]["metadata"]["namespace"] == "trading"


def test_values_of_an_older_release_still_render(helm: str) -> None:
    assert render_chart(helm, "--set", "monitoring=null") == render_chart(helm)


def test_alerts_and_dashboards_are_rendered_unchanged(helm: str) -> None:
    rendered = documents(render_chart(helm, *MONITORING))
    (found,) = (one for one in rendered if one["kind"] == "PrometheusRule")
    text = ALERTS.read_text(encoding="utf-8").replace("docs/guides/alerts.md#", "https://example.com/alerts#")
    assert found["spec"] == yaml.safe_load(text)
    boards = [one for one in rendered if one["metadata"]["labels"].get("grafana_dashboard") == "1"]
    read = [json.loads(text) for one in boards for text in one["data"].values()]
    assert read == [
        json.loads(path.read_text(encoding="utf-8"))
        for path in sorted((ALERTS.parent / "dashboards").glob("*.json"))
    ]


def installed() -> list[dict[str, Any]]:
    return documents(INSTALL.read_text(encoding="utf-8"))


def test_a_second_operator_stands_by_on_another_kubernetes_node() -> None:
    (spec,) = (one["spec"] for one in installed() if one["kind"] == "Deployment")
    (spread,) = spec["template"]["spec"]["topologySpreadConstraints"]
    assert (spec["replicas"], spread["topologyKey"]) == (2, "kubernetes.io/hostname")
    assert spread["labelSelector"] == spec["selector"]


def test_the_operator_may_do_what_it_does_and_no_more() -> None:
    roles = {one["metadata"]["name"]: one for one in installed() if one["kind"] == "ClusterRole"}
    assert roles.keys() == {"sequencer-operator", "sequencer-admin", "sequencer-lease-reader"}
    rules = roles["sequencer-operator"]["rules"]
    granted: dict[str, set[str]] = {}
    for one in rules:
        for resource in one["resources"]:
            granted.setdefault(resource, set()).update(one["verbs"])
    assert all("*" not in verbs for verbs in granted.values())
    assert granted["secrets"] == {"get", "create", "patch", "delete"}
    assert granted["nodes"] == {"list"}
    assert granted["sequencerclusters"] == {"get", "list", "watch", "patch"}
    assert "leases" not in granted
    # The code watches, creates, changes and deletes these resources.
    assert granted["statefulsets"] >= {"list", "watch", "create", "patch", "delete"}
    assert granted["pods"] >= {"list", "watch", "create", "delete"}


@pytest.mark.parametrize(
    ("resource", "verbs"),
    [
        ("statemachineservices", {"create", "delete"}),
        ("statefulsets", {"get", "patch"}),
        ("jobs", {"get", "list", "create", "delete"}),
        ("cronjobs", {"get"}),
    ],
)
def test_an_administrator_may_take_the_steps_of_the_runbook(resource, verbs):
    role = next(one for one in installed() if one["metadata"]["name"] == "sequencer-admin")
    assert verbs <= {verb for one in role["rules"] if resource in one["resources"] for verb in one["verbs"]}


def test_the_operator_runs_without_rights_on_its_machine() -> None:
    pod = next(one for one in installed() if one["kind"] == "Deployment")["spec"]["template"]["spec"]
    assert pod["securityContext"]["runAsNonRoot"] is True
    (container,) = pod["containers"]
    assert container["securityContext"]["capabilities"] == {"drop": ["ALL"]}
    assert container["securityContext"]["readOnlyRootFilesystem"] is True


def test_the_values_are_all_explained() -> None:
    schema = json.loads((CHART / "values.schema.json").read_text(encoding="utf-8"))
    values = yaml.safe_load((CHART / "values.yaml").read_text(encoding="utf-8"))
    assert values.keys() <= schema["properties"].keys()


@pytest.mark.parametrize("path", sorted((ROOT / "manifests").glob("*.yaml")), ids=lambda path: path.name)
def test_manifests_are_read_by_the_models(path: Path) -> None:
    models: dict[str, type[SequencerCluster | StateMachineService]] = {
        "SequencerCluster": SequencerCluster,
        "StateMachineService": StateMachineService,
    }
    for one in documents(path.read_text(encoding="utf-8")):
        if one["kind"] in models:
            read = models[one["kind"]].model_validate(one)
            # Every field in the example must be known: the models ignore unknown fields, but the API server would
            # reject them.
            assert one.get("spec", {}).keys() <= read.spec.model_dump(by_alias=True).keys()


def test_the_exchange_has_the_machines_of_the_example() -> None:
    from exchange.processes import CLIENT_SCHEMAS, SERVICES

    found = {
        one["metadata"]["name"]: one["spec"]
        for one in documents((ROOT / "manifests" / "exchange.yaml").read_text(encoding="utf-8"))
        if one["kind"] == "StateMachineService" and one["spec"].get("kind", "Machine") == "Machine"
    }
    assert {name: spec["entrypoints"] for name, spec in found.items()} == SERVICES
    assert {name: spec["clientSchemas"] for name, spec in found.items()} == CLIENT_SCHEMAS


def test_the_operator_and_the_replicas_avoid_the_zones_of_their_own_pods() -> None:
    operator = next(one for one in documents(INSTALL.read_text("utf-8")) if one["kind"] == "Deployment")
    for one in (operator, service_set(facts_of(OLD))):
        pod = one["spec"]["template"]
        (rule,) = pod["spec"]["affinity"]["podAntiAffinity"][
            "preferredDuringSchedulingIgnoredDuringExecution"
        ]
        term = rule["podAffinityTerm"]
        assert term["topologyKey"] == "topology.kubernetes.io/zone"
        assert term["labelSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
