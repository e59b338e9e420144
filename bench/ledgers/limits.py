"""Gives each replica the limits of a pod, with a control group of its own. This needs root.

The groups lie at the top, so that a replica weighs as much as a node or the client, like pods with equal requests.
Under a common group, all replicas together would weigh as much as one of those.

The kernel enforces the CPU limit. Memory is sampled instead: the store of this benchmark is a directory in memory, and
the kernel would count its objects against the replica that has written them.
"""

import contextlib
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from sequencer.local import Process

from e2e.cluster.local import cgroups

_PERIOD_US: Final = 100_000
"""That of the kubelet."""
_SAMPLE_S: Final = 0.05


def advised_memory_mib(accounts: int) -> int:
    """Return the limit that docs/guides/large-state.md advises for accounts in tables, with as many keys."""
    return (4 * 250 * accounts >> 20) + 200


class Pods:
    """The control groups of the replicas.

    Attributes:
        peak_mib: Most memory that one replica has used together with its copies, without files.
    """

    def __init__(self, cores: float, cleanup: contextlib.ExitStack) -> None:
        self.peak_mib = 0
        self._quota_us, self._cleanup = round(cores * _PERIOD_US), cleanup
        self._statistics: list[Path] = []

    def add(self, process: Process) -> None:
        """Put a process and its later copies into a new group; do nothing without a CPU limit."""
        if not self._quota_us:
            return
        name = f"sequencer-bench-{process.pid}"
        try:
            cgroups.make(name)
        except OSError as error:
            raise SystemExit(
                f"The replicas cannot get a CPU limit ({error}). Run as root, or add --cpu 0."
            ) from error
        self._cleanup.callback(cgroups.remove, name)
        is_unified = cgroups.is_unified()
        cpu, memory = (
            cgroups.TOP / ("" if is_unified else one) / name / "replica" for one in ("cpu", "memory")
        )
        for group in {cpu, memory}:
            group.mkdir()
            (group / "cgroup.procs").write_text(str(process.pid))
        if is_unified:
            (cpu / "cpu.max").write_text(f"{self._quota_us} {_PERIOD_US}")
        else:
            (cpu / "cpu.cfs_quota_us").write_text(str(self._quota_us))
        self._statistics.append(memory / "memory.stat")

    def watch(self, is_over: threading.Event) -> None:
        """Sample the memory of all groups until the event is set."""
        field = "anon" if cgroups.is_unified() else "rss"
        while not is_over.wait(_SAMPLE_S):
            for file in self._statistics:
                words = file.read_text().split()
                self.peak_mib = max(self.peak_mib, int(words[words.index(field) + 1]) >> 20)


@contextlib.contextmanager
def pod_limits(cores: float) -> Iterator[Pods]:
    """Yield the groups, each with a limit of `cores`, and remove them at the end."""
    with contextlib.ExitStack() as cleanup:
        pods, is_over = Pods(cores, cleanup), threading.Event()
        (watcher := threading.Thread(target=pods.watch, args=(is_over,))).start()
        try:
            yield pods
        finally:
            is_over.set()
            watcher.join()
