"""Executions of each account, and decisions on its commands, derived from the log.

1. A command is kept from its entry in the log until risk has decided it. Its position identifies the command, since it
   is the cause of the decision.
2. Executions of an account are numbered in the order of the log, so all gateways assign the same numbers. The newest
   executions are kept for clients that reconnect and have missed some.
3. The deciding execution of each recent command is kept. It answers duplicates of the command.
4. Cash and positions follow from deposits and trades, as in risk.
"""

from collections.abc import Callable
from typing import Final

import msgspec
from sequencer.gateway import Notice

from exchange.messages import (
    CASH,
    CancelAccepted,
    CancelOrder,
    Deposited,
    ExecutionReport,
    NewOrder,
    OrderAccepted,
    Rejected,
    Repeated,
    ReplaceAccepted,
    ReplaceOrder,
    Request,
    TooLate,
)
from exchange.ws.books import SIDES, Tracked
from exchange.ws.protocol import Balance, Execution, RequestWord

Command = NewOrder | CancelOrder | ReplaceOrder
Decision = OrderAccepted | CancelAccepted | ReplaceAccepted | Rejected | Notice
Tell = Callable[[int, Execution], None]
"""Called with an account and one of its executions."""

_NUMBER_MASK: Final = 2**32 - 1
_REQUESTS: Final[dict[type[Command], Request]] = {
    NewOrder: Request.NEW_ORDER,
    CancelOrder: Request.CANCEL,
    ReplaceOrder: Request.REPLACE,
}
_WORDS: Final[dict[Request, RequestWord]] = {
    Request.NEW_ORDER: "new",
    Request.CANCEL: "cancel",
    Request.REPLACE: "replace",
}


class Account(msgspec.Struct):
    """One account."""

    seq: int = 0
    """Number of the newest execution."""
    executions: list[Execution] = []
    """The newest executions, without a gap."""
    last_key: int = 0
    """Highest key of a command in the log."""
    undecided: set[int] = set()
    """Keys of undecided commands in the log."""
    decided: dict[int, Execution] = {}
    """Deciding executions of the newest commands, by key."""
    forgotten: int = 0
    """Decisions for keys up to this one may no longer be kept."""
    last_number: int = 0
    """Highest number of an accepted order. Programs may send orders without keys, so it can exceed `last_key`."""
    cash: int = 0
    positions: dict[int, int] = {}
    """Lots by instrument."""

    def balance(self) -> Balance:
        """Return cash and positions."""
        return Balance(cash=self.cash, positions=sorted(self.positions.items()))

    def after(self, seq: int, count: int) -> list[Execution]:
        """Return up to `count` kept executions with numbers above `seq`."""
        if not self.executions:
            return []
        skip = max(0, seq + 1 - self.executions[0].seq)
        return self.executions[skip : skip + count]


