"""Restores on Kubernetes, and changes of the stores and their credentials. Only the planners are real."""

from dataclasses import replace
from datetime import timedelta
from uuid import uuid4

import pytest
from sequencer_operator.api.cluster_status import SequencerClusterStatus
from sequencer_operator.node_answers import backup_facts, restore_step
from sequencer_operator.plan import judge_cluster, judge_service, plan_cluster, plan_service
from sequencer_operator.plan.actions import ApplyObject, DeletePod
from sequencer_operator.plan.backup_facts import BackupFacts
from sequencer_operator.plan.facts import PodFacts
from sequencer_operator.plan.names import TEMPLATE_LABEL
from sequencer_operator.plan.service.stateful_set import service_set
from support.expected import expect
from support.operator import versions
from support.operator.actions import words
from support.operator.last_words import MISLEADING, crashed
from support.operator.world import START, World, owner, plan_until, settle, settled, spec

OLD = "5b69402d-9d4e-44c9-ab83-0aa5b559c043"
BACKUP = {"stores": ["s3://one"], "credentialsSecret": "keys"}
TIMED_OUT = (
    f"CrashLoopBackOff: The restore is not finished: cluster {OLD} has not closed within 15 s, so it may"
)


def restoring(cluster=OLD, **fields):
    return spec(backup=BACKUP, bootstrap={"restore": {"cluster": cluster, **fields}})


def condition(status, name):
    return next(one for one in status.conditions if one.type == name)


def variables(manifest):
    return {
        one["name"]: one.get("value") for one in manifest["spec"]["template"]["spec"]["containers"][0]["env"]
    }


def play(world, rounds):
    for _ in range(rounds):
        for action in world.plan():
            world.do(action)
        world.step()


def apply_again(world, wanted):
    """Delete the resource with policy Retain, and create another one of its name."""
    kept = {key: one for key, one in world.objects.items() if not one["metadata"].get("ownerReferences")}
    return World(
        wanted, owner=owner(uid=str(uuid4())), objects=kept, data=dict(world.data), has_credentials=True
    )


def stuck(wanted):
    """Return a cluster whose founders end before they have a log."""
    world = World(wanted, without_data={1, 2, 3})
    play(world, 4)
    return world


@pytest.mark.parametrize(
    ("step", "trouble", "reason", "says"),
    [
        pytest.param(
            "it has read 40 % of the log", "", "Restoring", "it has read 40 % of the log", id="reads"
        ),
        (f"it waits for cluster {OLD} to close", "", "WaitingForOldCluster", "bootstrap.restore.assumeDead"),
        ("", TIMED_OUT, "WaitingForOldCluster", "bootstrap.restore.assumeDead"),
        ("", "CrashLoopBackOff: The stored log has a gap at 64.", "Failed", "has a gap at 64"),
        ("", "ImagePullBackOff", "Restoring", "ImagePullBackOff"),
    ],
)
def test_a_condition_shows_what_the_restore_does_or_waits_for(step, trouble, reason, says):
    facts = stuck(restoring(replace=True)).facts()
    pods = {member: replace(pod, trouble=trouble) for member, pod in facts.pods.items()}
    released = restore_step({"reason": f"The node is not ready: the node is restoring a backup: {step}."})
    status = judge_cluster(replace(facts, pods=pods, restoring=dict.fromkeys(pods, released) if step else {}))
    found = condition(status, "Restored")
    assert (found.status, found.reason, says in found.message) == ("False", reason, True)
    if says == step:
        expect(found.message, numbers=True)


@pytest.mark.parametrize(
    ("restore", "lines", "reason"),
    [
        ({"step": "other words", "is_waiting": True}, (), "WaitingForOldCluster"),
        ({"step": MISLEADING, "is_waiting": False}, (), "Restoring"),
        (None, ("ends_with=restore_unfinished", "Other words."), "WaitingForOldCluster"),
        (None, ("ends_with=storage", TIMED_OUT), "Failed"),
    ],
)
def test_fields_and_codes_select_the_reason_of_a_restore(restore, lines, reason):
    facts, ended = stuck(restoring(replace=True)).facts(), crashed(*lines)
    pods = {
        one: replace(pod, trouble=ended.trouble, last_code=ended.last_code) for one, pod in facts.pods.items()
    }
    step = restore_step({"reason": "the node is restoring a backup: no", "restore": restore})
    status = judge_cluster(replace(facts, pods=pods, restoring=dict.fromkeys(pods, step) if step else {}))
    assert condition(status, "Restored").reason == reason


