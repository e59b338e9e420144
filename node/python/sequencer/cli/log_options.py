"""Options of the commands that read the log, and the log that they select."""

import os
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer._problems import Problem, Step
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.times import parse_since
from sequencer.errors import ConfigError, StorageError
from sequencer.monitoring.frame_filter import HEARTBEAT, FrameFilter, Kind

if TYPE_CHECKING:
    from sequencer.replay import ClusterLog, LogHistory
    from sequencer.replay.log_directory import LogDirectory
    from sequencer.state_machine.message_types import MessageTypes

LogOption = Annotated[
    Path | None,
    typer.Option(
        "--log",
        metavar="DIRECTORY",
        help="Read the data directory of a node, or a copy of it, instead of a cluster. The node need not run.",
    ),
]
StoredOption = Annotated[
    bool,
    typer.Option(
        "--stored",
        help="Read only the object stores, instead of a cluster. If they contain several clusters, select one with "
        "--cluster.",
    ),
]
FromOption = Annotated[
    int | None,
    typer.Option("--from", metavar="POSITION", help="First position; default: start of the log.", min=0),
]
ToOption = Annotated[
    int | None,
    typer.Option("--to", metavar="POSITION", help="Position to stop at; default: end of the log.", min=0),
]
CountOption = Annotated[
    int | None, typer.Option("--count", "-n", metavar="COUNT", help="Stop after this many frames.", min=1)
]


@dataclass(frozen=True)
class FilterOptions:
    """Options that select frames."""

    kind: Annotated[
        list[Kind] | None,
        typer.Option(
            "--kind",
            metavar="KIND",
            help="Print only frames of this kind, such as `message`; may be repeated. The heartbeats of gateways count "
            f"as `{HEARTBEAT}`.",
        ),
    ] = None
    classes: Annotated[
        list[str] | None,
        typer.Option(
            "--class",
            metavar="CLASS|SCHEMA",
            help="Print only messages of this class, or with this schema id; may be repeated.",
        ),
    ] = None
    services: Annotated[
        list[str] | None,
        typer.Option(
            "--service", metavar="NAME|ID", help="Print only frames of this service; may be repeated."
        ),
    ] = None

    conditions: Annotated[
        list[str] | None,
        typer.Option(
            "--where",
            metavar="FIELD=VALUE",
            help="Print only messages with this value, such as `account=ann`; if repeated, with all of them.",
        ),
    ] = None
    since: Annotated[
        str | None,
        typer.Option(
            "--since",
            metavar="DURATION|TIME",
            help="Begin at this time: `15m` ago, the last `10:15` in UTC, or `2027-01-31T10:15+01:00`.",
        ),
    ] = None

    def check_start(self, *others: object) -> None:
        """Raise `typer.BadParameter` if another option says where to begin too."""
        if self.since is not None and any(one is not None and one is not False for one in others):
            raise typer.BadParameter("--since says where to begin. Leave out --from and --from-end.")

    def filter(self, types: MessageTypes | None) -> FrameFilter:
        """Return the filter, or raise `typer.BadParameter` for an unknown class, or a wrong value."""
        try:
            return FrameFilter(
                self.kind or (),
                self.classes or (),
                self.services or (),
                types,
                conditions=self.conditions or (),
                since_ns=0 if self.since is None else parse_since(self.since),
            )
        except ConfigError as error:
            raise typer.BadParameter(str(error)) from error


def check_range(from_position: int | None, to_position: int | None) -> None:
    """Raise `typer.BadParameter` if a range ends before it begins."""
    if from_position is not None and to_position is not None and from_position > to_position:
        raise typer.BadParameter(f"--from {from_position} lies after the end at {to_position}.")


def disk_of(log: Path | None, options: ConnectionOptions) -> Path | None:
    """Return the data directory to read; None to read from the cluster.

    A cluster of `sequencer dev` is read from the disk of its most advanced node, so it need not run.
    """
    # These packages load slowly, and `subscribe` does not need them.
    from sequencer._records._log_files import cluster_of
    from sequencer.replay.log_directory import LogDirectory, most_committed

    if log is None:
        if not (directory := options.selection.settings.directory):
            return None
        if not (nodes := sorted(Path(directory).glob("node-*/"))):
            text = f"{directory} contains no log."
            step = Step(
                "Start a cluster with {command}, select one with --node, or name the data directory of a node as "
                "--help describes.",
                "dev",
            )
            raise Problem("no_local_cluster", text, {"path": directory}, (step,)).error(StorageError)
        log = most_committed(nodes)
    if options.cluster is not None:
        found = cluster_of(LogDirectory(log).segments)
        if found != options.cluster.lower():
            raise typer.BadParameter(
                f"{log} has the log of cluster {found or 'unknown'}, not of {options.cluster}. Select that one with "
                "--node, or with --connect and --cluster."
            )
    return log


def open_frames(disk: Path | None, options: ConnectionOptions) -> LogDirectory | ClusterLog:
    """Return the log in a data directory, or else that of the cluster, for reading frames."""
    # Import the SDK only here: it loads slowly, and `subscribe` does not need it.
    from sequencer.replay import ClusterLog
    from sequencer.replay.log_directory import LogDirectory

    return ClusterLog(options.connection()) if disk is None else LogDirectory(disk, _named_stores(options))


def open_history(disk: Path | None, options: ConnectionOptions) -> LogHistory:
    """Return the log in a data directory, or else that of the cluster, for a replay or a table."""
    from sequencer.replay import ClusterLog, RecordedLog

    return (
        ClusterLog(options.connection()) if disk is None else RecordedLog(disk, stores=_named_stores(options))
    )


def open_stored(log: Path | None, options: ConnectionOptions) -> LogHistory:
    """Return the log in the selected stores, for `--stored`."""
    from sequencer.replay import StoredLog

    if log is not None:
        raise typer.BadParameter("--stored and --log select two logs. Use only one of them.")
    stores, cluster = stored_selection(options)
    return StoredLog(stores, cluster=cluster)


def stored_selection(options: ConnectionOptions) -> tuple[tuple[str, ...], str | None]:
    """Return the URLs of the selected stores, and the UUID of the selected cluster; None for the only one."""
    from sequencer.cli.backup.stores import directory_cluster, open_stores, stored_cluster

    default = None if options.cluster else directory_cluster(options) or os.environ.get("SEQUENCER_CLUSTER")
    return open_stores(options).urls, stored_cluster(options, default=default or None)


def _named_stores(options: ConnectionOptions) -> tuple[str, ...] | None:
    """Return the stores that the user has named; None lets a disk find those of its own cluster."""
    return options.stores() if options.selection.settings.stores else None
