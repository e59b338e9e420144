"""The bank on a local cluster with a directory as its object store, and the deployment of its versions."""

import contextlib
import enum
import os
import shutil
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from sequencer.admin import UnmetConditionsError
from sequencer.canary import Gates
from sequencer.errors import FailedError
from sequencer.local import ClusterSettings, Process, RunningCluster, run_cluster
from sequencer.local.processes import stop_all
from sequencer.node.config import Durability
from sequencer.node.logs import has_event

from bench.cluster import until
from bench.versions import bank, stall_probe
from bench.versions.client import NAME

_GATES = Gates(min_messages=1, min_seconds=0)
_LIMIT_S: Final = 900.0


class Way(enum.StrEnum):
    """How a version differs from the one before, and how it gets the state."""

    IN_PROCESS = "in_process"
    """Equal types, with `--previous`."""
    NEW_FIELD = "new_field"
    """Each account gets another field, with `--previous`."""
    TRANSFER = "transfer"
    """Equal types, without `--previous`."""
    DEPENDENCY = "dependency"
    """Equal types, and another release of an installed package. That rules out `--previous`."""

    @property
    def method(self) -> str:
        """Method of the switch."""
        return "in_process" if self in (Way.IN_PROCESS, Way.NEW_FIELD) else "transfer"


class Promotion(NamedTuple):
    """A promotion. Times are those of `time.monotonic`."""

    began_s: float
    """Time at which the leader had appended the switch."""
    answered_s: float
    announced_s: float
    """Pause that the verdict has announced before the approval."""


def exact_cpu_s(process: Process) -> float:
    """Return the CPU time of the running threads of a process, which `cpu_s` has only in steps of 10 ms."""
    tasks = Path(f"/proc/{process.pid}/task").glob("*/schedstat")
    return sum(int(path.read_text(encoding="utf-8").split()[0]) for path in tasks) / 1e9


