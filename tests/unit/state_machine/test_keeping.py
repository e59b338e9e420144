"""Snapshots and the outbox of a kernel: saved state, sent outputs and reported progress.

Input: handwritten inputs. Checked: the state after a restore, rejected bytes, repeated outputs, and divergences.
"""

import hashlib
import struct
from collections import deque

import msgspec
import pytest
from sequencer.errors import CorruptionError, RejectedError, UnsupportedError
from sequencer.state_machine import (
    Context,
    Diverged,
    Input,
    Kernel,
    MisuseError,
    StateMachine,
    handles,
    message,
    on_timer,
)
from sequencer.types import FrameKind, Position
from support.expected import expect_error

SERVICE = 4


@message(schema=1)
class Put(msgspec.Struct, frozen=True):
    key: int
    value: str


@message(schema=2)
class Was(msgspec.Struct, frozen=True):
    value: str


class Level(msgspec.Struct):
    names: list[str]


class Store(StateMachine):
    levels: dict[int, Level]
    queue: deque[Level]
    keys: set[int]
    pairs: dict[tuple[int, str], float]

    def __init__(self) -> None:
        self.levels = {}
        self.queue = deque()
        self.keys = set()
        self.pairs = {}
        self.last = ""

    @handles(Put)
    def put(self, put: Put, ctx: Context) -> None:
        self.levels.setdefault(put.key, Level([])).names.append(put.value)
        self.queue.append(Level([put.value]))
        self.keys.add(put.key)
        self.pairs[put.key, put.value] = ctx.random.random()
        ctx.emit(Was(self.last))
        self.last = put.value
        ctx.schedule("later", at=ctx.time_ns + 1_000, payload=Put(put.key, "later"))

    @on_timer("later")
    def later(self, put: Put, ctx: Context) -> None:
        ctx.emit(Was(put.value))


