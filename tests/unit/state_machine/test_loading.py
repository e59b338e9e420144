"""Changed code loads all of a snapshot, or none of it.

Input: the source of a service, and edits of it. Checked: which part a refusal names, and that a load by the same
version reproduces the digest. Kernels are real.
"""

import sys
import types

import pytest
from sequencer.service import native
from sequencer.service._native_kernel import NativeKernel
from sequencer.state_machine import Kernel, MisuseError
from sequencer.types import FrameKind
from support.machines.bank import SERVICE, Bank

SOURCE = """
import enum
from dataclasses import dataclass
from functools import cached_property
from msgspec import Struct
from sequencer.state_machine import Context, StateMachine, handles, on_timer
from support.machines.bank import Balance, Deposit

class Way(enum.Enum):
    CASH = "cash"
    CARD = "card"

class Account(Struct):
    cents: int = 0
    way: Way = Way.CASH

@dataclass
class Hold:
    amount: int = 0
    kind: Way = Way.CASH

class Fee(Struct, frozen=True):
    due: int = 0

class Till(StateMachine):
    cents: int = 0
    accounts: dict[str, Account]
    holds: list[Hold]
    # class

    def __init__(self):
        self.accounts, self.holds = {"ann": Account()}, []
        # init

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        self.cents += deposit.cents
        account = self.accounts["ann"]
        account.cents += deposit.cents
        account.way = Way("card")
        # An int of this size needs the exact form.
        self.holds.append(Hold(2**70, Way("card")))
        ctx.schedule("fee", at=2**62, payload=Fee(3))
        ctx.emit(Balance(deposit.cents))
        # handler

    @on_timer("fee")
    def fee(self, fee: Fee, ctx: Context) -> None: ...

class Audit(StateMachine):
    seen = 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        self.seen += 1

MACHINES = [Till, Audit]
"""
RENAMED = {
    "self.cents": "self.balance",
    "    cents: int = 0\n    accounts": "    balance: int = 0\n    accounts",
}


@pytest.fixture
def code(monkeypatch):
    def load(edits=None, *, module=None):
        source = SOURCE
        for old, new in (edits or {}).items():
            assert old in source
            source = source.replace(old, new)
        made = types.ModuleType(module or "edited_till")
        monkeypatch.setitem(sys.modules, made.__name__, made)
        exec(source, vars(made))  # noqa: S102  # the source above
        return made.MACHINES

    return load


@pytest.fixture(scope="module")
def log(tmp_path_factory):
    bank = Bank(tmp_path_factory.mktemp("bank"))
    bank.deposit(500)
    return bank.log.data


def saved_by(machines, log):
    kernel = Kernel(machines, service=SERVICE, version=1)
    kernel.apply_frames(log, 0)
    return kernel.snapshot(), kernel.measure()


def refusal(snapshot, machines, version=1):
    with pytest.raises(MisuseError) as raised:
        Kernel.restore(snapshot, machines, service=SERVICE, version=version)
    assert raised.value.problem.code == "snapshot_unfit"
    return raised.value.problem.facts["path"]


LOSSES = {
    "attribute whose name a field has too": (RENAMED, "Till.cents"),
    "attribute that became a method": (
        {**RENAMED, "# class": "def cents(self): return self.balance"},
        "Till.cents",
    ),
    "undeclared attribute": ({"seen": "count"}, "Audit.seen"),
    "field": ({"    cents: int = 0\n    way": "    total: int = 0\n    way"}, "Till.accounts.ann.cents"),
    "field in the exact form": ({"amount": "value"}, "Till.holds[...](Hold).amount"),
    "member of an enum": ({'    CARD = "card"\n': ""}, "Till.accounts"),
    "member of an enum that falls back": (
        {'    CARD = "card"\n': "    @classmethod\n    def _missing_(cls, value): return cls.CASH\n"},
        "Till.accounts.ann.way",
    ),
    "value that a class now changes": (
        {
            "    way: Way = Way.CASH\n": "    way: Way = Way.CASH\n    def __post_init__(self): self.cents = 0\n"
        },
        "Till.accounts.ann.cents",
    ),
    "class in the exact form": ({"Hold": "Block"}, "Till.holds"),
    "removed state machine": ({"[Till, Audit]": "[Till]"}, "Audit"),
    "renamed state machine": ({"Audit": "Review"}, "Audit"),
    "name of a timer": ({'"fee"': '"charge"'}, "Till"),
    "field of a timer": ({"due": "owed"}, "Till.timers(fee).due"),
}


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("name", LOSSES)
def test_no_version_loads_a_part_of_the_state(code, log, name, version):
    edits, path = LOSSES[name]
    snapshot, _ = saved_by(code(), log)
    assert refusal(snapshot, code(edits), version) == path


