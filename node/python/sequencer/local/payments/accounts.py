"""The only service that moves money."""

from card_messages import Charged, Released, Withheld, Withhold
from messages import (
    KEEP_KEYS,
    Assessed,
    Authorized,
    Balance,
    Cleared,
    Declined,
    GetBalance,
    Pay,
    Payment,
    Reserved,
    Settled,
)
from msgspec import Struct
from sequencer import Context, Moment, Request, Requests, StateMachine, Table, answers, handles, invariant

FEES = "acct-0"
OPENING_CENTS = {FEES: 0, "acct-1": 100_000, "acct-2": 0}
"""A real application opens its accounts with messages of their own."""


class Reservation(Struct, frozen=True):
    """A payment whose caller waits for the risk check."""

    request: Request
    payment: Payment


class Accounts(StateMachine, name="accounts", atomic=True):
    """Each cent is in a balance, or in a payment that is under way. A bug in `pay` costs only that request."""

    balances: Table[str, int]
    reserved: Table[str, Reservation]
    authorized: Table[str, Payment]
    requests: Requests[Authorized | Declined]
    used: Table[str, None]
    """Receivers drop a known business key, also after the key of its request has expired."""
    from_cards: int = 0

    def __init__(self) -> None:
        self.balances = Table(OPENING_CENTS)

    @handles(Pay, once=KEEP_KEYS)
    def pay(self, pay: Pay, ctx: Context) -> None:
        """Reserve the money, or decline at once."""
        key = pay.request.business_key
        payment = Payment(f"pay-{ctx.new_id()}", pay.payer, pay.payee, pay.cents, ctx.time, key)
        if key in self.used:
            self.requests.answer(pay.request, Declined(payment, "this key was used before"), ctx)
        elif pay.payer == pay.payee or pay.payer not in self.balances or pay.payee not in self.balances:
            self.requests.answer(pay.request, Declined(payment, "invalid account"), ctx)
        elif pay.cents > self.balances[pay.payer]:
            self.requests.answer(pay.request, Declined(payment, "insufficient funds"), ctx)
        else:
            self.balances[pay.payer] -= pay.cents
            self.reserved[payment.id] = Reservation(pay.request, payment)
            self.used[key] = None
            ctx.emit(Reserved(payment))

    @handles(Assessed)
    def assessed(self, assessed: Assessed, ctx: Context) -> None:
        """Authorize the payment, or give the money back. The caller has waited for this."""
        reservation = self.reserved.pop(assessed.id)
        request, payment = reservation.request, reservation.payment
        if assessed.objection:
            self.balances[payment.payer] += payment.cents
            del self.used[payment.business_key]
            self.requests.answer(request, Declined(payment, assessed.objection), ctx)
        else:
            self.authorized[payment.id] = payment
            self.requests.answer(request, Authorized(payment), ctx)

    @handles(Cleared)
    def cleared(self, cleared: Cleared, ctx: Context) -> None:
        """Credit the payee."""
        payment = self.authorized.pop(cleared.id)
        self.balances[payment.payee] += payment.cents - cleared.fee_cents
        self.balances[FEES] += cleared.fee_cents
        ctx.emit(Settled(payment, cleared.fee_cents))

    @handles(Charged)
    def charged(self, charged: Charged, ctx: Context) -> None:
        """Take in the money of a card. The first charge opens an account."""
        self._add(charged.account, charged.cents)

    @handles(Released)
    def released(self, released: Released, ctx: Context) -> None:
        """Give back the money of a refund that has failed."""
        self._add(released.account, released.cents)

    @handles(Withhold)
    def withhold(self, wanted: Withhold, ctx: Context) -> None:
        """Take out the money of a refund, if the account still has it."""
        if has_funds := wanted.cents <= self.balances[wanted.account]:
            self._add(wanted.account, -wanted.cents)
        ctx.emit(Withheld(wanted.id, has_funds))

    @answers(GetBalance)
    def balance(self, query: GetBalance, moment: Moment) -> Balance:
        """Read a balance."""
        return Balance(self.balances.get(query.account))

    @invariant
    def adds_up(self) -> bool:
        """No payment creates or destroys money, or overdraws an account."""
        under_way = [*(one.payment for one in self.reserved.values()), *self.authorized.values()]
        total = sum(self.balances.values()) + sum(one.cents for one in under_way)
        return total == sum(OPENING_CENTS.values()) + self.from_cards and min(self.balances.values()) >= 0

    def _add(self, account: str, cents: int) -> None:
        self.balances[account] = self.balances.get(account, 0) + cents
        self.from_cards += cents
