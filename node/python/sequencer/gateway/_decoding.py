"""Selects and decodes the messages of the log that a gateway needs."""

import logging
from collections.abc import Callable, Container, Iterable, Iterator
from functools import partial
from typing import Final

import msgspec

from sequencer import _native
from sequencer._records._bodies import NO_SERVICE
from sequencer._text._quotes import describe_exception, quoted
from sequencer.client import Batch
from sequencer.client.messages import decode_message, encode_message
from sequencer.errors import FailedError, RejectedError
from sequencer.gateway._gateway import LogMessage, Note
from sequencer.node.gateway_status import halt_problem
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
from sequencer.state_machine.notices import Notice, Reply, read_notice
from sequencer.types import FrameKind, Position

_LOG = logging.getLogger(__name__)


class HaltError(FailedError):
    """A gateway must not go past a message that its code cannot decode. Its host halts there."""

    def __init__(self, position: int, schema_id: int, why: str) -> None:
        self.problem = halt_problem("The gateway", position, schema_id, why)
        super().__init__(self.problem.render())
        self.problem.attach(self)


def _note_prefix(group: int) -> bytes:
    return b"seqgwnt1" + group.to_bytes(4, "little")


def encode_for_group(message: msgspec.Struct, group: int) -> tuple[int, int, bytes]:
    """Return schema id, schema version and payload of a message, or of a note of this group."""
    return (0, 0, _note_prefix(group) + message.data) if type(message) is Note else encode_message(message)


class Decoder:
    """Decodes frames for a gateway.

    Args:
        messages: Message classes of the gateway.
        group: Id of its group.
        holders: Ids of the sessions that have held the group's role. Notes of other sessions are skipped.
        is_strict: Returns whether an undecodable output halts the gateway at this point of the log.

    Attributes:
        reads_notices: Whether the gateway lists `Notice` or `Reply`.
        current: Version and decoding function of each class, by schema id. The native reader uses them without any
            Python code, together with `make` and `kinds`. It passes all other payloads to `message`.
        prefix: Beginning of all heartbeats, announcements and checks. The reader skips other messages without a schema.
        note_prefix: Beginning of the group's notes; None if the gateway does not read them.

    Raises:
        MisuseError: A class is not a message.
    """

    make: Final = staticmethod(partial(tuple.__new__, LogMessage))
    kinds: Final = FrameKind.MESSAGE, FrameKind.OUTPUT
    prefix: Final = b"seqgw"

    def __init__(
        self,
        messages: Iterable[type[msgspec.Struct]],
        group: int = 0,
        holders: Container[int] = (),
        is_strict: Callable[[], bool] = lambda: True,
    ) -> None:
        classes = list(messages)
        schemas = {
            one: schema_of(one, one.__qualname__) for one in classes if one not in (Note, Notice, Reply)
        }
        self.note_prefix = _note_prefix(group) if Note in classes else None
        self._bare = tuple(one for one in (Notice, Reply) if one in classes)
        self.reads_notices = bool(self._bare)
        self._holders, self._is_strict = holders, is_strict
        self._explained: set[tuple[type, int]] = set()
        self._classes = {schema.schema_id: one for one, schema in schemas.items()}
        self.current = {
            schema.schema_id: (schema.version, msgspec.msgpack.Decoder(one).decode)
            for one, schema in schemas.items()
        }

    def messages(self, batch: Batch) -> Iterator[LogMessage]:
        """Return the messages and outputs of the gateway's classes, in log that it has passed already."""
        has_bare = self.note_prefix or self.reads_notices
        inputs, _ = _native.decode_inputs(
            batch.bytes,
            at=batch.position,
            previous_term=batch.previous_term,
            kinds=1 << FrameKind.MESSAGE,
            schemas=frozenset([*self._classes, 0] if has_bare else self._classes),
            service=NO_SERVICE,
        )
        return filter(None, (self.message(found, may_halt=False) for found in inputs))

    def message(self, found: Input, *, may_halt: bool = True) -> LogMessage | None:
        """Decode a message. Return None if its class is not one of the gateway's.

        Invariant: in strict log, a gateway never passes an output of one of its classes that it has not decoded.

        Raises:
            HaltError: It is such an output, or an upcaster has failed.
        """
        schema_id, kind = found[SCHEMA_ID], found[KIND]
        value: msgspec.Struct | None
        if schema_id == 0 and kind == FrameKind.MESSAGE and (prefix := self.note_prefix):
            if not (found[PAYLOAD].startswith(prefix) and found[SOURCE_ID] in self._holders):
                return None
            value = Note(found[PAYLOAD][len(prefix) :])
        elif schema_id == 0 and kind == FrameKind.OUTPUT and self.reads_notices:
            # The notice of a timer concerns no message, although its cause may be one.
            if not isinstance(value := read_notice(0, found[SCHEMA_VERSION], found[PAYLOAD]), self._bare):
                return None
        elif (struct := self._classes.get(schema_id)) is None or kind not in self.kinds:
            return None
        else:
            try:
                value = decode_message(struct, schema_id, found[SCHEMA_VERSION], found[PAYLOAD])
            except RejectedError as error:
                value, why = None, self._why(struct, found, error)
                if may_halt and kind == FrameKind.OUTPUT and self._is_strict():
                    raise HaltError(found[AT], schema_id, why) from error
                self._explain(struct, found, why)
            except Exception as error:
                code = f"{struct.__qualname__}, or its @upcast from version {found[SCHEMA_VERSION]},"
                why = f"{code} has raised {describe_exception(error)}"
                raise HaltError(found[AT], schema_id, why) from error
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

    def _why(self, struct: type[msgspec.Struct], found: Input, error: RejectedError) -> str:
        name, version, own = struct.__qualname__, found[SCHEMA_VERSION], self.current[found[SCHEMA_ID]][0]
        if error.__cause__ is not None:
            return f"{quoted(error.__cause__)}. Give a new field a default, or raise the version and add an @upcast"
        if version > own:
            return f"this gateway has version {own}. Deploy the newer class, with an @upcast for each earlier version"
        return f"this gateway has version {own}. Add `@upcast({name}, from_version={version})`"

    def _explain(self, struct: type[msgspec.Struct], found: Input, why: str) -> None:
        """Log why the first message of a class and version cannot be decoded."""
        name, version = struct.__qualname__, found[SCHEMA_VERSION]
        if (struct, version) not in self._explained:
            self._explained.add((struct, version))
            _LOG.warning(
                "%s of version %d at position %d cannot be decoded: %s.", name, version, found[AT], why
            )
