"""`sequencer trim`: deletes the old part of the log."""

from dataclasses import asdict
from typing import Annotated

import typer

from sequencer.cli.connection import ConnectionOptions, LeaseOption
from sequencer.cli.output import Output, RefusableOption, print_json, print_text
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
        typer.Option(
            "--unchecked",
            help="Do not verify the stored log, and trim although the stored state of a service cannot be checked.",
        ),
    ] = False,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Delete the log before a position, on all nodes. Refused while a service, reader or gateway group needs it.

    Name the stores of the backup and of the replicas with --store. The command first reads that log from the backup,
    and is refused if a part is damaged or missing there. It is also refused if the stores have lost the state with
    which a version of a service has begun, because the log is then its last source besides the replicas.

    Example: sequencer trim 1073741824
    """
    done = options.admin(changes=True).trim(floor, unchecked=unchecked, take_lease=take_lease)
    if output is Output.JSON:
        print_json({"ok": True, **asdict(done), "floor": floor})
    elif done.outcome == "already_admitted":
        print_text(f"The trim floor is at position {done.facts['last']} already, so nothing has changed.")
    else:
        print_text(f"The trim floor is position {floor}. Each node deletes whole segments before it.")
