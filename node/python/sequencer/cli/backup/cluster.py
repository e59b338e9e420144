"""The commands of backups that need the running cluster: `archiver`, `release-hold` and `activate`."""

import re
import signal
from typing import Annotated

import typer

from sequencer._problems import Step
from sequencer._system._stop_requests import Stopping
from sequencer.cli.backup.restore_options import SkipStoreOption
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.log_level import LogLevelOption
from sequencer.cli.option_groups import StdinOption
from sequencer.cli.output import Output, OutputOption, as_advice, print_json, print_note, print_text
from sequencer.cli.secondary_option import SecondaryOption, wait_at_secondary
from sequencer.cli.status import describe_holder
from sequencer.errors import ConfigError, SequencerError
from sequencer.node.logs import LogLevel, start_logging


def archiver(
    options: ConnectionOptions,
    *,
    delay: Annotated[
        float,
        typer.Option("--delay", metavar="SECONDS", help="Longest time until new log is stored.", min=0.1),
    ] = 2.0,
    report_mib: Annotated[
        float,
        typer.Option(
            "--report-mib",
            metavar="MIB",
            help="MiB of log after which the nodes are told that they may trim what is stored.",
            min=0.01,
        ),
    ] = 16.0,
    keep_snapshots: Annotated[
        int | None,
        typer.Option(
            "--keep-snapshots",
            metavar="COUNT",
            help="Stored snapshots to keep of each version of a service: the newest ones, and a spread of older ones. "
            "0 keeps all. By default, all of the last week stay, one of each earlier day, and those of switches.",
            envvar="SEQUENCER_KEEP_SNAPSHOTS",
            min=0,
        ),
    ] = None,
    recovery_window: Annotated[
        str | None,
        typer.Option(
            "--recovery-window",
            metavar="PERIOD",
            help="Delete for good the log and snapshots that no restore to this last period needs, such as 30d or "
            "12h. By default, no log is deleted.",
            envvar="SEQUENCER_RECOVERY_WINDOW",
        ),
    ] = None,
    takes_over: Annotated[
        bool,
        typer.Option(
            "--take-over",
            help="These stores replace the earlier ones, whose hold has no name: after a restore, or below cluster "
            "version 4. The nodes may then trim log that the earlier stores lack.",
            envvar="SEQUENCER_TAKE_OVER",
        ),
    ] = False,
    metrics: Annotated[
        str | None,
        typer.Option(
            "--metrics", metavar="HOST:PORT", help="Address for metrics, probes and the status as JSON."
        ),
    ] = None,
    secondary_of: SecondaryOption = None,
    log_level: LogLevelOption = LogLevel.INFO,
    stop_with_stdin: StdinOption = False,
) -> None:
    """Run the archiver, which copies the committed log to object stores, until SIGTERM or SIGINT.

    It continues an earlier copy, and may run on any host. Once it has run, the nodes keep all log that is not stored
    yet, also after it has stopped; `sequencer backup release-hold` ends that. Replicas with `--store` read older log
    from the stores.

    Example: sequencer backup archiver --store s3://backups/main --metrics 0.0.0.0:9100
    """
    # The libraries of stores and metrics load slowly, and other commands do not need them.
    from sequencer.archiving import ArchiverSettings, run_archiver

    window_s = None if recovery_window is None else _seconds_of(recovery_window)
    if secondary_of is not None:
        start_logging({}, level=log_level)
        wait_at_secondary(options.admin(), secondary_of, metrics, stop_with_stdin=stop_with_stdin)
    connection = options.admin().resolved()
    start_logging({"cluster": connection.cluster}, level=log_level)
    settings = ArchiverSettings(
        delay_s=delay,
        report_bytes=round(report_mib * 2**20),
        keep_snapshots=keep_snapshots,
        recovery_window_s=window_s,
        takes_over=takes_over,
        metrics=metrics,
    )
    with Stopping((signal.SIGTERM, signal.SIGINT), with_stdin=stop_with_stdin) as stopping:
        run_archiver(connection, settings, is_stopping=stopping.is_set)


def _seconds_of(window: str) -> float:
    # No unit is guessed: `6m` could mean months, and would delete nearly everything as minutes.
    found = re.fullmatch(r"([1-9][0-9]{0,5})([dh])", window.strip())
    if found is None:
        raise ConfigError(
            f"{window!r} is no recovery window. Write whole days or hours, such as 30d or 12h.",
            path="--recovery-window",
        )
    return int(found[1]) * {"d": 86400.0, "h": 3600.0}[found[2]]


def release_hold(
    options: ConnectionOptions,
    url: Annotated[
        str | None,
        typer.Argument(
            metavar="[URL]", help="The store, as `sequencer status` names it. Default: all stores."
        ),
    ] = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Let the nodes trim log that a store lacks, because the store is lost or no longer used.

    The store keeps what it has. An archiver that can write to it sets its hold again, so remove the store there first.
    Once no store holds the log, each service holds it from its base or its registration on.

    Example: sequencer backup release-hold s3://backups/old --node db1:7401
    """
    admin = options.admin(changes=True)
    done = admin.backup.release_hold(url)
    if output is Output.JSON:
        print_json(done.as_json())
        return
    print_text(f"Trims of the log no longer wait for {url or 'any store'}.")
    try:
        holder = admin.leader().retention.holder
    except SequencerError:
        # The hold is released, also if the connection cannot ask the leader for the next one.
        return
    if holder is not None:
        print_text(describe_holder(holder))
        if holder.kind == "service":
            step = Step(
                "To free that space, run {command} with a store that works, and give the replicas that --store too. A "
                "directory on another disk is enough.",
                "backup archiver",
                ("--store", "URL"),
            )
            print_text(as_advice(step))


def activate(
    options: ConnectionOptions,
    instead_of: Annotated[
        str | None,
        typer.Option(
            "--instead-of",
            metavar="UUID",
            help="For a copy: the cluster whose place it takes, for good. Make sure that it is down: a site that keeps "
            "running while it is cut off from its stores cannot be fenced. The copy lacks its newer messages.",
        ),
    ] = None,
    skipped: SkipStoreOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Let a cluster act: a restored copy, a fenced one, or one whose replacement has not finished.

    Name all stores of the cluster. The command refuses if they show a finished replacement, or another cluster with the
    positions of a copy. It withdraws a replacement that has not finished. A copy replaces its original, which
    `--instead-of` must name; that takes 10 s. Skip a store only if no other site has taken over from it.

    Example: sequencer backup activate --node db1:7401 --store s3://backups/main
    """
    done = options.admin(changes=True).backup.activate(skipped=skipped or (), instead_of=instead_of)
    if skipped:
        step = Step(
            "If a skipped store names a replacement, the archiver closes this cluster as soon as it can read that "
            "store. In that case, {command} shows the replacement.",
            "backup status",
            (*(word for url in skipped for word in ("--store", url)),),
        )
        print_note(as_advice(step))
    if output is Output.JSON:
        print_json(done.frame.as_json())
    else:
        print_text("The cluster takes messages, and its gateways may become active.")
