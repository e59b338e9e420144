"""The state with which a restored cluster begins. The stores are directories with a log of ten messages."""

import re
from collections import Counter
from pathlib import Path

import pytest
from sequencer._native import CoreState, encode_new_term
from sequencer._problems import problem_of
from sequencer.backup import (
    ArchivedLog,
    CoreStates,
    LogArchive,
    LogPoint,
    fetch_log,
    forget_replacement,
    replacement_of,
    restore_cluster,
)
from sequencer.errors import ConfigError, StorageError
from sequencer.object_store import ObjectStore
from sequencer.replay import RecordedLog
from sequencer.types import NodeId, Position, Term
from support.expected import expect, expect_error
from support.fakes.memory_store import MemoryStore
from support.logs.builder import LogBuilder
from support.logs.stored import DEAD
from support.processes.dev_cluster import sequencer

OLD, NEW = "5b69402d-9d4e-44c9-ab83-0aa5b559c043", "0e0f1c4b-7ff5-4b2c-a2a2-0a51ad1d2b4e"


class Stored:
    """A log in a store, with the positions of its messages, which are one second apart."""

    def __init__(self, directory: Path) -> None:
        self.store = ObjectStore(str(directory))
        self.archive = LogArchive(self.store, cluster=OLD)
        self.log = LogBuilder()
        self.at = [self.log.message(after_us=1_000_000) for _ in range(10)]

    def save(self, first: int, end: int) -> None:
        """Store a part of the log."""
        self.archive.save(self.log.data[first:end], Position(first), Term(min(first, 1)))


@pytest.fixture
def stored(tmp_path: Path) -> Stored:
    """Return a log that is stored in two parts."""
    stored = Stored(tmp_path)
    stored.save(0, stored.at[5])
    stored.save(stored.at[5], stored.log.end)
    return stored


def test_all_founders_begin_with_the_decision_of_the_first(stored: Stored) -> None:
    first = restore_cluster([stored.store], cluster=NEW)
    assert first.origin.position == stored.log.end
    stored.log.message()
    stored.save(stored.at[9], stored.log.end)
    assert restore_cluster([stored.store], cluster=NEW) == first
    assert CoreState(first.snapshot).position == first.origin.start > 2**40


@pytest.mark.parametrize("has_state", [False, True])
def test_a_log_is_restored_up_to_a_position_or_a_time(stored: Stored, has_state: bool) -> None:
    if has_state:
        state = CoreState()
        state.follow(stored.log.data[: stored.at[2]])
        CoreStates(stored.store, cluster=OLD).save(state.encode(), state.position)
    for number, point in enumerate(
        (LogPoint(position=stored.at[7]), LogPoint(time_ns=stored.log.time_ns - 3_000_000_000))
    ):
        found = restore_cluster([stored.store], cluster=f"{NEW[:-1]}{number}", point=point)
        assert found.origin.position == stored.at[7]
    with expect_error(ConfigError):
        restore_cluster([stored.store], cluster=NEW, point=LogPoint(position=Position(stored.at[7] + 8)))
    with expect_error(ConfigError):
        restore_cluster([stored.store], cluster=NEW, point=LogPoint(position=Position(stored.log.end + 8)))


def test_a_restored_log_begins_with_that_of_its_ancestor(stored: Stored) -> None:
    origin = restore_cluster([stored.store], cluster=NEW, point=LogPoint(position=stored.at[7])).origin
    later = LogArchive(stored.store, cluster=NEW)
    later.save(b"frames of the new cluster", Position(origin.start), Term(1))
    log = ArchivedLog([later])
    assert log.open(stored.at[1], Position(origin.start + 25))
    pieces = []
    while (piece := log.read()) is not None:
        pieces.append(piece)
    assert b"".join(piece.frames for piece in pieces[:-1]) == stored.log.data[stored.at[1] : stored.at[7]]
    assert pieces[-1] == (origin.start, 1, b"frames of the new cluster", origin.start + 25)


