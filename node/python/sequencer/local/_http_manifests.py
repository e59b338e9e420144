"""The Kubernetes resources of an HTTP gateway. It has no state and no role, so it is a plain Deployment."""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, Final, NamedTuple

import msgspec

from sequencer._configuration import Configuration
from sequencer._project import PROJECT_FILE, HttpEntry, Project
from sequencer.http_gateway.routes import commands_of, load_routes
from sequencer.http_gateway.settings import read_settings
from sequencer.http_gateway.tokens import check_key_source
from sequencer.local._yaml_text import yaml_text

_METRICS_PORT: Final = 9464
_DRAIN_S: Final = 5
_TLS_PATH: Final = "/etc/sequencer-tls"
_TABLES: Final = list[dict[str, Any]]


class HttpResources(NamedTuple):
    """The resources of one gateway as YAML, and its entry for `spec.identities` of the cluster."""

    texts: list[str]
    identity: dict[str, Any]


def http_resources(
    project: Project, entry: HttpEntry, *, image: str, cluster: str, secrets: Sequence[str], notes: list[str]
) -> HttpResources | None:
    """Return the resources of a gateway; None with a note if it could not check its callers.

    Raises:
        ConfigError: Its table is invalid.
    """
    name = entry.name
    if "tokens" not in entry.table:
        notes.append(
            f"The HTTP gateway {name} gets no resources, because it could not check its callers. Add tokens to its "
            f"table in {PROJECT_FILE}; see docs/guides/http.md."
        )
        return None
    env: list[dict[str, Any]] = entry.read("env", _TABLES, [])
    sources = [*entry.read("envFrom", _TABLES, []), *({"secretRef": {"name": one}} for one in secrets)]
    variables = {str(one.get("name")): str(one["value"]) for one in env if "value" in one}
    settings = read_settings(entry, variables, may_lack_variables=True)
    missing = Configuration(entry.table, variables=variables).missing - {one.get("name") for one in env}
    if missing and not sources:
        notes.append(
            f"The pods of {name} need {', '.join(sorted(missing))}. Add env or envFrom to its table, or use --secret."
        )
    if settings.tokens is not None and (why := check_key_source(settings.tokens.keys)):
        raise entry.error(f"{why}.")
    if settings.port < 1024 or settings.port == _METRICS_PORT:
        raise entry.error(
            f"a pod needs a port from 1024 on, and has its metrics at {_METRICS_PORT}. Change port."
        )
    routes = load_routes(project, entry, settings)
    commands = commands_of(routes)
    asked = sorted({one.service for one in routes if one.kind == "query"})
    identity = {"name": name, "publish": sorted(commands), "read": ["*"], "ask": asked, "groups": [name]}
    labels = {"sequencer.dev/part": "http", "sequencer.dev/http": name}
    container = {
        "name": "http",
        "image": image,
        "command": ["sequencer", "http", name],
        "args": ["--host=0.0.0.0", f"--metrics=0.0.0.0:{_METRICS_PORT}", f"--drain={_DRAIN_S}"],
        "ports": [
            {"name": "http", "containerPort": settings.port},
            {"name": "metrics", "containerPort": _METRICS_PORT},
        ],
        **({"env": env} if env else {}),
        **({"envFrom": sources} if sources else {}),
        "resources": entry.read(
            "resources", dict[str, Any], {"requests": {"cpu": "100m", "memory": "128Mi"}}
        ),
        "startupProbe": _probe("/healthz") | {"periodSeconds": 1, "failureThreshold": 300},
        "readinessProbe": _probe("/readyz") | {"periodSeconds": 1},
        "livenessProbe": _probe("/healthz"),
        "volumeMounts": [{"name": "sequencer", "mountPath": _TLS_PATH, "readOnly": True}],
        "securityContext": {
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"]},
        },
    }
    spread = {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "ScheduleAnyway"}
    # The pods of the previous release must not decide where the new ones go.
    own = {"labelSelector": {"matchLabels": labels}, "matchLabelKeys": ["pod-template-hash"]}
    zones = {"weight": 100, "podAffinityTerm": own | {"topologyKey": "topology.kubernetes.io/zone"}}
    pod = {
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "terminationGracePeriodSeconds": _DRAIN_S + round(2 * settings.limits.timeout_s) + 5,
        "securityContext": {"runAsNonRoot": True, "seccompProfile": {"type": "RuntimeDefault"}},
        "topologySpreadConstraints": [spread | {"labelSelector": {"matchLabels": labels}}],
        "affinity": {"podAntiAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [zones]}},
        **(
            {"imagePullSecrets": entry.read("imagePullSecrets", _TABLES)}
            if "imagePullSecrets" in entry.table
            else {}
        ),
        "containers": [container],
        "volumes": [{"name": "sequencer", "secret": {"secretName": f"{cluster}-tls-{name}"}}],
    }
    deployment = {
        "replicas": entry.read("replicas", Annotated[int, msgspec.Meta(ge=0)], 2),
        "strategy": {"rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}},
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": pod},
    }
    specs: Mapping[tuple[str, str], object] = {
        ("apps/v1", "Deployment"): deployment,
        ("v1", "Service"): {
            "selector": labels,
            "ports": [{"name": "http", "port": settings.port, "targetPort": "http"}],
        },
        ("policy/v1", "PodDisruptionBudget"): {
            "maxUnavailable": 1,
            "selector": {"matchLabels": labels},
            # Otherwise the pods of a release that never became ready would block every drain.
            "unhealthyPodEvictionPolicy": "AlwaysAllow",
        },
    }
    texts = [
        yaml_text({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec})
        for (version, kind), spec in specs.items()
    ]
    return HttpResources(texts, identity)


def _probe(path: str) -> dict[str, Any]:
    return {"httpGet": {"path": path, "port": "metrics"}, "timeoutSeconds": 5}
