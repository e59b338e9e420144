"""`sequencer log export`: writes decoded messages to a Parquet file."""

from pathlib import Path
from typing import Annotated

import typer

from sequencer._problems import Problem
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.log_options import (
    FilterOptions,
    FromOption,
    LogOption,
    StoredOption,
    ToOption,
    check_range,
    disk_of,
    open_history,
    open_stored,
)
from sequencer.cli.output import Output, OutputOption, print_json, print_text
from sequencer.cli.typed_messages import TypesOption, load_types, with_catalogue
from sequencer.errors import FailedError
from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.types import Position


def export(
    file: Annotated[Path, typer.Argument(help="Parquet file to write; only an earlier export is replaced.")],
    options: ConnectionOptions,
    log: LogOption = None,
    stored: StoredOption = False,
    from_position: FromOption = None,
    to_position: ToOption = None,
    types: TypesOption = None,
    decimal_places: Annotated[
        str, typer.Option(metavar="N|text", help="Scale of the columns for Decimal, which have 38 digits.")
    ] = "18",
    classes: Annotated[
        list[str] | None,
        typer.Option(
            "--class",
            metavar="CLASS|SCHEMA",
            help="Export only this message; may be repeated. Default: those of --types, or else all.",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Write the committed messages and outputs of some classes to a Parquet file, one row each. Needs pyarrow.

    With one class, each field is a column. With several, each class is a column, and `type` names the filled one.
    The log from before a trim or a restore is read from the stores. If a row or a value would be missing,
    the command fails, and writes no file.
    A cluster of `sequencer dev` is read from the disk of its most advanced node, so it need not run.

    Example: sequencer log export booked.parquet --class Booked
    """
    check_range(from_position, to_position)
    if decimal_places != "text" and decimal_places not in map(str, range(39)):
        raise typer.BadParameter(f"--decimal-places takes 0 to 38, or `text`, not {decimal_places!r}.")
    places = None if decimal_places == "text" else int(decimal_places)
    own, disk = load_types(types), None if stored else disk_of(log, options)
    history = open_stored(log, options) if stored else open_history(disk, options)
    # With --types alone, the export has exactly those classes.
    known = own if types and not classes else with_catalogue(own, options, disk, stored=stored)
    if known is None or not known.classes:
        raise typer.BadParameter(
            "the catalogue is empty, so name a module with message classes: --types MODULE."
        )
    schemas = sorted(FilterOptions(classes=classes).filter(known).schemas) or list(known.classes)
    structs = [known.table_class(schema) for schema in schemas]
    if None in structs:
        raise typer.BadParameter(
            f"schema {schemas[structs.index(None)]} has no known class. Name it with --types."
        )
    collect_rarely()
    begin = Position(from_position or 0)
    if not (types or classes):
        # The import loads the SDK, which other commands do not need.
        from sequencer.replay.catalogues import require_known

        require_known(history, known.classes, begin, None if to_position is None else Position(to_position))
    try:
        rows = history.to_parquet(
            file, *filter(None, structs), begin=begin, until=to_position, decimal_places=places
        )
    except OSError as error:
        text = f"{file} cannot be written: {error.strerror or error}."
        raise Problem("path_unusable", text, {"path": str(file)}).error(FailedError) from error
    end = max(begin, history.committed) if to_position is None else to_position
    if output is Output.JSON:
        print_json({"file": str(file), "messages": rows, "start": begin, "end": end})
    else:
        print_text(f"Wrote {rows:,} messages to {file}, from position {begin} to {end}.")
