"""`sequencer stat`: prints the counters of nodes that run, or have run, on this host."""

import contextlib
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Group
from rich.table import Table

from sequencer._cluster_file import DEFAULT_DIRECTORY
from sequencer.cli.output import (
    ItemsOption,
    Output,
    make_line,
    make_table,
    print_json,
    print_table,
    print_text,
    print_updates,
)
from sequencer.cli.streams import end_with_reader
from sequencer.counters import Counters, is_counting
from sequencer.monitoring import CounterReading, read_local_counters


def stat(
    directory: Annotated[
        Path,
        typer.Argument(
            help="Data directory of a node, or a directory of `sequencer dev`.", envvar="SEQUENCER_DIR"
        ),
    ] = DEFAULT_DIRECTORY,
    watch: Annotated[bool, typer.Option("--watch", "-w", help="Repeat until Ctrl-C, with rates.")] = False,
    every_s: Annotated[
        float, typer.Option("--every", metavar="SECONDS", help="Time between updates.", min=0.05)
    ] = 1.0,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Print the counters of nodes on this host, including nodes that have exited.

    The command reads files, and connects to no cluster. For nodes on other hosts, use `sequencer top`.

    Example: sequencer stat /var/lib/sequencer --watch
    """
    readings = read_local_counters(directory)
    if not watch:
        if output is Output.JSON:
            print_json(to_json(readings))
        else:
            print_text(*headlines(readings))
            print_table(to_table(readings, None))
        return
    end_with_reader()
    updates = _updates(readings, every_s)
    # Ctrl-C ends the display, and is not an error.
    with contextlib.suppress(KeyboardInterrupt):
        if output is Output.JSON:
            for now, _ in updates:
                print_json(to_json(now))
        else:
            print_updates(
                Group(*map(make_line, headlines(now)), to_table(now, before)) for now, before in updates
            )


def _updates(
    readings: list[CounterReading], every_s: float
) -> Iterator[tuple[list[CounterReading], list[CounterReading] | None]]:
    """Return the readings of these nodes without an end, each time with the previous ones."""
    before = None
    while True:
        yield readings, before
        time.sleep(every_s)
        before, readings = readings, [new for old in readings for new in read_local_counters(old.directory)]


def to_json(readings: list[CounterReading]) -> list[dict[str, object]]:
    """Convert readings for JSON output."""
    return [
        {
            "directory": str(reading.directory),
            "pid": reading.counters.pid,
            "is_running": is_counting(reading.counters),
            "start": _time(reading.counters),
            "counters": reading.counters.values,
        }
        for reading in readings
    ]


def headlines(readings: list[CounterReading]) -> list[str]:
    """Return a line for each node that says whether it runs."""
    return [
        f"{reading.name}: process {reading.counters.pid} "
        f"{'is running' if is_counting(reading.counters) else 'has exited'}, started {_time(reading.counters)}"
        for reading in readings
    ]


def to_table(readings: list[CounterReading], before: list[CounterReading] | None) -> Table:
    """Return a table with a row for each counter. With `before`, it also contains the change per second."""
    columns = ["counter"]
    for reading in readings:
        columns += [reading.name] if before is None else [reading.name, f"{reading.name} /s"]
    names = list(dict.fromkeys(name for reading in readings for name in reading.counters.values))
    rows = []
    for name in names:
        row: list[object] = [name]
        for index, reading in enumerate(readings):
            value = reading.counters.values.get(name)
            row.append("" if value is None else value)
            if before is not None:
                rate = reading.rate_since(before[index], name)
                row.append(f"{rate:+.0f}" if rate else "")
        rows.append(row)
    return make_table(columns, rows, right=columns[1:])


def _time(counters: Counters) -> str:
    return datetime.fromtimestamp(counters.start_ns / 1e9, tz=UTC).isoformat(timespec="milliseconds")
