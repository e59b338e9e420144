"""The service whose versions the benchmark deploys. Each version is a copy of this file in a directory of its own."""

import enum
from datetime import timedelta

import msgspec
from sequencer.state_machine import Context, StateMachine, handles, message, on_timer

OPEN, DEPOSIT = 3001, 3002


@message(schema=OPEN)
class Open(msgspec.Struct, frozen=True):
    """Request to open accounts."""

    first: int
    count: int


@message(schema=DEPOSIT)
class Deposit(msgspec.Struct, frozen=True):
    """Request to book an amount."""

    account: int
    cents: int


@message(schema=3003)
class Balance(msgspec.Struct, frozen=True):
    """Answer to each request."""

    cents: int


@message(schema=3004)
class Audit(msgspec.Struct, frozen=True):
    """Request to compute, and to set timers that stay pending."""

    rounds: int = 0
    timers: int = 0


class Status(enum.Enum):
    """Whether an account may be used."""

    OPEN = "open"
    FROZEN = "frozen"


class Account(msgspec.Struct):
    """Takes 210 bytes in an export."""

    owner: str
    iban: str
    address: str
    status: Status = Status.OPEN
    cents: int = 0
    held_cents: int = 0
    bookings: int = 0

    def book(self, cents: int) -> int:
        """Book an amount unless the account is frozen, and return the available balance."""
        if self.status is Status.OPEN:
            self.cents += cents
            self.bookings += 1
        return self.cents - self.held_cents


class Bank(StateMachine):
    """Books deposits."""

    accounts: dict[int, Account]

    def __init__(self) -> None:
        self.accounts = {}

    def add(self, first: int, count: int) -> None:
        """Add accounts."""
        for number in range(first, first + count):
            self.accounts[number] = Account(f"owner {number:024}", f"XX{number:020}", f"street {number:083}")

    @handles(Open)
    def open(self, request: Open, ctx: Context) -> None:
        """Open accounts."""
        self.add(request.first, request.count)
        ctx.emit(Balance(0))

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book a deposit."""
        ctx.emit(Balance(self.accounts[deposit.account].book(deposit.cents)))

    @handles(Audit)
    def audit(self, audit: Audit, ctx: Context) -> None:
        """Do that."""
        sum(range(audit.rounds))
        for number in range(audit.timers):
            ctx.schedule("due", at=ctx.time + timedelta(days=30), payload=number)
        ctx.emit(Balance(0))

    @on_timer("due")
    def due(self, number: int, ctx: Context) -> None:
        """No benchmark lasts that long."""
