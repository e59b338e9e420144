"""`sequencer backup drill`: restores the state of a service into a scratch directory, and compares it with the log."""

import tempfile
from pathlib import Path
from typing import Annotated

import typer

from sequencer.cli.backup.stores import cluster_uuid, existing_stores
from sequencer.cli.connection import DirOption
from sequencer.cli.output import Output, OutputOption
from sequencer.cli.progress import byte_progress
from sequencer.cli.replay import BadInputOption, MachinesArgument, replay
from sequencer.cli.replay_inspection import Inspection
from sequencer.cli.service.app import PreviousOption
from sequencer.cli.store_option import StoresOption
from sequencer.errors import ConfigError, FailedError
from sequencer.local.cluster import DEFAULT_DIRECTORY


def drill(
    machines: MachinesArgument,
    name: Annotated[str, typer.Option("--name", help="Service name.", show_default=False)],
    version: Annotated[
        int | None,
        typer.Option("--version", help="Service version.", min=1, show_default="1, as long as it is active"),
    ] = None,
    source: Annotated[
        str | None,
        typer.Option(
            "--from",
            metavar="UUID",
            parser=cluster_uuid,
            help="Cluster whose backup is tested.",
            envvar="SEQUENCER_CLUSTER",
            show_default="the only one in the stores",
        ),
    ] = None,
    scratch: Annotated[
        Path | None,
        typer.Option(
            "--scratch",
            help="Directory for the fetched snapshot and log, which are deleted afterwards; default: the temporary "
            "directory.",
        ),
    ] = None,
    bad_input: BadInputOption = "skip",
    previous: PreviousOption = None,
    stores: StoresOption = None,
    directory: DirOption = DEFAULT_DIRECTORY,
    output: OutputOption = Output.TEXT,
) -> None:
    """Test the backup of a service: start from a stored snapshot, and replay the stored log behind it.

    All outputs and state digests must equal those in the log. The replay begins with the newest snapshot but one, so it
    covers at least the log between the last two, or at the start of the log. Before that, it checks that the core and
    this service can be restored to the end of the stored log. It does not involve the cluster.
    """
    from sequencer.backup import LogPoint, StoredCluster, fetch_log, fetch_older_snapshot, only_cluster
    from sequencer.service import service_id

    tested = version or 1
    places = existing_stores(stores, directory)
    if scratch is not None and not scratch.is_dir():
        raise ConfigError(f"{scratch} is not a directory.", path="--scratch")
    with tempfile.TemporaryDirectory(prefix="sequencer-drill-", dir=scratch) as folder:
        state, log = Path(folder) / "state", Path(folder) / "fetched"
        with byte_progress(core="reading the log", log="fetching the log") as show:
            cluster = source or only_cluster(places)
            stored = StoredCluster(places, cluster, is_ignored=lambda other: other != name)
            stored.state_at(LogPoint(), lambda done, whole: show("core", done, whole), reads_all=False)
            begin = fetch_older_snapshot(places, cluster, state, service=service_id(name), version=tested)
            found = fetch_log(places, cluster, log, lambda done, whole: show("log", done, whole), since=begin)
        if begin is None and found.start > 0:
            raise ConfigError(
                f"The stored log begins at {found.start}, and there is no snapshot of version {tested} of {name} "
                "behind that. Take one with `sequencer service snapshot`.",
                path="name",
            )
        is_active = replay(
            machines,
            Inspection(),
            log=log,
            service=name,
            version=tested,
            state=None if begin is None else state,
            from_position=begin,
            bad_input=bad_input,
            previous=previous,
            output=output,
        )
    if version is None and not is_active:
        raise FailedError(
            f"Version 1 of {name} is no longer active, so this says nothing about a restore. Run the drill with the "
            "code of the active version, and name it with --version."
        )
