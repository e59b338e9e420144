"""The log in an object store: parts that follow each other, overlap or are damaged. The stores are directories."""

from itertools import pairwise
from pathlib import Path
from typing import cast

import pytest
from hypothesis import given
from hypothesis import strategies as st
from sequencer._native import Client, short_hashes
from sequencer.archiving import Archiver
from sequencer.backup import ArchivedLog, LogArchive, LogPart, chain_from, log_archives
from sequencer.backup._log_archive import NoFrameError
from sequencer.backup._manifests import short_hash
from sequencer.backup._part_reading import fetch_parts
from sequencer.errors import CorruptionError, StorageError, UnavailableError
from sequencer.object_store import ObjectStore
from sequencer.types import Position, Term
from support.expected import expect_error
from support.fakes.memory_store import MemoryStore
from support.logs.builder import LogBuilder

CLUSTER = "5b69402d-9d4e-44c9-ab83-0aa5b559c043"


def archive_in(directory: Path) -> LogArchive:
    """Return the log of a cluster in a directory."""
    return LogArchive(ObjectStore(str(directory)), cluster=CLUSTER)


def filled(archive: LogArchive, cuts: list[int]) -> tuple[bytes, list[Position]]:
    """Store a log of ten messages, cut before these messages; return the log and the positions of the messages."""
    log = LogBuilder()
    at = [log.message() for _ in range(10)]
    places = [Position(0), *(at[cut] for cut in cuts), log.end]
    for first, end in pairwise(places):
        archive.save(log.data[first:end], first, Term(min(first, 1)))
    return log.data, at


@given(
    st.lists(st.tuples(st.integers(0, 12), st.integers(1, 6)), max_size=8),
    st.integers(0, 12),
)
def test_parts_are_combined_as_far_as_they_reach(ranges: list[tuple[int, int]], start: int) -> None:
    parts = [LogPart(Position(first), Position(first + size), Term(1), "") for first, size in ranges]
    covered = {at for part in parts for at in range(part.first, part.end)}
    end = start
    while end in covered:
        end += 1
    chain = chain_from(Position(start), parts)
    assert (chain[-1].end if chain else start) == end
    position = start
    for part in chain:
        assert part.first <= position < part.end
        position = part.end


def test_a_log_is_read_back_from_any_frame_on(tmp_path: Path) -> None:
    archive = archive_in(tmp_path)
    data, at = filled(archive, [3, 7])
    # A second writer cuts the log differently.
    filled(archive, [5])
    parts = archive.parts()
    assert len(parts) == 5
    for position in (Position(0), *at):
        pieces = list(archive.read(position, parts))
        assert b"".join(piece.frames for piece in pieces) == data[position:]
        assert pieces[-1].end == len(data)
    assert [found.cluster for found in log_archives(ObjectStore(str(tmp_path)))] == [CLUSTER]


def test_no_position_within_a_frame_can_be_read(tmp_path: Path) -> None:
    archive = archive_in(tmp_path)
    _, at = filled(archive, [3])
    log = ArchivedLog([archive])
    for position in set(range(at[2], at[5])) - set(at):
        assert log.open(Position(position), at[9])
        with pytest.raises(NoFrameError):
            log.read()


class Trimmed:
    """Client that receives a part of the log, and then finds that the nodes have trimmed what follows."""

    def __init__(self, frames: bytes) -> None:
        self._frames = frames

    def subscribe(self, position: Position, **_: object) -> None:
        """Do nothing."""

    def poll(self, _wait_s: float) -> list[tuple[object, ...]]:
        """Return both events."""
        end = len(self._frames)
        return [("frames", 0, 0, end, self._frames), ("subscription_ended", "trimmed", end + 4096)]


