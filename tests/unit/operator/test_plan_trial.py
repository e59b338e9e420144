"""A faulty image reaches no majority, also if members crash with the old image or the upgrade only pauses.

Input: facts from `operator_world`; only the planner is real.
"""

import re
from itertools import takewhile

import pytest
from sequencer_operator.plan.actions import DeletePod
from support.expected import expect
from support.operator.world import CRASHING, DIVERGING, LAGGING, World, settle, settled, spec
from unit.operator.test_plan_upgrade import blocked, images, run

PAUSE = {"onFailure": "Pause", "memberTimeoutSeconds": 60}


def crash(world, *members):
    """Let the pods of members crash until they are replaced."""
    for member in members:
        world.pods[member].image = CRASHING


def paused():
    world = settled()
    world.spec = spec(image=DIVERGING, upgrade=PAUSE)
    run(world, 30)
    assert images(world) == ["node:1", DIVERGING, "node:1"]
    return world


@pytest.mark.parametrize("image", [DIVERGING, CRASHING, LAGGING])
def test_a_paused_upgrade_blames_the_image_and_its_advice_works(image):
    world = settled()
    world.spec = spec(image=image, upgrade=PAUSE)
    run(world, 30)
    assert images(world) == ["node:1", image, "node:1"]
    assert (blocked(world).status, blocked(world).reason, world.status.rejected) == (
        "True",
        "ImageFailed",
        None,
    )
    assert not any("sequencer replace" in one.message for one in world.status.conditions)
    world.spec = spec(image=re.findall(r"node:\w+", blocked(world).message)[-1])
    settle(world)
    assert (images(world), world.status.phase, world.status.diverged) == (["node:1"] * 3, "Ready", None)


@pytest.mark.parametrize("abandoned", [DIVERGING, LAGGING])
def test_going_back_never_returns_to_the_abandoned_image(abandoned):
    world = settled()
    world.spec = spec(image=abandoned, upgrade=PAUSE)
    run(world, 30)
    world.spec = spec(upgrade={"memberTimeoutSeconds": 60})
    for _ in range(100):
        run(world, 1)
        if 2 in world.pods and world.pods[2].image == "node:1":
            crash(world, 2)
    assert (images(world), world.status.rejected) == (["node:1", CRASHING, "node:1"], None)
    assert abandoned not in [one.previous_image for one in world.status.history]
    del world.pods[2]
    settle(world)
    assert (images(world), world.status.phase) == (["node:1"] * 3, "Ready")


def at_the_last_member():
    world = settled()
    world.spec = spec(image="node:2", upgrade=PAUSE)
    for _ in range(100):
        if images(world) != ["node:2"] * 3:
            run(world, 1)
    return world, world.status.operation.member


def failed_at_the_last_member():
    world, last = at_the_last_member()
    crash(world, last)
    run(world, 3)
    return world, last


def test_an_image_that_fails_at_the_last_member_is_not_returned_to():
    world, last = failed_at_the_last_member()
    assert world.status.image == "node:1"
    world.spec = spec(upgrade={"memberTimeoutSeconds": 60})
    for _ in range(100):
        run(world, 1)
        crash(world, *(one for one, pod in world.pods.items() if one != last and pod.image == "node:1"))
    assert (world.pods[last].image, world.status.rejected) == ("node:1", None)


def test_an_upgrade_that_succeeds_is_recorded_although_an_earlier_member_has_failed_since():
    world, last = at_the_last_member()
    crash(world, last % 3 + 1)
    run(world, 20)
    assert (world.status.history[0].result, world.status.image) == ("Succeeded", "node:2")


def run_with_crashes(world, rounds, crashes):
    """Let each pod crash whose member and image are among `crashes`."""
    for _ in range(rounds):
        crash(world, *(one for one, pod in world.pods.items() if (one, pod.image) in crashes))
        run(world, 1)


@pytest.mark.parametrize("failing", [1, 3])
def test_a_member_that_gets_the_image_before_its_turn_must_prove_it_too(failing):
    world = settled()
    world.spec = spec(image="node:2", upgrade=PAUSE)
    for _ in range(100):
        if images(world)[1] != "node:2":
            run(world, 1)
    run_with_crashes(world, 100, {(1, "node:1"), (3, "node:1"), (failing, "node:2")})
    assert sorted(images(world)) == sorted(["node:2", "node:2", CRASHING])
    assert (world.status.image, world.status.history) == ("node:1", [])
    assert (blocked(world).reason, world.status.operation.member) == ("ImageFailed", failing)
    del world.pods[failing]
    settle(world)
    assert (world.status.history[0].result, world.status.image) == ("Succeeded", "node:2")


