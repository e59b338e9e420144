"""Old code from a directory uses the classes that the new version has not changed, and only those.

Each test writes two versions of a package, and imports them as a replica does. Checked: which classes they share, that
a switch moves the instances of these, and that no migration can tell.
"""

import itertools
import sys
from textwrap import dedent

import pytest
from sequencer.service.machine_loader import load_python_machines
from sequencer.service.previous_code import load_previous
from sequencer.state_machine import Kernel
from sequencer.state_machine.exports import read_export
from sequencer.state_machine.versions import LogVersion

RULES = """
import enum
from decimal import Decimal
from typing import NewType

FEE = 1
RATE = Decimal("0.5")
Cents = NewType("Cents", int)

class Status(enum.Enum):
    OPEN = 1
    FROZEN = 2

def fee_of(cents):
    return FEE + int(cents * RATE)
"""
BANK = """
import dataclasses
import msgspec
from sequencer.state_machine import Context, StateMachine, handles, message, migrates, upcast
from PACKAGE import rules
from PACKAGE.rules import Cents, Status, fee_of

LIMIT = 100

@message(schema=70, version=2)
class Pay(msgspec.Struct, frozen=True):
    cents: int

@dataclasses.dataclass
class Card:
    number: int = 0

class Account(msgspec.Struct):
    "An account."
    cents: Cents
    status: Status = Status.OPEN
    limit: int = LIMIT
    last: Pay | None = None
    card: "Card | None" = None

    def fee(self):
        return fee_of(self.cents)

# after the classes

class Shape:
    accounts: dict[int, Account]

class Bank(StateMachine):
    accounts: dict[int, Account]
    seen: list[bool]

    def __init__(self):
        self.accounts = {}
        self.seen = []

    @handles(Pay)
    def pay(self, pay: Pay, ctx: Context):
        self.accounts[0].cents += 1
"""
AFTER = "# after the classes"
UPCASTER = """
class Old(msgspec.Struct):
    euros: int
@upcast(Pay, from_version=1)
def from_euros(old: Old):
    return Pay(100 * old.euros)
"""
_numbers = itertools.count()


@pytest.fixture
def versions(tmp_path, monkeypatch):
    """Return a function that imports two versions, after replacing texts in both or in one of them."""
    package, modules = f"bank_{next(_numbers)}", set(sys.modules)
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))

    def load(*, both=(), old=(), new=(), method=""):
        for folder, changes, more in (("old", (*both, *old), ""), ("new", (*both, *new), method)):
            (path := tmp_path / folder / package).mkdir(parents=True)
            texts = {"__init__": "", "rules": RULES, "bank": BANK + more}
            for text, other in changes:
                assert text in "".join(texts.values())
                texts = {name: one.replace(text, other) for name, one in texts.items()}
            for name, text in texts.items():
                (path / f"{name}.py").write_text(text.replace("PACKAGE", package), encoding="utf-8")
        monkeypatch.syspath_prepend(tmp_path / "new")
        names = [f"{package}.bank:Bank"]
        (own,) = load_python_machines(names)
        return load_previous([f"1={tmp_path / 'old'}"], names)[1][0], own

    yield load
    for name in set(sys.modules) - modules:
        if name.startswith((package, "previous_version_")):
            del sys.modules[name]


def module_of(machine):
    return sys.modules[machine.__module__]


def observer(old, new):
    kernel = Kernel([new], service=1, version=2, previous={1: [old]})
    code = module_of(old)
    kernel.machine(old).accounts[0] = code.Account(10, last=code.Pay(3), card=code.Card(7))
    return kernel


@pytest.mark.parametrize(
    "change",
    [
        ("cents += 1", "cents += 2"),
        ('"An account."', '"The account of a customer."'),
        ("LIMIT = 100", "\n\n# A comment.\nOTHER = 5\nLIMIT = 100"),
    ],
    ids=["handler", "docstring", "lines"],
)
def test_a_switch_moves_the_instances_of_unchanged_classes(versions, change):
    old, new = versions(new=[change])
    kernel = observer(old, new)
    expected = Kernel.continue_from(kernel.export(2), [new], epoch=2, service=1, version=2)

    continued = kernel.continue_here(2, epoch=2).kernel

    assert continued.machine(new).accounts is kernel.machine(old).accounts
    assert read_export(continued.export(2)).digest == expected.digest
    assert old.pay.__code__.co_filename != new.pay.__code__.co_filename
    returned = continued.continue_here(LogVersion(1, 2).number, epoch=3).kernel
    assert returned.machine(old).accounts is kernel.machine(old).accounts


