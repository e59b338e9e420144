"""Models of the operator's resources and pods, with only the fields that this package reads.

docs/reference/resources.md describes the fields. JSON output uses the same camel-case names as the resources. A missing
field gets its default, because an older operator does not write every field. Unknown fields are ignored.
"""

from collections.abc import Sequence
from typing import Literal

import msgspec

from sequencer._problems import Problem, Step
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import Kubectl, NotFoundError

PREFIX = "sequencer.dev"
CLUSTERS = "sequencerclusters.sequencer.dev"
SERVICES = "statemachineservices.sequencer.dev"
_PODS = "app.kubernetes.io/managed-by=sequencer-operator"


class Part(msgspec.Struct, frozen=True, rename="camel"):
    """Base class of the models: frozen, with camel-case names in JSON."""


class Metadata(Part, frozen=True):
    """Metadata of an object."""

    name: str
    namespace: str = ""
    uid: str = ""
    generation: int = 0
    labels: dict[str, str] = {}
    annotations: dict[str, str] = {}


class ConditionFacts(Part, frozen=True):
    """Values in the message of a condition. An operator up to release 0.3.0 writes none."""

    member: int | None = None
    version: int | None = None


class Condition(Part, frozen=True):
    """Condition of a resource."""

    type: str
    status: str
    reason: str = ""
    message: str = ""
    last_transition_time: str = ""
    facts: ConditionFacts = ConditionFacts()


class Member(Part, frozen=True):
    """Member of a cluster."""

    id: int
    kube_node: str = ""
    address: str = ""
    role: str = "Unknown"
    healthy: bool = False
    reason: str = ""
    leaving: bool | None = None
    """None with an operator up to release 0.2.0."""
    cause: str = ""
    """Code for `reason`, such as `NoPod`; empty with an operator up to release 0.3.0."""


class Operation(Part, frozen=True):
    """Operation in progress."""

    type: str
    member: int | None = None
    state: str = ""
    message: str = ""
    image: str = ""
    previous_image: str = ""
    updated: int | None = None
    started_at: str = ""
    began_at: str = ""


class PastOperation(Part, frozen=True):
    """Finished operation."""

    type: str
    result: str = ""
    message: str = ""
    image: str = ""
    previous_image: str = ""
    began_at: str = ""
    ended_at: str = ""
    longest_gap_ms: int | None = None


class Rejected(Part, frozen=True):
    """Record of an image that has failed on a member."""

    running: str
    """Image that the members run instead."""
    image: str = ""


class Versions(Part, frozen=True):
    """Cluster versions: the finalized one, and the highest one that all members support."""

    finalized: int = 1
    supported: int = 1
    finalize_at: str | None = None


class OrphanedService(Part, frozen=True):
    """Service in the log that has neither a resource nor a replica."""

    name: str
    id: int


class BackupState(Part, frozen=True):
    """Status of the backup."""

    snapshot_at: str | None = None


class BackupSpec(Part, frozen=True):
    """Object stores of a cluster."""

    stores: list[str] = []
    credentials_secret: str | None = None


class TlsStatus(Part, frozen=True):
    """TLS status. The members use TLS in every state except `Plain`."""

    state: str = "Starting"


class Ports(Part, frozen=True):
    """Ports of each member."""

    link: int = 20000
    admin: int = 20001


class Network(Part, frozen=True):
    """Network of the members."""

    ports: Ports = Ports()


class Consensus(Part, frozen=True):
    """Timeouts of the members."""

    election_timeout_ms: int = 1000


class ClusterSpec(Part, frozen=True):
    """Desired state of a cluster."""

    image: str = ""
    replicas: int = 3
    paused: bool = False
    network: Network = Network()
    consensus: Consensus = Consensus()
    backup: BackupSpec | None = None


class ClusterStatus(Part, frozen=True):
    """Observed state of a cluster."""

    observed_generation: int = 0
    cluster_id: str = ""
    image: str = ""
    phase: str = "Pending"
    ready: str = ""
    leader: int | None = None
    term: int = 0
    addresses: str = ""
    members: list[Member] = []
    operation: Operation | None = None
    history: list[PastOperation] = []
    rejected: Rejected | None = None
    versions: Versions = Versions()
    backup: BackupState | None = None
    tls: TlsStatus | None = None
    conditions: list[Condition] = []
    orphaned_services: list[OrphanedService] = []
    learners: list[Member] = []
    diverged: Rejected | None = None


