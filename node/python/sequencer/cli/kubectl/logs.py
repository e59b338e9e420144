"""`kubectl sequencer logs`: shows the logs of all pods of a cluster together."""

import contextlib
import re
from typing import Annotated

import typer

from sequencer.cli.kubectl.options import ClusterArgument, KubectlOptions
from sequencer.cli.output import print_note, print_text
from sequencer.cli.streams import end_with_reader
from sequencer.kubernetes import LogLine, read_logs
from sequencer.node.logs import LogLevel

_COLORS = {LogLevel.WARNING: "yellow", LogLevel.ERROR: "red"}
_DURATION = re.compile(r"(\d+(h|m|s))+")


def logs(
    name: ClusterArgument = None,
    *,
    place: KubectlOptions,
    service: Annotated[
        list[str] | None,
        typer.Option("--service", metavar="NAME", help="Only this service or gateway; may be repeated."),
    ] = None,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Continue with new lines until Ctrl-C.")
    ] = False,
    since: Annotated[
        str,
        typer.Option("--since", metavar="DURATION", help="Age of the oldest line, such as 30s, 10m or 2h."),
    ] = "10m",
    level: Annotated[
        LogLevel, typer.Option("--level", help="Least level of the lines.", case_sensitive=False)
    ] = LogLevel.DEBUG,
) -> None:
    """Show the logs of members, services and gateways together, in order of time.

    Example: kubectl sequencer logs --service risk --level warning --follow
    """
    if _DURATION.fullmatch(since) is None:
        raise typer.BadParameter(f"--since {since} is not a duration. Write 30s, 10m or 2h.")
    end_with_reader()
    # Ctrl-C ends the display, and is not an error.
    with contextlib.suppress(KeyboardInterrupt):
        pods, lines = read_logs(
            place.kubectl(),
            name,
            services=service or (),
            since=since,
            follow=follow,
            on_error=print_note,
        )
        width = max(map(len, pods), default=0)
        with contextlib.closing(lines):
            is_empty = True
            for line in lines:
                if line.has_level(level):
                    _print(line, width)
                    is_empty = False
        if is_empty:
            print_note(f"There are no such lines in the last {since}. Use a longer --since.")


def _print(line: LogLine, width: int) -> None:
    color = None if line.level is None else _COLORS.get(line.level)
    print_text(*line.format(width).split("\n"), color=color)
