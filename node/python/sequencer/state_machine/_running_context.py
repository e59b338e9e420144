"""Context that running state machines pass to their handlers.

Its native base class has the parts that handlers use for every message: position, time and `emit`.
"""

from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any, NoReturn, Self

import msgspec
from msgspec.msgpack import Decoder, Encoder

from sequencer._decimals import describe_long_decimal
from sequencer._native import PAYLOAD_BYTES_MAX, FlatCodec, MachineContext, ServiceClock
from sequencer._problems import Problem, Step
from sequencer._records._rules import Rules
from sequencer.state_machine._context import Source
from sequencer.state_machine._errors import MisuseError, OutputRefused
from sequencer.state_machine._flat import flat_codec
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._random import Random
from sequencer.state_machine._timers import PendingTimers
from sequencer.state_machine.log_time import to_datetime, to_ns
from sequencer.state_machine.messages import check_fields, schema_of
from sequencer.state_machine.notices import Content, Reply, ReplyState
from sequencer.types import FrameKind, Position

_IDS_PER_INPUT = 1024
_NEVER_NS = 2**63 - 1
"""In the year 2262. No frame has this time."""
_EXACT = int(Rules.EXACT)
_cancel_queued = MachineContext.cancel

encode = Encoder().encode
"""Encodes payloads."""


class Shared:
    """Data that the contexts of one service share."""

    __slots__ = ("bytes_max", "clock", "machines", "schemas", "timers")
    clock: ServiceClock
    timers: PendingTimers

    def __init__(self) -> None:
        self.schemas: dict[type[msgspec.Struct], tuple[int, int]] = {}
        """Schema id and version of the messages emitted so far."""
        self.machines: dict[type, StateMachine] = {}
        self.bytes_max = PAYLOAD_BYTES_MAX
        """Largest output that the leader admits."""

    def encode_reply(
        self,
        caller: str,
        key: str,
        state: ReplyState,
        answer: Content | None,
        is_late: bool = False,
        wait_s: int = 0,
        first: Content | None = None,
    ) -> bytes:
        """Return the payload of a reply, or stop in front of an input whose reply the leader would refuse."""
        if len(payload := encode(Reply(caller, key, state, answer, is_late, wait_s, first))) > self.bytes_max:
            raise _too_large("the answer and its key make a reply", len(payload), self.bytes_max)
        return payload


def _too_large(what: str, size: int, size_max: int) -> OutputRefused:
    return OutputRefused(
        f"{what} of {size} bytes, and the log admits {size_max}. To keep the code, raise `limits.payload_bytes` on "
        "all nodes, and restart the replicas"
    )


