"""The operator's plans for a new version of a service: facts of each stage, and the resulting steps and status.

Kubernetes, the log and the replicas are modelled with plain values. Checked: the order of steps, that nothing is
promoted without the conditions and the approval, and that a repeated round repeats no switch.
"""

from dataclasses import replace

import msgspec
import pytest
from sequencer._wordings import NO_SKIP
from sequencer.catalogue.contract import Conflict
from sequencer.verdict._values import ContractCheck
from sequencer_operator.api.cluster import Backup
from sequencer_operator.api.service import (
    Approval,
    Canary,
    ExpectedDifference,
)
from sequencer_operator.node_answers import halt_of, verdict_facts
from sequencer_operator.plan import judge_service, plan_service
from sequencer_operator.plan.actions import ApplyObject, DeleteObject
from sequencer_operator.plan.log_facts import Halt, LoggedSwitch, NewerSchema
from sequencer_operator.plan.service.lanes import expected_arguments, read_lane, version_of
from sequencer_operator.plan.service.objects import service_objects
from support.expected import expect
from support.operator.versions import (
    GOOD,
    LOG,
    among,
    approved,
    beginning,
    condition,
    running,
    switches,
    trying,
)


def test_a_changed_version_starts_beside_the_active_one() -> None:
    facts = beginning()
    (built,) = (
        action.manifest
        for action in plan_service(facts)
        if isinstance(action, ApplyObject) and action.manifest["kind"] == "StatefulSet"
    )
    assert (built["metadata"]["name"], built["spec"]["ordinals"]) == ("till-v2", {"start": 64})
    pod = built["spec"]["template"]["spec"]
    command = pod["containers"][0]["command"]
    assert "--standby" in command
    assert version_of(built) == (2, "bank:2", ("bank:Till",))
    assert read_lane(built, "till") == facts.lane
    status = judge_service(facts)
    assert (status.phase, status.ready) == ("Ready", "2/2"), "the active version still answers"


@pytest.mark.parametrize(
    ("verdict", "phase"),
    [
        pytest.param((None, ("no replica is connected",)), "Starting", id="silent"),
        pytest.param((GOOD, ("it lags",)), "Comparing", id="lags"),
        pytest.param((GOOD, ("KeyError",), True), "Failed", id="failed"),
    ],
)
def test_unmet_conditions_are_shown_and_prevent_the_promotion(verdict, phase):
    facts = approved(trying(*verdict, canary=Canary(approval=Approval.AUTOMATIC)))
    status = judge_service(facts)
    assert status.canary is not None
    assert status.canary.phase == phase
    expect(reason := status.canary.unmet[0], numbers=True)
    told = condition(facts, "Canary")
    assert (told.status, reason in told.message) == ("False", True)
    assert switches(facts) == []


def test_a_version_that_has_failed_at_a_difference_names_the_next_step() -> None:
    report = replace(GOOD, difference="At position 80, Transfer fails.")
    said = condition(trying(report, ("it differs",), is_blocked=True), "Canary").message.partition(
        report.difference
    )[2]
    assert "`kubectl sequencer service canary diff till " in said
    assert "spec.canary.expected" in said


def test_a_good_version_waits_for_the_approval_of_exactly_this_canary() -> None:
    facts = trying()
    status = judge_service(facts)
    assert status.canary is not None
    assert (status.canary.phase, status.canary.compared) == ("AwaitingApproval", 12000)
    assert switches(facts) == []
    (switch,) = switches(approved(facts))
    assert (switch.service, switch.body["version"], switch.body["epoch"], switch.leader) == (9, 2, 1, 2)
    changed = approved(facts)
    changed = replace(changed, spec=changed.spec.model_copy(update={"image": "bank:3"}))
    assert switches(changed) == [], "another image is another canary"


