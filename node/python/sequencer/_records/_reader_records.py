"""What clients, nodes and administrators share about the records of readers. `sequencer-wire` has their layouts."""

import zlib
from enum import StrEnum
from typing import Final

from sequencer import _native

READERS_CLUSTER_VERSION: Final = 4
"""Cluster version that the records need."""
READER_NAME_BYTES_MAX: Final = 40
READER_DATA_BYTES_MAX: Final = 16 << 10


class OrderKind(StrEnum):
    """What an administrator asks of a reader."""

    EXPECT = "expect"
    """The reader is about to be deployed. If it is unknown, its cursor is at this order."""
    SKIP = "skip"
    """It shall leave out the message at the position."""
    RETRY = "retry"
    """It shall try again."""
    REWIND = "rewind"
    """It shall read the log again from the position on."""
    DELETE = "delete"
    """The cluster forgets the reader, and releases its hold."""
    RETIRE = "retire"
    """It keeps its cursor, but holds no log until an instance reports again. This needs cluster version 5."""


class Way(StrEnum):
    """The offsets at which a source continues after a move. Its order is a skip of the ticket for that way."""

    KEPT = "kept"
    """Those that it has reached in the old topic."""
    GIVEN = "given"
    """Its `first_offsets`."""


def reader_group(name: str) -> int:
    """Return the role group of a reader, which is the source id of its records."""
    return zlib.crc32(name.encode()) or 1


def encode_order(name: str, kind: OrderKind, position: int = 0) -> bytes:
    """Encode a `reader_order` record as the body of a `cluster_version` command."""
    return _native.encode_record("reader_order", name=name, kind=kind.value, position=position)[2]
