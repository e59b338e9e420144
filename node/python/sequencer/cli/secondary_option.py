"""`--secondary-of`, which each process at a secondary site takes."""

import signal
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer._system._stop_requests import Stopping
from sequencer.cli.backup.stores import cluster_uuid

if TYPE_CHECKING:
    from sequencer._records._secondary_status import ProgramStatus
    from sequencer.admin import Admin

SecondaryOption = Annotated[
    str | None,
    typer.Option(
        "--secondary-of",
        metavar="UUID",
        parser=cluster_uuid,
        help="Wait at a secondary site until this cluster replaces the primary with that UUID. Afterwards the option "
        "has no effect.",
        envvar="SEQUENCER_SECONDARY_OF",
    ),
]


def wait_at_secondary(
    admin: Admin,
    primary: str,
    metrics: str | None,
    *,
    stop_with_stdin: bool,
    proof: AbstractContextManager[Callable[[], ProgramStatus]] | None = None,
) -> None:
    """Return once the members of the program's cluster run. A request to stop ends the command.

    Args:
        proof: Yields the function that returns the program's status. It is entered only if there is a wait.
    """
    from sequencer._records._secondary_status import ProgramStatus
    from sequencer.admin._secondary import members_probe
    from sequencer.hosting.secondary import LOOK_S, wait_for_members

    has_members = False
    with Stopping((signal.SIGTERM, signal.SIGINT), with_stdin=stop_with_stdin) as stopping:
        probe = members_probe(admin, primary)
        if probe(LOOK_S):
            return
        with proof or nullcontext(lambda: ProgramStatus(primary=primary)) as report:
            has_members = wait_for_members(
                probe,
                report,
                is_stopping=stopping.is_set,
                metrics=metrics,
                tls=admin.connection.tls,
                has_secret=bool(admin.connection.secret),
            )
    if not has_members:
        raise typer.Exit
