"""Builds the StatefulSet of a service. Each replica has a number, and can start without the operator.

A replica finds the cluster by a ConfigMap and a Secret, whose names are derived from the name of the cluster. Each
start of a container reads both again. A replica reads the log from the sequencer node on its own Kubernetes node if
there is one, and otherwise from any sequencer node.
"""

from sequencer_operator.api.cluster import Backup
from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.pods import IMAGE_USER
from sequencer_operator.api.service import ServiceKind, StateMachineServiceSpec, StateType
from sequencer_operator.plan.names import (
    CLUSTER_LABEL,
    CODE_ANNOTATION,
    PART_LABEL,
    PREVIOUS_ANNOTATION,
    SERVICE_LABEL,
    TEMPLATE_LABEL,
    VERSION_LABEL,
    credentials_name,
    digest,
    gateway_config_name,
    members_name,
    owned,
    service_labels,
)
from sequencer_operator.plan.permissions import service_identity
from sequencer_operator.plan.pod_parts import amounts, locked_down, unprivileged_pod, with_certificate
from sequencer_operator.plan.service.command import (
    METRICS_PORT,
    SECRET_PATH,
    STATE_PATH,
    arguments,
    config_file,
    port_name,
    role_of,
    takeover_timeout_s,
)
from sequencer_operator.plan.service.lanes import (
    write_code,
    write_lane,
)
from sequencer_operator.plan.service.user_settings import add_user_settings
from sequencer_operator.plan.service_facts import ServiceFacts
from sequencer_operator.plan.store_variables import store_credentials, store_variables
from sequencer_operator.plan.template_fields import replica_fields

LINGER_S = 3.0
"""Time for which a stopping gateway still serves clients, while Kubernetes routes new ones to the others, in s."""
MEMBERS_PATH = "/var/lib/sequencer-members"
"""Directory in the container of a replica with the data of the members on its Kubernetes node."""


def service_template_hash(facts: ServiceFacts) -> str:
    """Hash the fields that a replica's pod depends on; the version of the operator is not included."""
    if facts.is_fixed and facts.set is not None:
        return facts.set.template
    wanted: object = replica_fields(facts.spec)
    if facts.spec.kind in (ServiceKind.GATEWAY, ServiceKind.READER):
        wanted = [wanted, takeover_timeout_s(facts)]
    if facts.lane.start:
        wanted = [wanted, write_lane(facts.lane)]
    if facts.tls:
        wanted = [wanted, facts.tls]
    if restored := _restored_cluster(facts):
        wanted = [wanted, restored]
    if facts.user_id != IMAGE_USER:
        wanted = [wanted, facts.user_id]
    return digest(
        wanted if facts.backup is None else [wanted, _stores(facts.backup), store_credentials(facts.backup)]
    )


def _restored_cluster(facts: ServiceFacts) -> str:
    """Return the UUID of the cluster if it was restored, perhaps under the name of its ancestor; otherwise empty."""
    return "" if facts.identity is None or facts.identity.restore is None else facts.identity.cluster


def service_set(facts: ServiceFacts) -> JsonObject:
    """Build the StatefulSet of a service."""
    owner, spec, lane = facts.owner, facts.spec, facts.lane
    template = service_template_hash(facts)
    labels = {**service_labels(owner.name, spec.cluster_ref), PART_LABEL: "replica"}
    selector = {SERVICE_LABEL: owner.name}
    annotations = {TEMPLATE_LABEL: template}
    if lane.name:
        labels |= {VERSION_LABEL: str(spec.version)}
        selector |= {VERSION_LABEL: str(spec.version)}
    if lane.name or lane.start:
        annotations |= {PREVIOUS_ANNOTATION: write_lane(lane)}
    if spec.kind is ServiceKind.MACHINE:
        annotations |= {CODE_ANNOTATION: write_code(spec)}
    keep = spec.deletion_policy.value
    built: JsonObject = {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {
            "name": lane.name or owner.name,
            "namespace": owner.namespace,
            "labels": labels,
            "annotations": annotations,
            "ownerReferences": owned(owner),
        },
        "spec": {
            "replicas": spec.replicas,
            "serviceName": owner.name,
            "selector": {"matchLabels": selector},
            # `service_rollout` determines the order of updates.
            "updateStrategy": {"type": "OnDelete"},
            "podManagementPolicy": "Parallel",
            "persistentVolumeClaimRetentionPolicy": {"whenDeleted": keep, "whenScaled": "Retain"},
            "template": {
                "metadata": {"labels": {**labels, TEMPLATE_LABEL: template}},
                "spec": _pod(facts, selector),
            },
        },
    }
    if lane.first_replica:
        built["spec"]["ordinals"] = {"start": lane.first_replica}
    if spec.state.type is StateType.CLAIM:
        claim: JsonObject = {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": spec.state.size}},
        }
        if spec.state.class_name is not None:
            claim["storageClassName"] = spec.state.class_name
        built["spec"]["volumeClaimTemplates"] = [
            {
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "metadata": {"name": "state", "labels": labels},
                "spec": claim,
            }
        ]
    # The metrics of an HTTP gateway name no caller, so Prometheus needs no certificate for them.
    tls = "optional" if facts.tls and spec.kind is ServiceKind.HTTP else facts.tls
    with_certificate(built, spec.cluster_ref, service_identity(owner.name), tls)
    add_user_settings(built["spec"]["template"], spec)
    return built


