"""`sequencer trace`: shows the causes and effects of one frame of the log, with the latency of each hop."""

import re
from pathlib import Path
from typing import Annotated

import typer

from sequencer.cli.connection import ClusterAccess
from sequencer.cli.log_options import LogStoresOption
from sequencer.cli.output import Output, OutputOption, print_json, print_table, print_text
from sequencer.cli.store_option import stores_of
from sequencer.cli.target import AdminAccess, ask_all
from sequencer.cli.typed_messages import TypesOption, load_types
from sequencer.errors import ConfigError
from sequencer.types import Position

_UNITS_S = {"ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}


def parse_within(text: str | float) -> float:
    """Read a duration such as `500ms`, `10s`, `5m`; plain numbers are seconds.

    Raises:
        typer.BadParameter: The text is not a duration.
    """
    found = re.fullmatch(r"(\d{1,12}(?:\.\d+)?)\s*(ms|s|m|h)?", str(text))
    if found is None:
        raise typer.BadParameter(f"{text!r} is not a duration. Write 500ms, 10s, 5m or 1h.")
    return float(found[1]) * _UNITS_S[found[2] or "s"]


def trace(
    position: Annotated[
        int,
        typer.Argument(
            metavar="POSITION",
            help="Position of the frame, as other commands print it.",
            min=0,
        ),
    ],
    admin: AdminAccess,
    access: ClusterAccess,
    log: Annotated[
        Path | None,
        typer.Option(
            "--log",
            metavar="DIRECTORY",
            help="Read from the data directory of a node instead of a cluster; includes uncommitted frames.",
        ),
    ] = None,
    within: Annotated[
        float,
        typer.Option(
            "--within",
            parser=parse_within,
            metavar="DURATION",
            help="Log time to search for effects: 500ms, 10s, 5m.",
            show_default="10s",
        ),
    ] = 10.0,
    effects: Annotated[int, typer.Option("--effects", help="Limit for the number of effects.", min=1)] = 1000,
    types: TypesOption = None,
    stores: LogStoresOption = None,
    name: Annotated[
        list[str] | None,
        typer.Option(
            "--name",
            help="Name of a service to show instead of its id; may be repeated. Only needed with --log.",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show the causes and effects of a frame as a tree, with the latency of each hop.

    A latency is the difference between two timestamps of the log: from the admission of the cause to that of its
    effect.
    """
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer.cli.trace_view import notes, to_tree
    from sequencer.monitoring.sources import ClusterSource
    from sequencer.monitoring.trace import make_trace
    from sequencer.replay.log_directory import LogDirectory
    from sequencer.service import service_id
    from sequencer.state_machine.message_types import MessageTypes

    known = load_types(types) or MessageTypes()
    if types and not known.classes:
        raise ConfigError(f"{', '.join(types)} contains no class with @message.", path="types")
    names = known.services | {service_id(one): one for one in name or ()}
    wanted, within_ns = Position(position), round(within * 1e9)
    if log is not None:
        found = make_trace(
            LogDirectory(log, stores_of(stores, None) or None),
            wanted,
            known,
            names,
            within_ns=within_ns,
            effects_max=effects,
        )
    else:
        if admin.node or not access.connect:
            names = _names(admin) | names
        with access.client() as client:
            found = make_trace(
                ClusterSource(client), wanted, known, names, within_ns=within_ns, effects_max=effects
            )
    if output is Output.JSON:
        print_json(found)
        return
    print_table(to_tree(found))
    for line in notes(found, within):
        print_text(line)


def _names(admin: AdminAccess) -> dict[int, str]:
    """Return the names of services by id, as reported by the reachable nodes."""
    asked = ask_all(admin.clients())
    return {
        service.id: service.name
        for one in asked
        for service in (one.status.services if one.status is not None else ())
    }
