"""`sequencer bench`: puts a cluster under load, and prints the results in the format of the comparison harness."""

import contextlib
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from importlib.metadata import version
from pathlib import Path
from typing import Annotated, Any

import msgspec
import typer

from sequencer import _native
from sequencer.admin.endpoint import AdminClient
from sequencer.cli.exits import ExitCode
from sequencer.cli.output import Output, OutputOption, make_table, print_json, print_table
from sequencer.cli.target import find_leader
from sequencer.errors import FailedError
from sequencer.local.cluster import LocalCluster, config_path, read_cluster
from sequencer.local.echo_service import BenchService, echo_load, running_service
from sequencer.local.setup import RESERVE_BYTES, Wishes, prepare
from sequencer.monitoring.waits import waited_between
from sequencer.node.config import MIB, Durability, Idle, Limits

WARMUP_S = 5.0
WARMUP_RATE = 20_000
"""Messages per second of the warm-up, independent of the measured load; see `sequencer-load`."""
KEEP_MIB = 256
FILL_WINDOW_MIN = 100
FILL_STEP_S = 0.25
FILL_STEPS_MAX = 40
READY_WAIT_S = 20.0
PROMISES = {
    Durability.MEMORY: "page cache of a majority",
    Durability.FSYNC: "fdatasync of a majority before each acknowledgement",
}
CLOCK_TICKS = os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True)
class Place:
    """Cluster under measurement.

    Attributes:
        pids: Process ids of the nodes by node id; empty if this command has not started them.
    """

    cluster: LocalCluster
    pids: dict[int, int]


