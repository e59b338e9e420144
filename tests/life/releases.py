"""The releases of a small bank: what each one does, and the source code of its image.

A release is the active one with one change. Some changes are intended and declared, others are mistakes. The oracle
reads only `Rules`; the replicas run only the source.
"""

import hashlib
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path

DEPOSIT, HOLD, AUDIT, RECEIPT, STATEMENT = 501, 502, 503, 504, 505
POISON, LUCKY, LARGE = 13, 77, 1000
"""Amounts that some releases treat in a special way."""
STRANGER = "zed"
"""An account at which a `picky` migration fails."""


@dataclass(frozen=True)
class Rules:
    """What the code of a release does.

    Attributes:
        fee: Cents that each booking costs.
        surcharge: Further cents, which the installed package `tariff` decides.
        has_accounts: Whether balances are kept in structs instead of numbers.
        has_points: Whether a further attribute collects points.
        has_gold: Whether an enum in the state has a further member, which a large deposit uses.
        schema: Newest version of `Deposit`.
        timers: Name and payload type of each timer method. New timers use the first one.
        halts: Whether a deposit of `POISON` raises an exception.
        skew: Error in each receipt.
        memo: Error at the end of a long text in each receipt.
        luck: Error in the receipt for a deposit of `LUCKY`.
        drift: Error in an attribute that no receipt shows.
        blur: Error in the answers to queries.
        leak: Cents that each booking creates, against the invariant.
        has_tables: Whether a table also keeps the booked cents. With `has_accounts`, its rows have another unit.
    """

    fee: int = 0
    surcharge: int = 0
    has_accounts: bool = False
    has_points: bool = False
    has_gold: bool = False
    schema: int = 1
    timers: tuple[tuple[str, str], ...] = (("due1", "Held"),)
    halts: bool = False
    skew: int = 0
    memo: int = 0
    luck: int = 0
    drift: int = 0
    blur: int = 0
    leak: int = 0
    has_tables: bool = False


@dataclass(frozen=True)
class Release:
    """An image, with its version and the differences that its author declares.

    Attributes:
        change: Key of `CHANGES`.
        base: The release that was active when this one was written.
        shapes: `has_accounts` of each lower version that this one has migrations for.
        recomputes: Whether it is started with `--recompute`.
    """

    version: int
    rules: Rules
    change: str = "equal"
    base: "Release | None" = None
    shapes: tuple[tuple[int, bool], ...] = ()
    recomputes: bool = False

    def __str__(self):
        return f"version {self.version} ({self.change}{', recomputed' * self.recomputes})"

    @property
    def expected(self):
        """The fields and attributes that may differ from those of the base."""
        if self.base is None:
            return ()
        old, new = self.base.rules, self.rules
        charges = ("Receipt.fee", "Receipt.balance", "Statement.fees", "Statement.balances")
        charges += ("Bank.fees", "Bank.accounts" if new.has_accounts else "Bank.balances")
        is_dearer = old.fee + old.surcharge != new.fee + new.surcharge
        timers = (f"Bank.timers({old.timers[0][0]})",) * (old.timers[0] != new.timers[0])
        points = ("Statement.points",) * (old.has_points != new.has_points)
        return charges * is_dearer + points + ("Bank.levels",) * (old.has_gold != new.has_gold) + timers

    @cached_property
    def source(self):
        """The module `bank`."""
        return _source(self)

    @property
    def library(self):
        """The installed package `tariff`."""
        return f"import os\n\nSURCHARGE = {self.rules.surcharge}\nnoise = os.getpid\n"

    @cached_property
    def digest(self):
        """Digest of the image."""
        return hashlib.sha256(f"{self.version}{self.source}{self.library}".encode()).hexdigest()

    def write(self, directory: Path):
        """Write the code to `app`, and the installed package to `site`."""
        package = directory / "site" / f"tariff-1.{self.rules.surcharge}.dist-info"
        package.mkdir(parents=True, exist_ok=True)
        (package / "METADATA").write_text(f"Name: tariff\nVersion: 1.{self.rules.surcharge}\n")
        (package / "RECORD").write_text("tariff.py,,\n")
        (directory / "site" / "tariff.py").write_text(self.library)
        (directory / "app").mkdir(exist_ok=True)
        (directory / "app" / "bank.py").write_text(self.source)


def _renamed(rules, *, keeps):
    name, payload = rules.timers[0]
    return ((f"due{int(name[3:]) + 1}", payload), *rules.timers[: int(keeps)])


def _retyped(rules):
    name, payload = rules.timers[0]
    return ((name, "str" if payload == "Held" else "Held"), *rules.timers[1:])