CHANGES = {
    "field": {"new": [("    last: Pay", "    held: int = 0\n    last: Pay")]},
    "option": {"new": [("Account(msgspec.Struct)", "Account(msgspec.Struct, omit_defaults=True)")]},
    "method": {"new": [("return fee_of(self.cents)", "return 0")]},
    "default": {"new": [("LIMIT = 100", "LIMIT = 200")]},
    "type of a default": {"new": [("LIMIT = 100", "LIMIT = 100.0")]},
    "deleted default": {"both": [(AFTER, "del LIMIT")], "new": [("LIMIT = 100", "LIMIT = 200")]},
    "function": {"new": [("FEE + int", "FEE - int")]},
    "constant of a function": {"new": [("FEE = 1", "FEE = 2")]},
    "digits of a constant": {"new": [('"0.5"', '"0.50"')]},
    "constant set from outside": {"new": [(AFTER, "rules.FEE = 2")]},
    "member of an enum": {"new": [("FROZEN = 2", "FROZEN = 2\n    CLOSED = 3")]},
    "class in a string": {"new": [("number: int = 0", "number: int = 1")]},
    "new type": {"new": [('"Cents", int', '"Cents", float')]},
    "schema": {"new": [("schema=70", "schema=79")]},
    "upcaster": {"both": [(AFTER, UPCASTER)]},
    "replaced method": {"old": [(AFTER, "Account.fee = lambda self: 0")]},
    "added attribute": {"new": [(AFTER, "Account.BONUS = 1")]},
    "mutable global": {"both": [("FEE = 1", "FEES = [1]"), ("FEE +", "FEES[0] +")]},
    "module": {"both": [("return fee_of(", "return rules.fee_of(")]},
    "import in a method": {
        "both": [("return fee_of(self.cents)", "from PACKAGE.rules import FEE\n        return FEE")]
    },
    "name in a text": {"both": [("FEE + int", "globals()['FEE'] + int")]},
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_class_that_may_behave_differently_stays_separate(versions, change):
    old, new = versions(**CHANGES[change])
    kernel = observer(old, new)

    account = kernel.continue_here(2, epoch=2).kernel.machine(new).accounts[0]

    assert module_of(old).Account is not module_of(new).Account
    assert (type(account), account.cents) == (module_of(new).Account, 10)
    assert kernel.machine(old).accounts[0].status is module_of(old).Status.OPEN


def test_old_code_that_refuses_a_second_import_keeps_its_classes(versions, monkeypatch):
    monkeypatch.setattr(sys, "imports", [], raising=False)
    old, new = versions(old=[(AFTER, "import sys\nassert not sys.imports\nsys.imports.append(1)")])
    assert module_of(old).Account is not module_of(new).Account


def method(text):
    return "\n" + "\n".join(f"    {line}" for line in dedent(text).splitlines())


UP = """
@migrates(from_version=1)
def up(self, before):
    account = before.accounts[0]
    self.seen = [account.fee() == 6, isinstance(account, Account), before.accounts is self.accounts]
"""


@pytest.mark.parametrize("by_frame", [True, False])
def test_a_migration_gets_the_classes_of_the_old_code_as_in_earlier_releases(versions, by_frame):
    # Only the real state machine has this method, so the declared attributes do not suffice.
    old, new = versions(
        old=[("    @handles", "    def total(self): return 0\n    @handles")],
        method=method(UP + "    before.total()"),
    )
    kernel = observer(old, new)
    assert module_of(old).Account is module_of(new).Account

    if by_frame:
        kernel.switch(LogVersion.of(2))
    else:
        kernel = kernel.continue_here(2, epoch=2).kernel

    assert kernel.machine(new).seen == [True, False, False]
    assert type(kernel.machine(new).accounts[0]) is module_of(new).Account


def test_so_does_the_way_down_at_a_frame(versions):
    down = """
    @migrates(to_version=1)
    def down(self, before):
        before.seen = [isinstance(before.accounts[0], Account), before.accounts is self.accounts]
    """
    old, new = versions(method=method(down))
    kernel = observer(old, new)
    kernel.switch(LogVersion.of(2))

    kernel.switch(LogVersion(1, 2))

    assert kernel.machine(old).seen == [False, False]
    assert type(kernel.machine(old).accounts[0]) is module_of(old).Account


def test_a_migration_that_leaves_an_attribute_alone_does_not_copy_it(versions):
    up = """
    @migrates(from_version=1)
    def up(self, before: Shape):
        self.seen = [True]
    """
    old, new = versions(method=method(up))
    kernel = observer(old, new)

    continued = kernel.continue_here(2, epoch=2).kernel.machine(new)

    assert (continued.seen, continued.accounts is kernel.machine(old).accounts) == ([True], True)