ONE, TWO, THREE = running(1, 2, 3).values()
PROMOTION = LoggedSwitch(epoch=2, version=2, continues=1)
SECOND = replace(
    LOG, version=2, epoch=2, newest_epoch=2, history=(PROMOTION,), base_epoch=2, active_replicas=2
)
FAILED = replace(TWO, pods=tuple(replace(pod, is_ready=False, fails=True) for pod in TWO.pods))
RECOMPUTED = replace(
    SECOND, history=(replace(PROMOTION, method="frame_recomputed"),), base_epoch=0, is_trimmed=True
)


@pytest.mark.parametrize(
    ("facts", "deleted", "reason"),
    [
        pytest.param(among(1, ONE, TWO, log=LOG), ["till-v2"], "Promoted", id="aborted"),
        pytest.param(
            among(1, ONE, TWO, log=replace(LOG, newest_epoch=2)), [], "Switching", id="aborted too late"
        ),
        pytest.param(
            among(3, ONE, TWO, THREE, log=replace(LOG, newest_epoch=2)),
            [],
            "Switching",
            id="raised during a switch",
        ),
        pytest.param(
            among(3, ONE, FAILED, THREE, log=RECOMPUTED), [], "PromotionFailed", id="raised after a failure"
        ),
        pytest.param(
            among(1, ONE, FAILED, log=RECOMPUTED), [], "PromotionFailed", id="reverted after a failure"
        ),
        pytest.param(
            among(3, ONE, TWO, THREE, log=replace(SECOND, active_replicas=1)),
            [],
            "Starting",
            id="one replica is silent",
        ),
        pytest.param(
            among(3, ONE, TWO, THREE, log=SECOND), ["till"], "Starting", id="raised after a success"
        ),
        pytest.param(among(3, ONE, THREE, log=SECOND), [], "NoReplicas", id="the active version is gone"),
        pytest.param(replace(among(2, ONE, log=LOG), log=None), [], "NotRegistered", id="never started"),
    ],
)
def test_no_version_is_deleted_that_may_answer_next_or_alone_has_the_state(facts, deleted, reason):
    assert [one.name for one in plan_service(facts) if isinstance(one, DeleteObject)] == deleted
    assert condition(facts, "Canary").reason == reason


def test_ready_pods_of_another_version_than_the_active_one_do_not_make_a_service_available():
    facts = among(1, ONE, log=SECOND)
    assert [condition(facts, name).status for name in ("Ready", "Available")] == ["False"] * 2
    assert judge_service(facts).active.version == 2


@pytest.mark.parametrize("is_halted", [True, False])
def test_a_halt_is_reported_with_position_and_error(is_halted):
    log = replace(LOG, halt=Halt(position=1136, error="ValueError: 13"), is_halted=is_halted)
    facts = replace(trying(canary=Canary(approval=Approval.AUTOMATIC)), log=log)
    ready = condition(facts, "Ready")
    assert (ready.status, ready.reason, judge_service(facts).phase) == ("False", "Stopped", "Degraded")
    assert ready.facts.version == facts.log.version
    expect(ready.message, numbers=True)
    assert condition(facts, "Available").status == str(not is_halted)


@pytest.mark.parametrize(
    ("error", "helps"), [("KeyError", True), (f"{NO_SKIP}: the migration failed", False)]
)
def test_a_skip_is_advised_unless_the_replica_says_that_it_cannot_help(error, helps):
    facts = among(2, TWO, log=replace(SECOND, halt=halt_of({"halted_at": 80, "reason": error})))
    assert ("service skip till 80" in condition(facts, "Ready").message) == helps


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
    (unmet,) = canary.unmet
    expect(unmet, numbers=True)
    assert len(switches(replace(facts, readers=readers | {"audit": {401: 2, 402: 3}}))) == 1


def test_a_raised_output_counts_for_undeclared_readers_before_it_has_occurred() -> None:
    conflict = {"schema": 401, "message": "Balance", "version": 2, "sender": "service ledger", "reason": ""}
    unknown = Conflict(
        **conflict, reader="service rust", other="service rust", is_newer=True, is_assumed=True
    )
    check = ContractCheck(version=2, catalogue_at=1, conflicts=(unknown,))
    report = {"canary": {"messages": {}, "differences": []}, "contracts": [check]}
    answer = {
        "version": 2,
        "epoch": 1,
        "code": "",
        "unmet": [],
        "problems": [],
        "is_ready": True,
        "is_blocked": False,
        "lost": [],
    }
    answer |= {"may_rehearse": False, "pause_s": None, "reports": [report]}
    (facts,) = verdict_facts(msgspec.to_builtins(answer)).reports
    assert facts.newer == (NewerSchema(id=401, name="Balance", version=2),)


