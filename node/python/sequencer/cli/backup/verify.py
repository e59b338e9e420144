"""`sequencer backup status` and `verify`: find out what can be restored."""

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Annotated

import msgspec
import typer

from sequencer.cli.backup.snapshots import ServiceNameArgument, snapshot_record
from sequencer.cli.backup.stores import (
    IgnoreOption,
    OldClusterOption,
    given_cluster,
    open_stores,
    require_log,
    stored_cluster,
)
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.output import (
    Output,
    OutputOption,
    make_table,
    print_json,
    print_note,
    print_table,
    print_text,
)
from sequencer.cli.progress import byte_progress
from sequencer.errors import FailedError

if TYPE_CHECKING:
    from sequencer.backup import Summary, Verification


def status(options: ConnectionOptions, output: OutputOption = Output.TEXT) -> None:
    """Show the positions and times to which each stored cluster can be restored.

    This relies on the listing of each store, so it is fast; `verify` also reads what is listed. --cluster selects one
    of the stored clusters.

    Example: sequencer backup status --store s3://backups/main
    """
    cluster, stores = given_cluster(options), open_stores(options)
    expected = None if cluster else stored_cluster(options)
    found = stores.status(cluster)
    if output is Output.JSON:
        print_json(found)
    elif found:
        _print_summaries(found)
    else:
        raise FailedError(f"No log{'' if cluster is None else ' of this cluster'} in {stores}.")
    require_log(stores, expected, ((one.store, one.cluster) for one in found))


def _print_summaries(found: "list[Summary]") -> None:
    for one in found:
        print_text(f"Cluster {one.cluster} in {one.store}:")
        if one.restored_from is not None:
            print_text(f"  restored from {one.restored_from} at position {one.restored_at}")
        if len(one.ranges) != 1 or one.end < one.log_end:
            print_text(
                f"  stored log: {', '.join(f'{start} to {end}' for start, end in one.stored) or 'none'}"
            )
        if not one.ranges or one.end < one.log_end:
            print_text(
                f"  cannot be restored to its end at {one.log_end}: `sequencer backup verify` says why"
            )
        for points in one.ranges:
            print_text(f"  can be restored to {points}")


def verify(
    options: ConnectionOptions,
    name: ServiceNameArgument = None,
    ignored: IgnoreOption = None,
    old_cluster: OldClusterOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Read all snapshots and the whole log, and check that each cluster can be restored from each store.

    With NAME, only the snapshots of this service are read. --cluster selects one of the stored clusters.

    Example: sequencer backup verify --store s3://backups/main
    """
    selected, stores = stored_cluster(options, old_cluster), open_stores(options)
    # The stores of a profile also contain the clusters that its own was restored from, and a restore needs those.
    cluster = selected if name else given_cluster(options, old_cluster)
    with byte_progress(snapshots="verifying snapshots", log="verifying the log") as show:
        found = stores.verify(
            name,
            cluster=cluster,
            ignored=ignored or (),
            on_snapshots=partial(show, "snapshots"),
            on_log=partial(show, "log"),
        )
    if output is Output.JSON:
        for copy in found.snapshots:
            print_json(snapshot_record(copy) | {"is_intact": copy.error is None, "error": copy.error})
        for log in found.logs:
            print_json(msgspec.to_builtins(log) | {"is_intact": log.error is None})
    else:
        _print_checks(found)
    if not found.is_intact:
        raise FailedError(_failures(found, name, cluster))
    if name is None:
        require_log(stores, selected, ((one.store, one.cluster) for one in found.logs))
    if output is Output.TEXT:
        rest = f"Restorable logs: {len(found.logs)}." if name is None else "The log was not checked."
        print_text(f"Intact snapshots: {len(found.snapshots)}. {rest}")


def _print_checks(found: "Verification") -> None:
    for copy in found.snapshots:
        if copy.error is not None:
            print_text(copy.error)
        elif copy.snapshot is not None:
            print_text(f"{copy.snapshot.name} at {copy.snapshot.position} in {copy.store}: intact")
    for log in found.logs:
        print_text(log.error or f"The log of {log.cluster} in {log.store}: intact and restorable")
        if log.warning:
            print_note(log.warning)


def _failures(found: "Verification", name: str | None, cluster: str | None) -> str:
    failures = []
    if damaged := sum(one.error is not None for one in found.snapshots):
        failures.append(
            f"{damaged} of {len(found.snapshots)} snapshots cannot be used. Replicas start from the next older one. "
            "Delete a damaged one with `sequencer backup delete NAME POSITION`; the id of the service works as NAME."
        )
    if damaged := sum(one.error is not None for one in found.logs):
        failures.append(f"{damaged} of {len(found.logs)} logs are damaged or cannot be restored.")
    if found.empty_stores:
        what = "no backup" if name is None else f"no snapshot of {name}"
        whose = "" if cluster is None else f" of {cluster}"
        failures.append(f"There is {what}{whose} in {', '.join(found.empty_stores)}.")
    return " ".join(failures)


def show(
    options: ConnectionOptions,
    cluster_id: Annotated[str | None, typer.Argument(metavar="[UUID]", help="Cluster.")] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """The predecessor of `status`, which took the cluster as an argument."""
    status(replace(options, cluster=given_cluster(options, cluster_id)), output)


def ranges(
    options: ConnectionOptions,
    *,
    must_verify: Annotated[bool, typer.Option("--verify", help="Also read and check the log.")] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """List the stored ranges of the log. Scripts of earlier releases read this format."""
    cluster, stores = stored_cluster(options), open_stores(options)
    found = stores.ranges(cluster)
    if output is Output.JSON:
        print_json(found)
    elif found:
        rows = map(msgspec.structs.astuple, found)
        print_table(make_table(("cluster", "from", "to", "store"), rows, right=("from", "to")))
    elif not must_verify:
        print_text(f"No log in {stores}.")
    if must_verify:
        errors = [one.error for one in stores.verify_logs(cluster) if one.error]
        if errors or not found:
            raise FailedError("\n".join(errors) or f"No log in {stores}.")
