"""Copies of the process, in which a replica encodes its state.

The copies are real processes; the state machine and the log are those of `test_state_machine_keeping`.
"""

import mmap
import os
import signal
import socket
import struct
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from sequencer.errors import StorageError
from sequencer.hosting.process_copies import CopyOutcome, ProcessCopies
from sequencer.state_machine import MisuseError, Progress
from sequencer.state_machine.inputs import Diverged
from sequencer.types import FrameKind, Position
from unit.state_machine.test_keeping import Log, make


class Later:
    """Leaves all digests to the test."""

    def __init__(self, answer: str = "original") -> None:
        self.positions: list[int] = []
        self._answer = answer

    def begin(self, position: int) -> str:
        """Note the position."""
        self.positions.append(position)
        return self._answer


def report(log: Log, progress: Progress, digest: int) -> None:
    """Add a progress frame to the log."""
    body = struct.pack("<Q", digest)
    log.add(FrameKind.PROGRESS, body, epoch=1, sequence=progress.k, cause=int(progress.applied))


@pytest.mark.parametrize("is_equal", [True, False])
def test_a_digest_that_arrives_later_counts_as_if_it_had_been_computed_at_once(is_equal: bool) -> None:
    log, at_once, later = Log(), make(progress_bytes=200), make(progress_bytes=200, replica=1)
    copies = Later()
    assert later.copy_with(copies)
    for number in range(8):
        log.put(number, "x")
        log.feed(at_once)
        log.feed(later)
    told = at_once.progress()
    assert told is not None
    assert (later.progress(), copies.positions[-1]) == (None, told.applied)
    report(log, told, told.digest + (not is_equal))
    log.put(9, "x")
    log.feed(later)
    assert later.divergence is None, "its own digest is still unknown"
    assert later.arrived(told.applied, told.digest) == told
    assert later.progress() is None, "the log has it already"
    if is_equal:
        assert later.divergence is None
    else:
        assert later.reports()[0].what is Diverged.DIGEST
    assert later.arrived(told.applied, told.digest) is None


def test_progress_after_a_silence_is_told_only_if_it_is_news() -> None:
    log, at_once, later = Log(), make(), make()
    copies = Later()
    later.copy_with(copies)
    log.put(1, "x")
    log.feed(at_once)
    log.feed(later)
    told = at_once.measure()
    assert later.progress(now=True) is None
    later.arrived(told.applied, told.digest)
    assert later.progress() == told
    report(log, told, told.digest)
    log.feed(later)
    assert later.progress(now=True) is None
    later.arrived(later.position, told.digest)
    assert later.progress() is None, "the log is longer, and nothing else has changed"


def test_a_digest_that_was_not_computed_is_not_waited_for() -> None:
    log, kernel = Log(), make(progress_bytes=200)
    copies = Later()
    kernel.copy_with(copies)
    for number in range(8):
        log.put(number, "x")
    log.feed(kernel)
    for position in copies.positions:
        assert kernel.arrived(position, None) is None
    assert kernel.progress() is None
    marked = kernel.expect_mark()
    assert marked is not None and marked.applied == kernel.position
    found = kernel.arrived(kernel.position, 7)
    assert found is not None and found.digest == 7
    assert kernel.progress() is None, "progress at a marker is reported by the caller"


def test_a_digest_that_is_omitted_does_not_replace_that_of_a_marker_at_the_same_position() -> None:
    log, kernel = Log(), make()
    copies = Later("omitted")
    kernel.copy_with(copies)
    log.put(1, "x")
    log.feed(kernel)
    marked = kernel.expect_mark()
    assert kernel.progress(now=True) is None
    assert marked is not None and copies.positions == [marked.applied]
    found = kernel.arrived(marked.applied, 7)
    assert found is not None and found.digest == 7
    assert kernel.arrived(marked.applied, 7) is None, "nothing else is expected there"


