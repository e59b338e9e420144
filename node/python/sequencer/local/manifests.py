"""Derives the Kubernetes resources of a project from its code and from `tool.sequencer` in its pyproject.toml.

The table of each service, gateway and reader is the spec of one resource. The code adds what nobody should repeat by
hand: the kind, the names that start together, the schemas of clients, the port of a gateway, and the commands and files
of a FIX gateway.

Invariant: equal files and arguments give equal text. All that must last from one deployment to the next is in the
files, because a forgotten option would be a change: a missing version, for example, would roll the service back.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final, NamedTuple, get_type_hints

import msgspec

from sequencer._annotations import annotations_of
from sequencer._configuration import Configuration
from sequencer._project import (
    HTTP_POD_FIELDS,
    PROJECT_FILE,
    EdgeEntry,
    Entry,
    HttpEntry,
    Project,
    ServiceEntry,
    check_name,
    gateway_in_services,
    require_project,
)
from sequencer._resource_schemas import schemas
from sequencer._system._addresses import is_loopback
from sequencer._text._text_files import parse_toml, read_text_file
from sequencer._text._variables import Expansion
from sequencer.connectors.kafka import KafkaSource
from sequencer.connectors.sql import Projection
from sequencer.errors import ConfigError
from sequencer.fix import FixConfig
from sequencer.gateway import Gateway
from sequencer.hosting.loading import load_object
from sequencer.http_gateway.routes import commands_of, load_routes
from sequencer.http_gateway.settings import DEV_KEYS_VARIABLE, read_settings
from sequencer.http_gateway.tokens import check_key_source
from sequencer.local._client_schemas import SchemaChoice, SchemaUse, choose_client_schemas
from sequencer.local._dev_manifests import with_dev_defaults
from sequencer.local._fix_files import CONFIG_KEY, MOUNT_PATH, fix_files
from sequencer.local._manifest_secrets import refuse_secrets, without_default_secrets
from sequencer.local._manifest_sizes import cluster_sizes, note_cluster_needs, service_sizes
from sequencer.local._resource_check import check_resource, with_quantities
from sequencer.local._toml_text import toml_text
from sequencer.local._yaml_text import Commented, yaml_text
from sequencer.local.project import project_emitters
from sequencer.reader import Reader
from sequencer.reader.calls import results_of
from sequencer.reader.config import make_reader
from sequencer.service.machine_loader import (
    Machines,
    handled_schemas,
    input_names,
    load_machines,
    python_machines,
)
from sequencer.state_machine import StateMachine
from sequencer.state_machine._keys import check_keepers
from sequencer.state_machine.messages import classes_in, is_message, schema_of
from sequencer.state_machine.sent_messages import sent_schemas, shared_outputs

_HEAD: Final = "# Written by `sequencer manifests`. Change the code or pyproject.toml, and run it again.\n"
_IMAGE: Final = re.compile(
    r"([\w.:\[\]-]+/)*[\w.-]+(:(?P<tag>\w[\w.-]*))?(?P<digest>@\w+:[0-9a-f]+)?", re.ASCII
)
_PORTS: Final = range(1024, 65536)
"""Ports that a pod without privileges may open."""
_METRICS_PORT: Final = 9464
_HTTP_MEMORY: Final = "1536Mi"
"""Holds 10,000 streams whose clients do not read, with their socket buffers. With less, a gateway admits fewer."""
_HTTP_STOP_S: Final = 10
"""Time for an HTTP gateway to drain and to end, without its last requests."""
_GRACE_S: Final = schemas()["StateMachineService"]["properties"]["spec"]["properties"][
    "terminationGraceSeconds"
]
_TABLES: Final = list[dict[str, Any]]
_NOT_IN_SPEC: Final = {"config", "configFile", "entrypoint", "needs", "network", "rate"}
"""Fields of a table that reach the spec in another form, or not at all."""


class Manifests(NamedTuple):
    """Resources as YAML, and sentences about choices that the user should check."""

    text: str
    notes: list[str]


def project_manifests(
    image: str,
    *,
    cluster: str = "main",
    with_cluster: bool = False,
    secrets: Sequence[str] = (),
    is_dev: bool = False,
) -> Manifests:
    """Import the project in the current directory, and return its resources.

    Args:
        image: Image of the project, with a tag or a digest.
        cluster: Name of the `SequencerCluster`.
        with_cluster: Include that resource. The table `tool.sequencer.cluster` is its spec, and includes it too.
        secrets: Secrets whose keys become variables of all services.
        is_dev: Add the defaults for a developer's Kubernetes, with the issuer of `sequencer token`.

    Raises:
        ConfigError: An argument or a table is wrong, or the code cannot be imported.
    """
    _check_image(image)
    check_name(cluster, "cluster")
    project, notes, resources = load_list(), list[str](), list[str]()
    project = with_dev_defaults(project) if is_dev else project
    machines = {one.name: load_machines(one.entrypoints) for one in project.services}
    if with_cluster or project.cluster is not None:
        table = Entry(name=cluster, path="tool.sequencer.cluster", table=project.cluster or {})
        resources.append(
            _resource("SequencerCluster", table, _with_backup(table) | cluster_sizes(project, table))
        )
    else:
        note_cluster_needs(project, cluster, notes)
    choices = _client_schemas(project, machines)
    together = {
        kind: sorted(one.name for one in entries)
        for kind, entries in (("services", project.services), ("readers", project.readers))
        if entries
    }
    entries: list[ServiceEntry | EdgeEntry] = [*project.services, *project.gateways, *project.readers]
    for entry in sorted(entries, key=lambda one: one.name):
        spec: dict[str, object] = {"clusterRef": cluster, "image": image}
        spec["entrypoints"] = [*entry.entrypoints] if isinstance(entry, ServiceEntry) else [entry.entrypoint]
        if isinstance(entry, ServiceEntry):
            derived = _machine_fields(entry, machines[entry.name], choices[entry.name], notes)
        elif entry in project.readers:
            derived = _reader_fields(entry, notes, has_secrets=bool(secrets))
        else:
            derived = _gateway_fields(entry, notes, resources, has_secrets=bool(secrets))
        if entry not in project.gateways and len(project.services) + len(project.readers) > 1:
            derived["startsWith"] = entry.table.get("startsWith", together)
        resources.append(_service(entry, spec, derived, secrets, entry.table.keys()))
    for gateway in project.http:
        if derived := _http_fields(project, gateway, notes, has_secrets=bool(secrets)):
            spec = {"clusterRef": cluster, "image": image}
            resources.append(
                _service(gateway, spec, derived, secrets, gateway.table.keys() & HTTP_POD_FIELDS)
            )
    if project.programs:
        notes.append(
            f"Programs get no resources: {', '.join(one.name for one in project.programs)}. Write a Deployment for "
            "each that should run on Kubernetes; see docs/guides/kubernetes-programs.md."
        )
    return Manifests(_HEAD + "---\n".join(resources), notes)


def _service(
    entry: Entry,
    first: dict[str, object],
    derived: dict[str, object],
    secrets: Sequence[str],
    keys: Iterable[str],
) -> str:
    """Return a `StateMachineService` with some `keys` of a table. Derived fields precede these, and replace them."""
    sources = [*entry.read("envFrom", _TABLES, []), *({"secretRef": {"name": name}} for name in secrets)]
    if sources:
        derived = derived | {"envFrom": [one for at, one in enumerate(sources) if one not in sources[:at]]}
    own = {key: entry.table[key] for key in sorted(keys) if key not in _NOT_IN_SPEC}
    return _resource("StateMachineService", entry, first | derived | own | derived)


def load_list() -> Project:
    """Read the list in the current directory. A table in `services` whose class is a gateway counts as one.

    Raises:
        ConfigError: The list is empty or invalid, or the code of a service cannot be imported.
    """
    project, services, gateways = require_project(), [], []
    for entry in project.services:
        classes = [load_object(one, path="entrypoints")[1] for one in entry.entrypoints]
        if any(isinstance(one, type) and issubclass(one, Gateway) for one in classes):
            gateways.append(gateway_in_services(entry))
        else:
            services.append(entry)
    return replace(project, services=tuple(services), gateways=(*project.gateways, *gateways))


def project_machines(name: str | None = None) -> list[str]:
    """Return the state machines of a service of the project, as `module:Class`; without a name, of its only one.

    Raises:
        ConfigError: The project is missing, the service is unknown or ambiguous, or the code cannot be imported.
    """
    found = {
        one.name: one.entrypoints for one in (load_list() if name is None else require_project()).services
    }
    if name in found or (name is None and len(found) == 1):
        return [*(found[name] if name else next(iter(found.values())))]
    names = ", ".join(found) or "none"
    raise ConfigError(f"Name a service of {PROJECT_FILE} ({names}), or write module:Class.", path="machines")


def _check_image(image: str) -> None:
    found = _IMAGE.fullmatch(image)
    if found is None or (found["tag"] in {None, "latest"} and not found["digest"]):
        raise ConfigError(
            f"{image!r} does not name one build. Give each build a tag of its own, as in registry.example.com/"
            "ledger:1: the operator notices new code only by that name, and a rollback needs the old one.",
            path="image",
        )


def _with_backup(cluster: Entry) -> dict[str, object]:
    """Return the fields of the cluster's table, which must decide on a backup."""
    backup: dict[str, Any] | bool = cluster.read("backup", dict[str, Any] | bool, default=True)
    if backup is True or backup == {}:
        raise cluster.error(
            "without a backup, the log fills the disks, and is lost with them. Add "
            'backup.stores = ["s3://bucket/folder"] to this table, or backup = false for a trial.'
        )
    if backup and "credentialsSecret" in backup and "replicaCredentialsSecret" not in backup:
        raise cluster.error(
            "your code would get the credentials that can delete the stored log. Add backup.replicaCredentialsSecret, "
            "with the name of a Secret for an account that cannot; the same name accepts that risk."
        )
    return {key: value for key, value in cluster.table.items() if backup or key != "backup"}


