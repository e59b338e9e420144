"""The messages of a session's day, as a chain of checksums.

```text
body length u32 | digest before u32 | number u64 | count u64 | position u64 | time i64 | code length u16
code | body | digest u32
```

The digest is the CRC-32 of all bytes in front of it. So it protects the entry in a file, and stands for all entries of
the day up to this one.
"""

import struct
import zlib
from collections.abc import Iterator
from typing import Final, NamedTuple

_HEAD: Final = struct.Struct("<IIQQQqH")
_DIGEST: Final = struct.Struct("<I")
SESSION_CODES: Final = frozenset({b"", b"0", b"1", b"2", b"3", b"4", b"5", b"A"})
"""MsgType of all entries but outgoing application messages."""

Entry = tuple[int, int, int, bytes, bytes]
"""Outgoing number, count of numbers, time in ns, MsgType, and body.

A sent message takes one number. A received one takes none, has no MsgType, and its whole text as the body. Numbers
that were skipped have no MsgType and no body.
"""


class Point(NamedTuple):
    """A place between two entries."""

    position: int
    """Entries in front of it have lower positions in the log, and those behind it have at least this one."""
    number: int
    """The next outgoing number."""
    digest: int
    """Digest of the entry in front of it; 0 at the beginning of the day."""

    @property
    def is_beginning(self) -> bool:
        """Whether no entry lies in front of it."""
        return self.number == 1 and self.digest == 0


def encode_entry(entry: Entry, position: int, before: int) -> tuple[bytes, int]:
    """Return the bytes of an entry, and its digest."""
    number, count, time_ns, code, body = entry
    data = _HEAD.pack(len(body), before, number, count, position, time_ns, len(code)) + code + body
    digest = zlib.crc32(data)
    return data + _DIGEST.pack(digest), digest


def decode_entries(data: bytes) -> Iterator[tuple[Entry, int, int, int, int]]:
    """Read entries up to the first one that is damaged or incomplete.

    Returns:
        Each entry with its position, the digest before it, its own digest, and the offset behind it.
    """
    start = 0
    while start + _HEAD.size <= len(data):
        body_bytes, before, number, count, position, time_ns, code_bytes = _HEAD.unpack_from(data, start)
        body = start + _HEAD.size + code_bytes
        end = body + body_bytes
        digest = zlib.crc32(data[start:end])
        if data[end : end + _DIGEST.size] != _DIGEST.pack(digest):
            return
        entry = number, count, time_ns, data[start + _HEAD.size : body], data[body:end]
        start = end + _DIGEST.size
        yield entry, position, before, digest, start
