"""Decides who may connect to the members, and writes it as `access.toml`.

Invariant: members stop accepting each other without TLS only when all use it, and none can return to an older release.
"""

import json
import tomllib
from collections.abc import Mapping, Sequence
from itertools import pairwise

from sequencer_operator.api.cluster import SequencerClusterSpec
from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.security import ProgramIdentity, Tls, TlsMode, TlsState
from sequencer_operator.api.service import ServiceKind, StateMachineServiceSpec
from sequencer_operator.plan.facts import ClusterFacts, Identity, PodTls

MEMBERS, OPERATOR, BACKUP, CLIENTS = "members", "operator", "backup", "clients"
RULES_KEY = "access.toml"
_CLIENTS = ProgramIdentity(name=CLIENTS, publish_all=True, read=["*"], ask=["*"], sessions="")
VERSION_WITH_TLS = 2


def next_state(facts: ClusterFacts, identity: Identity) -> TlsState:
    """Return the state of encryption according to the answers of the members."""
    if facts.tls is None:
        return "Plain"
    if identity.tls == "Starting":
        if any(node.tls_digest for node in facts.nodes.values()):
            return "Encrypted"
        # Anybody on the network can answer without TLS, but only a member knows the id of its data.
        ready = {member for member, pod in facts.pods.items() if pod.is_ready} & facts.nodes.keys()
        old = [one for one in identity.members if one.id in ready and facts.nodes[one.id].data == one.data]
        return "Plain" if 2 * len(old) > len(identity.members) else "Starting"
    nodes = [facts.nodes.get(member.id) for member in identity.members]
    have_switched = all(
        node
        and node.tls_digest
        and node.is_caught_up
        and not node.plain_members
        and node.cluster_version >= VERSION_WITH_TLS
        for node in nodes
    )
    return (
        "Upgraded"
        if identity.tls == "Plain" and have_switched and OPERATOR in facts.tls.secrets
        else identity.tls
    )


def pod_tls(tls: Tls, identity: Identity) -> PodTls:
    """Return whether the pods of services and backups get certificates, and whether they also serve without TLS."""
    if tls.mode is TlsMode.DISABLED or identity.tls == "Plain":
        return ""
    is_plain_allowed = identity.tls == "Upgraded" if tls.plain_programs is None else tls.plain_programs
    return "optional" if is_plain_allowed else "required"


def service_identity(service: str) -> str:
    """Return the identity of the replicas of a service."""
    return f"service-{service}"


def service_permissions(name: str, spec: StateMachineServiceSpec) -> JsonObject:
    """Return the permissions of the replicas of a service. Only the resource decides them, never the image."""
    # Schema 0 carries messages of the runtime, such as refusals of bad input.
    common = {"read": "all", "publish": "all" if spec.publish is None else sorted({0, *spec.publish})}
    if spec.kind is ServiceKind.READER:
        reader = reader_name(name, spec)
        own = {"groups": [reader], "sessions": f"{reader}/"}
        return own | ({"read": "all"} if spec.publish is None else common)
    if spec.kind is ServiceKind.HTTP and spec.publish is not None:
        # It sends only the commands of its routes.
        common["publish"] = sorted(set(spec.publish))
    if spec.kind in (ServiceKind.GATEWAY, ServiceKind.HTTP):
        group = group_name(name, spec)
        return common | {"ask": "all", "groups": [group], "sessions": f"{group}/"}
    register = "all" if spec.publish is None else spec.client_schemas
    return common | {"run": logged_name(name, spec), "register": register}


def logged_name(name: str, spec: StateMachineServiceSpec) -> str | int:
    """Return the name of a resource's service in the log, or its id if `spec.args` sets that."""
    number = _option(spec.args, "--service-id") or _option(spec.args, "--service")
    is_id = number.isdecimal() and 0 < int(number) < 2**32
    return int(number) if is_id else _option(spec.args, "--name") or name


def reader_name(name: str, spec: StateMachineServiceSpec) -> str:
    """Return the name of a resource's reader in the log."""
    return _option(spec.args, "--name") or name


def group_name(name: str, spec: StateMachineServiceSpec) -> str:
    """Return the name of the role group of a resource's gateways or readers."""
    return (
        reader_name(name, spec) if spec.kind is ServiceKind.READER else _option(spec.args, "--group") or name
    )


def all_permissions(
    spec: SequencerClusterSpec, services: Mapping[str, StateMachineServiceSpec]
) -> dict[str, JsonObject]:
    """Return the permissions of all identities; those of the members come first."""
    found: dict[str, JsonObject] = {
        name: {"administer": True} for name in (MEMBERS, OPERATOR, *([BACKUP] if spec.backup else []))
    }
    found["monitor"] = {"monitor": True}
    for one in (_CLIENTS, *spec.identities):
        fields = one.model_dump(exclude={"name", "publish_all"}, exclude_defaults=True)
        found[one.name] = {
            key: "all" if isinstance(value, list) and "*" in value else value for key, value in fields.items()
        }
        if one.publish_all:
            found[one.name]["publish"] = "all"
    return found | {
        service_identity(name): service_permissions(name, one) for name, one in sorted(services.items())
    }


def write_rules(facts: ClusterFacts, identity: Identity, permissions: Mapping[str, JsonObject]) -> str:
    """Write `access.toml`. Pods that still wait for their restart with TLS keep their connections."""
    has_plain_pods = facts.tls is not None and facts.tls.has_plain_pods
    lines = [
        f"plain_members = {[member.id for member in identity.everyone if identity.tls == 'Plain']}",
        f"plain_programs = {_toml(has_plain_pods or pod_tls(facts.spec.tls, identity) != 'required')}",
    ]
    for name, fields in permissions.items():
        lines += [
            "",
            f"[identities.{_toml(name)}]",
            *(f"{key} = {_toml(value)}" for key, value in fields.items()),
        ]
    return "\n".join(lines) + "\n"


def read_permissions(rules: str) -> dict[str, JsonObject]:
    """Return the identities in `access.toml`; none if it is damaged."""
    try:
        return dict(tomllib.loads(rules).get("identities", {}))
    except ValueError, TypeError:
        return {}


def _toml(value: object) -> str:
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")


def _option(args: Sequence[str], name: str) -> str:
    words = [word for arg in args for word in arg.split("=", 1)]
    return dict(pairwise(words)).get(name, "")