def _client_schemas(project: Project, machines: dict[str, Machines]) -> dict[str, SchemaChoice]:
    uses = {}
    for entry in project.services:
        own = machines[entry.name]
        inputs = dict.fromkeys(handled_schemas(own), "") | input_names(own)
        uses[entry.name] = SchemaUse(inputs, sent_schemas(python_machines(own)), entry.client_schemas)
    for name, text in shared_outputs({name: use.outputs for name, use in uses.items()}).items():
        raise project.service(name).error(text)
    check_keepers({name: python_machines(own) for name, own in machines.items()})
    return choose_client_schemas(uses, project_emitters())


def _machine_fields(
    entry: ServiceEntry, machines: Machines, choice: SchemaChoice, notes: list[str]
) -> dict[str, object]:
    names = input_names(machines)
    for machine in python_machines(machines):
        for _, older in (*machine._spec.migrations, *(key[:2] for key in machine._spec.row_migrations)):
            if older >= entry.version:
                raise entry.error(
                    f"{machine.__name__} converts the state of version {older}, so set version to {older + 1} or more."
                )
    for why in choice.refused.values():
        raise entry.error(f"{why}. Remove it from clientSchemas.")
    notes += [
        f"Clients of {entry.name} may not send {names[schema]}, because {emitter} seems to emit it. If they do, add "
        f"clientSchemas = {sorted([*choice.chosen, schema])} to its table in {PROJECT_FILE}."
        for schema, emitter in choice.doubtful.items()
    ]
    return {
        "version": entry.version,
        "clientSchemas": [Commented(schema, names.get(schema, "")) for schema in choice.chosen],
        **service_sizes(entry, machines),
    }


