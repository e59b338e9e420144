"""Derives the Kubernetes resources of a project from its code and from `tool.sequencer` in its pyproject.toml.

Each table in `tool.sequencer.services` is the spec of one resource. The code adds what nobody should repeat by hand:
the kind, the schemas of clients, the port of a gateway, and the commands and files of a FIX gateway.

Invariant: equal files and arguments give equal text. All that must last from one deployment to the next is in the
files, because a forgotten option would be a change: a missing version, for example, would roll the service back.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path
from typing import Annotated, Any, Final, NamedTuple, TypeVar

import msgspec

from sequencer._text_files import parse_toml, read_text_file
from sequencer._yaml_text import Commented, yaml_text
from sequencer.errors import ConfigError
from sequencer.fix import FixConfig
from sequencer.gateway import Gateway
from sequencer.gateway.loader import read_config
from sequencer.hosting.loading import load_object
from sequencer.local._fix_files import CONFIG_KEY, MOUNT_PATH, fix_files
from sequencer.local.project import emitters, project_files
from sequencer.service.machine_loader import (
    Machines,
    handled_schemas,
    input_names,
    load_machines,
    python_machines,
)
from sequencer.state_machine.sent_messages import sent_schemas

_T = TypeVar("_T")
_PROJECT: Final = Path("pyproject.toml")
_HEAD: Final = "# Written by `sequencer manifests`. Change the code or pyproject.toml, and run it again.\n"
_NAME: Final = re.compile(r"[a-z]([-a-z0-9]{0,38}[a-z0-9])?")
_IMAGE: Final = re.compile(
    r"([\w.:\[\]-]+/)*[\w.-]+(:(?P<tag>\w[\w.-]*))?(?P<digest>@\w+:[0-9a-f]+)?", re.ASCII
)
_ENTRYPOINT: Final = re.compile(r"[A-Za-z_][\w.]*:[A-Za-z_]\w*", re.ASCII)
_PORTS: Final = range(1024, 65536)
_METRICS_PORT: Final = 9464
"""Ports that a pod without privileges may open."""


class Manifests(NamedTuple):
    """Resources as YAML, and sentences about choices that the user should check."""

    text: str
    notes: list[str]


class _Project(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The table `tool.sequencer`. A misspelt table would drop a resource, so unknown ones are refused."""

    types: list[str] = []
    services: dict[str, dict[str, Any]] = {}
    cluster: dict[str, Any] | None = None


class _Fields(msgspec.Struct, frozen=True, rename="camel"):
    """The fields of a service's table that are read here. Kubernetes checks the others."""

    entrypoints: Annotated[list[str], msgspec.Meta(min_length=1)]
    version: Annotated[int, msgspec.Meta(ge=1)] = 1
    client_schemas: list[int] | None = None
    config_file: str | None = None
    network: dict[str, Any] | bool = True
    env_from: list[dict[str, Any]] = []
    args: list[str] = []
    mounts: list[dict[str, Any]] = []


@dataclass(frozen=True)
class _Service:
    name: str
    table: dict[str, Any]
    fields: _Fields
    machines: Machines
    """Empty for a gateway."""
    gateway: type[Gateway] | None


def project_manifests(
    image: str, *, cluster: str = "main", with_cluster: bool = False, secrets: Sequence[str] = ()
) -> Manifests:
    """Import the project in the current directory, and return its resources.

    Args:
        image: Image of the project, with a tag or a digest.
        cluster: Name of the `SequencerCluster`.
        with_cluster: Include that resource. The table `tool.sequencer.cluster` is its spec, and includes it too.
        secrets: Secrets whose keys become variables of all services.

    Raises:
        ConfigError: An argument or a table is wrong, or the code cannot be imported.
    """
    _check_image(image)
    _check_name(cluster, "cluster")
    project = _read_project()
    services = [_load(name, table) for name, table in sorted(project.services.items())]
    outputs, notes = _outputs(services), list[str]()
    resources: list[str] = []
    if with_cluster or project.cluster is not None:
        resources.append(_resource("SequencerCluster", cluster, project.cluster or {}))
    for service in services:
        spec: dict[str, object] = {"clusterRef": cluster, "image": image}
        spec["entrypoints"] = service.fields.entrypoints
        if service.gateway is None:
            derived = _machine_fields(service, outputs, notes)
        else:
            derived = _gateway_fields(service, service.gateway, notes, resources)
        sources = [*service.fields.env_from, *({"secretRef": {"name": name}} for name in secrets)]
        if sources:
            derived["envFrom"] = [one for at, one in enumerate(sources) if one not in sources[:at]]
        own = {key: service.table[key] for key in sorted(service.table.keys() - {"configFile", "network"})}
        resources.append(_resource("StateMachineService", service.name, spec | derived | own | derived))
    return Manifests(_HEAD + "---\n".join(resources), notes)


