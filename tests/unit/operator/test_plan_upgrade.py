"""An upgrade of the members as one operation: prepared, visible, and undone if a member fails with the new image.

Input: facts from `operator_world`; only the planner is real.
"""

from dataclasses import replace
from datetime import datetime, timedelta

import pytest
from sequencer_operator.api.cluster_status import Versions
from sequencer_operator.api.common import Condition
from sequencer_operator.observe.objects import pod_facts
from sequencer_operator.plan import judge_cluster, plan_cluster
from sequencer_operator.plan.actions import DeletePod
from sequencer_operator.plan.backup_facts import BackupFacts
from support.expected import expect
from support.operator.actions import words
from support.operator.world import (
    BROKEN,
    CRASHING,
    DIVERGING,
    LAGGING,
    RELEASED,
    World,
    plan_until,
    settle,
    settled,
    spec,
)

STORE = {"stores": ["s3://backups"]}


def images(world: World) -> list[str]:
    return [pod.image for _, pod in sorted(world.pods.items())]


def blocked(world: World) -> Condition:
    return next(one for one in world.status.conditions if one.type == "UpgradeBlocked")


def run(world: World, rounds: int) -> list[str]:
    """Run the operator; return the states of the operation in their order."""
    states: list[str] = []
    for _ in range(rounds):
        actions = world.plan()
        operation = world.status.operation
        state = "" if operation is None else f"{operation.type} {operation.member} {operation.state}"
        if state and states[-1:] != [state]:
            states.append(state)
        for action in actions:
            world.do(action)
        world.step()
    return states


def test_a_leader_is_compared_before_it_hands_over() -> None:
    world = settled()
    world.spec = spec(image="node:2")
    for action in plan_until(world, "lead 1 -> 2"):
        world.do(action)
    world.spec = spec(image="node:3")
    plan_until(world, "lead 2 -> 1")
    world.pods[2].checkpoint = None
    assert [words(one) for one in world.plan()][-2:] == ["compare members", "lead 2 -> 1"]


def test_an_upgrade_is_prepared_and_then_goes_from_member_to_member() -> None:
    world = settled()
    world.spec = spec(image="node:2")
    states = run(world, 40)
    steps = ["Restarting", "CatchingUp", "Comparing"]
    assert states == [
        f"Upgrade {member} {state}"
        for member, first in ((2, ["Pulling"]), (3, []), (1, ["Transferring"]))
        for state in first + steps
    ]
    assert images(world) == ["node:2"] * 3
    assert world.pulls == {}
    (past,) = world.status.history
    assert (past.type, past.result, past.image, past.previous_image) == (
        "Upgrade",
        "Succeeded",
        "node:2",
        "node:1",
    )


def test_a_member_is_done_only_once_it_is_healthy_again() -> None:
    world = settled()
    world.spec = spec(restart="again")
    counts = set()
    for _ in range(30):
        run(world, 1)
        if world.status.operation is not None:
            counts.add((world.status.operation.member, world.status.operation.updated))
    assert counts == {(2, 0), (3, 1), (1, 2)}


@pytest.mark.parametrize(
    ("pod", "refused", "down", "reason"),
    [
        ({}, "", set(), "Restarting"),
        (None, "", set(), "Restarting"),
        (None, "a policy forbids it", set(), "MembersUnwell"),
        ({"trouble": "it cannot be scheduled: 1 node(s) were unschedulable"}, "", set(), "MembersUnwell"),
        ({}, "", {"kube-2"}, "MembersUnwell"),
        ({}, "", {"kube-3"}, "MembersUnwell"),
    ],
)
def test_a_restart_explains_only_a_member_that_meets_no_obstacle(pod, refused, down, reason) -> None:
    world = settled()
    world.spec = spec(restart="again")
    run(world, 1)
    world.down = down
    facts = world.facts()
    pods = {member: one for member, one in facts.pods.items() if member != 2}
    if pod is not None:
        pods[2] = replace(facts.pods[2], **pod)
    sets = {**facts.sets, 2: replace(facts.sets[2], refused=refused)}
    status = judge_cluster(replace(facts, pods=pods, sets=sets))
    assert (status.operation.member, status.operation.updated) == (2, 0)
    assert next(one.reason for one in status.conditions if one.type == "Ready") == reason


def test_a_member_whose_template_is_refused_is_not_called_restarting() -> None:
    world = settled()
    world.spec = spec(restart="again")
    refused = next(one for one in world.plan() if words(one) == "StatefulSet main-2")
    for _ in range(2):
        world.refuse(refused, "metadata.labels: Invalid value")
    world.plan()
    expect(world.status.operation.message)


