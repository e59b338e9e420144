"""`sequencer fix sessions`: shows the sessions of the active gateway."""

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer._problems import Step
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.fix.options import GroupOptions
from sequencer.cli.output import (
    Output,
    RefusableOption,
    as_advice,
    make_table,
    print_json,
    print_table,
    print_text,
)

if TYPE_CHECKING:
    from sequencer.fix import GatewayStatus, SessionStatus

_NUMBERS = ("NEXT IN", "NEXT OUT", "UNSENT", "MAPPING")


def sessions(
    *,
    names: Annotated[
        list[str] | None, typer.Argument(metavar="[NAME]...", help="Names of counterparties; default: all.")
    ] = None,
    gateways: GroupOptions,
    options: ConnectionOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Show the state and the numbers of each session, and why its last connection was refused or has ended.

    The active gateway answers. Without one, the command fails.

    Example: sequencer fix sessions acme
    """
    status = gateways.admin(options).sessions(*names or ())
    if output is Output.JSON:
        print_json(status)
        return
    print_text(f"Gateway {status.gateway} of the group {status.group} is active.")
    if status.sessions:
        columns = ("NAME", "ACCOUNT", "STATE", "ADDRESS", *_NUMBERS, "PERIOD ENDS")
        print_table(make_table(columns, map(_row, status.sessions), right=_NUMBERS))
    else:
        print_text("It has no sessions.")
    if remarks := list(_remarks(status, gateways.flags(options))):
        print_text("", *remarks)


def _row(one: SessionStatus) -> tuple[object, ...]:
    states = {
        "in doubt": one.doubt,
        "held": one.held_by,
        "logged on": one.is_logged_on,
        "logging on": one.address,
        "not configured": not one.is_configured,
        "closed": not one.is_open,
        "absent": True,
    }
    state = next(word for word, applies in states.items() if applies)
    next_out, unsent = "?" if one.doubt else one.next_out, one.unsent if one.address else "-"
    ends = _time(one.ends_ns) if one.ends_ns else "-"
    return one.name, one.account, state, one.address or "-", one.next_in, next_out, unsent, one.mapping, ends


def _remarks(status: GatewayStatus, flags: str) -> Iterator[str]:
    if status.config_trouble:
        yield f"The gateway keeps its earlier configuration. {status.config_trouble}"
    for name, why in status.ignored.items():
        yield f"{name}: The terms in the file are not in force: {why}."
    for one in status.sessions:
        name, release = one.name, as_advice(Step("{command}", "fix release", (one.name,)), flags)
        if one.doubt:
            yield f"{name}: This gateway cannot serve the session: {one.doubt}."
        if one.held_by == "restore":
            yield f"{name}: The cluster was restored. When the books of both sides agree, run {release}."
        elif one.held_by == "gateway":
            yield (
                f"{name}: It seems not to have reset its numbers: {one.held_for}. It can log on once it has. Or run "
                f"{release}, with its next number as --next-in, and the one that it expects as --next-out if that is "
                f"above {one.next_out}."
            )
        elif one.held_by:
            yield f"{name}: An administrator holds it. To let it log on, run {release}."
        if one.discarded:
            step = Step("{command} shows those of the day before.", "fix log", (name, "--previous-day"))
            yield (f"{name}: Up to {one.discarded} old reports were never sent. {as_advice(step, flags)}")
        if not one.is_configured:
            step = Step("Add it there, or run {command}.", "fix remove", (name,))
            yield (f"{name}: This gateway's file lacks it. {as_advice(step, flags)}")
        if one.unavailable:
            yield f"{name}: A resend can fail: {one.unavailable}. See docs/guides/fix-operate.md#a-lost-disk."
        elif one.resends_from > 1:
            yield f"{name}: The messages below number {one.resends_from} are being checked or rebuilt."
        if one.last_event:
            yield f"{name}: {_time(one.last_event_ns)} {one.last_event}"
    if any(one.doubt or one.unavailable for one in status.sessions):
        yield f"A warm gateway may not have this trouble. To let it take over, stop gateway {status.gateway}."
    if status.last_stranger:
        yield f"Of no counterparty: {_time(status.last_stranger_ns)} {status.last_stranger}"


def _time(time_ns: int) -> str:
    return datetime.fromtimestamp(time_ns // 10**9, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
