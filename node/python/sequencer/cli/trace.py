"""`sequencer trace`: shows the causes and effects of one frame of the log, with the latency of each hop."""

from typing import Annotated

import typer

from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.log_options import LogOption, open_frames
from sequencer.cli.output import Output, OutputOption, print_json, print_table, print_text
from sequencer.cli.times import parse_within
from sequencer.cli.typed_messages import TypesOption, load_types, with_catalogue
from sequencer.errors import ConfigError
from sequencer.types import Position, service_id


def trace(
    position: Annotated[
        int,
        typer.Argument(
            metavar="POSITION",
            help="Position of the frame, as other commands print it.",
            min=0,
        ),
    ],
    options: ConnectionOptions,
    log: LogOption = None,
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
    effects: Annotated[
        int, typer.Option("--effects", metavar="COUNT", help="Limit for the number of effects.", min=1)
    ] = 1000,
    types: TypesOption = None,
    name: Annotated[
        list[str] | None,
        typer.Option(
            "--service-name",
            metavar="NAME",
            help="Name of a service to show instead of its id; may be repeated. Only needed without an admin endpoint.",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show the causes and effects of a frame as a tree, with the latency of each hop.

    A latency is the difference between two timestamps of the log: from the admission of the cause to that of its
    effect. With --log, the tree includes uncommitted frames.

    Example: sequencer trace 271072 --within 30s
    """
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer.cli.trace_view import notes, to_tree
    from sequencer.monitoring import make_trace, service_names

    known = load_types(types)
    if types and not (known and known.classes):
        raise ConfigError(f"{', '.join(types)} contains no class with @message.", path="types")
    source, known = open_frames(log, options), with_catalogue(known, options, log)
    names = (service_names(options.connection()) or {}) if log is None else {}
    names |= (known.services if known else {}) | {service_id(one): one for one in name or ()}
    found = make_trace(
        source, Position(position), known, names, within_ns=round(within * 1e9), effects_max=effects
    )
    if output is Output.JSON:
        print_json(found)
        return
    print_table(to_tree(found))
    for line in notes(found, within):
        print_text(line)
