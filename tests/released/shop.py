"""Two services, a reader, a projection and a FIX gateway as users of release 0.3.0 wrote them.

Processes of that release and of later builds run this file unchanged. The recorded data depends on it, so only add to
it. It has faults on purpose: the till emits a memo that `Sold` refuses, and fails at one amount and at some timers.
"""

from pathlib import Path
from typing import Annotated

import msgspec
from sequencer import reader
from sequencer.connectors.sql import Projection, Table
from sequencer.fix import Counterparty, FixGateway, FixMessage, Mapping, receives, sends
from sequencer.state_machine import Context, Moment, StateMachine, answers, handles, message, on_timer

SELL, SOLD, COUNTED, SET_ALARMS, RANG, ASK_TOTAL, TOTAL = range(3301, 3308)
MEMO_MAX = 8
FATAL_CENTS = 1313
ARCHIVE_BYTES = 2 << 20


@message(schema=SELL)
class Sell(msgspec.Struct, frozen=True):
    """A sale. Its memo has no bound, unlike that of `Sold`."""

    account: str
    key: str
    cents: int
    memo: str = ""


@message(schema=SOLD)
class Sold(msgspec.Struct, frozen=True):
    """The till's reply to a sale."""

    account: str
    key: str
    cents: int
    id: int
    memo: Annotated[str, msgspec.Meta(max_length=MEMO_MAX)]


@message(schema=COUNTED)
class Counted(msgspec.Struct, frozen=True):
    """The accountant's reply to `Sold`."""

    account: str
    key: str
    cents: int


class Alarm(msgspec.Struct, frozen=True):
    """The payload of a timer."""

    key: str
    fails: bool = False


@message(schema=SET_ALARMS)
class SetAlarms(msgspec.Struct, frozen=True):
    """Sets timers that all fall due at the same frame."""

    alarms: tuple[Alarm, ...]
    after_ns: int


@message(schema=RANG)
class Rang(msgspec.Struct, frozen=True):
    """Emitted by a timer."""

    key: str
    id: int


@message(schema=ASK_TOTAL)
class AskTotal(msgspec.Struct, frozen=True):
    """Query for the state of either service."""


@message(schema=TOTAL)
class Total(msgspec.Struct, frozen=True):
    """The sum of all handled sales, and the keys of these sales and of the timers that ran."""

    cents: int
    keys: list[str]


class Till(StateMachine):
    """Takes sales. Its handlers fail after they have changed the state and emitted, so a skip must undo both."""

    cents: int
    keys: list[str]

    def __init__(self) -> None:
        self.cents = 0
        self.keys = []

    @handles(Sell)
    def sell(self, sale: Sell, ctx: Context) -> None:
        """Book a sale, and pass its memo on unchecked."""
        self.cents += sale.cents
        self.keys.append(sale.key)
        ctx.emit(Sold(sale.account, sale.key, sale.cents, ctx.new_id(), sale.memo))
        if sale.cents == FATAL_CENTS:
            raise ValueError("a fault of this handler")

    @handles(SetAlarms)
    def set_alarms(self, wanted: SetAlarms, ctx: Context) -> None:
        """Set the timers."""
        for alarm in wanted.alarms:
            ctx.schedule("ring", at=ctx.time_ns + wanted.after_ns, payload=alarm)

    @on_timer("ring")
    def ring(self, alarm: Alarm, ctx: Context) -> None:
        """Record the timer."""
        self.keys.append(alarm.key)
        ctx.emit(Rang(alarm.key, ctx.new_id()))
        if alarm.fails:
            raise ValueError("a fault of this timer")

    @answers(AskTotal)
    def total(self, query: AskTotal, moment: Moment) -> Total:
        """Return the state."""
        return Total(self.cents, self.keys)


class Accountant(StateMachine):
    """Counts the till's outputs. Its state is too large for the log, so its exports go to the store."""

    cents: int
    keys: list[str]
    archive: bytes

    def __init__(self) -> None:
        self.cents = 0
        self.keys = []
        self.archive = bytes(ARCHIVE_BYTES)

    @handles(Sold)
    def count(self, sold: Sold, ctx: Context) -> None:
        """Count a sale."""
        self.cents += sold.cents
        self.keys.append(sold.key)
        ctx.emit(Counted(sold.account, sold.key, sold.cents))

    @answers(AskTotal)
    def total(self, query: AskTotal, moment: Moment) -> Total:
        """Return the state."""
        return Total(self.cents, self.keys)


class ReceiptsConfig(msgspec.Struct, frozen=True):
    """Configuration of `Receipts`."""

    outbox: str


class Receipts(reader.Reader):
    """Appends a line for each delivery to a file, so that a repeat shows."""

    config_type = ReceiptsConfig
    config: ReceiptsConfig
    start = "beginning"

    @reader.handles(Counted)
    def send(self, counted: Counted, delivery: reader.Delivery) -> None:
        """Write the keys of the sale and of the delivery."""
        with Path(self.config.outbox).open("a", encoding="utf-8") as outbox:
            outbox.write(f"{counted.key} {delivery.key}\n")


class Revenue(Projection):
    """Sums the sales of each account in SQLite. Its statement is not idempotent, so a repeat shows."""

    tables = (Table("revenue", {"account": str, "cents": int}, key="account"),)

    @reader.handles(Counted)
    def add(self, counted: Counted, delivery: reader.Delivery) -> None:
        """Add a sale."""
        self.execute(
            "INSERT INTO revenue VALUES ($1, $2) ON CONFLICT (account) DO UPDATE SET cents = revenue.cents + $2",
            counted.account,
            counted.cents,
        )


class Orders(Mapping):
    """Takes an order for a sale, and reports it."""

    version = 1
    commands = (Sell,)

    @receives("NewOrderSingle")
    def order(self, order: FixMessage, counterparty: Counterparty) -> Sell:
        """Sell for the order's quantity in cents."""
        return Sell(str(counterparty.account), order["ClOrdID"], int(order["OrderQty"]))

    @sends(Counted, to="account")
    def report(self, counted: Counted, counterparty: Counterparty) -> FixMessage:
        """Report a sale that the accountant has counted."""
        return FixMessage(
            "ExecutionReport", ClOrdID=counted.key, OrdStatus="0", Text=f"{counted.cents} cents"
        )


class Counter(FixGateway):
    """The gateway."""

    mappings = (Orders,)
