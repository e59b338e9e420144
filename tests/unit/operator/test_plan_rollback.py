"""The operator's verdict on a request to return to the previous version.

Input: plain values for the log, the annotations, and the checks of the replicas. Checked: a switch is written only to
the version that all replicas name, only without obstacles, and never after a refusal.
"""

import json
from dataclasses import replace
from datetime import timedelta

import pytest
from sequencer_operator.plan import judge_service
from sequencer_operator.plan.log_facts import Halt, RollbackCheck
from sequencer_operator.plan.service_facts import Lane
from support.expected import expect
from support.operator.versions import ACTIVE, LOG, among, condition, running, switches

ONE, TWO, THREE = running(1, 2, 3).values()
# Version 2 was promoted and withdrawn, and version 3 has continued version 1.
THIRD = replace(LOG, version=3, epoch=4, newest_epoch=4)
FINE = RollbackCheck(to=1, epoch=4)


def asked(*checks, log=THIRD, version=3, leaves="3", held=THREE, **options):
    """Return the facts with a request; a check of None stands for a replica of release 0.2.0."""
    reports = tuple(replace(ACTIVE, rollback=check) for check in checks or (FINE, FINE))
    facts = among(version, replace(held, reports=reports), log=log)
    annotations = {"sequencer.dev/return-from": leaves}
    if options:
        annotations["sequencer.dev/return-options"] = json.dumps({"leaves": leaves} | options)
    return replace(facts, owner=replace(facts.owner, annotations=annotations))


def after(before, facts):
    """Return later facts, with the status that the operator has written for earlier ones."""
    return replace(facts, status=judge_service(before))


LOSING = replace(FINE, lost=("Till.uncleared",))
TIMER = replace(FINE, unmet=("a timer is pending",), is_final=True)


@pytest.mark.parametrize(
    "facts",
    [
        pytest.param(asked(), id="harmless"),
        pytest.param(asked(version=1), id="the manifest was reverted before"),
        pytest.param(asked(FINE, LOSING, mayLose=True), id="a loss with consent"),
        pytest.param(asked(None, None, uncheckedTo=1), id="released replicas with consent"),
    ],
)
def test_a_return_goes_to_the_version_that_answered_before_and_happens_once(facts):
    (switch,) = switches(facts)
    assert (switch.version, switch.run_by, switch.epoch) == (1, 3, 4)
    for log in (None, replace(THIRD, newest_epoch=5)):
        pending = after(facts, replace(facts, log=log, now=facts.now + timedelta(hours=1)))
        assert (switches(pending), judge_service(pending).rollback.phase) == ([], "Returning")
    done = after(facts, replace(facts, log=replace(LOG, version=1, run_by=3, epoch=5, newest_epoch=5)))
    assert (switches(done), judge_service(done).rollback.phase) == ([], "Returned")
    expect(condition(done, "Canary").message, numbers=True)


@pytest.mark.parametrize(
    "facts",
    [
        pytest.param(asked(FINE, LOSING), id="loss"),
        pytest.param(asked(FINE, TIMER), id="no way back"),
        pytest.param(asked(TIMER, TIMER, mayLose=True, uncheckedTo=1), id="no way back despite consent"),
        pytest.param(asked(FINE, replace(FINE, to=2)), id="two targets"),
        pytest.param(asked(replace(FINE, to=0), replace(FINE, to=0)), id="no target"),
        pytest.param(asked(uncheckedTo=2), id="other target"),
        pytest.param(asked(FINE, None), id="released replica"),
        pytest.param(asked(None, None, uncheckedTo=7), id="unknown target"),
        pytest.param(asked(log=replace(THIRD, halt=Halt(position=80, error="KeyError"))), id="halted"),
        pytest.param(asked(log=replace(THIRD, version=1, run_by=3), leaves="1"), id="returned already"),
        pytest.param(asked(log=replace(THIRD, version=2)), id="other version"),
        pytest.param(asked(version=4), id="canary"),
        pytest.param(asked(held=replace(THREE, lane=Lane())), id="no earlier code"),
    ],
)
def test_a_harmful_return_is_refused_and_does_not_happen_when_the_obstacle_is_gone(facts):
    told = judge_service(facts).rollback
    assert (switches(facts), told.phase) == ([], "Refused")
    expect(told.message, numbers=True)
    if facts.owner.annotations["sequencer.dev/return-from"] == "3":
        assert switches(after(facts, asked())) == []
    assert len(switches(after(facts, asked(id="another request")))) == 1


@pytest.mark.parametrize(
    "facts",
    [
        pytest.param(asked(FINE), id="a replica is silent"),
        pytest.param(asked(FINE, replace(FINE, unmet=("not checked yet",))), id="not checked yet"),
        pytest.param(asked(FINE, replace(TIMER, epoch=2)), id="a replica replays an old epoch"),
        pytest.param(replace(asked(), log=None, leader=None), id="no leader"),
        pytest.param(asked(log=replace(THIRD, newest_epoch=5)), id="another switch"),
    ],
)
def test_a_check_that_does_not_end_has_failed(facts):
    assert (switches(facts), judge_service(facts).rollback.phase) == ([], "Checking")
    assert len(switches(after(facts, asked()))) == 1
    late = after(facts, replace(facts, now=facts.now + timedelta(minutes=6)))
    assert judge_service(late).rollback.phase == "Refused"
    assert switches(after(late, asked())) == []


@pytest.mark.parametrize(
    "options", ['{"leaves": "2", "mayLose": true}', "[", '{"leaves": "3", "mayLose": "perhaps"}']
)
def test_options_of_another_request_and_damaged_ones_give_no_consent(options):
    facts = asked(LOSING, LOSING)
    facts.owner.annotations["sequencer.dev/return-options"] = options
    assert switches(facts) == []
