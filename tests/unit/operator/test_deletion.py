"""Deletion of a cluster with its data, as tables of existing objects and the resulting steps.

Input: facts from `operator_world`; only the planner is real. Checked: the deletion finishes even if objects are
missing, members do not answer or writes are refused, and data that remains is reported.
"""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta

import pytest
from sequencer_operator.plan.actions import Reason
from sequencer_operator.plan.backup_facts import BackupFacts
from sequencer_operator.plan.names import CONFIRM_DELETE_ANNOTATION, FINALIZER
from sequencer_operator.plan.refusal import Refusal
from support.expected import expect
from support.operator.actions import words
from support.operator.world import World, owner, settled


@pytest.mark.parametrize(
    ("annotations", "finalizers", "expected"),
    [
        ({}, (), []),
        ({}, (FINALIZER,), ["finalizer False"]),
        ({CONFIRM_DELETE_ANNOTATION: "other"}, (FINALIZER,), ["finalizer False"]),
        (
            {CONFIRM_DELETE_ANNOTATION: "main"},
            (FINALIZER, "x/y"),
            [f"delete StatefulSet main-{m}" for m in (1, 2, 3)],
        ),
    ],
    ids=["retained", "not confirmed", "wrongly confirmed", "confirmed"],
)
def test_deletion_begins(
    annotations: dict[str, str], finalizers: tuple[str, ...], expected: list[str]
) -> None:
    world = settled(deletionPolicy="Delete")
    world.owner = owner(annotations=annotations, finalizers=finalizers, deleted_at=world.now)
    assert [words(action) for action in world.plan()] == expected


def deleting() -> World:
    """Return a cluster with data on three Kubernetes nodes, whose deletion has just been confirmed."""
    world = settled(deletionPolicy="Delete")
    annotations = {CONFIRM_DELETE_ANNOTATION: "main"}
    world.owner = replace(world.owner, annotations=annotations, finalizers=(FINALIZER,), deleted_at=world.now)
    return world


def end(world: World, refuses: Callable[[str], str] = lambda _: "") -> list[str]:
    """Run the operator until the resource is gone; describe its executed and refused actions."""
    began, seen = world.now, []
    while not world.is_gone:
        assert world.now - began <= timedelta(minutes=5), (world.plan(), world.status.conditions)
        for action in world.plan():
            why = refuses(words(action))
            seen.append(f"refused: {words(action)}" if why else words(action))
            if why and action.reason is Reason.ABANDONED:
                continue
            if why:
                world.refuse(action, why)
                break
            world.do(action)
        else:
            world.refusal = None
        world.step()
    return seen


def left(world: World) -> list[str]:
    """Return the locations of remaining data, from the record in the operator's namespace."""
    found = [
        one["data"]["places"] for (_, name), one in world.objects.items() if name.startswith("data-left-")
    ]
    return [place.partition(":")[0] for places in found for place in places.splitlines()]


def test_all_data_is_deleted() -> None:
    world = deleting()
    seen = end(world)
    assert [f"Pod main-{member}-wipe" in seen for member in (1, 2, 3)] == [True] * 3
    assert not world.has_credentials
    assert ("ConfigMap", "main-members") not in world.objects
    assert left(world) == []


def test_it_ends_though_a_machine_never_comes_back_and_says_what_is_there() -> None:
    world = deleting()
    world.down.add("kube-2")
    seen = end(world)
    assert "Pod main-1-wipe" in seen
    assert "Pod main-2-wipe" not in seen
    assert left(world) == ["kube-2"]
    told = next(one for one in world.status.conditions if one.type == "DataLeft")
    expect(told.message, numbers=True)


@pytest.mark.parametrize("minutes", [3, 10, 100])
def test_it_is_begun_in_full_by_an_operator_that_comes_late(minutes: int) -> None:
    world = deleting()
    world.now += timedelta(minutes=minutes)
    assert "Pod main-3-wipe" in end(world)
    assert left(world) == []


