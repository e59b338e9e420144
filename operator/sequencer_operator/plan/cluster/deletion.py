"""Deletes a cluster with its data in bounded time.

With policy Retain, the operator has nothing to do: Kubernetes deletes the objects of the resource by their owner
references, even without an operator, and the data stays with its record. With the other policies, a finalizer keeps the
resource until these steps are done:

0. With policy SnapshotThenDelete, the object stores have caught up, the cluster is closed, and the stores have its
   closing frame. The members run until then. If this takes longer than `STORED_S_MAX`, the data is retained.

1. The StatefulSets and their pods are gone. After `PODS_S_MAX`, the deletion ignores pods on Kubernetes nodes that do
   not answer.
2. A pod on each Kubernetes node has deleted the directory of the data.
3. Claims, secrets, and the record with its copy are deleted. The finalizer is removed last.

Each step starts from the observed state, so it skips objects that are already gone.

Invariant: the finalizer is removed `DELETION_S_MAX` after an operator has first seen the deletion, whatever fails. A
condition, an event, a log entry and a ConfigMap name the place of all data that could not be deleted (see `left_data`).
The time starts when an operator first sees the deletion, since no operator may have run before; the condition
`DeletingData` records this start. A step that the API server refuses is retried until `DELETION_S_MAX` after the
deletion request itself, and not at all if it cannot succeed.
"""

from datetime import datetime, timedelta

from sequencer_operator.api.cluster import ClusterDeletionPolicy
from sequencer_operator.plan.actions import (
    Action,
    CreateObject,
    DeleteObject,
    DeletePod,
    Reason,
    SetFinalizer,
)
from sequencer_operator.plan.cluster.backup import is_wholly_stored, plan_closing
from sequencer_operator.plan.cluster.left_data import (
    DELETING,
    LEFT,
    deleted_identity,
    left_data,
    left_manifest,
    refused_step,
    unwiped_members,
)
from sequencer_operator.plan.cluster.record_copy import plan_copy_deletion
from sequencer_operator.plan.cluster.volumes import plan_release
from sequencer_operator.plan.cluster.wipe_pod import wipe_pod
from sequencer_operator.plan.conditions import find_true
from sequencer_operator.plan.facts import ClusterFacts
from sequencer_operator.plan.names import (
    CONFIRM_DELETE_ANNOTATION,
    FINALIZER,
    credentials_name,
    members_name,
)

PODS_S_MAX = 120.0
DELETION_S_MAX = 240.0
STORED_S_MAX = 600.0


def deletes_data(facts: ClusterFacts) -> bool:
    """Return whether the data is deleted too: a confirmed policy requests it, or object stores have a copy."""
    match facts.spec.deletion_policy:
        case ClusterDeletionPolicy.RETAIN:
            return False
        case ClusterDeletionPolicy.DELETE:
            return facts.owner.annotations.get(CONFIRM_DELETE_ANNOTATION) == facts.owner.name
        case ClusterDeletionPolicy.SNAPSHOT_THEN_DELETE:
            # The copy is judged once: its pod ends with the members.
            return find_true(facts.status.conditions, DELETING) is not None or is_wholly_stored(facts)


def awaits_backup(facts: ClusterFacts) -> bool:
    """Return whether the deletion waits until the object stores have the whole log."""
    if facts.spec.deletion_policy is not ClusterDeletionPolicy.SNAPSHOT_THEN_DELETE or deletes_data(facts):
        return False
    waiting = next((one for one in facts.status.conditions if one.type == DELETING), None)
    began = facts.now if waiting is None else datetime.fromisoformat(waiting.last_transition_time)
    return facts.now - began < timedelta(seconds=STORED_S_MAX)


def is_overdue(facts: ClusterFacts) -> bool:
    """Return whether the deletion must finish now, even if some data remains."""
    if find_true(facts.status.conditions, LEFT) is not None:
        return True
    began, refusal = _began(facts), refused_step(facts)
    if refusal is not None:
        identity = deleted_identity(facts)
        if (
            refusal.namespace_ends
            or identity is None
            or not any(one.is_initialised for one in identity.members)
        ):
            # The pods that delete data cannot be created any more, or no member has ever run and there is no data.
            return True
        began = min(began, facts.owner.deleted_at or began)
    return facts.now - began >= timedelta(seconds=DELETION_S_MAX)


def plan_deletion(facts: ClusterFacts) -> list[Action]:
    """Choose the next actions; empty while an earlier step is in progress."""
    if FINALIZER not in facts.owner.finalizers:
        return []
    if awaits_backup(facts):
        return plan_closing(facts)
    if not deletes_data(facts):
        return [SetFinalizer(is_present=False, reason=Reason.DELETED)]
    facts = facts.with_learners()
    is_over = is_overdue(facts)
    reason = Reason.ABANDONED if is_over else Reason.DELETED
    actions: list[Action] = [
        DeleteObject(kind="StatefulSet", name=held.name, uid=held.uid, reason=reason)
        for _, held in sorted(facts.sets.items())
    ]
    if not is_over:
        if (actions or facts.pods) and facts.now - _began(facts) < timedelta(seconds=PODS_S_MAX):
            return actions
        if unwiped_members(facts):
            return actions + _wipes(facts)
    return [*actions, *_rest(facts, reason), SetFinalizer(is_present=False, reason=reason)]


def _rest(facts: ClusterFacts, reason: Reason) -> list[Action]:
    """Delete the remaining objects after the data. The record is last, since it identifies the cluster."""
    actions: list[Action] = [
        DeletePod(name=pod.name, uid=pod.uid, member=member, reason=reason)
        for member, pod in sorted(facts.wipes.items())
        if not pod.is_deleting
    ]
    if (identity := deleted_identity(facts)) is not None:
        actions += plan_release(facts, identity, reason)
    actions += [
        DeleteObject(kind="PersistentVolumeClaim", name=name, uid="", reason=reason) for name in facts.claims
    ]
    left = left_data(facts)
    if left is not None:
        actions.append(CreateObject(manifest=left_manifest(facts, left), reason=reason))
    if facts.has_credentials:
        actions.append(
            DeleteObject(kind="Secret", name=credentials_name(facts.owner.name), uid="", reason=reason)
        )
    actions += plan_copy_deletion(facts, identity, reason)
    if ("ConfigMap", members_name(facts.owner.name)) in facts.objects:
        actions.append(
            DeleteObject(kind="ConfigMap", name=members_name(facts.owner.name), uid="", reason=reason)
        )
    return actions


def _wipes(facts: ClusterFacts) -> list[Action]:
    identity = deleted_identity(facts)
    assert identity is not None, "members have one"  # noqa: S101  # a bug of ours
    machines = {machine.name for machine in facts.kube_nodes if machine.is_ready}
    return [
        CreateObject(manifest=wipe_pod(facts, identity, member), reason=Reason.DELETED)
        for member in identity.everyone
        if member.id not in facts.wipes and member.kube_node in machines
    ]


def _began(facts: ClusterFacts) -> datetime:
    """Return the time at which an operator first saw the deletion."""
    deleting = find_true(facts.status.conditions, DELETING)
    return facts.now if deleting is None else datetime.fromisoformat(deleting.last_transition_time)
