"""Plans the next actions for a cluster.

1. `deletion` plans the deletion of a resource. A paused resource gets no actions.
2. A new cluster waits for `search`. Its identity and its secrets are recorded before any object that depends on them.
3. All objects except pods are created or updated. These changes never stop a member.
4. Missing StatefulSets are created all at once, since the initial members wait for each other. From here on,
   the members need their certificate. A `salvage` takes the place of this step and of all later ones.
   The members of a `secondary` site need only step 7, and new pods after each change.
5. Members join and leave one at a time; see `membership`.
6. Pods are replaced in the order of `rollout`, or without a quorum by `trial`. A pod that has ended is deleted, so that
   its StatefulSet creates a new one.
7. Configurations that no pod uses any more are deleted, and certificates are renewed; see `tls`.
8. Members are compared, an upgrade is finalized, former stores are released, volumes grow, and the service for
   other hosts opens. A refusal ends a round, so these come last. A leader that hands over refuses orders: the
   comparison goes before a transfer, and the other orders wait for the next leader.
9. `learners` and `leader_zone` follow in a round without a step for the members.

Invariant: a plan may be interrupted after any action. Planning again from the state at that time leads to the same
result.
"""

from dataclasses import replace

from sequencer_operator.api.cluster import ClusterDeletionPolicy
from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.actions import (
    Action,
    ApplyObject,
    CompareMembers,
    CreateCredentials,
    DeleteObject,
    DeletePod,
    Reason,
    SetFinalizer,
    TransferLeadership,
)
from sequencer_operator.plan.cluster.backup import plan_backup
from sequencer_operator.plan.cluster.budget import plan_budget
from sequencer_operator.plan.cluster.causes import Cause
from sequencer_operator.plan.cluster.deletion import plan_deletion
from sequencer_operator.plan.cluster.external import plan_closing, plan_opening
from sequencer_operator.plan.cluster.finalization import plan_finalization
from sequencer_operator.plan.cluster.health import Health, judge_health, proved_leader
from sequencer_operator.plan.cluster.identity import found_identity, identity_manifest, learnt, with_ports
from sequencer_operator.plan.cluster.leader_zone import plan_leader
from sequencer_operator.plan.cluster.learners import (
    learner_templates,
    plan_learner_stops,
    plan_learners,
    reshape_learners,
)
from sequencer_operator.plan.cluster.member_set import member_set, template_hash
from sequencer_operator.plan.cluster.membership import may_run, plan_membership, proven_image, reshape
from sequencer_operator.plan.cluster.node_image import with_image, with_proved_image
from sequencer_operator.plan.cluster.objects import cluster_objects, credentials_manifest
from sequencer_operator.plan.cluster.operation import as_it_runs
from sequencer_operator.plan.cluster.preparation import PREPARING, plan_clean_up
from sequencer_operator.plan.cluster.record_copy import plan_copy
from sequencer_operator.plan.cluster.rollout import (
    is_outdated,
    lacks_identity,
    missing_configs,
    plan_rollout,
    replace_pod,
)
from sequencer_operator.plan.cluster.salvage import is_salvaging, plan_salvage, plan_salvage_end
from sequencer_operator.plan.cluster.search import plan_search, why_not_founded
from sequencer_operator.plan.cluster.storage import with_storage
from sequencer_operator.plan.cluster.stores import plan_stores
from sequencer_operator.plan.cluster.tls import lacks_certificates, plan_tls
from sequencer_operator.plan.cluster.trial import plan_end_of_trial
from sequencer_operator.plan.cluster.volumes import (
    plan_reservations,
    plan_retention,
    plan_volumes,
    reserved_size,
)
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.names import FINALIZER, PART_LABEL, config_name, covers, members_name
from sequencer_operator.plan.retries import plan_retries


