"""`SequencerCluster`: sequencer nodes that replicate one log by Raft."""

from enum import StrEnum
from typing import Annotated

from pydantic import ConfigDict, Field

from sequencer_operator.api.cluster_status import SequencerClusterStatus
from sequencer_operator.api.common import (
    Model,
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
from sequencer_operator.api.external import NEEDS_TLS, External
from sequencer_operator.api.pods import ClusterPod
from sequencer_operator.api.salvage import NEEDS_BACKUP_AND_FSYNC, Salvage
from sequencer_operator.api.security import ProgramIdentity, Tls


class NetworkMode(StrEnum):
    """Network of the member pods."""

    HOST = "Host"
    """The Kubernetes node's network: lowest latency and stable addresses. The ports must be free on the node."""
    POD = "Pod"
    """The pod network, with DNS names; for Kubernetes clusters that forbid host networking."""


class StorageType(StrEnum):
    """Storage of the member logs."""

    HOST = "Host"
    """A directory of the Kubernetes node. The operator pins the member to that node."""
    CLAIM = "Claim"
    """A persistent volume from a storage class. It outlives the namespace, and follows its member to other nodes."""


class Durability(StrEnum):
    """When the leader acknowledges a message."""

    FSYNC = "Fsync"
    """After a majority has synced it to disk."""
    MEMORY = "Memory"
    """After a majority has it in memory. It survives a crash of the process, but not of the machine."""


class Idle(StrEnum):
    """How a member's event loop waits for work."""

    WAIT = "Wait"
    """It sleeps until an event arrives."""
    YIELD = "Yield"
    """It polls, and yields the CPU between polls."""
    SPIN = "Spin"
    """It polls without a pause; needs a dedicated core."""


Port = Annotated[int, Field(ge=1024, le=29999)]


class Ports(Model):
    """Ports of a member; with network mode `Host`, ports of the Kubernetes node."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule("self.link != self.admin", "network.ports.link and network.ports.admin must be different")
        )
    )

    link: Port = 20000
    """Port for members and clients. The default lies below the NodePort and ephemeral port ranges."""
    admin: Port = 20001
    """Port of the admin endpoint, which serves probes and metrics."""


class Network(Model):
    """Network of the members."""

    mode: Annotated[
        NetworkMode, Field(json_schema_extra=immutable("network.mode is immutable: create a new cluster"))
    ] = NetworkMode.HOST
    """Network that the member pods use."""
    ports: Annotated[
        Ports, Field(json_schema_extra=immutable("network.ports is immutable: create a new cluster"))
    ] = Ports()
    """Ports of each member. If other clusters use the default ones, this one gets free ports: see
    `status.addresses`."""
    external: External | None = None
    """Access for programs outside Kubernetes; off without this field. The condition `ExternalAccess` names the
    address. A change restarts no pod."""


class Placement(Model):
    """Kubernetes nodes for the members: at most one member per node, spread over zones."""

    node_selector: Annotated[dict[str, str], Field(max_length=16)] = {}
    """Required labels of the Kubernetes nodes."""
    tolerations: Annotated[list[Toleration], Field(max_length=16)] = []
    """Tolerations for the member pods."""
    zone_key: Annotated[str, Field(min_length=1, max_length=317)] = "topology.kubernetes.io/zone"
    """Node label that names the zone. New members go to the zone with the fewest members."""
    zone_redundant: bool = False
    """Whether a new member waits for a node in another zone, instead of giving one zone a majority. Always on with 4
    replicas. The condition `ZoneRedundant` has the result."""
    leader_zone: Annotated[str, Field(min_length=1, max_length=63)] | None = None
    """Zone to which the operator moves the leadership while the members are steady; see condition `LeaderInZone`."""
    replace_lost: bool | None = None
    """Whether the operator replaces a member whose Node object is deleted, or whose disk or address is gone. Without
    this field: true, except for clusters that an operator before release 0.3.0 has created."""
    replace_after_seconds: Annotated[int, Field(ge=0, le=604_800)] = 0
    """Seconds without its Kubernetes node after which a new member replaces one, on another node; 0 for never. The old
    data is then never used again."""


LEARNERS_MAX = 7
"""The log lists 16 nodes at most. Nine places are kept for the members and their successors."""


class Learners(Model):
    """Nodes that copy the log and serve subscribers, but never vote."""

    node_selector: Annotated[dict[str, str], Field(min_length=1, max_length=16)]
    """Labels of the Kubernetes nodes that get a learner, unless they have a member. At most 7 get one."""


class Storage(Model):
    """Storage of each member's log. Only `size` can change, unless the cluster waits for its storage."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "!has(self.type) || self.type != 'Host' || (!has(self.size) && !has(self.className))",
                "storage.size and storage.className require storage.type Claim",
            ),
        )
    )

    type: StorageType | None = None
    """Storage type. Without this field, an existing cluster keeps `status.storage`, and a new one gets `Claim`, or
    `Host` with a `path` of its own."""
    path: Annotated[str, Field(pattern=r"^/[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$", max_length=200)] = (
        "/var/lib/sequencer"
    )
    """With type `Host`: directory on the Kubernetes node. Each member uses a subdirectory."""
    size: Quantity | None = None
    """With type `Claim`: minimum size of each volume, in bytes. Smaller volumes grow if their storage class allows
    it; none shrinks. Without this field, new volumes have 50Gi."""
    class_name: Annotated[str, Field(min_length=1, max_length=253)] | None = None
    """With type `Claim`: storage class; empty selects the default class."""

    @property
    def volume_size(self) -> str:
        """Size of a new volume."""
        return self.size or "50Gi"


