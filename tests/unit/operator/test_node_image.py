"""The image of a cluster without `spec.image`: the operator's default at first, and from then on the recorded one.

Input: the model of Kubernetes in `support.operator.world`; only the planner is real.
"""

from dataclasses import replace

import pytest
from sequencer_operator.api import SequencerCluster, custom_resource_definitions
from sequencer_operator.api.cluster import SequencerClusterSpec
from sequencer_operator.api.cluster_status import SequencerClusterStatus
from support.expected import expect
from support.operator.world import BROKEN, CRASHING, World, settle, settled, spec

RECORD = ("ConfigMap", "main-members")
EMPTY = SequencerClusterSpec()


def images(world):
    return {pod.image for pod in world.pods.values()}


def play(world, *, until=lambda: False, rounds=60):
    for _ in range(rounds):
        for action in world.plan():
            world.do(action)
        world.step()
        if until():
            return


def created(**fields):
    """Create a cluster with the default node:1, and then upgrade the operator."""
    world = World(
        SequencerClusterSpec.model_validate({"storage": {"type": "Host"}} | fields), default_image="node:1"
    )
    settle(world)
    world.default_image = "node:9"
    return world


def apply_again(world, wanted=EMPTY):
    """Delete the resource with policy Retain, and create another one of its name."""
    world.sets, world.pods, world.leader = {}, {}, None
    world.objects = {RECORD: world.objects[RECORD]}
    world.owner = replace(world.owner, uid="0f9619ff-8b86-4d01-b42d-00cf4fc964ff")
    world.spec, world.status = wanted, SequencerClusterStatus()


def ready(world):
    return next(one for one in world.status.conditions if one.type == "Ready")


def test_the_smallest_resource_has_no_field():
    assert SequencerCluster.model_validate({}).spec == EMPTY
    schema = custom_resource_definitions()[0]["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    found = schema["properties"]["spec"]
    assert "required" not in schema and "required" not in found
    # The API server refuses a definition whose default violates a bound.
    assert "image" not in found["default"] and "default" not in found["properties"]["image"]


def test_a_new_default_changes_no_existing_cluster():
    world = created()
    assert (images(world), world.status.image) == ({"node:1"}, "node:1")
    assert world.plan() == []


def test_naming_the_recorded_image_restarts_no_pod():
    world = created()
    world.spec = spec(image="node:1", storage={})
    assert world.plan() == []


@pytest.mark.parametrize("lose", [apply_again, lambda world: world.objects.pop(RECORD)])
def test_the_image_outlives_the_resource_and_the_record(lose):
    world = created()
    lose(world)
    settle(world)
    assert (images(world), world.objects[RECORD]["data"]["image"]) == ({"node:1"}, "node:1")


def test_new_members_and_the_backup_get_the_recorded_image():
    world = created()
    world.machine_count = 5
    world.spec = SequencerClusterSpec.model_validate({"replicas": 5, "backup": {"stores": ["s3://b"]}})
    play(world)
    assert (len(world.pods), images(world)) == (5, {"node:1"})
    copier = world.objects["StatefulSet", "main-backup"]
    assert copier["spec"]["template"]["spec"]["containers"][0]["image"] == "node:1"


def test_removing_the_field_after_an_upgrade_is_no_downgrade():
    world = created()
    world.spec = spec(image="node:2")
    settle(world)
    world.spec = EMPTY
    assert world.plan() == []
    apply_again(world)
    settle(world)
    assert images(world) == {"node:2"}


@pytest.mark.parametrize("image", ["node:2", BROKEN, CRASHING])
def test_removing_the_field_during_an_upgrade_takes_the_members_back(image):
    world = created()
    world.spec = spec(image=image)
    play(world, until=lambda: image in images(world))
    assert world.status.image == "node:1"
    world.spec = EMPTY
    settle(world)
    assert (images(world), world.status.rejected) == ({"node:1"}, None)


def test_an_image_that_has_never_answered_is_not_recorded():
    world = created()
    apply_again(world, spec(image=BROKEN))
    play(world, rounds=5)
    apply_again(world)
    settle(world)
    assert images(world) == {"node:1"}


def test_a_wrong_default_can_be_corrected_before_a_member_has_started():
    world = World(EMPTY, default_image=BROKEN)
    play(world, rounds=5)
    assert images(world) == {BROKEN}
    world.default_image = "node:1"
    settle(world)
    assert (images(world), world.status.image) == ({"node:1"}, "node:1")


def test_a_restore_under_the_same_name_keeps_the_image():
    world = created()
    restore = {
        "bootstrap": {"restore": {"cluster": world.status.cluster_id}},
        "backup": {"stores": ["s3://b"]},
    }
    apply_again(world, SequencerClusterSpec.model_validate(restore))
    play(world, rounds=3)
    assert (sorted(world.pods), images(world)) == ([4, 5, 6], {"node:1"})


def test_without_a_default_a_new_cluster_waits_and_says_why():
    world = World(EMPTY)
    assert world.plan() == []
    assert (world.status.phase, ready(world).reason) == ("Pending", "NoImage")
    assert "nodeImage" in ready(world).message
    world.spec = spec()
    settle(world)


def test_without_a_default_an_existing_cluster_goes_on():
    world = created()
    world.default_image = ""
    assert (world.plan(), world.status.phase) == ([], "Ready")


def of_an_earlier_release():
    world = settled()
    del world.objects[RECORD]["data"]["image"]
    world.default_image = "node:9"
    return world


def test_a_cluster_of_an_earlier_release_keeps_the_image_of_its_pods():
    world = of_an_earlier_release()
    before, world.spec = dict(world.pods), EMPTY
    settle(world)
    assert world.pods == before
    assert world.objects[RECORD]["data"]["image"] == "node:1"


def test_data_of_an_unknown_image_is_not_opened_with_the_default():
    world = of_an_earlier_release()
    apply_again(world)
    assert world.plan() == []
    assert ready(world).reason == "NoImage"
    expect(ready(world).message)
