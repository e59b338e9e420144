"""The audit of the example exchange finds errors in a log, and differences from the clients' records.

Input: in-memory logs in which both services have processed simulated orders, written to disk like a node's log,
unchanged or with one change. Files, the replay and the audit are real; no node runs.
"""

import re
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest
from exchange.answers import Answers, Seen, Sent, key_of, percentiles_us
from exchange.audit import MACHINES, audit
from exchange.fix.messages import FixOrder, ListSymbol, Terms
from exchange.ledger import FAULTS_KEPT, Ledger
from exchange.market_data import MarketData
from exchange.matching import Matching
from exchange.messages import Command, ExecutionReport, Kind, NewOrder, OrderAccepted, Side, State, Why
from exchange.orderflow import Flow, opening
from exchange.risk import Risk
from exchange.wire import MATCHING, RISK, SCHEMAS, encode
from sequencer.errors import ConfigError
from sequencer.service import service_id
from sequencer.state_machine import BadInputPolicy, PoisonError
from sequencer.testing import MemoryLog
from sequencer.testing._frames import LoggedFrame
from sequencer.types import FrameKind, Position
from support.expected import expect, expect_error
from support.logs.files import LogWriter

COMMANDS = 800
ACCOUNTS = (1, 2, 3)
NOBODY = 99


class DearRisk(Risk, name="Risk"):
    """Faulty version: market orders may trade at slightly worse prices."""

    def _bound(self, new: NewOrder) -> int:
        return super()._bound(new) + (-1 if new.side else 1)


@pytest.fixture(scope="module")
def frames() -> list[LoggedFrame]:
    log = MemoryLog()
    log.start(Risk, service=service_id(RISK))
    log.start(Matching, MarketData, service=service_id(MATCHING))
    for command in opening(ACCOUNTS):
        log.publish(command)
    flow = Flow(7, accounts=ACCOUNTS)
    for _ in range(COMMANDS):
        log.publish(flow.next())
    return log.frames


@pytest.fixture(scope="module")
def seen(frames: list[LoggedFrame]) -> Seen:
    """Return the record of that log's client."""
    answers, sent = Answers(), []
    session = 0
    for frame in frames:
        if frame.kind is FrameKind.MESSAGE and isinstance(frame.message, Command):
            session = frame.source
            key = key_of(frame.message)
            if key is not None:
                sent.append(answers.sent(key, 1.0))
                sent[-1].position = frame.position
        elif frame.kind is FrameKind.OUTPUT:
            answers.take(frame.message, frame.position, 1.5)
    assert not answers.waiting
    assert len(sent) == len(answers.trips_s) == COMMANDS
    return Seen(session, 0, sent)


def write(frames: list[LoggedFrame], directory: Path) -> Path:
    writer = LogWriter(directory / "log")
    for frame in frames:
        writer.frame(frame)
    writer.write()
    return directory


