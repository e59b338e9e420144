"""`sequencer backup list`, `delete` and `upload`: the stored snapshots of services and gateways."""

from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import msgspec
import typer

from sequencer._text._units import size_text
from sequencer.cli.backup.stores import directory_cluster, open_stores, stored_cluster
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.output import (
    ItemsOption,
    Output,
    OutputOption,
    make_table,
    print_json,
    print_table,
    print_text,
)

if TYPE_CHECKING:
    from sequencer.backup import SnapshotCopy

ServiceNameArgument = Annotated[
    str | None, typer.Argument(metavar="[NAME]", help="Service name, or its id; all services by default.")
]


def snapshot_record(copy: SnapshotCopy) -> dict[str, Any]:
    """Return what `-o json` prints of a snapshot."""
    facts = {"error": copy.error} if copy.snapshot is None else msgspec.to_builtins(copy.snapshot)
    return {**facts, "store": copy.store}


def list_snapshots(
    options: ConnectionOptions, name: ServiceNameArgument = None, output: ItemsOption = Output.TEXT
) -> None:
    """List the stored snapshots of services and gateway groups, newest first.

    Example: sequencer backup list ledger --store s3://backups/main
    """
    cluster, stores = stored_cluster(options), open_stores(options)
    copies = stores.snapshots(name, cluster=cluster)
    if output is Output.JSON:
        print_json([snapshot_record(copy) for copy in copies])
    elif copies:
        columns = ("service", "version", "position", "size", "age", "digest", "store", "cluster")
        rows = [(*_cells(one), one.store, one.snapshot.cluster if one.snapshot else "") for one in copies]
        shown = len(columns) if len({one.snapshot.cluster for one in copies if one.snapshot}) > 1 else -1
        rows = [row[:shown] for row in rows]
        print_table(make_table(columns[:shown], rows, right=("version", "position", "size", "age")))
    else:
        print_text(f"No snapshots{'' if cluster is None else f' of cluster {cluster}'} in {stores}.")


def _cells(copy: SnapshotCopy) -> tuple[object, ...]:
    if (found := copy.snapshot) is None:
        return "?", "", "", "", "", copy.error
    age_s = max(0, round((datetime.now(UTC) - found.stored_at).total_seconds()))
    digest = f"{found.gateway_digest} (gateway)".lstrip() if found.is_gateway else found.digest
    return found.name, found.version, found.position, size_text(found.bytes), _age(age_s), digest


def _age(seconds: int) -> str:
    for unit, length in (("d", 86_400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{seconds // length} {unit}"
    return f"{seconds} s"


def delete(
    options: ConnectionOptions,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Service name, or its id.")],
    position: Annotated[int, typer.Argument(help="Position of the snapshot.", min=0)],
    output: OutputOption = Output.TEXT,
) -> None:
    """Delete one snapshot of a service from all stores. If some of its copies are damaged, delete only those.

    Example: sequencer backup delete ledger 1048576 --store s3://backups/main
    """
    stores, cluster = open_stores(options, changes=True), stored_cluster(options)
    descendant = None if cluster else directory_cluster(options)
    done = stores.delete_snapshot(name, position, cluster=cluster, descendant=descendant)
    if output is Output.JSON:
        print_json(done)
        return
    print_text(f"Deleted the snapshot of {name} at {position} from {', '.join(done.stores)}.")
    if done.kept:
        print_text(
            f"The copy in {', '.join(done.kept)} is not damaged, and stays. To delete it, repeat the command."
        )


def upload(
    options: ConnectionOptions,
    *,
    state: Annotated[Path, typer.Argument(help="State directory of a replica or gateway, which may run.")],
    is_gateway: Annotated[
        bool, typer.Option("--of-gateway", help="The directory is that of a gateway.")
    ] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Store the snapshot that a replica or gateway cannot store itself, because its own store is lost.

    Use it if a restart with another store would lose the state directory. It needs no running cluster.

    Example: sequencer backup upload /var/lib/sequencer/state --store s3://backups/new
    """
    from sequencer.hosting.rescue import rescue_snapshot

    stores = options.stores()
    head = rescue_snapshot(state, stores, is_gateway=is_gateway)
    if output is Output.JSON:
        print_json({"name": head.name, "position": head.position, "stores": stores})
    else:
        print_text(f"Stored the snapshot of {head.name} at {head.position} in {', '.join(stores)}.")
