"""Observed state as frozen values: `observe` reads them, and `plan` evaluates them. Times are in UTC."""

from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Literal

from sequencer_operator.api.cluster import SequencerClusterSpec
from sequencer_operator.api.cluster_status import RestoreState, SequencerClusterStatus
from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.security import TlsState
from sequencer_operator.plan.backup_facts import BackupFacts, RestoreStep
from sequencer_operator.plan.log_facts import (
    LoggedReader,
    LoggedService,
    PerformanceFacts,
)
from sequencer_operator.plan.references import Content, Reference
from sequencer_operator.plan.refusal import Writes
from sequencer_operator.plan.search_facts import SearchFacts
from sequencer_operator.plan.secondary_facts import MemberReport, WaitingService
from sequencer_operator.plan.steps import Place
from sequencer_operator.plan.tls_facts import TlsFacts
from sequencer_operator.plan.upgrade_check import Obstacle

PodTls = Literal["", "optional", "required"]
"""Whether a pod has no certificate, also serves its metrics without TLS, or only with it."""


@dataclass(frozen=True, kw_only=True)
class Owner:
    """The custom resource to which the observed objects belong."""

    kind: str
    name: str
    namespace: str
    uid: str
    generation: int
    annotations: dict[str, str] = field(default_factory=dict)
    finalizers: tuple[str, ...] = ()
    deleted_at: datetime | None = None


@dataclass(frozen=True, kw_only=True)
class KubeNode:
    """A Kubernetes node."""

    name: str
    address: str
    """Internal address of the node; empty if it has none."""
    is_ready: bool
    is_schedulable: bool
    changed_at: datetime | None = None
    """Time at which it became ready, or stopped to be; None if unknown."""
    labels: dict[str, str] = field(default_factory=dict)
    taints: tuple[tuple[str, str, str], ...] = ()
    """Key, value and effect of each taint."""
    taken_ports: frozenset[int] = frozenset()
    """Ports on this node that members of other clusters use."""
    eviction: tuple[int, int] | None = None
    """Size of the kubelet's disk, and the free space at which it may evict pods, in bytes; None if it never does."""


@dataclass(frozen=True, kw_only=True)
class Member:
    """Record of a member. It outlives the member's pods, and with policy Retain also the resource."""

    id: int
    data: str
    """Identity of the member's data."""
    kube_node: str = ""
    """Kubernetes node to which the member is pinned; empty if it is not pinned."""
    host: str = ""
    """Address of that Kubernetes node, or DNS name of the member."""
    is_initialised: bool = False
    """The member has answered with its own data. Invariant: the operator never initialises it again."""
    is_founder: bool = True
    """The cluster began with this member. Others have joined later."""
    is_leaving: bool = False
    """The member is being removed from the cluster."""
    hostname: str = ""
    """Label `kubernetes.io/hostname` of that Kubernetes node, which may differ from its name; empty if unknown."""
    eviction: tuple[int, int] | None = None
    """That of its Kubernetes node. It is observed, and not recorded."""
    zone_label: str = ""
    """Node label, as `key=value`, of the zone in which a member without pinning must stay; otherwise empty."""
    listed_at: datetime | None = None
    """Time from which new pods know its address. None for the first address of a founder."""
    is_learner: bool = False
    """It is a permanent learner. Programs get its address only once it has `listed_at`."""
    proved_image: str = ""
    """New image that this member has run in good health. The operator clears it when it records the image."""


