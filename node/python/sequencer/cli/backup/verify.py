"""`sequencer backup verify`, `show` and `ranges`: find out what can be restored."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Annotated, Any, Final

import msgspec
import typer

from sequencer.cli.backup.snapshots import ServiceNameArgument, snapshot_record, stored_snapshots
from sequencer.cli.backup.stores import IgnoreOption, cluster_uuid, existing_stores, places_text
from sequencer.cli.connection import DirOption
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
from sequencer.cli.store_option import StoresOption
from sequencer.errors import (
    ConfigError,
    CorruptionError,
    FailedError,
    SequencerError,
    StorageError,
    UnsupportedError,
)
from sequencer.local.cluster import DEFAULT_DIRECTORY

if TYPE_CHECKING:
    from sequencer.backup import LogArchive
    from sequencer.object_store import ObjectStore

_SHOWN_MAX: Final = 10
"""Errors that are shown for one log. A missing key makes every part fail."""


def verify(
    name: ServiceNameArgument = None,
    source: Annotated[
        str | None,
        typer.Option("--from", metavar="UUID", parser=cluster_uuid, help="Cluster; all clusters by default."),
    ] = None,
    ignored: IgnoreOption = None,
    stores: StoresOption = None,
    directory: DirOption = DEFAULT_DIRECTORY,
    output: OutputOption = Output.TEXT,
) -> None:
    """Read all snapshots and the whole log, and check that each cluster can be restored from each store.

    With NAME, only the snapshots of this service are read.
    """
    places = existing_stores(stores, directory)
    with byte_progress(snapshots="verifying snapshots", log="verifying the log") as show:
        snapshots = _verify_snapshots(
            places, name, source, lambda done, whole: show("snapshots", done, whole)
        )
        logs = [
            _verify_log(archive, ignored or [], lambda done, whole: show("log", done, whole))
            for place in (places if name is None else ())
            for archive in _archives(place, source)
        ]
    for record in (*snapshots, *logs):
        if output is Output.JSON:
            print_json(record)
        elif "name" in record and record["is_intact"]:
            print_text(f"{record['name']} at {record['position']} in {record['store']}: intact")
        elif record["is_intact"]:
            print_text(f"The log of {record['cluster']} in {record['store']}: intact and restorable")
        else:
            print_text(record["error"])
        if output is Output.TEXT and record.get("warning"):
            print_note(record["warning"])
    failures = []
    if damaged := sum(not record["is_intact"] for record in snapshots):
        failures.append(
            f"{damaged} of {len(snapshots)} snapshots cannot be used. Replicas start from the next older one. Delete "
            "a damaged one with `sequencer backup delete NAME POSITION`; the id of the service works as NAME."
        )
    if damaged := sum(not record["is_intact"] for record in logs):
        failures.append(f"{damaged} of {len(logs)} logs are damaged or cannot be restored.")
    used = {record["store"] for record in (*snapshots, *logs)}
    if empty := [place for place in places if str(place.location) not in used]:
        what = "no backup" if name is None else f"no snapshot of {name}"
        failures.append(
            f"There is {what}{'' if source is None else f' of {source}'} in {places_text(empty)}."
        )
    if failures:
        raise FailedError(" ".join(failures))
    if output is Output.TEXT:
        rest = f"Restorable logs: {len(logs)}." if name is None else "The log was not checked."
        print_text(f"Intact snapshots: {len(snapshots)}. {rest}")


@contextmanager
def _noting(errors: list[str]) -> Iterator[None]:
    """Note why something that is stored cannot be used. A store that does not answer ends the command."""
    try:
        yield
    except (ConfigError, CorruptionError, StorageError, UnsupportedError) as error:
        errors.append(str(error))


def _verdict(errors: list[str]) -> dict[str, Any]:
    more = [f"{len(errors) - _SHOWN_MAX} more errors follow."] if len(errors) > _SHOWN_MAX else []
    return {"is_intact": not errors, "error": " ".join([*errors[:_SHOWN_MAX], *more]) or None}


def _verify_snapshots(
    places: list["ObjectStore"], name: str | None, source: str | None, show: Callable[[int, int], None]
) -> list[dict[str, Any]]:
    everything = list(stored_snapshots(places, name, cluster=source))
    whole = sum(0 if isinstance(found, SequencerError) else found.bytes for _, found in everything)
    records, done = [], 0
    for store, found in everything:
        errors: list[str] = []
        if isinstance(found, SequencerError):
            errors.append(str(found))
        else:
            with _noting(errors):
                store.verify(found)
            done += found.bytes
            show(done, whole)
        records.append(snapshot_record(store, found) | _verdict(errors))
    return records


def _archives(place: "ObjectStore", source: str | None) -> list["LogArchive"]:
    """Return the logs of all clusters in a store, also of those that have nothing but snapshots there."""
    from sequencer.backup import LogArchive, log_archives, snapshot_stores

    clusters = {one.cluster for one in log_archives(place)} | {one.cluster for one in snapshot_stores(place)}
    return [LogArchive(place, cluster=one) for one in sorted(clusters) if source in {None, one}]


def _verify_log(
    archive: "LogArchive", ignored: list[str], show: Callable[[int, int], None]
) -> dict[str, Any]:
    from sequencer.backup import CoreStates, LogPoint, StoredCluster

    errors: list[str] = []
    warning = None
    with _noting(errors):
        stored = StoredCluster([archive.store], archive.cluster, is_ignored=ignored.__contains__)
        stored.state_at(LogPoint(), show)
        warning = stored.missing_end() or None
    states, parts = CoreStates(archive.store, cluster=archive.cluster), archive.own_parts()
    for state in states.all():
        with _noting(errors):
            states.load(state)
    for part in parts:
        with _noting(errors):
            archive.fetch(part)
        show(part.end - parts[0].first, parts[-1].end - parts[0].first)
    if errors:
        errors[0] = f"The log of {archive.cluster} in {archive.store.location}: {errors[0]}"
    return {"cluster": archive.cluster, "store": str(archive.store.location), "warning": warning} | _verdict(
        errors
    )


def show(
    source: Annotated[
        str | None,
        typer.Argument(metavar="[UUID]", parser=cluster_uuid, help="Cluster; all clusters by default."),
    ] = None,
    stores: StoresOption = None,
    directory: DirOption = DEFAULT_DIRECTORY,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show what can be restored: for each cluster, the ranges of its log in positions and times.

    This relies on the listing of the store. `verify` also reads what is listed.
    """
    from sequencer.backup import log_archives, summarize

    places = existing_stores(stores, directory)
    archives = [archive for place in places for archive in log_archives(place)]
    found = [summarize(one) for one in archives if source in {None, one.cluster}]
    if output is Output.JSON:
        print_json([msgspec.to_builtins(one) for one in found])
        return
    if not found:
        raise FailedError(f"No log of this cluster in {places_text(places)}.")
    for one in found:
        print_text(f"Cluster {one.cluster} in {one.store}:")
        if one.restored_from is not None:
            print_text(f"  restored from {one.restored_from} at position {one.restored_at}")
        if not one.ranges or one.end < one.log_end:
            print_text(
                f"  cannot be restored to its end at {one.log_end}: `sequencer backup verify` says why"
            )
        for points in one.ranges:
            print_text(f"  can be restored to {points}")


