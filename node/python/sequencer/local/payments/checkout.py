"""The service that charges cards, and refunds them. The reader in cards.py makes its calls."""

from datetime import datetime, timedelta
from itertools import islice

from card_messages import (
    Charge,
    Charged,
    Checkout,
    GetOpenCalls,
    LookUp,
    NotDone,
    OpenCalls,
    PayBack,
    Refund,
    Refunded,
    Released,
    Result,
    Unknown,
    Withheld,
    Withhold,
)
from messages import KEEP_KEYS
from msgspec import Struct
from msgspec.structs import replace
from sequencer import (
    Context,
    Moment,
    Reject,
    Request,
    Requests,
    StateMachine,
    Table,
    answers,
    handles,
    on_timer,
)

LOOK_UP_AFTER = timedelta(seconds=1)


class Operation(Struct, frozen=True):
    """A charge; or with `charge`, its refund."""

    request: Request
    account: str
    cents: int
    since: datetime
    charge: str = ""
    is_looked_up: bool = False


class Checkouts(StateMachine, name="checkout", atomic=True):
    """Only a `Result` closes an operation. A timeout never does, because the provider may have acted."""

    requests: Requests[Charged | Refunded | NotDone]
    open: Table[str, Operation]
    refundable: Table[str, Operation]
    used: Table[str, None]
    """The provider repeats its result for a known id, also after our key has expired."""

    @handles(Checkout, once=KEEP_KEYS)
    def checkout(self, checkout: Checkout, ctx: Context) -> None:
        """Ask the provider. The caller waits."""
        charge = self._begin(Operation(checkout.request, checkout.account, checkout.cents, ctx.time))
        ctx.emit(Charge(charge, checkout.card, checkout.cents))

    @handles(Refund, once=KEEP_KEYS)
    def refund(self, refund: Refund, ctx: Context) -> None:
        """First take the money from the account, so that it cannot be spent meanwhile."""
        charge = self.refundable.pop(refund.charge, None)
        if charge is None or charge.account != refund.account:
            raise Reject(NotDone("no such charge, or it is refunded"))
        operation = Operation(refund.request, refund.account, charge.cents, ctx.time, refund.charge)
        ctx.emit(Withhold(self._begin(operation), refund.account, charge.cents))

    @handles(Withheld)
    def withheld(self, withheld: Withheld, ctx: Context) -> None:
        """Then ask the provider."""
        if withheld.has_funds:
            ctx.emit(PayBack(withheld.id, self.open[withheld.id].charge))
        else:
            self._fail(self.open.pop(withheld.id), "insufficient funds", ctx)

    @handles(Result)
    def result(self, result: Result, ctx: Context) -> None:
        """Take the first result of an operation, and answer its caller."""
        if (done := self.open.pop(result.id, None)) is None:
            return
        if result.objection:
            if done.charge:
                ctx.emit(Released(done.account, done.cents))
            self._fail(done, result.objection, ctx)
        elif done.charge:
            self.requests.answer(done.request, Refunded(done.charge, done.account, done.cents), ctx)
        else:
            self.refundable[result.id] = done
            self.requests.answer(done.request, Charged(result.id, done.account, done.cents), ctx)

    @handles(Unknown)
    def unknown(self, unknown: Unknown, ctx: Context) -> None:
        """Keep the operation open, and look it up soon. A lookup without a result comes here again."""
        if (waiting := self.open.get(unknown.id)) is not None and not waiting.is_looked_up:
            self.open[unknown.id] = replace(waiting, is_looked_up=True)
            ctx.schedule("look up", at=ctx.time + LOOK_UP_AFTER, payload=unknown.id)

    @on_timer("look up")
    def look_up(self, operation: str, ctx: Context) -> None:
        """Ask, unless a late result has come."""
        if (waiting := self.open.get(operation)) is not None:
            self.open[operation] = replace(waiting, is_looked_up=False)
            ctx.emit(LookUp(operation))

    @answers(GetOpenCalls)
    def open_calls(self, query: GetOpenCalls, moment: Moment) -> OpenCalls:
        """A person who has asked the provider closes one by publishing its `Result`."""
        return OpenCalls({name: one.since for name, one in islice(self.open.items(), 100)})

    def _begin(self, operation: Operation) -> str:
        if (name := operation.request.business_key) in self.used:
            raise Reject(NotDone("this key was used before"))
        self.open[name], self.used[name] = operation, None
        return name

    def _fail(self, operation: Operation, reason: str, ctx: Context) -> None:
        if operation.charge:
            self.refundable[operation.charge] = operation
        self.requests.answer(operation.request, NotDone(reason), ctx)
