"""Audits the log of an exchange: `python -m exchange.audit --log .sequencer/node-1`.

1. `sequencer.replay` runs the recorded messages through the code of risk and matching again. Every output in the log
   must equal the computed output, byte for byte. If a later version answers at the end, the code stands for all.
2. `ledger` keeps independent accounts from the recorded outputs. The outputs must be numbered without gaps, each report
   must follow from earlier ones, and no money or lots may appear or disappear.
3. At the end, state machines and ledger must agree on balances, held amounts and open orders. No book may be crossed.
4. `exchange.fix.ledger` compares the reports for FIX counterparties with their requests, and with the trades.
5. Each order, cancel and replace has its report, or a notice that risk has not handled it; never both. That includes
   those whose payload cannot be decoded.
6. The log must match the observations of clients (`--acknowledged FILE` of `exchange.load`). It must contain each
   acknowledged command once, at the acknowledged position, with one answer at the position where the client read it.

The exit code is 0 if all checks pass, and 1 otherwise.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec
from sequencer.cli import protect_streams
from sequencer.client import Batch, Frame
from sequencer.errors import SequencerError
from sequencer.gateway import Notice
from sequencer.replay import RecordedLog, Replayer, ReplayReport
from sequencer.service import service_id
from sequencer.state_machine import Kernel, StateMachine
from sequencer.state_machine.notices import read_notice
from sequencer.types import FrameKind

from exchange.answers import Seen
from exchange.fix.ledger import FixLedger
from exchange.fix.messages import FixCancel, FixOrder, FixReplace
from exchange.ledger import Ledger
from exchange.market_data import MarketData
from exchange.matching import Matching
from exchange.messages import (
    CASH,
    CancelAccepted,
    CancelOrder,
    Command,
    ExecutionReport,
    NewOrder,
    OrderAccepted,
    ReplaceAccepted,
    ReplaceOrder,
    State,
)
from exchange.risk import Risk
from exchange.wire import MATCHING, RISK, SCHEMAS, decode, schema_id_of

Machines = dict[str, list[type[StateMachine]]]

MACHINES: Final[Machines] = {RISK: [Risk], MATCHING: [Matching, MarketData]}
"""State machines of each service."""
_NUMBERED: Final = (FrameKind.OUTPUT, FrameKind.OUTPUT_END)
_ORDERS: Final = frozenset(
    SCHEMAS[one] for one in (NewOrder, CancelOrder, ReplaceOrder, FixOrder, FixCancel, FixReplace)
)
_BOOKED: Final = frozenset(
    schema_id_of(one) for one in (OrderAccepted, CancelAccepted, ReplaceAccepted, ExecutionReport)
)


class Audit(msgspec.Struct, frozen=True, kw_only=True):
    """Result of an audit.

    Attributes:
        end: Position up to which the log was read.
        outputs: Number of outputs compared with the replay, by service.
        notices: Number of orders, cancels and replaces that have a notice in place of a report.
        acknowledged: Number of commands that the log contains as their clients saw them.
        faults: The first failed checks, as sentences; empty if all checks pass.
    """

    end: int
    frames: int
    outputs: dict[str, int]
    commands: int
    orders: int
    rejected: int
    reports: int
    notices: int
    trades: int
    open_orders: int
    accounts: int
    acknowledged: int
    faults: list[str]

    @property
    def is_sound(self) -> bool:
        """Whether all checks have passed."""
        return not self.faults

    def lines(self) -> list[str]:
        """Return the result as lines of text."""
        compared = ", ".join(f"{count:,} of {name}" for name, count in self.outputs.items())
        return [
            f"replayed {self.frames:,} frames; outputs compared: {compared}",
            f"{self.commands:,} commands, {self.orders:,} orders accepted, {self.rejected:,} commands refused, "
            f"{self.reports:,} reports, {self.trades:,} trades, {self.open_orders:,} orders open",
            f"commands with a notice in place of a report: {self.notices:,}",
            f"acknowledged commands in the log once, with the answers that clients read: {self.acknowledged:,}",
            *(self.faults or [f"no money or lots created or lost in {self.accounts} accounts"]),
        ]


def audit(
    path: Path, seen: Sequence[Seen] = (), *, machines: Machines = MACHINES, guard: bool = True
) -> Audit:
    """Audit a log.

    Args:
        path: Data directory of a node that has stopped or is idle.
        seen: Observations of clients.
        machines: State machines that replay the log, by service.
        guard: Also forbid access to clocks and randomness during the replay.

    Raises:
        SequencerError: The log cannot be read, or does not contain both services.
    """
    log = RecordedLog(path)
    ledger = Ledger()
    kernels: dict[str, Kernel] = {}
    outputs: dict[str, int] = {}
    frames = 0
    for name, classes in machines.items():
        replayer = partial(Replayer, classes, service=service_id(name), guard=guard)
        keep: Callable[[Any], None] = partial(kernels.__setitem__, name)
        report = replayer().run(log, on_end=keep)
        if report.epochs and (last := report.epochs[-1].version) != 1:
            # That replay has ended with version 1, but step 3 needs the state at the end of the log.
            previous = {one.version: classes for one in report.epochs if one.version != last}
            report = replayer(version=last, previous=previous).run(log, on_end=keep)
        outputs[name], frames = report.outputs, report.frames
        _judge(name, report, ledger)
    fix = FixLedger(ledger)
    end = _read(log, ledger, fix)
    ledger.close()
    fix.close()
    risk, matching = (
        kernels[RISK].machine(machines[RISK][0]),
        kernels[MATCHING].machine(machines[MATCHING][0]),
    )
    if isinstance(risk, Risk) and isinstance(matching, Matching):
        compare(ledger, risk, matching)
    acknowledged = sum(look_for(ledger, client) for client in seen)
    hidden = ledger.fault_count - len(ledger.faults)
    return Audit(
        end=end,
        frames=frames,
        outputs=outputs,
        commands=len(ledger.commands) + fix.requests,
        orders=len(ledger.orders),
        rejected=ledger.rejected + fix.refused,
        reports=ledger.reports,
        notices=len(ledger.notices),
        trades=ledger.trades,
        open_orders=sum(order.state is State.OPEN for order in ledger.orders.values()),
        accounts=len({account for account, _ in ledger.owned}),
        acknowledged=acknowledged,
        faults=ledger.faults + ([f"And {hidden:,} more faults."] if hidden else []),
    )


def _judge(name: str, report: ReplayReport, ledger: Ledger) -> None:
    """Record the faults that a replay has found."""
    difference = report.difference
    if difference is not None:
        ledger.fault(
            f"{name}: the {difference.what} at {difference.position}, with its cause at {difference.cause}, differs "
            f"from the result of this code ({difference.detail or 'see `sequencer replay`'})"
        )
    if report.stopped_at is not None:
        ledger.fault(f"{name} has halted before the input at {report.stopped_at}.")
    if report.waiting:
        ledger.fault(f"{name}: {report.waiting:,} outputs are missing from the log.")
    if report.outputs == 0:
        ledger.fault(f"{name}: the log contains no outputs of this service.")


def _read(log: RecordedLog, ledger: Ledger, fix: FixLedger) -> int:
    """Pass the whole log to both ledgers, and return the position of its end."""
    takers = {service_id(RISK): ledger.take_risk, service_id(MATCHING): ledger.take_matching}
    # Outputs are numbered from 1 in each epoch of a service.
    last_k: Counter[tuple[int, int]] = Counter()
    survey = log.survey(0, begin=log.start)
    for part in log.parts(survey):
        for frame in Batch(part.at, part.previous_term, survey.end, part.frames).frames():
            if frame.kind == FrameKind.MESSAGE:
                event = decode(frame.kind, frame.schema_id, frame.payload)
                if isinstance(event, Command):
                    ledger.take_command(frame.at, frame.source_id, event)
                elif event is None and frame.schema_id in _ORDERS:
                    ledger.unreadable.add(frame.at)
                fix.take(frame.at, event)
            elif frame.kind in _NUMBERED and (take := takers.get(frame.source_id)) is not None:
                series = frame.source_id, frame.epoch
                k, last_k[series] = last_k[series] + 1, frame.source_sequence
                if frame.source_sequence != k:
                    ledger.fault(
                        f"The log contains output {frame.source_sequence} at {frame.at}, but {k} is next."
                    )
                event = decode(frame.kind, frame.schema_id, frame.payload)
                take(frame.at, frame.cause, event)
                fix.take(frame.at, event, frame.cause)
                notice = read_notice(frame.schema_id, frame.schema_version, frame.payload)
                if isinstance(notice, Notice):
                    _take_notice(frame, notice, ledger, fix)
    return survey.end


def _take_notice(frame: Frame, notice: Notice, ledger: Ledger, fix: FixLedger) -> None:
    """Count the notice of a command. Any other one that concerns the books leaves risk and matching apart."""
    is_of_risk = frame.source_id == service_id(RISK)
    if is_of_risk and notice.schema_id in _ORDERS:
        ledger.take_notice(frame.at, frame.cause, is_awaited=fix.take_notice(frame.cause))
    elif notice.schema_id in _BOOKED:
        name = RISK if is_of_risk else MATCHING
        ledger.fault(f"{name} has not handled the event at {frame.cause}, because {notice.explanation}.")


def compare(ledger: Ledger, risk: Risk, matching: Matching) -> None:
    """Compare balances, held amounts and open orders of the ledger with the state machines."""
    held: Counter[tuple[int, int]] = Counter()
    open_orders = {number: it for number, it in ledger.orders.items() if it.state is State.OPEN}
    for order in open_orders.values():
        what, amount = (order.instrument, order.leaves) if order.side else (CASH, order.leaves * order.price)
        held[order.account, what] += amount
    for number, account in risk.accounts.items():
        pairs = {CASH: (account.cash, account.held)}
        pairs |= {what: (it.quantity, it.held) for what, it in account.positions.items()}
        for what, pair in pairs.items():
            if pair != (ledger.owned[number, what], held[number, what]) or not 0 <= pair[1] <= pair[0]:
                ledger.fault(
                    f"Account {number} owns and holds {pair} of instrument {what} in risk, but "
                    f"{(ledger.owned[number, what], held[number, what])} according to the reports."
                )
    if not {account for account, _ in ledger.owned} <= risk.accounts.keys():
        ledger.fault("Risk lacks accounts that have deposits in the log.")
    resting = {
        number: (it.account, it.instrument, it.side, it.price, it.quantity, it.leaves)
        for number, it in matching.orders.items()
    }
    reported = {
        number: (it.account, it.instrument, it.side, it.price, it.quantity, it.leaves)
        for number, it in open_orders.items()
    }
    if resting != reported or risk.holds.keys() != reported.keys():
        ledger.fault("The open orders differ between the books, the held amounts of risk, and the reports.")
    if matching.trades != ledger.trades:
        ledger.fault(f"Matching has counted {matching.trades:,} trades, but reported {ledger.trades:,}.")
    for instrument, book in matching.books.items():
        if book.is_crossed():
            ledger.fault(f"The book of instrument {instrument} is crossed.")
        levels = [*book.bids.levels.values(), *book.asks.levels.values()]
        if any(level.quantity != sum(matching.orders[it].leaves for it in level.queue) for level in levels):
            ledger.fault(
                f"A level in the book of instrument {instrument} has another quantity than its orders."
            )


def look_for(ledger: Ledger, seen: Seen) -> int:
    """Compare the observations of a client with the log, and return the number of matching commands."""
    count = 0
    sent = Counter((it.order, it.request) for it in seen.commands)
    logged = Counter(
        entry.key
        for at, entry in ledger.commands.items()
        if entry.session == seen.session and at > seen.since
    )
    if sent != logged:
        lost, more = (sent - logged).total(), (logged - sent).total()
        ledger.fault(
            f"Session {seen.session}: the log lacks {lost} acknowledged commands, and contains {more} that were not "
            "sent."
        )
    for it in seen.commands:
        if not it.position:
            # The leader that acknowledged it no longer knew its position. The comparison of counts above covers it.
            count += 1
            continue
        entry = ledger.commands.get(it.position)
        if entry is None or (entry.session, entry.key) != (seen.session, (it.order, it.request)):
            ledger.fault(
                f"Order {it.order}: acknowledged at {it.position}, where the log contains another frame."
            )
        elif entry.answer != it.answer:
            ledger.fault(
                f"Order {it.order}: its client read the answer at {it.answer}, but the log has it at {entry.answer}."
            )
        else:
            count += 1
    return count


def read_seen(paths: Sequence[Path]) -> list[Seen]:
    """Read the observations that clients have written to files.

    Raises:
        OSError: A file cannot be read.
        msgspec.MsgspecError: A file has another format.
    """
    return [msgspec.json.decode(path.read_bytes(), type=Seen) for path in paths]


def main(arguments: Sequence[str] | None = None) -> int:
    """Audit the log given on the command line."""
    parser = argparse.ArgumentParser(prog="exchange.audit", description="Audit the log of an exchange.")
    parser.add_argument(
        "--log", type=Path, required=True, help="data directory of a node, such as .sequencer/node-1"
    )
    parser.add_argument(
        "--acknowledged",
        type=Path,
        nargs="*",
        default=[],
        help="files written by exchange.load --acknowledged",
    )
    parser.add_argument("-o", "--output", choices=("text", "json"), default="text")
    wishes = parser.parse_args(arguments)
    try:
        found = audit(wishes.log, read_seen(wishes.acknowledged))
    except (SequencerError, OSError, msgspec.MsgspecError) as error:
        sys.stderr.write(f"{error}\n")
        return 1
    text = "\n".join(found.lines()) if wishes.output == "text" else msgspec.json.encode(found).decode()
    sys.stdout.write(f"{text}\n")
    return 0 if found.is_sound else 1


if __name__ == "__main__":
    protect_streams()
    sys.exit(main())
