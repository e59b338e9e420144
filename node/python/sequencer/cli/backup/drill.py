"""`sequencer backup drill`: restores the state of a service into a scratch directory, and compares it with the log."""

import os
from pathlib import Path
from typing import Annotated, Any

import typer

from sequencer._project import (
    listed_service,
)
from sequencer.cli.backup.stores import open_stores, source_cluster
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.last_words import logging_failure
from sequencer.cli.output import Output, OutputOption, print_json, print_text
from sequencer.cli.progress import byte_progress
from sequencer.cli.replay import BadInputOption, MachinesArgument
from sequencer.cli.replay_report import print_replay, report_facts
from sequencer.cli.service.options import PreviousOption, policy_of
from sequencer.hosting.garbage_collection import collect_rarely


@logging_failure()
def drill(
    options: ConnectionOptions,
    machines: MachinesArgument,
    service: Annotated[
        str | None,
        typer.Option(
            "--service", metavar="NAME", help="Service to test; required with classes.", show_default=False
        ),
    ] = None,
    version: Annotated[
        int | None,
        typer.Option(
            "--version",
            metavar="VERSION",
            help="Service version.",
            min=1,
            show_default="1, as long as it is active",
        ),
    ] = None,
    scratch: Annotated[
        Path | None,
        typer.Option(
            "--scratch",
            metavar="DIRECTORY",
            help="Directory for the fetched snapshot, which is deleted afterwards; default: the temporary "
            "directory.",
        ),
    ] = None,
    bad_input: BadInputOption = None,
    previous: PreviousOption = None,
    all_epochs: Annotated[
        bool,
        typer.Option(
            "--all-epochs",
            help="Replay the whole stored log: each epoch of --version and of the versions in --previous.",
        ),
    ] = False,
    snapshot_at: Annotated[
        str | None,
        typer.Option(
            "--snapshot-at",
            metavar="latest|POSITION|TIME",
            help="Replay up to this point, and store the state there. Restores from that point on then need no "
            "--previous.",
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Test the backup of a service: start from a stored snapshot, and replay the stored log after it.

    All outputs and state digests must equal those in the log. The replay begins with the second newest snapshot, so it
    covers at least the log between the last two. Without one, it begins with the state of the last switch of versions,
    or at the start of the log. Before that, the command checks that the core and this service can be restored to the
    end of the stored log. It does not involve the running cluster. If the stores contain several clusters, select one
    with --cluster. It changes nothing, unless --snapshot-at migrates the backup of an earlier release.

    Example: sequencer backup drill ledger:Ledger --service ledger --store s3://backups/main
    """
    from sequencer.replay import run_drill
    from sequencer.replay._migration import migrate_backup

    if (entry := listed_service(machines)) is not None:
        machines, service = [*entry.entrypoints], service or entry.name
        version, bad_input = version or entry.read("version", int, None), bad_input or entry.bad_input
    if service is None:
        raise typer.BadParameter("--service is required.")
    cluster = source_cluster(options, default=os.environ.get("SEQUENCER_CLUSTER") or None)
    policy, stores = policy_of("skip" if bad_input is None else bad_input), open_stores(options)
    collect_rarely()
    if snapshot_at is not None and all_epochs:
        raise typer.BadParameter("--snapshot-at chooses the start by itself. Leave out --all-epochs.")
    same: dict[str, Any] = {"service": service, "cluster": cluster, "scratch": scratch, "bad_input": policy}
    with byte_progress(core="reading the log", survey="verifying", replay="replaying") as show:
        same |= {"previous": previous or (), "on_progress": show}
        if snapshot_at is None:
            found, stored = run_drill(stores, machines, version=version, all_epochs=all_epochs, **same), None
        else:
            found, stored = migrate_backup(stores, machines, version=version or 1, point=snapshot_at, **same)
    if stored is not None and output is Output.JSON:
        print_json(report_facts(found.report, found.name) | {"stored": stored})
        return
    print_replay(found, output)
    if stored is not None:
        print_text(
            f"The snapshot at {stored.position} is stored. After a restore, start {service} with the code of version "
            f"{stored.version} alone, as `--version {stored.version}`."
        )
