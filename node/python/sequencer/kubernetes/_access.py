"""Makes a cluster on Kubernetes reachable from this host: a tunnel, and the credentials from the cluster's Secrets."""

import os
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from sequencer._problems import Problem
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import Kubectl, kubectl_step
from sequencer.kubernetes._resources import (
    PREFIX,
    Cluster,
    Member,
    Pod,
    Ports,
    Service,
    read_cluster,
    read_pods,
    read_secret,
)
from sequencer.kubernetes._stores import Stores, read_stores
from sequencer.kubernetes._tunnel import SOCKET, Request, Tunnel

if TYPE_CHECKING:
    from sequencer.admin import Connection, Profile

_TUNNEL = "SEQUENCER_TUNNEL"
_METRICS_PORT = 9464
_CERTIFICATE = ("ca.crt", "tls.crt", "tls.key")
_IDENTITY, _TOKEN = "services", "admin-token"
"""Keys in the Secret of a cluster without TLS."""
_REPLACED = (
    *("SEQUENCER_PROFILE", "SEQUENCER_DIR", "SEQUENCER_ADMIN", "SEQUENCER_ADDRESSES", "SEQUENCER_CLUSTER"),
    *("SEQUENCER_IDENTITY", "SEQUENCER_SECRET_FILE", "SEQUENCER_ADMIN_TOKEN_FILE", "SEQUENCER_TLS_DIR"),
    *("SEQUENCER_REPLICA_ADDRESSES", _TUNNEL, "SEQUENCER_STORE"),
)
"""Variables that may describe another cluster."""


@dataclass(frozen=True)
class Access:
    """Open access to one cluster.

    Attributes:
        variables: The SEQUENCER_ variables that select the cluster.
        stores: Its object stores.
        lifeline: Descriptor that keeps the tunnel open; None without a tunnel.
    """

    variables: Mapping[str, str]
    stores: Stores = field(default_factory=Stores)
    lifeline: int | None = None

    def export(self) -> None:
        """Change the variables of this process, so that it and its children use this cluster and its stores."""
        for name in (*_REPLACED, *self.stores.replaced(os.environ)):
            os.environ.pop(name, None)
        os.environ.update({**self.variables, **self.stores.variables})


@contextmanager
def connect(
    name: str | None = None, *, namespace: str | None = None, context: str | None = None
) -> Iterator[Connection]:
    """Connect to a cluster on Kubernetes for the length of a `with` block, with the user's Kubernetes rights.

    The connection may do everything, and works from any host on which `kubectl` works. During the block, the variable
    SEQUENCER_TUNNEL sends all connections of this process to members and replicas through Kubernetes. So a process
    reaches one cluster at a time. Object stores use the credentials in the variables of this process.

    Args:
        name: Name or UUID of the SequencerCluster; None for the only one.
        namespace: None for the namespace of the context.
        context: Context of the kubeconfig; None for the current one.

    Raises:
        ForbiddenError: The user lacks a permission.
        FailedError: There is no such cluster, none of its pods runs, or this process has a tunnel already.
    """
    # The tunnel's process imports this package too, and should start fast.
    from sequencer.admin import Connection

    if os.environ.get(_TUNNEL):
        raise FailedError(
            "This process has a tunnel to a cluster already. End that `with` block first. A program that `kubectl "
            "sequencer connect` runs gets its connection from `Connection.from_environment()`."
        )
    kubectl = Kubectl(namespace, context)
    with open_access(kubectl, *read_cluster(kubectl, name)) as access:
        os.environ[_TUNNEL] = access.variables[_TUNNEL]
        try:
            yield Connection.from_profile(_as_profile(access.variables))
        finally:
            os.environ.pop(_TUNNEL, None)


@contextmanager
def open_access(
    kubectl: Kubectl,
    cluster: Cluster,
    services: Sequence[Service],
    *,
    with_members: bool = True,
    with_stores: bool = True,
) -> Iterator[Access]:
    """Open access to a cluster for the length of a `with` block.

    Args:
        with_members: Whether the members are needed. Without them, no pod has to run unless a store needs the tunnel.
        with_stores: Whether the stores of `spec.backup` are needed.

    Raises:
        FailedError: As for `connect`.
    """
    if with_members and not cluster.status.addresses:
        text = f"Cluster {cluster.name} has no members yet."
        step = kubectl_step(kubectl, "See {command}.", f"kubectl sequencer status {cluster.name}")
        raise Problem("no_member_runs", text, {"cluster": cluster.name}, (step,)).error(FailedError)
    if with_stores and not with_members and cluster.spec.backup is None:
        raise FailedError(f"Cluster {cluster.name} has no spec.backup. Name an object store with --store.")
    # Each call of `kubectl` takes a round trip and a process, so they run together.
    with ThreadPoolExecutor() as pool:
        credentials = pool.submit(_read_credentials, kubectl, cluster) if with_members else None
        listed = pool.submit(read_pods, kubectl)
        stores = read_stores(kubectl, cluster) if with_stores else Stores()
        files, pods = {} if credentials is None else credentials.result(), listed.result()
    if not with_members and not stores.forwards():
        yield Access({"SEQUENCER_STORE": " ".join(stores.urls)}, stores)
        return
    with closing(Tunnel(Request(kubectl, cluster, pods, stores.forwards()))) as tunnel:
        directory = tunnel.directory()
        for key, content in files.items():
            (directory / key).touch(0o600)
            (directory / key).write_bytes(content)
        stores = stores.through(tunnel.ports())
        variables = {"SEQUENCER_STORE": " ".join(stores.urls)}
        if with_members:
            variables |= _member_variables(cluster, directory)
            variables["SEQUENCER_REPLICA_ADDRESSES"] = ",".join(_replica_addresses(cluster, services, pods))
        yield Access(variables, stores, tunnel.lifeline())


