"""The copies of a cluster in object storage: the pod that makes them, their conditions, and members that restore.

Input: facts from `operator_world`; only the planner and its builders are real.
"""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from sequencer_operator.plan import judge_cluster
from sequencer_operator.plan.backup_facts import BackupFacts, StoredSnapshot
from sequencer_operator.plan.cluster.finalization import plan_finalization
from sequencer_operator.plan.cluster.health import judge_health
from sequencer_operator.plan.facts import PodFacts
from support.expected import expect
from support.operator.actions import words
from support.operator.versions import LOG
from support.operator.world import World, settle, settled, spec

STORES = ["s3://bucket/folder?region=eu"]
OLD = "5b69402d-9d4e-44c9-ab83-0aa5b559c043"
BACKUP = {"stores": STORES, "credentialsSecret": "keys", "everyBytes": 1 << 30}


def copying(world: World) -> Any:  # part of a manifest
    """Return the container of the pod that copies the log."""
    found = world.objects.get(("StatefulSet", "main-backup"))
    return None if found is None else found["spec"]["template"]["spec"]["containers"][0]


def test_a_cluster_with_stores_gets_a_pod_that_copies_its_log_and_no_restart() -> None:
    world = settled()
    uids = {pod.uid for pod in world.pods.values()}
    world.spec = spec(backup=BACKUP)
    assert [words(action) for action in world.plan()] == ["StatefulSet main-backup"]
    settle(world)
    container = copying(world)
    assert container is not None
    assert {"name": "SEQUENCER_STORE", "value": STORES[0]} in container["env"]
    assert container["envFrom"] == [{"secretRef": {"name": "keys"}}]
    world.spec = spec(backup=BACKUP | {"stores": ["gs://other"]})
    settle(world)
    assert {"name": "SEQUENCER_STORE", "value": "gs://other"} in copying(world)["env"]
    world.spec = spec()
    settle(world)
    assert copying(world) is None
    assert {pod.uid for pod in world.pods.values()} == uids


def test_members_of_a_restored_cluster_know_where_to_begin() -> None:
    world = World(
        spec(
            backup=BACKUP,
            bootstrap={
                "restore": {"cluster": OLD, "at": "2026-05-31T14:30:00Z", "ignoreServices": ["a", "b"]}
            },
        )
    )
    settle(world)
    for manifest in world.sets.values():
        container = manifest["spec"]["template"]["spec"]["containers"][0]
        variables = {one["name"]: one.get("value") for one in container["env"]}
        assert variables["SEQUENCER_RESTORE"] == "2026-05-31T14:30:00Z"
        assert variables["SEQUENCER_RESTORE_FROM"] == OLD
        assert variables["SEQUENCER_IGNORE_SERVICE"] == "a b"
        assert variables["SEQUENCER_STORE"] == STORES[0]
        assert container["envFrom"] == [{"secretRef": {"name": "keys", "optional": True}}]


NEW = datetime(2026, 1, 1, 12, tzinfo=UTC)
GOOD = BackupFacts(
    commit=900,
    waiting_s=1.0,
    is_restorable=True,
    trouble="",
    snapshots=(
        StoredSnapshot(service="risk", lag_bytes=5, stored_at=NEW),
        StoredSnapshot(service="matching", lag_bytes=5, stored_at=NEW.replace(hour=13)),
    ),
)
LATE = StoredSnapshot(service="risk", lag_bytes=3 << 30, stored_at=NEW)


@pytest.mark.parametrize(
    ("found", "archiving", "ready"),
    [
        (GOOD, "True UpToDate", "True Restorable"),
        (None, "False NotRunning", "False Unknown"),
        (replace(GOOD, waiting_s=61, trouble="no route"), "False StoreFails", "True Restorable"),
        (replace(GOOD, commit=0), "False NotReading", "True Restorable"),
        (replace(GOOD, is_restorable=False), "True UpToDate", "False Incomplete"),
        (replace(GOOD, snapshots=(LATE,)), "True UpToDate", "False SnapshotOverdue"),
    ],
)
def test_conditions_tell_whether_the_cluster_could_be_restored(
    found: BackupFacts | None, archiving: str, ready: str
) -> None:
    world = settled()
    world.spec = spec(backup=BACKUP)
    pod = PodFacts(name="main-backup-0", uid="1", template="", trouble="ImagePullBackOff: none")
    status = judge_cluster(replace(world.facts(), backup=found, backup_pod=pod))
    told = {one.type: one for one in status.conditions}
    assert f"{told['Archiving'].status} {told['Archiving'].reason}" == archiving
    assert f"{told['BackupReady'].status} {told['BackupReady'].reason}" == ready
    if found is None:
        assert "ImagePullBackOff: none" in told["Archiving"].message
    elif found.trouble:
        assert "no route" in told["Archiving"].message
    assert status.backup is not None
    assert status.backup.snapshot_at == (None if found is None else "2026-01-01T12:00:00Z")


def test_a_cluster_without_stores_says_nothing_about_copies() -> None:
    status = settled().status
    assert status.backup is None
    assert not {one.type for one in status.conditions} & {"Archiving", "BackupReady"}


SECOND = replace(LOG, name="risk", version=2, epoch=2, newest_epoch=2)


@pytest.mark.parametrize(
    ("service", "stored", "advice"),
    [
        (SECOND, 1, "kubectl sequencer service snapshot risk"),
        (replace(SECOND, name="new"), 2, "kubectl sequencer service snapshot new"),
        (SECOND, 2, ""),
        (replace(SECOND, base_epoch=2), 1, ""),
        (replace(SECOND, is_deleted=True), 1, ""),
    ],
)
def test_a_backup_is_ready_only_if_each_service_can_come_back_from_its_manifest(service, stored, advice):
    world = settled()
    world.spec = spec(backup=BACKUP)
    facts = world.facts()
    nodes = {number: replace(node, services=(service,)) for number, node in facts.nodes.items()}
    found = replace(GOOD, snapshots=(replace(GOOD.snapshots[0], version=stored),))
    status = judge_cluster(replace(facts, nodes=nodes, backup=found))
    ready = next(one for one in status.conditions if one.type == "BackupReady")
    assert (ready.status, advice in ready.message) == (str(not advice), True)
    if advice == "spec.version":
        expect(ready.message)


def test_an_upgrade_is_not_finalized_while_an_older_pod_copies_the_log():
    world = settled(backup=BACKUP)
    facts = replace(world.facts(), now=world.now + timedelta(days=1))
    health = judge_health(facts, facts.identity)
    assert len(plan_finalization(facts, facts.identity, health)) == 1
    old = PodFacts(name="main-backup-0", uid="1", template="of the previous image")
    assert plan_finalization(replace(facts, backup_pod=old), facts.identity, health) == []


def test_an_archiver_that_stays_on_a_dead_node_has_a_next_step():
    facts = settled(backup=BACKUP).facts()
    pod = PodFacts(name="main-backup-0", uid="1", template="", kube_node="node1", is_deleting=True)
    status = judge_cluster(replace(facts, backup=None, backup_pod=pod))
    (said,) = (one.message for one in status.conditions if one.type == "Archiving")
    assert "node node1" in said and "`kubectl delete pod main-backup-0 --force " in said