def test_log_keeps_its_position_if_the_copy_stops_during_an_outage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    archive, log = archive_in(tmp_path), LogBuilder()
    log.message()
    save = archive.save
    failures: list[Position] = []

    def fail_once(frames: bytes, at: Position, term_before: Term) -> LogPart:
        if failures:
            return save(frames, at, term_before)
        failures.append(at)
        raise UnavailableError("the store is down", retry_after_s=1.0)

    monkeypatch.setattr(archive, "save", fail_once)
    Archiver(cast(Client, Trimmed(log.data)), [], archive).run(lambda: bool(failures))
    (part,) = archive.parts()
    assert (part.first, part.end) == (0, log.end)


def flip(directory: Path, part: LogPart) -> None:
    """Flip one bit of a stored part."""
    (path,) = directory.rglob(part.name)
    data = bytearray(path.read_bytes())
    data[50] ^= 1
    path.write_bytes(data)


def test_a_damaged_part_is_read_from_another_store(tmp_path: Path) -> None:
    one, two = archive_in(tmp_path / "one"), archive_in(tmp_path / "two")
    data, at = filled(one, [3, 7])
    filled(two, [2])
    flip(tmp_path / "one", one.parts()[1])
    log = ArchivedLog([one, two])
    assert not log.open(Position(0), Position(len(data) + 8)), "no store has so much"
    assert log.open(Position(0), Position(len(data)))
    read = b""
    while (piece := log.read()) is not None:
        assert piece.at == len(read)
        read += piece.frames
    assert (read, log.is_open) == (data, False)
    flip(tmp_path / "two", two.parts()[1])
    assert log.open(at[5], Position(len(data)))
    with expect_error(CorruptionError):
        log.read()


@given(st.lists(st.sampled_from([0, 1, 127, 128, 129, 256, 1000, 70_000]), max_size=9), st.randoms())
def test_hashes_in_lanes_are_those_of_the_names(sizes, dice):
    buffers = [(dice.randbytes(7) * size)[:size] for size in sizes]
    assert short_hashes([memoryview(one) for one in buffers]) == list(map(short_hash, buffers))


def six_parts():
    archive = LogArchive((memory := MemoryStore()).open(), cluster=CLUSTER)
    parts = [archive.save(bytes([number]) * 512, Position(512 * number), Term(1)) for number in range(6)]
    return memory, parts, [f"clusters/{CLUSTER}/log/{part.name}" for part in parts]


@pytest.mark.parametrize("bad", range(6))
@pytest.mark.parametrize("harm", ["flipped", "foreign", "short", "missing"])
def test_a_bad_part_is_refused_in_each_place_of_its_group(bad, harm):
    memory, parts, names = six_parts()
    data, written = memory.objects[names[bad]]
    other = {"flipped": data[:-1] + b"x", "foreign": memory.objects[names[bad - 1]][0], "short": data[:-8]}
    if harm == "missing":
        memory.lose([names[bad]])
    else:
        memory.objects[names[bad]] = other[harm], written
    found = [frames for _, frames in fetch_parts(memory.open(), parts)]
    assert type(found.pop(bad)) is (CorruptionError if harm in {"flipped", "foreign"} else StorageError)
    assert found == [bytes([number]) * 512 for number in range(6) if number != bad]


def test_an_outage_comes_after_the_parts_before_it_in_its_group():
    memory, parts, names = six_parts()

    def fail(_kind, name):
        if name == names[2]:
            raise UnavailableError("the store is down", retry_after_s=1.0)

    memory.before_request = fail
    found = fetch_parts(memory.open(), parts)
    assert [next(found)[0], next(found)[0]] == parts[:2]
    with pytest.raises(UnavailableError):
        next(found)


@pytest.mark.parametrize(("size", "held"), [(8, 35), (8 << 20, 15), (64 << 20, 2)])
def test_a_reader_holds_a_bounded_number_of_parts(size, held):
    memory = MemoryStore()
    parts = (
        LogPart(Position(at), Position(at + size), Term(1), "0" * 32) for at in range(0, 99 * size, size)
    )
    next(fetch_parts(memory.open(), parts))
    assert memory.counts["get"] == held
