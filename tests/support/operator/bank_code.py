"""The files of a user's image: a bank that reads a data file, and that takes its fee from an installed package.

A second service counts its payments, and a reader writes the counts into SQLite.
"""

from pathlib import Path

from msgspec import Struct
from sequencer.state_machine import message

OPENING = 1_000_000
POISON = 13
"""Amount at which the code of an image with `is_faulty` raises."""

_BANK = """
import json
from pathlib import Path

import bank_fees
from msgspec import Struct
from sequencer.state_machine import Context, StateMachine, handles, invariant, message

OPENING = json.loads(Path(__file__).with_name("accounts.json").read_text())["opening"]


@message(schema=101)
class Pay(Struct, frozen=True):
    cents: int


@message(schema=102)
class Paid(Struct, frozen=True):
    balance: int


class Bank(StateMachine, name="bank"):
    balance: int
    paid: int

    def __init__(self) -> None:
        self.balance, self.paid = OPENING, 0

    @handles(Pay)
    def pay(self, pay: Pay, ctx: Context) -> None:
        if {is_faulty} and pay.cents == {poison}:
            raise ValueError("an unlucky amount")
        for _ in range(-pay.cents):  # A negative amount takes time.
            pass
        cost = pay.cents + bank_fees.FEE + {surcharge}
        self.balance -= cost
        self.paid += cost
        ctx.emit(Paid(self.balance))

    @invariant
    def adds_up(self) -> bool:
        return self.balance + self.paid == OPENING
"""
_OFFICE = """
from bank import Paid
from msgspec import Struct
from sequencer.connectors.sql import Projection, Table
from sequencer.gateway import Gateway
from sequencer.reader import Delivery
from sequencer.reader import handles as reads
from sequencer.state_machine import Context, StateMachine, handles, message


@message(schema=103)
class Counted(Struct, frozen=True):
    payments: int
    balance: int


class Audit(StateMachine, name="audit"):
    payments: int

    def __init__(self) -> None:
        self.payments = 0

    @handles(Paid)
    def count(self, paid: Paid, ctx: Context) -> None:
        self.payments += 1
        ctx.emit(Counted(self.payments, paid.balance))


class Report(Projection):
    tables = (Table("counted", {"payments": int, "balance": int}, key="payments"),)
    start = "now"

    @reads(Counted)
    def insert(self, counted: Counted, delivery: Delivery) -> None:
        if counted.balance < 0:
            raise ValueError("an overdraft")
        self.execute("INSERT INTO counted VALUES ($1, $2)", counted.payments, counted.balance)


class Door(Gateway):
    pass
"""
AUDIT = {"clusterRef": "main", "entrypoints": ["office:Audit"]}
REPORT = {"clusterRef": "main", "kind": "Reader", "entrypoints": ["office:Report"]}
TOGETHER = {"startsWith": {"services": ["bank", "audit"], "readers": ["report"]}}
SPEC = {"clusterRef": "main", "entrypoints": ["bank:Bank"], "clientSchemas": [101]}
EXPECTED = [
    {"message": message, "field": field, "reason": "another fee"}
    for message, field in (("Paid", "balance"), ("bank", "balance"), ("bank", "paid"))
]


@message(schema=101)
class Pay(Struct, frozen=True):
    """Request of a client."""

    cents: int


@message(schema=102)
class Paid(Struct, frozen=True):
    """Its answer."""

    balance: int


def write_bank(folder: Path, *, surcharge: int = 0, fee: int = 0, is_faulty: bool = False) -> Path:
    """Write the files of one image, and return their folder. `fee` changes only the release of the dependency."""
    release = folder / f"bank_fees-1.{fee}.dist-info"
    release.mkdir(parents=True)
    (release / "METADATA").write_text(f"Metadata-Version: 2.1\nName: bank-fees\nVersion: 1.{fee}\n", "ascii")
    (folder / "bank_fees.py").write_text(f"FEE = {fee}\n", "ascii")
    (folder / "office.py").write_text(_OFFICE, "ascii")
    (folder / "accounts.json").write_text(f'{{"opening": {OPENING}}}', "ascii")
    (folder / "bank.py").write_text(
        _BANK.format(surcharge=surcharge, is_faulty=is_faulty, poison=POISON), "ascii"
    )
    return folder