def test_a_restored_cluster_is_restored_again_also_without_its_first_state(stored: Stored) -> None:
    first = restore_cluster([stored.store], cluster=NEW)
    states = CoreStates(stored.store, cluster=NEW)
    (only,) = states.all()
    assert CoreState(states.fetch(only)).position == first.origin.start
    stored.store.delete([f"clusters/{NEW}/core/{only.name}"])
    third = restore_cluster([stored.store], cluster=OLD.upper(), source=NEW)
    assert third.origin.position == first.origin.start
    assert third.origin.start > first.origin.start + 2**40


def test_a_damaged_state_is_replaced_by_an_older_one_and_more_log(stored: Stored, tmp_path: Path) -> None:
    states = CoreStates(stored.store, cluster=OLD)
    state = CoreState()
    state.follow(stored.log.data[: stored.at[8]])
    saved = states.save(state.encode(), state.position)
    (path,) = tmp_path.rglob(saved.name)
    data = bytearray(path.read_bytes())
    data[20] ^= 1
    path.write_bytes(data)
    assert restore_cluster([stored.store], cluster=NEW).origin.position == stored.log.end


def test_a_log_that_cannot_be_restored_is_refused_with_the_reason(tmp_path: Path) -> None:
    stored = Stored(tmp_path)
    with expect_error(ConfigError):
        restore_cluster([stored.store], cluster=NEW)
    stored.save(0, stored.at[2])
    stored.save(stored.at[4], stored.log.end)
    with expect_error(StorageError) as raised:
        restore_cluster([stored.store], cluster=NEW, point=LogPoint(position=stored.at[6]))
    assert str(stored.at[2]) in re.findall(r"\d+", str(raised.value))
    other = LogArchive(stored.store, cluster=NEW[::-1])
    other.save(stored.log.data, Position(0), Term(0))
    with expect_error(ConfigError) as raised:
        restore_cluster([stored.store], cluster=NEW)
    assert "--cluster" in str(raised.value)


