"""`sequencer trim`: deletes the old part of the log."""

from dataclasses import asdict
from typing import Annotated

import typer

from sequencer._problems import Problem, Step
from sequencer.cli.connection import ConnectionOptions, LeaseOption
from sequencer.cli.output import Output, RefusableOption, print_json, print_note, print_text
from sequencer.errors import FailedError
from sequencer.monitoring.doctor import Verdict, check_bases_for_trim
from sequencer.node.admin_bodies import EXACT_MAX


def trim(
    floor: Annotated[
        int,
        typer.Argument(help="First position to keep.", min=0, max=EXACT_MAX, show_default=False),
    ],
    options: ConnectionOptions,
    take_lease: LeaseOption = False,
    unchecked: Annotated[
        bool,
        typer.Option("--unchecked", help="Trim although the stored state of a service cannot be checked."),
    ] = False,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Delete the log before a position, on all nodes. Refused while a service, reader or gateway group needs it.

    If a version of a service has begun with a state that lies in a store, name that store with --store. The command is
    refused if the state is lost there, because the log is then its last source besides the replicas.

    Example: sequencer trim 1073741824
    """
    admin = options.admin(changes=True)
    for found in check_bases_for_trim(admin, floor, command_options=options.flags()):
        if found.verdict is Verdict.FAILED:
            text, steps = f"The log is not trimmed. {found.text}", found.steps or (Step(found.advice),)
            raise Problem(found.code, text, {"floor": floor}, steps).error(FailedError)
        if not unchecked:
            text = f"The log is not trimmed. {found.text} If that state is lost, only the log can restore the service."
            step = Step("Name the stores of its replicas with --store, or accept the risk with --unchecked.")
            raise Problem(found.code, text, {"floor": floor}, (step,)).error(FailedError)
        print_note(found.text)
    done = admin.trim(floor, take_lease=take_lease)
    if output is Output.JSON:
        print_json({"ok": True, **asdict(done), "floor": floor})
    elif done.outcome == "already_admitted":
        print_text(f"The trim floor is at position {done.facts['last']} already, so nothing has changed.")
    else:
        print_text(f"The trim floor is position {floor}. Each node deletes whole segments before it.")
