"""`sequencer bench --sweep`: its options, the source of its messages, and its report.

The functions import the SDK when they need it, because it loads slowly.
"""

import contextlib
import signal
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import msgspec
import typer

from sequencer._annotations import signature_of
from sequencer._system import _paths
from sequencer._system._stop_requests import hangup_signals
from sequencer._text._units import duration_text
from sequencer.admin import Profile
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.input_lines import join_objects, read_lines
from sequencer.cli.json_messages import parse_message
from sequencer.cli.log_options import check_range, disk_of, open_history, open_stored
from sequencer.cli.output import (
    Output,
    make_console,
    make_table,
    print_json,
    print_note,
    print_table,
    print_text,
)
from sequencer.cli.typed_messages import load_message_class
from sequencer.errors import ConfigError

if TYPE_CHECKING:
    from sequencer.capacity import Recording, SweepResult

_SOURCES = "--generate MODULE:FUNCTION, --messages FILE, --log DIRECTORY, --stored or --recorded"


def _option(flag: str, text: str, **settings: Any) -> Any:  # noqa: ANN401  # as `typer.Option`
    return typer.Option(flag, help=text, rich_help_panel="Sweep", **settings)


@dataclass(frozen=True)
class SweepOptions:
    """Options that only a sweep has."""

    machines: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[MODULE:CLASS]...",
            help="With --sweep: the state machines, or the name of a service in ./pyproject.toml. Default: its only "
            "service.",
        ),
    ] = None
    is_wanted: Annotated[
        bool, _option("--sweep", "Measure your own service with more and more messages in flight.")
    ] = False
    generate: Annotated[
        str | None,
        _option(
            "--generate",
            "Send the messages that this function yields; it takes no arguments, and may never end.",
            metavar="MODULE:FUNCTION",
        ),
    ] = None
    messages: Annotated[
        Path | None,
        _option(
            "--messages",
            "Send the JSON objects in this file, as `sequencer publish` does; needs --type.",
            metavar="FILE",
        ),
    ] = None
    message_type: Annotated[
        str | None, _option("--type", "Message class of these objects.", metavar="MODULE:CLASS")
    ] = None
    log: Annotated[
        Path | None,
        _option("--log", "Send the service's inputs in this data directory of a node.", metavar="DIRECTORY"),
    ] = None
    stored: Annotated[bool, _option("--stored", "Send the service's inputs in the object stores.")] = False
    recorded: Annotated[
        bool,
        _option(
            "--recorded", "Send the service's inputs in the log of the selected cluster, which is only read."
        ),
    ] = False
    from_position: Annotated[
        int | None,
        _option("--from", "First position to read; default: the oldest one.", metavar="POSITION", min=0),
    ] = None
    to_position: Annotated[
        int | None,
        _option("--to", "Position to stop reading at; default: end of the log.", metavar="POSITION", min=0),
    ] = None
    repeat: Annotated[
        bool,
        _option("--repeat", "Send the messages again when they run out, instead of shortening the steps."),
    ] = False
    rounds: Annotated[
        int | None,
        _option(
            "--rounds",
            "How often each step runs, each time on a new cluster.",
            metavar="COUNT",
            show_default="5",
        ),
    ] = None
    plot: Annotated[Path | None, _option("--plot", "Draw the curve into this SVG file.", metavar="FILE")] = (
        None
    )


def run_sweep(
    given: SweepOptions, options: ConnectionOptions, settings: Mapping[str, Any], output: Output
) -> None:
    """Run a sweep, and print its result. `settings` are fields of `Sweep`, or None for their defaults."""
    from sequencer.capacity import Sweep, draw_curve, sweep_service
    from sequencer.local.manifests import project_machines

    settings = {**settings, "rounds": given.rounds, "repeat": given.repeat}
    sweep = Sweep(**{name: value for name, value in settings.items() if value is not None})
    if given.plot is not None and (given.plot.suffix != ".svg" or not _paths.is_dir(given.plot.parent)):
        raise typer.BadParameter("--plot needs a file that ends in .svg, in a directory that exists.")
    machines = given.machines or []
    if len(machines) < 2 and not any(":" in one for one in machines):
        machines = project_machines(*machines)

    def show(done: int, total: int) -> None:
        if make_console(stderr=True).is_terminal:
            print_note(f"Round {done + 1} of {total}")

    with _open_source(given, options) as source, _interrupted_by_signals():
        result = sweep_service(machines, source, sweep, on_progress=show)
    if output is Output.JSON:
        print_json(result)
    else:
        print_sweep(result)
    if given.plot is not None:
        given.plot.write_text(draw_curve(result), encoding="utf-8")


