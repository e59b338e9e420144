"""The node process: start, admin endpoint, and stop on a signal or when the native node stops.

1. One event loop in the main thread serves the admin endpoint. Blocking calls run in other threads.
2. A new member creates or restores its log. The native node opens the log, binds its port and runs on its own threads.
   Until then the admin endpoint reports that the process is alive and not ready, and what it does.
3. On the first SIGTERM or SIGINT the node transfers its leadership and stops. On the second one it stops without a
   transfer. While the log is being opened, these signals end the process at once, because the log can be opened after
   any crash. SIGHUP counts only if the node uses a terminal.
4. The process exits after the node: with status 0 after a clean stop, with status 1 and a message if the node stopped
   by itself.
"""

import asyncio
import contextlib
import logging
import os
import signal
import socket
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from importlib.metadata import version
from pathlib import Path

import msgspec
import uvicorn
from uvicorn.protocols.http.h11_impl import H11Protocol

from sequencer import _native
from sequencer._problems import Problem
from sequencer._records._log_times import position_before
from sequencer._system._private_files import keep_private
from sequencer._system._stop_requests import hangup_signals, stop_requests
from sequencer.counters import CountersError, read_counters
from sequencer.errors import NotFormattedError, StartError, UnavailableError
from sequencer.node.access import Access
from sequencer.node.admin import audit, make_admin
from sequencer.node.admin_listener import Caller, accept_forever
from sequencer.node.admin_surface import Surface
from sequencer.node.config import NodeConfig
from sequencer.node.config_check import split_address
from sequencer.node.config_file import config_to_json, read_admin_token, read_first_version
from sequencer.node.evidence import Evidence
from sequencer.node.health_log import Watch
from sequencer.node.known_members import KnownMembers
from sequencer.node.lifelines import serve_lifelines
from sequencer.node.metrics import NodeCollector, make_registry
from sequencer.node.native import NativeNode
from sequencer.node.peer_endpoints import admin_endpoint_of
from sequencer.node.saved_state import read_saved_state
from sequencer.node.startup import Opening
from sequencer.node.status import NodeStatus, ProcessStatus
from sequencer.node.upgrading import raise_old_version

logger = logging.getLogger(__name__)

WAIT_SLICE_S = 0.25
"""Longest single wait for the node to stop. After a cancellation, the waiting thread ends within this time."""
ADMIN_CONNECTIONS_MAX = 256
REFRESH_S = 0.5
ADMIN_CLOSE_S_MAX = 1
_RELEASE = version("sequencer-node")
"""Read at the start, because an upgrade replaces the installed package while the old process still runs."""


class NodeEndedError(Exception):
    """The node stopped without a request. The message gives the reason."""


def run_node(
    config: NodeConfig,
    *,
    stop_at_end_of: int | None = None,
    lifeline: Path | None = None,
    prepare: Callable[[Callable[[Problem], None]], None] = lambda _describe: None,
    is_secondary: bool = False,
) -> None:
    """Run a node until it receives a request to stop. Must be called in the main thread.

    Args:
        config: Configuration of the node.
        stop_at_end_of: File descriptor, such as 0 for standard input, whose end has the same effect as SIGTERM. The
            node then stops together with its parent process.
        lifeline: Unix socket for the gateways on this host; see `lifelines`.
        prepare: Initialises or restores the directory. It runs only if token, certificates and rules are valid, in a
            thread, while the admin endpoint answers. It gets a function that takes its current step, for probes.
        is_secondary: Whether `prepare` waits without an end, so that a request to stop is no failure there.

    Raises:
        ConfigError: A setting is invalid.
        NotFormattedError: The directory contains no log yet.
        StorageError: The log cannot be used.
        StartError: A port is in use.
        NodeEndedError: The node stopped without a request.
    """
    # Opening the log may take long, and logrotate does not wait for it.
    hangup_signals()
    token = read_admin_token(config)
    access = Access(config.tls_directory) if config.tls_directory else None
    with contextlib.ExitStack() as stack:
        # The admin endpoint binds its port first, because a node that cannot be monitored must not start.
        admin_socket = stack.enter_context(bind_admin(config.admin)) if config.admin else None
        stack.enter_context(_interrupt_ends_at_once())
        asyncio.run(
            serve(
                lambda: start_node(config, access),
                config,
                token=token,
                admin_socket=admin_socket,
                stop_at_end_of=stop_at_end_of,
                lifeline=lifeline,
                access=access,
                prepare=prepare,
                is_secondary=is_secondary,
            )
        )


