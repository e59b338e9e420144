"""A new cluster looks for its backup first. The planner is real; one test also runs the pod's command."""

import json
import re
import sys
from dataclasses import replace
from datetime import timedelta
from uuid import UUID, uuid4

import pytest
from sequencer.backup import LogArchive
from sequencer.types import Position, Term
from sequencer_operator.api.cluster_status import SequencerClusterStatus
from sequencer_operator.observe.search import search_facts
from sequencer_operator.plan import judge_cluster, plan_cluster
from support.fakes.search_pod import run_search, status_after
from support.logs.stored import NEW, OLD, StoredLog, damage
from support.operator.actions import words
from support.operator.world import World, owner, settle, spec

BACKUP = {"stores": ["s3://one", "s3://two"], "credentialsSecret": "keys"}
NOTHING = json.dumps({"count": 0, "newest": {}})


def play(world, rounds=5):
    for _ in range(rounds):
        for action in world.plan():
            world.do(action)
        world.step()
    return world


def applied(stored, **fields):
    """Return a cluster in a new namespace."""
    return play(World(spec(backup=BACKUP, **fields), owner=owner(uid=str(uuid4())), stored=stored))


def searching():
    world = World(spec(backup=BACKUP))
    world.do(*world.plan())
    return world


def ready(world):
    world.plan()
    return next(one for one in world.status.conditions if one.type == "Ready")


def advice(world):
    """Return both values of `bootstrap` that the condition offers."""
    restore, ignored = map(json.loads, re.search(r"(\{.*\}).*(\[.*\])", ready(world).message).groups())
    return restore, {"ignoreClusters": ignored}


def is_untouched(world):
    made = world.objects, world.sets, world.has_credentials, world.owner.finalizers, world.status.cluster_id
    return not any(made)


def sources(world):
    """Return the clusters that the pods of the founders restore; None for an empty log."""
    found = set()
    for member, held in world.sets.items():
        template = held["spec"]["template"]
        assert world.pods[member].template in template["metadata"]["labels"].values()
        variables = {one["name"]: one.get("value") for one in template["spec"]["containers"][0]["env"]}
        found.add(variables.get("SEQUENCER_RESTORE_FROM"))
    return found


def test_empty_stores_need_no_decision_and_no_pod_remains():
    world = applied({})
    settle(world)
    assert (sources(world), world.search) == ({None}, None)


def test_a_cluster_waits_beside_a_backup_and_the_advice_restores_the_newest_one():
    world = applied({NEW: "2026-02-01T00:00:00Z", OLD: ""}, deletionPolicy="SnapshotThenDelete")
    world.now += timedelta(days=1)
    assert (ready(world).status, ready(world).reason, world.plan()) == ("False", "BackupFound", [])
    assert is_untouched(world)
    world.spec = spec(backup=BACKUP, bootstrap=advice(world)[0])
    settle(world)
    assert (sources(world), world.search) == ({NEW}, None)


def test_the_advice_for_an_empty_log_works_and_does_not_cover_the_next_loss():
    world = applied({OLD: ""})
    consent = advice(world)[1]
    world.spec = spec(backup=BACKUP, bootstrap=consent)
    settle(world)
    assert sources(world) == {None}
    again = applied({world.status.cluster_id: "", OLD: ""}, bootstrap=consent)
    assert is_untouched(again)
    assert advice(again)[1] == {"ignoreClusters": [world.status.cluster_id]}


def test_a_store_that_fails_is_unknown_until_it_answers():
    world = applied("s3://two does not answer.")
    assert (ready(world).reason, "s3://two" in ready(world).message) == ("BackupUnknown", True)
    assert is_untouched(world)
    world.stored = {}
    settle(world)


@pytest.mark.parametrize(
    ("code", "message", "age_s", "reason", "then"),
    [
        (0, "", 0, "BackupUnknown", []),
        (0, "{}", 0, "BackupUnknown", []),
        (1, NOTHING, 0, "BackupUnknown", []),
        (0, NOTHING, 601, "SearchingBackup", ["delete pod main-search: outdated"]),
    ],
)
def test_only_a_whole_and_recent_answer_counts(code, message, age_s, reason, then):
    world = searching()
    world.search["status"] = status_after(code, message, world.now - timedelta(seconds=age_s))
    assert (ready(world).reason, [words(one).lower() for one in world.plan()]) == (reason, then)