@contextlib.contextmanager
def _open_source(
    given: SweepOptions, options: ConnectionOptions
) -> Iterator[Iterable[msgspec.Struct] | Recording]:
    from sequencer.capacity import Recording

    if (
        sum(
            one not in (None, False)
            for one in (given.generate, given.messages, given.log, given.stored, given.recorded)
        )
        != 1
    ):
        raise typer.BadParameter(f"a sweep needs one source of messages: {_SOURCES}.")
    if (given.messages is None) != (given.message_type is None):
        raise typer.BadParameter("--messages and --type must be used together.")
    if given.generate is None and given.messages is None:
        check_range(given.from_position, given.to_position)
        log = (
            open_stored(None, options) if given.stored else open_history(disk_of(given.log, options), options)
        )
        yield Recording(log, given.from_position, given.to_position)
    elif (
        options.given() != Profile()
        or (options.profile, given.from_position, given.to_position) != (None,) * 3
    ):
        raise typer.BadParameter(
            "a sweep starts its own cluster. The connection options, --from and --to only select a recording, for "
            "--log, --stored or --recorded."
        )
    elif given.messages is not None and given.message_type is not None:
        with given.messages.open("rb") as file:
            yield _parsed(load_message_class(given.message_type), given.messages, file.fileno())
    else:
        yield _generated(given.generate or "")


def _parsed(struct: type[msgspec.Struct], path: Path, descriptor: int) -> Iterator[msgspec.Struct]:
    name = f"the file {path}"
    for batch in join_objects(read_lines(descriptor, name=name, is_json=True), name=name):
        for number, text in batch:
            try:
                yield parse_message(struct, text)
            except typer.BadParameter as error:
                raise typer.BadParameter(f"in line {number} of {path}, {error.message}") from None


def _generated(name: str) -> Iterable[msgspec.Struct]:
    """Call the user's function. An exception in it keeps its traceback."""
    from sequencer.hosting.loading import load_module

    module, _, attribute = name.partition(":")
    function = getattr(load_module(module, path="generate"), attribute, None) if module else None
    try:
        signature_of(function).bind()  # type: ignore[arg-type]  # raises for what is not callable
    except TypeError, ValueError:
        text = f"{name!r} names no function without arguments. Write module:function."
        raise ConfigError(text, path="generate") from None
    if not isinstance(messages := function(), Iterable):  # type: ignore[misc]  # checked above
        text = f"{name} returns a {type(messages).__qualname__}. Let it yield messages."
        raise ConfigError(text, path="generate")
    return messages


@contextlib.contextmanager
def _interrupted_by_signals() -> Iterator[None]:
    """Treat the signals that stop a process like Ctrl-C, so that the scratch cluster is removed."""
    taken = (signal.SIGTERM, *hangup_signals())
    before = [signal.signal(number, signal.default_int_handler) for number in taken]
    try:
        yield
    finally:
        for number, handler in zip(taken, before, strict=True):
            signal.signal(number, handler)


def print_sweep(result: SweepResult) -> None:
    """Print the tables and the findings."""
    from sequencer.capacity._findings import mix, number

    columns = ("in flight", "per second", "p50", "p99", "replica's CPU")
    rows = [
        (
            f"{one.in_flight:,}",
            number(one.per_s),
            duration_text(one.p50_us / 1e6),
            duration_text(one.p99_us / 1e6),
            f"{min(one.cores.replica, 1):.0%}",
        )
        for one in result.points
    ]
    print_table(make_table(columns, rows, right=columns))
    if result.handlers:
        print_text("")
        headings = ("handler", "inputs", "each", "share")
        costs = [
            (one.name, f"{one.count:,}", duration_text(one.mean_us / 1e6), f"{one.share:.0%}")
            for one in result.handlers
        ]
        print_table(make_table(headings, costs, right=headings[1:]))
    print_text(
        "",
        f"Nodes: {result.nodes}, durability {result.durability}. Inputs: {mix(result.inputs)}. "
        f"Outputs: {mix(result.outputs)}.",
        *(one.text for one in result.findings),
    )