def bench(
    nodes: Annotated[int, typer.Option("--nodes", "-n", help="Number of nodes.", min=1, max=16)] = 3,
    size: Annotated[int, typer.Option("--size", help="Message size in bytes.", min=16)] = 288,
    rate: Annotated[
        float,
        typer.Option(
            "--rate", help="Messages per second; 0 sends a new message for each one that returns.", min=0.0
        ),
    ] = 0.0,
    window: Annotated[int, typer.Option("--window", help="Limit for messages in flight.", min=1)] = 1000,
    seconds: Annotated[float, typer.Option("--seconds", help="Duration of the measurement.", min=0.1)] = 6.0,
    warmup: Annotated[
        float, typer.Option("--warmup", help="Duration of the warm-up, in seconds.", min=0.0)
    ] = WARMUP_S,
    durability: Annotated[
        Durability,
        typer.Option(
            "--durability",
            help="Acknowledge after a majority has synced to disk (`fsync`) or has the message in "
            "memory (`memory`).",
        ),
    ] = Durability.MEMORY,
    idle: Annotated[
        Idle,
        typer.Option("--idle", help="How nodes and client wait for work: sleep, yield the CPU, or spin."),
    ] = Idle.YIELD,
    keep_mib: Annotated[
        int,
        typer.Option(
            "--keep-mib",
            help="MiB of log that each node keeps; older files are reused. 0 keeps everything.",
            min=0,
        ),
    ] = KEEP_MIB,
    parent: Annotated[
        Path | None,
        typer.Option(
            "--parent", help="Parent directory for the cluster's files; default: the temporary directory."
        ),
    ] = None,
    service: Annotated[
        BenchService,
        typer.Option("--service", help="Measure messages, or the answers of an echo service."),
    ] = BenchService.NONE,
    replicas: Annotated[
        int, typer.Option("--replicas", help="Number of replicas of the service.", min=1, max=9)
    ] = 1,
    directory: Annotated[
        Path | None,
        typer.Option("--dir", "-d", help="Use a running cluster of `sequencer dev` instead of a new one."),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Measure throughput and round-trip times of a cluster under load.

    A message counts when the client reads it in the committed log, intact and in order. With a service, the client
    reads the service's answer instead. Round trips start at the intended send time. Compare only results from the
    same host and time.
    """
    if service is not BenchService.NONE and directory is not None:
        raise typer.BadParameter("--service requires a new cluster, so it cannot be combined with --dir.")
    load: dict[str, Any] = {
        "size": size,
        "rate": rate,
        "window": window,
        "seconds": seconds,
        "warmup_seconds": warmup,
        "idle": idle.value,
        **echo_load(service, size),
    }
    wishes = Wishes(nodes=nodes, durability=durability, idle=idle, limits=_limits(keep_mib))
    with running_cluster(directory, parent, wishes) as place:
        clients = [AdminClient(node.admin, timeout_s=2.0) for node in place.cluster.nodes]
        leader = find_leader(clients, wait_s=READY_WAIT_S)
        if leader.status is None:
            raise FailedError("The leader did not return its status.")
        if directory is not None:
            durability, idle = leader.status.durability, leader.status.idle
        addresses = {node.id: node.address for node in place.cluster.nodes}
        first = leader.status.node
        ordered = [addresses[first], *(at for node, at in addresses.items() if node != first)]
        with running_service(service, replicas, cluster=place.cluster, idle=idle, parent=parent) as hosts:

            def run(**changes: float) -> dict[str, Any]:
                settings = json.dumps(load | changes).encode()
                return dict(json.loads(_native.run_load(place.cluster.cluster, ordered, settings)))

            if place.pids and warmup:
                # CPU time and waits shall cover only the measurement, so the warm-up is a run of its own.
                load["warmup_seconds"] = 0
                run(rate=WARMUP_RATE, window=1000, seconds=warmup)
                if rate == 0 and window >= FILL_WINDOW_MIN:
                    _fill(leader.client, keep_mib, lambda: run(seconds=FILL_STEP_S))
            waits_before = leader.client.status().waits
            before = {node: cpu_s(pid) for node, pid in place.pids.items()}
            hosts_before = [cpu_s(pid) for pid in hosts]
            report = run()
            spent = {node: cpu_s(pid) - before[node] for node, pid in place.pids.items()}
            hosts_spent = [cpu_s(pid) - then for pid, then in zip(hosts, hosts_before, strict=True)]
            memory = {node: rss_kib(pid) // 1024 for node, pid in place.pids.items()}
            if place.pids:
                report["waits"] = msgspec.to_builtins(
                    waited_between(waits_before, leader.client.status().waits)
                )
    figures = {
        "peer": "sequencer",
        "version": version("sequencer"),
        "durability": PROMISES[durability],
        "idle": idle.value,
        "nodes": len(place.cluster.nodes),
        "size": size,
        "rate": rate,
        "window": window,
        "seconds": seconds,
        "service": service.value,
        "replicas": len(hosts),
        "keep_mib": keep_mib if directory is None else None,
        **report,
        "ok": report["received"] == report["sent"] and report["damaged"] == 0,
    }
    if place.pids:
        messages = report["received"]
        figures["leader_cpu_ns_per_message"] = round(spent[first] * 1e9 / max(1, messages))
        if hosts:
            figures["service_cpu_ns_per_message"] = round(max(hosts_spent) * 1e9 / max(1, messages))
        figures["rss_mib_max"] = max(memory.values())
    _tell(figures, output)
    if not figures["ok"]:
        raise typer.Exit(ExitCode.FAILED)


def _fill(leader: AdminClient, keep_mib: int, step: Callable[[], object]) -> None:
    """Write until the nodes reuse their segments, as in a cluster that has run for a while. New pages cost more."""
    for _ in range(FILL_STEPS_MAX):
        if leader.status().positions.commit >= 3 * keep_mib * MIB:
            return
        step()


def _tell(figures: dict[str, Any], output: Output) -> None:
    if output is Output.JSON:
        print_json(figures)
        return
    trip = figures["rtt_us"]
    load = f"{figures['rate']:,.0f}/s" if figures["rate"] else f"window {figures['window']:,}"
    rows = [
        (
            f"{figures['nodes']} nodes, {figures['idle']}",
            load,
            f"{figures['throughput_per_s']:,.0f}",
            *(f"{trip[name]:,.0f}" for name in ("p50", "p90", "p99", "p999", "max")),
        )
    ]
    numbers = ("per second", "p50 us", "p90", "p99", "p99.9", "max")
    print_table(make_table(("cluster", "load", *numbers), rows, right=numbers))


def _limits(keep_mib: int) -> Limits:
    """Return limits that keep this much of the log, with snapshots at short enough distances to trim the rest."""
    keep = keep_mib * MIB
    common = Limits(reserve_bytes=RESERVE_BYTES)
    if keep == 0:
        return common
    every = max(keep // 4, MIB)
    return msgspec.structs.replace(common, retain_bytes=keep, snapshot_every_bytes=every)


@contextlib.contextmanager
def running_cluster(directory: Path | None, parent: Path | None, wishes: Wishes) -> Iterator[Place]:
    """Provide the cluster in the given directory, or a new one that is removed after the measurement."""
    if directory is not None:
        yield Place(read_cluster(directory), {})
        return
    with tempfile.TemporaryDirectory(prefix="sequencer-bench-", dir=parent) as home:
        own = Path(home)
        cluster = prepare(own, wishes)
        processes: dict[int, subprocess.Popen[bytes]] = {}
        try:
            for node in cluster.nodes:
                processes[node.id] = _start(own, node.id)
            yield Place(cluster, {node: process.pid for node, process in processes.items()})
        finally:
            # A clean stop would sync a log that is deleted next.
            for process in processes.values():
                process.kill()
                process.wait()


def _start(directory: Path, node: int) -> subprocess.Popen[bytes]:
    """Start a node in the session of this process.

    Linux shares the CPU evenly among sessions, so a `yield` in one session would not give time to another one.
    """
    command = [sys.executable, "-m", "sequencer.cli", "node", "--config", str(config_path(directory, node))]
    with (directory / f"node-{node}.log").open("ab") as log:
        return subprocess.Popen(  # noqa: S603  # this program, with paths that it has created
            command, stdin=subprocess.DEVNULL, stdout=log, stderr=log
        )


def cpu_s(pid: int) -> float:
    """Return the CPU time of a process so far, in seconds."""
    fields = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / CLOCK_TICKS


def rss_kib(pid: int) -> int:
    """Return the anonymous memory of a process, in KiB; 0 after it has ended."""
    try:
        text = Path(f"/proc/{pid}/status").read_text(encoding="utf-8")
    except (FileNotFoundError, ProcessLookupError):
        return 0
    return next((int(line.split()[1]) for line in text.splitlines() if line.startswith("RssAnon:")), 0)
