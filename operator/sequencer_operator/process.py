"""Lifecycle of an operator process.

1. The process serves metrics and the liveness probe at once, and then waits for the Lease.
2. As the holder of the Lease, it lists all resources, starts the watch of kopf, and reconciles each resource. kopf
   watches only the kinds that the API server offers when the watch starts. While a resource definition is missing, the
   process asks the API server again every `DEFINITIONS_S`, and restarts the watch when there are more kinds.
3. While a renewal is overdue, the loops do nothing. When another operator has the Lease, the loops end first, then the
   watch. The process stands by again.
4. SIGTERM ends the loops and the watch, and releases the Lease, so that the next operator need not wait.
"""

import asyncio
import contextlib
import logging
import os
import secrets
import signal
import socket
import time
from collections.abc import AsyncIterator, Collection
from dataclasses import dataclass

import aiohttp
import kopf
from aiohttp import web
from kubernetes.aio import config as kube_config
from kubernetes.aio.client import ApiClient, Configuration

from sequencer_operator.api import GROUP, VERSION
from sequencer_operator.handlers import make_registry
from sequencer_operator.kube import KubeApi, KubeError, Lease
from sequencer_operator.metrics import Watching
from sequencer_operator.node_admin import NodeAdmin
from sequencer_operator.resource_loop import RESOURCES, Reconciler
from sequencer_operator.tasks import background, wait_for_event

logger = logging.getLogger(__name__)

RELIST_S = 300.0
LOOK_S = 0.2
WATCH_END_S_MAX = 5.0
WATCH_AGAIN_S = 5.0
DEFINITIONS_S = 2.0
ANSWER_S_MAX = 5.0
LEASE_NAME = "sequencer-operator"


@dataclass(frozen=True)
class Settings:
    """Settings of one operator process.

    Attributes:
        namespace: Namespace of its Lease.
        listen: Address of metrics and probes, as host and port; all addresses if the host is empty.
        lease_s: Time after which a Lease that is not renewed expires, in seconds.
        node_image: Image for new clusters without `spec.image`; empty for none.
        watched: The only namespaces with resources; empty for all.
    """

    namespace: str
    listen: tuple[str, int]
    lease_s: float
    node_image: str
    watched: tuple[str, ...] = ()


async def run_operator(settings: Settings) -> None:
    """Run until SIGTERM or SIGINT.

    Raises:
        kubernetes.aio.config.ConfigException: There is neither a service account nor a kubeconfig.
    """
    stopping = asyncio.Event()
    _take_signals(stopping)
    configuration = await load_config()
    identity = f"{os.environ.get('POD_NAME') or socket.gethostname()}-{secrets.token_hex(4)}"
    async with ApiClient(configuration) as client, aiohttp.ClientSession(trust_env=False) as session:
        api = KubeApi(client, settings.watched)
        lease = Lease(
            api,
            namespace=settings.namespace,
            name=LEASE_NAME,
            identity=identity,
            duration_s=settings.lease_s,
        )
        watching = Watching(
            is_holding=lambda: lease.is_held, lease_age_s=lambda: time.monotonic() - lease.tried_at
        )
        async with _served(watching, settings.listen), background(lease.run()):
            while not stopping.is_set():
                if not lease.is_held:
                    await wait_for_event(stopping, LOOK_S)
                    continue
                reconciler = Reconciler(
                    api, NodeAdmin(session), lease, watching, node_image=settings.node_image
                )
                await _act(api, reconciler, lease, stopping)
            await lease.release()


async def load_config() -> Configuration:
    """Return the settings of the client, from the service account of the pod, or else from the kubeconfig."""
    try:
        kube_config.load_incluster_config()  # type: ignore[no-untyped-call]  # of the client
    except kube_config.ConfigException:
        await kube_config.load_kube_config()  # type: ignore[no-untyped-call]  # of the client
    configuration = Configuration.get_default()
    # Python refuses a CA without a key usage, as some Kubernetes clusters have; kubectl accepts it. Chain and name
    # are still verified.
    configuration.disable_strict_ssl_verification = True
    return configuration


async def _act(api: KubeApi, reconciler: Reconciler, lease: Lease, stopping: asyncio.Event) -> None:
    """Reconcile all resources of the kinds that the API server offers now, until another operator has the Lease."""
    epoch = lease.epoch
    served = await _served_kinds(api)
    if not served:
        if served is not None:
            logger.warning(
                "the resource definitions of %s are missing: install the chart, or apply crds/", GROUP
            )
        await wait_for_event(stopping, DEFINITIONS_S)
        return
    stop_flag = asyncio.Event()
    watch = asyncio.create_task(
        kopf.operator(
            registry=make_registry(reconciler),
            clusterwide=not api.namespaces,
            namespaces=api.namespaces,
            standalone=True,
            # By default kopf reads the name of the user, which may be missing in a container.
            identity=lease.identity,  # type: ignore[arg-type]  # a string by a name that kopf keeps to itself
            stop_flag=stop_flag,
        )
    )
    try:
        async with background(_relist(reconciler, served)):
            asked_at = time.monotonic()
            while lease.lasts(epoch) and not stopping.is_set():
                if served != set(RESOURCES) and time.monotonic() - asked_at > DEFINITIONS_S:
                    asked_at = time.monotonic()
                    if (await _served_kinds(api) or served) > served:
                        logger.info("found new resource definitions; restarting the watch")
                        return
                if watch.done():
                    if watch.exception() is None:
                        # kopf handled signals for a moment, and ended because of one.
                        stopping.set()
                    else:
                        logger.error("the watch has failed; restarting it", exc_info=watch.exception())
                        await wait_for_event(stopping, WATCH_AGAIN_S)
                    return
                # kopf installs its own signal handlers when it starts. Replace them, so that a signal ends the loops
                # before the watch.
                _take_signals(stopping)
                await wait_for_event(stopping, LOOK_S)
    finally:
        await reconciler.stop()
        if stopping.is_set():
            # The loops have ended, so the next operator need not wait for the end of the watch.
            await lease.release()
        stop_flag.set()
        _, late = await asyncio.wait({watch}, timeout=WATCH_END_S_MAX)
        if late:
            logger.warning("the watch did not stop in time; cancelling it")
            watch.cancel()
            await asyncio.wait({watch}, timeout=WATCH_END_S_MAX)
        _take_signals(stopping)


def _take_signals(stopping: asyncio.Event) -> None:
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopping.set)


async def _served_kinds(api: KubeApi) -> frozenset[str] | None:
    """Return the resource kinds of the operator that the API server offers; None if it does not answer."""
    try:
        return frozenset(RESOURCES) & await api.served_kinds(GROUP, VERSION, wait_s=ANSWER_S_MAX)
    except KubeError as error:
        logger.warning("cannot read the resource kinds of the API server: %s", error)
        return None


async def _relist(reconciler: Reconciler, kinds: Collection[str]) -> None:
    """List all resources periodically, in case the watch has missed events."""
    while True:
        try:
            await reconciler.find(kinds)
        except KubeError as error:
            logger.warning("cannot list the resources: %s", error)
            await asyncio.sleep(1.0)
            continue
        await asyncio.sleep(RELIST_S)


@contextlib.asynccontextmanager
async def _served(watching: Watching, listen: tuple[str, int]) -> AsyncIterator[None]:
    runner = web.AppRunner(watching.application(), access_log=None, handle_signals=False)
    await runner.setup()
    try:
        await web.TCPSite(runner, listen[0] or None, listen[1]).start()
        logger.info("serving metrics and probes at %s:%d", *listen)
        yield
    finally:
        await runner.cleanup()
