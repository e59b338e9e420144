"""The ledger of `sequencer new` books nothing for the body that the page of the HTTP gateway fills in."""

import importlib
import sys
from pathlib import Path

import pytest
import sequencer
from sequencer import MemoryLog, Request


@pytest.fixture
def ledger(monkeypatch):

    monkeypatch.syspath_prepend(Path(sequencer.__file__).parent / "local/template")
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.delitem(sys.modules, "ledger", raising=False)
    yield importlib.import_module("ledger")
    del sys.modules["ledger"]


@pytest.mark.parametrize("target", ["", " "])
def test_no_money_goes_to_an_account_without_a_name(ledger, target):
    log = MemoryLog()
    service = log.start(ledger.Ledger)
    assert log.call(service, ledger.Transfer(Request("a"), "ann", target, 1), ledger.Refused)
    assert dict(service.machine(ledger.Ledger).balances) == {"ann": ledger.CAPITAL, "bob": 0}
