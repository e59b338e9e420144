"""The scratch cluster of one round, with the replicas of the service.

Invariant: no variable of the caller reaches these processes or the load generator. They may select a cluster in
production, and a replica would upload its snapshots to the stores that they name.
"""

import contextlib
import os
import time
from collections.abc import Iterator, Sequence
from typing import Final

from sequencer import _native
from sequencer._problems import Problem, Step
from sequencer._records._bodies import OwnerKind, schema_body
from sequencer._system._http import TUNNEL_VARIABLE
from sequencer._system._platform import host_cpu_s
from sequencer.admin import wait_for
from sequencer.capacity._figures import Measured
from sequencer.capacity._generator import LoadGenerator
from sequencer.capacity._messages import Messages
from sequencer.capacity._plan import Stretch
from sequencer.capacity._values import Cores, HandlerCost, Sweep
from sequencer.environment import SYSTEM
from sequencer.errors import ConfigError, FailedError
from sequencer.local import ClusterSettings, RunningCluster, cpu_s, run_cluster
from sequencer.node.logs import has_event
from sequencer.performance import HandlerFigures
from sequencer.types import FrameKind, service_id

_START_S_MAX: Final = 120.0
_SAMPLES_S_MAX: Final = 3.0
"""The leader updates the figures of handlers once per second."""


def check_no_tunnel() -> None:
    """Raise `ConfigError` if a tunnel would carry the connections of this process to another cluster."""
    if os.environ.get(TUNNEL_VARIABLE):
        text = "A sweep starts a cluster on this host, which it cannot reach from inside `kubectl sequencer`."
        step = Step(
            "Run {command} directly; it reads the stores of a cluster with --stored and --store.",
            "bench",
            ("--sweep",),
        )
        raise Problem("sweep_in_tunnel", text, {}, (step,)).error(ConfigError, path=TUNNEL_VARIABLE)


class ScratchService:
    """The service with an empty state, as soon as its replicas are ready. See `run_scratch_service`.

    Attributes:
        generator: Has sent the messages of all slices.
    """

    def __init__(
        self,
        cluster: RunningCluster,
        machines: Sequence[str],
        name: str,
        messages: Messages,
        sweep: Sweep,
        *,
        probes_always: bool,
    ) -> None:
        self._cluster, self._name = cluster, name
        found = cluster.description
        options = [
            # Replicas that get addresses have no default store, whose uploads would be measured too.
            *(f"--connect={','.join(found.addresses)}", f"--cluster={found.cluster}"),
            # A skipped message would count as a fast one.
            *(f"--replicas={sweep.replicas}", "--bad-input=stop"),
        ]
        cluster.wait_for_leader()
        self._replicas = [
            cluster.start_replica(machines, service=name, replica=replica, options=options)
            for replica in range(sweep.replicas)
        ]
        for schema, version in messages.versions.items():
            body = schema_body(schema_id=schema, version=version, owner_kind=OwnerKind.CLASS, owner=0)
            cluster.admin.log.send(FrameKind.SCHEMA_REGISTRATION, body)
        if not wait_for(self._is_ready, clock=SYSTEM.clock, timeout_s=_START_S_MAX, every_s=0.05):
            tail = self._replicas[0].log_tail()
            raise FailedError(f"The replicas of {name} are not ready after {_START_S_MAX:.0f} s:\n{tail}")
        self.generator = LoadGenerator(
            _native.Client(found.cluster, found.addresses, tls=""),
            service_id(name),
            messages.encoded,
            window=sweep.window,
            probes_always=probes_always,
            check=self._check,
        )

    def measure(self, stretch: Stretch) -> Measured:
        """Run the generator, and measure the CPU time of all processes."""
        cpu_before, began_s = self._cpu_s(), time.perf_counter()
        timing = self.generator.run(stretch)
        whole_s = time.perf_counter() - began_s
        host, *processes = (now - then for now, then in zip(self._cpu_s(), cpu_before, strict=True))
        used = [one / timing.seconds for one in (timing.cpu_s, *processes)]
        cores = Cores(
            generator=used[0],
            replica=max(used[1 : 1 + len(self._replicas)]),
            node=max(used[1 + len(self._replicas) :]),
            sweep=sum(used),
            host=host / whole_s,
        )
        return Measured(stretch.in_flight, timing.messages, timing.seconds, timing.round_trips, cores)

    def count_unanswered(self) -> int:
        """Return the number of messages so far that had no output."""
        return self.generator.count_unanswered(self._cluster.wait_for_leader().positions.end)

    def handlers(self) -> tuple[HandlerCost, ...]:
        """Return the costs of the handlers, as soon as the leader has counted all messages."""

        def read() -> Sequence[HandlerFigures]:
            leader = self._cluster.leader()
            services = (leader and leader.performance and leader.performance.services) or ()
            return next((replica.handlers for one in services for replica in one.replicas), ())

        def is_complete() -> bool:
            return sum(one.count for one in read() if one.schema is not None) >= self.generator.sent

        wait_for(is_complete, clock=SYSTEM.clock, timeout_s=_SAMPLES_S_MAX, every_s=0.1)
        used = sorted((one for one in read() if one.count and one.total_s), key=lambda one: -one.total_s)
        total_s = sum(one.total_s for one in used)
        return tuple(
            HandlerCost(
                name=one.name,
                count=one.count,
                mean_us=one.total_s / one.count * 1e6,
                share=one.total_s / total_s,
            )
            for one in used
        )

    def _is_ready(self) -> bool:
        self._check(None)
        logs = (one.log.read_text(encoding="utf-8", errors="replace") for one in self._replicas)
        return all(any(has_event(line, "ready") for line in log.splitlines()) for log in logs)

    def _check(self, generator: LoadGenerator | None) -> None:
        leader = self._cluster.leader()
        for replica in (
            one for service in (leader.services if leader else ()) for one in service.connected or ()
        ):
            if replica.halted_at is not None:
                where = (
                    "its start"
                    if generator is None
                    else f"message {generator.number_at(replica.halted_at):,}"
                )
                raise FailedError(
                    f"{self._name} has halted at {where}: {replica.reason}\nCorrect the code or the messages. Each "
                    "round of a sweep begins with an empty state."
                )
        for process in self._replicas:
            process.check()
        self._cluster.check()

    def _cpu_s(self) -> list[float]:
        return [host_cpu_s(), *(cpu_s(one.pid) for one in (*self._replicas, *self._cluster.nodes.values()))]


@contextlib.contextmanager
def run_scratch_service(
    machines: Sequence[str], name: str, messages: Messages, sweep: Sweep, *, probes_always: bool
) -> Iterator[ScratchService]:
    """Run the service on a new cluster during a `with` block, and remove both afterwards."""
    settings = ClusterSettings(nodes=sweep.nodes, durability=sweep.durability)
    with run_cluster(None, settings, parent=sweep.parent, isolated=True) as cluster:
        yield ScratchService(cluster, machines, name, messages, sweep, probes_always=probes_always)
