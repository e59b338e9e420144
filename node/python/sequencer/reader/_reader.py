"""Base classes of readers and sinks."""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, ClassVar, Final, Literal, TypeVar

import msgspec

from sequencer._problems import Problem
from sequencer.reader._checkpoint import Checkpoint
from sequencer.state_machine import MisuseError
from sequencer.state_machine import handles as mark_handler

R = TypeVar("R", bound="Reader")
Result = TypeVar("Result")

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
DEADLINES: Final = "__sequencer_deadlines__"
"""Attribute of a handler: its `deadline`, `unknown` and `untried`, by message class."""


class Delivery(msgspec.Struct, frozen=True, gc=False):
    """Facts about the message that a handler of a reader gets."""

    position: int
    """Position of the message in the log."""
    timestamp_ns: int
    """Time at which the leader admitted it, in nanoseconds since the Unix epoch.

    For an output that is later than the `ctx.time` of its handler. So let a message carry the time of a booking.
    """
    source_id: int
    """Id of the service or session that sent it."""
    cause: int
    """Position of the frame that it answers; 0 for none."""
    schema_id: int
    output_sequence: int
    """Its number among all outputs of its service's epoch, from 1 on; 0 for the message of a client."""
    request_key: str = ""
    """The `key`, if that comes from a request and not from a position."""

    @property
    def time(self) -> datetime:
        """`timestamp_ns` in UTC, cut to microseconds."""
        return _EPOCH + timedelta(microseconds=self.timestamp_ns // 1000)

    @property
    def key(self) -> str:
        """Idempotency key for the receiver. Each message has its own key, and keeps it in a repeated delivery.

        It is the same for every reader. An output of a handler with `once` gets it from the request and its caller, and
        so keeps it if a restore loses the request and the caller repeats it. Any other output gets it from the position
        of its cause, and keeps it as long as the log has that cause.
        """
        if self.request_key:
            return self.request_key
        if self.output_sequence:
            return f"{self.source_id}-{self.cause}-{self.schema_id}-{self.output_sequence}"
        return str(self.position)


def handles[Msg: msgspec.Struct](
    message: type[Msg],
    *,
    deadline: timedelta | None = None,
    unknown: type[msgspec.Struct] | None = None,
    untried: type[msgspec.Struct] | None = None,
) -> Callable[[Callable[[R, Msg, Delivery], Result]], Callable[[R, Msg, Delivery], Result]]:
    """Mark the method of a reader that handles a message: `async def method(self, message, delivery) -> None`.

    With `deadline` and `unknown`, the method returns a message, as in `-> Charged | Declined`, and its host publishes
    that. Both the call and its result may happen more than once. See docs/guides/call-out.md.

    Args:
        deadline: Counts from the time of the handled message. The host repeats a failed attempt until then, and begins
            none afterwards.
        unknown: Message that the host publishes if there is no result by then. Its fields are copied from the handled
            message, by name. The call may have happened, and its result may still follow.
        untried: Message that the host publishes in its place if it can prove that no attempt has begun, or will.
    """
    given: object = deadline
    is_valid = isinstance(given, timedelta) and given > timedelta(0) and unknown is not None
    if not is_valid and (deadline, unknown, untried) != (None, None, None):
        text = "write both `deadline` and `unknown`, as in `deadline=timedelta(seconds=30), unknown=ChargeUnknown`"
        raise MisuseError(text, path="@handles")
    # It is the same mark as for state machines, with other types.
    marker: Any = mark_handler(message)

    def decorate(method: Callable[[R, Msg, Delivery], Result]) -> Callable[[R, Msg, Delivery], Result]:
        marker(method)
        if is_valid:
            vars(method).setdefault(DEADLINES, {})[message] = deadline, unknown, untried or unknown
        return method

    return decorate


def _async_or_plain[R: Reader](method: Callable[[R], object]) -> Callable[[R], Any]:
    """Let type checkers accept an override with or without `async`."""
    return method


class Reader:
    """Base class of a reader, which causes each effect at least once. Mark its methods with `handles`.

    The host calls one handler at a time, in the order of the log. The handlers, `open` and `close` may be coroutines;
    all plain ones run in the same thread.

    After a crash, the messages of the last moments are delivered again, so pass `Delivery.key` to the receiver.

    If a handler raises `Retry` or `OSError`, or takes too long, the host repeats it until it succeeds. After any other
    exception it tries `attempts` times, and then stops the reader at that message. If a method goes on beyond its
    timeout, the instance gives up its role.

    Class attributes:
        config_type: Struct with the fields of the configuration; None for no configuration.
        start: Where a new reader begins: `now` means its first deployment, and `beginning` the start of the log.
        attempts: Number of failures of one message after which the reader stops; not for handlers with a `deadline`.
        timeout_s: Longest time for a handler, or for a transaction of a sink.
        concurrency: For handlers with a `deadline`: number of calls at once. Above 1, they have no order.

    Attributes:
        config: The configuration, an instance of `config_type`.
        name: Name of the reader in the cluster; set before `open`.
        directory: Place for files that outlive the process; None if there is none. It may not exist yet.
    """

    config_type: ClassVar[type[msgspec.Struct] | None] = None
    start: Literal["now", "beginning"] = "now"
    attempts: int = 5
    timeout_s: float = 60.0
    concurrency: int = 1

    name: str = ""
    directory: Path | None = None

    def __init__(self, config: Any = None) -> None:  # noqa: ANN401  # each class has its own type
        self.config = config

    @_async_or_plain
    async def open(self) -> None:
        """Connect, or prepare otherwise. Called at the activation, and after each failure."""

    @_async_or_plain
    async def prove_login(self) -> None:
        """Override it to raise an exception unless the target admits this instance. `close` follows.

        A new instance calls it while another one is active, and counts as started only after a success. It may call
        `open`, unless that would disturb the active instance, for example by a lock.
        """

    @_async_or_plain
    async def close(self) -> None:
        """Release what `open` has taken. Called after each failure, also of `open`, and when the role ends."""


class Sink[Effect](Reader):
    """Base class of a reader whose effects commit together with its checkpoint, and so happen exactly once.

    Its handlers are plain methods that only append to `effects`. The host may call them again for the same message, so
    they must keep nothing else. Derive from this class to connect a new kind of target.

    Class attributes:
        batch_size: Largest number of messages in one transaction. A timeout halves it for a while.
        can_clear: Whether `commit` can remove all earlier effects. Such a sink begins again if its checkpoint is gone;
            any other sink stops.

    Attributes:
        effects: Effects of the transaction that the host is preparing.
        delivery: That of the handler which is running.
    """

    batch_size: int = 1000
    can_clear: ClassVar[bool] = False

    effects: list[Effect]
    delivery: Delivery

    _is_configured = False
    """Whether the configuration names the target, in place of a default."""
    _target_note: Problem | None = None
    """What the user should know of the target, although it works. The host reads this after its first commit."""
    _normal_effects: ClassVar[Callable[[Sequence[Any]], bytes] | None] = None
    """With this function, the host compares the effects of changed code; see `reading/_samples.py`."""

    async def _check_of_new_rules(self) -> Callable[[Sequence[Effect]], None] | None:
        """If a rebuild would give the target other rules, return a function that raises for what they refuse."""
        return None

    async def read_checkpoint(self) -> Checkpoint | None:
        """Return the committed checkpoint in the target; None if it has none. Called after each `open`."""
        raise NotImplementedError

    async def commit(
        self, effects: Sequence[Effect], expected: Checkpoint | None, new: Checkpoint, *, clear: bool = False
    ) -> None:
        """Store the effects and the new checkpoint in one transaction, if the target still has the expected one.

        The host treats any other exception than those below as an outage, after which the result is unclear.

        Args:
            clear: First remove all earlier effects, if the target can.

        Raises:
            CheckpointMoved: The target has another checkpoint than `expected`.
            EffectRefused: The target refuses the data.
            Retry: The target asks for a pause, or for a smaller transaction.
            StopReading: A person must act.
        """
        raise NotImplementedError
