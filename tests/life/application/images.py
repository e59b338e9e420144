"""The source code of the application, and the edits that developers make to it. One image holds all programs.

client --Pay--> wallets --Paid--> shop --Settled--> wallets --Closed-->
          |                 '---> statement (a reader)
          '---> audit --Noted-->
"""

import hashlib
from dataclasses import dataclass, replace
from functools import cached_property
from typing import NamedTuple

from life.application.oracle import (
    ACCEPTED,
    AUDIT,
    CHANGED_DEFAULT,
    CHANGED_RULE,
    CLOSED,
    NEVER,
    NOTED,
    OPTIONAL_FIELD,
    PAID,
    PAY,
    READER,
    SERVICES,
    SETTLED,
    SHOP,
    SPOILED,
    WALLETS,
)

RARE = 13
"""The amount that leads into a rare branch."""
MEMO_BYTES = 20

_FORMS = {
    # The fields of Paid with the amount, how wallets fills them, and how a consumer reads them.
    "cents": ("cents: int", "cents=cents", "paid.cents"),
    "versioned": ("amount: int", "amount=cents", "paid.amount"),
    "amount": ("amount: int", "amount=cents", "paid.amount"),
    "optional": ("amount: int = 0", "amount=cents", "paid.amount"),
    "both": ("cents: int = 0; amount: int = 0", "cents=cents, amount=cents", "paid.cents or paid.amount"),
}
_UPCAST = """
class PaidV1(Struct, frozen=True):
    key: int; kind: Kind; memo: str; total: int; cents: int

@upcast(Paid, from_version=1)
def paid_v1(old: PaidV1) -> Paid:
    return Paid(old.key, old.kind, old.memo, old.total, old.cents)
"""
_TABLE = """
    rows: Table[int, {row}]
    tabled: int = 0

    def drift(self, key, cents):
        # Each booking writes a row, and folds an older one into the first. The result is 0 if no row was ever wrong.
        self.tabled += cents
        self.rows[key] = {row}(cents * {unit})
        if len(self.rows) > 5:
            folded = self.rows.pop(next(self.rows.range(1))[0]).cents
            self.rows[0] = {row}(folded + self.rows.get(0, {row}(0)).cents)
        return sum(row.cents for row in self.rows.values()) // {unit} - self.tabled
"""
_ROW_MIGRATION = """
    @staticmethod
    @migrates(from_version={version}, table="rows")
    def row_up(key, row: {old}):
        return {new}(row.cents * {new_unit} // {old_unit})

    @staticmethod
    @migrates(to_version={version}, table="rows")
    def row_down(key, row):
        return {old}(row.cents * {old_unit} // {new_unit})
"""
_MIGRATION = """
    @migrates(from_version={version})
    def up(self, before):
        self.{new} = before.{old}

    @migrates(to_version={version})
    def down(self, before: Before):
        before.{old} = self.{new}
"""


