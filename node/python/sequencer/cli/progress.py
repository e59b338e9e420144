"""Progress bars on standard error, if that is a terminal."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from sequencer.cli.output import make_console


@contextmanager
def byte_progress(**titles: str) -> Iterator[Callable[[str, int, int], None]]:
    """Show one bar for each step that has begun.

    Args:
        titles: Text of each step, by its name.

    Yields:
        A function that takes the name of a step, the bytes that are done, and all bytes.
    """
    from rich.progress import (
        BarColumn,
        DownloadColumn,
        Progress,
        TaskProgressColumn,
        TextColumn,
        TransferSpeedColumn,
    )

    console = make_console(stderr=True)
    columns = (
        TextColumn("{task.description}", markup=False),
        BarColumn(),
        TaskProgressColumn(),
        DownloadColumn(),
        TransferSpeedColumn(),
    )
    with Progress(*columns, console=console, transient=True, disable=not console.is_terminal) as progress:
        tasks = {name: progress.add_task(title, total=1, visible=False) for name, title in titles.items()}
        yield lambda name, done, total: progress.update(
            tasks[name], completed=done, total=max(1, total, done), visible=True
        )
