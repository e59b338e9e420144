"""Messages of a typed subscription."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, cast

import msgspec

from sequencer.client._batch import Batch
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from typing import TypeForm


class Received[M_co: msgspec.Struct](msgspec.Struct, frozen=True):
    """Message or output of the log, decoded and converted to the current version of its class."""

    value: M_co
    position: Position
    end: Position
    """Position from which a later subscription continues behind this message."""
    timestamp_ns: int
    """Time at which the leader admitted it, in nanoseconds since the Unix epoch."""
    service: int
    """Id of the service that emitted it; 0 for the message of a client."""
    cause: Position
    """Position of the frame that it answers; 0 for none."""


class Receiver[M_co: msgspec.Struct]:
    """Decodes the batches of a subscription to one message class, or to a union of classes.

    Raises:
        MisuseError: A class is not a message.
    """

    def __init__(self, messages: TypeForm[M_co]) -> None:
        # Import the SDK only here, because it loads slowly.
        from sequencer.state_machine.decoders import Decoders
        from sequencer.state_machine.messages import classes_in

        self._decoders = Decoders(classes_in(messages))
        self.schemas = list(self._decoders.classes)

    def receive(self, batch: Batch) -> Iterator[Received[M_co]]:
        """Yield the messages of a batch.

        Raises:
            UndecodableError: A message cannot be decoded.
        """
        for item in self._decoders.select_frames(batch.bytes, batch.position, batch.previous_term):
            at, end, time_ns, kind, source, *_, cause, _ = item
            value = cast(M_co, self._decoders.decode(item))
            service = source if kind == FrameKind.OUTPUT else 0
            yield Received(value, Position(at), Position(end), time_ns, service, Position(cause))
