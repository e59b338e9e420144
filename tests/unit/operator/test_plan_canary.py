"""The operator's plans for a new version of a service: facts of each stage, and the resulting steps and status.

Kubernetes, the log and the replicas are modelled with plain values. Checked: the order of steps, that nothing is
promoted without the conditions and the approval, and that a repeated round repeats no switch.
"""

from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest
from sequencer_operator.api.cluster import Backup
from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.service import (
    Approval,
    Canary,
    ExpectedDifference,
    StateMachineServiceSpec,
    StateMachineServiceStatus,
)
from sequencer_operator.plan import judge_service, plan_service
from sequencer_operator.plan.actions import ApplyObject, DeleteObject, SwitchVersion
from sequencer_operator.plan.facts import (
    CanaryFacts,
    Identity,
    Lane,
    LoggedService,
    NewerSchema,
    OtherVersion,
    Owner,
    PodFacts,
    ServiceFacts,
    SetFacts,
)
from sequencer_operator.plan.names import APPROVE_ANNOTATION, RETURN_ANNOTATION
from sequencer_operator.plan.service_set import service_set, service_template_hash
from sequencer_operator.plan.versions import expected_arguments, next_lane, read_lane, version_of

OLD: dict[str, Any] = {"cluster_ref": "main", "image": "bank:1", "entrypoints": ["bank:Till"], "version": 1}
NEW: dict[str, Any] = {**OLD, "image": "bank:2", "version": 2}
GOOD = CanaryFacts(state="comparing", compared=12345, different=0, expected=7, unmet=(), difference="")
LOG = LoggedService(id=9, name="till", version=1, run_by=None, epoch=1, newest_epoch=1)


def facts_of(spec: dict[str, Any], **more: Any) -> ServiceFacts:  # fields of a dataclass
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
    template = next(iter(built["metadata"]["annotations"].values()))
    return SetFacts(
        name=built["metadata"]["name"], uid="s", template=template, replicas=built["spec"]["replicas"]
    )


def old_version() -> OtherVersion:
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


def beginning(**spec: Any) -> ServiceFacts:  # fields of a dataclass
    """Return the facts just after a change of the version."""
    old = old_version()
    facts = facts_of({**NEW, **spec}, others=(old,), log=LOG, leader=2)
    return replace(facts, lane=next_lane("till", facts.spec, old))


def trying(report: CanaryFacts | None = GOOD, **spec: Any) -> ServiceFacts:  # fields of a dataclass
    """Return the facts while the new version runs beside the active one."""
    facts = beginning(**spec)
    built = service_set(facts)
    objects = {("StatefulSet", "till-v2"): built, ("StatefulSet", "till"): service_set(facts_of(OLD))}
    return replace(facts, set=set_of(built), pods=pods_of(built), objects=objects, reports=(report,) * 2)


def switches(facts: ServiceFacts) -> list[SwitchVersion]:
    return [action for action in plan_service(facts) if isinstance(action, SwitchVersion)]


def approved(facts: ServiceFacts) -> ServiceFacts:
    canary = judge_service(facts).canary
    assert canary is not None
    return replace(facts, owner=replace(facts.owner, annotations={APPROVE_ANNOTATION: canary.id}))


def test_a_changed_version_starts_beside_the_active_one_with_its_code() -> None:
    facts = beginning()
    (built,) = (
        action.manifest
        for action in plan_service(facts)
        if isinstance(action, ApplyObject) and action.manifest["kind"] == "StatefulSet"
    )
    assert (built["metadata"]["name"], built["spec"]["ordinals"]) == ("till-v2", {"start": 64})
    pod = built["spec"]["template"]["spec"]
    command = pod["containers"][0]["command"]
    assert command[command.index("--previous") + 1] == "1=/previous/1 bank:Till"
    assert [one["image"] for one in pod["initContainers"]] == ["bank:1"]
    assert version_of(built) == (2, "bank:2", ("bank:Till",))
    assert read_lane(built, "till") == facts.lane
    status = judge_service(facts)
    assert (status.phase, status.ready) == ("Ready", "2/2"), "the active version still answers"


