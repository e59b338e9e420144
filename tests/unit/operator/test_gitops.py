"""`Ready`, `Available`, `Reconciling` and `Stalled` say whether the request in a resource is fulfilled.

Input: the stages of the plans. Real: the operator's status, the kstatus library of Flux and Helm, and the health script
for Argo CD, without the standard libraries of Lua.
"""

from dataclasses import replace
from datetime import timedelta
from uuid import UUID

import msgspec
import pytest
from sequencer.kubernetes import _resources as plugin
from sequencer.kubernetes._attention import needs_attention
from sequencer.types import service_id
from sequencer_operator.api.definitions import custom_resource_definitions
from sequencer_operator.api.service import StateMachineServiceStatus
from sequencer_operator.node_answers import logged_service
from sequencer_operator.plan import judge_cluster, judge_service
from sequencer_operator.plan.conditions import HOLD_S, MESSAGE_MAX, hold_back
from sequencer_operator.plan.log_facts import Halt
from sequencer_operator.plan.refusal import Refusal, Writes
from support.expected import expect
from support.gitops import judge
from support.operator import versions
from support.operator.till import Till
from support.operator.world import BROKEN, CRASHING, World, settle, settled, spec

DONE, BUSY, FAILED = ("Current", "Healthy"), ("InProgress", "Progressing"), ("Failed", "Degraded")
NO_IMAGE = {"started": False, "imageID": "", "state": {"waiting": {"reason": "ImagePullBackOff"}}}


def resource(status, generation=None):
    kind = "StateMachineService" if isinstance(status, StateMachineServiceStatus) else "SequencerCluster"
    return {
        "apiVersion": "sequencer.dev/v1alpha1",
        "kind": kind,
        "metadata": {"name": "one", "generation": generation or status.observed_generation},
        "status": status.model_dump(mode="json", by_alias=True, exclude_none=True),
    }


def seen(status):
    """Return the verdicts of both tools, and the true conditions among `Ready` and `Available`."""
    holds = {one.type for one in status.conditions if one.status == "True"}
    assert len(holds & {"Ready", "Reconciling", "Stalled"}) == 1
    return judge(resource(status))[:2], holds & {"Ready", "Available"}


def of(till):
    return judge_service(till.settle().facts())


def said(status, name):
    return next(one for one in status.conditions if one.type == name)


def attention(status):
    """Return reason and command of all that `kubectl sequencer status` lists."""
    found = msgspec.convert(resource(status), plugin.Cluster | plugin.Service)
    parts = (found, []) if isinstance(found, plugin.Cluster) else (plugin.Cluster(found.metadata), [found])
    of_stage = {"HostDisksOnly", "NoVerdicts"}
    return {one.reason: one.command for one in needs_attention(*parts, "") if one.reason not in of_stage}


def play(world, rounds=25):
    for _ in range(rounds):
        for action in world.plan():
            world.do(action)
        world.step()
    return world.status


@pytest.mark.parametrize("definition", custom_resource_definitions(), ids=lambda one: one["metadata"]["name"])
def test_a_resource_that_no_operator_has_seen_is_not_done(definition):
    (version,) = definition["spec"]["versions"]
    new = resource(StateMachineServiceStatus(), 1) | {"kind": definition["spec"]["names"]["kind"]}
    del new["status"]
    assert judge(new)[:2] == ("Current", "Progressing"), "kstatus needs the default"
    default = version["schema"]["openAPIV3Schema"]["properties"]["status"]["default"]
    assert judge(new | {"status": default})[:2] == BUSY


def test_the_status_of_an_earlier_generation_does_not_count():
    status = of(Till())
    assert seen(status) == (DONE, {"Ready", "Available"})
    assert judge(resource(status, status.observed_generation + 1))[:2] == BUSY


@pytest.mark.parametrize("version", [1, 2])
def test_an_image_that_does_not_exist_fails_the_release_and_its_correction_does_not(version):
    till = Till()
    till.verdict, till.containers = None, {"bank:x": NO_IMAGE}
    till.apply(version, image="bank:x")
    status = of(till)
    assert seen(status) == (FAILED, {"Available"})
    expect(judge(resource(status)).message)
    assert len(attention(status)) == 1

    till.verdict, till.statuses = {}, []
    till.apply(version, image="bank:7")
    assert FAILED not in [seen(one)[0] for one in till.statuses]
    assert seen(of(till)) == (DONE, {"Ready", "Available"})


