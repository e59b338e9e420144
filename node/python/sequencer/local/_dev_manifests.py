"""The defaults of `sequencer manifests --dev`, with which a project runs on any Kubernetes of a developer."""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from sequencer._project import PROJECT_FILE, HttpEntry, Project
from sequencer.errors import ConfigError
from sequencer.http_gateway.dev_issuer import dev_keys
from sequencer.http_gateway.settings import DEV_KEYS_VARIABLE

_CLUSTER: Final = {"backup": False, "replicas": 1, "network": {"mode": "Pod"}}
_SERVICE: Final = {"replicas": 1, "canary": {"minMessages": 0, "minSeconds": 5}}
_HTTP: Final = {"replicas": 1, "resources": {"memory": "512Mi"}}
_CPU: Final = "150m"
"""The one node of kind on two cores has room for six such pods: a member, a service, its gateway, and a release."""


def with_dev_defaults(project: Project) -> Project:
    """Add the fields that its tables lack.

    Raises:
        ConfigError: The project has settings of production.
    """
    own = [f"tokens in [{one.path}]" for one in project.http if "tokens" in one.table]
    own += ["a backup in [tool.sequencer.cluster]"] if (project.cluster or {}).get("backup") else []
    if own:
        text = f"--dev lets you be any caller, so it refuses settings of production: {PROJECT_FILE} has {own[0]}."
        raise ConfigError(f"{text} Leave out --dev.", path="dev")
    return replace(
        project,
        cluster=_small(_CLUSTER | dict(project.cluster or {})),
        services=tuple(replace(one, table=_small(_SERVICE | dict(one.table))) for one in project.services),
        gateways=tuple(replace(one, table=_small(one.table)) for one in project.gateways),
        readers=tuple(replace(one, table=_small(one.table)) for one in project.readers),
        http=tuple(map(_with_issuer, project.http)),
    )


def _with_issuer(entry: HttpEntry) -> HttpEntry:
    env = [*entry.read("env", list[dict[str, Any]], []), {"name": DEV_KEYS_VARIABLE, "value": dev_keys()}]
    return replace(entry, table=_small(_HTTP | dict(entry.table) | {"env": env}))


def _small(table: Mapping[str, Any]) -> dict[str, Any]:
    own = table.get("resources", {})
    # The check of the resource names any other type.
    return {**table, "resources": {"cpu": _CPU} | own if isinstance(own, dict) else own}
