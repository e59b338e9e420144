"""Prepares an upgrade before any member stops.

1. If the members run an earlier release, the cluster needs nothing that this one has dropped; see `upgrade_check`.
2. All members are healthy. If one is not for `PATIENCE_S`, the upgrade goes on, since the new image may repair it.
3. No member lacks disk space.
4. The object stores, if there are any, have the log up to the beginning of the upgrade.
5. A pod on the Kubernetes node of each member has pulled the new image and started its program, if the namespace
   and the kubelet admit such pods. After a finalization, the program must also support the version of the cluster.
"""

from collections.abc import Iterator
from datetime import timedelta
from typing import Literal, NamedTuple

from sequencer_operator.api.cluster_status import OperationStatus
from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.actions import Action, CreateObject, DeletePod, Reason
from sequencer_operator.plan.cluster.health import Health
from sequencer_operator.plan.cluster.loss import is_node_deleted
from sequencer_operator.plan.cluster.placement import eviction_of
from sequencer_operator.plan.facts import ClusterFacts, Identity, Member
from sequencer_operator.plan.names import (
    CLUSTER_LABEL,
    MANAGED_BY,
    MEMBER_LABEL,
    PART_LABEL,
    TEMPLATE_LABEL,
    digest,
    owned,
)
from sequencer_operator.plan.pod_parts import add_settings, amounts, locked_down, unprivileged_pod
from sequencer_operator.plan.times import parse_time
from sequencer_operator.plan.upgrade_check import OLDEST_VERSION, ON_KUBERNETES, UNKNOWN, Obstacle

PREPARING = frozenset({"Checking", "Backup", "Pulling"})
"""States of an operation in which no member has been stopped."""
PATIENCE_S = 60.0
_SUFFIX = "-pull"
_OBSTACLES_SHOWN = 5


class Unprepared(NamedTuple):
    """What an upgrade waits for."""

    state: Literal["Checking", "Backup", "Pulling"]
    message: str
    blocked: str = ""
    """Reason of condition `UpgradeBlocked`, if this does not end by itself."""


def why_unprepared(
    facts: ClusterFacts, identity: Identity, health: Health, operation: OperationStatus
) -> Unprepared | None:
    """Return what the upgrade waits for; None if the first member may restart."""
    has_waited = operation.began_at is not None and facts.now - parse_time(operation.began_at) > timedelta(
        seconds=PATIENCE_S
    )
    if facts.obstacles:
        return _obstructed(facts.obstacles, has_waited=has_waited)
    # Later, a member may lag for a moment, and `rollout` looks at all members again.
    if health.reasons and operation.state == "Checking":
        sick = "; ".join(f"member {member}: {why}" for member, why in sorted(health.reasons.items()))
        is_stuck = any(pod.trouble or pod.is_finished for pod in facts.pods.values())
        return (
            None
            if has_waited or is_stuck
            else Unprepared("Checking", f"Waiting until all members are healthy: {sick}.")
        )
    low = sorted(one.id for one in identity.members if _lacks_space(facts, one))
    if low:
        named = " and ".join(str(member) for member in low)
        why = (
            f"The disk of member {named} is almost full, or its kubelet would soon evict pods. Free space on it first, "
            "or set spec.log.reserveBytes."
        )
        return Unprepared("Checking", why, "DiskLow")
    if facts.spec.backup is not None and facts.spec.upgrade.needs_backup:
        wanted, stored = operation.log_position, facts.backup
        if stored is None or not stored.is_restorable or wanted is None or stored.position < wanted:
            trouble = f": {stored.trouble}" if stored is not None and stored.trouble else ""
            why = f"Waiting until the object stores have the log up to the beginning of the upgrade{trouble}."
            hint = (
                " Set spec.upgrade.needsBackup to false to go on without it." if has_waited or trouble else ""
            )
            return Unprepared("Backup", why + hint, "BackupLate" if has_waited or trouble else "")
    missing = [member for member, _ in _places(facts, identity) if not _has_ended(facts, member)]
    if missing and not _is_refused(facts):
        pods = (facts.pulls[member] for member in missing if member in facts.pulls)
        troubles = {pod.trouble for pod in pods if pod.template == digest(facts.spec.image)} - {""}
        if troubles:
            why = f"{facts.spec.image} cannot run: {'; '.join(sorted(troubles))}. No member was stopped."
            return Unprepared("Pulling", why, "ImageFailed")
        return Unprepared("Pulling", f"The Kubernetes nodes of the members are pulling {facts.spec.image}.")
    return None


def needs_check(facts: ClusterFacts) -> bool:
    """Return whether a running member of an earlier release is about to get an image that the cluster has not had.

    Invariant: neither a restart, nor the return to the recorded image, nor a cluster of this release is ever checked.
    """
    return (
        facts.identity is not None
        and facts.spec.image not in ("", facts.identity.image)
        and is_preparing(facts)
        and any(node.supported_version <= OLDEST_VERSION for node in facts.nodes.values())
    )


def describe_obstacle(obstacle: Obstacle) -> str:
    """Return an obstacle with its step."""
    return f"{obstacle.text} {ON_KUBERNETES[obstacle.code]}"


