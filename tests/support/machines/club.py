"""Services around one request. Two of them would keep its keys."""

from datetime import timedelta

from msgspec import Struct
from sequencer import Request, Requests, StateMachine, handles, message


@message(schema=1)
class Book(Struct, frozen=True):
    """The request."""

    request: Request


@message(schema=2)
class Booked(Struct, frozen=True):
    """The answer of the gym."""


@message(schema=3)
class Charged(Struct, frozen=True):
    """That of the fee."""


class Gym(StateMachine):
    """Comes first."""

    requests: Requests[Booked]

    @handles(Book, once=timedelta(days=1))
    def book(self, book: Book, ctx):
        """Answer."""
        self.requests.answer(book.request, Booked(), ctx)


class Fee(StateMachine):
    """Would keep the same keys."""

    requests: Requests[Charged]

    @handles(Book, once=timedelta(days=1))
    def book(self, book: Book, ctx):
        """Answer."""
        self.requests.answer(book.request, Charged(), ctx)


class Audit(StateMachine):
    """Sees each repeat."""

    @handles(Book, once=False)
    def book(self, book: Book, ctx):
        """Do nothing."""


class FeeOnAnswer(StateMachine):
    """Follows the advice."""

    @handles(Booked)
    def booked(self, booked: Booked, ctx):
        """Charge."""
        ctx.emit(Charged())
