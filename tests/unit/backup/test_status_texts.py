"""What `status`, `verify` and refusals say about snapshots without data, restored clusters, and missing keys."""

import re
from pathlib import Path
from uuid import UUID

import pytest
from sequencer._native import encode_new_term
from sequencer._problems import problem_of
from sequencer.backup import (
    BackupStores,
    LogArchive,
    LogPoint,
    StoredCluster,
    restore_cluster,
    summarize,
)
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.errors import StorageError
from sequencer.object_store import new_key
from sequencer.types import Term
from support.expected import expect
from support.logs.stored import DEAD, NEW, OLD, StoredLog, damage


@pytest.mark.parametrize("is_missing", [True, False])
def test_no_point_is_offered_whose_snapshot_has_no_intact_data(tmp_path, is_missing):
    stored = StoredLog(tmp_path / "store")
    stored.path(2).unlink()
    stored.save_state(4)
    (data,) = stored.save_snapshot(4).with_suffix("").iterdir()
    assert summarize(stored.archive).end == stored.log.end
    (Path.unlink if is_missing else damage)(data)
    assert (summarize(stored.archive).end == stored.log.end) != is_missing
    with pytest.raises(StorageError) as raised:
        StoredCluster([stored.store], OLD).state_at(LogPoint())
    assert (problem_of(raised.value).code, problem_of(raised.value).facts["names"]) == (
        "no_snapshot",
        ["bank"],
    )
    assert re.findall(r"\d+", str(raised.value))[-1] == str(stored.at[2])


def test_the_status_names_replacements_drills_and_clusters_without_log(tmp_path, capsys):
    def status():
        assert run(["backup", "status", "--store", stored.url]) == ExitCode.OK
        return capsys.readouterr().out.replace(OLD, "OLD").replace(NEW, "NEW")

    stored, drill = StoredLog(tmp_path / "store"), str(UUID(int=1))
    restore_cluster([stored.store], cluster=NEW, source=OLD, **DEAD)
    start = restore_cluster([stored.store], cluster=drill, source=OLD, is_drill=True).origin.start
    said = status()
    expect(said)
    assert drill not in said
    first = encode_new_term(at=start, term=2, previous_term=1, leader=1, timestamp_ns=stored.log.time_ns)
    LogArchive(stored.store, cluster=drill).save(first, start, Term(1))
    expect(status())


def test_verify_names_one_object_for_a_missing_key(tmp_path, monkeypatch):
    monkeypatch.setenv("SEQUENCER_STORE_KEY", new_key())
    stored = StoredLog(tmp_path / "store")
    monkeypatch.setenv("SEQUENCER_STORE_KEY", new_key())
    (log,) = BackupStores([stored.url]).verify().logs
    assert log.error.count(".frames") == 1
    expect(log.error)