@dataclass(frozen=True, kw_only=True)
class Identity:
    """Identity of a cluster and its members."""

    cluster: str
    members: tuple[Member, ...]
    learners: tuple[Member, ...] = ()
    """Permanent learners. A member that joins is among `members`, also before it votes."""
    former: tuple[Member, ...] = ()
    """Founders that have left, and the highest id that has left. No id is used again."""
    replaces_lost: bool = False
    """Default of `placement.replaceLost`: true unless an operator before release 0.3.0 has created the cluster."""
    has_policies: bool = False
    """Whether its services get NetworkPolicies; not if release 0.4.0 has created the cluster."""
    moved_at: datetime | None = None
    """Last time at which a member got another address; None if none ever has."""
    image: str = ""
    """Image that the cluster keeps without `spec.image`; empty in records of releases before 0.3.0."""
    trial_image: str = ""
    """Image of an upgrade that began with healthy members; empty once it is `image`. It outlives the status."""
    ports: tuple[int, int] | None = None
    """Port of each member for members and clients, and that of its admin endpoint. None without the host's network."""
    is_ipv6: bool = False
    """Kubernetes nodes, and therefore pods, have an IPv6 address as their first address."""
    tls: TlsState = "Plain"
    storage: str | None = None
    """`StorageType` of the members; None in records of release 0.4.0."""
    restore: RestoreState | None = None
    """None also for clusters that an operator before release 0.3.0 has restored."""
    ancestor: Identity | None = None
    """Cluster of the same name that this one is restored from, until a member of this one has data."""

    @property
    def is_waiting(self) -> bool:
        """Whether the cluster is a secondary site that has not begun to take over."""
        return self.restore is not None and bool(self.restore.is_waiting)

    @property
    def everyone(self) -> tuple[Member, ...]:
        """Members and learners."""
        return self.members + self.learners

    @property
    def highest_id(self) -> int:
        """Highest id that the cluster has ever given out."""
        return max(one.id for one in self.everyone + self.former)

    @property
    def founders(self) -> tuple[Member, ...]:
        """Members with which the cluster began, sorted by id."""
        return tuple(
            sorted((one for one in self.members + self.former if one.is_founder), key=lambda one: one.id)
        )


@dataclass(frozen=True, kw_only=True)
class PodFacts:
    """A pod that belongs to a resource of the operator."""

    name: str
    uid: str
    template: str
    """Hash of the template from which the pod was created."""
    kube_node: str = ""
    created_at: datetime | None = None
    is_ready: bool = False
    ready_at: datetime | None = None
    """Time at which the pod became ready; None if it is not ready."""
    unready_at: datetime | None = None
    """For a pod that is not ready: when it got its kubelet, first started its container, or was last ready."""
    has_started: bool = False
    """Its container runs, and has passed the startup probe."""
    is_deleting: bool = False
    is_finished: bool = False
    """The pod has failed or succeeded, or its container has done a job that is not repeated."""
    succeeded: bool = False
    lingers: bool = False
    """That container has ended, but a sidecar keeps the pod running."""
    fails: bool = False
    """Its image cannot be pulled, or its container crashes again and again."""
    trouble: str = ""
    """Reason why its containers do not run, as a clause such as `ImagePullBackOff: no such image`; otherwise empty."""
    is_active: bool | None = None
    """Whether it is the active gateway or reader; None if it does not say so, as gateways of the first release."""
    waits_for: str = ""
    """What its new code still needs before it may answer or get the role, in its own words; otherwise empty."""
    wait_reason: str = ""
    """The kind of that wait: `comparing`, `conflict`, `stopped` or `unprovable`; empty from earlier releases."""
    port_trouble: str = ""
    """Why clients cannot reach a gateway at the port of its resource, in its own words; otherwise empty."""
    port_code: str = ""
    """Code of that problem; empty from earlier releases."""
    killed: str = ""
    """Reason why Kubernetes killed the last container, such as `OOMKilled`; empty if the process ended by itself."""
    last_error: str = ""
    """Last line of the process that has ended last, also while the next one runs; otherwise empty."""
    last_code: str = ""
    """Code of the problem with which that process has ended; empty from earlier releases."""
    image_id: str = ""
    """Image that its container runs, as the kubelet names it, with a digest; empty before the first start."""

    def is_older(self, change: datetime | None) -> bool:
        """Return whether the pod may have started before a change. Kubernetes records whole seconds."""
        return change is not None and self.created_at is not None and self.created_at <= change

    def describe_ending(self, namespace: str) -> str:
        """Return the rest of a sentence about a pod that is being deleted. A StatefulSet waits for its node."""
        return (
            f"has not ended on Kubernetes node {self.kube_node}. If that node is powered off, "
            f"`kubectl delete pod {self.name} --force --namespace {namespace}` starts it elsewhere"
        )

    @property
    def trouble_code(self) -> str:
        """Code of the problem with which its process crashes again and again, or is unreachable; otherwise empty."""
        return self.last_code if self.trouble.startswith("CrashLoopBackOff") else self.port_code

    @property
    def acts(self) -> bool:
        """Whether a gateway is the active one. Without a relay, only that one is ready."""
        return self.is_ready if self.is_active is None else self.is_active


