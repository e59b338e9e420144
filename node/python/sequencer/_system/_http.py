"""The HTTP client of this package, for admin endpoints, the pages of replicas, and outside gates.

Invariants: a redirect is returned, never followed; a response has a size limit; and the identity in the server's
certificate is checked before any header is sent. Programs call it through `sequencer.environment.Transport`.
"""

import http.client
import os
import socket
import ssl
import urllib.request
from collections.abc import Callable, Mapping
from functools import lru_cache, partial
from urllib.parse import urlsplit

from sequencer._system._tls import VARIABLE, RenewedTls, Tls, certificate_problem
from sequencer._system._wrong_protocol import speaks_no_http, speaks_no_tls
from sequencer.environment import Response
from sequencer.errors import CertificateRefusedError, UnavailableError

TUNNEL_VARIABLE = "SEQUENCER_TUNNEL"


def request(
    method: str,
    url: str,
    *,
    body: bytes | None,
    headers: Mapping[str, str],
    tls: str,
    server: str | None,
    timeout_s: float,
    bytes_max: int,
    is_outside: bool,
) -> Response:
    """Send one request on a new connection; `Transport.request` describes the arguments and errors."""
    origin = "/".join(url.split("/", 3)[:3])
    # Without further handlers, the opener follows no redirect, and opens no other scheme such as file://.
    opener = urllib.request.OpenerDirector()
    opener.add_handler(urllib.request.UnknownHandler())
    own = _certificates(tls).current() if tls and url.lower().startswith("https:") else None
    opener.add_handler(
        _Handler(partial(_Connection, is_outside=is_outside, tls=own, server=server, origin=origin))
    )
    if is_outside:
        opener.add_handler(urllib.request.ProxyHandler())
    try:
        sent = urllib.request.Request(url, body, dict(headers), method=method)  # noqa: S310  # see the handlers
        with opener.open(sent, timeout=timeout_s) as answer:
            data = answer.read(bytes_max)
            if answer.length and len(data) < bytes_max:
                raise http.client.IncompleteRead(data, answer.length)
            names = {name.lower(): value for name, value in answer.headers.items()}
            return Response(answer.status, data, names, answer.reason)
    except (OSError, ValueError, http.client.HTTPException) as error:
        reason = getattr(error, "reason", None)
        cause = reason if isinstance(reason, Exception) else error
        if problem := certificate_problem(cause):
            where = f"the files in {tls}" if tls else f"--tls-dir or {VARIABLE}"
            raise CertificateRefusedError(f"{origin} cannot be used: {problem}. Check {where}.") from cause
        protocol = "HTTP" if speaks_no_http(cause) else "TLS" if speaks_no_tls(cause) else None
        why = cause if protocol is None else f"it does not speak {protocol}"
        raise UnavailableError(f"{origin} does not respond ({why}).", retry_after_s=1.0) from cause


def open_socket(host: str, port: int, timeout_s: float | None) -> socket.socket:
    """Connect to a process of a cluster, through the tunnel if the variable SEQUENCER_TUNNEL names one.

    The tunnel is a Unix socket. It reads the line `HOST:PORT`, and then passes bytes on in both directions.
    """
    if not (tunnel := os.environ.get(TUNNEL_VARIABLE)):
        opened = socket.create_connection((host, port), timeout_s)
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return opened
    opened = socket.socket(socket.AF_UNIX)
    try:
        opened.settimeout(timeout_s)
        opened.connect(tunnel)
        opened.sendall(f"[{host}]:{port}\n".encode() if ":" in host else f"{host}:{port}\n".encode())
    except OSError:
        opened.close()
        raise
    return opened


@lru_cache(maxsize=16)
def _certificates(directory: str) -> RenewedTls:
    """Keep the last valid content of a directory, so that requests succeed while its files are being replaced."""
    return RenewedTls(directory, is_server=False)


class _Handler(urllib.request.HTTPHandler):
    """Opens http:// and https:// with a `_Connection`."""

    def __init__(self, connect: Callable[..., http.client.HTTPConnection]) -> None:
        super().__init__()
        self._connect = connect

    def http_open(self, req: urllib.request.Request) -> http.client.HTTPResponse:
        return self.do_open(self._connect, req)

    def https_open(self, req: urllib.request.Request) -> http.client.HTTPResponse:
        return self.do_open(self._connect, req, is_tls=True)

    def https_request(self, req: urllib.request.Request) -> urllib.request.Request:
        return self.do_request_(req)


class _Connection(http.client.HTTPConnection):
    def __init__(
        self,
        host: str,
        *,
        timeout: float,
        is_outside: bool,
        tls: Tls | None,
        server: str | None,
        origin: str,
        is_tls: bool = False,
    ) -> None:
        self.default_port = http.client.HTTPS_PORT if is_tls else http.client.HTTP_PORT
        super().__init__(host, timeout=timeout)
        self._is_outside, self._is_tls, self._tls, self._server, self._origin = (
            is_outside,
            is_tls,
            tls,
            server,
            origin,
        )

    def connect(self) -> None:
        if self._is_outside:
            super().connect()
        else:
            self.sock = open_socket(self.host, self.port, self.timeout)
        if self._tls is not None:
            self.sock = self._tls.context.wrap_socket(self.sock)
            if self._server is not None and self._tls.identity_of(self.sock) != self._server:
                raise CertificateRefusedError(
                    f"{self._origin} has no certificate of {self._server}.{self._tls.domain}. Check the address, "
                    "and the domain of this program's certificate."
                )
        elif self._is_tls:
            name = urlsplit(self._origin).hostname
            self.sock = ssl.create_default_context().wrap_socket(self.sock, server_hostname=name)
