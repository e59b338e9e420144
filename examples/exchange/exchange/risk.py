"""Risk: an account can trade only money and lots that it owns.

1. A `@validates` method checks each command before the state changes. `Rejected` answers invalid commands.
2. Risk holds the maximum cost of an accepted order, and emits `OrderAccepted` for matching. No other order can spend
   held amounts, so the account can pay for every reported trade.
3. A command with a key is decided once, and `Repeated` answers the others. A refusal counts as a decision and uses up
   the key. Therefore commands with keys are checked in their handlers, which may change the state.
4. The reports of matching arrive through the log. Risk books the trades, and releases amounts that an order no longer
   needs.
5. Requests of FIX counterparties go to `exchange.fix.desk`, which uses the same checks and holds.

A market order has no price. Risk sets a limit of a tenth beyond the last trade of the instrument, which bounds the cost
of the order. `OrderAccepted` contains this limit, and matching does not trade beyond it.
"""

from typing import Final

from sequencer.state_machine import (
    Context,
    Moment,
    Reject,
    StateMachine,
    answers,
    handles,
    invariant,
    validates,
)

from exchange.accounts import Account, Hold, book_trade, set_hold
from exchange.fix.desk import Desk
from exchange.fix.messages import FixCancel, FixCancelAll, FixOrder, FixReplace, ListSymbol, SymbolListed
from exchange.messages import (
    ACCOUNT_MAX,
    AMOUNT_MAX,
    CASH,
    NUMBER_MAX,
    PRICE_MAX,
    QUANTITY_MAX,
    AccountStatus,
    CancelAccepted,
    CancelOrder,
    Deposit,
    Deposited,
    ExecutionReport,
    InstrumentOpened,
    Kind,
    NewOrder,
    OpenInstrument,
    OrderAccepted,
    Reason,
    Rejected,
    Repeated,
    ReplaceAccepted,
    ReplaceOrder,
    Request,
    Side,
    State,
    Statement,
    Why,
    order_id,
)

COLLAR: Final = 10
"""A market order trades up to 1/`COLLAR` beyond the last price."""

# As in `matching`: Python finds module-level names faster than members of an enum.
OPEN: Final = State.OPEN
REPLACED: Final = Why.REPLACED
MARKET: Final = Kind.MARKET