def _obstructed(obstacles: tuple[Obstacle, ...], *, has_waited: bool) -> Unprepared:
    found = " ".join(map(describe_obstacle, obstacles[:_OBSTACLES_SHOWN]))
    if all(one.code == UNKNOWN for one in obstacles):
        why = f"No member stops until the upgrade is checked. {found}"
        return Unprepared("Checking", why, "NotChecked" if has_waited else "")
    why = f"No member was stopped. Take back spec.image, and return to the operator of 0.4.0 for these steps. {found}"
    return Unprepared("Checking", why, "NeedsOldRelease")


def _lacks_space(facts: ClusterFacts, member: Member) -> bool:
    """Return whether a member has reached its reserve, or would with its next pod."""
    node, eviction = facts.nodes.get(member.id), eviction_of(facts.spec, member)
    if node is None or eviction is None or node.free_bytes is None:
        return node is not None and node.is_disk_low
    return node.is_disk_low or node.free_bytes < eviction[1] + facts.spec.log.reserve_bytes


def finalized_version(facts: ClusterFacts) -> int:
    """Return the version of the cluster: the newest one of any member, or the last known one if none answers."""
    known = 1 if facts.status.versions is None else facts.status.versions.finalized
    return max((node.cluster_version for node in facts.nodes.values()), default=known)


def is_preparing(facts: ClusterFacts) -> bool:
    """Return whether an upgrade must be prepared before members stop, according to the recorded operation."""
    if all(held.image in ("", facts.spec.image) for held in facts.sets.values()):
        return False
    operation = facts.status.operation
    if operation is None or operation.type in ("Replace", "Scale"):
        return True
    return operation.image not in ("", facts.spec.image) or operation.state in PREPARING


def plan_preparation(facts: ClusterFacts, identity: Identity) -> list[Action]:
    """Create the pods that pull the new image as soon as all else is prepared, and delete those of another image."""
    operation = facts.status.operation
    if operation is None or operation.image != facts.spec.image or operation.state != "Pulling":
        return []
    wanted = digest(facts.spec.image)
    actions: list[Action] = []
    for member, machine in _places(facts, identity):
        found = facts.pulls.get(member)
        if found is None:
            actions.append(
                CreateObject(manifest=_pull_pod(facts, member, machine, wanted), reason=Reason.MISSING)
            )
        elif found.template != wanted and not found.is_deleting:
            actions.append(DeletePod(name=found.name, uid=found.uid, member=member, reason=Reason.OUTDATED))
    return actions


def plan_clean_up(facts: ClusterFacts) -> list[Action]:
    """Delete the pods that have pulled an image."""
    return [
        DeletePod(name=pod.name, uid=pod.uid, member=member, reason=Reason.UNUSED)
        for member, pod in sorted(facts.pulls.items())
        if not pod.is_deleting
    ]


def _is_refused(facts: ClusterFacts) -> bool:
    """Return whether the namespace has no room for a pod that pulls an image. The upgrade then goes on without it."""
    refusal = facts.writes.refusal
    return refusal is not None and refusal.kind == "Pod" and refusal.name.endswith(_SUFFIX)


def _places(facts: ClusterFacts, identity: Identity) -> Iterator[tuple[int, str]]:
    """Return each member with its Kubernetes node; members that run nowhere are left out."""
    for member in identity.members:
        pod = facts.pods.get(member.id)
        machine = member.kube_node or ("" if pod is None else pod.kube_node)
        if machine and not is_node_deleted(facts, member):
            yield member.id, machine


def _has_ended(facts: ClusterFacts, member: int) -> bool:
    """Return whether the pod has started the image, or the kubelet has rejected or evicted it.

    A container that fails is restarted. So a failed pod says nothing about the image, only that its node is full.
    """
    pod = facts.pulls.get(member)
    return pod is not None and pod.is_finished and pod.template == digest(facts.spec.image)


def _check(version: int) -> list[str]:
    """Return a command that fails unless the image can run as a member of a cluster with this version."""
    if version == 1:
        return ["sequencer", "node", "--help"]
    # The first release does not have the command, and its message would not explain the refusal.
    refusal = f"its release is too old, because cluster version {version} is finalized"
    script = (
        f"sequencer finalize --supports {version} || {{ sequencer node --help && echo '{refusal}'; exit 1; }}"
    )
    return ["sh", "-c", script]


def _pull_pod(facts: ClusterFacts, member: int, machine: str, template: str) -> JsonObject:
    built: JsonObject = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": f"{facts.owner.name}-{member}{_SUFFIX}",
            "namespace": facts.owner.namespace,
            "labels": {
                **MANAGED_BY,
                CLUSTER_LABEL: facts.owner.name,
                MEMBER_LABEL: str(member),
                PART_LABEL: "pull",
                TEMPLATE_LABEL: template,
            },
            "ownerReferences": owned(facts.owner),
        },
        "spec": {
            **unprivileged_pod(facts.spec, facts.spec.pod.user_id),
            "restartPolicy": "OnFailure",
            # Bypass the scheduler: the member runs there, too, whatever the node refuses to new pods.
            "nodeName": machine,
            "tolerations": [{"operator": "Exists"}],
            "terminationGracePeriodSeconds": 5,
            "containers": [
                {
                    "name": "pull",
                    "image": facts.spec.image,
                    "imagePullPolicy": facts.spec.image_pull_policy.value,
                    "command": _check(finalized_version(facts)),
                    "resources": amounts("50m", "128Mi"),
                    "terminationMessagePolicy": "FallbackToLogsOnError",
                    "securityContext": locked_down(),
                }
            ],
        },
    }
    add_settings(built, facts.spec.pod)
    return built
