"""Replays of recorded logs: the same code gives the same replies, and each type of difference is reported as such.

Input: in-memory logs, written to disk like a node's log. Files, the native reader and the kernel are real; no node
runs. tests/process/cli/test_replay_command.py compares the digests of real progress frames.
"""

import struct
from pathlib import Path

import msgspec
import pytest
from sequencer._problems import problem_of
from sequencer.errors import ConfigError, CorruptionError, FailedError, StorageError
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead
from sequencer.local._code_check import check
from sequencer.replay import RecordedLog, Replayer, ReplayReport, What, choose_snapshot
from sequencer.service import load_python_machines
from sequencer.state_machine import (
    BadInputPolicy,
    Kernel,
    PoisonError,
    StateMachine,
)
from sequencer.testing import MemoryLog
from sequencer.types import FrameKind, Position
from support.expected import expect, expect_error
from support.logs.files import CLUSTER, LogWriter
from support.logs.recorded_shop import (
    COUNT,
    SERVICE,
    Chatty,
    Order,
    Shop,
    Silent,
    Touchy,
    Wrong,
    fill,
    record,
)


def replay(
    machine: type[StateMachine], directory: Path, *, version: int = 1, shadow: bool = False
) -> ReplayReport:
    return Replayer([machine], service=SERVICE, version=version, shadow=shadow).run(RecordedLog(directory))


@pytest.fixture
def recorded(tmp_path: Path) -> LogWriter:
    """Write a log with requests to a shop and its replies, over several segments and with some timers."""
    log = MemoryLog()
    log.start(Shop)
    fill(log)
    writer = record(log.frames, tmp_path)
    assert len(writer.segments) > 2
    return writer


def test_the_same_code_gives_the_same_answers(recorded: LogWriter) -> None:
    found = replay(Shop, recorded.directory)
    assert found.is_equal
    assert (found.begin, found.end, found.snapshot, found.waiting) == (0, recorded.end, None, 0)
    assert found.messages == COUNT
    log = MemoryLog()
    log.start(Shop)
    fill(log)
    assert found.outputs == sum(frame.kind is FrameKind.OUTPUT for frame in log.frames)
    assert [(share.epoch, share.is_own) for share in found.epochs] == [(1, True)]


def test_a_reload_names_the_inputs_that_the_code_cannot_decode(tmp_path: Path) -> None:
    log, machines = MemoryLog(), [f"{Shop.__module__}:Shop"]
    log.start(Shop, bad_input=BadInputPolicy.SKIP)
    log.publish(Order("tea", 1))
    at = log.publish_raw(msgspec.msgpack.encode({"item": "tea"}), schema=(180, 1))
    record(log.frames, tmp_path)
    warning = check(tmp_path, "shop", "skip", machines)[-1]
    expect(warning, numbers=True)
    assert str(at) in warning
    with expect_error(FailedError):
        check(tmp_path, "shop", "stop", machines)


def test_the_machines_at_the_end_can_be_looked_at(recorded: LogWriter) -> None:
    kernels: list[Kernel] = []
    Replayer([Shop], service=SERVICE).run(RecordedLog(recorded.directory), on_end=kernels.append)
    log = MemoryLog()
    started = log.start(Shop)
    fill(log)
    (kernel,) = kernels
    assert kernel.position == recorded.end
    assert kernel.machine(Shop).totals == started.machine(Shop).totals


def test_another_answer_is_shown_field_by_field(recorded: LogWriter) -> None:
    found = replay(Wrong, recorded.directory)
    difference = found.difference
    assert difference is not None
    assert (difference.what, difference.epoch) == (What.OUTPUT, 1)
    assert difference.input is not None
    assert difference.input.fields == {"item": "'item 0'", "count": "77"}
    assert difference.computed is not None
    assert difference.logged is not None
    own, other = difference.computed.fields, difference.logged.fields
    assert own is not None
    assert other is not None
    assert {path for path in own if own[path] != other[path]} == {"count"}
    assert int(own["count"]) == int(other["count"]) + 1
    assert found.following == 0


@pytest.mark.parametrize("machine", [Silent, Chatty])
def test_an_answer_more_or_less_is_found_where_it_is(
    recorded: LogWriter, machine: type[StateMachine]
) -> None:
    found = replay(machine, recorded.directory)
    difference = found.difference
    assert difference is not None
    assert difference.what is What.OUTPUT
    # All later output sequences are shifted; these count as consequences, not as new differences.
    assert found.following > 100
    if machine is Silent:
        assert difference.computed is None
        expect(difference.detail)
        assert difference.input is not None
        assert difference.input.fields is not None
        assert difference.input.fields["count"] == "77"
    else:
        assert difference.computed is not None
        assert difference.computed.fields is not None
        assert difference.computed.fields["item"] == "'more'"


