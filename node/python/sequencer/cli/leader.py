"""`sequencer leader`: transfers leadership."""

from dataclasses import asdict
from typing import Annotated

import typer

from sequencer.cli.connection import ConnectionOptions, LeaseOption
from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import Output, RefusableOption, print_json, print_text

app = Commands(help="Change the leader.", no_args_is_help=True)


@app.command(epilog=EPILOG)
def transfer(
    *,
    member: Annotated[
        int | None,
        typer.Argument(
            metavar="[MEMBER]", help="Id of the new leader; default: the voter with the longest log."
        ),
    ] = None,
    options: ConnectionOptions,
    take_lease: LeaseOption = False,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Transfer leadership, and wait until the new leader accepts messages.

    Example: sequencer leader transfer 2
    """
    done = options.admin(changes=True).transfer_leadership(member, take_lease=take_lease)
    if output is Output.JSON:
        print_json({"ok": True, **asdict(done)})
    elif done.leader == done.previous:
        print_text(f"Node {done.leader} is already the leader.")
    else:
        print_text(
            f"Node {done.leader} is the leader in term {done.term}. The previous leader was node {done.previous}."
        )
