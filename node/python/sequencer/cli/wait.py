"""`sequencer wait`: waits for a fact of the cluster, so that scripts need not read logs."""

import dataclasses
from collections.abc import Callable
from functools import partial
from typing import Annotated

import typer

from sequencer._native import CLUSTER_VERSION
from sequencer._problems import Problem, Step, problem_of
from sequencer.admin import Admin
from sequencer.admin._readiness import ServiceWait, nodes_behind, not_ready
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._service_routes import ServiceRoutes
from sequencer.admin._waiting import wait_for
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands
from sequencer.cli.output import Output, OutputOption, print_json, print_note, print_text
from sequencer.environment import SYSTEM
from sequencer.errors import ConfigError, FailedError, RetryableError, UnavailableError
from sequencer.node.status import MemberRole
from sequencer.performance.values import OK, VerdictKind
from sequencer.types import FrameKind, service_id

app = Commands(help="Wait until the cluster, a service, a reader or a backup is ready.", no_args_is_help=True)
_MESSAGES = (FrameKind.MESSAGE, FrameKind.OUTPUT)
_CHECK_ARCHIVER = Step("Check that its archiver runs.")
_Timeout = Annotated[
    float, typer.Option(metavar="SECONDS", min=2, help="Time after which the command exits with 4.")
]


@app.command(epilog=EPILOG)
def cluster(
    *, options: ConnectionOptions, timeout: _Timeout = 60.0, output: OutputOption = Output.TEXT
) -> None:
    """Wait until the cluster has a leader, and all voters have caught up with it.

    Example: sequencer wait cluster
    """
    _wait("The cluster", _cluster_lacks, options, output, timeout)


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
    output: OutputOption = Output.TEXT,
) -> None:
    """Wait until enough replicas of the active version have caught up, so that the service answers.

    Example: sequencer wait service ledger
    """
    what = f"Service {name}" if replica is None else f"Replica {replica} of {name}"
    wait = ServiceWait(replica, SYSTEM.clock.monotonic)

    def lacks(admin: Admin) -> Problem | None:
        routes = ServiceRoutes(ServiceLog(admin, name, service_id(name)))
        routes.require("Waiting for a service")
        return wait.lacks(routes.view)

    _wait(what, lacks, options, output, timeout)


@app.command(epilog=EPILOG)
def reader(
    name: Annotated[str, typer.Argument(metavar="READER", help="Name of the reader.")],
    *,
    stopped: Annotated[
        bool, typer.Option("--stopped", help="Wait until it has stopped at a message instead.")
    ] = False,
    options: ConnectionOptions,
    timeout: _Timeout = 60.0,
    output: OutputOption = Output.TEXT,
) -> None:
    """Wait until a reader has an active instance, and reports neither a problem nor a lag.

    Example: sequencer wait reader receipts
    """

    def lacks(admin: Admin) -> Problem | None:
        health = admin.reader(name).status()
        if health.state == (VerdictKind.READER_STOPPED if stopped else OK):
            return None
        if stopped and health.problem and health.status.state == "stopped":
            # Its next instance may have corrected code.
            return health.problem.within("A stop counts only while the instance runs. ")
        return health.problem or not_ready(health.why_unknown or f"Its state is {health.state}.")

    _wait(f"Reader {name}", lacks, options, output, timeout, state="stopped" if stopped else "ready")


@app.command(epilog=EPILOG)
def backup(
    *, options: ConnectionOptions, timeout: _Timeout = 60.0, output: OutputOption = Output.TEXT
) -> None:
    """Wait until the running cluster can be restored from each store, with all messages up to now.

    Example: sequencer wait backup
    """
    # Each look lists the stores.
    _wait("The backup", partial(_backup_lacks, ends={}), options, output, timeout, every_s=1.0)


def _wait(
    what: str,
    lacks: Callable[[Admin], Problem | None],
    options: ConnectionOptions,
    output: Output,
    timeout_s: float,
    *,
    state: str = "ready",
    every_s: float = 0.1,
) -> None:
    """Wait until `lacks` returns no problem."""
    why: Problem | None = None

    def is_ready() -> bool:
        nonlocal why
        try:
            # `sequencer dev` may not have written its directory yet, so each attempt selects the cluster again.
            why = lacks(dataclasses.replace(options).admin())
        except (FailedError, RetryableError) as error:
            why = problem_of(error)
        return why is None

    wait_for(is_ready, clock=SYSTEM.clock, timeout_s=timeout_s, every_s=every_s)
    if why is not None:
        problem = why.within(f"{what} is not {state} after {timeout_s:g} s. ")
        raise problem.error(UnavailableError, retry_after_s=1.0)
    if output is Output.JSON:
        print_json({"ok": True, "state": state})
    else:
        print_text(f"{what} is {state}.")


def _backup_lacks(admin: Admin, ends: dict[str, int]) -> Problem | None:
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
            return not_ready(f"{store.location} has no log of this cluster.", _CHECK_ARCHIVER)
        summary = summarize(archive)
        if not summary.ranges or summary.end < summary.log_end:
            return not_ready(
                f"The log in {store.location} cannot be restored to its end. {summary.obstacle}".rstrip()
            )
        if summary.log_end < end:
            # The archiver lets ticks and reports wait for up to a minute.
            first = admin.log.find(summary.log_end, lambda one: one.kind in _MESSAGES or one.end >= end)
            if first.kind in _MESSAGES:
                text = f"{store.location} lacks the messages from position {first.at} on."
                return not_ready(text, _CHECK_ARCHIVER)
    return None


def _cluster_lacks(admin: Admin) -> Problem | None:
    status = admin.status()
    # Without a leader, this raises an error that says why.
    leader = status.leader or admin.leader(wait_s=0)
    if missing := nodes_behind(status, (one.id for one in leader.members if one.role is MemberRole.VOTER)):
        return not_ready(f"These members have not caught up: {', '.join(map(str, missing))}.")
    # A service that starts earlier would miss the guarantees of the newest cluster version.
    if admin.connection.directory is not None and leader.cluster_version < CLUSTER_VERSION:
        return not_ready(f"`sequencer dev` has not finalized cluster version {CLUSTER_VERSION}.")
    # Scripts start the archiver only after this command, so it must not wait for the end of a fence.
    if leader.retention.fence is not None:
        print_note(leader.retention.fenced().text)
    return None
