"""`sequencer bench`: puts a cluster under load, and prints the results in the format of the comparison harness."""

from pathlib import Path
from typing import Annotated

import typer

from sequencer._problems import Problem, Step
from sequencer.admin import Profile
from sequencer.cli.bench_sweep import SweepOptions, run_sweep
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import ExitCode
from sequencer.cli.failures import usage_error
from sequencer.cli.output import Output, OutputOption, make_table, print_json, print_table
from sequencer.local import BenchmarkResult, Echo, Load, benchmark_cluster, benchmark_new_cluster
from sequencer.node.config import VOTERS_MAX, Durability, Idle

_KEEP_MIB = 256


def bench(
    sweep: SweepOptions,
    options: ConnectionOptions,
    nodes: Annotated[
        int,
        typer.Option("--nodes", metavar="COUNT", help="Number of nodes.", min=1, max=VOTERS_MAX),
    ] = 3,
    size: Annotated[
        int, typer.Option("--size", metavar="BYTES", help="Message size in bytes.", min=16)
    ] = Load.size,
    rate: Annotated[
        float,
        typer.Option(
            "--rate",
            metavar="PER_SECOND",
            help="Messages per second; 0 sends a new message for each one that returns.",
            min=0.0,
        ),
    ] = 0.0,
    window: Annotated[
        int | None,
        typer.Option(
            "--window",
            metavar="COUNT",
            help="Limit for messages in flight; at least 16 with --sweep.",
            show_default="1000; 1024 with --sweep",
            min=1,
        ),
    ] = None,
    seconds: Annotated[
        float | None,
        typer.Option(
            "--seconds",
            metavar="SECONDS",
            help="Duration of the measurement, or of each step of a sweep.",
            show_default="6; 0.5 with --sweep",
            min=0.1,
        ),
    ] = None,
    warmup: Annotated[
        float, typer.Option("--warmup", metavar="SECONDS", help="Duration of the warm-up.", min=0.0)
    ] = Load.warmup_seconds,
    durability: Annotated[
        Durability,
        typer.Option(
            "--durability",
            help="Acknowledge after a majority has synced to disk (`fsync`) or has the message in "
            "memory (`memory`).",
        ),
    ] = Durability.MEMORY,
    idle: Annotated[
        Idle | None,
        typer.Option(
            "--idle",
            help="How nodes and client wait for work: sleep, yield the CPU, or spin.",
            show_default="yield; wait with --sweep",
        ),
    ] = None,
    keep_mib: Annotated[
        int,
        typer.Option(
            "--keep-mib",
            metavar="MIB",
            help="MiB of log that each node keeps; older files are reused. 0 keeps everything.",
            min=0,
        ),
    ] = _KEEP_MIB,
    parent: Annotated[
        Path | None,
        typer.Option(
            "--parent",
            metavar="DIRECTORY",
            help="Parent directory for the cluster's files; default: the temporary directory.",
        ),
    ] = None,
    echo: Annotated[
        Echo,
        typer.Option(
            "--echo", help="Measure the answers of an echo service in Python or Rust, not the messages."
        ),
    ] = Echo.NONE,
    replicas: Annotated[
        int,
        typer.Option("--replicas", metavar="COUNT", help="Number of replicas of the service.", min=1, max=9),
    ] = 1,
    early: Annotated[
        bool,
        typer.Option(
            "--early", help="Ask for early answers, which do not wait for their own commit. Needs --echo."
        ),
    ] = False,
    chain: Annotated[
        int,
        typer.Option(
            "--chain",
            metavar="COUNT",
            help="Number of echo services in Python that each message passes.",
            min=1,
            max=3,
        ),
    ] = 1,
    tls: Annotated[
        bool,
        typer.Option("--tls", help="Turn TLS on, with temporary certificates. Needs the program openssl."),
    ] = False,
    existing: Annotated[
        bool,
        typer.Option(
            "--existing", help="Load the running cluster that variables or the default profile select."
        ),
    ] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Measure throughput and round-trip times of a cluster under load.

    The command starts a temporary cluster on this host. With --node, --connect, --dir, --profile or --existing, it
    loads a running cluster instead, whose log keeps the messages; the options for nodes then have no effect.

    A message counts when the client reads it in the committed log, intact and in order. With --echo, the client reads
    the service's answer instead. Round trips start at the intended send time. Compare only results from the same host
    and time.

    With --sweep, the command measures your own service with 1, 2, 4 and more messages in flight, fits the Universal
    Scalability Law, and names the costliest handlers. It then loads only temporary clusters.

    Example: sequencer bench --rate 20000 --seconds 10
    """
    if sweep.is_wanted:
        for flag, is_given in {
            "--size": size != Load.size,
            "--rate": rate > 0,
            "--warmup": warmup != Load.warmup_seconds,
            "--idle": idle not in (None, Idle.WAIT),
            "--keep-mib": keep_mib != _KEEP_MIB,
            "--echo": echo is not Echo.NONE,
            "--chain": chain > 1,
            "--early": early,
            "--tls": tls,
        }.items():
            if is_given:
                raise typer.BadParameter(f"{flag} cannot be used with --sweep.")
        if existing:
            step = Step("Run {command} without --existing.", "bench", ("--sweep",))
            raise usage_error(Problem("usage", "a sweep loads no running cluster.", steps=(step,)))
        settings = {"window": window, "seconds": seconds, "nodes": nodes, "durability": durability}
        run_sweep(sweep, options, settings | {"replicas": replicas, "parent": parent}, output)
        return
    if sweep != SweepOptions():
        raise typer.BadParameter("state machines, and the options for their messages, need --sweep.")
    window, seconds = window or Load.window, seconds or Load.seconds
    load = Load(
        size=size, rate=rate, window=window, seconds=seconds, warmup_seconds=warmup, idle=idle or Load.idle
    )
    # Variables and the default profile may select a cluster in production, which must not get this load by accident.
    if existing or options.node or options.connect or options.directory or options.profile is not None:
        for flag, is_given in {
            "--echo": echo is not Echo.NONE,
            "--chain": chain > 1,
            "--early": early,
            "--tls": tls,
        }.items():
            if is_given:
                raise typer.BadParameter(
                    f"{flag} requires a new cluster, so it cannot be used with a running one."
                )
        result = benchmark_cluster(options.admin(changes=True), load)
    elif options.given() != Profile():
        raise typer.BadParameter("the connection options are for a running cluster. Select one with --node.")
    else:
        result = benchmark_new_cluster(
            load,
            nodes=nodes,
            durability=durability,
            keep_mib=keep_mib,
            echo=echo,
            replicas=replicas,
            chain=chain,
            early=early,
            tls=tls,
            parent=parent,
        )
    if output is Output.JSON:
        print_json(result)
    else:
        _print_result(result)
    if not result.ok:
        raise typer.Exit(ExitCode.FAILED)


def _print_result(result: BenchmarkResult) -> None:
    row = (
        f"{result.nodes} nodes, {result.idle}",
        f"{result.rate:,.0f}/s" if result.rate else f"window {result.window:,}",
        f"{result.throughput_per_s:,.0f}",
        *(f"{result.rtt_us[name]:,.0f}" for name in ("p50", "p90", "p99", "p999", "max")),
    )
    numbers = ("per second", "p50 us", "p90", "p99", "p99.9", "max")
    print_table(make_table(("cluster", "load", *numbers), [row], right=numbers))