ADDITIONS = {
    "attribute": ({"# init": "self.fees = 0"}, "Till.fees"),
    "field": (
        {"    way: Way = Way.CASH\n": "    way: Way = Way.CASH\n    fees: int = 0\n"},
        "Till.accounts.ann.fees",
    ),
    "field in the exact form": (
        {"    kind: Way = Way.CASH\n": "    kind: Way = Way.CASH\n    fees: int = 0\n"},
        "Till.holds[...](Hold).fees",
    ),
    "order of fields": (
        {"    cents: int = 0\n    way: Way = Way.CASH": "    way: Way = Way.CASH\n    cents: int = 0"},
        "Till.accounts",
    ),
    "state machine": ({"[Till, Audit]": '[Till, Audit, type("More", (Audit,), {})]'}, "More"),
    "order of state machines": ({"[Till, Audit]": "[Audit, Till]"}, "Audit"),
}


@pytest.mark.parametrize("name", ADDITIONS)
def test_only_another_version_loads_a_state_with_another_digest(code, log, name):
    edits, path = ADDITIONS[name]
    snapshot, progress = saved_by(code(), log)
    changed = code(edits)
    assert saved_by(changed, log)[1] != progress, "this code would diverge"
    assert refusal(snapshot, changed) == path
    kernel = Kernel.restore(snapshot, changed, service=SERVICE, version=2)
    assert [one.cents for one in kernel.machines if hasattr(one, "cents")] == [500]


HARMLESS = {
    "nothing": {},
    "class of a state machine": {
        "class Audit(StateMachine)": 'class Review(StateMachine, name="Audit")',
        "Audit]": "Review]",
    },
    "class in the plain form": {"Account": "Book"},
    "name and number of members": {'CARD = "card"': 'PLASTIC = "card"\n    WIRE = "wire"'},
    "attribute that is not set yet": {"# class": "fees: int = 0"},
    "wider type": {"    cents: int = 0\n    accounts": "    cents: float | None = 0\n    accounts"},
    "method of a timer": {"def fee(": "def charge("},
}


@pytest.mark.parametrize("name", HARMLESS)
def test_an_edit_that_keeps_the_digest_loads(code, log, name):
    snapshot, progress = saved_by(code(), log)
    assert Kernel.restore(snapshot, code(HARMLESS[name]), service=SERVICE, version=1).measure() == progress


def test_a_class_may_move_to_another_module_unless_the_digest_names_that(code, log):
    small = {"Hold(2**70,": "Hold(True,"}
    snapshot, progress = saved_by(code(small), log)
    moved = code(small, module="moved_till")
    assert Kernel.restore(snapshot, moved, service=SERVICE, version=1).measure() == progress

    snapshot, progress = saved_by(code(), log)
    moved = code(module="moved_till")
    assert saved_by(moved, log)[1] != progress
    assert refusal(snapshot, moved) == "Till.holds"


UNDECLARED = {
    "set by a handler, with the name of a field": {"# handler": 'self.way = "card"'},
    "set by a function": {"# handler": "note(self)", "MACHINES": "def note(till): till.last = 1\nMACHINES"},
    "cached": {"# handler": "self.rate", "# class": "@cached_property\n    def rate(self): return 3"},
    "deleted": {"# init": "self.opening = 1", "# handler": "del self.opening"},
}


