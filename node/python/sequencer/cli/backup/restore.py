"""`sequencer backup restore` and `fetch`: turn a stored log into a cluster, or into files for readers."""

from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from sequencer._problems import Step
from sequencer.cli.backup.restore_options import (
    AssumeDeadOption,
    DrillOption,
    ReplaceOption,
    SkipStoreOption,
    WaitOption,
)
from sequencer.cli.backup.stores import IgnoreOption, open_stores, source_cluster
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.log_level import LogLevelOption
from sequencer.cli.output import Output, OutputOption, as_advice, print_json, print_note, print_text
from sequencer.cli.progress import byte_progress
from sequencer.node.config import VOTERS_MAX
from sequencer.node.logs import LogLevel, start_logging


def restore(
    options: ConnectionOptions,
    *,
    into: Annotated[
        Path, typer.Option("--into", metavar="DIRECTORY", help="New directory for the restored cluster.")
    ],
    point: Annotated[
        str,
        typer.Option(
            "--at",
            metavar="latest|POSITION|TIME",
            help="End of the restored log; a time as in 2026-05-31T14:30:00Z.",
        ),
    ] = "latest",
    replace: ReplaceOption = False,
    assume_dead: AssumeDeadOption = False,
    wait: WaitOption = 15.0,
    drill: DrillOption = False,
    ignored: IgnoreOption = None,
    skipped: SkipStoreOption = None,
    nodes: Annotated[
        int,
        typer.Option("--nodes", metavar="COUNT", help="Number of nodes.", min=1, max=VOTERS_MAX),
    ] = 3,
    log_level: LogLevelOption = LogLevel.WARNING,
    output: OutputOption = Output.TEXT,
) -> None:
    """Restore a cluster from its stored log, as a new cluster for `sequencer dev` on this host.

    Sessions, services and schemas continue. The new cluster has another UUID, and continues at higher positions.
    On other hosts and on Kubernetes, each founder restores itself: see `sequencer node --restore`.

    If the stores contain several clusters, select one with --cluster or --dir. The command refuses a point that the
    core or a service cannot reach, before it changes anything. If it is interrupted, repeat it.

    Example: sequencer backup restore --into restored --at 2026-05-31T14:30:00Z --store s3://backups/main
    """
    from sequencer.backup import LogPoint, time_of, write_time
    from sequencer.local import ClusterSettings, restore_local_cluster

    start_logging({}, level=log_level)
    cluster, wanted = source_cluster(options), LogPoint.parse(point)
    stores = open_stores(options, changes=True, skipped=skipped or ())

    def note_wait(old: str) -> None:
        if output is Output.TEXT:
            print_note(f"Waiting up to {wait:g} s for cluster {old} to close.")

    with byte_progress(log="reading the log") as show:
        made = restore_local_cluster(
            stores,
            into,
            ClusterSettings(nodes=nodes),
            cluster=cluster,
            point=wanted,
            replace=replace,
            is_drill=drill,
            ignored=ignored or (),
            skipped=skipped or (),
            assume_dead=assume_dead,
            wait_s=wait,
            on_waiting=note_wait,
            on_progress=partial(show, "log"),
        )
    if output is Output.JSON:
        print_json(made)
        return
    print_text(
        f"Restored {made.ancestor} up to position {made.position}, written at {write_time(time_of(made.time_ns))}.",
        f"The new cluster {made.cluster} continues at position {made.start}. "
        + as_advice(Step("Start it with {command}.", "dev", ("--dir", str(into)))),
        *made.losses,
    )
    if made.mode == "replacement":
        refuses = "" if skipped else " and refuses all messages"
        closed = f", which has closed{refuses}" if made.is_ancestor_closed else ""
        print_text(f"It replaces {made.ancestor}{closed}.")
    elif replace:
        step = Step("its gateways stay inactive until {command}.", "backup activate")
        print_text(f"It replaces {made.ancestor}, and is a copy like that cluster: {as_advice(step)}")


def fetch(
    options: ConnectionOptions,
    *,
    into: Annotated[Path, typer.Option("--into", metavar="DIRECTORY", help="New directory for the log.")],
    snapshots: Annotated[
        bool,
        typer.Option(
            "--snapshots",
            help="Also fetch the newest snapshot of each service, to `services/NAME` in this directory.",
        ),
    ] = False,
    output: OutputOption = Output.TEXT,
) -> None:
    """Write the stored log to a directory, for `sequencer replay`, `sequencer log` and audits.

    The directory has the format of a node's data. If the stores contain several clusters, select one with --cluster or
    --dir. The log of a restored cluster begins where it was restored; the older part is that of its ancestor.

    Example: sequencer backup fetch --into audit --snapshots --store s3://backups/main
    """
    from sequencer.backup import snapshot_folder

    cluster = source_cluster(options)
    with byte_progress(log="fetching the log") as show:
        found = open_stores(options).fetch(
            into, cluster=cluster, with_snapshots=snapshots, on_progress=partial(show, "log")
        )
    if found.oldest < found.start:
        print_note(
            f"The stored log has a gap before {found.start}, so the log from {found.oldest} up to the gap is left out."
        )
    if output is Output.JSON:
        print_json(found)
        return
    print_text(f"{into} contains the log of {found.cluster} from {found.start} to {found.end}.")
    for name, position in found.snapshots.items():
        print_text(
            f"{snapshot_folder(into / 'services', name)} contains the snapshot of {name} at {position}."
        )
