"""How much memory this process may use."""

import os
from pathlib import Path

from sequencer._system._platform import read_proc


def memory_limit_bytes() -> int:
    """Return the lowest limit of the control groups of this process, or the memory of the host."""
    return lowest_limit(read_proc("self/cgroup").decode(errors="replace"), Path("/sys/fs/cgroup"))


def lowest_limit(membership: str, groups: Path) -> int:
    """Return the limit of a process with this text in /proc/self/cgroup, for both versions of control groups."""
    limits = [os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")]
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
