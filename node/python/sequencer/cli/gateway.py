"""`sequencer gateway`: runs one gateway of a group, or frees the log that a group holds."""

import sys
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from sequencer._project import (
    listed_entry,
)
from sequencer.cli.connection import ConnectionOptions
from sequencer.cli.exits import EPILOG
from sequencer.cli.last_words import logging_failure
from sequencer.cli.log_level import LogLevelOption
from sequencer.cli.option_groups import Commands, RunByDefault, StdinOption
from sequencer.cli.output import Output, RefusableOption, print_json, print_text
from sequencer.cli.secondary_option import SecondaryOption, wait_at_secondary
from sequencer.node.logs import LogLevel, start_logging

_MIB = 1 << 20


@logging_failure()
def run(
    *,
    gateway: Annotated[
        str,
        typer.Argument(
            metavar="MODULE:CLASS|NAME", help="Class derived from Gateway, or a gateway in ./pyproject.toml."
        ),
    ],
    group: Annotated[
        str | None,
        typer.Option(
            "--group",
            metavar="NAME",
            help="Name of the group; required with a class. One gateway of each group is active.",
        ),
    ] = None,
    name: Annotated[str, typer.Option("--name", metavar="NAME", help="Name of this gateway in the group.")],
    options: ConnectionOptions,
    public: Annotated[
        str,
        typer.Option(
            "--public",
            metavar="HOST:PORT",
            help="Address for clients; warm gateways redirect clients to the active one.",
        ),
    ] = "",
    relay_host: Annotated[
        str,
        typer.Option(
            "--relay-host",
            metavar="HOST",
            help="Address of this host for the other gateways. Clients may then connect to any gateway of the group.",
            envvar="SEQUENCER_POD",
        ),
    ] = "",
    share_port: Annotated[
        bool,
        typer.Option(
            "--share-port",
            help="Open the port for clients only while active, so that the gateways of one host can use the same one.",
        ),
    ] = False,
    linger: Annotated[
        float,
        typer.Option(
            "--linger",
            metavar="SECONDS",
            help="Time between a stop request and the handover, in which new clients are routed elsewhere.",
            envvar="SEQUENCER_LINGER_S",
            min=0,
        ),
    ] = 0.0,
    lifeline: Annotated[
        str,
        typer.Option(
            "--lifeline",
            metavar="PATH",
            help="Unix socket of a node on this host that has the same option, and sees at once if this process "
            "dies; may contain *.",
            envvar="SEQUENCER_LIFELINE",
        ),
    ] = "",
    config: Annotated[
        Path | None,
        typer.Option(
            "--config", metavar="PATH", help="TOML configuration of the class; may contain ${VARIABLE}."
        ),
    ] = None,
    takeover_after: Annotated[
        float,
        typer.Option(
            "--takeover-after",
            metavar="SECONDS",
            help="Time after its last heartbeat until another gateway takes over; at least 4 election timeouts, to "
            "which the default rises.",
            min=0.1,
        ),
    ] = 1.2,
    state: Annotated[
        Path | None,
        typer.Option(
            "--state",
            metavar="DIRECTORY",
            help="Directory for snapshots.",
            show_default="below --dir or .sequencer",
        ),
    ] = None,
    snapshot_mib: Annotated[
        float, typer.Option("--snapshot-mib", metavar="MIB", help="MiB of log between snapshots.", min=0.01)
    ] = 64.0,
    store_mib: Annotated[
        float,
        typer.Option(
            "--store-mib",
            metavar="MIB",
            help="MiB of log between two snapshots of the group in the object stores.",
            envvar="SEQUENCER_STORE_MIB",
            min=0,
        ),
    ] = 1024.0,
    check_code: Annotated[
        bool | None,
        typer.Option(
            "--check-code/--no-check-code",
            help="Changed code first numbers and routes messages beside the active gateway, and ends if it differs. "
            "--check-code also makes it wait until enough was compared; --no-check-code omits the comparison.",
            envvar="SEQUENCER_CHECK_CODE",
            show_default=False,
        ),
    ] = None,
    check_messages: Annotated[
        int,
        typer.Option(
            "--check-messages",
            metavar="COUNT",
            help="Routes that a canary must have compared; messages, if the class records no routes.",
            envvar="SEQUENCER_CHECK_MESSAGES",
            min=1,
        ),
    ] = 10,
    accept_code: Annotated[
        str,
        typer.Option(
            "--accept-code",
            metavar="VERSION",
            help="Let this version take the role although it differs, or cannot be compared. Its log names it.",
            envvar="SEQUENCER_ACCEPT_CODE",
        ),
    ] = "",
    check_port: Annotated[
        int,
        typer.Option(
            "--check-port",
            metavar="PORT",
            help="Fail the probes /startedz and /readyz unless the gateway listens on this port, and not only on "
            "loopback; 0 for no check.",
            envvar="SEQUENCER_CHECK_PORT",
            min=0,
            max=65535,
        ),
    ] = 0,
    read_at: Annotated[
        str,
        typer.Option(
            "--read-at", metavar="near|any|leader|near:HOST|ADDRESS", help="Node to read the log from."
        ),
    ] = "near",
    metrics: Annotated[
        str | None,
        typer.Option("--metrics", metavar="HOST:PORT", help="Address for metrics and probes."),
    ] = None,
    secondary_of: SecondaryOption = None,
    log_level: LogLevelOption = LogLevel.INFO,
    stop_with_stdin: StdinOption = False,
) -> None:
    """Run one gateway until SIGTERM or SIGINT. It then transfers its role, saves a snapshot and exits.

    On SIGUSR1 it transfers its role and continues as a warm gateway.

    Example: sequencer gateway run desk:DeskGateway --group desk --name a --public 10.0.0.7:8080
    """
    listed = None
    if (entry := listed_entry(gateway, "gateway")) is not None:
        gateway, group, listed = entry.entrypoint, group or entry.name, entry.config_source
    if group is None:
        raise typer.BadParameter("--group is required with a class.")
    if secondary_of is not None:
        from sequencer.gateway.loader import load_gateway

        # Missing code or a wrong configuration must show before a switchover.
        load_gateway(gateway, config or listed)
        start_logging({"group": group, "name": name}, level=log_level)
        wait_at_secondary(options.admin(), secondary_of, metrics, stop_with_stdin=stop_with_stdin)
    found = options.admin().resolved()
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer.gateway import GatewaySettings
    from sequencer.gateway.loader import load_gateway
    from sequencer.gateway.process import run_gateway_process

    settings = GatewaySettings(
        cluster=found.cluster,
        addresses=tuple(found.addresses),
        identity=found.identity,
        secret=found.secret,
        tls=found.tls,
        group=group,
        name=name,
        public=public,
        relay_host=relay_host,
        shares_port=share_port,
        linger_s=linger,
        lifeline=lifeline,
        timeout_s=takeover_after,
        state=state or options.local_directory() / "gateways" / f"{group}-{name}",
        snapshot_bytes=round(snapshot_mib * _MIB),
        stores=tuple(found.stores),
        store_bytes=round(store_mib * _MIB),
        read_at=read_at,
        check_code=check_code,
        check_messages=check_messages,
        accept_code=accept_code,
    )
    settings.check()
    made = load_gateway(gateway, config or listed)
    start_logging({"group": group, "name": name}, level=log_level)
    run_gateway_process(
        settings,
        made,
        metrics=metrics,
        check_port=check_port,
        stdin=sys.stdin.fileno() if stop_with_stdin else None,
    )


def delete(
    group: Annotated[str, typer.Argument(metavar="GROUP", help="Name of the group.")],
    options: ConnectionOptions,
    output: RefusableOption = Output.TEXT,
) -> None:
    """Free the log that a gateway group holds, so that it can be trimmed. Stop all its gateways first.

    After a trim, a gateway of the group starts only from a snapshot that the remaining log continues.

    Example: sequencer gateway delete desk
    """
    done = options.admin(changes=True).delete_gateway_group(group)
    if output is Output.JSON:
        print_json({"ok": True, **asdict(done)})
    elif done.outcome == "already_admitted":
        print_text(f"No gateway group {group} holds log, so nothing has changed.")
    else:
        print_text(f"Gateway group {group} holds no log any more.")


app = Commands(
    cls=RunByDefault,
    no_args_is_help=True,
    help="Run a gateway with `sequencer gateway module:Class`, or free the log that its group holds.",
)
app.command(epilog=EPILOG)(run)
app.command(epilog=EPILOG)(delete)