def _pod(facts: ServiceFacts, selector: dict[str, str]) -> JsonObject:
    spec = facts.spec
    pod: JsonObject = {
        **unprivileged_pod(spec, facts.user_id),
        "terminationGracePeriodSeconds": spec.termination_grace_seconds,
        "affinity": {
            "podAffinity": {
                # Prefer Kubernetes nodes with a member, so that the replica reads the log locally.
                "preferredDuringSchedulingIgnoredDuringExecution": [
                    {
                        "weight": 50,
                        "podAffinityTerm": {
                            "labelSelector": {
                                "matchLabels": {CLUSTER_LABEL: spec.cluster_ref, PART_LABEL: "member"}
                            },
                            "topologyKey": "kubernetes.io/hostname",
                        },
                    }
                ]
            },
            # With a constraint for zones, nodes without that label would lose the one for hosts too.
            "podAntiAffinity": {
                "preferredDuringSchedulingIgnoredDuringExecution": [
                    {
                        "weight": 100,
                        "podAffinityTerm": {
                            "labelSelector": {"matchLabels": selector},
                            "topologyKey": facts.zone_key,
                        },
                    }
                ]
            },
        },
        "topologySpreadConstraints": [
            {
                "maxSkew": 1,
                "topologyKey": "kubernetes.io/hostname",
                "whenUnsatisfiable": "ScheduleAnyway",
                "labelSelector": {"matchLabels": selector},
            }
        ],
        "containers": [_container(facts)],
        "volumes": [
            {
                "name": "secret",
                "secret": {
                    "secretName": credentials_name(spec.cluster_ref),
                    "defaultMode": 0o440,
                    "items": [{"key": role_of(spec), "path": "secret"}],
                },
            },
            {"name": "scratch", "emptyDir": {"sizeLimit": "64Mi"}},
        ],
    }
    if spec.placement.node_selector:
        pod["nodeSelector"] = dict(spec.placement.node_selector)
    if spec.state.type is StateType.EPHEMERAL:
        pod["volumes"].append({"name": "state", "emptyDir": {}})
    if _reads_files(facts):
        path = {"path": facts.data_path, "type": "DirectoryOrCreate"}
        pod["volumes"].append({"name": "members", "hostPath": path})
    if spec.config is not None:
        pod["volumes"].append(
            {"name": "config", "configMap": {"name": gateway_config_name(facts.owner, spec.config)}}
        )
    return pod


def _reads_files(facts: ServiceFacts) -> bool:
    """Return whether the pods mount the data of the members on their Kubernetes node."""
    return bool(facts.data_path) and facts.spec.kind is not ServiceKind.HTTP


def _members(facts: ServiceFacts) -> list[JsonObject]:
    """Return the variables by which a process finds the member on its Kubernetes node.

    It reads the log in the member's files. The member also sees when a gateway has died.
    """
    found: list[JsonObject] = [{"name": "SEQUENCER_MEMBERS_DIR", "value": MEMBERS_PATH}]
    if facts.spec.kind is ServiceKind.GATEWAY:
        found.append({"name": "SEQUENCER_LIFELINE", "value": f"{MEMBERS_PATH}/*/lifeline"})
    return found


