"""Builds the StatefulSet of one member. Its single pod keeps its template until the operator replaces it.

The template hash is computed from fields of the resource, and not from the template itself. So a new version of the
operator that builds templates differently restarts no pod. `template_fields` lists these fields.
"""

from sequencer_operator.api.cluster import NetworkMode, SequencerClusterSpec, StorageType
from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.security import TlsMode
from sequencer_operator.plan.cluster.identity import init_key
from sequencer_operator.plan.cluster.placement import HOSTNAME_LABEL, eviction_of, is_pinned
from sequencer_operator.plan.facts import Identity, Member, Owner
from sequencer_operator.plan.names import (
    CLUSTER_LABEL,
    CONFIG_ANNOTATION,
    MEMBER_LABEL,
    PART_LABEL,
    TEMPLATE_LABEL,
    cluster_labels,
    config_key,
    config_name,
    credentials_name,
    digest,
    member_name,
    members_name,
    owned,
    peers_name,
)
from sequencer_operator.plan.node_config import (
    ADMIN_TOKEN_KEY,
    CONFIG_PATH,
    CREDENTIALS,
    DATA_PATH,
    SECRETS_PATH,
)
from sequencer_operator.plan.permissions import MEMBERS
from sequencer_operator.plan.pod_parts import (
    add_settings,
    amounts,
    locked_down,
    unprivileged_pod,
    with_certificate,
)
from sequencer_operator.plan.store_variables import store_credentials, store_variables
from sequencer_operator.plan.template_fields import member_fields

INIT_VARIABLE = "SEQUENCER_INIT"
START_S_MAX = 600
"""Maximum time for a member to open its log before Kubernetes restarts it, in s."""
_DO_NOT_EVICT = {
    "cluster-autoscaler.kubernetes.io/safe-to-evict": "false",
    "karpenter.sh/do-not-disrupt": "true",
}


def template_hash(spec: SequencerClusterSpec, identity: Identity, member: Member | None = None) -> str:
    """Hash the fields that a member's pod depends on.

    Founders have the same hash, which no change of the membership affects. Each later member has one of its own. All
    hashes change if a member moves to another address, because the others have it in their configuration.
    """
    founders = [[one.id, one.data, one.host] for one in identity.founders]
    moved = [identity.moved_at.isoformat()] if identity.moved_at else []
    common = digest([member_fields(spec), identity.cluster, founders, *moved])
    if member is None or member.is_founder:
        return common if identity.restore is None else digest([common, identity.restore.options])
    return digest([common, member.id, member.data, member.host])


def member_set(
    owner: Owner,
    spec: SequencerClusterSpec,
    identity: Identity,
    member: Member,
    claim_size: str | None = None,
) -> JsonObject:
    """Build the StatefulSet of one member. An existing one must keep its `claim_size`; see `volumes`."""
    template = template_hash(spec, identity, member)
    config = config_name(owner.name, template)
    # The budget and the Kubernetes services select only the part `member`.
    part = "learner" if member.is_learner else "member"
    labels = {**cluster_labels(owner.name), MEMBER_LABEL: str(member.id), PART_LABEL: part}
    selector = {CLUSTER_LABEL: owner.name, MEMBER_LABEL: str(member.id)}
    name = member_name(owner.name, member.id)
    built: JsonObject = {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {
            "name": name,
            "namespace": owner.namespace,
            "labels": labels,
            "annotations": {TEMPLATE_LABEL: template, CONFIG_ANNOTATION: config},
            "ownerReferences": owned(owner),
        },
        "spec": {
            "replicas": 1,
            "serviceName": peers_name(owner.name),
            "selector": {"matchLabels": selector},
            "updateStrategy": {"type": "OnDelete"},
            "podManagementPolicy": "Parallel",
            "template": {
                "metadata": {
                    "labels": {**labels, TEMPLATE_LABEL: template},
                    "annotations": {} if member.is_learner else dict(_DO_NOT_EVICT),
                },
                "spec": _pod(owner, spec, identity, member, config),
            },
        },
    }
    if spec.storage.type is StorageType.CLAIM:
        claim: JsonObject = {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": claim_size or spec.storage.volume_size}},
        }
        if spec.storage.class_name is not None:
            claim["storageClassName"] = spec.storage.class_name
        built["spec"]["volumeClaimTemplates"] = [
            {
                "apiVersion": "v1",
                "kind": "PersistentVolumeClaim",
                "metadata": {"name": "data", "labels": labels},
                "spec": claim,
            }
        ]
    with_certificate(built, owner.name, MEMBERS, "" if spec.tls.mode is TlsMode.DISABLED else "required")
    add_settings(built["spec"]["template"], spec.pod)
    return built


