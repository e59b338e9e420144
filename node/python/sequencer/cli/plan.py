"""`sequencer plan`: shows what the code of a project would do to a running system."""

import contextlib
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer._problems import Problem
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import ExitCode
from sequencer.cli.log_options import StoredOption, stored_selection
from sequencer.cli.output import Output, OutputOption, print_json, print_note, print_text
from sequencer.cli.schema import AcceptOption, counted, read_saved_catalogue
from sequencer.cli.typed_messages import read_catalogue
from sequencer.errors import FailedError, SequencerError

if TYPE_CHECKING:
    from sequencer.catalogue.changes import Change
    from sequencer.local.release_plan import Course, Plan, Program

_COLORS = {"+": "green", "-": "red", "~": "yellow"}
_LINE = 100
"""Length up to which a problem and its advice share a line."""


def plan(
    *,
    options: ConnectionOptions,
    against: Annotated[
        Path | None,
        typer.Option(
            "--against",
            metavar="FILE",
            help="JSON output of `schema list`, instead of the catalogue of a cluster.",
        ),
    ] = None,
    stored: StoredOption = False,
    deployed: Annotated[
        Path | None,
        typer.Option(
            "--deployed",
            metavar="DIRECTORY",
            help="Copy of the project as it runs today, to compare the state with.",
        ),
    ] = None,
    accepted: AcceptOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show what the project in the current directory would change, in which order, and whether it can be reverted.

    This changes nothing. With --store or --stored, it also runs the new code on the backup. The exit code is 0 only if
    each program can take over, nothing breaks, and each check had a result.

    Example: sequencer plan --against catalogue.json
    """
    # These modules load slowly, and the help does not need them.
    from sequencer.local.deployed_code import Backup
    from sequencer.local.release_plan import plan_release, stored_versions

    if stored and against is not None:
        raise typer.BadParameter("--stored and --against select two catalogues. Use only one of them.")
    if against is None:
        catalogue = read_catalogue(options, stored=stored)
    else:
        catalogue = read_saved_catalogue(against, needs_all=True)
    if not catalogue.parts:
        text = f"Nothing can be planned, because the catalogue is empty. {catalogue.why_empty()}"
        raise Problem("not_in_catalogue", text).error(FailedError)
    backup, versions = None, {}
    if stored or options.selection.settings.stores:
        from sequencer.backup import BackupStores, only_cluster

        urls, cluster = stored_selection(options)
        backup = Backup(urls, cluster or only_cluster(BackupStores(urls).stores))
        versions = stored_versions(backup)
    if against is None and not stored:
        versions |= _active_versions(options)
    # Code that prints while it is imported or replayed must not spoil the JSON.
    with contextlib.redirect_stdout(sys.stderr):
        found = plan_release(
            catalogue, versions=versions, deployed=deployed, backup=backup, accept=accepted or ()
        )
    if output is Output.JSON:
        print_json(found)
    else:
        _print_plan(found)
    if not found.ok:
        raise typer.Exit(ExitCode.FAILED)


def _active_versions(options: ConnectionOptions) -> dict[str, int]:
    """Return what the admin endpoints say. The catalogue needs only the log, so they may be out of reach."""
    try:
        return {one.name: one.version for one in options.admin().services()}
    except SequencerError as error:
        print_note(f"The cluster has not named its active versions. {error}")
        return {}


def _print_plan(found: Plan) -> None:
    for program in found.programs:
        _print_program(program)
    programs = {one.program: one for one in found.programs}
    _print_course("Order", found.release, programs, is_revert=False)
    if found.revert is not None and found.revert.problems:
        _print_problems("No revert without loss", found.revert.problems, "yellow")
    elif found.revert is not None:
        _print_course("Order of a revert", found.revert, programs, is_revert=True)
        if any(turn.waits for turn in found.revert.turns):
            print_text("  Revert each consumer only after it has passed the last message in a new form.")
        if any(turn.waits and turn.program.startswith("gateway ") for turn in found.revert.turns):
            print_text(
                "  A gateway then needs a snapshot in a store. One without a state cannot be reverted."
            )
    _print_problems(f"Cannot take over ({', '.join(found.release.stuck)})", found.release.problems, "red")
    _print_problems("Breaks", found.breaks, "red")
    _print_problems("Could not be checked", found.unchecked, "red")
    _print_problems("Notes", found.notes, "yellow")
    _print_problems("Not compared", found.skipped, None)
    added, changed = (
        sum(one.is_changed and one.is_new == is_new for one in found.programs) for is_new in (True, False)
    )
    counts = (
        (found.release.stuck, "stuck program"),
        (found.breaks, "break"),
        (found.unchecked, "open check"),
    )
    faults = ", ".join(counted(len(items), noun) for items, noun in counts if items)
    way_back = ", but a revert would not" if found.revert is not None and found.revert.problems else ""
    result = f"It passes{way_back}" if found.ok else f"It fails: {faults}"
    print_text("", f"Plan: {added} to add, {changed} to change. {result}.", color=None if found.ok else "red")


def _print_program(one: Program) -> None:
    if not one.is_changed:
        print_text(f"  {one.program}: same messages" + (", same types of state" if one.state == () else ""))
    else:
        sign = "+" if one.is_new else "~"
        versions = f": version {one.active} -> {one.version}" if one.switches else ""
        print_text(f"{sign} {one.program}{versions}", color=_COLORS[sign])
    for sign, line in (*_change_lines(one.messages, ""), *_change_lines(one.state or (), "state ")):
        print_text(f"    {line}", color=_COLORS[sign])
    for sentence in one.evidence:
        print_text(f"    {sentence}")


def _change_lines(changes: Sequence[Change], prefix: str) -> Iterator[tuple[str, str]]:
    for one in changes:
        texts = " -> ".join(text for text in (one.before, one.after) if text is not None)
        yield one.sign, f"{one.sign} {prefix}{one.name}" + (f": {texts}" if one.before != one.after else "")
        yield from ((sign, f"    {line}") for sign, line in _change_lines(one.details, ""))


def _print_course(title: str, course: Course, programs: dict[str, Program], *, is_revert: bool) -> None:
    if course.turns:
        print_text("", f"{title}:")
    for turn in course.turns:
        awaited = ", ".join(dict.fromkeys(f"{one.other} ({one.message})" for one in turn.waits))
        action = _action(programs[turn.program], is_revert=is_revert)
        print_text(f"  {turn.number}. {turn.program}{awaited and f', after {awaited}'}: {action}")
        for one in turn.accepted:
            print_text(f"     Accepted here, but the cluster needs its own consent: {one.text}.")


def _action(one: Program, *, is_revert: bool) -> str:
    """Return how a program takes over. The cluster promotes no version by itself."""
    if one.is_new:
        return "delete it" if is_revert else "start it"
    if one.version is None:
        return "replace its instances"
    if one.active is None:
        return (
            "undo its change"
            if is_revert
            else f"promote version {one.version}, unless that is active already"
        )
    if not one.switches:
        return "replace its replicas, if they reproduce the log"
    old, new = (one.version, one.active) if is_revert else (one.active, one.version)
    return f"promote version {new}" if new > old else f"roll back to version {new}"


def _print_problems(title: str, problems: Sequence[Problem], color: str | None) -> None:
    if problems:
        print_text("", f"{title}:", color=color)
    for one in problems:
        lines = one.text.splitlines()
        if len(one.render()) <= _LINE and len(lines) == 1:
            print_text(f"  {one.render()}")
        else:
            print_text(*(f"  {line}" for line in lines), *([f"    {one.advice()}"] if one.steps else ()))
