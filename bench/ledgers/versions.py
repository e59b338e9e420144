"""The source code of the ledger's versions. The second one has another limit, and another field in each account."""

from pathlib import Path
from typing import Final

from bench.ledgers import service

_FUNCTIONS: Final = """
from sequencer.state_machine import migrates

class Before(Struct, frozen=True):
    owner: str
    cents: int
    held: int = 0
    bookings: int = 0

class Tables(Tables, name="bank"):
    @staticmethod
    @migrates(from_version=1, table="accounts")
    def with_limit(name: str, account: Before) -> Account:
        return Account(account.owner, account.cents, account.held, account.bookings, len(name))

    @staticmethod
    @migrates(to_version=1, table="accounts")
    def without_limit(name: str, account: Account) -> Before:
        return Before(account.owner, account.cents, account.held, account.bookings)
"""


def source_of(side: str, version: int) -> str:
    """Return a module whose state machine is called `Bank`, for the side `tables`, `functions` or `dicts`."""
    source, last = Path(service.__file__).read_text(encoding="utf-8"), "    bookings: int = 0\n"
    if version > 1:
        source = source.replace(last, last + "    limit: int = 0\n").replace("= 10**8", "= 10**7")
        source += _FUNCTIONS * (side == "functions")
    return f"{source}\n\nBank = {'Dicts' if side == 'dicts' else 'Tables'}\n"