def test_a_third_version_gets_the_code_of_both_before_it() -> None:
    second = service_set(beginning())
    other = OtherVersion(
        version=2,
        lane=read_lane(second, "till"),
        image="bank:2",
        entrypoints=("bank:Till",),
        set=set_of(second),
        pods=pods_of(second),
    )
    lane = next_lane("till", StateMachineServiceSpec(**{**NEW, "version": 3}), other)
    assert (lane.first_replica, [one.version for one in lane.previous]) == (128, [1, 2])


@pytest.mark.parametrize(
    ("report", "phase", "reason"),
    [
        (None, "Starting", "till-v2-64: it does not answer yet"),
        (replace(GOOD, unmet=("it lags",)), "Comparing", "till-v2-64: it lags"),
        (replace(GOOD, state="failed", unmet=("KeyError",)), "Failed", "till-v2-64: KeyError"),
    ],
)
def test_unmet_conditions_are_shown_and_prevent_the_promotion(
    report: CanaryFacts | None, phase: str, reason: str
) -> None:
    facts = approved(trying(report, canary=Canary(approval=Approval.AUTOMATIC)))
    status = judge_service(facts)
    assert status.canary is not None
    assert (status.canary.phase, status.canary.unmet[0]) == (phase, reason)
    (condition,) = (one for one in status.conditions if one.type == "Canary")
    assert (condition.status, reason in condition.message) == ("False", True)
    assert switches(facts) == []


def test_a_good_version_waits_for_the_approval_of_exactly_this_canary() -> None:
    facts = trying()
    status = judge_service(facts)
    assert status.canary is not None
    assert (status.canary.phase, status.canary.compared) == ("AwaitingApproval", 12000)
    assert switches(facts) == []
    (switch,) = switches(approved(facts))
    assert (switch.service, switch.version, switch.run_by, switch.epoch, switch.leader) == (9, 2, None, 1, 2)
    changed = approved(facts)
    changed = replace(changed, spec=changed.spec.model_copy(update={"image": "bank:3"}))
    assert switches(changed) == [], "another image is another canary"


def test_behind_the_promotion_the_old_version_is_deleted_and_nothing_is_switched_again() -> None:
    facts = approved(trying())
    # The new epoch is announced, but the old version has not sent its last output.
    pending = replace(facts, log=replace(LOG, newest_epoch=2))
    assert [switch.epoch for switch in switches(pending)] == [2], (
        "the leader refuses it while the switch is pending"
    )
    done = replace(facts, log=replace(LOG, version=2, epoch=2, newest_epoch=2))
    assert switches(done) == []
    failed = replace(GOOD, state="failed", unmet=("KeyError",))
    waiting = done
    for reports in ((GOOD, GOOD), (None, replace(GOOD, state="active")), (failed, failed)):
        waiting = replace(done, reports=reports)
        assert not [action for action in plan_service(waiting) if isinstance(action, DeleteObject)]
    (condition,) = (one for one in judge_service(waiting).conditions if one.type == "Canary")
    assert (condition.reason, "take-over till" in condition.message) == ("PromotionFailed", True)
    done = replace(done, reports=(replace(GOOD, state="active"),) * 2)
    deleted = [action.name for action in plan_service(done) if isinstance(action, DeleteObject)]
    assert deleted == ["till"]
    settled = replace(done, others=(), log=None, leader=None, status=judge_service(done))
    settled = replace(settled, objects={("StatefulSet", "till-v2"): facts.objects["StatefulSet", "till-v2"]})
    assert not [action for action in plan_service(settled) if not isinstance(action, ApplyObject)]
    assert judge_service(settled).active == judge_service(done).active
    assert service_template_hash(settled) == settled.pods[0].template, "no replica is restarted"


