"""`sequencer replay`: compares the outputs of state machines with those in a recorded log."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer.cli.exits import EPILOG, ExitCode
from sequencer.cli.log_export import DEV_LOG
from sequencer.cli.log_options import LogStoresOption
from sequencer.cli.output import Output, OutputOption, print_json, print_note
from sequencer.cli.progress import byte_progress
from sequencer.cli.replay_inspection import Inspection
from sequencer.cli.replay_report import print_report, report_facts
from sequencer.cli.service.app import PreviousOption, policy_of
from sequencer.cli.service.target import name_after
from sequencer.cli.store_option import stores_of
from sequencer.errors import ConfigError, FailedError
from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.local.cluster import DEFAULT_DIRECTORY
from sequencer.local.code import read_code_record
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer.replay import RecordedLog, ReplayReport
    from sequencer.state_machine import Kernel

_ID_MAX = 2**32 - 1
_Watcher = Callable[[str, Position], None]

COMMAND_EPILOG = EPILOG.removesuffix(".") + "; 6 this code and the log differ."


MachinesArgument = Annotated[
    list[str],
    typer.Argument(
        metavar="MODULE:CLASS...",
        help="State machine classes, in the order of the service.",
        show_default=False,
    ),
]
BadInputOption = Annotated[
    str, typer.Option("--bad-input", metavar="skip|stop", help="The same value as the replicas use.")
]


def replay(
    machines: MachinesArgument,
    inspection: Inspection,
    log: Annotated[
        Path | None, typer.Option("--log", help="Data directory of a node.", show_default=str(DEV_LOG))
    ] = None,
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
            help="Service version whose outputs are compared. Default: that of the snapshot, or 1; without "
            "--log, that of `sequencer dev`.",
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
            "before it, or from the start of the log.",
            min=0,
        ),
    ] = None,
    to_position: Annotated[
        int | None,
        typer.Option(
            "--to",
            metavar="POSITION",
            help="Position to stop at; default: end of the log.",
            min=0,
        ),
    ] = None,
    state: Annotated[
        Path | None,
        typer.Option(
            "--state",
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
    bad_input: BadInputOption = "skip",
    previous: PreviousOption = None,
    stores: LogStoresOption = None,
    output: OutputOption = Output.TEXT,
) -> bool:
    """Run recorded traffic through state machines, and compare their outputs with the log, byte for byte.

    The command reads the log from a node's disk, whether the node is running or not, and changes nothing.
    The log from before a trim or a restore is read from the stores, unless a snapshot in --state replaces it.
    """
    policy = policy_of(bad_input)
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer.replay import RecordedLog, Replayer, choose_snapshot
    from sequencer.service import load_python_machines, service_id
    from sequencer.service.previous_code import load_previous

    found, to_position = (
        RecordedLog(log or DEV_LOG, stores=stores_of(stores, None) or None),
        inspection.position(to_position),
    )
    kernels: list[Kernel] = []
    classes = load_python_machines(machines)
    collect_rarely()
    begin = None if from_position is None else Position(from_position)
    until = None if to_position is None else Position(to_position)
    if begin is not None and until is not None and begin > until:
        raise typer.BadParameter(f"--from {begin} lies after the end of the replay at {until}.")
    latest = begin
    if inspection.is_wanted:
        # Only the state at the end counts. But a snapshot of a diverged replica may have the difference already.
        begin = None if begin == until else begin
        if latest is None and inspection.diverged is None:
            latest = found.synced if until is None else until
    with _watching(found, until) as watch:
        if service is None:
            number, name = _choose_service(found, until, name_after(classes), state, watch)
        else:
            is_id = service.isascii() and service.isdigit() and len(service) <= 10 and int(service) <= _ID_MAX
            number, name = int(service) if is_id else service_id(service), service
        snapshot = None if state is None else choose_snapshot(state, found, service=number, at_most=latest)
        if version is None and snapshot is not None:
            version = snapshot.head.version
        replayer = Replayer(
            classes,
            service=number,
            version=version or (1 if log else max(1, read_code_record(DEFAULT_DIRECTORY, machines).version)),
            name=name,
            bad_input=policy,
            digests=digests and not inspection.is_wanted,
            shadow=shadow,
            previous=load_previous(previous or (), machines),
        )
        report = replayer.run(
            found,
            snapshot=None if snapshot is None else snapshot.kernel,
            until=until,
            compare_from=begin,
            on_progress=watch,
            on_end=kernels.append,
        )
    # For drills: whether the replayed version answers at the end of the log.
    is_active = not report.epochs or report.epochs[-1].is_own
    if inspection.is_wanted:
        if report.difference is not None:
            print_note(f"This code differs from the log at {report.difference.position}.")
        elif not all(share.is_own for share in report.epochs) and not previous:
            print_note("Another version answered a part of this log, so it may have had another state.")
        inspection.run(kernels[0], found, output)
        return is_active
    if output is Output.JSON:
        print_json(report_facts(report, name))
    else:
        print_report(report, name)
    _end(report, name)
    return is_active


def _choose_service(
    log: "RecordedLog", until: Position | None, expected: str, state: Path | None, watch: _Watcher
) -> tuple[int, str]:
    """Return id and name of the service to replay if no option names it."""
    from sequencer.replay._start_point import SNAPSHOT_ADVICE, read_snapshots

    if log.start > 0 and state is not None and (snapshots := read_snapshots(state)):
        # The registration may have gone with the start of the log.
        return snapshots[0].head.service, snapshots[0].head.name
    log.earlier.require(Position(0), SNAPSHOT_ADVICE)
    names = log.services(until=until, on_progress=lambda position: watch("services", position))
    found = [item for item in names.items() if len(names) == 1 or item[1] == expected]
    if len(found) == 1:
        return found[0]
    if names:
        known = ", ".join(sorted(names.values()))
        text = f"The log contains several services, but none is named {expected}. Select one with --service: {known}."
    else:
        text = f"The log in {log.path} contains no service registration. Select the service with --service."
    raise ConfigError(text, path="service")


@contextmanager
def _watching(log: "RecordedLog", until: Position | None) -> Iterator[_Watcher]:
    """Show the progress of each pass on standard error, if that is a terminal."""
    whole = log.committed if until is None else until
    with byte_progress(services="looking for services", survey="verifying", replay="replaying") as show:
        yield lambda what, position: show(what, position, whole)


def _end(report: "ReplayReport", service: str) -> None:
    if report.difference is not None:
        raise typer.Exit(ExitCode.DIFFERENT)
    if report.outputs == 0 and report.digests == 0 and report.shadow is None:
        raise FailedError(
            f"Nothing was compared: from {report.compared_from} to {report.end}, the log contains no outputs of "
            f"version {report.version} of {service}. Select another version with --version, or compare with other "
            "versions by --shadow."
        )
