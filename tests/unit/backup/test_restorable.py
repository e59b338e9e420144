"""Which points of a stored cluster can be restored, and which snapshots belong to whom. The stores are directories."""

import re
import tempfile
from pathlib import Path
from uuid import uuid4

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from sequencer._native import encode_body
from sequencer._problems import problem_of
from sequencer.backup import (
    CoreStates,
    LogPoint,
    StoredCluster,
    fetch_older_snapshot,
    fetch_snapshots,
    replacement_of,
    restore_cluster,
    snapshot_folder,
    snapshot_stores,
    summarize,
    write_time,
)
from sequencer.errors import ConfigError, CorruptionError, StorageError, UnavailableError
from sequencer.gateway._settings import group_id
from sequencer.object_store import ObjectStore, new_key
from sequencer.object_store._sealing import MissingKeyError
from sequencer.types import FrameKind, Position, Term, service_id
from support.expected import expect, expect_error
from support.logs.stored import DEAD, NEW, OLD, PARTS, StoredLog, damage

REFUSALS = (ConfigError, CorruptionError, StorageError)


@pytest.fixture
def stored(tmp_path):
    return StoredLog(tmp_path / "store")


def reached(stored, point):
    try:
        return StoredCluster([stored.store], OLD).state_at(point).position
    except REFUSALS:
        return None


@settings(max_examples=40)
@given(
    missing=st.sets(st.integers(0, PARTS - 2), max_size=2),
    damaged=st.sets(st.integers(0, PARTS - 1), max_size=1),
    states=st.sets(st.integers(1, PARTS), max_size=2),
    snapshots=st.sets(st.integers(3, PARTS), max_size=2),
    registered_in=st.integers(0, 2),
)
def test_a_point_is_restored_exactly_if_core_and_service_can_reach_it(
    missing, damaged, states, snapshots, registered_in
):
    def reaches(starts, point):
        return any(start <= point and not (missing | damaged) & set(range(start, point)) for start in starts)

    with tempfile.TemporaryDirectory() as folder:
        stored = StoredLog(Path(folder, "store"), registered_in=registered_in)
        for part in damaged:
            damage(stored.path(part))
        for part in missing:
            stored.path(part).unlink()
        for part in states:
            stored.save_state(part)
        for part in snapshots:
            stored.save_snapshot(part)
        cluster = StoredCluster([stored.store], OLD)
        ranges = cluster.ranges()
        for point in range(1, PARTS + 1):
            works = reaches({0, *states}, point) and (
                point <= registered_in or reaches({registered_in, *snapshots}, point)
            )
            position = stored.at[point]
            expected = position if works else None
            assert reached(stored, LogPoint(position=position)) == expected
            assert reached(stored, LogPoint(time_ns=stored.times_ns[point])) == expected
            if not damaged:
                assert works or not any(one.start <= position <= one.end for one in ranges)
                assert (cluster.obstacle(stored.state(point)) == "") == works
        assert reached(stored, LogPoint()) == expected
        if not damaged:
            assert any(one.end == stored.log.end for one in ranges) == works
            for one in ranges:
                for position, time in ((one.start, one.first), (one.end, one.last)):
                    assert reached(stored, LogPoint.parse(write_time(time))) == position


@pytest.mark.parametrize(
    ("missing", "at"),
    [
        pytest.param(0, "latest", id="no start"),
        pytest.param(3, "latest", id="gap"),
        pytest.param(None, "2020-01-01T00:00:00Z", id="early"),
        pytest.param(None, "1969-01-01T00:00:00Z", id="before 1970"),
        pytest.param(None, "0", id="position 0"),
        pytest.param(None, "2035-01-01T00:00:00Z", id="late"),
        pytest.param(None, "9999-12-31T23:59:59-12:00", id="last year"),
    ],
)
def test_a_refused_replacement_changes_nothing(stored, missing, at):
    if missing is not None:
        stored.path(missing).unlink()
    before = stored.files()
    with expect_error(REFUSALS) as raised:
        restore_cluster([stored.store], cluster=NEW, point=LogPoint.parse(at), **DEAD)
    assert missing is None or str(stored.at[missing]) in re.findall(r"\d+", str(raised.value))
    assert stored.files() == before


def test_the_advice_for_a_date_works_and_nanoseconds_count():
    with pytest.raises(ConfigError, match="2026-12-26T00:00:00Z"):
        LogPoint.parse("2026-12-26")
    assert LogPoint.parse("2025-06-15T15:06:40.000000123Z").time_ns == 1_750_000_000_000_000_123


