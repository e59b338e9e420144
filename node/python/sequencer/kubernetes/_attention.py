"""Selects what needs attention: conditions that are not as they should be, each with the command to run next.

Invariant: a condition is selected unless a rule here excuses it, so that a new condition or reason is never overlooked.
Several conditions of a resource may have one cause. Then only the one that names it is selected. A change in progress
excuses a condition only if the operator's reason says so, and only for `_PATIENCE_S`.
"""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from sequencer._problems import Problem, Step
from sequencer._wordings import Wording
from sequencer.kubernetes._calls import on_kubernetes, with_suffix
from sequencer.kubernetes._operations import describe_past, newest, seconds_since, went_back
from sequencer.kubernetes._resources import Cluster, Condition, Member, Part, Service
from sequencer.types import service_id

_BAD_WHEN_TRUE = {"QuorumLost", "UpgradeBlocked", "DataLeft", "BackupMissing"}
_NEITHER = {"Progressing", "Paused", "DeletingData", "Reconciling", "Stalled"}
"""Conditions that only describe a state, or repeat others. All that are in neither set must be true."""
_PATIENCE_S = 300.0
"""Time after which a step of a change needs attention, although nothing has failed."""
_WITHOUT_CAUSE = {"MembersUnwell", "Restarting", "NotPlaced", "NotScaled"}
"""Reasons of a cluster's condition `Ready` that name no cause."""
_ON_TRIAL = {"Starting", "Comparing", "NoLeader"}
"""Reasons of the condition `Canary` that usually end without a person."""
_OBSTACLES = {"UpgradeBlocked", "Canary", "ChangesApplied"}
"""Conditions that name the cause if `Ready` has the reason `ChangeBlocked`."""
_WRONG_SPEC = {"ImagePullFailed", "OOMKilled"}
"""Reasons for failing pods that only an edit of the resource removes."""
_RELEASED_CAUSES = {
    "DataLost": Wording.MEMBER_HAS_NO_LOG,
    "KubeNodeNotReady": Wording.KUBE_NODE_NOT_READY,
    "NoPod": Wording.MEMBER_HAS_NO_POD,
}


class Attention(Part, frozen=True):
    """Something that needs attention."""

    kind: str
    name: str
    reason: str
    message: str
    command: str
    """Command to run next."""
    problem: Problem
    """The same for programs: a code, facts, and the command as a step."""


def attention(
    resource: Cluster | Service, reason: str, problem: Problem, step: Step, suffix: str
) -> Attention:
    """Return the entry for a problem of a resource, with its next step; `suffix` selects the namespace."""
    kind = "SequencerCluster" if isinstance(resource, Cluster) else "StateMachineService"
    step = with_suffix(step, suffix)
    command = f"{step.program} {step.words}"
    facts = {"kind": kind, "name": resource.name, "reason": reason, **problem.facts}
    return Attention(
        kind, resource.name, reason, problem.text, command, replace(problem, facts=facts, steps=(step,))
    )


def needs_attention(cluster: Cluster, services: Sequence[Service], suffix: str) -> list[Attention]:
    """Return what needs attention, the cluster first.

    Args:
        cluster: The cluster.
        services: Its services.
        suffix: Option that selects the namespace, for the end of each command.
    """
    found = [_of_condition(cluster, one, _for_cluster(cluster, one), suffix) for one in _of_cluster(cluster)]
    last = newest(cluster.status.history)
    if any(one.reason == "Rejected" for one in found):
        # This condition already tells why the cluster went back.
        last = None
    # Once the resource names another image, nothing is left to do.
    if (
        last is not None
        and last.image == cluster.image
        and cluster.status.operation is None
        and went_back(last, cluster.image)
    ):
        step = on_kubernetes("sequencer upgrade", cluster.name, "--image", "IMAGE")
        problem = Problem(
            "operation_undone", describe_past(last), {"operation": last.type, "image": last.image}
        )
        found.append(attention(cluster, last.result, problem, step, suffix))
    found += _paused(cluster, services, suffix)
    found += _orphans(cluster, suffix)
    for service in services:
        found += [
            _of_condition(service, one, _for_service(service, one), suffix) for one in _of_service(service)
        ]
    return found


def _of_condition(resource: Cluster | Service, condition: Condition, step: Step, suffix: str) -> Attention:
    facts = {"condition": condition.type, "status": condition.status}
    return attention(resource, condition.reason, Problem("condition", condition.message, facts), step, suffix)


def _paused(cluster: Cluster, services: Sequence[Service], suffix: str) -> Iterator[Attention]:
    """Name everything that is paused at once. The resource says so before its condition does."""
    others = [one.name for one in services if one.spec.paused]
    names = [cluster.name] * cluster.spec.paused + others
    if names:
        step = on_kubernetes("sequencer resume", cluster.name, *["--services"] * bool(others))
        text = f"Paused: {', '.join(names)}. The operator changes nothing there."
        yield attention(cluster, "Paused", Problem("paused", text, {"paused": names}), step, suffix)


