"""`sequencer service repair`: computes the state again from the start of a wrong epoch."""

from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer

from sequencer.cli.output import Output, RefusableOption, print_text
from sequencer.cli.service.options import AcceptOption, NameArgument, ServiceOptions, WaitOption
from sequencer.cli.service.progress import printing_progress, switch_as_json

if TYPE_CHECKING:
    from sequencer.admin import Repair
    from sequencer.verdict._values import Changes


def repair(
    *,
    name: NameArgument,
    epoch: Annotated[
        int | None,
        typer.Option(
            "--epoch",
            metavar="NUMBER",
            help="The wrong epoch; default: the newest one of another version, or else the current one.",
            min=1,
            max=2**32 - 1,
        ),
    ] = None,
    version: Annotated[
        int | None,
        typer.Option(
            "--version",
            metavar="VERSION",
            help="Version whose code is right, and answers afterwards; default: the active one.",
            min=1,
            max=2**31 - 1,
        ),
    ] = None,
    accept: AcceptOption = None,
    wait: WaitOption = 30.0,
    options: ServiceOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Compute the state again with the right code, from the start of a wrong epoch, and switch to it.

    Without --accept, this changes nothing: it shows the rows that would change, and prints the command that repairs
    them. A repair changes values, never decisions, and the outputs in the log stay as they are.

    Example: sequencer service repair ledger
    """
    with printing_progress(output, _as_json, partial(_as_text, name)) as on_progress:
        done = options.service(name).repair(
            epoch=epoch, version=version, accept=accept or (), wait_s=wait, on_progress=on_progress
        )
    if done.switch is None and output is Output.TEXT:
        print_text(f"The state of {name} is right already, so nothing has changed.")


def _as_json(found: Repair) -> dict[str, object]:
    fields: dict[str, object] = {"epoch": found.epoch, "version": found.version, "replica": found.replica}
    fields |= {"report": msgspec.to_builtins(found.report), "programs": dict(found.programs)}
    return fields | {"switch": found.switch and switch_as_json(found.switch)}


def _as_text(name: str, found: Repair) -> list[str]:
    if (switch := found.switch) is None:
        return list(_describe(name, found))
    if switch.is_answering:
        return [f"{name} answers."]
    if switch.is_converted:
        return [
            f"Version {switch.version} has the repaired state from position {switch.start} on, in epoch {switch.epoch}."
        ]
    return []


def _describe(name: str, found: Repair) -> Iterator[str]:
    if (report := found.report) is None or not report.position:
        return
    yield f"Version {found.version} has computed {name} from epoch {found.epoch} on, to position {report.position}."
    if report.decided:
        yield f"Inputs with other decisions: {report.decided}"
        yield from (f"  {one.position}: {one.text}" for one in report.decisions)
    else:
        for one in report.attributes:
            yield f"{one.name}: {one.count} {'row changes' if one.count == 1 else 'rows change'}"
            yield from _details(one)
        for one in report.outputs:
            yield f"{one.name}: {one.count} in the log {'stays' if one.count == 1 else 'stay'} with other values"
            yield from _details(one)
        yield from (f"{program}: {step}" for program, step in found.programs)
    if report.decided or report.outputs:
        yield f"Replica {found.replica} lists all of them in {report.file}."


def _details(changes: Changes) -> Iterator[str]:
    def plain(text: str) -> str:
        return text[1:-1].replace("»»", "»") or "nothing"

    for one in changes.sums if changes.rows[0].key else ():
        yield f"  sum{f' of {one.field}' * bool(one.field)}: {plain(one.before)} -> {plain(one.after)}"
    for row in changes.rows:
        yield f"  {f'{plain(row.key)}: ' * bool(row.key)}{plain(row.before)} -> {plain(row.after)}"
    if changes.count > len(changes.rows):
        yield "  ..."
