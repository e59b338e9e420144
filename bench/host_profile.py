"""Shows what this host does to a measurement: pauses by the hypervisor, and the CPU time of each kind of process.

The pods must run on this host, as with the providers `local` and `kind`.
"""

import contextlib
import os
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

Span = tuple[float, float]
"""Start and end on the monotonic clock, in s."""

STEPS_PER_PAUSE = 4
"""Number of times that a watcher wakes up within the shortest pause that it reports."""
SAMPLE_EVERY_S = 0.5
KINDS = {
    b"sequencer\0node": "members",
    b"sequencer\0service": "replicas",
    b"sequencer\0gateway": "gateways",
    b"bench.client_waits": "clients",
    b"operator": "operator",
}
"""Kinds of processes, by a part of their command line."""


@contextlib.contextmanager
def host_pauses(pause_s_min: float = 0.02) -> Iterator[list[Span]]:
    """Collect the times in which the hypervisor did not run a core. The list is complete after the block."""
    pauses: list[Span] = []
    watchers = [
        subprocess.Popen(
            [sys.executable, "-P", __file__, str(core), str(pause_s_min)], stdout=subprocess.PIPE, text=True
        )
        for core in os.sched_getaffinity(0)
    ]
    try:
        yield pauses
    finally:
        for watcher in watchers:
            watcher.terminate()
            times = [float(word) for word in watcher.communicate()[0].split()]
            pauses += zip(times[::2], times[1::2], strict=False)


def without(span: Span, pauses: Iterable[Span]) -> float:
    """Return the part of a span that no pause covers, in s. Pauses may overlap."""
    (at_s, end_s), left_s = span, 0.0
    for first_s, last_s in sorted(pause for pause in pauses if pause[0] < end_s):
        left_s += max(0.0, first_s - at_s)
        at_s = max(at_s, last_s)
    return left_s + max(0.0, end_s - at_s)


@contextlib.contextmanager
def cpu_profile() -> Iterator[dict[str, dict[str, float]]]:
    """Measure the mean number of threads that run, and that wait for a core. The result is complete after the block."""
    profile: dict[str, dict[str, float]] = {}
    began_s, before, busy_s, is_over = time.monotonic(), _threads(), _busy_s(), threading.Event()
    newest = dict(before)

    def sample() -> None:
        # Processes end during the block, and their counters with them.
        while not is_over.wait(SAMPLE_EVERY_S):
            newest.update(_threads())

    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        yield profile
    finally:
        is_over.set()
        sampler.join()
    seconds, running, waiting = time.monotonic() - began_s, Counter[str](), Counter[str]()
    for thread, (kind, ran_ns, waited_ns) in (newest | _threads()).items():
        _, ran_before_ns, waited_before_ns = before.get(thread, (kind, 0, 0))
        running[kind] += ran_ns - ran_before_ns
        waiting[kind] += waited_ns - waited_before_ns
    running["Kubernetes and others"] = round((_busy_s() - busy_s) * 1e9) - running.total()
    for name, times in (("running", running), ("waiting", waiting)):
        profile[name] = {kind: round(ns / 1e9 / seconds, 2) for kind, ns in times.most_common()}


def _busy_s() -> float:
    user, nice, system, _, _, interrupts, soft = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + interrupts + soft) / os.sysconf("SC_CLK_TCK")


def _threads() -> dict[str, tuple[str, int, int]]:
    """Return the kind of each thread, and the times for which it has run and waited, in ns."""
    found = {}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            line = (process / "cmdline").read_bytes()
            if kind := next((kind for part, kind in KINDS.items() if part in line), None):
                for thread in (process / "task").iterdir():
                    ran_ns, waited_ns, _ = map(int, (thread / "schedstat").read_text().split())
                    found[thread.name] = (kind, ran_ns, waited_ns)
    return found


def _watch(core: int, pause_s_min: float) -> None:
    """Print each late end of a short sleep, except for the time in which this process waited for other processes."""
    os.sched_setaffinity(0, {core})
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
    statistics, parent = os.open("/proc/self/schedstat", os.O_RDONLY), os.getppid()

    def waited_s() -> float:
        return int(os.pread(statistics, 100, 0).split()[1]) / 1e9

    step_s = pause_s_min / STEPS_PER_PAUSE
    while os.getppid() == parent:
        before_s, due_s = waited_s(), time.monotonic() + step_s
        time.sleep(step_s)
        woken_s = time.monotonic() - (waited_s() - before_s)
        if woken_s - due_s > pause_s_min:
            print(due_s, woken_s, flush=True)


if __name__ == "__main__":
    _watch(int(sys.argv[1]), float(sys.argv[2]))
