"""What the system says about this process: its memory, its limit, and the time that a thread has waited for a core.

Each figure is 0 where the system does not report it.
"""

import os
import threading
import time
from pathlib import Path
from typing import Final

from sequencer._system._platform import read_proc, resident_bytes

_PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")
_GROUPS: Final = Path("/sys/fs/cgroup")


class ProcessFigures:
    """Figures of this process, and of the thread that creates the object.

    Attributes:
        memory_limit_bytes: Lowest limit of its control groups, or the memory of the host.
    """

    def __init__(self) -> None:
        self._schedule = f"self/task/{threading.get_native_id()}/schedstat"
        self.memory_limit_bytes = memory_limit_bytes(
            read_proc("self/cgroup").decode(errors="replace"), _GROUPS
        )

    def memory_bytes(self) -> int:
        """Return the resident memory without files, such as the mapped log of a node."""
        return resident_bytes(with_files=False)

    def waited_s(self) -> float:
        """Return the time for which the thread could have run and had no core."""
        times = read_proc(self._schedule).split()
        return int(times[1]) / 1e9 if times else 0.0


def memory_limit_bytes(membership: str, groups: Path) -> int:
    """Return the limit of a process with this text in /proc/self/cgroup, for both versions of control groups."""
    limits = [os.sysconf("SC_PHYS_PAGES") * _PAGE_BYTES]
    for line in membership.splitlines():
        _, controllers, path = line.split(":", 2)
        if not controllers or "memory" in controllers.split(","):
            name, own = "memory.limit_in_bytes" if controllers else "memory.max", Path(path.lstrip("/"))
            texts = (_read(groups / controllers / one / name).strip() for one in (own, *own.parents))
            limits += [int(text) for text in texts if text.isdigit()]
    return min(limits)


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="ascii", errors="replace")
    except OSError:
        return ""


def thread_cpu_s() -> float:
    """Return the CPU time of the calling thread."""
    return time.thread_time()
