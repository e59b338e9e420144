"""`sequencer subscribe`: prints the committed log, frame by frame."""

import sys
from typing import Annotated

import typer

from sequencer.cli.connection import ClusterAccess
from sequencer.cli.frame_filter import HEARTBEAT, FrameFilter, Kind
from sequencer.cli.frames import HEADLINE, learn_names, print_frames
from sequencer.cli.output import Output, OutputOption
from sequencer.cli.streams import end_with_reader
from sequencer.cli.typed_messages import TypesOption, load_types


def subscribe(
    access: ClusterAccess,
    from_position: Annotated[
        int | None,
        typer.Option(
            "--from",
            metavar="POSITION",
            help="Position of the first frame.",
            show_default="0",
            min=0,
        ),
    ] = None,
    from_end: Annotated[
        bool, typer.Option("--from-end", help="Start at the end of the log: print new frames only.")
    ] = False,
    count: Annotated[
        int | None, typer.Option("--count", "-n", help="Stop after this many frames.", min=1)
    ] = None,
    follow: Annotated[
        bool,
        typer.Option(
            "--follow/--no-follow", help="Wait for new frames at the end of the log, or stop there."
        ),
    ] = True,
    kind: Annotated[
        list[Kind] | None,
        typer.Option(
            "--kind",
            metavar="KIND",
            help="Print only frames of this kind, such as `message`; may be repeated. The heartbeats of gateways count "
            f"as `{HEARTBEAT}`.",
        ),
    ] = None,
    classes: Annotated[
        list[str] | None,
        typer.Option(
            "--class",
            metavar="CLASS|SCHEMA",
            help="Print only messages of this class of --types, or with this schema id; may be repeated.",
        ),
    ] = None,
    services: Annotated[
        list[str] | None,
        typer.Option("--service", metavar="NAME", help="Print only frames of this service; may be repeated."),
    ] = None,
    types: TypesOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Print the committed log, in order and without gaps, until Ctrl-C.

    Printed frames never change, even if nodes fail later.
    """
    if from_end and from_position is not None:
        raise typer.BadParameter("--from and --from-end cannot be combined.")
    start = None if from_end else from_position or 0
    left, known = count, load_types(types)
    wanted = FrameFilter(kind or (), classes or (), services or (), known)
    end_with_reader()
    if output is Output.TEXT and sys.stdout.isatty():
        sys.stdout.write(f"{HEADLINE}\n")
    try:
        with (
            access.client() as client,
            client.subscribe_batches(start, live=follow) as batches,
        ):
            for batch in batches:
                learn_names(frames := batch.frames(), known)
                frames = list(filter(wanted.matches, frames))[:left]
                print_frames(frames, output, known)
                if left is not None:
                    left -= len(frames)
                    if not left:
                        break
    except KeyboardInterrupt:
        # Ctrl-C is the normal end of this command.
        return