def _pod_variables(entry: Entry) -> dict[str, str]:
    """Return the variables whose values are in the table. Those of this host must not reach a manifest."""
    variables: list[dict[str, Any]] = entry.read("env", _TABLES, [])
    return {str(one.get("name")): str(one["value"]) for one in variables if "value" in one}


def _may_have(entry: Entry, name: str, *, has_secrets: bool) -> bool:
    variables: list[dict[str, Any]] = entry.read("env", _TABLES, [])
    return has_secrets or "envFrom" in entry.table or any(one.get("name") == name for one in variables)


def _pod_config(entry: EdgeEntry, notes: list[str], *, has_secrets: bool) -> Configuration:
    """Return the configuration as far as the table determines it, and note the variables that pods would lack."""
    place = f"config of [{entry.path}] in {PROJECT_FILE}"
    config = Configuration(entry.config_source or {}, place, variables=_pod_variables(entry))
    config.check_variables(may_be_missing=True)
    in_pod = Configuration(parse_toml(_config_text(entry)), place, variables=_pod_variables(entry))
    _note_variables(entry, {*in_pod.missing, *entry.needs}, notes, has_secrets=has_secrets)
    return config


def _note_variables(entry: Entry, needed: Iterable[str], notes: list[str], *, has_secrets: bool) -> None:
    if missing := [name for name in sorted(needed) if not _may_have(entry, name, has_secrets=has_secrets)]:
        notes.append(
            f"The pods of {entry.name} need {', '.join(missing)}. Add env or envFrom to its table in {PROJECT_FILE}, "
            "or use --secret."
        )


