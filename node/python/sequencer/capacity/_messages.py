"""The messages of a sweep. They are read and encoded before a round, so that their source cannot slow a step."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import islice
from typing import Final

from msgspec import Struct

from sequencer.client.messages import encoding_of
from sequencer.errors import ConfigError
from sequencer.replay import LogHistory
from sequencer.service.machine_loader import Machines, handled_messages, python_machines
from sequencer.state_machine.messages import is_message
from sequencer.state_machine.sent_messages import sent_schemas
from sequencer.types import FrameKind, Position, service_id

_BYTES_MAX: Final = 256 << 20
"""Limit for the payloads in memory. The source counts as ended there."""

type Encoded = tuple[int, int, bytes]
"""Schema id, schema version and payload."""


@dataclass(frozen=True)
class Recording:
    """The inputs of a service in a log: the messages and the outputs of other services that it handles, no queries.

    Attributes:
        log: A `RecordedLog`, `StoredLog` or `ClusterLog` of `sequencer.replay`. It is only read.
        begin: Position of the first frame to read; None for the oldest one that the log has.
        until: Position at which the last frame ends; None for the end of the log.
    """

    log: LogHistory
    begin: int | None = None
    until: int | None = None


class Messages:
    """The first messages of a source, in its order.

    Attributes:
        encoded: The messages that were read.
        versions: Their highest schema version, by schema id.
    """

    def __init__(self, source: Iterable[Struct] | Recording, machines: Machines, name: str) -> None:
        self._source = (
            _recorded(source, machines, name) if isinstance(source, Recording) else _encoded(source, machines)
        )
        self._bytes = 0
        self.encoded: list[Encoded] = []
        self.versions: dict[int, int] = {}

    def read(self, count: int) -> int:
        """Read until there are `count` messages, and return their number; it is lower if the source has ended.

        Raises:
            ConfigError: The source has no message, or one that the service does not handle.
        """
        for one in islice(self._source, max(0, count - len(self.encoded))):
            self.encoded.append(one)
            self.versions[one[0]] = max(one[1], self.versions.get(one[0], 0))
            self._bytes += len(one[2])
            if self._bytes >= _BYTES_MAX:
                self._source = iter(())
                break
        if not self.encoded:
            raise ConfigError("There is no message to send.", path="messages")
        return min(count, len(self.encoded))


def _encoded(source: Iterable[object], machines: Machines) -> Iterator[Encoded]:
    handled = handled_messages(machines)
    encodings = {}
    for number, message in enumerate(source, 1):
        if (kind := type(message)) not in encodings:
            if not (isinstance(message, Struct) and is_message(kind)):
                text = f"Message {number} is a {kind.__qualname__}, not an instance of a class with @message."
                raise ConfigError(text, path="messages")
            encodings[kind] = encoding_of(type(message))
            if encodings[kind][0] not in handled:
                text = f"Message {number} has the type {kind.__qualname__}, but the service handles {_names(machines)}."
                raise ConfigError(f"{text} A sweep sends no queries.", path="messages")
        schema, version, encode = encodings[kind]
        yield schema, version, encode(message)  # type: ignore[arg-type]  # its class was checked


def _recorded(recording: Recording, machines: Machines, name: str) -> Iterator[Encoded]:
    log, own, is_empty = recording.log, service_id(name), True
    # The service emits its own outputs again, even if it had another name in the log.
    wanted = handled_messages(machines).keys() - sent_schemas(python_machines(machines)).keys()
    begin = log.earlier.first() if recording.begin is None else Position(recording.begin)
    until = None if recording.until is None else Position(recording.until)
    for part in log.parts(log.survey(0, begin=begin, until=until)):
        for frame in part.decode():
            if frame.schema_id in wanted and (
                frame.kind == FrameKind.MESSAGE or (frame.kind == FrameKind.OUTPUT and frame.source_id != own)
            ):
                is_empty = False
                yield frame.schema_id, frame.schema_version, frame.payload
    if is_empty:
        text = f"The log {log.place} has no message for this service from position {begin} on."
        raise ConfigError(f"{text} The service handles {_names(machines)}.", path="messages")


def _names(machines: Machines) -> str:
    names = [name or f"schema {schema}" for schema, (name, _) in handled_messages(machines).items()]
    return f"only {', '.join(names)}" if names else "no message"
