"""A replica with slow handlers takes the log in slices, and sends its outputs between them."""

import random

import pytest
from sequencer._native import encode_frame
from sequencer._records._log_piece import LogPiece, piece_at
from sequencer.client.refusals import ended_error
from sequencer.service import _unread_parts
from sequencer.service._unread_parts import UnreadParts
from sequencer.types import FrameKind
from support.machines.bank import Bank, Till


def test_an_overloaded_replica_answers_after_each_short_turn(tmp_path, monkeypatch):
    bank = Bank(tmp_path)
    bank.frames_per_event = 1000
    with bank.replica(Till, 1) as host:
        bank.deposit(1)
        bank.run(host)
        for _ in range(400):
            bank.deposit(1)
        clock, stepped = host.environment.clock, host.environment.clock.monotonic
        monkeypatch.setattr(clock, "monotonic", lambda: stepped() + 0.05 * host.kernel.messages)
        handled = []
        while host.kernel.messages <= 400:
            before = host.kernel.messages
            host.turn()
            handled.append(host.kernel.messages - before)
            assert host.outputs >= host.kernel.messages
    _, *later = filter(None, handled)
    assert max(later) <= 6


@pytest.mark.parametrize("seed", range(20))
def test_the_slices_are_the_parts_in_their_order(seed):
    rng, unread, log, starts = random.Random(seed), UnreadParts(), b"", set()  # noqa: S311
    for _ in range(10):
        at = len(log)
        for _ in range(rng.randrange(30)):
            starts.add(len(log))
            log += encode_frame(FrameKind.MESSAGE, bytes(rng.randrange(300)), at=len(log), term=1)
        unread.add(piece_at(at, 1, log[at:]), len(log))
    unread.add_end(ended_error(0, "trimmed", len(log)))
    read = b""
    while isinstance(part := unread.take()[0], LogPiece):
        assert part.at == len(read)
        assert not part.frames or part.at in starts
        read += part.frames
        unread.note(len(part.frames), rng.choice((0, 0.001, 5)))
    assert (read, bool(unread)) == (log, False)


def test_a_cheap_log_is_soon_taken_whole_and_one_costly_slice_ends_that():
    unread, frame = UnreadParts(), encode_frame(FrameKind.MESSAGE, bytes(16), at=0, term=1)
    unread.add(piece_at(0, 1, frame * 4096), 0)
    sizes = []
    while unread:
        sizes.append(len(unread.take()[0].frames))
        unread.note(sizes[-1], 1e-6)
    assert len(sizes) < 8
    unread.note(64, 0.5)
    unread.add(piece_at(0, 1, frame * 4096), 0)
    assert unread.take()[0].frames == frame


def test_memory_is_bounded_because_a_full_queue_is_due(monkeypatch):
    monkeypatch.setattr(_unread_parts, "_BYTES_MAX", 100)
    unread, frame = UnreadParts(), encode_frame(FrameKind.MESSAGE, bytes(16), at=0, term=1)
    unread.add(piece_at(0, 1, frame), 0)
    assert (unread.is_due(0), unread.is_due(1)) == (True, False)
    unread.add(piece_at(64, 1, frame), 0)
    assert unread.is_due(1)
