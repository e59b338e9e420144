"""Finds the operator's container among those of a pod.

Invariant: containers are selected by name. A service mesh may add its own at any place, and the kubelet sorts their
statuses by name.
"""

from collections.abc import Sequence

from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.names import PART_LABEL


def own_container(pod: JsonObject) -> JsonObject:
    """Return the operator's container in a pod or a pod template; empty if there is none."""
    return _select(pod, pod.get("spec", {}).get("containers") or ())


def own_status(pod: JsonObject) -> JsonObject:
    """Return the status of that container; empty while the kubelet reports none."""
    return _select(pod, pod.get("status", {}).get("containerStatuses") or ())


def _select(pod: JsonObject, containers: Sequence[JsonObject]) -> JsonObject:
    part = (pod.get("metadata", {}).get("labels") or {}).get(PART_LABEL)
    name = "node" if part == "member" else part
    return next((one for one in containers if one.get("name", name) == name), {})