def data_path(spec: SequencerClusterSpec, identity: Identity, member: Member) -> str:
    """Return the directory of a member's data on its Kubernetes node."""
    return f"{spec.storage.path}/{identity.cluster}/{member.id}"


def _pod(
    owner: Owner, spec: SequencerClusterSpec, identity: Identity, member: Member, config: str
) -> JsonObject:
    is_host, basics = spec.network.mode is NetworkMode.HOST, unprivileged_pod(spec, spec.pod.user_id)
    pod: JsonObject = {
        **basics,
        "terminationGracePeriodSeconds": spec.termination_grace_seconds,
        "affinity": _affinity(owner, spec, member),
        "tolerations": basics["tolerations"] + _tolerations_of_pinned(spec),
        "containers": [_container(owner, spec, identity, member)],
        "volumes": [
            {
                "name": "config",
                "configMap": {
                    "name": config,
                    "items": [{"key": config_key(member.id), "path": "node.toml"}],
                },
            },
            {
                "name": "secrets",
                "secret": {
                    "secretName": credentials_name(owner.name),
                    "defaultMode": 0o440,
                    "items": [{"key": key, "path": key} for key in _secret_keys()],
                },
            },
            {"name": "scratch", "emptyDir": {"sizeLimit": "64Mi"}},
        ],
    }
    if is_host:
        pod |= {"hostNetwork": True, "dnsPolicy": "ClusterFirstWithHostNet"}
    if not is_pinned(spec):
        spread = {"maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"}
        pod["topologySpreadConstraints"] = [spread | _members_by(owner, spec.placement.zone_key)]
    if not is_pinned(spec) and spec.placement.node_selector:
        pod["nodeSelector"] = dict(spec.placement.node_selector)
    if member.zone_label:
        key, _, zone = member.zone_label.partition("=")
        pod["nodeSelector"] = spec.placement.node_selector | {key: zone}
    if spec.storage.type is StorageType.HOST:
        # Kubernetes creates the directory as root, and `fsGroup` does not change the permissions of host directories.
        pod["initContainers"] = [
            {
                "name": "own-data",
                "image": spec.image,
                "imagePullPolicy": spec.image_pull_policy.value,
                "command": ["chown", f"{spec.pod.user_id}:{spec.pod.user_id}", DATA_PATH],
                "resources": amounts(spec.resources.cpu, spec.resources.memory),
                "securityContext": {
                    **locked_down(),
                    "runAsUser": 0,
                    "runAsNonRoot": False,
                    "capabilities": {"drop": ["ALL"], "add": ["CHOWN"]},
                },
                "volumeMounts": [{"name": "data", "mountPath": DATA_PATH}],
            }
        ]
        pod["volumes"].append(
            {
                "name": "data",
                "hostPath": {"path": data_path(spec, identity, member), "type": "DirectoryOrCreate"},
            }
        )
    return pod


def _affinity(owner: Owner, spec: SequencerClusterSpec, member: Member) -> JsonObject:
    apart: JsonObject = {
        "requiredDuringSchedulingIgnoredDuringExecution": [_members_by(owner, HOSTNAME_LABEL)]
    }
    if not is_pinned(spec):
        # A requirement would keep a member from its volume, or from its replacement while a zone is down.
        zones = {"weight": 100, "podAffinityTerm": _members_by(owner, spec.placement.zone_key)}
        return {"podAntiAffinity": apart | {"preferredDuringSchedulingIgnoredDuringExecution": [zones]}}
    term = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [member.kube_node]}]}
    if member.hostname:
        # Karpenter ignores `matchFields`, and would take the pod for movable.
        term["matchExpressions"] = [{"key": HOSTNAME_LABEL, "operator": "In", "values": [member.hostname]}]
    return {
        "podAntiAffinity": apart,
        "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}},
    }


def _members_by(owner: Owner, topology_key: str) -> JsonObject:
    members = {CLUSTER_LABEL: owner.name, PART_LABEL: "member"}
    return {"labelSelector": {"matchLabels": members}, "topologyKey": topology_key}


