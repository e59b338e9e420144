"""Selects what `sequencer dev` shows of the output of its processes."""

import re
from collections.abc import Callable, Iterable
from typing import Final

from sequencer._text._printable import printable
from sequencer.local.events import DevEvent, ProjectNotice
from sequencer.local.processes import Process

_LOGGER: Final = re.compile(r'(?:time=.*? from=|\{"time".*?"from": ?")([^ ."]*)')
"""Finds the package of a record's logger, in both formats of the log."""
_LINES_SHOWN: Final = 40
"""Largest number of lines of one process in one turn."""


def of_application(lines: Iterable[str]) -> list[str]:
    """Return what the application has printed or logged."""
    return [line for line in lines if (found := _LOGGER.match(line)) is None or found[1] != "sequencer"]


def show_output(report: Callable[[DevEvent], None], name: str, process: Process, lines: list[str]) -> None:
    """Report lines of a process; of a flood, only the end."""
    if len(lines) > _LINES_SHOWN:
        lines = [f"({len(lines) - _LINES_SHOWN} more lines are in {process.log})", *lines[-_LINES_SHOWN:]]
    if lines:
        report(
            ProjectNotice(kind="output", name=name, pid=process.pid, text="\n".join(map(printable, lines)))
        )