def _orphans(cluster: Cluster, suffix: str) -> Iterator[Attention]:
    for one in cluster.status.orphaned_services:
        number = () if one.id == service_id(one.name) else ("--service-id", str(one.id))
        step = on_kubernetes("sequencer service", "delete", one.name, *number, "--cluster", cluster.name)
        text = (
            f"Service {one.name} has neither a resource nor a replica, and the cluster keeps the log for it. Apply its "
            "manifest to continue it. If it is gone for good, release the log:"
        )
        problem = Problem("orphaned_service", text, {"service": one.name, "service_id": one.id})
        yield attention(cluster, "OrphanedService", problem, step, suffix)


def _unusual(conditions: Sequence[Condition]) -> dict[str, Condition]:
    found = {
        one.type: one
        for one in conditions
        if one.type not in _NEITHER
        and one.status != ("False" if one.type in _BAD_WHEN_TRUE else "True")
        # A secondary site serves nobody, as its resource asks.
        and one.reason != "Secondary"
    }
    # The nodes cannot judge for a moment after each election, nor while the resource is not ready.
    return {
        name: one
        for name, one in found.items()
        if one.status != "Unknown" or not ("Ready" in found or _is_recent(one.last_transition_time))
    }


def _is_explained(found: dict[str, Condition]) -> bool:
    """Return whether `Ready` only repeats another condition."""
    return "Ready" in found and found["Ready"].reason == "ChangeBlocked" and bool(found.keys() & _OBSTACLES)


def _is_recent(time: str) -> bool:
    seconds = seconds_since(time)
    return seconds is not None and seconds < _PATIENCE_S


def _of_cluster(cluster: Cluster) -> Iterator[Condition]:
    found, operation = _unusual(cluster.status.conditions), cluster.status.operation
    is_replaced = "Available" in found and found["Available"].reason == "Replaced"
    reason = found["Ready"].reason if "Ready" in found else ""
    is_in_step = operation is not None and (_is_recent(operation.started_at) or "UpgradeBlocked" in found)
    if (
        "QuorumLost" in found
        or ("PlacementSatisfied" in found and reason in _WITHOUT_CAUSE)
        or (reason == "Restarting" and is_in_step)
        or _is_explained(found)
    ):
        found.pop("Ready", None)
    if not is_replaced and (found.keys() & {"Ready", "QuorumLost", "PlacementSatisfied"}):
        found.pop("Available", None)
    if "Archiving" in found and "BackupReady" in found and found["BackupReady"].reason == "Unknown":
        found.pop("BackupReady")
    # A missing backup lasts, and must not push an outage down the list.
    yield from sorted(found.values(), key=lambda one: one.type == "BackupMissing")


def _of_service(service: Service) -> Iterator[Condition]:
    found = _unusual(service.status.conditions)
    if "ClusterFound" in found:
        yield found["ClusterFound"]
        return
    canary = service.condition("Canary")
    is_on_trial = _is_on_trial(service, canary)
    if canary.reason == "AwaitingApproval":
        found["Canary"] = canary
    elif is_on_trial:
        found.pop("Canary", None)
    if (ready := found.get("Ready")) is not None:
        if ready.reason in {"Stopped", "Diverged", "ReaderStopped", "ReaderOff"}:
            found.pop("KeepingUp", None)
        answers = found.pop("Available", None) is None
        is_in_step = _is_recent(ready.last_transition_time) or "Canary" in found or is_on_trial
        is_repeated = "Canary" in found and canary.reason == ready.reason
        if is_repeated or _is_explained(found) or (answers and ready.reason == "Updating" and is_in_step):
            found.pop("Ready")
    yield from found.values()


def _is_on_trial(service: Service, canary: Condition) -> bool:
    """Return whether a new version makes its way without a person. The resource sets how long it is compared."""
    trial = service.status.canary
    if canary.reason not in _ON_TRIAL or (trial is not None and trial.different > 0):
        return False
    if service.condition("Stalled").reason == "Failed":
        return False
    return (trial is not None and canary.reason == "Comparing") or _is_recent(canary.last_transition_time)