class Risk(StateMachine):
    """See the module's description."""

    accounts: dict[int, Account]
    holds: dict[int, Hold]
    """Held amounts of open orders, by order id."""
    last_prices: dict[int, int]
    """Price of the last trade of each open instrument, or its reference price."""
    keys: dict[int, int]
    """Highest key of each account that has sent commands with keys."""
    desk: Desk | None = None
    """Becomes state with the first FIX command. So logs without FIX keep the digests that they have recorded."""

    def __init__(self) -> None:
        self.accounts = {}
        self.holds = {}
        self.last_prices = {}
        self.keys = {}

    # Validation of commands.

    @validates(Deposit)
    def check_deposit(self, deposit: Deposit, moment: Moment) -> None:
        """Refuse an invalid deposit."""
        reason = None
        if not 0 < deposit.account <= ACCOUNT_MAX:
            reason = Reason.BAD_ACCOUNT
        elif deposit.instrument != CASH and deposit.instrument not in self.last_prices:
            reason = Reason.BAD_INSTRUMENT
        elif not 0 < deposit.amount <= AMOUNT_MAX:
            reason = Reason.BAD_QUANTITY
        if reason is not None:
            raise Reject(Rejected(deposit.account, 0, Request.DEPOSIT, reason))

    @validates(OpenInstrument)
    def check_instrument(self, opening: OpenInstrument, moment: Moment) -> None:
        """Refuse to open an instrument twice, or with an invalid reference price."""
        reason = None
        if opening.instrument in self.last_prices or not CASH < opening.instrument <= QUANTITY_MAX:
            reason = Reason.BAD_INSTRUMENT
        elif not 0 < opening.reference <= PRICE_MAX:
            reason = Reason.BAD_PRICE
        if reason is not None:
            raise Reject(Rejected(0, 0, Request.OPEN_INSTRUMENT, reason))

    @validates(NewOrder)
    def check_order(self, new: NewOrder, moment: Moment) -> None:
        """Refuse an order that is invalid, a duplicate, or too expensive for the account."""
        reason = None if new.key else self._why_not(new)
        if reason is not None:
            raise Reject(_refuse_order(new, reason))

    @validates(CancelOrder)
    def check_cancel(self, cancel: CancelOrder, moment: Moment) -> None:
        """Refuse to cancel an order that is not open."""
        reason = None if cancel.key else self._why_not_cancel(cancel)
        if reason is not None:
            raise Reject(_refuse_cancel(cancel, reason))

    @validates(ReplaceOrder)
    def check_replace(self, replace: ReplaceOrder, moment: Moment) -> None:
        """Refuse to replace an order that is not open, or beyond the means of the account."""
        reason = None if replace.key else self._why_not_replace(replace)
        if reason is not None:
            raise Reject(_refuse_replace(replace, reason))

    # Execution of commands.

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book a deposit."""
        account = self.accounts.get(deposit.account)
        if account is None:
            account = self.accounts[deposit.account] = Account({})
        if deposit.instrument == CASH:
            account.cash += deposit.amount
        else:
            account.position(deposit.instrument).quantity += deposit.amount
        ctx.emit(Deposited(deposit.account, deposit.instrument, deposit.amount))

    @handles(OpenInstrument)
    def open_instrument(self, opening: OpenInstrument, ctx: Context) -> None:
        """Open an instrument for trading."""
        self.last_prices[opening.instrument] = opening.reference
        ctx.emit(InstrumentOpened(opening.instrument, opening.symbol, opening.reference))

    @handles(NewOrder)
    def new_order(self, new: NewOrder, ctx: Context) -> None:
        """Hold the maximum cost of the order, and pass it to matching."""
        if new.key and not self._decides(new.account, new.key, Request.NEW_ORDER, ctx):
            return
        if new.key and (reason := self._why_not(new)) is not None:
            ctx.emit(_refuse_order(new, reason))
            return
        number, side, instrument, quantity = new.account, new.side, new.instrument, new.quantity
        price = self._bound(new) if new.kind is MARKET else new.price
        account = self.accounts[number]
        if side:
            amount = quantity
            account.positions[instrument].held += amount
        else:
            amount = price * quantity
            account.held += amount
        account.last_number = new.number
        account.open_orders += 1
        order = order_id(number, new.number)
        self.holds[order] = Hold(number, instrument, side, price, quantity, quantity, amount)
        ctx.emit(OrderAccepted(order, number, instrument, side, new.kind, quantity, price))

    @handles(CancelOrder)
    def cancel(self, cancel: CancelOrder, ctx: Context) -> None:
        """Pass a cancel to matching. Risk releases the held amount only after the answer of matching."""
        if cancel.key and not self._decides(cancel.account, cancel.key, Request.CANCEL, ctx):
            return
        if cancel.key and (reason := self._why_not_cancel(cancel)) is not None:
            ctx.emit(_refuse_cancel(cancel, reason))
            return
        order = order_id(cancel.account, cancel.number)
        ctx.emit(CancelAccepted(order, cancel.account, self.holds[order].instrument))

    @handles(ReplaceOrder)
    def replace(self, replace: ReplaceOrder, ctx: Context) -> None:
        """Hold the maximum cost of both versions, and pass the replace to matching."""
        if replace.key and not self._decides(replace.account, replace.key, Request.REPLACE, ctx):
            return
        if replace.key and (reason := self._why_not_replace(replace)) is not None:
            ctx.emit(_refuse_replace(replace, reason))
            return
        self._accept_replace(order_id(replace.account, replace.number), replace.quantity, replace.price, ctx)

    # Commands for FIX.

    @handles(ListSymbol)
    def list_symbol(self, listing: ListSymbol, ctx: Context) -> None:
        """Offer an instrument to FIX clients."""
        symbols = self._desk().symbols
        if listing.symbol in symbols or listing.instrument not in self.last_prices:
            ctx.emit(Rejected(0, 0, Request.OPEN_INSTRUMENT, Reason.BAD_INSTRUMENT))
            return
        symbols[listing.symbol] = listing.instrument
        ctx.emit(SymbolListed(listing.instrument, listing.symbol))

    @handles(FixOrder)
    def fix_order(self, request: FixOrder, ctx: Context) -> None:
        """Decide a new order of a counterparty."""
        self._desk().take_order(request, self, ctx)

    @handles(FixCancel)
    def fix_cancel(self, request: FixCancel, ctx: Context) -> None:
        """Decide a cancel of a counterparty."""
        self._desk().take_cancel(request, ctx)

    @handles(FixReplace)
    def fix_replace(self, request: FixReplace, ctx: Context) -> None:
        """Decide a replace of a counterparty."""
        self._desk().take_replace(request, self, ctx)

    @handles(FixCancelAll)
    def fix_cancel_all(self, request: FixCancelAll, ctx: Context) -> None:
        """Cancel the open orders of a counterparty."""
        self._desk().cancel_all(request.counterparty, ctx)

    def try_order(self, order: int, new: NewOrder, ctx: Context) -> Reason | None:
        """Accept an order that has an id instead of a number, or return the reason for its refusal."""
        if (reason := self._why_not(new, is_numbered=False)) is not None:
            return reason
        account, price = self.accounts[new.account], self._bound(new) if new.kind is MARKET else new.price
        hold = Hold(new.account, new.instrument, new.side, price, new.quantity, new.quantity, 0)
        self.holds[order] = hold
        set_hold(account, hold, hold.needed())
        account.open_orders += 1
        ctx.emit(OrderAccepted(order, new.account, new.instrument, new.side, new.kind, new.quantity, price))
        return None

    def try_replace(self, order: int, quantity: int, price: int, ctx: Context) -> Reason | None:
        """Accept a replace of an open order, or return the reason for its refusal."""
        reason = self._why_not_change(self.holds[order], quantity, price)
        if reason is None:
            self._accept_replace(order, quantity, price, ctx)
        return reason

    def _desk(self) -> Desk:
        if self.desk is None:
            self.desk = Desk()
        return self.desk

    # Reports of matching.

    @handles(ExecutionReport)
    def report(self, report: ExecutionReport, ctx: Context) -> None:
        """Book a trade, and release the amount that the order no longer needs."""
        if report.order < 0:
            self._desk().take_report(report, ctx)
        hold = self.holds[report.order]
        account = self.accounts[hold.account]
        if report.last_quantity:
            book_trade(account, hold, report.last_quantity, report.last_price)
            self.last_prices[hold.instrument] = report.last_price
        if report.state is not OPEN:
            set_hold(account, hold, 0)
            account.open_orders -= 1
            del self.holds[report.order]
            return
        if report.why is REPLACED:
            hold.price, hold.quantity = hold.next_price, hold.next_quantity
            hold.next_price = hold.next_quantity = 0
        if hold.leaves != report.leaves or report.why is REPLACED:
            hold.leaves = report.leaves
            set_hold(account, hold, hold.needed())

    @answers(AccountStatus)
    def status(self, query: AccountStatus, moment: Moment) -> Statement:
        """Return the state of an account."""
        account = self.accounts.get(query.account)
        if account is None:
            return Statement(query.account, 0, 0, 0, 0, [])
        positions = [(key, it.quantity, it.held) for key, it in sorted(account.positions.items())]
        return Statement(
            query.account, account.cash, account.held, account.open_orders, account.last_number, positions
        )

    @invariant
    def holds_are_covered(self) -> bool:
        """Return whether open orders hold at most the cash and the lots that their accounts have."""
        return all(
            0 <= account.held <= account.cash
            and all(0 <= position.held <= position.quantity for position in account.positions.values())
            for account in self.accounts.values()
        )

    # Checks and calculations.

    def _decides(self, account: int, key: int, request: Request, ctx: Context) -> bool:
        """Return whether a command with a key must be decided. If so, the key is used up, whatever the decision."""
        if key <= self.keys.get(account, 0):
            ctx.emit(Repeated(account, key, request))
            return False
        self.keys[account] = key
        return True

    def _accept_replace(self, order: int, quantity: int, price: int, ctx: Context) -> None:
        hold = self.holds[order]
        hold.next_price, hold.next_quantity = price, quantity
        set_hold(self.accounts[hold.account], hold, hold.needed())
        ctx.emit(ReplaceAccepted(order, hold.account, hold.instrument, quantity, price))

    def _why_not_cancel(self, cancel: CancelOrder) -> Reason | None:
        return None if order_id(cancel.account, cancel.number) in self.holds else Reason.UNKNOWN_ORDER

    def _why_not_replace(self, replace: ReplaceOrder) -> Reason | None:
        hold = self.holds.get(order_id(replace.account, replace.number))
        if hold is None:
            return Reason.UNKNOWN_ORDER
        return self._why_not_change(hold, replace.quantity, replace.price)

    def _why_not_change(self, hold: Hold, quantity: int, price: int) -> Reason | None:
        reason = None
        if hold.next_price:
            reason = Reason.REPLACE_UNDER_WAY
        elif not 0 < price <= PRICE_MAX:
            reason = Reason.BAD_PRICE
        elif not 0 < quantity <= QUANTITY_MAX:
            reason = Reason.BAD_QUANTITY
        else:
            account = self.accounts[hold.account]
            leaves = max(hold.leaves, quantity - (hold.quantity - hold.leaves))
            if hold.side:
                position = account.positions[hold.instrument]
                if leaves - hold.amount > position.quantity - position.held:
                    reason = Reason.TOO_SMALL_POSITION
            elif max(hold.price, price) * leaves - hold.amount > account.cash - account.held:
                reason = Reason.TOO_LITTLE_MONEY
        return reason

    def _why_not(self, new: NewOrder, is_numbered: bool = True) -> Reason | None:
        account = self.accounts.get(new.account)
        if account is None:
            return Reason.BAD_ACCOUNT
        if new.instrument not in self.last_prices:
            return Reason.BAD_INSTRUMENT
        quantity = new.quantity
        if not 0 < quantity <= QUANTITY_MAX:
            return Reason.BAD_QUANTITY
        if not account.last_number < new.number <= NUMBER_MAX and is_numbered:
            return Reason.NUMBER_NOT_HIGHER
        price = new.price
        if new.kind is MARKET:
            if price:
                return Reason.BAD_PRICE
            price = self._bound(new)
        elif not 0 < price <= PRICE_MAX:
            return Reason.BAD_PRICE
        if new.side:
            position = account.positions.get(new.instrument)
            if position is None or position.quantity - position.held < quantity:
                return Reason.TOO_SMALL_POSITION
        elif account.cash - account.held < price * quantity:
            return Reason.TOO_LITTLE_MONEY
        return None

    def _bound(self, new: NewOrder) -> int:
        """Return the worst price at which a market order may trade."""
        last = self.last_prices[new.instrument]
        if new.side is Side.BUY:
            return min(last + last // COLLAR + 1, PRICE_MAX)
        return max(last - last // COLLAR - 1, 1)


def _refuse_order(new: NewOrder, reason: Reason) -> Rejected:
    return Rejected(new.account, order_id(new.account, new.number), Request.NEW_ORDER, reason)


def _refuse_cancel(cancel: CancelOrder, reason: Reason) -> Rejected:
    return Rejected(cancel.account, order_id(cancel.account, cancel.number), Request.CANCEL, reason)


def _refuse_replace(replace: ReplaceOrder, reason: Reason) -> Rejected:
    return Rejected(replace.account, order_id(replace.account, replace.number), Request.REPLACE, reason)
