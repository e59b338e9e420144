"""Observed state of a StateMachineService, as frozen values like those of `facts`."""

from dataclasses import dataclass, field
from datetime import datetime

from sequencer_operator.api.cluster import Backup, Placement
from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.pods import IMAGE_USER
from sequencer_operator.api.service import StateMachineServiceSpec, StateMachineServiceStatus
from sequencer_operator.plan.facts import (
    Identity,
    LostClaim,
    Owner,
    PodFacts,
    PodTls,
    SetFacts,
)
from sequencer_operator.plan.log_facts import (
    LoggedReader,
    LoggedService,
    PerformanceFacts,
    VerdictFacts,
)
from sequencer_operator.plan.references import Content, Reference
from sequencer_operator.plan.refusal import Writes
from sequencer_operator.plan.secondary_facts import MemberReport, ProgramReport
from sequencer_operator.plan.steps import Place


@dataclass(frozen=True, kw_only=True)
class Lane:
    """Replicas of one version of a service."""

    name: str = ""
    """Name of the StatefulSet; empty for that of the service."""
    first_replica: int = 0
    """Number of the first replica. No two versions have equal numbers."""
    start: str = ""
    """`standby` if the replicas have begun beside another version; release 0.4.0 has also written `recompute`."""
    is_in_process: bool = False
    """Release 0.4.0 has written this into the template's hash. It has no other effect."""
    expected: tuple[str, ...] = ()
    """Intended differences from the version before, as arguments of the replicas."""
    gates: tuple[str, ...] = ()
    """Other systems that must allow the promotion, as arguments of the replicas."""


@dataclass(frozen=True, kw_only=True)
class OtherVersion:
    """Version that still runs, but that the resource does not name any more."""

    version: int
    lane: Lane
    image: str
    entrypoints: tuple[str, ...]
    set: SetFacts
    pods: tuple[PodFacts, ...]
    code: JsonObject | None = None
    """Fields of the spec that belong to this version; None if its StatefulSet does not record them."""


@dataclass(frozen=True, kw_only=True)
class ServiceFacts:
    """Desired and observed state of a service."""

    owner: Owner
    spec: StateMachineServiceSpec
    status: StateMachineServiceStatus
    now: datetime
    identity: Identity | None = None
    """Identity of the cluster whose log the service reads; None if there is no such cluster."""
    has_cluster: bool = False
    """Whether the resource of that cluster exists, even if its identity is not recorded."""
    is_cluster_deleted: bool = False
    """Whether that resource is being deleted."""
    cluster_version: int = 1
    """Version of that cluster, according to its leader."""
    finalization_by: datetime | None = None
    """Time until which a new service waits for the first finalization of that cluster; None if it does not."""
    is_log_closed: bool = False
    """Whether that cluster was replaced or closed."""
    are_gateways_off: bool = False
    """Whether that cluster is a copy or a drill, in which no gateway or reader becomes active."""
    is_cluster_restarting: bool = False
    """Whether its members are restarted one after another, for example with another image."""
    tls: PodTls = ""
    awaits_permissions: bool = False
    """Whether the members do not know the current permissions of this service yet."""
    election_timeout_ms: int = 0
    """Election timeout of that cluster."""
    data_path: str = ""
    """Directory on Kubernetes nodes with the data of its members; empty if they have volumes."""
    backup: Backup | None = None
    """Object stores of that cluster."""
    user_id: str = IMAGE_USER
    """User of its members. They share their log and their sockets only with processes of that user."""
    zone_key: str = Placement().zone_key
    """Label of a Kubernetes node that names its zone."""
    references: dict[Reference, Content] = field(default_factory=dict)
    """Secrets and ConfigMaps that the replicas of any version read."""
    read_at: datetime | None = None
    """End of the observation, which has begun at `now`; None if it has taken no time."""
    pending_neighbours: tuple[PodFacts, ...] = ()
    """Pending members, archivers and active replicas of other services in the namespace; only read during a trial."""
    refused_neighbour: str = ""
    """Names one of their StatefulSets that a quota refuses a pod, with that refusal."""
    is_guarded: bool | None = None
    """Whether a NetworkPolicy of somebody else selects one of its pods; None while it has no pod."""
    replaces_lost: bool = False
    """`placement.replaceLost` of that cluster, or its default."""
    lost_claims: tuple[tuple[PodFacts, LostClaim | None], ...] = ()
    """Pods of any version that wait for a volume that is gone, each with its claim; None once that is deleted."""
    failed_uploads: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """Why snapshots do not reach these stores, by the name of each pod that has answered."""
    outdated_at: datetime | None = None
    """Pods from up to this time have started with another cluster of that name."""
    objects: dict[tuple[str, str], JsonObject] = field(default_factory=dict)
    inherited: frozenset[str] = frozenset()
    """Kinds of the objects with its name that still select the pods of the same HTTP gateway in a Deployment."""
    set: SetFacts | None = None
    """StatefulSet of the version in the resource."""
    pods: tuple[PodFacts, ...] = ()
    """Its pods."""
    canary_pods: tuple[PodFacts, ...] = ()
    """Extra pod in which a new image is tried."""
    canary_set: SetFacts | None = None
    """Its StatefulSet."""
    drill_pod: PodFacts | None = None
    """Pod of the newest scheduled drill, unless its Job has succeeded."""
    lane: Lane = Lane()
    pinned_image: str = ""
    """`spec.image` with the digest that the log names, for new pods; empty to use `spec.image`."""
    is_fixed: bool = False
    """The spec of this version is not known any more, so its StatefulSet keeps its template."""
    others: tuple[OtherVersion, ...] = ()
    """Other versions that still have a StatefulSet."""
    log: LoggedService | None = None
    """The service according to the leader; None for other kinds, without a leader, and before its registration."""
    reader: LoggedReader | None = None
    """The same for a reader."""
    leader: int | None = None
    verdict: VerdictFacts | None = None
    """The leader's verdict on the version that may answer next; None if it has given none."""
    performance: PerformanceFacts | None = None
    """The leader's verdicts on performance; None without a leader."""
    readers: dict[str, dict[int, int]] = field(default_factory=dict)
    """Newest schema versions that other services of the cluster read, by service and schema id."""
    primary: MemberReport | None = None
    """At a secondary site, the report of the member that has read the most."""
    waiting: dict[str, ProgramReport] = field(default_factory=dict)
    """Reports of the pods of all versions that wait there, by name."""
    writes: Writes = field(default_factory=Writes)

    @property
    def place(self) -> Place:
        """What advised commands must select."""
        return Place(self.spec.cluster_ref, self.owner.namespace)