def _tolerations_of_pinned(spec: SequencerClusterSpec) -> list[JsonObject]:
    """Prevent the eviction of a pinned pod, which can run on no other node. It continues when its node is back."""
    if not is_pinned(spec):
        return []
    return [
        {"key": f"node.kubernetes.io/{state}", "operator": "Exists", "effect": "NoExecute"}
        for state in ("not-ready", "unreachable")
    ]


def _container(owner: Owner, spec: SequencerClusterSpec, identity: Identity, member: Member) -> JsonObject:
    is_host = spec.network.mode is NetworkMode.HOST
    ports = [
        {"name": name, "containerPort": port, "protocol": "TCP"} | ({"hostPort": port} if is_host else {})
        for name, port in (("link", spec.network.ports.link), ("admin", spec.network.ports.admin))
    ]

    restore = _restore(spec, is_waiting=identity.is_waiting) if member.is_founder else []
    eviction = eviction_of(spec, member)
    # An earlier release would ignore a variable, and begin with an empty log. It refuses the flag.
    primary = identity.restore.cluster if identity.restore is not None and identity.is_waiting else ""

    def probe(path: str, **timing: int) -> JsonObject:
        return {"httpGet": {"path": path, "port": "admin"}, **timing}

    return {
        "name": "learner" if member.is_learner else "node",
        "image": spec.image,
        "imagePullPolicy": spec.image_pull_policy.value,
        "command": [
            "sequencer",
            "node",
            "--config",
            f"{CONFIG_PATH}/node.toml",
            *(("--secondary-of", primary) if primary else ()),
        ],
        "env": [
            {
                "name": INIT_VARIABLE,
                "valueFrom": {
                    "configMapKeyRef": {"name": members_name(owner.name), "key": init_key(member.id)}
                },
            },
            # An image without these settings ignores them.
            {"name": "SEQUENCER_LIFELINE", "value": f"{DATA_PATH}/lifeline"},
            {"name": "SEQUENCER_READERS_SOCKET", "value": "1"},
            *([{"name": "SEQUENCER_EVICTION", "value": ":".join(map(str, eviction))}] if eviction else []),
            *restore,
        ],
        # A member that has its log must start even if the Secret is gone by then.
        **(store_credentials(spec.backup, is_optional=True) if restore else {}),
        "ports": ports,
        # A condition of the resource shows the last message of the process.
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "resources": amounts(spec.resources.cpu, spec.resources.memory),
        "securityContext": locked_down(),
        "startupProbe": probe("/healthz", periodSeconds=1, timeoutSeconds=2, failureThreshold=START_S_MAX),
        "livenessProbe": probe("/healthz", periodSeconds=10, timeoutSeconds=5, failureThreshold=3),
        "readinessProbe": probe("/readyz", periodSeconds=2, timeoutSeconds=2, failureThreshold=2),
        "volumeMounts": [
            {"name": "config", "mountPath": CONFIG_PATH, "readOnly": True},
            {"name": "secrets", "mountPath": SECRETS_PATH, "readOnly": True},
            {"name": "data", "mountPath": DATA_PATH},
            {"name": "scratch", "mountPath": "/tmp"},  # noqa: S108  # a volume of the pod's own
        ],
    }


def _restore(spec: SequencerClusterSpec, *, is_waiting: bool) -> list[JsonObject]:
    """Return the variables by which a founder begins with a stored log. Members that have data ignore them."""
    restore = None if spec.bootstrap is None else spec.bootstrap.restore
    if restore is None or spec.backup is None:
        return []
    optional = {
        "SEQUENCER_IGNORE_SERVICE": " ".join(restore.ignore_services or ()),
        "SEQUENCER_SKIP_STORE": " ".join(restore.skip_stores or ()),
        "SEQUENCER_ASSUME_DEAD": "true" if restore.assume_dead else "",
        "SEQUENCER_DRILL": "true" if restore.drill else "",
    }
    point = [
        {"name": "SEQUENCER_RESTORE", "value": restore.at},
        {"name": "SEQUENCER_RESTORE_FROM", "value": restore.cluster},
        {"name": "SEQUENCER_REPLACE", "value": str(restore.replace).lower()},
    ]
    return [
        *(() if is_waiting else point),
        *({"name": name, "value": value} for name, value in optional.items() if value),
        *store_variables(spec.backup),
    ]


def _secret_keys() -> list[str]:
    return [*(name for name, _ in CREDENTIALS), ADMIN_TOKEN_KEY]
