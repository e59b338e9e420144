"""Rules for the log after payers, replicas and gateways of two builds have used it.

1. Each acknowledged payment is in the log once, at the acknowledged position; a refused one is not in the log.
2. The payments of an account are numbered 1, 2, 3, ... in log order, and so are the messages of a session.
3. Each payment has one reply, with the balance computed from the log; each reminder of a timer occurs once.
4. In each epoch, the outputs of the service are numbered without a gap, and each follows its cause.
5. No replica has reported a divergence.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path

import msgspec
from released.bank import PAID, PAY, REFUSED, REMIND_EVERY, REMINDER, Balance, Paid, Pay, Refused, Reminder
from released.mixed_cluster import SERVICE
from released.payers import PayerRecord
from sequencer import _native
from sequencer._native import Frame
from sequencer.replay import RecordedLog
from sequencer.types import FrameKind, Position, Term, service_id
from support.processes.audit import UNTOLD_POSITION


def check_log(
    log: bytes, payers: Iterable[PayerRecord] = (), *, reminded: bool = True, may_differ: bool = False
) -> list[Frame]:
    """Check a whole committed log against these rules.

    Args:
        payers: Records of the payers; all of them have finished.
        reminded: Whether all timers have fired.
        may_differ: Whether to skip rule 5.

    Returns:
        The frames of the log.
    """
    frames = _native.decode_frames(log, at=Position(0), previous_term=Term(0))
    payments = {
        frame.at: msgspec.msgpack.decode(frame.payload, type=Pay)
        for frame in frames
        if frame.kind == FrameKind.MESSAGE and frame.schema_id == PAY
    }
    check_order(frames, payments)
    balances = check_answers(frames, payments, reminded=reminded)
    for payer in payers:
        check_promises(payer, payments, balances)
    assert may_differ or not [frame.at for frame in frames if frame.kind == FrameKind.DIVERGENCE_REPORT]
    return frames


def read_outputs(data: Path) -> list[Frame]:
    """Return the outputs and the ends of epochs in the data directory of a member whose log is not trimmed."""
    parts = RecordedLog(data, stores=()).stream(Position(0))
    kinds = {FrameKind.OUTPUT, FrameKind.OUTPUT_END}
    return [frame for part in parts for frame in part.decode() if frame.kind in kinds]


def check_order(frames: Iterable[Frame], payments: Mapping[Position, Pay]) -> None:
    """Check rule 2."""
    numbers: Counter[str] = Counter()
    for at, pay in payments.items():
        numbers[pay.account] += 1
        assert pay.number == numbers[pay.account], f"payment {pay} at {at} is out of order, or a repeat"
    sequences: Counter[int] = Counter()
    for frame in frames:
        if frame.kind in {FrameKind.MESSAGE, FrameKind.SEQUENCED_QUERY}:
            sequences[frame.source_id] += 1
            assert frame.source_sequence == sequences[frame.source_id], f"the sequence at {frame.at}"


def check_answers(
    frames: Iterable[Frame], payments: Mapping[Position, Pay], *, reminded: bool
) -> dict[str, list[Balance]]:
    """Check rules 3 and 4; return the balances of each account: the initial one, then one per payment."""
    balances: defaultdict[str, list[Balance]] = defaultdict(lambda: [Balance(0, 0)])
    answered: dict[Position, Paid | Refused] = {}
    reminders: list[tuple[str, int]] = []
    numbers: Counter[int] = Counter()
    for frame in frames:
        if frame.kind not in {FrameKind.OUTPUT, FrameKind.OUTPUT_END} or frame.source_id != service_id(
            SERVICE
        ):
            continue
        numbers[frame.epoch] += 1
        assert frame.source_sequence == numbers[frame.epoch] and frame.cause < frame.at, (
            f"output at {frame.at}"
        )
        assert frame.epoch == max(numbers), f"the epoch at {frame.at} goes back"
        if frame.schema_id == REMINDER:
            reminder = msgspec.msgpack.decode(frame.payload, type=Reminder)
            reminders.append((reminder.account, reminder.number))
        if frame.schema_id not in {PAID, REFUSED}:
            continue
        assert frame.cause not in answered, f"the payment at {frame.cause} was answered twice"
        pay = payments[frame.cause]
        if pay.cents <= 0:
            refused = msgspec.msgpack.decode(frame.payload, type=Refused)
            assert refused == Refused(pay.account, pay.number)
            answered[frame.cause] = refused
            balances[pay.account].append(balances[pay.account][-1])
            continue
        paid = msgspec.msgpack.decode(frame.payload, type=Paid)
        before = balances[pay.account][-1]
        balance = Balance(before.cents + pay.cents, before.payments + 1)
        assert (paid.account, paid.number, paid.cents) == (pay.account, pay.number, balance.cents), paid
        answered[frame.cause] = paid
        balances[pay.account].append(balance)
    assert list(answered) == list(payments), "a payment without an answer, or answers out of order"
    due = [(pay.account, pay.number) for pay in payments.values() if is_reminded(pay)]
    assert len(reminders) == len(set(reminders)) and set(reminders) <= set(due)
    assert not reminded or len(reminders) == len(due), f"{len(reminders)} of {len(due)} reminders"
    return balances


def is_reminded(pay: Pay) -> bool:
    """Return whether the bank sets a timer for a payment."""
    return pay.cents > 0 and pay.number % REMIND_EVERY == 0


def check_promises(
    payer: PayerRecord, payments: Mapping[Position, Pay], balances: Mapping[str, list[Balance]]
) -> None:
    """Check rule 1 for one payer, and the replies to its queries."""
    places = {pay.number: at for at, pay in payments.items() if pay.account == payer.name}
    (finished,) = payer.events("finished")
    paid = {event["number"]: event["position"] for event in payer.events("paid")}
    refused = [event["number"] for event in payer.events("refused")]
    assert len(paid) + len(refused) == finished["published"]
    assert not refused, f"{payer.name} was refused payments: {payer.events('refused')[:3]}"
    assert paid.keys() == places.keys(), "an acknowledged payment is missing, or another one stands there"
    for number, position in paid.items():
        assert position in (UNTOLD_POSITION, places[number]), f"payment {number} of {payer.name}"
    for event in payer.events("balance"):
        count = sum(1 for at in places.values() if at <= event["position"])
        expected = balances[payer.name][count]
        assert (event["cents"], event["payments"]) == (expected.cents, expected.payments), event