@dataclass(frozen=True, kw_only=True)
class SetFacts:
    """A StatefulSet that belongs to a resource of the operator."""

    name: str
    uid: str
    template: str
    """Hash of the template for its next pod."""
    config: str = ""
    """Name of the ConfigMap that the template mounts."""
    image: str = ""
    """Image of the operator's container; empty if unknown."""
    claim_size: str | None = None
    """Size in its template for volumes, which Kubernetes does not allow to change; None without one."""
    replicas: int = 0
    update_revision: str = ""
    refused: str = ""
    """Message of the API server if it refuses to create missing pods; otherwise empty."""
    retried_at: datetime | None = None
    """Time at which the operator last triggered a retry by Kubernetes."""
    rehearsed_at: datetime | None = None
    """Time at which the operator last requested a rehearsal for these replicas."""


@dataclass(frozen=True, kw_only=True)
class Volume:
    """The PersistentVolume of a member."""

    name: str
    size: str
    policy: str
    """Its reclaim policy."""
    former_policy: str = ""
    """The policy that the operator has replaced by `Retain`; empty if it has not."""
    kube_nodes: frozenset[str] = frozenset()
    """Kubernetes nodes to which it can attach."""


@dataclass(frozen=True, kw_only=True)
class LostClaim:
    """A PersistentVolumeClaim whose volume no pod can mount any more."""

    name: str
    uid: str
    volume: str
    """Name of its PersistentVolume; empty if that is deleted."""
    why: str
    """The evidence, as a clause."""


@dataclass(frozen=True, kw_only=True)
class Checkpoint:
    """Digest of a member's ledger."""

    end: tuple[int, int]
    """Term and position. Members with the same end must have the same digest."""
    digest: str


@dataclass(frozen=True, kw_only=True)
class NodeFacts:
    """Status of a member, as reported by its admin endpoint."""

    id: int
    data: str
    role: str
    term: int
    leader: int | None
    is_voter: bool
    is_caught_up: bool
    commit: int = 0
    """Commit position, as far as this member knows."""
    is_disk_low: bool = False
    free_bytes: int | None = None
    is_replaced: bool = False
    """Whether the cluster is closed, by a replacement or by its deletion."""
    is_fenced: bool = False
    """Whether the cluster has stood still, and waits for its stores to confirm that no other site has taken over."""
    closed_at: int | None = None
    """Position of the closing frame, which may not be committed yet; None in the status of releases before 0.3.0."""
    are_gateways_off: bool = False
    is_archived: bool = False
    """Whether an archiver holds the log."""
    stores: tuple[str, ...] = ()
    """Names of the stores for which the nodes keep log separately; empty below cluster version 4."""
    services: tuple[LoggedService, ...] = ()
    readers: tuple[LoggedReader, ...] = ()
    members: dict[int, bool] = field(default_factory=dict)
    """Members of the cluster that this node knows; the value says whether they vote."""
    cluster_version: int = 1
    supported_version: int = 1
    checkpoint: Checkpoint | None = None
    """Newest checkpoint since the start of its process."""
    takeover_ms: int | None = None
    """For a leader, the time from the last message of the previous one until it accepted messages."""
    tls_digest: str = ""
    """Digest of its certificates and rules; empty without TLS."""
    plain_members: int = 0
    """Its connections to members without TLS."""
    plain_programs: tuple[str, ...] = ()
    """Credentials of its clients without TLS."""
    performance: PerformanceFacts | None = None
    """None for releases before 0.3.0."""