@dataclass(frozen=True)
class Image:
    """One state of the project.

    Attributes:
        build: Changes only a comment.
        kinds: Number of members of the enum in `Pay` and `Paid`.
        pay_memo, paid_memo: Longest memos.
        default_cents: Default of `Pay.cents`, which clients leave out of the payload.
        form: Key of `_FORMS`.
        renamed: Services whose attribute `total` is called `turnover`.
        fails_in: The program, or `timer`, that raises at the amount `RARE`.
        invalid: How wallets spoils its output for that amount: by a `long` memo, or by the `type` of its key.
        fee: Cents that wallets takes beyond each payment.
        is_lenient: Whether the shop wants a notice instead of a halt for an output that it cannot read.
        has_express: Whether `Paid` has a further kind, which clients do not know, and which wallets always sends.
        has_tables: Whether each service also keeps its cents in a table. With `renamed`, its rows get a field,
            and except in the shop another unit, which functions convert.
        counts_closed: Whether audit also handles `Closed`, which changes only its state.
        migration: A service, and its version whose attribute has the other name.
    """

    build: int = 0
    kinds: int = 2
    pay_memo: int = MEMO_BYTES
    paid_memo: int = MEMO_BYTES
    default_cents: int = 100
    form: str = "cents"
    renamed: tuple = ()
    fails_in: str = ""
    invalid: str = ""
    fee: int = 0
    is_lenient: bool = False
    has_express: bool = False
    has_tables: bool = False
    counts_closed: bool = False
    migration: tuple = ("", 0)

    def __str__(self):
        changes = [f"{key}={getattr(self, key)}" for key in self.__dataclass_fields__ if self._differs(key)]
        return f"image({', '.join(changes)})"

    def _differs(self, key):
        return getattr(self, key) != getattr(Image, key)

    @cached_property
    def digest(self):
        """Digest of the source."""
        return hashlib.sha256(self.source.encode()).hexdigest()[:32]

    def corrected(self):
        """Return an image without planted mistakes, which reads what any image has sent, and sends what any reads."""
        form = self.form if self.form in ("cents", "versioned") else "both"
        return replace(self, pay_memo=99, paid_memo=99, form=form, fails_in="", invalid="", fee=0)

    def continuing(self, service, version, before):
        """Return the image that a developer builds to continue a version of a service, which runs `before`."""
        is_renamed = (service in self.renamed) != (service in before.renamed)
        return replace(self, migration=(service, version) if is_renamed else ("", 0))

    def _total(self, service, *, is_other=False):
        return "turnover" if (service in self.renamed) != is_other else "total"

    def _state(self, service):
        new, old = self._total(service), self._total(service, is_other=True)
        migration = _MIGRATION.format(version=self.migration[1], new=new, old=old)
        forms = [("Row", 1), ("WideRow", 1 if service == SHOP else 10)]
        (row, unit), (other, other_unit) = forms[:: -1 if service in self.renamed else 1]
        table = _TABLE.format(row=row, unit=unit)
        if self.migration[0] == service != SHOP:
            table += _ROW_MIGRATION.format(
                version=self.migration[1], new=row, old=other, new_unit=unit, old_unit=other_unit
            )
        return f"{new}: int = 0" + migration * (self.migration[0] == service) + table * self.has_tables

    def _drift(self, key):
        return f" + self.drift({key}, cents)" * self.has_tables

    def _branch(self, place):
        return f"if cents == {RARE}: raise KeyError(cents)" if self.fails_in == place else "pass"

    @cached_property
    def source(self):
        """The module with all messages and programs. A rare branch fails after it has changed the state."""
        fields, filled, read = _FORMS[self.form]
        wallets, shop, audit = (f"self.{self._total(one)}" for one in (WALLETS, SHOP, AUDIT))
        spoil = {"long": f"memo += {SPOILED!r}", "type": "key = str(key)", "": "pass"}[self.invalid]
        kinds = "; ".join(f"K{one} = {one}" for one in range(self.kinds))
        paid_kind, sent_kind = ("PaidKind", "PaidKind.EXPRESS") if self.has_express else ("Kind", "kind")
        return f"""# Build {self.build}
import enum
from datetime import UTC, datetime
from typing import Annotated
from msgspec import Meta, Struct
from sequencer import reader
from sequencer.state_machine import StateMachine, Table, handles, message, migrates, on_timer, upcast

class Kind(enum.Enum):
    {kinds}

class PaidKind(enum.Enum):
    {kinds}; EXPRESS = 99

@message(schema={PAY})
class Pay(Struct, frozen=True, omit_defaults=True):
    key: int; kind: Kind; memo: Annotated[str, Meta(max_length={self.pay_memo})]
    cents: int = {self.default_cents}; delay_s: int = 0; parts: int = 0

@message(schema={ACCEPTED})
class Accepted(Struct, frozen=True):
    key: int; timer: int

@message(schema={PAID}, version={1 + (self.form == "versioned")})
class Paid(Struct, frozen=True):
    key: int; kind: {paid_kind}; memo: Annotated[str, Meta(max_length={self.paid_memo})]; total: int; {fields}
{_UPCAST * (self.form == "versioned")}
@message(schema={SETTLED})
class Settled(Struct, frozen=True):
    key: int; cents: int; total: int

@message(schema={CLOSED})
class Closed(Struct, frozen=True):
    key: int; cents: int; total: int

@message(schema={NOTED})
class Noted(Struct, frozen=True):
    key: int; cents: int; total: int

class Due(Struct, frozen=True):
    key: int; kind: int; memo: str; cents: int

class Row(Struct, frozen=True):
    cents: int

class WideRow(Row, frozen=True):
    spare: int = 0

class Before:
    {self._total(self.migration[0], is_other=True)}: int

class Wallets(StateMachine):
    closed: int = 0
    collected: dict[int, int]
    {self._state(WALLETS)}

    def __init__(self):
        self.collected = {{}}

    @handles(Pay)
    def pay(self, pay: Pay, ctx):
        if not pay.delay_s:
            ctx.emit(Accepted(pay.key, 0))
            self.debit(pay.key, pay.kind, pay.memo, pay.cents, ctx)
            cents = pay.cents
            {self._branch(WALLETS)}
            return
        at = ctx.time_ns + pay.delay_s * 10**9
        if pay.delay_s == {NEVER}:
            at = datetime(9999, 12, 31, tzinfo=UTC)
        for _ in range(pay.parts):
            ctx.schedule("part", at=at, payload=pay.key)
        due = Due(pay.key, pay.kind.value, pay.memo, pay.cents - pay.parts)
        ctx.emit(Accepted(pay.key, ctx.schedule("due", at=at, payload=due)))

    @on_timer("part")
    def part(self, key: int, ctx):
        ctx.new_id()
        self.collected[key] = self.collected.get(key, 0) + 1

    @on_timer("due")
    def due(self, due: Due, ctx):
        cents = due.cents + self.collected.pop(due.key, 0)
        self.debit(due.key, Kind(due.kind), due.memo, cents, ctx)
        {self._branch("timer")}

    def debit(self, key, kind, memo, cents, ctx):
        if cents == {RARE}: {spoil}
        cents += {self.fee}
        {wallets} += cents
        ctx.emit(Paid(key, {sent_kind}, memo, {wallets}{self._drift("key")}, {filled}))

    @handles(Settled)
    def close(self, settled: Settled, ctx):
        self.closed += settled.cents
        ctx.emit(Closed(settled.key, settled.cents, self.closed))

class Shop(StateMachine):
    {self._state(SHOP)}

    @handles(Paid{', bad_input="notice"' * self.is_lenient})
    def settle(self, paid: Paid, ctx):
        cents = {read}
        {shop} += cents
        {self._branch(SHOP)}
        ctx.emit(Settled(paid.key, cents, {shop}{self._drift("paid.key")}))

class Audit(StateMachine):
    closed: int = 0
    {self._state(AUDIT)}

    @handles(Pay)
    def note(self, pay: Pay, ctx):
        cents = pay.cents
        {audit} += cents
        {self._branch(AUDIT)}
        ctx.emit(Noted(pay.key, cents, {audit}{self._drift("pay.key")}))

    {"@handles(Closed)" * self.counts_closed}
    def count(self, closed: Closed, ctx):
        self.closed += 1

class Statement(reader.Sink):
    attempts = 2

    @reader.handles(Paid)
    def add(self, paid: Paid, delivery):
        cents = {read}
        self.effects.append((delivery.position, cents))
        {self._branch(READER)}

    async def read_checkpoint(self):
        return self.config.checkpoint

    async def commit(self, effects, expected, new, *, clear=False):
        if self.config.checkpoint != expected:
            raise reader.CheckpointMoved
        self.config.checkpoint = new
        self.config.rows += effects
"""