def test_a_copy_computes_the_digest_of_the_moment_it_was_made() -> None:
    log, kernel, other = Log(), make(progress_bytes=200), make(progress_bytes=200)
    copies = ProcessCopies()
    kernel.copy_with(copies)
    for number in range(8):
        log.put(number, "x" * 20)
    log.feed(other)
    log.feed(kernel)
    found = [kernel.arrived(outcome.position, outcome.digest) for outcome in copies.wait()]
    digests = {progress.applied: progress.digest for progress in found if progress is not None}
    (position,) = digests
    single = make(progress_bytes=200)
    log.add(FrameKind.PROGRESS, struct.pack("<Q", digests[position]), epoch=1, sequence=0, cause=position)
    for item in log.inputs:
        if item[0] < position:
            single.apply([item], Position(item[1]))
    assert single.measure().digest == digests[position]
    # Encoding takes less than a millisecond, so no more copies are made.
    assert not copies.is_worth_it
    assert copies.begin(9) == "here"


@pytest.mark.parametrize("grows_before_the_outcome", [False, True])
def test_a_state_that_was_small_at_its_last_digest_is_encoded_in_a_copy_once_the_process_has_grown(
    grows_before_the_outcome: bool,
) -> None:
    log, kernel, copies = Log(), make(progress_bytes=200), ProcessCopies()
    kernel.copy_with(copies)
    with mmap.mmap(-1, 8 << 20) as memory:
        assert copies.run(1, lambda _: None)
        if not grows_before_the_outcome:
            copies.wait()
            assert not copies.is_worth_it
        while memory.tell() < len(memory):
            memory.write(b"x" * mmap.PAGESIZE)
        copies.wait()
        for number in range(8):
            log.put(number, "x" * 20)
        log.feed(kernel)
        (outcome,) = copies.wait()
        assert outcome.digest is not None


@pytest.fixture
def copies() -> Iterator[ProcessCopies]:
    """Return copies that are ended with the test."""
    copies = ProcessCopies()
    yield copies
    copies.wait()


def test_a_copy_reports_its_peak_of_memory_as_a_share_of_that_of_the_process(copies: ProcessCopies) -> None:
    resident = int(Path("/proc/self/statm").read_text().split()[1]) * mmap.PAGESIZE
    assert copies.run(1, lambda _: None) and copies.run(2, lambda _: len(b"x" * (resident // 8)))
    idle, busy = (outcome.memory_share for outcome in copies.wait())
    assert idle > 0 and 0.1 < busy - idle < 0.3


def test_a_copy_holds_no_descriptor_of_the_replica(copies: ProcessCopies, tmp_path: Path) -> None:
    gate = tmp_path / "gate"
    os.mkfifo(gate)

    def wait(_: CopyOutcome) -> None:
        gate.read_bytes()

    one, other = socket.socketpair()
    with one:
        assert copies.run(5, wait)
        other.close()
        one.settimeout(20)
        assert one.recv(1) == b"", "the connection ends although the copy is running"
        assert copies.turn() == []
        gate.write_bytes(b"")
    assert [outcome.error for outcome in copies.wait()] == [""]


def test_digests_of_regular_progress_are_omitted_while_there_is_a_copy(
    copies: ProcessCopies, tmp_path: Path
) -> None:
    gate = tmp_path / "gate"
    os.mkfifo(gate)
    copies.run(5, lambda _: gate.read_bytes())
    assert copies.begin(8) == "omitted"
    assert copies.turn() == []
    gate.write_bytes(b"")
    copies.wait()


def refuse() -> None:
    raise MisuseError("it cannot be saved", path="Store.x")


def fill() -> None:
    raise StorageError("the disk is full")


@pytest.mark.parametrize(
    ("work", "field", "why"),
    [
        (refuse, "refused", "it cannot be saved"),
        (fill, "unwritable", "the disk is full"),
        (lambda: 1 / 0, "error", "ZeroDivisionError"),
        (lambda: os.kill(os.getpid(), signal.SIGKILL), "error", "signal 9"),
        (lambda: os._exit(3), "error", "exit code 3"),
    ],
)
def test_a_copy_that_fails_says_why(
    copies: ProcessCopies, work: Callable[[], object], field: str, why: str
) -> None:
    copies.run(5, lambda _: work())
    (outcome,) = copies.wait()
    assert outcome.position == 5 and outcome.is_final
    assert why in getattr(outcome, field)
