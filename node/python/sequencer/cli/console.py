"""`sequencer console`: serves web pages that show a cluster, its messages, and past states."""

from contextlib import closing
from typing import Annotated

import typer

from sequencer._project import ServiceEntry, read_project
from sequencer._system._stop_requests import stop_event
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.option_groups import StdinOption
from sequencer.cli.output import ItemsOption, Output, print_json, print_text
from sequencer.cli.typed_messages import TypesOption, load_types
from sequencer.cli.web.server import DEFAULT_PORT, ConsoleServer


def console(
    *,
    machines: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[SERVICE=MODULE:CLASS]...",
            help="State machines for past states, in the order of each service. Default: the services in "
            "./pyproject.toml.",
            show_default=False,
        ),
    ] = None,
    options: ConnectionOptions,
    port: Annotated[
        int | None,
        typer.Option(
            "--port",
            metavar="PORT",
            help="Port on the loopback interface; 0 for any free one.",
            show_default=f"{DEFAULT_PORT} if it is free",
            min=0,
            max=65535,
        ),
    ] = None,
    types: TypesOption = None,
    stop_with_stdin: StdinOption = False,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Show the cluster in a browser, until Ctrl-C: problems, messages, their causes, past states, and releases.

    The console changes nothing. It listens on this host only, and the printed address has its token.

    Example: sequencer console --node 10.0.0.1:7401
    """
    services = _named_services(machines) if machines else {one.name: one for one in read_project().services}
    connection = options.connection()
    server = ConsoleServer(connection, services, flags=options.flags(), types=load_types(types), port=port)
    with stop_event(with_stdin=stop_with_stdin) as stopping, closing(server):
        if output is Output.JSON:
            print_json({"event": "serving", "console": server.url})
        else:
            print_text(f"The console is at {server.url}", "Ctrl-C stops it.")
        stopping.wait()


def _named_services(words: list[str]) -> dict[str, ServiceEntry]:
    found: dict[str, list[str]] = {}
    for word in words:
        name, _, machine = word.partition("=")
        if not name or ":" not in machine:
            raise typer.BadParameter(f"write {word!r} as SERVICE=MODULE:CLASS, such as ledger=bank:Ledger.")
        found.setdefault(name, []).append(machine)
    return {name: ServiceEntry(name=name, entrypoints=tuple(own)) for name, own in found.items()}