class Edit(NamedTuple):
    """A change of the project.

    Attributes:
        touches: The services whose version it must raise.
        is_faulty: Whether it may cause halts and notices even in a careful release.
        excuse: Name of the wrong result that the oracle then admits.
    """

    image: Image
    touches: tuple = ()
    is_faulty: bool = False
    excuse: str = ""


HARMLESS = ("comment", "member", "wider bound", "versioned field", "attribute")
FAULTY = (
    *("narrower input", "narrower output", "field", "invalid output", "rare branch", "failing timer"),
    *("default", "optional field", "rule"),
)


def edit(image, name, dice):
    """Return the edit of an image; only its comment changes if it has had this edit before."""
    image, service = replace(image, build=image.build + 1), dice.choice(SERVICES)
    both, readers_of_pay = (WALLETS, SHOP), (WALLETS, AUDIT)
    match name:
        case "member":
            return Edit(replace(image, kinds=image.kinds + 1), SERVICES)
        case "wider bound":
            return Edit(replace(image, pay_memo=image.pay_memo + 5, paid_memo=image.paid_memo + 5), SERVICES)
        case "versioned field" if image.form == "cents":
            return Edit(replace(image, form="versioned"), both)
        case "attribute":
            return Edit(replace(image, renamed=tuple(sorted({*image.renamed} ^ {service}))), (service,))
        case "handler":
            return Edit(replace(image, counts_closed=not image.counts_closed), (AUDIT,))
        case "narrower input":
            return Edit(replace(image, pay_memo=MEMO_BYTES // 2), readers_of_pay, True)
        case "narrower output":
            return Edit(replace(image, paid_memo=MEMO_BYTES // 2), both, True)
        case "field" if image.form == "cents":
            return Edit(replace(image, form="amount"), both, True)
        case "invalid output":
            return Edit(replace(image, invalid=dice.choice(("long", "type"))), (WALLETS,), True)
        case "rare branch":
            place = dice.choice((*SERVICES, READER))
            return Edit(replace(image, fails_in=place), (place,), True)
        case "failing timer":
            return Edit(replace(image, fails_in="timer"), (WALLETS,), True)
        case "default":
            return Edit(replace(image, default_cents=200), readers_of_pay, True, CHANGED_DEFAULT)
        case "optional field" if image.form == "cents":
            return Edit(replace(image, form="optional"), both, True, OPTIONAL_FIELD)
        case "correction":
            return Edit(image.corrected(), SERVICES, True)
        case "rule":
            # With a higher version, a new rule is what its author wants.
            return Edit(replace(image, fee=1), (), True, CHANGED_RULE)
    return Edit(image)