def test_a_reverted_resource_removes_the_canary_and_a_return_keeps_its_replicas() -> None:
    canary = service_set(beginning())
    other = OtherVersion(
        version=2,
        lane=read_lane(canary, "till"),
        image="bank:2",
        entrypoints=("bank:Till",),
        set=set_of(canary),
        pods=pods_of(canary),
    )
    old = service_set(facts_of(OLD))
    reverted = facts_of(OLD, set=set_of(old), pods=pods_of(old), others=(other,), log=LOG, leader=2)
    assert [one.name for one in plan_service(reverted) if isinstance(one, DeleteObject)] == ["till-v2"]

    facts = trying()
    facts = replace(
        facts,
        others=(),
        log=replace(LOG, version=2, epoch=2, newest_epoch=2),
        owner=replace(facts.owner, annotations={RETURN_ANNOTATION: "2"}),
    )
    (switch,) = switches(facts)
    assert (switch.version, switch.run_by, switch.epoch) == (1, 2, 2)
    returned = replace(facts, log=replace(LOG, version=1, run_by=2, epoch=3, newest_epoch=3))
    assert switches(returned) == []
    (condition,) = (one for one in judge_service(returned).conditions if one.type == "Canary")
    assert condition.message == "Version 1 answers, run by the replicas of version 2."


def test_a_lower_version_is_refused_with_a_way_out() -> None:
    second = service_set(beginning())
    active = OtherVersion(
        version=2,
        lane=read_lane(second, "till"),
        image="bank:2",
        entrypoints=("bank:Till",),
        set=set_of(second),
        pods=pods_of(second),
    )
    facts = facts_of(OLD, others=(active,), log=replace(LOG, version=2, epoch=2, newest_epoch=2), leader=2)
    (condition,) = (one for one in judge_service(facts).conditions if one.type == "Canary")
    assert (condition.reason, "kubectl sequencer rollback till" in condition.message) == (
        "VersionTooLow",
        True,
    )
    sets = [
        one.manifest
        for one in plan_service(facts)
        if isinstance(one, ApplyObject) and one.manifest["kind"] == "StatefulSet"
    ]
    assert sets == []


def test_expected_differences_reach_the_replicas() -> None:
    expected = [
        ExpectedDifference(message="Balance", field="cents", reason="a fee"),
        ExpectedDifference(message="Fee", reason="new"),
    ]
    assert expected_arguments(expected) == ("Balance.cents=a fee", "Fee=new")


def test_a_version_whose_outputs_other_services_would_skip_waits_until_they_are_updated() -> None:
    newer = (NewerSchema(id=401, name="Balance", version=2), NewerSchema(id=402, name="Fee", version=3))
    facts = trying(replace(GOOD, newer=newer), canary=Canary(approval=Approval.AUTOMATIC))
    readers = {"audit": {401: 1, 402: 3, 500: 1}, "matching": {500: 1}, "old": {}}
    waiting = replace(facts, readers=readers)
    assert switches(waiting) == []
    canary = judge_service(waiting).canary
    assert canary is not None
    assert canary.unmet == [
        "audit reads Balance only up to schema version 1, and would skip version 2: update audit first"
    ]
    assert len(switches(replace(facts, readers=readers | {"audit": {401: 2, 402: 3}}))) == 1


def test_nothing_is_promoted_while_the_members_of_the_cluster_restart() -> None:
    facts = trying(canary=Canary(approval=Approval.AUTOMATIC))
    assert len(switches(facts)) == 1
    waiting = replace(facts, is_cluster_restarting=True)
    assert switches(waiting) == []
    canary = judge_service(waiting).canary
    assert canary is not None
    assert canary.unmet == ["the members of main are being restarted"]


@pytest.mark.parametrize(("active", "images"), [(1, ["bank:1"]), (2, ["bank:1", "bank:2"])])
def test_a_drill_runs_the_active_version_with_the_code_before_it(active: int, images: list[str]) -> None:
    backup = Backup(stores=["s3://bucket"], verify_schedule="0 3 * * *")
    facts = replace(trying(), backup=backup, log=replace(LOG, version=active))
    applied = {
        one.manifest["kind"]: one.manifest for one in plan_service(facts) if isinstance(one, ApplyObject)
    }
    pod = applied["CronJob"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    assert [one["image"] for one in (*pod["initContainers"], *pod["containers"])] == images
    command = " ".join(pod["containers"][0]["command"])
    assert f"--version {active}" in command
    assert ("--previous 1=/previous/1 bank:Till" in command) == (active == 2)
