"""Gives each replica the CPU limit of a pod, with a control group of its own. This needs root.

The groups lie at the top, so that a replica weighs as much as a node or the client, like pods with equal requests.
Under a common group, all replicas together would weigh as much as one of those.
"""

import contextlib
from collections.abc import Callable, Iterator
from typing import Final

from sequencer.local import Process

from e2e.cluster.local import cgroups

_PERIOD_US: Final = 100_000
"""That of the kubelet."""


@contextlib.contextmanager
def cpu_limits(cores: float) -> Iterator[Callable[[Process], None]]:
    """Yield a function that limits a process and its later copies; to nothing if `cores` is 0."""
    quota_us = round(cores * _PERIOD_US)

    def limit(process: Process) -> None:
        name = f"sequencer-bench-{process.pid}"
        try:
            cgroups.make(name)
        except OSError as error:
            raise SystemExit(
                f"The replicas cannot get a CPU limit ({error}). Run as root, or add --cpu 0."
            ) from error
        groups.callback(cgroups.remove, name)
        if cgroups.is_unified():
            (group := cgroups.TOP / name / "replica").mkdir()
            (group / "cpu.max").write_text(f"{quota_us} {_PERIOD_US}")
        else:
            (group := cgroups.TOP / "cpu" / name / "replica").mkdir()
            (group / "cpu.cfs_quota_us").write_text(str(quota_us))
        (group / "cgroup.procs").write_text(str(process.pid))

    with contextlib.ExitStack() as groups:
        yield limit if cores else lambda _: None