def test_an_output_that_the_log_passes_over_is_a_difference(tmp_path: Path) -> None:
    log = MemoryLog()
    log.start(Shop)
    fill(log)
    frames = [
        frame._replace(sequence=frame.sequence + (frame.sequence > 50))
        if frame.kind is FrameKind.OUTPUT
        else frame
        for frame in log.frames
    ]
    difference = replay(Shop, record(frames, tmp_path).directory).difference
    assert difference is not None
    assert difference.k == 52
    expect(difference.detail, numbers=True)


def test_missing_code_of_the_previous_version_is_no_halt_of_the_service(tmp_path):
    log = MemoryLog()
    first = log.start(Shop)
    fill(log, count=5)
    log.upgrade(first, Shop)
    directory = record(log.frames, tmp_path).directory
    with expect_error(FailedError) as raised:
        replay(Shop, directory, version=2)
    assert problem_of(raised.value).code == "not_compared"
    found = Replayer([Shop], service=SERVICE, version=2, previous={1: [Shop]}).run(RecordedLog(directory))
    assert (found.is_equal, found.stopped_at, found.messages) == (True, None, 5)


def test_code_that_fails_where_the_service_went_on_differs(recorded: LogWriter) -> None:
    found = replay(Touchy, recorded.directory)
    assert found.difference is not None
    assert found.difference.what is What.STOP
    assert "77 is too much" in found.difference.detail
    assert found.end == found.difference.position


def test_a_stop_of_the_service_itself_is_no_difference_and_a_skip_is_followed(tmp_path: Path) -> None:
    log = MemoryLog()
    service = log.start(Shop)
    fill(log)
    with pytest.raises(PoisonError) as stopped:
        log.publish(Order("none", 0))
    record(log.frames, tmp_path / "stopped")
    found = replay(Shop, tmp_path / "stopped")
    assert found.is_equal
    assert found.stopped_at == stopped.value.position
    log.skip(service, stopped.value.position)
    fill(log)
    record(log.frames, tmp_path / "skipped")
    found = replay(Shop, tmp_path / "skipped")
    assert found.is_equal
    assert found.stopped_at is None
    assert found.messages == 2 * COUNT + 1


def two_versions() -> MemoryLog:
    log = MemoryLog()
    log.start(Shop, version=1)
    fill(log, 1)
    second = log.start(Wrong, version=2)
    log.promote(second)
    fill(log, 1)
    return log


def test_each_version_answers_for_its_own_epochs(tmp_path: Path) -> None:
    record(two_versions().frames, tmp_path)
    one, two = replay(Shop, tmp_path), replay(Wrong, tmp_path, version=2)
    for found, own in ((one, 1), (two, 2)):
        assert found.is_equal
        assert [share.epoch for share in found.epochs if share.is_own] == [own]
        assert found.outputs > COUNT
    assert [share.outputs for share in one.epochs] == [share.outputs for share in two.epochs]
    # The code of the other version gives a difference, because the outputs are compared.
    assert not replay(Wrong, tmp_path, version=1).is_equal
    assert not replay(Shop, tmp_path, version=2).is_equal


@pytest.mark.parametrize(("machine", "differing"), [(Wrong, 1), (Silent, 1), (Chatty, 1), (Shop, 0)])
def test_a_shadow_is_judged_by_cause_so_that_one_answer_counts_once(
    recorded: LogWriter, machine: type[StateMachine], differing: int
) -> None:
    found = replay(machine, recorded.directory, version=2, shadow=True)
    assert found.is_equal
    assert found.shadow is not None
    assert found.shadow.differing == differing
    assert found.shadow.causes > COUNT * 0.9
    if differing:
        (difference,) = found.shadow.differences
        assert difference.input is not None
        assert difference.input.fields is not None
        assert difference.input.fields["count"] == "77"
        assert (difference.computed is None, difference.logged is None) == (
            machine is Silent,
            machine is Chatty,
        )


def test_silence_of_the_version_in_charge_proves_nothing(tmp_path: Path) -> None:
    log = MemoryLog()
    log.start(Shop)
    fill(log)
    frames = log.frames
    # Remove the last replies from the log.
    while frames[-1].kind is not FrameKind.MESSAGE:
        frames.pop()
    record(frames, tmp_path)
    found = replay(Shop, tmp_path, version=2, shadow=True)
    assert found.shadow is not None
    assert found.shadow.differing == 0
    assert replay(Shop, tmp_path).waiting >= 1


