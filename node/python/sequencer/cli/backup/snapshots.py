"""`sequencer backup list` and `delete`: the stored snapshots of services and gateways."""

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Annotated, Any

import msgspec
import typer

from sequencer.cli.backup.stores import existing_stores, places_text
from sequencer.cli.connection import DirOption
from sequencer.cli.output import Output, OutputOption, make_table, print_json, print_table, print_text
from sequencer.cli.store_option import StoresOption
from sequencer.cli.top_view import size
from sequencer.errors import FailedError, SequencerError
from sequencer.local.cluster import DEFAULT_DIRECTORY
from sequencer.types import Position, service_id

if TYPE_CHECKING:
    from sequencer.backup import SnapshotStore, StoredSnapshot
    from sequencer.object_store import ObjectStore

ServiceNameArgument = Annotated[
    str | None, typer.Argument(metavar="[NAME]", help="Service name; all services by default.")
]


def _folders(places: Sequence["ObjectStore"], name: str | None, cluster: str | None) -> list["SnapshotStore"]:
    """Select by id, because a damaged manifest has no name."""
    from sequencer.backup import snapshot_stores

    folders = (one for place in places for one in snapshot_stores(place, cluster=cluster))
    return [
        one for one in folders if name is None or one.service == service_id(name) or str(one.service) == name
    ]


def stored_snapshots(
    places: Sequence["ObjectStore"], name: str | None, *, cluster: str | None = None
) -> Iterator[tuple["SnapshotStore", "StoredSnapshot | SequencerError"]]:
    """Yield the snapshots in all stores, newest first for each service, and the reasons why others cannot be used."""
    for store in _folders(places, name, cluster):
        for found in store.newest():
            yield store, found


def snapshot_record(store: "SnapshotStore", found: "StoredSnapshot | SequencerError") -> dict[str, Any]:
    """Return what `-o json` prints of a snapshot."""
    facts = {"error": str(found)} if isinstance(found, SequencerError) else msgspec.to_builtins(found)
    return {**facts, "store": str(store.store.location)}


def list_snapshots(
    name: ServiceNameArgument = None,
    stores: StoresOption = None,
    directory: DirOption = DEFAULT_DIRECTORY,
    output: OutputOption = Output.TEXT,
) -> None:
    """List the snapshots of services and gateway groups, newest first."""
    places = existing_stores(stores, directory)
    everything = list(stored_snapshots(places, name))
    if output is Output.JSON:
        print_json([snapshot_record(store, found) for store, found in everything])
    elif everything:
        columns = ("service", "version", "position", "size", "age", "digest", "store")
        rows = [(*_cells(found), store.store.location) for store, found in everything]
        print_table(make_table(columns, rows, right=("version", "position", "size", "age")))
    else:
        print_text(f"No snapshots in {places_text(places)}.")


def _cells(found: "StoredSnapshot | SequencerError") -> tuple[object, ...]:
    if isinstance(found, SequencerError):
        return "?", "", "", "", "", str(found)
    age_s = max(0, round((datetime.now(UTC) - found.stored_at).total_seconds()))
    digest = "(gateway)" if found.is_gateway else found.digest
    return found.name, found.version, found.position, size(found.bytes), _age(age_s), digest


def _age(seconds: int) -> str:
    for unit, length in (("d", 86_400), ("h", 3600), ("min", 60)):
        if seconds >= 2 * length:
            return f"{seconds // length} {unit}"
    return f"{seconds} s"


def delete(
    *,
    name: Annotated[str, typer.Argument(metavar="NAME", help="Service name, or its id.")],
    position: Annotated[int, typer.Argument(help="Position of the snapshot.", min=0)],
    stores: StoresOption = None,
    directory: DirOption = DEFAULT_DIRECTORY,
    output: OutputOption = Output.TEXT,
) -> None:
    """Delete one snapshot of a service from all stores. If some of its copies are damaged, delete only those."""
    at = Position(position)
    copies = [one for one in _folders(existing_stores(stores, directory), name, None) if one.is_stored_at(at)]
    # The intact copy may be the only state of the service behind a gap in the log.
    doomed = [one for one in copies if len(copies) > 1 and one.is_damaged_at(at)] or copies
    deleted = [str(one.store.location) for one in doomed if one.delete_at(at)]
    kept = [str(one.store.location) for one in copies if one not in doomed]
    if not deleted:
        raise FailedError(
            f"No store has a snapshot of {name} at {position}. See `sequencer backup list {name}`."
        )
    if output is Output.JSON:
        print_json({"name": name, "position": position, "stores": deleted, "kept": kept})
    else:
        print_text(f"Deleted the snapshot of {name} at {position} from {', '.join(deleted)}.")
        if kept:
            print_text(
                f"The copy in {', '.join(kept)} is not damaged, and stays. To delete it, repeat the command."
            )
