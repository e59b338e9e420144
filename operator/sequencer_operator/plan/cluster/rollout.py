"""Replaces the pods of members in a safe order: a majority never depends on a pod that is being replaced.

An upgrade to another image is prepared first; see `preparation`.

1. A pod that cannot recover by itself (it has ended, or its image or configuration is wrong) is replaced at once if its
   template is outdated. This stops no running member. `trial.may_try` says whether it gets a new image.
2. Otherwise one pod is replaced at a time, and only while all other members are healthy: first the followers, by id,
   then the leader, which transfers its leadership before. If the transfer takes longer than `TRANSFER_S_MAX`, the pod
   is deleted anyway: the leader hands over as it stops, and the other members form a quorum.
3. While a member is unhealthy, no other member is restarted, unless both fail with an abandoned image beside a healthy
   majority. While quorum is lost, no running member is restarted, unless it cannot find the others because their
   addresses have changed.
4. No pod is replaced while the service account or the priority class is missing.

To replace a pod, the operator applies the new template to its StatefulSet, and then deletes the pod by its uid. A pod
that restarts before its turn, after a drain or a crash, has the old template.
"""

from dataclasses import replace
from datetime import timedelta

from sequencer_operator.plan.actions import (
    Action,
    ApplyObject,
    CreateObject,
    DeletePod,
    Reason,
    TransferLeadership,
)
from sequencer_operator.plan.cluster.health import Health, misses_address
from sequencer_operator.plan.cluster.loss import is_node_deleted, kube_node_of, why_lost
from sequencer_operator.plan.cluster.member_set import member_set, template_hash
from sequencer_operator.plan.cluster.objects import config_manifest, quorum
from sequencer_operator.plan.cluster.placement import preferred_leaders
from sequencer_operator.plan.cluster.preparation import is_preparing, plan_preparation
from sequencer_operator.plan.cluster.trial import judge_divergence, may_try
from sequencer_operator.plan.facts import ClusterFacts, Identity, Member
from sequencer_operator.plan.names import config_name
from sequencer_operator.plan.references import find_missing, pod_references
from sequencer_operator.plan.times import parse_time
from sequencer_operator.plan.wordings import Wording

TRANSFER_S_MAX = 20.0


def plan_rollout(facts: ClusterFacts, identity: Identity, health: Health) -> list[Action]:
    """Choose the next actions; empty if all pods are up to date, or no pod may be replaced now."""
    if lacks_identity(facts):
        return []
    if undone := _undo_interrupted(facts, identity, health):
        return undone
    is_early = is_preparing(facts)
    actions: list[Action] = []
    repaired: set[int] = set()
    for member in identity.members:
        if not is_outdated(facts, identity, member):
            continue
        if not is_broken(facts, member) and not _is_stranded(facts, identity, member):
            continue
        pod, machine = facts.pods.get(member.id), kube_node_of(facts, member)
        if pod is not None and not pod.kube_node and machine is not None and not machine.is_schedulable:
            # No template ends a drain, and the member would get an image before its turn.
            continue
        if is_early and (pod is None or not (pod.kube_node or member.is_initialised)):
            # Its StatefulSet creates a pod with the old template again, or a new member only waits for its node.
            continue
        if repair := _repair(
            facts, identity, member, is_free=may_try(facts, identity, health, member, repaired)
        ):
            actions += repair
            repaired.add(member.id)
    if actions:
        return actions
    if is_early:
        return plan_preparation(facts, identity)
    member_id = next_to_restart(facts, identity, health)
    if member_id is None:
        return []
    if member_id == health.leader and facts.spec.replicas > 1 and not _has_waited(facts, member_id):
        others = health.successors(member_id)
        target = min(others & preferred_leaders(facts, identity) or others)
        return [TransferLeadership(leader=member_id, to=target, reason=Reason.OUTDATED)]
    member = next(one for one in identity.members if one.id == member_id)
    return replace_pod(facts, identity, member, Reason.OUTDATED)


def next_to_restart(facts: ClusterFacts, identity: Identity, health: Health) -> int | None:
    """Return the member to restart next; None if no member may be restarted now."""
    outdated = [member.id for member in identity.members if is_outdated(facts, identity, member)]
    if judge_divergence(facts, identity, health) is not None:
        outdated = [one for one in outdated if facts.sets[one].image == facts.spec.image]
    # An unhealthy member goes first, since the new template may repair it. The leader goes last.
    order = sorted(outdated, key=lambda one: (one in health.healthy, one == health.leader, one))
    if lacks_identity(facts):
        return None
    if any(is_node_deleted(facts, one) for one in identity.members):
        # Its member may still be healthy, but Kubernetes ends the pod at any moment.
        return None
    abandoned = {one for one in outdated if facts.sets[one].image not in (facts.spec.image, identity.image)}
    if health.has_quorum and health.reasons and health.reasons.keys() <= abandoned:
        # Each would wait for the others, and the majority needs none of them.
        return order[0]
    for member in order:
        if health.is_safe_without(member):
            return member
        if facts.spec.replicas == len(identity.members) == 1 and health.healthy:
            # A single member cannot be restarted without an interruption. One with a successor need not be.
            return member
    return None


