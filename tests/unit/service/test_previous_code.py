"""Imports old code from a directory, as a replica with `--previous` does."""

import sys

from sequencer.service.previous_code import load_previous
from sequencer.state_machine import StateMachine

BANK = """
import msgspec
from sequencer.state_machine import StateMachine, handles, message

@message(schema=70)
class Pay(msgspec.Struct, frozen=True):
    cents: int

class Bank(StateMachine):
    @handles(Pay)
    def pay(self, pay, ctx):
        pass
"""


def test_old_code_uses_the_runtime_of_the_replica_although_pip_has_put_one_beside_it(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    (tmp_path / "bank.py").write_text(BANK)
    for package in ("sequencer", "msgspec"):
        (tmp_path / package).mkdir()
        (tmp_path / package / "__init__.py").write_text("raise ImportError('the copy was imported')")
    (bank,) = load_previous([f"907={tmp_path}"], ["bank:Bank"])[907]
    assert issubclass(bank, StateMachine)
