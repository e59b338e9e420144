"""Checks the settings of a gateway, opens its state directory, and runs its host."""

import asyncio
import contextlib
from collections.abc import Callable

import msgspec

from sequencer.environment import SYSTEM, Environment
from sequencer.gateway._gateway import Gateway
from sequencer.gateway._host import GatewayHost
from sequencer.gateway._settings import GatewaySettings
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.state_machine.sent_messages import check_declared


async def run_gateway(
    settings: GatewaySettings,
    gateway: Gateway,
    stopping: asyncio.Event,
    *,
    on_start: Callable[[GatewayHost], None] = lambda _: None,
    environment: Environment = SYSTEM,
) -> None:
    """Run a gateway until a stop request.

    Args:
        on_start: Called with the host before it starts, to monitor it.
        environment: Clock and executor for snapshots and uploads, and the choice of the nearest node. Sessions and
            leases always use the event loop and the clock of the operating system.

    Raises:
        ConfigError: A setting is out of bounds, or the state directory belongs to another group.
        StorageError: Another process uses the state directory, or it cannot be opened.
        SequencerError: As `GatewayHost.run`.
    """
    settings.check()
    check_declared([type(gateway)])
    read_at = await asyncio.to_thread(environment.transport.nearest, settings.read_at, settings.addresses)
    settings = msgspec.structs.replace(settings, read_at=read_at)
    with (
        contextlib.nullcontext() if settings.state is None else SnapshotDirectory(settings.state) as directory
    ):
        snapshots = GatewaySnapshots(settings, gateway, directory, environment=environment)
        host = GatewayHost(settings, gateway, snapshots)
        on_start(host)
        await host.run(stopping)
