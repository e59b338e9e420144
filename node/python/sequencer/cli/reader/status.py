"""`sequencer reader list` and `status`: print whether readers work."""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer._text._units import size_text, span_text
from sequencer.admin import ReaderHealth
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.output import Output, OutputOption, make_table, print_json, print_table, print_text
from sequencer.cli.verdict_text import unknown_lines, verdict_lines

if TYPE_CHECKING:
    from rich.table import Table

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="Name of the reader.")]
_COLUMNS = ("reader", "state", "active", "instances", "behind", "cursor", "holds")


def list_readers(options: ConnectionOptions, output: OutputOption = Output.TEXT) -> None:
    """Print each reader's state, active instance, lag, cursor and hold on the log, and what to do about problems.

    Example: sequencer reader list
    """
    readers = options.admin().readers(command_options=options.flags())
    if output is Output.JSON:
        print_json({"readers": readers})
    elif not readers:
        print_text("The cluster knows no reader. A reader appears at its first start.")
    else:
        print_table(reader_table(readers))
        print_problems(readers)


def status(name: NameArgument, options: ConnectionOptions, output: OutputOption = Output.TEXT) -> None:
    """Print the state of one reader, with the messages that it skips and its last rebuild.

    Example: sequencer reader status report
    """
    reader = options.admin().reader(name, command_options=options.flags()).status()
    if output is Output.JSON:
        print_json(reader)
        return
    found = reader.status
    print_table(reader_table([reader]))
    if found.reported_ns:
        print_text(f"Its newest report is {span_text(max(0, found.now_ns - found.reported_ns) / 1e9)} old.")
    if found.rewind:
        print_text(f"The order at position {found.rewind} has sent it back to position {found.rewind_to}.")
    if found.skips:
        print_text(f"It skips the messages at these positions: {', '.join(map(str, found.skips))}.")
    print_problems([reader])


def print_problems(readers: list[ReaderHealth]) -> None:
    """Print the verdicts on readers, and why others are unknown."""
    verdicts = (one.verdict for one in readers if one.verdict is not None)
    for line, color in (*verdict_lines(verdicts), *unknown_reader_lines(readers)):
        print_text(line, color=color or None)


def unknown_reader_lines(readers: Iterable[ReaderHealth]) -> Iterator[tuple[str, str]]:
    """Return the lines about readers that cannot be judged."""
    return unknown_lines((f"reader {one.name}", one.why_unknown) for one in readers if one.why_unknown)


def reader_table(readers: Iterable[ReaderHealth]) -> Table:
    """Return a table with one row for each reader."""
    rows = [
        (
            one.name,
            one.state.removeprefix("reader_"),
            one.status.holder_name or "none",
            one.status.instances,
            "" if one.behind_s is None else f"{one.behind_s:.1f} s",
            one.status.cursor,
            "nothing" if one.status.held_from is None else size_text(one.status.held_bytes),
        )
        for one in readers
    ]
    return make_table(_COLUMNS, rows, right=_COLUMNS[3:])
