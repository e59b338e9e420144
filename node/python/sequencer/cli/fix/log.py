"""`sequencer fix log`: prints the messages of a session."""

import contextlib
import re
from collections import deque
from collections.abc import Iterable, Iterator
from datetime import datetime
from enum import StrEnum
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Literal

import typer

from sequencer._problems import Problem
from sequencer._text._printable import printable
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.fix.options import GroupOptions, NameArgument
from sequencer.cli.output import ItemsOption, Output, print_json, print_note
from sequencer.errors import FailedError, RefusedError

if TYPE_CHECKING:
    from sequencer.fix import LoggedMessage, MessageFilter

_LAST = 100
_FIX_TIME = re.compile(r"(\d{4})(\d\d)(\d\d)-(\d\d:[\d:.]+)")


class Direction(StrEnum):
    """Sender of a message."""

    IN = "in"
    """The counterparty."""
    OUT = "out"
    """The gateway."""


def log(
    *,
    name: NameArgument,
    direction: Annotated[
        Direction | None,
        typer.Option(
            "--direction", help="Only the counterparty's messages (`in`), or the gateway's (`out`)."
        ),
    ] = None,
    first: Annotated[
        int | None, typer.Option("--from-number", metavar="NUMBER", help="Lowest MsgSeqNum.")
    ] = None,
    end: Annotated[
        int | None, typer.Option("--to-number", metavar="NUMBER", help="Highest MsgSeqNum.")
    ] = None,
    since: Annotated[
        str | None,
        typer.Option(
            "--from-time",
            metavar="TIME",
            help="Earliest time in the log, such as 2026-05-31T14:30:00Z, or 20260531-14:30:00 in UTC as in FIX.",
        ),
    ] = None,
    until: Annotated[str | None, typer.Option("--to-time", metavar="TIME", help="Time to stop at.")] = None,
    types: Annotated[
        list[str] | None,
        typer.Option(
            "--msg-type", metavar="MSGTYPE", help="Only this MsgType, such as D or 8; may be repeated."
        ),
    ] = None,
    text: Annotated[
        str,
        typer.Option(
            "--text", metavar="TEXT", help="Only messages with this text, such as a ClOrdID or '|11=a-17|'."
        ),
    ] = "",
    previous: Annotated[
        bool, typer.Option("--previous-day", help="Read the day before the last reset.")
    ] = False,
    last: Annotated[
        int | None,
        typer.Option(
            "--last",
            metavar="COUNT",
            help="Only the newest ones.",
            min=1,
            show_default=f"{_LAST}; all with --state or --stored",
        ),
    ] = None,
    state: Annotated[
        Path | None,
        typer.Option(
            "--state",
            metavar="DIRECTORY",
            help="Read the files of a gateway on this host, instead of asking the active one. It need not run.",
        ),
    ] = None,
    stored: Annotated[
        bool,
        typer.Option(
            "--stored",
            help="Read what the gateways of --group have copied to the stores. With --cluster, no node need run.",
        ),
    ] = False,
    gateways: GroupOptions,
    options: ConnectionOptions,
    output: ItemsOption = Output.TEXT,
) -> None:
    """Print the messages of a session in both directions, oldest first, with | for SOH and without passwords.

    It reads those since the last reset, and with a time all that the gateway keeps.
    An outgoing message is shown once, when it gets its number, also if the counterparty is absent.
    It fails if messages may be missing.

    Example: sequencer fix log acme --text order-17
    """
    from sequencer.fix import MessageFilter, read_day

    if stored and (state is not None or not gateways.group):
        raise typer.BadParameter("--stored needs --group, and excludes --state.")
    if first is not None and end is not None and first > end:
        raise typer.BadParameter(f"--from-number {first} lies after --to-number {end}.")
    for one in types or ():
        if not re.fullmatch(r"U[0-9A-Z]\w*|[0-9A-Za-z]{1,4}", one):
            raise typer.BadParameter(
                f"{one!r} is no MsgType. Give the value of tag 35, such as D or 8.", param_hint=["--msg-type"]
            )
    way: Literal["in", "out"] | None = (
        None if direction is None else "in" if direction is Direction.IN else "out"
    )
    wanted = MessageFilter(
        direction=way,
        first=first,
        last=end,
        since_ns=_time_ns(since, "--from-time"),
        until_ns=_time_ns(until, "--to-time"),
        types=tuple(types or ()),
        text=text,
    )
    messages: Iterable[LoggedMessage]
    gaps: list[str] = []
    if state is not None or stored:
        messages = (
            _read_stored(options, gateways.group, name, wanted, previous=previous)
            if state is None
            else read_day(state, name, wanted, previous=previous)
        )
        messages = _noting_gaps(messages, gaps)
        messages = messages if last is None else deque(messages, last)
    else:
        try:
            found = gateways.admin(options).log(name, wanted, last=last or _LAST, previous=previous)
            messages = _noting_gaps(found, gaps)
        except RefusedError as error:
            # Unlike other streams, this one has the refusal as a line.
            if output is Output.JSON:
                print_json(error.body)
            raise
    count = 0
    for count, message in enumerate(messages, 1):  # noqa: B007  # used behind the loop
        print_json(message) if output is Output.JSON else typer.echo(_line(message))
    if gaps:
        text = f"The export is incomplete: {gaps[0]}"
        raise Problem("export_incomplete", text, {"gaps": len(gaps)}).error(FailedError)
    if (state is not None or stored) and not (previous or until):
        print_note("This ends where the files end. A gateway may have later messages.")
    if not count:
        print_note(f"No message of that {'time' if since or until else 'day'} matches.")
    elif state is None and not stored and last is None and count == _LAST:
        print_note(f"These are the newest {_LAST}. For more, use --last or --state.")


