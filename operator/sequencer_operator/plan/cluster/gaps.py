"""Compares the request in a cluster's resource with what its members run."""

from collections.abc import Iterator, Mapping
from typing import Final

from sequencer_operator.plan.cluster.health import Health, is_failing
from sequencer_operator.plan.cluster.loss import lacks_log, replaces_lost
from sequencer_operator.plan.cluster.rollout import is_outdated
from sequencer_operator.plan.cluster.volumes import MOVING
from sequencer_operator.plan.conditions import PLACED, Claim
from sequencer_operator.plan.facts import ClusterFacts, Identity, Member
from sequencer_operator.plan.progress import Gap

_DEAD_ENDS: Final = {"Rejected", "ImageFailed", "DiskLow", "NeedsOldRelease"}
"""Reasons of `UpgradeBlocked` that waiting does not end."""


def cluster_gaps(
    facts: ClusterFacts, identity: Identity, health: Health, claims: Mapping[str, Claim]
) -> Iterator[Gap]:
    """Yield the gaps of a cluster, the most important first.

    Args:
        facts: Result of `as_it_runs`.
        claims: Its conditions by type, with a `Ready` that describes the members as they run.
    """
    ready, quorum, blocked, placed = (
        claims[one] for one in ("Ready", "QuorumLost", "UpgradeBlocked", PLACED)
    )
    outdated = [one.id for one in identity.members if is_outdated(facts, identity, one)]
    current = [one for one in identity.members if one.id in health.reasons and one.id not in outdated]
    if quorum.holds and (quorum.reason == "DataLost" or any(is_failing(facts, one.id) for one in current)):
        yield Gap(quorum.reason, quorum.message)
    if blocked.holds:
        yield Gap(blocked.reason, blocked.message, needs_person=blocked.reason in _DEAD_ENDS)
    if not ready.holds and not placed.holds and placed.reason not in {"Replacing", MOVING}:
        yield Gap(placed.reason, placed.message)
    if any(_cannot_start(facts, identity, one) for one in current):
        yield Gap(ready.reason, ready.message)
    if outdated:
        text = f"These members do not match the resource yet: {', '.join(map(str, outdated))}."
        yield Gap("Outdated", text, needs_person=False)


def _cannot_start(facts: ClusterFacts, identity: Identity, member: Member) -> bool:
    """Return whether the pod of a member fails or is refused, and the operator will not replace that member."""
    pod, held = facts.pods.get(member.id), facts.sets.get(member.id)
    if member.is_leaving:
        return False
    if pod is None:
        return held is not None and bool(held.refused)
    is_replaced = lacks_log(pod) and replaces_lost(facts.spec, identity)
    return pod.fails and not pod.is_deleting and not is_replaced
