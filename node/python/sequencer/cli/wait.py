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
    float, typer.Option(metavar="SECONDS", min=2, help="Time after which the command exits with 4.")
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
    """Wait until enough replicas of the active version have caught up, so that the service answers.

    Example: sequencer wait service ledger
    """
    what = f"Service {name}" if replica is None else f"Replica {replica} of {name}"
    _wait(what, _ServiceWait(name, replica).lacks, options, timeout)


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


class _ServiceWait:
    """Judges a service only by reports that have arrived since the first look, and cover the log up to then."""

    def __init__(self, name: str, number: int | None) -> None:
        self._name, self._number = name, number
        self._first: tuple[float, int] | None = None
        """Time of the first look, and the end of the log then."""

    def lacks(self, admin: Admin) -> str:
        routes = admin.service(self._name)._routes
        routes.require("Waiting for a service")
        asked_s, view = SYSTEM.clock.monotonic(), routes.view()
        since_s, end = self._first = self._first or (SYSTEM.clock.monotonic(), view.commit)
        found = [
            _replica_lacks(one, age_s_max=asked_s - since_s, end=end)
            for one in read_replicas(view)
            if (one.is_active if self._number is None else one.number == self._number)
        ]
        needed = max(view.agree, 1) if self._number is None else 1
        if found.count("") >= needed:
            return ""
        few = [f"Connected replicas: {len(found)} of {needed}; see their logs."] * (len(found) < needed)
        return " ".join([*few, *filter(None, found)])


def _replica_lacks(replica: Replica, *, age_s_max: float, end: int) -> str:
    if (report := replica.report) is None or replica.is_stale or replica.age_s > age_s_max:
        return f"Replica {replica.number} sends no reports."
    is_ready = report.mode in ("running", "standby") if report.is_ready is None else report.is_ready
    if is_ready and report.position >= end:
        return ""
    if not (replica.is_active or report.problem or report.waits_for) and report.position >= end:
        return (
            f"Replica {replica.number} does not compare messages; `sequencer service canary status` says why."
        )
    behind = max(report.lag_bytes, end - report.position)
    why = report.problem or report.waits_for or f"its mode is {report.mode}, {behind:,} bytes behind"
    return f"Replica {replica.number}: {why.rstrip('.')}."