def project_machines(name: str | None = None) -> list[str]:
    """Return the state machines of a service of the project, as `module:Class`; without a name, of its only one.

    Raises:
        ConfigError: There is no project, no such service, or more than one; or the code cannot be imported.
    """
    tables = _read_project().services
    loaded = (_load(one, table) for one, table in tables.items() if name not in tables or one == name)
    found = {one.name: one.fields.entrypoints for one in loaded if one.gateway is None}
    if name in found or (name is None and len(found) == 1):
        return next(iter(found.values()))
    names = ", ".join(found) or "none"
    raise ConfigError(f"Name a service of {_PROJECT} ({names}), or write module:Class.", path="machines")


def _check_image(image: str) -> None:
    found = _IMAGE.fullmatch(image)
    if found is None or (found["tag"] in {None, "latest"} and not found["digest"]):
        raise ConfigError(
            f"{image!r} does not name one build. Give each build a tag of its own, as in registry.example.com/"
            "ledger:1: the operator notices new code only by that name, and a rollback needs the old one.",
            path="image",
        )


def _check_name(name: str, path: str) -> None:
    if not _NAME.fullmatch(name):
        raise ConfigError(
            f"{name!r} cannot be the name of a resource. Use at most 40 of a-z, 0-9 and -, with a letter first.",
            path=path,
        )


def _read_project() -> _Project:
    try:
        tool = _convert(parse_toml(read_text_file(_PROJECT)).get("tool", {}), dict[str, Any], "tool")
    except FileNotFoundError:
        raise ConfigError(
            f"There is no {_PROJECT} here. Run the command in your project; `sequencer new` writes one.",
            path="services",
        ) from None
    except ValueError as error:
        raise ConfigError(f"{_PROJECT} cannot be read: {error}.", path="services") from error
    project = _convert(tool.get("sequencer", {}), _Project, "tool.sequencer")
    if not project.services:
        raise ConfigError(
            f"{_PROJECT} names no service. Add a table [tool.sequencer.services.NAME] with the line "
            'entrypoints = ["module:Class"].',
            path="services",
        )
    return project


def _convert(table: object, kind: type[_T], path: str) -> _T:
    try:
        return msgspec.convert(table, kind)
    except msgspec.ValidationError as error:
        raise ConfigError(f"[{path}] in {_PROJECT}: {error}.", path=path) from error


def _wrong(name: str, text: str) -> ConfigError:
    path = f"tool.sequencer.services.{name}"
    return ConfigError(f"[{path}] in {_PROJECT}: {text}", path=path)


def _load(name: str, table: dict[str, Any]) -> _Service:
    _check_name(name, "services")
    fields = _convert(table, _Fields, f"tool.sequencer.services.{name}")
    for entrypoint in fields.entrypoints:
        if not _ENTRYPOINT.fullmatch(entrypoint):
            raise _wrong(name, f"{entrypoint!r} is no entrypoint. Write module:Class.")
    classes = [load_object(one, path="entrypoints")[1] for one in fields.entrypoints]
    gateways = [one for one in classes if isinstance(one, type) and issubclass(one, Gateway)]
    if gateways and len(classes) > 1:
        raise _wrong(name, "a gateway must be the only entrypoint. Give it a table of its own.")
    foreign = {"clientSchemas", "config"} if gateways else {"config", "configFile", "network"}
    for key in sorted(foreign & table.keys()):
        other = "Name the file in configFile" if gateways and key == "config" else "Remove it"
        raise _wrong(name, f"a {'gateway' if gateways else 'state machine'} takes no {key}. {other}.")
    machines = () if gateways else load_machines(fields.entrypoints)
    return _Service(name, table, fields, machines, gateways[0] if gateways else None)


def _outputs(services: Sequence[_Service]) -> dict[int, str]:
    """Return the service that visibly emits each schema."""
    found: dict[int, str] = {}
    for service in services:
        for schema, message in sent_schemas(python_machines(service.machines)).items():
            if found.setdefault(schema, service.name) != service.name:
                raise _wrong(
                    service.name,
                    f"it emits {message} (schema {schema}), and so does {found[schema]}. A schema belongs to one "
                    "service: give each its own output classes and schema ids.",
                )
    return found


