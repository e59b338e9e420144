"""`sequencer top`: shows the verdicts, the throughput of the log, and the lag and the handlers of each service."""

import contextlib
from itertools import islice
from typing import Annotated

import typer

from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.output import ItemsOption, Output, print_json, print_updates
from sequencer.cli.streams import end_with_reader
from sequencer.cli.top_view import to_view
from sequencer.monitoring import Monitor


def top(
    options: ConnectionOptions,
    service_metrics: Annotated[
        list[str] | None,
        typer.Option(
            "--service-metrics",
            metavar="HOST:PORT",
            help="Metrics address of a replica (its --metrics); may be repeated. Adds the state of its process.",
        ),
    ] = None,
    every_s: Annotated[
        float, typer.Option("--every", metavar="SECONDS", help="Time between updates.", min=0.1)
    ] = 1.0,
    over_s: Annotated[
        float,
        typer.Option(
            "--over",
            metavar="SECONDS",
            help="Length of the sliding window for latencies and shares.",
            min=1.0,
            max=600.0,
        ),
    ] = 10.0,
    count: Annotated[
        int | None,
        typer.Option("--count", "-n", metavar="COUNT", help="Stop after this many updates.", min=1),
    ] = None,
    once: Annotated[
        bool, typer.Option("--once", help="Print one update and stop; the same as --count 1.")
    ] = False,
    metrics: Annotated[
        str | None,
        typer.Option(
            "--metrics", metavar="HOST:PORT", help="Also serve these metrics to Prometheus at this address."
        ),
    ] = None,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Show what is slow, the throughput, latency and lag of each service, its handlers, and the state of the nodes.

    The command reads new frames of the log, and asks the nodes. With `-o json`, each update is one line.
    The first update follows after one interval. Ctrl-C stops the command.

    Example: sequencer top --node 10.0.0.1:7401 --over 60
    """
    if once and count is not None:
        raise typer.BadParameter("--once and --count cannot be combined.")
    end_with_reader()
    monitor = Monitor(
        options.connection(),
        window_s=over_s,
        replicas=service_metrics or (),
        metrics=metrics,
        command_options=options.flags(),
    )
    # Ctrl-C ends the display, and is not an error.
    with monitor, contextlib.suppress(KeyboardInterrupt):
        reports = islice(monitor.reports(every_s), 1 if once else count)
        if output is Output.JSON:
            for report in reports:
                print_json(report)
        else:
            print_updates(map(to_view, reports))