@dataclass(frozen=True, kw_only=True)
class LearnerFacts:
    """StatefulSets, pods and answers of the permanent learners, by id."""

    sets: dict[int, SetFacts] = field(default_factory=dict)
    pods: dict[int, PodFacts] = field(default_factory=dict)
    nodes: dict[int, NodeFacts] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class ClusterFacts:
    """Desired and observed state of a cluster."""

    owner: Owner
    spec: SequencerClusterSpec
    status: SequencerClusterStatus
    now: datetime
    identity: Identity | None = None
    record_copy: dict[str, str] = field(default_factory=dict)
    """Data of the copy of a record of this name, which may be that of an earlier cluster; empty if there is none."""
    has_credentials: bool = False
    tls: TlsFacts | None = None
    """None if TLS is disabled."""
    objects: dict[tuple[str, str], JsonObject] = field(default_factory=dict)
    """API objects of the cluster by kind and name: services, budgets and ConfigMaps."""
    sets: dict[int, SetFacts] = field(default_factory=dict)
    pods: dict[int, PodFacts] = field(default_factory=dict)
    nodes: dict[int, NodeFacts] = field(default_factory=dict)
    """Status of the members that answered, by member id."""
    learners: LearnerFacts = field(default_factory=LearnerFacts)
    kube_nodes: tuple[KubeNode, ...] = ()
    claims: dict[str, str] = field(default_factory=dict)
    """Requested size of each PersistentVolumeClaim of the members, by its name."""
    volumes: dict[str, Volume] = field(default_factory=dict)
    """Volume of each of these claims, and of each deleted claim that the copy of the record names."""
    storage_classes: tuple[str, ...] | None = None
    """Names of all storage classes, if a new cluster needs the default one and there is none; otherwise None."""
    lost_volumes: dict[int, str] = field(default_factory=dict)
    """Why the volume of a member is gone, as a clause, by member."""
    wipes: dict[int, PodFacts] = field(default_factory=dict)
    """Pods that delete a member's data, by member."""
    pulls: dict[int, PodFacts] = field(default_factory=dict)
    """Pods that pull a new image on the Kubernetes node of a member, by member."""
    salvages: dict[int, PodFacts] = field(default_factory=dict)
    """Pods that store the log of a stopped member, by member."""
    followers: frozenset[str | int] = frozenset()
    """Names or ids in the log of the services that have a resource; only read if a service has no replica."""
    programs: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """Kubernetes nodes of the pods of each service, gateway and the operator; only read for `ZoneRedundant`."""
    backup_pod: PodFacts | None = None
    """Pod that copies the log to object stores."""
    backup: BackupFacts | None = None
    """What that pod reports; None while it does not answer."""
    references: dict[Reference, Content] = field(default_factory=dict)
    read_at: datetime | None = None
    """End of the observation, which has begun at `now`; None if it has taken no time."""
    restoring: dict[int, RestoreStep] = field(default_factory=dict)
    """Current step of each member that restores a backup."""
    secondaries: dict[int, MemberReport] = field(default_factory=dict)
    """Reports of the members that wait at a secondary site."""
    waiting_services: tuple[WaitingService, ...] = ()
    """The services of such a site."""
    obstacles: tuple[Obstacle, ...] = ()
    """What prevents an upgrade to this release; only read if `preparation.needs_check` says so."""
    search: SearchFacts = field(default_factory=SearchFacts)
    writes: Writes = field(default_factory=Writes)
    operator_namespace: str = ""
    """Namespace of the operator, for objects that must outlive the resource and its namespace."""
    default_image: str = ""
    """Image for new clusters without `spec.image`; empty if the operator has none."""

    @property
    def place(self) -> Place:
        """What advised commands must select."""
        return Place(self.owner.name, self.owner.namespace)

    def with_learners(self) -> ClusterFacts:
        """Return the facts with the learners among the members. Never count a majority in the result."""
        own = self.learners
        return replace(
            self, sets=self.sets | own.sets, pods=self.pods | own.pods, nodes=self.nodes | own.nodes
        )
