"""Converts API objects into facts."""

import json
import re
from datetime import datetime
from typing import Final

from sequencer_operator.api.cluster import NetworkMode, SequencerCluster
from sequencer_operator.api.common import JsonObject, amount_of
from sequencer_operator.plan.cluster.identity import LEARNERS_KEY, identity_from_status
from sequencer_operator.plan.containers import own_container, own_status
from sequencer_operator.plan.facts import KubeNode, Owner, PodFacts, SetFacts
from sequencer_operator.plan.names import (
    CONFIG_ANNOTATION,
    REHEARSED_ANNOTATION,
    RETRIED_ANNOTATION,
    TEMPLATE_LABEL,
    members_name,
)
from sequencer_operator.plan.times import created_at, optional_time
from sequencer_operator.plan.wordings import NO_LOG, Wording, without_values

_SIGNALLED: Final = 128
"""Exit codes above this one mean a signal, with that number added."""
# Reasons for which a container waits until something outside the pod changes.
_STUCK = {
    "CrashLoopBackOff",
    "CreateContainerConfigError",
    "CreateContainerError",
    "ErrImageNeverPull",
    "ErrImagePull",
    "ImageInspectError",
    "ImagePullBackOff",
    "InvalidImageName",
    "RunContainerError",
}
_LACKS_OBJECT: Final = "CreateContainerConfigError"
"""The Secret or ConfigMap may come with the same apply."""
_CRASH = re.compile(r'(.*^ +File "[^\n]*\n(?: {3}[^\n]*\n)* *[\w.]+): .*', re.MULTILINE | re.DOTALL)
"""A traceback up to the class of its exception, which our programs indent, and then the text of that."""
_CRASH_NOTE = re.compile(r"^[ |]*(The process has failed with .*)", re.MULTILINE)
"""Names a crash without any value. The members of an exception group may follow it. Images of 0.4.0 lack it."""
_FAILURE = re.compile(r'\bends_with(?:=|": ")(\w+)(?:"})?$', re.MULTILINE)
"""Last field of the record that a failing member, replica, gateway or reader logs, in either format."""
_TROUBLE_MAX: Final = 1500
"""Long enough for the error of a replica that names a difference, with both values and the next step."""


def owner_of(kind: str, found: JsonObject) -> Owner:
    """Read the metadata that identifies a resource."""
    metadata = found["metadata"]
    return Owner(
        kind=kind,
        name=metadata["name"],
        namespace=metadata["namespace"],
        uid=metadata["uid"],
        generation=int(metadata.get("generation", 0)),
        annotations=metadata.get("annotations") or {},
        finalizers=tuple(metadata.get("finalizers") or ()),
        deleted_at=optional_time(metadata.get("deletionTimestamp")),
    )


def pod_facts(pod: JsonObject) -> PodFacts:
    """Convert a pod into facts."""
    metadata, status = pod["metadata"], pod.get("status", {})
    phase = status.get("phase", "Pending")
    conditions = {one["type"]: one for one in status.get("conditions") or []}
    ready, own = conditions.get("Ready", {}), own_status(pod)
    containers, exit_code = _containers(status, own), _final_exit_code(pod, own)
    reasons = {_state(one, "waiting").get("reason") for one in containers}
    said = _last_words(own)
    return PodFacts(
        name=metadata["name"],
        uid=metadata["uid"],
        template=(metadata.get("labels") or {}).get(TEMPLATE_LABEL, ""),
        kube_node=pod.get("spec", {}).get("nodeName", ""),
        created_at=created_at(pod),
        is_ready=ready.get("status") == "True",
        ready_at=optional_time(ready.get("lastTransitionTime")) if ready.get("status") == "True" else None,
        unready_at=None if ready.get("status") == "True" else _unready_at(own, ready),
        has_started=phase == "Running" and bool(own.get("started")),
        is_deleting="deletionTimestamp" in metadata,
        is_finished=phase in {"Failed", "Succeeded"} or exit_code is not None,
        succeeded=phase == "Succeeded" or exit_code == 0,
        lingers=exit_code is not None
        and any("running" in one.get("state", ()) for one in status["containerStatuses"]),
        fails=bool(reasons & _STUCK - {_LACKS_OBJECT}),
        trouble=_trouble(status, containers, phase, conditions),
        killed=next((killed for one in containers if (killed := _killed(one))), ""),
        last_error="".join(said.splitlines()[-1:])[:_TROUBLE_MAX],
        last_code="".join(_FAILURE.findall(said)[-1:]),
        image_id=own.get("imageID", ""),
    )