@pytest.mark.parametrize(
    "change",
    [
        {"spec": spec(backup=BACKUP | {"stores": ["s3://three"]})},
        {"owner": owner(uid=str(uuid4()))},
    ],
)
def test_the_answer_to_another_question_does_not_count(change):
    world = searching()
    world.step()
    assert is_untouched(play(replace(world, stored={OLD: ""}, **change)))


def test_an_evicted_pod_is_replaced_and_a_sidecar_neither_answers_nor_delays():
    world = searching()
    world.search["status"] = {"phase": "Failed", "reason": "Evicted"}
    settle(world)
    world, sidecar = (
        searching(),
        status_after(0, NOTHING, world.now)["containerStatuses"][0] | {"name": "proxy"},
    )
    world.search["status"] = {"phase": "Running", "containerStatuses": [sidecar]}
    assert world.plan() == []
    world.search["status"]["containerStatuses"] = [{"name": "proxy"}, sidecar | {"name": "search"}]
    assert "StatefulSet main-1" in map(words, world.plan())


def test_a_paused_resource_gets_no_identity_that_would_pass_for_a_cluster():
    world = applied({OLD: ""}, paused=True)
    world.spec = spec(backup=BACKUP)
    assert is_untouched(play(world))


@pytest.mark.parametrize("is_applied_again", [False, True])
def test_a_withdrawn_restore_leads_back_to_the_decision(is_applied_again):
    restoring = spec(backup=BACKUP, bootstrap={"restore": {"cluster": OLD}})
    world = play(World(restoring, stored={OLD: ""}, without_data={1, 2, 3}))
    world.spec = spec(backup=BACKUP)
    if is_applied_again:
        world.sets, world.pods, world.status = {}, {}, SequencerClusterStatus()
    assert ready(play(world)).reason == "BackupFound"
    assert None not in sources(world)
    world.spec = spec(backup=BACKUP, bootstrap=advice(world)[1])
    assert sources(play(world)) == {None}
    world.without_data.clear()
    settle(world)
    assert world.status.restore is None


@pytest.mark.parametrize(
    ("name", "count", "waits"), [("other", 1, False), ("main", 1, True), ("other", 13, True)]
)
def test_a_cluster_of_another_name_may_share_the_store(name, count, waits):
    world = searching()
    world.search["status"] = status_after(0, json.dumps({"count": count, "newest": {OLD: ""}}), world.now)
    record = {"metadata": {"name": f"{name}-members", "namespace": "elsewhere"}, "data": {"cluster": OLD}}
    facts = replace(world.facts(), search=search_facts("main", [world.search], [record]))
    assert (not plan_cluster(facts), not judge_cluster(facts).cluster_id) == (waits, waits)


def test_the_command_of_the_pod_on_real_stores(tmp_path):
    def search(*stores):
        world.search["status"] = run_search(world.search, sys.executable, stores, tmp_path, world.now)
        return ready(world)

    world, stored, empty = searching(), StoredLog(tmp_path / "store"), tmp_path / "empty"
    (broken := tmp_path / "broken").touch()
    assert search(empty, broken).reason == "BackupUnknown"
    assert str(broken) in ready(world).message

    damaged = [str(UUID(int=(1 << 128) - number)) for number in range(1, 14)]
    for cluster in damaged:
        LogArchive(stored.store, cluster=cluster).save(stored.log.data[: stored.at[1]], Position(0), Term(0))
        damage(next(stored.directory.glob(f"clusters/{cluster}/log/*")))
    assert search(empty, stored.url).reason == "BackupFound"
    restore, consent = advice(world)
    assert restore["restore"]["cluster"] == OLD

    world.spec = spec(backup=BACKUP, bootstrap=consent)
    for _ in range(2):
        world.do(*world.plan())
    search(stored.url)
    assert sorted(consent["ignoreClusters"] + advice(world)[1]["ignoreClusters"]) == sorted([OLD, *damaged])
    search(empty)
    settle(world)