def is_outdated(facts: ClusterFacts, identity: Identity, member: Member) -> bool:
    """Return whether a member's pod, or the template for its next pod, is outdated."""
    pod, held = facts.pods.get(member.id), facts.sets.get(member.id)
    if held is None:
        return False
    wanted = template_hash(facts.spec, identity, member)
    return held.template != wanted or (pod is not None and pod.template != wanted)


def is_broken(facts: ClusterFacts, member: Member) -> bool:
    """Return whether a member's pod is gone or cannot recover by itself."""
    pod = facts.pods.get(member.id)
    if pod is None:
        return True
    lacks_config = (
        not pod.is_ready and ("ConfigMap", config_name(facts.owner.name, pod.template)) not in facts.objects
    )
    return (pod.is_finished or bool(pod.trouble) or lacks_config) and member.id not in facts.nodes


def lacks_identity(facts: ClusterFacts) -> bool:
    """Return whether Kubernetes would refuse a new pod, for lack of its service account or priority class."""
    return bool(find_missing(facts.references, pod_references(facts.spec.pod)))


def _undo_interrupted(facts: ClusterFacts, identity: Identity, health: Health) -> list[Action]:
    """Take a new image out of a StatefulSet whose pod was not deleted, if it is no longer that member's turn.

    Invariant: an operator that ends between the two writes of `replace_pod` lets no second member try the image.
    """
    others = health.healthy - {next_to_restart(facts, identity, health)}
    old = replace(facts, spec=facts.spec.model_copy(update={"image": identity.image}))
    for member in identity.members:
        held = facts.sets.get(member.id)
        if held is None or member.id not in others or facts.pods[member.id].template == held.template:
            continue
        if identity.image and held.image not in ("", identity.image, member.proved_image):
            manifest = member_set(facts.owner, old.spec, identity, member, held.claim_size)
            undo = ApplyObject(manifest=manifest, reason=Reason.OUTDATED)
            return missing_configs(old, identity, {template_hash(old.spec, identity, member)}) or [undo]
    return []


def missing_configs(facts: ClusterFacts, identity: Identity, templates: set[str]) -> list[Action]:
    """Create the ConfigMap of each template that has none."""
    return [
        CreateObject(manifest=config_manifest(facts, identity, template), reason=Reason.MISSING)
        for template in sorted(templates)
        if ("ConfigMap", config_name(facts.owner.name, template)) not in facts.objects
    ]


def _repair(facts: ClusterFacts, identity: Identity, member: Member, *, is_free: bool) -> list[Action]:
    """Replace a pod before its turn. It gets an image on trial only if nothing else can repair it.

    Invariant: a new address, a lost disk, a missing ConfigMap or Secret, or a pod that is deleted or not scheduled
    gives no member such an image, which could reach a majority before any comparison.
    """
    pod, held = facts.pods.get(member.id), facts.sets[member.id]
    if held.image and facts.spec.image not in (held.image, identity.image):
        same = replace(facts, spec=facts.spec.model_copy(update={"image": held.image}))
        if missing := missing_configs(same, identity, {template_hash(same.spec, identity, member)}):
            return missing
        if is_outdated(same, identity, member):
            return replace_pod(same, identity, member, Reason.BROKEN)
        is_untried = not held.refused if pod is None else pod.is_deleting or not pod.kube_node
        if pod is not None and held.image == identity.image:
            # With an image that has never run, Kubernetes gives this reason also for a wrong user.
            is_untried |= Wording.OBJECT_MISSING.is_in(pod.trouble)
        if is_untried or not is_broken(facts, member) or why_lost(facts, member):
            return []
        if not is_free:
            # The kubelet restarts a container, but no pod that has ended.
            has_ended = pod is not None and pod.is_finished
            return replace_pod(same, identity, member, Reason.BROKEN) if has_ended else []
    return replace_pod(facts, identity, member, Reason.BROKEN)


def _is_stranded(facts: ClusterFacts, identity: Identity, member: Member) -> bool:
    """Return whether a member has former addresses of the others, and a majority runs without finding a leader."""
    is_leaderless = all(node.leader is None for node in facts.nodes.values())
    has_majority = len(facts.nodes) >= quorum(len(identity.members))
    return (
        is_leaderless
        and has_majority
        and any(misses_address(facts, member.id, one) for one in identity.members)
    )


def _has_waited(facts: ClusterFacts, member: int) -> bool:
    operation = facts.status.operation
    if operation is None or operation.member != member:
        return False
    return facts.now - parse_time(operation.started_at) > timedelta(seconds=TRANSFER_S_MAX)


def replace_pod(facts: ClusterFacts, identity: Identity, member: Member, reason: Reason) -> list[Action]:
    """Give the StatefulSet of a member the current template, and delete its pod."""
    actions: list[Action] = []
    if facts.sets[member.id].template != template_hash(facts.spec, identity, member):
        manifest = member_set(facts.owner, facts.spec, identity, member, facts.sets[member.id].claim_size)
        actions.append(ApplyObject(manifest=manifest, reason=reason))
    pod = facts.pods.get(member.id)
    if pod is not None and not pod.is_deleting:
        actions.append(DeletePod(name=pod.name, uid=pod.uid, member=member.id, reason=reason))
    return actions