def _http_fields(
    project: Project, entry: HttpEntry, notes: list[str], *, has_secrets: bool
) -> dict[str, object]:
    """Return the fields of an HTTP gateway; none, and a note, if it could not check its callers."""
    variables = _pod_variables(entry)
    if "tokens" not in entry.table and DEV_KEYS_VARIABLE not in variables:
        notes.append(
            f"The HTTP gateway {entry.name} gets no resources, because it could not check its callers. Add tokens to "
            f"its table in {PROJECT_FILE}; see docs/guides/http.md. Or try it with --dev."
        )
        return {}
    settings = read_settings(entry, variables, may_lack_variables=True)
    _note_variables(
        entry, Configuration(entry.table, variables=variables).missing, notes, has_secrets=has_secrets
    )
    if settings.tokens is not None and (why := check_key_source(settings.tokens.keys)):
        raise entry.error(f"{why}.")
    network = {"port": settings.port} | dict(
        sorted(entry.read("network", dict[str, Any], dict[str, Any]()).items())
    )
    if network["port"] not in _PORTS or network["port"] == _METRICS_PORT:
        raise entry.error(
            f"a pod needs a port from 1024 on, and has its metrics at {_METRICS_PORT}. Change port."
        )
    fields: dict[str, object] = {"kind": "Http", "network": network}
    classes = commands_of(load_routes(project, entry, settings))
    commands = {schema_of(one, "").schema_id: one.__qualname__ for one in classes}
    if "publish" not in entry.table:
        fields["publish"] = [Commented(*one) for one in sorted(commands.items())]
    fields["resources"] = {"memory": _HTTP_MEMORY} | entry.read("resources", dict[str, Any], dict[str, Any]())
    # A request may wait for its body, and then for its answer.
    grace_s = _HTTP_STOP_S + round(2 * settings.limits.timeout_s)
    if grace_s > _GRACE_S["default"] and "terminationGraceSeconds" not in entry.table:
        fields["terminationGraceSeconds"] = min(grace_s, _GRACE_S["maximum"])
    return fields


def _gateway_config(config: Configuration, config_type: type[msgspec.Struct]) -> object:
    """Return the struct; or only host and port, if it needs variables that only a pod has."""
    try:
        return config.convert(config_type)
    except ConfigError as error:
        if not config.missing:
            raise
        if issubclass(config_type, FixConfig):
            text = f"{error} If this field is a variable, give it a default, or a value in env."
            raise ConfigError(text, path="config") from error
    fields = {one.encode_name: one.default for one in msgspec.structs.fields(config_type)} | config.tree
    port = str(fields.get("port"))
    return SimpleNamespace(host=fields.get("host"), port=int(port) if port.isdecimal() else None)


