"""Puts a cluster under load, and measures it; `sequencer bench` prints the result."""

import contextlib
import json
import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from sequencer import _native
from sequencer.admin import Admin
from sequencer.local._certificates import temporary_certificates
from sequencer.local._running import RunningCluster, run_cluster
from sequencer.local.echo_service import Echo, echo_load, start_echo
from sequencer.local.processes import Process, cpu_s, rss_kib
from sequencer.local.setup import RESERVE_BYTES, ClusterSettings
from sequencer.node.config import MIB, Durability, Idle, Limits
from sequencer.node.status import NodeStatus

_WARMUP_RATE: Final = 20_000
"""Messages per second of the warm-up, independent of the measured load; see `sequencer-load`."""
_FILL_WINDOW_MIN: Final = 100
_FILL_STEP_S: Final = 0.25
_FILL_STEPS_MAX: Final = 40
_PROMISES: Final = {
    Durability.MEMORY: "page cache of a majority",
    Durability.FSYNC: "fdatasync of a majority before each acknowledgement",
}


@dataclass(frozen=True, kw_only=True)
class Load:
    """What the client of a benchmark sends.

    Attributes:
        size: Bytes of a message, at least 16.
        rate: Messages per second; 0 sends a new message for each one that returns.
        window: Limit for messages in flight.
        seconds: Duration of the measurement.
        warmup_seconds: Duration of the warm-up before it.
        idle: How the client waits for work, and with it the nodes and replicas of a new cluster.
    """

    size: int = 288
    rate: float = 0.0
    window: int = 1000
    seconds: float = 6.0
    warmup_seconds: float = 5.0
    idle: Idle = Idle.YIELD


