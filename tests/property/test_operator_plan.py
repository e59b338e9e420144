"""Plans of the operator that are interrupted anywhere and resumed reach the desired state, and keep the quorum.

Input: clusters of one to five members, changes of their resource (valid and broken images, configuration), deletions of
pods, failures of Kubernetes nodes, and for every plan the point at which the operator dies. The model in
`operator_world` executes the actions; planner, builders and status are real. Checked at each action: a healthy member
is only removed if the others form a majority without it, and data is created once. Checked at the end: the cluster is
in its desired state, and the operator writes nothing more.
"""

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from sequencer_operator.plan import Action
from sequencer_operator.plan.actions import DeletePod
from sequencer_operator.plan.cluster.objects import quorum
from sequencer_operator.plan.facts import Owner
from sequencer_operator.plan.names import CONFIRM_DELETE_ANNOTATION, FINALIZER, REPLACE_ANNOTATION
from support.operator.world import BROKEN, World, owner, settle, spec

CHANGES: list[dict[str, Any]] = [
    {"image": "node:2"},
    {"image": BROKEN},
    {"restart": "again"},
    {"consensus": {"heartbeatMs": 80, "electionTimeoutMs": 900}},
    {"resources": {"cpu": "1", "memory": "1Gi"}},
]


def do(world: World, action: Action) -> None:
    """Execute one action, after checking that it keeps the quorum."""
    if isinstance(action, DeletePod):
        for member, pod in world.pods.items():
            if pod.uid == action.uid and world.is_well(member) and world.spec.replicas > 1:
                voters = {one for one, votes in world.roster.items() if votes}
                others = {one for one in voters - {member} if world.is_well(one)}
                assert len(others) >= quorum(len(voters)), action
                assert others == voters - {member}, f"another member is not well: {action}"
    world.do(action)


def run_rounds(world: World, rounds: int, cut: Any) -> None:  # a function of the plan
    for _ in range(rounds):
        for action in cut(world.plan()):
            do(world, action)
        world.step()


@settings(max_examples=60)
@given(data=st.data())
def test_random_histories(data: st.DataObject) -> None:
    replicas = data.draw(st.sampled_from([1, 3, 5]))
    world = World(spec(replicas=replicas), machine_count=7)

    def cut(plan: list[Action]) -> list[Action]:
        return plan[: data.draw(st.integers(0, len(plan)))]

    run_rounds(world, 6, cut)
    for _ in range(data.draw(st.integers(1, 6))):
        match data.draw(st.sampled_from(["change", "scale", "replace", "kill", "fail", "return"])):
            case "change":
                change = data.draw(st.sampled_from(CHANGES))
                world.spec = spec(replicas=replicas, **change)
            case "scale":
                replicas = data.draw(st.sampled_from([1, 3, 5]))
                world.spec = world.spec.model_copy(update={"replicas": replicas})
            case "replace":
                world.owner = replaced(data.draw(st.integers(1, 6)))
            case "kill" if world.pods:
                world.pods.pop(data.draw(st.sampled_from(sorted(world.pods))), None)
            case "fail":
                world.down.add(f"kube-{data.draw(st.integers(1, 7))}")
            case _:
                world.down.clear()
        run_rounds(world, data.draw(st.integers(0, 8)), cut)
    # Everything that failed recovers, and the final image is valid.
    world.down.clear()
    world.spec = spec(replicas=replicas, image="node:3")
    settle(world, rounds=200)
    assert {pod.image for pod in world.pods.values()} == {"node:3"}
    assert len(world.pods) == replicas
    assert len(world.configs()) == len({pod.template for pod in world.pods.values()})
    before = world.writes
    for _ in range(3):
        assert world.plan() == []
        world.step()
    assert world.writes == before


def replaced(member: int) -> Owner:
    """Return the resource with a request to replace a member."""
    return owner(annotations={REPLACE_ANNOTATION: str(member)})


def scaled_up() -> World:
    world = World(spec(), machine_count=5)
    settle(world)
    world.spec = spec(replicas=5)
    return world


def scaled_down() -> World:
    world = World(spec(replicas=5), machine_count=5)
    settle(world)
    world.spec = spec()
    return world


def with_lost_member() -> World:
    world = World(spec(), machine_count=4)
    settle(world)
    world.down.add("kube-1")
    world.owner = replaced(1)
    return world


def with_lost_disk() -> World:
    world = World(spec())
    settle(world)
    world.without_data.add(1)
    world.step()
    world.owner = replaced(1)
    return world


def rolled() -> World:
    world = World(spec())
    settle(world)
    world.spec = spec(image="node:2")
    return world


def deleted() -> World:
    world = World(spec(deletionPolicy="Delete"), owner=owner(annotations={CONFIRM_DELETE_ANNOTATION: "main"}))
    settle(world)
    assert FINALIZER in world.owner.finalizers
    world.owner = replace(world.owner, deleted_at=world.now)
    return world


@pytest.mark.parametrize(
    "begin",
    [lambda: World(spec()), rolled, deleted, scaled_up, scaled_down, with_lost_member, with_lost_disk],
    ids=["apply", "roll", "delete", "up", "down", "replace", "replace in place"],
)
def test_a_cut_after_every_action(begin: Any) -> None:  # returns a World
    """Interrupt the operator once, after each of its actions from start to end."""
    whole = begin()
    total = 0
    for _ in range(60):
        plan = whole.plan()
        if not plan and (whole.is_gone or whole.status.phase == "Ready"):
            break
        for action in plan:
            do(whole, action)
        total += len(plan)
        whole.step()
    assert total > 3
    for cut_at in range(total):
        world, done = begin(), 0
        while done < cut_at:
            for action in world.plan():
                if done == cut_at:
                    break
                do(world, action)
                done += 1
            world.step()
        settle(world)
        assert world.is_gone or {pod.image for pod in world.pods.values()} == {world.spec.image}
        assert world.is_gone or len(world.pods) == world.spec.replicas
