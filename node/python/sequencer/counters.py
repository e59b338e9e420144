"""Reads the counters of a node from its memory-mapped file. The node is not involved, and may be stopped.

```text
0 "SEQCNTR1" | 8 u32 version, 1 | 12 u32 count | 16 u64 pid | 24 u64 start, ns since the Unix epoch
32 u64 names at | 40 u64 values at | 48 zeros up to 64
names: 48 bytes each, filled up with zeros | values: u64 each
```
All numbers are little-endian. Each value is written atomically, but one after another, so the values of one reading may
be some milliseconds apart.
"""

import os
import struct
from dataclasses import dataclass
from pathlib import Path

from sequencer._system._platform import process_start_s
from sequencer.errors import SequencerError

COUNTERS_FILE = "counters"

_HEAD = struct.Struct("<8sIIQQQQ16x")
_MAGIC = b"SEQCNTR1"
_VERSION = 1
_NAME_BYTES = 48
_VALUE_BYTES = 8
_FILE_BYTES_MAX = 1 << 20


class CountersError(SequencerError):
    """The counters cannot be read. Pass the data directory of a node.

    Attributes:
        path: The counters file.
    """

    def __init__(self, message: str, *, path: Path) -> None:
        super().__init__(message)
        self.path = path


@dataclass(frozen=True)
class Counters:
    """Counters of one run of a node process.

    Attributes:
        pid: Process id of the node.
        start_ns: Start of the process, in nanoseconds since the Unix epoch.
        values: Counter values by name, in the node's order. A unit at the end of a name is the unit of its value.
    """

    pid: int
    start_ns: int
    values: dict[str, int]


def read_counters(directory: Path) -> Counters:
    """Read the counters in the data directory of a node.

    Raises:
        CountersError: The file does not exist, or this release cannot read it.
    """
    path = directory / COUNTERS_FILE
    try:
        with path.open("rb") as file:
            data = file.read(_FILE_BYTES_MAX)
    except OSError as error:
        hint = "pass the data directory of a node that has run at least once"
        raise CountersError(f"{path} cannot be read ({error.strerror}); {hint}.", path=path) from error
    try:
        return decode_counters(data)
    except ValueError as error:
        raise CountersError(f"{path}: {error}", path=path) from error


def decode_counters(data: bytes) -> Counters:
    """Decode the content of a counters file.

    Raises:
        ValueError: The content is truncated, or has another version.
    """
    if len(data) < _HEAD.size or not data.startswith(_MAGIC):
        raise ValueError(f"This is not a counters file: it does not begin with {_MAGIC.decode()}.")
    _, version, count, pid, start_ns, names_at, values_at = _HEAD.unpack_from(data)
    if version != _VERSION:
        raise ValueError(
            f"The file has format version {version}, but this release reads version {_VERSION}. Use the node's release."
        )
    if max(names_at + count * _NAME_BYTES, values_at + count * _VALUE_BYTES) > len(data):
        raise ValueError(f"The file is truncated: {len(data)} bytes are too few for {count} counters.")
    names = [
        data[at : at + _NAME_BYTES].rstrip(b"\0").decode("ascii", "replace")
        for at in range(names_at, names_at + count * _NAME_BYTES, _NAME_BYTES)
    ]
    values: tuple[int, ...] = struct.unpack_from(f"<{count}Q", data, values_at)
    return Counters(pid=pid, start_ns=start_ns, values=dict(zip(names, values, strict=True)))


def is_counting(counters: Counters) -> bool:
    """Return whether the node process that wrote the counters is still running.

    The system reuses process ids. A process that started after the counters did is therefore a different one.
    """
    if counters.pid == os.getpid():
        return True
    try:
        os.kill(counters.pid, 0)
    except ProcessLookupError, OverflowError:
        return False
    except PermissionError:
        pass
    began_s = process_start_s(counters.pid)
    return began_s is None or began_s <= counters.start_ns / 1e9 + 1
