"""A service and a gateway as users of the first release wrote them. Processes of all builds run this file unchanged.

It uses only features of that release, so whatever fails here also fails for users. Its state holds every type of value
that the release stores in snapshots, so that a changed encoding is detected.
"""

import asyncio
import enum
import json
import os
from collections import deque
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any

import msgspec
from sequencer.errors import NotActiveError, RejectedError, RetryableError
from sequencer.gateway import DemoteReason, Gateway, LogMessage
from sequencer.state_machine import (
    Context,
    Moment,
    Reject,
    StateMachine,
    answers,
    handles,
    message,
    on_timer,
    validates,
)
from sequencer.types import Position

PAY, PAID, REFUSED, REMINDER, HOW_MUCH, BALANCE = range(3201, 3207)
REMIND_EVERY = 20
REMIND_AFTER_NS = 50_000_000
KEPT = 16
LOTS = 1000
FEE = 1
FATAL_CENTS = 1313


@message(schema=PAY)
class Pay(msgspec.Struct, frozen=True, array_like=True):
    """A payment into an account. Each payer numbers its payments from 1."""

    account: str
    number: int
    cents: int


@message(schema=PAID)
class Paid(msgspec.Struct, frozen=True):
    """The reply to a payment."""

    account: str
    number: int
    cents: int
    id: int
    lot: int


@message(schema=REFUSED)
class Refused(msgspec.Struct, frozen=True):
    """The reply to a payment of zero."""

    account: str
    number: int


@message(schema=REMINDER)
class Reminder(msgspec.Struct, frozen=True):
    """Emitted by a timer after some of the payments."""

    account: str
    number: int


@message(schema=HOW_MUCH)
class HowMuch(msgspec.Struct, frozen=True):
    """Query for a balance."""

    account: str


@message(schema=BALANCE)
class Balance(msgspec.Struct, frozen=True):
    """Balance of an account, and its number of payments."""

    cents: int
    payments: int


class Size(enum.Enum):
    """Size class of a payment."""

    SMALL = "small"
    LARGE = "large"


@dataclass
class Account:
    """State of one account."""

    cents: int
    payments: int
    newest: deque[int]
    sizes: dict[str, int]
    mean: float
    interest: Decimal
    since: datetime