def start_node(config: NodeConfig, access: Access | None = None) -> NativeNode:
    """Open the log and start the native node. Reading the newest part of the log takes most of the time.

    Raises:
        UnavailableError: The disk is full, or too many files are open; nothing has changed.
        NotFormattedError, StorageError, StartError: As for `run_node`.
    """
    fields = msgspec.json.decode(config_to_json(config, first_version=read_first_version()))
    fields["access"] = None if access is None else msgspec.Raw(access.native)
    try:
        node = _native.Node(msgspec.json.encode(fields))
    except NotFormattedError as error:
        raise NotFormattedError(
            f"{config.directory} contains no log. If this node is new, start it once with --init. If it has run "
            "before, its data is lost: add it as a new member, with a new id and a new data UUID."
        ) from error
    facts = {"address": node.address, "directory": config.directory, "durability": config.durability}
    keep_private(Path(config.directory), "log")
    logger.info("the node has started", extra={"facts": facts})
    tell_report(msgspec.json.decode(node.report))
    return node


def tell_report(report: dict[str, object]) -> None:
    """Log the result of opening the log. Damage is reported even if peers repair it a moment later."""
    match report["health"]:
        case "clean":
            logger.info("the log is intact", extra={"facts": report})
        case "doubtful":
            logger.warning(
                "the end of the log is incomplete or damaged, and may have been acknowledged; this node cannot lead "
                "until it has checked this with its peers",
                extra={"facts": report},
            )
        case _:
            logger.error(
                "acknowledged parts of the log are damaged; this node recovers them from its peers; check the disk",
                extra={"facts": report},
            )


def bind_admin(address: str) -> socket.socket:
    """Bind the port of the admin endpoint.

    Raises:
        StartError: The port is in use, or the address does not belong to this host.
    """
    split = split_address(address)
    assert split is not None, "the configuration was checked"  # noqa: S101  # a bug, not an error of the user
    host, port = split
    try:
        family, kind, protocol, _, place = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
        bound = socket.socket(family, kind, protocol)
        try:
            bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            bound.bind(place)
        except OSError:
            bound.close()
            raise
    except OSError as error:
        text = f"The admin endpoint cannot listen on {address}: {error.strerror}. Change `admin`, or free the port."
        raise StartError(text) from error
    return bound


async def serve(
    start: Callable[[], NativeNode],
    config: NodeConfig,
    *,
    token: str | None,
    admin_socket: socket.socket | None,
    stop_at_end_of: int | None,
    lifeline: Path | None = None,
    access: Access | None = None,
    prepare: Callable[[Callable[[Problem], None]], None] = lambda _describe: None,
    is_secondary: bool = False,
) -> None:
    """Serve the admin endpoint, start a node and monitor it until it stops.

    Args:
        start: Opens the log and starts the node; runs in a thread.
        config: Configuration of the node.
        token: Bearer token that requests to the admin endpoint need; None for no authentication.
        admin_socket: Listening socket of the admin endpoint; None for no endpoint.
        stop_at_end_of: As for `run_node`.
        lifeline: As for `run_node`.
        access: Certificates and rules; None without TLS.
        prepare, is_secondary: As for `run_node`.

    Raises:
        NodeEndedError: The node stopped without a request.
    """
    opening = Opening()
    known = KnownMembers(Path(config.directory))
    evidence = Evidence(opening, reserve_bytes=config.limits.reserve_bytes)

    def on_status(status: NodeStatus) -> None:
        known.note(status)
        raise_old_version(opening, status)

    watch = Watch(opening, evidence=evidence, on_status=on_status)
    collector = NodeCollector(
        status=lambda: _status_or_none(watch, _describe(config, None)),
        counters=lambda: {} if opening.secondary else _counters_or_none(config.directory),
        secondary=lambda: opening.secondary,
    )
    surface = Surface(
        node=opening,
        watch=watch,
        registry=make_registry(collector),
        saved_state=lambda: read_saved_state(Path(config.directory)),
        position_before=lambda time_ns: position_before(Path(config.directory, "log"), time_ns),
        describe=lambda: _describe(config, access),
        admin_endpoint_of=lambda member, address: admin_endpoint_of(config, member, address),
        secondary=lambda: opening.secondary,
        known_members=lambda: known.digests,
    )
    async with contextlib.AsyncExitStack() as stack:
        if admin_socket is not None:
            await stack.enter_async_context(_admin(surface, token, access, admin_socket))
        # As the first process of a container, a member without a handler would ignore SIGTERM.
        with stop_requests(_end_wait, stdin=stop_at_end_of) if is_secondary else contextlib.nullcontext():
            await opening.prepare(prepare, watch)
        node = await opening.open(start, watch)
        if lifeline is not None:
            await stack.enter_async_context(serve_lifelines(lifeline))
        asked = Asked(node)
        stack.enter_context(stop_requests(asked.stop, stdin=stop_at_end_of))
        await stack.enter_async_context(_background(watch.run()))
        if isinstance(node, _native.Node):
            await stack.enter_async_context(_background(_guard(node, access)))
        why = await _wait(node)
    if why or not asked.is_stopping:
        raise NodeEndedError(why or "it stopped without a request")
    logger.info("the node has stopped")


