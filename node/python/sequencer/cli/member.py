"""`sequencer member`: adds, promotes and removes members of the cluster, and gives up their claims."""

from dataclasses import asdict
from typing import Annotated
from uuid import UUID

import typer

from sequencer._problems import Step
from sequencer.cli.connection import ConnectionOptions, LeaseOption
from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import Output, RefusableOption, as_advice, print_json, print_text
from sequencer.node.config import NODE_ID_MAX

app = Commands(help="Add, promote and remove members, one at a time.", no_args_is_help=True)

IdArgument = Annotated[int, typer.Argument(help="Member id.", min=1, max=NODE_ID_MAX, show_default=False)]


@app.command(epilog=EPILOG)
def add(
    *,
    member: IdArgument,
    data: Annotated[
        UUID | None,
        typer.Option(
            "--data", metavar="UUID", help="UUID of its data, as in its configuration; default: a new one."
        ),
    ] = None,
    options: ConnectionOptions,
    take_lease: LeaseOption = False,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Add a learner with a new id. It receives the log and does not vote.

    Example: sequencer member add 4
    """
    added = options.admin(changes=True).add_member(member, data=data, take_lease=take_lease)
    if output is Output.JSON:
        print_json({"ok": True, **asdict(added)})
        return
    step = Step("After it has caught up, make it a voter with {command}.", "member promote", (str(member),))
    print_text(
        f'Node {member} is now a learner. Start it with `node = {member}` and `data = "{added.data}"`. '
        + as_advice(step, options.flags())
    )


@app.command(epilog=EPILOG)
def promote(
    member: IdArgument,
    options: ConnectionOptions,
    take_lease: LeaseOption = False,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Make a learner a voter, once it has caught up.

    Example: sequencer member promote 4
    """
    done = options.admin(changes=True).promote_member(member, take_lease=take_lease)
    if output is Output.JSON:
        print_json({"ok": True, **asdict(done), "id": member})
    else:
        print_text(f"Node {member} is now a voter.")


@app.command(epilog=EPILOG)
def remove(
    member: IdArgument,
    options: ConnectionOptions,
    take_lease: LeaseOption = False,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Remove a member. Its id can never be used again. A leader must transfer leadership first.

    Example: sequencer member remove 3
    """
    done = options.admin(changes=True).remove_member(member, take_lease=take_lease)
    if output is Output.JSON:
        print_json({"ok": True, **asdict(done), "id": member})
    else:
        print_text(f"Node {member} was removed. Stop its process.")


@app.command(epilog=EPILOG)
def give_up_claim(
    *,
    member: IdArgument,
    term: Annotated[
        int,
        typer.Option("--term", metavar="NUMBER", help="Term of the claim, as `sequencer status` shows it."),
    ],
    position: Annotated[
        int,
        typer.Option(
            "--position", metavar="POSITION", help="Position of the claim, as `sequencer status` shows it."
        ),
    ],
    options: ConnectionOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Accept that messages which a member may have acknowledged are lost, so that a leader can be elected.

    Use it only if the other members with these messages are gone for good, and no backup has them. Acknowledged
    messages between the end of the longest remaining log and the position are then lost.

    Example: sequencer member give-up-claim 2 --term 7 --position 81920
    """
    done = options.admin(changes=True).give_up_claim(member, term=term, position=position)
    if output is Output.JSON:
        print_json({"ok": True, **asdict(done), "id": member})
    else:
        print_text(
            f"Node {member} has given up its claim to the log before position {position}. Once there is a leader, "
            "replace the lost members."
        )