class Cluster(Part, frozen=True, tag_field="kind", tag="SequencerCluster"):
    """A `SequencerCluster`."""

    metadata: Metadata
    spec: ClusterSpec = ClusterSpec()
    status: ClusterStatus = ClusterStatus()

    @property
    def name(self) -> str:
        """Name of the resource."""
        return self.metadata.name

    @property
    def image(self) -> str:
        """Requested image: `spec.image`, or `status.image` if the spec names none."""
        return self.spec.image or self.status.image

    def member(self, number: int) -> Member:
        """Return a member.

        Raises:
            FailedError: The cluster has no such member.
        """
        for member in self.status.members:
            if member.id == number:
                return member
        known = ", ".join(str(member.id) for member in self.status.members) or "none yet"
        raise FailedError(f"Cluster {self.name} has no member {number}. Its members: {known}.")


class ActiveVersion(Part, frozen=True):
    """Active version of a service."""

    version: int
    epoch: int = 0
    strict: bool | None = None
    """None with an operator up to release 0.3.0."""
    image: str | None = None
    entrypoints: list[str] | None = None
    client_schemas: list[int] | None = None
    inputs: str = "{}"


class CanarySpec(Part, frozen=True):
    """New version of a service that runs beside the active one."""

    version: int
    phase: str
    compared: int = 0
    different: int = 0
    id: str = ""
    expected: int = 0
    unmet: list[str] = []
    difference: str = ""
    is_rollback: bool = False
    image_digest: str | None = None
    """Empty before its pods have started; None with an operator up to release 0.2.0."""
    pause_ms: int | None = None
    lost: list[str] = []
    needs_approval: str = ""
    warning: str = ""


class Rollback(Part, frozen=True):
    """Result of the last request for a rollback."""

    phase: str
    request: str = ""
    message: str = ""


class ServiceSpec(Part, frozen=True):
    """Desired state of a service."""

    cluster_ref: str = ""
    kind: Literal["Machine", "Gateway", "Reader", "Http"] = "Machine"
    version: int = 1
    replicas: int = 2
    paused: bool = False
    args: list[str] = []
    image: str = ""
    entrypoints: list[str] = []


class Performance(Part, frozen=True):
    """Summary of the performance verdicts on a service."""

    summary: str = "unknown"


class ServiceStatus(Part, frozen=True):
    """Observed state of a service."""

    observed_generation: int = 0
    phase: str = "Pending"
    ready: str = ""
    active_gateway: str = ""
    active_reader: str | None = None
    active: ActiveVersion | None = None
    canary: CanarySpec | None = None
    rollback: Rollback | None = None
    performance: Performance = Performance()
    conditions: list[Condition] = []


class Service(Part, frozen=True, tag_field="kind", tag="StateMachineService"):
    """A `StateMachineService`."""

    metadata: Metadata
    spec: ServiceSpec = ServiceSpec()
    status: ServiceStatus = ServiceStatus()

    @property
    def name(self) -> str:
        """Name of the resource."""
        return self.metadata.name

    def condition(self, name: str) -> Condition:
        """Return the condition of this type. A missing condition has the status `Unknown` and an empty reason."""
        return next((one for one in self.status.conditions if one.type == name), Condition(name, "Unknown"))

    def follows(self, cluster: Cluster) -> bool:
        """Return whether the service follows the log of this cluster."""
        return (self.metadata.namespace, self.spec.cluster_ref) == (cluster.metadata.namespace, cluster.name)


class PodSpec(Part, frozen=True):
    """Desired state of a pod."""

    node_name: str = ""


class ContainerStatus(Part, frozen=True):
    """State of a container; `state` has one key: waiting, running or terminated."""

    name: str
    restart_count: int = 0
    state: dict[str, object] = {}


class PodStatus(Part, frozen=True):
    """Observed state of a pod."""

    pod_ip: str = msgspec.field(default="", name="podIP")
    conditions: list[Condition] = []
    container_statuses: list[ContainerStatus] = []


