"""Announces the services and readers in `spec.startsWith`, so that none of them misses a message of another.

Invariant: the first StatefulSet of a resource with `startsWith` is created only after the leader has committed the
announcement, in the same round. The status of the leader would not prove the commit. Names that the log knows stay as
they are, so each resource of a deployment announces all names, and the first one decides the position.

A resource that has run announces nothing more: its list may name a reader that was deleted since.
"""

from sequencer_operator.api.service import ServiceKind
from sequencer_operator.plan.actions import Action, LogOrder, Reason
from sequencer_operator.plan.conditions import Claim
from sequencer_operator.plan.log_facts import VERSION_WITH_READERS
from sequencer_operator.plan.permissions import logged_name, reader_name
from sequencer_operator.plan.service_facts import ServiceFacts
from sequencer_operator.plan.steps import Step


def _is_due(facts: ServiceFacts) -> bool:
    has_run = facts.log is not None or (facts.reader is not None and facts.reader.has_run)
    return facts.spec.starts_with is not None and facts.set is None and not facts.others and not has_run


# fault: pods-start-before-the-announcement
def awaits_announcement(facts: ServiceFacts) -> bool:
    """Return whether no pod may be created, because no leader could take the announcement."""
    return _is_due(facts) and (facts.leader is None or facts.cluster_version < VERSION_WITH_READERS)


def plan_announcement(facts: ServiceFacts) -> list[Action]:
    """Announce the names in the list, and that of the resource itself."""
    spec, together = facts.spec, facts.spec.starts_with
    if together is None or facts.leader is None or not _is_due(facts):
        return []
    services, readers = set(together.services), set(together.readers)
    if spec.kind is ServiceKind.READER:
        readers.add(reader_name(facts.owner.name, spec))
    elif spec.kind is ServiceKind.MACHINE and isinstance(own := logged_name(facts.owner.name, spec), str):
        services.add(own)
    if not services and not readers:
        return []
    body = {"services": sorted(services), "readers": sorted(readers)}
    return [LogOrder(leader=facts.leader, path="/v1/expect", body=body, reason=Reason.MISSING)]


def announcement_outage(facts: ServiceFacts) -> dict[str, Claim]:
    """Return the conditions of a resource that waits for its announcement, by type."""
    if facts.identity is None or not awaits_announcement(facts):
        return {}
    ref = facts.spec.cluster_ref
    if facts.leader is None:
        reason = "NoLeader"
        why = (
            f"No leader of SequencerCluster {ref} answers the operator yet: see `kubectl describe seq {ref}`."
        )
    else:
        reason, why = "NotFinalized", f"That needs {finalization_advice(facts)} Or remove the field."
    text = f"No pod starts before the names in spec.startsWith are announced. {why}"
    return {name: Claim(name, False, reason, text) for name in ("Ready", "Available")}


def finalization_advice(facts: ServiceFacts) -> str:
    """Return the end of a sentence about a cluster whose version is too low, and the next step."""
    ref = facts.spec.cluster_ref
    step = Step("wait for the finalization, or run {command}.", "finalize")
    return (
        f"cluster version {VERSION_WITH_READERS}, and SequencerCluster {ref} has {facts.cluster_version}. Once all "
        f"members run release 0.3.0 or later, {step.render(facts.place)}"
    )