@pytest.mark.parametrize("is_gateway", [False, True])
def test_state_that_would_be_lost_is_named_and_can_be_given_up(tmp_path, is_gateway):
    stored = StoredLog(tmp_path / "store", registered_in=None if is_gateway else 1)
    stored.save_snapshot(2, is_gateway=is_gateway)
    stored.path(2).unlink()
    stored.save_state(4)
    # A snapshot of the other kind does not help.
    stored.save_snapshot(4, is_gateway=not is_gateway)
    with pytest.raises(StorageError) as raised:
        restore_cluster([stored.store], cluster=NEW)
    assert (problem_of(raised.value).code, problem_of(raised.value).facts["names"]) == (
        "no_snapshot",
        ["bank"],
    )
    assert ("service snapshot" in [one.command for one in problem_of(raised.value).steps]) != is_gateway
    assert restore_cluster([stored.store], cluster=NEW, ignored=["bank"]).origin.position == stored.log.end
    manifest = stored.save_snapshot(5, is_gateway=is_gateway)
    assert reached(stored, LogPoint()) == stored.log.end
    damage(next(manifest.with_suffix("").iterdir()))
    assert reached(stored, LogPoint()) is None


@pytest.mark.parametrize("session", ["bank/east", "bank/east/1", "lease"])
def test_a_gateway_that_runs_needs_a_snapshot_or_the_whole_log(tmp_path, session):
    stored = StoredLog(tmp_path / "store", registered_in=None)
    opening = encode_body(
        FrameKind.SESSION_OPEN, timeout_ns=10**9, group=group_id("bank"), name=session, **{"class": 0}
    )
    stored.log.add(FrameKind.SESSION_OPEN, opening, source=1, epoch=1)
    stored.archive.save(stored.log.data[stored.at[-1] :], stored.at[-1], Term(1))
    stored.at.append(stored.log.end)
    stored.save_state(PARTS + 1)
    assert reached(stored, LogPoint()) == stored.log.end
    stored.path(0).unlink()
    if "/" in session:
        with expect_error(StorageError) as raised:
            restore_cluster([stored.store], cluster=NEW)
        assert (problem_of(raised.value).code, problem_of(raised.value).facts["names"]) == (
            "no_snapshot",
            ["bank"],
        )
        assert not summarize(stored.archive).ranges
        stored.save_snapshot(4, is_gateway=True)
    assert reached(stored, LogPoint()) == stored.log.end


def test_a_restore_needs_a_uuid_that_no_other_cluster_has(stored):
    restore_cluster([stored.store], cluster=NEW)
    before = stored.files()
    for cluster, source in ((OLD, OLD), (NEW, NEW), (NEW, str(uuid4()))):
        with expect_error(ConfigError):
            restore_cluster([stored.store], cluster=cluster, source=source, **DEAD)
    assert stored.files() == before


def test_an_empty_last_part_is_left_out_with_a_warning(stored, caplog):
    stored.path(PARTS - 1).write_bytes(b"")
    assert restore_cluster([stored.store], cluster=NEW).origin.position == stored.at[PARTS - 1]
    expect("\n".join(caplog.messages))
    stored.path(2).write_bytes(b"")
    assert reached(stored, LogPoint()) is None


def test_a_restore_of_a_restored_cluster_uses_nothing_behind_its_point(stored):
    stored.path(0).unlink()
    for part in (2, 5):
        stored.save_state(part)
        stored.save_snapshot(part)
    start = restore_cluster([stored.store], cluster=NEW).origin.start
    third = str(uuid4())
    found = restore_cluster([stored.store], cluster=third, source=NEW, point=LogPoint(position=stored.at[3]))
    assert found.origin.position == stored.at[3]
    assert [one.position for one in stored.snapshots(cluster=third).usable()] == [stored.at[2]]
    with expect_error(ConfigError) as raised:
        StoredCluster([stored.store], NEW).state_at(LogPoint(position=Position(start - 8)))
    assert str(stored.log.end) in re.findall(r"\d+", str(raised.value))


def test_the_state_of_a_founder_that_came_second_is_never_used(stored):
    origin = restore_cluster([stored.store], cluster=NEW).origin
    for part in range(1, PARTS):
        lost = stored.state(part).restored_at(origin.start, is_copy=True)
        CoreStates(stored.store, cluster=NEW).save(lost, origin.start)
    assert StoredCluster([stored.store], NEW).state_at(LogPoint()).time_ns == origin.time_ns


