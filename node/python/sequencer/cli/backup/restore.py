"""`sequencer backup restore` and `fetch`: turn a stored log into a cluster, or into files for readers."""

from contextlib import suppress
from pathlib import Path
from typing import Annotated
from uuid import uuid4

import typer

from sequencer.cli.backup.stores import IgnoreOption, cluster_uuid, existing_stores
from sequencer.cli.connection import DirOption
from sequencer.cli.log_level import LogLevelOption
from sequencer.cli.output import Output, OutputOption, print_json, print_note, print_text
from sequencer.cli.progress import byte_progress
from sequencer.cli.store_option import ReplaceOption, StoresOption, stores_of
from sequencer.errors import ConfigError
from sequencer.local.cluster import DEFAULT_DIRECTORY
from sequencer.local.setup import Beginning, NewCluster, Wishes
from sequencer.node.config import VOTERS_MAX
from sequencer.node.logs import LogLevel, start_logging


def restore(
    *,
    into: Annotated[
        Path, typer.Option("--into", metavar="DIR", help="New directory for the restored cluster.")
    ],
    point: Annotated[
        str,
        typer.Option(
            "--at",
            metavar="latest|POSITION|TIME",
            help="End of the restored log; a time as in 2026-05-31T14:30:00Z.",
        ),
    ] = "latest",
    source: Annotated[
        str | None,
        typer.Option(
            "--from",
            metavar="UUID",
            parser=cluster_uuid,
            help="Cluster to restore.",
            show_default="the only one in the stores",
        ),
    ] = None,
    replace: ReplaceOption = False,
    ignored: IgnoreOption = None,
    nodes: Annotated[int, typer.Option("--nodes", "-n", help="Number of nodes.", min=1, max=VOTERS_MAX)] = 3,
    stores: StoresOption = None,
    directory: DirOption = DEFAULT_DIRECTORY,
    log_level: LogLevelOption = LogLevel.WARNING,
    output: OutputOption = Output.TEXT,
) -> None:
    """Restore a cluster from its stored log, as a new cluster for `sequencer dev` on this host.

    Sessions, services and schemas continue. The new cluster has another UUID, and continues at higher positions.
    On other hosts and on Kubernetes, each founder restores itself: see `sequencer node --restore`.

    The command refuses a point that the core or a service cannot reach, before it changes anything. If it is
    interrupted, repeat it.
    """
    from sequencer.backup import LogPoint, read_origin, replacement_of, restore_cluster, time_of, write_time

    start_logging({}, level=log_level)
    wanted, urls = LogPoint.parse(point), stores_of(stores, directory)
    places = existing_stores(list(urls), None)
    new = NewCluster(into, Wishes(nodes=nodes), option="--into")
    cluster, request = uuid4(), f"{source} {wanted}" if replace else ""
    if replace and new.unfinished is not None and new.unfinished.request == request:
        # Only this UUID can replace the old cluster once it has an origin, unless the old one was opened again.
        with suppress(ConfigError):
            begun = read_origin(places[0], str(new.unfinished.cluster))
            if begun is not None and replacement_of(places[0], begun.cluster) is not None:
                cluster = new.unfinished.cluster
    with byte_progress(log="reading the log") as show:
        origin, snapshot = restore_cluster(
            places,
            cluster=str(cluster),
            source=source,
            point=wanted,
            is_replacement=replace,
            on_progress=lambda done, whole: show("log", done, whole),
            ignored=ignored or (),
            on_checked=lambda: new.begin(cluster, request),
        )
    # Later commands may run in another directory.
    lasting = (
        url if "://" in url else Path(place.location.folder).as_uri()
        for url, place in zip(urls, places, strict=True)
    )
    made = new.finish(Beginning(snapshot, tuple(lasting)))
    if output is Output.JSON:
        print_json(
            {
                "cluster": made.cluster,
                "from": origin.cluster,
                "position": origin.position,
                "time_ns": origin.time_ns,
                "start": origin.start,
            }
        )
        return
    newest = write_time(time_of(origin.time_ns))
    print_text(
        f"Restored {origin.cluster} up to position {origin.position}, written at {newest}.",
        f"The new cluster {made.cluster} continues at position {origin.start}. Start it with `sequencer dev --dir "
        f"{into}`.",
    )


def fetch(
    *,
    into: Annotated[Path, typer.Option("--into", metavar="DIR", help="New directory for the log.")],
    source: Annotated[
        str | None,
        typer.Option(
            "--from",
            metavar="UUID",
            parser=cluster_uuid,
            help="Cluster whose log is read.",
            show_default="the only one in the stores",
        ),
    ] = None,
    snapshots: Annotated[
        bool,
        typer.Option(
            "--snapshots",
            help="Also fetch the newest snapshot of each service, to `services/NAME` in this directory.",
        ),
    ] = False,
    stores: StoresOption = None,
    directory: DirOption = DEFAULT_DIRECTORY,
    output: OutputOption = Output.TEXT,
) -> None:
    """Write the stored log to a directory, for `sequencer replay`, `sequencer log` and audits.

    The directory has the format of a node's data. The log of a restored cluster begins where it was restored; the older
    part is that of its ancestor. To test a backup, fetch it with its snapshots and replay it.
    """
    from sequencer.backup import LogArchive, fetch_log, fetch_snapshots, only_cluster, snapshot_folder

    places = existing_stores(stores, directory)
    if snapshots and (into / "services").exists():
        raise ConfigError(f"{into / 'services'} exists already. Choose another directory.", path="--into")
    with byte_progress(log="fetching the log") as show:
        cluster = source or only_cluster(places)
        found = fetch_log(places, cluster, into, lambda done, whole: show("log", done, whole))
    fetched = fetch_snapshots(places, cluster, into / "services") if snapshots else {}
    oldest = min(
        part.first for place in places for part in LogArchive(place, cluster=cluster).own_parts()[:1]
    )
    if oldest < found.start:
        print_note(
            f"The stored log has a gap before {found.start}, so the log from {oldest} up to the gap is left out.",
        )
    if output is Output.JSON:
        print_json({"cluster": cluster, "start": found.start, "end": found.end, "snapshots": fetched})
    else:
        print_text(f"{into} contains the log of {cluster} from {found.start} to {found.end}.")
        for name, position in fetched.items():
            print_text(
                f"{snapshot_folder(into / 'services', name)} contains the snapshot of {name} at {position}."
            )