def set_facts(found: JsonObject, refused: str = "") -> SetFacts:
    """Convert a StatefulSet into facts.

    Args:
        refused: Reason why its pods cannot be created; see `events`.
    """
    metadata = found["metadata"]
    annotations = metadata.get("annotations") or {}
    return SetFacts(
        name=metadata["name"],
        uid=metadata["uid"],
        template=annotations.get(TEMPLATE_LABEL, ""),
        config=annotations.get(CONFIG_ANNOTATION, ""),
        image=own_container(found.get("spec", {}).get("template", {})).get("image", ""),
        claim_size=next(map(claim_size, found.get("spec", {}).get("volumeClaimTemplates") or []), None),
        replicas=int(found.get("spec", {}).get("replicas", 0)),
        update_revision=found.get("status", {}).get("updateRevision", ""),
        refused=refused,
        retried_at=optional_time(annotations.get(RETRIED_ANNOTATION)),
        rehearsed_at=optional_time(annotations.get(REHEARSED_ANNOTATION)),
    )


def claim_size(claim: JsonObject) -> str:
    """Return the size that a PersistentVolumeClaim requests."""
    return str(claim["spec"]["resources"]["requests"]["storage"])


def kube_node_facts(found: JsonObject, taken: dict[str, set[int]]) -> KubeNode:
    """Convert a Kubernetes node into facts.

    Args:
        taken: Ports that members of other clusters use, by Kubernetes node.
    """
    metadata, spec, status = found["metadata"], found.get("spec", {}), found.get("status", {})
    addresses = {one["type"]: one["address"] for one in reversed(status.get("addresses") or [])}
    ready: JsonObject = next((one for one in status.get("conditions") or [] if one["type"] == "Ready"), {})
    return KubeNode(
        name=metadata["name"],
        address=addresses.get("InternalIP", ""),
        is_ready=ready.get("status") == "True",
        changed_at=optional_time(ready.get("lastTransitionTime")),
        is_schedulable=not spec.get("unschedulable", False),
        labels=metadata.get("labels") or {},
        taints=tuple(
            (one["key"], one.get("value", ""), one["effect"])
            for one in spec.get("taints") or []
            # Kubernetes sets these taints from the state of the node, which is judged separately.
            if not one["key"].startswith("node.kubernetes.io/")
        ),
        taken_ports=frozenset(taken.get(metadata["name"], ())),
        eviction=_eviction(status),
    )


