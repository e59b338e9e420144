"""Reads the logs of several pods, and merges their lines by time.

1. Past lines: each log is copied to a temporary file, a few at a time. Then the files are merged, so the memory does
   not depend on the length of the logs.
2. New lines: one `kubectl logs --follow` runs for each container. A line waits for `HOLD_S`, so that earlier lines of
   other pods can overtake it. Containers that start later are found by listing the pods again.
"""

import contextlib
import heapq
import queue
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from typing import IO

from sequencer.errors import FailedError
from sequencer.kubernetes._calls import Kubectl, missing
from sequencer.kubernetes._log_lines import LogLine, read_line
from sequencer.kubernetes._resources import Pod, read_cluster, read_pods

HOLD_S = 0.5
_LIST_EVERY_S = 2.0
_AT_ONCE = 4
_MEMORY_BYTES = 1 << 20
"""Size above which a copied log moves from memory to disk."""
_WAITING_MAX = 10_000
"""Number of unread lines above which the `kubectl` processes wait."""

Complain = Callable[[str], None]
"""Takes the reason why the log of a pod cannot be read."""


def read_logs(
    kubectl: Kubectl,
    name: str | None = None,
    *,
    services: Sequence[str] = (),
    since: str = "10m",
    follow: bool = False,
    on_error: Complain,
) -> tuple[list[str], Generator[LogLine]]:
    """Return the names of a cluster's present pods, and the lines of their logs in order of time.

    Args:
        name: Name of the cluster; None for the only one.
        services: Only the pods of these services and gateways; empty for all pods.
        since: Age of the oldest line, such as `30s`, `10m` or `2h`.
        follow: Whether to continue with new lines and new pods, until the caller closes the generator.
        on_error: Takes the reason why the log of one pod cannot be read.

    Raises:
        FailedError: The cluster or a service does not exist, or no log can be read.
    """
    cluster, found = read_cluster(kubectl, name)
    if unknown := sorted(set(services) - {one.name for one in found}):
        known = ", ".join(one.name for one in found) or "none"
        raise FailedError(
            f"Cluster {cluster.name} has no service {unknown[0]}. Its services and gateways: {known}."
        )

    def list_pods() -> list[Pod]:
        own = (pod for pod in read_pods(kubectl) if pod.belongs_to(cluster))
        return [pod for pod in own if not services or pod.service in services]

    pods = list_pods()
    lines = (
        new_lines(kubectl, list_pods, since, on_error)
        if follow
        else past_lines(kubectl, pods, since, on_error)
    )
    return [pod.name for pod in pods], lines


def past_lines(kubectl: Kubectl, pods: Sequence[Pod], since: str, complain: Complain) -> Generator[LogLine]:
    """Yield the lines of all pods in order of time.

    Raises:
        FailedError: No log can be read.
    """
    with contextlib.ExitStack() as stack:
        files = [
            stack.enter_context(
                tempfile.SpooledTemporaryFile(_MEMORY_BYTES, "w+", encoding="utf-8", newline="\n")
            )
            for _ in pods
        ]
        with ThreadPoolExecutor(_AT_ONCE) as pool:
            errors = list(pool.map(lambda pod, file: _copy(kubectl, pod, since, file), pods, files))
        reasons = [reason for reason in errors if reason is not None]
        if pods and len(reasons) == len(pods):
            raise reasons[0]
        for reason in reasons:
            complain(str(reason))
        yield from heapq.merge(*(_read(pod, file) for pod, file in zip(pods, files, strict=True)))


