"""Context of a handler: position and time of the input, random numbers, ids, timers and outputs, all from the log."""

from datetime import datetime
from typing import TYPE_CHECKING, NamedTuple, Protocol, runtime_checkable

import msgspec

from sequencer.state_machine._random import Random
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from sequencer.state_machine._machine import StateMachine


class Source(NamedTuple):
    """Sender of an input."""

    kind: FrameKind
    """Kind of the frame: `MESSAGE` or `SEQUENCED_QUERY` of a session, or `OUTPUT` of a service.

    Timers have the kind `TICK`, and 0 in all other fields.
    """
    id: int
    """Id of the session or service."""
    epoch: int
    """Epoch of the session or service."""
    sequence: int
    """Number that the sender gave the input: within its session, or among the outputs of its epoch."""
    cause: Position
    """Position of the frame that caused this one; 0 for none."""


@runtime_checkable
class Moment(Protocol):
    """Read-only view of the current input, for methods marked with `validates` or `answers`."""

    @property
    def position(self) -> Position:
        """Position of the input in the log."""

    @property
    def time_ns(self) -> int:
        """Time of the input by the leader's clock, in ns since the Unix epoch; it never goes back."""

    @property
    def time(self) -> datetime:
        """`time_ns` as a `datetime` in UTC, rounded down to microseconds."""

    @property
    def source(self) -> Source:
        """Sender of the input."""

    def view[M: StateMachine](self, machine: type[M]) -> M:
        """Return another state machine of this service, for reading only.

        While handlers run, the state machines declared before this one have already handled the input; those declared
        after it have not.

        Raises:
            MisuseError: The service does not run that state machine.
        """


@runtime_checkable
class Context(Moment, Protocol):
    """Context of a handler: emits messages, sets timers, and provides time, ids and random numbers.

    All values come from the log and are the same on every replica. Use them instead of the system clock, `random` and
    `uuid`.
    """

    @property
    def random(self) -> Random:
        """Random number generator of this state machine."""

    def new_id(self) -> int:
        """Return an id that no other call in this service ever returns.

        Ids increase, and stay below 2**63. They exceed 2**53 only in the cases that
        docs/reference/state-machines.md lists under Ids. In a gateway of your own, pass them to JavaScript as text.

        Raises:
            MisuseError: More than 1024 ids are requested for one input.
        """

    def emit(self, message: msgspec.Struct) -> None:
        """Emit a message: it becomes the next output of the service, caused by the current input.

        Raises:
            MisuseError: The class is not marked with `message`, or one of its fields contains a set.
        """

    def schedule(self, name: str, *, at: int | datetime, payload: object = None) -> int:
        """Set a timer of this state machine.

        The method marked with `on_timer(name)` runs at the first frame of the log whose time is `at` or later, but
        never at the current frame. Timers due at the same frame run in the order of `at`, and those with equal `at` in
        the order of the calls.

        Args:
            name: Name of the timer, as in `@on_timer(name)`.
            at: Due time, with a time zone or in ns since the Unix epoch. A past time is due at the next frame.
            payload: Argument for the method, of the type that the method declares. It is encoded at once: later changes
                of the object have no effect.

        Returns:
            Id of the timer, for `cancel`.

        Raises:
            MisuseError: No method has that name, the payload has another type, or `at` is no such time.
        """

    def cancel(self, timer: int) -> bool:
        """Cancel a timer of this state machine; return False if it has already run, or does not exist."""


class Reject(Exception):  # an outcome, not an error
    """Raised by a `validates` method to reject a message, so that no handler sees it.

    The event becomes an output caused by the rejected message. In an atomic service, a handler may raise it too, which
    undoes the message. If an `answers` method raises it, the event is the answer.

    Args:
        event: Message that reports the rejection.
    """

    def __init__(self, event: msgspec.Struct) -> None:
        super().__init__(event)
        self.event = event
