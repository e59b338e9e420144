"""`sequencer backup lost`: lists the messages that a restored cluster lacks."""

from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from sequencer.cli.backup.stores import open_stores, source_cluster
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.frames import print_selected
from sequencer.cli.output import ItemsOption, Output, print_note
from sequencer.cli.streams import end_with_reader
from sequencer.cli.typed_messages import TypesOption, load_types, with_catalogue
from sequencer.monitoring.frame_filter import FrameFilter, Kind


def lost(
    options: ConnectionOptions,
    *,
    log: Annotated[
        Path | None,
        typer.Option(
            "--log",
            metavar="DIRECTORY",
            help="Data directory of a member of the old cluster, for the messages that no store has.",
        ),
    ] = None,
    types: TypesOption = None,
    output: ItemsOption = Output.TEXT,
) -> None:
    """List the messages and outputs of an old cluster that the cluster restored from it lacks.

    If the stores contain several restored clusters, select the new one with --cluster. The command changes nothing.
    It exits with 0 only if the list is complete: the stores show that the old cluster has closed, or was salvaged.

    Example: sequencer backup lost --store s3://east/main --store s3://west/main
    """
    from sequencer.replay._lost_log import LostLog

    found = LostLog(open_stores(options).stores, source_cluster(options), log)
    old, position = found.origin.cluster, found.origin.position
    known = with_catalogue(load_types(types), replace(options, cluster=old), stored=True)
    end_with_reader()
    print_selected(
        found.frames(), FrameFilter([Kind("message"), Kind("output")], (), (), known), None, output, known
    )
    found.require_complete()
    if unread := found.unread_stores():
        print_note(
            "The list is complete unless an activation has skipped the given stores. To rule that out, add the other "
            f"stores of cluster {old} with --store: {', '.join(unread)}."
        )
    elif output is Output.TEXT:
        print_note(f"The list is complete: that is all that cluster {old} had behind position {position}.")
