"""`StateMachineService`: replicas of state machines, of a gateway or of a reader, which follow the log of a cluster."""

from enum import StrEnum
from typing import Annotated, Final, Literal

from pydantic import ConfigDict, Field, model_validator
from pydantic.fields import FieldInfo

from sequencer_operator.api.common import (
    IS_KNOWN,
    Condition,
    DeletionPolicy,
    Model,
    PerformanceStatus,
    PullPolicy,
    PullSecret,
    Quantity,
    Resources,
    Toleration,
    immutable,
    name_rules,
    rule,
    rules,
)
from sequencer_operator.api.external import SourceRanges
from sequencer_operator.api.pods import EnvironmentVariable, Mount, Pod, ReferenceState, VariablesSource
from sequencer_operator.api.security import SchemaIds

HTTP_PORT: Final = 8000


class ServiceKind(StrEnum):
    """Type of a service."""

    MACHINE = "Machine"
    """Deterministic state machines. All replicas compute every answer, and the first one enters the log."""
    GATEWAY = "Gateway"
    """A gateway to the outside world. One replica is active; warm ones take over when it fails."""
    READER = "Reader"
    """A reader, which turns messages into effects such as rows of a database. One replica is active, as of a gateway.
    Deleting the resource deletes its cursor, and releases its hold on the log."""
    HTTP = "Http"
    """The HTTP gateway with the name of this resource in the image's pyproject.toml. All replicas serve."""


class Start(StrEnum):
    """First message that a new service reads."""

    REGISTRATION = "registration"
    """The first one after its registration, or after its announcement by `startsWith`."""
    HISTORY = "history"
    """The first one of the log. The service builds its state from the past, and sends no outputs for it."""


_Names = Annotated[
    list[Annotated[str, Field(pattern=r"^[A-Za-z0-9._-]+$", max_length=40)]], Field(max_length=64)
]


class StartsWith(Model):
    """Services and readers that are deployed together, and must miss none of each other's messages."""

    services: _Names = []
    """Names of the services of kind `Machine`."""
    readers: _Names = []
    """Names of the readers."""


class StateType(StrEnum):
    """Storage of the snapshots."""

    EPHEMERAL = "Ephemeral"
    """In the pod. A new pod computes the state from the log again."""
    CLAIM = "Claim"
    """A persistent volume from a storage class."""


class BadInput(StrEnum):
    """What replicas do with a client's message that they cannot decode."""

    SKIP = "Skip"
    """Every replica skips the message."""
    STOP = "Stop"
    """Every replica halts at the first such message."""


class State(Model):
    """Storage of each replica's snapshots."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule("self.type != 'Claim' || has(self.size)", "state.size is required if state.type is Claim"),
            rule(
                "self.type == 'Claim' || (!has(self.size) && !has(self.className))",
                "state.size and state.className require state.type Claim",
            ),
        )
    )

    type: StateType = StateType.EPHEMERAL
    """Storage type."""
    size: Quantity | None = None
    """With type `Claim`: size of each volume, in bytes."""
    class_name: Annotated[str, Field(min_length=1, max_length=253)] | None = None
    """With type `Claim`: storage class; empty selects the default class."""


class ServicePlacement(Model):
    """Kubernetes nodes for the replicas. The operator spreads them, and prefers nodes that run a cluster member."""

    node_selector: Annotated[dict[str, str], Field(max_length=16)] = {}
    """Required labels of the Kubernetes nodes."""
    tolerations: Annotated[list[Toleration], Field(max_length=16)] = []
    """Tolerations for the replica pods."""


class ServiceNetwork(Model):
    """Kubernetes service in front of a gateway."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "self.type != 'ClusterIP' || !has(self.externalTrafficPolicy)",
                "network.externalTrafficPolicy requires type NodePort or LoadBalancer",
            ),
            rule(
                "self.type == 'LoadBalancer' || !has(self.sourceRanges) || size(self.sourceRanges) == 0",
                "network.sourceRanges requires type LoadBalancer",
            ),
        )
    )

    port: Annotated[
        int,
        Field(
            ge=1024,
            le=65535,
            json_schema_extra=rules(
                rule("self != 9464", "network.port must not be 9464, where each replica serves its metrics")
            ),
        ),
    ]
    """Port of each replica, and of the Kubernetes service."""
    type: Literal["ClusterIP", "NodePort", "LoadBalancer"] = "ClusterIP"
    """Type of the Kubernetes service: reachable inside the cluster, by a node port, or by a load balancer."""
    node_port: Annotated[int, Field(ge=30000, le=32767)] | None = None
    """With type `NodePort`: the node port; empty selects a free one."""
    external_traffic_policy: Literal["Cluster", "Local"] | None = None
    """With `Local`, the gateway sees the address of each client, and only Kubernetes nodes with a replica accept
    clients. Otherwise it sees the address of a Kubernetes node."""
    source_ranges: SourceRanges = []
    """With type `LoadBalancer`: networks that it admits, such as `203.0.113.0/24`; empty for all."""
    annotations: Annotated[dict[str, str], Field(max_length=32)] = {}
    """Annotations of the Kubernetes service, such as the one that makes a load balancer internal."""


