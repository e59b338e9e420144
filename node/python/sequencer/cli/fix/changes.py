"""`sequencer fix hold`, `release`, `reset` and `remove`."""

import sys
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer._problems import Problem, Step
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.fix.options import GroupOptions, NameArgument
from sequencer.cli.output import Output, RefusableOption, print_json, print_note, print_text
from sequencer.errors import FailedError, RefusedError

if TYPE_CHECKING:
    from sequencer.fix import SessionChange, SessionStatus

NamesArgument = Annotated[
    list[str] | None, typer.Argument(metavar="[NAME]...", help="Names of counterparties.")
]
AllOption = Annotated[bool, typer.Option("--all", help="All sessions of the group.")]


def hold(
    *,
    names: NamesArgument = None,
    is_all: AllOption = False,
    gateways: GroupOptions,
    options: ConnectionOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Log counterparties out, wait until they are gone, and refuse their logons until a release.

    Their reports still get numbers, and are resent later unless a reset comes first. Cancel on disconnect applies.

    Example: sequencer fix hold acme
    """
    selected = _selected(names, is_all=is_all)
    done = gateways.admin(options, changes=True).hold(selected)
    _print(done, output, "is held", "was held already")


def release(
    *,
    names: NamesArgument = None,
    is_all: AllOption = False,
    next_in: Annotated[
        int | None,
        typer.Option(
            "--next-in", metavar="NUMBER", help="MsgSeqNum of the counterparty's next message.", min=1
        ),
    ] = None,
    next_out: Annotated[
        int | None,
        typer.Option(
            "--next-out",
            metavar="NUMBER",
            help="MsgSeqNum of the gateway's next message; it can only rise.",
            min=1,
        ),
    ] = None,
    accept_repeats: Annotated[
        bool,
        typer.Option("--accept-repeats", help="Allow a lower --next-in, although orders may then run twice."),
    ] = False,
    gateways: GroupOptions,
    options: ConnectionOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Let sessions log on again after a restore or a hold. The numbers of a single held session can be corrected.

    Example: sequencer fix release acme --next-in 1201
    """
    selected = _selected(names, is_all=is_all)
    if (next_in or next_out) and len(selected or ()) != 1:
        raise typer.BadParameter("numbers belong to one session. Name exactly one.")
    try:
        done = gateways.admin(options, changes=True).release(
            selected, next_in=next_in or 0, next_out=next_out or 0, may_lower=accept_repeats
        )
    except RefusedError as error:
        if error.kind == "lowers_incoming":
            error.args = (f"{error} If that is intended, add --accept-repeats.",)
        raise
    _print(done, output, "is released", "was not held")


def reset(
    *,
    name: NameArgument,
    day: Annotated[
        int | None,
        typer.Option(
            "--day",
            metavar="POSITION",
            help="Do not ask, and reset only the day that began at this position: `day` in the JSON of `sequencer fix "
            "sessions`. So a repeated command never resets the next day.",
        ),
    ] = None,
    gateways: GroupOptions,
    options: ConnectionOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Set both numbers of an absent counterparty to 1. Reports that were not sent get new numbers.

    The counterparty must reset its own numbers too. A held session stays held.

    Example: sequencer fix reset acme
    """
    from sequencer.fix import SessionChange

    admin = gateways.admin(options, changes=True)
    status = admin.sessions(name)
    (seen,) = status.sessions
    if day is not None and day > seen.day:
        raise typer.BadParameter(f"the day of {name} began at position {seen.day}.", param_hint=["--day"])
    if day is None:
        seen.check_absent()
        _confirm_reset(seen, ("--group", gateways.group) if gateways.group else ())
    done = admin.reset(seen) if day in (None, seen.day) else SessionChange((), status)
    _print(done, output, "is reset", "was reset already")


def remove(
    *,
    name: NameArgument,
    discards_reports: Annotated[
        bool, typer.Option("--discard-reports", help="Give up the reports that it has not confirmed.")
    ] = False,
    gateways: GroupOptions,
    options: ConnectionOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """End a session that the configuration no longer has. Its messages stay, for `fix log --state` and `--stored`.

    Until then its reports get numbers, so that it can return to the file without a loss.

    Example: sequencer fix remove acme
    """
    was_there = gateways.admin(options, changes=True).remove(name, discards_reports=discards_reports)
    if output is Output.JSON:
        print_json({"ok": True, "changed": [name] if was_there else []})
    else:
        print_text(
            f"{name} is removed." if was_there else f"There is no session {name}; nothing was changed."
        )


def _selected(names: list[str] | None, *, is_all: bool) -> list[str] | None:
    if bool(names) == is_all:
        raise typer.BadParameter("give either the names of sessions, or --all.")
    return names or None


def _confirm_reset(seen: SessionStatus, group: tuple[str, ...]) -> None:
    print_note(
        f"The next numbers of {seen.name} are {seen.next_in} in and {seen.next_out} out. After a reset, no message "
        "with a lower number is resent. "
        + (
            "The reports that the gateway cannot compute are discarded, with all unsent ones."
            if seen.doubt
            else f"Unsent reports, which get new numbers: {seen.undelivered}."
        )
    )
    try:
        is_confirmed = sys.stdin is not None and typer.confirm(f"Reset {seen.name}?", err=True)
    except typer.Abort:
        # The prompt has no line break.
        print_note("")
        is_confirmed = False
    if not is_confirmed:
        text = "Nothing was changed."
        step = Step(
            "Answer with y, or run {command}.", "fix reset", (seen.name, "--day", str(seen.day), *group)
        )
        raise Problem("not_confirmed", text, {"session": seen.name}, (step,)).error(FailedError)


def _print(done: SessionChange, output: Output, changed: str, unchanged: str) -> None:
    if output is Output.JSON:
        print_json({"ok": True, "changed": done.changed, "status": done.status})
        return
    names = set(done.changed)
    for one in done.status.sessions:
        numbers = "" if one.doubt else f" Its next numbers are {one.next_in} in and {one.next_out} out."
        print_text(f"{one.name} {changed if one.name in names else unchanged}.{numbers}")
    if not done.status.sessions:
        print_text(f"The group {done.status.group} has no sessions.")