GOOD = {
    "equal": lambda old: {},
    "fee": lambda old: {"fee": old.fee + 1},
    "dependency": lambda old: {"surcharge": old.surcharge + 2},
    "shape": lambda old: {"has_accounts": not old.has_accounts},
    "points": lambda old: {"has_points": not old.has_points},
    "enum": lambda old: {"has_gold": True, "has_accounts": not old.has_accounts},
    "schema": lambda old: {"schema": 2},
    "new timer": lambda old: {"timers": _renamed(old, keeps=True)},
    "renamed timer": lambda old: {"timers": _renamed(old, keeps=False)},
    "timer payload": lambda old: {"timers": _retyped(old)},
    "halting": lambda old: {"halts": True},
    "corrected": lambda old: {"halts": False},
    "picky migration": lambda old: {},
}
"""Changes that can be promoted, unless the state or the traffic speaks against it."""
BAD = {
    "wrong output": lambda old: {"skew": old.skew + 1},
    "wrong long text": lambda old: {"memo": old.memo + 1, "fee": old.fee + 1},
    "wrong state": lambda old: {"drift": old.drift + 1},
    "broken invariant": lambda old: {"leak": old.leak + 1, "fee": old.fee + 1},
    "failing migration": lambda old: {},
    "random migration": lambda old: {},
}
"""Mistakes that any booking reveals."""
SUBTLE = {
    "rarely wrong output": lambda old: {"luck": old.luck + 1},
    "wrong query": lambda old: {"blur": old.blur + 1},
}
"""Mistakes that only certain traffic reveals."""
CHANGES = GOOD | BAD | SUBTLE


def next_release(base, change, version, earlier):
    """Return `base` with one change, and with migrations for those of the `earlier` releases that need one."""
    rules = replace(base.rules, **CHANGES[change](base.rules))
    shapes = {
        one.version: one.rules.has_accounts
        for one in earlier
        if one.version < version and (one.rules.has_accounts != rules.has_accounts or "migration" in change)
    }
    return Release(version, rules, change, base, tuple(sorted(shapes.items())))


def _source(release):
    rules, has_accounts = release.rules, release.rules.has_accounts
    is_random = release.change == "random migration"
    attributes = {
        **({"accounts": "dict[str, Account]"} if has_accounts else {"balances": "dict[str, int]"}),
        "levels": "dict[str, Level]",
        **dict.fromkeys(("turnover", "fees", "held", "bookings"), "int"),
        **({"points": "int"} if rules.has_points else {}),
        **({"salt": "int"} if is_random else {}),
    }
    balances = "{name: one.cents for name, one in self.accounts.items()}" if has_accounts else "self.balances"
    timer, payload = rules.timers[0]
    held = "Held(hold.name, hold.cents)" if payload == "Held" else "f'{hold.name} {hold.cents}'"
    level = f"Level.GOLD if deposit.cents >= {LARGE} else Level.PLAIN" if rules.has_gold else "Level.PLAIN"
    lines = [
        _HEAD,
        "    GOLD = 2" * rules.has_gold,
        _ENTRY * rules.has_tables,
        _DEPOSITS[rules.schema],
        "class Bank(StateMachine):",
        *(f"    {name}: {kind}" for name, kind in attributes.items()),
        _JOURNAL.format(*_ROWS[has_accounts]) * rules.has_tables,
        "    def __init__(self) -> None:",
        *(f"        self.{name} = {'0' if kind == 'int' else '{}'}" for name, kind in attributes.items()),
        "    def all_balances(self) -> dict[str, int]:",
        f"        return {balances}",
        "    def book(self, name: str, cents: int, ctx: Context) -> None:",
        f"        fee = {rules.fee} + tariff.SURCHARGE",
        "        balance = self.all_balances().get(name, 0) + cents - fee",
        f"        self.{'accounts[name] = Account(balance)' if has_accounts else 'balances[name] = balance'}",
        f"        self.fees += fee + {rules.leak}",
        f"        self.bookings += 1 + {rules.drift}",
        f"        shown = cents + {rules.skew} + {rules.luck} * (cents == {LUCKY})",
        "        shown += self.note(cents)" * rules.has_tables,
        f"        ctx.emit(Receipt(name, shown, fee, balance, 'm' * 210 + '{rules.memo}'))",
        "    @handles(Deposit)",
        "    def deposit(self, deposit: Deposit, ctx: Context) -> None:",
        "        self.turnover += deposit.cents",
        f"        assert deposit.cents != {POISON}" * rules.halts,
        "        self.points += deposit.cents" * rules.has_points,
        f"        self.levels[deposit.name] = {level}",
        "        self.book(deposit.name, deposit.cents, ctx)",
        "    @handles(Hold)",
        "    def hold(self, hold: Hold, ctx: Context) -> None:",
        "        self.held += hold.cents",
        f"        ctx.schedule('{timer}', at=ctx.time_ns + hold.seconds * 10**9, payload={held})",
        "        self.book(hold.name, -hold.cents, ctx)",
        *(_TIMER.format(name, payload, _UNPACKED[payload]) for name, payload in rules.timers),
        "    @answers(Audit)",
        "    def audit(self, audit: Audit, moment: Moment) -> Statement:",
        f"        balances, points = sorted(self.all_balances().items()), {'self.points' * rules.has_points or 0}",
        f"        levels = len(self.levels) + {rules.blur}",
        "        return Statement(balances, self.turnover, self.fees, self.held, self.bookings, levels, points)",
        "    @invariant",
        "    def adds_up(self) -> bool:",
        "        return sum(self.all_balances().values()) + self.fees + self.held == self.turnover",
        *(line for shape in release.shapes for line in _migrations(release, *shape)),
    ]
    return "\n".join(filter(None, lines)) + "\n"