def _end_wait(why: str) -> None:
    logger.info("stopping", extra={"facts": {"why": why}})
    logging.shutdown()
    os._exit(0)


class Asked:
    """Forwards stop requests to the node."""

    def __init__(self, node: NativeNode) -> None:
        self._node = node
        self.is_stopping = False

    def stop(self, why: str) -> None:
        """Request the node to stop. Only the first request lets a leader transfer its leadership."""
        hand_over = not self.is_stopping
        self.is_stopping = True
        logger.info("stopping", extra={"facts": {"why": why, "hand_over": hand_over}})
        self._node.stop(hand_over)


class _AdminServer(uvicorn.Server):
    """Uvicorn server without signal handlers; this process handles the signals itself."""

    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield


async def _guard(node: _native.Node, access: Access | None) -> None:
    """Apply changed certificates and rules, and log administrative commands, a last time when cancelled."""
    while True:
        try:
            await asyncio.sleep(REFRESH_S)
            if access is not None:
                with contextlib.suppress(UnavailableError):
                    await asyncio.to_thread(access.refresh, node.secure)
        finally:
            for facts in msgspec.json.decode(node.take_audit()):
                audit.info("administrative command", extra={"facts": facts})


async def _wait(node: NativeNode) -> str:
    """Wait until the node stops, in short slices, so that the waiting thread soon ends after the event loop."""
    while True:
        why = await asyncio.to_thread(node.wait, WAIT_SLICE_S)
        if why is not None:
            return why


@contextlib.contextmanager
def _interrupt_ends_at_once() -> Iterator[None]:
    """Let SIGINT end the process like SIGTERM until the node runs.

    A `KeyboardInterrupt` would have to wait for the thread that opens the log.
    """
    before = signal.signal(signal.SIGINT, signal.SIG_DFL)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, before or signal.SIG_DFL)


@contextlib.asynccontextmanager
async def _background(work: Coroutine[None, None, None]) -> AsyncIterator[None]:
    """Run a coroutine while the body runs, and cancel it afterwards."""
    task = asyncio.create_task(work)
    try:
        yield
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


@contextlib.asynccontextmanager
async def _admin(
    surface: Surface, token: str | None, access: Access | None, bound: socket.socket
) -> AsyncIterator[None]:
    """Serve the admin endpoint while the body runs."""
    settings = uvicorn.Config(
        make_admin(surface, token=token, access=access),
        log_config=None,
        access_log=False,
        lifespan="off",
        ws="none",
        limit_concurrency=ADMIN_CONNECTIONS_MAX,
        timeout_graceful_shutdown=ADMIN_CLOSE_S_MAX,
        server_header=False,
    )
    server = _AdminServer(settings)
    task = asyncio.create_task(server.serve(sockets=[]))

    def make_protocol(caller: Caller) -> asyncio.Protocol:
        return H11Protocol(settings, server.server_state, {"caller": caller})

    host, port = bound.getsockname()[:2]
    logger.info("the admin endpoint is listening", extra={"facts": {"address": f"{host}:{port}"}})
    try:
        async with _background(accept_forever(bound, access, make_protocol)):
            yield
    finally:
        bound.close()
        server.should_exit = True
        await task


def _describe(config: NodeConfig, access: Access | None) -> ProcessStatus:
    return ProcessStatus(
        release=_RELEASE,
        time_s=time.time(),
        reserve_bytes=config.limits.reserve_bytes,
        retain_bytes=config.limits.retain_bytes,
        connections_max=config.limits.connections,
        certificates=() if access is None else access.validities,
        reload_error="" if access is None else access.trouble,
    )


def _status_or_none(watch: Watch, process: ProcessStatus) -> NodeStatus | None:
    try:
        return msgspec.structs.replace(watch.read_status(), process=process)
    except UnavailableError:
        return None


def _counters_or_none(directory: str) -> dict[str, int]:
    try:
        return read_counters(Path(directory)).values
    except CountersError as error:
        logger.warning("the counters cannot be read", extra={"facts": {"why": str(error)}})
        return {}