def test_new_options_reach_founders_that_restore_and_restart_no_member_later():
    world = stuck(restoring(replace=True))
    world.spec = restoring(replace=True, assumeDead=True, skipStores=["s3://two"])
    play(world, 3)
    for member, manifest in world.sets.items():
        assert world.pods[member].template == manifest["metadata"]["annotations"][TEMPLATE_LABEL]
        assert variables(manifest)["SEQUENCER_ASSUME_DEAD"] == "true"
        assert variables(manifest)["SEQUENCER_SKIP_STORE"] == "s3://two"
    world.without_data.clear()
    settle(world)
    assert condition(world.status, "Restored").status == "True"
    pods = {pod.uid for pod in world.pods.values()}
    for world.spec in (restoring(replace=True), spec(backup=BACKUP | {"stores": ["s3://three"]})):
        settle(world)
        del world.objects["ConfigMap", "main-members"]
        settle(world)
        assert {pod.uid for pod in world.pods.values()} == pods


def test_a_later_member_needs_no_store():
    world = World(restoring(), machine_count=5)
    settle(world)
    world.spec = world.spec.model_copy(update={"replicas": 5})
    settle(world)
    for member, manifest in world.sets.items():
        container = manifest["spec"]["template"]["spec"]["containers"][0]
        assert ("SEQUENCER_RESTORE" in variables(manifest)) == ("envFrom" in container) == (member <= 3)


def test_the_advice_after_the_loss_of_two_disks_saves_the_last_log_and_then_restores_it():
    world = settled()
    for replicas in (1, 3):
        world.spec = spec(replicas=replicas)
        settle(world)
    lost, members = world.status.cluster_id, sorted(world.pods)
    world.without_data = set(members[1:])
    survivor = world.pods[members[0]].uid
    copy = BackupFacts(commit=0, position=0, waiting_s=0, is_restorable=True, trouble="", snapshots=())
    for world.spec, world.backup in (
        (spec(), None),
        (spec(backup=BACKUP), None),
        (spec(backup=BACKUP), copy),
    ):
        play(world, 2)
        early = condition(world.status, "QuorumLost").message
        assert f"Leave member {members[0]} running" in early and "bootstrap.restore" not in early
    assert ("StatefulSet", "main-backup") in world.objects and world.pods[members[0]].uid == survivor
    world.backup = replace(copy, commit=world.commit, position=world.commit)
    play(world, 2)
    found = condition(world.status, "QuorumLost")
    assert (found.status, found.reason) == ("True", "DataLost")
    assert [one.cause for one in world.status.members[1:]] == ["DataLost", "DataLost"]
    expect(found.message, numbers=True)
    assert f"{{cluster: {lost}, replace: true, assumeDead: true}}" in found.message

    world = apply_again(world, restoring(lost, replace=True, assumeDead=True))
    world.data.clear()
    settle(world)
    assert lost == world.status.restore.cluster != world.status.cluster_id
    assert min(world.pods) > max(members), "no volume or directory of an old member is used"
    assert {variables(one)["SEQUENCER_RESTORE_FROM"] for one in world.sets.values()} == {lost}

    # GitOps creates the resource again, with the same manifest.
    restored, world = world.status.cluster_id, apply_again(world, world.spec)
    settle(world)
    assert (world.status.cluster_id, condition(world.status, "Restored").status) == (restored, "True")


def test_without_a_backup_the_advice_promises_none():
    world = settled()
    world.down = {"kube-1", "kube-2", "kube-3"}
    play(world, 2)
    found = condition(world.status, "QuorumLost")
    assert found.reason == "TooFewMembers"
    expect(found.message, numbers=True)


def test_the_old_cluster_comes_back_if_its_restore_never_began():
    old = settled(backup=BACKUP)
    world = apply_again(old, restoring(old.status.cluster_id, at="4096"))
    world.without_data = {4, 5, 6}
    play(world, 4)
    assert sorted(world.pods) == [4, 5, 6]
    world = apply_again(world, spec(backup=BACKUP))
    settle(world)
    assert (
        world.objects["ConfigMap", "main-members"]["data"] == old.objects["ConfigMap", "main-members"]["data"]
    )


