"""The operator's plans for a cluster, as tables of facts and the resulting actions.

Input: facts from `operator_world`; only the planner and its builders are real.
"""

import tomllib
from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest
from sequencer_operator.plan import judge_cluster, plan_cluster
from sequencer_operator.plan.actions import (
    ApplyObject,
    CreateObject,
    DeletePod,
    TransferLeadership,
)
from sequencer_operator.plan.cluster.identity import found_identity
from sequencer_operator.plan.cluster.member_set import member_set, template_hash
from sequencer_operator.plan.cluster.objects import quorum
from sequencer_operator.plan.cluster.placement import choose_machines, why_unfit
from sequencer_operator.plan.names import covers
from support.expected import expect
from support.operator.actions import words
from support.operator.world import BROKEN, World, machines, owner, settle, settled, spec


def test_a_new_cluster_is_made_in_one_go() -> None:
    world = World(spec())
    template = template_hash(world.spec, identity(world))
    assert [words(action) for action in world.plan()] == [
        "Secret main-credentials",
        "ConfigMap main-members",
        "Service main-peers",
        "Service main",
        "PodDisruptionBudget main",
        f"ConfigMap main-config-{template}",
        "StatefulSet main-1",
        "StatefulSet main-2",
        "StatefulSet main-3",
    ]


def identity(world: World) -> Any:  # an Identity
    found = found_identity(world.facts())
    assert not isinstance(found, str)
    return found


def test_a_cluster_of_one_has_no_budget_that_would_block_every_drain() -> None:
    world = World(spec(replicas=1))
    assert not [action for action in world.plan() if "Budget" in words(action)]


def change(**changes: Any) -> Callable[[World], None]:  # fields of a spec
    return lambda world: setattr(world, "spec", spec(**changes))


def kill(member: int) -> Callable[[World], None]:
    def event(world: World) -> None:
        del world.pods[member]

    return event


def fail(*numbers: int) -> Callable[[World], None]:
    return lambda world: world.down.update(f"kube-{number}" for number in numbers)


def lose(kind: str, name: str) -> Callable[[World], None]:
    def event(world: World) -> None:
        del world.objects[kind, name]

    return event


def lose_set(member: int) -> Callable[[World], None]:
    def event(world: World) -> None:
        del world.sets[member]

    return event


def edit_budget(world: World) -> None:
    world.objects["PodDisruptionBudget", "main"]["spec"]["minAvailable"] = 0


def step(world: World) -> None:
    world.step()


TABLE: list[tuple[str, list[Callable[[World], None]], list[str]]] = [
    ("nothing to do", [], []),
    ("a killed pod comes back by itself", [kill(2)], []),
    ("a machine that failed is waited for", [fail(2), step], []),
    ("a service that was deleted is made anew", [lose("Service", "main")], ["Service main"]),
    ("a budget that was edited is put right", [edit_budget], ["PodDisruptionBudget main"]),
    (
        "a lost record is written again from the status",
        [lose("ConfigMap", "main-members")],
        ["ConfigMap main-members"],
    ),
    ("a StatefulSet that was deleted is made anew", [lose_set(3)], ["StatefulSet main-3"]),
    (
        "a restart: the first follower",
        [change(restart="again")],
        ["ConfigMap main-config-*", "StatefulSet main-2", "delete pod main-2-0: Outdated"],
    ),
    (
        "a restart while a member is away: that one, and no other until it is back",
        [change(restart="again"), fail(3), step],
        ["ConfigMap main-config-*", "StatefulSet main-3", "delete pod main-3-0: Outdated"],
    ),
    (
        "a new image: nothing stops before it is prepared",
        [change(image="node:2")],
        ["ConfigMap main-config-*"],
    ),
    (
        "paused: nothing, whatever was asked",
        [change(image="node:2", paused=True), lose("Service", "main")],
        [],
    ),
    (
        "quorum lost: what runs is not touched",
        [fail(2, 3), step, change(image="node:2")],
        ["ConfigMap main-config-*"],
    ),
    ("a policy that needs the operator at the end", [change(deletionPolicy="Delete")], ["finalizer True"]),
]


@pytest.mark.parametrize(("what", "events", "expected"), TABLE, ids=[row[0] for row in TABLE])
def test_table(what: str, events: list[Callable[[World], None]], expected: list[str]) -> None:
    world = settled()
    for event in events:
        event(world)
    found = [words(action) for action in world.plan()]
    for one, pattern in zip(found, expected, strict=True):
        assert one == pattern or (pattern.endswith("*") and one.startswith(pattern[:-1])), what


def test_the_leader_goes_last_and_hands_over_first() -> None:
    world = settled()
    world.spec = spec(restart="again")
    seen: list[str] = []
    for _ in range(40):
        for action in world.plan():
            if isinstance(action, DeletePod | TransferLeadership):
                seen.append(words(action))
            world.do(action)
        world.step()
    assert seen == [
        "delete pod main-2-0: Outdated",
        "delete pod main-3-0: Outdated",
        "lead 1 -> 2",
        "delete pod main-1-0: Outdated",
    ]
    assert world.status.phase == "Ready"
    assert world.status.leader == 2


