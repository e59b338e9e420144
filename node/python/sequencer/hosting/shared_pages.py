"""Makes the memory of a process writable again, once its copies have ended.

Behind a fork, the first write to each page faults, even after the copy has ended. Linux resolves these faults several
times faster in one call. Other systems, and Linux before 5.14, keep the faults.
"""

import ctypes
import mmap
import re
from collections.abc import Iterator
from typing import Final

from sequencer._system._platform import read_proc

_MADV_POPULATE_WRITE: Final = 23
_STEP_BYTES: Final = 4 << 20
"""During one call, no other thread can map memory."""
_PRIVATE: Final = re.compile(rb"^(\w+)-(\w+) rw-p \S+ \S+ 0 *(?:\[heap\])?$", re.MULTILINE)
"""A line of /proc/self/maps for private memory without a file."""


def take_back_pages() -> None:
    """Resolve the write faults of all resident private pages. This changes no byte, and other threads run meanwhile.

    While a copy lives, this would duplicate the memory.
    """
    libc, flags = ctypes.CDLL(None), ctypes.create_string_buffer(_STEP_BYTES // mmap.PAGESIZE)
    for start, size in _parts():
        # Another thread may have unmapped the part. A page that is not resident would add to the memory.
        if libc.mincore(ctypes.c_void_p(start), ctypes.c_size_t(size), flags) == 0:
            for run in re.finditer(rb"\x01+", flags.raw[: size // mmap.PAGESIZE]):
                first, count = start + run.start() * mmap.PAGESIZE, len(run[0]) * mmap.PAGESIZE
                libc.madvise(ctypes.c_void_p(first), ctypes.c_size_t(count), _MADV_POPULATE_WRITE)


def _parts() -> Iterator[tuple[int, int]]:
    """Yield address and size of each part of the private memory."""
    for found in _PRIVATE.finditer(read_proc("self/maps")):
        end = int(found[2], 16)
        yield from ((at, min(_STEP_BYTES, end - at)) for at in range(int(found[1], 16), end, _STEP_BYTES))