def test_an_image_is_recorded_although_its_members_were_never_healthy_together():
    world = settled()
    crash(world, 1, 2, 3)
    world.spec = spec(image="node:2", upgrade=PAUSE)
    run_with_crashes(world, 100, {(2, "node:2")})
    assert (images(world), world.status.image) == (["node:2", CRASHING, "node:2"], "node:1")
    crash(world, 1)
    del world.pods[2]
    run(world, 20)
    assert (images(world), world.status.image) == ([CRASHING, "node:2", "node:2"], "node:2")


@pytest.mark.parametrize("failure", [CRASHING, LAGGING])
def test_an_interrupted_restart_leaves_no_new_image_behind_if_another_member_goes_first(failure):
    world = settled()
    world.spec = spec(image=DIVERGING, upgrade=PAUSE)
    for _ in range(100):
        if world.facts().sets[2].image != DIVERGING:
            for action in takewhile(lambda one: not isinstance(one, DeletePod), world.plan()):
                world.do(action)
            world.step()
    assert (images(world), world.facts().sets[2].image) == (["node:1"] * 3, DIVERGING)
    world.pods[3].image = failure
    run(world, 3)
    del world.pods[2]
    run(world, 30)
    assert images(world) == ["node:1", "node:1", DIVERGING]


def test_two_members_that_fail_with_an_abandoned_image_do_not_wait_for_each_other():
    world = World(spec(replicas=5), machine_count=5)
    settle(world)
    world.spec = spec(image="node:2", replicas=5, upgrade=PAUSE)
    for _ in range(100):
        if images(world).count("node:2") < 2:
            run(world, 1)
    for pod in world.pods.values():
        pod.image = LAGGING if pod.image == "node:2" else pod.image
    world.spec = spec(replicas=5)
    run(world, 30)
    assert (images(world), world.status.phase) == (["node:1"] * 5, "Ready")


@pytest.mark.parametrize(("abandoned", "requested"), [(DIVERGING, "node:2"), ("node:2", DIVERGING)])
def test_a_tie_between_two_untried_images_spreads_neither_and_blames_neither(abandoned, requested):
    world = settled()
    world.spec = spec(image=abandoned, upgrade=PAUSE)
    for _ in range(100):
        if images(world)[1] != abandoned:
            run(world, 1)
    crash(world, 1, 3)
    world.spec = spec(image=requested, upgrade=PAUSE)
    run(world, 60)
    assert images(world) == [requested, abandoned, CRASHING]
    assert (world.status.diverged, world.status.rejected) == (None, None)
    assert any("delete statefulset" in one.message for one in world.status.conditions)
    assert world.plan() == [], "another comparison would decide nothing"
    del world.pods[3]
    run(world, 30)
    wrong = [one.id for one in world.status.members if not one.healthy]
    assert [world.pods[one].image for one in wrong] == [DIVERGING] * (requested == DIVERGING)


@pytest.mark.parametrize("upgraded", [1, 2, 3])
@pytest.mark.parametrize("loss", ["pause", "status"])
def test_a_failed_upgrade_goes_back_although_the_status_has_lost_its_operation(upgraded, loss):
    world = settled()
    world.spec = asked = spec(image="node:2")
    for _ in range(100):
        if images(world).count("node:2") < upgraded:
            run(world, 1)
    crash(world, world.status.operation.member)
    if loss == "pause":
        world.spec = spec(image="node:2", paused=True)
        run(world, 1)
    else:
        world.status = type(world.status)()
    world.spec = asked
    run(world, 60)
    assert (images(world), world.status.image) == (["node:1"] * 3, "node:1")
    assert (world.status.rejected.image, world.status.history[1].result) == ("node:2", "Returned")


def test_a_rescue_does_not_return_to_the_image_that_crashes_everywhere():
    world = settled()
    crash(world, 1, 2, 3)
    world.spec = spec(image="node:2", upgrade={"memberTimeoutSeconds": 60})
    run_with_crashes(world, 100, {(2, "node:2")})
    assert ({held.image for held in world.facts().sets.values()}, world.status.rejected) == ({"node:2"}, None)


def test_a_resource_that_is_created_again_gives_an_image_on_trial_to_one_member_only():
    world = settled()
    world.spec = spec(image=DIVERGING)
    for _ in range(100):
        if DIVERGING not in images(world):
            run(world, 1)
    world.status, world.sets, world.pods = type(world.status)(), {}, {}
    for _ in range(60):
        run(world, 1)
        assert [pod.image for pod in world.pods.values()].count(DIVERGING) <= 1
    assert (images(world), world.status.rejected.image) == (["node:1"] * 3, DIVERGING)


def test_a_second_bad_image_returns_to_the_one_that_all_members_ran():
    world, _ = failed_at_the_last_member()
    world.spec = spec(image=CRASHING, upgrade={"memberTimeoutSeconds": 60})
    run(world, 200)
    assert (images(world), world.status.rejected.running) == (["node:1"] * 3, "node:1")


