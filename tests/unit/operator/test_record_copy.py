"""A cluster whose namespace was deleted continues with its data, or waits and names it."""

import json
import re
from dataclasses import replace
from uuid import uuid4

import pytest
from sequencer_operator.plan import judge_cluster, plan_cluster
from sequencer_operator.plan.names import CONFIRM_DELETE_ANNOTATION
from support.expected import expect
from support.operator.world import COPY, World, owner, settle, settled, spec

CLAIMS = {"network": {"mode": "Pod"}, "storage": {"type": "Claim", "size": "1Gi"}}
BACKUP = {"backup": {"stores": ["s3://one"]}}


def in_new_namespace(old, **fields):
    """Return the world after the namespace was deleted: only the copy and the disks remain."""
    kept = {key: one for key, one in old.objects.items() if key == COPY}
    return World(spec(**fields), owner=owner(uid=str(uuid4())), objects=kept, data=dict(old.data))


def waits(world):
    """Return the message of a cluster that does nothing because of missing data."""
    assert world.plan() == []
    ready = next(one for one in world.status.conditions if one.type == "Ready")
    assert (ready.status, ready.reason, world.status.cluster_id) == ("False", "DataMissing", "")
    return ready.message


@pytest.mark.parametrize(
    "fields", [{}, BACKUP, BACKUP | {"bootstrap": {"restore": {"cluster": str(uuid4())}}}]
)
def test_the_same_manifest_continues_with_the_data_on_the_nodes(fields):
    old = settled(**fields)
    world = in_new_namespace(old, **fields)
    settle(world)
    assert (world.status.cluster_id, world.status.phase) == (old.status.cluster_id, "Ready")
    assert world.data == old.data
    assert world.objects["ConfigMap", "main-members"]["data"]["init-1"] == "false"


def test_the_copy_follows_the_members():
    old = World(spec(), machine_count=5)
    for old.spec in (spec(), spec(replicas=5), spec(replicas=1)):
        settle(old)
        record = old.objects["ConfigMap", "main-members"]["data"]
        assert record.items() <= old.objects[COPY]["data"].items()


@pytest.mark.parametrize(
    ("before", "after"),
    [(CLAIMS, CLAIMS), ({}, CLAIMS), (CLAIMS, {}), ({}, {"storage": {"path": "/other"}})],
    ids=["claims", "to-claims", "from-claims", "other-path"],
)
def test_a_cluster_that_would_not_find_the_data_waits_and_names_it(before, after):
    old = settled(**before)
    message = waits(in_new_namespace(old, **after))
    assert old.status.cluster_id in message
    expect(message)


def test_a_majority_of_the_claims_brings_the_cluster_back():
    old = settled(**CLAIMS)
    world = in_new_namespace(old, **CLAIMS)
    names = re.findall(r"data-main-\d-0", waits(world))
    assert plan_cluster(replace(world.facts(), claims=dict.fromkeys(names[2:], "1Gi"))) == []
    status = judge_cluster(replace(world.facts(), claims=dict.fromkeys(names[1:], "1Gi")))
    assert status.cluster_id == old.status.cluster_id


def test_the_advised_restore_begins_and_one_of_another_cluster_waits():
    old = settled(**CLAIMS, **BACKUP)
    world = in_new_namespace(old, **CLAIMS, **BACKUP, bootstrap={"restore": {"cluster": str(uuid4())}})
    world.spec = spec(**CLAIMS, **BACKUP, bootstrap=json.loads(re.search(r"\{.*\}", waits(world))[0]))
    world.data.clear()
    settle(world)
    assert world.status.restore.cluster == old.status.cluster_id
    assert world.objects[COPY]["data"]["cluster"] == world.status.cluster_id


@pytest.mark.parametrize("fields", [{}, CLAIMS])
def test_consent_begins_an_empty_log_and_does_not_cover_the_next_loss(fields):
    old = settled(**fields)
    fields = fields | {"bootstrap": {"ignoreClusters": [old.status.cluster_id]}}
    world = in_new_namespace(old, **fields)
    world.data.clear()
    settle(world)
    assert world.status.cluster_id != old.status.cluster_id
    again = in_new_namespace(world, **fields)
    again.plan()
    assert world.status.cluster_id in again.status.model_dump_json()


def test_the_copy_is_deleted_with_the_data():
    world = settled(deletionPolicy="Delete")
    world.owner = replace(world.owner, annotations={CONFIRM_DELETE_ANNOTATION: "main"}, deleted_at=world.now)
    for _ in range(10):
        for action in world.plan():
            world.do(action)
        world.step()
    assert world.is_gone and COPY not in world.objects