def _reader_fields(entry: EdgeEntry, notes: list[str], *, has_secrets: bool) -> dict[str, object]:
    reader, config = load_object(entry.entrypoint, path="entrypoint")[1], entry.read_config()
    if not (isinstance(reader, type) and issubclass(reader, Reader)):
        raise entry.error(f"{entry.entrypoint} is not a reader. Derive the class from Reader.")
    variables = _pod_variables(entry)
    # A configuration that needs a Secret cannot be checked here.
    if not (_pod_config(entry, notes, has_secrets=has_secrets).missing or entry.needs):
        try:
            make_reader(reader, config, variables)
        except ConfigError as error:
            raise entry.error(str(error)) from error
    written = str(config.get("database", ""))
    database, used = Expansion(written, {}), re.findall(r"\$\{(\w+)", written)
    is_open = any(one in entry.needs or _may_have(entry, one, has_secrets=has_secrets) for one in used)
    if issubclass(reader, Projection) and not (is_open or database.gaps):
        _note_sqlite(entry, database.text, notes)
    fields: dict[str, object] = {"kind": "Reader", **({"config": _config_text(entry)} if config else {})}
    if (results := results_of(reader)) and "publish" not in entry.table:
        fields["publish"] = [
            Commented(*it) for it in sorted((schema_of(one, "")[0], one.__name__) for one in results)
        ]
    if issubclass(reader, KafkaSource) and "publish" not in entry.table:
        fields["publish"] = _commands_of(reader)
        if not fields["publish"]:
            raise entry.error(
                f"the source may publish nothing. Annotate {reader.__name__}.command with the messages that it "
                "returns, or add publish = [...] with their schema ids."
            )
    return fields


def _commands_of(source: type[KafkaSource]) -> list[Commented]:
    """Return the schemas of the messages in the return type of `command`."""
    # The annotation of its argument may name a class that exists only for type checkers.
    returned = annotations_of(source.command).get("return")
    try:
        hint = get_type_hints(SimpleNamespace(__annotations__={"it": returned}), source.command.__globals__)[
            "it"
        ]
    except NameError:
        return []
    found = {schema_of(cls, "")[0]: cls.__name__ for cls in classes_in(hint) if is_message(cls)}
    return [Commented(*one) for one in sorted(found.items())]


def _note_sqlite(entry: EdgeEntry, database: str, notes: list[str]) -> None:
    if re.match(r"sqlite:///[^/]", database):
        notes.append(
            f"The pods of {entry.name} cannot write {database}, because their directory is read-only. Name PostgreSQL "
            "in its configuration, or leave database empty for a file in its volume."
        )
    elif not database and "state" not in entry.table:
        notes.append(
            f"Each pod of {entry.name} would have an SQLite file of its own, and lose it. Add replicas = 1 and "
            f'state = {{type = "Claim", size = "1Gi"}} to its table in {PROJECT_FILE}, or use PostgreSQL.'
        )


def _config_text(entry: EdgeEntry) -> str:
    config = entry.config or {}
    text = read_text_file(Path(config)) if isinstance(config, str) else toml_text(config)
    return without_default_secrets(text, entry.read_config()) or "\n"


