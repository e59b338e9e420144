"""`sequencer replay`: compares the outputs of state machines with those in a recorded log."""

from functools import partial
from pathlib import Path
from typing import Annotated

import typer

from sequencer._project import ServiceEntry, listed_services
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import EPILOG
from sequencer.cli.log_options import (
    LogOption,
    StoredOption,
    ToOption,
    check_range,
    disk_of,
    open_history,
    open_stored,
)
from sequencer.cli.output import Output, OutputOption
from sequencer.cli.progress import byte_progress
from sequencer.cli.replay_inspection import Inspection
from sequencer.cli.replay_report import print_replay, print_replays
from sequencer.cli.service.options import PreviousOption, policy_of
from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.local.code import CodeRecord, read_code_record

_ID_MAX = 2**32 - 1

COMMAND_EPILOG = EPILOG.removesuffix(".") + "; 6 this code and the log differ, or an invariant is violated."


MachinesArgument = Annotated[
    list[str],
    typer.Argument(
        metavar="MODULE:CLASS...|NAME",
        help="State machine classes, in the order of the service; or a service in ./pyproject.toml.",
        show_default=False,
    ),
]
BadInputOption = Annotated[
    str | None,
    typer.Option(
        "--bad-input", metavar="skip|stop", help="The same value as the replicas use.", show_default="skip"
    ),
]


def replay(
    *,
    machines: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[MODULE:CLASS|NAME]...",
            help="State machine classes, in the order of one service; or names of services in ./pyproject.toml. "
            "Default: all its services.",
            show_default=False,
        ),
    ] = None,
    inspection: Inspection,
    options: ConnectionOptions,
    log: LogOption = None,
    stored: StoredOption = False,
    service: Annotated[
        str | None,
        typer.Option(
            "--service",
            metavar="NAME|ID",
            help="Service to replay; default: the only one in the log, or the one named after the "
            "first class.",
        ),
    ] = None,
    version: Annotated[
        int | None,
        typer.Option(
            "--version",
            metavar="VERSION",
            help="Service version whose outputs are compared. Default: that of the snapshot, that in pyproject.toml, "
            "or 1; for a cluster of `sequencer dev`, the one that it runs.",
            min=1,
            max=_ID_MAX,
        ),
    ] = None,
    from_position: Annotated[
        int | None,
        typer.Option(
            "--from",
            metavar="POSITION",
            help="First position to compare. The replay starts from the newest snapshot in --state "
            "before it, or from the start of the log; if that is missing, from a stored snapshot.",
            min=0,
        ),
    ] = None,
    to_position: ToOption = None,
    state: Annotated[
        Path | None,
        typer.Option(
            "--state",
            metavar="DIRECTORY",
            help="State directory of a replica with snapshots; opened read-only.",
            exists=True,
            file_okay=False,
        ),
    ] = None,
    shadow: Annotated[
        bool,
        typer.Option(
            "--shadow",
            help="Also compare with outputs of other versions. Such differences do not fail the replay.",
        ),
    ] = False,
    digests: Annotated[
        bool,
        typer.Option("--digests/--no-digests", help="Compare state digests where the log has them."),
    ] = True,
    bad_input: Annotated[
        str | None,
        typer.Option(
            "--bad-input",
            metavar="skip|stop",
            help="The same value as the replicas use.",
            show_default="that of pyproject.toml, or skip",
        ),
    ] = None,
    previous: PreviousOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Run recorded traffic through state machines, and compare their outputs with the log, byte for byte.

    In a project, it replays every service, and ends with a summary. It fails unless all are equal.

    It compares all epochs of --version and of the versions in --previous, each from the state with which it began, and
    names the epochs whose code it lacks. Methods marked with @invariant must hold too.

    The command changes nothing. It reads the log from the cluster, or with --log from a node's disk. A cluster of
    `sequencer dev` is read from the disk of its most advanced node, so it need not run. The log from before a
    trim or a restore is read from the stores, unless a snapshot in --state replaces it.

    Example: sequencer replay ledger:Ledger --node 10.0.0.1:7401 --version 2
    """
    policy = None if bad_input is None else policy_of(bad_input)
    words = machines or ([] if service is None else [service])
    if (listed := listed_services(words)) is None and not machines:
        raise typer.BadParameter(f"name the state machines of {service}, as MODULE:CLASS.")
    entries = listed or [ServiceEntry(name=service or "", entrypoints=tuple(words))]
    is_single = listed is None or len(words) == 1
    if inspection.is_wanted or state or version or previous or (service and machines and listed):
        if len(entries) > 1:
            names = ", ".join(one.name for one in entries)
            raise typer.BadParameter(f"these options concern one service. Name one of: {names}.")
        is_single = True
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer.replay import ServiceReplay, replay_service

    disk = None if stored else disk_of(log, options)
    history = open_stored(log, options) if stored else open_history(disk, options)
    until = inspection.position(to_position)
    check_range(from_position, until)
    begin = latest = from_position
    if inspection.is_wanted:
        # Only the state at the end counts. But a snapshot of a diverged replica may have the difference already.
        begin = None if begin == until else begin
        if latest is None and inspection.diverged is None:
            latest = history.synced if until is None else until
    collect_rarely()

    def run(entry: ServiceEntry) -> ServiceReplay:
        record = CodeRecord()
        if disk and log is None:
            record = read_code_record(disk.parent, entry.entrypoints, entry.name if listed else "")
        with byte_progress(services="looking for services", survey="verifying", replay="replaying") as show:
            return replay_service(
                history,
                entry.entrypoints,
                service=service or entry.name or record.name or None,
                version=version,
                default_version=record.version or entry.version,
                begin=begin,
                until=until,
                state=state,
                snapshot_at_most=latest,
                stored_snapshots="nearest" if inspection.show else True,
                bad_input=policy or policy_of(entry.bad_input),
                previous=previous or (),
                shadow=shadow,
                digests=digests and not inspection.is_wanted,
                on_progress=lambda step, at: show(step, at, history.committed if until is None else until),
            )

    if not is_single:
        print_replays({one.name: partial(run, one) for one in entries}, output)
        return
    found = run(entries[0])
    if not inspection.is_wanted:
        print_replay(found, output)
        return
    inspection.run(found, until, history, output)