def test_nothing_is_promoted_while_the_members_of_the_cluster_restart() -> None:
    facts = trying(canary=Canary(approval=Approval.AUTOMATIC))
    assert len(switches(facts)) == 1
    waiting = replace(facts, is_cluster_restarting=True)
    assert switches(waiting) == []
    canary = judge_service(waiting).canary
    assert canary is not None
    (unmet,) = canary.unmet
    expect(unmet)


@pytest.mark.parametrize("active", [1, 2])
def test_a_drill_runs_the_active_version(active):
    backup = Backup(stores=["s3://bucket"], verify_schedule="0 3 * * *")
    facts = replace(trying(), backup=backup, log=replace(LOG, version=active))
    applied = {
        one.manifest["kind"]: one.manifest for one in plan_service(facts) if isinstance(one, ApplyObject)
    }
    pod = applied["CronJob"]["spec"]["jobTemplate"]["spec"]["template"]["spec"]
    assert [one["image"] for one in pod["containers"]] == [f"bank:{active}"]
    command = " ".join(pod["containers"][0]["command"])
    assert f"--version {active}" in command


HALT = Halt(position=80, error="KeyError")


def test_a_take_over_is_advised_for_a_switch_that_waits_for_a_stopped_version():
    message = condition(among(2, ONE, TWO, log=replace(LOG, newest_epoch=2, halt=HALT)), "Ready").message
    assert "sequencer service take-over till" in message
    expect(message)


@pytest.mark.parametrize(
    ("replica", "reason"), [(64, "CodeMissing"), (128, "ReplicasNotReady")], ids=["active", "canary"]
)
@pytest.mark.parametrize(
    ("error", "told"),
    [
        (f"{NO_SKIP}: this replica lacks the code of version 1", None),
        ("other words", {"code": "code_missing", "cause": ""}),
    ],
)
def test_a_replica_that_stops_before_the_active_epoch_is_named_with_its_error(replica, reason, error, told):
    halt = halt_of({"halted_at": 80, "reason": error, "halt": told})
    waiting = replace(TWO, pods=tuple(replace(pod, is_ready=False) for pod in TWO.pods))
    log = replace(SECOND, stopped_earlier={replica: halt})
    ready = condition(among(2, waiting, log=log), "Ready")
    assert (ready.reason, f"till-v2-64: {error}" in ready.message) == (reason, replica == 64)


def test_another_image_is_not_advised_if_the_code_of_the_previous_version_is_missing():
    halt = halt_of(
        {"halted_at": 80, "reason": f"{NO_SKIP}: start it with the code of that version (`previous`)"}
    )
    message = condition(among(2, TWO, log=replace(SECOND, halt=halt)), "Ready").message
    assert "spec.image" not in message
    expect(message)


@pytest.mark.parametrize("is_strict", [False, True])
def test_the_status_says_whether_the_active_epoch_is_strict(*, is_strict: bool) -> None:
    facts = replace(beginning(), log=replace(LOG, is_strict=is_strict))
    assert judge_service(facts).active.strict is is_strict


def test_pods_on_trial_do_not_use_up_the_budget_for_drains() -> None:
    facts = trying()
    (budget,) = (one["spec"] for one in service_objects(facts) if one["kind"] == "PodDisruptionBudget")
    (left_out,) = budget["selector"]["matchExpressions"]
    assert left_out["operator"] == "NotIn"
    assert set(left_out["values"]) == {"till-canary-0", *(pod.name for pod in facts.pods)}
    assert facts.pods and not {pod.name for pod in facts.others[0].pods} & set(left_out["values"])