@pytest.mark.parametrize(
    "what", ["Pod main-2-wipe", "delete StatefulSet main-1", "delete Secret main-credentials"]
)
def test_it_ends_though_a_step_is_refused(what: str) -> None:
    world = deleting()
    seen = end(world, lambda action: "violates a policy" if action == what else "")
    assert f"refused: {what}" in seen
    # A Secret is not part of the members' data.
    assert bool(left(world)) is not what.endswith("credentials")


def test_it_ends_at_once_where_the_namespace_goes_and_the_record_is_gone_with_it() -> None:
    world = deleting()
    world.sets.clear()
    world.pods.clear()
    world.objects.clear()
    world.has_credentials = False
    began = world.now
    end(world, lambda action: "because it is being terminated" if action.startswith("Pod") else "")
    assert left(world) == ["kube-1", "kube-2", "kube-3"]
    assert world.now - began < timedelta(minutes=1)


def test_what_is_done_already_is_not_done_again() -> None:
    world = deleting()
    while "delete ConfigMap main-members" not in [words(action) for action in world.plan()]:
        for action in world.plan():
            world.do(action)
        world.step()
    # The operator dies before the last action.
    for action in world.plan()[:-1]:
        world.do(action)
    assert ("ConfigMap", "main-members") not in world.objects
    assert [words(action) for action in world.plan()] == ["finalizer False"]


def test_a_refusal_from_before_the_deletion_does_not_end_it() -> None:
    world = deleting()
    world.refusal = Refusal(kind="Service", name="main", said="no", times=9)
    assert [words(action) for action in world.plan()] == [f"delete StatefulSet main-{m}" for m in (1, 2, 3)]


@pytest.mark.parametrize("stores_fail", ["never", "at once", "behind the closing"])
def test_data_is_deleted_only_if_the_object_stores_have_all_of_it(stores_fail: str) -> None:
    world = settled(deletionPolicy="SnapshotThenDelete", backup={"stores": ["s3://bucket"]})
    copy = BackupFacts(commit=900, position=800, waiting_s=1, is_restorable=True, trouble="", snapshots=())
    world.backup, world.supported_version = copy, 4
    world.owner = replace(world.owner, finalizers=(FINALIZER,), deleted_at=world.now)
    for commit in (900, 1000, 1100):
        world.commit, world.backup = commit, replace(copy, commit=commit)
        assert world.plan() == []
        world.step()
    deleting = next(one for one in world.status.conditions if one.type == "DeletingData")
    assert (deleting.status, deleting.reason) == ("False", "WaitingForBackup")
    if stores_fail != "at once":
        world.backup = replace(copy, commit=1100, position=900)
        (closing,) = world.plan()
        assert words(closing) == "close the cluster"
        world.do(closing)
        # The messages that were acknowledged during the wait must be stored too.
        world.backup = replace(copy, commit=world.commit, position=world.closed_at)
        assert world.plan() == []
    if stores_answer := stores_fail == "never":
        world.backup = replace(copy, commit=world.commit, position=world.commit)
    else:
        world.now += timedelta(minutes=10)
    seen = end(world)
    assert (world.closed_at is None) == (stores_fail == "at once")
    assert [f"Pod main-{member}-wipe" in seen for member in (1, 2, 3)] == [stores_answer] * 3
    assert (("ConfigMap", "main-members") in world.objects) == (not stores_answer)


@pytest.mark.parametrize("believed", [0, 800])
@pytest.mark.parametrize("down", [set(), {"kube-2", "kube-3"}])
def test_data_stays_although_the_pod_of_the_backup_believes_that_it_has_all(believed, down):
    world = settled(deletionPolicy="SnapshotThenDelete", backup={"stores": ["s3://bucket"]})
    # Without its followers, the first member may be a deposed leader with an old commit position.
    world.down, world.commit = down, 800 if down else 900
    world.backup = BackupFacts(
        commit=believed, position=800, waiting_s=0, is_restorable=True, trouble="", snapshots=()
    )
    world.owner = replace(world.owner, finalizers=(FINALIZER,), deleted_at=world.now)
    for _ in range(3):
        assert world.plan() == []
        world.step()
    world.now += timedelta(minutes=10)
    assert end(world) == ["finalizer False"]
