"""`sequencer log`: reads the log in a node's data directory from its disk."""

import itertools
import sys
from collections import deque
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer
from rich.progress import BarColumn, DownloadColumn, Progress, TaskProgressColumn, TransferSpeedColumn

from sequencer._native import Frame
from sequencer.cli.exits import EPILOG
from sequencer.cli.frames import HEADLINE, learn_names, print_frames
from sequencer.cli.log_export import export
from sequencer.cli.log_options import FromOption, LogStoresOption
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import Output, OutputOption, make_console, print_json, print_note, print_text
from sequencer.cli.store_option import stores_of
from sequencer.cli.streams import end_with_reader
from sequencer.cli.typed_messages import TypesOption, load_types
from sequencer.errors import FailedError
from sequencer.replay.log_directory import Health, LogDirectory, Verdict
from sequencer.types import Position

app = Commands(
    help="Read the log in a node's data directory, including uncommitted frames. The node may be running.",
    no_args_is_help=True,
)

NOTE = "Read from one node's disk: other nodes may have more frames, and the last ones may be uncommitted."

DirectoryArgument = Annotated[
    Path, typer.Argument(metavar="DIRECTORY", help="Data directory of a node, such as .sequencer/node-1.")
]


@app.command(epilog=EPILOG)
def tail(
    directory: DirectoryArgument,
    from_position: FromOption = None,
    count: Annotated[int, typer.Option("--count", "-n", help="Number of frames.", min=1)] = 10,
    types: TypesOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Print the last frames on the disk."""
    log = LogDirectory(directory)
    lowest = Position(from_position) if from_position is not None else log.start
    # Read backwards, one segment at a time, because the log may be large and only its end is needed.
    last: list[Frame] = []
    verdict: Verdict | None = None
    for index in reversed(range(len(log.segments))):
        segment = log.segments[index]
        end = log.segments[index + 1].base if verdict is not None else None
        walk = log.walk_segment(segment)
        frames: deque[Frame] = deque(maxlen=count - len(last))
        for read in walk:
            frames.extend(frame for frame in read if frame.at >= lowest and (end is None or frame.at < end))
            if end is not None and walk.position >= end:
                break
        if verdict is None:
            verdict = log.judge(walk, segment.base)
        elif end is not None and walk.position < end:
            raise FailedError(
                f"The log in {directory} is damaged at {walk.position}: {walk.stop or 'a segment is missing'}."
            )
        last = [*frames, *last]
        if len(last) == count or segment.base <= lowest:
            break
    _begin(output)
    print_frames(last, output, load_types(types))
    if len(last) < count and (from_position or 0) < log.start:
        print_note(
            f"This disk begins at {log.start}. `sequencer log dump` reads earlier frames from the stores."
        )
    if verdict is not None:
        log.check(verdict)


@app.command(epilog=EPILOG)
def dump(
    directory: DirectoryArgument,
    from_position: FromOption = None,
    count: Annotated[
        int | None, typer.Option("--count", "-n", help="Stop after this many frames.", min=1)
    ] = None,
    types: TypesOption = None,
    stores: LogStoresOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Print the log from a position, or from its start.

    The log from before a trim or a restore is read from the stores. If they lack it, the command fails.
    """
    log = LogDirectory(directory, stores_of(stores, None) or None)
    left, known = count, load_types(types)
    end_with_reader()
    _begin(output)
    for frames in log.frames_from(Position(from_position or 0)):
        shown = frames[:left]
        learn_names(shown, known)
        print_frames(shown, output, known)
        if left is not None:
            left -= len(shown)
            if not left:
                return


@app.command(epilog=EPILOG)
def verify(
    directory: DirectoryArgument,
    from_position: FromOption = None,
    stores: LogStoresOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Check every frame, from the segment that contains the position, or from the start of the log.

    The log from before a trim or a restore is read from the stores. Without a store and without --from, the command
    checks only the disk, and says so. The exit code is 0 if every acknowledged frame is intact, and 1 otherwise.
    """
    log = LogDirectory(directory, stores_of(stores, None) or None)
    begin = Position(from_position or 0)
    if from_position is None and log.start > 0 and not log.earlier.stores:
        begin = log.start
        print_note(
            f"The log before {begin} is not on this disk, and was not checked. Name its store with --store."
        )
    stored = sum(map(len, log.stored_frames(begin)))
    walk = log.walk_from_segment(begin)
    start = walk.position
    bases = {segment.base: segment.term_before for segment in log.segments}
    wrong: str | None = None
    console = make_console(stderr=True)
    columns = (BarColumn(), TaskProgressColumn(), DownloadColumn(), TransferSpeedColumn())
    with Progress(*columns, console=console, transient=True, disable=not console.is_terminal) as progress:
        bar = progress.add_task("", total=max(1, log.watermark.intent - start))
        # The header of each segment must match the frames before it.
        for _ in itertools.chain([None], log.skip_valid(walk), walk):
            if walk.position in bases and bases[walk.position] != walk.term:
                wrong = f"the header of the segment at {walk.position} is damaged, or does not match the previous frame"
                break
            progress.update(bar, completed=walk.position - start)
    verdict = log.judge(walk, start)
    if wrong is not None:
        verdict = Verdict(Health.DAMAGED, start, walk.position, walk.frames, log.watermark, wrong)
    if verdict.health is Health.CLEAN and verdict.end < begin:
        raise FailedError(f"The log in {directory} ends at {verdict.end}, before {begin}.")
    _tell(directory, log, replace(verdict, start=min(begin, start), frames=stored + verdict.frames), output)
    log.check(verdict)


app.command(epilog=EPILOG)(export)


def _begin(output: Output) -> None:
    if output is Output.TEXT:
        print_note(NOTE)
        if sys.stdout.isatty():
            sys.stdout.write(f"{HEADLINE}\n")


def _tell(directory: Path, log: LogDirectory, verdict: Verdict, output: Output) -> None:
    known = verdict.watermark
    segments = sum(
        verdict.start <= segment.base < max(verdict.end, verdict.start + 1) for segment in log.segments
    )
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
