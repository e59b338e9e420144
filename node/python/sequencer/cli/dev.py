"""`sequencer dev`: runs a whole cluster on this host, with one process for each node."""

import contextlib
import os
from pathlib import Path
from typing import Annotated

import typer

from sequencer._cluster_file import DEFAULT_DIRECTORY
from sequencer._problems import Problem, Step
from sequencer._project import (
    listed_entry,
    read_project,
)
from sequencer._system._stop_requests import stop_event
from sequencer.cli.dev_events import EventPrinter
from sequencer.cli.failures import usage_error
from sequencer.cli.output import ItemsOption, Output, print_note
from sequencer.local import ClusterSettings, DevGateway, DevProject, DevService, run_dev
from sequencer.local.examples import LEDGER, PROJECTS, example_project, run_example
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
            metavar="[MODULE:CLASS|NAME]...",
            help="State machines to run as one service. Default: everything that ./pyproject.toml lists.",
        ),
    ] = None,
    replicas: Annotated[
        int | None,
        typer.Option(
            "--replicas",
            metavar="COUNT",
            help="Number of processes for each service, and for each gateway and reader of the project.",
            show_default="1; with MODULE:CLASS, 2",
            min=1,
            max=9,
        ),
    ] = None,
    reload: Annotated[
        bool,
        typer.Option(
            "--reload",
            help="After each change of a service, show which answers would differ, and promote it. Restart changed "
            "gateways, readers and programs, and follow edits of the project's list.",
        ),
    ] = False,
    with_project: Annotated[
        bool,
        typer.Option("--project/--no-project", help="Run what ./pyproject.toml lists, or only the nodes."),
    ] = True,
    client_schemas: Annotated[
        list[int] | None,
        typer.Option(
            "--client-schema",
            metavar="SCHEMA",
            help="Schema id of a message that clients send; may be repeated.",
            show_default="the handled messages that no state machine in the project emits",
        ),
    ] = None,
    gateway: Annotated[
        str | None,
        typer.Option(
            "--gateway",
            metavar="MODULE:CLASS|NAME",
            help="Gateway class to run as an active and a warm gateway, which share their port.",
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
            help="Run an example on a cluster of its own: `ledger` and `payments` write a project and run it; "
            "`exchange` opens a trading page and runs until Ctrl-C; "
            "`exchange:run` trades under crashes, audits the log and exits.",
        ),
    ] = None,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Run a cluster on this host until Ctrl-C. The next run with the same --dir continues it.

    In a project, it also runs the services, gateways, readers and programs that pyproject.toml lists, and shows their
    messages. The nodes listen on the loopback interface, without credentials. Kill a node to see the others take over.

    Example: sequencer dev --reload
    """
    if example is not None and (machines or gateway):
        raise typer.BadParameter(
            f"name either an example or {'state machines' if machines else 'a gateway'}."
        )
    if config is not None and gateway is None:
        step = Step("{command}.", "dev", ("--gateway", "MODULE:CLASS"))
        raise usage_error(Problem("usage", "--config needs a gateway:", steps=(step,)))
    if client_schemas and not machines:
        step = Step("{command}.", "dev", ("MODULE:CLASS",))
        raise usage_error(Problem("usage", "--client-schema needs state machines:", steps=(step,)))
    if example is not None and example in PROJECTS:
        directory = directory if directory == DEFAULT_DIRECTORY else directory.absolute()
        print_note(example_project(example))
        os.chdir(example)
        reload = True
        # The project of an earlier release has no list.
        if example == LEDGER and not read_project().entries:
            machines = ["ledger:Ledger"]
    elif example is not None:
        if (nodes, durability, idle, base_port) != (None, None, None, None) or not restart:
            raise typer.BadParameter(
                "examples create their own cluster, so only --dir and -o can be combined with --example."
            )
        kept = () if directory == DEFAULT_DIRECTORY else ("--dir", str(directory))
        run_example(example, ["-o", output.value, *kept])
    project = service = None
    if with_project and not machines and gateway is None and read_project().entries:
        project = DevProject(replicas=replicas or 1, reload=reload)
    elif reload and not machines:
        raise typer.BadParameter(
            "--reload needs state machines: list them in pyproject.toml, or name them as MODULE:CLASS."
        )
    if machines:
        service = DevService(
            machines=machines, replicas=replicas or 2, reload=reload, client_schemas=client_schemas or ()
        )
    gateways = None
    if gateway is not None:
        # Import the SDK only here: it loads slowly. A wrong class or file is reported before anything starts.
        from sequencer.gateway.loader import load_gateway

        if (entry := listed_entry(gateway, "gateway")) is None:
            load_gateway(gateway, config)
        else:
            load_gateway(entry.entrypoint, config or entry.config_source)
        gateways = DevGateway(gateway=gateway, config=config)
    settings = ClusterSettings(nodes=nodes, durability=durability, idle=idle, base_port=base_port)
    with (
        stop_event() as stopping,
        contextlib.closing(EventPrinter(directory, output, is_listed=project is not None)) as printer,
    ):
        run_dev(
            directory,
            settings,
            project=project,
            service=service,
            gateway=gateways,
            restart=restart,
            stopping=stopping,
            on_event=printer.print,
        )