def test_a_leader_that_does_not_hand_over_is_restarted_all_the_same() -> None:
    world = settled()
    world.ignores_transfers = True
    world.spec = spec(image="node:2")
    settle(world)
    assert {pod.image for pod in world.pods.values()} == {"node:2"}


def test_a_cluster_that_never_came_up_takes_a_better_image_at_once() -> None:
    world = World(spec(image=BROKEN))
    for _ in range(3):
        for action in world.plan():
            world.do(action)
        world.step()
    world.spec = spec(image="node:2")
    deleted = [words(action) for action in world.plan() if isinstance(action, DeletePod)]
    assert deleted == [f"delete pod main-{member}-0: Broken" for member in (1, 2, 3)]
    settle(world)


def condition(world: World, name: str) -> str:
    return next(one.status for one in judge_cluster(world.facts()).conditions if one.type == name)


def test_lost_quorum_is_said_with_what_to_do() -> None:
    world = settled()
    assert condition(world, "QuorumLost") == "False"
    world.down.update({"kube-1", "kube-2"})
    world.step()
    status = judge_cluster(world.facts())
    lost = next(one for one in status.conditions if one.type == "QuorumLost")
    assert (status.phase, lost.status) == ("QuorumLost", "True")
    expect(lost.message, numbers=True)
    world.down.clear()
    settle(world)
    assert condition(world, "QuorumLost") == "False"


def test_data_is_made_once_also_when_the_record_is_lost() -> None:
    world = settled()
    del world.objects["ConfigMap", "main-members"]
    (record,) = [action for action in world.plan() if isinstance(action, ApplyObject)]
    assert [record.manifest["data"][f"init-{member}"] for member in (1, 2, 3)] == ["false"] * 3


def test_a_resource_applied_again_goes_on_with_the_data() -> None:
    world = settled()
    before = identity(world)
    again = World(spec(), owner=owner(uid="0f0f0f0f-8b86-4d01-b42d-00cf4fc964ff"))
    again.objects = {key: one for key, one in world.objects.items() if key[1] == "main-members"}
    again.has_credentials, again.data = True, world.data
    settle(again)
    assert identity(again) == before


def test_machines_are_chosen_over_zones_and_told_why_not() -> None:
    three = machines(3)
    chosen = choose_machines(spec(), three)
    assert [one.name for one in chosen if not isinstance(one, str)] == ["kube-1", "kube-2", "kube-3"]
    same_zone = replace(three[1], labels=three[0].labels)
    chosen = choose_machines(spec(), (three[0], same_zone, three[2], replace(machines(4)[3])))
    assert [one.name for one in chosen if not isinstance(one, str)] == ["kube-1", "kube-3", "kube-4"]
    why = choose_machines(
        spec(), (three[0], replace(three[1], is_ready=False), replace(three[2], is_schedulable=False))
    )
    expect(why, numbers=True)


@pytest.mark.parametrize(
    ("changes", "asked", "is_fit"),
    [
        pytest.param({}, {}, True, id="fit"),
        pytest.param({"taken_ports": frozenset({20001})}, {}, False, id="port taken"),
        pytest.param(
            {"taken_ports": frozenset({20001})},
            {"network": {"ports": {"admin": 21001}}},
            True,
            id="other port",
        ),
        pytest.param({"taints": (("gpu", "yes", "NoSchedule"),)}, {}, False, id="taint"),
        pytest.param({"taints": (("gpu", "yes", "PreferNoSchedule"),)}, {}, True, id="preference"),
        pytest.param(
            {"taints": (("gpu", "yes", "NoSchedule"),)},
            {"placement": {"tolerations": [{"key": "gpu", "operator": "Exists"}]}},
            True,
            id="toleration",
        ),
        pytest.param({}, {"placement": {"nodeSelector": {"disk": "fast"}}}, False, id="label"),
        pytest.param({"address": ""}, {}, False, id="no address"),
    ],
)
def test_fitness(changes: dict[str, Any], asked: dict[str, Any], is_fit) -> None:
    why = why_unfit(spec(**asked), replace(machines(1)[0], **changes))
    assert (why == "") == is_fit
    if why:
        expect(why)


def test_pods_that_were_refused_are_tried_again_every_half_minute() -> None:
    facts = settled().facts()
    refused = {member: replace(held, refused="violates PodSecurity") for member, held in facts.sets.items()}
    refused[2] = replace(refused[2], retried_at=facts.now - timedelta(seconds=10))
    refused[3] = replace(refused[3], retried_at=facts.now - timedelta(seconds=40))
    steps = plan_cluster(replace(facts, sets=refused, pods={}, nodes={}))
    assert [words(action) for action in steps] == ["patch main-1: Refused", "patch main-3: Refused"]