def plan_cluster(facts: ClusterFacts) -> list[Action]:
    """Choose the next safe actions; empty if the cluster matches its resource, or no change is allowed now."""
    facts = with_storage(facts)
    found = found_identity(facts)
    facts = with_image(facts, None if isinstance(found, str) else found)
    if facts.owner.deleted_at is not None:
        return plan_deletion(facts)
    if facts.spec.paused:
        return []
    facts = as_it_runs(facts)
    actions = _finalizer(facts)
    if isinstance(found, str) or not facts.spec.image:
        return actions
    facts = with_ports(facts, found)
    identity = reshape_learners(facts, reshape(facts, with_proved_image(facts, learnt(facts, found))))
    if why_not_founded(facts, identity) is not None:
        # Without data, a finalizer would only delay a deletion.
        return plan_search(facts, identity)
    if not facts.has_credentials:
        manifest, keys = credentials_manifest(facts)
        actions.append(CreateCredentials(manifest=manifest, keys=keys, reason=Reason.MISSING))
    record = identity_manifest(facts, identity)
    retention, is_put_off = plan_retention(facts, identity), _is_retention_refused(facts, identity)
    actions += ([] if is_put_off else retention) + plan_copy(facts, identity, record)
    if not covers(facts.objects.get(("ConfigMap", members_name(facts.owner.name))), record):
        actions.append(
            ApplyObject(manifest=record, reason=Reason.MISSING if facts.identity is None else Reason.RECORDED)
        )
    actions += [
        _make(facts, manifest) for manifest in cluster_objects(facts) if not _is_there(facts, manifest)
    ]
    actions += plan_budget(facts, identity) + plan_reservations(facts, identity)
    actions += plan_closing(facts, identity) + plan_learner_stops(facts, identity)
    if lacks_certificates(facts):
        return actions + _ended_pods(facts) + plan_tls(facts, identity)
    templates = {template_hash(facts.spec, identity, member) for member in identity.members}
    health = judge_health(facts, identity)
    if is_salvaging(facts, identity, health):
        return actions + plan_salvage(facts, identity)
    actions += plan_salvage_end(facts)
    actions += missing_configs(facts, identity, templates) + _missing_sets(facts, identity, health)
    if not identity.is_waiting:
        actions += plan_backup(facts, identity)
    actions += plan_search(facts, identity)
    actions += plan_retries(facts.with_learners().sets.values(), facts.now)
    if _has_only_waited(facts, identity):
        return (
            actions
            + _at_once(facts, identity)
            + _unused(facts, identity, templates)
            + plan_tls(facts, identity)
        )
    steps = plan_membership(facts, identity, health) or plan_rollout(facts, identity, health)
    comparison = _comparison(facts, health)
    orders = comparison + plan_finalization(facts, identity, health) + plan_stores(facts)
    if any(isinstance(one, TransferLeadership) for one in steps):
        steps, orders = comparison + steps, []
    actions += steps or plan_end_of_trial(facts, identity, health) or _ended_pods(facts)
    operation = facts.status.operation
    if operation is None or operation.state not in PREPARING:
        actions += plan_clean_up(facts)
    actions += _unused(facts, identity, templates | learner_templates(facts, identity))
    actions += plan_tls(facts, identity)
    return (
        actions
        + orders
        + plan_volumes(facts, identity)
        + plan_opening(facts, identity)
        + ([] if steps else plan_learners(facts, identity) + plan_leader(facts, identity, health))
        + (retention if is_put_off else [])
    )


def _is_retention_refused(facts: ClusterFacts, identity: Identity) -> bool:
    """Return whether that refusal would stop all other work for a cluster that serves, such as its certificates."""
    refusal, has_formed = facts.writes.refusal, all(one.is_initialised for one in identity.founders)
    return has_formed and refusal is not None and refusal.kind == "PersistentVolume"


def _comparison(facts: ClusterFacts, health: Health) -> list[Action]:
    """Order the checkpoint that a member waits for. Until then, even the leader may count as unhealthy."""
    leader = proved_leader(facts)
    if leader is None or Cause.UNCOMPARED not in health.causes.values():
        return []
    return [CompareMembers(leader=leader.id, reason=Reason.CHANGED)]


