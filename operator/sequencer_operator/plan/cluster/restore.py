"""The condition `Restored`, and the advice for a cluster that needs its backup."""

from collections.abc import Iterator

from sequencer_operator.api.cluster import Durability, Restore
from sequencer_operator.plan.cluster.causes import Cause
from sequencer_operator.plan.cluster.health import Health
from sequencer_operator.plan.cluster.identity import cluster_id_of, wanted_restore
from sequencer_operator.plan.cluster.objects import quorum
from sequencer_operator.plan.cluster.trial import trial_advice
from sequencer_operator.plan.conditions import Claim
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.names import members_name
from sequencer_operator.plan.steps import Step
from sequencer_operator.plan.wordings import code_of


def restore_claims(facts: ClusterFacts, identity: Identity, health: Health) -> Iterator[Claim]:
    """Say how far `bootstrap.restore` has come, what it waits for, or why it was not used."""
    restore = wanted_restore(facts)
    if restore is None:
        return
    source = None if identity.restore is None else identity.restore.cluster
    if source != restore.cluster and identity.cluster != cluster_id_of(facts.owner.uid):
        yield Claim(
            "Restored",
            False,
            "BootstrapUnused",
            f"Nothing was restored, because the data of cluster {identity.cluster} exists under this name, and the "
            "members continue with it. To restore that cluster, delete the resource, and apply it with this UUID in "
            f"bootstrap.restore.cluster. To restore {restore.cluster} instead, delete the resource and the ConfigMap "
            f"{members_name(facts.owner.name)}, and apply the resource with {identity.cluster} in "
            "bootstrap.ignoreClusters.",
        )
    elif health.is_formed:
        yield Claim("Restored", True, "Restored", f"The log continues that of cluster {restore.cluster}.")
    else:
        yield Claim("Restored", False, *_progress(facts, identity, health, restore))


def _waits(facts: ClusterFacts, member: int) -> bool:
    """Return whether a member waits for the replaced cluster, or has ended because that has not closed."""
    if (step := facts.restoring.get(member)) is not None:
        return step.is_waiting
    pod = facts.pods.get(member)
    return pod is not None and code_of(pod.trouble, pod.trouble_code) == "restore_unfinished"


def _progress(facts: ClusterFacts, identity: Identity, health: Health, restore: Restore) -> tuple[str, str]:
    pending = [one.id for one in identity.members if one.is_founder and not one.is_initialised]
    if any(_waits(facts, member) for member in pending):
        waits = f"The members wait for cluster {restore.cluster} to close"
        if restore.assume_dead:
            return "WaitingForOldCluster", f"{waits}, for 15 s at most."
        keep = Step(
            "To keep it instead, delete this resource, and run {command} for that cluster.", "backup activate"
        )
        return (
            "WaitingForOldCluster",
            f"{waits}, so that none of its messages is lost. If it runs, check its condition Archiving. If it is "
            f"dead, set bootstrap.restore.assumeDead to true. {keep.render()}",
        )
    steps = {**health.reasons, **{member: step.text for member, step in facts.restoring.items()}}
    said = "; ".join(f"member {member}: {steps.get(member, '').rstrip('.')}" for member in pending)
    ended = (facts.pods[one].trouble for one in pending if one in facts.pods and one not in facts.restoring)
    if any(trouble.startswith("CrashLoopBackOff") for trouble in ended):
        return (
            "Failed",
            f"The restore has failed, and is repeated; {said}. `kubectl logs --previous` has the whole message. You "
            "can change spec.backup, and skipStores in bootstrap.restore. For another point or ignoreServices, "
            "delete the resource, and apply it again.",
        )
    return "Restoring", f"The members restore cluster {restore.cluster}; {said}."


def _restore_advice(facts: ClusterFacts, identity: Identity) -> str:
    """Return the next step towards a restore. A restore is advised only once the stores have the survivors' log."""
    stored = 0 if facts.backup is None else facts.backup.position
    # A member that restarts without a leader no longer knows how much of its log is committed.
    ahead = " and ".join(f"member {one.id}" for _, one in sorted(facts.nodes.items()) if one.commit > stored)
    keep = f"Leave {ahead} running, since the stores can copy the log only from there"
    if facts.spec.backup is None:
        if not ahead:
            return "spec.backup is not set, so keep every disk that remains: it may have the last copy of the log."
        return f"{keep}. If the data of the others is lost for good, set spec.backup, and read this condition again."
    advice = (
        f"{keep}. Once they have it, this condition says how to restore; see also condition Archiving."
        if ahead
        else "If their data is lost for good, restore the backup: delete this resource, and apply it again with "
        f"bootstrap.restore set to {{cluster: {identity.cluster}, replace: true, assumeDead: true}}. Its services "
        "follow by themselves."
    )
    if facts.spec.replicas % 2 == 0 and facts.spec.log.durability is Durability.FSYNC:
        return (
            f"If half of the disks remain, set spec.salvage to {{cluster: {identity.cluster}}}, and follow condition "
            f"Salvaged: the backup lacks the last messages. If fewer remain: {advice}"
        )
    return advice


def quorum_advice(facts: ClusterFacts, identity: Identity, health: Health) -> tuple[str, str]:
    """Return the reason and the next steps for a cluster without a quorum."""
    restore = _restore_advice(facts, identity)
    lost = sorted(member for member in health.voters if health.causes.get(member) is Cause.DATA_LOST)
    # Nobody needs the data of a member that may have no vote.
    certain = health.voters - health.unsure
    # fault: lost-data-is-said-to-be-there
    if len(health.voters) - len(lost) < health.quorum and len(certain - set(lost)) < quorum(len(certain)):
        names = " and ".join(f"member {member}" for member in lost)
        return "DataLost", f"No quorum can form without the data of {names}. {restore}"
    if step := trial_advice(facts, identity, health):
        return "TooFewMembers", f"{step} Otherwise restore the Kubernetes nodes of these members. {restore}"
    return (
        "TooFewMembers",
        "Restore the Kubernetes nodes of these members, or fix the errors that their pods report. The operator "
        f"changes no running pod until the cluster has a quorum. {restore}",
    )
