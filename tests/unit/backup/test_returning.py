"""A store that has missed a restore, in the cases that `make life-backups` does not play."""

import shutil
from uuid import uuid4

import pytest
from sequencer._native import encode_new_term
from sequencer._problems import problem_of
from sequencer.backup import (
    BackupStores,
    LogArchive,
    LogPoint,
    StoredCluster,
    read_origin,
    replacement_of,
    restore_cluster,
)
from sequencer.backup._exports import hash_of
from sequencer.backup._replacement import forget_replacement, note_reopening
from sequencer.backup._returning import catch_up
from sequencer.errors import ConfigError, StorageError
from sequencer.object_store import ObjectStore
from support.expected import expect
from support.logs.builder import LogBuilder
from support.logs.stored import DEAD, NEW, OLD, StoredLog, damage


@pytest.fixture
def sites(tmp_path):
    """Return the store from which NEW has replaced OLD, and the one that lacks this and the last two parts."""
    kept, away = StoredLog(tmp_path / "kept"), StoredLog(tmp_path / "away")
    for part in (4, 5):
        away.path(part).unlink()
    restore_cluster([kept.store], cluster=NEW, source=OLD, skipped=[away.url], **DEAD)
    return kept, away


def refusal(kept, away):
    with pytest.raises(StorageError) as refused:
        list(catch_up(away.store, NEW, kept.store))
    assert problem_of(refused.value).code == "stores_disagree"
    return str(refused.value)


def test_a_repair_brings_the_store_up_to_date_once(sites):
    kept, away = sites
    stores = BackupStores([kept.url, away.url])
    assert stores.repair() and not stores.repair()
    assert (
        StoredCluster([away.store], NEW).state_at(LogPoint()).position == read_origin(kept.store, NEW).start
    )
    with pytest.raises(ConfigError) as raised:
        restore_cluster([away.store], cluster=str(uuid4()), source=OLD, **DEAD)
    assert problem_of(raised.value).code == "not_replaceable" and NEW in str(raised.value)


def test_an_empty_store_gets_only_the_log_behind_the_snapshots_of_both_kinds(sites):
    kept, away = sites
    shutil.rmtree(away.directory)
    kept.save_snapshot(3, is_gateway=True)
    kept.save_snapshot(4)
    link = f"clusters/{OLD}/services/7/links/1/{8:020d}-{hash_of([b'rows']):016x}.data"
    kept.store.create(link, b"rows")
    list(catch_up(away.store, NEW, kept.store))
    assert list(away.archive.runs()) == [(kept.at[2], kept.at[6])]
    assert away.snapshots(is_gateway=True).has(kept.at[3]) and away.snapshots().has(kept.at[4])
    assert away.store.read(link) == b"rows"


@pytest.mark.parametrize("is_empty", [False, True])
def test_an_ancestor_behind_a_gap_is_copied_only_once_the_gap_is_closed(sites, is_empty):
    (kept, away), newest = sites, str(uuid4())
    kept.save_snapshot(5, is_gateway=True)
    if is_empty:
        shutil.rmtree(away.directory)
    origin, own = read_origin(kept.store, NEW), LogArchive(kept.store, cluster=NEW)
    start, term = origin.start, origin.term
    times = {"leader": 1, "timestamp_ns": kept.log.time_ns}
    head = own.save(encode_new_term(at=start, term=term + 1, previous_term=term, **times), start, term)
    rest = encode_new_term(at=head.end, term=term + 2, previous_term=term + 1, **times)
    own.save(rest, head.end, term + 1)
    restore_cluster([kept.store], cluster=newest, source=NEW, skipped=[away.url], **DEAD)
    (part,) = kept.directory.glob(f"clusters/{NEW}/log/{start:020d}-*")
    frames = own.fetch(head)
    part.unlink()
    list(catch_up(away.store, newest, kept.store))
    assert not away.snapshots(is_gateway=True).has(kept.at[5])
    LogArchive(away.store, cluster=NEW).save(frames, start, term)
    list(catch_up(away.store, newest, kept.store))
    assert away.snapshots(is_gateway=True).has(kept.at[5])


def test_a_new_store_gets_nothing(sites, tmp_path):
    assert not list(catch_up(ObjectStore(str(tmp_path / "new")), NEW, sites[0].store))


def test_a_store_with_another_history_gets_nothing(sites):
    kept, away = sites
    shutil.rmtree(away.directory)
    other = LogBuilder()
    other.message()
    away.archive.save(other.data, 0, 0)
    before = away.files()
    expect(refusal(kept, away))
    assert away.files() == before


def test_a_repair_reports_a_second_replacement_and_still_repairs_damage(sites):
    (kept, away), conflicts = sites, []
    restore_cluster([away.store], cluster=str(uuid4()), source=OLD, **DEAD)
    damage(away.path(2))
    repaired = BackupStores([kept.url, away.url]).repair(on_conflict=conflicts.append)
    assert away.path(2).read_bytes() == kept.path(2).read_bytes() and repaired
    assert {problem_of(one).code for one in conflicts} == {"stores_disagree"}


def test_a_second_replacement_is_reported(sites):
    kept, away = sites
    restore_cluster([away.store], cluster=(rival := str(uuid4())), source=OLD, **DEAD)
    said = refusal(kept, away)
    assert rival in said
    expect(said)
    assert replacement_of(away.store, OLD) == rival


def test_the_origin_of_an_attempt_that_never_counted_gives_way(sites):
    kept, away = sites
    restore_cluster([away.store], cluster=NEW, source=OLD, **DEAD)
    wanted = read_origin(kept.store, NEW)
    assert not list(catch_up(kept.store, NEW, away.store))
    list(catch_up(away.store, NEW, kept.store))
    assert read_origin(away.store, NEW) == read_origin(kept.store, NEW) == wanted


def test_a_cluster_that_a_person_has_opened_with_this_store_alone_stays_open(sites):
    kept, away = sites
    list(catch_up(away.store, NEW, kept.store))
    note_reopening(away.store, OLD, kept.at[-1])
    forget_replacement(away.store, OLD)
    list(catch_up(away.store, NEW, kept.store))
    assert replacement_of(away.store, OLD) is None
