"""Facts of the service `till` with several versions, for tests of the operator's plans."""

from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from sequencer_operator.api.common import Condition, JsonObject
from sequencer_operator.api.service import (
    StateMachineServiceSpec,
    StateMachineServiceStatus,
)
from sequencer_operator.plan import judge_service, plan_service
from sequencer_operator.plan.actions import ServiceOrder
from sequencer_operator.plan.facts import Identity, Owner, PodFacts, SetFacts
from sequencer_operator.plan.log_facts import CanaryFacts, LoggedService, VerdictFacts
from sequencer_operator.plan.names import APPROVE_ANNOTATION
from sequencer_operator.plan.service.lanes import version_of
from sequencer_operator.plan.service.stateful_set import service_set
from sequencer_operator.plan.service.versions import requested
from sequencer_operator.plan.service_facts import Lane, OtherVersion, ServiceFacts

OLD: dict[str, Any] = {"cluster_ref": "main", "image": "bank:1", "entrypoints": ["bank:Till"], "version": 1}
NEW: dict[str, Any] = {**OLD, "image": "bank:2", "version": 2}
GOOD = CanaryFacts(compared=12345, different=0, expected=7, difference="")
LOG = LoggedService(id=9, name="till", version=1, epoch=1, newest_epoch=1)


def facts_of(spec: dict[str, Any], **more: Any) -> ServiceFacts:  # fields of a dataclass
    """Return the facts of a resource with this spec."""
    return ServiceFacts(
        owner=Owner(kind="StateMachineService", name="till", namespace="bank", uid="u", generation=1),
        spec=StateMachineServiceSpec(**spec),
        status=StateMachineServiceStatus(),
        now=datetime(2026, 1, 1, tzinfo=UTC),
        identity=Identity(cluster="c", members=()),
        **more,
    )


def pods_of(built: JsonObject) -> tuple[PodFacts, ...]:
    """Return ready pods, as Kubernetes names them."""
    spec, name = built["spec"], built["metadata"]["name"]
    first = spec.get("ordinals", {}).get("start", 0)
    template = next(iter(built["metadata"]["annotations"].values()))
    names = [f"{name}-{first + number}" for number in range(spec["replicas"])]
    return tuple(
        PodFacts(name=one, uid=one, template=template, is_ready=True, has_started=True) for one in names
    )


def set_of(built: JsonObject) -> SetFacts:
    """Return the facts of a StatefulSet."""
    template = next(iter(built["metadata"]["annotations"].values()))
    return SetFacts(
        name=built["metadata"]["name"], uid="s", template=template, replicas=built["spec"]["replicas"]
    )


def old_version() -> OtherVersion:
    """Return version 1."""
    built = service_set(facts_of(OLD))
    found = version_of(built)
    assert found == (1, "bank:1", ("bank:Till",))
    return OtherVersion(
        version=1,
        lane=Lane(),
        image="bank:1",
        entrypoints=("bank:Till",),
        set=set_of(built),
        pods=pods_of(built),
    )


def next_lane(spec: StateMachineServiceSpec, active: OtherVersion) -> Lane:
    """Return the lane that the operator chooses for a new version."""
    facts = facts_of(OLD, others=(active,), log=replace(LOG, version=active.version), leader=2)
    trial = requested(replace(facts, spec=spec))
    assert trial is not None
    return trial.lane


def beginning(**spec: Any) -> ServiceFacts:  # fields of a dataclass
    """Return the facts just after a change of the version."""
    old = old_version()
    facts = facts_of({**NEW, **spec}, others=(old,), log=LOG, leader=2)
    return replace(facts, lane=next_lane(facts.spec, old))


def trying(report=GOOD, unmet=(), is_blocked=False, **spec):
    """Return the facts while the new version runs beside the active one, with the leader's verdict."""
    facts = beginning(**spec)
    built = service_set(facts)
    objects = {("StatefulSet", "till-v2"): built, ("StatefulSet", "till"): service_set(facts_of(OLD))}
    reports, codes = (report,) * 2 if report else (), ("not_comparing",) * len(unmet)
    verdict = VerdictFacts(
        version=2, epoch=1, unmet=unmet, codes=codes, is_blocked=is_blocked, reports=reports
    )
    return replace(facts, set=set_of(built), pods=pods_of(built), objects=objects, verdict=verdict)


def switches(facts: ServiceFacts) -> list[ServiceOrder]:
    """Return the switches of the next plan."""
    return [one for one in plan_service(facts) if isinstance(one, ServiceOrder) and one.route == "switch"]


def approved(facts: ServiceFacts) -> ServiceFacts:
    """Approve the new version."""
    canary = judge_service(facts).canary
    assert canary is not None
    return replace(facts, owner=replace(facts.owner, annotations={APPROVE_ANNOTATION: canary.id}))


def running(*versions: int) -> dict[int, OtherVersion]:
    """Return versions with ready replicas, each of which continues the one before."""
    found: dict[int, OtherVersion] = {}
    before = None
    for version in versions:
        facts = facts_of({**OLD, "image": f"bank:{version}", "version": version})
        lane = Lane() if before is None else next_lane(facts.spec, before)
        built = service_set(replace(facts, lane=lane))
        before = found[version] = OtherVersion(
            version=version,
            lane=lane,
            image=facts.spec.image,
            entrypoints=("bank:Till",),
            set=set_of(built),
            pods=pods_of(built),
        )
    return found


def among(version: int, *sets: OtherVersion, log: LoggedService) -> ServiceFacts:
    """Return the facts of a resource that names `version`, while these versions have StatefulSets."""
    others = tuple(one for one in sets if one.version != version)
    facts = facts_of(
        {**OLD, "image": f"bank:{version}", "version": version}, others=others, log=log, leader=2
    )
    own = next((one for one in sets if one.version == version), None)
    if own is None:
        return facts
    return replace(facts, set=own.set, pods=own.pods, lane=own.lane)


def condition(facts: ServiceFacts, name: str) -> Condition:
    """Return one condition of the status."""
    return next(one for one in judge_service(facts).conditions if one.type == name)