class BenchmarkResult(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Settings and figures of one run, with the names that the harness for other systems uses.

    The fields from `waits` on are None unless the benchmark has started the cluster itself.

    Attributes:
        service: The echo service that answered, or `none`.
        replicas: Replicas of each service.
        chain: Services that a message has passed, if there were several.
        early: Whether the client asked for early answers.
        tls: Whether TLS was on.
        keep_mib: Log that each node kept; None for an existing cluster.
        due: Messages that the rate asked for.
        received: Messages that returned, also after the end of the measurement.
        damaged: Messages that returned changed or out of order.
        rtt_us: Percentiles of the round trip, from the intended send time: p50, p90, p99, p999 and max.
        longest_gap_ms: Longest time in which messages were in flight and none returned.
        interruptions: Lost connections.
        ok: Whether each message that was sent has returned intact.
        waits: Mean time in each stage on the leader, for all and for the slowest messages.
    """

    peer: str
    version: str
    durability: str
    idle: Idle
    nodes: int
    size: int
    rate: float
    window: int
    seconds: float
    service: str
    replicas: int
    keep_mib: int | None
    due: int
    sent: int
    received: int
    damaged: int
    throughput_per_s: float
    rtt_us: dict[str, float]
    longest_gap_ms: float
    interruptions: int
    ok: bool
    chain: int | None = None
    early: bool = False
    tls: bool = False
    waits: list[dict[str, Any]] | None = None
    leader_cpu_ns_per_message: int | None = None
    service_cpu_ns_per_message: int | None = None
    rss_mib_max: int | None = None


def benchmark_cluster(admin: Admin, load: Load) -> BenchmarkResult:
    """Measure a running cluster, on any hosts. The messages have no schema, and stay in its log.

    Raises:
        UnavailableError, RejectedError: No leader admits the messages.
    """
    leader = admin.leader(wait_s=20.0)
    measured = replace(load, warmup_seconds=0)
    if load.warmup_seconds:
        # The cluster may serve others, so the warm-up must not load it more than the caller has asked for.
        rate = min(load.rate or _WARMUP_RATE, _WARMUP_RATE)
        _send(admin, leader, replace(measured, rate=rate, seconds=load.warmup_seconds), {})
    report = _send(admin, leader, measured, {})
    return _result(leader, load, report | {"service": "none", "replicas": 0, "keep_mib": None})


def benchmark_new_cluster(
    load: Load,
    *,
    nodes: int = 3,
    durability: Durability = Durability.MEMORY,
    keep_mib: int = 256,
    echo: Echo = Echo.NONE,
    replicas: int = 1,
    chain: int = 1,
    early: bool = False,
    tls: bool = False,
    parent: Path | None = None,
) -> BenchmarkResult:
    """Start a temporary cluster on this host, and measure it together with the CPU time and memory of its processes.

    Args:
        keep_mib: Log that each node keeps, so that it reuses its files; 0 keeps everything.
        echo: Service whose answers are measured instead of the messages.
        replicas: Number of its replicas.
        chain: Number of such services, each of which answers the previous one. The last answer is measured.
        early: Whether the client asks for early answers.
        tls: Whether to create certificates, and turn TLS on.
        parent: Parent directory of the cluster's files; None for the temporary directory of the system.

    Raises:
        FailedError: The echo service has no message of this size, or a process has ended.
    """
    extra = echo_load(echo, load.size, chain, early=early)
    settings = ClusterSettings(nodes=nodes, durability=durability, idle=load.idle, limits=_limits(keep_mib))
    with (
        temporary_certificates() if tls else contextlib.nullcontext() as certificates,
        run_cluster(None, settings, parent=parent, tls=certificates) as cluster,
    ):
        leader = cluster.wait_for_leader()
        services = start_echo(cluster, echo, replicas, idle=load.idle, chain=chain)
        try:
            figures = _measure(cluster, leader, services, load, extra, keep_mib)
        finally:
            # The end of a replica explains more than the error of the client.
            for replica in services:
                replica.check()
    service = "none" if echo is Echo.NONE else f"echo-{echo}"
    figures |= {"service": service, "replicas": len(services) // chain, "chain": chain if chain > 1 else None}
    return _result(leader, load, figures | {"keep_mib": keep_mib, "early": early})


def _measure(
    cluster: RunningCluster,
    leader: NodeStatus,
    services: Sequence[Process],
    load: Load,
    extra: Mapping[str, Any],
    keep_mib: int,
) -> dict[str, Any]:
    # Importing it takes time that other users of this package need not spend.
    from sequencer.monitoring.waits import waited_between

    send = partial(_send, cluster.admin, leader, extra=extra)
    measured = replace(load, warmup_seconds=0)
    if load.warmup_seconds:
        # CPU time and waits shall cover only the measurement, so the warm-up is a run of its own.
        send(replace(measured, rate=_WARMUP_RATE, window=1000, seconds=load.warmup_seconds))
        if load.rate == 0 and load.window >= _FILL_WINDOW_MIN:
            # Write until the nodes reuse their segments, as in a cluster that has run for a while. New pages cost more.
            for _ in range(_FILL_STEPS_MAX):
                if cluster.wait_for_leader().positions.commit >= 3 * keep_mib * MIB:
                    break
                send(replace(measured, seconds=_FILL_STEP_S))
    # On a busy host, another node may lead by now.
    leader = cluster.wait_for_leader()
    endpoint = cluster.admin.endpoint(
        next(one.admin for one in cluster.description.nodes if one.id == leader.node)
    )
    processes = [cluster.nodes[leader.node], *services]
    before = [cpu_s(one.pid) for one in processes]
    report = send(measured)
    spent = [cpu_s(one.pid) - then for one, then in zip(processes, before, strict=True)]
    leader_ns, *service_ns = (round(one * 1e9 / max(1, report["received"])) for one in spent)
    return report | {
        "rss_mib_max": max(rss_kib(one.pid) // 1024 for one in cluster.nodes.values()),
        "waits": msgspec.to_builtins(list(waited_between(leader.waits, endpoint.status().waits))),
        "leader_cpu_ns_per_message": leader_ns,
        "service_cpu_ns_per_message": max(service_ns, default=None),
    }


def _send(admin: Admin, leader: NodeStatus, load: Load, extra: Mapping[str, Any]) -> dict[str, Any]:
    """Run the native client, and return its report."""
    found = admin.resolved()
    leading = {member.address for member in leader.members if member.id == leader.node}
    run = partial(
        _native.run_load,
        found.cluster,
        sorted(found.addresses, key=lambda address: address not in leading),
        msgspec.json.encode({**msgspec.to_builtins(load), **extra}),
        identity=found.identity,
        secret=found.secret,
        tls=found.tls,
    )
    return {**json.loads(_interruptibly(run)), "tls": bool(found.tls)}


def _interruptibly(call: Callable[[], bytes]) -> bytes:
    """Make a long native call in another thread, so that Ctrl-C reaches this one."""
    result = Future[bytes]()

    def run() -> None:
        try:
            result.set_result(call())
        except BaseException as error:  # noqa: BLE001  # the caller raises it
            result.set_exception(error)

    threading.Thread(target=run, name="load", daemon=True).start()
    return result.result()


def _result(leader: NodeStatus, load: Load, figures: dict[str, Any]) -> BenchmarkResult:
    # The import takes a tenth of the start-up time of a command.
    from importlib.metadata import version

    return BenchmarkResult(
        peer="sequencer",
        version=version("sequencer-node"),
        durability=_PROMISES[leader.durability],
        idle=leader.idle,
        nodes=len(leader.members),
        size=load.size,
        rate=load.rate,
        window=load.window,
        seconds=load.seconds,
        ok=figures["received"] == figures["sent"] and figures["damaged"] == 0,
        **figures,
    )


def _limits(keep_mib: int) -> Limits:
    """Return limits that keep this much of the log, with snapshots at short enough distances to trim the rest."""
    keep = keep_mib * MIB
    common = Limits(reserve_bytes=RESERVE_BYTES)
    if keep == 0:
        return common
    return msgspec.structs.replace(common, retain_bytes=keep, snapshot_every_bytes=max(keep // 4, MIB))