def _container(facts: ServiceFacts) -> JsonObject:
    spec, backup = facts.spec, facts.backup
    ports: list[JsonObject] = [{"name": "metrics", "containerPort": METRICS_PORT, "protocol": "TCP"}]
    if spec.network is not None:
        ports.append({"name": port_name(spec), "containerPort": spec.network.port, "protocol": "TCP"})
    mounts: list[JsonObject] = [
        {"name": "secret", "mountPath": SECRET_PATH, "readOnly": True},
        {"name": "state", "mountPath": STATE_PATH},
        {"name": "scratch", "mountPath": "/tmp"},  # noqa: S108  # a volume of the pod's own
    ]
    has_snapshots = spec.state.type is StateType.CLAIM and spec.kind is not ServiceKind.READER
    if has_snapshots and (restored := _restored_cluster(facts)):
        # The volume may have snapshots of the ancestor, from behind the point of the restore. A reader compares its
        # checkpoint with the restore itself, and must not hide that its database is ahead.
        mounts[1]["subPath"] = restored
    if spec.config is not None:
        mounts.append({"name": "config", "mountPath": config_file(spec)[0], "readOnly": True})

    if _reads_files(facts):
        mounts.append({"name": "members", "mountPath": MEMBERS_PATH, "readOnly": True})

    def from_field(path: str) -> JsonObject:
        return {"fieldRef": {"apiVersion": "v1", "fieldPath": path}}

    def from_cluster(key: str) -> JsonObject:
        return {"configMapKeyRef": {"name": members_name(spec.cluster_ref), "key": key}}

    return {
        "name": "replica",
        "image": facts.pinned_image or spec.image,
        "imagePullPolicy": spec.image_pull_policy.value,
        "command": arguments(facts),
        "env": [
            {"name": "SEQUENCER_CLUSTER", "valueFrom": from_cluster("cluster")},
            {"name": "SEQUENCER_ADDRESSES", "valueFrom": from_cluster("addresses")},
            {"name": "SEQUENCER_HOST", "valueFrom": from_field("status.hostIP")},
            {"name": "SEQUENCER_POD", "valueFrom": from_field("status.podIP")},
            {
                "name": "SEQUENCER_REPLICA",
                "valueFrom": from_field("metadata.labels['apps.kubernetes.io/pod-index']"),
            },
            # For programs and commands that a user runs in the pod. A certificate replaces both.
            {"name": "SEQUENCER_IDENTITY", "value": role_of(spec)},
            {"name": "SEQUENCER_SECRET_FILE", "value": f"{SECRET_PATH}/secret"},
            *_stores(backup),
            *_primary(facts),
            # An image without this setting ignores it.
            {"name": "SEQUENCER_CHECK_CODE", "value": "1"},
            *(
                []
                if spec.kind is not ServiceKind.GATEWAY
                else [{"name": "SEQUENCER_LINGER_S", "value": f"{LINGER_S:g}"}]
            ),
            *(_members(facts) if _reads_files(facts) else []),
            *(
                []
                if spec.publish is None
                else [{"name": "SEQUENCER_PUBLISH", "value": ",".join(map(str, spec.publish))}]
            ),
            *(
                []
                if spec.network is None or spec.kind is not ServiceKind.GATEWAY
                else [{"name": "SEQUENCER_CHECK_PORT", "value": str(spec.network.port)}]
            ),
        ],
        **store_credentials(backup),
        "ports": ports,
        # A condition of the resource shows the last message of the process.
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "resources": amounts(spec.resources.cpu, spec.resources.memory),
        "securityContext": locked_down(),
        **_probes(spec),
        "volumeMounts": mounts,
    }


def _primary(facts: ServiceFacts) -> list[JsonObject]:
    """Return the setting of a secondary site. The hash omits it, so the pods that have waited take over as they are."""
    if facts.identity is None or facts.identity.restore is None or not facts.identity.is_waiting:
        return []
    return [{"name": "SEQUENCER_SECONDARY_OF", "value": facts.identity.restore.cluster}]


def _stores(backup: Backup | None) -> list[JsonObject]:
    """Return the settings for object stores. Images of the first release ignore these variables."""
    if backup is None:
        return []
    return [
        *store_variables(backup),
        {"name": "SEQUENCER_STORE_MIB", "value": f"{backup.every_bytes / (1 << 20):g}"},
    ]


def _probes(spec: StateMachineServiceSpec) -> JsonObject:
    def probe(path: str, port: str = "metrics", **timing: int) -> JsonObject:
        return {"httpGet": {"path": path, "port": port}, **timing}

    match spec.kind:
        case ServiceKind.GATEWAY:
            # Clients are routed to ready gateways. Without a relay, only the active one is ready, so gateways are
            # probed often, and a single failure counts.
            ready = probe("/readyz", periodSeconds=1, timeoutSeconds=2, failureThreshold=1)
        case ServiceKind.HTTP:
            # Load balancers copy this probe only if it uses the serving port. The other probes cannot use that port,
            # which is closed while the gateway waits, for example at a secondary site.
            ready = probe("/readyz", port_name(spec), periodSeconds=2, timeoutSeconds=2)
        case _:
            ready = probe("/readyz", periodSeconds=5, timeoutSeconds=2)
    # Images of the first release answer every path with their metrics.
    started = "/startedz" if spec.kind in (ServiceKind.GATEWAY, ServiceKind.READER) else "/healthz"
    return {
        "startupProbe": probe(started, periodSeconds=1, timeoutSeconds=2, failureThreshold=600),
        "livenessProbe": probe("/healthz", periodSeconds=10, timeoutSeconds=5, failureThreshold=6),
        "readinessProbe": ready,
    }