def test_a_restore_of_another_cluster_over_existing_data_is_reported_as_unused():
    old = settled(backup=BACKUP)
    world = apply_again(old, restoring())
    settle(world)
    found = condition(world.status, "Restored")
    assert (found.status, found.reason) == ("False", "BootstrapUnused")
    assert world.status.cluster_id == old.status.cluster_id in found.message


def running(spec=versions.OLD):
    facts = versions.facts_of(spec, log=versions.LOG, leader=1)
    built = service_set(facts)
    pods = tuple(replace(pod, created_at=START) for pod in versions.pods_of(built))
    return replace(facts, set=versions.set_of(built), pods=pods, objects={("StatefulSet", "till"): built})


def deleted(facts):
    return [one.name for one in plan_service(facts) if isinstance(one, DeletePod)]


def test_services_follow_a_restored_cluster_without_the_snapshots_on_their_volumes():
    world = World(restoring())
    settle(world)
    facts = replace(running(versions.OLD | {"state": {"type": "Claim"}}), identity=world.facts().identity)
    applied = [one.manifest for one in plan_service(facts) if isinstance(one, ApplyObject)]
    (built,) = (one for one in applied if one["kind"] == "StatefulSet")
    mounts = built["spec"]["template"]["spec"]["containers"][0]["volumeMounts"]
    assert next(one for one in mounts if one["name"] == "state")["subPath"] == world.status.cluster_id
    assert deleted(facts) == ["till-1"]


def archiver(world, *stores):
    """Let the pod of the current template run, and report these stores."""
    template = world.objects["StatefulSet", "main-backup"]["metadata"]["annotations"][TEMPLATE_LABEL]
    world.backup_pod = PodFacts(name="main-backup-0", uid="b", template=template, is_ready=True)
    world.backup = BackupFacts(waiting_s=0, is_restorable=True, trouble="", snapshots=(), stores=stores)


def planned(world):
    world.plan()
    return [words(action) for action in world.plan()]


def with_holds(*holds):
    world = World(spec(backup=BACKUP, upgrade={"finalize": "Manual"}), supported_version=4, holds=set(holds))
    settle(world)
    archiver(world, "s3://one")
    settle(world)
    return world


def test_a_former_store_is_released_once_the_new_one_holds_the_log():
    world = with_holds("s3://one", "s3://of-a-person")
    world.spec = spec(backup=BACKUP | {"stores": ["s3://two"]}, upgrade={"finalize": "Manual"})
    settle(world)
    archiver(world, "s3://two")
    settle(world)
    assert "s3://one" in world.holds
    world.holds.add("s3://two")
    settle(world)
    assert (world.holds, world.status.backup.stores) == ({"s3://two", "s3://of-a-person"}, ["s3://two"])


def test_a_store_is_not_released_at_a_leader_that_hands_over():
    world = with_holds("s3://one")
    world.spec = spec(image="node:2", upgrade={"finalize": "Manual"})
    plan_until(world, "lead 1 -> 2")
    world.backup_pod = world.backup = None
    assert words(world.plan()[-1]) == "lead 1 -> 2"
    settle(world)
    assert (world.leader, world.holds) == (2, set())


@pytest.mark.parametrize("hold", ["s3://one", None])
def test_a_removed_backup_holds_no_log_once_its_archiver_has_ended(hold):
    world = with_holds(hold)
    world.spec = spec(upgrade={"finalize": "Manual"})
    settle(world)
    assert world.holds == {hold}
    world.backup_pod = world.backup = None
    assert plan_cluster(replace(world.facts(), status=SequencerClusterStatus(tls=world.status.tls))) == []
    settle(world)
    assert (world.holds, world.status.backup) == (set(), None)


def test_a_recovery_window_reaches_the_archiver_and_no_other_pod():
    # The API server has stored the default of the releases in their resources.
    world = settled(backup=BACKUP | {"keepSnapshots": 24})
    # Another hash would restart the pod at an upgrade of the operator.
    assert (
        world.objects["StatefulSet", "main-backup"]["metadata"]["annotations"][TEMPLATE_LABEL] == "5f63d677f5"
    )
    world.spec = spec(backup=BACKUP | {"recoveryWindow": "30d"})
    (action,) = world.plan()
    assert variables(action.manifest)["SEQUENCER_RECOVERY_WINDOW"] == "30d"
    assert "SEQUENCER_KEEP_SNAPSHOTS" not in variables(action.manifest)


