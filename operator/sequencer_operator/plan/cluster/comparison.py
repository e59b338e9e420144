"""Compares the state of a restarted or new member with that of the others, before the next member stops.

The leader appends a checkpoint, at which each member computes the digest of its ledger. A process reports only
checkpoints that it has received since its start. So an equal digest also proves that the member has the live log.
Members of the first release compute no digest, and as leaders append no checkpoint.
"""

from collections import Counter

from sequencer_operator.plan.cluster.causes import Ailment, Cause
from sequencer_operator.plan.cluster.member_set import template_hash
from sequencer_operator.plan.facts import ClusterFacts, Identity

_UNCOMPARED = Ailment(Cause.UNCOMPARED, "its state has not been compared with that of the others yet")
_UNDECIDED = Ailment(
    Cause.UNDECIDED, "the states of two new images differ, and no majority shows which one is right"
)
_WITH_CHECKPOINTS = 2
"""Members that support this cluster version compute digests."""


def why_unproved(facts: ClusterFacts, identity: Identity, member: int) -> Ailment | None:
    """Return why the state of a member that answers cannot be trusted; None if it can.

    Args:
        identity: Stands in for a record that somebody has deleted.
    """
    recorded = facts.identity or identity
    own = facts.nodes[member].checkpoint
    digests = _digests(facts, member)
    if own is None or len(digests) == 1:
        is_needed = any(_trusted(facts, recorded, one) is None for one in facts.nodes)
        is_due = _has_restarted(facts, recorded, member) or (
            own is None and (is_needed or _is_on_trial(facts, recorded, member))
        )
        return _UNCOMPARED if is_due and _can_compare(facts, member) else None
    if (trusted := _trusted(facts, recorded, member)) is None:
        return _UNDECIDED
    if own.digest == digests[trusted]:
        return None
    found = f"digest {own.digest} instead of {digests[trusted]} at position {own.end[1]}"
    return Ailment(Cause.STATE_DIFFERS, f"its state differs from that of the others: {found}")


def _digests(facts: ClusterFacts, member: int) -> dict[int, str]:
    """Return the digest of each member that reports the same checkpoint as this one."""
    own = facts.nodes[member].checkpoint
    return {
        node.id: node.checkpoint.digest
        for node in facts.nodes.values()
        if own is not None and node.checkpoint is not None and node.checkpoint.end == own.end
    }


def _trusted(facts: ClusterFacts, identity: Identity, member: int) -> int | None:
    """Return the member whose digest counts at the checkpoint of this one; None if nothing decides that.

    The majority decides. In a tie, the suspect has an image that has diverged before, or else a new image, or else has
    just restarted, or else is a follower. Of two new images, either may be the wrong one.
    """
    digests = _digests(facts, member)
    counts = Counter(digests.values())
    credit = {
        one: (counts[digest], not _has_diverged(facts, one), not _is_on_trial(facts, identity, one))
        for one, digest in digests.items()
    }
    best = [one for one in digests if credit[one] == max(credit.values())]
    images = {facts.sets[one].image for one in best if _is_on_trial(facts, identity, one)}
    if len(images) > 1 and len({digests[one] for one in best}) > 1:
        return None
    return max(
        best,
        key=lambda one: (not _has_restarted(facts, identity, one), facts.nodes[one].leader == one),
        default=member,
    )


def _has_diverged(facts: ClusterFacts, member: int) -> bool:
    held, diverged = facts.sets.get(member), facts.status.diverged
    return held is not None and diverged is not None and held.image == diverged.image


def _is_on_trial(facts: ClusterFacts, identity: Identity, member: int) -> bool:
    """Return whether a member runs an image that not all have had. Its operation may have ended before a comparison."""
    held, pod = facts.sets.get(member), facts.pods.get(member)
    if held is None or pod is None:
        return False
    return pod.template == held.template and identity.image not in ("", held.image)


def _has_restarted(facts: ClusterFacts, identity: Identity, member: int) -> bool:
    """Return whether the operation is at this member, and the member runs with its new template."""
    operation, pod = facts.status.operation, facts.pods.get(member)
    if operation is None or operation.member != member or pod is None:
        return False
    if operation.state == "Joining":
        # Its image may be the previous one.
        return True
    spec = facts.spec.model_copy(update={"image": operation.image or facts.spec.image})
    return any(
        one.id == member and not one.is_leaving and pod.template == template_hash(spec, identity, one)
        for one in identity.members
    )


def _can_compare(facts: ClusterFacts, member: int) -> bool:
    able = {node.id for node in facts.nodes.values() if node.supported_version >= _WITH_CHECKPOINTS}
    leader = facts.nodes[member].leader
    # A leader that does not answer in this round may be able as well.
    return member in able and len(able) > 1 and (leader in able or leader not in facts.nodes)