def test_an_image_that_cannot_be_pulled_stops_no_member() -> None:
    world = settled()
    pods = {pod.uid for pod in world.pods.values()}
    world.spec = spec(image=BROKEN)
    run(world, 40)
    assert {pod.uid for pod in world.pods.values()} == pods
    assert (blocked(world).status, blocked(world).reason) == ("True", "ImageFailed")
    world.spec = spec(image="node:1")
    settle(world)
    assert {pod.uid for pod in world.pods.values()} == pods
    assert blocked(world).status == "False"
    assert world.pulls == {}
    assert [past.result for past in world.status.history] == ["Stopped"]


@pytest.mark.parametrize("image", [CRASHING, LAGGING, DIVERGING])
def test_if_a_member_fails_with_the_new_image_all_return_to_the_old_one(image: str) -> None:
    world = settled()
    world.spec = spec(image=image, upgrade={"memberTimeoutSeconds": 60})
    most = 0
    for _ in range(60):
        run(world, 1)
        most = max(most, images(world).count(image))
    assert most == 1, "no second member gets an image with which one has failed"
    assert images(world) == ["node:1"] * 3
    assert (blocked(world).status, blocked(world).reason) == ("True", "Rejected")
    assert [(past.type, past.result) for past in world.status.history] == [
        ("Return", "Succeeded"),
        ("Upgrade", "Returned"),
    ]
    # The same image is tried again only on request.
    world.spec = spec(image=image, restart="again", upgrade={"onFailure": "Pause"})
    run(world, 30)
    assert images(world).count(image) == 1
    world.spec = spec(image="node:2")
    settle(world)
    assert images(world) == ["node:2"] * 3
    assert blocked(world).status == "False"


def test_another_image_after_a_rejected_one_is_an_upgrade_with_all_its_preparation() -> None:
    world = settled()
    world.spec = spec(image=CRASHING)
    run(world, 60)
    assert world.status.rejected is not None
    world.spec = spec(image="node:2")
    run(world, 1)
    assert world.status.operation is not None
    assert (world.status.operation.type, world.status.operation.state) == ("Upgrade", "Pulling")
    settle(world)
    assert (world.status.history[0].type, world.status.history[0].result) == ("Upgrade", "Succeeded")


def test_a_lost_kubernetes_node_is_not_the_fault_of_the_image() -> None:
    world = settled()
    world.spec = spec(image="node:2", upgrade={"memberTimeoutSeconds": 60})
    while "node:2" not in images(world):
        run(world, 1)
    world.down.add("kube-2")
    run(world, 60)
    assert world.status.rejected is None
    world.down.clear()
    world.ready_at = world.now
    settle(world)
    assert images(world) == ["node:2"] * 3


def stored(position: int, commit: int) -> BackupFacts:
    return BackupFacts(
        commit=commit, position=position, waiting_s=0, is_restorable=True, trouble="", snapshots=()
    )


def test_the_stores_have_the_log_before_a_member_stops() -> None:
    world = settled()
    world.spec = spec(backup=STORE)
    world.backup = stored(1000, 1000)
    settle(world)
    world.spec = spec(image="node:2", backup=STORE)
    # The pod of the backup has not noticed the newer log.
    world.commit = 5000
    run(world, 30)
    assert images(world) == ["node:1"] * 3
    assert blocked(world).reason == "BackupLate"
    # New log arrives all the time, so only that before the upgrade counts.
    world.commit, world.backup = 9000, stored(5000, 9000)
    settle(world)
    assert images(world) == ["node:2"] * 3


def test_an_upgrade_goes_on_if_a_full_node_rejects_the_pod_that_pulls_the_image() -> None:
    world = settled()
    world.spec = spec(image="node:2")
    while not world.pulls:
        for action in world.plan():
            world.do(action)
    status = {"phase": "Failed", "reason": "OutOfcpu", "message": "Pod was rejected"}
    rejected = pod_facts({"metadata": world.pulls[1]["metadata"] | {"uid": "pull-1"}, "status": status})
    facts = world.facts()
    found = judge_cluster(replace(facts, pulls=facts.pulls | {1: rejected}))
    assert found.operation.state == "Restarting"
    assert next(one for one in found.conditions if one.type == "UpgradeBlocked").status == "False"


