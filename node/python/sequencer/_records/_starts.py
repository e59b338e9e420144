"""Encodes the announcement of services, and decodes the start of one that was announced.

docs/internals/starts.md has the rules.
"""

import struct
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from sequencer._native import decode_body, encode_record
from sequencer._records._reader_records import OrderKind, encode_order, reader_group
from sequencer._records._rules import Rules
from sequencer.errors import ConfigError
from sequencer.types import FrameKind, Position, service_id

STRICT_CLUSTER_VERSION: Final = 5
"""First cluster version with strict epochs."""
FENCE_CLUSTER_VERSION: Final = 6
"""First cluster version with the fence, and with numbered rules for each epoch."""
_NAME_BYTES_MAX: Final = 64
_NAMES_BYTES_MAX: Final = 1024


class ServiceStart(NamedTuple):
    """Start of a service that was announced before its registration.

    Attributes:
        first: Position of the first frame that its state depends on: the announcement, or 0 with history.
        at: End of the announcement. Earlier frames cause no outputs.
        version: Version of its first epoch.
        rules: Rules of that epoch; lenient in the answer of a leader, which lists the rules apart.
    """

    first: Position
    at: Position
    version: int
    rules: Rules = Rules.LENIENT

    @classmethod
    def of(cls, body: bytes, *, sequence: int, cause: int, schema_version: int) -> ServiceStart | None:
        """Decode a registration; None if the service begins at that frame, or has begun before."""
        fields = decode_body(FrameKind.SERVICE_REGISTRATION, body) if cause else None
        if fields is None:
            return None
        return cls(Position(sequence), Position(cause), fields["version"], Rules.read(schema_version))

    @property
    def has_history(self) -> bool:
        """Whether the state is built from the whole log."""
        return self.first == 0


def expectation_body(services: Mapping[str, int], *, stored_to: int | None = None) -> bytes:
    """Encode the record that announces services, given their ids by name.

    Args:
        stored_to: Asks for history. The stores have the log from its beginning up to this position.

    Raises:
        ConfigError: The names do not fit into the record.
    """
    for name in services:
        if not 1 <= len(name.encode()) <= _NAME_BYTES_MAX or ("," in name and len(services) > 1):
            text = f"A service name must have 1 to {_NAME_BYTES_MAX} bytes and no comma, unlike {name!r}."
            raise ConfigError(text, path="services")
    names = ",".join(services)
    if (size := len(names.encode())) > _NAMES_BYTES_MAX:
        text = f"The names have {size} bytes, and the limit is {_NAMES_BYTES_MAX}. Announce them in several groups."
        raise ConfigError(text, path="services")
    ids = struct.pack(f"<{len(services)}I", *services.values())
    history = {"stored_to": stored_to or 0, "has_history": int(stored_to is not None)}
    return encode_record("services_expected", names=names, ids=ids, **history)[2]


def announcements(services: Sequence[str], readers: Sequence[str]) -> list[tuple[int, bytes]]:
    """Return source id and body of the records that announce a deployment.

    The readers come first, so that they get all that the services get.

    Raises:
        ConfigError: A name is invalid, or there is none.
    """
    if isinstance(services, str) or isinstance(readers, str) or not (services or readers):
        raise ConfigError("Name at least one service or reader, in a list.", path="services")
    records = [(reader_group(name), encode_order(name, OrderKind.EXPECT)) for name in readers]
    if services:
        records.append((0, expectation_body({name: service_id(name) for name in services})))
    return records