@pytest.mark.parametrize(
    ("answers", "expected"),
    [({}, []), ({"till-0": ()}, ["True"]), ({"till-0": (), "till-1": ("Access is denied.",)}, ["False"])],
)
def test_a_failed_upload_of_any_replica_is_a_condition(answers, expected):
    conditions = judge_service(replace(running(), failed_uploads=answers)).conditions
    found = [one for one in conditions if one.type == "SnapshotsStored"]
    assert [one.status for one in found] == expected
    assert all(("Access is denied." in one.message) == (one.status == "False") for one in found)


def reported(world, *windows, commit=900, **service):
    """Return the status after an archiver has reported one store for each window, given in minutes before the start."""

    def ranges(window):
        times = [
            [(START - timedelta(minutes=one, seconds=0.5)).isoformat() for one in both] for both in window
        ]
        return [
            {"start": 0, "end": 900 - ends[1], "first": at[0], "last": at[1]}
            for ends, at in zip(window, times, strict=True)
        ]

    stores = [
        {"store": f"s3://{number}", "position": 900, "waiting_s": 0, "is_restorable": True, "trouble": ""}
        | {
            "window": ranges(window),
            "services": [{"name": "bank", "window": ranges([(90, window[-1][1])])} | service],
        }
        for number, window in enumerate(windows)
    ]
    found = backup_facts({"commit": commit, "stores": stores, "services": []})
    return judge_cluster(replace(world.facts(), backup=found))


def test_the_status_shows_one_window_for_all_stores_and_does_not_change_as_the_log_grows():
    world = settled(backup=BACKUP)
    status = reported(world, [(60, 50), (20, 1)], [(55, 40), (10, 1)])
    assert [(one.first[11:], one.last and one.last[11:]) for one in status.backup.window] == [
        ("23:00:00Z", "23:19:59Z"),
        ("23:40:00Z", None),
    ]
    assert [(one.name, len(one.window)) for one in status.backup.services] == [("bank", 1)]
    expect(condition(status, "BackupReady").message, numbers=True)
    assert reported(world, [(60, 50), (20, 0)], [(55, 40), (10, 0)]) == status


@pytest.mark.parametrize(
    ("commit", "days", "reason"),
    [
        (900, 1, "Restorable"),
        (900, 3, "SnapshotOverdue"),
        (3 << 30, 0, "SnapshotOverdue"),
        ((1 << 42) + 900, 0, "Restorable"),
    ],
)
def test_a_service_without_a_snapshot_becomes_overdue_but_not_by_the_jump_of_a_restore(commit, days, reason):
    since = (START - timedelta(days=days)).isoformat()
    status = reported(settled(backup=BACKUP), [(60, 0)], commit=commit, replay_from=64, replay_since=since)
    assert condition(status, "BackupReady").reason == reason


@pytest.mark.parametrize(("trouble", "reason"), [("", "Incomplete"), ("no route", "Restorable")])
def test_one_store_that_cannot_be_restored_is_named_although_the_other_can(trouble, reason):
    good = {"store": "s3://good", "position": 900, "waiting_s": 0, "is_restorable": True, "trouble": ""}
    bad = good | {"store": "s3://bad", "is_restorable": False, "obstacle": "A gap.", "trouble": trouble}
    found = backup_facts({"commit": 900, "stores": [good, bad], "services": []})
    ready = condition(judge_cluster(replace(settled(backup=BACKUP).facts(), backup=found)), "BackupReady")
    assert (ready.reason, "s3://bad" in ready.message) == (reason, not trouble)


def test_a_gateway_without_snapshots_is_never_overdue():
    since = (START - timedelta(days=30)).isoformat()
    status = reported(settled(backup=BACKUP), [(60, 0)], is_gateway=True, replay_from=0, replay_since=since)
    assert condition(status, "BackupReady").reason == "Restorable"


def test_a_fenced_cluster_is_neither_available_nor_ready_and_keeps_its_pods():
    facts = settled(backup=BACKUP).facts()
    facts = replace(
        facts, nodes={number: replace(one, is_fenced=True) for number, one in facts.nodes.items()}
    )
    for name in ("Available", "Ready"):
        found = condition(judge_cluster(facts), name)
        assert (found.status, found.reason) == ("False", "Fenced")
    assert plan_cluster(facts) == []
