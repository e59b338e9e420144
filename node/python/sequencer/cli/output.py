"""Output of commands: JSON for programs, tables and sentences for people.

Invariant: text stays text. These functions escape control characters and interpret no markup, so a name or a message
cannot control the terminal or forge a line. Commands write for people only through this module.

Only the functions for views import `rich`, which takes a tenth of the start-up time of a command.
"""

import shlex
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Protocol

import msgspec
import typer

from sequencer._problems import Spelling, Step, as_sentences, in_shell
from sequencer._text._printable import printable, printable_lines

if TYPE_CHECKING:
    from rich.console import Console, RenderableType
    from rich.table import Table
    from rich.text import Text

_WIDE = 10_000
"""Width of the output without a terminal, at which no line is wrapped."""


class Platform(Protocol):
    """Adapts advice to the users of another program than `sequencer`."""

    def adapt(self, text: str) -> str:
        """Adapt the commands in a text for people. This must be idempotent."""

    def by_code(self) -> Mapping[str, tuple[Step, ...]]:
        """Return the steps that replace those of the findings with these codes."""

    def by_step(self) -> Mapping[Step, str]:
        """Return the sentences that replace single steps of findings."""

    def spell(self, step: Step) -> str:
        """Return the command of a step, in quotes."""

    def remedy(self, step: Step) -> str:
        """Return a step that repairs a service as one line, which ends with its command."""


_platform: Platform | None = None
_held: ContextVar[list[bytes] | None] = ContextVar("held", default=None)


class Output(StrEnum):
    """Output format of a command."""

    TEXT = "text"
    """For people."""
    JSON = "json"
    """For programs: one JSON value, or one line for each event."""


OutputOption = Annotated[
    Output, typer.Option("--output", "-o", help="`text` for people, `json` for programs.", show_default=True)
]
"""The option of a command whose JSON is one object, which is printed when the command ends."""
RefusableOption = Annotated[OutputOption, "refusable"]
"""The same for a command that prints a refusal of the cluster as its object."""
ItemsOption = Annotated[OutputOption, "items"]
"""The option of a command whose JSON may be a list or a stream of lines, to which a failure adds nothing."""


def advise_for(platform: Platform) -> None:
    """Adapt all further advice to another program."""
    global _platform  # set once by the program
    _platform = platform


def current_platform() -> Platform | None:
    """Return the program to which advice is adapted; None in a shell."""
    return _platform


def spelling(flags: str) -> Spelling:
    """Return how the users of this program type a step; in a shell, `flags` select their cluster."""
    return in_shell(flags) if _platform is None else _platform.spell


def as_advice(step: Step, flags: str = "") -> str:
    """Return a step as a sentence for the users of this program. `flags` follow its arguments."""
    return as_sentences(
        [msgspec.structs.replace(step, arguments=(*step.arguments, *shlex.split(flags)))], spelling("")
    )


def adapt_advice(text: str) -> str:
    """Adapt the commands in a text. Any line may quote a node, a replica or a reader, whose advice arrives as text."""
    return text if _platform is None else _platform.adapt(text)


def print_json(value: object, *, stderr: bool = False) -> None:
    """Print one line of JSON, in UTF-8 regardless of the terminal's encoding."""
    line = msgspec.json.encode(value)
    if stderr or (held := _held.get()) is None:
        typer.echo(printable(line.decode()).encode(), err=stderr)
    else:
        held.append(line)


@contextmanager
def holding_json(*, is_held: bool) -> Iterator[list[bytes]]:
    """Hold back the lines of `print_json` until the block ends, if `is_held`. The caller may edit them."""
    held: list[bytes] = []
    token = _held.set(held if is_held else None)
    try:
        yield held
    finally:
        _held.reset(token)
        for line in held:
            print_json(msgspec.Raw(line))


def print_text(*lines: str, color: str | None = None) -> None:
    """Print each argument as one line. A line end within an argument is escaped."""
    text = "\n".join(printable(adapt_advice(line)) for line in lines)
    typer.echo(text if color is None else typer.style(text, fg=color))


def print_note(text: str) -> None:
    """Print an error or a remark on standard error. Its further lines are indented."""
    sys.stderr.write(f"{printable_lines(adapt_advice(text))}\n")


def make_line(text: str, style: str = "") -> Text:
    """Return one line of a view."""
    from rich.text import Text

    return Text(printable(adapt_advice(text)), style=style)


def make_table(
    columns: Sequence[str], rows: Iterable[Sequence[object]], *, right: Sequence[str] = ()
) -> Table:
    """Return a table. The columns named in `right` contain numbers and are right-aligned."""
    from rich.table import Table

    table = Table(box=None, pad_edge=False, header_style="bold")
    for column in columns:
        table.add_column(make_line(column), justify="right" if column in right else "left", overflow="fold")
    for row in rows:
        table.add_row(*(make_line(str(cell)) for cell in row))
    return table


def print_table(view: RenderableType) -> None:
    """Print a table, or another view."""
    make_console().print(view)


def print_updates(views: Iterable[RenderableType]) -> None:
    """Show each view in place of the one before. Without a terminal, print one below the other."""
    from rich.live import Live

    console = make_console()
    if not console.is_terminal:
        for view in views:
            console.print(view, "")
        return
    with Live(console=console, auto_refresh=False, vertical_overflow="visible") as live:
        for view in views:
            live.update(view, refresh=True)


def make_console(*, stderr: bool = False) -> Console:
    """Return a console for views and progress bars. Without a terminal, its lines are not wrapped."""
    from sequencer.cli._console import TextConsole

    console = TextConsole(stderr=stderr, markup=False, emoji=False, highlight=False)
    if not console.is_terminal:
        console.width = _WIDE
    return console