@pytest.mark.parametrize("name", UNDECLARED)
def test_unchanged_code_loads_attributes_without_a_declaration(code, log, name):
    machines = code(UNDECLARED[name])
    snapshot, progress = saved_by(machines, log)
    assert Kernel.restore(snapshot, machines, service=SERVICE, version=1).measure() == progress


def test_a_snapshot_that_its_own_code_would_refuse_is_not_taken(code, log):
    hidden = {"# handler": 'setattr(self, "last", 1)'}
    with pytest.raises(MisuseError) as raised:
        saved_by(code(hidden), log)
    assert raised.value.path == "Till.last"
    declared = code({**hidden, "# class": "last: int"})
    snapshot, progress = saved_by(declared, log)
    assert Kernel.restore(snapshot, declared, service=SERVICE, version=1).measure() == progress


def test_a_restore_method_must_take_all_that_was_saved(code, log):
    hooks = "def snapshot(self) -> int: return self.seen\n    def restore(self, saved: int) -> None: {}"
    snapshot, _ = saved_by(code({"seen = 0": "seen = 0\n    " + hooks.format("self.seen = saved")}), log)
    assert (
        refusal(snapshot, code({"seen = 0": "seen = 0\n    " + hooks.format("self.count = saved")}))
        == "Audit.snapshot()"
    )


def test_a_higher_version_with_a_migration_takes_the_refused_state(code, log):
    snapshot, _ = saved_by(old := code(), log)
    export = Kernel.restore(snapshot, old, service=SERVICE, version=1).export(2)
    migration = "@migrates(from_version=1)\n    def up(self, before): self.balance = before.cents"
    new = code(RENAMED | {"# class": migration, "on_timer\n": "migrates, on_timer\n"})
    continued = Kernel.continue_from(export, new, epoch=2, service=SERVICE, version=2)
    assert (continued.kernel.machines[0].balance, list(continued.lost)) == (500, [])


def test_a_state_machine_in_rust_must_save_what_it_has_loaded():
    class Forgetful:
        """Stands for a `load` that accepts the bytes, and keeps none of them."""

        def __new__(cls, **options):
            return native.Echo(**options | {"snapshot": None})

    bank = Bank(None)
    bank.publish(b"\x91\xc4\x01x", native.Echo.handled()[0][0][0])
    kernel = NativeKernel([native.Echo], service=SERVICE, version=1)
    kernel.apply_frames(bank.log.data, 0)
    restored = NativeKernel.restore(kernel.snapshot(), [native.Echo], service=SERVICE, version=1)
    assert restored.measure() == kernel.measure()
    with pytest.raises(MisuseError) as raised:
        NativeKernel.restore(kernel.snapshot(), [Forgetful], service=SERVICE, version=1)
    assert raised.value.problem.facts["position"] == kernel.position


def test_the_changed_replica_refuses_alone_and_the_previous_code_continues(code, tmp_path):
    bank, (old, _) = Bank(tmp_path), code({"Balance(deposit.cents)": "Balance(self.cents)"})
    with bank.replica(old, 1) as other:
        with bank.replica(old, 2) as host:
            bank.deposit(500)
            bank.run(other, host)
            host.save()
        files = {path: path.read_bytes() for path in (tmp_path / "2").iterdir()}
        new, _ = code({"Balance(deposit.cents)": "Balance(self.cents)"} | RENAMED, module="renamed_till")
        with pytest.raises(MisuseError) as raised, bank.replica(new, 2):
            pass
        assert raised.value.problem.facts["path"] == "Till.cents"
        assert {path: path.read_bytes() for path in (tmp_path / "2").iterdir()} == files
        bank.deposit(1)
        bank.run(other, seconds=2)
    with bank.replica(old, 2) as host:
        bank.deposit(1)
        bank.run(host, seconds=2)
    assert (bank.balances(), bank.log.frames(kind=FrameKind.DIVERGENCE_REPORT)) == ([500, 501, 502], [])
