"""`sequencer leader`: transfers leadership."""

import time
from typing import Annotated

import typer

from sequencer.admin.endpoint import AdminClient
from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import Output, OutputOption, print_json, print_text
from sequencer.cli.target import (
    AdminAccess,
    LeaseOption,
    ask_all,
    change,
    find_leader,
    leader_of,
)
from sequencer.errors import FailedError

TRANSFER_WAIT_S = 10.0
LOOK_EVERY_S = 0.02

app = Commands(help="Change the leader.", no_args_is_help=True)


@app.command(epilog=EPILOG)
def transfer(
    *,
    to: Annotated[
        int | None,
        typer.Option("--to", help="Id of the new leader; default: the voter with the longest log."),
    ] = None,
    admin: AdminAccess,
    take_lease: LeaseOption = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Transfer leadership, and wait until the new leader accepts messages."""
    clients = admin.clients()
    before = find_leader(clients).status
    assert before is not None  # noqa: S101  # a leader always has a status
    if to == before.node:
        raise FailedError(f"Node {to} is already the leader.")
    change(clients, "POST", "/v1/leader/transfer", {"to": to}, take_lease=take_lease, output=output)
    leader, term = wait_for_leader(clients, after_term=before.term)
    if output is Output.JSON:
        print_json({"ok": True, "leader": leader, "term": term, "previous": before.node})
    else:
        print_text(f"Node {leader} is the leader in term {term}. The previous leader was node {before.node}.")
    if leader == before.node or (to is not None and leader != to):
        raise FailedError(
            f"Node {leader} became the leader instead. See the logs of the nodes, and try again."
        )


def wait_for_leader(clients: list[AdminClient], *, after_term: int) -> tuple[int, int]:
    """Wait for a leader of a later term and return its id and term.

    Raises:
        FailedError: No new leader was elected within ten seconds.
    """
    deadline = time.monotonic() + TRANSFER_WAIT_S
    while time.monotonic() < deadline:
        found = leader_of(ask_all(clients))
        if found is not None and found.status is not None and found.status.term > after_term:
            return found.status.node, found.status.term
        time.sleep(LOOK_EVERY_S)
    raise FailedError(
        f"No new leader was elected within {TRANSFER_WAIT_S:.0f} s, so the old one continues. Try again."
    )
