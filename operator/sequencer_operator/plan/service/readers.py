"""The conditions of readers, and the release of a reader's or gateway group's hold when its resource is deleted.

The pods of a reader are those of a gateway: one is active, and is replaced last. A finalizer keeps a
deleted resource:

1. Its pods end. An instance that still ran would store its cursor again.
2. The leader releases its hold. With the policy `Delete`, it also removes the cursor of a reader.
3. The finalizer is removed, in the same round: the answer of the leader proves the commit, and its status does not.

Invariant: cursor and hold stay if the cluster is deleted too, if the resource is paused, or if its pods are orphaned.
The same manifests then continue where they were. After `DELETION_MAX` the resource goes whatever is missing; the leader
then reports a reader without an instance.

Invariant: only the policy `Delete` removes a cursor. Without it, the same manifest would leave out the messages since
the deletion, and that of a source would publish all commands a second time.
"""

from datetime import timedelta
from typing import Final

from sequencer_operator.api.common import DeletionPolicy
from sequencer_operator.api.service import ServiceKind
from sequencer_operator.plan.actions import Action, LogOrder, PatchObject, Reason, SetFinalizer
from sequencer_operator.plan.conditions import Claim
from sequencer_operator.plan.log_facts import VERSION_WITH_READERS
from sequencer_operator.plan.names import READER_FINALIZER
from sequencer_operator.plan.performance import reader_verdicts, slow_claim
from sequencer_operator.plan.permissions import group_name
from sequencer_operator.plan.service.announcement import finalization_advice
from sequencer_operator.plan.service_facts import ServiceFacts

DELETION_MAX: Final = timedelta(minutes=5)
_VERSION_WITH_RETIREMENT: Final = 5
_VERSION_WITH_GROUP_HOLDS: Final = 6
_OUTAGES: Final = {"reader_stopped", "reader_retrying", "reader_off"}
"""Verdicts under which a reader does no work, although its pods are ready."""


def plan_finalizer(facts: ServiceFacts) -> list[Action]:
    """Add the finalizer to a reader or gateway, before the log can know it."""
    has_hold = facts.spec.kind in (ServiceKind.GATEWAY, ServiceKind.READER)
    if not has_hold or READER_FINALIZER in facts.owner.finalizers:
        return []
    return [SetFinalizer(name=READER_FINALIZER, is_present=True, reason=Reason.MISSING)]


def plan_release(facts: ServiceFacts) -> list[Action]:
    """Choose the next step for a resource that is being deleted."""
    deleted_at = facts.owner.deleted_at
    if deleted_at is None or READER_FINALIZER not in facts.owner.finalizers:
        return []
    done = SetFinalizer(name=READER_FINALIZER, is_present=False, reason=Reason.DELETED)
    if facts.spec.paused or facts.identity is None or facts.is_cluster_deleted or _is_orphaned(facts):
        return [done]
    is_gateway = facts.spec.kind is ServiceKind.GATEWAY
    if is_gateway and facts.reader is not None:
        # A reader has the name of the group, so the group holds nothing.
        return [done]
    if running := [one.name for one in (facts.set, facts.canary_set) if one is not None and one.replicas]:
        # Without their StatefulSet, the pods would no longer be among the facts.
        body = {"spec": {"replicas": 0}}
        return [
            PatchObject(kind="StatefulSet", name=one, body=body, reason=Reason.DELETED) for one in running
        ]
    is_overdue = facts.now - deleted_at >= DELETION_MAX
    if facts.leader is None or (facts.reader is not None and facts.reader.holder):
        abandoned = SetFinalizer(name=READER_FINALIZER, is_present=False, reason=Reason.ABANDONED)
        return [abandoned] if is_overdue else []
    # fault: reader-is-deleted-while-a-pod-runs
    if (facts.pods or facts.canary_pods) and not is_overdue:
        return []
    # fault: retained-reader-loses-its-cursor
    is_retained = facts.spec.deletion_policy is not DeletionPolicy.DELETE
    kind, needed = ("retire", _VERSION_WITH_RETIREMENT) if is_retained else ("delete", VERSION_WITH_READERS)
    reason = Reason.DELETED
    if is_gateway:
        # Only the leader's refusal shows a gateway that is active elsewhere.
        kind, needed, reason = "delete", _VERSION_WITH_GROUP_HOLDS, Reason.ABANDONED if is_overdue else reason
    if facts.cluster_version < needed or facts.is_log_closed:
        return [done]
    path = f"/v1/readers/{group_name(facts.owner.name, facts.spec)}/orders"
    return [LogOrder(leader=facts.leader, path=path, body={"kind": kind}, reason=reason), done]


def _is_orphaned(facts: ServiceFacts) -> bool:
    """Return whether the user keeps the pods, with `--cascade=orphan`."""
    found = facts.objects.get(("StatefulSet", facts.owner.name))
    owners = () if found is None else found["metadata"].get("ownerReferences") or ()
    is_disowned = found is not None and all(one["uid"] != facts.owner.uid for one in owners)
    return is_disowned or "orphan" in facts.owner.finalizers


def reader_outage(facts: ServiceFacts) -> dict[str, Claim]:
    """Return the conditions of a reader that the log makes false, by type."""
    if facts.spec.kind is not ServiceKind.READER or facts.leader is None or not facts.spec.replicas:
        return {}
    verdicts = [one for one in reader_verdicts(facts) if one.kind in _OUTAGES]
    if facts.cluster_version < VERSION_WITH_READERS:
        found = Claim("Ready", False, "NotFinalized", f"Readers need {finalization_advice(facts)}")
    elif verdicts:
        found = slow_claim("Ready", verdicts, facts)
    else:
        return {}
    return {name: found._replace(type=name) for name in ("Ready", "Available")}