def _gateway_fields(
    entry: EdgeEntry, notes: list[str], resources: list[str], *, has_secrets: bool
) -> dict[str, object]:
    name, given_config = entry.name, entry.config
    network: dict[str, Any] | bool = entry.read("network", dict[str, Any] | bool, default=True)
    key = "config" if "entrypoint" in entry.table else "configFile"
    gateway = load_object(entry.entrypoint, path="entrypoint")[1]
    if isinstance(gateway, type) and issubclass(gateway, StateMachine) and key == "configFile":
        raise entry.error(f"a state machine takes no {key if given_config else 'network'}. Remove it.")
    if not (isinstance(gateway, type) and issubclass(gateway, Gateway)):
        raise entry.error(f"{entry.entrypoint} is not a gateway. Derive the class from Gateway.")
    if (gateway.config_type is None) != (given_config is None):
        step = (
            f'needs a configuration. Add {key} = "{name}.toml"' if given_config is None else f"takes no {key}"
        )
        raise entry.error(f"{gateway.__name__} {step}.")
    fields: dict[str, object] = {"kind": "Gateway"}
    config, file = None, given_config if isinstance(given_config, str) else f"its {key}"
    if gateway.config_type is not None:
        written = _pod_config(entry, notes, has_secrets=has_secrets)
        config = _gateway_config(written, gateway.config_type)
        if isinstance(config, FixConfig):
            resources.append(_config_map(entry, config))
            fields |= _fix_fields(entry, gateway, config, notes)
        else:
            fields["config"] = _config_text(entry)
    if network is False:
        return fields
    given = {} if network is True else dict(sorted(network.items()))
    port = given.get("port", getattr(config, "port", None))
    if port is None and not given:
        notes.append(
            f"No Kubernetes service leads to {name}, because its configuration has no port. Add network = {{port = "
            f"8080}} to its table in {PROJECT_FILE}, or network = false if it has no clients."
        )
        return fields
    if port not in _PORTS:
        raise entry.error(
            "set the port of its clients, from 1024 to 65535, in its configuration or in network.port."
        )
    if port == _METRICS_PORT:
        raise entry.error(f"each pod serves its metrics at port {port}. Give the clients another one.")
    if "port" not in given and is_loopback(host := str(getattr(config, "host", ""))):
        raise entry.error(
            f'no client reaches {host} in a pod. Set host = "0.0.0.0" in {file}, or network = false.'
        )
    return fields | {"network": {"port": port, **given}}


def _config_map(entry: EdgeEntry, config: FixConfig) -> str:
    if not isinstance(entry.config, str):
        raise entry.error(
            f'a FIX gateway needs its configuration in a file. Write config = "{entry.name}.toml".'
        )
    try:
        data = fix_files(Path(entry.config), config)
    except ValueError as error:
        raise entry.error(str(error)) from error
    return yaml_text(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"{entry.name}-files"}, "data": data}
    )


def _fix_fields(
    entry: Entry, gateway: type[Gateway], config: FixConfig, notes: list[str]
) -> dict[str, object]:
    name, network = entry.name, entry.table.get("network")
    network = network if isinstance(network, dict) else {}
    is_masked = (
        network.get("type", "ClusterIP") != "ClusterIP" and network.get("externalTrafficPolicy") != "Local"
    )
    if is_masked and any(one.allow is not None for one in config.counterparties.values()):
        notes.append(
            f"The allow-lists of {name} would see the addresses of Kubernetes nodes, and not those of clients. Add "
            f'externalTrafficPolicy = "Local" to its network in {PROJECT_FILE}.'
        )
    fields: dict[str, object] = {
        "args": ["--config", f"{MOUNT_PATH}/{CONFIG_KEY}", *entry.read("args", list[str], [])],
        "mounts": [
            {"configMap": f"{name}-files", "path": MOUNT_PATH, "live": True},
            *entry.read("mounts", _TABLES, []),
        ],
    }
    if "publish" not in entry.table:
        fields["publish"] = [Commented(*sent) for sent in sorted(sent_schemas([gateway]).items())]
    return fields


def _resource(kind: str, entry: Entry, spec: dict[str, Any]) -> str:
    resource: dict[str, object] = {
        "apiVersion": "sequencer.dev/v1alpha1",
        "kind": kind,
        "metadata": {"name": entry.name},
        "spec": with_quantities(spec, schemas()[kind]["properties"]["spec"]),
    }
    try:
        check_resource(resource)
        text = yaml_text(resource)
    except ConfigError as error:
        raise entry.error(str(error)) from error
    refuse_secrets(entry, spec)
    return text