def a_report(frames: list[LoggedFrame], why: Why) -> LoggedFrame:
    """Return a report from the middle of the log."""
    found = [it for it in frames if isinstance(it.message, ExecutionReport) and it.message.why is why]
    return found[len(found) // 2]


def test_a_log_as_it_is_has_no_faults(frames: list[LoggedFrame], seen: Seen, tmp_path: Path) -> None:
    found = audit(write(frames, tmp_path), [seen])
    assert found.faults == []
    assert found.is_sound
    assert (found.commands, found.acknowledged, found.accounts) == (COMMANDS, COMMANDS, len(ACCOUNTS))
    assert found.trades > 50
    assert found.open_orders > 10
    assert found.outputs.keys() == {RISK, MATCHING}
    assert found.reports < found.outputs[MATCHING]
    expect(found.lines()[-1])


def test_fix_orders_are_audited_with_the_others(tmp_path: Path) -> None:
    log = MemoryLog()
    log.start(Risk, service=service_id(RISK))
    log.start(Matching, MarketData, service=service_id(MATCHING))
    order = FixOrder(2, "acme", "A", Terms("ABC", "2", "2", "0", 5, 100))
    for command in (
        *opening(ACCOUNTS),
        ListSymbol(1, "ABC"),
        NewOrder(1, 1, 1, Side.BUY, Kind.LIMIT, 3, 100),
        order,
        order,
    ):
        log.publish(command)
    found = audit(write(log.frames, tmp_path / "whole"))
    assert (found.faults, found.commands, found.rejected, found.trades, found.open_orders) == ([], 3, 1, 1, 1)
    expect("\n".join(audit(write(log.frames[:-1], tmp_path / "cut")).faults), numbers=True)


class TouchyRisk(Risk, name="Risk"):
    """Halts at each order of 13 lots."""

    def _why_not(self, new, is_numbered=True):
        assert new.quantity != 13
        return super()._why_not(new, is_numbered)


@pytest.mark.parametrize(
    "order",
    [
        NewOrder(1, 1, 1, Side.BUY, Kind.LIMIT, 13, 100),
        FixOrder(2, "acme", "A", Terms("ABC", "2", "2", "0", 13, 100)),
        NewOrder,
        FixOrder,
    ],
    ids=["skipped", "skipped FIX", "undecodable", "undecodable FIX"],
)
def test_an_order_without_a_report_needs_its_notice(tmp_path: Path, order) -> None:
    log = MemoryLog()
    risk = log.start(TouchyRisk, service=service_id(RISK), bad_input=BadInputPolicy.SKIP)
    log.start(Matching, MarketData, service=service_id(MATCHING))
    for command in (
        *opening(ACCOUNTS),
        ListSymbol(1, "ABC"),
        NewOrder(3, 1, 1, Side.BUY, Kind.LIMIT, 3, 100),
    ):
        log.publish(command)
    if isinstance(order, type):
        log.publish_raw(encode(["no order"]), schema=(SCHEMAS[order], 1))
    else:
        with pytest.raises(PoisonError) as raised:
            log.publish(order)
        log.skip(risk, raised.value.position)
    machines = {**MACHINES, RISK: [TouchyRisk]}
    found = audit(write(log.frames, tmp_path / "whole"), machines=machines)
    assert (found.faults, found.notices) == ([], 1)
    silent = [
        it._replace(source=NOBODY) if it.kind is FrameKind.OUTPUT and not it.schema_id else it
        for it in log.frames
    ]
    expect("\n".join(audit(write(silent, tmp_path / "silent"), machines=machines).faults))


def test_an_order_with_a_report_has_no_notice() -> None:
    ledger = Ledger()
    ledger.take_command(8, 1, NEW)
    ledger.take_risk(16, 8, ACCEPTED)
    ledger.take_notice(24, 8)
    expect(ledger.faults[0])


def one_more(frame: LoggedFrame) -> LoggedFrame:
    report = frame.message
    assert isinstance(report, ExecutionReport)
    return frame._replace(payload=encode(msgspec.structs.replace(report, last_price=report.last_price + 1)))


def test_an_output_that_was_changed_is_found(frames: list[LoggedFrame], seen: Seen, tmp_path: Path) -> None:
    wrong = a_report(frames, Why.TRADED)
    changed = [one_more(frame) if frame is wrong else frame for frame in frames]
    found = audit(write(changed, tmp_path), [seen])
    # The replay of the code finds the difference, and so does the ledger, which does not use that code.
    replayed = next(fault for fault in found.faults if fault.startswith(f"{MATCHING}: "))
    assert str(wrong.position) in replayed
    expect(replayed)
    expect(next(fault for fault in found.faults if fault != replayed))


@pytest.mark.parametrize("why", [Why.TRADED, Why.REQUESTED, Why.ENTERED])
def test_an_output_that_was_dropped_is_found(
    frames: list[LoggedFrame], seen: Seen, tmp_path: Path, why: Why
) -> None:
    wrong = a_report(frames, why)
    changed = [frame._replace(source=NOBODY) if frame is wrong else frame for frame in frames]
    found = audit(write(changed, tmp_path), [seen])
    # The replay comes first, and the ledger finds the gap without it.
    gap = next(fault for fault in found.faults[1:] if re.search(rf"\b{wrong.sequence}\b", fault))
    expect(gap)
    assert len(found.faults) > 1, "what it was about is missing, too"


def test_other_code_is_found(frames: list[LoggedFrame], tmp_path: Path) -> None:
    found = audit(write(frames, tmp_path), machines={**MACHINES, RISK: [DearRisk]})
    expect(next(fault for fault in found.faults if fault.startswith(f"{RISK}: ")))
    assert not any(fault.startswith(MATCHING) for fault in found.faults)


def moved(sent: Sent) -> None:
    sent.position += 8


def answered_elsewhere(sent: Sent) -> None:
    sent.answer += 8


def never_sent(sent: Sent) -> None:
    sent.order += 1 << 20


@pytest.mark.parametrize(
    "change",
    [
        moved,
        answered_elsewhere,
        never_sent,
    ],
)
def test_what_a_client_saw_and_is_not_there_is_found(
    frames: list[LoggedFrame], seen: Seen, tmp_path: Path, change: Callable[[Sent], None]
) -> None:
    other = msgspec.json.decode(msgspec.json.encode(seen), type=Seen)
    change(other.commands[COMMANDS // 2])
    found = audit(write(frames, tmp_path), [other])
    expect("\n".join(found.faults), numbers=True)


def test_a_log_without_the_exchange_is_refused(tmp_path: Path) -> None:
    log = MemoryLog()
    log.start(Risk, service=service_id(RISK))
    with expect_error(ConfigError):
        audit(write(log.frames, tmp_path))


ORDER = (1 << 32) + 1
NEW = NewOrder(1, 1, 1, Side.SELL, Kind.LIMIT, 10, 100)
ACCEPTED = OrderAccepted(ORDER, 1, 1, Side.SELL, Kind.LIMIT, 10, 100)


@pytest.mark.parametrize(
    ("reports", "is_sound"),
    [
        pytest.param([(State.OPEN, Why.ENTERED, 10, 0, 0, 0)], True, id="entered"),
        pytest.param([(State.OPEN, Why.ENTERED, 10, 0, 0, 0)] * 2, False, id="entered twice"),
        pytest.param([(State.OPEN, Why.ENTERED, 9, 0, 0, 0)], False, id="entered with fewer lots"),
        pytest.param([(State.OPEN, Why.TRADED, 6, 5, 100, 1)], False, id="traded with too many left"),
        pytest.param([(State.OPEN, Why.TRADED, 5, 5, 99, 1)], False, id="traded at another price"),
        pytest.param([(State.OPEN, Why.TRADED, 5, 5, 100, 2)], False, id="traded with another match"),
        pytest.param([(State.OPEN, Why.REPLACED, 5, 0, 0, 0)], False, id="replaced without a request"),
        pytest.param([(State.CANCELLED, Why.REQUESTED, 0, 0, 0, 0)] * 2, False, id="cancelled twice"),
    ],
)
def test_reports_of_an_order_follow_from_each_other(
    reports: list[tuple[State, Why, int, int, int, int]], is_sound
) -> None:
    ledger = Ledger()
    ledger.take_command(8, 1, NEW)
    ledger.take_risk(16, 8, ACCEPTED)
    for index, report in enumerate(reports):
        ledger.take_matching(24 + 8 * index, 16, ExecutionReport(ORDER, 1, *report))
    if is_sound:
        assert ledger.faults == []
    else:
        expect(ledger.faults[0])


def test_answers_are_about_something_and_come_once() -> None:
    ledger = Ledger()
    ledger.take_risk(16, 8, ACCEPTED)
    ledger.take_command(24, 1, NEW)
    ledger.take_risk(32, 24, ACCEPTED)
    ledger.take_risk(40, 24, ACCEPTED)
    ledger.take_matching(48, 24, ExecutionReport(ORDER, 1, State.OPEN, Why.ENTERED, 10, 0, 0, 0))
    ledger.close()
    assert len(ledger.faults) == 4
    expect("\n".join(ledger.faults), numbers=True)
    for _ in range(FAULTS_KEPT):
        ledger.fault("more")
    assert (len(ledger.faults), ledger.fault_count) == (FAULTS_KEPT, FAULTS_KEPT + 4)


def test_round_trips_and_gaps_are_those_of_the_answers() -> None:
    answers = Answers()
    keys = [key_of(NewOrder(1, number, 1, Side.BUY, Kind.LIMIT, 5, 100)) for number in (1, 2)]
    for key, at_s in zip(keys, (10.0, 10.5), strict=True):
        assert key is not None
        answers.sent(key, at_s)
    for key, now_s in zip(keys, (10.2, 11.0), strict=True):
        assert key is not None
        answers.take(ExecutionReport(key[0], 1, State.OPEN, Why.ENTERED, 5, 0, 0, 0), Position(8), now_s)
        answers.take(ExecutionReport(key[0], 1, State.FILLED, Why.TRADED, 0, 5, 100, 1), Position(16), now_s)
    assert answers.trips_s == pytest.approx([0.2, 0.5])
    assert [length for _, length in answers.gaps] == pytest.approx([0.2, 0.8])
    assert percentiles_us(answers.trips_s)["max"] == pytest.approx(500_000)
    assert percentiles_us([]) == {}


def test_the_books_are_compared_with_the_state_of_the_last_version(tmp_path):
    log, flow = MemoryLog(), Flow(7, accounts=ACCOUNTS)
    risk = log.start(Risk, service=service_id(RISK))
    log.start(Matching, MarketData, service=service_id(MATCHING))
    for command in opening(ACCOUNTS):
        log.publish(command)
    for _ in range(2):
        risk = log.upgrade(risk, Risk)
        for _ in range(50):
            log.publish(flow.next())
    assert audit(write(log.frames, tmp_path)).faults == []
