"""The versions of a service that should have replicas: the one that answers, and the one that may answer next.

Each version has a StatefulSet of its own. The functions here return the facts of one version, as if the resource named
that version, so the builders of objects need to know of only one.

Invariant: the log alone says which version answers. If that version has no StatefulSet, its image comes from the log.
So it does if its StatefulSet is left with an image that no pod could start.
"""

from dataclasses import replace
from typing import Final

from sequencer_operator.plan.service.images import LoggedImage, read_image
from sequencer_operator.plan.service.inputs import logged_spec
from sequencer_operator.plan.service.lanes import expected_arguments, gate_arguments, with_code
from sequencer_operator.plan.service_facts import Lane, OtherVersion, ServiceFacts

REPLICAS_MAX: Final = 64
"""Largest number of replicas of a version; the numbers of the next version begin behind them."""


def serving(facts: ServiceFacts) -> ServiceFacts | None:
    """Return the facts of the version whose replicas answer, or should; None if it or its image is unknown."""
    log = facts.log
    if log is None:
        return None
    logged = read_image(log.image)
    found = version_facts(facts, log.version, logged)
    if found is None:
        return None
    if found.set is None and logged is not None and not logged.is_of(found.spec):
        # The resource may name an image that has never passed. It gets its trial once this one runs.
        found = replace(found, spec=logged_spec(found, log.version, logged), pinned_image=logged.pinned)
    if log.version == facts.spec.version and facts.set is not None:
        # The user may have pushed a correction under the same tag.
        return replace(found, pinned_image="")
    return found


def version_facts(facts: ServiceFacts, version: int, logged: LoggedImage | None) -> ServiceFacts | None:
    """Return the facts of a version, with its code from the resource, else from its StatefulSet, else from the log.

    Args:
        logged: Image that the log names for this version. New pods get its digest if the names are equal.
    """
    other = next((one for one in facts.others if one.version == version), None)
    if other is not None:
        found = as_it_is(facts, other)
        if logged is not None and not logged.is_of(found.spec) and _cannot_start(other):
            found = replace(found, spec=logged_spec(found, version, logged))
    elif version == facts.spec.version:
        found = replace(facts, others=(), lane=facts.lane if facts.set else _free_lane(facts, version))
    elif logged is not None:
        spec = logged_spec(facts, version, logged)
        lane = _free_lane(facts, version)
        found = replace(facts, spec=spec, set=None, pods=(), lane=lane, others=())
    else:
        return None
    return replace(found, pinned_image=logged.pinned) if logged and logged.is_of(found.spec) else found


def _cannot_start(other: OtherVersion) -> bool:
    """Return whether all pods of a StatefulSet's template fail. One that only halts may have the only state."""
    pods = [pod for pod in other.pods if pod.template == other.set.template]
    return other.code is not None and bool(pods) and all(pod.trouble for pod in pods)


def as_it_is(facts: ServiceFacts, other: OtherVersion) -> ServiceFacts:
    """Return the facts of another version than that of the resource. Replicas and resources follow the resource."""
    if other.code is None:
        known = {"image": other.image, "entrypoints": list(other.entrypoints), "replicas": other.set.replicas}
        spec = facts.spec.model_copy(update={"version": other.version, **known})
    else:
        spec = with_code(facts.spec, other.code)
    return replace(
        facts,
        spec=spec,
        set=other.set,
        pods=other.pods,
        lane=other.lane,
        others=(),
        is_fixed=other.code is None,
    )


def requested(facts: ServiceFacts) -> ServiceFacts | None:
    """Return the facts of the version in the resource if it could follow the active one; otherwise None."""
    active, log, version = serving(facts), facts.log, facts.spec.version
    if active is None or log is None or version == log.version:
        return None
    own = version_facts(facts, version, None)
    assert own is not None  # noqa: S101  # the resource names its code
    if version < log.version:
        return as_rollback(own)
    canary = facts.spec.canary
    expected, gates = expected_arguments(canary.expected), gate_arguments(canary.gates)
    return replace(own, lane=replace(own.lane, expected=expected, gates=gates, start="standby"))


def as_rollback(older: ServiceFacts) -> ServiceFacts:
    """Return an older version as a standby. Neither differences nor other systems prevent a rollback."""
    lane = Lane(name=older.lane.name, first_replica=older.lane.first_replica, start="standby")
    return replace(older, lane=lane, is_fixed=False)


def _free_lane(facts: ServiceFacts, version: int) -> Lane:
    """Choose a name and numbers for replicas that no other version has."""
    lanes = [one.lane for one in facts.others] + ([] if facts.set is None else [facts.lane])
    if not lanes:
        return Lane()
    first = max(lane.first_replica for lane in lanes) + REPLICAS_MAX
    return Lane(name=f"{facts.owner.name}-v{version}", first_replica=first)