# fault: secondary-keeps-its-old-pods
def _has_only_waited(facts: ClusterFacts, identity: Identity) -> bool:
    """Return whether the cluster is or was a secondary site, and no member has a log yet."""
    has_waited = identity.restore is not None and identity.restore.is_waiting is not None
    return has_waited and not facts.nodes and not any(one.is_initialised for one in identity.members)


def _at_once(facts: ClusterFacts, identity: Identity) -> list[Action]:
    """Replace the outdated pods of members without data, and delete the members that the resource no longer has."""
    known = {one.id for one in identity.members}
    left: list[Action] = [
        DeleteObject(kind="StatefulSet", name=held.name, uid=held.uid, reason=Reason.UNUSED)
        for member, held in sorted(facts.sets.items())
        if member not in known
    ]
    outdated = (
        []
        if lacks_identity(facts)
        else [one for one in identity.members if is_outdated(facts, identity, one)]
    )
    steps = [step for one in outdated for step in replace_pod(facts, identity, one, Reason.OUTDATED)]
    return left + (steps or _ended_pods(facts))


def _missing_sets(facts: ClusterFacts, identity: Identity, health: Health) -> list[Action]:
    """Create the StatefulSets. A replacement must not depend on an image that no member has run yet."""
    missing = [one for one in identity.members if one.id not in facts.sets and may_run(facts, one)]
    actions: list[Action] = []
    if (image := proven_image(facts, identity, health)) != facts.spec.image:
        facts = replace(facts, spec=facts.spec.model_copy(update={"image": image}))
        actions += missing_configs(
            facts, identity, {template_hash(facts.spec, identity, one) for one in missing}
        )
    for one in missing:
        manifest = member_set(facts.owner, facts.spec, identity, one, reserved_size(facts, identity, one))
        actions.append(ApplyObject(manifest=manifest, reason=Reason.MISSING))
    return actions


def _finalizer(facts: ClusterFacts) -> list[Action]:
    # A secondary site has no data to delete, and no log that a deletion could wait for.
    is_waiting = facts.identity is not None and facts.identity.is_waiting
    is_wanted = facts.spec.deletion_policy is not ClusterDeletionPolicy.RETAIN and not is_waiting
    if is_wanted == (FINALIZER in facts.owner.finalizers):
        return []
    return [SetFinalizer(is_present=is_wanted, reason=Reason.CHANGED)]


def _is_there(facts: ClusterFacts, manifest: JsonObject) -> bool:
    return covers(facts.objects.get((manifest["kind"], manifest["metadata"]["name"])), manifest)


def _make(facts: ClusterFacts, manifest: JsonObject) -> Action:
    is_new = (manifest["kind"], manifest["metadata"]["name"]) not in facts.objects
    return ApplyObject(manifest=manifest, reason=Reason.MISSING if is_new else Reason.CHANGED)


def _ended_pods(facts: ClusterFacts) -> list[Action]:
    """Delete refused and evicted pods: they run no container, but block the name of the next pod."""
    return [
        DeletePod(name=pod.name, uid=pod.uid, member=member, reason=Reason.BROKEN)
        for member, pod in sorted(facts.with_learners().pods.items())
        if pod.is_finished and not pod.is_deleting
    ]


def _unused(facts: ClusterFacts, identity: Identity, templates: set[str]) -> list[Action]:
    if any(is_outdated(facts, identity, member) for member in identity.members):
        return []
    used = {config_name(facts.owner.name, template) for template in templates}
    return [
        DeleteObject(kind=kind, name=name, uid=found["metadata"].get("uid", ""), reason=Reason.UNUSED)
        for (kind, name), found in sorted(facts.objects.items())
        if kind == "ConfigMap"
        and found["metadata"].get("labels", {}).get(PART_LABEL) == "config"
        and name not in used
    ]
