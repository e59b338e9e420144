"""What the system says about this process: its memory, its limit, and the time that a thread has waited for a core.

Each figure is 0 where the system does not report it.
"""

import threading
import time

from sequencer._system._memory_limit import memory_limit_bytes
from sequencer._system._platform import read_proc, resident_bytes


class ProcessFigures:
    """Figures of this process, and of the thread that creates the object.

    Attributes:
        memory_limit_bytes: Lowest limit of its control groups, or the memory of the host.
    """

    def __init__(self) -> None:
        self._schedule = f"self/task/{threading.get_native_id()}/schedstat"
        self.memory_limit_bytes = memory_limit_bytes()

    def memory_bytes(self) -> int:
        """Return the resident memory without files, such as the mapped log of a node."""
        return resident_bytes(with_files=False)

    def waited_s(self) -> float:
        """Return the time for which the thread could have run and had no core."""
        times = read_proc(self._schedule).split()
        return int(times[1]) / 1e9 if times else 0.0


def thread_cpu_s() -> float:
    """Return the CPU time of the calling thread."""
    return time.thread_time()