class Accounts(msgspec.Struct):
    """All accounts. Between two messages, this state depends only on the log up to that position.

    Args:
        kept: Maximum number of executions, and of decisions, kept for each account.
    """

    kept: int
    accounts: dict[int, Account] = {}
    commands: dict[int, tuple[int, int, Request, int]] = {}
    """Account, key, request and client of undecided commands, by position."""
    repeated: int = 0

    def find(self, account: int) -> Account:
        """Return an account for reading; an empty one if the log does not contain it."""
        return self.accounts.get(account) or Account()

    def _of(self, account: int) -> Account:
        """Return an account; create it if it does not exist."""
        found = self.accounts.get(account)
        if found is None:
            found = self.accounts[account] = Account()
        return found

    def deposit(self, it: Deposited) -> None:
        """Book a deposit."""
        account = self._of(it.account)
        if it.instrument == CASH:
            account.cash += it.amount
        else:
            account.positions[it.instrument] = account.positions.get(it.instrument, 0) + it.amount

    def trade(self, it: ExecutionReport, order: Tracked) -> None:
        """Book one side of a trade."""
        account, lots = self._of(it.account), -it.last_quantity if order.side else it.last_quantity
        account.cash -= lots * it.last_price
        account.positions[order.instrument] = account.positions.get(order.instrument, 0) + lots

    def command(self, position: int, it: Command) -> None:
        """Process a command in the log."""
        self.commands[position] = it.account, it.key, _REQUESTS[type(it)], it.client
        account = self._of(it.account)
        account.last_key = max(account.last_key, it.key)
        if it.key:
            account.undecided.add(it.key)

    def repeat(self, cause: int, _it: Repeated) -> None:
        """Process a duplicate command, which risk has skipped."""
        self.repeated += 1
        found = self.commands.pop(cause, None)
        if found is not None:
            self._of(found[0]).undecided.discard(found[1])

    def decide(self, position: int, cause: int, it: Decision, tell: Tell) -> None:
        """Process a decision of risk, or its notice that it has not handled a command."""
        found = self.commands.pop(cause, None)
        if found is None:
            return
        number, key, request, client = found
        account = self._of(number)
        account.seq += 1
        shared = {
            "seq": account.seq,
            # A notice names no order. A new one has the key of its command as its number.
            "order": key * (request is Request.NEW_ORDER)
            if isinstance(it, Notice)
            else it.order & _NUMBER_MASK,
            "position": position,
            "cl_ord_id": key,
            "client": client,
            "request": _WORDS[request],
        }
        match it:
            case Notice():
                made = Execution(event="rejected", reason="not_handled", **shared)  # type: ignore[arg-type]
            case Rejected():
                made = Execution(event="rejected", reason=it.reason.name.lower(), **shared)  # type: ignore[arg-type]
            case OrderAccepted():
                account.last_number = it.order & _NUMBER_MASK
                made = Execution(
                    event="accepted",
                    state="open",
                    instrument=it.instrument,
                    side=SIDES[it.side],
                    quantity=it.quantity,
                    price=it.price,
                    leaves=it.quantity,
                    **shared,  # type: ignore[arg-type]
                )
            case CancelAccepted():
                made = Execution(event="accepted", instrument=it.instrument, **shared)  # type: ignore[arg-type]
            case _:
                made = Execution(
                    event="accepted",
                    instrument=it.instrument,
                    quantity=it.quantity,
                    price=it.price,
                    **shared,  # type: ignore[arg-type]
                )
        if key:
            account.undecided.discard(key)
            account.decided[key] = made
            while len(account.decided) > self.kept:
                oldest = next(iter(account.decided))
                del account.decided[oldest]
                account.forgotten = max(account.forgotten, oldest)
        self._keep(number, account, made, tell)

    def report(self, position: int, it: ExecutionReport, order: Tracked | None, tell: Tell) -> None:
        """Process a report of matching."""
        account = self._of(it.account)
        account.seq += 1
        made = Execution(
            seq=account.seq,
            event=it.why.name.lower(),  # type: ignore[arg-type]  # the words are those of `Why`
            order=it.order & _NUMBER_MASK,
            position=position,
            state=it.state.name.lower(),  # type: ignore[arg-type]  # the words are those of `State`
            instrument=0 if order is None else order.instrument,
            side=None if order is None else SIDES[order.side],
            quantity=0 if order is None else order.quantity,
            price=0 if order is None else order.price,
            leaves=it.leaves,
            last_quantity=it.last_quantity,
            last_price=it.last_price,
            trade=it.trade,
        )
        self._keep(it.account, account, made, tell)

    def too_late(self, position: int, it: TooLate, tell: Tell) -> None:
        """Process a cancel or replace that arrived after the end of its order."""
        account = self._of(it.account)
        account.seq += 1
        made = Execution(
            seq=account.seq,
            event="too_late",
            order=it.order & _NUMBER_MASK,
            position=position,
            request=_WORDS[it.request],
        )
        self._keep(it.account, account, made, tell)

    def _keep(self, number: int, account: Account, made: Execution, tell: Tell) -> None:
        account.executions.append(made)
        # Remove many executions at once, so that the cost of each is small.
        if len(account.executions) > 2 * self.kept:
            del account.executions[: -self.kept]
        tell(number, made)
