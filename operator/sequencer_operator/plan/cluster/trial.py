"""Keeps an image that not all members have had from a majority, and takes it back if the cluster has no quorum.

Without a quorum, `rollout` restarts nothing. If one member fails with a new image and another one loses its data, each
repair waits for the other. The operator then deletes the StatefulSet of the first one, and the next round creates it
with the recorded image. This rejects no image, since none can catch up without a quorum. The upgrade continues once all
members are healthy.

Invariant: the operator stops no member that a working majority may need. It acts only if a majority of the voters
answers, and has no leader that commits. Otherwise a condition leaves the step to a person.
"""

from collections.abc import Set
from datetime import datetime, timedelta

from sequencer_operator.api.cluster import UpgradeFailure
from sequencer_operator.api.cluster_status import RejectedImage
from sequencer_operator.plan.actions import Action, DeleteObject, Reason
from sequencer_operator.plan.cluster.causes import Cause
from sequencer_operator.plan.cluster.health import Health, is_failing, proved_leader
from sequencer_operator.plan.cluster.member_set import template_hash
from sequencer_operator.plan.facts import ClusterFacts, Identity, Member
from sequencer_operator.plan.times import parse_time


# fault: crash-loop-spreads-an-image
def may_try(
    facts: ClusterFacts, identity: Identity, health: Health, member: Member, repaired: Set[int]
) -> bool:
    """Return whether a broken pod may get the new image before its turn.

    Invariant: no pod gets an image that has diverged. While one voter has the image and is not healthy, a second one
    gets it only if no majority can run without it, and if both its failure and that trial have lasted for the member's
    time limit. Two such voters could outvote the comparison.

    Args:
        repaired: Members whose pods are replaced in the same round.
    """
    if judge_divergence(facts, identity, health) is not None:
        return False
    updated = {one for one, held in facts.sets.items() if held.image == facts.spec.image}
    trying = (updated | repaired) & health.voters - health.healthy
    if not member.is_initialised or not trying:
        return True
    able = {one for one in health.voters if one in repaired or not is_failing(facts, one)}
    if repaired & trying or len(able) >= health.quorum:
        return False
    pod, limit = facts.pods.get(member.id), timedelta(seconds=facts.spec.upgrade.member_timeout_seconds)
    failed_at = None if pod is None else pod.unready_at or pod.created_at
    return all(at is None or facts.now - at >= limit for at in (failed_at, _tried_at(facts, trying)))


def _tried_at(facts: ClusterFacts, members: Set[int]) -> datetime | None:
    """Return when the last of these members got its pod with the new image; None if none can get one."""

    def tried_at(member: int) -> datetime | None:
        pod, held = facts.pods.get(member), facts.sets[member]
        if pod is not None and pod.template == held.template:
            return pod.created_at
        return None if is_failing(facts, member) and (pod is None or pod.is_deleting) else facts.now

    return max(filter(None, map(tried_at, members)), default=None)


def judge_divergence(facts: ClusterFacts, identity: Identity, health: Health) -> RejectedImage | None:
    """Return the new image if the state of a member differs with it, or has differed.

    The status keeps this verdict, because a comparison needs a quorum and a member that runs the image. For the
    same reason, a change of `spec.restart` ends it only while a majority is healthy.
    """
    spec, known = facts.spec, facts.status.diverged
    if (
        known is not None
        and known.image == spec.image
        and (known.restart == spec.restart or not health.has_quorum)
    ):
        return known.model_copy(update={"restart": spec.restart})
    differing = (
        one.id
        for one in identity.members
        if health.causes.get(one.id) is Cause.STATE_DIFFERS
        and facts.pods[one.id].template == template_hash(spec, identity, one)
    )
    if (member := min(differing, default=None)) is None or identity.image in ("", spec.image):
        return None
    reason = f"Member {member} failed with it: {health.reasons[member]}."
    return RejectedImage(image=spec.image, restart=spec.restart, running=identity.image, reason=reason)


def divergence_to_record(facts: ClusterFacts, identity: Identity, health: Health) -> RejectedImage | None:
    """Return the verdict on the new image, or else on a former one that a member still has."""
    known, images = facts.status.diverged, {held.image for held in facts.sets.values()} - {facts.spec.image}
    former = known if known is not None and known.image in images else None
    return judge_divergence(facts, identity, health) or former


def plan_end_of_trial(facts: ClusterFacts, identity: Identity, health: Health) -> list[Action]:
    """Return one member to the recorded image, once its pod and the outage have lasted for the member's time limit."""
    member = _on_trial(facts, identity, health)
    lost = next((one for one in facts.status.conditions if one.type == "QuorumLost"), None)
    if member is None or lost is None or lost.status != "True" or proved_leader(facts) is not None:
        return []
    held, pod, upgrade = facts.sets[member], facts.pods.get(member), facts.spec.upgrade
    if held.image == facts.spec.image and upgrade.on_failure is not UpgradeFailure.RETURN:
        return []
    since = max(filter(None, (parse_time(lost.last_transition_time), pod.created_at if pod else None)))
    if facts.now - since < timedelta(seconds=upgrade.member_timeout_seconds):
        return []
    return [DeleteObject(kind="StatefulSet", name=held.name, uid=held.uid, reason=Reason.BROKEN)]


def trial_advice(facts: ClusterFacts, identity: Identity, health: Health) -> str:
    """Name the step that returns a member to the recorded image; empty if no image on trial can be the obstacle."""
    member = _on_trial(facts, identity, health)
    if member is None:
        return ""
    held = facts.sets[member]
    return (
        f"Member {member} runs {held.image}, which not all members have had. If it fails with that image, return it to "
        f"{identity.image}: `kubectl --namespace {facts.owner.namespace} delete statefulset {held.name}`. It keeps its "
        "data, and no message is acknowledged until it has restarted. If it has crashed with the old image too, set "
        "spec.image to a corrected one instead."
    )


def _on_trial(facts: ClusterFacts, identity: Identity, health: Health) -> int | None:
    """Return a running voter with another image than the recorded one; an unhealthy one first.

    If all running voters have the wanted image, none is returned: `may_try` has let each one try it before the next.
    """
    running = sorted(health.voters & facts.nodes.keys() & facts.sets.keys())
    others = [one for one in running if facts.sets[one].image != identity.image]
    images = {facts.sets[one].image for one in running}
    if not health.quorum_is_lost or len(running) < health.quorum or images == {facts.spec.image}:
        return None
    return min(others, key=lambda one: one in health.healthy, default=None)
