"""A secondary site: initial members without data, which wait to replace the cluster in `bootstrap.restore`.

1. With `prepareOnly`, the members only read the stores. They have nothing to lose, so each change replaces their pods
   at once. No archiver runs.
2. Without it, they get the options of an ordinary restore, which closes the primary.

Invariant: the second step waits until the site is ready, unless a person has declared the primary dead. Once taken, it
is recorded, and does not depend on the readiness any more.
"""

import math
from collections.abc import Iterator

from sequencer_operator.api.cluster import Restore
from sequencer_operator.api.cluster_status import SecondaryState
from sequencer_operator.plan.conditions import Claim, write_time
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.progress import Gap
from sequencer_operator.plan.secondary_facts import NO_EFFECT, NOT_READY, WAITS, MemberReport, StoreCheck


def must_wait(facts: ClusterFacts, identity: Identity, restore: Restore) -> bool:
    """Return whether founders without data wait, instead of restoring."""
    if restore.prepare_only:
        return True
    # fault: switchover-asks-nobody
    return identity.is_waiting and not restore.assume_dead and any(_obstacles(facts, identity))


def _wanted(facts: ClusterFacts) -> Restore | None:
    return None if facts.spec.bootstrap is None else facts.spec.bootstrap.restore


def _newest(facts: ClusterFacts) -> MemberReport | None:
    return max(facts.secondaries.values(), key=lambda one: one.position, default=None)


def _checks(facts: ClusterFacts) -> list[StoreCheck]:
    """Return for each store an obstacle of any member, or else the newest check."""
    checks = [check for _, one in sorted(facts.secondaries.items()) for check in one.stores]
    checks.sort(key=lambda one: (bool(one.obstacle), one.position))
    return sorted({one.store: one for one in checks}.values(), key=lambda one: one.store)


def _obstacles(facts: ClusterFacts, identity: Identity) -> Iterator[str]:
    for member in identity.members:
        if member.id not in facts.secondaries:
            pod = facts.pods.get(member.id)
            why = (
                "it has no pod" if pod is None else pod.trouble or pod.killed or "its pod does not answer yet"
            )
            yield f"Member {member.id} does not report: {why.rstrip('.')}."
    yield from (f"{one.store}: {one.obstacle}" for one in _checks(facts) if one.obstacle)
    newest, resources = _newest(facts), {one.logged_name: one for one in facts.waiting_services}
    versions = {} if newest is None else {one.name: one.version for one in newest.services}
    for name in sorted(versions.keys() - resources.keys()):
        yield (
            f"The primary runs service {name}, which has no resource here. Apply its manifest, or list it in "
            "bootstrap.restore.ignoreServices."
        )
    restore = _wanted(facts)
    for one in facts.waiting_services:
        is_ignored = restore is not None and (one.logged_name or one.name) in (restore.ignore_services or ())
        if not is_ignored and not (
            one.is_ready and versions.get(one.logged_name or "") in {None, one.version}
        ):
            yield f"{one.name} is not ready: see `kubectl describe statemachineservice {one.name}`."


def secondary_state(facts: ClusterFacts) -> SecondaryState | None:
    """Return the figures for the status; None until a member has read a store."""
    read = [
        (one.stored_until, one.checked_at) for one in _checks(facts) if one.stored_until and one.checked_at
    ]
    if not read:
        return None
    start_s = max((one.start_s for one in facts.waiting_services), default=0)
    return SecondaryState(
        stored_until=write_time(min(until for until, _ in read)),
        checked_at=write_time(min(at for _, at in read)),
        takeover_seconds=math.ceil(max(one.restore_s for one in _checks(facts))) + start_s,
    )


def secondary_claims(facts: ClusterFacts, identity: Identity) -> tuple[list[Claim], list[Gap]]:
    """Return the conditions `Ready`, `Available` and `Restored`, and the gaps."""
    why = " ".join(_obstacles(facts, identity))
    gaps = []
    if (restore := _wanted(facts)) is not None and not restore.prepare_only:
        text = (
            f"The switchover waits, and the primary stays open. {why} If the primary is lost, set "
            "bootstrap.restore.assumeDead to true, and list a lost store in skipStores."
        )
        ready = Claim("Ready", False, "SwitchoverWaits", text)
        gaps.append(Gap(ready.reason, text, needs_person=False))
    elif why:
        ready = Claim("Ready", False, NOT_READY, why)
    else:
        text = (
            "This site could replace its primary from each store alone, and all its services have "
            "passed a drill. status.secondary says what a failover would lose."
        )
        ready = Claim("Ready", True, WAITS, text)
    step = "To take over, set prepareOnly to false and replace to true in bootstrap.restore."
    return [ready, Claim("Available", False, WAITS, NO_EFFECT), Claim("Restored", False, WAITS, step)], gaps
