"""A new cluster gets volumes, and an existing one keeps its storage. Only the planner is real."""

from dataclasses import replace

import pytest
from sequencer_operator.observe.objects import kube_node_facts
from sequencer_operator.plan import judge_cluster, plan_cluster
from sequencer_operator.plan.cluster.storage import needs_default_class
from sequencer_operator.plan.facts import Volume
from sequencer_operator.plan.names import CONFIRM_DELETE_ANNOTATION, POLICY_ANNOTATION
from support.expected import expect
from support.operator.actions import words
from support.operator.world import COPY, World, settle, settled, spec

GIB = 1 << 30
CLAIMS = {f"data-main-{member}-0": "50Gi" for member in (1, 2, 3)}


def volumes(**fields):
    return {claim: Volume(name=f"of-{claim}", size="50Gi", **fields) for claim in CLAIMS}


@pytest.mark.parametrize(
    ("storage", "wanted"),
    [({}, "50Gi"), ({"size": "1Ti"}, "1Ti"), ({"path": "/fast"}, None), ({"type": "Host"}, None)],
)
def test_a_new_cluster_gets_volumes_unless_its_resource_asks_for_folders(storage, wanted):
    world = settled(storage=storage)
    claims = world.sets[1]["spec"].get("volumeClaimTemplates", [])
    assert [one["spec"]["resources"]["requests"]["storage"] for one in claims] == [wanted] * bool(wanted)
    assert world.status.storage == ("Claim" if wanted else "Host")


@pytest.mark.parametrize("lost", ["nothing", "record", "status"])
@pytest.mark.parametrize("is_released", [False, True])
@pytest.mark.parametrize("kind", ["Host", "Claim"])
def test_an_existing_cluster_keeps_its_storage_without_the_field(kind, is_released, lost):
    world = settled(storage={"type": kind})
    world.spec = spec(storage={})
    if is_released:
        del world.objects["ConfigMap", "main-members"]["data"]["storage"], world.objects[COPY]
        world.status = world.status.model_copy(update={"storage": None})
    if lost == "record":
        del world.objects["ConfigMap", "main-members"]
    elif lost == "status":
        world.status = type(world.status)()
    facts = replace(world.facts(), claims=CLAIMS if kind == "Claim" else {})
    assert (judge_cluster(facts).storage, needs_default_class(facts)) == (kind, False)
    assert not [one for one in map(words, plan_cluster(facts)) if "Outdated" in one]


@pytest.mark.parametrize(("kind", "other"), [("Host", "Claim"), ("Claim", "Host")])
def test_a_new_resource_with_another_type_waits_until_the_field_is_removed(kind, other):
    old = settled(storage={"type": kind})
    world = World(spec(storage={"type": other}), objects=old.objects, data=old.data, has_credentials=True)
    assert world.plan() == []
    ready = next(one for one in world.status.conditions if one.type == "Ready")
    assert (ready.reason, kind in ready.message) == ("DataMissing", True)
    world.spec = spec(storage={})
    settle(world)
    assert (world.status.cluster_id, world.status.storage) == (old.status.cluster_id, kind)


@pytest.mark.parametrize("classes", [(), ("fast", "slow")])
def test_without_a_default_class_a_new_cluster_waits_and_names_the_step(classes):
    facts = replace(World(spec(storage={})).facts(), storage_classes=classes)
    ready = next(one for one in judge_cluster(facts).conditions if one.type == "Ready")
    assert (needs_default_class(facts), plan_cluster(facts), ready.reason) == (True, [], "NoStorageClass")
    expect(ready.message)
    for advised in ({"className": "fast"}, {"type": "Host"}):
        assert not needs_default_class(replace(facts, spec=spec(storage=advised)))


