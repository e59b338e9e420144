"""State machines for real service processes. The command line names one as `support.machines.services:Echo`."""

import os
import select
from pathlib import Path

import msgspec
from sequencer.state_machine import Context, Moment, StateMachine, answers, handles, message, on_timer

ASK, ANSWER, POISON, LATER = 170, 171, 172, 173
NEXT_BASE = 1_000_000_000
HOW_MANY, COUNTED, FAIL = 174, 175, 176
PROCESS = os.getpid()
SAVE_WHEN = Path(os.environ.get("SAVE_WHEN", "/"))


@message(schema=ASK)
class Ask(msgspec.Struct, frozen=True, array_like=True):
    """Request for an answer."""

    number: int


@message(schema=ANSWER)
class Answer(msgspec.Struct, frozen=True, array_like=True):
    """Answer to a request, with the number of answers so far."""

    number: int
    count: int


@message(schema=POISON)
class Poison(msgspec.Struct, frozen=True, array_like=True):
    """A message that raises an error in its handler."""


@message(schema=LATER)
class Later(msgspec.Struct, frozen=True, array_like=True):
    """Request for an answer after a delay."""

    number: int
    delay_ns: int


@message(schema=HOW_MANY)
class HowMany(msgspec.Struct, frozen=True, array_like=True):
    """Query for the number of answers."""

    padding: int = 0


@message(schema=COUNTED)
class Counted(msgspec.Struct, frozen=True, array_like=True):
    """The number of answers, and padding of the requested size."""

    count: int
    padding: str = ""


@message(schema=FAIL)
class Fail(msgspec.Struct, frozen=True, array_like=True):
    """A query that always fails."""


class Echo(StateMachine):
    """Answers requests, and counts the answers."""

    count: int

    def __init__(self) -> None:
        self.count = 0

    @handles(Ask)
    def ask(self, ask: Ask, ctx: Context) -> None:
        """Answer at once."""
        self.answer(ask.number, ctx)

    @handles(Later)
    def later(self, later: Later, ctx: Context) -> None:
        """Answer after the delay, in log time."""
        ctx.schedule("answer", at=ctx.time_ns + later.delay_ns, payload=later.number)

    @on_timer("answer")
    def due(self, number: int, ctx: Context) -> None:
        """Answer the delayed request."""
        self.answer(number, ctx)

    @handles(Poison)
    def poison(self, poison: Poison, ctx: Context) -> None:
        """Raise an error."""
        raise RuntimeError("nobody can handle this")

    @answers(HowMany)
    def how_many(self, query: HowMany, moment: Moment) -> Counted:
        """Return the number of answers."""
        return Counted(self.count, "x" * query.padding)

    @answers(Fail)
    def fail(self, query: Fail, moment: Moment) -> Counted:
        """Raise an error."""
        raise RuntimeError("nobody can answer this")

    def answer(self, number: int, ctx: Context) -> None:
        """Emit the answer."""
        self.count += 1
        ctx.emit(Answer(number, self.count))


class Wrong(Echo, name="Echo"):
    """From the tenth answer on, emits a wrong count; its state stays correct."""

    def answer(self, number: int, ctx: Context) -> None:
        """Emit the answer."""
        self.count += 1
        ctx.emit(Answer(number, self.count + (self.count >= 10)))


class Next(Echo, name="Echo"):
    """Another version, whose answers differ from those of the first."""

    def answer(self, number: int, ctx: Context) -> None:
        """Emit the answer."""
        self.count += 1
        ctx.emit(Answer(number, self.count + NEXT_BASE))


class Wavering(Echo, name="Echo"):
    """Answers with the number of its process, so no two replicas agree."""

    def answer(self, number: int, ctx: Context) -> None:
        """Emit the answer."""
        ctx.emit(Answer(number, PROCESS))


class Mended(Next, name="Echo"):
    """A version that handles every message."""

    @handles(Poison)
    def poison(self, poison: Poison, ctx: Context) -> None:
        """Ignore the message."""


class Twofold(Echo, name="Echo"):
    """Another version, which counts each answer twice: its state differs from the first answer on."""

    def answer(self, number: int, ctx: Context) -> None:
        """Emit the answer."""
        self.count += 2
        ctx.emit(Answer(number, self.count))


class Slow(Echo, name="Echo"):
    """Its state takes long to save, and can be saved only while the file `SAVE_WHEN` exists."""

    def snapshot(self) -> int:
        """Wait for the file, and use some CPU time."""
        sum(range(3_000_000))
        while not SAVE_WHEN.exists():
            # A regular digest runs under the guard, which refuses `time.sleep`.
            select.select([], [], [], 0.01)
        return self.count

    def restore(self, saved: int) -> None:
        """Restore the number of answers."""
        self.count = saved
