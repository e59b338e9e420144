"""The console behind `sequencer.cli.output`."""

from collections.abc import Iterator

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment

from sequencer._text._printable import printable


class TextConsole(Console):
    """Escapes the control characters in any view, also in text that does not come from `make_line`."""

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterator[Segment]:
        for part in super().render(renderable, options):
            if part.control:
                yield part
            else:
                yield Segment("\n".join(map(printable, part.text.split("\n"))), part.style)