class Approval(StrEnum):
    """Who promotes a new version that meets all conditions."""

    MANUAL = "Manual"
    """A person, with `kubectl sequencer approve`."""
    AUTOMATIC = "Automatic"
    """The operator, at once."""


class ExpectedDifference(Model):
    """Intended difference between the outputs, states or answers to queries of two versions."""

    message: Annotated[str, Field(pattern=r"^[^.=\s]+$", max_length=128)]
    """Name of the message class, of the query, or of the state machine."""
    field: Annotated[str, Field(pattern=r"^[^=]*$", max_length=256)] = ""
    """The only field or attribute that may differ, or `timers(NAME)`; empty if whole messages may differ, be added or
    be missing."""
    reason: Annotated[str, Field(min_length=1, max_length=512)]
    """Why the difference is intended."""


class OutsideGate(Model):
    """Condition for a promotion that another system decides. The replicas of the new version ask it."""

    name: Annotated[str, Field(pattern=r"^[A-Za-z0-9][A-Za-z0-9 _.-]*$", max_length=64)]
    """Name in the status."""
    url: Annotated[str, Field(pattern=r"^https?://[^\s]+$", max_length=1024)]
    """Address that gets a POST with the state of the canary as JSON; a status from 200 to 299 allows the promotion."""
    query: Annotated[str, Field(max_length=2048)] = ""
    """If set, `url` is a Prometheus server, and this expression must return no series, as in an alert."""


def _gone(is_unset: str, name: str, step: str) -> FieldInfo:
    """Refuse a field of release 0.4.0 with its upgrade step. The API server would drop an unknown one."""
    found: FieldInfo = Field(json_schema_extra=rules(rule(is_unset, f"Remove spec.canary.{name}. {step}")))
    return found


class Canary(Model):
    """Conditions under which a new version takes over from the active one. A change of `version` starts it."""

    approval: Approval = Approval.MANUAL
    """Who promotes the version once it meets all conditions."""
    min_messages: Annotated[int, Field(ge=0, le=10**12)] = 1000
    """Messages that each replica must have compared."""
    min_messages_per_type: Annotated[int, Field(ge=0, le=10**9)] = 0
    """Messages of each type that each replica must have compared, of the types that occurred."""
    min_seconds: Annotated[int, Field(ge=0, le=30 * 86400)] = 60
    """Minimum duration of the comparison."""
    max_latency_percent: Annotated[int, Field(ge=0, le=10000)] = 0
    """Largest 99th percentile of the time for one message, in percent of the active version's; 0 for no limit."""
    max_starts: Annotated[int, Field(ge=0, le=1000)] = 3
    """Largest number of starts of a replica, the first one included; 0 for no limit."""
    require_way_back: bool = True
    """Require that a return to the previous version would lose no state."""
    expected: Annotated[list[ExpectedDifference], Field(max_length=64)] = []
    """Intended differences, which do not count."""
    gates: Annotated[list[OutsideGate], Field(max_length=16)] = []
    """Other systems that must allow the promotion."""
    may_lose: Annotated[list[Annotated[str, Field(min_length=1, max_length=256)]], Field(max_length=64)] = []
    """Data that the new version may drop, as `status.canary.lost` names it."""
    in_process: Annotated[
        bool, _gone("!self", "inProcess", "Keep a large state in tables for a short pause")
    ] = False
    """Refused if set: no replica runs the code of another version."""
    recompute: Annotated[
        bool, _gone("!self", "recompute", "Promote the new version, and then run `kubectl sequencer repair`")
    ] = False
    """Refused if set: `kubectl sequencer repair` computes the state again."""
    max_differences: Annotated[
        int, _gone("self == 0", "maxDifferences", "Declare intended differences in spec.canary.expected")
    ] = 0
    """Refused if set: only `expected` excuses a difference."""


