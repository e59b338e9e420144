"""`sequencer top`: shows the throughput of the log and the lag of each service."""

import contextlib
import time
from collections.abc import Iterator
from typing import Annotated

import typer

from sequencer.cli.connection import ClusterAccess
from sequencer.cli.output import Output, OutputOption, print_json, print_updates
from sequencer.cli.streams import end_with_reader
from sequencer.cli.target import AdminAccess
from sequencer.cli.top_view import to_view
from sequencer.monitoring.exporter import ReportCollector, serve_reports
from sequencer.monitoring.log_reader import LogReader
from sequencer.monitoring.node_status import Inquiry
from sequencer.monitoring.report import Report, Reporter


def top(
    admin: AdminAccess,
    access: ClusterAccess,
    service_metrics: Annotated[
        list[str] | None,
        typer.Option(
            "--service-metrics",
            metavar="HOST:PORT",
            help="Metrics address of a replica (its --metrics); may be repeated. Adds processing times.",
        ),
    ] = None,
    every_s: Annotated[float, typer.Option("--every", help="Seconds between updates.", min=0.1)] = 1.0,
    window_s: Annotated[
        float,
        typer.Option(
            "--window",
            help="Length of the sliding window for latencies, shares and trends, in seconds.",
            min=1.0,
            max=600.0,
        ),
    ] = 10.0,
    count: Annotated[
        int | None, typer.Option("--count", "-n", help="Stop after this many updates.", min=1)
    ] = None,
    once: Annotated[
        bool, typer.Option("--once", help="Print one update and stop; the same as --count 1.")
    ] = False,
    listen: Annotated[
        str | None,
        typer.Option(
            "--listen", metavar="HOST:PORT", help="Also serve these metrics to Prometheus at this address."
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show throughput, latency and lag of each service, the share of each replica, and the state of the nodes.

    The command reads new frames of the log, and needs no support from the services. With `-o json`, each update is one
    line. The first update follows after one interval. Ctrl-C stops the command.
    """
    if once and count is not None:
        raise typer.BadParameter("--once and --count cannot be combined.")
    end_with_reader()
    # With --connect alone, the report contains only data from the log.
    clients = [] if access.connect and not admin.node else admin.clients()
    collector = ReportCollector()
    with contextlib.ExitStack() as stack:
        inquiry = Inquiry(clients, service_metrics or [])
        stack.callback(inquiry.close)
        if listen is not None:
            server = serve_reports(collector, listen)
            stack.callback(server.server_close)
            stack.callback(server.shutdown)
        client = stack.enter_context(access.client())
        reader = stack.enter_context(LogReader(client, window_s=window_s))
        # Ctrl-C ends the display, and is not an error.
        stack.enter_context(contextlib.suppress(KeyboardInterrupt))
        looks = _looks(
            reader,
            inquiry,
            Reporter(window_s=window_s, admin=admin),
            every_s=every_s,
            count=1 if once else count,
        )
        if output is Output.JSON:
            for report in _collected(looks, collector):
                print_json(report)
        else:
            print_updates(map(to_view, _collected(looks, collector)))


def _looks(
    reader: LogReader, inquiry: Inquiry, reporter: Reporter, *, every_s: float, count: int | None
) -> Iterator[Report]:
    """Return reports at even intervals, as long as all nodes and processes answer within one interval."""
    due_s = time.monotonic()
    done = 0
    while count is None or done < count:
        due_s = max(due_s + every_s, time.monotonic())
        time.sleep(max(0.0, due_s - time.monotonic()))
        asked, hosts, errors = inquiry.ask()
        yield reporter.report(reader.look(), asked, hosts, errors, time.monotonic())
        done += 1


def _collected(looks: Iterator[Report], collector: ReportCollector) -> Iterator[Report]:
    """Return the reports, and keep the newest one for Prometheus."""
    for report in looks:
        collector.report = report
        yield report