def test_a_drill_needs_a_snapshot_if_the_log_does_not_begin_at_the_start(
    stored: Stored, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    start = Position(restore_cluster([stored.store], cluster=NEW).origin.start)
    frame = encode_new_term(
        at=start, term=Term(2), previous_term=Term(1), leader=NodeId(1), timestamp_ns=stored.log.time_ns
    )
    LogArchive(stored.store, cluster=NEW).save(frame, start, Term(1))
    min(tmp_path.glob(f"clusters/{OLD}/log/*")).unlink()
    words = ("sequencer.service.echo:Echo", "--service", "echo", "--cluster", NEW, "--store", str(tmp_path))
    done = sequencer("backup", "drill", *words)
    assert done.returncode != 0
    expect(re.sub(r"\d{3,}", "#", done.stderr.replace(NEW, "NEW")), numbers=True)

    monkeypatch.chdir(tmp_path)
    Path("pyproject.toml").write_text(
        f'[tool.sequencer.services.listed]\nentrypoints = ["{words[0]}"]\nversion = 2'
    )
    done = sequencer("backup", "drill", "listed", *words[3:])
    expect(re.sub(r"\d{3,}", "#", done.stderr.replace(NEW, "NEW")), numbers=True)


def test_a_restore_that_fails_does_not_end_the_old_cluster(stored: Stored) -> None:
    nowhere = LogPoint(position=Position(stored.at[7] + 8))
    with expect_error(ConfigError):
        restore_cluster([stored.store], cluster=NEW, point=nowhere, **DEAD)
    assert replacement_of(stored.store, OLD) is None


def test_a_cluster_is_replaced_by_one_other_cluster(stored: Stored) -> None:
    restore_cluster([stored.store], cluster=NEW)
    assert replacement_of(stored.store, OLD) is None
    second = f"{NEW[:-1]}0"
    for _ in range(2):
        restore_cluster([stored.store], cluster=second, source=OLD, **DEAD)
        assert replacement_of(stored.store, OLD) == second
    with pytest.raises(ConfigError) as raised:
        restore_cluster([stored.store], cluster=f"{NEW[:-1]}1", source=OLD, **DEAD)
    assert problem_of(raised.value).code == "not_replaceable" and second in str(raised.value)
    restore_cluster([stored.store], cluster=f"{NEW[:-1]}1", source=OLD)
    forget_replacement(stored.store, OLD)
    assert replacement_of(stored.store, OLD) is None


@pytest.mark.parametrize("text", ["yesterday", "-1", "2026-05-31T14:30:00"])
def test_a_point_needs_a_position_or_a_time_with_its_zone(text: str) -> None:
    with expect_error(ConfigError):
        LogPoint.parse(text)


def test_points_are_read_as_people_write_them() -> None:
    assert LogPoint.parse("latest") == LogPoint()
    assert LogPoint.parse("4096") == LogPoint(position=Position(4096))
    assert LogPoint.parse("1970-01-01T00:00:01.5Z") == LogPoint(time_ns=1_500_000_000)
    assert LogPoint.parse("1970-01-01T02:00:01+02:00") == LogPoint(time_ns=1_000_000_000)


def test_a_stored_log_is_written_for_readers(stored: Stored, tmp_path: Path) -> None:
    found = fetch_log([stored.store], OLD, tmp_path / "whole")
    assert found == (0, stored.log.end)
    log = RecordedLog(tmp_path / "whole")
    assert b"".join(part.frames for part in log.parts(log.survey(0, begin=log.start))) == stored.log.data
    # The older part of the log is missing.
    (path,) = tmp_path.rglob(f"*{stored.at[5]:020d}-t0-*")
    path.unlink()
    assert fetch_log([stored.store], OLD, tmp_path / "rest") == (stored.at[5], stored.log.end)
    log = RecordedLog(tmp_path / "rest")
    survey = log.survey(0, begin=log.start)
    assert b"".join(part.frames for part in log.parts(survey)) == stored.log.data[stored.at[5] :]
    with pytest.raises(StorageError):
        fetch_log([stored.store], OLD, tmp_path / "rest")


def test_an_interrupted_founder_continues_where_it_was(tmp_path: Path) -> None:
    memory, log, kept = MemoryStore(), LogBuilder(), tmp_path / "data/restoring.state"
    store, ends = memory.open(), [Position(0)]
    for _ in range(300):
        log.message()
        LogArchive(store, cluster=OLD).save(log.data[ends[-1] :], ends[-1], Term(min(ends[-1], 1)))
        ends.append(log.end)

    def interrupt(done: int, whole: int) -> None:
        memory.clock.sleep(1)
        if done > 0.9 * whole:
            raise KeyboardInterrupt

    def parts_read(cluster: str, point: LogPoint | None = None) -> int:
        names: list[str] = []
        memory.before_request = lambda kind, name: names.append(name) if kind == "get" else None
        restored = restore_cluster([store], cluster=cluster, source=OLD, point=point, checkpoint=kept)
        assert restored.origin.position == (log.end if point is None else point.position)
        assert not kept.exists()
        return len({name for name in names if name.endswith(".frames")})

    def interrupted() -> None:
        with pytest.raises(KeyboardInterrupt):
            restore_cluster(
                [store], cluster=f"{NEW[:-1]}0", source=OLD, checkpoint=kept, on_progress=interrupt
            )

    interrupted()
    assert parts_read(NEW) < 40
    interrupted()
    kept.write_bytes(kept.read_bytes()[:-1])
    assert parts_read(f"{NEW[:-1]}1") == 300
    interrupted()
    assert parts_read(f"{NEW[:-1]}2", LogPoint(position=ends[295])) == 300


def test_a_restore_repeats_no_request_for_an_origin_and_lists_the_log_once_to_read_it() -> None:
    memory, log, asked = MemoryStore(), LogBuilder(), Counter[tuple[str, str]]()
    log.message()
    LogArchive(memory.open(), cluster=OLD).save(log.data, Position(0), Term(0))
    memory.before_request = lambda *request: asked.update([request])
    restored = restore_cluster([memory.open()], cluster=NEW, source=OLD)
    assert asked["get", f"clusters/{OLD}/origin.json"] == 1
    assert asked["put", f"clusters/{NEW}/origin.json"] == 1
    assert asked["get", f"clusters/{NEW}/core/{restored.origin.state}"] == 1, "it is read back"
    assert asked["list", f"clusters/{OLD}/log/"] == 7, "end: 2, empty parts: 3, reading: 1, family: 1"
