"""Listens on loopback, and answers only the owner of the token. It loads the pages at the first request for one.

The token is in the fragment of the printed address, which a browser never sends. The script keeps it for this origin
alone, and adds it to each request. A cookie would also go to every other port of this host.
"""

import errno
import hmac
import secrets
import threading
from collections.abc import Callable
from contextlib import suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import TYPE_CHECKING, Final

from sequencer._project import ServiceEntry
from sequencer._system._stop_requests import EXECUTOR_THREAD
from sequencer.admin import Connection
from sequencer.errors import StartError

if TYPE_CHECKING:
    from sequencer.cli.web.site import Site
    from sequencer.state_machine.message_types import MessageTypes

DEFAULT_PORT: Final = 7480
_STATIC: Final = Path(__file__).with_name("static")
_FILES: Final = {"/console.css": "text/css", "/console.js": "text/javascript", "/icon.svg": "image/svg+xml"}
_HEADERS: Final = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}
_LOOPBACK: Final = ("127.0.0.1", "localhost")
_STOP_WITHIN_S: Final = 0.1


class ConsoleServer:
    """Serves the console in background threads until `close`.

    Args:
        services: The code for past states, by service. The caller may change the dict later.
        flags: Text that selects the cluster in the shown commands.
        types: Message classes that take precedence over the catalogue.
        port: None prefers `DEFAULT_PORT`, so that a link also works in the console of a colleague.

    Attributes:
        url: The address to open, with the token.

    Raises:
        StartError: The port is in use.
    """

    def __init__(
        self,
        connection: Connection,
        services: dict[str, ServiceEntry],
        *,
        flags: str = "",
        types: MessageTypes | None = None,
        port: int | None = None,
    ) -> None:
        self._arguments = connection, services, flags, types
        self._site: Site | None = None
        self._lock, token = threading.Lock(), secrets.token_urlsafe(18)
        self._listener = _listen(port, token, self._load)
        self.url = f"http://127.0.0.1:{self._listener.server_address[1]}/#token={token}"
        threading.Thread(target=self._listener.serve_forever, args=(_STOP_WITHIN_S,), daemon=True).start()

    def close(self) -> None:
        """Stop listening, and end the process with the past state."""
        self._listener.shutdown()
        self._listener.server_close()
        if self._site is not None:
            self._site.close()

    def _load(self) -> Site:
        from sequencer.cli.web.site import Site

        with self._lock:
            self._site = self._site or Site(*self._arguments)
            return self._site


class _Listener(ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 64

    def __init__(self, port: int, token: str, site: Callable[[], Site]) -> None:
        self.authorization, self.site = f"Bearer {token}".encode(), site
        super().__init__((_LOOPBACK[0], port), _Handler)


def _listen(port: int | None, token: str, site: Callable[[], Site]) -> _Listener:
    try:
        return _Listener(DEFAULT_PORT if port is None else port, token, site)
    except OSError as error:
        if port is None and error.errno == errno.EADDRINUSE:
            return _Listener(0, token, site)
        text = f"The console cannot listen on port {port or DEFAULT_PORT}: {error.strerror}. Choose another --port."
        raise StartError(text) from error


class _Handler(BaseHTTPRequestHandler):
    server: _Listener
    timeout = 30

    def handle(self) -> None:
        # By this name, the process does not wait for a request when it ends.
        threading.current_thread().name = f"{EXECUTOR_THREAD}console"
        # The user has left the page.
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        host, authorization = self.headers.get("Host", ""), self.headers.get("Authorization")
        # Any port passes, because a forwarded one has another number.
        if host.partition(":")[0] not in _LOOPBACK or self.headers.get("Origin") not in (
            None,
            f"http://{host}",
        ):
            self._send(
                HTTPStatus.FORBIDDEN, "text/plain", b"Open the console at the address that it has printed."
            )
        elif self.path in _FILES:
            self._send(HTTPStatus.OK, _FILES[self.path], (_STATIC / self.path[1:]).read_bytes())
        elif authorization is None:
            self._send(HTTPStatus.OK, "text/html", (_STATIC / "frame.html").read_bytes())
        elif not hmac.compare_digest(authorization.encode(), self.server.authorization):
            self._send(HTTPStatus.UNAUTHORIZED, "text/plain", b"This is not the token of this console.")
        else:
            status, text = self.server.site().answer(self.path)
            self._send(status, "text/html", text.encode(errors="backslashreplace"))

    def _send(self, status: HTTPStatus, kind: str, body: bytes) -> None:
        self.send_response(status)
        for name, value in _HEADERS.items():
            self.send_header(name, value)
        self.send_header("Content-Type", f"{kind}; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object, **__: object) -> None:
        """Print nothing: the addresses of searches contain data of users."""
