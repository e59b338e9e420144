"""Reference implementation of the accounts of an exchange: slow and simple, and based only on the log.

The ledger shares no code with risk and matching. It follows each order along the causes in the log: the command, the
single answer of risk, and the reports of matching. An event that does not follow from earlier ones is a fault. At the
end, open orders and balances can be compared with the state machines.

1. Each command is the cause of one answer or one notice of risk, and the cause of each report is an accepted command.
2. The reports of an order are consistent: it never trades more than its remaining quantity, beyond its price, or after
   its end. So a duplicate report in the log is a fault.
3. A trade has two reports, of two accounts and two sides, with the same price and quantity.
4. Of all commands of an account with the same key, one is decided. `Repeated` answers only keys that were decided or
   skipped before.
5. `exchange.fix.ledger` checks the commands and answers of FIX orders. Here they count from their acceptance on.
"""

from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import Final

import msgspec

from exchange.answers import Key, answer_key, key_of
from exchange.messages import (
    CASH,
    CancelAccepted,
    Command,
    Deposited,
    ExecutionReport,
    OrderAccepted,
    Rejected,
    Repeated,
    ReplaceAccepted,
    Side,
    State,
    TooLate,
    Why,
)

FAULTS_KEPT: Final = 20

_Accepted = OrderAccepted | CancelAccepted | ReplaceAccepted


@dataclass
class Entry:
    """A command in the log.

    Attributes:
        key: Order and kind of request.
        session: Session that published the command.
        decided_at: Position of the answer of risk; 0 if there is none.
        answer: Position of the answer for which the client waits; 0 if there is none.
    """

    key: Key
    session: int
    decided_at: int = 0
    answer: int = 0
    unique: tuple[int, int] | None = None
    """Account and key of the command; None if it has no key."""


@dataclass
class Followed:
    """An order, reconstructed from its reports."""

    account: int
    instrument: int
    side: Side
    price: int
    quantity: int
    leaves: int
    state: State = State.OPEN
    is_reported: bool = False


