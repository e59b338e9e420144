"""Tells whether the status of a resource is old.

An idle operator writes no status, so the time of the last write proves nothing. A status is old if no operator renews
the Lease, if it describes an earlier spec, or if the pods contradict it.
"""

from collections.abc import Sequence
from datetime import UTC, datetime

from sequencer.errors import FailedError
from sequencer.kubernetes._calls import Kubectl
from sequencer.kubernetes._operations import age
from sequencer.kubernetes._resources import PREFIX, Cluster, Part, Pod, Service

_GRACE_S = 30.0
"""Covers a takeover by another operator, and a difference between its clock and that of this host."""


class _LeaseSpec(Part, frozen=True):
    holder_identity: str = ""
    renew_time: datetime | None = None
    lease_duration_seconds: int = 0


class _Lease(Part, frozen=True):
    spec: _LeaseSpec = _LeaseSpec()


class _Leases(Part, frozen=True):
    items: list[_Lease]


def read_operator_absence(kubectl: Kubectl) -> str | None:
    """Return a sentence if no operator runs; empty if one does, and None if the user cannot read its Lease."""
    options = ("--all-namespaces", "--field-selector=metadata.name=sequencer-operator")
    try:
        leases = [one.spec for one in kubectl.read(_Leases, "leases.coordination.k8s.io", *options).items]
    except FailedError:
        return None
    now = datetime.now(UTC)
    renewed = {one.renew_time: one for one in leases if one.renew_time is not None}
    if not renewed:
        return "No operator runs."
    last = max(renewed)
    lease = renewed[last]
    if lease.holder_identity and (now - last).total_seconds() < lease.lease_duration_seconds + _GRACE_S:
        return ""
    return f"No operator has run for {age(last.isoformat(), now)}."


def why_old(resources: Sequence[Cluster | Service], pods: Sequence[Pod], absence: str | None) -> str:
    """Return why the status of a resource is old, as sentences; empty if nothing suggests that.

    Args:
        pods: Pods, read after the resources.
        absence: The result of `read_operator_absence`.
    """
    found = [absence] if absence else []
    # A resource without any status claims nothing.
    if changed := [
        one.name for one in resources if 0 < one.status.observed_generation < one.metadata.generation
    ]:
        found.append(f"The operator has not seen the last change of {', '.join(changed)}.")
    if down := [
        pod.name for pod in pods if not pod.is_ready and any(_is_healthy(pod, one) for one in resources)
    ]:
        found.append(f"Pods of members that count as healthy are not ready: {', '.join(down)}.")
    return " ".join(found)


def _is_healthy(pod: Pod, resource: Cluster | Service) -> bool:
    """Return whether the status of the resource calls the pod's member healthy."""
    if not isinstance(resource, Cluster) or pod.part != "member" or not pod.belongs_to(resource):
        return False
    number = pod.metadata.labels.get(f"{PREFIX}/member")
    return any(one.healthy and str(one.id) == number for one in resource.status.members)
