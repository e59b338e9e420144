"""The hold that names no store: below cluster version 4, after the finalization, and after a restore.

Only an archiver with a store for which it stands may move or release it. The whole archiver runs on a stepped cluster.
"""

import shutil
from uuid import uuid4

import pytest
from sequencer.backup import restore_cluster
from sequencer.errors import SequencerError
from sequencer.object_store import ObjectStore
from support.stepped.backup import Backup


def take_over_advice(caplog):
    """Return the warnings that advise `--take-over`."""
    return [one for one in caplog.records if "--take-over" in getattr(one, "facts", {}).get("next", "")]


def start_of_restore(backup, store):
    stores, source = [ObjectStore(backup.url(store))], backup.uuid
    return restore_cluster(stores, cluster=str(uuid4()), source=source).origin.start


@pytest.fixture(params=["version 3", "finalized", "restored"])
def backup(request, tmp_path):
    """Return a cluster whose store `regular` has no hold of its own, and whose archiver is down."""
    backup = Backup(tmp_path, cluster_version=4 if request.param == "restored" else 3)
    backup.start("regular")
    wait_until_reported(backup, backup.publish())
    backup.program.kill()
    if request.param == "finalized":
        backup.post("/v1/finalize")
    if request.param == "restored":
        backup.restore()
    return backup


def wait_until_reported(backup, position):
    backup.cluster.run_until(lambda: (backup.cluster.status().retention.archived or 0) >= position)


def copy_a_segment(backup, *stores, **options):
    """Run an archiver until it has stored a new segment, and had the time to report it; return the floor behind it."""
    backup.start(*stores, **options)
    floor = backup.cluster.end_segment()
    backup.publish()
    backup.cluster.run(10)
    backup.program.kill()
    return floor


def test_an_archiver_with_another_store_frees_nothing_however_often_it_runs(backup):
    for _ in range(2):
        floor = copy_a_segment(backup, "export")
        with pytest.raises(SequencerError) as raised:
            backup.post("/v1/trim", floor=floor)
        assert (raised.value.kind, raised.value.facts["holder"]) == ("trim_held", "archive")
    (archiver,) = backup.start("regular")
    wait_until_reported(backup, floor)
    backup.cluster.trim(floor)
    assert archiver.archive.reach(0, floor) == floor


def test_the_advice_moves_the_cluster_to_another_store(backup, caplog):
    copy_a_segment(backup, "new")
    assert len(take_over_advice(caplog)) == 1
    caplog.clear()
    backup.cluster.trim(copy_a_segment(backup, "new", takes_over=True))
    backup.cluster.trim(copy_a_segment(backup, "new"))
    assert not take_over_advice(caplog)


def test_a_store_that_was_added_beside_the_regular_one_can_go_on_alone(backup, caplog):
    copy_a_segment(backup, "regular", "added")
    if backup.holds():
        backup.post("/v1/backup/release", store=backup.url("regular"))
    backup.cluster.trim(copy_a_segment(backup, "added"))
    assert not take_over_advice(caplog)


def test_a_store_of_an_earlier_release_has_no_notes_and_is_a_regular_one(backup):
    for notes in backup.directory.glob("regular/clusters/*/upkeep/share"):
        shutil.rmtree(notes)
    backup.cluster.trim(copy_a_segment(backup, "regular"))


@pytest.mark.parametrize("is_restored", [False, True])
def test_restores_from_released_stores_repeat_no_start(tmp_path, is_restored):
    backup, stores = Backup(tmp_path), ("regular", "second", "third")
    for before, store in zip((None, *stores), stores, strict=False):
        (archiver,) = backup.start(store, takes_over=True)
        backup.wait_for_hold(store, backup.cluster.end_segment())
        if before in backup.holds():
            backup.post("/v1/backup/release", store=backup.url(before))
        backup.publish()
        backup.cluster.run_until(lambda: archiver.is_restorable)  # noqa: B023  # it is called at once
        backup.program.kill()
        if is_restored and before is None:
            backup.restore()
    starts = [start_of_restore(backup, store) for store in reversed(stores) for _ in range(2)]
    assert len(set(starts)) == 6
