"""Changes of the set of members: scaling, and new members in place of lost ones.

Input: facts from `operator_world`; only the planner is real.
"""

from dataclasses import replace
from datetime import timedelta

import pytest
from sequencer_operator.plan import judge_cluster, plan_cluster
from sequencer_operator.plan.actions import ChangeMember, DeleteObject, TransferLeadership
from sequencer_operator.plan.names import REPLACE_ANNOTATION
from support.expected import expect
from support.operator.actions import words
from support.operator.world import World, owner, settle, spec


def run(world: World, rounds: int = 60) -> list[str]:
    """Run the operator until nothing is left to do; return the changes of the membership in their order."""
    seen: list[str] = []
    for _ in range(rounds):
        for action in world.plan():
            if isinstance(action, ChangeMember | TransferLeadership | DeleteObject):
                seen.append(words(action))
            world.do(action)
        world.step()
    return seen


def made(machine_count: int, replicas: int = 3) -> World:
    """Return a cluster that replaces members only on request; `test_plan_machines` covers `replaceLost`."""
    world = World(spec(replicas=replicas, placement={"replaceLost": False}), machine_count=machine_count)
    settle(world)
    return world


def test_three_members_become_five_and_three_again_and_nobody_restarts() -> None:
    world = made(5)
    uids = {member: pod.uid for member, pod in world.pods.items()}
    world.spec = spec(replicas=5)
    assert run(world) == ["Add member 4", "Promote member 4", "Add member 5", "Promote member 5"]
    assert {member: world.pods[member].uid for member in uids} == uids
    assert {pod.machine for pod in world.pods.values()} == {f"kube-{number}" for number in range(1, 6)}
    assert (world.status.replicas, world.status.phase) == (5, "Ready")
    world.spec = spec(replicas=3)
    removed = ["Remove member 5", "delete StatefulSet main-5", "Remove member 4", "delete StatefulSet main-4"]
    assert [one for one in run(world) if "ConfigMap" not in one] == removed
    assert {member: world.pods[member].uid for member in world.pods} == uids
    assert [past.type for past in world.status.history] == ["Scale", "Scale"]
    # The ids of members that have left are never used again.
    world.spec = spec(replicas=5)
    run(world)
    assert sorted(world.pods) == [1, 2, 3, 6, 7]


def test_a_member_whose_kubernetes_node_is_gone_for_long_is_replaced() -> None:
    world = made(4)
    world.spec = spec(placement={"replaceAfterSeconds": 120})
    leader = world.leader
    assert leader == 1
    world.down.add("kube-1")
    world.ready_at = world.now
    seen: list[str] = []
    while not seen:
        seen = run(world, 1)
    assert world.now - world.ready_at >= timedelta(seconds=120)
    seen += run(world)
    assert [one for one in seen if "ConfigMap" not in one] == [
        "Add member 4",
        "Promote member 4",
        "Remove member 1",
        "delete StatefulSet main-1",
    ]
    assert {pod.machine for pod in world.pods.values()} == {"kube-2", "kube-3", "kube-4"}
    (past,) = world.status.history
    assert (past.type, past.result) == ("Replace", "Succeeded")


def test_a_healthy_leader_that_is_replaced_hands_over_first() -> None:
    world = made(4)
    world.owner = owner(annotations={REPLACE_ANNOTATION: "1"})
    assert [one for one in run(world) if "ConfigMap" not in one] == [
        "Add member 4",
        "Promote member 4",
        "lead 1 -> 2",
        "Remove member 1",
        "delete StatefulSet main-1",
    ]


def test_without_a_free_kubernetes_node_nothing_changes_and_the_status_says_why() -> None:
    world = made(3)
    world.spec = spec(replicas=5)
    assert run(world) == []
    placed = next(one for one in world.status.conditions if one.type == "PlacementSatisfied")
    assert (placed.status, placed.reason) == ("False", "TooFewNodes")


def test_without_a_free_node_a_member_that_has_lost_its_disk_is_replaced_on_its_own() -> None:
    world = made(3)
    for lost, new in ((3, 4), (1, 5)):
        world.without_data.add(lost)
        assert run(world, 3) == []
        ready = next(one for one in world.status.conditions if one.type == "Ready")
        assert (ready.reason, "`kubectl sequencer replace`" in ready.message) == ("DataLost", True)
        world.owner = owner(annotations={REPLACE_ANNOTATION: str(lost)})
        assert [one for one in run(world, 20) if "ConfigMap" not in one] == [
            f"Remove member {lost}",
            f"delete StatefulSet main-{lost}",
            f"Add member {new}",
            f"Promote member {new}",
        ]
        assert (world.status.ready, world.pods[new].machine) == ("3/3", f"kube-{lost}")
    assert [(past.type, past.result) for past in world.status.history] == [("Replace", "Succeeded")] * 2