def _noting_gaps(messages: Iterable[LoggedMessage], gaps: list[str]) -> Iterator[LoggedMessage]:
    for one in messages:
        if not one.time_ns:
            gaps.append(one.text)
        yield one


def _read_stored(
    options: ConnectionOptions, group: str, name: str, wanted: MessageFilter, *, previous: bool
) -> Iterable[LoggedMessage]:
    from sequencer.fix._history import read_stored

    cluster = options.cluster or options.admin().resolved().cluster
    return read_stored(options.stores(), cluster, group, name, wanted, previous=previous)


def _line(message: LoggedMessage) -> str:
    # The SDK loads slowly, and other commands do not need it.
    from sequencer.state_machine.log_time import to_datetime

    time = to_datetime(message.time_ns)
    when = time.strftime("%Y-%m-%dT%H:%M:%S.%fZ") if message.time_ns else "-"
    text = message.text
    # Text in Latin-1 is hardly ever valid UTF-8.
    with contextlib.suppress(UnicodeError):
        text = text.encode("latin-1").decode()
    # A bar within a value must not pass for the end of a field.
    text = printable(text.replace("|", "\\u007c").replace("\x01", "|"))
    return f"{when} {message.direction:3} {text}"


def _time_ns(text: str | None, flag: str) -> int | None:
    if text is None:
        return None
    fix = _FIX_TIME.fullmatch(text)
    try:
        time = datetime.fromisoformat(text if fix is None else fix.expand(r"\1-\2-\3T\4Z"))
    except ValueError:
        raise typer.BadParameter(
            f"{text!r} is no time. Write it like 2026-05-31T14:30:00Z.", param_hint=[flag]
        ) from None
    if time.tzinfo is None:
        raise typer.BadParameter(
            f"{text!r} has no time zone. For UTC, write {time.isoformat()}Z.", param_hint=[flag]
        )
    from sequencer.state_machine.log_time import to_ns

    return min(max(0, to_ns(time)), 2**63 - 1)
