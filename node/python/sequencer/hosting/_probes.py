"""Serves metrics and health probes in a separate thread, until the process ends.

With TLS, only probes are answered without a certificate, unless SEQUENCER_PLAIN_METRICS is 1. A process with
credentials shows the values of messages only to the certificate of an administrator.
"""

import contextlib
import os
import socket
import threading
from collections.abc import Callable, Iterable, Mapping
from http import HTTPStatus
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, NamedTuple
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer, make_server

import msgspec
from prometheus_client import CollectorRegistry, make_wsgi_app
from prometheus_client.exposition import ThreadingWSGIServer

from sequencer._system._tls import HANDSHAKE, MEMBERS, RenewedTls, own_directory
from sequencer._text._quotes import without_values
from sequencer.errors import StartError
from sequencer.node.config_check import split_address

if TYPE_CHECKING:
    from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

CONNECTIONS_MAX = 64
"""A further connection evicts the oldest one."""
_PAGE_READERS = (MEMBERS, "operator", "backup")
"""Identities that may read pages, which contain messages."""
_METRICS_READERS = (*_PAGE_READERS, "monitor")
_OPEN_PAGES = ("/role",)
_STATUS_PAGE = "/secondary"
"""Contains no message, so each identity may read it. A program does not know which ones are administrators."""
_PLACEHOLDERS: dict[str, WSGIServer] = {}


class ProbeAnswer(NamedTuple):
    """Answer to a probe."""

    is_good: bool
    """True returns status 200, False 503."""
    text: str


class _Silent(WSGIRequestHandler):
    """Request handler without an access log, because probes arrive every few seconds."""

    timeout = 5
    identity: str | None = None
    server: _Server

    def setup(self) -> None:
        """Begin TLS if the client does."""
        self.request.settimeout(self.timeout)
        if self.server.tls is not None and self.request.recv(1, socket.MSG_PEEK) == HANDSHAKE:
            tls = self.server.tls.current()
            # The server keeps the original socket, to evict or close the connection.
            self.request = tls.context.wrap_socket(self.request.dup(), server_side=True)
            self.identity = tls.identity_of(self.request)
        super().setup()

    def finish(self) -> None:
        super().finish()
        if self.identity is not None:
            self.request.close()

    def get_environ(self) -> WSGIEnvironment:
        return super().get_environ() | {"sequencer.identity": self.identity}

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002  # the library's name
        """Log nothing."""


class _Server(ThreadingWSGIServer):
    """Server with a limit for connections, each of which has a thread."""

    request_queue_size = CONNECTIONS_MAX
    tls: RenewedTls | None = None
    _open: tuple[socket.socket, ...] = ()

    def verify_request(self, request: Any, client_address: object) -> bool:  # noqa: ANN401  # a socket
        self._open = (*(one for one in self._open if one.fileno() >= 0), request)
        for evicted in self._open[:-CONNECTIONS_MAX]:
            with contextlib.suppress(OSError):
                evicted.shutdown(socket.SHUT_RDWR)
        return True

    def finish_request(self, request: Any, client_address: object) -> None:  # noqa: ANN401  # a socket
        # Strangers must not fill the log with tracebacks.
        with contextlib.suppress(OSError):
            super().finish_request(request, client_address)


def _may_read(identity: str | None, *, is_page: bool, has_tls: bool) -> bool:
    if identity is None:
        return not has_tls or os.environ.get("SEQUENCER_PLAIN_METRICS") == "1"
    return identity in (_PAGE_READERS if is_page else _METRICS_READERS)


class _Ipv6Server(_Server):
    """Server for an IPv6 address; with `::` it accepts IPv4 as well."""

    address_family = socket.AF_INET6


def serve_probes(
    registry: CollectorRegistry,
    probes: Mapping[str, Callable[[], ProbeAnswer]],
    address: str,
    pages: Mapping[str, Callable[[str], bytes]] = MappingProxyType({}),
    *,
    tls: str | None = None,
    has_secret: bool = False,
    is_placeholder: bool = False,
) -> WSGIServer:
    """Answer the paths in `probes` and `pages`, and return the metrics for any other path, at host:port.

    Args:
        pages: For each path the function that returns a JSON value, given the query string.
        tls: Directory with the certificates; empty for no TLS. None takes it from SEQUENCER_TLS_DIR.
        has_secret: Whether the process has a secret for the log, so that not everybody may read that.
        is_placeholder: Whether this server ends at the next call for the same address.

    Raises:
        StartError: The port is in use, or the address is invalid.
        ConfigError: The certificates cannot work.
    """
    split = split_address(address)
    if split is None:
        raise StartError(f"{address!r} is not a valid address for metrics; write host:port.")
    directory = own_directory() if tls is None else tls
    renewed = RenewedTls(directory, is_server=True) if directory else None
    if renewed is not None:
        renewed.current()
    metrics: WSGIApplication = make_wsgi_app(registry)

    def answer(environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        page = pages.get(environ["PATH_INFO"])
        path, identity = environ["PATH_INFO"], environ["sequencer.identity"]
        is_open = path in (*probes, *_OPEN_PAGES) or (path == _STATUS_PAGE and bool(identity and page))
        if not is_open and not _may_read(identity, is_page=page is not None, has_tls=renewed is not None):
            start_response("403 Forbidden", [("Content-Type", "text/plain; charset=utf-8")])
            return [b"This needs TLS with the certificate of `operator`, or for metrics that of `monitor`.\n"]
        if page is not None:
            try:
                body, status = page(environ.get("QUERY_STRING", "")), HTTPStatus.OK
            except ValueError as error:
                body, status = msgspec.json.encode({"message": str(error)}), HTTPStatus.BAD_REQUEST
            if (has_secret or renewed is not None) and identity not in _PAGE_READERS:
                body = msgspec.json.encode(without_values(msgspec.json.decode(body)))
            start_response(f"{status.value} {status.phrase}", [("Content-Type", "application/json")])
            return [body]
        probe = probes.get(environ["PATH_INFO"])
        if probe is None:
            return metrics(environ, start_response)
        is_good, text = probe()
        status = HTTPStatus.OK if is_good else HTTPStatus.SERVICE_UNAVAILABLE
        start_response(f"{status.value} {status.phrase}", [("Content-Type", "text/plain; charset=utf-8")])
        return [f"{without_values(text)}\n".encode()]

    if (placeholder := _PLACEHOLDERS.pop(address, None)) is not None:
        placeholder.shutdown()
        placeholder.server_close()
    try:
        found = socket.getaddrinfo(*split, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        is_ipv6 = found[0][0] is socket.AF_INET6
        server_class = _Ipv6Server if is_ipv6 else _Server
        server = make_server(*split, answer, server_class, handler_class=_Silent)
    except OSError as error:
        text = (
            f"The metrics endpoint cannot listen on {address}: {error.strerror}. Change it, or free the port."
        )
        raise StartError(text) from error
    server.tls = renewed
    if is_placeholder:
        _PLACEHOLDERS[address] = server
    # A server notices its end only after this time.
    looks = (0.02,) if is_placeholder else ()
    threading.Thread(target=server.serve_forever, args=looks, name="metrics", daemon=True).start()
    return server