@pytest.mark.parametrize(("machine", "differing"), [(Wrong, 1), (Silent, 1), (Shop, 0)])
def test_a_shadow_finds_that_the_last_output_of_the_log_differs(tmp_path, machine, differing):
    log = MemoryLog()
    log.start(Shop)
    fill(log)
    record(log.frames, tmp_path / "whole")
    at = replay(Wrong, tmp_path / "whole", version=2, shadow=True).shadow.differences[0].position
    record([one for one in log.frames if one.position <= at], tmp_path / "cut")
    assert replay(machine, tmp_path / "cut", version=2, shadow=True).shadow.differing == differing


def test_a_log_that_was_trimmed_is_replayed_from_a_snapshot(tmp_path: Path) -> None:
    log = MemoryLog()
    service = log.start(Shop)
    fill(log)
    position, kernel = log.end, service.snapshot()
    fill(log)
    whole = record(log.frames, tmp_path / "whole")
    head = SnapshotHead(
        cluster="00010203-0405-0607-0809-0a0b0c0d0e0f",
        service=SERVICE,
        name="shop",
        version=1,
        position=position,
    )
    state = tmp_path / "state"
    with SnapshotDirectory(state) as snapshots:
        snapshots.save(head, kernel)
    recorded = RecordedLog(whole.directory)
    assert recorded.cluster == head.cluster
    assert bytes.fromhex(head.cluster.replace("-", "")) == CLUSTER
    assert choose_snapshot(state, recorded, service=SERVICE) is None
    assert choose_snapshot(state, recorded, service=SERVICE, at_most=Position(position - 8)) is None
    chosen = choose_snapshot(state, recorded, service=SERVICE, at_most=Position(position))
    assert chosen is not None
    found = Replayer([Shop], service=SERVICE).run(recorded, snapshot=chosen.kernel)
    assert found.is_equal
    assert (found.begin, found.snapshot, found.messages) == (position, position, COUNT)
    # The segments before the one with the snapshot position are missing.
    base = max(base for base in whole.segments if base <= position)
    trimmed = LogWriter(tmp_path / "trimmed" / "log", start=base, start_term=1)
    for frame in log.frames:
        if frame.position >= base:
            trimmed.frame(frame)
    trimmed.write()
    recorded = RecordedLog(trimmed.directory)
    with expect_error(ConfigError):
        Replayer([Shop], service=SERVICE).run(recorded)
    with expect_error(ConfigError):
        choose_snapshot(tmp_path / "nothing", recorded, service=SERVICE)
    chosen = choose_snapshot(state, recorded, service=SERVICE)
    assert chosen is not None
    assert Replayer([Shop], service=SERVICE).run(recorded, snapshot=chosen.kernel).messages == COUNT
    with pytest.raises(ConfigError, match=r"service 9\b"):
        choose_snapshot(state, recorded, service=9)


def test_what_cannot_be_replayed_is_refused(recorded: LogWriter, tmp_path: Path) -> None:
    log = RecordedLog(recorded.directory)
    replayer = Replayer([Shop], service=SERVICE)
    with expect_error(ConfigError, numbers=True):
        Replayer([Shop], service=9).run(log)
    with pytest.raises(ConfigError) as raised:
        replayer.run(log, until=Position(1001))
    problem = problem_of(raised.value)
    assert (problem.code, problem.facts) == ("no_frame", {"position": 1001}) and raised.value.path == "to"
    with expect_error(ConfigError):
        replayer.run(log, until=Position(recorded.end + 8))
    with expect_error(StorageError):
        RecordedLog(tmp_path / "nowhere")
    second = sorted(recorded.segments)[1]
    recorded.flip(second + 100)
    with expect_error(CorruptionError):
        replayer.run(RecordedLog(recorded.directory))


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_segment_that_its_node_takes_away_meanwhile_is_noticed(
    recorded: LogWriter, monkeypatch: pytest.MonkeyPatch, is_replaced: bool
) -> None:
    monkeypatch.setattr("sequencer.replay._recorded_log.PART_BYTES", 4096)
    log = RecordedLog(recorded.directory)
    parts = log.parts(log.survey(SERVICE, begin=log.start))
    assert next(parts).frames
    # The replay has opened the file; the node renames a file before it reuses it.
    first = recorded.path(0)
    first.rename(first.with_name("spare-1"))
    if is_replaced:
        first.write_bytes(first.with_name("spare-1").read_bytes())
    with expect_error(StorageError):
        next(parts)


