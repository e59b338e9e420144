"""Restores, verification and drills of a service that has changed its version. The stores are directories."""

import json
import re
from uuid import uuid4

import pytest
from sequencer._native import CoreState, encode_new_term
from sequencer._problems import problem_of
from sequencer._records._switch_records import Converted
from sequencer.backup import BackupStores, CoreStates, LogArchive, LogPoint, StoredCluster, restore_cluster
from sequencer.cli.app import run
from sequencer.errors import FailedError, StorageError
from sequencer.object_store import ObjectStore, new_key
from sequencer.replay import run_drill
from sequencer.types import Position
from support.expected import expect, expect_error
from support.logs.stored import damage
from support.logs.switched import BULKY, Switched

TWO = ["support.logs.switched:Two"]


def switched(directory, cents):
    """Return a service that has a stored snapshot of version 1, and has just switched to version 2."""
    till = Switched(directory, stores=[str(directory / "store")])
    till.deposit(cents)
    till.snapshot()
    till.start(2, standby=True)
    assert till.switch(2) == "Converted"
    return till


def base_of(till):
    return next((at, Position(one.start)) for at, _, one in till.records() if isinstance(one, Converted))


def state_at(till, position):
    state = CoreState()
    state.follow(till.cluster.log.data[:position])
    return state


def stored(till):
    return StoredCluster([ObjectStore(till.stores[0])], till.name)


@pytest.mark.parametrize("cents", [5, BULKY])
def test_the_base_and_the_log_behind_it_are_enough_with_the_newest_code(tmp_path, monkeypatch, cents):
    monkeypatch.setenv("SEQUENCER_STORE_KEY", new_key())
    with switched(tmp_path, cents) as till:
        _, start = base_of(till)
        till.archive(start)
        CoreStates(ObjectStore(till.stores[0]), cluster=till.name).save(state_at(till, start).encode(), start)
        stores, end = BackupStores(till.stores), till.cluster.log.end
        assert stored(till).state_at(LogPoint()).position == end == stores.status()[0].end
        assert stores.verify().is_intact
        report = run_drill(stores, TWO, service="till", version=2).report
        assert report.is_equal and report.digests and report.begin == start

    # A restored cluster finds the export in the folder of its ancestor.
    heir = str(uuid4())
    origin = restore_cluster(stores.stores, cluster=heir, source=till.name).origin
    at, term = Position(origin.start), origin.term
    first = encode_new_term(at=at, term=term + 1, previous_term=term, leader=1, timestamp_ns=origin.time_ns)
    LogArchive(stores.stores[0], cluster=heir).save(first, at, term)
    assert StoredCluster(stores.stores, heir).state_at(LogPoint()).position == at + len(first)
    (scratch := tmp_path / "scratch").mkdir()
    sizes = set()

    def look(_step, done, whole):
        assert done <= whole and not [one for one in scratch.rglob("*") if one.is_file()], (
            "the log is not copied"
        )
        sizes.add(whole)

    report = run_drill(
        stores, TWO, service="till", version=2, cluster=heir, scratch=scratch, on_progress=look
    ).report
    assert max(sizes) == end - start + len(first)
    assert report.is_equal and report.digests and report.end == at + len(first)


@pytest.mark.parametrize("fault", ["missing", "damaged"])
def test_a_lost_export_is_a_refusal_whose_advice_works(tmp_path, fault):
    with switched(tmp_path, BULKY) as till:
        till.deposit(5)
        till.archive()
        assert not stored(till).obstacle(state_at(till, till.cluster.log.end))
        (export,) = tmp_path.glob("store/**/exports/*")
        export.unlink() if fault == "missing" else damage(export)
        stores, (converted_at, _) = BackupStores(till.stores), base_of(till)
        with expect_error(StorageError) as raised:
            stored(till).state_at(LogPoint())
        assert re.findall(r"\d+", str(raised.value))[-1] == str(converted_at)
        assert stored(till).obstacle(state_at(till, till.cluster.log.end))
        expect(stores.verify().logs[0].error)
        assert stored(till).state_at(LogPoint(position=converted_at)).position == converted_at
        end = till.cluster.log.end
        till.snapshot()
        till.archive(end)
        assert stored(till).state_at(LogPoint()).position == till.cluster.log.end
        expect(stores.verify().logs[0].error)
        if fault == "missing":
            before, behind = stored(till).window().ranges
            assert before.end == converted_at < end < behind.start
            with expect_error(StorageError) as raised:
                stored(till).state_at(LogPoint(position=end))
            assert str(behind.start) in re.findall(r"\d+", str(raised.value))


def test_a_drill_begins_at_the_base_or_audits_all_epochs(tmp_path):
    with switched(tmp_path, 5) as till:
        till.deposit(6)
        till.snapshot()
        till.deposit(7)
        till.archive()
    stores, one = BackupStores(till.stores), "1=support.logs.switched:One"
    assert run_drill(stores, TWO, service="till", version=2, previous=[one]).report.outputs == 2
    assert (
        run_drill(stores, TWO, service="till", version=2, previous=[one], all_epochs=True).report.outputs == 3
    )
    assert not run_drill(stores, ["support.logs.switched:Three"], service="till", version=2).report.is_equal
    with expect_error(FailedError) as raised:
        run_drill(stores, ["support.logs.switched:One"], service="till")
    assert problem_of(raised.value).code == "not_compared"


def test_a_replay_begins_at_a_stored_snapshot_if_the_start_of_the_log_is_gone(tmp_path, capsys):
    with Switched(tmp_path, stores=[str(tmp_path / "store")]) as till:
        start = till.deposit(1)
        for cents in (2, 3):
            till.snapshot()
            last = till.deposit(cents)
        till.archive(start)
    replay = ["replay", "support.logs.switched:One", "--stored", f"--store={till.stores[0]}"]
    for options, outputs in (([], 2), ([f"--from={last}"], 1)):
        assert run([*replay, *options]) == 0, capsys.readouterr().err
        expect(capsys.readouterr().out)
        assert run([*replay, *options, "-o", "json"]) == 0
        assert json.loads(capsys.readouterr().out)["messages"] == outputs
    assert run([*replay, f"--from={start}"]) != 0
    said = capsys.readouterr().err
    assert str(start) in re.findall(r"\d+", said)
    expect(said)
