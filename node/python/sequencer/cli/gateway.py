"""`sequencer gateway`: runs one gateway of a group."""

import asyncio
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from sequencer._stop_requests import stop_requests
from sequencer.cli.connection import ClusterAccess
from sequencer.cli.log_level import LogLevelOption
from sequencer.cli.option_groups import StdinOption
from sequencer.cli.store_option import StoresOption, stores_of
from sequencer.node.logs import LogLevel, start_logging

if TYPE_CHECKING:
    from sequencer.gateway import Gateway, GatewayHost, GatewaySettings

_MIB = 1 << 20


def gateway(
    gateway: Annotated[
        str, typer.Argument(metavar="MODULE:CLASS", help="Gateway class, derived from Gateway.")
    ],
    group: Annotated[
        str, typer.Option("--group", help="Name of the group. One gateway of each group is active.")
    ],
    name: Annotated[str, typer.Option("--name", help="Name of this gateway in the group.")],
    access: ClusterAccess,
    public: Annotated[
        str,
        typer.Option(
            "--public", help="Address for clients; warm gateways redirect clients to the active one."
        ),
    ] = "",
    relay_host: Annotated[
        str,
        typer.Option(
            "--relay-host",
            help="Address of this host for the other gateways. Clients may then connect to any gateway of the group.",
            envvar="SEQUENCER_POD",
        ),
    ] = "",
    linger: Annotated[
        float,
        typer.Option(
            "--linger",
            help="Seconds between a stop request and the handover, in which new clients are routed elsewhere.",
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
        Path | None, typer.Option("--config", help="TOML configuration file for the gateway class.")
    ] = None,
    timeout: Annotated[
        float,
        typer.Option(
            "--timeout",
            help="Seconds after its last heartbeat until another gateway takes over; at least 4 "
            "election timeouts.",
            min=0.1,
        ),
    ] = 1.2,
    state: Annotated[
        Path | None,
        typer.Option("--state", help="Directory for snapshots.", show_default="below --dir or .sequencer"),
    ] = None,
    snapshot_mib: Annotated[
        float, typer.Option("--snapshot-mib", help="MiB of log between snapshots.", min=0.01)
    ] = 64.0,
    stores: StoresOption = None,
    store_mib: Annotated[
        float,
        typer.Option(
            "--store-mib",
            help="MiB of log between two snapshots of the group in the object stores.",
            envvar="SEQUENCER_STORE_MIB",
            min=0,
        ),
    ] = 1024.0,
    check_code: Annotated[
        bool,
        typer.Option(
            "--check-code",
            help="After a change of the code, take the role only if it computes the same state from the log.",
            envvar="SEQUENCER_CHECK_CODE",
        ),
    ] = False,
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
    log_level: LogLevelOption = LogLevel.INFO,
    stop_with_stdin: StdinOption = False,
) -> None:
    """Run one gateway until SIGTERM or SIGINT. It then transfers its role, saves a snapshot and exits.

    On SIGUSR1 it transfers its role and continues as a warm gateway.
    """
    found, addresses = access.members()
    # Import the SDK only here: it loads slowly, and other commands do not need it.
    from sequencer.gateway import GatewaySettings
    from sequencer.gateway.event_loop import new_event_loop
    from sequencer.gateway.loader import load_gateway

    settings = GatewaySettings(
        cluster=found,
        addresses=tuple(addresses),
        identity=access.identity,
        secret=access.secret(),
        group=group,
        name=name,
        public=public,
        relay_host=relay_host,
        linger_s=linger,
        lifeline=lifeline,
        timeout_s=timeout,
        state=state or access.directory / "gateways" / f"{group}-{name}",
        snapshot_bytes=round(snapshot_mib * _MIB),
        stores=stores_of(stores, None if access.connect else access.directory),
        store_bytes=round(store_mib * _MIB),
        read_at=read_at,
        check_code=check_code,
    )
    settings.check()
    made = load_gateway(gateway, config)
    start_logging({"group": group, "name": name}, level=log_level)
    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        runner.run(_run(settings, made, metrics, stop_with_stdin=stop_with_stdin))


async def _run(
    settings: "GatewaySettings", made: "Gateway", metrics: str | None, *, stop_with_stdin: bool
) -> None:
    from sequencer.gateway import run_gateway
    from sequencer.gateway.metrics import serve_metrics

    loop = asyncio.get_running_loop()
    stopping = asyncio.Event()

    def on_start(host: "GatewayHost") -> None:
        loop.add_signal_handler(signal.SIGUSR1, host.hand_over)
        if metrics is not None:
            serve_metrics(host, metrics)

    stdin = sys.stdin.fileno() if stop_with_stdin else None
    with stop_requests(lambda _: stopping.set(), stdin=stdin):
        await run_gateway(settings, made, stopping, on_start=on_start)