def test_too_few_machines_is_a_condition_and_nothing_is_made() -> None:
    world = World(spec(), machine_count=2)
    assert world.plan() == []
    placed = next(one for one in world.status.conditions if one.type == "PlacementSatisfied")
    assert (placed.status, world.status.phase) == ("False", "Pending")


@pytest.mark.parametrize(
    "changes",
    [
        {},
        {"network": {"mode": "Pod"}},
        {"network": {"mode": "Pod"}, "storage": {"type": "Claim", "size": "1Gi"}},
        {"storage": {"type": "Claim", "size": "1Gi", "className": "fast"}},
    ],
    ids=["host", "pod", "pod with claim", "host with claim"],
)
def test_the_pod_of_a_member(changes: dict[str, Any]) -> None:
    world = World(spec(**changes))
    found = identity(world)
    built = member_set(world.owner, world.spec, found, found.members[0])["spec"]
    pod = built["template"]["spec"]
    is_host = "network" not in changes
    is_claim = "storage" in changes
    (container,) = pod["containers"]
    for one in [*pod.get("initContainers", []), container]:
        assert one["resources"]["requests"] == one["resources"]["limits"]
    assert built["updateStrategy"] == {"type": "OnDelete"} and built["replicas"] == 1
    assert pod.get("hostNetwork", False) is is_host
    assert (pod.get("dnsPolicy") == "ClusterFirstWithHostNet") is is_host
    assert ["hostPort" in port for port in container["ports"]] == [is_host] * 2
    assert "requiredDuringSchedulingIgnoredDuringExecution" in pod["affinity"]["podAntiAffinity"]
    assert ("nodeAffinity" in pod["affinity"]) is (is_host or not is_claim)
    assert ("volumeClaimTemplates" in built) is is_claim
    assert bool(pod.get("initContainers")) is not is_claim


def test_the_configuration_is_one_that_a_node_takes() -> None:
    # The configuration is read with the node's own parser. The two packages share the file format, but no code.
    from sequencer.node.config_file import parse_config

    for changes in ({}, {"network": {"mode": "Pod"}}, {"log": {"durability": "Memory"}, "idle": "Yield"}):
        world = World(spec(**changes))
        for action in world.plan():
            if "config-" not in words(action) or not isinstance(action, CreateObject):
                continue
            assert len(action.manifest["data"]) == 3
            for text in action.manifest["data"].values():
                config = parse_config(text)
                assert len(config.founders) == len(config.peers) == 3
                assert tomllib.loads(text)["timing"]["election_timeout_ms"] == 1000


def test_an_operator_that_builds_otherwise_restarts_nothing() -> None:
    world = settled()
    for held in world.sets.values():
        held["spec"]["template"]["spec"]["containers"][0]["env"].append(
            {"name": "OF_ANOTHER_VERSION", "value": "1"}
        )
    assert world.plan() == []


@pytest.mark.parametrize(
    ("found", "wanted", "expected"),
    [
        ({"a": 1, "b": 2}, {"a": 1}, True),
        ({"a": 1}, {"a": 2}, False),
        ({}, {"a": None}, False),
        ({"a": [{"b": 1, "c": 2}]}, {"a": [{"b": 1}]}, True),
        ({"a": [{"b": 1}, {"b": 2}]}, {"a": [{"b": 1}]}, False),
        (None, {"a": 1}, False),
    ],
)
def test_covers(found: object, wanted: object, expected: bool) -> None:
    assert covers(found, wanted) is expected


def test_quorum() -> None:
    assert [quorum(members) for members in (1, 3, 5, 7)] == [1, 2, 3, 4]


def test_a_second_cluster_on_the_same_machines_gets_free_ports_unless_the_user_names_them() -> None:
    taken = tuple(replace(one, taken_ports=frozenset({20000, 20001, 20003})) for one in machines(3))
    facts = replace(World(spec()).facts(), kube_nodes=taken)
    record = next(one for one in plan_cluster(facts) if words(one) == "ConfigMap main-members")
    assert isinstance(record, ApplyObject)
    assert record.manifest["data"]["addresses"] == "10.0.0.1:20004,10.0.0.2:20004,10.0.0.3:20004"
    named = replace(facts, spec=spec(network={"ports": {"link": 20002, "admin": 20003}}))
    assert isinstance(found_identity(named), str)


def test_the_ports_of_a_lost_record_are_restored_from_the_status() -> None:
    world = World(spec())
    facts = replace(
        world.facts(),
        kube_nodes=tuple(replace(one, taken_ports=frozenset({20000})) for one in machines(3)),
    )
    status = judge_cluster(facts)
    assert status.members[0].address == "10.0.0.1:20002"
    found = found_identity(replace(facts, status=status))
    assert not isinstance(found, str)
    assert found.ports == (20002, 20003)
