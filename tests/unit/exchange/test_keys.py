"""Commands with keys: each key of an account has one decision, whatever is repeated, by any client, in any order.

Input: repeated commands with keys; risk and matching run as two services on an in-memory log. One test uses a faulty
risk that forgets keys, which the audit's independent ledger must detect.
"""

from collections.abc import Sequence

import pytest
from exchange.ledger import Ledger
from exchange.matching import Matching
from exchange.messages import (
    CASH,
    CancelOrder,
    Command,
    Deposit,
    Kind,
    NewOrder,
    OpenInstrument,
    Rejected,
    Repeated,
    ReplaceOrder,
    Request,
    Side,
)
from exchange.risk import Risk
from sequencer.state_machine import Context
from sequencer.testing import MemoryLog
from sequencer.testing._frames import LoggedFrame
from sequencer.types import FrameKind
from support.expected import expect

RISK, MATCHING = 5, 6


class ForgetfulRisk(Risk, name="Risk"):
    """Faulty version: decides every copy of a command."""

    def _decides(self, account: int, key: int, request: Request, ctx: Context) -> bool:
        return True


def new(key: int, *, account: int = 1, quantity: int = 1, price: int = 100) -> NewOrder:
    return NewOrder(account, key, 1, Side.BUY, Kind.LIMIT, quantity, price, key)


def run(commands: Sequence[Command], risk: type[Risk] = Risk) -> list[LoggedFrame]:
    log = MemoryLog()
    log.start(risk, service=RISK)
    log.start(Matching, service=MATCHING)
    for command in (
        OpenInstrument(1, "ABC", 100),
        Deposit(1, CASH, 10_000),
        Deposit(2, CASH, 10_000),
        *commands,
    ):
        log.publish(command)
    return log.frames


def said(frames: Sequence[LoggedFrame]) -> list[str]:
    """Return the class names of risk's replies to the accounts' commands."""
    events = [frame.message for frame in frames if frame.kind is FrameKind.OUTPUT and frame.source == RISK]
    return [type(event).__name__ for event in events][3:]


def judge(frames: Sequence[LoggedFrame]) -> Ledger:
    ledger = Ledger()
    for frame in frames:
        if frame.kind is FrameKind.MESSAGE and isinstance(frame.message, Command):
            ledger.take_command(frame.position, frame.source, frame.message)
        elif frame.kind is FrameKind.OUTPUT:
            take = ledger.take_risk if frame.source == RISK else ledger.take_matching
            take(frame.position, frame.cause, frame.message)
    ledger.close()
    return ledger


ACCEPTED, REJECTED, REPEATED = "OrderAccepted", "Rejected", "Repeated"

TABLE: dict[str, tuple[list[Command], list[str]]] = {
    "once": ([new(1)], [ACCEPTED]),
    "an order twice": ([new(1), new(1)], [ACCEPTED, REPEATED]),
    "again after others": ([new(1), new(2), new(1)], [ACCEPTED, ACCEPTED, REPEATED]),
    "a lower key that was passed over": ([new(5), new(3)], [ACCEPTED, REPEATED]),
    "a copy that says something else": ([new(1), new(1, quantity=2)], [ACCEPTED, REPEATED]),
    "a refusal, then money, then the copy": (
        [new(1, quantity=200), Deposit(1, CASH, 50_000), new(1, quantity=200)],
        [REJECTED, "Deposited", REPEATED],
    ),
    "keys of two accounts": ([new(1), new(1, account=2)], [ACCEPTED, ACCEPTED]),
    "an account that there is not yet": (
        [new(1, account=3), Deposit(3, CASH, 1_000), new(1, account=3)],
        [REJECTED, "Deposited", REPEATED],
    ),
    "a cancel twice": (
        [new(1), CancelOrder(1, 1, 2), CancelOrder(1, 1, 2)],
        [ACCEPTED, "CancelAccepted", REPEATED],
    ),
    "a cancel of nothing twice": ([CancelOrder(1, 9, 2), CancelOrder(1, 9, 2)], [REJECTED, REPEATED]),
    "a replace that comes again after the next one": (
        [new(1), ReplaceOrder(1, 1, 3, 100, 2), ReplaceOrder(1, 1, 5, 99, 3), ReplaceOrder(1, 1, 3, 100, 2)],
        [ACCEPTED, "ReplaceAccepted", "ReplaceAccepted", REPEATED],
    ),
    "an order with the key of a cancel": ([CancelOrder(1, 9, 2), new(2)], [REJECTED, REPEATED]),
    "without keys, as before": (
        [NewOrder(1, 1, 1, Side.BUY, Kind.LIMIT, 1, 100), CancelOrder(1, 1), CancelOrder(1, 1)],
        [ACCEPTED, "CancelAccepted", REJECTED],
    ),
}


@pytest.mark.parametrize(("commands", "expected"), TABLE.values(), ids=TABLE)
def test_each_key_is_decided_once(commands: list[Command], expected: list[str]) -> None:
    frames = run(commands)
    assert said(frames) == expected
    assert not judge(frames).faults


def test_what_is_refused_says_why_with_a_key_as_without() -> None:
    with_key = [it.message for it in run([new(1, quantity=200)]) if isinstance(it.message, Rejected)]
    without = [
        it.message
        for it in run([NewOrder(1, 1, 1, Side.BUY, Kind.LIMIT, 200, 100)])
        if isinstance(it.message, Rejected)
    ]
    assert with_key == without != []


@pytest.mark.parametrize(
    "commands",
    [
        [new(1, quantity=200), Deposit(1, CASH, 50_000), new(1, quantity=200)],
        [new(1), CancelOrder(1, 1, 2), CancelOrder(1, 1, 2)],
        [new(1), ReplaceOrder(1, 1, 3, 100, 2), ReplaceOrder(1, 1, 3, 100, 2)],
    ],
)
def test_a_risk_that_forgets_keys_is_found_out(commands: list[Command]) -> None:
    ledger = judge(run(commands, ForgetfulRisk))
    expect(ledger.faults[0])


def test_a_repeat_that_is_none_is_found_out() -> None:
    frames = run([new(1)])
    ledger = Ledger()
    command = next(frame for frame in frames if isinstance(frame.message, NewOrder))
    ledger.take_command(command.position, command.source, new(1))
    ledger.take_risk(command.position + 8, command.position, Repeated(1, 1, Request.NEW_ORDER))
    expect(ledger.faults[0])