class Log:
    """A sequence of inputs without gaps."""

    def __init__(self) -> None:
        self.end = 0
        self.inputs: list[Input] = []
        self.time_ns = 10
        body = struct.pack("<QQQHHI", 1, 0, 0, 1, 1, 0) + b"s"
        self.add(FrameKind.SERVICE_REGISTRATION, body)

    def add(
        self,
        kind: FrameKind,
        payload: bytes = b"",
        *,
        source: int = SERVICE,
        epoch: int = 0,
        sequence: int = 0,
        schema: int = 0,
        cause: int = 0,
    ) -> int:
        at = self.end
        self.end += 48 + -(-len(payload) // 8) * 8
        version = int(schema > 0)
        item = (
            at,
            self.end,
            self.time_ns,
            int(kind),
            source,
            epoch,
            sequence,
            schema,
            version,
            cause,
            payload,
        )
        self.inputs.append(item)
        return at

    def put(self, key: int, value: str) -> int:
        payload = msgspec.msgpack.encode(Put(key, value))
        return self.add(FrameKind.MESSAGE, payload, source=100, epoch=1, schema=1)

    def feed(self, kernel: Kernel) -> None:
        kernel.apply([item for item in self.inputs if item[0] >= kernel.position], Position(self.end))


def make(version: int = 1, progress_bytes: int = 0, replica: int = 0) -> Kernel:
    return Kernel([Store], service=SERVICE, version=version, progress_bytes=progress_bytes, replica=replica)


def three_puts() -> tuple[Log, Kernel]:
    log, kernel = Log(), make()
    for number in range(3):
        log.put(number, f"value {number}")
    log.feed(kernel)
    return log, kernel


def test_everything_comes_back_as_it_was() -> None:
    _, kernel = three_puts()
    restored = Kernel.restore(kernel.snapshot(), [Store], service=SERVICE, version=1)
    assert vars(restored.machine(Store)) == vars(kernel.machine(Store))
    assert restored.measure() == kernel.measure()
    assert (restored.position, restored.time_ns) == (kernel.position, kernel.time_ns)
    assert restored.outputs(1 << 20) == kernel.outputs(1 << 20)
    assert restored.snapshot() == kernel.snapshot()


@pytest.mark.parametrize("at", [0, 8, 12, 20, 60, -1])
def test_a_flipped_bit_is_found(at: int) -> None:
    snapshot = bytearray(three_puts()[1].snapshot())
    snapshot[at] ^= 4
    with pytest.raises((CorruptionError, UnsupportedError)):
        Kernel.restore(bytes(snapshot), [Store], service=SERVICE, version=1)


@pytest.mark.parametrize("size", [0, 7, 51, 52, 90])
def test_a_piece_is_no_snapshot(size: int) -> None:
    snapshot = three_puts()[1].snapshot()
    with pytest.raises(CorruptionError):
        Kernel.restore(snapshot[:size], [Store], service=SERVICE, version=1)


def test_a_snapshot_of_the_format_before_is_read() -> None:
    snapshot = three_puts()[1].snapshot()
    *kept, reported, _exact, _versions = msgspec.msgpack.decode(snapshot[52:])
    assert reported == []
    body = msgspec.msgpack.encode(kept)
    digest = hashlib.blake2b(body, digest_size=32).digest()
    before = struct.pack("<8sIQ32s", b"seqstate", 1, len(body), digest) + body
    assert Kernel.restore(before, [Store], service=SERVICE, version=1).snapshot() == snapshot


def test_a_snapshot_of_another_service_is_refused() -> None:
    with expect_error(RejectedError, numbers=True):
        Kernel.restore(three_puts()[1].snapshot(), [Store], service=5, version=1)


def test_another_version_may_begin_from_a_snapshot_before_its_own_epoch() -> None:
    log, kernel = three_puts()
    other = Kernel.restore(kernel.snapshot(), [Store], service=SERVICE, version=2)
    assert (other.outbox_len, kernel.outbox_len) == (0, 3)
    log.add(FrameKind.PROMOTE, struct.pack("<QQ", 2, 0), epoch=2)
    log.put(9, "x")
    for it in (kernel, other):
        log.feed(it)
    assert (other.outbox_len, kernel.outbox_len) == (1, 4)
    with expect_error(RejectedError):
        Kernel.restore(kernel.snapshot(), [Store], service=SERVICE, version=2)


class Retyped(Store, name="Store"):
    levels: dict[int, list[int]]


class Smaller(StateMachine, name="Store"):
    levels: dict[int, Level]
    fresh: int

    def __init__(self) -> None:
        self.levels = {}
        self.fresh = 7

    @on_timer("later")
    def later(self, put: Put, ctx: Context) -> None: ...


def test_state_of_another_type_is_refused_and_so_is_what_the_code_lacks() -> None:
    snapshot = three_puts()[1].snapshot()
    with expect_error(MisuseError):
        Kernel.restore(snapshot, [Retyped], service=SERVICE, version=1)
    with expect_error(MisuseError):
        Kernel.restore(snapshot, [Smaller], service=SERVICE, version=1)


class Hooked(StateMachine):
    def __init__(self) -> None:
        self.index = {1: object()}
        self.numbers = [1, 2]

    def snapshot(self) -> tuple[int, list[int]]:
        return len(self.index), self.numbers

    def restore(self, saved: tuple[int, list[int]]) -> None:
        self.numbers = saved[1]


def test_a_machine_may_keep_its_state_by_itself() -> None:
    kernel = Kernel([Hooked], service=SERVICE, version=1)
    kernel.machine(Hooked).numbers.append(3)
    restored = Kernel.restore(kernel.snapshot(), [Hooked], service=SERVICE, version=1)
    assert restored.machine(Hooked).numbers == [1, 2, 3]


class TestOutbox:
    def test_it_hands_out_in_pieces_and_again_after_a_rewind(self) -> None:
        _, kernel = three_puts()
        first = kernel.outputs(1)
        assert first is not None
        assert (first.epoch, first.first_k, len(first.records), first.end_at) == (1, 1, 1, None)
        rest = kernel.outputs(1 << 20)
        assert rest is not None
        assert (rest.first_k, len(rest.records)) == (2, 2)
        assert kernel.outputs(1 << 20) is None
        assert (kernel.outbox_len, kernel.unsent_len) == (3, 0)
        kernel.rewind_to(1, 2)
        assert kernel.outputs(1 << 20) == rest
        kernel.rewind()
        assert kernel.unsent_len == 3

    def test_what_is_read_in_the_log_is_not_sent_any_more(self) -> None:
        log, kernel = three_puts()
        batch = kernel.outputs(1 << 20)
        assert batch is not None
        for k, (schema, _, cause, payload) in enumerate(batch.records[:2], 1):
            log.add(FrameKind.OUTPUT, payload, epoch=1, sequence=k, schema=schema, cause=cause)
        log.feed(kernel)
        assert (kernel.outbox_len, kernel.admitted, kernel.divergence) == (1, (1, 2), None)
        kernel.rewind()
        again = kernel.outputs(1 << 20)
        assert again is not None
        assert (again.first_k, again.records) == (3, batch.records[2:])

    def test_outputs_of_the_next_epoch_wait_for_the_end_of_the_one_before(self) -> None:
        log, kernel = three_puts()
        switch = log.add(FrameKind.PROMOTE, struct.pack("<QQ", 1, 0), epoch=2)
        log.put(8, "x")
        log.feed(kernel)
        batch = kernel.outputs(1 << 20)
        assert batch is not None
        assert (batch.epoch, len(batch.records), batch.end_at) == (1, 3, switch)
        assert kernel.outputs(1 << 20) is None
        for k, (schema, _, cause, payload) in enumerate(batch.records, 1):
            log.add(FrameKind.OUTPUT, payload, epoch=1, sequence=k, schema=schema, cause=cause)
        log.add(FrameKind.OUTPUT_END, epoch=1, sequence=4, cause=switch)
        log.feed(kernel)
        batch = kernel.outputs(1 << 20)
        assert batch is not None
        assert (batch.epoch, batch.first_k, len(batch.records), kernel.divergence) == (2, 1, 1, None)

    def test_a_version_that_does_not_answer_sends_nothing(self) -> None:
        log, kernel = Log(), make(version=2)
        log.put(1, "x")
        log.feed(kernel)
        assert (kernel.outputs(1 << 20), kernel.outbox_len, kernel.is_in_charge) == (None, 0, False)


class TestDivergence:
    def test_another_output_in_the_log_is_one_and_ends_the_sending(self) -> None:
        log, kernel = three_puts()
        log.add(FrameKind.OUTPUT, b"\x81", epoch=1, sequence=1, schema=2, cause=log.inputs[1][0])
        log.feed(kernel)
        (report,) = kernel.reports()
        assert (report.epoch, report.k, report.what) == (1, 1, Diverged.OUTPUT)
        assert report.expected != report.actual
        assert kernel.reports() == [] and kernel.divergence == report
        assert kernel.outputs(1 << 20) is None
        log.add(FrameKind.OUTPUT, b"\x81", epoch=1, sequence=2, schema=2, cause=log.inputs[1][0])
        log.feed(kernel)
        assert (kernel.following, kernel.reports()) == (1, [])

    @pytest.mark.parametrize("read", [(2,), (1, 3), (1, 1), (1, 2, 2), (1, 2, 1)])
    def test_a_gap_or_a_repeat_in_the_log_is_one_however_it_is_cut(self, read: tuple[int, ...]) -> None:
        for cuts in (range(len(read)), [len(read) - 1]):
            log, kernel = three_puts()
            batch = kernel.outputs(1 << 20)
            assert batch is not None
            for index, k in enumerate(read):
                schema, _, cause, payload = batch.records[k - 1]
                log.add(FrameKind.OUTPUT, payload, epoch=1, sequence=k, schema=schema, cause=cause)
                if index in cuts:
                    assert kernel.divergence is None
                    log.feed(kernel)
            report = kernel.divergence
            assert report is not None
            assert (report.k, report.what) == (read[-1], Diverged.OUTPUT)

    def test_an_end_in_front_of_an_output_is_one(self) -> None:
        log, kernel = three_puts()
        at = log.add(FrameKind.PROMOTE, struct.pack("<QQ", 2, 0), epoch=2)
        log.add(FrameKind.OUTPUT_END, b"", epoch=1, sequence=4, cause=at)
        log.feed(kernel)
        assert kernel.divergence is not None

    def test_an_output_that_nobody_computed_is_one(self) -> None:
        log, kernel = Log(), make()
        log.add(FrameKind.OUTPUT, b"\x81", epoch=1, sequence=1, schema=2)
        log.feed(kernel)
        assert kernel.reports()[0].expected == 0

    def test_replicas_take_progress_at_the_same_places_and_compare_it(self) -> None:
        log, kernel, other = Log(), make(progress_bytes=200), make(progress_bytes=200, replica=1)
        for number in range(8):
            log.put(number, "x")
            log.feed(kernel)
        log.feed(other)
        told = kernel.progress()
        assert told is not None
        assert told == other.progress()
        assert kernel.progress() is None
        for digest in (told.digest, told.digest + 1):
            payload = struct.pack("<Q", digest)
            log.add(FrameKind.PROGRESS, payload, epoch=1, sequence=told.k, cause=int(told.applied))
            log.feed(other)
            assert (other.divergence is None) == (digest == told.digest)
        assert other.reports()[0].what is Diverged.DIGEST

    def test_what_is_marked_is_told_even_if_it_is_no_news_and_compared(self) -> None:
        log, kernel = three_puts()
        told = kernel.progress(now=True)
        assert told is not None
        log.add(FrameKind.PROGRESS, struct.pack("<Q", told.digest), epoch=1, sequence=3, cause=told.applied)
        log.feed(kernel)
        assert kernel.progress(now=True) is None
        marked = kernel.mark()
        assert (marked.k, marked.digest) == (told.k, told.digest)
        assert marked.applied == kernel.position > told.applied
        # Progress at a marker is reported by the caller of `mark`, and not repeated here.
        assert kernel.progress() is None
        for digest in (marked.digest, marked.digest + 1):
            payload = struct.pack("<Q", digest)
            log.add(FrameKind.PROGRESS, payload, epoch=1, sequence=3, cause=marked.applied)
            log.feed(kernel)
            assert (kernel.divergence is None) == (digest == marked.digest)
        assert kernel.reports()[0].cause == marked.applied

    def test_what_another_version_marks_is_not_told(self) -> None:
        log, kernel = Log(), make(version=2)
        log.put(1, "x")
        log.feed(kernel)
        assert kernel.mark().applied == kernel.position
        assert kernel.progress() is None

    def test_reports_of_others_are_known(self) -> None:
        log, kernel = Log(), make()
        body = struct.pack("<IB3xQQ", 7, 1, 5, 6)
        log.add(FrameKind.DIVERGENCE_REPORT, body, epoch=1, sequence=3, cause=8)
        log.feed(kernel)
        assert kernel.reported[7].expected == 5
        restored = Kernel.restore(kernel.snapshot(), [Store], service=SERVICE, version=1)
        assert restored.reported == kernel.reported
        log.add(FrameKind.PROMOTE, struct.pack("<QQ", 1, 0), epoch=2)
        log.put(1, "x")
        log.feed(restored)
        assert restored.reported == {}


def test_progress_of_an_idle_replica_is_told_once() -> None:
    log, kernel = three_puts()
    told = kernel.progress(now=True)
    assert told is not None and kernel.progress(now=True) is None
    log.add(FrameKind.PROGRESS, struct.pack("<Q", told.digest), epoch=1, sequence=3, cause=int(told.applied))
    log.feed(kernel)
    assert kernel.progress(now=True) is None, "a progress frame is no news"
    log.put(7, "x")
    log.feed(kernel)
    assert kernel.progress(now=True) is not None


def test_the_log_does_not_go_back() -> None:
    log, kernel = three_puts()
    before = kernel.measure()
    with expect_error(ValueError):
        kernel.apply([], Position(0))
    again, end = log.inputs[-1:], Position(log.end + 64)
    with expect_error(ValueError):
        kernel.apply(again, end, struct.pack("<QQ", again[0][0], log.time_ns))
    assert kernel.measure() == before