def ranges(
    *,
    must_verify: Annotated[
        bool, typer.Option("--verify", help="Read all parts, and compare them with their hashes.")
    ] = False,
    stores: StoresOption = None,
    directory: DirOption = DEFAULT_DIRECTORY,
    output: OutputOption = Output.TEXT,
) -> None:
    """List the ranges of the log that are stored, without a gap in each.

    With --verify, the command also fails if there is no log, or if a cluster cannot be restored to its end.
    """
    from sequencer.backup import log_archives, unbroken_runs

    places = existing_stores(stores, directory)
    archives = [archive for place in places for archive in log_archives(place)]
    records = [
        {"cluster": one.cluster, "from": run[0].first, "to": run[-1].end, "store": str(one.store.location)}
        for one in archives
        for run in unbroken_runs(one.parts())
    ]
    if output is Output.JSON:
        print_json(records)
    elif records:
        rows = [tuple(one.values()) for one in records]
        print_table(make_table(("cluster", "from", "to", "store"), rows, right=("from", "to")))
    elif not must_verify:
        print_text(f"No log in {places_text(places)}.")
    if must_verify:
        errors = [error for one in archives if (error := _verify_log(one, [], lambda *_: None)["error"])]
        if errors or not records:
            raise FailedError("\n".join(errors) or f"No log in {places_text(places)}.")
