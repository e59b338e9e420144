"""Finds the handlers of a reader, and turns messages of the log into their arguments."""

import inspect
from collections.abc import Callable, Container, Iterable, Iterator
from typing import Any

import msgspec

from sequencer._annotations import signature_of
from sequencer._decimals import exact_decimals
from sequencer.reader._checkpoint import Checkpoint
from sequencer.reader._reader import Delivery, Reader, Sink
from sequencer.reader.origins import Origins
from sequencer.state_machine import Input, MisuseError, schema_of
from sequencer.state_machine._machine import marks_of
from sequencer.state_machine.decoders import Decoders
from sequencer.types import FrameKind

type Handler = Callable[[Any, Delivery], Any]

_OUTPUT = FrameKind.OUTPUT.value


def handlers_of(cls: type[Reader]) -> dict[type[msgspec.Struct], str]:
    """Return the names of the handlers of a reader, by message class.

    Raises:
        MisuseError: A marked method cannot be a handler.
    """
    found: dict[type[msgspec.Struct], str] = {}
    for attribute, mark in marks_of(cls, cls.__qualname__):
        path, method = f"{cls.__qualname__}.{attribute}", getattr(cls, attribute)
        if mark.kind != "handles":
            raise MisuseError(f"a reader has no @{mark.kind}; only state machines have", path=path)
        schema_of(mark.what, path)
        if hasattr(Sink, attribute):
            raise MisuseError(f"the base class needs the name `{attribute}`; rename the handler", path=path)
        if found.setdefault(mark.what, attribute) != attribute:
            raise MisuseError(
                f"`{found[mark.what]}` already handles this message; mark only one method for each", path=path
            )
        try:
            signature_of(method).bind("self", "message", "delivery")
        except TypeError:
            raise MisuseError("a handler must take `self, message, delivery`", path=path) from None
        if inspect.isgeneratorfunction(method) or inspect.isasyncgenfunction(method):
            raise MisuseError("a handler with `yield` would never run; remove it", path=path)
        if issubclass(cls, Sink) and inspect.iscoroutinefunction(method):
            raise MisuseError("this handler only prepares a transaction; remove `async`", path=path)
    return found


class Dispatcher:
    """The handlers of one reader.

    Raises:
        MisuseError: The reader has no handler, or an invalid one.
    """

    def __init__(self, reader: Reader) -> None:
        names = handlers_of(type(reader))
        if not names:
            raise MisuseError(
                "the reader handles nothing; mark a method with `@handles(Message)`",
                path=type(reader).__qualname__,
            )
        if reader.start not in ("now", "beginning"):
            raise MisuseError('`start` must be "now" or "beginning"', path=type(reader).__qualname__)
        self.decoders = Decoders(names)
        self._handlers: dict[int, Handler] = {
            schema_id: getattr(reader, names[struct]) for schema_id, struct in self.decoders.classes.items()
        }

    def pass_from(self, checkpoint: Checkpoint, origins: Origins, skips: Container[int] = ()) -> Pass:
        """Begin a pass over messages behind a checkpoint, which `origins` has selected."""
        return Pass(self._handlers, self.decoders, checkpoint, origins, skips)


class Pass:
    """Turns consecutive messages into calls, and into the checkpoint behind them.

    Attributes:
        current: The newest message that `calls` has begun with.
    """

    def __init__(
        self,
        handlers: dict[int, Handler],
        decoders: Decoders,
        checkpoint: Checkpoint,
        origins: Origins,
        skips: Container[int],
    ) -> None:
        self._handlers, self._decoders, self._checkpoint, self._skips = handlers, decoders, checkpoint, skips
        self._origins = origins
        self.current: Input | None = None

    def calls(self, inputs: Iterable[Input]) -> Iterator[tuple[Handler, msgspec.Struct, Delivery]]:
        """Yield the handler and the arguments for each selected message that is not skipped.

        Raises:
            UndecodableError: A message cannot be decoded.
        """
        handlers, decode, skips = self._handlers, self._decoders.decode, self._skips
        keys = self._origins.keys
        for item in inputs:
            self.current = item
            at, _, time_ns, kind, source, _, sequence, schema_id, _, cause, _ = item
            if at not in skips:
                # fault: outputs-of-one-cause-share-a-key, key-is-the-position, key-lacks-the-cause
                # fault: key-depends-on-the-start/3
                delivery = Delivery(at, time_ns, source, cause, schema_id, sequence if kind == _OUTPUT else 0)
                if at in keys:
                    delivery = msgspec.structs.replace(delivery, request_key=keys[at])
                # fault: undecodable-message-is-skipped
                yield handlers[schema_id], decode(item), delivery

    def prepare(self, sink: Sink[Any], inputs: Iterable[Input]) -> list[int]:
        """Give a sink the effects of the `calls`, and return their number after each call."""
        # fault: effects-of-a-failed-batch-stay
        sink.effects = []
        ends = []
        with exact_decimals():
            for handler, message, sink.delivery in self.calls(inputs):  # the sink is not iterated
                handler(message, sink.delivery)
                ends.append(len(sink.effects))
        return ends

    def after(self, anchor: tuple[int, int, int]) -> Checkpoint:
        """Return the checkpoint behind a frame, before which `calls` has yielded all messages."""
        # fault: key-depends-on-the-start/2
        moved = msgspec.structs.replace(
            self._checkpoint,
            position=anchor[1],
            anchor=anchor,
            last=self._checkpoint.last if self.current is None else self.current[:3],
        )
        return msgspec.structs.replace(moved, origins=self._origins.pass_to(anchor[1]))