def test_a_paused_upgrade_continues_when_its_slow_member_has_caught_up():
    world = settled()
    world.spec = spec(image=LAGGING, upgrade=PAUSE)
    run(world, 30)
    world.pods[2].image = "node:2"
    run(world, 10)
    assert images(world) == ["node:1", "node:2", LAGGING]


def test_a_divergence_is_not_forgotten_with_the_quorum():
    world = paused()
    crash(world, 1, 3)
    run(world, 60)
    assert images(world) == [CRASHING, DIVERGING, CRASHING]
    assert (blocked(world).reason, world.status.diverged.image) == ("ImageFailed", DIVERGING)


@pytest.mark.parametrize("crashes", [False, True])
def test_a_divergence_is_not_forgotten_when_its_member_returns(crashes):
    world = paused()
    crash(world, *[1] * crashes)
    del world.sets[2], world.pods[2]
    run(world, 60)
    assert images(world) == [CRASHING if crashes else "node:1", "node:1", "node:1"]
    assert (blocked(world).reason, world.status.operation.state) == ("ImageFailed", "Waiting")


@pytest.mark.parametrize("policy", ["Pause", "Return"])
def test_a_good_image_is_not_judged_by_a_member_that_has_diverged(policy):
    world, upgrade = paused(), PAUSE | {"onFailure": policy}
    crash(world, 1, 3)
    world.spec = spec(image=DIVERGING, upgrade=upgrade)
    run(world, 20)
    world.spec = spec(image="node:2", upgrade=upgrade)
    run(world, 60)
    assert (images(world), world.status.phase, world.status.diverged) == (["node:2"] * 3, "Ready", None)
    assert DIVERGING not in [one.previous_image for one in world.status.history]


@pytest.mark.parametrize("policy", ["Pause", "Return"])
def test_a_restart_does_not_spread_a_diverged_image_while_nobody_can_compare_it(policy):
    world, upgrade = paused(), PAUSE | {"onFailure": policy}
    for restart in ["", "again"]:
        world.spec = spec(image=DIVERGING, upgrade=upgrade, restart=restart)
        for _ in range(30):
            crash(world, *(member for member, pod in world.pods.items() if pod.image == "node:1"))
            run(world, 1)
            assert images(world).count(DIVERGING) <= 1


def test_a_restart_tries_a_diverged_image_again():
    world = paused()
    before = world.pods[2].uid
    world.spec = spec(image=DIVERGING, upgrade=PAUSE, restart="again")
    run(world, 1)
    assert world.status.diverged is None, "the pod of the last attempt does not count"
    run(world, 30)
    assert world.pods[2].uid != before
    assert (images(world), world.status.diverged.restart) == (["node:1", DIVERGING, "node:1"], "again")


def test_a_paused_upgrade_returns_once_the_resource_allows_it():
    world = paused()
    world.spec = spec(image=DIVERGING)
    run(world, 30)
    assert (images(world), world.status.rejected.image) == (["node:1"] * 3, DIVERGING)


def test_an_image_that_diverges_in_a_rescue_is_rejected_and_another_one_works():
    world = settled()
    crash(world, 2, 3)
    world.spec = spec(image=DIVERGING, upgrade={"memberTimeoutSeconds": 60})
    run(world, 60)
    assert (images(world), world.status.rejected.image) == (["node:1", DIVERGING, CRASHING], DIVERGING)
    world.spec = spec(image="node:2")
    run(world, 60)
    assert (images(world), world.status.phase) == (["node:2"] * 3, "Ready")


def test_the_status_names_a_member_that_still_has_the_rejected_image():
    world = settled()
    crash(world, 2, 3)
    world.spec = spec(image=DIVERGING, upgrade={"memberTimeoutSeconds": 60})
    run(world, 60)
    assert images(world) == ["node:1", DIVERGING, CRASHING]
    expect(blocked(world).message, numbers=True)
    assert "spec.restart" not in blocked(world).message, "without a quorum, that tries nothing again"
    del world.sets[2], world.pods[2], world.pods[3]
    run(world, 30)
    assert images(world) == ["node:1"] * 3
    expect(blocked(world).message, numbers=True)
    assert "spec.restart" in blocked(world).message


@pytest.mark.parametrize("outage_rounds", [0, 30])
def test_if_all_members_crash_the_second_one_waits_for_the_trial_of_the_first(outage_rounds):
    world = settled()
    crash(world, 1, 2, 3)
    run(world, outage_rounds)
    world.spec = spec(image="node:2", upgrade={"memberTimeoutSeconds": 60})
    run(world, 10)
    assert images(world) == ["node:2", CRASHING, CRASHING]
    assert "memberTimeoutSeconds" in blocked(world).message
    run(world, 40)
    assert (images(world), world.status.phase) == (["node:2"] * 3, "Ready")
