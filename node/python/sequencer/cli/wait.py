"""`sequencer wait`: waits for a fact of the cluster, so that scripts need not read logs."""

import dataclasses
from collections.abc import Callable
from typing import Annotated

import typer

from sequencer._native import CLUSTER_VERSION
from sequencer.admin import Admin
from sequencer.admin._waiting import wait_for
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import print_text
from sequencer.environment import SYSTEM
from sequencer.errors import FailedError, RetryableError, UnavailableError
from sequencer.verdict.service_facts import Replica, read_replicas

app = Commands(help="Wait until the cluster or a service is ready.", no_args_is_help=True)
_Timeout = Annotated[
    float, typer.Option(metavar="SECONDS", min=0, help="Time after which the command exits with 4.")
]


@app.command(epilog=EPILOG)
def cluster(*, options: ConnectionOptions, timeout: _Timeout = 60.0) -> None:
    """Wait until the cluster has a leader, and all members have caught up with it.

    Example: sequencer wait cluster
    """
    _wait("The cluster", _cluster_lacks, options, timeout)


@app.command(epilog=EPILOG)
def service(
    name: Annotated[str, typer.Argument(metavar="SERVICE", help="Name of the service.")],
    *,
    replica: Annotated[
        int | None,
        typer.Option(metavar="NUMBER", min=0, help="Wait for this replica instead; it may be a canary."),
    ] = None,
    options: ConnectionOptions,
    timeout: _Timeout = 60.0,
) -> None:
    """Wait until a replica of the active version has caught up, and answers.

    Example: sequencer wait service ledger
    """
    what = f"Service {name}" if replica is None else f"Replica {replica} of {name}"
    _wait(what, lambda admin: _service_lacks(admin, name, replica), options, timeout)


def _wait(what: str, lacks: Callable[[Admin], str], options: ConnectionOptions, timeout_s: float) -> None:
    """Wait until `lacks` returns no sentence."""
    why = ""

    def is_ready() -> bool:
        nonlocal why
        try:
            # `sequencer dev` may not have written its directory yet, so each attempt selects the cluster again.
            why = lacks(dataclasses.replace(options).admin())
        except (FailedError, RetryableError) as error:
            why = str(error)
        return not why

    if not wait_for(is_ready, clock=SYSTEM.clock, timeout_s=timeout_s):
        raise UnavailableError(f"{what} is not ready after {timeout_s:g} s. {why}", retry_after_s=1.0)
    print_text(f"{what} is ready.")


def _cluster_lacks(admin: Admin) -> str:
    leader = admin.leader(wait_s=0)
    current = {one.node for one in admin.status().statuses if one.is_caught_up and one.leader == leader.node}
    if missing := sorted({one.id for one in leader.members} - current):
        return f"These members have not caught up: {', '.join(map(str, missing))}."
    # A service that starts earlier would miss the guarantees of the newest cluster version.
    if admin.connection.directory is not None and leader.cluster_version < CLUSTER_VERSION:
        return f"`sequencer dev` has not finalized cluster version {CLUSTER_VERSION}."
    return ""


def _service_lacks(admin: Admin, name: str, number: int | None) -> str:
    routes = admin.service(name)._routes
    routes.require("Waiting for a service")
    found = [
        one
        for one in read_replicas(routes.view())
        if (one.is_active if number is None else one.number == number)
    ]
    if any(map(_is_ready, found)):
        return ""
    return " ".join(map(_describe, found)) or "No such replica is connected; see its log."


def _is_ready(replica: Replica) -> bool:
    if (report := replica.report) is None or replica.is_stale:
        return False
    if report.is_ready is None:
        return report.mode in ("running", "standby") and report.lag_bytes == 0
    return report.is_ready


def _describe(replica: Replica) -> str:
    if (report := replica.report) is None or replica.is_stale:
        return f"Replica {replica.number} sends no reports."
    why = (
        report.problem or report.waits_for or f"its mode is {report.mode}, {report.lag_bytes:,} bytes behind"
    )
    return f"Replica {replica.number}: {why.rstrip('.')}."
