"""The smallest service, for the guides to canaries and backups."""

import msgspec
from sequencer.state_machine import Context, StateMachine, Table, handles, message


@message(schema=101)
class Deposit(msgspec.Struct, frozen=True):
    """Message of a client."""

    account: str
    cents: int


@message(schema=102)
class Balance(msgspec.Struct, frozen=True):
    """Answer to a deposit."""

    account: str
    cents: int


class Accounts(StateMachine, atomic=True):
    """Keeps balances."""

    balances: Table[str, int]

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        """Book a deposit."""
        cents = self.balances.get(deposit.account, 0) + deposit.cents
        self.balances[deposit.account] = cents
        ctx.emit(Balance(deposit.account, cents))