class Consensus(Model):
    """Raft timeouts. Change them in small steps: members restart one by one, with old and new values side by side."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "self.electionTimeoutMs >= 5 * self.heartbeatMs",
                "consensus.electionTimeoutMs must be at least 5 times consensus.heartbeatMs",
            ),
            rule(
                "oldSelf.electionTimeoutMs >= 3 * self.heartbeatMs"
                " && self.electionTimeoutMs >= 3 * oldSelf.heartbeatMs",
                "consensus must change in smaller steps: old and new heartbeatMs must be at most a third of both "
                "old and new electionTimeoutMs",
            ),
        )
    )

    heartbeat_ms: Annotated[int, Field(ge=5, le=60_000)] = 100
    """Heartbeat interval of the leader, in milliseconds."""
    election_timeout_ms: Annotated[int, Field(ge=25, le=600_000)] = 1000
    """A follower without a leader starts an election after one to two times this, in milliseconds."""
    run_ahead_us: Annotated[int, Field(ge=0, le=10_000)] | None = None
    """Longest wait of the leader for a replica that runs ahead, in microseconds; 0 disables running ahead.

    Without it, members wait 100. A member of 0.2.0 or earlier does not start with it, so set it after the upgrade.
    """


class Log(Model):
    """Log settings of each member."""

    durability: Annotated[
        Durability, Field(json_schema_extra=immutable("log.durability is immutable: create a new cluster"))
    ] = Durability.FSYNC
    """When the leader acknowledges a message."""
    segment_bytes: Annotated[
        int,
        Field(
            ge=2 << 20,
            le=16 << 30,
            multiple_of=512,
            json_schema_extra=immutable("log.segmentBytes is immutable: it is fixed when the log is created"),
        ),
    ] = 64 << 20
    """Size of each log segment file, in bytes; a multiple of 512."""
    reserve_bytes: Annotated[int, Field(ge=0, le=1 << 50)] = 1 << 30
    """Free disk space, in bytes, below which the cluster refuses new messages. With the default, a member on the disk
    of its kubelet adds the space at which that evicts pods."""
    retain_bytes: Annotated[int, Field(ge=0, le=1 << 50)] = 0
    """Committed log to keep, in bytes. The leader trims older parts that no service or reader needs. With 0, it
    trims only what `backup` has, and keeps a third of the room on its disk."""


class Backup(Model):
    """Copies of the log and of service snapshots in object storage."""

    stores: Annotated[
        list[Annotated[str, Field(pattern=r"^(s3|gs|az)://[^\s@]+$", max_length=1024)]],
        Field(min_length=1, max_length=4),
    ]
    """URLs of the object stores, such as `s3://bucket/folder?region=eu-central-1`. Each one receives everything."""
    credentials_secret: Annotated[str, Field(min_length=1, max_length=253)] | None = None
    """Secret whose keys become environment variables of the pods, such as `AWS_ACCESS_KEY_ID`. Not needed if the
    provider identifies the pods. If its content changes, the archiver and the replicas restart one by one."""
    replica_credentials_secret: Annotated[str, Field(min_length=1, max_length=253)] | None = None
    """Secret that replicas, gateways, readers and drills get instead. They run your code, and need not delete log."""
    every_bytes: Annotated[int, Field(ge=1 << 20, le=1 << 50)] = 1 << 30
    """Amount of log between two stored snapshots of a service, in bytes."""
    keep_snapshots: Annotated[int, Field(ge=0, le=10_000)] | None = None
    """Stored snapshots to keep of each version of a service: the newest ones, and a spread of older ones. 0 keeps all.
    Without this field, all of the last week stay, one of each earlier day, and those of switches."""
    recovery_window: Annotated[str, Field(pattern=r"^[1-9][0-9]{0,5}[hd]$")] | None = None
    """Time back to which every moment can be restored, in hours or days, such as `30d`. The archiver deletes the log
    and the snapshots that this does not need. Without this field, the log is never deleted."""
    verify_schedule: Annotated[str, Field(min_length=1, max_length=100)] = "0 3 * * *"
    """Time of regular drills, as in a CronJob, or `Never`. A drill replays the stored log of each service through its
    image, and compares all outputs and states. Condition `BackupVerified` of the service has the result."""

    @property
    def of_services(self) -> Backup:
        """The same with the credentials that the pods of services get."""
        return self.model_copy(
            update={"credentials_secret": self.replica_credentials_secret or self.credentials_secret}
        )


class ClusterDeletionPolicy(StrEnum):
    """What happens to the data of a cluster when its resource is deleted."""

    RETAIN = "Retain"
    """Data, identity and credentials stay. Applying the same manifest again resumes the cluster."""
    DELETE = "Delete"
    """The operator deletes the data with the resource."""
    SNAPSHOT_THEN_DELETE = "SnapshotThenDelete"
    """The operator deletes the data as soon as a new cluster can be restored from the object stores."""


class UpgradeFailure(StrEnum):
    """What happens if a member fails with a new image."""

    RETURN = "Return"
    """All members return to the previous image, one after another."""
    PAUSE = "Pause"
    """The other members keep the previous image, and the operator waits for a change of the resource."""


class Finalization(StrEnum):
    """Who finalizes an upgrade. Afterwards, the members cannot return to an older release."""

    AUTOMATIC = "Automatic"
    """The operator, after `finalizeAfterSeconds`."""
    MANUAL = "Manual"
    """A user, with `kubectl sequencer finalize`."""


class Upgrade(Model):
    """How the members change to another image."""

    on_failure: UpgradeFailure = UpgradeFailure.RETURN
    """What happens if a member fails with the new image."""
    member_timeout_seconds: Annotated[int, Field(ge=30, le=86_400)] = 600
    """Seconds that a member has to restart and catch up. Then it has failed."""
    needs_backup: bool = True
    """With `backup`: whether the stores must have the log up to the beginning of the upgrade before a member stops."""
    finalize: Finalization = Finalization.AUTOMATIC
    """Who finalizes an upgrade. Afterwards, the members cannot return to an older release."""
    finalize_after_seconds: Annotated[int, Field(ge=0, le=2_592_000)] = 600
    """Seconds for which all members must have been ready with the new release before the operator finalizes it."""


ClusterId = Annotated[str, Field(pattern=r"^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$")]


class Restore(Model):
    """Stored log with which a new cluster begins."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "!self.assumeDead || self.replace", "assumeDead only concerns a replacement, so set replace"
            ),
            rule(
                "!self.drill || !self.replace", "a drill replaces no cluster, so leave out drill or replace"
            ),
            rule(
                "!self.prepareOnly || (self.at == 'latest' && !self.drill && !self.assumeDead)",
                "prepareOnly follows the newest log and closes nothing, so leave out at, drill and assumeDead",
            ),
        )
    )

    cluster: ClusterId
    """UUID of the cluster whose log is restored: `status.clusterId` of its resource."""
    at: Annotated[
        str, Field(pattern=r"^(latest|[0-9]+|[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+(Z|[+-][0-9:]+))$")
    ] = "latest"
    """End of the restored log: `latest`, a position, or a time such as `2026-05-31T14:30:00Z`."""
    replace: bool = False
    """Whether this cluster replaces the old one. The members close that cluster, and wait until the stores have the end
    of its log. Otherwise this cluster is a copy, whose gateways stay inactive until `kubectl sequencer backup
    activate`."""
    assume_dead: bool = False
    """With `replace`: go on if the old cluster has not closed after 15 s. Make sure first that it no longer runs. You
    can set this field while the members wait."""
    prepare_only: bool = False
    """Whether this cluster is a secondary site. Its pods read the stores, and prove all the time that they could
    replace the old cluster. To take over, set it to false, and `replace` to true."""
    drill: bool = False
    """Whether this cluster is for practice or analysis. It reserves no positions, and can never be activated."""
    skip_stores: (
        Annotated[list[Annotated[str, Field(pattern=r"^\S+$", max_length=1024)]], Field(max_length=16)] | None
    ) = None
    """URLs of stores of the old cluster to do without, although they may have more log. You can change this field while
    the members restore."""
    ignore_services: (
        Annotated[list[Annotated[str, Field(pattern=r"^\S+$", max_length=253)]], Field(max_length=64)] | None
    ) = None
    """Services and gateways that need not be able to start from the backup. Any other one stops the restore."""


