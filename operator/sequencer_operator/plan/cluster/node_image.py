"""Chooses the image of a cluster without `spec.image`.

1. The record of the members names the image that all of them ran last. The cluster keeps that image: after an upgrade
   of the operator, after the removal of `spec.image`, and when the resource is deleted and applied again. So the
   removal of `spec.image` during an upgrade takes the members back.
2. Until the first member has started, the cluster follows the operator's default. So a wrong default can be corrected.

Invariant: once a member has started, the operator's default has no effect on the cluster.
"""

from dataclasses import replace

from sequencer_operator.plan.cluster.health import judge_health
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
    """Return the identity with the image to record. A new one counts when all members are healthy with it.

    Invariant: a failed upgrade returns to the recorded image, so no image is recorded that a member has not proved.

    Args:
        facts: Result of `with_image`.
    """
    images = {held.image for held in facts.sets.values()}
    if not _has_started(facts, identity) or not (identity.image or images):
        return replace(identity, image=facts.spec.image)
    is_new = len(images) == 1 and identity.image not in images
    if is_new and (not identity.image or _all_run_it(facts, identity)):
        return replace(identity, image=images.pop())
    return identity


def _all_run_it(facts: ClusterFacts, identity: Identity) -> bool:
    """Return whether each member is healthy in a pod with the present template of its StatefulSet."""
    healthy = judge_health(facts, identity).healthy & facts.sets.keys() & facts.pods.keys()
    return all(
        one.id in healthy and facts.pods[one.id].template == facts.sets[one.id].template
        for one in identity.members
    )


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
