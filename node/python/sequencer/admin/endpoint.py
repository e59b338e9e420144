"""Client for the admin endpoint of a node."""

import contextlib
import json
import re
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import msgspec

from sequencer._problems import Problem, Step
from sequencer._system._tls import MEMBERS, own_directory
from sequencer._system._wrong_protocol import speaks_no_http, speaks_no_tls
from sequencer.environment import SYSTEM, Response, Transport
from sequencer.errors import FailedError, RefusedError, UnavailableError
from sequencer.node.config_file import read_token_file
from sequencer.node.status import NodeStatus, decode_status


class AdminClient:
    """Client for the admin endpoint of one node. Each request uses a new connection.

    Args:
        tls: Directory with certificates; empty for none. Default: the variable SEQUENCER_TLS_DIR.

    Attributes:
        url: URL of the endpoint, as http://host:port.
    """

    def __init__(
        self,
        url: str,
        *,
        token: str | None = None,
        timeout_s: float = 12.0,
        tls: str | None = None,
        transport: Transport = SYSTEM.transport,
    ) -> None:
        self._directory = own_directory() if tls is None else tls
        self.url = url if "://" in url else f"{'https' if self._directory else 'http'}://{url}"
        self._origin = _origin(self.url, given=url)
        self._transport = transport
        self._token = token
        self._timeout_s = timeout_s

    def status(self, *, timeout_s: float | None = None) -> NodeStatus:
        """Return the status of the node.

        Raises:
            UnavailableError: The node does not answer.
            FailedError: The endpoint does not belong to a node of this release.
        """
        data = self._request("GET", "/v1/status", None, timeout_s=timeout_s)
        try:
            return decode_status(data)
        except msgspec.DecodeError as error:
            raise FailedError(
                f"{self.url} did not return a node status that this release can read: {error}."
            ) from error

    def metrics(self) -> str:
        """Return the metrics of the node, in the text format of Prometheus."""
        return self._request("GET", "/metrics", None).decode()

    def is_ready(self) -> bool:
        """Return whether the node is ready; false if it does not answer."""
        try:
            self._request("GET", "/readyz", None, timeout_s=2.0)
        except UnavailableError, RefusedError, FailedError:
            return False
        return True

    def cluster_digest(self, *, timeout_s: float | None = None) -> str | None:
        """Ask without the token which cluster the node belongs to. Releases before 0.3.0 do not say: None.

        Raises:
            UnavailableError: The node does not answer, or has no status yet.
        """
        response = self._exchange("GET", "/readyz", None, {}, timeout_s)
        try:
            answer = msgspec.json.decode(response.body, type=dict[str, Any])
        except msgspec.DecodeError:
            return None
        if answer.get("cluster_digest", "") is None:
            raise UnavailableError(str(answer.get("reason")), retry_after_s=1.0)
        return answer.get("cluster_digest")

    def send(self, method: str, path: str, body: dict[str, Any] | None) -> dict[str, Any]:
        """Send a request and return the decoded response.

        Raises:
            RefusedError: The cluster refused.
            UnavailableError: The node did not answer, or cannot process the request now.
            FailedError: The endpoint does not belong to a node.
        """
        data = self._request(method, path, body)
        try:
            return msgspec.json.decode(data, type=dict[str, Any])
        except msgspec.DecodeError as error:
            text = f"{self.url} did not return JSON ({error}). Is it the admin endpoint of a node?"
            raise Problem("invalid_address", text, {"address": self.url}).error(FailedError) from error

    def _request(
        self, method: str, path: str, body: dict[str, Any] | None, *, timeout_s: float | None = None
    ) -> bytes:
        headers = {"accept": "application/json"}
        if body is not None:
            headers["content-type"] = "application/json"
        if self._token is not None:
            headers["authorization"] = f"Bearer {self._token}"
        response = self._exchange(
            method, path, None if body is None else json.dumps(body).encode(), headers, timeout_s
        )
        if response.status < 300:
            return response.body
        raise _error(self.url, response.status, response.body)

    def _exchange(
        self, method: str, path: str, body: bytes | None, headers: dict[str, str], timeout_s: float | None
    ) -> Response:
        try:
            return self._transport.request(
                method,
                self._origin + path,
                body=body,
                headers=headers,
                tls=self._directory,
                server=MEMBERS,
                timeout_s=timeout_s or self._timeout_s,
            )
        except UnavailableError as error:
            raise UnavailableError(f"{error} {_question(error.__cause__)}", retry_after_s=1.0) from error


def _question(cause: BaseException | None) -> str:
    """Return what to check after a request has failed."""
    if speaks_no_tls(cause):
        return "If the cluster uses no TLS, leave out --tls-dir and SEQUENCER_TLS_DIR."
    if speaks_no_http(cause):
        return "Is this the port of the log? --node takes the address `admin` of a node's configuration."
    return "Is the node running?"


def _origin(url: str, *, given: str) -> str:
    """Return scheme, host and port of a URL, in ASCII."""
    with contextlib.suppress(ValueError):
        parts = urlsplit(url)
        host = (parts.hostname or "").encode("idna").decode()
        if parts.scheme in {"http", "https"} and re.fullmatch("[!-~]+", host) and parts.path in {"", "/"}:
            port = "" if parts.port is None else f":{parts.port}"
            return f"{parts.scheme}://[{host}]{port}" if ":" in host else f"{parts.scheme}://{host}{port}"
    text = f"{given!r} is not the address of an admin endpoint."
    step = Step("Write http://host:port.")
    raise Problem("invalid_address", text, {"address": given}, (step,)).error(FailedError)


def _error(url: str, status: int, data: bytes) -> RefusedError | UnavailableError | FailedError:
    """Convert an error response to an exception."""
    try:
        body = msgspec.json.decode(data, type=dict[str, Any])
        kind, message = str(body["kind"]), str(body["message"])
    except msgspec.DecodeError, KeyError:
        if status == 503:
            return UnavailableError(f"{url} is not ready.", retry_after_s=1.0)
        text = f"{url} returned HTTP status {status}. Is it the admin endpoint of a node?"
        return Problem("invalid_address", text, {"address": url}).error(FailedError)
    if kind == "unavailable":
        if body.get("facts") == {"is_secondary": True}:
            return Problem("secondary", message).error(UnavailableError, retry_after_s=1.0)
        return UnavailableError(message, retry_after_s=1.0)
    if kind == "not_authorized":
        message += " Commands take a token with --token-file, and certificates with --tls-dir."
    return RefusedError(f"{message} ({kind})", body=body)


def read_token(path: Path | None) -> str | None:
    """Read a token file. Return None without a path.

    Raises:
        FailedError: The file cannot be read.
    """
    if path is None:
        return None
    try:
        return read_token_file(path)
    except (OSError, ValueError) as error:
        text = f"The token file {path} cannot be read: {error}."
        raise Problem("path_unusable", text, {"path": str(path)}).error(FailedError) from error
