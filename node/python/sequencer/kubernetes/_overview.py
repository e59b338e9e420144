"""Overview of one cluster with its services, gateways, readers and backups, computed from the resources and pods."""

from collections.abc import Sequence

from sequencer._problems import Problem
from sequencer.kubernetes._attention import Attention, attention, needs_attention
from sequencer.kubernetes._calls import NO_REACTION, Kubectl, on_kubernetes
from sequencer.kubernetes._freshness import read_operator_absence, why_old
from sequencer.kubernetes._operations import newest
from sequencer.kubernetes._resources import (
    CanarySpec,
    Cluster,
    Member,
    Operation,
    Part,
    PastOperation,
    Pod,
    Service,
    Versions,
    read_all,
    read_cluster,
    read_pods,
)


class ServicePart(Part, frozen=True):
    """A service, or a gateway or reader with the pod of the active one."""

    name: str
    phase: str
    paused: bool
    ready: str
    version: int
    canary: CanarySpec | None = None
    active_pod: str | None = None
    verdict: str = "unknown"
    """`ok`, `unknown`, or what is slow, as `kubectl get sms` shows it."""
    strict: bool | None = None
    """Whether a service drops no message without a notice; None if the operator does not say."""


class BackupPart(Part, frozen=True):
    """Object stores, and the time of the newest snapshot in all of them."""

    stores: list[str]
    snapshot_at: str | None


class Overview(Part, frozen=True):
    """A cluster with its services, gateways and backups. `kubectl sequencer status --output json` prints it."""

    namespace: str
    name: str
    phase: str
    paused: bool
    image: str
    replicas: int
    ready: str
    leader: int | None
    term: int
    members: list[Member]
    operation: Operation | None
    last_operation: PastOperation | None
    versions: Versions
    services: list[ServicePart]
    gateways: list[ServicePart]
    readers: list[ServicePart]
    backup: BackupPart | None
    attention: list[Attention]
    outdated: str = ""
    """Why the other fields may be old; empty if nothing suggests that."""
    operator_runs: bool | None = None
    """None if the user cannot read the operator's Lease."""
    learners: tuple[Member, ...] = ()


def read_overview(kubectl: Kubectl, name: str | None = None) -> Overview:
    """Read the overview of a cluster. Without a name, the namespace must have exactly one cluster."""
    cluster, services = read_cluster(kubectl, name)
    return _make_overview(
        cluster, services, read_pods(kubectl), read_operator_absence(kubectl), kubectl.suffix
    )


def read_all_overviews(kubectl: Kubectl) -> list[Overview]:
    """Read the overviews of the clusters in all namespaces."""
    clusters, services = read_all(kubectl, "--all-namespaces")
    pods, absence = read_pods(kubectl, "--all-namespaces"), read_operator_absence(kubectl)
    return [
        _make_overview(one, services, pods, absence, Kubectl(one.metadata.namespace, kubectl.context).suffix)
        for one in clusters
    ]


def _make_overview(
    cluster: Cluster, services: Sequence[Service], pods: Sequence[Pod], absence: str | None, suffix: str
) -> Overview:
    """Create the overview of a cluster. Services and pods of other clusters are ignored.

    Args:
        cluster: The cluster.
        services: Services of the namespace.
        pods: Pods of the namespace.
        absence: The result of `read_operator_absence`.
        suffix: Option that selects the namespace, for the end of each proposed command.
    """
    own = [one for one in services if one.follows(cluster)]
    spec, status = cluster.spec, cluster.status
    outdated, to_do = why_old([cluster, *own], pods, absence), needs_attention(cluster, own, suffix)
    if outdated:
        command = on_kubernetes("sequencer doctor", "--cluster", cluster.name)
        text = f"{outdated} {NO_REACTION} The members themselves answer this command:"
        to_do.insert(0, attention(cluster, "StatusOld", Problem("status_old", text), command, suffix))
    backup = None
    if spec.backup is not None:
        backup = BackupPart(spec.backup.stores, None if status.backup is None else status.backup.snapshot_at)
    return Overview(
        namespace=cluster.metadata.namespace,
        name=cluster.name,
        phase=status.phase,
        paused=spec.paused,
        image=cluster.image if status.rejected is None else status.rejected.running,
        replicas=spec.replicas,
        ready=status.ready or f"0/{spec.replicas}",
        leader=status.leader,
        term=status.term,
        members=status.members,
        learners=tuple(status.learners),
        operation=status.operation,
        last_operation=newest(status.history),
        versions=status.versions,
        services=[_part(one, None) for one in own if one.spec.kind == "Machine"],
        gateways=[_part(one, _active_pod(one, pods)) for one in own if one.spec.kind in ("Gateway", "Http")],
        readers=[_part(one, one.status.active_reader) for one in own if one.spec.kind == "Reader"],
        backup=backup,
        attention=to_do,
        outdated=outdated,
        operator_runs=None if absence is None else not absence,
    )


def _active_pod(gateway: Service, pods: Sequence[Pod]) -> str | None:
    """Return the pod of the active gateway. Without a relay, only that one is ready."""
    if gateway.spec.kind == "Http":
        return "all"
    if gateway.status.active_gateway:
        return gateway.status.active_gateway
    place = gateway.metadata.namespace
    ready = [
        one for one in pods if (one.metadata.namespace, one.service) == (place, gateway.name) and one.is_ready
    ]
    return ready[0].name if len(ready) == 1 else None


def _part(service: Service, active_pod: str | None) -> ServicePart:
    active = service.status.active
    return ServicePart(
        name=service.name,
        phase=service.status.phase,
        paused=service.spec.paused,
        ready=service.status.ready or f"0/{service.spec.replicas}",
        version=service.spec.version if active is None else active.version,
        canary=service.status.canary,
        active_pod=active_pod,
        verdict=service.status.performance.summary,
        strict=None if active is None else active.strict,
    )
