"""Risk and matching on in-memory logs, where matching answers only when a test lets it.

In a `MemoryLog`, each service answers at once, so no cancel or replace would ever be pending. Here matching follows a
second log, and `match` carries frames between both.
"""

from collections import deque

import msgspec
from exchange.audit import compare
from exchange.fix.ledger import FixLedger
from exchange.fix.messages import FixCancelRefused, FixReport, ListSymbol
from exchange.ledger import Ledger
from exchange.market_data import MarketData
from exchange.matching import Matching
from exchange.messages import (
    CASH,
    CancelAccepted,
    Command,
    Deposit,
    InstrumentOpened,
    OpenInstrument,
    OrderAccepted,
    ReplaceAccepted,
)
from exchange.risk import Risk
from exchange.wire import decode
from sequencer.state_machine.inputs import KIND, SCHEMA_ID
from sequencer.testing import MemoryLog
from sequencer.types import FrameKind

ACCOUNTS = (1, 2, 3)
RISK, MATCHING = 5, 6


class Venue:
    """An exchange with the symbol ABC, and three accounts with money and lots."""

    def __init__(self, cash=100_000, lots=1_000, *, risk=Risk, replicas=2):
        self.log, self._other = MemoryLog(), MemoryLog()
        self.risk = self.log.start(risk, service=RISK, replicas=replicas)
        self.matching = self._other.start(Matching, MarketData, service=MATCHING, replicas=1)
        self._risk_class = risk
        self._waiting, self._matched, self._answers = deque(), [], []
        self.log.readers.append(self._read_risk)
        self._other.readers.append(self._read_matching)
        self.send(OpenInstrument(1, "ABC", 100), ListSymbol(1, "ABC"))
        for account in ACCOUNTS:
            self.send(Deposit(account, CASH, cash), Deposit(account, 1, lots))

    def send(self, *commands: msgspec.Struct, matches=True) -> list[FixReport | FixCancelRefused]:
        """Publish commands before matching sees any of them, and return the new messages for counterparties."""
        for command in commands:
            self.log.publish(command)
        return self.match(None if matches else 0)

    def match(self, count=None) -> list[FixReport | FixCancelRefused]:
        """Let matching answer its oldest inputs, by default all; return the new messages for counterparties."""
        for _ in range(len(self._waiting))[:count]:
            cause, event = self._waiting.popleft()
            self._other.publish(event)
            for output in self._matched:
                self.log.publish(output, session=MATCHING, cause=cause)
            self._matched.clear()
        answers, self._answers = self._answers, []
        return answers

    def faults(self, frames=None) -> list[str]:
        """Return the faults that the ledgers of the audit find in the log."""
        ledger = Ledger()
        fix = FixLedger(ledger)
        for frame in self.log.frames if frames is None else frames:
            if isinstance(frame.message, Command):
                ledger.take_command(frame.position, frame.source, frame.message)
            elif frame.source in (RISK, MATCHING):
                take = ledger.take_risk if frame.source == RISK else ledger.take_matching
                take(frame.position, frame.cause, frame.message)
            fix.take(frame.position, frame.message)
        ledger.close()
        fix.close()
        compare(ledger, self.risk.machine(self._risk_class), self.matching.machine(Matching))
        return ledger.faults

    def _read_risk(self, item):
        event = _output(item)
        if isinstance(event, InstrumentOpened | OrderAccepted | CancelAccepted | ReplaceAccepted):
            self._waiting.append((item[0], event))
        elif isinstance(event, FixReport | FixCancelRefused):
            self._answers.append(event)

    def _read_matching(self, item):
        if (event := _output(item)) is not None:
            self._matched.append(event)


def _output(item):
    return decode(item[KIND], item[SCHEMA_ID], item[-1]) if item[KIND] == FrameKind.OUTPUT else None