def test_a_part_unpacks_into_the_three_fields_of_earlier_releases(recorded: LogWriter) -> None:
    log = RecordedLog(recorded.directory)
    part = log.part_at(log.start)
    at, previous_term, frames = part
    assert (at, previous_term, at + len(frames)) == (log.start, part.previous_term, part.end)


def test_what_may_still_be_replaced_is_verified_again(recorded: LogWriter) -> None:
    *_, before_last, last = sorted(recorded.segments)
    recorded.write(synced=before_last)
    log = RecordedLog(recorded.directory)
    parts = log.parts(log.survey(SERVICE, begin=log.start))
    recorded.flip(last + 100)
    with expect_error(StorageError) as raised:
        list(parts)
    assert f" {last} " in str(raised.value)


def test_the_end_may_be_chosen(recorded: LogWriter) -> None:
    middle = sorted(recorded.segments)[1]
    found = Replayer([Shop], service=SERVICE).run(RecordedLog(recorded.directory), until=Position(middle))
    assert found.is_equal
    assert found.end == middle


def test_what_stands_before_the_place_asked_for_is_not_compared(recorded: LogWriter) -> None:
    log = RecordedLog(recorded.directory)
    whole = Replayer([Wrong], service=SERVICE).run(log)
    difference = whole.difference
    assert difference is not None
    at = Position(difference.position)

    def compare_from(machine: type[StateMachine], position: int) -> ReplayReport:
        return Replayer([machine], service=SERVICE).run(log, compare_from=Position(position))

    here, behind = compare_from(Wrong, at), compare_from(Wrong, at + 8)
    assert here.difference == difference
    assert behind.is_equal
    assert (here.begin, here.messages) == (behind.begin, behind.messages) == (0, COUNT)
    assert here.compared_from == at
    assert here.outputs == behind.outputs + 1 == whole.outputs - difference.k + 1
    # One missing reply shifts the sequences of all later ones, and the report still shows the logged output there.
    moved = compare_from(Silent, at + 8).difference
    assert moved is not None
    assert (moved.position > at, moved.k) == (True, difference.k + 1)
    assert moved.logged is not None
    assert moved.computed is not None
    # Code that stops earlier never reaches the comparison.
    stopped = compare_from(Touchy, at + 8).difference
    assert stopped is not None
    assert stopped.what is What.STOP
    with pytest.raises(ConfigError) as raised:
        compare_from(Shop, recorded.end)
    assert raised.value.path == "from"


def test_a_shadow_is_judged_from_the_place_asked_for(recorded: LogWriter) -> None:
    log = RecordedLog(recorded.directory)
    replayer = Replayer([Wrong], service=SERVICE, version=2, shadow=True)
    whole = replayer.run(log).shadow
    assert whole is not None
    (difference,) = whole.differences
    assert difference.cause is not None
    here = replayer.run(log, compare_from=Position(difference.cause)).shadow
    behind = replayer.run(log, compare_from=Position(difference.cause + 8)).shadow
    assert here is not None
    assert behind is not None
    assert (here.differing, behind.differing) == (1, 0)
    assert whole.causes > here.causes == behind.causes + 1


def test_a_progress_frame_with_another_digest_is_a_difference_of_its_own(tmp_path: Path) -> None:
    log = MemoryLog()
    log.start(Shop)
    fill(log)
    frames = log.frames
    applied = frames[-1].position
    last = next(frame for frame in reversed(frames) if frame.kind is FrameKind.OUTPUT)
    end = log.end
    progress = frames[-1]._replace(
        position=end,
        kind=FrameKind.PROGRESS,
        source=SERVICE,
        epoch=1,
        sequence=last.sequence,
        cause=applied,
        payload=struct.pack("<Q", 1),
        schema_id=0,
        schema_version=0,
    )
    record([*frames, progress], tmp_path)
    found = replay(Shop, tmp_path)
    assert found.difference is not None
    assert (found.difference.what, found.difference.cause) == (What.DIGEST, applied)
    assert found.difference.logged_digest == 1
    assert found.outputs > COUNT
    assert Replayer([Shop], service=SERVICE, digests=False).run(RecordedLog(tmp_path)).is_equal


def test_a_replay_does_not_end_quietly_at_a_missing_segment(recorded):
    recorded.path(sorted(recorded.segments)[1]).unlink()
    with pytest.raises(CorruptionError):
        replay(Shop, recorded.directory)


def test_a_machine_in_rust_is_refused_where_python_is_needed() -> None:
    with expect_error(ConfigError):
        load_python_machines(["sequencer.service.native:Echo"])