class Bootstrap(Model):
    """State with which the cluster begins."""

    restore: Restore | None = None
    """Continue the log of another cluster from the stores of `backup`. If data of an earlier resource of this name
    exists, the members continue with it, unless it is that of the cluster to restore."""
    ignore_clusters: Annotated[list[ClusterId], Field(max_length=256)] | None = None
    """UUIDs of earlier clusters that a new one does not continue. It waits while the stores of `backup` have any other
    one, or the data of an earlier one of its name is missing; the condition `Ready` names it. Their data stays."""


_WAITS = (
    "(OLD.prepareOnly"
    " || (has(oldSelf.status) && has(oldSelf.status.phase) && oldSelf.status.phase == 'Secondary'))"
)
_SAME_RESTORE = (
    " && ".join(
        [
            *(f"NEW.{name} == OLD.{name}" for name in ("cluster", "at", "drill")),
            f"(({_WAITS} && (NEW.prepareOnly || NEW.replace)) || !{_WAITS} && !NEW.prepareOnly"
            " && NEW.replace == OLD.replace"
            " && has(NEW.ignoreServices) == has(OLD.ignoreServices)"
            " && (!has(NEW.ignoreServices) || NEW.ignoreServices == OLD.ignoreServices))",
        ]
    )
    .replace("NEW", "self.spec.bootstrap.restore")
    .replace("OLD", "oldSelf.spec.bootstrap.restore")
)
_AWAITS = (
    "has(oldSelf.status) && has(oldSelf.status.conditions)"
    " && oldSelf.status.conditions.exists(one, one.reason in {})"
)
_AWAITS_DECISION = _AWAITS.format(["BackupFound", "BackupUnknown", "DataMissing"])
_SAME_STORAGE = (
    (
        "NEW.path == OLD.path"
        " && has(NEW.className) == has(OLD.className) && (!has(NEW.className) || NEW.className == OLD.className)"
        " && (!has(NEW.type) || !has(OLD.type) || NEW.type == OLD.type)"
        " && (!has(NEW.type) || !has(oldSelf.status) || !has(oldSelf.status.storage)"
        " || NEW.type == oldSelf.status.storage)"
    )
    .replace("NEW", "self.spec.storage")
    .replace("OLD", "oldSelf.spec.storage")
)