def _eviction(status: JsonObject) -> tuple[int, int] | None:
    """What pods may not use includes the limit for the disk. That for images, 15 % by default, is not reported."""
    size, usable = (
        amount_of(status.get(one, {}).get("ephemeral-storage", "0")) for one in ("capacity", "allocatable")
    )
    return (size, max(size - usable, size * 15 // 100)) if 0 < usable < size else None


def taken_ports(
    records: list[JsonObject], clusters: list[JsonObject], *, but: tuple[str, str]
) -> dict[str, set[int]]:
    """Collect the ports that members of other clusters use, by Kubernetes node.

    A cluster without a record restores it from its status, so the ports in that status are taken too. Clusters without
    data reserve no ports, because their status only proposes a placement.
    """
    taken: dict[str, set[int]] = {}
    for record in records:
        metadata = record["metadata"]
        if (metadata["namespace"], metadata["name"]) == but:
            continue
        try:
            members = json.loads(record["data"]["members.json"])
            for member in members + json.loads(record["data"].get(LEARNERS_KEY, "[]")):
                taken.setdefault(member["kubeNode"], set()).update(member["ports"])
        except KeyError, TypeError, ValueError:
            continue  # The loop of that cluster reports the damaged record.
    known = {but, *((one["metadata"]["namespace"], one["metadata"]["name"]) for one in records)}
    for found in clusters:
        if (found["metadata"]["namespace"], members_name(found["metadata"]["name"])) in known:
            continue
        try:
            cluster = SequencerCluster.model_validate(found)
            identity, network = identity_from_status(cluster.spec, cluster.status), cluster.spec.network
        except ValueError:
            continue
        if identity is None or network.mode is not NetworkMode.HOST:
            continue
        if any(one.is_initialised for one in identity.members):
            ports = identity.ports or (network.ports.link, network.ports.admin)
            for one in identity.everyone:
                taken.setdefault(one.kube_node, set()).update(ports)
    return taken


def _state(container: JsonObject, name: str) -> JsonObject:
    return (container.get("state") or {}).get(name) or {}


def _unready_at(own: JsonObject, ready: JsonObject) -> datetime | None:
    first_run = {} if own.get("restartCount") else _state(own, "running")
    times = (ready.get("lastTransitionTime"), first_run.get("startedAt"))
    return max(filter(None, map(optional_time, times)), default=None)


def _containers(status: JsonObject, own: JsonObject) -> list[JsonObject]:
    """Return the status of the operator's container. While it waits for init containers, theirs come first."""
    has_begun = own and _state(own, "waiting").get("reason") != "PodInitializing"
    return [own] if has_begun else [*(status.get("initContainerStatuses") or []), own]


def _final_exit_code(pod: JsonObject, own: JsonObject) -> int | None:
    """Return the exit code of a container that the kubelet does not restart; None while it may run again."""
    code, policy = _state(own, "terminated").get("exitCode"), pod.get("spec", {}).get("restartPolicy")
    return code if policy == "Never" or (policy == "OnFailure" and code == 0) else None


def _killed(container: JsonObject) -> str:
    """Return why Kubernetes killed a container when it last ended; empty if the process ended by itself."""
    for state in ("state", "lastState"):
        ended = (container.get(state) or {}).get("terminated") or {}
        if ended:
            return "OOMKilled" if ended.get("reason") == "OOMKilled" else ""
    return ""


def _last_words(container: JsonObject) -> str:
    ends = ((container.get(state) or {}).get("terminated") or {} for state in ("state", "lastState"))
    return _said(next((one for one in ends if one), {}))


def _said(ended: JsonObject) -> str:
    """Return the end of a container's log without the values of messages. It may begin within a quote."""
    said: str = without_values(re.sub("^[^«]*»", "«…»", ended.get("message") or "")).strip()
    # A traceback in front of the record of the failure is that of an earlier warning.
    end = max((one.end() for one in _FAILURE.finditer(said)), default=0)
    if note := _CRASH_NOTE.search(said, end):
        return f"{said[:end]}\n{note[1]}"
    crash = _CRASH.match(said[end:])
    return said if crash is None else f"{said[:end]}{crash[1]}: «…»"


def _trouble(
    status: JsonObject, containers: list[JsonObject], phase: str, conditions: dict[str, JsonObject]
) -> str:
    if phase in {"Failed", "Succeeded"}:
        said = status.get("message") or status.get("reason") or "all containers have terminated"
        return f"its pod has terminated: {said}"
    for container in containers:
        waiting = _state(container, "waiting")
        reason = waiting.get("reason", "")
        if reason in _STUCK:
            killed = _killed(container)
            if killed:
                # A killed process leaves no message.
                return f"{reason}: {killed}"
            ended = (container.get("lastState") or {}).get("terminated") or {}
            if (signal := int(ended.get("exitCode") or 0) - _SIGNALLED) > 0:
                return f"{reason}: its process was ended by signal {signal}"
            # After a crash, the message of Kubernetes only tells when it restarts the container. The last message of
            # the process is more useful.
            said = _said(ended) or ("" if reason == "CrashLoopBackOff" else waiting.get("message") or "")
            # The advice of a member on an empty disk, `--init`, must not reach users of the operator.
            last = Wording.EMPTY_DISK_WITH_ADVICE.pattern.sub(NO_LOG, said).strip().splitlines()[-1:]
            return f"{reason}: {last[0]}"[:_TROUBLE_MAX] if last else reason
    scheduled = conditions.get("PodScheduled", {})
    if scheduled.get("status") == "False" and scheduled.get("reason") == "Unschedulable":
        return f"it cannot be scheduled: {scheduled.get('message', '').rstrip('.')}"[:300]
    return ""