def test_a_change_of_the_image_midway_begins_another_upgrade() -> None:
    world = settled()
    world.spec = spec(image="node:2")
    while "node:2" not in images(world):
        run(world, 1)
    world.spec = spec(image="node:3")
    settle(world)
    assert images(world) == ["node:3"] * 3
    assert [(past.image, past.result) for past in world.status.history] == [
        ("node:3", "Succeeded"),
        ("node:2", "Stopped"),
    ]


def test_a_member_that_is_sick_before_the_upgrade_does_not_block_it_for_ever() -> None:
    world = settled()
    for action in world.plan():
        world.do(action)
    world.spec = spec(image="node:2")
    # The process of member 3 runs, but never catches up. The new image may repair it.
    world.pods[3].image = LAGGING
    began: datetime = world.now
    while "node:2" not in images(world):
        stopped = [action for action in world.plan() if isinstance(action, DeletePod)]
        assert not stopped or world.now - began > timedelta(seconds=60)
        for action in world.plan():
            world.do(action)
        world.step()
    settle(world)
    assert images(world) == ["node:2"] * 3


def test_the_backup_keeps_its_image_until_the_members_have_proved_the_new_one() -> None:
    def image_of_backup() -> str:
        pod = world.objects["StatefulSet", "main-backup"]["spec"]["template"]["spec"]
        return str(pod["containers"][0]["image"])

    world = World(spec(backup=STORE), backup=stored(1000, 1000))
    settle(world)
    world.spec = spec(image=BROKEN, backup=STORE)
    run(world, 10)
    assert image_of_backup() == "node:1"
    world.spec = spec(image="node:2", backup=STORE)
    settle(world)
    assert image_of_backup() == "node:2"


def test_a_lost_quorum_is_not_the_fault_of_the_image() -> None:
    world = settled()
    world.spec = spec(image="node:2", upgrade={"memberTimeoutSeconds": 60})
    while "node:2" not in images(world):
        run(world, 1)
    world.down |= {"kube-1", "kube-3"}
    run(world, 60)
    world.down.clear()
    world.ready_at = world.now
    settle(world)
    assert images(world) == ["node:2"] * 3


def test_a_moment_without_a_leader_does_not_end_the_upgrade_of_a_cluster_that_has_grown() -> None:
    world = settled(replicas=1)
    world.spec = spec()
    settle(world)
    world.spec = spec(image="node:2")
    while "node:2" not in images(world):
        run(world, 1)
    world.leader = None
    settle(world)
    assert [past.result for past in world.status.history if past.type == "Upgrade"] == ["Succeeded"]


def test_the_history_has_the_longest_gap_of_the_operation_and_no_earlier_one() -> None:
    world = settled()
    world.takeover_ms = 900
    world.spec = spec(image="node:2")
    run(world, 4)
    world.takeover_ms = 7
    settle(world)
    assert world.status.history[0].longest_gap_ms == 7


def test_an_upgrade_is_finalized_after_all_members_have_been_ready_for_a_while() -> None:
    world = settled(image=RELEASED)
    run(world, 130)
    world.spec = spec(image="node:2")
    settle(world)
    run(world, 100)
    # A member that restarts begins the time again.
    del world.pods[3]
    run(world, 100)
    assert world.version == 1
    run(world, 30)
    assert world.status.versions == Versions(finalized=2, supported=2)
    world.spec = spec(image=RELEASED)
    run(world, 2)
    assert "sequencer finalize --supports 2" in world.pulls[1]["spec"]["containers"][0]["command"][-1]


@pytest.mark.parametrize("fields", [{"upgrade": {"finalize": "Manual"}}, {"image": BROKEN}, {"paused": True}])
def test_nothing_is_finalized_while_the_user_may_want_to_go_back(fields: dict[str, object]) -> None:
    world = settled()
    world.spec = spec(**fields)
    world.now += timedelta(days=1)
    run(world, 10)
    assert world.status.versions == Versions(finalized=1, supported=2)


def test_a_member_between_two_pods_gets_no_image_on_trial_while_another_one_tries_it():
    world = settled()
    world.spec = spec(image="node:2")
    while all(held.image != "node:2" for held in world.facts().sets.values()):
        for action in world.plan():
            world.do(action)
        world.step()
    facts = world.facts()
    pods = {member: pod for member, pod in facts.pods.items() if member == facts.status.operation.member}
    facts = replace(facts, pods=pods, nodes={})
    assert [words(one) for one in plan_cluster(facts) if "StatefulSet" in words(one)] == []