@dataclass
class Ledger:
    """See the module's description.

    Attributes:
        commands: Commands by position.
        unreadable: Positions of the commands that cannot be decoded, until risk gives their notices.
        notices: Positions of the commands that have a notice of risk.
        orders: Accepted orders, by id.
        owned: Money and lots by account and instrument; `CASH` is money.
        deposited: Deposited amounts, by instrument.
        faults: The first faults, as sentences.
        fault_count: Number of all faults.
    """

    commands: dict[int, Entry] = field(default_factory=dict)
    unreadable: set[int] = field(default_factory=set)
    notices: set[int] = field(default_factory=set)
    orders: dict[int, Followed] = field(default_factory=dict)
    owned: "defaultdict[tuple[int, int], int]" = field(default_factory=lambda: defaultdict(int))
    deposited: "Counter[int]" = field(default_factory=Counter)
    reports: int = 0
    trades: int = 0
    rejected: int = 0
    faults: list[str] = field(default_factory=list)
    fault_count: int = 0
    repeated: int = 0
    _keys: dict[int, int] = field(default_factory=dict)
    """Highest decided key of each account."""
    _accepted: dict[int, tuple[int, _Accepted]] = field(default_factory=dict)
    """Position of the command, and the answer of risk, by position of the answer."""
    _half: tuple[int, ExecutionReport] | None = None
    """Cause and first report of a trade, until the second report arrives."""

    def fault(self, text: str) -> None:
        """Record a fault."""
        self.fault_count += 1
        if len(self.faults) < FAULTS_KEPT:
            self.faults.append(text)

    def take_command(self, at: int, session: int, command: Command) -> None:
        """Process a command of a client."""
        key = key_of(command)
        if key is not None:
            number = getattr(command, "key", 0)
            unique = (key[0] >> 32, number) if number else None
            self.commands[at] = Entry(key, session, unique=unique)

    def take_risk(self, at: int, cause: int, event: msgspec.Struct | None) -> None:
        """Process an event of risk."""
        if isinstance(event, Deposited):
            self.owned[event.account, event.instrument] += event.amount
            self.deposited[event.instrument] += event.amount
            return
        if not isinstance(event, _Accepted | Rejected | Repeated) or (
            isinstance(event, Rejected) and not event.order
        ):
            return
        if isinstance(event, _Accepted) and event.order < 0:
            self._accept(at, cause, event)
            return
        entry = self.commands.get(cause)
        if entry is None:
            self.fault(f"{event} at {at} answers {cause}, where the log contains no command.")
            return
        if entry.decided_at:
            self.fault(f"{event} at {at} answers {cause} a second time, after {entry.decided_at}.")
            return
        if entry.unique is not None:
            self._take_key(at, entry.unique, is_repeat=isinstance(event, Repeated))
        if isinstance(event, Repeated):
            entry.decided_at = entry.answer = at
            self.repeated += 1
            return
        if entry.key[0] != event.order:
            self.fault(f"{event} at {at} answers {cause}, which refers to order {entry.key[0]}.")
        entry.decided_at = at
        if isinstance(event, Rejected):
            entry.answer = at
            self.rejected += 1
            return
        self._accept(at, cause, event)

    def take_notice(self, at: int, cause: int, *, is_awaited: bool = False) -> None:
        """Process a notice of risk for a command. `is_awaited` states that it is an unanswered FIX request."""
        entry = self.commands.get(cause)
        if entry is not None and not entry.decided_at:
            entry.decided_at = entry.answer = at
        elif not is_awaited and cause not in self.unreadable:
            self.fault(f"The notice at {at} concerns {cause}, where no command waits for an answer.")
        self.unreadable.discard(cause)
        self.notices.add(cause)

    def _accept(self, at: int, cause: int, event: _Accepted) -> None:
        self._accepted[at] = cause, event
        if isinstance(event, OrderAccepted):
            if event.order in self.orders:
                self.fault(f"Order {event.order} is accepted a second time at {at}.")
            self.orders[event.order] = Followed(
                event.account, event.instrument, event.side, event.price, event.quantity, event.quantity
            )

    def _take_key(self, at: int, unique: tuple[int, int], *, is_repeat: bool) -> None:
        account, key = unique
        last = self._keys.get(account, 0)
        if is_repeat != (key <= last):
            what = (
                "decided a second time" if key <= last else "answered as a duplicate, but was never decided,"
            )
            self.fault(
                f"Key {key} of account {account} is {what} at {at}; the highest decided key before was {last}."
            )
        self._keys[account] = max(last, key)

    def take_matching(self, at: int, cause: int, event: msgspec.Struct | None) -> None:
        """Process an event of matching."""
        if not isinstance(event, ExecutionReport | TooLate):
            return
        found = self._accepted.get(cause)
        if found is None:
            self.fault(f"{event} at {at} has the cause {cause}, where risk has accepted no command.")
            return
        command, accepted = found
        entry = self.commands.get(command)
        if entry is not None and answer_key(event) == entry.key and not entry.answer:
            entry.answer = at
        if isinstance(event, ExecutionReport):
            self.reports += 1
            why_not = self._follow(cause, accepted, event)
            if why_not:
                self.fault(f"{event} at {at}: {why_not}.")

    def _follow(self, cause: int, accepted: _Accepted, report: ExecutionReport) -> str | None:
        """Apply a report to its order, and return the fault of the report, if any."""
        order = self.orders.get(report.order)
        if order is None or order.account != report.account:
            return "no such order was accepted"
        if order.state is not State.OPEN:
            return f"the order had ended before, {order.state.name}"
        match report.why:
            case Why.TRADED:
                expected = order.leaves - report.last_quantity
                state = State.OPEN if expected else State.FILLED
                is_right = report.last_quantity > 0 and expected >= 0
                is_right &= not (order.price - report.last_price) * (-1 if order.side else 1) < 0
                is_right &= self._pair(cause, report)
            case Why.ENTERED:
                expected, state, is_right = order.quantity, State.OPEN, not order.is_reported
            case Why.REPLACED if isinstance(accepted, ReplaceAccepted):
                expected = accepted.quantity - (order.quantity - order.leaves)
                state, is_right = State.OPEN, expected > 0
                order.price, order.quantity = accepted.price, accepted.quantity
            case _:
                expected, state, is_right = 0, State.CANCELLED, True
        order.leaves, order.state, order.is_reported = report.leaves, report.state, True
        if not is_right or (report.leaves, report.state) != (expected, state):
            return "it does not follow from the earlier reports"
        return None

    def _pair(self, cause: int, report: ExecutionReport) -> bool:
        """Book one side of a trade, and return whether it matches the other side, if that is known."""
        order = self.orders[report.order]
        sign = -1 if order.side else 1
        self.owned[report.account, order.instrument] += sign * report.last_quantity
        self.owned[report.account, CASH] -= sign * report.last_quantity * report.last_price
        if self._half is None:
            self.trades += 1
            self._half = cause, report
            return report.trade == self.trades
        (other_cause, other), self._half = self._half, None
        against = self.orders[other.order]
        return (
            (other_cause, other.trade, other.last_quantity, other.last_price)
            == (cause, report.trade, report.last_quantity, report.last_price)
            and against.side is not order.side
            and against.instrument == order.instrument
            and against.account != order.account
        )

    @property
    def is_settled(self) -> bool:
        """Whether the services have answered every command so far, and reported both sides of every trade."""
        return self._half is None and not self._unanswered()

    def _unanswered(self) -> list[int]:
        return sorted([*self.unreadable, *(at for at, entry in self.commands.items() if not entry.answer)])

    def close(self) -> None:
        """Record faults for missing events at the end of the log."""
        if self._half is not None:
            self.fault(f"Trade {self._half[1].trade} has only one report.")
        unanswered = self._unanswered()
        if unanswered:
            self.fault(
                f"{len(unanswered):,} commands have no answer and no notice; the first one is at {unanswered[0]}."
            )
        for instrument, amount in self.deposited.items():
            total = sum(owned for (_, what), owned in self.owned.items() if what == instrument)
            if total != amount:
                self.fault(
                    f"The accounts own {total:,} of instrument {instrument}, but {amount:,} was deposited."
                )
