"""A ledger with keys against repeats, and a fee account that each transfer touches: with tables, and with dicts.

Each version is a copy of this file in a directory of its own.
"""

from datetime import timedelta

from msgspec import Struct
from msgspec.structs import replace
from sequencer.state_machine import (
    Context,
    ExpiringMap,
    ExpiringTable,
    Moment,
    Reject,
    StateMachine,
    Table,
    answers,
    handles,
    message,
    validates,
)

KEEP = timedelta(days=7)
CENTS_MAX = 10**8
OPEN, TRANSFER = 3001, 3002


@message(schema=OPEN)
class Open(Struct, frozen=True):
    """Stands for the past: opens accounts, and remembers as many keys."""

    first: int
    count: int


@message(schema=TRANSFER)
class Transfer(Struct, frozen=True):
    """Request of a client."""

    key: str
    source: str
    target: str
    cents: int


@message(schema=3003)
class Booked(Struct, frozen=True):
    """Answer to either request."""

    key: str
    account: str
    balance: int


@message(schema=3004)
class Refused(Struct, frozen=True):
    """Answer to an invalid transfer."""

    key: str


@message(schema=3005)
class GetFees(Struct, frozen=True):
    """Query for the balance of the fee account, which is the number of transfers."""


class Account(Struct, frozen=True):
    """Row of a table."""

    owner: str
    cents: int
    held: int = 0
    bookings: int = 0


class DictAccount(Struct):
    """Value of a dict, which is changed in place."""

    owner: str
    cents: int
    held: int = 0
    bookings: int = 0


def name_of(number: int) -> str:
    """Return the name of an account."""
    return f"acct-{number:09}"


class Tables(StateMachine, name="bank", atomic=True):
    """The ledger with tables."""

    accounts: Table[str, Account]
    booked: ExpiringTable[str, Booked]
    fees: int = 0

    @handles(Open)
    def open(self, request: Open, ctx: Context) -> None:
        """Open accounts."""
        for number in range(request.first, request.first + request.count):
            name, key = name_of(number), f"{number * 0x9E3779B97F4A7C15 % 2**64:016x}{number:020}"
            self.accounts[name] = Account(f"owner-{number:012}", 10**9)
            self.booked.put(key, Booked(key, name, 10**9), ctx, keep=KEEP)
        ctx.emit(Booked("", "", 0))

    @handles(Transfer)
    def transfer(self, transfer: Transfer, ctx: Context) -> None:
        """Move the money."""
        key, cents = transfer.key, transfer.cents
        if booked := self.booked.get(key, ctx):
            raise Reject(booked)
        source = self.accounts.get(transfer.source)
        if source is None or not 0 < cents < min(source.cents, CENTS_MAX):
            raise Reject(Refused(key))
        self.accounts[transfer.source] = replace(
            source, cents=source.cents - cents - 1, bookings=source.bookings + 1
        )
        if (target := self.accounts.get(transfer.target)) is None:
            raise Reject(Refused(key))
        self.accounts[transfer.target] = replace(
            target, cents=target.cents + cents, bookings=target.bookings + 1
        )
        self.fees += 1
        booked = Booked(key, transfer.source, source.cents - cents - 1)
        self.booked.put(key, booked, ctx, keep=KEEP)
        ctx.emit(booked)

    @answers(GetFees)
    def get_fees(self, query: GetFees, moment: Moment) -> Booked:
        """Read the fee account."""
        return Booked("", "fees", self.fees)


class Dicts(StateMachine, name="bank"):
    """The same ledger with dicts."""

    accounts: dict[str, DictAccount]
    booked: ExpiringMap[str, Booked]
    fees: int = 0

    def __init__(self) -> None:
        self.accounts, self.booked = {}, ExpiringMap()

    @handles(Open)
    def open(self, request: Open, ctx: Context) -> None:
        """Open accounts."""
        for number in range(request.first, request.first + request.count):
            name, key = name_of(number), f"{number * 0x9E3779B97F4A7C15 % 2**64:016x}{number:020}"
            self.accounts[name] = DictAccount(f"owner-{number:012}", 10**9)
            self.booked.put(key, Booked(key, name_of(number), 10**9), ctx, keep=KEEP)
        ctx.emit(Booked("", "", 0))

    @validates(Transfer)
    def check(self, transfer: Transfer, moment: Moment) -> None:
        """Answer a repeated or invalid transfer."""
        if booked := self.booked.get(transfer.key, moment):
            raise Reject(booked)
        source = self.accounts.get(transfer.source)
        if (
            source is None
            or transfer.target not in self.accounts
            or not 0 < transfer.cents < min(source.cents, CENTS_MAX)
        ):
            raise Reject(Refused(transfer.key))

    @handles(Transfer)
    def transfer(self, transfer: Transfer, ctx: Context) -> None:
        """Move the money."""
        source, target = self.accounts[transfer.source], self.accounts[transfer.target]
        source.cents -= transfer.cents + 1
        source.bookings += 1
        booked = Booked(transfer.key, transfer.source, source.cents)
        target.cents += transfer.cents
        target.bookings += 1
        self.fees += 1
        self.booked.put(transfer.key, booked, ctx, keep=KEEP)
        ctx.emit(booked)

    @answers(GetFees)
    def get_fees(self, query: GetFees, moment: Moment) -> Booked:
        """Read the fee account."""
        return Booked("", "fees", self.fees)