def test_a_replacement_takes_over_from_one_that_did_not_finish(stored):
    first, second, third = (str(uuid4()) for _ in range(3))
    for cluster in (first, second):
        blocker = stored.directory / "clusters" / cluster / "core"

        def block(blocker=blocker):
            blocker.parent.mkdir()
            blocker.touch()

        with pytest.raises((UnavailableError, ConfigError, StorageError)):
            restore_cluster([stored.store], cluster=cluster, on_checked=block, **DEAD)
        blocker.unlink()
        assert replacement_of(stored.store, OLD) is not None
    restore_cluster([stored.store], cluster=third, **DEAD)
    for cluster in (first, second, NEW):
        with expect_error(ConfigError):
            restore_cluster([stored.store], cluster=cluster, **DEAD)


def test_a_replacement_includes_what_was_stored_during_its_checks(stored, tmp_path):
    last = stored.path(PARTS - 1)
    last.rename(tmp_path / "late")
    found = restore_cluster(
        [stored.store], cluster=NEW, on_checked=lambda: (tmp_path / "late").rename(last), **DEAD
    )
    assert found.origin.position == stored.log.end


def test_a_store_that_is_down_is_left_out_only_on_request(stored, tmp_path):
    (tmp_path / "down").mkdir()
    (tmp_path / "down/clusters").symlink_to("clusters")
    with pytest.raises(UnavailableError, match="--skip-store"):
        restore_cluster([ObjectStore(str(tmp_path / "down")), stored.store], cluster=NEW, **DEAD)
    assert replacement_of(stored.store, OLD) is None


def test_a_service_and_a_gateway_group_of_one_name_keep_their_snapshots_apart(stored, tmp_path):
    for part in range(1, PARTS + 1):
        stored.save_snapshot(part, is_gateway=part > 2)
    assert [one.position for one in stored.snapshots().usable()] == [stored.at[2], stored.at[1]]
    assert not stored.snapshots().has(stored.at[3])
    with expect_error(StorageError):
        stored.save_snapshot(3)
    drilled = fetch_older_snapshot([stored.store], OLD, tmp_path / "a", service=service_id("bank"), version=1)
    assert drilled == stored.at[1]
    assert fetch_snapshots([stored.store], OLD, tmp_path / "b") == {"bank": stored.at[2]}
    (both,) = snapshot_stores(stored.store)
    assert both.thin(3) == [stored.at[4]]


def test_a_fetched_snapshot_stays_in_its_directory_whatever_the_name(tmp_path):
    for name in ("..", "../up", "/root", "pay[/eu]", "v1.2"):
        assert snapshot_folder(tmp_path, name).resolve().parent == tmp_path.resolve()


def test_a_summary_names_the_ranges_on_both_sides_of_a_gap(stored):
    stored.path(2).unlink()
    stored.save_state(3)
    stored.save_snapshot(4)
    found = summarize(stored.archive)
    assert [one.end for one in found.ranges] == [stored.at[2], stored.log.end]
    assert (found.start, found.end) == (stored.at[4], found.log_end)


def test_a_replacement_that_the_second_store_refuses_closes_nothing(stored, tmp_path):
    second = StoredLog(tmp_path / "second")
    restore_cluster([second.store], cluster=NEW, **DEAD)
    before = stored.files()
    with pytest.raises(ConfigError) as raised:
        restore_cluster([stored.store, second.store], cluster=str(uuid4()), **DEAD)
    assert problem_of(raised.value).code == "not_replaceable" and NEW in str(raised.value)
    assert stored.files() == before


def test_a_service_needs_the_key_of_its_newest_snapshot(stored, monkeypatch):
    stored.save_snapshot(2)
    with monkeypatch.context() as patch:
        patch.setenv("SEQUENCER_STORE_KEY", new_key())
        stored.store = ObjectStore(stored.url)
        stored.save_snapshot(4)
    stored.store = ObjectStore(stored.url)
    with expect_error(ConfigError) as raised:
        restore_cluster([stored.store], cluster=NEW)
    assert "bank" in str(raised.value)
    with pytest.raises(ConfigError) as raised:
        StoredCluster([stored.store], OLD).obstacle(stored.state(PARTS))
    assert isinstance(raised.value.__cause__, MissingKeyError)
    assert reached(stored, LogPoint(position=stored.at[3])) == stored.at[3]
    monkeypatch.setenv("SEQUENCER_STORE_KEY", new_key())
    stored.store = ObjectStore(stored.url)
    restore_cluster([stored.store], cluster=NEW, ignored=["bank"])
    stored.save_snapshot(5)
    assert reached(stored, LogPoint()) == stored.log.end