def _migrations(release, version, had_accounts):
    """Return the methods that convert from and to a lower version."""
    before = "WithAccounts" if had_accounts else "WithBalances"
    to_accounts = "{}.accounts = {{name: Account(cents) for name, cents in {}.balances.items()}}"
    to_balances = "{}.balances = {{name: one.cents for name, one in {}.accounts.items()}}"
    up, down = (to_balances, to_accounts) if had_accounts else (to_accounts, to_balances)
    differs = had_accounts != release.rules.has_accounts
    mistake = {
        "failing migration": "raise KeyError('no such account')",
        "random migration": "self.salt = tariff.noise()",
        "picky migration": f"assert '{STRANGER}' not in self.all_balances()",
    }
    return [
        f"    @migrates(from_version={version})",
        f"    def from_{version}(self, before: {before}) -> None:",
        f"        {up.format('self', 'before')}" * differs,
        f"        {mistake.get(release.change, 'pass')}",
        f"    @migrates(to_version={version})" * differs,
        f"    def to_{version}(self, before: {before}) -> None:" * differs,
        f"        {down.format('before', 'self')}" * differs,
        _ROW_FUNCTIONS.format(version, *_ROWS[had_accounts], *_ROWS[not had_accounts])
        * (differs and release.rules.has_tables),
    ]


_HEAD = f"""\
import enum
import msgspec
import tariff
from sequencer.state_machine import (
    Context, Moment, StateMachine, answers, handles, invariant, message, migrates, on_timer, upcast
)
@message(schema={HOLD})
class Hold(msgspec.Struct, frozen=True):
    name: str
    cents: int
    seconds: int
@message(schema={AUDIT})
class Audit(msgspec.Struct, frozen=True):
    pass
@message(schema={RECEIPT})
class Receipt(msgspec.Struct, frozen=True):
    name: str
    cents: int
    fee: int
    balance: int
    memo: str
@message(schema={STATEMENT})
class Statement(msgspec.Struct, frozen=True):
    balances: list[tuple[str, int]]
    turnover: int
    fees: int
    held: int
    bookings: int
    levels: int
    points: int
class Held(msgspec.Struct, frozen=True):
    name: str
    cents: int
class Account(msgspec.Struct):
    cents: int
class WithBalances(StateMachine, name="Bank"):
    balances: dict[str, int]
    def __init__(self) -> None:
        self.balances = {{}}
class WithAccounts(StateMachine, name="Bank"):
    accounts: dict[str, Account]
    def __init__(self) -> None:
        self.accounts = {{}}
class Level(enum.Enum):
    PLAIN = 1"""
_DEPOSITS = {
    1: f"""\
@message(schema={DEPOSIT})
class Deposit(msgspec.Struct, frozen=True):
    name: str
    cents: int""",
    2: f"""\
@message(schema={DEPOSIT}, version=2)
class Deposit(msgspec.Struct, frozen=True, rename={{"cents": "amount"}}):
    name: str
    cents: int
class OldDeposit(msgspec.Struct, frozen=True):
    name: str
    cents: int
@upcast(Deposit, from_version=1)
def upcast_deposit(old: OldDeposit) -> Deposit:
    return Deposit(old.name, old.cents)""",
}
_TIMER = """\
    @on_timer("{0}")
    def {0}(self, held: {1}, ctx: Context) -> None:
        name, cents = {2}
        self.held -= cents
        self.book(name, cents, ctx)"""
_ENTRY = """\
from sequencer.state_machine import Table
class Entry(msgspec.Struct, frozen=True):
    tenths: int"""
_ROWS = {
    False: ("int", "lambda cents: cents", "lambda row: row"),
    True: ("Entry", "lambda cents: Entry(10 * cents)", "lambda row: row.tenths // 10"),
}
"""Type of the rows, and the functions that make one of cents and the reverse, by `has_accounts`."""
_JOURNAL = """\
    journal: Table[int, {0}]
    noted: int = 0
    def note(self, cents: int) -> int:
        # Each booking writes a row, and folds an older one into the first. The result is 0 if no row was ever wrong.
        row_of, cents_in = {1}, {2}
        self.noted += cents
        self.journal[max(self.journal, default=0) + 1] = row_of(cents)
        if len(self.journal) > 4:
            folded = cents_in(self.journal.pop(next(self.journal.range(1))[0]))
            self.journal[0] = row_of(folded + cents_in(self.journal.get(0, row_of(0))))
        return sum(map(cents_in, self.journal.values())) - self.noted"""
_ROW_FUNCTIONS = """\
    @staticmethod
    @migrates(from_version={0}, table="journal")
    def row_from_{0}(key: int, row: {1}) -> {4}:
        return ({5})(({3})(row))
    @staticmethod
    @migrates(to_version={0}, table="journal")
    def row_to_{0}(key: int, row: {4}) -> {1}:
        return ({2})(({6})(row))"""
_UNPACKED = {"Held": "held.name, held.cents", "str": "held.split()[0], int(held.split()[1])"}
