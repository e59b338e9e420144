"""`sequencer http`: runs one process of an HTTP gateway."""

import asyncio
import sys
from typing import Annotated

import typer

from sequencer._project import listed_http_gateway, require_project
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.last_words import logging_failure
from sequencer.cli.log_level import LogLevelOption
from sequencer.cli.option_groups import StdinOption
from sequencer.cli.secondary_option import SecondaryOption, wait_at_secondary
from sequencer.node.logs import LogLevel, start_logging


@logging_failure()
def http(
    *,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="[NAME]", help="Table below `tool.sequencer.http`; needed if there are several."
        ),
    ] = None,
    options: ConnectionOptions,
    host: Annotated[
        str,
        typer.Option(
            "--host", metavar="ADDRESS", help="Address to listen on; `::` is any, in IPv4 and IPv6."
        ),
    ] = "127.0.0.1",
    port: Annotated[
        int | None,
        typer.Option("--port", metavar="PORT", help="Replaces the port of the table.", min=0, max=65_535),
    ] = None,
    is_dev: Annotated[
        bool,
        typer.Option(
            "--dev",
            help="Take `NAME` or `NAME:ROLE,ROLE` as a token, and another port if its own is in use; only on loopback.",
        ),
    ] = False,
    drain: Annotated[
        float,
        typer.Option(
            "--drain",
            metavar="SECONDS",
            help="Time for which it still answers after SIGTERM, so that a load balancer can take it out.",
            min=0,
        ),
    ] = 0.0,
    metrics: Annotated[
        str | None, typer.Option("--metrics", metavar="HOST:PORT", help="Address for metrics and probes.")
    ] = None,
    secondary_of: SecondaryOption = None,
    log_level: LogLevelOption = LogLevel.INFO,
    stop_with_stdin: StdinOption = False,
) -> None:
    """Serve the commands, queries and events that ./pyproject.toml lists, until SIGTERM or SIGINT.

    Any number of these processes may serve at once. The access log goes to standard output, as lines of JSON,
    unless --log-level is above info.

    Example: sequencer http api --host 0.0.0.0
    """
    project = require_project()
    entry = listed_http_gateway(project, name)
    # Import the SDK and the server only here: they load slowly, and other commands do not need them.
    from sequencer.client import Client
    from sequencer.http_gateway.process import HttpProcess

    process = HttpProcess(project, entry, host, is_dev=is_dev, port=port)
    start_logging({"gateway": entry.name}, level=log_level)
    if secondary_of is not None:
        wait_at_secondary(options.admin(), secondary_of, metrics, stop_with_stdin=stop_with_stdin)
    found = options.admin().resolved()
    client = Client(
        found.addresses,
        cluster=found.cluster,
        identity=found.identity,
        secret=found.secret,
        stores=found.stores,
        tls=found.tls,
    )
    stdin = sys.stdin.fileno() if stop_with_stdin else None
    asyncio.run(process.run(client, drain_s=drain, metrics=metrics, stdin=stdin))
