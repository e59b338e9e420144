"""`sequencer wait`: waits for a fact of the cluster, so that scripts need not read logs."""

import dataclasses
from collections.abc import Callable
from functools import partial
from typing import Annotated

import typer

from sequencer._native import CLUSTER_VERSION
from sequencer.admin import Admin
from sequencer.admin._readiness import ServiceWait, nodes_behind
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._service_routes import ServiceRoutes
from sequencer.admin._waiting import wait_for
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import print_text
from sequencer.environment import SYSTEM
from sequencer.errors import ConfigError, FailedError, RetryableError, UnavailableError
from sequencer.performance.values import OK, VerdictKind
from sequencer.types import FrameKind, service_id

app = Commands(help="Wait until the cluster, a service, a reader or a backup is ready.", no_args_is_help=True)
_MESSAGES = (FrameKind.MESSAGE, FrameKind.OUTPUT)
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
    wait = ServiceWait(replica, SYSTEM.clock.monotonic)

    def lacks(admin: Admin) -> str:
        routes = ServiceRoutes(ServiceLog(admin, name, service_id(name)))
        routes.require("Waiting for a service")
        return wait.lacks(routes.view)

    _wait(what, lacks, options, timeout)


@app.command(epilog=EPILOG)
def reader(
    name: Annotated[str, typer.Argument(metavar="READER", help="Name of the reader.")],
    *,
    stopped: Annotated[
        bool, typer.Option("--stopped", help="Wait until it has stopped at a message instead.")
    ] = False,
    options: ConnectionOptions,
    timeout: _Timeout = 60.0,
) -> None:
    """Wait until a reader has an active instance, and reports neither a problem nor a lag.

    Example: sequencer wait reader receipts
    """

    def lacks(admin: Admin) -> str:
        health = admin.reader(name).status()
        if health.state == (VerdictKind.READER_STOPPED if stopped else OK):
            return ""
        return (
            health.verdict.text if health.verdict else health.why_unknown or f"Its state is {health.state}."
        )

    _wait(f"Reader {name}", lacks, options, timeout, state="stopped" if stopped else "ready")


@app.command(epilog=EPILOG)
def backup(*, options: ConnectionOptions, timeout: _Timeout = 60.0) -> None:
    """Wait until the running cluster can be restored from each store, with all messages up to now.

    Example: sequencer wait backup
    """
    # Each look lists the stores.
    _wait("The backup", partial(_backup_lacks, ends={}), options, timeout, every_s=1.0)


def _wait(
    what: str,
    lacks: Callable[[Admin], str],
    options: ConnectionOptions,
    timeout_s: float,
    *,
    state: str = "ready",
    every_s: float = 0.1,
) -> None:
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

    if not wait_for(is_ready, clock=SYSTEM.clock, timeout_s=timeout_s, every_s=every_s):
        raise UnavailableError(f"{what} is not {state} after {timeout_s:g} s. {why}", retry_after_s=1.0)
    print_text(f"{what} is {state}.")


def _backup_lacks(admin: Admin, ends: dict[str, int]) -> str:
    """`ends` keeps the commit position of each cluster at the first look."""
    # The libraries of the stores load slowly, and the other commands do not need them.
    from sequencer.backup import log_archives, summarize
    from sequencer.object_store import ObjectStore

    if not admin.connection.stores:
        raise ConfigError("No object store is given: use --store.", path="store")
    leader = admin.leader(wait_s=0)
    end = ends.setdefault(uuid := str(leader.cluster), leader.positions.commit)
    # A directory need not exist yet: the archiver creates it.
    for store in map(ObjectStore, admin.connection.stores):
        archive = next((one for one in log_archives(store) if one.cluster == uuid), None)
        if archive is None:
            return f"{store.location} has no log of this cluster. Check that its archiver runs."
        summary = summarize(archive)
        if not summary.ranges or summary.end < summary.log_end:
            return f"The log in {store.location} cannot be restored to its end. {summary.obstacle}".rstrip()
        if summary.log_end < end:
            # The archiver lets ticks and reports wait for up to a minute.
            first = admin.log.find(summary.log_end, lambda one: one.kind in _MESSAGES or one.end >= end)
            if first.kind in _MESSAGES:
                return f"{store.location} lacks the messages from position {first.at} on. Check that its archiver runs."
    return ""


def _cluster_lacks(admin: Admin) -> str:
    status = admin.status()
    # Without a leader, this raises an error that says why.
    leader = status.leader or admin.leader(wait_s=0)
    if missing := nodes_behind(status, (one.id for one in leader.members)):
        return f"These members have not caught up: {', '.join(map(str, missing))}."
    # A service that starts earlier would miss the guarantees of the newest cluster version.
    if admin.connection.directory is not None and leader.cluster_version < CLUSTER_VERSION:
        return f"`sequencer dev` has not finalized cluster version {CLUSTER_VERSION}."
    return ""
