"""Runs one gateway as the work of a whole process.

1. It listens only once the code has passed the contract of releases, and the keys for tokens are known.
2. At a stop request it *drains*: it reports that it is not ready, ends its streams, and goes on answering for a while.
   Each answer closes its connection, so clients move to other processes before this one stops listening.
"""

import asyncio
import contextlib
import errno
import logging
import socket
from collections.abc import Iterator
from typing import Final

import uvicorn

from sequencer._project import HttpEntry, Project
from sequencer._system._platform import HAS_SHORTCUTS, raise_descriptor_limit
from sequencer._system._stop_requests import stop_requests
from sequencer.client import Client
from sequencer.errors import ConfigError, NotAuthorizedError, StartError
from sequencer.hosting.gateway_reports import keep_reporting
from sequencer.http_gateway.app import Gateway
from sequencer.http_gateway.cluster import Cluster
from sequencer.http_gateway.routes import Route, commands_of, gateway_part, load_routes
from sequencer.http_gateway.settings import HttpSettings, read_settings
from sequencer.http_gateway.tokens import HEADERS_BYTES_MAX, LOOPBACK, Tokens, check_key_source

_LOG = logging.getLogger(__name__)
_KEEP_ALIVE_S: Final = 650
"""Load balancers keep an idle connection for up to 600 s, and must not send on one that is being closed."""
_STALLED_MS: Final = 60_000


class _Server(uvicorn.Server):
    @contextlib.contextmanager
    def capture_signals(self) -> Iterator[None]:
        """Leave the signals to the process, which drains first."""
        yield


class HttpProcess:
    """One process of a gateway in the project of the current directory.

    Args:
        is_dev: Take plain names as tokens, and any free port if the configured one is in use.

    Raises:
        ConfigError: The table or the code is invalid, or the gateway could not check its callers.
    """

    def __init__(self, project: Project, entry: HttpEntry, host: str, *, is_dev: bool) -> None:
        self._name, self._host, self._is_dev = entry.name, host, is_dev
        self._settings: HttpSettings = read_settings(entry)
        if is_dev and host not in LOOPBACK:
            raise ConfigError("With --dev, anybody is any caller. So --host must be loopback.", path="host")
        if (tokens := self._settings.tokens) is None and not is_dev:
            raise entry.error(
                'it needs the issuer of its tokens. Add tokens = { issuer = "...", audience = "...", keys = '
                '"https://.../jwks.json" }, or try it with --dev.'
            )
        if tokens is not None and (why := check_key_source(tokens.keys)):
            raise entry.error(f"{why}.")
        self._routes: list[Route] = load_routes(project, entry, self._settings)

    async def run(self, client: Client, *, drain_s: float, metrics: str | None, stdin: int | None) -> None:
        """Serve until SIGTERM or SIGINT.

        Raises:
            StartError: The port is in use.
            RejectedError: The cluster refuses this process.
        """
        raise_descriptor_limit()
        name, settings, stopping = self._name, self._settings, asyncio.Event()
        cluster = Cluster(client, gateway_part(name, self._routes), settings.limits.timeout_s)
        tokens = Tokens(settings.tokens, trusts_names=self._is_dev)
        gateway = Gateway(name, settings, self._routes, cluster, tokens, is_local=self._is_dev)
        config = uvicorn.Config(
            gateway.app,
            lifespan="off",
            ws="none",
            access_log=False,
            log_config=None,
            proxy_headers=False,
            server_header=False,
            h11_max_incomplete_event_size=HEADERS_BYTES_MAX,
            timeout_keep_alive=_KEEP_ALIVE_S,
            timeout_graceful_shutdown=round(2 * settings.limits.timeout_s) + 1,
        )
        server = _Server(config)
        logging.getLogger("uvicorn.error").setLevel(logging.ERROR)

        def why_not_ready() -> str:
            if stopping.is_set():
                return "It is stopping."
            if not tokens.is_ready:
                return "The keys for tokens are not known yet; see tokens.keys."
            return cluster.waits_for or ("" if server.started else "It is starting.")

        if metrics is not None:
            # Import the library of Prometheus only here, because it loads slowly.
            from sequencer.http_gateway.metrics import HttpCollector, serve_metrics

            serve_metrics(HttpCollector(name, gateway.figures, tokens), why_not_ready, metrics)

        async def serve() -> None:
            await cluster.begin(commands_of(self._routes))
            helpers.extend(map(group.create_task, (cluster.keep(), gateway.events.follow())))
            while not (tokens.is_ready and gateway.events.is_ready):  # noqa: ASYNC110  # only at the start
                await asyncio.sleep(0.02)
            listener = self._listen()
            helpers.append(group.create_task(keep_reporting(client, name, "http")))
            await server.serve([listener])

        try:
            with stop_requests(lambda _: stopping.set(), stdin=stdin):
                async with asyncio.TaskGroup() as group:
                    helpers = [group.create_task(tokens.keep_fresh())]
                    serving = group.create_task(serve())
                    await stopping.wait()
                    if server.started:
                        gateway.is_draining = True
                        gateway.events.end_all()
                        await asyncio.sleep(drain_s)
                        server.should_exit = True
                        await serving
                    for task in (serving, *helpers):
                        task.cancel()
        except ExceptionGroup as errors:
            raise self._explained(errors.exceptions[0]) from None
        finally:
            await cluster.close()
            await client.close()

    def _listen(self) -> socket.socket:
        host, port = self._host, self._settings.port
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            try:
                listener = socket.create_server((host, port), family=family, dualstack_ipv6=host == "::")
            except OSError as error:
                if not (self._is_dev and error.errno == errno.EADDRINUSE):
                    raise
                listener = socket.create_server((host, 0), family=family)
        except (OSError, ValueError) as error:
            text = (
                f"Gateway {self._name} cannot listen on {host}:{port}: {getattr(error, 'strerror', error)}."
            )
            raise StartError(f"{text} Free the port, or change `port` in its table.") from error
        # Connections inherit both. Without the first, the body of an answer would wait 40 ms behind its headers.
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if HAS_SHORTCUTS and (option := getattr(socket, "TCP_USER_TIMEOUT", None)) is not None:
            listener.setsockopt(socket.IPPROTO_TCP, option, _STALLED_MS)
        facts = {"port": listener.getsockname()[1], "wanted": port, "event": "listening"}
        _LOG.info("listening", extra={"facts": facts})
        return listener

    def _explained(self, error: Exception) -> Exception:
        if not isinstance(error, NotAuthorizedError) or error.kind != "not_permitted":
            return error
        rules = f'groups = ["{self._name}"], sessions = "{self._name}/" and read = "all"'
        text = f"{str(error).rstrip('.')}. The identity of this gateway needs {rules}, beside `publish` and `ask`."
        return NotAuthorizedError(text, kind=error.kind, facts=error.facts)
