"""Prints how far a change of a service has got: each step as text, or the last known one as JSON."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING

from sequencer.cli.output import Output, print_json, print_text

if TYPE_CHECKING:
    from sequencer.admin import EpochEnd, Switch


@contextmanager
def printing_progress[T](
    output: Output, as_json: Callable[[T], Mapping[str, object]], as_text: Callable[[T], list[str]]
) -> Iterator[Callable[[T], None]]:
    """Yield the callback for `on_progress`.

    JSON is printed once, at the end, also if the wait fails: the change is in the log by then.

    Args:
        as_text: Returns the lines for the newest step.
    """
    steps: list[T] = []

    def on_progress(step: T) -> None:
        steps.append(step)
        if output is Output.TEXT and (lines := as_text(step)):
            print_text(*lines)

    try:
        yield on_progress
    finally:
        if output is Output.JSON and steps:
            print_json(as_json(steps[-1]))


def switch_as_json(switch: Switch) -> dict[str, object]:
    """Return the JSON output of the commands that switch versions."""
    end = None if switch.end is None else switch.end.position
    facts = {"epoch": switch.epoch, "start": switch.start, "end": end, "version": switch.version}
    steps = {"is_converted": switch.is_converted, "is_answering": switch.is_answering}
    return {**switch.request.as_json(), **facts, **steps, "lost": switch.lost}


def describe_end(end: EpochEnd) -> str:
    """Return the line for the end of the previous epoch."""
    return f"The previous epoch has ended: {end.outputs} outputs in epoch {end.epoch}."