class StateMachineServiceSpec(Model):
    """Desired state of a service."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "(self.kind == 'Http') == (!has(self.entrypoints) || size(self.entrypoints) == 0)",
                "entrypoints must name a class, except for kind Http, which takes none",
            ),
            rule(
                "self.kind == 'Machine' || !has(self.entrypoints) || size(self.entrypoints) <= 1",
                "kind Gateway requires exactly one entrypoint, and so does kind Reader",
            ),
            rule(
                "self.kind == 'Machine' || !has(self.clientSchemas) || size(self.clientSchemas) == 0",
                "clientSchemas require kind Machine",
            ),
            rule(
                "self.kind in ['Gateway', 'Http'] || !has(self.network)",
                "network requires kind Gateway or Http",
            ),
            rule(
                "self.kind in ['Gateway', 'Reader'] || !has(self.config)",
                "config requires kind Gateway or Reader",
            ),
            rule(
                "self.kind != 'Http' || self.state.type != 'Claim'",
                "kind Http has no state: remove that field",
            ),
            rule("self.kind == 'Machine' || self.start != 'history'", "start history requires kind Machine"),
            rule(
                "self.kind != 'Reader' || self.state.type != 'Claim' || self.replicas <= 1",
                "a reader with state.type Claim requires replicas 1, since each replica would have its own database",
            ),
            rule(
                "self.agree <= self.replicas || self.replicas == 0",
                "agree must not exceed replicas",
            ),
            rule(
                "!has(self.network) || !has(self.network.nodePort) || self.network.type == 'NodePort'",
                "network.nodePort requires network.type NodePort",
            ),
        )
    )

    cluster_ref: Annotated[
        str,
        Field(
            min_length=1,
            max_length=40,
            pattern=r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$",
            json_schema_extra=immutable("clusterRef is immutable: create a new service"),
        ),
    ]
    """Name of the SequencerCluster whose log the replicas follow; it must be in the same namespace."""
    kind: Annotated[
        ServiceKind, Field(json_schema_extra=immutable("kind is immutable: create a new service"))
    ] = ServiceKind.MACHINE
    """Type of the service."""
    image: Annotated[str, Field(min_length=1, max_length=512)]
    """Image with the `sequencer` command and the service's code. A new one proves itself in an extra pod first."""
    image_pull_policy: PullPolicy = PullPolicy.IF_NOT_PRESENT
    """When the kubelet pulls the image."""
    image_pull_secrets: Annotated[list[PullSecret], Field(max_length=16)] = []
    """Secrets with credentials of a private registry, as in a pod."""
    entrypoints: Annotated[
        list[
            Annotated[str, Field(pattern=r"^[A-Za-z_][A-Za-z0-9_.]*:[A-Za-z_][A-Za-z0-9_]*$", max_length=253)]
        ],
        Field(max_length=16),
    ] = []
    """Classes to run, as module:Class. Inputs pass the state machines in this order. A gateway or reader has one
    class, and kind `Http` has none."""
    version: Annotated[
        int,
        Field(
            ge=1,
            le=2**31 - 1,
        ),
    ] = 1
    """Version of the code, which the log records. A change starts that version beside the active one; a lower
    version is a rollback."""
    canary: Canary = Canary()
    """Conditions for the promotion of a new version."""
    replicas: Annotated[int, Field(ge=0, le=64)] = 2
    """Number of replicas."""
    start: Annotated[
        Start, Field(json_schema_extra=immutable("start is immutable: the first registration decides it"))
    ] = Start.REGISTRATION
    """First message that the service reads, if the log does not know it yet."""
    starts_with: StartsWith | None = None
    """Names that the operator announces, with this one, before it creates the first pod. Each new name then reads the
    log from that position, and holds it until it runs or is deleted. Needs cluster version 4."""
    agree: Annotated[
        int,
        Field(
            ge=1,
            le=9,
            json_schema_extra=immutable("agree is immutable: it is fixed when the service is registered"),
        ),
    ] = 1
    """Number of replicas that must send an equal output before it enters the log."""
    bad_input: BadInput = BadInput.SKIP
    """What replicas do with a client's message that they cannot decode."""
    client_schemas: Annotated[list[Annotated[int, Field(ge=1, le=65535)]], Field(max_length=256)] = []
    """Schema ids of client messages. The service registers them in the log."""
    publish: SchemaIds | None = None
    """Ids of the schemas that the service may send; by default all, and none for a reader. With TLS, the leader refuses
    others. Replicas check their code against the list when they start. During a canary, list those of both versions."""
    args: Annotated[list[Annotated[str, Field(max_length=1024)]], Field(max_length=64)] = []
    """Extra arguments for `sequencer service run`, `sequencer gateway`, `sequencer reader run` or `sequencer http`."""
    env: Annotated[
        list[EnvironmentVariable],
        Field(
            max_length=64,
            json_schema_extra={"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]},
        ),
    ] = []
    """Environment variables. If a Secret or ConfigMap that the replicas read changes, they restart one by one. The
    results of state machines must not depend on such content."""
    env_from: Annotated[list[VariablesSource], Field(max_length=16)] = []
    """Secrets and ConfigMaps whose keys become environment variables, as in a pod."""
    mounts: Annotated[
        list[Mount],
        Field(
            max_length=16,
            json_schema_extra={"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["path"]},
        ),
    ] = []
    """Secrets and ConfigMaps whose keys become files."""
    pod: Pod = Pod()
    """Settings of the pods of all versions, and of drills. A change replaces the replicas one by one."""
    config: Annotated[str, Field(min_length=1, max_length=131072)] | None = None
    """TOML configuration for the class of a gateway or reader. `${NAME}` stands for a variable."""
    network: ServiceNetwork | None = None
    """Kubernetes service for clients. That of kind `Http` has the name of the resource, and by default port 8000. Kind
    `Gateway` gets `NAME-gateway`, and none without this field."""
    resources: Resources = Resources()
    """CPU and memory of each replica."""
    placement: ServicePlacement = ServicePlacement()
    """Kubernetes nodes for the replicas."""
    state: Annotated[
        State, Field(json_schema_extra=immutable("state is immutable: create a new service"))
    ] = State()
    """Storage of each replica's snapshots, or of the files of a reader, such as an SQLite database."""
    termination_grace_seconds: Annotated[int, Field(ge=5, le=600)] = 30
    """Seconds that a stopping replica has to save a snapshot, or to finish its requests."""
    restart: Annotated[str, Field(max_length=64)] = ""
    """Change this text to replace the replicas one by one."""
    paused: bool = False
    """While true, the operator updates the status and changes nothing else."""
    deletion_policy: DeletionPolicy = DeletionPolicy.RETAIN
    """What happens to persistent volumes, and to the cursor of a reader, when the resource is deleted."""

    @model_validator(mode="before")
    @classmethod
    def _with_network(cls, fields: object) -> object:
        """Add the default of `network`. It depends on the kind, so the schema cannot state it."""
        if isinstance(fields, dict) and fields.get("kind") == ServiceKind.HTTP and not fields.get("network"):
            return fields | {"network": {"port": HTTP_PORT}}
        return fields


class ActiveVersion(Model):
    """Version that answers, according to the log."""

    version: int
    """Version whose code answers."""
    epoch: int = 0
    """Epoch of the service in the log."""
    strict: bool = False
    """Whether that epoch is strict: the service drops no message without a notice."""
    image: str | None = None
    """Image of the replicas that answer, while the resource asks for another version."""
    entrypoints: list[str] | None = None
    """Entrypoints of these replicas, at the same times."""
    client_schemas: list[int] | None = None
    """Client schemas of these replicas, at the same times."""
    inputs: str | None = None
    """Those of `args`, `env`, `envFrom` and `mounts` in which these replicas differ from the resource, as JSON."""


class VersionInputs(Model):
    """Fields with which a version has answered, and which the log does not record."""

    version: int
    """The version."""
    image: str
    """Its image."""
    fields: str
    """Its `args`, `env`, `envFrom` and `mounts`, as JSON."""


class CanaryStatus(Model):
    """Version that the resource asks for, and that does not answer."""

    id: str
    """Identity of this canary, which an approval names: version, code, newest epoch, and digest of the image."""
    version: int
    """Its version."""
    phase: Literal["Starting", "Comparing", "AwaitingApproval", "Promoting", "Failed", "Withdrawn"]
    """Summary in one word. A withdrawn version has no replicas until it is approved."""
    is_rollback: bool = False
    """Whether its version is below the active one."""
    image_digest: str = ""
    """Digest of the image that its replicas run; empty before they have started."""
    pause_ms: int | None = None
    """Time for which nobody answers at the switch, according to the last rehearsal; rounded up."""
    lost: Annotated[list[str], Field(max_length=64)] = []
    """Data that the switch would drop. `spec.canary.mayLose` accepts that."""
    needs_approval: str = ""
    """Why the operator does not switch by itself; empty if it does, or if only `spec.canary.approval` forbids it."""
    warning: str | None = None
    """What may be a mistake, but prevents nothing: the same image digest as that of the active version."""
    compared: int = 0
    """Compared messages of the replica with the fewest; rounded."""
    different: int = 0
    """Messages that get other outputs than in the log."""
    expected: int = 0
    """Messages that differ only as declared; rounded."""
    unmet: Annotated[list[str], Field(max_length=16)] = []
    """Conditions that it does not meet."""
    difference: str = ""
    """First difference: position, input, and both outputs."""


class RollbackStatus(Model):
    """Result of the request in the annotation `sequencer.dev/return-from`."""

    request: str
    """Identity of the request. The operator never carries out a request that it has refused."""
    phase: Literal["Checking", "Returning", "Returned", "Refused"]
    """Summary in one word."""
    version: int | None = None
    """Version to which the service returns, once it is known."""
    message: str = ""
    """Why the rollback is waiting or refused, and the next step."""
    began_at: str = ""
    """Time at which the operator first saw the request."""


class StateMachineServiceStatus(Model):
    """Observed state of a service."""

    observed_generation: int = 0
    """Spec generation that this status describes; -1 before the operator has seen the resource."""
    phase: Literal["Pending", "Starting", "Ready", "Degraded", "Updating", "Paused", "Secondary"] = "Pending"
    """State of the replicas that answer, in one word. The condition `Ready` also covers the requested version."""
    replicas: int = 0
    """Number of pods."""
    ready_replicas: int = 0
    """Number of ready pods. A replica of kind `Gateway` or `Reader` is ready when it is active or warm."""
    ready: str = ""
    """Ready replicas, such as 2/2."""
    selector: str = ""
    """Label selector of the pods, for autoscalers."""
    active_gateway: str = ""
    """Pod of the active gateway."""
    active_reader: str | None = None
    """Pod of the active instance of a reader."""
    active: ActiveVersion | None = None
    """Version that answers, according to the log; empty for a gateway or reader."""
    canary: CanaryStatus | None = None
    """Version that the resource asks for; empty if that is the active one."""
    rollback: RollbackStatus | None = None
    """Requested return to the previous version; empty without a request."""
    inputs: list[VersionInputs] | None = None
    """Fields of the version that answers, and of the one that a rollback returns to."""
    references: list[ReferenceState] | None = None
    """Secrets and ConfigMaps that the replicas read."""
    performance: PerformanceStatus | None = None
    """Verdicts on the service or reader; see the condition `KeepingUp`. Empty for a gateway."""
    conditions: Annotated[
        list[Condition],
        Field(
            max_length=24,
            json_schema_extra={"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["type"]},
        ),
    ] = []
    """Conditions of the service."""


class StateMachineService(Model):
    """Replicas of state machines, of a gateway or of a reader, which follow the log of a cluster."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            *name_rules(),
            rule(
                f"{IS_KNOWN} || !(self.metadata.name in [self.spec.clusterRef, self.spec.clusterRef + '-peers',"
                " self.spec.clusterRef + '-backup', self.spec.clusterRef + '-1'])",
                "metadata.name must not be the cluster's name, alone or with -peers, -backup or -1, since objects of "
                "the cluster use these names",
            ),
        )
    )

    spec: StateMachineServiceSpec
    """Desired state."""
    status: StateMachineServiceStatus = StateMachineServiceStatus()
    """Observed state; the operator writes it."""
