"""`sequencer dev`: runs a whole cluster on this host, with one process for each node."""

import contextlib
import os
import signal
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from sequencer._cluster_file import DEFAULT_DIRECTORY
from sequencer._stop_requests import hangup_signals
from sequencer.cli.dev_events import EventPrinter
from sequencer.cli.old_spellings import OldFlag
from sequencer.cli.output import Output, OutputOption, print_note
from sequencer.local import ClusterSettings, DevGateway, DevService, run_dev
from sequencer.local.examples import LEDGER, ledger_project, run_example
from sequencer.node.config import VOTERS_MAX, Durability, Idle

DevDirOption = Annotated[
    Path,
    typer.Option(
        "--dir",
        "-d",
        metavar="PATH",
        help="Directory of the cluster; an existing cluster continues.",
        envvar="SEQUENCER_DIR",
    ),
]


def dev(
    machines: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[MODULE:CLASS]...",
            help="State machines to run as a service, with a live view of its messages.",
        ),
    ] = None,
    replicas: Annotated[
        int,
        typer.Option("--replicas", metavar="COUNT", help="Number of replicas of the service.", min=1, max=9),
    ] = 2,
    reload: Annotated[
        bool,
        typer.Option(
            "--reload", help="After each change of the code, show which answers would differ, and promote it."
        ),
    ] = False,
    client_schemas: Annotated[
        list[int] | None,
        typer.Option(
            "--client-schema",
            metavar="SCHEMA",
            help="Schema id of a message that clients send; may be repeated. No service can emit it afterwards.",
            show_default="the handled messages that no state machine in the project emits",
        ),
    ] = None,
    gateway: Annotated[
        str | None,
        typer.Option(
            "--gateway",
            metavar="MODULE:CLASS",
            help="Gateway class to run as an active and a warm gateway, which share their port. It is not reloaded.",
        ),
    ] = None,
    config: Annotated[
        Path | None,
        typer.Option("--config", metavar="PATH", help="TOML configuration file for the gateway class."),
    ] = None,
    nodes: Annotated[
        int | None,
        typer.Option(
            "--nodes", metavar="COUNT", help="Number of nodes.", show_default="3", min=1, max=VOTERS_MAX
        ),
        OldFlag("-n"),
    ] = None,
    directory: DevDirOption = DEFAULT_DIRECTORY,
    durability: Annotated[
        Durability | None,
        typer.Option(
            "--durability",
            help="Acknowledge after a majority has synced to disk (`fsync`) or has the message in "
            "memory (`memory`).",
            show_default="fsync",
        ),
    ] = None,
    idle: Annotated[
        Idle | None,
        typer.Option(
            "--idle", help="How nodes wait for work: sleep, yield the CPU, or spin.", show_default="wait"
        ),
    ] = None,
    base_port: Annotated[
        int | None,
        typer.Option(
            "--base-port",
            metavar="PORT",
            help="First port; each node uses two. Default: free ports.",
            min=1024,
            max=65500,
        ),
    ] = None,
    restart: Annotated[
        bool, typer.Option("--restart/--no-restart", help="Restart nodes whose process has ended.")
    ] = True,
    example: Annotated[
        str | None,
        typer.Option(
            "--example",
            metavar="NAME",
            help="Run an example on a cluster of its own: `ledger` writes and runs the project ./ledger; "
            "`exchange` opens a trading page and runs until Ctrl-C; "
            "`exchange:run` trades under crashes, audits the log and exits.",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Run a cluster on this host until Ctrl-C. The next run with the same --dir continues it.

    The nodes listen on the loopback interface, without credentials. Kill a node to see the others take over.

    Example: sequencer dev ledger:Ledger --replicas 2 --reload
    """
    if example is not None and (machines or gateway):
        raise typer.BadParameter(
            f"name either an example or {'state machines' if machines else 'a gateway'}."
        )
    if config is not None and gateway is None:
        raise typer.BadParameter("--config needs a gateway: `sequencer dev --gateway MODULE:CLASS`.")
    if reload and not machines and example != LEDGER:
        raise typer.BadParameter("--reload needs state machines: `sequencer dev MODULE:CLASS --reload`.")
    if client_schemas and not machines:
        raise typer.BadParameter("--client-schema needs state machines: `sequencer dev MODULE:CLASS`.")
    if example == LEDGER:
        directory = directory if directory == DEFAULT_DIRECTORY else directory.absolute()
        machines, reload = [ledger_project()], True
        os.chdir(LEDGER)
        print_note(f"The project is in ./{LEDGER}. In a second terminal: cd {LEDGER} && python pay.py 250")
    elif example is not None:
        if (nodes, durability, idle, base_port) != (None, None, None, None) or not restart:
            raise typer.BadParameter(
                "examples create their own cluster, so only --dir and -o can be combined with --example."
            )
        kept = () if directory == DEFAULT_DIRECTORY else ("--dir", str(directory))
        run_example(example, ["-o", output.value, *kept])
    service = None
    if machines:
        service = DevService(
            machines=machines, replicas=replicas, reload=reload, client_schemas=client_schemas or ()
        )
    gateways = None
    if gateway is not None:
        # Import the SDK only here: it loads slowly. A wrong class or file is reported before anything starts.
        from sequencer.gateway.loader import load_gateway

        load_gateway(gateway, config)
        gateways = DevGateway(gateway=gateway, config=config)
    settings = ClusterSettings(nodes=nodes, durability=durability, idle=idle, base_port=base_port)
    with (
        _stopping() as stopping,
        contextlib.closing(EventPrinter(directory, machines or [], output)) as printer,
    ):
        run_dev(
            directory,
            settings,
            service=service,
            gateway=gateways,
            restart=restart,
            stopping=stopping,
            on_event=printer.print,
        )


@contextlib.contextmanager
def _stopping() -> Iterator[threading.Event]:
    """Convert the signals that stop a process to an event, so that the nodes are always stopped in an orderly way."""
    event = threading.Event()
    taken = (signal.SIGINT, signal.SIGTERM, *hangup_signals())
    before = [signal.signal(number, lambda *_: event.set()) for number in taken]
    try:
        yield event
    finally:
        for number, handler in zip(taken, before, strict=True):
            signal.signal(number, handler)