def _as_profile(variables: Mapping[str, str]) -> Profile:
    from sequencer.admin import Profile

    def several(name: str) -> tuple[str, ...]:
        return tuple(filter(None, variables[name].split(",")))

    return Profile(
        admin_endpoints=several("SEQUENCER_ADMIN"),
        addresses=several("SEQUENCER_ADDRESSES"),
        replica_addresses=several("SEQUENCER_REPLICA_ADDRESSES"),
        cluster=variables["SEQUENCER_CLUSTER"],
        identity=variables.get("SEQUENCER_IDENTITY", ""),
        secret_file=variables.get("SEQUENCER_SECRET_FILE", ""),
        token_file=variables.get("SEQUENCER_ADMIN_TOKEN_FILE", ""),
        tls=variables.get("SEQUENCER_TLS_DIR", ""),
        stores=tuple(variables["SEQUENCER_STORE"].split()),
    )


def _has_tls(cluster: Cluster) -> bool:
    return cluster.status.tls is not None and cluster.status.tls.state != "Plain"


def _read_credentials(kubectl: Kubectl, cluster: Cluster) -> dict[str, bytes]:
    """Read the credentials of an administrator.

    With TLS, they are those of the operator, which members and replicas of all releases accept.
    """
    name, keys = (
        (f"{cluster.name}-tls-operator", _CERTIFICATE)
        if _has_tls(cluster)
        else (f"{cluster.name}-credentials", (_IDENTITY, _TOKEN))
    )
    found = read_secret(kubectl, name)
    if lacking := [key for key in keys if key not in found]:
        text = f"The Secret {name} has no key {lacking[0]}."
        step = kubectl_step(kubectl, "See {command}.", f"kubectl describe seq {cluster.name}")
        raise Problem("secret_incomplete", text, {"secret": name}, (step,)).error(FailedError)
    return {key: found[key] for key in keys}


def _member_variables(cluster: Cluster, directory: Path) -> dict[str, str]:
    members = [member for member in cluster.status.members if member.address]
    variables = {
        _TUNNEL: str(directory / SOCKET),
        "SEQUENCER_CLUSTER": cluster.status.cluster_id,
        "SEQUENCER_ADDRESSES": cluster.status.addresses,
        "SEQUENCER_ADMIN": ",".join(_admin_address(cluster, member) for member in members),
    }
    if _has_tls(cluster):
        return variables | {"SEQUENCER_TLS_DIR": str(directory)}
    return variables | {
        "SEQUENCER_IDENTITY": _IDENTITY,
        "SEQUENCER_SECRET_FILE": str(directory / _IDENTITY),
        "SEQUENCER_ADMIN_TOKEN_FILE": str(directory / _TOKEN),
    }


def _admin_address(cluster: Cluster, member: Member) -> str:
    host, _, link = member.address.rpartition(":")
    ports = cluster.spec.network.ports
    # If another cluster has the default ports, the operator chooses two others. The admin port is always the next one.
    return f"{host}:{int(link) + 1 if ports == Ports() else ports.admin}"


def _replica_addresses(cluster: Cluster, services: Sequence[Service], pods: Sequence[Pod]) -> Iterator[str]:
    """Yield the URLs of the running replicas of state machines. If its TLS is optional, an image may have none."""
    machines = {one.name for one in services if one.spec.kind == "Machine"}
    for pod in pods:
        if (
            pod.belongs_to(cluster)
            and pod.service in machines
            and pod.part == "replica"
            and pod.status.pod_ip
            and pod.is_running
        ):
            scheme = "https" if pod.metadata.labels.get(f"{PREFIX}/tls") == "required" else "http"
            host = f"[{pod.status.pod_ip}]" if ":" in pod.status.pod_ip else pod.status.pod_ip
            yield f"{scheme}://{host}:{_METRICS_PORT}"
