"""`sequencer secondary`: shows whether a secondary site could take over, and lets it replace the primary."""

from collections.abc import Sequence
from typing import Annotated

import typer

from sequencer._problems import Step
from sequencer._text._units import duration_text
from sequencer.admin._secondary import Secondary, judge_secondary, require_ready
from sequencer.admin._selection import split_addresses
from sequencer.cli.backup.restore_options import SkipStoreOption
from sequencer.cli.backup.stores import IgnoreOption, open_stores
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import EPILOG
from sequencer.cli.option_groups import Commands, without_variable
from sequencer.cli.output import Output, OutputOption, as_advice, print_json, print_note, print_text

app = Commands(help="Check a secondary site, and let it replace the primary.", no_args_is_help=True)
_LEADER_S = 60.0
_Replicas = Annotated[
    list[str] | None,
    typer.Option(
        "--replica-address",
        metavar="ADDRESS",
        help="Metrics address of a replica at the secondary site, as host:port; repeat it or use commas.",
        envvar="SEQUENCER_REPLICA_ADDRESSES",
        callback=without_variable,
    ),
]
_Wait = Annotated[
    float, typer.Option("--wait", metavar="SECONDS", help="Longest wait for the primary to close.", min=0)
]


@app.command(epilog=EPILOG)
def status(
    *,
    options: ConnectionOptions,
    replicas: _Replicas = None,
    ignored: IgnoreOption = None,
    output: OutputOption = Output.TEXT,
) -> None:
    """Show whether the secondary could take over, what a failover would lose, and how long it would take.

    Select the members of the secondary. The command exits with 0 only if it is ready.

    Example: sequencer secondary status --node west1:7401,west2:7401,west3:7401 --replica-address west1:9464
    """
    found = _judge(options, replicas, ignored)
    if output is Output.JSON:
        print_json(found)
    else:
        print_text(*_lines(found))
    require_ready(found)


@app.command(epilog=EPILOG)
def switchover(
    *,
    options: ConnectionOptions,
    replicas: _Replicas = None,
    ignored: IgnoreOption = None,
    skipped: SkipStoreOption = None,
    wait: _Wait = 15.0,
    output: OutputOption = Output.TEXT,
) -> None:
    """Close the primary, and let the secondary continue its log. No acknowledged message is lost.

    Select the members of the secondary, and all stores. If the secondary is not ready, the command changes nothing.

    Example: sequencer secondary switchover --profile west --replica-address west1:9464
    """
    _replace(options, _judge(options, replicas, ignored), skipped or (), wait, output, is_planned=True)


@app.command(epilog=EPILOG)
def failover(
    *,
    options: ConnectionOptions,
    replicas: _Replicas = None,
    ignored: IgnoreOption = None,
    skipped: SkipStoreOption = None,
    wait: _Wait = 15.0,
    output: OutputOption = Output.TEXT,
) -> None:
    """Let the secondary continue the stored log of a lost primary. The messages behind that log are lost.

    Make sure first that the primary no longer runs. If it does, and reads a store, it closes, and nothing is lost.
    The command warns of each service whose replica is not proved, and goes on.

    Example: sequencer secondary failover --profile west --skip-store s3://east/main
    """
    _replace(options, _judge(options, replicas, ignored), skipped or (), wait, output, is_planned=False)


def _judge(options: ConnectionOptions, replicas: list[str] | None, ignored: list[str] | None) -> Secondary:
    admin = options.admin()
    return judge_secondary(
        admin, split_addresses(replicas or []) or admin.connection.replica_addresses, ignored or ()
    )


def _replace(
    options: ConnectionOptions,
    found: Secondary,
    skipped: Sequence[str],
    wait_s: float,
    output: Output,
    *,
    is_planned: bool,
) -> None:
    # The libraries of the stores load slowly, and the help does not need them.
    from sequencer.admin._takeover import replace_primary
    from sequencer.backup import describe_losses

    warnings: list[str] = []

    def warn(text: str) -> None:
        warnings.append(text)
        print_note(text)

    origin = replace_primary(
        found,
        open_stores(options, changes=True, skipped=skipped).stores,
        is_planned=is_planned,
        skipped=skipped,
        wait_s=wait_s,
        on_waiting=lambda old: print_note(f"Waiting for cluster {old} to close."),
        on_warning=warn,
    )
    for loss in describe_losses(origin):
        print_note(loss)
    print_note(
        f"Cluster {found.cluster} replaces {found.primary}. Waiting for its members to elect a leader."
    )
    options.admin().leader(wait_s=_LEADER_S)
    if output is Output.JSON:
        print_json({"cluster": found.cluster, "origin": origin, "warnings": warnings})
    else:
        print_text(f"Cluster {found.cluster} is the primary now. Move your clients to it.")
        if warnings:
            step = Step(
                "Some services may lack the right code, as said above. Check them with {command}.",
                "service status",
            )
            print_text(as_advice(step))


def _lines(found: Secondary) -> list[str]:
    lines = [f"Cluster {found.cluster} is a secondary of {found.primary}."]
    lines += [f"store {one.store}: {'not ready' if one.obstacle else 'restorable'}" for one in found.stores]
    for one in found.services:
        passed = "proved" if one.build else "drilled, but not known to be the primary's build"
        lines.append(f"service {one.name}, version {one.version}: {'not ready' if one.obstacle else passed}")
    if found.loss_s is not None and found.check_age_s is not None:
        lines += [
            f"A failover would lose at most the last {duration_text(found.loss_s)}; the stores were read "
            f"{duration_text(found.check_age_s)} ago.",
            f"The restore and the start of the services would take about {duration_text(found.takeover_s)}.",
        ]
    if found.has_begun:
        lines.append("A switchover has asked the primary to close, and has not finished. Repeat its command.")
    return [*lines, "The secondary is ready."] if found.is_ready else lines
