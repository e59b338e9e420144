"""The only service that moves money."""

from datetime import timedelta

from messages import (
    Assessed,
    Authorized,
    Balance,
    Cleared,
    Declined,
    GetBalance,
    Outcome,
    Pay,
    Payment,
    Reserved,
    Settled,
)
from msgspec import Struct
from sequencer.state_machine import (
    Context,
    ExpiringTable,
    Moment,
    StateMachine,
    Table,
    answers,
    handles,
    invariant,
)

FEES = "acct-0"
OPENING_CENTS = {FEES: 0, "acct-1": 100_000, "acct-2": 0}
"""A real application opens and funds its accounts with messages of their own."""
KEEP_KEYS = timedelta(days=1)


class Request(Struct, frozen=True):
    """The first request with a key, and the answer for its repeats."""

    pay: Pay
    outcome: Outcome


class Accounts(StateMachine, name="accounts", atomic=True, on_error="refuse"):
    """Each cent is in a balance, or in a payment that is under way. A bug in `pay` costs only that request."""

    balances: Table[str, int]
    reserved: Table[str, Pay]
    authorized: Table[str, Payment]
    requests: ExpiringTable[str, Request]

    def __init__(self) -> None:
        self.balances = Table(OPENING_CENTS)

    @handles(Pay)
    def pay(self, pay: Pay, ctx: Context) -> None:
        """Reserve the money, or answer at once. The log has put concurrent repeats in one order."""
        if (first := self.requests.get(pay.key, ctx)) is not None:
            ctx.emit(first.outcome if first.pay == pay else Outcome("key_reused"))
            return
        payment = Payment(f"pay-{ctx.new_id()}", pay.payer, pay.payee, pay.cents, pay.key)
        self.requests.put(pay.key, Request(pay, Outcome("in_progress", payment.id)), ctx, keep=KEEP_KEYS)
        if pay.payer == pay.payee or pay.payer not in self.balances or pay.payee not in self.balances:
            self._decide(pay, payment, "invalid account", ctx)
        elif pay.cents > self.balances[pay.payer]:
            self._decide(pay, payment, "insufficient funds", ctx)
        else:
            self.balances[pay.payer] -= pay.cents
            self.reserved[payment.id] = pay
            ctx.emit(Reserved(payment))

    @handles(Assessed)
    def assessed(self, assessed: Assessed, ctx: Context) -> None:
        """Authorize the payment, or give the money back."""
        pay = self.reserved.pop(assessed.id)
        payment = Payment(assessed.id, pay.payer, pay.payee, pay.cents, pay.key)
        if assessed.objection:
            self.balances[pay.payer] += pay.cents
        else:
            self.authorized[payment.id] = payment
        self._decide(pay, payment, assessed.objection, ctx)

    @handles(Cleared)
    def cleared(self, cleared: Cleared, ctx: Context) -> None:
        """Credit the payee."""
        payment = self.authorized.pop(cleared.id)
        self.balances[payment.payee] += payment.cents - cleared.fee_cents
        self.balances[FEES] += cleared.fee_cents
        ctx.emit(Settled(payment, cleared.fee_cents))

    @answers(GetBalance)
    def balance(self, query: GetBalance, moment: Moment) -> Balance:
        """Read a balance."""
        return Balance(self.balances.get(query.account))

    @invariant
    def adds_up(self) -> bool:
        """No payment creates or destroys money, or overdraws an account."""
        under_way = sum(one.cents for one in self.reserved.values()) + sum(
            one.cents for one in self.authorized.values()
        )
        total = sum(self.balances.values()) + under_way
        return total == sum(OPENING_CENTS.values()) and min(self.balances.values()) >= 0

    def _decide(self, pay: Pay, payment: Payment, objection: str, ctx: Context) -> None:
        outcome = Outcome("declined" if objection else "authorized", payment.id, objection)
        # After a long outage of the risk service, the key may have expired, and belong to another payment.
        if (first := self.requests.get(pay.key, ctx)) is None or first.outcome.id == payment.id:
            self.requests.put(pay.key, Request(pay, outcome), ctx, keep=KEEP_KEYS)
        if objection:
            ctx.emit(Declined(payment, objection))
        else:
            ctx.emit(Authorized(payment))
        ctx.emit(outcome)