def _for_cluster(cluster: Cluster, condition: Condition) -> Step:
    """Return the next command for a condition of a cluster."""
    name = cluster.name
    match condition.type, condition.reason:
        case _, "PodSecurity":
            return _allow_privileged(cluster)
        case "ExternalAccess", "NoAddress":
            return on_kubernetes("describe", "service", f"{name}-external")
        case "Available", "Replaced":
            return on_kubernetes("describe", "seq", name)
        case "QuorumLost", "DataLost" if cluster.spec.backup is not None:
            return on_kubernetes("sequencer backup", "status", "--cluster", name)
        case _, "BackupFound" | "DataMissing" | "NoStorageClass":
            return on_kubernetes("edit", "seq", name)
        case (("Ready" | "QuorumLost" | "Available"), reason) if reason in _WRONG_SPEC:
            return on_kubernetes("edit", "seq", name)
        case (("Ready" | "QuorumLost" | "Available"), _):
            sick = [member for member in cluster.status.members if not member.healthy]
            # A member that answers only suffers from the others.
            sick.sort(key=lambda member: member.role != "Unknown")
            return (
                _for_member(name, sick[0], has_quorum=condition.type == "Ready")
                if sick
                else on_kubernetes("sequencer logs", name, "--level", "warning")
            )
        case "UpgradeBlocked", ("Rejected" | "ImageFailed"):
            return on_kubernetes("sequencer upgrade", name, "--image", "IMAGE")
        case "PlacementSatisfied", "NodeGone":
            lost = str(condition.facts.member or Wording.LOST_MEMBER.read(condition.message))
            return on_kubernetes("sequencer replace", name, lost) if lost else on_kubernetes("get", "nodes")
        case "PlacementSatisfied", _:
            return on_kubernetes("get", "nodes")
        case "DisksAndClockOk", _:
            return on_kubernetes("sequencer doctor", "--cluster", name)
        case "BackupMissing", _:
            return on_kubernetes("edit", "seq", name)
        case "Archiving", "NotRunning":
            return on_kubernetes("describe", "pod", f"{name}-backup-0")
        case (("Archiving" | "BackupReady"), _):
            return on_kubernetes("sequencer logs", name, "--level", "warning")
        case _:
            return on_kubernetes("describe", "seq", name)


def _for_member(cluster: str, member: Member, *, has_quorum: bool) -> Step:
    released = (cause for cause, wording in _RELEASED_CAUSES.items() if wording.is_in(member.reason))
    cause = member.cause or next(released, "")
    if has_quorum and cause == "DataLost":
        return on_kubernetes("sequencer replace", cluster, str(member.id))
    if member.kube_node and cause == "KubeNodeNotReady":
        return on_kubernetes("describe", "node", member.kube_node)
    if cause == "NoPod":
        return on_kubernetes("describe", "statefulset", f"{cluster}-{member.id}")
    return on_kubernetes("describe", "pod", f"{cluster}-{member.id}-0")


def _has_new_image(service: Service) -> bool:
    """Return whether the resource names the active version, so that only its image can be on trial."""
    return service.status.active is not None and service.status.active.version == service.spec.version


def _for_service(service: Service, condition: Condition) -> Step:
    """Return the next command for a condition of a service."""
    name = service.name
    match condition.type, condition.reason:
        case "ClusterFound", _:
            return on_kubernetes("get", "seq")
        case "Canary", "AwaitingApproval":
            return on_kubernetes("sequencer approve", name)
        case ("Ready", "Stopped" | "Diverged" | "ChangeBlocked") | ("Canary", "PromotionFailed"):
            return on_kubernetes("describe", "sms", name)
        case "Canary", _ if service.spec.kind != "Machine" or _has_new_image(service):
            return on_kubernetes("describe", "sms", name)
        case "Canary", _:
            return on_kubernetes("sequencer canary", name)
        case _, reason if reason.startswith("Reader"):
            # The commands in these messages skip a message, or turn on effects. So a person must read the cause first.
            return on_kubernetes("sequencer reader", "status", name, "--cluster", service.spec.cluster_ref)
        case "Ready", "NotFinalized":
            return on_kubernetes("sequencer finalize", service.spec.cluster_ref)
        case "Ready", "NoLeader":
            return on_kubernetes("describe", "seq", service.spec.cluster_ref)
        case "KeepingUp", _:
            return on_kubernetes("sequencer top", "--cluster", service.spec.cluster_ref)
        case "BackupVerified", _:
            return on_kubernetes("get", "jobs")
        case _, "PodSecurity":
            return _allow_privileged(service)
        case (("Ready" | "Available"), reason) if reason in _WRONG_SPEC:
            return on_kubernetes("edit", "sms", name)
        case (("Ready" | "Available"), _):
            pods = f"sequencer.dev/service={name}"
            return on_kubernetes("describe", "pods", "--selector", pods)
        case _:
            return on_kubernetes("describe", "sms", name)


def _allow_privileged(resource: Cluster | Service) -> Step:
    label = "pod-security.kubernetes.io/enforce=privileged"
    return on_kubernetes("label", "--overwrite", "namespace", resource.metadata.namespace, label)
