"""Runs one gateway as the work of a whole process: with its own event loop, signal handlers and metrics."""

import asyncio
import signal

from sequencer._system._platform import raise_descriptor_limit
from sequencer._system._stop_requests import stop_requests
from sequencer.gateway._gateway import Gateway
from sequencer.gateway._host import GatewayHost
from sequencer.gateway._run import run_gateway
from sequencer.gateway._settings import GatewaySettings
from sequencer.gateway.event_loop import new_event_loop
from sequencer.gateway.metrics import serve_metrics


def run_gateway_process(
    settings: GatewaySettings,
    gateway: Gateway,
    *,
    metrics: str | None = None,
    stdin: int | None = None,
    check_port: int = 0,
) -> None:
    """Run a gateway until SIGTERM or SIGINT. On SIGUSR1 it transfers its role. Must be called in the main thread.

    Args:
        metrics: Address for metrics and probes, as host:port.
        stdin: File descriptor whose end has the same effect as SIGTERM.
        check_port: Port at which clients must be able to reach the gateway before its probes pass; 0 for no check.
    """

    def on_start(host: GatewayHost) -> None:
        asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, host.hand_over)
        if metrics is not None:
            serve_metrics(host, metrics, check_port=check_port)

    async def run() -> None:
        stopping = asyncio.Event()
        with stop_requests(lambda _: stopping.set(), stdin=stdin):
            await run_gateway(settings, gateway, stopping, on_start=on_start)

    # The usual soft limit of 1,024 descriptors is too low for 500 relayed clients, which need two each.
    raise_descriptor_limit()
    with asyncio.Runner(loop_factory=new_event_loop) as runner:
        runner.run(run())
