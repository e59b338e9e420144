"""Chooses the image of a cluster without `spec.image`.

1. The record of the members names the image that all of them ran last. The cluster keeps that image: after an upgrade
   of the operator, after the removal of `spec.image`, and when the resource is deleted and applied again. So the
   removal of `spec.image` during an upgrade takes the members back.
2. Until the first member has started, the cluster follows the operator's default. So a wrong default can be corrected.

Invariant: once a member has started, the operator's default has no effect on the cluster.
"""

from dataclasses import replace

from sequencer_operator.plan.cluster.health import judge_health
from sequencer_operator.plan.cluster.preparation import is_preparing
from sequencer_operator.plan.cluster.rollout import is_outdated
from sequencer_operator.plan.cluster.trial import judge_divergence
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.names import members_name


def with_image(facts: ClusterFacts, identity: Identity | None) -> ClusterFacts:
    """Return the facts with `spec.image` filled in; it stays empty if no image is known."""
    if facts.spec.image or identity is None:
        return facts
    # Releases before 0.3.0 have recorded no image.
    image = identity.image or next((held.image for _, held in sorted(facts.sets.items())), "")
    if not image and identity.ancestor is not None:
        image = identity.ancestor.image
    if not _has_started(facts, identity):
        image = facts.default_image or image
    return replace(facts, spec=facts.spec.model_copy(update={"image": image}))


def with_proved_image(facts: ClusterFacts, identity: Identity) -> Identity:
    """Return the identity with the image to record. A new one counts once each member has been healthy with it.

    Invariant: a failed upgrade returns to the recorded image, so no image is recorded that a member has not proved.

    Args:
        facts: Result of `as_it_runs`.
    """
    images = {held.image for held in facts.sets.values()}
    if not _has_started(facts, identity) or not (identity.image or images):
        return replace(identity, image=facts.spec.image)
    if not identity.image:
        return replace(identity, image=images.pop()) if len(images) == 1 else identity
    operation = facts.status.operation
    is_upgrade = operation is not None and (operation.type, operation.image) == ("Upgrade", facts.spec.image)
    if is_upgrade and facts.spec.image != identity.image and not is_preparing(facts):
        identity = replace(identity, trial_image=facts.spec.image)
    proved = _members_with_proof(facts, identity)
    if images == {facts.spec.image} and proved == {one.id for one in identity.members}:
        identity, proved = replace(identity, image=facts.spec.image, trial_image=""), set()
    members = (
        replace(one, proved_image=facts.spec.image if one.id in proved else "") for one in identity.members
    )
    return replace(identity, members=tuple(members))


def _members_with_proof(facts: ClusterFacts, identity: Identity) -> set[int]:
    """Return the members that have the new image, and have been healthy since they got it."""
    if facts.spec.image == identity.image:
        return set()
    health = judge_health(facts, identity)
    if judge_divergence(facts, identity, health) is not None:
        return set()
    return {
        one.id
        for one in identity.members
        if (held := facts.sets.get(one.id)) is not None
        and held.image == facts.spec.image
        and (
            one.proved_image == held.image
            or (one.id in health.healthy and not is_outdated(facts, identity, one))
        )
    }


def why_no_image(facts: ClusterFacts, identity: Identity) -> str:
    """Explain why `with_image` has found no image, with the next step."""
    if _has_started(facts, identity):
        return (
            f"This cluster has data of an earlier resource, and ConfigMap {members_name(facts.owner.name)} does not "
            "say which image has written it. Set spec.image to that image."
        )
    return "The operator has no default image. Set spec.image, or set nodeImage in the operator's chart."


def _has_started(facts: ClusterFacts, identity: Identity) -> bool:
    """Return whether a member has ever started. A restore continues the cluster of the same name."""
    return (
        identity.ancestor is not None
        or any(member.is_initialised for member in identity.members)
        or any(pod.image_id for pod in facts.pods.values())
        or bool(facts.nodes)
    )