class Deployment:
    """Versions of the bank.

    Args:
        is_probed: Whether the replicas log their long turns; see `stall_probe`.

    Attributes:
        store: URL of the object store.
        states: Directory for the snapshots of the replicas; None puts them beside the logs.
        running: Replicas, by version.
        on_started: Called with each new replica.
    """

    def __init__(self, cluster: RunningCluster, replicas: int, way: Way, *, is_probed: bool) -> None:
        self.cluster = cluster
        self.service = cluster.admin.service(NAME)
        self.store = (cluster.directory / "store").absolute().as_uri()
        self.states: Path | None = None
        self.running: dict[int, list[Process]] = {}
        self.on_started: Callable[[Process], None] = lambda _: None
        self._first: dict[int, Callable[[], Process]] = {}
        """Starts the first replica of each version."""
        self._replicas = replicas
        self._way = way
        self._is_probed = is_probed

    def start(self, version: int, *, is_raised: bool = True) -> None:
        """Start the replicas of a version, or its code as a new build of version 1, and wait until they are ready."""
        folder = self.write(version)
        options = [
            f"--version={version if is_raised else 1}",
            f"--replicas={self._replicas}",
            "--from-clients",
        ]
        options.append(f"--store={self.store}")
        if version > 1 and is_raised:
            options.append("--standby")
        if version > 1 and is_raised and self._way.method == "in_process":
            options.append(f"--previous={version - 1}={self.write(version - 1)}")
        paths = os.pathsep.join(map(str, (folder, folder / "site-packages")))
        numbers = range(version * self._replicas, (version + 1) * self._replicas)
        for number in numbers:
            (self.cluster.directory / f"{NAME}-{number}.log").unlink(missing_ok=True)

        def start(number: int) -> Process:
            own = options if self.states is None else [*options, f"--state={self.states / str(number)}"]
            replica = self.cluster.start_replica(
                ["bank:Bank"], service=NAME, replica=number, options=own, variables={"PYTHONPATH": paths}
            )
            self.on_started(replica)
            return replica

        started = self.running[version] = [start(number) for number in numbers]
        self._first[version] = partial(start, numbers[0])
        until(f"version {version} is ready", lambda: all(map(is_replica_ready, started)), every_s=0.005)

    def restart(self, version: int, on_ready: Callable[[float], object]) -> None:
        """Stop the first replica of a version, and start it again. `on_ready` gets the duration of the start."""
        running = self.running[version]
        stop_all(running[:1])
        running[0].log.unlink()
        began_s, running[0] = time.monotonic(), self._first[version]()
        until(f"version {version} is ready", lambda: is_replica_ready(running[0]), every_s=0.005)
        on_ready(time.monotonic() - began_s)

    def try_version(self, version: int) -> None:
        """Start a version, and wait until it may be promoted. A client must be sending."""
        self.start(version)

        def is_ready() -> bool:
            with contextlib.suppress(FailedError):
                verdict = self.service.canary(version).status(_GATES).verdict
                if verdict.is_blocked:
                    raise SystemExit(f"version {version} cannot be promoted: {verdict.unmet}")
                return verdict.is_ready
            return False

        until(f"version {version} may be promoted", is_ready, every_s=0.25)

    def stop(self, version: int) -> None:
        """Stop the replicas of a version."""
        stop_all(self.running.pop(version))

    def kill(self, version: int) -> None:
        """Kill the replicas of a version, which spares them their last snapshot."""
        for one in self.running.pop(version):
            one.kill()

    def promote(self, version: int) -> Promotion:
        """Promote a version as soon as its canaries allow it. A client must be sending."""
        canary, times_s = self.service.canary(version), list[float]()
        announced_s = 0.0

        def is_promoted() -> bool:
            nonlocal announced_s
            for one in self.running[version]:
                one.check()
            try:
                verdict = canary.status(_GATES).verdict
            except FailedError:
                # The leader has no report yet.
                return False
            if verdict.is_blocked:
                raise SystemExit(f"version {version} cannot be promoted: {verdict.unmet}")
            if verdict.pause_s is None or verdict.method != self._way.method:
                return False
            announced_s = verdict.pause_s
            with contextlib.suppress(UnmetConditionsError):
                canary.promote(
                    _GATES, wait_s=_LIMIT_S, on_progress=lambda _: times_s.append(time.monotonic())
                )
            return bool(times_s)

        until(f"version {version} is promoted", is_promoted, every_s=0.25)
        if (method := self.service.history()[-1].method) != self._way.method:
            raise SystemExit(f"version {version} was promoted by the method {method}")
        return Promotion(times_s[0], times_s[-1], announced_s)

    def wait_for_snapshots(self, version: int) -> None:
        """Wait until the replicas have done the work behind their switch: a snapshot, and a base if they need one."""

        def is_done() -> bool:
            logs = [one.log.read_text(encoding="utf-8") for one in self.running[version]]
            logs = [log.rpartition("answers from now on")[2] for log in logs]
            has_base = self._way.method == "transfer" or any("state exported" in log for log in logs)
            return has_base and all("snapshot saved" in log for log in logs)

        until(f"version {version} has saved its state", is_done)

    def write(self, version: int) -> Path:
        """Write the code of a version, and return its directory."""
        folder = self.cluster.directory / f"version-{version}"
        if not folder.exists():
            release = version if self._way is Way.DEPENDENCY else 1
            (folder / f"site-packages/rates-{release}.0.dist-info").mkdir(parents=True)
            (folder / "site-packages/rates.py").write_text(f"RELEASE = {release}\n", encoding="utf-8")
            source, last = Path(bank.__file__).read_text(encoding="utf-8"), "    bookings: int = 0\n"
            added = range(1, version) if self._way is Way.NEW_FIELD else ()
            source = source.replace(last, last + "".join(f"    limit_{one}: int = 0\n" for one in added))
            if self._is_probed:
                shutil.copy(stall_probe.__file__, folder / "site-packages")
                source += "\n\nimport stall_probe\n\nstall_probe.install()\n"
            (folder / "bank.py").write_text(f"{source}\n\nimport rates\n\nVERSION = {version}\n", "utf-8")
        return folder


def is_replica_ready(replica: Process) -> bool:
    """Return whether a replica has logged that it is ready."""
    replica.check()
    # Asking the leader every few milliseconds would disturb the latencies that are measured meanwhile.
    return any(has_event(line, "ready") for line in replica.log.read_text(encoding="utf-8").splitlines())


@contextlib.contextmanager
def deployment(
    directory: Path | None = None, *, replicas: int, way: Way, is_probed: bool = False
) -> Iterator[Deployment]:
    """Run a cluster during the block; see `run_cluster`."""
    with run_cluster(directory, ClusterSettings(durability=Durability.MEMORY)) as cluster:
        is_over = threading.Event()
        threading.Thread(target=_watch_memory, args=(cluster, is_over), daemon=True).start()
        try:
            cluster.wait_for_leader()
            yield Deployment(cluster, replicas, way, is_probed=is_probed)
        finally:
            is_over.set()


def _watch_memory(cluster: RunningCluster, is_over: threading.Event) -> None:
    """End the benchmark before the host runs out of memory, and its kernel kills other programs."""
    while not is_over.wait(0.2):
        memory = {
            line.split(":")[0]: int(line.split()[1])
            for line in Path("/proc/meminfo").read_text(encoding="utf-8").splitlines()
        }
        if memory["MemAvailable"] < memory["MemTotal"] / 4:
            print("Less than a quarter of the memory is left: use fewer --accounts.", file=sys.stderr)
            cluster.kill()
            os.kill(os.getpid(), signal.SIGINT)
            return