class SequencerClusterSpec(Model):
    """Desired state of a cluster."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "!has(self.deletionPolicy) || self.deletionPolicy != 'SnapshotThenDelete' || has(self.backup)",
                "deletionPolicy SnapshotThenDelete stores the log in backup.stores, so set backup",
            ),
            rule(
                "!has(self.bootstrap) || !has(self.bootstrap.restore) || has(self.backup)",
                "bootstrap.restore reads from the object stores in backup.stores, so set backup",
            ),
            rule(
                "string(self.pod.userId) != 'Auto' || !has(self.storage.type) || self.storage.type == 'Claim'",
                "pod.userId Auto requires storage.type Claim, since a directory of the host needs a known owner",
            ),
            rule(
                "self.idle != 'Spin' || string(self.resources.cpu).matches('^[1-9][0-9]*$')",
                "idle Spin needs a dedicated core: set resources.cpu to a whole number",
            ),
            NEEDS_TLS,
            NEEDS_BACKUP_AND_FSYNC,
            rule(
                "!has(self.learners) || !has(self.network) || self.network.mode == 'Host'",
                "learners requires network.mode Host, since programs find a learner by the address of their host",
            ),
        )
    )

    replicas: Annotated[
        int,
        Field(
            ge=1,
            le=7,
            json_schema_extra=rules(
                rule(
                    "self % 2 == 1 || self == 4",
                    "replicas must be odd, or 4 for two zones: one more member would not tolerate more failures",
                ),
            ),
        ),
    ] = 3
    """Number of members: 1, 3, 5 or 7, or 4 for two zones. The cluster works while a majority runs. Members join and
    leave one by one."""
    image: str = Field(default_factory=str, min_length=1, max_length=512, exclude_if=lambda image: not image)
    """Image of the sequencer node. A change upgrades the members one by one, the leader last; see `upgrade`. Without
    this field, a new cluster gets the chart's `nodeImage`, and an existing one keeps `status.image`."""
    image_pull_policy: PullPolicy = PullPolicy.IF_NOT_PRESENT
    """When the kubelet pulls the image."""
    image_pull_secrets: Annotated[list[PullSecret], Field(max_length=16)] = []
    """Secrets with credentials of a private registry, as in a pod."""
    network: Network = Network()
    """Network of the members."""
    tls: Tls = Tls()
    """Encryption and certificates."""
    identities: Annotated[
        list[ProgramIdentity],
        Field(
            max_length=64,
            json_schema_extra={"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]},
        ),
    ] = []
    """Identities of your own programs. `clients` always exists; unless it is listed, it may publish, read and ask
    everything. A change restarts no pod."""
    placement: Placement = Placement()
    """Kubernetes nodes for the members."""
    learners: Learners | None = None
    """Local copies of the log for Kubernetes nodes with many subscribers. Learners have the resources, storage and
    tolerations of the members. A change restarts no member, and only the replicas beside a new learner."""
    pod: ClusterPod = ClusterPod()
    """Settings of the pods of members, backup and helpers. A change restarts the members one by one."""
    resources: Resources = Resources()
    """CPU and memory of each member."""
    storage: Storage = Storage()
    """Storage of each member's log."""
    consensus: Consensus = Consensus()
    """Raft timeouts."""
    log: Log = Log()
    """Log settings of each member."""
    backup: Backup | None = None
    """Copies of the log, and of the snapshots of all services that follow it. The members then trim what is stored. A
    change restarts the replicas one by one."""
    bootstrap: Bootstrap | None = None
    """State with which the cluster begins."""
    salvage: Salvage | None = None
    """Ends a cluster without a quorum for good, and stores the log of its remaining disks; see condition `Salvaged`."""
    idle: Idle = Idle.WAIT
    """How a member's event loop waits for work."""
    upgrade: Upgrade = Upgrade()
    """How the members change to another image."""
    termination_grace_seconds: Annotated[int, Field(ge=5, le=600)] = 30
    """Seconds that a stopping member has to transfer leadership and sync its log."""
    restart: Annotated[str, Field(max_length=64)] = ""
    """Change this text to restart the members one by one, the leader last."""
    paused: bool = False
    """While true, the operator updates the status and changes nothing else."""
    deletion_policy: ClusterDeletionPolicy = ClusterDeletionPolicy.RETAIN
    """What happens to the data when the resource is deleted. `Delete` also requires the annotation
    `sequencer.dev/confirm-delete` with the resource's name as its value. `SnapshotThenDelete` deletes the data once the
    stores of `backup` have the whole log; if they do not get it within 10 minutes, the data is retained."""


class SequencerCluster(Model):
    """Sequencer nodes that replicate one totally ordered log by Raft."""

    model_config = ConfigDict(
        json_schema_extra=rules(
            *name_rules(),
            rule(
                f"({_SAME_STORAGE}) || ({_AWAITS.format(['NoStorageClass', 'DataMissing'])})",
                "storage is immutable, except for its size: create a new cluster",
            ),
            rule(
                "!has(self.spec.bootstrap) || !has(self.spec.bootstrap.restore) || (has(oldSelf.spec.bootstrap) && "
                f"has(oldSelf.spec.bootstrap.restore) && {_SAME_RESTORE}) || ({_AWAITS_DECISION})",
                "bootstrap cannot be changed, except for assumeDead and skipStores, because it only concerns the start "
                "of a new cluster; a secondary takes over with replace true and prepareOnly false, and never goes back",
            ),
            rule(
                "!has(self.spec.tls) || self.spec.tls.mode != 'Disabled' || !has(oldSelf.status)"
                " || !has(oldSelf.status.tls)"
                " || oldSelf.status.tls.state == 'Plain' || oldSelf.spec.tls.mode == 'Disabled'",
                "an encrypted cluster cannot change to tls.mode Disabled: set tls.plainPrograms instead",
            ),
        )
    )

    spec: SequencerClusterSpec = SequencerClusterSpec()
    """Desired state."""
    status: SequencerClusterStatus = SequencerClusterStatus()
    """Observed state; the operator writes it."""