def _machine_fields(service: _Service, outputs: dict[int, str], notes: list[str]) -> dict[str, object]:
    version, names = service.fields.version, input_names(service.machines)
    for machine in python_machines(service.machines):
        for _, older in machine._spec.migrations:
            if older >= version:
                raise _wrong(
                    service.name,
                    f"{machine.__name__} converts the state of version {older}, so set version to {older + 1} or more.",
                )
    handled, chosen = handled_schemas(service.machines).keys(), service.fields.client_schemas
    for schema in chosen or ():
        if schema in outputs or schema not in handled:
            why = f"{outputs[schema]} emits" if schema in outputs else "no entrypoint handles"
            raise _wrong(service.name, f"{why} schema {schema}. Remove it from clientSchemas.")
    if chosen is None:
        # Nothing releases a schema, so a doubtful one is left out, as in `sequencer dev`.
        inputs = sorted(handled - outputs.keys())
        others = emitters(file for file in project_files(()) if file.is_relative_to(Path.cwd()))
        chosen = [schema for schema in inputs if names.get(schema) not in others]
        notes += [
            f"Clients of {service.name} may not send {names[schema]}, because {others[names[schema]]} seems to emit "
            f"it. If they do, add clientSchemas = {sorted([*chosen, schema])} to its table in {_PROJECT}."
            for schema in inputs
            if schema not in chosen
        ]
    return {
        "version": version,
        "clientSchemas": [Commented(schema, names.get(schema, "")) for schema in sorted(set(chosen))],
    }


def _gateway_fields(
    service: _Service, gateway: type[Gateway], notes: list[str], resources: list[str]
) -> dict[str, object]:
    name, file, network = service.name, service.fields.config_file, service.fields.network
    if (gateway.config_type is None) != (file is None):
        step = (
            f'needs a configuration. Add configFile = "{name}.toml"'
            if file is None
            else "takes no configFile"
        )
        raise _wrong(name, f"{gateway.__name__} {step}.")
    fields: dict[str, object] = {"kind": "Gateway"}
    config = None
    if gateway.config_type is not None and file is not None:
        config = read_config(Path(file), gateway.config_type)
        if isinstance(config, FixConfig):
            resources.append(_config_map(name, Path(file), config))
            fields |= _fix_fields(service, gateway, config, notes)
        else:
            fields["config"] = read_text_file(Path(file)) or "\n"
    if network is False:
        return fields
    given = {} if network is True else dict(sorted(network.items()))
    port = given.get("port", getattr(config, "port", None))
    if port is None and not given:
        notes.append(
            f"No Kubernetes service leads to {name}, because its configuration has no port. Add network = {{port = "
            f"8080}} to its table in {_PROJECT}, or network = false if it has no clients."
        )
        return fields
    if port not in _PORTS:
        raise _wrong(
            name, "set the port of its clients, from 1024 to 65535, in its configuration or in network.port."
        )
    if port == _METRICS_PORT:
        raise _wrong(name, f"each pod serves its metrics at port {port}. Give the clients another one.")
    if "port" not in given and _is_loopback(host := getattr(config, "host", "")):
        raise _wrong(
            name, f'no client reaches {host} in a pod. Set host = "0.0.0.0" in {file}, or network = false.'
        )
    return fields | {"network": {"port": port, **given}}


def _config_map(name: str, file: Path, config: FixConfig) -> str:
    try:
        data = fix_files(file, config)
    except ValueError as error:
        raise _wrong(name, str(error)) from error
    return yaml_text(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"{name}-files"}, "data": data}
    )


def _fix_fields(
    service: _Service, gateway: type[Gateway], config: FixConfig, notes: list[str]
) -> dict[str, object]:
    name, own = service.name, service.fields
    network = own.network if isinstance(own.network, dict) else {}
    is_masked = (
        network.get("type", "ClusterIP") != "ClusterIP" and network.get("externalTrafficPolicy") != "Local"
    )
    if is_masked and any(one.allow is not None for one in config.counterparties.values()):
        notes.append(
            f"The allow-lists of {name} would see the addresses of Kubernetes nodes, and not those of clients. Add "
            f'externalTrafficPolicy = "Local" to its network in {_PROJECT}.'
        )
    fields: dict[str, object] = {
        "args": ["--config", f"{MOUNT_PATH}/{CONFIG_KEY}", *own.args],
        "mounts": [{"configMap": f"{name}-files", "path": MOUNT_PATH, "live": True}, *own.mounts],
    }
    if "publish" not in service.table:
        fields["publish"] = [Commented(*sent) for sent in sorted(sent_schemas([gateway]).items())]
    return fields


def _is_loopback(host: object) -> bool:
    try:
        return ip_address(str(host)).is_loopback
    except ValueError:
        return host == "localhost"


def _resource(kind: str, name: str, spec: dict[str, Any]) -> str:
    try:
        return yaml_text(
            {"apiVersion": "sequencer.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}
        )
    except TypeError as error:
        raise ConfigError(
            f"The table of {name} in {_PROJECT}: {error}. Put it in quotes.", path=name
        ) from error
