"""Writes msgpack in pieces, so that an encoded attribute is hashed or saved without being copied again.

Invariant: the pieces, joined, are the bytes that `msgspec` writes for the same value.
"""

from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING

import msgspec
from msgspec.msgpack import encode

type Piece = bytes | memoryview


class Pieces(tuple[Piece, ...]):
    """Bytes that are not joined yet."""

    __slots__ = ()

    @property
    def size(self) -> int:
        """Number of bytes."""
        return sum(map(len, self))


class Array(tuple[object, ...]):
    """An array that may contain `Pieces`, or more such arrays."""

    __slots__ = ()


if TYPE_CHECKING:
    type Encoded = Piece | Pieces
else:
    # A field of this type is decoded without a copy.
    Encoded = memoryview


def joined(data: Encoded) -> Piece:
    """Return the bytes in one piece."""
    return b"".join(data) if isinstance(data, Pieces) else data


def map_of(entries: Mapping[str, bytes | msgspec.Raw]) -> Pieces:
    """Encode a map whose values are encoded already."""
    head = _head(len(entries), 0x80, 0xDE)
    return Pieces(
        [head, *(one for name, data in entries.items() for one in (encode(name), memoryview(data)))]
    )


def pieces_of(value: object) -> Iterator[Piece]:
    """Encode a value.

    Raises:
        OverflowError: Bytes in it have 4 GiB or more.
    """
    if isinstance(value, Array):
        yield _head(len(value), 0x90, 0xDC)
        for item in value:
            yield from pieces_of(item)
    elif isinstance(value, Pieces):
        if (size := value.size) >> 32:
            raise OverflowError("the state of one state machine is limited to 4 GiB")
        doublings = (size > 0xFF) + (size > 0xFFFF)
        yield bytes([0xC4 + doublings]) + size.to_bytes(1 << doublings)
        yield from value
    else:
        yield encode(value)


def _head(count: int, short: int, long: int) -> bytes:
    if count < 16:
        return bytes([short + count])
    return bytes([long]) + count.to_bytes(2) if count <= 0xFFFF else bytes([long + 1]) + count.to_bytes(4)
