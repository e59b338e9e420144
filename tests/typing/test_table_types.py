"""Type checks of tables; see `test_log_types` for the method."""

from collections.abc import Iterator
from datetime import timedelta
from typing import assert_type

import msgspec
import pytest
from sequencer.state_machine import ExpiringTable, MisuseError, StateMachine, Table


class Account(msgspec.Struct, frozen=True):
    cents: int = 0


class Ledger(StateMachine):
    accounts: Table[str, Account]
    answers: ExpiringTable[str, int]


class Now(msgspec.Struct):
    time_ns: int = 1


def test_revealed_types() -> None:
    ledger = Ledger()
    ledger.accounts["ann"] = Account(1)
    ledger.answers.put("key", 7, Now(), keep=timedelta(days=1))
    assert assert_type(ledger.accounts["ann"], Account) == Account(1)
    assert assert_type(ledger.accounts.get("bob"), Account | None) is None
    assert assert_type(ledger.accounts.get("bob", Account()), Account) == Account()
    assert list(assert_type(ledger.accounts.range("a"), Iterator[tuple[str, Account]])) == [
        ("ann", Account(1))
    ]
    assert assert_type(ledger.answers.get("key", Now()), int | None) == 7


def test_other_keys_and_rows_are_refused() -> None:
    ledger = Ledger()
    ledger.accounts["ann"] = Account(1)
    with pytest.raises(MisuseError):
        ledger.accounts[7] = Account()  # type: ignore[index]
    with pytest.raises(MisuseError):
        ledger.accounts["ann"] = 7  # type: ignore[assignment]
    with pytest.raises(MisuseError):
        ledger.answers.put("key", "seven", Now(), keep=timedelta(days=1))  # type: ignore[arg-type]
    with pytest.raises(AttributeError):
        ledger.accounts["ann"].cents += 1  # type: ignore[misc]
