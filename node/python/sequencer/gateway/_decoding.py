"""Selects and decodes the messages of the log that a gateway needs."""

from collections.abc import Iterable
from typing import Final

import msgspec

from sequencer import _native
from sequencer._bodies import NO_SERVICE
from sequencer.client import Batch
from sequencer.client.messages import decode_message
from sequencer.errors import RejectedError
from sequencer.gateway._gateway import LogMessage
from sequencer.gateway._role import RoleView
from sequencer.state_machine import Input, schema_of
from sequencer.state_machine.inputs import (
    AT,
    CAUSE,
    EPOCH,
    KIND,
    PAYLOAD,
    SCHEMA_ID,
    SCHEMA_VERSION,
    SEQUENCE,
    SOURCE_ID,
    TIMESTAMP_NS,
)
from sequencer.types import FrameKind, Position

_KINDS: Final = (
    1 << FrameKind.MESSAGE | 1 << FrameKind.OUTPUT | 1 << FrameKind.CLUSTER_VERSION | RoleView.kinds
)
_WANTED: Final = frozenset({int(FrameKind.MESSAGE), int(FrameKind.OUTPUT)})


class Decoder:
    """Decodes frames for a gateway.

    Args:
        messages: Message classes of the gateway.

    Raises:
        MisuseError: A class is not a message.
    """

    def __init__(self, messages: Iterable[type[msgspec.Struct]]) -> None:
        self._classes = {schema_of(one, one.__qualname__).schema_id: one for one in messages}
        self._schemas = frozenset({0, *self._classes})

    def inputs(self, batch: Batch) -> list[Input]:
        """Return the frames that the gateway needs.

        These are frames about roles, records, messages without a schema, and messages and outputs of its classes.
        """
        inputs, _ = _native.decode_inputs(
            batch.bytes,
            at=batch.position,
            previous_term=batch.previous_term,
            kinds=_KINDS,
            schemas=self._schemas,
            service=NO_SERVICE,
        )
        return inputs

    def message(self, found: Input) -> LogMessage | None:
        """Decode a message. Return None if its class is not one of the gateway's."""
        schema_id, kind = found[SCHEMA_ID], found[KIND]
        struct = self._classes.get(schema_id)
        if struct is None or kind not in _WANTED:
            return None
        try:
            value = decode_message(struct, schema_id, found[SCHEMA_VERSION], found[PAYLOAD])
        except RejectedError:
            value = None
        return LogMessage(
            Position(found[AT]),
            found[TIMESTAMP_NS],
            FrameKind(kind),
            found[SOURCE_ID],
            found[EPOCH],
            found[SEQUENCE],
            Position(found[CAUSE]),
            schema_id,
            value,
        )