@pytest.mark.parametrize(
    ("replicas", "down", "without_data"),
    [
        pytest.param(3, {"kube-3"}, set(), id="own node not ready"),
        pytest.param(3, set(), set(), id="healthy"),
        pytest.param(5, {"kube-4"}, {3}, id="other member down"),
    ],
)
def test_a_replacement_that_cannot_begin_says_why_and_follows_the_advice(replicas, down, without_data):
    world = made(replicas, replicas)
    world.down, world.without_data = down, without_data
    world.owner = owner(annotations={REPLACE_ANNOTATION: "3"})
    assert run(world, 5) == []
    placed = next(one for one in world.status.conditions if one.type == "PlacementSatisfied")
    assert (placed.status, placed.reason) == ("False", "ReplacementBlocked")
    expect(placed.message, numbers=True)
    world.machine_count += 1
    assert "Remove member 3" in run(world, 20)


@pytest.mark.parametrize(("replicas", "lost"), [(1, {1}), (3, {1, 2})])
def test_no_replacement_is_advised_without_a_quorum(replicas, lost) -> None:
    world = made(3, replicas)
    world.without_data = lost
    run(world, 3)
    ready = next(one for one in world.status.conditions if one.type == "Ready")
    expect(ready.message)
    assert not any("sequencer replace" in one.message for one in world.status.conditions)


def test_a_dead_node_that_kubernetes_still_calls_ready_gets_no_new_member() -> None:
    world = made(3)
    world.owner = owner(annotations={REPLACE_ANNOTATION: "3"})
    facts = world.facts()
    facts = replace(facts, nodes={member: facts.nodes[member] for member in (1, 2)})
    status = judge_cluster(facts)
    placed = next(one for one in status.conditions if one.type == "PlacementSatisfied")
    assert (status.operation, placed.reason) == (None, "ReplacementBlocked")
    expect(placed.message, numbers=True)
    assert "ConfigMap main-members" not in map(words, plan_cluster(facts))
    # A kubelet that reports the failure of the member proves that its node runs.
    reported = replace(facts, pods={**facts.pods, 3: replace(facts.pods[3], is_ready=False)})
    assert judge_cluster(reported).operation.type == "Replace"


@pytest.mark.parametrize("machine_count", [3, 4], ids=["on its own node", "on a free node"])
def test_a_new_member_whose_node_has_died_asks_for_a_node_and_then_makes_way(machine_count) -> None:
    world = made(machine_count)
    world.without_data.add(3)
    world.owner = owner(annotations={REPLACE_ANNOTATION: "3"})
    while "Add member 4" not in run(world, 1):
        pass
    world.down.add(f"kube-{machine_count}")
    assert not [one for one in run(world, 10) if "member" in one]
    placed = next(one for one in world.status.conditions if one.type == "PlacementSatisfied")
    assert (placed.status, placed.reason) == ("False", "TooFewNodes")
    expect(placed.message, numbers=True)
    world.machine_count += 1
    run(world, 30)
    assert (world.status.phase, world.roster) == ("Ready", {1: True, 2: True, 5: True})


def test_a_replacement_that_cannot_begin_does_not_block_scaling() -> None:
    world = made(3)
    world.owner = owner(annotations={REPLACE_ANNOTATION: "3"})
    world.spec = spec(replicas=1)
    run(world, 30)
    assert world.status.ready == "1/1"


def test_a_member_does_not_leave_if_another_one_has_failed_since_it_was_chosen() -> None:
    world = made(3)
    world.spec = spec(replicas=1)
    copy, record, *_ = world.plan()
    world.do(copy)
    world.do(record)
    world.down.add("kube-2")
    assert run(world, 5) == []
    world.down.clear()
    assert run(world, 5)[0] == "Remove member 3"


def test_while_a_member_joins_no_other_one_is_restarted() -> None:
    world = made(5)
    world.spec = spec(replicas=5, restart="again")
    settle(world, rounds=100)
    assert len(world.pods) == 5


def test_a_request_to_replace_a_member_that_does_not_exist_changes_nothing() -> None:
    world = made(5)
    world.owner = owner(annotations={REPLACE_ANNOTATION: "9"})
    assert run(world) == []


def test_a_first_member_that_somebody_has_removed_is_not_added_again_under_its_id() -> None:
    world = made(4)
    del world.roster[3]
    assert run(world) == []
    # The log never takes an id twice, so another member replaces it on request.
    world.owner = owner(annotations={REPLACE_ANNOTATION: "3"})
    assert [one for one in run(world) if "ConfigMap" not in one] == [
        "Add member 4",
        "Promote member 4",
        "delete StatefulSet main-3",
    ]