def test_code_that_waits_for_another_program_says_so_and_is_in_progress():
    facts = Till().settle().facts()
    waiting = replace(
        facts.pods[-1], is_ready=False, wait_reason="conflict", waits_for="Deploy service shop first."
    )
    status = judge_service(replace(facts, pods=(*facts.pods[:-1], waiting)))
    ready = said(status, "Ready")
    assert (seen(status)[0], ready.reason) == (BUSY, "Conflict")
    assert ready.message == f"{waiting.name}: {waiting.waits_for}"


def test_a_canary_is_ready_only_once_it_passes():
    till = Till()
    till.verdict = {"unmet": ("it has compared too few messages",)}
    status = of(till.apply(2, "Manual"))
    assert (seen(status), said(status, "Ready").reason) == ((BUSY, {"Available"}), "Updating")
    till.verdict = {"unmet": ("it differs",), "is_blocked": True}
    assert (seen(of(till)), list(attention(of(till)))) == ((FAILED, {"Available"}), ["Failed"])
    till.verdict = {}
    assert seen(of(till)) == (DONE, {"Ready", "Available"})
    assert "kubectl sequencer approve" in judge(resource(of(till))).message
    till.outcome = "pending"
    assert seen(of(till.approve())) == (BUSY, {"Available"})


def revert_after_a_day(till):
    till.apply(2).now += timedelta(hours=25)
    till.apply(1)


def failed_switch(till):
    till.outcome = "void"
    till.apply(2)
    till.outcome = "converted"


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (revert_after_a_day, "AwaitingApproval"),
        (failed_switch, "AwaitingApproval"),
        (lambda till: till.apply(2).roll_back(), "Withdrawn"),
    ],
)
def test_a_requested_version_that_does_not_get_its_turn_is_stalled(change, reason):
    till = Till()
    change(till)
    status = of(till)
    assert (seen(status), said(status, "Stalled").reason) == ((FAILED, {"Available"}), reason)
    assert (list(attention(status)), "kubectl sequencer approve" in said(status, "Ready").message) == (
        [reason],
        True,
    )
    assert seen(of(till.approve())) == (DONE, {"Ready", "Available"})


def test_a_halt_is_stalled_until_a_correction_is_on_its_way():
    till = Till()
    till.log = replace(till.log, halt=Halt(position=80, error="KeyError"), is_halted=True)
    assert seen(of(till)) == (FAILED, set())
    till.verdict = {"unmet": ("it starts",)}
    assert seen(of(till.apply(2))) == (BUSY, set())
    till.verdict = {}
    assert (seen(of(till.apply(2, "Manual"))), next(iter(attention(of(till))))) == (
        (FAILED, set()),
        "Stopped",
    )


@pytest.mark.parametrize(("down_s", "holds"), [(4.0, set()), (None, {"Available"})])
def test_a_diverged_service_says_so_although_its_pods_are_ready_again(down_s, holds):
    till = Till()
    view = {"id": 9, "name": "till", "version": 1, "epoch": 1, "diverged": [1], "down_s": down_s}
    found = logged_service(view)
    till.log = replace(till.log, diverged=found.diverged, is_down=found.is_down)
    status = of(till)
    assert (seen(status), list(attention(status))) == ((FAILED, holds), ["Diverged"])
    assert all(one in said(status, "Ready").message for one in ("approve till", "the present image will do"))


def test_a_refused_write_and_a_pause_leave_the_request_unfulfilled():
    refusal = Refusal(kind="Service", name="till", said="exceeded quota", times=2)
    status = judge_service(replace(Till().facts(), writes=Writes(refusal=refusal)))
    assert (seen(status), list(attention(status))) == ((FAILED, {"Available"}), ["QuotaExceeded"])
    assert seen(of(Till().apply(1, paused=True)))[0] == DONE
    world = settled()
    world.spec = spec(image="node:2", paused=True)
    for status in (of(Till().apply(2, paused=True)), play(world, 2)):
        assert seen(status) == (("Failed", "Suspended"), {"Available"})


def test_a_recovery_changes_the_three_conditions_together():
    till = Till()
    now, well = till.now, of(till).conditions
    till.log = replace(till.log, halt=Halt(position=80, error="KeyError"))
    halted = of(till)
    held, since = hold_back(halted.conditions, well, {}, now)
    assert seen(halted.model_copy(update={"conditions": held}))[0] == FAILED
    assert hold_back(held, well, since, now + timedelta(seconds=HOLD_S))[0] == well
    newer = [one.model_copy(update={"observed_generation": 9}) for one in well]
    assert hold_back(held, newer, since, now)[0] == newer


