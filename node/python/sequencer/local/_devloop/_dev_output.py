"""Selects what `sequencer dev` shows of the output of its processes."""

from collections.abc import Callable, Iterable
from typing import Final

from sequencer._text._printable import printable
from sequencer.local.events import DevEvent, ProjectNotice
from sequencer.local.processes import Process
from sequencer.node.logs import read_fields

_LINES_SHOWN: Final = 40
"""Largest number of lines of one process in one turn."""


def of_application(lines: Iterable[str]) -> list[str]:
    """Return what the application has printed or logged."""
    return [line for line in lines if str(read_fields(line).get("from")).partition(".")[0] != "sequencer"]


def show_output(report: Callable[[DevEvent], None], name: str, process: Process, lines: list[str]) -> None:
    """Report lines of a process; of a flood, only the end."""
    if len(lines) > _LINES_SHOWN:
        lines = [f"({len(lines) - _LINES_SHOWN} more lines are in {process.log})", *lines[-_LINES_SHOWN:]]
    if lines:
        report(
            ProjectNotice(kind="output", name=name, pid=process.pid, text="\n".join(map(printable, lines)))
        )