class RunningContext(MachineContext):
    """Context of one state machine; `Context` documents the methods."""

    __slots__ = ("_index", "_names", "_path", "_positions", "_shared", "random")

    def __new__(
        cls, _path: str, index: int, _payloads: object, _shared: Shared, clock: ServiceClock, _: Random
    ) -> Self:
        return super().__new__(cls, clock, index)

    def __init__(
        self,
        path: str,
        index: int,
        payloads: Mapping[str, Any],
        shared: Shared,
        clock: ServiceClock,
        random: Random,
    ) -> None:
        self._index = index
        self._path = path
        self._names = {name: (number, it) for number, (name, it) in enumerate(payloads.items())}
        self._positions = shared.timers.positions
        self._shared = shared
        shared.clock = clock
        self.random = random

    @property
    def time(self) -> datetime:
        return to_datetime(self.time_ns)

    @property
    def source(self) -> Source:
        kind, source_id, epoch, sequence, cause = self._source()
        return Source(FrameKind(kind), source_id, epoch, sequence, Position(cause))

    def view[M: StateMachine](self, machine: type[M]) -> M:
        found = self._shared.machines.get(machine)
        if not isinstance(found, machine):
            raise MisuseError(
                f"this service does not run {machine.__qualname__}; add it to the state machines of the service",
                path=self._path,
            )
        return found

    def new_id(self) -> int:
        # fault: timers-of-a-frame-share-their-ids/2
        made = self._new_id()
        if made is None:
            raise MisuseError(
                f"a handler can create at most {_IDS_PER_INPUT} ids for one input", path=self._path
            )
        return made

    def _learn(
        self, struct: type[msgspec.Struct]
    ) -> tuple[int, int, Callable[[bytes], object], FlatCodec | None]:
        """Return schema id, version, decoder and flat codec of a message class that is emitted for the first time."""
        schema = schema_of(struct, f"{self._path}: ctx.emit")
        check_fields(struct, self._path)
        found = self._shared.schemas[struct] = (schema.schema_id, schema.version)
        try:
            # fault: invalid-output-is-committed
            decode = Decoder(struct).decode
        except TypeError, NameError, NotImplementedError:
            # Only a strict epoch decodes outputs, and then gets this error.
            return *found, lambda _: Decoder(struct), None
        return *found, decode, flat_codec(struct)

    def _refuse(self, message: msgspec.Struct, error: BaseException) -> NoReturn:
        """Raise the error for an output that its own class does not decode."""
        if isinstance(error, MemoryError) or not isinstance(error, Exception):
            raise error
        raise MisuseError(
            f"ctx.emit got a {type(message).__qualname__} that does not match its class, so nobody could read it: "
            f"{error}",
            path=self._path,
        ) from error

    def _check_decimals(self, message: msgspec.Struct) -> None:
        """Raise the error for an output with a decimal of too many digits, if it has one."""
        if why := describe_long_decimal(message, type(message).__qualname__):
            raise MisuseError(why, path=self._path)

    def _refuse_for_leader(self, message: msgspec.Struct, size: int, size_max: int) -> NoReturn:
        """Raise the error for an output that is too large, or else has another owner."""
        name, (schema_id, _) = type(message).__qualname__, self._shared.schemas[type(message)]
        if size > size_max:
            raise _too_large(f"ctx.emit got a {name}", size, size_max)
        text = f"ctx.emit got a {name}, whose schema belongs to clients or to another service (not_owner)."
        steps = (
            Step("If {command} names a wrong owner,", "schema show", (str(schema_id),)),
            Step("run {command}, and the service continues by itself", "schema release", (str(schema_id),)),
        )
        raise Problem("foreign_schema", text, {"schema": schema_id}, steps).error(
            OutputRefused, foreign=schema_id
        )

    def schedule(self, name: str, *, at: int | datetime, payload: object = None) -> int:
        try:
            index, wanted = self._names[name]
        except KeyError:
            known = ", ".join(map(repr, self._names)) or "none"
            raise MisuseError(
                f"no method is marked `@on_timer({name!r})`; timers of this state machine: {known}",
                path=self._path,
            ) from None
        if type(payload) is not wanted and isinstance(wanted, type) and not isinstance(payload, wanted):
            raise MisuseError(
                f"the payload of timer {name!r} must be {wanted.__qualname__}, not {type(payload).__qualname__}",
                path=self._path,
            )
        if type(at) is not int or not 0 <= at <= _NEVER_NS:
            at = self._due_ns(at)
        number = self._schedule(index, at, encode(payload))
        if self._rules >= _EXACT:
            self._positions[number] = self.position
        return number

    def _due_ns(self, at: int | datetime) -> int:
        if isinstance(at, datetime):
            if at.utcoffset() is None:
                raise MisuseError(
                    f"`at` needs a time zone, which {at} lacks; start from ctx.time", path=self._path
                )
            at = to_ns(at)
            if 0 <= at <= _NEVER_NS:
                return at
        wished: object = at
        if isinstance(wished, int) and self._is_strict:
            # fault: far-timer-halts
            at = min(at, _NEVER_NS)
        if not isinstance(wished, int) or at >= 2**63:
            raise MisuseError(f"`at` must be an int in ns, below 2**63, not {at!r}", path=self._path)
        return max(at, 0)

    def cancel(self, timer: int) -> bool:
        return _cancel_queued(self, timer) or self._shared.timers.cancel_row(self._index, int(timer))