class Pod(Part, frozen=True):
    """A pod of a member, of a replica or of the backup."""

    metadata: Metadata
    spec: PodSpec = PodSpec()
    status: PodStatus = PodStatus()

    @property
    def name(self) -> str:
        """Name of the pod."""
        return self.metadata.name

    @property
    def service(self) -> str:
        """Name of the pod's service; empty for a member or backup pod."""
        return self.metadata.labels.get(f"{PREFIX}/service", "")

    @property
    def part(self) -> str:
        """Role of the pod, such as `member`, `backup` or `replica`."""
        return self.metadata.labels.get(f"{PREFIX}/part", "")

    @property
    def container(self) -> ContainerStatus:
        """Status of the main container. It is found by name, because a service mesh may insert a sidecar before it."""
        name = "node" if self.part == "member" else self.part
        return next(
            (one for one in self.status.container_statuses if one.name == name), ContainerStatus(name)
        )

    @property
    def is_running(self) -> bool:
        """Whether the main container runs."""
        return "running" in self.container.state

    @property
    def is_ready(self) -> bool:
        """Whether the pod is ready."""
        return any(one.type == "Ready" and one.status == "True" for one in self.status.conditions)

    def belongs_to(self, cluster: Cluster) -> bool:
        """Return whether the pod belongs to the cluster or to one of its services."""
        labels = self.metadata.labels
        owner = labels.get(f"{PREFIX}/cluster") or labels.get(f"{PREFIX}/follows")
        return (self.metadata.namespace, owner) == (cluster.metadata.namespace, cluster.name)


class _Resources(Part, frozen=True):
    items: list[Cluster | Service]


class _Pods(Part, frozen=True):
    items: list[Pod]


class _Secret(Part, frozen=True):
    data: dict[str, bytes] = {}


def read_secret(kubectl: Kubectl, name: str) -> dict[str, bytes]:
    """Read the values of a Secret."""
    return kubectl.read(_Secret, "secrets", name).data


def read_all(kubectl: Kubectl, *options: str) -> tuple[list[Cluster], list[Service]]:
    """Read the clusters and services of the namespace, or of every namespace with `--all-namespaces`."""
    found = kubectl.read(_Resources, f"{CLUSTERS},{SERVICES}", *options).items
    return [one for one in found if isinstance(one, Cluster)], [
        one for one in found if isinstance(one, Service)
    ]


def read_service(kubectl: Kubectl, name: str) -> Service:
    """Read a service.

    Raises:
        FailedError: There is no such service.
    """
    return kubectl.read(Service, SERVICES, name)


def read_cluster(
    kubectl: Kubectl, name: str | None = None, *, or_only: bool = False
) -> tuple[Cluster, list[Service]]:
    """Read a cluster and its services.

    Args:
        name: Name or UUID of the cluster; None if the namespace has exactly one.
        or_only: Whether to ignore `name` if the namespace has exactly one cluster.

    Raises:
        FailedError: There is no such cluster, or there are several.
    """
    clusters, services = read_all(kubectl)
    cluster = _choose(kubectl, clusters, None if or_only and len(clusters) == 1 else name)
    return cluster, [one for one in services if one.follows(cluster)]


def read_pods(kubectl: Kubectl, *options: str) -> list[Pod]:
    """Read the pods of all clusters and services of the namespace."""
    return kubectl.read(_Pods, "pods", f"--selector={_PODS}", *options).items


def _choose(kubectl: Kubectl, clusters: Sequence[Cluster], name: str | None) -> Cluster:
    names = ", ".join(one.name for one in clusters)
    if not clusters:
        text = f"There is no SequencerCluster in {kubectl.place}."
        step = Step("{command} lists all.", "sequencer status", ("--all-namespaces",), program="kubectl")
        raise Problem("no_resource", text, {}, (step,)).error(NotFoundError)
    if name is None and len(clusters) > 1:
        raise FailedError(f"There are several clusters in {kubectl.place}. Name one of them: {names}.")
    for one in clusters:
        if name in (None, one.name, one.status.cluster_id):
            return one
    raise NotFoundError(f"There is no SequencerCluster {name} in {kubectl.place}, but: {names}.")
