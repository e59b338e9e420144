"""A broker with keys, a job by timers and an output that it handles itself, in versions with other fees and faults."""

from datetime import timedelta
from functools import cache
from typing import ClassVar, NamedTuple

import msgspec
from msgspec import Struct
from sequencer._records._switch_records import Converted, SwitchKind, SwitchMethod, SwitchRecord
from sequencer.admin import Admin
from sequencer.state_machine import (
    Context,
    Request,
    Requests,
    StateMachine,
    Table,
    handles,
    message,
    on_timer,
)
from sequencer.types import FrameKind
from support.machines.bank import SERVICE, Bank
from support.machines.switching_bank import SwitchingBank

TRADE, BILL, AUDIT, BOOKED, DECLINED, REBATE, CHARGED, STATEMENT = range(421, 429)
FAILING, HALTING, REBATED, UNLUCKY = 1013, 1017, 1050, 1077
"""Amounts that the broker, or one of its faults, treats in a special way."""
STRANGER = "zed"


class Rules(NamedTuple):
    """What a version does.

    Attributes:
        fault: `fails` raises at `FAILING`, `halts` halts at `HALTING` and when the job gets to `STRANGER`,
            `declines` declines `UNLUCKY`, and `drifts` counts each trade twice.
    """

    fee: int
    fault: str = ""


@message(schema=TRADE)
class Trade(Struct, frozen=True):
    """Changes a balance."""

    request: Request
    account: str
    cents: int


@message(schema=BILL)
class Bill(Struct, frozen=True):
    """Begins the job that charges the fee to each account, in place of one that runs."""


@message(schema=AUDIT)
class Audit(Struct, frozen=True):
    """Asks for a statement."""


@message(schema=BOOKED)
class Booked(Struct, frozen=True):
    """Answer to a trade."""

    booking: int
    account: str
    fee: int
    balance: int


@message(schema=DECLINED)
class Declined(Struct, frozen=True):
    """Answer to a trade that would overdraw its account."""

    account: str


@message(schema=REBATE)
class Rebate(Struct, frozen=True):
    """Half of a fee, which the broker pays back when it reads this."""

    account: str
    cents: int


@message(schema=CHARGED)
class Charged(Struct, frozen=True):
    """The job has charged an account."""

    account: str
    fee: int


class Account(Struct, frozen=True):
    """A row."""

    balance: int = 0
    trades: int = 0


@message(schema=STATEMENT)
class Statement(Struct, frozen=True):
    """The whole state."""

    accounts: list[tuple[str, Account]]
    fees: int


class Broker(StateMachine, atomic=True):
    """Charges 100 cents for each trade."""

    RULES: ClassVar[Rules] = Rules(100)

    accounts: Table[str, Account]
    requests: Requests[Booked | Declined]
    fees: int = 0
    job: int = 0

    def _book(self, name: str, cents: int, fee: int, trades: int = 0) -> int:
        account = self.accounts.get(name, Account())
        self.accounts[name] = Account(account.balance + cents - fee, account.trades + trades)
        self.fees += fee
        return self.accounts[name].balance

    @handles(Trade, once=timedelta(days=1))
    def trade(self, trade: Trade, ctx: Context) -> None:
        """Book a trade, unless it overdraws its account."""
        fee, fault = self.RULES
        if (fault, trade.cents) == ("fails", FAILING):
            raise ValueError
        if (fault, trade.cents) == ("halts", HALTING):
            raise SystemError
        is_overdrawn = (
            trade.cents < 0 and self.accounts.get(trade.account, Account()).balance + trade.cents < 0
        )
        if is_overdrawn or (fault, trade.cents) == ("declines", UNLUCKY):
            self.requests.answer(trade.request, Declined(trade.account), ctx)
            return
        balance = self._book(trade.account, trade.cents, fee, 1 + (fault == "drifts"))
        self.requests.answer(trade.request, Booked(ctx.new_id(), trade.account, fee, balance), ctx)
        if trade.cents == REBATED:
            ctx.emit(Rebate(trade.account, fee // 2))

    @handles(Rebate)
    def rebate(self, rebate: Rebate, ctx: Context) -> None:
        """Pay back."""
        self._book(rebate.account, 0, -rebate.cents)

    @handles(Bill)
    def bill(self, _: Bill, ctx: Context) -> None:
        """Begin the job."""
        ctx.cancel(self.job)
        self.job = ctx.schedule("charge", at=ctx.time_ns + 10**8, payload="")

    @on_timer("charge")
    def charge(self, after: str, ctx: Context) -> None:
        """Charge the next account."""
        for name, _ in self.accounts.range(f"{after}\0"):
            if (self.RULES.fault, name) == ("halts", STRANGER):
                raise SystemError
            self._book(name, 0, self.RULES.fee)
            ctx.emit(Charged(name, self.RULES.fee))
            self.job = ctx.schedule("charge", at=ctx.time_ns + 10**7, payload=name)
            break

    @handles(Audit)
    def audit(self, _: Audit, ctx: Context) -> None:
        """Emit the state."""
        ctx.emit(Statement(list(self.accounts.items()), self.fees))


@cache
def broker(fee: int, fault: str = "") -> type[Broker]:
    """Return the state machine with these rules."""

    class Version(Broker, name="Broker", atomic=True):
        RULES: ClassVar[Rules] = Rules(fee, fault)

    return Version


class Brokerage(SwitchingBank):
    """A stepped cluster with replicas of the broker, which register their service themselves."""

    def __init__(self, directory, cluster=None, **options):
        Bank.__init__(self, directory, cluster, is_registered=False)
        self.frames_per_event, self.replicas, self._keys = None, {}, 0
        self.options = {"hold_bytes": 1, "tick_s": 0.05, **options}

    @property
    def service(self):
        """Its administration."""
        admin = Admin(self.cluster.connection, environment=self.cluster.environment)
        return admin.service("till", service_id=SERVICE)

    def release(self, version, machine):
        """Start a version, and transfer the state to it; return the number of its epoch."""
        self.start_version(machine, version, standby=version > 1)
        return 1 if version == 1 else self.transfer(version)

    def transfer(self, version):
        """Switch to a version that runs, without a verdict; return the epoch, or None if the switch is void."""
        (status,) = self.cluster.status().services
        kind = SwitchKind.PROMOTION if version >= status.version else SwitchKind.ROLLBACK
        record = SwitchRecord(
            seen=status.newest_epoch,
            version=version,
            continues=status.version,
            kind=kind,
            method=SwitchMethod.TRANSFER,
            timeout_ns=5 * 10**9,
        )
        decision = self.decision(self.append(record))
        return decision.epoch if isinstance(decision, Converted) else None

    def send(self, sent):
        """Publish a message, and return its position."""
        schema = {Trade: TRADE, Bill: BILL, Audit: AUDIT}[type(sent)]
        return self.publish(msgspec.msgpack.encode(sent), schema)

    def trade(self, account, cents, key=None):
        """Publish a trade, by default with a new key, and return its position."""
        self._keys += 1
        return self.send(Trade(Request(key or f"key-{self._keys}"), account, cents))

    def answers(self, cause, schema):
        """Wait for the outputs of one schema for an input, and return their payloads."""

        def find():
            frames = self.log.frames(cause, FrameKind.OUTPUT)
            return [one.payload for one in frames if (one.cause, one.schema_id) == (cause, schema)]

        self.cluster.run_until(find)
        return find()

    def audit(self):
        """Return the state."""
        return msgspec.msgpack.decode(self.answers(self.send(Audit()), STATEMENT)[0], type=Statement)
