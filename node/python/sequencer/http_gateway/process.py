"""Runs one gateway as the work of a whole process.

1. It listens only once the code has passed the contract of releases, and the keys for tokens are known.
2. At a stop request it *drains*: it reports that it is not ready, ends its streams, and goes on answering for a while.
   Each answer closes its connection, so clients move to other processes before this one stops listening.
"""

import asyncio
import errno
import logging
import socket
import sys

from sequencer._project import HttpEntry, Project
from sequencer._system._platform import raise_descriptor_limit
from sequencer._system._stop_requests import stop_requests
from sequencer.client import Client
from sequencer.errors import ConfigError, NotAuthorizedError, StartError
from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.hosting.gateway_reports import keep_reporting
from sequencer.http_gateway.access_log import AccessLog
from sequencer.http_gateway.app import Gateway
from sequencer.http_gateway.cluster import Cluster
from sequencer.http_gateway.routes import Route, commands_of, gateway_part, load_routes
from sequencer.http_gateway.server import Server
from sequencer.http_gateway.settings import HttpSettings, read_settings
from sequencer.http_gateway.tokens import LOOPBACK, Tokens, check_key_source

_LOG = logging.getLogger(__name__)


class HttpProcess:
    """One process of a gateway in the project of the current directory.

    Args:
        port: Replaces that of the table.
        is_dev: Take plain names as tokens, and any free port if the configured one is in use.

    Raises:
        ConfigError: The table or the code is invalid, or the gateway could not check its callers.
    """

    def __init__(
        self, project: Project, entry: HttpEntry, host: str, *, is_dev: bool, port: int | None = None
    ) -> None:
        self._name, self._host, self._is_dev = entry.name, host, is_dev
        self._settings: HttpSettings = read_settings(entry)
        self._port = self._settings.port if port is None else port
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
        access_log = AccessLog(name, sys.stdout.fileno()) if _LOG.isEnabledFor(logging.INFO) else None
        server: Server | None = None

        def wait() -> tuple[str, str]:
            if stopping.is_set():
                return "", "It is stopping."
            if not tokens.is_ready:
                return "stopped" * bool(
                    tokens.failures
                ), "The keys for tokens are not known yet; see tokens.keys."
            return "conflict" * cluster.has_conflict, cluster.waits_for or "It is starting." * (
                server is None
            )

        gateway = Gateway(
            name,
            settings,
            self._routes,
            cluster,
            tokens,
            is_local=self._is_dev,
            is_ready=lambda: not wait()[1],
            access_log=access_log,
        )
        if metrics is not None:
            # Import the library of Prometheus only here, because it loads slowly.
            from sequencer.http_gateway.metrics import HttpCollector, serve_metrics

            serve_metrics(HttpCollector(name, gateway.figures, tokens), wait, metrics)

        async def serve() -> None:
            nonlocal server
            await cluster.begin(commands := commands_of(self._routes))
            helpers.extend(map(group.create_task, (cluster.keep(commands), gateway.streams.run())))
            while not (tokens.is_ready and gateway.streams.is_ready):  # noqa: ASYNC110  # only at the start
                await asyncio.sleep(0.02)
            collect_rarely()
            server = Server(self._listen(), gateway.handle, settings.limits.timeout_s)
            helpers.append(group.create_task(keep_reporting(client, name, "http")))

        try:
            with stop_requests(lambda _: stopping.set(), stdin=stdin):
                async with asyncio.TaskGroup() as group:
                    helpers = [group.create_task(tokens.keep_fresh())]
                    serving = group.create_task(serve())
                    await stopping.wait()
                    if server is not None:
                        gateway.drain()
                        await asyncio.sleep(drain_s)
                        await server.close(2 * settings.limits.timeout_s + 1)
                        server = None
                    for task in (serving, *helpers):
                        task.cancel()
        except ExceptionGroup as errors:
            raise self._explained(errors.exceptions[0]) from None
        finally:
            if server is not None:
                await server.close(0.0)
            if access_log is not None:
                access_log.close(timeout_s=2.0)
            await cluster.close()
            await client.close()

    def _listen(self) -> socket.socket:
        host, port = self._host, self._port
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
            raise StartError(
                f"{text} Free the port, or choose another with `port` in its table or with --port."
            ) from error
        facts = {"port": listener.getsockname()[1], "wanted": port, "event": "listening"}
        _LOG.info("listening", extra={"facts": facts})
        return listener

    def _explained(self, error: Exception) -> Exception:
        if not isinstance(error, NotAuthorizedError) or error.kind != "not_permitted":
            return error
        rules = f'groups = ["{self._name}"], sessions = "{self._name}/" and read = "all"'
        text = f"{str(error).rstrip('.')}. The identity of this gateway needs {rules}, beside `publish` and `ask`."
        return NotAuthorizedError(text, kind=error.kind, facts=error.facts)