def test_a_cluster_that_is_deleted_with_its_data_gives_back_the_policy_of_its_volumes():
    world = settled(storage={}, deletionPolicy="Delete")
    first, *_ = plan_cluster(replace(world.facts(), claims=CLAIMS, volumes=volumes(policy="Delete")))
    assert first.body["spec"] == {"persistentVolumeReclaimPolicy": "Retain"}
    kept = volumes(policy="Retain", former_policy=first.body["metadata"]["annotations"][POLICY_ANNOTATION])
    world.owner = replace(world.owner, deleted_at=world.now)
    facts = replace(world.facts(), claims=CLAIMS, volumes=kept, sets={}, pods={})
    assert [*map(words, plan_cluster(facts))] == [words(plan_cluster(facts)[-1])], "nobody has confirmed it"
    owner = replace(world.owner, annotations={CONFIRM_DELETE_ANNOTATION: "main"})
    policies = [one.body["spec"] for one in plan_cluster(replace(facts, owner=owner))[:3]]
    assert policies == [{"persistentVolumeReclaimPolicy": "Delete"}] * 3


def test_a_volume_that_cannot_be_retained_is_named_and_stops_no_other_work():
    world = settled(storage={})
    world.spec = spec(storage={}, restart="now")

    def facts():
        return replace(world.facts(), claims=CLAIMS, volumes=volumes(policy="Delete"))

    for _ in range(3):
        world.refuse(
            next(one for one in plan_cluster(facts()) if "of-data" in words(one)), "a policy forbids it"
        )
    planned = [*map(words, plan_cluster(facts()))]
    assert "Outdated" in " ".join(planned[:-3]) and all("of-data" in one for one in planned[-3:])
    assert any(
        one.status == "False" and "a policy forbids it" in one.message
        for one in judge_cluster(facts()).conditions
    )


def test_a_cluster_that_begins_anew_gets_no_volume_of_the_earlier_one():
    old = settled(storage={})
    world = World(spec(storage={}, bootstrap={"ignoreClusters": [old.status.cluster_id]}))
    world.owner, world.objects = replace(old.owner, uid="0" * 32), {COPY: old.objects[COPY]}
    planned = plan_cluster(replace(world.facts(), volumes=volumes(policy="Retain")))
    assert planned and not [one for one in map(words, planned) if "of-data" in one]


@pytest.mark.parametrize(("usable", "limit"), [(100, None), (90, 15), (60, 40)])
def test_the_reserve_on_the_disk_of_a_kubelet_lies_above_its_evictions(usable, limit):
    sizes = {
        "capacity": {"ephemeral-storage": "100Gi"},
        "allocatable": {"ephemeral-storage": str(usable * GIB)},
    }
    eviction = kube_node_facts({"metadata": {"name": "one"}, "status": sizes}, {}).eviction
    assert eviction == (limit and (100 * GIB, limit * GIB))
    for fields, wanted in (({}, eviction), ({"log": {"reserveBytes": 5}}, None), ({"storage": {}}, None)):
        facts = World(spec(**fields)).facts()
        machines = tuple(replace(one, eviction=eviction) for one in facts.kube_nodes)
        *_, made = (
            one for one in plan_cluster(replace(facts, kube_nodes=machines)) if "main-3" in words(one)
        )
        variables = {
            one["name"]: one.get("value")
            for one in made.manifest["spec"]["template"]["spec"]["containers"][0]["env"]
        }
        assert variables.get("SEQUENCER_EVICTION") == (wanted and f"{wanted[0]}:{wanted[1]}")


@pytest.mark.parametrize(("free", "is_blocked"), [(15.5, True), (16.5, False)])
def test_an_upgrade_waits_if_the_higher_reserve_would_stop_the_cluster(free, is_blocked):
    world = World(spec())
    settle(world)
    world.spec = spec(image="node:2")
    for _ in range(3):
        facts = world.facts()
        facts = replace(
            facts,
            kube_nodes=tuple(replace(one, eviction=(100 * GIB, 15 * GIB)) for one in facts.kube_nodes),
            nodes={member: replace(one, free_bytes=int(free * GIB)) for member, one in facts.nodes.items()},
        )
        world.status = judge_cluster(facts)
    assert ("DiskLow" in {one.reason for one in world.status.conditions}) is is_blocked
