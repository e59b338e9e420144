"""Compares what a QuickFIX/J session has sent and received with the orders and reports in the log.

It reads only the service's own messages from the log, and nothing that a gateway has recorded about itself.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal

import msgspec
from sequencer.client.blocking import Client
from sequencer.types import FrameKind
from support.fix.desk import PLACE, REPORT, Place, Report
from support.fix.quickfix import Session
from support.fix.wire import SESSION_TYPES, Message
from support.processes.cluster import Cluster

HANDOVER = "The gateway hands over. Please log on again."


@dataclass(frozen=True)
class Evidence:
    """Everything about one session.

    Attributes:
        stored: The messages in QuickFIX/J's store, which it has sent.
        received: All messages that have reached QuickFIX/J.
        delivered: Those that it has passed to its application.
        resent: What it has passed on when it asked for the whole day again.
        orders: The account's orders in the log.
        reports: The account's reports in the log.
        lost_orders: ClOrdIDs of the orders that were sent after the backup of a restore.
        lost_numbers: The numbers that the lost cluster has sent after that backup.
    """

    stored: Sequence[Message]
    received: Sequence[Message]
    delivered: Sequence[Message]
    resent: Sequence[Message]
    orders: Sequence[Place]
    reports: Sequence[Report]
    lost_orders: Collection[str] = ()
    lost_numbers: Collection[int] = ()


def read_log(cluster: Cluster, stores: Sequence[str] = ()) -> tuple[list[Place], list[Report]]:
    """Return all orders and reports in the log. After a restore, the stores supply the earlier part."""
    orders, reports = [], []
    addresses = list(cluster.addresses.values())
    with (
        Client(addresses, cluster=cluster.name, stores=stores) as client,
        client.subscribe(live=False) as frames,
    ):
        for frame in frames:
            if frame.kind == FrameKind.MESSAGE and frame.schema_id == PLACE:
                orders.append(msgspec.msgpack.decode(frame.payload, type=Place))
            elif frame.kind == FrameKind.OUTPUT and frame.schema_id == REPORT:
                reports.append(msgspec.msgpack.decode(frame.payload, type=Report))
    return orders, reports


def resend_whole_day(session: Session) -> list[Message]:
    """Let a quiet session forget what it has received, and return what the gateway resends.

    These messages are taken out of `session.delivered`.
    """
    count, seen = len(session.delivered), len(session.received)
    last = session.delivered[-1].number
    session.expect_next(1)
    session.send("35=1|112=the answer shows a gap")
    session.wait(
        lambda: len(session.received) > seen and session.delivered[count:][-1:], "the start of a resend"
    )
    session.wait(lambda: session.delivered[-1].number >= last, "the whole day")
    resent = session.delivered[count:]
    del session.delivered[count:]
    return resent


def audit(evidence: Evidence) -> list[str]:
    """Return a sentence for each violation."""
    if not (evidence.orders and evidence.reports and evidence.resent):
        return ["nothing to compare"]
    return [
        *_check_orders(evidence),
        *_check_reports(evidence),
        *_check_wire(evidence),
        *_check_resend(evidence),
    ]


def _check_orders(evidence: Evidence) -> Iterator[str]:
    counts = Counter(order.client_id for order in evidence.orders)
    yield from (f"order {name} has run twice" for name, count in counts.items() if count > 1)
    sent = [message for message in evidence.stored if message.type == "D"]
    rejected = Counter(int(message[45]) for message in evidence.delivered if message.type == "j")
    for message in sent:
        name, is_lost = message[11], message[11] in evidence.lost_orders
        if is_lost and counts[name]:
            yield f"order {name} has run again after the restore"
        elif not is_lost and not counts[name]:
            yield f"order {name} is lost"
        if rejected[message.number] != is_lost:
            yield f"order {name} was rejected {rejected[message.number]} times"
    wanted = [
        (it[11], it[55], it[54], Decimal(it[38]), Decimal(it[44]))
        for it in sent
        if it[11] not in evidence.lost_orders
    ]
    if wanted != [(it.client_id, it.symbol, it.side, it.quantity, it.price) for it in evidence.orders]:
        yield "the orders in the log differ from those sent, in content or order"


def _check_reports(evidence: Evidence) -> Iterator[str]:
    reports = [it for it in evidence.delivered if it.type == "8"]
    known: dict[str, Message] = {}
    for message in reports:
        first = known.setdefault(message[17], message)
        # A restored service answers its last orders again. These reports have new numbers, and PossResend.
        is_excused = (
            first.number in evidence.lost_numbers and message.get(97) == "Y" and first[11] == message[11]
        )
        if first.number != message.number and not is_excused:
            yield f"ExecID {message[17]} was delivered twice"
    yield from (f"report {it.exec_id} is lost" for it in evidence.reports if str(it.exec_id) not in known)
    found = [
        (int(it[17]), int(it[37]), it[11], Decimal(it[44]), it[39] == "2")
        for it in reports
        if it.number not in evidence.lost_numbers
    ]
    if found != [
        (it.exec_id, it.order_id, it.order.client_id, it.order.price, it.is_fill) for it in evidence.reports
    ]:
        yield "the delivered reports differ from those in the log, in content or order"


def _check_wire(evidence: Evidence) -> Iterator[str]:
    first: dict[int, Message] = {}
    for message in evidence.received:
        if message.type == "3" or (message.type == "5" and message.get(58) not in (None, HANDOVER)):
            yield f"the gateway has complained: {message}"
        if message.is_possible_duplicate and message[122] > message[52]:
            yield f"number {message.number} was resent before it was sent"
        if message.type == "4":
            continue
        original = first.setdefault(message.number, message)
        if original is not message and not message.is_possible_duplicate:
            yield f"number {message.number} was repeated without PossDupFlag"
        if original.content != message.content:
            yield f"number {message.number} has two contents"
    for message in evidence.stored:
        if message.type in ("3", "j") or (message.type == "5" and message.get(58)):
            yield f"QuickFIX/J has complained: {message}"


def _check_resend(evidence: Evidence) -> Iterator[str]:
    kept = [
        it
        for it in evidence.delivered
        if it.number not in evidence.lost_numbers and it.type not in SESSION_TYPES
    ]
    if [it.content for it in evidence.resent] != [it.content for it in kept]:
        yield "the resend of the whole day differs from the day"