def test_a_cluster_is_in_progress_while_it_forms_and_upgrades():
    world, verdicts = World(spec()), []
    for image in ("node:1", "node:2"):
        world.spec = spec(image=image)
        for _ in range(20):
            status = play(world, 1)
            if not verdicts or said(status, "Ready").status != verdicts[-1][0]:
                verdicts.append((said(status, "Ready").status, seen(status)[0]))
            assert "Stalled" not in [one.type for one in status.conditions]
    assert verdicts == [("False", BUSY), ("True", DONE)] * 2


@pytest.mark.parametrize(("image", "reason"), [(BROKEN, "ImageFailed"), (CRASHING, "Rejected")])
def test_a_cluster_that_does_not_get_its_image_is_stalled_until_the_revert(image, reason):
    world = settled()
    world.spec = spec(image=image)
    status = play(world)
    assert (seen(status), said(status, "Stalled").reason) == ((FAILED, {"Available"}), reason)
    assert reason in attention(status) and "ChangeBlocked" not in attention(status)
    world.spec = spec()
    settle(world)
    assert (seen(world.status), attention(world.status)) == ((DONE, {"Ready", "Available"}), {})


def test_a_cluster_without_a_quorum_or_without_nodes_is_stalled():
    world = settled()
    world.down = {"kube-1"}
    assert seen(play(world, 2)) == (BUSY, {"Available"})
    world.down = {"kube-1", "kube-2"}
    assert seen(play(world, 2)) == (FAILED, set())
    assert seen(play(World(spec(), machine_count=2), 2)) == (FAILED, set())


@pytest.mark.parametrize(("stored", "verdict"), [({}, DONE), ({str(UUID(int=1)): ""}, FAILED)])
def test_the_search_for_a_backup_stalls_only_if_it_needs_a_decision(stored, verdict):
    world = World(spec(backup={"stores": ["s3://books"]}), stored=stored)
    for _ in range(2):
        world.plan()
    assert seen(world.status)[0] == BUSY
    assert seen(play(world))[0] == verdict


def test_services_without_a_resource_are_listed_with_their_deletion():
    def logged(name, **fields):
        return replace(versions.LOG, **{"name": name, "id": service_id(name)} | fields)

    services = (
        *(logged(name) for name in ("kept", "gone")),
        logged("numbered", id=7),
        logged("kept-by-id", id=8),
        logged("deleted", is_deleted=True),
        logged("elsewhere", active_replicas=1),
    )
    facts = settled().facts()
    nodes = {number: replace(node, services=services) for number, node in facts.nodes.items()}
    status = judge_cluster(replace(facts, nodes=nodes, followers=frozenset({"kept", 8})))
    found = msgspec.convert(resource(status), plugin.Cluster)
    assert [one.command for one in needs_attention(found, [], "") if one.reason == "OrphanedService"] == [
        "kubectl sequencer service delete gone --cluster one",
        "kubectl sequencer service delete numbered --service-id 7 --cluster one",
    ]
    assert (
        judge_cluster(replace(facts, status=status, nodes={})).orphaned_services == status.orphaned_services
    )
    assert judge_cluster(replace(facts, status=status)).orphaned_services is None


@pytest.mark.parametrize("approval", ["Manual", "Automatic"])
@pytest.mark.parametrize(
    ("fields", "is_same"),
    [({"image": "bank:1"}, True), ({}, False), ({"image": "bank:1", "entrypoints": ["bank:Next"]}, False)],
)
def test_a_raised_version_with_the_old_digest_is_reported(approval, fields, is_same):
    status = of(Till().apply(2, approval, **fields))
    message = said(status, "Canary").message
    assert ("sha256:1" in message) == is_same
    if is_same:
        expect(message, numbers=True)


def test_a_long_error_keeps_its_difference_and_its_next_step():
    error = f"The code has changed, and differs from the log in {'Booked(cents=1), ' * 70}instead of 9750."
    crash = {
        "state": {"waiting": {"reason": "CrashLoopBackOff"}},
        "lastState": {"terminated": {"message": error}},
    }
    till = Till()
    for pod in till.kube.all("pods"):
        pod["status"]["conditions"] = []
        pod["status"]["containerStatuses"][0] |= crash
    ready = said(of(till), "Ready")
    assert (ready.reason, len(ready.message) <= MESSAGE_MAX) == ("CodeDiffers", True)
    expect(ready.message.partition("instead of 9750.")[2])


def test_a_service_without_replicas_does_not_claim_to_replace_them():
    expect(versions.condition(versions.facts_of(versions.OLD), "Progressing").message)