def new_lines(
    kubectl: Kubectl, list_pods: Callable[[], list[Pod]], since: str, complain: Complain
) -> Generator[LogLine]:
    """Yield the past lines since a time, and then new ones until the caller stops.

    Raises:
        FailedError: `kubectl` cannot list the pods at the start.
    """
    streams = _Streams(kubectl, since)
    held: list[tuple[LogLine, float]] = []
    list_at_s = 0.0
    with contextlib.closing(streams):
        while True:
            if time.monotonic() >= list_at_s:
                try:
                    streams.follow(list_pods())
                except FailedError as error:
                    if not streams.have_begun:
                        raise
                    complain(str(error))
                list_at_s = time.monotonic() + _LIST_EVERY_S
            for line in streams.take(HOLD_S / 5):
                heapq.heappush(held, (line, time.monotonic()))
            while held and held[0][1] <= time.monotonic() - HOLD_S:
                yield heapq.heappop(held)[0]


class _Streams:
    """The `kubectl logs --follow` processes, one for each container.

    A process ends with its container, or with its connection. In the latter case another one continues behind the last
    line.
    """

    def __init__(self, kubectl: Kubectl, since: str) -> None:
        self._kubectl, self._since = kubectl, since
        self._processes: dict[tuple[str, int], subprocess.Popen[str]] = {}
        self._last: dict[tuple[str, int], datetime] = {}
        self._arrived: queue.Queue[LogLine] = queue.Queue(_WAITING_MAX)

    @property
    def have_begun(self) -> bool:
        """Whether any log was followed."""
        return bool(self._processes)

    def follow(self, pods: Sequence[Pod]) -> None:
        """Start the missing processes for these pods."""
        for pod in pods:
            key = (pod.metadata.uid or pod.name, pod.container.restart_count)
            states = pod.container.state.keys()
            process = self._processes.get(key)
            if (process is None and states & {"running", "terminated"}) or (
                process is not None and process.poll() is not None and "running" in states
            ):
                self._start(pod, key)

    def take(self, wait_s: float) -> Iterator[LogLine]:
        """Yield the lines that have arrived, after waiting for the first one."""
        with contextlib.suppress(queue.Empty):
            yield self._arrived.get(timeout=wait_s)
            while True:
                yield self._arrived.get_nowait()

    def close(self) -> None:
        """End all processes."""
        for process in self._processes.values():
            process.terminate()
        for process in self._processes.values():
            process.wait()

    def _start(self, pod: Pod, key: tuple[str, int]) -> None:
        try:
            process = subprocess.Popen(  # noqa: S603  # the user's own kubectl
                self._kubectl.command(*_words(pod, self._since), "--follow"),
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                text=True,
                encoding="utf-8",
                errors="replace",
            )
        except OSError as error:
            raise missing(error) from error
        self._processes[key] = process
        threading.Thread(
            target=self._read, args=(pod, key, process), name=f"log of {pod.name}", daemon=True
        ).start()

    def _read(self, pod: Pod, key: tuple[str, int], process: subprocess.Popen[str]) -> None:
        """Pass on the lines of a process that no earlier one has passed on."""
        seen = self._last.get(key)
        assert process.stdout is not None  # noqa: S101  # a pipe
        with process.stdout:
            for text in process.stdout:
                line = read_line(pod.name, text)
                if line is not None and (seen is None or line.time > seen):
                    self._last[key] = line.time
                    self._arrived.put(line)


def _words(pod: Pod, since: str) -> list[str]:
    return ["logs", pod.name, f"--container={pod.container.name}", "--timestamps", f"--since={since}"]


def _copy(kubectl: Kubectl, pod: Pod, since: str, file: IO[str]) -> FailedError | None:
    """Copy the log of a pod to a file. Return the error if there is one."""
    try:
        process = subprocess.Popen(  # noqa: S603  # the user's own kubectl
            kubectl.command(*_words(pod, since)),
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            encoding="utf-8",
            errors="replace",
        )
    except OSError as error:
        return missing(error)
    with process:
        assert process.stdout is not None and process.stderr is not None  # noqa: S101  # both are pipes
        for line in process.stdout:
            file.write(line)
        said = process.stderr.read()
    file.seek(0)
    return None if process.returncode == 0 else kubectl.explain(said)


def _read(pod: Pod, file: IO[str]) -> Iterator[LogLine]:
    for text in file:
        line = read_line(pod.name, text)
        if line is not None:
            yield line