class Bank(StateMachine):
    """Books payments into accounts."""

    accounts: dict[str, Account]
    refused: set[tuple[str, int]]
    ids: list[int]
    largest: Pay | None
    total: int

    def __init__(self) -> None:
        self.accounts = {}
        self.refused = set()
        self.ids = []
        self.largest = None
        self.total = 0

    @validates(Pay)
    def check(self, pay: Pay, moment: Moment) -> None:
        """Reject a payment of zero."""
        if pay.cents <= 0:
            raise Reject(Refused(pay.account, pay.number))

    @handles(Pay)
    def pay(self, pay: Pay, ctx: Context) -> None:
        """Book a payment, and emit the reply."""
        account = self.accounts.get(pay.account)
        if account is None:
            since = datetime.fromtimestamp(ctx.time_ns // 10**9, tz=UTC)
            account = Account(0, 0, deque(), {}, 0.0, Decimal(0), since)
            self.accounts[pay.account] = account
        account.cents += self.credit(pay)
        account.payments += 1
        account.newest.append(pay.cents)
        if len(account.newest) > KEPT:
            account.newest.popleft()
        size = Size.LARGE if pay.cents > 500 else Size.SMALL
        account.sizes[size.value] = account.sizes.get(size.value, 0) + 1
        account.mean += (pay.cents - account.mean) / account.payments
        account.interest += Decimal(pay.cents) / 300
        if self.largest is None or pay.cents > self.largest.cents:
            self.largest = pay
        self.total += pay.cents
        self.ids = [*self.ids[1 - KEPT :], ctx.new_id()]
        if pay.number % REMIND_EVERY == 0:
            ctx.schedule("remind", at=ctx.time_ns + REMIND_AFTER_NS, payload=pay)
        ctx.emit(Paid(pay.account, pay.number, account.cents, self.ids[-1], self.draw_lot(ctx)))

    def credit(self, pay: Pay) -> int:
        """Return the cents that the account gets for a payment."""
        return pay.cents

    def draw_lot(self, ctx: Context) -> int:
        """Return a random lot number."""
        return ctx.random.below(LOTS)

    @handles(Refused)
    def remember(self, refused: Refused, ctx: Context) -> None:
        """Record a refusal that the service itself emitted."""
        self.refused.add((refused.account, refused.number))

    @on_timer("remind")
    def remind(self, pay: Pay, ctx: Context) -> None:
        """Emit the reminder of a payment."""
        ctx.emit(Reminder(pay.account, pay.number))

    @answers(HowMuch)
    def how_much(self, query: HowMuch, moment: Moment) -> Balance:
        """Return the balance of an account."""
        account = self.accounts.get(query.account)
        return Balance(account.cents, account.payments) if account else Balance(0, 0)


class WrongBank(Bank, name="Bank"):
    """Emits other lot numbers than `Bank`, so replicas of the two diverge from the first payment on."""

    def draw_lot(self, ctx: Context) -> int:
        """Return a lot number that `Bank` never returns."""
        return super().draw_lot(ctx) + LOTS


class FeeBank(Bank, name="Bank"):
    """A later version that charges a fee, so the balances show which version has booked each payment."""

    def credit(self, pay: Pay) -> int:
        """Return the payment without the fee."""
        return pay.cents - FEE


class FragileBank(Bank, name="Bank"):
    """Halts at a payment of `FATAL_CENTS`."""

    def credit(self, pay: Pay) -> int:
        """Fail at that amount."""
        if pay.cents == FATAL_CENTS:
            raise ValueError("a fault of this version")
        return pay.cents


class TellerConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Configuration of a `Teller`."""

    said: str


class Teller(Gateway):
    """While active, pays into an account of its group, one payment after another, and records each reply.

    Each payment is numbered after the last one in the log. The numbers in the log therefore have a gap or a repeat only
    if two gateways were active at once, or if one became active before it had read everything that its predecessor
    published.
    """

    messages = (Pay, Paid)
    config_type = TellerConfig

    def __init__(self, config: msgspec.Struct | None = None) -> None:
        super().__init__(config)
        assert isinstance(config, TellerConfig)
        self._said = Path(config.said).open("a", buffering=1, encoding="utf-8")  # noqa: SIM115  # closed by on_stop
        self._account = Path(config.said).stem
        self._in_log = 0
        self._sent = 0
        self._role_epoch = 0

    def _say(self, what: str, **facts: Any) -> None:  # any JSON value
        self._said.write(json.dumps({"pid": os.getpid(), "what": what, **facts}) + "\n")

    def on_log_message(self, message: LogMessage) -> None:
        """Track the newest payment in the log, and record replies while active."""
        value = message.value
        if isinstance(value, Pay) and value.account == self._account:
            self._in_log = value.number
        elif isinstance(value, Paid) and value.account == self._account and self.link.may_speak:
            self._say("paid", number=value.number, epoch=self.link.role_epoch)

    def on_promote(self, role_epoch: int) -> None:
        """Continue after the last payment of the previous gateway. In the same epoch, its own may be in flight."""
        if role_epoch != self._role_epoch:
            self._role_epoch, self._sent = role_epoch, self._in_log
        self._say("promoted", epoch=role_epoch)

    def on_demote(self, reason: DemoteReason) -> None:
        """Record the demotion."""
        self._say("demoted", reason=reason.value)

    def on_tick(self) -> None:
        """Publish the next payment once the previous one is in the log."""
        if not self.link.may_speak or self._sent != self._in_log:
            return
        number = self._in_log + 1
        try:
            future = self.link.publish(Pay(self._account, number, 1 + number % 999))
        except (NotActiveError, RejectedError):
            return
        self._sent = number
        future.add_done_callback(self._on_published)

    def _on_published(self, done: "asyncio.Future[Position]") -> None:
        error = done.exception()
        if isinstance(error, RetryableError):
            self._sent = self._in_log
        elif error is not None:
            self._say("refused", why=str(error))

    async def on_stop(self) -> None:
        """Close the file."""
        self._said.close()

    def snapshot(self) -> bytes | None:
        """Encode the number of the newest payment in the log."""
        return msgspec.msgpack.encode(self._in_log)

    def restore(self, state: bytes) -> None:
        """Restore that number."""
        self._in_log = self._sent = msgspec.msgpack.decode(state, type=int)
