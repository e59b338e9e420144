"""Plans the pod that copies the log of a cluster to object stores, and judges the state of the copies.

The pod is a StatefulSet of one replica, which may run on any Kubernetes node: the log arrives over the network, and the
copy continues where it ended. Two such pods at the same time do no harm.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from typing import Final

from sequencer_operator.api.cluster import Backup
from sequencer_operator.api.cluster_status import BackupState
from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.actions import Action, ApplyObject, CloseCluster, DeleteObject, DeletePod, Reason
from sequencer_operator.plan.backup_facts import BackupFacts
from sequencer_operator.plan.cluster.health import committed, proved_leader
from sequencer_operator.plan.cluster.stores import (
    VERSION_WITH_STORES,
    judge_stores,
    without_backup,
)
from sequencer_operator.plan.cluster.window import cluster_window, describe_window, service_windows
from sequencer_operator.plan.conditions import Claim, write_time
from sequencer_operator.plan.containers import own_container
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.member_addresses import addresses_outdated_at
from sequencer_operator.plan.names import (
    PART_LABEL,
    TEMPLATE_LABEL,
    backup_name,
    cluster_labels,
    credentials_name,
    digest,
    members_name,
    owned,
)
from sequencer_operator.plan.node_config import ADMIN_TOKEN_KEY, wildcard
from sequencer_operator.plan.permissions import BACKUP, pod_tls
from sequencer_operator.plan.pod_parts import add_settings, locked_down, unprivileged_pod, with_certificate
from sequencer_operator.plan.references import changed_at, find_missing, is_too_recent, judge_references
from sequencer_operator.plan.steps import Step
from sequencer_operator.plan.store_variables import store_credentials, store_variables

STATUS_PORT: Final = 9464
LATE_S: Final = 60.0
"""Log that has been waiting for a store for this long makes the condition `Archiving` false."""
_SECRET_PATH: Final = "/etc/sequencer-secret"  # noqa: S105  # a directory
_CREDENTIALS: Final = "services"
_MIB: Final = 1 << 20
_SNAPSHOT_AGE_MAX: Final = timedelta(days=2)
"""A service should have a snapshot after this time."""


def plan_backup(facts: ClusterFacts, identity: Identity) -> list[Action]:
    """Create, update or delete the StatefulSet, and replace its pod."""
    name = backup_name(facts.owner.name)
    found = facts.objects.get(("StatefulSet", name))
    if facts.spec.backup is None:
        if found is None:
            return []
        uid = found["metadata"].get("uid", "")
        return [DeleteObject(kind="StatefulSet", name=name, uid=uid, reason=Reason.UNUSED)]
    if facts.tls is not None and (facts.status.tls is None or BACKUP not in facts.status.tls.identities):
        # The members would refuse the pod.
        return []
    wanted = backup_set(_with_proved_image(facts, found), facts.spec.backup, identity)
    template = wanted["metadata"]["annotations"][TEMPLATE_LABEL]
    if found is None:
        return [ApplyObject(manifest=wanted, reason=Reason.MISSING)]
    if find_missing(facts.references, facts.references):
        return []
    if (found["metadata"].get("annotations") or {}).get(TEMPLATE_LABEL) != template:
        return [ApplyObject(manifest=wanted, reason=Reason.CHANGED)]
    pod = facts.backup_pod
    if pod is None or pod.is_deleting:
        return []
    records = judge_references(facts.status.references, facts.references, facts.read_at or facts.now)
    change = changed_at(records, facts.references)
    if is_too_recent(change, facts.now):
        return []
    changes = (change, addresses_outdated_at(identity))
    # Kubernetes 1.35.0 to 1.35.3 does not update a pod that is not ready.
    if any(map(pod.is_older, changes)) or (pod.template != template and not pod.is_ready):
        return [DeletePod(name=pod.name, uid=pod.uid, member=None, reason=Reason.OUTDATED)]
    return []


def _with_proved_image(facts: ClusterFacts, found: JsonObject | None) -> ClusterFacts:
    """Keep the image until all members have the new one. A faulty image must not end the backup that upgrades need."""
    if found is None or all(held.image in ("", facts.spec.image) for held in facts.sets.values()):
        return facts
    image = own_container(found["spec"]["template"])["image"]
    return replace(facts, spec=facts.spec.model_copy(update={"image": image}))


def has_current_archiver(facts: ClusterFacts) -> bool:
    """Return whether no pod of another image than `spec.image` copies the log, or would do so after a restart."""
    found, pod = facts.objects.get(("StatefulSet", backup_name(facts.owner.name))), facts.backup_pod
    if found is None:
        return pod is None
    is_new = own_container(found["spec"]["template"])["image"] == facts.spec.image
    return is_new and (pod is None or pod.template == found["metadata"]["annotations"][TEMPLATE_LABEL])


def backup_set(facts: ClusterFacts, backup: Backup, identity: Identity) -> JsonObject:
    """Build the StatefulSet."""
    owner, spec = facts.owner, facts.spec
    labels = {**cluster_labels(owner.name), PART_LABEL: "backup"}
    # A field that releases lack counts only if it is set, so that an upgrade of the operator restarts no pod.
    unset = {"recovery_window"} if backup.recovery_window is None else set()
    of_backup = backup.model_dump(
        mode="json", exclude={"verify_schedule", "every_bytes", "replica_credentials_secret", *unset}
    )
    fields = [spec.image, spec.image_pull_policy.value, of_backup, identity.is_ipv6]
    tls = pod_tls(spec.tls, identity)
    template = digest([*fields, *filter(None, (tls, spec.pod.model_dump(exclude_defaults=True)))])
    built: JsonObject = {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {
            "name": backup_name(owner.name),
            "namespace": owner.namespace,
            "labels": labels,
            "annotations": {TEMPLATE_LABEL: template},
            "ownerReferences": owned(owner),
        },
        "spec": {
            "replicas": 1,
            "serviceName": backup_name(owner.name),
            "selector": {"matchLabels": labels},
            # Otherwise Kubernetes would not replace a pod that never became ready.
            "podManagementPolicy": "Parallel",
            "template": {
                "metadata": {"labels": {**labels, TEMPLATE_LABEL: template}},
                "spec": {
                    **unprivileged_pod(spec, spec.pod.user_id),
                    "terminationGracePeriodSeconds": spec.termination_grace_seconds,
                    "containers": [_container(facts, backup, identity)],
                    "volumes": [
                        {
                            "name": "secret",
                            "secret": {
                                "secretName": credentials_name(owner.name),
                                "defaultMode": 0o440,
                                "items": [
                                    {"key": _CREDENTIALS, "path": "secret"},
                                    {"key": ADMIN_TOKEN_KEY, "path": ADMIN_TOKEN_KEY},
                                ],
                            },
                        },
                        {"name": "scratch", "emptyDir": {"sizeLimit": "64Mi"}},
                    ],
                },
            },
        },
    }
    with_certificate(built, owner.name, BACKUP, tls)
    add_settings(built["spec"]["template"], spec.pod)
    return built


def _container(facts: ClusterFacts, backup: Backup, identity: Identity) -> JsonObject:
    def from_cluster(key: str) -> JsonObject:
        return {"configMapKeyRef": {"name": members_name(facts.owner.name), "key": key}}

    def probe(path: str, **timing: int) -> JsonObject:
        return {"httpGet": {"path": path, "port": "metrics"}, **timing}

    optional = {
        "SEQUENCER_KEEP_SNAPSHOTS": backup.keep_snapshots,
        "SEQUENCER_RECOVERY_WINDOW": backup.recovery_window,
    }
    return {
        "name": "backup",
        "image": facts.spec.image,
        "imagePullPolicy": facts.spec.image_pull_policy.value,
        "command": [
            *("sequencer", "backup", "archiver"),
            *("--connect", "$(SEQUENCER_ADDRESSES)"),
            *("--cluster", "$(SEQUENCER_CLUSTER)"),
            *("--identity", _CREDENTIALS),
            *("--secret-file", f"{_SECRET_PATH}/secret"),
            *("--node", "$(SEQUENCER_ADMIN)", "--token-file", f"{_SECRET_PATH}/{ADMIN_TOKEN_KEY}"),
            *("--metrics", f"{wildcard(is_ipv6=identity.is_ipv6)}:{STATUS_PORT}"),
        ],
        "env": [
            {"name": "SEQUENCER_CLUSTER", "valueFrom": from_cluster("cluster")},
            {"name": "SEQUENCER_ADDRESSES", "valueFrom": from_cluster("addresses")},
            {"name": "SEQUENCER_ADMIN", "valueFrom": from_cluster("admin")},
            *store_variables(backup),
            # The resource names all stores of the cluster. Earlier releases would refuse the flag.
            {"name": "SEQUENCER_TAKE_OVER", "value": "true"},
            *({"name": name, "value": str(value)} for name, value in optional.items() if value is not None),
        ],
        **store_credentials(backup),
        "ports": [{"name": "metrics", "containerPort": STATUS_PORT, "protocol": "TCP"}],
        # A condition of the resource shows the last message of the process.
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}, "limits": {"memory": "1Gi"}},
        "securityContext": locked_down(),
        "startupProbe": probe("/healthz", periodSeconds=1, timeoutSeconds=2, failureThreshold=120),
        "livenessProbe": probe("/healthz", periodSeconds=10, timeoutSeconds=5, failureThreshold=3),
        "readinessProbe": probe("/readyz", periodSeconds=5, timeoutSeconds=2),
        "volumeMounts": [
            {"name": "secret", "mountPath": _SECRET_PATH, "readOnly": True},
            {"name": "scratch", "mountPath": "/tmp"},  # noqa: S108  # a volume of the pod's own
        ],
    }


def backup_state(facts: ClusterFacts) -> BackupState | None:
    """Return the part of the status about the copies; None without object stores."""
    if facts.spec.backup is None:
        return without_backup(facts)
    before = facts.status.backup or BackupState()
    # An earlier release may have recorded the 0 of a pod that reached no member.
    final = None if facts.owner.deleted_at is None else before.final_position or committed(facts)
    snapshot_at = before.snapshot_at
    if facts.backup is not None:
        oldest = min((one.stored_at for one in facts.backup.snapshots), default=None)
        snapshot_at = None if oldest is None else write_time(oldest)
    return BackupState(
        snapshot_at=snapshot_at,
        window=cluster_window(facts.backup),
        services=service_windows(facts.backup),
        final_position=final,
        stores=judge_stores(facts),
    )


def is_wholly_stored(facts: ClusterFacts) -> bool:
    """Return whether a deleted cluster can be restored with every message that it has acknowledged, or ever will.

    Invariant: the positions come from the leader. The pod that copies the log knows only the part that it has read.
    """
    leader = proved_leader(facts)
    if leader is None or facts.backup is None or not _has_caught_up(facts):
        return False
    # Members of earlier releases have no route that closes the cluster.
    # fault: disks-are-wiped-before-the-stores-have-the-log/2, open-cluster-is-wiped
    return leader.supported_version < VERSION_WITH_STORES or (
        leader.closed_at is not None and leader.closed_at < facts.backup.position
    )


def plan_closing(facts: ClusterFacts) -> list[Action]:
    """Close a deleted cluster once the stores have proved to work. Otherwise it stays open, with its data."""
    leader = proved_leader(facts)
    if leader is None or leader.closed_at is not None or not _has_caught_up(facts):
        return []
    return [CloseCluster(leader=leader.id, reason=Reason.DELETED)]


def _has_caught_up(facts: ClusterFacts) -> bool:
    """Return whether the stores can restore everything that the cluster had committed before its deletion."""
    final = None if facts.status.backup is None else facts.status.backup.final_position
    found = facts.backup
    # fault: disks-are-wiped-before-the-stores-have-the-log/1
    return found is not None and found.is_restorable and 0 < (final or 0) <= found.position


def backup_claims(facts: ClusterFacts) -> Iterator[Claim]:
    """Judge the copies: whether the stores take the log, and whether they contain what a restore needs.

    The messages contain no positions, because each change of a condition is written to the API.
    """
    if facts.spec.backup is None:
        return
    found, pod = facts.backup, facts.backup_pod
    if found is None:
        why = (pod.trouble or pod.killed if pod is not None else "") or "its pod does not answer yet"
        if pod is not None and pod.is_deleting:
            why = f"its pod {pod.describe_ending(facts.owner.namespace)}"
        yield Claim(
            "Archiving", False, "NotRunning", f"The log is not copied: {why}. The members keep it meanwhile."
        )
        yield Claim(
            "BackupReady", False, "Unknown", "The state of the copies is unknown: see condition Archiving."
        )
        return
    kept = "The members keep the log meanwhile, until their disks are full."
    if found.waiting_s > LATE_S:
        why = found.trouble or "a store is too slow"
        yield Claim("Archiving", False, "StoreFails", f"The log is not copied: {why}. {kept}")
    elif found.commit == 0 and found.position < (committed(facts) or 0):
        # Up to release 0.2.0, such a pod does not count the time as waiting.
        why = found.trouble or f"pod {backup_name(facts.owner.name)}-0 has not read from a member yet"
        yield Claim("Archiving", False, "NotReading", f"The log is not copied: {why}. {kept}")
    else:
        yield Claim("Archiving", True, "UpToDate", "All stores have the log, except for its last seconds.")
    overdue = _overdue(facts, facts.spec.backup)
    # `Archiving` names a store that takes no log.
    if not found.is_restorable or (found.obstacle and not found.trouble):
        yield Claim(
            "BackupReady",
            False,
            "Incomplete",
            found.obstacle
            or "The members had trimmed a part of the log before it was copied. The cluster can be restored as soon "
            "as a member has saved the next snapshot of its core.",
        )
    elif stranded := _stranded(facts, found):
        yield Claim("BackupReady", False, "NeedsEarlierCode", " ".join(stranded))
    elif overdue:
        step = Step(
            "Run {command}; if that fails, see the logs of the replicas.", "service snapshot", ("NAME",)
        )
        yield Claim(
            "BackupReady",
            False,
            "SnapshotOverdue",
            f"The newest stored snapshot is missing or too old for {', '.join(overdue)}: a restore would take long. "
            f"{step.render(facts.place)}",
        )
    else:
        yield Claim("BackupReady", True, "Restorable", describe_window(found))


def _stranded(facts: ClusterFacts, found: BackupFacts) -> list[str]:
    """Describe the services that their newest manifest and the stores could not bring back, each with the next step.

    After a switch, the replicas need a state of their own version: the base in the log, or a stored snapshot.
    """
    newest = max(facts.nodes.values(), key=lambda node: node.commit, default=None)
    stored = {one.service: one.version for one in found.snapshots}
    sentences = []
    for one in () if newest is None else newest.services:
        if one.is_deleted or one.epoch <= 1:
            continue
        has_snapshot = one.name in stored and stored[one.name] in {None, one.version}
        if one.base_epoch < one.epoch and not has_snapshot:
            step = Step("If this lasts", "service snapshot", (one.name,)).render(facts.place)
            sentences.append(
                f"The stores have no state of version {one.version} of service {one.name} yet. {step}"
            )
    return sentences


def _overdue(facts: ClusterFacts, backup: Backup) -> list[str]:
    assert facts.backup is not None  # noqa: S101  # the caller has looked
    most = 2 * backup.every_bytes + 64 * _MIB
    late = {one.service for one in facts.backup.snapshots if one.lag_bytes > most}
    late |= {
        one.name
        for one in facts.backup.services
        if one.replay_bytes > most or facts.now - (one.replay_since or facts.now) > _SNAPSHOT_AGE_MAX
    }
    return sorted(late)
