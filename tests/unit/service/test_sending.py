"""When outputs are sent, and when they are repeated, with a fake kernel, a fake native client and given times."""

from typing import Any, cast

import pytest
from sequencer.errors import RejectedError
from sequencer.service._output_sender import RETRY_S_MAX, RETRY_S_MIN, OutputSender
from support.fakes.replica_parts import FakeKernel, FakeNative

RESEND_S = 1.0


def make() -> tuple[OutputSender, FakeKernel, FakeNative]:
    kernel, native = FakeKernel(), FakeNative()
    return OutputSender(cast(Any, native), cast(Any, kernel), resend_s=RESEND_S), kernel, native


def refuse(sending: OutputSender, kind: str, now_s: float, *, is_retryable: bool = False) -> Exception | None:
    return sending.on_refused((kind, "a sentence", is_retryable, b"{}"), now_s)


def test_what_is_new_goes_in_once() -> None:
    sending, kernel, native = make()
    kernel.emitted = 25
    assert sending.turn(0.0) == 25
    assert sending.turn(0.5) == 0
    kernel.emitted = 26
    assert sending.turn(0.6) == 1
    assert native.sent == [(1, k) for k in range(1, 27)]
    assert native.rewinds == 0


def test_what_the_client_did_not_take_is_handed_out_again() -> None:
    sending, kernel, native = make()
    kernel.emitted, native.takes = 5, 3
    assert sending.turn(0.0) == 3
    native.takes = 1000
    assert sending.turn(0.1) == 2
    assert native.sent == [(1, k) for k in range(1, 6)]
    native.output_room = 0
    kernel.emitted = 9
    assert sending.turn(0.2) == 0


def test_a_new_leader_is_sent_everything() -> None:
    sending, kernel, native = make()
    kernel.emitted = 3
    sending.turn(0.0)
    kernel.seen = 1
    sending.on_wanted(0.5)
    assert sending.turn(0.5) == 2
    assert native.sent[3:] == [(1, 2), (1, 3)]
    assert (native.rewinds, sending.resends) == (0, 0)


def test_outputs_go_in_again_when_nothing_moves_and_only_then() -> None:
    sending, kernel, native = make()
    sending.turn(50.0)
    assert sending.due_s(50.0) is None
    kernel.emitted = 4
    assert sending.turn(100.0) == 4
    assert sending.due_s(100.25) == 0.75
    kernel.seen = 2
    assert sending.turn(100.9) == 0
    assert sending.due_s(100.9) == RESEND_S
    assert sending.turn(101.8) == 0
    assert sending.turn(101.9) == 2
    assert (native.sent[4:], native.rewinds, sending.resends) == ([(1, 3), (1, 4)], 1, 1)
    kernel.seen = 4
    sending.turn(102.0)
    assert sending.due_s(102.0) is None


def test_after_a_refusal_the_wait_doubles_until_something_moves() -> None:
    sending, kernel, native = make()
    kernel.emitted = 2
    now_s, waits = 0.0, []
    sending.turn(now_s)
    for _ in range(10):
        assert refuse(sending, "output_gap", now_s) is None
        assert sending.turn(now_s) == 0, "nothing goes in before the rewind"
        due_s = sending.due_s(now_s)
        assert due_s is not None
        waits.append(due_s)
        now_s += due_s
        assert sending.turn(now_s) == 2
    assert waits == sorted(waits)
    assert (waits[0], waits[-1]) == (RETRY_S_MIN, RETRY_S_MAX)
    assert native.rewinds == 10
    refuse(sending, "epoch_not_open", now_s)
    kernel.seen = 1
    assert sending.turn(now_s) == 1, "what moved may be what was missing"
    refuse(sending, "output_gap", now_s)
    assert sending.due_s(now_s) == pytest.approx(RETRY_S_MIN)
    assert sending.refusals == {"output_gap": 11, "epoch_not_open": 1}


def test_what_can_never_be_admitted_is_an_error() -> None:
    sending, _, _ = make()
    assert refuse(sending, "log_full", 0.0, is_retryable=True) is None
    error = refuse(sending, "not_owner", 0.0)
    assert isinstance(error, RejectedError)
    assert error.kind == "not_owner"


def test_a_kernel_that_was_restored_sends_from_its_first() -> None:
    sending, kernel, native = make()
    kernel.emitted = 3
    sending.turn(0.0)
    other = FakeKernel()
    other.emitted, other.seen = 4, 2
    sending.replace(cast(Any, other))
    assert sending.turn(0.1) == 2
    assert native.sent[3:] == [(1, 3), (1, 4)]
    assert native.rewinds == 1
