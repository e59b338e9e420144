"""`sequencer log`: reads the log of a cluster, or that on the disk of a node."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Annotated

import typer

from sequencer._native import Frame
from sequencer._problems import Step
from sequencer.admin._selection import check_stores
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import EPILOG
from sequencer.cli.frames import print_frames, print_headline, print_selected
from sequencer.cli.log_export import export
from sequencer.cli.log_options import (
    CountOption,
    FilterOptions,
    FromOption,
    LogOption,
    ToOption,
    check_range,
    disk_of,
    open_frames,
)
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import (
    ItemsOption,
    Output,
    OutputOption,
    as_advice,
    print_json,
    print_note,
    print_text,
)
from sequencer.cli.progress import byte_progress
from sequencer.cli.streams import end_with_reader
from sequencer.cli.typed_messages import TypesOption, load_types, with_catalogue
from sequencer.replay.log_directory import LogCheck, LogDirectory
from sequencer.types import Position

app = Commands(
    help="Read the committed log of a cluster, or the log on a node's disk with its uncommitted frames.",
    no_args_is_help=True,
)

NOTE = "Read from one node's disk: other nodes may have more frames, and the last ones may be uncommitted."


@app.command(epilog=EPILOG)
def tail(
    options: ConnectionOptions,
    log: LogOption = None,
    from_position: FromOption = None,
    count: Annotated[
        int, typer.Option("--count", "-n", metavar="COUNT", help="Number of frames.", min=1)
    ] = 10,
    types: TypesOption = None,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Print the last frames of the log.

    A cluster of `sequencer dev` is read from the disk of its most advanced node, so it need not run.

    Example: sequencer log tail --node 10.0.0.1:7401 --count 20
    """
    disk = disk_of(log, options)
    source, known = open_frames(disk, options), with_catalogue(load_types(types), options, disk)
    for frames in source.last_frames(count, lowest=from_position or 0):
        _print_source(disk, output)
        print_headline(output)
        print_frames(frames, output, known)
        if len(frames) < count and (from_position or 0) < source.start:
            step = Step("{command} reads earlier frames from the stores.", "log dump")
            print_note(f"This {'disk' if disk else 'log'} begins at {source.start}. {as_advice(step)}")


@app.command(epilog=EPILOG)
def dump(
    options: ConnectionOptions,
    filters: FilterOptions,
    log: LogOption = None,
    from_position: FromOption = None,
    to_position: ToOption = None,
    count: CountOption = None,
    types: TypesOption = None,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Print the log from a position, or from its start.

    The log from before a trim or a restore is read from the stores. If they lack it, the command fails.
    A cluster of `sequencer dev` is read from the disk of its most advanced node, so it need not run.

    Example: sequencer log dump --from 81504 --to 90000
    """
    check_range(from_position, to_position)
    filters.check_start(from_position)
    disk = disk_of(log, options)
    source, known = open_frames(disk, options), with_catalogue(load_types(types), options, disk)
    wanted = filters.filter(known)
    end_with_reader()
    _print_source(disk, output)
    batches = source.frames_from(
        source._position_before(wanted.since_ns) if wanted.since_ns else Position(from_position or 0)
    )
    print_selected(
        batches if to_position is None else _up_to(batches, to_position), wanted, count, output, known
    )


@app.command(epilog=EPILOG)
def verify(
    directory: Annotated[
        Path, typer.Argument(metavar="DIRECTORY", help="Data directory of a node, such as .sequencer/node-1.")
    ],
    from_position: FromOption = None,
    stores: Annotated[
        list[str] | None,
        typer.Option(
            "--store",
            metavar="URL",
            help="Object store with the log from before a trim or a restore; may be repeated.",
            envvar="SEQUENCER_STORE",
            show_default="for a cluster of `sequencer dev`, its stores",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Check every frame on a disk of this host, from the segment that contains the position, or from the start.

    The command checks the files of one node, and connects to no cluster: run it where those files are.
    The log from before a trim or a restore is read from the stores. Without a store and without --from, the command
    checks only the disk, and says so. The exit code is 0 if every acknowledged frame is intact, and 1 otherwise.

    Example: sequencer log verify /var/lib/sequencer
    """
    check_stores(tuple(stores or ()))
    log = LogDirectory(directory, stores or None)
    begin = Position(from_position or 0)
    if from_position is None and log.start > 0 and not log.earlier.stores:
        begin = log.start
        print_note(
            f"The log before {begin} is not on this disk, and was not checked. Name its store with --store."
        )
    with byte_progress(disk="verifying") as show:
        verdict = log.verify(begin, lambda done, whole: show("disk", done, whole))
    _print_verdict(directory, log, verdict, output)
    log.check(verdict)


app.command(epilog=EPILOG)(export)


def _up_to(batches: Iterable[list[Frame]], end: int) -> Iterator[list[Frame]]:
    """Return the frames that begin before a position."""
    for frames in batches:
        yield [frame for frame in frames if frame.at < end]
        if frames[-1].end >= end:
            return


def _print_source(disk: Path | None, output: Output) -> None:
    if disk is not None and output is Output.TEXT:
        print_note(NOTE)


def _print_verdict(directory: Path, log: LogDirectory, verdict: LogCheck, output: Output) -> None:
    known = verdict.watermark
    segments = log.segments_of(verdict)
    if output is Output.JSON:
        facts = {
            "directory": str(directory),
            "health": verdict.health,
            "start": verdict.start,
            "end": verdict.end,
            "frames": verdict.frames,
            "segments": segments,
            "synced": known.synced,
            "intent": known.intent,
            "committed": known.committed,
            "reason": verdict.reason or None,
        }
        print_json(facts)
        return
    print_text(NOTE)
    files = "1 segment" if segments == 1 else f"{segments} segments"
    if verdict.start < log.start:
        files = f"the stores and in {files}"
    print_text(
        f"{verdict.frames} frames from position {verdict.start} to {verdict.end} in {files} are valid. The log is "
        f"committed at least up to {known.committed}."
    )
