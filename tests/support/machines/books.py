"""A ledger, and new versions of it with wrong state, queries, migrations, timers and invariants."""

import itertools

import msgspec
from sequencer.state_machine import (
    Context,
    Moment,
    StateMachine,
    answers,
    handles,
    invariant,
    message,
    migrates,
    on_timer,
)
from support.machines.bank import Balance, Deposit

FATAL, REMINDED = 13, 1000


@message(schema=406)
class GetFees(msgspec.Struct, frozen=True): ...


class Books(StateMachine):
    def __init__(self) -> None:
        self.cents = self.fees = 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        self.book(deposit.cents, ctx)
        ctx.emit(Balance(self.cents))

    def book(self, cents: int, ctx: Context) -> None:
        self.cents += cents - 1
        self.fees += 1
        if cents == REMINDED:
            ctx.schedule("remind", at=ctx.time_ns + 8 * 10**9, payload=cents)

    @on_timer("remind")
    def remind(self, cents: int, ctx: Context) -> None: ...

    @answers(GetFees)
    def get_fees(self, query: GetFees, moment: Moment) -> Balance:
        return Balance(self.fees)


class WrongSign(Books, name="Books"):
    def book(self, cents: int, ctx: Context) -> None:
        super().book(cents, ctx)
        self.fees -= 2


class WrongQuery(Books, name="Books"):
    @answers(GetFees)
    def get_fees(self, query: GetFees, moment: Moment) -> Balance:
        return Balance(-self.fees)


class WrongIndex(Books, name="Books"):
    """Answers from a new attribute, which it converts correctly and then neglects."""

    def __init__(self) -> None:
        super().__init__()
        self.index = 0

    @migrates(from_version=1)
    def forward(self, before: Books) -> None:
        self.index = before.fees

    @answers(GetFees)
    def get_fees(self, query: GetFees, moment: Moment) -> Balance:
        return Balance(self.index)


class Dearer(Books, name="Books"):
    def book(self, cents: int, ctx: Context) -> None:
        super().book(cents - 1, ctx)
        self.fees += 1


class Leaking(Dearer, name="Books"):
    def book(self, cents: int, ctx: Context) -> None:
        super().book(cents, ctx)
        self.fees = -cents

    @invariant
    def has_fees(self) -> bool:
        return self.fees >= 0


class Strict(Books, name="Books"):
    @invariant
    def is_covered(self) -> bool:
        return self.cents >= 0


class Fragile(Books, name="Books"):
    def book(self, cents: int, ctx: Context) -> None:
        if cents == FATAL:
            raise ZeroDivisionError
        super().book(cents, ctx)


class Retyped(Books, name="Books"):
    @on_timer("remind")
    def remind(self, text: str, ctx: Context) -> None: ...


class Doubling(Books, name="Books"):
    @migrates(from_version=1)
    def forward(self, before: Books) -> None:
        self.fees = 2 * before.fees


NUMBERS = itertools.count()


class Erratic(Books, name="Books"):
    def __init__(self) -> None:
        super().__init__()
        self.salt = 0

    @migrates(from_version=1)
    def forward(self, before: Books) -> None:
        self.salt = next(NUMBERS)


class Chiming(Books, name="Books"):
    def book(self, cents: int, ctx: Context) -> None:
        ctx.schedule("remind", at=ctx.time_ns + 1, payload=cents)

    @on_timer("remind")
    def remind(self, cents: int, ctx: Context) -> None:
        ctx.emit(Balance(cents))


class Forgetting(StateMachine, name="Books"):
    def __init__(self) -> None:
        self.cents = self.fees = 0

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None: ...
